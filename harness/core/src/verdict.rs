//! Verdicts of checkers, with their evidence.
use crate::name::Name;
use crate::promise::{Guarantee, Severity};
use crate::time::Nanos;
use serde::{Deserialize, Serialize};

/// Result of a checker, ordered from best to worst. The result of a run is the worst result of all checkers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Validity {
    /// The history contains enough evidence, and no anomaly.
    #[default]
    Valid,
    /// No promise was broken, but the history contains a hazard: an anomaly that the system does not promise to
    /// prevent.
    #[serde(rename = "valid with hazards")]
    ValidWithHazards,
    /// The history contains too little evidence, or the checker reached its time or memory limit.
    Unknown,
    /// The system violated a guarantee that it claims to provide.
    Invalid,
}

/// A violation or hazard that a checker found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anomaly {
    /// Severity of the anomaly. An anomaly is a *violation* if the system promises to prevent it, and a *hazard*
    /// otherwise.
    pub severity: Severity,
    /// Guarantee that did not hold.
    pub guarantee: Guarantee,
    /// Title of the anomaly in one line, for example `n1 and n3 both led in epoch 7`.
    pub title: String,
    /// Description of the anomaly, with one sentence for each event. The sentences refer to events by their index, for
    /// example `#123`.
    #[serde(rename = "story")]
    pub explanation: Vec<String>,
    /// Indices of the events that prove the anomaly, in ascending order.
    pub evidence: Vec<u64>,
    /// Hosts that are involved in the anomaly.
    pub hosts: Vec<Name>,
    /// Start of the time range in which the anomaly occurred.
    pub from: Nanos,
    /// End of the time range in which the anomaly occurred.
    pub to: Nanos,
    /// What the leaders did during an overlap of reigns. `None` for all other anomalies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlap: Option<OverlapActivity>,
}

impl Anomaly {
    /// Returns `true` if the anomaly is an overlap of reigns that was brief and did no harm.
    pub fn is_brief_overlap(&self) -> bool {
        self.overlap.is_some_and(|overlap| overlap.is_brief())
    }

    /// Returns a key that sorts the most important anomaly first. Violations precede hazards. For equal severity,
    /// overlaps of reigns come first, or last if they were brief. Overlaps with an accepted write precede the others,
    /// and then the time for which two leaders ran decides. All other anomalies are ordered by time.
    pub fn rank(&self) -> impl Ord + use<> {
        let is_at_work = self.overlap.is_some_and(|overlap| !overlap.is_brief());
        let harm = self.overlap.map(|overlap| (overlap.accepted > 0, overlap.running));
        let importance = (self.severity, !self.is_brief_overlap(), is_at_work, harm);
        (std::cmp::Reverse(importance), self.from)
    }
}

/// What the leaders did while their reigns overlapped. A paused leader believes that it leads, but does not work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverlapActivity {
    /// Time for which at least two of the leaders were not paused.
    pub running: Nanos,
    /// Number of writes of an old leader that took effect while its successor led.
    pub accepted: u64,
    /// Number of writes of an old leader that the storage rejected while its successor led.
    pub rejected: u64,
}

impl OverlapActivity {
    /// Time that a correct leader may need to notice its successor after a pause.
    pub const BRIEF: Nanos = Nanos::millis(500);

    /// Returns `true` if two leaders ran for less than [`Self::BRIEF`], and no write of an old leader took effect.
    pub fn is_brief(&self) -> bool {
        self.accepted == 0 && self.running < Self::BRIEF
    }
}

/// A value that a checker has measured, for example the median duration of a failover.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measurement {
    /// Name of the measurement, such as `failover p50`.
    pub name: String,
    /// Measured value, in the unit that the field `unit` specifies.
    pub value: f64,
    /// Unit of the value: `s`, `1/s` or `%`. The field is empty for a count.
    pub unit: String,
}

/// Name of the measurement of the longest scheduling delay, in seconds.
pub const SCHEDULING_DELAY: &str = "scheduling delay max";

/// Verdict of one checker on one history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// Name of the checker, such as `leader-per-epoch`.
    pub checker: String,
    /// Result of the checker.
    pub validity: Validity,
    /// Summary of the verdict in one sentence. If the verdict is unknown, the summary states the reason.
    pub summary: String,
    /// The most important anomalies, at most [`Verdict::MAX_ANOMALIES`], in the order of [`Anomaly::rank`].
    pub anomalies: Vec<Anomaly>,
    /// Number of all anomalies that the checker found. The list `anomalies` contains at most [`Verdict::MAX_ANOMALIES`]
    /// of them.
    #[serde(rename = "total")]
    pub total_anomalies: u64,
    /// Measurements of the checker.
    #[serde(rename = "figures")]
    pub measurements: Vec<Measurement>,
    /// Whether the run lacks what the checker judges, for example epochs or a restart. Such a verdict is valid, and
    /// proves nothing.
    #[serde(default, skip_serializing_if = "crate::is_default", rename = "does-not-apply")]
    pub does_not_apply: bool,
}

impl Verdict {
    /// Maximum number of anomalies in a verdict.
    pub const MAX_ANOMALIES: usize = 20;

    /// Creates a verdict. The most severe anomaly determines the result.
    pub fn new(checker: &str, summary: String, mut anomalies: Vec<Anomaly>) -> Verdict {
        anomalies.sort_by_key(Anomaly::rank);
        let total = anomalies.len() as u64;
        anomalies.truncate(Verdict::MAX_ANOMALIES);
        let validity = match anomalies.first().map(|anomaly| anomaly.severity) {
            Some(Severity::Violation) => Validity::Invalid,
            Some(Severity::Hazard) => Validity::ValidWithHazards,
            None => Validity::Valid,
        };
        Verdict {
            checker: checker.to_string(),
            validity,
            summary,
            anomalies,
            total_anomalies: total,
            measurements: Vec::new(),
            does_not_apply: false,
        }
    }

    /// Creates the verdict of a checker that does not apply to the run. `why` is the reason.
    pub fn not_applicable(checker: &str, why: &str) -> Verdict {
        Verdict {
            does_not_apply: true,
            ..Verdict::new(checker, format!("does not apply: {why}"), Vec::new())
        }
    }

    /// Creates an unknown verdict. `why` is the reason.
    pub fn unknown(checker: &str, why: String) -> Verdict {
        Verdict {
            validity: Validity::Unknown,
            ..Verdict::new(checker, why, Vec::new())
        }
    }
}

/// Returns the worst result of all checkers, or unknown if there are no verdicts.
pub fn worst_validity(verdicts: &[Verdict]) -> Validity {
    verdicts.iter().map(|v| v.validity).max().unwrap_or(Validity::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_verdict_wins_and_no_verdict_is_unknown() {
        let v = |validity| Verdict {
            validity,
            ..Verdict::new("x", String::new(), vec![])
        };
        assert_eq!(worst_validity(&[]), Validity::Unknown);
        assert_eq!(worst_validity(&[v(Validity::Valid)]), Validity::Valid);
        assert_eq!(
            worst_validity(&[v(Validity::Valid), v(Validity::Unknown)]),
            Validity::Unknown
        );
        assert_eq!(
            worst_validity(&[v(Validity::Unknown), v(Validity::Invalid)]),
            Validity::Invalid
        );
    }
}
