//! Searches for fault schedules that cause anomalies, and shrinks these schedules.
//!
//! **Problem.** Many election bugs need two or three faults at particular moments, for example a restart directly after
//! a vote. Random faults rarely hit these moments. When a random run does find such a bug, the run also contains many
//! irrelevant faults.
//!
//! **Mechanism.** A *schedule* is a plan that has only scripted faults. [`Search`] proposes schedules. A new schedule
//! consists of fault patterns, which are timed relative to the system's timeouts (module `generator`). An [`Observer`]
//! reads the history of each run, and records the cluster's states and safety *margins*. A margin measures how close
//! the run came to a violation. A schedule is added to the [`Corpus`] if its run produces a cluster state or a safety
//! margin not seen before. The search mutates the schedules in the corpus to create more schedules. Mallory (Meng et
//! al., CCS 2023) guides its faults in a similar way. [`shrink()`] simplifies a schedule as long as the anomaly still
//! occurs. On real hosts, a run is a series of episodes, each with one pattern (module `episodes`), with named
//! incidents (module `scenario`), or with faults from a product of choices (module `product`).
//!
//! **Caveats.** This crate only plans and evaluates runs. The caller executes them, in the simulator or on real hosts.
//! On real hosts, the search does not see the messages between the hosts.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod corpus;
mod episode_patterns;
mod episodes;
mod generator;
mod grid;
pub mod known_bugs;
mod mutation;
mod observation;
mod patterns;
pub mod product;
mod reductions;
pub mod scenario;
mod search;
pub mod series;
mod shrink;
#[cfg(test)]
mod shrink_tests;
pub mod statistics;
mod timers;

pub use corpus::Corpus;
pub use episodes::{Cluster, WRITERS, is_saturated, plan_of_episode};
pub use grid::{CoverageGrid, ElectionPhase};
pub use observation::{Finding, FindingKind, Margin, Observation, Observer};
pub use search::{FindingGroup, Search, Strategy, Summary};
pub use shrink::{Executor, ShrinkResult, ShrinkSettings, shrink};
