//! Knows for which runs a proof at real speed counts.
//!
//! Slowness can cause the same kind of anomaly as a fault does. A proof in one row of a scorecard therefore fails
//! another row only if both have a cause in common, or if it has needed no fault. A search reports kinds of anomaly,
//! and not rows, so each proof counts for its other runs.
use crate::series::executor::FinishedRun;
use splitbrain_core::Severity;
use splitbrain_search::FindingKind;
use std::collections::BTreeSet;

/// What is known about why a run has its findings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason {
    /// Empty unless the run is one row.
    scenario: String,
    is_fault_free: bool,
    pub causes: Vec<String>,
}

impl Reason {
    pub fn of(run: &FinishedRun) -> Reason {
        Reason {
            scenario: run.scenario.clone(),
            is_fault_free: run.is_fault_free,
            causes: run.causes(),
        }
    }
}

/// A kind of finding, and the reason for which a run has it.
pub type Claim = (FindingKind, Reason);

/// The findings that runs have shown at real speed.
#[derive(Clone)]
pub struct Proven {
    claims: BTreeSet<Claim>,
    /// A milder finding fails no row, so each proof of its kind counts.
    fails_from: Severity,
}

impl Proven {
    pub fn new(fails_from: Severity) -> Proven {
        let claims = BTreeSet::new();
        Proven { claims, fails_from }
    }

    pub fn add(&mut self, kinds: impl IntoIterator<Item = FindingKind>, reason: &Reason) {
        self.claims.extend(kinds.into_iter().map(|kind| (kind, reason.clone())));
    }

    /// Returns `true` if a proof of `claim` would count for a run that has `kind` for `reason`.
    pub fn serves(&self, (shown, why): &Claim, kind: &FindingKind, reason: &Reason) -> bool {
        let is_related = || {
            why.is_fault_free
                || why.scenario == reason.scenario
                || why.causes.iter().any(|cause| reason.causes.contains(cause))
        };
        shown == kind && (kind.severity < self.fails_from || reason.scenario.is_empty() || is_related())
    }

    pub fn includes(&self, kind: &FindingKind, reason: &Reason) -> bool {
        self.claims.iter().any(|claim| self.serves(claim, kind, reason))
    }

    pub fn has_violation(&self) -> bool {
        self.claims.iter().any(|(kind, _)| kind.severity == Severity::Violation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_counts_for_another_row_only_with_a_common_cause_or_without_a_fault() {
        let reason = |scenario: &str, causes: &[&str]| Reason {
            scenario: scenario.into(),
            is_fault_free: scenario == "no-fault",
            causes: causes.iter().map(|cause| cause.to_string()).collect(),
        };
        let counts = |severity, fails_from, shown: Reason, other: Reason| {
            let kind = FindingKind {
                severity,
                checker: "exclusion".into(),
                brief: false,
            };
            let mut proven = Proven::new(fails_from);
            proven.add([kind.clone()], &shown);
            proven.includes(&kind, &other)
        };
        let violation = |shown, other| counts(Severity::Violation, Severity::Violation, shown, other);
        assert!(violation(reason("crash", &[]), reason("crash", &[])));
        assert!(!violation(reason("crash", &[]), reason("dns", &[])));
        assert!(!violation(reason("crash", &["a"]), reason("dns", &["b"])));
        assert!(violation(reason("crash", &["a"]), reason("dns", &["b", "a"])));
        assert!(violation(reason("no-fault", &[]), reason("dns", &[])));
        assert!(!violation(reason("crash", &[]), reason("no-fault", &[])));
        assert!(!violation(reason("", &[]), reason("dns", &[])));
        assert!(violation(reason("crash", &[]), reason("", &[])));
        let hazard = |fails_from| counts(Severity::Hazard, fails_from, reason("crash", &[]), reason("dns", &[]));
        assert_eq!([Severity::Violation, Severity::Hazard].map(hazard), [true, false]);
    }
}
