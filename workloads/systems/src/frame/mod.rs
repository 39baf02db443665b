//! Common code of all systems.
//!
//! - [`manifest`]: the description of a system, and the trait [`System`];
//! - [`options`], [`processes`], [`programs`] and [`promises`]: functions that many systems use;
//! - [`helper`] and [`protocol_writer`]: processes that run a part of `splitbrain` on the hosts, together with the
//!   processes of a system;
//! - [`observed`], [`log_observer`] and [`status_observer`]: systems whose servers elect a leader among themselves;
//! - [`client_system`] and [`candidate_runtime`]: systems whose clients elect a leader among themselves.
//!
//! To add a system whose servers are observed, implement [`observed::ObservedSystem`], and either
//! [`log_observer::LogSource`] or [`status_observer::StatusSource`]. The file `toy.rs` in this folder is a minimal
//! example.
pub(crate) mod candidate_runtime;
pub(crate) mod client_system;
pub(crate) mod helper;
pub(crate) mod lease_reporter;
pub(crate) mod log_observer;
pub(crate) mod log_pipe;
pub(crate) mod manifest;
pub(crate) mod observed;
pub(crate) mod options;
pub(crate) mod processes;
pub(crate) mod programs;
pub(crate) mod promises;
pub(crate) mod protocol_writer;
pub(crate) mod reign_tracker;
pub(crate) mod replicas;
pub(crate) mod service;
pub(crate) mod status_observer;
pub(crate) mod status_page;
pub(crate) mod storage_client;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod toy;

pub use helper::{Helper, HelperFuture};
pub use manifest::{Manifest, ParticipantKind, Ports, System};
pub use programs::{Package, RequiredProgram, VersionQuery, cache_folder};
