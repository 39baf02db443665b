//! Algorithms that check whether the history of an object is linearizable. A [`Model`] describes the object.
//!
//! A history is linearizable if its calls have a valid order (Herlihy and Wing, "Linearizability", 1990). In a valid
//! order, each call takes effect at one instant between its invocation and its completion. Replaying the calls in that
//! order must produce the recorded results. Checking linearizability is NP-complete (Gibbons and Korach, "Testing
//! shared memories", 1997).
//!
//! [`check_linearizability`] alternates between two engines:
//!
//! - The breadth-first engine (module `jit`) stores all possible states of the object, and makes one pass over the
//!   history.
//! - The depth-first engine (module `depth_first`) tries one order of the calls after another.
//!
//! [`OnlineChecker`] runs the breadth-first engine on a history that is still being recorded.
mod bitset;
mod breadth_first;
mod check;
mod config;
mod config_set;
mod counterexample;
mod depth_first;
mod frontier;
mod jit;
mod model;
mod numbered;
mod online;
mod pending;
mod pruning;
mod replay;
pub(crate) mod stale_read;
mod successors;
#[cfg(test)]
mod tests;
mod timeline;
mod tried;

#[cfg(test)]
pub(crate) use check::{Engine, check_with};
pub use check::{check_linearizability, find_valid_order};
pub(crate) use counterexample::find_conflicting_calls;
pub use counterexample::{Counterexample, UnplacedCall, find_counterexample};
pub use model::{Call, Model, NEVER_COMPLETED};
pub use online::OnlineChecker;
pub(crate) use replay::verify_linearization;

/// Outcome of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The history is linearizable. [`find_valid_order`] also returns a valid order of the calls, as a list of their
    /// indices. A call that never completed is in this list only if it took effect.
    Linearizable(Option<Vec<u32>>),
    /// The history is not linearizable.
    NotLinearizable {
        /// Index of the call whose completion violates linearizability. `None` if the engine found a violation, but did
        /// not determine the violating call.
        at: Option<u32>,
    },
    /// The check reached a limit before it found the outcome. The text describes the limit that was reached.
    Unknown(String),
}

/// Outcome of a check and its cost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckResult {
    /// Name of the engine that found the outcome, either `breadth-first` or `depth-first`. If no engine found an
    /// outcome, the name is `both engines`.
    pub engine: &'static str,
    /// Outcome of the check.
    pub outcome: Outcome,
    /// How often the engines called [`Model::step`], approximately.
    pub steps: u64,
}

impl CheckResult {
    fn new(engine: &'static str, outcome: Outcome, steps: u64) -> CheckResult {
        CheckResult { engine, outcome, steps }
    }
}

/// Limits of a check. If a limit is reached, the outcome is [`Outcome::Unknown`].
///
/// ```
/// let mut limits = splitbrain_linear::Limits::default();
/// limits.memory = 64 << 20;
/// ```
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Limits<'a> {
    /// Approximate maximum memory of the engines, in bytes.
    pub memory: usize,
    /// Maximum number of times that the engines may call [`Model::step`].
    pub steps: u64,
    /// Callback that can stop the check, for example after a timeout. The check calls it periodically, and stops if it
    /// returns `true`.
    pub should_stop: &'a dyn Fn() -> bool,
}

impl Limits<'static> {
    /// Default limits: 256 MiB of memory, and enough steps for about ten seconds of search.
    pub const DEFAULT: Limits<'static> = Limits {
        memory: 256 << 20,
        steps: 500_000_000,
        should_stop: &|| false,
    };
}

impl Default for Limits<'static> {
    fn default() -> Limits<'static> {
        Limits::DEFAULT
    }
}
