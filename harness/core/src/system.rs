//! Processes of a run, and the addresses and directories of their hosts.
use crate::name::Name;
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

/// Purpose of the standard streams of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stdio {
    /// Standard input and output are used for the candidate protocol ([`crate::wire`]). Standard error is written to
    /// the log.
    Protocol,
    /// Standard output and standard error are written to the log.
    Log,
}

/// Process that runs on a host. The environment starts the processes of a host in order, and ends them at the same
/// time.
#[derive(Clone, Debug)]
pub struct ProcessSpec {
    /// Name of the host.
    pub host: Name,
    /// Short name for logs, such as `member`, `etcd` or `candidate`.
    pub name: String,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Environment variables of the process. The environment also sets a few standard variables, for example `HOME`.
    pub env: Vec<(String, String)>,
    /// Purpose of the standard streams. At most one process per host uses [`Stdio::Protocol`].
    pub stdio: Stdio,
    /// Whether the process belongs to the tested system. If any other process exits, the run fails.
    pub is_under_test: bool,
}
