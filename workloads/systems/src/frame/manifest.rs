//! Description of a system, and the trait that the harness uses to deploy and check the system.
//!
//! The [`Manifest`] contains all properties that do not depend on the plan. The trait [`System`] has methods for the
//! properties that are computed from the plan.
use super::Helper;
use super::processes::STORAGE_PORT;
use splitbrain_core::plan::Storage;
use splitbrain_core::system::{ProgramRequirement, Requirements};
use splitbrain_core::{ClusterLayout, HostRole, HostSpec, Link, Plan, ProcessSpec, Promise};
use splitbrain_node::protocols::MutantInfo;
use std::path::Path;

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
    /// TCP ports of the servers or members.
    pub ports: Ports,
    /// Types of storage that the leaders can write to.
    pub storages: &'static [Storage],
    /// Names of the supported operations ([`splitbrain_core::Op::name`]).
    pub operations: &'static [&'static str],
    /// Names and descriptions of the options that a plan can set in `[options]`.
    pub options: &'static [(&'static str, &'static str)],
    /// Whether the system can simulate disk faults ([`splitbrain_core::action::Disk`]) when it writes to disk.
    pub supports_disk_faults: bool,
    /// Mutants of the system. A mutant is a variant of the system with one planted bug.
    pub mutants: &'static [MutantInfo],
    /// Helper processes that the system deploys.
    pub helpers: &'static [Helper],
}

impl Manifest {
    /// Default manifest for systems whose servers are observed.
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
        mutants: &[],
        helpers: &[],
    };
}

/// Type of the processes that elect a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParticipantKind {
    /// Members that run a protocol of this project. Each member is a server and a candidate in one process.
    Member,
    /// Servers of an installed system.
    Server,
    /// Clients of installed servers.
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

/// A program or file that must be installed on a system's hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequiredProgram {
    /// Name of a program on the PATH, or absolute path of a file.
    pub program_or_file: &'static str,
    /// Debian package that contains the program or file.
    pub package: &'static str,
    /// Arguments that make the program print its version. The list is empty for a file. The version of a file is read
    /// from its name, for example from `zookeeper-3.8.0.jar`.
    pub version_args: &'static [&'static str],
    /// Oldest supported version, as major and minor number.
    pub min_version: (u32, u32),
    /// Option of the plan that replaces the path, for example `etcd-bin`. The value can list several paths, separated
    /// by `:`.
    pub path_option: &'static str,
}

impl RequiredProgram {
    /// Returns the file name without its extension, for example `zookeeper`.
    pub fn name(&self) -> &'static str {
        let stem = Path::new(self.program_or_file).file_stem();
        stem.and_then(|name| name.to_str()).unwrap_or(self.program_or_file)
    }

    /// Returns the programs or files that `plan` selects for this requirement.
    fn for_plan(&self, plan: &Plan) -> Vec<ProgramRequirement> {
        let paths = plan
            .options
            .get(self.path_option)
            .map_or(self.program_or_file, String::as_str);
        let requirement = |path: &str| {
            // The other files of a class path have their own versions.
            let is_same = !self.version_args.is_empty() || path == self.program_or_file;
            ProgramRequirement {
                name: if is_same { self.name() } else { "" }.to_string(),
                path: path.trim_end_matches('*').to_string(),
                version_args: self.version_args.iter().map(|arg| arg.to_string()).collect(),
                min_version: self.min_version,
                remedy: format!(
                    "apt-get install {}, or set the option {}",
                    self.package, self.path_option
                ),
            }
        };
        paths.split(':').map(requirement).collect()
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

/// Returns the requirements of a cluster whose servers need `programs`, and listen on the ports `peer` and `client`.
pub(crate) fn cluster_requirements(
    plan: &Plan,
    hosts: &[HostSpec],
    programs: &[RequiredProgram],
    peer: &[u16],
    client: &[u16],
) -> Requirements {
    let mut all = Requirements::default();
    for to in hosts {
        if to.is_replica() {
            let programs = programs.iter().flat_map(|program| program.for_plan(plan));
            all.programs.extend(programs.map(|program| (to.name, program)));
        }
        for from in hosts.iter().filter(|from| *from != to) {
            let ports = match (from.role, to.role) {
                (HostRole::Member | HostRole::Candidate, HostRole::Storage) => &[STORAGE_PORT],
                (HostRole::Candidate, _) if to.is_replica() => client,
                _ if from.is_replica() && to.is_replica() => peer,
                _ => &[],
            };
            let (src, dst) = (from.name, to.name);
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
    /// Checks the options of the plan and the installed programs. The harness calls this method before it creates any
    /// host.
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

    /// Returns the specifications of all processes in a run. The harness starts the hosts in the order of this list.
    /// Panics if the plan is invalid.
    fn process_specs(&self, plan: &Plan, seed: u64, site: &ClusterLayout) -> Vec<ProcessSpec>;
}
