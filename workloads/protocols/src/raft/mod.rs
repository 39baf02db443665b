//! Implementation of the Raft consensus algorithm.
//!
//! **Problem.** Several processes must agree on one log and on one leader. Processes may crash and restart. The network
//! may lose, delay, duplicate and reorder messages. A slow process looks like a crashed process.
//!
//! **Mechanism.** Numbers in parentheses are sections of Diego Ongaro's thesis about Raft (Stanford University, 2014).
//! Time is divided into terms. A term has at most one leader, because each member votes once per term and a leader
//! needs a majority (3.4). Only the leader appends new entries to the log. A follower accepts entries only if it has
//! the same previous entry as the leader (3.5). When a quorum has stored an entry of the leader's own term, the leader
//! commits this entry and all earlier entries (3.6.2). A member votes only for a candidate whose log is at least as
//! up-to-date as its own (3.6.1). A new leader therefore has all committed entries.
//!
//! Extensions: pre-vote (9.6), check-quorum (6.2), leader stickiness (4.2.3), leadership transfer (3.10), ReadIndex
//! (6.4), snapshots (5) and membership changes (4.1).
//!
//! **Layers.** [`Raft`] implements the algorithm with typed messages and records. [`Member`] adds the binary encoding,
//! the handling of the runner's requests, and the writes to the storage.
//!
//! **Durability.** A member writes a new term or vote to disk before acting on it. A member writes new entries to disk
//! before it replies to the leader. The commit index is not persistent. After a restart, a member learns the commit
//! index from the leader, and applies the entries after the last snapshot again.
//!
//! **Caveats.** Snapshots are not split into chunks, because the state machine is a single register. Reads do not use
//! leases (6.4.1), because leases are unsafe if a clock is wrong. A leader counts itself in a quorum only after it has
//! written the entry to its own disk.
//!
//! The options `pre-vote` and `check-quorum` should be set together. If neither option is set, a partitioned member
//! increases its term and disrupts the cluster when the partition ends. If only `pre-vote` is set, a leader that can
//! send but cannot receive messages is never replaced.
mod config;
mod core;
mod definition;
mod election;
mod event;
mod follower;
mod leader;
pub mod log;
mod member;
mod membership;
pub mod message;

pub use config::{Config, Mutant, Tuning};
pub use core::Raft;
pub use definition::DEFINITION;
pub use event::{Effect, Event, RequestOutcome};
pub use member::Member;
