//! The hosts of an experiment and their roles.
use crate::name::Name;
use crate::named::named_enum;
use serde::{Deserialize, Serialize};

/// A cluster with more hosts than this number is *large*. Only the simulator runs large clusters. For a large cluster,
/// histories and reports have less detail about followers and links.
pub const LARGE_CLUSTER_THRESHOLD: usize = 128;

named_enum! {
    /// Role of a host in the experiment.
    pub enum HostRole: "role" {
        /// The host runs a server and a candidate in one process.
        Member = "member",
        /// The host runs a server of the tested system.
        Server = "server",
        /// The host runs a candidate. A candidate takes part in the election as a client of the servers.
        Candidate = "candidate",
        /// The host runs the storage that leaders write to.
        Storage = "storage",
    }
}

/// A host of the experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSpec {
    /// Name of the host, unique in the run.
    pub name: Name,
    /// Role of the host in the experiment.
    pub role: HostRole,
    /// Whether the host accepts operations. A host accepts operations if one of its processes implements the candidate
    /// protocol.
    #[serde(rename = "asked")]
    pub accepts_operations: bool,
}

impl HostSpec {
    /// Returns `true` if the host has the role `Server` or `Member`. These hosts form quorums and store replicated
    /// state.
    pub fn is_replica(&self) -> bool {
        matches!(self.role, HostRole::Member | HostRole::Server)
    }
}
