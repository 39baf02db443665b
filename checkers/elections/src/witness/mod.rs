//! Checkers that read what the lock servers have told their witnesses. They judge only the election locks.
mod continuity;
mod fault_effects;
mod lock_use;
mod locked_work;
mod margin;
mod unconfirmed;

pub(crate) use continuity::CHECKER as LOCK_CONTINUITY;
pub(crate) use fault_effects::{has_lost_its_server, idle_clock_jump};
pub(crate) use lock_use::{BOUNDED_EXPIRY, LOCK_EXPIRY, LOCK_OWNER};
pub(crate) use locked_work::CHECKER as LOCKED_WORK;
pub(crate) use unconfirmed::CHECKER as UNCONFIRMED_LEADERS;

use crate::lock_promises::is_promised;
use crate::state::State;
use splitbrain_analysis::election_locks::{ElectionLock, Hold, NEAR, began, find};
use splitbrain_core::{Guarantee, Name, Verdict};

fn election_locks(state: &State) -> Vec<ElectionLock<'_>> {
    find(
        &state.grants,
        state.beliefs.reigns(),
        state.plan_sources.has_one_leader(),
    )
}

/// Returns the number of servers that must agree on the holder of `lock`.
fn quorum(lock: &ElectionLock, shown_by: Name, state: &State) -> usize {
    let witnesses = state.grants.witnesses();
    let has_lock = |server: Name| lock.holds.iter().any(|hold| hold.grant.server == server);
    let may_have_lock = witnesses
        .iter()
        .filter(|(server, witness)| witness.contacts.is_empty() || has_lock(**server));
    let may_have_lock = may_have_lock.filter(|(server, _)| state.are_of_one_kind(**server, shown_by));
    match witnesses[&shown_by].is_replicated {
        true => 1,
        false => may_have_lock.count() / 2 + 1,
    }
}

/// Returns the verdict of a checker that has found no election lock.
fn without_lock(state: &State, guarantee: Guarantee) -> Verdict {
    let mut witnesses = state.grants.witnesses().iter();
    let why = match witnesses.clone().all(|(_, witness)| witness.contacts.is_empty()) {
        false => "no lock that a witness saw belongs to the election".to_string(),
        true => witnesses
            .next()
            .map_or("no host has a lock server that is known".into(), |(host, witness)| {
                format!("the witness on {host} had no contact: {}", witness.last.note)
            }),
    };
    unjudged(state, guarantee, &why)
}

/// Returns the verdict of a checker to which the witnesses have shown too little.
fn unjudged(state: &State, guarantee: Guarantee, why: &str) -> Verdict {
    match is_promised(state, guarantee) {
        true => Verdict::unknown(guarantee.name(), format!("{why}; see [deploy.witness]")),
        false => Verdict::not_applicable(guarantee.name(), why),
    }
}
