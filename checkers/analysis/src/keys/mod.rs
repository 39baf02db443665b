//! Leadership for each key. A *key* is what a leader leads: a shard, a partition, the name of a lock.
//!
//! One leader for the whole cluster is the case of one key and one holder. In a run with keys, a host reports the
//! reigns of each key in events that name the key. Its other events and its answers say whether it leads any key.
//!
//! - [`Sources`](splitbrain_core::sources::Sources) says whether the leaders of a plan have keys.
//! - [`Holders`] follows who leads each key, and decides when the system has recovered.
//! - [`KeyedHistory`] turns the events of one key into an ordinary history.
mod history;
mod holders;

pub use history::KeyedHistory;
pub use holders::Holders;
