//! Operations on candidates, and their outcomes.
//!
//! `Ok` means that the operation took effect. `Fail` means that the operation did not take effect and will not take
//! effect later. `Info` means that the effect is unknown (a timeout, a lost connection, a killed process). Convert an
//! error to `Fail` only if the error proves that the operation had no effect.
use crate::ids::{Epoch, Reign, Token};
use crate::name::Name;
use serde::{Deserialize, Serialize};

/// An operation on one candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum Op {
    /// Returns whether the candidate believes that it is the leader. The candidate answers without contacting other
    /// processes.
    Observe,
    /// Writes `value` to the storage with the fencing token of the leader.
    Write {
        /// Value to write, unique in the run.
        value: u64,
    },
    /// Reads the value of the newest write that the storage accepted.
    Read,
    /// Makes the candidate take part in the election again after a `resign`. New candidates take part automatically.
    Campaign,
    /// Makes the candidate give up its leadership, if it leads.
    Resign,
    /// Reads the register that the tested system replicates. The read is linearizable.
    Get,
    /// Writes a new value to the register that the tested system replicates.
    Set {
        /// New value of the register, unique in the run.
        value: u64,
    },
    /// Compare-and-set on the register that the tested system replicates. If the current value equals `from`, the new
    /// value is `to`. Otherwise, the operation fails.
    Cas {
        /// Expected value of the register. `None` means that the register was never written.
        from: Option<u64>,
        /// New value of the register.
        to: u64,
    },
    /// Returns a new id that is higher than all earlier ids. Before the leader returns an id, it writes the id to the
    /// storage.
    Next,
    /// Runs a job: the leader writes once to the storage. The workload repeats this operation until the job has run.
    Run {
        /// Id of the job, counted from 1.
        job: u64,
    },
    /// Acquires the lock that the tested system provides. The candidate holds the lock until `release`. The operation
    /// fails if another candidate holds the lock.
    Acquire,
    /// Releases the lock that the tested system provides.
    Release,
    /// Reads a hash of the state of one or more servers. The host reports each hash in a `replica` event.
    Digest,
    /// Adds a row to a table on the server of this host. Only a primary accepts the row.
    Insert {
        /// Value of the row, unique in the run.
        value: u64,
    },
    /// Reads all rows on the server of this host. The host reports the rows in `rows` events.
    Scan,
    /// Confirms a `fence-request` event: tells the requesting host that the runner has stopped `target`.
    Fenced {
        /// Host that was stopped.
        target: Name,
    },
    /// Adds a server to the cluster configuration, or removes a server. The operation also succeeds if the server was
    /// already added or removed.
    Reconfigure {
        /// Host of the server.
        server: Name,
        /// Whether the new configuration contains the server.
        is_member: bool,
        /// Sequence number of the membership change. Later changes have higher numbers.
        change: u32,
    },
}

impl Op {
    /// Error that [`Op::Reconfigure`] returns if the system can only add servers that are already running. The runner
    /// then starts the new server, and sends the operation again, this time to the new server.
    pub const START_BEFORE_JOIN_ERROR: &str = "the new server must start before it is added";

    /// Name of the operation in histories and in the description of a system.
    pub fn name(&self) -> &'static str {
        match self {
            Op::Observe => "observe",
            Op::Write { .. } => "write",
            Op::Read => "read",
            Op::Campaign => "campaign",
            Op::Resign => "resign",
            Op::Get => "get",
            Op::Set { .. } => "set",
            Op::Cas { .. } => "cas",
            Op::Next => "next",
            Op::Run { .. } => "run",
            Op::Acquire => "acquire",
            Op::Release => "release",
            Op::Digest => "digest",
            Op::Insert { .. } => "insert",
            Op::Scan => "scan",
            Op::Fenced { .. } => "fenced",
            Op::Reconfigure { .. } => "reconfigure",
        }
    }
}

/// Role of a host in the election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The host believes that it leads.
    Leader,
    /// The host wants to become the leader.
    Candidate,
    /// The host follows a leader, or has not found a leader.
    Follower,
}

/// Election status that a host reports in response to `observe`. The host must read `role`, `epoch`, `token` and
/// `reign` in one atomic step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Role that the host reports.
    pub role: Role,
    /// Newest epoch that the host has observed. If the host leads, the value is the epoch of its leadership. `None` if
    /// the system has no epochs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<Epoch>,
    /// Fencing token, if the host is the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// Sequence number of the host's current period of leadership, if the host is the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reign: Option<Reign>,
    /// Current leader according to this host, or `None` if the host has not found a leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<Name>,
}

/// The result of a successful operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Result of [`Op::Observe`].
    Status(Status),
    /// Result of [`Op::Write`] and [`Op::Run`].
    Written {
        /// Fencing token of the write, or 0 if the system has no fencing tokens.
        token: Token,
        /// Sequence number that the storage assigned to the write, counted from 1.
        seq: u64,
    },
    /// Value that an operation returns. The value is `None` if nothing was written yet.
    ///
    /// - [`Op::Read`] returns the value of the newest write that the storage accepted.
    /// - [`Op::Get`] returns the value of the register.
    /// - [`Op::Next`] returns the new id.
    Value(Option<u64>),
    /// Result of [`Op::Acquire`]: the candidate holds the lock.
    LockAcquired {
        /// Sequence number of this period of leadership. Each candidate counts its own periods, starting at 1.
        reign: Reign,
        /// Fencing token of the lock, if the system has fencing tokens.
        token: Option<Token>,
    },
    /// Result of the operations that return no data, such as [`Op::Resign`] and [`Op::Release`].
    Done,
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation took effect.
    Ok(Answer),
    /// The operation did not take effect and will not take effect later. The text is a short reason, such as
    /// `stale-token` or `not-leader`.
    Fail(String),
    /// The effect of the operation is unknown. The text is a short reason.
    Info(String),
}
