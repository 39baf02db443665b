//! Description of a system, and the trait that the harness uses to deploy and check the system.
//!
//! The [`Manifest`] contains all properties that do not depend on the plan. The trait [`System`] has methods for the
//! properties that are computed from the plan.
use super::processes::STORAGE_PORT;
use super::{Helper, RequiredProgram};
use splitbrain_core::plan::{Storage, Workload};
use splitbrain_core::script::Trigger;
use splitbrain_core::system::Requirements;
use splitbrain_core::{ClusterLayout, Guarantee, HostRole, HostSpec, Link, Name, Nanos, Plan, ProcessSpec, Promise};
use splitbrain_protocols::MutantInfo;
use std::collections::BTreeMap;

/// Events that can trigger a fault. Each event has a regular expression for the log line that reports the event.
pub type TriggerLogPatterns = &'static [(Trigger, &'static str)];

/// Creates [`Manifest::options`] from entries of the form `name => description`. An entry can also be a
/// `(name, description)` tuple.
#[macro_export]
macro_rules! option_list {
    ($($option:expr $(=> $description:expr)?,)*) => {
        &[$(($option $(, $description)?)),*]
    };
}

/// Properties of a system that do not depend on the plan.
#[derive(Clone, Copy, Debug)]
pub struct Manifest {
    /// Name of the system in plans, such as `etcd-election`.
    pub name: &'static str,
    /// One sentence that describes the system to the user.
    pub description: &'static str,
    /// Type of the processes that elect a leader: members, servers or clients.
    pub participant_kind: ParticipantKind,
    /// Value that the system uses as the fencing token, for example "the term". If the system has no fencing token,
    /// this text explains why.
    pub token_source: &'static str,
    /// How the harness finds out which host leads, for example from a log file. The source must report the leader
    /// together with its epoch.
    pub belief_source: &'static str,
    /// Programs and files that must be installed on the hosts.
    pub required_programs: &'static [RequiredProgram],
    /// TCP ports on which the nodes of the cluster listen.
    pub ports: Ports,
    /// Types of storage that the leaders can write to.
    pub storages: &'static [Storage],
    /// Names of the supported operations ([`splitbrain_core::Op::name`]).
    pub operations: &'static [&'static str],
    /// Names and descriptions of the options that a plan can set in `[options]`.
    pub options: &'static [(&'static str, &'static str)],
    /// Whether the system can simulate disk faults ([`splitbrain_core::action::Disk`]) when it writes to disk.
    pub supports_disk_faults: bool,
    /// Whether the flag `--servers` selects the servers of the system.
    pub has_selectable_servers: bool,
    /// Whether the hosts can report their votes.
    pub reports_votes: bool,
    /// Log patterns that detect fault triggers.
    pub trigger_lines: TriggerLogPatterns,
    /// Text fragments that identify server log lines about roles, votes and leases. Reports highlight these lines.
    pub marked_lines: &'static [&'static str],
    /// Returns the timeout of the servers' internal election. This timeout is relevant only if clients run their own
    /// election on top of the servers.
    pub server_timeout: fn(&Plan) -> Option<Nanos>,
    /// Deliberately broken variants of the system (mutants). Each variant has one planted bug.
    pub mutants: &'static [MutantInfo],
    /// Helper processes that the system deploys.
    pub helpers: &'static [Helper],
}

impl Manifest {
    /// Default manifest for installed systems whose servers elect a leader among themselves.
    pub const OBSERVED_SYSTEM_DEFAULTS: Manifest = Manifest {
        name: "",
        description: "",
        participant_kind: ParticipantKind::Server,
        token_source: "none: clients write without the term",
        belief_source: "",
        required_programs: &[],
        ports: Ports { peer: &[], client: &[] },
        storages: &[Storage::Fenced, Storage::Unfenced],
        operations: &["observe"],
        options: &[],
        supports_disk_faults: false,
        has_selectable_servers: false,
        reports_votes: false,
        trigger_lines: &[],
        marked_lines: &[],
        server_timeout: |_| None,
        mutants: &[],
        helpers: &[],
    };
}

/// Type of the processes that elect a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParticipantKind {
    /// Cluster members that run one of Splitbrain's built-in protocols, such as Raft. Each member is a server and a
    /// candidate in one process.
    Member,
    /// Servers of an installed system.
    Server,
    /// Clients that elect a leader through a service such as etcd.
    Client,
}

impl ParticipantKind {
    /// Returns the name that `splitbrain list systems` shows for this type.
    pub fn name(self) -> &'static str {
        match self {
            ParticipantKind::Member => "member",
            ParticipantKind::Server => "server",
            ParticipantKind::Client => "client",
        }
    }
}

/// TCP ports on which each server accepts connections.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// Ports to which the other servers connect.
    pub peer: &'static [u16],
    /// Ports to which candidates connect.
    pub client: &'static [u16],
}

/// Returns the programs and network connections that a cluster needs. Each server needs `programs`. `peer` lists the
/// ports for other servers, and `client` lists the ports for candidates.
pub fn cluster_requirements(
    plan: &Plan,
    hosts: &[HostSpec],
    programs: &[RequiredProgram],
    peer: &[u16],
    client: &[u16],
) -> Requirements {
    let mut all = Requirements::default();
    for to in hosts {
        if to.is_replica() {
            let programs = programs.iter().flat_map(|program| program.requirements_for_plan(plan));
            all.programs.extend(programs.map(|program| (to.name, program)));
        }
        for from in hosts.iter().filter(|from| *from != to) {
            let ports = match (from.role, to.role) {
                (HostRole::Member | HostRole::Candidate, HostRole::Storage) => &[STORAGE_PORT],
                (HostRole::Candidate, _) if to.is_replica() => client,
                _ if from.is_replica() && to.is_replica() => peer,
                _ => &[],
            };
            let src = from.name;
            let dst = to.name;
            all.connections
                .extend(ports.iter().map(|port| (Link { src, dst }, *port)));
        }
    }
    all
}

/// A system that the harness can deploy and check.
pub trait System {
    /// Returns the properties that do not depend on the plan.
    fn manifest(&self) -> Manifest;
    /// Returns the hosts of a run. The storage host, if there is one, is the last host in the list.
    fn hosts(&self, plan: &Plan) -> Vec<HostSpec>;
    /// Returns the guarantees of the system with their assumptions and sources.
    fn promises(&self, plan: &Plan) -> Vec<Promise>;
    /// Like [`System::promises`], for the versions that run. `versions` maps the name of each program to its versions,
    /// which are separated by commas. A program is missing if its version is unknown.
    fn promises_of_versions(&self, plan: &Plan, _versions: &BTreeMap<String, String>) -> Vec<Promise> {
        self.promises(plan)
    }
    /// Checks that the plan's options are valid and that the installed programs are suitable. The harness calls this
    /// method before it creates any host.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid. The error text explains how to correct the plan.
    fn check_plan(&self, plan: &Plan) -> Result<(), String>;
    /// Returns the programs and connections that the hosts need.
    fn requirements(&self, plan: &Plan) -> Requirements {
        let Manifest {
            required_programs,
            ports,
            ..
        } = self.manifest();
        cluster_requirements(plan, &self.hosts(plan), required_programs, ports.peer, ports.client)
    }

    /// Returns [`Manifest::belief_source`] for a run of the plan.
    fn belief_source(&self, _plan: &Plan) -> String {
        self.manifest().belief_source.to_string()
    }

    /// Returns the patterns of log lines that can trigger a fault in a run of the plan.
    fn trigger_lines(&self, _plan: &Plan) -> TriggerLogPatterns {
        self.manifest().trigger_lines
    }

    /// Returns [`Manifest::marked_lines`] for a run of the plan.
    fn marked_lines(&self, _plan: &Plan) -> &'static [&'static str] {
        self.manifest().marked_lines
    }

    /// Returns the timeout of the servers' internal election. This timeout is relevant only if clients run their own
    /// election on top of the servers.
    fn server_timeout(&self, plan: &Plan) -> Option<Nanos> {
        (self.manifest().server_timeout)(plan)
    }

    /// Returns the events that can start a fault in a run of `plan`, each with a description of how it is detected.
    fn triggers(&self, plan: &Plan) -> Vec<(Trigger, String)> {
        detected_triggers(
            &self.manifest(),
            plan,
            &self.hosts(plan),
            &self.promises(plan),
            self.trigger_lines(plan),
        )
    }

    /// Returns the specifications of all processes in a run. The harness starts the hosts in the order of this list.
    /// Panics if the plan is invalid.
    fn process_specs(&self, plan: &Plan, seed: u64, site: &ClusterLayout) -> Vec<ProcessSpec>;

    /// Returns the processes of `host` as one of the `servers` of another system. The list is empty if the system
    /// cannot be used in this way.
    fn service_processes(
        &self,
        _plan: &Plan,
        _site: &ClusterLayout,
        _servers: &[Name],
        _host: Name,
    ) -> Vec<ProcessSpec> {
        Vec::new()
    }
}

fn detected_triggers(
    manifest: &Manifest,
    plan: &Plan,
    hosts: &[HostSpec],
    promises: &[Promise],
    lines: TriggerLogPatterns,
) -> Vec<(Trigger, String)> {
    let has_role = |role| hosts.iter().any(|host| host.role == role);
    let has_leases = promises
        .iter()
        .any(|promise| promise.guarantee == Guarantee::LeaseDuration);
    let source = |trigger| match trigger {
        Trigger::Elected | Trigger::Deposed => Some(manifest.belief_source),
        Trigger::ServerElected => (!has_role(HostRole::Candidate)).then_some("the event elected"),
        Trigger::Vote => manifest
            .reports_votes
            .then_some("the protocol message that grants the vote"),
        Trigger::Renewed => has_leases.then_some("an event of the candidate"),
        Trigger::Stored => {
            (has_role(HostRole::Storage) && plan.workload != Workload::Register).then_some("an event of the storage")
        }
        Trigger::SessionMoved => None,
        Trigger::JobRepeated => plan
            .deploy
            .judged_signal()?
            .job
            .as_ref()
            .map(|_| "the key of the line of a job"),
        Trigger::Point => (!plan.point_calls().is_empty()).then_some("the host that holds the call"),
        Trigger::Resumed | Trigger::Restarted | Trigger::Reconnected => Some("the confirmation of the environment"),
    };
    let known = Trigger::ALL.map(|trigger| {
        let line = lines.iter().find(|(event, _)| *event == trigger);
        let line = line.map(|(_, regex)| format!("the log line '{regex}'"));
        Some((trigger, line.or(source(trigger).map(str::to_string))?))
    });
    known.into_iter().flatten().collect()
}
