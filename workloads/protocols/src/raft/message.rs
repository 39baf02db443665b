//! Messages that Raft members exchange, and records that they write to disk.
use crate::codec::Encoded;
use crate::raft::log::{AppliedState, Entry, Log};
use serde::{Deserialize, Serialize};
use splitbrain_core::Name;

impl Encoded for Message {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"msg1");
}

impl Encoded for WalRecord {
    const TYPE_TAG: u32 = u32::from_le_bytes(*b"rec1");
}

/// A message between Raft members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Current term of the sender. Pre-vote requests instead carry the term that the candidate wants to start. A reply
    /// that grants a pre-vote repeats the term of the request.
    pub term: u64,
    /// Content of the message.
    pub body: Body,
}

/// Content of a message. Most messages are described in figures 3.1 and 5.3 of the thesis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Request for a pre-vote. A pre-vote does not change the state of the receiver.
    PreVote {
        /// Index of the last entry in the sender's log.
        last_index: u64,
        /// Term of the last entry in the sender's log.
        last_term: u64,
    },
    /// Reply to `PreVote`. If the pre-vote is rejected, the reply contains the current term of the sender.
    PreVoteReply {
        /// Whether the sender of the reply would vote for the candidate.
        granted: bool,
    },
    /// Request for a vote in the term of the message.
    RequestVote {
        /// Index of the last entry in the sender's log.
        last_index: u64,
        /// Term of the last entry in the sender's log.
        last_term: u64,
        /// Whether the previous leader requested this election (leadership transfer). With this flag, members vote even
        /// if they have a live leader.
        transfer: bool,
    },
    /// Reply to `RequestVote`.
    VoteReply {
        /// Whether the vote was granted.
        granted: bool,
    },
    /// New log entries from the leader. A message without entries is a heartbeat.
    AppendEntries {
        /// Index of the entry before the first entry in the message.
        prev_index: u64,
        /// Term of the entry at `prev_index`.
        prev_term: u64,
        /// Entries that the follower must store.
        entries: Vec<Entry>,
        /// Commit index of the leader.
        commit: u64,
        /// Sequence number of the leader's heartbeat round. The follower's reply contains the same number. The leader
        /// uses the replies to a heartbeat round to confirm pending reads (ReadIndex, thesis 6.4).
        round: u64,
    },
    /// Snapshot from the leader. A snapshot is always sent in one message.
    InstallSnapshot {
        /// Content of the snapshot.
        state: AppliedState,
        /// Sequence number of the leader's heartbeat round, as in `AppendEntries`.
        round: u64,
    },
    /// Reply to `AppendEntries` and `InstallSnapshot`.
    AppendReply {
        /// Heartbeat round from the leader's message. The value is 0 if the follower has a higher term than the leader.
        round: u64,
        /// Result of the request.
        result: AppendResult,
    },
    /// Request to start an election immediately (leadership transfer).
    TimeoutNow,
}

/// Result of storing the leader's entries or snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendResult {
    /// The logs of the follower and the leader match up to this index.
    Matched(u64),
    /// The follower has no entry at `prev`, or a different entry than the leader.
    Conflict {
        /// Value of `prev_index` in the leader's message.
        prev: u64,
        /// Highest index at which the two logs may match.
        hint: u64,
    },
    /// The follower has a higher term than the leader, so the leader must step down.
    Stale,
    /// The follower replaces a removed server, and needs a snapshot of the leader's current state.
    Joining,
}

/// A record of the log on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WalRecord {
    /// Current term and vote.
    Vote {
        /// Current term, which never decreases.
        term: u64,
        /// Candidate for which this member has voted in `term`.
        vote: Option<Name>,
    },
    /// Log entries after the index `prev`. The record replaces all entries after `prev` from earlier records.
    Append {
        /// Index of the entry before the first entry in the record.
        prev: u64,
        /// Entries to append.
        entries: Vec<Entry>,
    },
    /// Snapshot at the start of the log. The snapshot replaces all earlier records.
    Snapshot(AppliedState),
}

/// State that a member reads from disk at its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistentState {
    /// Current term.
    pub term: u64,
    /// Candidate for which this member has voted in the current term.
    pub vote: Option<Name>,
    /// Log of the member.
    pub log: Log,
}

impl PersistentState {
    /// Computes the state from all records of the log. The oldest record must be first. Returns an error if a record
    /// contradicts an earlier record.
    pub fn recover(records: impl IntoIterator<Item = WalRecord>) -> Result<PersistentState, String> {
        let mut durable = PersistentState::default();
        for (record, n) in records.into_iter().zip(1..) {
            durable
                .take(record)
                .map_err(|why| format!("read raft record {n}: {why}; a member with a broken log must not vote"))?;
        }
        if durable.log.last_term() > durable.term {
            let entry = durable.log.last_term();
            let term = durable.term;
            return Err(format!(
                "read raft records: an entry of term {entry}, but the term is {term}"
            ));
        }
        Ok(durable)
    }

    fn take(&mut self, record: WalRecord) -> Result<(), String> {
        match record {
            WalRecord::Vote { term, vote } => {
                if term < self.term {
                    return Err(format!("term {term} after term {}", self.term));
                }
                self.term = term;
                self.vote = vote;
            }
            WalRecord::Append { prev, entries } => {
                let first = self.log.snapshot().index;
                let last = self.log.last_index();
                let Some(mut term) = self.log.term_at(prev) else {
                    return Err(format!(
                        "entries after {prev}, but the log reaches from {first} to {last}"
                    ));
                };
                for entry in &entries {
                    if entry.term < term {
                        return Err(format!("an entry of term {} after one of term {term}", entry.term));
                    }
                    term = entry.term;
                }
                self.log.replace_after(prev, &entries);
            }
            WalRecord::Snapshot(state) => self.log = Log::from_snapshot(state),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};
    use crate::raft::log::Command;

    fn append(prev: u64, terms: &[u64]) -> WalRecord {
        let entry = |&term| Entry {
            term,
            command: Command::Noop,
        };
        WalRecord::Append {
            prev,
            entries: terms.iter().map(entry).collect(),
        }
    }

    fn votes(term: u64) -> WalRecord {
        WalRecord::Vote { term, vote: None }
    }

    #[test]
    fn later_records_replace_earlier_ones() {
        let vote = Some("n2".parse().unwrap());
        let records = [
            votes(1),
            append(0, &[1, 1, 1]),
            WalRecord::Vote { term: 3, vote },
            append(1, &[3]),
        ];
        let durable = PersistentState::recover(records).unwrap();
        assert_eq!((durable.term, durable.vote), (3, vote));
        assert_eq!((durable.log.last_index(), durable.log.last_term()), (2, 3));
    }

    #[test]
    fn contradicting_records_are_errors() {
        let check = |records: &[WalRecord], want: &str| {
            let error = PersistentState::recover(records.to_vec()).unwrap_err();
            assert!(error.contains(want), "{error}");
        };
        check(&[votes(2), votes(1)], "record 2: term 1 after term 2");
        check(&[votes(1), append(1, &[1])], "entries after 1");
        check(&[votes(2), append(0, &[2, 1])], "term 1 after one of term 2");
        check(&[append(0, &[1])], "an entry of term 1");
    }

    fn messages() -> Vec<Message> {
        let entries = vec![
            Entry {
                term: 3,
                command: Command::Cas {
                    from: Some(7),
                    to: u64::MAX,
                },
            };
            3
        ];
        let last_index = 300;
        let last_term = 5;
        let body = [
            Body::PreVote { last_index, last_term },
            Body::RequestVote {
                last_index,
                last_term,
                transfer: true,
            },
            Body::VoteReply { granted: true },
            Body::AppendEntries {
                prev_index: 4,
                prev_term: 2,
                entries,
                commit: 4,
                round: 9,
            },
            Body::InstallSnapshot {
                state: AppliedState::default(),
                round: 1,
            },
            Body::AppendReply {
                round: 9,
                result: AppendResult::Conflict { prev: 3, hint: 2 },
            },
            Body::TimeoutNow,
        ];
        body.into_iter().map(|body| Message { term: 7, body }).collect()
    }

    #[test]
    fn decoding_returns_the_encoded_message() {
        for message in messages() {
            assert_eq!(decode::<Message>(&encode(&message)), Ok(message));
        }
    }

    #[test]
    fn flipped_bits_and_truncation_are_detected() {
        for message in messages() {
            let good = encode(&message);
            for i in 0..good.len() * 8 {
                let mut bad = good.clone();
                bad[i / 8] ^= 1 << (i % 8);
                assert!(decode::<Message>(&bad).is_err(), "bit {i} of {message:?}");
                let j = (i * 7 + 3) % (good.len() * 8);
                bad[j / 8] ^= 1 << (j % 8);
                assert!(
                    bad == good || decode::<Message>(&bad).is_err(),
                    "bits {i} and {j} of {message:?}"
                );
            }
            for cut in 0..good.len() {
                assert!(decode::<Message>(&good[..cut]).is_err());
            }
        }
    }

    #[test]
    fn a_record_does_not_decode_as_a_message() {
        let record = encode(&WalRecord::Vote { term: 1, vote: None });
        assert!(decode::<Message>(&record).is_err());
        assert!(decode::<WalRecord>(&record).is_ok());
    }
}
