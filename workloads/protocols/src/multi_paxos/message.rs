//! Messages and durable records of Multi-Paxos. A *slot* is an index of the log, counted from 1.
use crate::codec::Encoded;
use crate::register::{AppliedState, Command};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposal {
    pub ballot: u64,
    pub slot: u64,
    pub command: Command,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// Phase 1a, for all slots after `applied`.
    Prepare {
        ballot: u64,
        applied: u64,
    },
    /// Phase 1b. `snapshot` is present if the acceptor has applied more slots than the proposer.
    Promise {
        ballot: u64,
        accepted: Vec<Proposal>,
        snapshot: Option<AppliedState>,
    },
    /// Phase 2a.
    Accept(Proposal),
    /// Phase 2b.
    Accepted {
        ballot: u64,
        slot: u64,
    },
    /// The acceptor has promised a higher ballot.
    Reject {
        promised: u64,
    },
    /// Heartbeat of the leader. It announces that all log slots up to the index `chosen` are decided.
    Heartbeat {
        ballot: u64,
        chosen: u64,
    },
    /// Answer to a heartbeat.
    Ack {
        ballot: u64,
        needs_snapshot: bool,
    },
    Snapshot(AppliedState),
}

impl Encoded for Message {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"pax1");
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Record {
    Promised(u64),
    Accepted(Proposal),
    Snapshot(AppliedState),
}

impl Encoded for Record {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"par1");
}
