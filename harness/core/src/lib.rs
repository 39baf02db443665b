//! Common types of a leader-election test.
//!
//! This crate contains the types and formats that several crates of Splitbrain share:
//!
//! - [`time`] defines times, and [`name`] defines host names. [`ids`] defines identifiers such as epochs and fencing
//!   tokens.
//! - [`op`] defines the operations on candidates, and their outcomes (`ok`, `fail`, `info`).
//! - [`wire`] defines the candidate protocol, which consists of JSON lines on standard input and output.
//! - [`action`] defines the actions that inject and heal faults. It also defines the evidence that an action has
//!   worked.
//! - [`disk`] defines the protocol between an environment and a component that injects disk faults.
//! - [`event`] and [`history`] define the recorded events, which are stored as JSON Lines.
//! - [`belief`] determines the current leader. [`agreement`] determines whether all hosts agree on the leader.
//!   [`availability`] determines when a leader was available.
//! - [`plan`] describes the experiment, and [`environment`] describes its hosts. [`system`] describes the processes of
//!   the tested system. [`promise`] describes what the system guarantees.
//! - [`script`] describes the individually scheduled faults of a plan, and the events that can trigger a fault.
//! - [`verdict`] defines the results of checkers, with their evidence.
//! - [`world`] and [`generator`] define how the runner calls the environment, the workload and the nemesis.
//! - [`deploy`] describes the program of a user, and [`sources`] what a run sees of it. [`witness`], [`writes`],
//!   [`steps`], [`turns`], [`calendar`] and [`clients`] have the keys and the records of one kind of evidence each.
//! - [`seed`] creates independent random number generators from one seed.
//!
//! The crate is pure: it reads no clock, opens no file and starts no thread.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod action;
pub mod agreement;
pub mod availability;
pub mod belief;
pub mod calendar;
pub mod clients;
pub mod compose;
pub mod definition;
pub mod deploy;
pub mod disk;
pub mod effects;
pub mod encoding;
pub mod environment;
pub mod escape;
pub mod event;
pub mod failover;
pub mod fatal_lines;
pub mod fault;
pub mod fault_periods;
pub mod generator;
pub mod history;
pub mod host;
pub mod ids;
pub mod impairment;
pub mod link;
pub mod machines;
pub mod messages;
pub mod mistyped;
pub mod name;
mod named;
pub mod op;
pub mod plan;
pub mod pod;
pub mod point;
pub mod promise;
pub mod redis_scripts;
pub mod replicas;
pub mod revisions;
#[cfg(feature = "schema")]
pub mod schema;
pub mod script;
pub mod secrets;
pub mod seed;
mod small_map;
pub mod sources;
pub mod speed;
pub mod steps;
pub mod system;
pub mod time;
mod trigger;
pub mod turns;
pub mod verdict;
pub mod wire;
pub mod witness;
pub mod world;
pub mod writes;

pub use action::{Action, Disk, Proof, Skew, SkewedClocks, TrafficShape, UnsyncedWrites};
pub use disk::{DiskRequest, DiskResponse};
pub use environment::Environment;
pub use event::{Body, Event, Kind, Process, UnsolicitedEvent};
pub use fault::{FaultBypass, FaultKind};
pub use generator::{ClientKind, Command, Generator, NextCommand, RunView};
pub use history::{Header, History};
pub use host::{HostRole, HostSpec};
pub use ids::{Epoch, Reign, Token};
pub use link::{Link, LinkSet};
pub use name::Name;
pub use op::{Answer, Op, Outcome, Role, Status};
pub use plan::Plan;
pub use promise::{Guarantee, Holds, Promise, Severity};
pub use small_map::{SmallMap, SmallSet};
pub use system::{ClusterLayout, ProcessSpec};
pub use time::{ClockOffset, Nanos};
pub use verdict::{Anomaly, Validity, Verdict};
pub use world::{World, WorldEvent};

/// Tells serde to omit a field that has its default value.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
