//! Counts the injected faults for each phase of an election.
use serde::{Deserialize, Serialize};
use splitbrain_core::FaultKind;
use std::collections::BTreeMap;

/// State of the election at one moment. If several variants match, the one declared first takes precedence.
///
/// An event counts as recent if its age is less than 30% of the election timeout or lease duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ElectionPhase {
    /// A host voted recently, and no host was elected after that vote.
    Voting,
    /// A host was elected recently.
    JustElected,
    /// A host stopped leading recently, or two hosts believe that they lead.
    SteppingDown,
    /// No host leads.
    Campaigning,
    /// The leader has just renewed its lease: less than 3% of the lease duration has passed.
    Renewing,
    /// One host leads.
    Idle,
}

impl ElectionPhase {
    /// All phases with their names, in the order of an election.
    pub const ALL_WITH_NAMES: [(ElectionPhase, &str); 6] = [
        (ElectionPhase::Idle, "idle"),
        (ElectionPhase::Campaigning, "campaigning"),
        (ElectionPhase::Voting, "voting"),
        (ElectionPhase::JustElected, "just elected"),
        (ElectionPhase::Renewing, "renewing"),
        (ElectionPhase::SteppingDown, "stepping down"),
    ];
}

/// Number of injected faults for each kind of fault and each election phase.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CoverageGrid(BTreeMap<FaultKind, BTreeMap<ElectionPhase, u64>>);

impl CoverageGrid {
    pub(crate) fn add(&mut self, kind: FaultKind, phase: ElectionPhase, faults: u64) {
        *self.0.entry(kind).or_default().entry(phase).or_default() += faults;
    }

    /// Adds the counts of another grid.
    pub fn merge(&mut self, other: &CoverageGrid) {
        for (kind, phases) in &other.0 {
            phases.iter().for_each(|(phase, n)| self.add(*kind, *phase, *n));
        }
    }

    /// Returns one row for each injected kind of fault. A row contains the number of faults in each election phase, in
    /// the order of [`ElectionPhase::ALL_WITH_NAMES`].
    pub fn rows(&self) -> impl Iterator<Item = (FaultKind, [u64; 6])> {
        self.0.iter().map(|(kind, phases)| {
            let count = |(phase, _)| phases.get(&phase).copied().unwrap_or(0);
            (*kind, ElectionPhase::ALL_WITH_NAMES.map(count))
        })
    }
}
