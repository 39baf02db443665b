//! Helpers for tests that create hosts and scripted faults.
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{HostRole, HostSpec, Name, Nanos};

pub fn name(s: &str) -> Name {
    s.parse().unwrap()
}

pub fn host(s: &str, role: HostRole) -> HostSpec {
    HostSpec {
        name: name(s),
        role,
        accepts_operations: matches!(role, HostRole::Member | HostRole::Candidate),
    }
}

pub fn members(n: usize) -> Vec<HostSpec> {
    let mut hosts: Vec<HostSpec> = (1..=n).map(|n| host(&format!("n{n}"), HostRole::Member)).collect();
    hosts.push(host("storage", HostRole::Storage));
    hosts
}

pub fn clients(servers: usize, candidates: usize) -> Vec<HostSpec> {
    let mut hosts: Vec<HostSpec> = (1..=servers)
        .map(|n| host(&format!("s{n}"), HostRole::Server))
        .collect();
    hosts.extend((1..=candidates).map(|n| host(&format!("c{n}"), HostRole::Candidate)));
    hosts.push(host("storage", HostRole::Storage));
    hosts
}

/// Creates a fault that starts `at` seconds after the start of the faults phase and lasts two seconds.
pub fn scripted(at: u64, fault: FaultKind, shape: Option<PartitionShape>, target: Option<Target>) -> ScheduledFault {
    ScheduledFault {
        shape,
        target,
        ..ScheduledFault::new(fault, Nanos::secs(at), Nanos::secs(2))
    }
}
