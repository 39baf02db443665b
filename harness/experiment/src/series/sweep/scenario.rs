//! The faults around a point, as a script. This module performs no I/O.
//!
//! 1. A minority is isolated, and misses writes.
//! 2. The leader crashes, and the partition ends. The election now needs the *lagging* members, which must catch up
//!    with the *survivors*.
//! 3. One host crashes at the point, and restarts.
//! 4. Until the end of the run, only a bare majority is up, and the restarted host belongs to it. After a point of a
//!    lagging member, the survivors crash too, and the old leader returns. After a point of a survivor, the old leader
//!    stays down.
//!
//! A correct quorum system loses no acknowledged write in step 4. All times are multiples of its failure timeout.
use serde::{Deserialize, Serialize};
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_core::point::{Call, Point};
use splitbrain_core::script::{Condition, ScheduledFault, Trigger};
use splitbrain_core::{FaultKind, Header, HostRole, HostSpec, Name, Nanos, Plan, UnsyncedWrites};

/// Calls that can be points, in the order of their trials. Renames and syncs commit the state that a restart finds.
pub const CALLS: [Call; 5] = [Call::Rename, Call::Sync, Call::Write, Call::Connect, Call::Accept];
/// Shortest unit of time. A process needs about this time for its start.
const MIN_UNIT: Nanos = Nanos::millis(500);
/// Units from the start of the faults phase to the partition. Clients must open their sessions and write before it.
pub const ISOLATION: u64 = 3;
/// Units from the start of the faults phase to the crash of the leader.
const LEADER_CRASH: u64 = 6;
/// Units for which the election is recorded.
const RECORDING: u64 = 10;

/// Way in which the hosts of a sweep crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Crash {
    /// The processes are killed.
    #[default]
    Kill,
    /// The processes are killed, and unsynced writes are lost.
    PowerCut,
}

impl Crash {
    pub(super) fn fault_kind(self) -> FaultKind {
        match self {
            Crash::Kill => FaultKind::Kill,
            Crash::PowerCut => FaultKind::Disk,
        }
    }
}

/// Part that a host has in the election of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SweepRole {
    /// The host was isolated until the leader crashed.
    Lagging,
    /// The host has followed the leader until its crash. One survivor usually becomes the new leader.
    Survivor,
    /// The host is the first server of a system whose candidates are separate hosts.
    Server,
}

impl SweepRole {
    /// Returns the name of the role in lists and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            SweepRole::Lagging => "lagging",
            SweepRole::Survivor => "survivor",
            SweepRole::Server => "server",
        }
    }
}

/// Hosts and times that the recording and all trials of a sweep share.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub crash: Crash,
    pub unit: Nanos,
    /// The isolated hosts. Only the first one has points.
    pub lagging: Vec<Name>,
    /// The first leader and the survivors. Each run decides which of them leads.
    others: Vec<Name>,
    server: Option<Name>,
}

impl Scenario {
    /// Returns the scenarios to try until one of them shows an election. The later ones suit a system that is slow,
    /// whose first host keeps leading when it is isolated, or that does not recover from a partition.
    pub fn alternatives(header: &Header, crash: Crash) -> Result<Vec<Scenario>, String> {
        let names = |is_wanted: fn(&HostSpec) -> bool| {
            header
                .hosts
                .iter()
                .filter(|host| is_wanted(host))
                .map(|host| host.name)
                .collect::<Vec<_>>()
        };
        let candidates = names(|host| host.role == HostRole::Candidate);
        let replicas = names(HostSpec::is_replica);
        let (electors, server, flag) = match candidates.is_empty() {
            true => (replicas, None, "--nodes"),
            false => (candidates, replicas.first().copied(), "--candidates"),
        };
        if electors.len() < 2 {
            return Err(format!("a sweep needs a host that replaces the leader: use {flag} 3"));
        }
        let unit = header.failure_timeout().max(MIN_UNIT);
        let minority = (electors.len() - 1) / 2;
        let scenario = |lagging: &[Name]| Scenario {
            crash,
            unit,
            lagging: lagging.to_vec(),
            others: electors
                .iter()
                .copied()
                .filter(|host| !lagging.contains(host))
                .collect(),
            server,
        };
        let mut all = vec![
            scenario(&electors[..minority]),
            scenario(&electors[..minority]).at_half_speed(),
        ];
        if minority > 0 {
            all.extend([&electors[electors.len() - minority..], &[]].map(|lagging| scenario(lagging).at_half_speed()));
        }
        Ok(all)
    }

    pub fn at_half_speed(self) -> Scenario {
        Scenario {
            unit: self.unit * 2,
            ..self
        }
    }

    /// Returns the role of a host in a run in which `leader` has crashed first, if the host has points.
    pub fn role_of(&self, host: Name, leader: Name) -> Option<SweepRole> {
        let roles = [SweepRole::Lagging, SweepRole::Survivor, SweepRole::Server];
        roles
            .into_iter()
            .find(|role| host != leader && self.hosts_of(*role).contains(&host))
    }

    fn hosts_of(&self, role: SweepRole) -> Vec<Name> {
        match role {
            SweepRole::Lagging => self.lagging.iter().take(1).copied().collect(),
            SweepRole::Survivor => self.others.clone(),
            SweepRole::Server => self.server.into_iter().collect(),
        }
    }

    /// Returns the time after which a held call continues. If several survivors reach the point, only one crashes.
    pub fn hold(&self, role: SweepRole) -> Option<Nanos> {
        (role == SweepRole::Survivor && self.others.len() > 2).then_some(self.unit * 2)
    }

    /// Returns the plan that records the calls of steps 1 and 2.
    pub fn recording(&self, base: &Plan) -> Plan {
        let mut plan = self.failover(base, self.unit * RECORDING, None);
        plan.hosts.record_calls = CALLS.to_vec();
        plan
    }

    /// Returns the plan with a crash at `point`. It waits `reach` for the call, and `recovery` after the restart.
    pub fn trial(&self, base: &Plan, role: SweepRole, point: &Point, reach: Nanos, recovery: Nanos) -> Plan {
        let start = self.unit * LEADER_CRASH;
        let rest = reach + self.unit + recovery;
        let is_lagging = role == SweepRole::Lagging;
        let mut plan = self.failover(base, rest, is_lagging.then_some(Condition::Event(Trigger::Restarted)));
        let at_point = |lasting| ScheduledFault {
            when: Some(Condition::Event(Trigger::Point)),
            ..self.crash_entry(start, lasting)
        };
        // The nemesis omits the old leader from a list of hosts, because it is down.
        let armed = ScheduledFault {
            point: Some(Box::new(Point {
                hold: self.hold(role),
                ..point.clone()
            })),
            ..ScheduledFault::new(FaultKind::Point, start, rest)
        };
        plan.script.push(on_hosts(armed, self.hosts_of(role), Target::One));
        plan.script.push(at_point(self.unit).with_target(Target::EventHost));
        if is_lagging {
            // In this time, the new leader can act on the last message of the crashed member.
            let delay = fraction(self.unit, 4);
            let crash = ScheduledFault {
                delay,
                ..at_point(rest)
            };
            plan.script.push(on_hosts(crash, self.others.clone(), Target::One));
        }
        plan
    }

    /// The run continues for `rest` after the crash of the leader, which returns at the event `until`.
    fn failover(&self, base: &Plan, rest: Nanos, until: Option<Condition>) -> Plan {
        let isolated = self.unit * ISOLATION;
        let start = self.unit * LEADER_CRASH;
        // The partition ends after the point is armed.
        let partition = ScheduledFault {
            shape: Some(PartitionShape::IsolateOne),
            ..ScheduledFault::new(
                FaultKind::Partition,
                isolated,
                start - isolated + fraction(self.unit, 2),
            )
        };
        let partition = (!self.lagging.is_empty()).then(|| on_hosts(partition, self.lagging.clone(), Target::Minority));
        let crash = ScheduledFault {
            until,
            ..self.crash_entry(start, rest).with_target(Target::Leader)
        };
        Plan {
            time_limit: start + rest,
            faults: Default::default(),
            script: partition.into_iter().chain([crash]).collect(),
            ..base.clone()
        }
    }

    fn crash_entry(&self, at: Nanos, lasting: Nanos) -> ScheduledFault {
        ScheduledFault {
            unsynced: (self.crash == Crash::PowerCut).then_some(UnsyncedWrites::Lost),
            ..ScheduledFault::new(self.crash.fault_kind(), at, lasting)
        }
    }
}

/// `several` is a target that accepts a list of hosts.
fn on_hosts(entry: ScheduledFault, hosts: Vec<Name>, several: Target) -> ScheduledFault {
    match hosts[..] {
        [host] => entry.with_target(Target::Host(host)),
        _ => ScheduledFault {
            hosts,
            ..entry.with_target(several)
        },
    }
}

/// Divides a time, and rounds it down to milliseconds.
pub fn fraction(time: Nanos, divisor: u64) -> Nanos {
    Nanos::millis(time.0 / divisor / 1_000_000)
}
