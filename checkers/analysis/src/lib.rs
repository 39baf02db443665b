//! Facts that the runner, the checkers and the report all derive from the events of a history.
//!
//! This crate is a part of the program `splitbrain`, and has no stable interface.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod activity;
pub mod caught_writes;
pub mod clients;
pub mod election_locks;
pub mod fault_log;
pub mod grants;
pub mod keys;
pub mod returns;
pub mod revocable;
pub mod speed;
pub mod steps;
pub mod ticks;
pub mod timeline;
pub mod unread;
pub mod writers;
