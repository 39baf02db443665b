//! Wraps the Linux interfaces that the crates for process, network, clock and disk faults share.
//!
//! - [`tree`]: reads the process table, and sends signals without the risk of a reused pid;
//! - [`activity`]: reads whether threads run;
//! - [`child`]: waits for a child process;
//! - [`pump`]: reads many descriptors in one thread;
//! - [`threads`]: starts threads that receive no signals;
//! - [`untrusted`]: reads and writes files that a tested process may have replaced;
//! - [`stderr_note!`](crate::stderr_note!): prints a message, even if standard error is closed.

pub mod activity;
pub mod child;
pub(crate) mod ptrace;
pub mod pump;
mod stderr_note;
pub mod threads;
pub mod tree;
pub mod untrusted;
pub mod wildcard;

pub use splitbrain_core::escape::escape_lines;
