//! Checks that no reign spans two grants. Between them, the lock was free, and another replica could have led.
//!
//! **Proof.** A *gap* is the time between two consecutive grants of one server, within one reign and one contact of the
//! witness. It is a finding if all of this holds:
//!
//! - The leader lost the first grant in a fault. If the lock has any other gap, the program takes it for each tick.
//! - The leader got the second grant, and did not step down within the notice time.
//! - A majority of the servers had such a gap at one moment, unless they replicate their locks.
//! - The leader kept no other election lock.
//!
//! The signal must show the step-down: a log with a pattern for it, or a status page.
//!
//! Caveat: a page is sampled, so it misses a step-down that ends before the next sample. The finding says so.
use super::{ElectionLock, Hold, NEAR, began, election_locks, quorum, unjudged, without_lock};
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::notice_time;
use crate::findings::count;
use crate::state::State;
use crate::story::{sentence, tell};
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::deploy::Observe;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Source;
use splitbrain_core::witness::{LockChange, LockEvent};
use splitbrain_core::{Anomaly, FaultKind, Guarantee, Nanos, Verdict};
use std::collections::BTreeMap;

const GUARANTEE: Guarantee = Guarantee::LockContinuity;

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "a leader that has lost its lock steps down before it takes the lock again",
    applies: |header| {
        // A Lease shows the holder, and not what the replica believes.
        let shows_step_down = |observe: &Observe| match observe.is_sampled() {
            true => observe.lease.is_none(),
            false => observe.elected.is_some() && observe.deposed.is_some(),
        };
        let plan = &header.plan;
        plan.has_witnesses() && plan.deploy.judged_signal().is_some_and(shows_step_down)
    },
    new: || Box::new(AtEnd(judge)),
};

struct Gap<'a> {
    reign: &'a ReignInterval,
    before: &'a Hold<'a>,
    /// The end of the grant `before`.
    end: &'a (Position, LockEvent),
    after: &'a Hold<'a>,
}

fn end_of(reign: &ReignInterval) -> Nanos {
    reign.end.as_ref().map_or(Nanos::MAX, |(at, _)| at.time)
}

fn gaps<'a>(lock: &'a ElectionLock<'a>, state: &'a State) -> Vec<Gap<'a>> {
    let line_delay = state.sources.line_delay;
    let mut newest = BTreeMap::new();
    let gap = |after: &'a Hold<'a>| {
        let server = after.grant.server;
        let granted = after.grant.from();
        let before = newest.insert(server, after)?;
        let end = before.grant.end()?;
        let losses = &state.grants.witnesses().get(&server)?.losses;
        let is_watched = !after.grant.is_found() && !losses.iter().any(|at| (end.0..granted).contains(at));
        // After a jump of the server's clock, the age of an expiry reaches back beyond the last renewal.
        let renewed = before.grant.events.iter().rfind(|(_, event)| !event.change.is_end());
        let lost = (end.0.time - end.1.age).max(renewed.map_or(Nanos::ZERO, |(at, _)| at.time + NEAR).min(end.0.time));
        let spans = |reign: &&ReignInterval| {
            [before, after]
                .iter()
                .all(|hold| hold.holder.is_none_or(|holder| holder == reign.host))
                && reign.first_evidence.time < lost
                && reign.definitely_led_until().time > granted.time + NEAR + line_delay + state.scheduling_delay
        };
        let reign = state.beliefs.reigns().iter().rfind(spans)?;
        is_watched.then_some(Gap {
            reign,
            before,
            end,
            after,
        })
    };
    lock.holds.iter().filter_map(gap).collect()
}

impl Gap<'_> {
    /// Returns `true` if a fault explains the end of the first grant.
    fn is_loss(&self, state: &State) -> bool {
        let (at, event) = self.end;
        let grant = self.before.grant;
        let explains = |fault: &LoggedFault| {
            fault.from >= began(grant) && fault.is_active_in(at.time - notice_time(state), at.time)
        };
        event.sender != Some(self.reign.host) && state.fault_log.faults().iter().any(explains)
    }

    /// A program can compare the expiry in a row with another clock than the witness does.
    fn may_be_skew(&self, state: &State) -> bool {
        let is_skew = |fault: &LoggedFault| {
            fault.kind == FaultKind::Clock && fault.is_active_in(began(self.before.grant), self.end.0.time)
        };
        state.grants.is_in_table(self.before.grant) && state.fault_log.faults().iter().any(is_skew)
    }

    /// Returns `true` if the leader had both grants, and meant to keep the lock. A second grant without a holder is
    /// that of the leader if it lasts, and nobody else leads in it.
    fn is_of_leader(&self, state: &State) -> bool {
        let next = self.after.grant;
        let mut events = self.before.grant.events.iter().chain(&next.events);
        let is_kept = events.any(|(_, event)| event.session || event.change == LockChange::Renewed);
        let is_rival = |other: &ReignInterval| {
            other.host != self.reign.host
                && other.first_evidence.time - NEAR <= next.until()
                && began(next) <= end_of(other)
        };
        let is_unclaimed =
            || next.confirmed.time > next.from().time + NEAR * 3 && !state.beliefs.reigns().iter().any(is_rival);
        is_kept && self.before.holder.is_some() && (self.after.holder.is_some() || is_unclaimed())
    }

    fn is_silent(&self, state: &State) -> bool {
        end_of(self.reign) > self.after.grant.from().time + notice_time(state)
    }

    fn contains(&self, at: Position) -> bool {
        (self.end.0..self.after.grant.from()).contains(&at)
    }

    fn describe(&self, state: &State) -> Anomaly {
        let host = self.reign.host;
        let elected = self.reign.first_evidence;
        let (ended, event) = self.end;
        let server = self.after.grant.server;
        let granted = self.after.grant.from();
        let verb = if event.change == LockChange::Expired {
            "expired"
        } else {
            "ended"
        };
        let title = format!("{host} lost the lock '{}', and led on with a new grant", event.key);
        let again = match self.after.holder {
            Some(_) => format!("{host} got the lock again"),
            None => "The lock was granted again, and no other replica led".into(),
        };
        let story = [
            sentence(elected, host, format!("{host} became the leader")),
            sentence(*ended, host, format!("Its lock {verb} on {server}")),
            sentence(granted, host, again),
        ];
        let mut found = tell(GUARANTEE, title, story);
        found.explanation.push(match state.sources.claim == Some(Source::Status) {
            true => format!(
                "Each sample of its status showed {host} as the leader. Unless it stepped down between two samples, \
                 it did not notice that another replica could have led."
            ),
            false => format!("{host} logged no step-down. Another replica could have led between the two grants."),
        });
        found.lasting(ended.time, granted.time).judge(state)
    }
}

/// Returns the gaps in which the leader was without `lock`.
fn findings<'a>(lock: &'a ElectionLock<'a>, state: &'a State) -> Vec<Gap<'a>> {
    let mut gaps = gaps(lock, state);
    if !gaps.iter().all(|gap| gap.is_loss(state)) {
        return Vec::new();
    }
    gaps.retain(|gap| gap.is_of_leader(state) && gap.is_silent(state) && !gap.may_be_skew(state));
    let has_quorum = |gap: &Gap| {
        let at_once = gaps
            .iter()
            .filter(|other| other.reign == gap.reign && other.contains(gap.end.0));
        at_once.count() >= quorum(lock, gap.before.grant.server, state)
    };
    let proven: Vec<_> = gaps.iter().filter(|gap| has_quorum(gap)).map(|gap| gap.end.0).collect();
    gaps.retain(|gap| proven.contains(&gap.end.0));
    gaps
}

fn judge(state: &State) -> Verdict {
    let locks = election_locks(state);
    if locks.is_empty() {
        return without_lock(state, GUARANTEE);
    } else if state.step_downs.contradiction.is_some() {
        return unjudged(state, GUARANTEE, "the log has contradicted the guessed patterns");
    }
    let mut by_reign = BTreeMap::new();
    for gap in locks.iter().flat_map(|lock| findings(lock, state)) {
        let (at, event) = gap.end;
        let covers = |hold: &Hold| {
            hold.grant.key() != event.key
                && hold.holder.is_none_or(|holder| holder == gap.reign.host)
                && hold.grant.from() < *at
                && hold.grant.closed.is_none_or(|closed| closed > *at)
        };
        if !locks.iter().flat_map(|lock| &lock.holds).any(covers) {
            by_reign
                .entry(gap.reign.first_evidence)
                .or_insert_with(|| gap.describe(state));
        }
    }
    let summary = match by_reign.len() as u64 {
        0 => "no leader took a lost lock again without a step-down".into(),
        n => format!(
            "{} went on with a new grant after the loss of the lock",
            count(n, "reign", "reigns")
        ),
    };
    Verdict::new(CHECKER.name, summary, by_reign.into_values().collect())
}
