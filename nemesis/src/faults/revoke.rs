//! Implements revocations: the lock server ends the lock of a healthy leader.
//!
//! The action names the leader, but the runner passes it to the witnesses on the servers. Nothing needs healing, so the
//! duration of the fault is only the time in which the run watches the leader.
use super::{Fault, FaultArguments, InjectionSupport, Platform, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use splitbrain_core::FaultKind;
use splitbrain_core::fault::PartitionShape;
use splitbrain_core::impairment::Impairment;

pub(super) struct Revoke;

impl Fault for Revoke {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope::of_leader(FaultKind::Connection)]
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let what = format!("revoke the lock of {}", arguments.names());
        Some(impair(what, &arguments, Impairment::Revoke))
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "a request of the witness")
    }
}
