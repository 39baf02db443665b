//! Measures the *margin*: the time from the last work of an old leader to the end of its lease.
//!
//! It is negative if the leader worked longer. A lease counts if it expired, or if its session ended in a partition.
//! The lease of a paused leader does not count, because no margin covers a pause.
use super::{ElectionLock, Hold, NEAR, began};
use crate::state::State;
use splitbrain_analysis::activity::Line;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::witness::{LockChange, LockServer};
use splitbrain_core::{FaultKind, Name, Nanos};
use std::collections::BTreeMap;

/// Usual time from the end of a lock to its event, if the server has a watch. The age of such an event is only a bound,
/// which reaches back to the last heartbeat.
const WATCH_DELAY: Nanos = Nanos::millis(200);

fn of_hold(hold: &Hold, lock: &ElectionLock, lines: &BTreeMap<Name, Vec<&Line>>, state: &State) -> Option<f64> {
    let holder = hold.holder?;
    let (at, event) = hold.grant.end()?;
    let age = match state
        .grants
        .witnesses()
        .get(&hold.grant.server)
        .map(|witness| witness.last.server)
    {
        None | Some(LockServer::Redis | LockServer::Postgres | LockServer::MySql | LockServer::MongoDb) => event.age,
        Some(_) => event.age.min(WATCH_DELAY),
    };
    let end = at.time - age;
    let faults = state.fault_log.faults();
    let is_cut = |fault: &LoggedFault| fault.kind == FaultKind::Partition && fault.is_active_in(end, end);
    let is_timeout =
        event.change == LockChange::Expired || (event.change == LockChange::Ended && faults.iter().any(is_cut));
    // The holder can keep the lock on other servers, or take it again.
    let others = lock
        .holds
        .iter()
        .filter(|other| other.holder.is_none_or(|other_holder| other_holder == holder));
    let later = others.filter(|other| other.grant.confirmed.time > at.time + NEAR || other.grant.from() > *at);
    let next = later.map(|other| began(other.grant) - NEAR).min().unwrap_or(Nanos::MAX);
    let last = lines.get(&holder)?.iter().rfind(|line| line.acted() < next)?.acted();
    let is_paused = |fault: &LoggedFault| {
        fault.kind == FaultKind::Pause
            && fault.action.hosts().contains(&holder)
            && fault.is_active_in(last.min(end), end)
    };
    let counts = is_timeout && next > end && last >= began(hold.grant) && !faults.iter().any(is_paused);
    (counts && !state.is_in_setup(end)).then(|| end.as_secs_f64() - last.as_secs_f64())
}

/// Returns the smallest margin of the run in seconds, or `None` if no lease has run out.
pub(super) fn smallest(locks: &[ElectionLock], lines: &BTreeMap<Name, Vec<&Line>>, state: &State) -> Option<f64> {
    let holds = locks
        .iter()
        .flat_map(|lock| lock.holds.iter().map(move |hold| (hold, lock)));
    holds
        .filter_map(|(hold, lock)| of_hold(hold, lock, lines, state))
        .reduce(f64::min)
}

pub(super) fn describe(margin: f64) -> String {
    let time = Nanos((margin.abs() * 1e9) as u64);
    match margin < 0.0 {
        true => format!("an old leader worked until {time} after the end of its lease"),
        false => format!("old leaders stopped at least {time} before the end of their leases"),
    }
}
