//! Searches for fault schedules that cause anomalies, and shrinks these schedules.
//!
//! **Problem.** Many election bugs need two or three faults at particular moments, for example a restart directly after
//! a vote. Random faults rarely hit these moments. If they do, the run also contains many irrelevant faults.
//!
//! **Mechanism.** A *schedule* is a plan whose faults are all in its script. [`Search`] proposes schedules. New
//! schedules consist of patterns whose times depend on the timers of the system (`generator`). An [`Observer`] reduces
//! the history of each run to cluster states, and to distances from a violation (*margins*). A schedule that reaches
//! new states or margins enters the [`Corpus`], and later schedules are mutations of it. Mallory (Meng et al., CCS
//! 2023) guides its faults in a similar way. [`shrink`] reduces a schedule while its anomaly still occurs.
//!
//! **Caveats.** This crate executes no runs. The caller executes them, in the simulator or on hosts. On hosts, the
//! search does not see the messages between the hosts.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![deny(missing_docs)]

mod corpus;
mod generator;
mod grid;
mod mutation;
mod observation;
mod patterns;
mod reductions;
mod search;
mod shrink;
#[cfg(test)]
mod shrink_tests;
pub mod statistics;
mod timers;

pub use corpus::Corpus;
pub use grid::{CoverageGrid, ElectionPhase};
pub use observation::{Finding, FindingKind, Margin, Observation, Observer};
pub use search::{FindingGroup, Search, Strategy, Summary};
pub use shrink::{Executor, Minimal, ShrinkSettings, shrink};
