//! Implements CPU limits. The processes of a host run only for a share of each period, like a container that has used
//! up its quota.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::Nanos;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::impairment::{CpuLimit, Impairment};
use splitbrain_core::script::ScheduledFault;

#[derive(Default)]
pub(super) struct Cpu(CpuLimit);

impl Fault for Cpu {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope::of_hosts(FaultKind::Cpu)]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        let rng = streams.get("cpu");
        self.0 = CpuLimit {
            percent: rng.random_range(1..=30),
            period: Nanos::millis(if rng.random_ratio(1, 3) { 1000 } else { 100 }),
        };
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.cpu.map(|_| "cpu")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.0 = script.cpu.unwrap_or(self.0);
        self.0.check_ranges()
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.cpu = Some(self.0);
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let what = format!("CPU limit of {}: {}", arguments.names(), self.0);
        Some(impair(what, &arguments, Impairment::Cpu(self.0)))
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            compose: Some(InjectionSupport::AllSystems("quota of the control group")),
            in_attached_containers: false,
            ..HostSupport::DEFAULT
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "SIGSTOP and SIGCONT in turn")
    }
}
