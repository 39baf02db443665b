//! The trait [`System`], and the code that the adapters of systems share.
//!
//! - [`manifest`]: the description of a system, and the trait [`System`];
//! - [`options`], [`processes`], [`programs`] and [`promises`]: functions that many systems use;
//! - [`bounds`]: the option with which users adopt a failover bound;
//! - [`helper`] and [`protocol_writer`]: Splitbrain's own processes, which run on the hosts beside the tested system;
//! - [`observed`] and [`log_observer`]: systems whose servers elect a leader among themselves;
//! - [`client_system`] and [`candidate_runtime`]: systems whose clients elect a leader among themselves;
//!
//! A system whose leader shows in a log or in a status needs no code: write a definition. If its workloads need a
//! client, implement [`observed::ObservedSystem`] and [`log_observer::LogSource`].
// The helpers run on one thread, so their futures need not be `Send`.
#![allow(async_fn_in_trait)]

pub mod bounds;
pub mod candidate_runtime;
pub mod client_system;
pub mod helper;
pub mod lease_reporter;
pub mod log_observer;
pub mod log_pipe;
pub mod log_stream;
pub mod manifest;
pub mod observed;
pub mod options;
pub mod processes;
pub mod programs;
pub mod promises;
pub mod reign_tracker;
pub mod replicas;
pub mod service;
pub mod testing;

pub use helper::{Helper, HelperFuture};
pub use manifest::{Manifest, ParticipantKind, Ports, System};
pub use programs::{InstallSource, RequiredProgram, VersionQuery, download_cache_folder};
pub use splitbrain_node::protocol_writer;
