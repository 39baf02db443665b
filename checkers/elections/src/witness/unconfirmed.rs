//! Checks that a leader of a scenario does not go on for long while all servers of its lock are down.
//!
//! Nobody can succeed it, so there is no overlap. But the leader cannot tell this from a partition, in which there
//! would be one.
//!
//! **Proof.** The leader answers a request three failure timeouts and a second after the fault, and after the end of
//! each time to live that it was given. A lock without an expiry entitles it to go on.
use super::{NEAR, election_locks};
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::fact;
use crate::findings::count;
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::grants::Grant;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::{Action, Anomaly, Guarantee, Nanos, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::StepDown.name(),
    about: "a leader steps down while all servers of its lock are down",
    applies: |header| header.plan.awaits_takeover() && header.plan.has_witnesses(),
    new: || Box::new(AtEnd(judge)),
};

/// Returns the time until which the servers have promised the lock, as far as it was granted before `time`.
fn promised_until(grant: &Grant, time: Nanos) -> Nanos {
    let events = grant.events.iter().filter(|(at, _)| at.time <= time);
    let ends = events.map(|(at, event)| match event.permanent {
        true => Nanos::MAX,
        false => at.time + event.ttl.unwrap_or_default(),
    });
    ends.max().unwrap_or_default()
}

fn overstay(reign: &ReignInterval, fault: &LoggedFault, grants: &[&Grant], state: &State) -> Option<Anomaly> {
    let host = reign.host;
    let elected = reign.first_evidence;
    let last = reign.definitely_led_until();
    let own = grants
        .iter()
        .filter(|grant| grant.holder.is_none_or(|holder| holder == host));
    let promised = own.map(|grant| promised_until(grant, fault.from + NEAR)).max()?;
    let limit = promised.max(fault.from + state.header.failure_timeout() * 3) + NEAR + state.scheduling_delay;
    let until = last.time.min(fault.to);
    // A paused host cannot step down.
    let time = state.time_at_once(&[host], fault.from, until);
    (elected.time < fault.from && fault.from + time > limit).then(|| {
        let title = format!("{host} led for {time} in which no server of its lock ran");
        let story = vec![
            format!("{host} became the leader (#{}).", elected.index),
            format!(
                "A fault stopped the servers at {:#}: {}.",
                fault.from, fault.description
            ),
            format!("{host} still led (#{}).", last.index),
            "If it were cut off from servers that run, it would lead beside its successor.".into(),
        ];
        let found = fact(Guarantee::StepDown, title, story, &[elected, last], &[host]);
        found.of_kind(Kind::Unconfirmed).lasting(fault.from, until).judge(state)
    })
}

fn judge(state: &State) -> Verdict {
    let faults = state.fault_log.faults().iter();
    let mut found = Vec::new();
    let mut stops = faults
        .filter(|fault| matches!(fault.action, Action::Kill { .. } | Action::Pause { .. }))
        .peekable();
    let locks = if stops.peek().is_some() {
        election_locks(state)
    } else {
        Vec::new()
    };
    let grants: Vec<_> = locks
        .iter()
        .flat_map(|lock| &lock.holds)
        .map(|hold| hold.grant)
        .collect();
    for fault in stops {
        // A replica of a server can take its place.
        let is_needed = |host| grants.iter().any(|grant| state.are_of_one_kind(host, grant.server));
        let mut servers = state
            .header
            .hosts
            .iter()
            .filter(|host| host.is_replica() && is_needed(host.name));
        if servers.all(|server| fault.action.hosts().contains(&server.name)) {
            let reigns = state.beliefs.reigns().iter();
            found.extend(reigns.filter_map(|reign| overstay(reign, fault, &grants, state)));
        }
    }
    let summary = match found.len() as u64 {
        0 => String::new(),
        n => format!("{} went on without a lock server", count(n, "leader", "leaders")),
    };
    Verdict::new(CHECKER.name, summary, found)
}
