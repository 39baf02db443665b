//! Finds replicas that *starve*: a lock used to be taken for each job or turn, and now one holder keeps it.
//!
//! This is a gap in the jobs of the other replicas, through which one grant lasts. The server or the tap must show
//! that they ask for the lock. A lock that is merely unfair has a new grant for each turn.
use crate::facts::{Fact, fact};
use crate::gap::{self, Found, Gap, Sign};
use crate::state::State;
use crate::stuck_lock::{earlier, suspects};
use splitbrain_analysis::activity::{Act, Rhythm};
use splitbrain_analysis::grants::Grant;
use splitbrain_analysis::timeline::Chance;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::witness::Demand;
use splitbrain_core::{Guarantee, Name, Nanos, name};
use std::collections::BTreeSet;

/// Time in which a witness confirms a grant again.
const CONFIRMATION: Nanos = Nanos::secs(2);

/// Returns the other replicas that had jobs before `grant`, if its holder has kept it from one job to the next, and
/// the lock used to be given back without a fault.
fn locked_out(grant: &Grant, state: &State) -> BTreeSet<Name> {
    let rhythm = &state.jobs().rhythm;
    let from = grant.from().time;
    let goes_on = |act: &&Act| Some(act.host) == grant.holder && act.from.time < grant.until();
    let (before, since) = rhythm
        .acts
        .split_at(rhythm.acts.partition_point(|act| act.to.time < from));
    let is_kept = since
        .iter()
        .rfind(goes_on)
        .is_some_and(|act| act.to.time > from + rhythm.overdue());
    let was_given_back = |old: &&Grant| {
        let mut faults = state.fault_log.faults().iter();
        old.until() <= from && !faults.any(|fault| fault.is_active_in(old.from().time, old.until()))
    };
    let mut returns = earlier(grant, state).filter(was_given_back);
    if !is_kept || from < state.start_of(RunPhase::Faults) || returns.nth(Rhythm::BEATS as usize - 1).is_none() {
        return BTreeSet::new();
    }
    let workers = before.iter().map(|act| act.host);
    workers.filter(|host| Some(*host) != grant.holder).collect()
}

/// Returns `true` if a lock may be stuck, and has not been watched for `bound`.
pub(crate) fn is_suspected(now: Nanos, bound: Nanos, state: &State) -> bool {
    if !Sign::Jobs.is_watched(state) {
        return false;
    }
    let jobs = state.jobs();
    let last = jobs.rhythm.last().unwrap_or_default();
    let is_kept = |grant: &Grant| {
        let deadline = grant.from().time.max(state.start_of(RunPhase::Recovery)) + bound;
        grant.closed.is_none() && now < deadline + CONFIRMATION && !locked_out(grant, state).is_empty()
    };
    (now < last + bound && suspects(jobs, state).any(|grant| grant.from().time > last))
        || state.grants.grants().iter().any(is_kept)
}

/// Adds the gaps in which replicas starve.
pub(crate) fn add_gaps(found: &mut Found, chances: &[Chance], state: &State) {
    let bound = state.max_recovery_time().unwrap_or(Nanos::MAX);
    let grants = state.grants.grants().iter();
    for grant in grants.filter(|grant| grant.confirmed.time - grant.from().time > bound) {
        let others = locked_out(grant, state);
        let (Some(host), false) = (grant.holder, others.is_empty()) else {
            continue;
        };
        // The start of the grant begins a gap, and a holder that gives the lock back ends it.
        let bounds = [Some(grant.from()), grant.closed].into_iter().flatten();
        let mut acts: Vec<_> = bounds.map(|at| Act { host, from: at, to: at }).collect();
        acts.extend(state.jobs().rhythm.acts.iter().filter(|act| others.contains(&act.host)));
        acts.sort_by_key(|act| act.from);
        for gap in gap::gaps(Sign::Jobs, &acts, chances, state) {
            let is_held = gap.from() >= grant.from() && gap.since(state) + bound <= grant.confirmed.time;
            if is_held
                && gap.outlasts_chance()
                && let Some(proof) = gap.proof(bound, state)
            {
                found.add(&gap, starved(&gap, grant, &others, &proof, state), state);
            }
        }
    }
}

fn starved(
    gap: &Gap,
    grant: &Grant,
    others: &BTreeSet<Name>,
    proof: &[Position],
    state: &State,
) -> Result<Fact, String> {
    let holder = grant.holder.expect("the holder goes on");
    let key = grant.key();
    let unit = state.sources.unit();
    let from = gap.from();
    let to = *proof.iter().max().expect("a proof has an event");
    let names = name::format_list(others.iter().copied());
    let title = format!(
        "{holder} kept the lock '{key}' between its {unit}s, and {names} got no {unit} for {}",
        to.time - from.time
    );
    let blocked = grant.demands.iter().filter(|(_, demand)| *demand == Demand::Blocked);
    let mut waiters = blocked.map(|(host, _)| *host);
    // A server shows no waiter if the replicas only try to take the lock. The tap then shows their refusals.
    let was_refused = |host: &Name| state.last_refusals.get(host).is_some_and(|(at, _)| *at > from.time);
    let has_waiter = waiters.any(|host| host.is_some_and(|host| others.contains(&host)));
    if !has_waiter && !others.iter().any(was_refused) {
        return Err(format!(
            "{title}, but the server does not show whether they asked for it"
        ));
    }
    let story = vec![
        format!("Each {unit} used to take the lock, and to give it back."),
        format!(
            "{holder} got it at {:#} (#{}), and kept it.",
            grant.from().time,
            grant.from().index
        ),
        format!("From {:#} on, no fault was active (#{}).", from.time, from.index),
        format!("Other replicas asked {} for the lock in vain.", grant.server),
        format!("They still ran without a {unit} at {:#} (#{}).", to.time, to.index),
    ];
    let hosts: Vec<_> = others.iter().copied().chain([holder]).collect();
    let found = fact(Guarantee::Recovery, title, story, &[grant.from(), from, to], &hosts);
    Ok(Fact {
        is_endless: gap.next.is_none(),
        ..found
    })
}
