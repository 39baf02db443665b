//! Replicated state machine: one register with the operations get, set and compare-and-set.
//!
//! Two members with the same digest at the same index have applied the same entries (State Machine Safety, Raft
//! thesis, figure 3.2).
use serde::{Deserialize, Serialize};
use splitbrain_core::{Name, UnsolicitedEvent};

/// Operation on the replicated register. Each log entry contains one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// No operation. A new leader appends this entry, so that it can commit entries of earlier terms (thesis 3.6.2).
    Noop,
    /// Set the register.
    Set(u64),
    /// Set the register to `to` if it contains `from`.
    Cas {
        /// Expected value. `None` means that the register is empty.
        from: Option<u64>,
        /// New value.
        to: u64,
    },
    /// Change the members of the cluster.
    Configure(Membership),
}

/// Configuration of a cluster. By default, all hosts are members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// Sequence number of the membership change that created this configuration.
    pub change: u32,
    /// Host that was removed from the cluster. `None` if all hosts are members.
    pub removed: Option<Name>,
}

/// A log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Term of the leader that created the entry. Multi-Paxos always uses 0.
    pub term: u64,
    /// Operation of the entry.
    pub command: Command,
}

/// State of the replicated state machine after the entry at `index`. A snapshot is a copy of this state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedState {
    /// Index of the last applied entry, or 0 if no entry was applied.
    pub index: u64,
    /// Term of the last applied entry, or 0 if no entry was applied.
    pub term: u64,
    /// Digest of all entries up to `index`.
    pub digest: u64,
    /// Value of the register.
    pub value: Option<u64>,
    /// Configuration of the cluster.
    pub membership: Membership,
}

impl Default for AppliedState {
    fn default() -> AppliedState {
        AppliedState {
            index: 0,
            term: 0,
            digest: 0xcbf2_9ce4_8422_2325,
            value: None,
            membership: Membership::default(),
        }
    }
}

impl AppliedState {
    /// Returns an event that reports this state to the runner. `server` is the name of the reporting member.
    pub fn to_digest_event(&self, server: Name) -> UnsolicitedEvent {
        let digest = self.value.map_or(self.digest, |value| self.digest ^ !value);
        UnsolicitedEvent::Replica {
            server,
            revision: self.index,
            digest,
        }
    }

    /// Applies the entry at `index + 1`. Returns false if a compare-and-set did not find the expected value.
    pub fn apply_entry(&mut self, entry: &Entry) -> bool {
        self.index += 1;
        self.term = entry.term;
        let words = match entry.command {
            Command::Noop => [0, 0, 0],
            Command::Set(value) => [1, 0, value],
            Command::Cas { from: None, to } => [2, 0, to],
            Command::Cas { from: Some(from), to } => [3, from, to],
            Command::Configure(membership) => [4, 0, membership.change.into()],
        };
        for word in [self.index, self.term].into_iter().chain(words) {
            self.digest = (self.digest ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        }
        match entry.command {
            Command::Noop => true,
            Command::Configure(membership) => {
                self.membership = membership;
                true
            }
            Command::Set(value) => {
                self.value = Some(value);
                true
            }
            Command::Cas { from, to } => {
                let matched = self.value == from;
                if matched {
                    self.value = Some(to);
                }
                matched
            }
        }
    }
}
