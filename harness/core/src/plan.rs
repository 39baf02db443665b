//! The plan of a run, which is written in `plan.toml` and copied to the header of each history.
//!
//! ```toml
//! name = "raft-partitions"
//! system = "raft"
//! environment = "local"
//! nodes = 5
//! storage = "fenced"
//! time-limit = "30s"
//!
//! [faults]
//! kinds = ["partition", "kill", "pause"]
//! every = "4s"       # mean time between injections
//! lasting = "3s"     # mean time from an injection to its healing
//!
//! [[script]]         # a fault at a fixed time, with or without random faults
//! at = "5s"
//! lasting = "3s"
//! fault = "partition"
//! shape = "isolate-one"
//! target = "leader"
//!
//! [options]          # options of the system, see `splitbrain list systems --verbose`
//! ttl = "5s"
//! ```
use crate::compose::Compose;
use crate::definition::Definition;
use crate::deploy::Deploy;
use crate::environment::{Docker, Environment, HostSettings, Kubernetes, Ssh, Vagrant};
use crate::fault::{FaultKind, Grudge, Target};
use crate::host::HostSpec;
use crate::is_default;
use crate::named::named_enum;
use crate::point::Call;
use crate::script::{Condition, ScheduledFault, Trigger};
use crate::time::{self, Nanos};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The plan of a run. `splitbrain man plan` explains its keys.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(remote = "Self", rename_all = "kebab-case")]
pub struct Plan {
    /// The key `name`.
    pub name: String,
    /// The key `system`.
    pub system: String,
    /// The key `environment`.
    pub environment: Environment,
    /// The key `nodes`.
    pub nodes: u32,
    /// The key `candidates`.
    pub candidates: u32,
    /// The key `workload`.
    #[serde(skip_serializing_if = "is_default")]
    pub workload: Workload,
    /// The key `storage`.
    pub storage: Storage,
    /// The key `stonith`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stonith: Option<FencingDevice>,
    /// The key `time-limit`.
    #[serde(with = "time::text")]
    pub time_limit: Nanos,
    /// The key `seed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// The key `rate`.
    pub rate: f64,
    /// The key `mutant`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The key `upgrade-to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_to: Option<String>,
    /// The key `check-standbys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_standbys: Option<bool>,
    /// The key `faults`.
    pub faults: Faults,
    /// The key `script`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub script: Vec<ScheduledFault>,
    /// The key `options`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// The key `hosts`.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: HostSettings,
    /// The key `deploy`.
    #[serde(skip_serializing_if = "is_default")]
    pub deploy: Deploy,
    /// The key `definition`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub definition: Option<Definition>,
    /// The key `docker`.
    #[serde(skip_serializing_if = "is_default")]
    pub docker: Docker,
    /// The key `kubernetes`.
    #[serde(skip_serializing_if = "is_default")]
    pub kubernetes: Kubernetes,
    /// The key `ssh`.
    #[serde(skip_serializing_if = "is_default")]
    pub ssh: Ssh,
    /// The key `vagrant`.
    #[serde(skip_serializing_if = "is_default")]
    pub vagrant: Vagrant,
    /// The key `compose`.
    #[serde(skip_serializing_if = "is_default")]
    pub compose: Compose,
}

impl Plan {
    /// Creates a plan with default values and without faults.
    pub fn new(system: &str, environment: Environment) -> Plan {
        Plan {
            name: system.to_string(),
            system: system.to_string(),
            environment,
            nodes: 0,
            candidates: 0,
            workload: Workload::default(),
            storage: Storage::default(),
            stonith: None,
            time_limit: Nanos::secs(30),
            seed: None,
            rate: 20.0,
            mutant: None,
            upgrade_to: None,
            check_standbys: None,
            faults: Faults::default(),
            script: Vec::new(),
            options: BTreeMap::new(),
            hosts: HostSettings::default(),
            deploy: Deploy::default(),
            definition: None,
            docker: Docker::default(),
            kubernetes: Kubernetes::default(),
            ssh: Ssh::default(),
            vagrant: Vagrant::default(),
            compose: Compose::default(),
        }
    }

    /// Returns what reports call the tested system. The user's own system has the name of the plan.
    pub fn subject(&self) -> &str {
        match self.system == crate::deploy::SYSTEM_NAME && !self.name.is_empty() {
            true => &self.name,
            false => &self.system,
        }
    }

    /// Returns `true` if the run attaches to the pods of a workload.
    pub fn attaches_to_pods(&self) -> bool {
        self.environment == Environment::Kubernetes && self.kubernetes.selector.is_some()
    }

    /// Returns `true` if the run uses containers, pods or services that it has not started.
    pub fn attaches(&self) -> bool {
        self.compose.attach.is_some() || self.attaches_to_pods() || self.attaches_to_machines()
    }

    /// Returns `true` if the hosts are the user's containers or pods, which [`Compose::containers`] lists.
    pub fn uses_containers_of_user(&self) -> bool {
        self.environment == Environment::Compose || self.attaches_to_pods()
    }

    /// Returns `true` if the script consists of episodes.
    pub fn has_episodes(&self) -> bool {
        self.script.iter().any(|fault| fault.episode.is_some())
    }

    /// Returns the kinds of all random and scripted faults.
    pub fn fault_kinds(&self) -> BTreeSet<FaultKind> {
        let scripted = self.script.iter().map(|fault| fault.fault);
        let upgrade = self.upgrade_to.as_ref().map(|_| FaultKind::Kill);
        (self.faults.kinds.iter().copied().chain(scripted).chain(upgrade)).collect()
    }

    /// Returns the scripted faults. If the plan sets `upgrade-to` but the script contains no upgrade, one upgrade is
    /// added for each server in `hosts`.
    pub fn script_with_upgrades(&self, hosts: &[HostSpec]) -> Vec<ScheduledFault> {
        let mut script = self.script.clone();
        if self.upgrade_to.is_some() && !script.iter().any(|fault| fault.upgrade) {
            let servers = Vec::from_iter(hosts.iter().filter(|host| host.is_replica()));
            let interval = self.time_limit.0 / (servers.len() as u64 + 2) / 1_000_000;
            script.extend(servers.iter().zip(1..).map(|(server, n)| ScheduledFault {
                target: Some(Target::Host(server.name)),
                upgrade: true,
                ..ScheduledFault::new(FaultKind::Kill, Nanos::millis(interval * n), Nanos::millis(500))
            }));
        }
        script
    }

    /// Returns the targets of the plan's random faults and scripted faults.
    pub fn fault_targets(&self) -> impl Iterator<Item = Target> {
        let scripted = self.script.iter().filter_map(|fault| fault.target);
        self.faults.targets.iter().copied().chain(scripted)
    }

    /// Lists the events that trigger the plan's faults. The list also includes the events that are needed to choose a
    /// fault's target host. For example, the target `voter` needs `vote` events.
    pub fn trigger_conditions(&self) -> BTreeSet<Condition> {
        let of_targets = self.fault_targets().filter_map(Target::needed_event);
        let scripted = self.script.iter().flat_map(|fault| [&fault.when, &fault.until]);
        let scripted = scripted.flatten().cloned();
        let of_points = self.fault_kinds().contains(&FaultKind::Point).then_some(Trigger::Point);
        scripted
            .chain(of_targets.chain(of_points).map(Condition::Event))
            .collect()
    }

    /// Returns the system calls at which the faults of this plan can act.
    pub fn point_calls(&self) -> BTreeSet<Call> {
        let scripted = self.script.iter().filter(|fault| fault.fault == FaultKind::Point);
        let scripted = scripted.map(|fault| fault.point.as_ref().map(|point| point.call).unwrap_or_default());
        scripted
            .chain(self.faults.kinds.contains(&FaultKind::Point).then(Call::default))
            .collect()
    }
}

named_enum! {
    /// Policy by which the storage accepts or rejects the writes of old leaders.
    #[derive(Default)]
    pub enum Storage: "storage" {
        /// The storage rejects a write if it has already received a higher fencing token.
        #[default]
        Fenced = "fenced",
        /// The storage accepts all writes.
        Unfenced = "unfenced",
        /// Leaders write to the coordination service of the system, for example etcd. Each write is a transaction that
        /// succeeds only while the leader's key exists. Not all systems support the storage policy `guarded`.
        Guarded = "guarded",
    }
}

named_enum! {
    /// Behaviour of the device that stops an old leader (STONITH). A faulty device works again after the faults phase.
    pub enum FencingDevice: "fencing device" {
        /// The device stops the host immediately.
        Reliable = "reliable",
        /// The device reports an error, and does not stop the host.
        Failing = "failing",
        /// The device stops the host after two seconds.
        Late = "late",
        /// The device reports success, but does not stop the host.
        Lying = "lying",
    }
}

named_enum! {
    /// Type of operations that a run invokes. Every run also observes the current leader.
    #[derive(Default)]
    pub enum Workload: "workload" {
        /// Leaders write to the storage with their fencing tokens.
        #[default]
        Leadership = "leadership",
        /// Leaders issue unique ids in increasing order.
        Sequence = "sequence",
        /// Leaders run jobs. Each job must run exactly once.
        Jobs = "jobs",
        /// Candidates acquire and release the lock that the tested system provides.
        Lock = "lock",
        /// All hosts use the system's own replicated register.
        Register = "register",
    }
}

impl Workload {
    /// Description of the workload for the output of `list workloads`.
    pub fn describe(self) -> &'static str {
        match self {
            Workload::Leadership => "hosts that believe they lead write to the storage with their fencing tokens",
            Workload::Sequence => "leaders issue ids, which must be unique and increasing",
            Workload::Jobs => "leaders run jobs in order, each exactly once",
            Workload::Lock => "candidates acquire and release the lock that the election implements",
            Workload::Register => "all hosts read, set and compare-and-set the system's register: must be linearizable",
        }
    }

    /// Names of the operations ([`crate::Op::name`]) that a system must support for this workload.
    pub fn required_operations(self) -> &'static [&'static str] {
        match self {
            Workload::Leadership => &["observe"],
            Workload::Sequence => &["observe", "next"],
            Workload::Jobs => &["observe", "run"],
            Workload::Lock => &["observe", "acquire", "release"],
            Workload::Register => &["observe", "get", "set", "cas"],
        }
    }
}

/// Settings for the random faults of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Faults {
    /// The key `kinds`.
    pub kinds: Vec<FaultKind>,
    /// The key `every`.
    #[serde(with = "time::text")]
    pub every: Nanos,
    /// The key `lasting`.
    #[serde(with = "time::text")]
    pub lasting: Nanos,
    /// The key `shapes`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shapes: Vec<Grudge>,
    /// The key `targets`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<Target>,
}

impl Default for Faults {
    fn default() -> Faults {
        Faults {
            kinds: Vec::new(),
            every: Nanos::secs(4),
            lasting: Nanos::secs(3),
            shapes: Vec::new(),
            targets: Vec::new(),
        }
    }
}
