//! Implements faults at exact points. One system call of a tested process waits or fails.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::impairment::Impairment;
use splitbrain_core::point::Point;
use splitbrain_core::script::ScheduledFault;
use std::num::NonZeroU32;

#[derive(Default)]
pub(super) struct AtPoint(Point);

impl Fault for AtPoint {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope::of_hosts(FaultKind::Point)]
    }

    /// The call is always the default one, because the filters of the processes are installed before the first fault.
    fn randomize(&mut self, streams: &mut Streams) {
        let rng = streams.get("point");
        self.0.nth = NonZeroU32::new(rng.random_range(1..=3));
        self.0.after = rng.random();
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.point.as_ref().map(|_| "point")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        if let Some(point) = &script.point {
            self.0.clone_from(point);
        }
        self.0.check()
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.point = Some(Box::new(self.0.clone()));
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let what = format!("point on {}: {}", arguments.names(), self.0);
        Some(impair(what, &arguments, Impairment::Point(self.0.clone())))
    }

    fn host_support(&self) -> HostSupport {
        HostSupport::OF_OWN_PROGRAMS
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "seccomp user notification")
    }
}
