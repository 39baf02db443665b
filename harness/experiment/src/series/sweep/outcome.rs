//! Result of a sweep.
use super::scenario::{Crash, SweepRole};
use crate::error::Error;
use serde::{Deserialize, Serialize};
use splitbrain_core::point::Point;
use splitbrain_core::{Nanos, Validity};
use splitbrain_search::FindingKind;
use splitbrain_search::statistics::ReproductionRate;
use std::path::PathBuf;

/// Best result of the runs for one point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PointStatus {
    /// The sweep has ended before it tried the point.
    Untried,
    /// The harness or a host has failed.
    Failed,
    /// No process has made the call during the election.
    NotReached,
    /// A process has made the call, but its crash was not confirmed while the call was held.
    Unverified,
    /// The host has crashed while the call was held.
    Covered,
}

/// One exact point of the recorded election.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SweepPoint {
    /// Role of the host that makes the call.
    pub role: SweepRole,
    /// The call, as in a script.
    pub point: Point,
    /// Role and call in words, for example `lagging: after sync of ./wal, number 2`.
    pub description: String,
    /// Seconds from the crash of the leader to the call, in the recording.
    pub seconds: f64,
    /// Whether the point counts as covered.
    pub status: PointStatus,
    /// Number of runs for this point, without those that confirm a finding.
    pub runs: u32,
    /// Verdict of the runs that covered the point. It is unknown only if each of them had this verdict.
    pub validity: Option<Validity>,
    /// Whether a run that covered the point had the acknowledged writes that its scenario needs.
    pub had_writes: bool,
    /// Whether the hosts that remained after the crash elected a leader before the others returned, in such a run.
    pub recovered: bool,
    /// Kinds of anomaly in the runs that covered the point.
    pub anomalies: Vec<FindingKind>,
}

impl SweepPoint {
    pub(super) fn new(role: SweepRole, point: Point, time: Nanos) -> SweepPoint {
        let side = if point.after { "after" } else { "before" };
        let nth = point.nth.map_or(String::new(), |nth| format!(", number {nth}"));
        SweepPoint {
            description: format!("{}: {side} {}{nth}", role.name(), point.describe_call()),
            role,
            point,
            seconds: time.as_secs_f64(),
            status: PointStatus::Untried,
            runs: 0,
            validity: None,
            had_writes: false,
            recovered: false,
            anomalies: Vec::new(),
        }
    }

    /// Returns `true` if a run has covered the point, and its verdict is known.
    pub fn is_judged(&self) -> bool {
        self.validity.is_some_and(|validity| validity != Validity::Unknown)
    }
}

/// One kind of anomaly that a sweep found.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SweepFinding {
    /// Checker and severity.
    #[serde(flatten)]
    pub kind: FindingKind,
    /// Title of the anomaly in the stored run.
    pub title: String,
    /// Description of the point of the stored run. `None` if that run had no crash at a point.
    pub point: Option<String>,
    /// Seconds from the start of the sweep to the end of the stored run.
    pub seconds: f64,
    /// Folder of the stored run. Its `plan.toml` repeats the faults.
    pub run: Option<PathBuf>,
    /// How often that plan has shown the anomaly again. Only anomalies that count as failures are confirmed.
    pub confirmation: Option<ReproductionRate>,
}

/// Result of [`Harness::sweep`](crate::Harness::sweep). `--json` prints this struct.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SweepOutcome {
    /// Name of the runs.
    pub name: String,
    /// Name of the system.
    pub system: String,
    /// Name of the planted bug.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// Seed of all runs.
    pub seed: u64,
    /// Way in which the hosts have crashed.
    pub crash: Crash,
    /// Folder of the run that recorded the election.
    pub recording: Option<PathBuf>,
    /// Reason why the sweep has no points.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Number of points at which a crash was verified.
    pub covered: usize,
    /// All points.
    pub points: Vec<SweepPoint>,
    /// One entry for each kind of anomaly that followed from no other one.
    pub findings: Vec<SweepFinding>,
    /// Number of all runs.
    pub runs: u64,
    /// Number of runs in which the harness or a host has failed.
    pub failed_runs: u64,
    /// Error message and folder of the first failed run.
    pub first_failure: Option<(String, Option<PathBuf>)>,
    /// Duration of the sweep.
    pub seconds: f64,
    /// Whether the user has interrupted the sweep.
    pub interrupted: bool,
    /// Exit code of `splitbrain sweep`.
    #[serde(skip)]
    pub exit_code: u8,
    /// Reason why this result was not saved in the store.
    #[serde(skip)]
    pub save_error: Option<Error>,
}
