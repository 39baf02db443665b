//! Determines whether the states of all servers can be compared.
//!
//! Two states can be compared only if they have the same revision. In the final phase, the workload requests the states
//! repeatedly until all servers have reported one common revision.
use crate::event::RunPhase;
use crate::{Body, Event, HostSpec, Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum time that the final phase waits for all servers to report the same revision.
pub const REVISION_CONVERGENCE_TIMEOUT: Nanos = Nanos::secs(20);

/// Revisions that the servers have reported.
#[derive(Clone, Debug, Default)]
pub struct ReportedRevisions {
    servers: BTreeMap<u64, BTreeSet<Name>>,
    abandoned: BTreeSet<Name>,
}

impl ReportedRevisions {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        match event.body {
            Body::Replica { server, revision, .. } => drop(self.servers.entry(revision).or_default().insert(server)),
            // An agreement between two episodes says nothing about the end.
            Body::Phase { phase: RunPhase::Final } => self.servers.clear(),
            Body::Abandoned { host, .. } => drop(self.abandoned.insert(host)),
            Body::Started { host, .. } => drop(self.abandoned.remove(&host)),
            _ => {}
        }
    }

    /// Returns the revision reported by the largest number of servers, together with the names of these servers.
    pub fn most_common_revision(&self) -> Option<(&u64, &BTreeSet<Name>)> {
        self.servers.iter().max_by_key(|(_, servers)| servers.len())
    }

    /// Returns the servers that have not reported the most common revision. Servers that failed to restart are ignored.
    pub fn unconverged_servers(&self, hosts: &[HostSpec]) -> Vec<Name> {
        let common = self.most_common_revision();
        let is_missing =
            |name: &Name| !self.abandoned.contains(name) && common.is_none_or(|(_, servers)| !servers.contains(name));
        hosts
            .iter()
            .filter(|host| host.is_replica())
            .map(|host| host.name)
            .filter(is_missing)
            .collect()
    }
}
