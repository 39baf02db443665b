//! Decides whether and how a row of the scorecard is repeated.
//!
//! This state machine is pure: its callers report facts, and carry out its decisions. It has two levels, because the
//! rounds of a row run at the same time, each on its own thread.
//!
//! - [`RowState`] decides which runs a row gets. Each has its own seed, and adds its figures to the row.
//! - [`Step`] decides how one run is repeated with its seed, until its result can be trusted. The runs that follow the
//!   scorecard take these steps too.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[cfg(test)]
mod tests;

use splitbrain_core::Severity;

/// Number of times of a row that must exceed the limit of the baseline.
const SLOW_RUNS: usize = 3;
/// Maximum number of fresh clusters that try to show a finding again, for each reason to doubt it.
pub const TRIES: u32 = 2;

/// What a run says about its scenario. A row shows the last of these that one of its runs has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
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
    /// A run has taken its last [`Step`].
    Recorded {
        /// The highest standing of all runs of the row.
        standing: Standing,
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
    /// Put the run that has shared a cluster back, before all waiting runs.
    PutBack,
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
                standing,
                doubts_pattern,
                slow_times,
            } => {
                self.recorded += 1;
                self.needs_prologue |= doubts_pattern;
                let max_repeats = match standing {
                    _ if self.needs_prologue => usize::from(self.has_prologue),
                    Standing::Spoiled | Standing::Leaderless => 1,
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
                Some(RowAction::PutBack)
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

/// What a run is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Row,
    /// Several rows share its cluster.
    Group,
    Exploration,
}

/// Whether the cluster of a run has worked.
#[derive(Clone, Copy, Debug)]
pub struct Health {
    pub was_fast: bool,
    /// Whether the run has found that the system cannot run at speed.
    pub has_obstacle: bool,
    /// Whether the run has failed, or had no leader.
    pub is_broken: bool,
    pub is_invalid: bool,
}

impl Health {
    /// Returns `true` if the run is broken, and no violation explains it.
    fn is_suspect(self) -> bool {
        self.is_broken && !self.is_invalid
    }
}

/// What a [`Step`] has shown.
#[derive(Clone, Copy, Debug)]
pub enum RunFact {
    /// The run, or a retry of it, has ended.
    Ran(Health),
    /// There is no repetition: the time is over, the user has interrupted the search, or the cluster could not start.
    NoRun,
    /// The run has findings that no run has shown at real speed.
    Unproven {
        /// Whether the search is still fast, and each of these findings has a time.
        can_end_fast: bool,
    },
    /// A repetition at real speed has ended.
    Tried {
        /// The worst of the claimed findings that are still unproven.
        missing: Option<Severity>,
        /// Whether the repetition would have shown a finding that it lacks.
        can_refute: bool,
        /// Whether it lacks a proven finding of the run, or was stopped before it could show one.
        loses_finding: bool,
    },
    /// The run has exceeded a time bound while the machine was overloaded.
    Doubtful,
    /// The step has left nothing open.
    Clear,
}

/// What is done next for a run that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Report the health of the run.
    Inspect,
    /// Execute the plan again, with the speed of the search.
    RetryFast,
    /// Execute the plan again, at real speed.
    RetryReal,
    /// Wait for the proofs of other runs, and claim the findings that are still unproven. Attempts count from 1.
    Claim {
        attempt: u32,
    },
    /// Try to show the claimed findings at real speed.
    Prove {
        attempt: u32,
        /// Whether the repetition becomes fast shortly after the time of the findings.
        ends_fast: bool,
        /// Whether it has only the episode of the first finding.
        only_episode: bool,
    },
    /// Remove the unproven findings. Those that were not refuted are unconfirmed.
    DropUnproven,
    /// Repeat the whole plan until each doubtful violation has occurred again, at most [`TRIES`] times.
    RepeatDoubtful,
    /// The same for each episode with a new kind of finding.
    RepeatEpisodes,
    /// Make the unproven and the doubtful findings unconfirmed, without a repetition.
    SetAside,
    End,
}

/// What becomes of the repetition that a [`Step`] has executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is dropped, or there is none.
    Unused,
    /// It becomes the run, which is forgotten.
    Replaces,
    /// It is kept beside the run, and refutes nothing.
    Accompanies,
    /// It is kept beside the run, and refutes the claimed findings that are still unproven.
    Decides,
    /// It refutes these findings, and becomes the run.
    DecidesAndReplaces,
}

impl Step {
    pub fn first(role: Role) -> Step {
        match role {
            Role::Row | Role::Exploration => Step::Inspect,
            // Its rows run again instead, each alone.
            Role::Group => Step::SetAside,
        }
    }

    /// # Panics
    /// Panics if this step cannot show `fact`.
    pub fn next(self, role: Role, fact: RunFact) -> (Fate, Step) {
        use {Fate::*, RunFact::*, Step::*};
        let is_row = role == Role::Row;
        let claim = Claim { attempt: 1 };
        match (self, fact) {
            (Inspect, Ran(run)) if run.has_obstacle && (run.was_fast || run.is_broken) => (Unused, RetryReal),
            (Inspect, Ran(run)) if run.was_fast && run.is_suspect() => (Unused, RetryFast),
            (Inspect, Ran(_)) => (Unused, claim),

            (RetryFast, Ran(run)) if !run.is_suspect() => (Replaces, claim),
            (RetryFast, Ran(_) | NoRun) => (Unused, RetryReal),
            (RetryReal, Ran(_)) => (Replaces, claim),
            (RetryReal, NoRun) => (Unused, claim),

            (Claim { attempt }, Unproven { can_end_fast }) => {
                let proof = Prove {
                    attempt,
                    ends_fast: can_end_fast && attempt == 1,
                    only_episode: !is_row,
                };
                (Unused, proof)
            }
            (Claim { .. }, Clear) | (Prove { .. }, NoRun) => (Unused, DropUnproven),
            (
                Prove { attempt, .. },
                Tried {
                    missing,
                    can_refute,
                    loses_finding,
                },
            ) => {
                let onward = match attempt < TRIES {
                    true => Claim { attempt: attempt + 1 },
                    false => DropUnproven,
                };
                match missing {
                    Some(_) if !can_refute => (Accompanies, onward),
                    Some(Severity::Violation) if attempt < TRIES => (Unused, onward),
                    _ if !is_row => (Decides, DropUnproven),
                    _ if loses_finding => (Decides, onward),
                    // The fast end of the repetition can have a new finding.
                    _ => (DecidesAndReplaces, onward),
                }
            }

            (DropUnproven, Doubtful | Clear) if !is_row => (Unused, RepeatEpisodes),
            (DropUnproven, Doubtful) => (Unused, RepeatDoubtful),
            (DropUnproven | RepeatDoubtful | RepeatEpisodes | SetAside, Clear) => (Unused, End),
            _ => unreachable!("{self:?} cannot show {fact:?}"),
        }
    }
}
