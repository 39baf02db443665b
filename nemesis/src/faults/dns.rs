//! Implements faults of the name resolution. The queries of some hosts fail or time out.
use super::{Fault, FaultArguments, InjectionSupport, Platform, Streams, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::impairment::{DnsFailure, Impairment};
use splitbrain_core::script::ScheduledFault;

#[derive(Default)]
pub(super) struct Dns(DnsFailure);

impl Fault for Dns {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope::of_links(FaultKind::Dns)]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        self.0 = DnsFailure::ALL[streams.get("dns").random_range(0..DnsFailure::ALL.len())];
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.dns.map(|_| "dns")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.0 = script.dns.unwrap_or(self.0);
        Ok(())
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.dns = Some(self.0);
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let effect = match self.0 {
            DnsFailure::Fail => "fail",
            DnsFailure::Timeout => "time out",
        };
        let what = format!("DNS queries of {} {effect}", arguments.names());
        Some(impair(what, &arguments, Impairment::Dns(self.0)))
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "nftables")
    }
}
