//! Plan keys and events that the released types have no field or variant for.
//!
//! Users of the library construct [`Deploy`](crate::deploy::Deploy) by its fields and match [`Body`](crate::Body) by
//! its variants, so a new field or variant would break their programs. They reach the additions with
//! [`Deploy::added`](crate::deploy::Deploy::added), [`Body::added`](crate::Body::added) and similar functions.
//! `splitbrain man deploy` explains the keys.
mod calendar;
mod client;
mod client_events;
mod compose;
mod deploy;
mod event;
pub mod machines;
mod plaintext;
mod revisions;
mod shapes;
mod ssh;
mod steps;
mod turns;
mod witness;
mod writes;

#[doc(hidden)]
pub use calendar::{Skip, Tick, TickEvent, TickStep, TimeChange};
pub use client::{Client, WorkloadKeys};
pub use client_events::{ClientsStarted, ContentsPart, OperationBatch, OperationGroup};
pub use compose::{ComposeOptions, Shared};
pub use deploy::{DeployKeys, EffectsKeys, ObserveKeys, ProgramKeys};
pub use event::{AddedEvent, SpeedReport};
#[doc(hidden)]
pub use revisions::{KeyChange, MemberRevision, WatchBatch};
pub use shapes::{Column, KeyList, KeySelector};
pub use ssh::SshKeys;
#[doc(hidden)]
pub use steps::{Disturbance, Prey, StepEvent, StepFault, Trap};
#[doc(hidden)]
pub use turns::{DONE_LINE, Invariant, InvariantCheck, InvariantKeys, Snapshot, TurnBegin, WorkShape};
#[doc(hidden)]
pub use witness::{
    DefaultReads, Demand, LockChange, LockDemand, LockEvent, LockServer, Witness, WitnessReport, is_lock_name,
};
#[doc(hidden)]
pub use writes::{
    SampledRequest, UnreadTraffic, WriteChange, WriteEvent, WriteFault, WriteOutcome, WritePatterns, WriteProtocol,
};
