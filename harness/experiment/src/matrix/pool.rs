//! Executes the runs of a matrix.
//!
//! For each run, a separate thread starts the process and waits for its exit. If the thread ends before the process,
//! the kernel sends SIGTERM to the process (see [`splitbrain_host::subprocess`]). A run that exceeds its time limit is
//! interrupted. An interrupted run heals its faults before it exits.
use super::plan::{MatrixPlan, PlannedCell};
use super::record::{self, RunProcessExit};
use crate::admission::{CpuDemand, LoadLimiter};
use crate::harness::Harness;
use crate::progress::Progress;
use splitbrain_core::Nanos;
use splitbrain_host::subprocess::{StdioFiles, Subprocess};
use splitbrain_report::matrix::Cell;
use std::fs::File;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::{Scope, scope};
use std::time::{Duration, Instant};

/// Minimum time between two measurements of the load.
const LOAD_SAMPLE_INTERVAL: Duration = Duration::from_millis(400);

/// Executes the runs of a matrix concurrently.
pub struct ParallelRunExecutor<'a> {
    /// Folder of the matrix.
    pub dir: &'a Path,
    /// Plan of the matrix.
    pub plan: &'a MatrixPlan,
    /// Maximum number of runs that execute at the same time. If the value is `None`, the load of the machine
    /// determines the maximum.
    pub jobs: Option<u32>,
    /// Lock file of the matrix. Each run also holds the lock, so the matrix stays locked until all runs have exited.
    pub lock_file: &'a File,
    /// Receives the progress, and ends the active runs early.
    pub harness: &'a Harness,
    /// Path of the `splitbrain` binary.
    pub binary: &'a Path,
}

impl ParallelRunExecutor<'_> {
    /// Executes the runs in `pending`, and passes each result to `save`. After an interrupt or an error of `save`, no
    /// further runs are started.
    pub fn run(&self, pending: &[&PlannedCell], save: impl Fn(&Cell) -> Result<(), String>) -> Result<(), String> {
        let mut admission =
            LoadLimiter::start(LOAD_SAMPLE_INTERVAL).map_err(|e| format!("failed to start a thread: {e}"))?;
        let (mut waiting, mut active) = (pending.iter().peekable(), Vec::new());
        let (send, ended) = channel();
        let mut failed = None;
        scope(|scope| {
            loop {
                while let Some(cell) = waiting.peek()
                    && self.may_start(cell, &active, &mut admission)
                    && !self.harness.cancellation.was_interrupted()
                {
                    active.push(**cell);
                    self.harness.report(Progress::CellStarted(&cell.id));
                    self.start(scope, cell, &send);
                    waiting.next();
                }
                if active.is_empty() {
                    break;
                }
                match ended.recv_timeout(LOAD_SAMPLE_INTERVAL) {
                    Err(RecvTimeoutError::Timeout) => self.harness.report(Progress::CellsRunning),
                    Err(RecvTimeoutError::Disconnected) => unreachable!("this function holds one of the senders"),
                    Ok((planned, cell)) => {
                        active.retain(|cell| cell.id != planned.id);
                        // The result of a run is stored on disk before it is printed.
                        if let Some(Err(why)) = cell.as_ref().map(&save) {
                            failed = Some(why);
                            self.harness.cancellation.stop_runs_gracefully();
                        }
                        self.harness.report(Progress::CellEnded(&planned.id, cell.as_ref()));
                    }
                }
            }
        });
        self.harness.report(Progress::MatrixEnded);
        failed.map_or(Ok(()), Err)
    }

    /// Returns whether `next` may start while the runs in `active` execute.
    fn may_start(&self, next: &PlannedCell, active: &[&PlannedCell], admission: &mut LoadLimiter) -> bool {
        let needs_all = |cell: &&PlannedCell| cell.cpu_demand == CpuDemand::AllProcessors;
        match (self.jobs, next.cpu_demand) {
            _ if needs_all(&next) || active.iter().any(needs_all) => active.is_empty(),
            (Some(jobs), _) => active.len() < jobs.max(1) as usize,
            (None, CpuDemand::Simulated) => active.len() < available_cpu_count() as usize,
            (None, demand) => {
                let limit = (active.iter()).fold(next.max_delay_ms, |limit, cell| limit.min(cell.max_delay_ms));
                admission.admit(demand, Nanos::millis(limit), active.len())
            }
        }
    }

    fn start<'scope, 'env>(
        &'env self,
        scope: &'scope Scope<'scope, 'env>,
        cell: &'env PlannedCell,
        send: &std::sync::mpsc::Sender<(&'env PlannedCell, Option<Cell>)>,
    ) {
        let send = send.clone();
        let work = move || {
            let began = Instant::now();
            let exit = self
                .run_cell(cell)
                .unwrap_or_else(|e| RunProcessExit::NotStarted(format!("{e:#}")));
            let cell_ended = record::finished_run_record(
                self.dir,
                cell,
                &exit,
                began.elapsed(),
                self.harness.cancellation.was_interrupted(),
            );
            let _ = send.send((cell, cell_ended));
        };
        if std::thread::Builder::new().spawn_scoped(scope, work.clone()).is_err() {
            work();
        }
    }

    fn run_cell(&self, cell: &PlannedCell) -> anyhow::Result<RunProcessExit> {
        let folder = self.dir.join("cells").join(&cell.id);
        std::fs::create_dir_all(&folder)?;
        std::fs::create_dir_all(self.dir.join("logs"))?;
        let mut args = cell.args.clone();
        args.extend(["--json", "--store"].map(str::to_string));
        args.push(folder.display().to_string());
        // A merged matrix can have a hard link to the output of an earlier attempt.
        let create = |path| {
            let _ = std::fs::remove_file(&path);
            File::create(path)
        };
        let streams = StdioFiles {
            lock_file: self.lock_file.try_clone()?,
            out: create(record::stdout_path(self.dir, cell))?,
            err: create(record::stderr_path(self.dir, cell))?,
        };
        // If the project was moved, its relative paths start at the current folder.
        let folder = Some(self.plan.working_dir.as_path()).filter(|folder| folder.is_dir());
        let run = Subprocess::start_program(self.binary, &args, &[], folder.unwrap_or(Path::new(".")), streams)?;
        let limit = Duration::from_secs(cell.time_limit_secs);
        Ok(self
            .harness
            .cancellation
            .wait_for_run_exit(run, limit)?
            .map_or(RunProcessExit::Hung(limit), RunProcessExit::Ended))
    }
}

/// Returns the number of processors that this process may use.
pub fn available_cpu_count() -> u32 {
    std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX))
}
