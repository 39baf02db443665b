//! Processes of a run, and the addresses and directories of their hosts.
use crate::{HostSpec, Link, Name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

/// Address and directory that the environment has assigned to a host.
#[derive(Clone, Debug)]
pub struct HostLocation {
    /// IP address of the host in the network of the run.
    pub ip: IpAddr,
    /// Directory of the host. The directory is empty at the start of the run, and remains after the processes have
    /// ended.
    pub dir: PathBuf,
}

/// Addresses and directories of all hosts of a run, and the path of the `splitbrain` program.
#[derive(Clone, Debug)]
pub struct ClusterLayout {
    /// Address and directory of each host.
    pub host_locations: BTreeMap<Name, HostLocation>,
    /// Path of the `splitbrain` program on each host.
    pub program: PathBuf,
}

impl ClusterLayout {
    /// Creates a layout for hosts that do not exist yet. The addresses are 10.0.0.1, 10.0.0.2 and so on.
    pub fn example(hosts: &[HostSpec]) -> ClusterLayout {
        let place = |(host, n): (&HostSpec, u32)| {
            let ip = std::net::Ipv4Addr::from((10 << 24) + n).into();
            let dir = format!("/data/{}", host.name).into();
            (host.name, HostLocation { ip, dir })
        };
        ClusterLayout {
            host_locations: hosts.iter().zip(1..).map(place).collect(),
            program: "/opt/splitbrain".into(),
        }
    }
}

/// Purpose of the standard streams of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stdio {
    /// Standard input and output are used for the candidate protocol ([`crate::wire`]). Standard error is written to
    /// the log.
    Protocol,
    /// Standard output and standard error are written to the log.
    Log,
}

/// Process that runs on a host. The environment starts the processes of a host in order, and stops them all at once.
#[derive(Clone, Debug)]
pub struct ProcessSpec {
    /// Name of the host.
    pub host: Name,
    /// Short name for logs, such as `member`, `etcd` or `candidate`.
    pub name: String,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Environment variables of the process. The harness also sets a few standard variables, for example `HOME`.
    pub env: Vec<(String, String)>,
    /// How the harness uses the standard input and output of the process. At most one process per host uses
    /// [`Stdio::Protocol`].
    pub stdio: Stdio,
    /// Whether the process belongs to the tested system. If a process outside the tested system exits, the run fails.
    pub is_under_test: bool,
}

/// Programs and connections that a system needs. They are checked before the run starts.
#[derive(Clone, Debug, Default)]
pub struct Requirements {
    /// Pairs of a host and a program or file that this host needs.
    pub programs: Vec<(Name, ProgramRequirement)>,
    /// TCP connections, each with the port on the receiving host.
    pub connections: Vec<(Link, u16)>,
}

/// Program or file that must exist on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramRequirement {
    /// Name under which the version is recorded, for example `etcd`. If the name is empty, no version is recorded.
    pub name: String,
    /// Name of a program on the PATH, or path of a file.
    pub path: String,
    /// Arguments that make the program print its version. If the list is empty, the version is not checked.
    pub version_args: Vec<String>,
    /// Oldest supported version, as `(major, minor)`.
    pub min_version: (u32, u32),
    /// Advice for the user if the program is missing or too old.
    pub remedy: String,
}
