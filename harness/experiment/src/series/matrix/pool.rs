//! Gives the runs of a matrix to the scheduler, and records their results.
//!
//! A run that exceeds its time limit is interrupted. An interrupted run heals its faults before it ends.
use super::plan::{MatrixPlan, PlannedCell};
use super::record::{self, FinishedRunRecords, RunProcessExit};
use crate::error::Error;
use crate::exit_code::FailOn;
use crate::harness::Harness;
use crate::harness::cancellation::Cancellation;
use crate::harness::progress::Progress;
use crate::series::executor::admission::{CpuDemand, Demand, available_cpu_count};
use crate::series::executor::child::ChildRun;
use crate::series::executor::execute_in_thread;
use crate::series::executor::scheduler::{Queue, Room, schedule};
use splitbrain_core::{Nanos, Plan};
use splitbrain_report::matrix::Cell;
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

/// Minimum time between two measurements of the load.
const LOAD_SAMPLE_INTERVAL: Duration = Duration::from_millis(400);

/// Executes the runs of a matrix.
pub struct Cells<'a> {
    /// Folder of the matrix.
    pub dir: &'a Path,
    pub plan: &'a MatrixPlan,
    /// Maximum number of runs that execute at the same time. If the value is `None`, the load of the machine
    /// determines the maximum.
    pub jobs: Option<u32>,
    /// Lock file of the matrix. Each run also holds the lock, so the matrix stays locked until all runs have exited.
    pub lock_file: &'a File,
    pub harness: &'a Harness,
}

impl<'a> Cells<'a> {
    /// Executes the runs in `pending`, and adds their results to `records`. After an interrupt or a failed write, no
    /// further runs are started.
    pub fn run(&'a self, pending: Vec<&'a PlannedCell>, records: &'a FinishedRunRecords) -> Result<(), Error> {
        let interrupt = &self.harness.cancellation;
        let mut queue = Pending {
            cells: self,
            waiting: pending.into(),
            records,
        };
        let result = schedule(&mut queue, interrupt, |cell, stop| {
            let began = Instant::now();
            let exit = self
                .run_cell(cell, stop)
                .unwrap_or_else(|e| RunProcessExit::NotStarted(format!("{e:#}")));
            let is_interrupted = stop.was_interrupted() || interrupt.was_interrupted();
            record::finished_run_record(self.dir, cell, &exit, began.elapsed(), is_interrupted)
        });
        self.harness.report(Progress::MatrixEnded);
        result.map(drop)
    }

    fn run_cell(&self, cell: &PlannedCell, stop: &Cancellation) -> anyhow::Result<RunProcessExit> {
        let store = &self.dir.join("cells").join(&cell.id);
        let limit = Duration::from_secs(cell.time_limit_secs);
        std::fs::create_dir_all(store)?;
        std::fs::create_dir_all(self.dir.join("logs"))?;
        let [stdout, stderr] = &[record::stdout_path, record::stderr_path].map(|path| path(self.dir, cell));
        // A merged matrix can have a hard link to the output of an earlier attempt.
        let _ = [stdout, stderr].map(std::fs::remove_file);
        let status = match &cell.plan {
            Some(plan) => {
                let plan = Plan {
                    seed: Some(cell.seed),
                    ..cell.secrets.unmask_all(Plan::clone(plan))
                };
                self.run_in_thread(&plan, store, stdout, limit)?
            }
            None => {
                // If the project was moved, its relative paths start at the current folder.
                let working_dir = Some(self.plan.working_dir.as_path()).filter(|folder| folder.is_dir());
                let child = ChildRun {
                    arguments: cell.args.clone(),
                    variables: cell.secrets.variables().into_iter().collect(),
                    working_dir: working_dir.unwrap_or(Path::new(".")),
                    store,
                    stdout,
                    stderr,
                    lock: self.lock_file,
                    limit,
                };
                child.execute(&self.harness.binary()?, stop)?
            }
        };
        Ok(status.map_or(RunProcessExit::Hung(limit), RunProcessExit::Ended))
    }

    /// Gives the same output and the same status as [`ChildRun::execute`].
    fn run_in_thread(
        &self,
        plan: &Plan,
        store: &Path,
        stdout: &Path,
        limit: Duration,
    ) -> std::io::Result<Option<ExitStatus>> {
        let began = Instant::now();
        let is_late = || began.elapsed() > limit;
        let (output, code) =
            match execute_in_thread(self.harness, plan, store, Cancellation::was_interrupted, &|_| is_late()) {
                Ok(run) => (run.outcome().to_json(), run.exit_code(&FailOn::default())),
                Err(error) => (
                    serde_json::json!({"error": error.message()}).to_string(),
                    error.exit_code(),
                ),
            };
        std::fs::write(stdout, output)?;
        Ok((!is_late()).then(|| ExitStatus::from_raw(i32::from(code) << 8)))
    }
}

struct Pending<'a> {
    cells: &'a Cells<'a>,
    waiting: VecDeque<&'a PlannedCell>,
    records: &'a FinishedRunRecords,
}

impl<'a> Queue for Pending<'a> {
    type Job = &'a PlannedCell;
    type Output = Option<Cell>;

    fn peek(&mut self) -> Option<Room> {
        let next = self.waiting.front()?;
        Some(match (self.cells.jobs, next.cpu_demand) {
            (_, CpuDemand::AllProcessors) => Room::Alone,
            (Some(jobs), _) => Room::Among(jobs as usize),
            (None, CpuDemand::Simulated) => Room::Among(available_cpu_count() as usize),
            (None, _) => Room::ByLoad(Demand {
                usual: 0,
                is_skipping: false,
                other_load: 0.0,
                max_delay: Nanos::millis(next.max_delay_ms),
                interval: LOAD_SAMPLE_INTERVAL,
            }),
        })
    }

    fn take(&mut self) -> Result<&'a PlannedCell, Error> {
        let next = self.waiting.pop_front().expect("a cell was announced");
        self.cells.harness.report(Progress::CellStarted(&next.id));
        Ok(next)
    }

    fn receive(&mut self, planned: &'a PlannedCell, cell: Option<Cell>) -> Result<bool, Error> {
        // The result of a run is stored on disk before it is printed.
        let saved = cell.iter().try_for_each(|cell| self.records.add(&[cell]));
        self.cells
            .harness
            .report(Progress::CellEnded(&planned.id, cell.as_ref()));
        saved.map(|()| false)
    }

    fn idle(&mut self) -> bool {
        self.cells.harness.report(Progress::CellsRunning);
        false
    }
}
