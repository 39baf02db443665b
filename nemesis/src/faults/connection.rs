//! Implements faults of single TCP connections. The affected host selects the connections, because only the host knows
//! which connections are open. Failing requests use the same rules, so this module implements them too.
use super::{Fault, HostSupport, InjectionSupport, Platform, Streams, Strike, impair, on_real_hosts};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::fault::{FaultKind, Grudge, Target};
use splitbrain_core::impairment::{ConnectionFault, ConnectionMode, Impairment, WhichConnection};
use splitbrain_core::script::ScheduledFault;

#[derive(Default)]
pub(super) struct Connection(ConnectionFault);

impl Fault for Connection {
    fn possible_targets(&self, _: &[Grudge]) -> Vec<FaultScope> {
        vec![FaultScope {
            allows_storage: true,
            targets: &[Target::Leader, Target::One, Target::NonLeader, Target::Minority],
            ..FaultScope::of_links(FaultKind::Connection)
        }]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        let rng = streams.get("connection");
        self.0.mode = ConnectionMode::ALL[rng.random_range(0..ConnectionMode::ALL.len())];
        self.0.which = WhichConnection::ALL[rng.random_range(0..WhichConnection::ALL.len())];
    }

    fn ensure_effect(&mut self) {
        self.0.mode = ConnectionMode::Reset;
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script
            .connection
            .filter(|_| script.added().is_none())
            .map(|_| "connection")
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        self.0 = script.connection.unwrap_or(self.0);
        match self.0.port {
            Some(0) if self.0.failing_requests().is_none() => {
                Err("invalid connection.port 0: expected 1 to 65535".to_string())
            }
            _ => Ok(()),
        }
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        script.connection = Some(self.0);
    }

    fn create_effect(&self, strike: Strike) -> Option<OpenEffect> {
        let mode = self
            .0
            .failing_requests()
            .map_or(self.0.mode.name(), |_| "failing requests");
        let what = format!("{mode} of {}: {}", strike.names(), self.0);
        Some(impair(what, &strike, Impairment::Connection(self.0)))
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
