//! Counts in which phases of an election the faults were injected.
use serde::{Deserialize, Serialize};
use splitbrain_core::FaultKind;
use std::collections::BTreeMap;

/// State of the election at one moment. The first variant that applies is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ElectionPhase {
    /// A host has voted in the last 0.3 timeouts, and no host was elected since.
    Voting,
    /// A host was elected in the last 0.3 timeouts.
    JustElected,
    /// A host was deposed in the last 0.3 timeouts, or two hosts believe that they lead.
    SteppingDown,
    /// No host leads.
    Campaigning,
    /// The leader has renewed its lease in the last 0.03 timeouts.
    Renewing,
    /// One host leads.
    Idle,
}

impl ElectionPhase {
    /// All phases with their names, in the order of an election.
    pub const NAMED: [(ElectionPhase, &str); 6] = [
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

    /// Returns the counts of each injected kind of fault, in the order of [`ElectionPhase::NAMED`].
    pub fn rows(&self) -> impl Iterator<Item = (FaultKind, [u64; 6])> {
        self.0.iter().map(|(kind, phases)| {
            let count = |(phase, _)| phases.get(&phase).copied().unwrap_or(0);
            (*kind, ElectionPhase::NAMED.map(count))
        })
    }
}
