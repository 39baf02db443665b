//! State machine of the storage server.
//!
//! Fencing tokens protect data only if the storage compares the tokens. The storage numbers all accepted writes, and
//! the checkers use these numbers as the order of writes. A *fenced* storage rejects tokens lower than the highest
//! token so far (Kleppmann, "How to do distributed locking"). An *unfenced* storage accepts all writes, so that the
//! history shows the conflicts between two leaders.
//!
//! Each write contains `base`, the highest sequence number that the writer has seen. If another leader has written
//! after `base`, the writer overwrites a value that it has not read (*lost update*). To prevent lost updates, a new
//! leader fences off older leaders by including its token in its first read. After a read with a token, the storage
//! rejects lower tokens.
//!
//! Caveat: the state is only in memory, so plans must not kill the storage process.
use serde::{Deserialize, Serialize};
use splitbrain_core::event::UnsolicitedEvent;
use splitbrain_core::{Name, Token};

/// A request from a candidate to the storage, as one JSON line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreRequest {
    /// Id of the request. The sender chooses the id.
    pub id: u64,
    /// Requested operation.
    #[serde(flatten)]
    pub operation: StoreOp,
}

/// Operation on the storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "store", rename_all = "kebab-case")]
pub enum StoreOp {
    /// Write a value to the storage.
    Write {
        /// Fencing token of the leader that writes.
        token: Token,
        /// Sequence number of the newest write that the writer has seen. The value is 0 if the writer has seen no
        /// write.
        base: u64,
        /// Value to write. All writes of a run have different values.
        value: u64,
    },
    /// Read the newest accepted write.
    #[serde(rename = "last")]
    ReadNewest {
        /// Token of a new leader. After a read with a token, the storage rejects writes with lower tokens. A read
        /// without a token has no effect on later writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        token: Option<Token>,
    },
}

/// A reply from the storage, as one JSON line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreReply {
    /// Id of the request that this reply answers.
    pub id: u64,
    /// Result of the request.
    #[serde(flatten)]
    pub result: StoreResult,
}

/// Result of a request to the storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum StoreResult {
    /// The write was accepted.
    Accepted {
        /// Sequence number of the write, counted from 1.
        seq: u64,
    },
    /// The write was rejected because its token is too low. The write has no effect.
    Rejected {
        /// Highest token that the storage has seen.
        highest: Token,
    },
    /// The newest accepted write.
    #[serde(rename = "last")]
    NewestWrite {
        /// Sequence number of the write, or 0 if there is no write.
        seq: u64,
        /// Value of the write, or `None` if there is no write.
        value: Option<u64>,
    },
}

/// State of the storage.
#[derive(Clone, Debug)]
pub struct Storage {
    fenced: bool,
    highest: Token,
    seq: u64,
    last: Option<u64>,
}

impl Storage {
    /// Creates an empty storage. A fenced storage rejects writes whose token is lower than the highest token so far.
    pub fn new(fenced: bool) -> Storage {
        Storage {
            fenced,
            highest: Token(0),
            seq: 0,
            last: None,
        }
    }

    /// Applies a request. `by` is the host that sent the request. Returns the reply for the host, and the event for the
    /// runner. The event must be reported *before* the reply is sent.
    pub fn apply_request(&mut self, by: Name, request: StoreRequest) -> (StoreReply, Option<UnsolicitedEvent>) {
        let (result, event) = match request.operation {
            StoreOp::ReadNewest { token } => {
                self.highest = self.highest.max(token.unwrap_or_default());
                (
                    StoreResult::NewestWrite {
                        seq: self.seq,
                        value: self.last,
                    },
                    None,
                )
            }
            StoreOp::Write { token, value, .. } if self.fenced && token < self.highest => {
                let highest = self.highest;
                (
                    StoreResult::Rejected { highest },
                    Some(UnsolicitedEvent::Rejected {
                        token,
                        highest,
                        value,
                        by,
                    }),
                )
            }
            StoreOp::Write { token, base, value } => {
                self.highest = self.highest.max(token);
                self.seq += 1;
                self.last = Some(value);
                let seq = self.seq;
                (
                    StoreResult::Accepted { seq },
                    Some(UnsolicitedEvent::Stored {
                        seq,
                        token,
                        value,
                        base,
                        by,
                    }),
                )
            }
        };
        (StoreReply { id: request.id, result }, event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(storage: &mut Storage, token: u64) -> StoreResult {
        let what = StoreOp::Write {
            token: Token(token),
            base: 0,
            value: token * 10,
        };
        storage
            .apply_request("n1".parse().unwrap(), StoreRequest { id: 1, operation: what })
            .0
            .result
    }

    #[test]
    fn only_a_fenced_storage_rejects_lower_tokens() {
        let mut fenced = Storage::new(true);
        assert_eq!(write(&mut fenced, 2), StoreResult::Accepted { seq: 1 });
        assert_eq!(write(&mut fenced, 1), StoreResult::Rejected { highest: Token(2) });
        assert_eq!(write(&mut fenced, 2), StoreResult::Accepted { seq: 2 });
        let mut unfenced = Storage::new(false);
        assert_eq!(write(&mut unfenced, 2), StoreResult::Accepted { seq: 1 });
        assert_eq!(write(&mut unfenced, 1), StoreResult::Accepted { seq: 2 });
    }

    #[test]
    fn a_read_with_a_token_rejects_lower_tokens() {
        let read = |storage: &mut Storage, token| {
            let what = StoreOp::ReadNewest { token };
            storage
                .apply_request("n2".parse().unwrap(), StoreRequest { id: 1, operation: what })
                .0
                .result
        };
        let mut fenced = Storage::new(true);
        write(&mut fenced, 2);
        assert_eq!(
            read(&mut fenced, None),
            StoreResult::NewestWrite {
                seq: 1,
                value: Some(20)
            }
        );
        assert_eq!(write(&mut fenced, 2), StoreResult::Accepted { seq: 2 });
        read(&mut fenced, Some(Token(3)));
        assert_eq!(write(&mut fenced, 2), StoreResult::Rejected { highest: Token(3) });
    }

    #[test]
    fn requests_and_replies_are_flat_json_objects() {
        let what = StoreOp::Write {
            token: Token(2),
            base: 0,
            value: 9,
        };
        let json = serde_json::to_string(&StoreRequest { id: 1, operation: what }).unwrap();
        assert_eq!(json, r#"{"id":1,"store":"write","token":2,"base":0,"value":9}"#);
        let json = serde_json::to_string(&StoreReply {
            id: 1,
            result: StoreResult::Accepted { seq: 4 },
        })
        .unwrap();
        assert_eq!(json, r#"{"id":1,"result":"accepted","seq":4}"#);
    }
}
