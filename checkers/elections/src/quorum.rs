//! Checks that a member leads only with a majority, in a plan that names a quorum.
//!
//! A member *lacks a majority* while faults certainly keep it from at least half of the members. It must not be elected
//! in this time, and it should not go on leading. A restarted leader must also not take its old role beside a successor
//! that stays, because no majority can have voted for it.
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::notice_time;
use crate::facts::Fact;
use crate::findings::count;
use crate::state::State;
use crate::story::{sentence, tell};
use crate::table::Kind;
use splitbrain_analysis::timeline::reaches_majority;
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::failover::separates;
use splitbrain_core::{Action, Guarantee, Name, Nanos, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Quorum.name(),
    about: "a member leads only with a majority",
    applies: |header| crate::is_declared(header, Guarantee::Quorum),
    new: || Box::new(AtEnd(judge)),
};

/// Shortest time by which the sign of an election can follow its last vote.
const MIN_LAG: Nanos = Nanos::secs(1);

/// Returns the periods in which `host` runs, and certainly lacks a majority.
fn minorities(state: &State, host: Name) -> Vec<(Nanos, Nanos)> {
    // A program can run on after SIGTERM, and a supervisor can start one again.
    let is_certain = |action: &Action| match action {
        Action::Kill { .. } => !state.header.plan.placement().is_attached(),
        other => matches!(other, Action::Pause { .. }) || other.cut_links().is_some(),
    };
    let members: Vec<_> = state.observed_hosts().collect();
    state.certain_periods(|faults| {
        let actions = faults.iter().map(|fault| &fault.action);
        let actions: Vec<_> = actions.filter(|action| is_certain(action)).collect();
        !actions.iter().any(|action| separates(action, host, host)) && !reaches_majority(host, &members, &actions)
    })
}

fn in_minority(reign: &ReignInterval, (from, to): (Nanos, Nanos), state: &State) -> Option<Fact> {
    let host = reign.host;
    let elected = reign.first_evidence;
    let last = reign.definitely_led_until();
    let notice = notice_time(state);
    let lacks = format!("{host} reached no majority from {from:#} to {to:#}");
    let lag = MIN_LAG.max(Nanos(state.header.failure_timeout().0 / 2));
    // Work that pauses and goes on looks like a new reign.
    let led_before = |own: &ReignInterval| {
        own.host == host && own.first_evidence < elected && from < own.definitely_led_until().time + notice * 3
    };
    let is_new = state.sources.claim.is_some() || !state.beliefs.reigns().iter().any(led_before);
    if is_new && (from + lag..to).contains(&elected.time) {
        let title = format!("{host} became the leader without a majority");
        let began = format!("{lacks}, and began to lead at {:#}", elected.time);
        return Some(tell(Guarantee::Quorum, title, [sentence(elected, host, began)]));
    }
    let since = from.max(elected.time);
    let time = last.time.min(to) - since;
    (time > notice + MIN_LAG && !state.step_downs.is_in_doubt(Guarantee::StepDown)).then(|| {
        let title = format!("{host} went on as the leader for {time} without a majority");
        let led = sentence(last, host, format!("{lacks}, and led")).since(Some(elected));
        let found = tell(Guarantee::Quorum, title, [led]);
        found
            .of_kind(Kind::MinorityReign)
            .lasting(since + Nanos(1), since + time)
    })
}

/// States that `reign` continues one that a kill has ended, if a successor outlasts its start.
fn resumption(reign: &ReignInterval, state: &State) -> Option<Fact> {
    let reigns = state.beliefs.reigns();
    let host = reign.host;
    let claim = reign.first_evidence;
    let notice = notice_time(state);
    let previous = reigns
        .iter()
        .rfind(|own| own.host == host && own.first_evidence < claim)?;
    let (died, _) = previous.end.as_ref().filter(|(_, why)| *why == ReignEndReason::Died)?;
    let restart = state.fault_log.next_restart(host, died.time)?;
    let successor = reigns.iter().find(|other| {
        (died.time..restart).contains(&other.first_evidence.time)
            && other.definitely_led_until().time > claim.time + Nanos(notice.0 / 2).max(MIN_LAG)
    })?;
    let mut faults = state.fault_log.faults().iter();
    let is_calm = !faults
        .any(|fault| fault.is_active_in(restart, claim.time + notice) && !fault.action.killed_hosts().contains(&host));
    let is_newer = reign.claim.epoch > successor.claim.epoch;
    (is_calm && !is_newer && claim.time < restart + notice && !state.step_downs.is_in_doubt(Guarantee::StepDown)).then(
        || {
            let title = format!("{host} resumed its role after its restart, beside {}", successor.host);
            let rival = successor.host;
            let story = [
                sentence(
                    successor.first_evidence,
                    rival,
                    format!("{rival} was elected while {host} was down"),
                ),
                sentence(
                    claim,
                    host,
                    format!("{host} led {} after its restart", claim.time - restart),
                ),
            ];
            let found = tell(Guarantee::Quorum, title, story);
            found.lasting(claim.time, claim.time)
        },
    )
}

fn judge(state: &State) -> Verdict {
    let mut facts = Vec::new();
    for host in state.observed_hosts() {
        let minorities = minorities(state, host);
        for reign in state.beliefs.reigns().iter().filter(|reign| reign.host == host) {
            let alone = minorities.iter().find_map(|period| in_minority(reign, *period, state));
            facts.extend(alone.or_else(|| resumption(reign, state)));
        }
    }
    let summary = match facts.len() as u64 {
        0 => "no member led without a majority".into(),
        n => format!("{} without a majority", count(n, "reign", "reigns")),
    };
    Verdict::new(
        CHECKER.name,
        summary,
        facts.into_iter().map(|found| found.judge(state)).collect(),
    )
}
