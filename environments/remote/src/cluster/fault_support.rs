//! Checks before a run whether the hosts can inject and verify a kind of fault.
use super::RemoteCluster;
use super::verify::verify;
use splitbrain_core::environment::ClockFaultScope;
use splitbrain_core::{FaultKind, Link, Name, TrafficShape};
use splitbrain_host::executor::HostCommand;
use splitbrain_host::network::PROBE_UDP_PORT;
use splitbrain_probes::ExpectedLink;

impl RemoteCluster {
    /// Returns the problems that prevent faults of this kind.
    pub(super) fn missing_support(&self, kind: FaultKind) -> Vec<String> {
        let hosts = || self.hosts.keys().copied();
        let links: Vec<Link> = hosts()
            .flat_map(|src| hosts().filter(move |dst| *dst != src).map(move |dst| Link { src, dst }))
            .collect();
        let prepare = || {
            self.send_each(hosts().map(|host| (host, HostCommand::Prepare(kind).into())))
                .1
        };
        let mut problems = match kind {
            FaultKind::Partition => hosts().filter_map(|host| self.missing(host, "iptables")).collect(),
            FaultKind::Packet => links
                .iter()
                .find_map(|link| self.shaping_end(*link).err())
                .into_iter()
                .collect::<Vec<_>>(),
            FaultKind::Clock => hosts().filter_map(|host| self.missing_clock_support(host)).collect(),
            FaultKind::Disk if self.config.use_fault_disks => {
                hosts().filter_map(|host| self.missing(host, "fuse")).collect()
            }
            FaultKind::Connection | FaultKind::Dns | FaultKind::Point => prepare(),
            FaultKind::Cpu | FaultKind::Pause if self.attachment.is_some() => prepare(),
            _ => Vec::new(),
        };
        if problems.is_empty() && matches!(kind, FaultKind::Partition | FaultKind::Packet) {
            let shape = TrafficShape::default();
            let open: Vec<_> = links
                .iter()
                .map(|link| (*link, ExpectedLink::Open { shape, old: shape }))
                .collect();
            let error = verify(self, &open, super::VERIFY_TIMEOUT).err();
            problems.extend(error.map(|why| format!("{why}: allow UDP port {PROBE_UDP_PORT} between all hosts")));
        }
        problems
    }

    fn missing_clock_support(&self, host: Name) -> Option<String> {
        match self.clock_scopes(&[host]) {
            Err(why) => Some(why),
            Ok(scopes) if scopes[&host] == ClockFaultScope::Host => self.missing(host, "host-clock"),
            Ok(_) => self.missing(host, "vdso"),
        }
    }

    fn missing(&self, host: Name, capability: &str) -> Option<String> {
        let host = self.host(host).ok()?;
        let why = host.greeting.missing_capabilities.get(capability)?;
        Some(format!("{}: {why}", host.connection.label))
    }
}
