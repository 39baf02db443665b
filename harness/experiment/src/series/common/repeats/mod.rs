//! Decides whether and how a row of the scorecard is repeated.
//!
//! This state machine is pure: its callers report facts, and carry out its decisions. Each run of a row has its own
//! seed, and adds its figures to the row.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[cfg(test)]
mod tests;

/// Number of times of a row that must exceed the limit of the baseline.
const SLOW_RUNS: usize = 3;

/// What a run says about its scenario. A row shows the last of these that one of its runs has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AttemptResult {
    /// The run has missed its target, or the machine has spoiled it.
    Spoiled,
    Survived,
    /// The run fails only as the system does without a fault.
    Masked,
    /// The system had no leader, but nothing is proven.
    Leaderless,
    UnconfirmedHazard,
    Hazard,
    UnconfirmedViolation,
    Violation,
}

/// What happens to a row.
#[derive(Clone, Copy, Debug)]
pub enum RowFact {
    /// The user wants one more round.
    Round,
    /// A run has its result.
    Recorded {
        /// The gravest result of all runs of the row.
        attempt_result: AttemptResult,
        /// Whether the run cannot tell a split brain from a wrong pattern for the step-down.
        doubts_pattern: bool,
        /// Number of times that the row has measured, if each exceeds the limit of the baseline. Otherwise 0.
        slow_times: usize,
    },
    /// The pattern for the step-down has matched in a scenario that can precede others: the *prologue*.
    PrologueFound,
    /// A shared cluster has not shown that the row survives.
    NoResultInGroup,
    /// A run could not start, or its fault had no effect.
    Futile,
}

/// What the scorecard does for a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowAction {
    /// Queue the run with this number, after all waiting runs.
    Run(u32),
    /// Queue the run with this number, before all waiting runs.
    Repeat { number: u32, after_prologue: bool },
    /// Drop the waiting runs. The row is not run.
    GiveUp,
}

#[derive(Debug, Default)]
pub struct RowState {
    queued: u32,
    recorded: u32,
    repeats: usize,
    needs_prologue: bool,
    has_prologue: bool,
    needs_own_cluster: bool,
}

impl RowState {
    /// Returns `true` if the waiting runs of the row must not share a cluster.
    pub fn needs_own_cluster(&self) -> bool {
        self.needs_own_cluster
    }

    pub fn next(&mut self, fact: RowFact) -> Option<RowAction> {
        match fact {
            RowFact::Round => {
                self.queued += 1;
                Some(RowAction::Run(self.queued))
            }
            RowFact::Recorded {
                attempt_result,
                doubts_pattern,
                slow_times,
            } => {
                self.recorded += 1;
                self.needs_prologue |= doubts_pattern;
                let max_repeats = match attempt_result {
                    _ if self.needs_prologue => usize::from(self.has_prologue),
                    AttemptResult::Spoiled | AttemptResult::Leaderless => 1,
                    _ if (1..SLOW_RUNS).contains(&slow_times) => SLOW_RUNS,
                    _ => 0,
                };
                (self.repeats < max_repeats && self.recorded == self.queued).then(|| self.repeat())
            }
            RowFact::PrologueFound => {
                self.has_prologue = true;
                self.needs_prologue.then(|| self.repeat())
            }
            RowFact::NoResultInGroup => {
                self.needs_own_cluster = true;
                None
            }
            RowFact::Futile => (self.recorded == 0).then_some(RowAction::GiveUp),
        }
    }

    fn repeat(&mut self) -> RowAction {
        self.queued += 1;
        self.repeats += 1;
        self.needs_own_cluster = true;
        RowAction::Repeat {
            number: self.queued,
            after_prologue: self.needs_prologue,
        }
    }
}
