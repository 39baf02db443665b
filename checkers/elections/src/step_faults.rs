//! Says what the faults of steps have caught. The other checkers judge what followed.
//!
//! A fault that has caught nothing is *not tested*. The verdict is then unknown, unless another one was tested.
use crate::checker::{Checker, CheckerInfo};
use crate::excuses::notice_time;
use crate::facts::Fact;
use crate::state::State;
use crate::table::Kind;
use splitbrain_analysis::steps::CaughtRequest;
use splitbrain_analysis::steps::StepCatch;
use splitbrain_core::steps::Disturbance;
use splitbrain_core::{Event, Guarantee, Verdict};

/// Name of the checker.
pub const STEPS: &str = "steps";

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: STEPS,
    about: "the fault of a step has caught its request",
    applies: |header| {
        let mut faults = header.plan.script.iter().filter_map(|entry| entry.step_fault());
        faults.any(|fault| fault.message().is_none())
    },
    new: || Box::new(StepFaults),
};

struct StepFaults;

/// Returns `true` if `fact` can follow from work that was held beyond the lease. A request for the lock is no work. To
/// its replica, such a hold is the same as a pause, so only fencing helps.
pub(crate) fn follows_held_work(fact: &Fact, state: &State) -> bool {
    use Guarantee::*;
    let is_of_work = matches!(
        fact.guarantee.family(),
        Exclusion | StepDown | ExclusiveWork | ExactlyOnce
    ) && fact.kind != Kind::BrokenTurn;
    let explains = |catch: &StepCatch| {
        let CaughtRequest { host, at: caught, .. } = catch.caught.as_ref()?;
        let released = catch.released?;
        let is_after = caught.time <= fact.to && fact.to <= released.time + notice_time(state);
        Some(catch.is_held_work(state.header.failure_timeout()) && fact.hosts.contains(host) && is_after)
    };
    is_of_work && state.caught_steps.0.values().any(|catch| explains(catch) == Some(true))
}

fn describe(catch: &StepCatch) -> Option<String> {
    let CaughtRequest {
        host, step: request, ..
    } = catch.caught.as_ref()?;
    let hold = catch.hold().unwrap_or_default();
    let step = &request.step;
    let rival = catch.passed.map(|(rival, _)| format!(" while {rival} went on"));
    Some(match catch.fault.disturbance {
        _ if catch.fault.then.is_some() => format!(
            "a {} hit {host} at the answer to {step}",
            catch.fault.then?.display_name()
        ),
        Disturbance::Crash => format!("{host} died just before {step}"),
        Disturbance::LateRequest => format!("{step} of {host} waited for {hold}{}", rival.unwrap_or_default()),
        Disturbance::LateAnswer => {
            format!(
                "the answer to {step} of {host} waited for {hold}{}",
                rival.unwrap_or_default()
            )
        }
        Disturbance::NoAnswer => format!("{host} got no answer to {step}"),
    })
}

impl Checker for StepFaults {
    fn process_event(&mut self, _: &Event, _: &State) {}

    fn finish(&mut self, state: &State) -> Verdict {
        let catches = state.caught_steps.0.values();
        let why = match catches
            .clone()
            .next()
            .map(|catch| (catch.fault.disturbance.is_of_answer(), &catch.fault.step))
        {
            Some((false, step)) => format!("no target sent {step}"),
            Some((true, step)) => format!("no target sent {step}, or the server refused it each time"),
            None => "the fault found no target".into(),
        };
        let caught: Vec<_> = catches.filter_map(describe).collect();
        match caught.is_empty() {
            false => Verdict::new(STEPS, caught.join(", then "), Vec::new()),
            true => Verdict::unknown(STEPS, format!("not tested: {why}")),
        }
    }
}
