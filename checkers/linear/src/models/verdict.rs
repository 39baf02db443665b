//! Results of a linearizability check: for one object (for example one register), and for a whole history.
use crate::formats::Value;

/// Result of a check. The variants are ordered from best to worst. The result of a history is the worst result of its
/// objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Validity {
    /// The history is linearizable.
    Valid,
    /// The check reached a resource limit before it could decide, or the history has no completed operation.
    Unknown,
    /// The history is not linearizable.
    Invalid,
}

/// Result of the linearizability check for one partition: the operations on one object, for example one register.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PartitionVerdict {
    /// Key of the object. `None` if the object has no key.
    pub key: Option<Value>,
    /// Result of the check.
    pub validity: Validity,
    /// Name of the algorithm that found the result, for example `zones` or `depth-first`.
    pub algorithm: &'static str,
    /// Reason why the check could not decide. Empty if `validity` is `Valid` or `Invalid`.
    pub reason: String,
    /// Indices of the calls that prove the violation. Empty unless a linear-time algorithm found the violation.
    pub conflicting_calls: Vec<u32>,
    /// Number of completed operations.
    pub completed_call_count: u64,
    /// Number of operations with an unknown outcome.
    pub pending_call_count: u64,
}

/// Result of the linearizability check for a whole history.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Verdict {
    /// Result of the check.
    pub validity: Validity,
    /// Name of the algorithm that found the result, for example `zones` or `depth-first`.
    pub algorithm: &'static str,
    /// Description, such as `not linearizable: 5 completed and 1 pending operation`.
    pub summary: String,
    /// Number of completed operations.
    pub completed_call_count: u64,
    /// Number of operations with an unknown outcome.
    pub pending_call_count: u64,
}

impl Verdict {
    /// Combines the results of all partitions, each of which covers one object. The worst result decides the verdict.
    /// If several partitions are equally bad, `algorithm` and `summary` describe the first of them.
    pub fn combine(partitions: &[PartitionVerdict]) -> Verdict {
        let completed: u64 = partitions.iter().map(|p| p.completed_call_count).sum();
        let pending: u64 = partitions.iter().map(|p| p.pending_call_count).sum();
        let plural = if pending == 1 { "" } else { "s" };
        let operations = format!("{completed} completed and {pending} pending operation{plural}");
        let worst = partitions.iter().rev().max_by_key(|p| p.validity);
        let (validity, algorithm, summary) = match worst {
            Some(worst) if completed > 0 => {
                let key = worst.key.as_ref().map_or(String::new(), |key| format!(" (key {key})"));
                let summary = match worst.validity {
                    Validity::Valid => format!("linearizable: {operations}"),
                    Validity::Invalid => format!("not linearizable: {operations}{key}"),
                    Validity::Unknown => format!("{operations}{key}: {}", worst.reason),
                };
                (worst.validity, worst.algorithm, summary)
            }
            _ => (Validity::Unknown, "none", "no operation completed".to_string()),
        };
        Verdict {
            validity,
            algorithm,
            summary,
            completed_call_count: completed,
            pending_call_count: pending,
        }
    }
}
