//! The events of a store that numbers its changes with revisions, as etcd does.
use crate::is_default;
use serde::{Deserialize, Serialize};

/// The revision of one member, as its own status shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRevision {
    /// Revision of the newest change that the member has applied.
    pub revision: u64,
    /// Set if the member had applied exactly the entries of the log up to this index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
}

/// The creation or the deletion of a key. Each key is created once, and each revision has one change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyChange {
    /// Revision of the change.
    pub revision: u64,
    /// Number of the key.
    pub key: u64,
    /// Whether the key was deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deleted: bool,
}

/// Consecutive events of one watch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchBatch {
    /// Revision of the previous event, or the last one that the watch did not ask for.
    pub after: u64,
    /// The events, in the order of their arrival.
    pub changes: Vec<KeyChange>,
}
