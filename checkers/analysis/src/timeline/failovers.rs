//! Divides each failover into the time in which an election was possible, and the time in which none was.
use super::periods::reaches_majority;
use crate::fault_log::{FaultLog, LoggedFault};
use splitbrain_core::availability::Failover;
use splitbrain_core::failover::{Outages, Percentiles, group_name, servers};
use splitbrain_core::{HostSpec, Nanos};

/// The failovers after one kind of fault.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FailoverGroup {
    /// Name of the kind of fault, or `other`.
    pub fault: &'static str,
    /// Whole durations of the failovers.
    pub times: Percentiles,
    /// Longest time in one failover in which no majority existed.
    pub without_majority: Nanos,
    /// Longest time in one failover in which a majority existed.
    pub with_majority: Nanos,
}

impl FaultLog {
    /// Like [`Outages::times_by_fault`], and also separates the time in which no election was possible.
    pub fn failover_groups(&self, outages: &Outages, hosts: &[HostSpec]) -> Vec<FailoverGroup> {
        let group = |(fault, times)| {
            let mut group = FailoverGroup {
                fault,
                times,
                without_majority: Nanos::ZERO,
                with_majority: Nanos::ZERO,
            };
            for (failover, _) in outages.failovers.iter().filter(|(_, kind)| group_name(*kind) == fault) {
                let blocked = self.time_without_majority(hosts, failover);
                group.without_majority = group.without_majority.max(blocked);
                group.with_majority = group.with_majority.max(failover.duration() - blocked);
            }
            group
        };
        outages.times_by_fault().into_iter().map(group).collect()
    }

    /// Returns the part of `failover` in which no running host that can lead reached a majority of the servers.
    fn time_without_majority(&self, hosts: &[HostSpec], failover: &Failover) -> Nanos {
        let from = failover.old_leader_until.time;
        let to = failover.new_leader_from.time;
        let acts = |fault: &LoggedFault| {
            // A server that is asked to resign, or is being replaced, still runs.
            let counts = fault.is_active_in(from, to) && fault.kind.needed_operation().is_none();
            counts.then(|| fault.from.max(from)..fault.to.min(to))
        };
        let servers = servers(hosts);
        let blocked = self.periods(acts, |faults| {
            let actions: Vec<_> = faults.iter().map(|fault| &fault.action).collect();
            let mut candidates = hosts.iter().filter(|host| host.accepts_operations);
            !candidates.any(|host| reaches_majority(host.name, &servers, &actions))
        });
        blocked
            .iter()
            .fold(Nanos::ZERO, |sum, (start, end)| sum + (*end - *start))
    }
}
