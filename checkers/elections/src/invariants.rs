//! Judges the checks of the invariants of a plan.
//!
//! A broken invariant is the harm itself. It is a violation, unless the promise `invariants` of the plan names a fault
//! that came before. An invariant that was not checked after the recovery is unknown.

use crate::facts::fact;
use crate::findings::{Findings, count};
use crate::state::{Check, State};
use crate::table::Kind;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Guarantee, Holds, Nanos, Verdict};

pub(crate) const NAME: &str = Guarantee::Invariants.name();

/// Returns a fault from `since` to `until` that the plan accepts as an excuse.
fn excuse(state: &State, since: Nanos, until: Nanos) -> Option<&LoggedFault> {
    let Holds::Unless(kinds) = &state.header.plan.deploy.promises.get(&Guarantee::Invariants)?.0 else {
        return None;
    };
    let faults = state.fault_log.faults().iter();
    faults
        .filter(|fault| fault.id.is_some() && fault.is_active_in(since, until))
        .find(|fault| kinds.iter().any(|kind| fault.kind.counts_as(*kind)))
}

pub(crate) fn judge(state: &State) -> Verdict {
    let mut findings = Findings::default();
    let mut doubt = None;
    let healed = state.phases.get(&RunPhase::Recovery);
    for name in state.header.plan.deploy.invariants.keys() {
        let own = state.invariants.iter().filter(|(.., check)| check.name == *name);
        let Some((at, host, check)) = own.clone().find(|(.., check)| !check.rows.is_empty()) else {
            let is_last = |(at, ..): &&Check| healed.is_some_and(|healed| at > healed);
            let last = own.filter(is_last).min_by_key(|(.., check)| check.error.is_some());
            doubt = doubt.or(match last {
                Some((_, host, check)) => check.error.as_ref().map(|why| {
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
        let held = own.filter(|(earlier, _, check)| !is_early && Some(earlier) < healed && check.error.is_none());
        let since = held.map(|(earlier, ..)| earlier.time).max().unwrap_or(Nanos::ZERO);
        let when = if is_early {
            "before the first fault"
        } else {
            "at the end of the run"
        };
        let mut story = vec![format!("{host} checked it {when} (#{}), and found:", at.index)];
        story.extend(check.rows.iter().cloned());
        let title = format!("the invariant '{name}' is broken {when}: {:.100}", check.rows[0]);
        let found = fact(Guarantee::Invariants, title, story, &[*at], &[*host]).lasting(since, at.time);
        findings.add(match excuse(state, since, at.time) {
            Some(fault) => found.excused_by(fault).of_kind(Kind::ExcusedInvariant),
            None => found,
        });
    }
    let all = count(
        state.header.plan.deploy.invariants.len() as u64,
        "invariant",
        "invariants",
    );
    match doubt.filter(|_| findings.is_empty()) {
        Some(why) => Verdict::unknown(NAME, why),
        None => findings.verdict(NAME, state, format!("{} of {all} broken", findings.anomaly_count())),
    }
}
