//! The interface of a user's checker.
use splitbrain_core::{Anomaly, Event, Guarantee, Header, Nanos, Severity, Verdict};
use std::collections::BTreeSet;

/// Checks one property of a history. The verdict is stored, reported, searched for and shrunk like the verdicts of the
/// built-in checkers.
pub trait Checker: Send + Sync {
    /// Returns the name of the checker in verdicts and reports: lowercase letters, digits and `-`.
    fn name(&self) -> &str;

    /// Returns whether the checker judges histories with this header.
    fn applies_to(&self, _header: &Header) -> bool {
        true
    }

    /// Judges the events of one run. The history of an interrupted or failed run is incomplete. If the events prove
    /// nothing, return [`Verdict::unknown`].
    fn check(&self, header: &Header, events: &[Event]) -> Verdict;
}

/// Creates a violation that the events in `evidence` prove. `guarantee` is the guarantee that is closest to the checked
/// property.
pub fn violation(guarantee: Guarantee, title: impl Into<String>, evidence: &[&Event]) -> Anomaly {
    let mut evidence = evidence.to_vec();
    evidence.sort_by_key(|event| event.index);
    evidence.dedup_by_key(|event| event.index);
    let hosts: BTreeSet<_> = evidence.iter().filter_map(|event| event.body.host()).collect();
    Anomaly {
        severity: Severity::Violation,
        guarantee,
        title: title.into(),
        explanation: Vec::new(),
        evidence: evidence.iter().map(|event| event.index).collect(),
        hosts: hosts.into_iter().collect(),
        from: evidence.first().map_or(Nanos::ZERO, |event| event.time),
        to: evidence.last().map_or(Nanos::ZERO, |event| event.time),
        overlap: None,
    }
}
