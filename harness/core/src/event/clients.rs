//! What the clients of `[deploy.client]` report.
//!
//! Clients choose their own operations, and report them in batches. All times in these events are microseconds on a
//! clock of the reporting process. The analysis converts them to bounds on the clock of the history.
use crate::Name;
use serde::{Deserialize, Serialize};

/// A process has started its clients. It sends this event before `ready`, and before the first operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientsStarted {
    /// Name of the table or key that holds the data of the run.
    pub data: String,
    /// Numbers of the clients. Each client has one connection, and one operation at a time.
    pub clients: Vec<u64>,
}

/// The operations that the clients of one process have completed since its previous batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct OperationBatch {
    /// Number of `observe` requests that the process has received.
    pub asked: u64,
    /// Time at which it received the last of these requests.
    pub asked_at: u64,
    /// Time at which it sent this batch.
    pub sent_at: u64,
    /// Whether the clients have ended, so that the history contains all their operations.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub last: bool,
    /// The operations.
    pub groups: Vec<OperationGroup>,
}

/// Operations of one client that have the same server and the same error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OperationGroup {
    /// Number of the client.
    pub client: u64,
    /// Host of the server, if the client knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<Name>,
    /// Reason why the operations did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Each operation as `NAME OUTCOME VALUE BEGIN DURATION;`. The value 0 stands for none.
    pub ops: String,
}

impl OperationGroup {
    /// Start of the error of a client that has reached no server. Stored histories have it, so it must not change.
    pub const NO_CONNECTION: &str = "failed to connect";
}

/// A part of what one address returned when a host read the set at the end of the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ContentsPart {
    /// Number of the address among those of the reporting host.
    pub address: u32,
    /// Host of the server, if the client knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<Name>,
    /// Time at which the read began.
    pub began: u64,
    /// Whether the server acknowledged a write directly before the read, and the read returned it.
    pub writable: bool,
    /// Reason why the read has no result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The numbers in ascending order, as the first and the last number of each range.
    pub ranges: Vec<(u64, u64)>,
    /// Whether a further part follows.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub more: bool,
}
