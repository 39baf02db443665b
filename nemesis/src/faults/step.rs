//! Implements the faults of a step. Each target waits for the request, and the first one that sends it is disturbed.
use super::{Fault, FaultArguments, InjectionSupport, Platform, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_analysis::steps::StepCatch;
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_core::impairment::Impairment;
use splitbrain_core::messages::MessageFault;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::steps::{Disturbance, StepFault};
use splitbrain_core::{FaultKind, HostRole, Nanos};

/// Returns a fault that still lacks the keys of its entry.
pub(super) fn of(disturbance: Disturbance) -> Box<dyn Fault> {
    Box::new(StepFault {
        disturbance,
        step: String::new(),
        long: false,
        then: None,
    })
}

impl Fault for StepFault {
    fn configure(&mut self, entry: &ScheduledFault) -> Result<(), String> {
        *self = entry.step_fault().ok_or("the fault needs the name of a step")?;
        Ok(())
    }

    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        if self.message().is_some() {
            return vec![FaultScope {
                default_target: &Target::Standbys,
                ..FaultScope::of_links(FaultKind::Connection)
            }];
        }
        vec![FaultScope {
            roles: &[HostRole::Candidate],
            default_target: &Target::Role(HostRole::Candidate),
            ..FaultScope::of_links(FaultKind::Connection)
        }]
    }

    fn create_effect(&self, mut arguments: FaultArguments) -> Option<OpenEffect> {
        if let Some((step, fate)) = self.message() {
            let (host, peer) = step.ends(&arguments.targets)?;
            let number = step.number;
            let what = format!("message {number} between {host} and {peer} is {}", fate.name());
            arguments.targets = vec![host];
            return Some(impair(
                what,
                &arguments,
                Impairment::Message(MessageFault { peer, number, fate }),
            ));
        }
        let verb = match self.disturbance {
            Disturbance::Crash => "kill the sender of",
            Disturbance::LateRequest => "hold",
            Disturbance::LateAnswer => "hold the answer to",
            Disturbance::NoAnswer => "lose the answer to",
        };
        let what = format!("{verb} the next {} of {}", self.step, arguments.names());
        Some(impair(what, &arguments, Impairment::Step(self.clone())))
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "a netfilter queue")
    }
}

/// Returns when the fault of a step ends, if nothing more happens. It waits for its request, and `lasting` counts from
/// there. A worker needs time to end its turn, so in a pool, a hold outlasts the rival by a third of `lasting`.
pub(crate) fn end_of_step(catch: &StepCatch, lasting: Nanos, recovery_timeout: Nanos, is_pool: bool) -> Nanos {
    let Some(caught) = catch.caught.as_ref().map(|caught| caught.at) else {
        return catch.injected + lasting.max(Nanos(recovery_timeout.0 / 2));
    };
    let end = caught.time + lasting;
    match (catch.fault.disturbance, catch.passed) {
        (Disturbance::NoAnswer, _) => caught.time,
        _ if catch.fault.long => end,
        (how, Some((_, passed))) if how.is_hold() && is_pool && catch.fault.then.is_none() => {
            end.min(passed.time + Nanos(lasting.0 / 3))
        }
        (_, Some((_, passed))) => end.min(passed.time),
        (_, None) => end,
    }
}

/// Returns the fault that keeps the rival of a late request from its server for a part of the lease. If the request has
/// ended the lock of the rival, the rival could otherwise notice this, or take the lock again, before any harm shows.
pub(crate) fn hold_of_rival(catch: &StepCatch, timeout: Nanos) -> Option<ScheduledFault> {
    let is_short = catch.fault.disturbance == Disturbance::LateRequest && !catch.fault.long;
    if !is_short || catch.released.is_some() {
        return None;
    }
    let (rival, _) = catch.passed?;
    let fault = StepFault {
        step: "*".into(),
        long: true,
        ..catch.fault.clone()
    };
    let entry = ScheduledFault::of_step(fault, Nanos::ZERO, Nanos(timeout.0 / 2));
    Some(entry.with_target(Target::Host(rival)))
}
