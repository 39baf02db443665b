//! What a harness reports while it works.
use crate::harness::shard::Shard;
use splitbrain_core::{Event, Nanos, Plan};
use splitbrain_report::matrix::Cell;
use splitbrain_report::scorecard::Row;
use splitbrain_search::statistics::ReproductionRate;
use splitbrain_search::{Finding, FindingKind, Search};
use std::path::Path;
use std::time::Duration;

/// One step of a run, a search or a matrix. The runs inside a search or a matrix do not report their own steps.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Progress<'a> {
    /// The hosts of a run have started.
    RunStarted {
        /// Plan of the run.
        plan: &'a Plan,
        /// Seed of the run.
        seed: u64,
        /// Folder of the run.
        dir: &'a Path,
    },
    /// A run has recorded an event.
    Event(&'a Event),
    /// A run on hosts has waited for another 10 s. This step is reported by another thread.
    #[non_exhaustive]
    Waiting {
        /// What the run waits for, for example `the first leader`.
        what: &'a str,
        /// Time since the start of this wait.
        elapsed: Duration,
    },
    /// The hosts of a run have stopped. The checkers are next.
    RunEnded,
    /// The discovery of a signal begins the step that this text describes.
    Discovering(&'a str),
    /// A search or a series of repeated runs begins.
    SearchStarted {
        /// Plan of the search, with its seed.
        plan: &'a Plan,
        /// Number of concurrent runs.
        jobs: usize,
        /// Whether more runs start if the machine has room for them.
        follows_load: bool,
        /// Number of schedules that earlier searches have saved.
        schedules: usize,
    },
    /// A search on real hosts has fixed its end.
    #[non_exhaustive]
    Timed {
        /// Time for the runs. `None` if only their number is limited.
        time: Option<Nanos>,
        /// Duration of one episode, by which the runs can exceed this time.
        episode: Nanos,
        /// Time for the shrinking afterwards.
        shrinking: Option<Nanos>,
    },
    /// A scorecard begins.
    #[non_exhaustive]
    ScorecardStarted {
        /// Number of its runs.
        runs: usize,
        /// Expected duration, without the repetitions of findings.
        time: Nanos,
        /// Whether the runs skip idle time.
        skips: bool,
    },
    /// A finding does not count yet, because its run was on an overloaded machine, or has not ended.
    #[non_exhaustive]
    Unconfirmed {
        /// Row of the run. It is empty if the run has none, or several.
        scenario: &'a str,
        /// The anomaly.
        finding: &'a Finding,
    },
    /// A run of a scenario has ended.
    #[non_exhaustive]
    ScenarioEnded {
        /// Row of the scenario so far.
        row: &'a Row,
        /// Headlines of the causes of its finding.
        causes: &'a [String],
    },
    /// A search has found a new kind of anomaly, which follows from no violation of the same run.
    Found {
        /// Number of the run, counted from 1.
        run: u64,
        /// The anomaly.
        finding: &'a Finding,
    },
    /// A variation of a search does not work, so the search varies less.
    Narrowed {
        /// What the search no longer uses, for example `the fault disk`.
        dropped: &'a str,
        /// Reason, for example `it had no effect in 3 runs`.
        why: &'a str,
    },
    /// A search has evaluated one more run.
    Searched {
        /// State of the search.
        search: &'a Search,
        /// Time since the start of the search.
        elapsed: Duration,
    },
    /// The plan that should be shrunk is executed, because it has no recorded run.
    Reproducing,
    /// The shrinking of a schedule begins.
    ShrinkStarted {
        /// Anomaly that the smaller schedule must still cause.
        kind: &'a FindingKind,
        /// Number of faults before shrinking.
        faults: usize,
    },
    /// The shrinker has tried more schedules.
    Shrinking {
        /// Number of runs so far.
        runs: usize,
        /// Maximum number of runs.
        max_runs: u32,
        /// Number of faults in the latest schedule.
        faults: usize,
    },
    /// A bisection starts more runs of a version.
    Bisecting {
        /// The version.
        version: &'a str,
        /// Number of its clean runs so far.
        runs: u32,
        /// Number of clean runs that make a version good.
        max_runs: u32,
    },
    /// A bisection has finished with a version.
    VersionTested {
        /// The version.
        version: &'a str,
        /// How often the version has shown the anomaly.
        rate: ReproductionRate,
        /// Reason why the version has no result.
        skipped: Option<&'a str>,
    },
    /// More runs of a known bug start.
    EntryRunning {
        /// Name of the entry.
        entry: &'a str,
        /// Name of the version.
        version: &'a str,
        /// How often the version has shown the problem so far.
        rate: ReproductionRate,
    },
    /// A sweep begins.
    SweepStarted {
        /// Plan of the sweep, with its seed.
        plan: &'a Plan,
        /// Maximum number of concurrent runs.
        jobs: usize,
    },
    /// A sweep records an election.
    Recording {
        /// Duration of the faults phase.
        time_limit: Nanos,
        /// Reason why the previous recording is useless.
        problem: Option<&'a str>,
    },
    /// A sweep starts more trials.
    Sweeping {
        /// Number of points that are covered.
        covered: usize,
        /// Number of all points.
        points: usize,
        /// Number of runs so far.
        runs: u64,
        /// Time since the start of the sweep.
        elapsed: Duration,
    },
    /// A sweep has stored a run with this anomaly. The text describes the point, if the run had a crash there.
    FoundAtPoint(&'a Finding, Option<&'a str>),
    /// A sweep repeats the plan that has shown this anomaly, at this point.
    ConfirmingPoint(&'a FindingKind, Option<&'a str>),
    /// An attached cluster has not recovered, and the command `restore` begins.
    #[non_exhaustive]
    Restoring {
        /// Why a run without faults has failed.
        why: &'a str,
    },
    /// A run has failed on a crowded machine. It is repeated, and fewer runs are active from now on.
    #[non_exhaustive]
    Throttled {
        /// New maximum number of concurrent runs.
        jobs: usize,
    },
    /// Runs of an earlier process still hold the lock of the matrix.
    WaitingForMatrix,
    /// The store already contains this shard, in the given folder. Its results are used.
    ShardContinued(&'a Path),
    /// The runs of a matrix begin.
    MatrixStarted {
        /// Folder of the matrix.
        dir: &'a Path,
        /// Seed from which the seeds of the runs are derived.
        seed: u64,
        /// Part of the matrix that is executed.
        shard: Option<Shard>,
        /// Number of all runs.
        runs: usize,
        /// Number of runs without a result.
        pending: usize,
    },
    /// The run of a matrix with this id has started.
    CellStarted(&'a str),
    /// The run of a matrix with this id has ended. An interrupted run has no result.
    CellEnded(&'a str, Option<&'a Cell>),
    /// The active runs of a matrix continue. This step is reported several times per second.
    CellsRunning,
    /// The last run of a matrix has ended.
    MatrixEnded,
    /// The next [`Progress::Event`] is the start of a job.
    JobStarted,
    /// The plan of the step `SearchStarted`, which follows.
    Starting(&'a Plan),
    /// Before the first run, other programs keep this number of processors busy.
    Busy(f64),
    /// The state of a scorecard. This step is reported several times per second.
    Scored {
        /// Number of rows with a result.
        done: usize,
        /// The time that the programs have seen in the runs that have ended.
        seen: Nanos,
        /// The rows whose runs are active.
        active: &'a [&'a str],
        /// Number of rows that apply.
        rows: usize,
        /// Time since the start of the scorecard.
        elapsed: Duration,
        /// Expected time until its end. `None` if it has ended.
        left: Option<Duration>,
    },
}
