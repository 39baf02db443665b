//! The exit codes of the `splitbrain` binary, and the results that count as failures.
use serde::{Deserialize, Serialize};
use splitbrain_core::{Severity, Validity};

/// Exit code if the system under test violated one of its guarantees.
pub const PROMISE_VIOLATED: u8 = 1;
/// Exit code for invalid arguments or an invalid plan. No run was started.
pub const USAGE_ERROR: u8 = 2;
/// Exit code if the verdict is unknown.
pub const UNKNOWN_VERDICT: u8 = 3;
/// Exit code if the harness or a host failed.
pub const HARNESS_ERROR: u8 = 4;
/// Exit code if the run was interrupted and all faults were healed.
pub const INTERRUPTED: u8 = 130;

/// Converts the verdict of a run to an exit code.
pub fn exit_code_for_validity(validity: Validity) -> u8 {
    match validity {
        Validity::Valid | Validity::ValidWithHazards => 0,
        Validity::Invalid => PROMISE_VIOLATED,
        Validity::Unknown => UNKNOWN_VERDICT,
    }
}

/// Returns the results of a series with findings of these severities.
pub(crate) fn results_of_series(findings: impl Iterator<Item = Severity>, is_unknown: bool) -> Vec<Validity> {
    let results = findings.map(|severity| match severity {
        Severity::Violation => Validity::Invalid,
        Severity::Hazard => Validity::ValidWithHazards,
    });
    results
        .chain([if is_unknown { Validity::Unknown } else { Validity::Valid }])
        .collect()
}

/// A result that can count as a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FailingResult {
    /// A promise was broken.
    Violation,
    /// The history contains harm that the system does not promise to prevent.
    Hazard,
    /// A checker saw too little.
    Unknown,
}

/// Results that cause exit code 1, and that are failures in JUnit files. A violation always counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FailOn(pub Vec<FailingResult>);

impl FailOn {
    /// Returns the exit code for the results of several checkers or runs. An empty list of results counts as unknown.
    pub fn exit_code(&self, results: &[Validity]) -> u8 {
        let worst = results.iter().copied().max().unwrap_or(Validity::Unknown);
        let hazard = results.contains(&Validity::ValidWithHazards) && self.0.contains(&FailingResult::Hazard);
        let unknown = worst == Validity::Unknown && self.0.contains(&FailingResult::Unknown);
        if hazard || unknown {
            PROMISE_VIOLATED
        } else {
            exit_code_for_validity(worst)
        }
    }

    /// Returns the exit code of a run or a series. A result that counts as a failure comes first, then an interrupt,
    /// then a failure of the harness, and then an unknown verdict.
    pub(crate) fn exit_code_of_work(&self, results: &[Validity], is_interrupted: bool, has_failed: bool) -> u8 {
        match self.exit_code(results) {
            PROMISE_VIOLATED => PROMISE_VIOLATED,
            _ if is_interrupted => INTERRUPTED,
            _ if has_failed => HARNESS_ERROR,
            code => code,
        }
    }

    /// Returns whether a series that expects single attempts without a verdict is unknown as a whole.
    pub(crate) fn lacks_verdicts(&self, judged: u64, all: u64) -> bool {
        judged == 0 || (judged < all && self.0.contains(&FailingResult::Unknown))
    }

    /// Returns how severe an anomaly must be to cause exit code 1.
    pub fn min_severity(&self) -> Severity {
        match self.0.contains(&FailingResult::Hazard) {
            true => Severity::Hazard,
            false => Severity::Violation,
        }
    }
}
