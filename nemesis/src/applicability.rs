//! Checks whether a cluster has the hosts that a fault needs.
//!
//! Partitions block links between the participants of the election: members, or servers and candidates. Most partitions
//! do not block links to the storage, so that an old leader can still write to the storage. The `leader-from-storage`
//! partition does cut the leader off from the storage.
use crate::topology::Topology;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::{HostRole, Name};

/// Describes which hosts a kind of fault needs, and which hosts it can target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultScope {
    pub(crate) kind: FaultKind,
    /// How the partition splits the network, or `None` if the fault is not a partition.
    pub(crate) shape: Option<PartitionShape>,
    /// Roles of the hosts that can be selected as targets.
    pub(crate) roles: &'static [HostRole],
    /// The fault is possible only if the cluster has a host with this role. For example, the `leader-from-storage`
    /// partition needs a storage host.
    pub(crate) counterpart: Option<HostRole>,
    /// Text for error messages that says which hosts the fault needs.
    pub(crate) requirement: &'static str,
    /// Minimum number of hosts, not counting the storage.
    pub(crate) min_hosts: usize,
    /// Whether the run needs at least one host that is not a target.
    pub(crate) needs_others: bool,
    /// Whether a plan may select the storage as the target.
    pub(crate) allows_storage: bool,
    /// Roles that the targets of the fault cannot have, each with the reason.
    pub(crate) excluded: &'static [(HostRole, &'static str)],
    /// Whether the fault affects the processes, clocks or disk of a host. A host has at most one exclusive fault at a
    /// time. Two such faults could interfere: for example, a clock skew cannot be verified while the process is paused.
    pub(crate) exclusive: bool,
    /// Whether the fault must target exactly one host.
    pub(crate) has_one_target: bool,
    /// Default targets of random faults.
    pub(crate) targets: &'static [Target],
    /// Default target of a scripted fault.
    pub(crate) default_target: &'static Target,
}

impl FaultScope {
    /// Returns the default scope for a fault that affects hosts rather than network links. All hosts except the storage
    /// are possible targets.
    pub(crate) const fn of_hosts(kind: FaultKind) -> FaultScope {
        use Target::{All, Leader, Majority, Minority, NonLeader, One};
        FaultScope {
            kind,
            shape: None,
            roles: &[HostRole::Member, HostRole::Server, HostRole::Candidate],
            counterpart: None,
            requirement: "a host besides the storage",
            min_hosts: 1,
            needs_others: false,
            allows_storage: false,
            excluded: &[],
            exclusive: true,
            has_one_target: false,
            targets: &[Leader, One, Minority, Majority, All, NonLeader],
            default_target: &One,
        }
    }

    /// Returns the scope of a fault that needs state on the disk of its target.
    pub(crate) const fn of_disks(kind: FaultKind) -> FaultScope {
        FaultScope {
            roles: &[HostRole::Member, HostRole::Server],
            requirement: "a member or a server, which keep state on their disks",
            excluded: &[
                (HostRole::Storage, "the storage keeps its state only in memory"),
                (
                    HostRole::Candidate,
                    "a candidate keeps no state on its disk; use a server",
                ),
            ],
            ..FaultScope::of_hosts(kind)
        }
    }

    /// Returns the scope of a fault that has one target, by default the leader.
    pub(crate) const fn of_leader(kind: FaultKind) -> FaultScope {
        FaultScope {
            has_one_target: true,
            targets: &[Target::Leader],
            default_target: &Target::Leader,
            ..FaultScope::of_hosts(kind)
        }
    }

    pub(crate) const fn of_links(kind: FaultKind) -> FaultScope {
        FaultScope {
            exclusive: false,
            ..FaultScope::of_hosts(kind)
        }
    }

    /// Returns the name of the fault for error messages. For a partition, this is the specific kind, such as `bridge`.
    pub(crate) fn name(&self) -> &'static str {
        self.shape.map_or(self.kind.name(), PartitionShape::name)
    }

    pub(crate) fn is_partition(&self) -> bool {
        self.kind == FaultKind::Partition
    }

    pub(crate) fn candidates(&self, topology: &Topology) -> Vec<Name> {
        topology.with_roles(self.roles_in(topology))
    }

    /// An attached machine can lose power, whatever its role is.
    fn roles_in(&self, topology: &Topology) -> &'static [HostRole] {
        match self.kind {
            FaultKind::Disk if topology.units.is_some() => FaultScope::of_hosts(self.kind).roles,
            _ => self.roles,
        }
    }

    /// Returns an error if the run does not have the hosts that this fault needs.
    pub(crate) fn check_hosts(&self, topology: &Topology) -> Result<(), String> {
        let name = self.name();
        let is_missing = |role| topology.with_role(role).is_empty();
        if self.candidates(topology).is_empty() || self.counterpart.is_some_and(is_missing) {
            return Err(format!("{name} needs {}", self.requirement));
        }
        let least = self.min_hosts;
        let peers = topology.peers().len();
        if peers < least {
            return Err(format!("{name} needs {least} hosts besides the storage, found {peers}"));
        }
        Ok(())
    }

    pub(crate) fn check_target(&self, topology: &Topology, target: &Target) -> Result<(), String> {
        self.check_hosts(topology)?;
        let hosts = self.candidates(topology);
        let name = self.name();
        let too_few = |least| {
            Err(format!(
                "{name} of target {target} needs {least} hosts, found {}",
                hosts.len()
            ))
        };
        match *target {
            Target::Minority | Target::Majority | Target::All | Target::Role(_) if self.has_one_target => {
                return Err(format!("{name} of target {target}: the target must be a single host"));
            }
            Target::Minority if hosts.len() < 3 => return too_few(3),
            Target::One | Target::Minority | Target::Majority | Target::All => {}
            Target::OldLeader | Target::Voter | Target::EventHost => {}
            Target::Follower if topology.replicas().len() < 2 => {
                return Err(format!("{name} of target {target} needs 2 servers"));
            }
            Target::RaftLeader | Target::Follower | Target::ServerOfLeader => {
                topology
                    .replicas()
                    .into_iter()
                    .try_for_each(|host| self.check_host(topology, host))?;
            }
            Target::Leader | Target::NonLeader if topology.observable(&hosts).is_empty() => {
                return Err(format!(
                    "{name} of target {target}: no host can report whether it leads"
                ));
            }
            Target::NonLeader if hosts.len() < 2 => return too_few(2),
            Target::Leader | Target::NonLeader => {}
            Target::Role(role) => {
                let hosts = topology.with_role(role);
                if hosts.is_empty() {
                    return Err(format!("target {target}: no host has the role {}", role.name()));
                }
                hosts.into_iter().try_for_each(|host| self.check_host(topology, host))?;
            }
            Target::Host(host) => self.check_host(topology, host)?,
            Target::Standby | Target::Standbys => {
                if topology.observable(&hosts).len() < 2 {
                    return Err(format!("{name} of target {target} needs 2 hosts that can lead"));
                } else if self.has_one_target && *target == Target::Standbys {
                    return Err(format!("{name} of target {target}: the target must be a single host"));
                }
            }
            Target::LeaderOf(_) => return self.check_target(topology, &Target::Leader),
            Target::Process(..) if self.kind == FaultKind::Terminate && topology.units.is_some() => {
                self.check_target(topology, &target.split_process_name().0)?
            }
            Target::Process(..) if !matches!(self.kind, FaultKind::Kill | FaultKind::Pause) => {
                return Err(format!(
                    "{name} of target {target}: only kill and pause can affect a single process"
                ));
            }
            Target::Process(..) => self.check_target(topology, &target.split_process_name().0)?,
        }
        if self.needs_others && least_struck(topology, target) >= hosts.len() {
            return Err(format!("{name} of target {target} leaves no host on the other side"));
        }
        Ok(())
    }

    pub(crate) fn check_host(&self, topology: &Topology, host: Name) -> Result<(), String> {
        let Some(role) = topology.role(host) else {
            let known = crate::partition_shapes::list(&topology.all());
            return Err(format!(
                "unknown host '{host}' in target host:{host}: expected one of {known}"
            ));
        };
        if self.roles_in(topology).contains(&role) || (self.allows_storage && role == HostRole::Storage) {
            return Ok(());
        }
        let name = self.name();
        let reason = self.excluded.iter().find(|(excluded, _)| *excluded == role);
        let reason = reason.map_or_else(
            || format!("not possible on a host with the role {}", role.name()),
            |(_, reason)| reason.to_string(),
        );
        Err(format!("{name} of {host}: {reason}"))
    }
}

/// Returns the smallest number of hosts that `target` can select, not counting the storage.
fn least_struck(topology: &Topology, target: &Target) -> usize {
    let peers = topology.peers().len();
    match *target {
        Target::All => peers,
        Target::Majority => peers / 2 + 1,
        Target::Role(HostRole::Storage) | Target::Host(_) | Target::Process(..) => 0,
        Target::Standby | Target::Standbys | Target::LeaderOf(_) => 0,
        Target::Role(role) => topology.with_role(role).len(),
        Target::One | Target::Minority | Target::Leader | Target::NonLeader | Target::ServerOfLeader => 1,
        Target::OldLeader | Target::Voter | Target::EventHost | Target::RaftLeader | Target::Follower => 1,
    }
}
