//! Judges the checks of the invariants of a plan.
//!
//! A broken invariant is the harm itself. It is a violation, unless the promise `invariants` of the plan names a fault
//! that came before. An invariant that was not checked after the recovery is unknown.

use crate::excuses::admits;
use crate::facts::fact;
use crate::findings::count;
use crate::state::{Check, State};
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Guarantee, Nanos, Verdict};

pub(crate) const NAME: &str = Guarantee::Invariants.name();

/// Returns a fault from `since` to `until` that the plan accepts as an excuse.
fn excuse(state: &State, since: Nanos, until: Nanos) -> Option<&LoggedFault> {
    let mut faults = state.fault_log.faults().iter();
    faults.find(|fault| {
        fault.id.is_some() && fault.is_active_in(since, until) && admits(state, Guarantee::Invariants, fault)
    })
}

pub(crate) fn judge(state: &State) -> Verdict {
    let mut broken = Vec::new();
    let mut doubt = None;
    let healed = state.phases.get(&RunPhase::Recovery);
    for name in state.header.plan.deploy.invariants.keys() {
        let own = state.invariants.iter().filter(|own| own.check.name == *name);
        let Some(Check { at, host, check }) = own.clone().find(|own| !own.check.rows.is_empty()) else {
            let is_last = |own: &&Check| healed.is_some_and(|healed| own.at > *healed);
            let last = own.filter(is_last).min_by_key(|own| own.check.error.is_some());
            doubt = doubt.or(match last {
                Some(Check { host, check, .. }) => check.error.as_ref().map(|why| {
                    format!("the invariant '{name}' failed to run on {host}: {why}; correct it in the plan")
                }),
                None if state.phases.contains_key(&RunPhase::Final) => Some(format!(
                    "no host has checked the invariant '{name}': a query needs a server with PostgreSQL at port 5432 \
                     or MySQL at port 3306"
                )),
                None => Some("the run ended before the invariants were checked".into()),
            });
            continue;
        };
        let is_early = healed.is_none_or(|healed| at < healed);
        let held = own.filter(|earlier| !is_early && Some(&earlier.at) < healed && earlier.check.error.is_none());
        let since = held.map(|earlier| earlier.at.time).max().unwrap_or(Nanos::ZERO);
        let when = if is_early {
            "before the first fault"
        } else {
            "at the end of the run"
        };
        let mut story = vec![format!("{host} checked it {when} (#{}), and found:", at.index)];
        story.extend(check.rows.iter().cloned());
        let title = format!("the invariant '{name}' is broken {when}: {:.100}", check.rows[0]);
        let found = fact(Guarantee::Invariants, title, story, &[*at], &[*host]).lasting(since, at.time);
        broken.push(found.judge_caused_by(excuse(state, since, at.time), state));
    }
    let all = count(
        state.header.plan.deploy.invariants.len() as u64,
        "invariant",
        "invariants",
    );
    match doubt {
        Some(why) if broken.is_empty() => Verdict::unknown(NAME, why),
        _ => Verdict::new(NAME, format!("{} of {all} broken", broken.len()), broken),
    }
}
