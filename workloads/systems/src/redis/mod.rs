//! Redis: the locks from its documentation, and the failover of Redis Sentinel.
//!
//! - [`lock`]: the systems `redis-lock` and `redlock`, whose clients use the lock from the redis documentation;
//! - [`sentinel`]: the system `redis-sentinel`, observed at every host;
//! - `server` and `connection`: an installed redis server, and a client for it.
mod connection;
pub mod lock;
pub mod sentinel;
pub(crate) mod server;
