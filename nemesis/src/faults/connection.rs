//! Implements faults of single TCP connections. The affected host selects the connections, because only the host knows
//! which connections are open. Failing requests use the same rules, so this module implements them too.
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::impairment::{ConnectionFault, ConnectionMode, Impairment, WhichConnection};
use splitbrain_core::script::ScheduledFault;

pub(super) struct Connection {
    /// `connection` or `requests`.
    kind: FaultKind,
    fault: ConnectionFault,
}

impl Connection {
    pub(super) fn new(kind: FaultKind) -> Connection {
        let fault = ConnectionFault::default();
        Connection { kind, fault }
    }
}

impl Fault for Connection {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope {
            allows_storage: true,
            targets: &[Target::Leader, Target::One, Target::NonLeader, Target::Minority],
            ..FaultScope::of_links(FaultKind::Connection)
        }]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        let rng = streams.get("connection");
        self.fault.mode = ConnectionMode::ALL[rng.random_range(0..ConnectionMode::ALL.len())];
        self.fault.which = WhichConnection::ALL[rng.random_range(0..WhichConnection::ALL.len())];
    }

    fn ensure_effect(&mut self) {
        self.fault.mode = ConnectionMode::Reset;
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        (script.connection.is_some() && script.fault.family() != FaultKind::Connection).then_some("connection")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.fault = script.connection.clone().unwrap_or_else(|| self.fault.clone());
        match self.fault.port {
            Some(0) => Err("invalid connection.port 0: expected 1 to 65535".to_string()),
            _ => Ok(()),
        }
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.connection = Some(self.fault.clone());
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let mode = self
            .fault
            .failing_requests()
            .map_or(self.fault.mode.name(), |_| "failing requests");
        let what = format!("{mode} of {}: {}", arguments.names(), self.fault);
        Some(OpenEffect {
            kind: self.kind,
            ..impair(what, &arguments, Impairment::Connection(self.fault.clone()))
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            in_attached_pods: true,
            ..HostSupport::DEFAULT
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        on_real_hosts(platform, "sock_diag, nftables")
    }
}
