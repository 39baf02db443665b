//! Finds a lock that is stuck for good, and keeps all jobs from running.
//!
//! Jobs that stop can also have run out. It is the lock that stops them if they took it one by one, and if its last
//! grant has no expiry and will not be released. A holder can also wait for a job, so one of these must hold:
//!
//! - Earlier grants got an expiry, and this one never did.
//! - The holder asks for the lock itself, so it does not know that it has it.
use crate::facts::Fact;
use crate::state::State;
use splitbrain_analysis::activity::{JobLog, Rhythm};
use splitbrain_analysis::grants::Grant;
use splitbrain_core::event::Position;

/// Returns the grant that has been stuck for longer than the jobs are ever silent.
pub(crate) fn find<'a>(jobs: &JobLog, state: &'a State) -> Option<&'a Grant> {
    let overdue = jobs.rhythm.overdue();
    let lasts = |grant: &&Grant| grant.from().time + overdue < grant.confirmed.time;
    suspects(jobs, state).filter(lasts).find(|grant| {
        let has_expiry = |other: &Grant| other.events.iter().any(|(_, event)| event.ttl.is_some());
        let refusal = grant.holder.and_then(|holder| state.last_refusals.get(&holder));
        let is_unaware = refusal.is_some_and(|(time, step)| {
            grant.from().time + overdue < *time && step.split(' ').any(|word| word == grant.key())
        });
        is_unaware || (!has_expiry(grant) && earlier(grant, state).any(has_expiry))
    })
}

/// Returns the grants without an expiry that last, and under which at most one job has started.
pub(crate) fn suspects<'a>(jobs: &JobLog, state: &'a State) -> impl Iterator<Item = &'a Grant> + use<'a> {
    let last_but_one = jobs.starts.iter().nth_back(1).copied();
    let newer = state.grants.grants().iter().rev();
    let newer = newer.take_while(move |grant| last_but_one.is_some_and(|start| start < grant.from()));
    newer.filter(|grant| {
        let is_permanent = grant.events.last().is_some_and(|(_, event)| event.permanent);
        grant.closed.is_none() && is_permanent && earlier(grant, state).nth(Rhythm::BEATS as usize - 1).is_some()
    })
}

/// Returns the grants of the same lock that have ended.
pub(crate) fn earlier<'a>(grant: &'a Grant, state: &'a State) -> impl Iterator<Item = &'a Grant> {
    let grants = state.grants.grants().iter();
    grants.filter(|other| (other.server, other.key()) == (grant.server, grant.key()) && other.end().is_some())
}

/// Adds the stuck lock, if there is one, to a fact about jobs that have stopped for good.
pub(crate) fn explain(found: &mut Fact, state: &State) {
    if let Some(grant) = find(state.jobs(), state) {
        let Position { index, time } = grant.from();
        let server = grant.server;
        let key = grant.key();
        found.explanation.push(format!(
            "{server} showed the lock '{key}' without an expiry from {time:#} (#{index}) until the end."
        ));
        found.evidence.push(index);
        found.evidence.sort_unstable();
    }
}
