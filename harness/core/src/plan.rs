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
mod cadence;
mod keys;
mod members;
mod outside;
mod placement;
mod receiver;
mod witnesses;
mod writes;

pub use keys::{Faults, Plan, Written, WrittenFaults};
pub use placement::{Placement, Subject};

use crate::deploy::{Deploy, SYSTEM_NAME};
use crate::environment::Environment;
use crate::fault::{FaultKind, Target};
use crate::host::HostSpec;
use crate::machines::Machine;
use crate::named::named_enum;
use crate::point::Call;
use crate::script::{Condition, ScheduledFault, Trigger};
use crate::sources::Sources;
use crate::speed::Speed;
use crate::time::Nanos;
use serde_json::Value;
use std::collections::BTreeSet;

impl Sources {
    /// Resolves a plan, which can be that of a stored history.
    pub fn of(plan: &Plan) -> Sources {
        Sources::of_deploy(&plan.deploy)
    }
}

impl Plan {
    /// Returns a changed copy.
    pub fn with(&self, change: impl FnOnce(&mut Plan)) -> Plan {
        let mut copy = self.clone();
        change(&mut copy);
        copy
    }

    /// Replaces the table `[deploy]`, and adds what its keys imply.
    pub fn set_deploy(&mut self, deploy: Deploy) {
        self.deploy = deploy;
        self.deploy.observe_job_rows();
    }

    /// Returns the plan as JSON. With `serde_json::to_value`, each crate would compile the encoder again.
    pub fn to_json(&self) -> Value {
        serde_json::to_value(self).expect("a plan can be serialized")
    }

    /// The inverse of [`Plan::to_json`].
    pub fn from_json(json: Value) -> serde_json::Result<Plan> {
        serde_json::from_value(json)
    }

    /// Returns the plan with the key `speed`.
    pub fn at_speed(&self, speed: Speed) -> Plan {
        Plan {
            speed: Some(speed),
            ..self.clone()
        }
    }

    /// Returns the plan of a scenario, for which `await-takeover` has another default.
    pub fn as_scenario(&self) -> Plan {
        Plan {
            await_takeover: self
                .await_takeover
                .or((self.environment != Environment::Sim).then_some(true)),
            ..self.clone()
        }
    }

    /// Returns `true` if a fault that removes the leader lasts until another replica leads.
    pub fn awaits_takeover(&self) -> bool {
        self.await_takeover == Some(true)
    }

    /// Returns what reports call the tested system. The user's own system has the name of the plan.
    pub fn system_name(&self) -> &str {
        match self.system == SYSTEM_NAME && !self.name.is_empty() {
            true => &self.name,
            false => &self.system,
        }
    }

    /// Like [`Plan::system_name`], but a user's system without a name has its title, or the name of its program.
    pub fn title(&self) -> String {
        if self.system_name() != SYSTEM_NAME {
            return self.system_name().to_string();
        }
        let program = self.deploy.programs().find_map(|program| {
            let words = program.command.split_whitespace();
            let words = words.filter(|word| !word.contains('=') && !word.starts_with('-'));
            let mut names = words.filter_map(|word| word.rsplit('/').next());
            // A script or an archive says more than its interpreter.
            let first = names.clone().next();
            names.nth(1).filter(|name| name.contains('.')).or(first)
        });
        self.deploy.title.as_deref().or(program).unwrap_or("your system").into()
    }

    /// Returns `true` if a termination goes on as soon as the program has exited.
    pub fn follows_exits(&self) -> bool {
        self.has_episodes() && self.placement() != Placement::Simulator
    }

    /// Returns a mount through which concurrent runs would write to the same files.
    pub fn shared_mount(&self) -> Option<&str> {
        let mounts = self.hosts.mounts.iter().chain(&self.docker.mounts);
        let writable = mounts.filter(|mount| self.placement().shares_folders() && mount.ends_with(":rw"));
        let shared = &self.compose.share;
        writable
            .chain(&shared.paths)
            .chain(&shared.volumes)
            .next()
            .map(String::as_str)
    }

    /// Returns `true` if the clients add numbers to a set, which the end of the run reads.
    pub fn clients_use_set(&self) -> bool {
        match &self.deploy.client {
            Some(client) => client.write.is_some() || !client.url.to_ascii_lowercase().starts_with("http"),
            None => self.deploy.has_clients() && self.deploy.workload.iter().any(|both| !both.write.is_empty()),
        }
    }

    /// Returns `true` if the clients write and read a register.
    pub fn clients_use_register(&self) -> bool {
        self.workload == Workload::Register && self.deploy.has_clients()
    }

    /// Returns a line for each container, pod or machine that the run attaches to.
    pub fn attached_targets(&self) -> Vec<String> {
        let describe = |machine: &Machine| {
            let role = machine.role.name();
            let units = machine.units.join(", ");
            let observed = self.deploy.judged_signal().and_then(|signal| signal.address);
            let signal = machine.virtual_address.filter(|address| Some(*address) == observed);
            let signal = signal.map_or_else(String::new, |address| format!("; it leads while it has {address}"));
            format!(
                "{role} {}: {} at {}, {units}{signal}",
                machine.host, machine.name, machine.address
            )
        };
        let machines = self.deploy.targets.iter().map(describe);
        self.compose.attached_containers().chain(machines).collect()
    }

    /// Returns `true` if the script consists of episodes.
    pub fn has_episodes(&self) -> bool {
        self.script.iter().any(|fault| fault.episode.is_some())
    }

    /// Returns the [families](FaultKind::family) of all random and scripted faults.
    pub fn fault_kinds(&self) -> BTreeSet<FaultKind> {
        let scripted = self.script.iter().map(|fault| fault.fault.family());
        let upgrade = self.upgrade_to.as_ref().map(|_| FaultKind::Kill);
        self.faults
            .kinds
            .iter()
            .copied()
            .chain(scripted)
            .chain(upgrade)
            .collect()
    }

    /// Returns the scripted faults. If the plan sets `upgrade-to` but the script contains no upgrade, one upgrade is
    /// added for each server in `hosts`.
    pub fn script_with_upgrades(&self, hosts: &[HostSpec]) -> Vec<ScheduledFault> {
        let mut script = self.script.clone();
        if self.upgrade_to.is_some() && !script.iter().any(|fault| fault.upgrade) {
            let servers: Vec<_> = hosts.iter().filter(|host| host.is_replica()).collect();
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
    pub fn fault_targets(&self) -> impl Iterator<Item = &Target> {
        let scripted = self.script.iter().filter_map(|fault| fault.target.as_ref());
        self.faults.targets.iter().chain(scripted)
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
    #[serde(try_from = "String")]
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
