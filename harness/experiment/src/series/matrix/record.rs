//! Results of the runs of a matrix. The file `cells.jsonl` contains one line for each finished run.
//!
//! If the exit code of a run does not match the verdict in its output, the run is recorded as failed. If the last line
//! of `cells.jsonl` is incomplete, `--continue` deletes the line and repeats its run.
use super::plan::{MatrixPlan, PlannedCell, open_regular_file};
use crate::error::Error;
use crate::exit_code;
use crate::series::executor::child::{read_error, read_result, read_text};
use splitbrain_core::{Severity, Verdict};
use splitbrain_report::anomaly_count;
use splitbrain_report::matrix::{Cell, MatrixRunResult};
use splitbrain_search::CoverageGrid;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Component, Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

const FILE: &str = "cells.jsonl";

/// Describes how the process of a run ended.
pub enum RunProcessExit {
    /// The process exited.
    Ended(ExitStatus),
    /// The process exceeded this time limit and was stopped.
    Hung(Duration),
    /// The process could not be started.
    NotStarted(String),
}

/// Returns the path of the file that contains the standard output of a run.
pub fn stdout_path(dir: &Path, cell: &PlannedCell) -> PathBuf {
    dir.join("logs").join(format!("{}.out", cell.id))
}

/// Returns the path of the file that contains the standard error output of a run.
pub fn stderr_path(dir: &Path, cell: &PlannedCell) -> PathBuf {
    dir.join("logs").join(format!("{}.err", cell.id))
}

/// Returns `true` if the output of a run reports a failure besides its verdict.
pub fn has_failed(dir: &Path, cell: &PlannedCell) -> bool {
    read_result(&stdout_path(dir, cell)).is_some_and(|result| result.failed.is_some() || !result.errors.is_empty())
}

/// Counts the faults of each kind in each election phase, summed over all runs that have printed a result.
pub fn total_coverage(dir: &Path, plan: &MatrixPlan) -> CoverageGrid {
    let mut total = CoverageGrid::default();
    for cell in plan.cells_of_shard() {
        if let Some(result) = read_result(&stdout_path(dir, cell)) {
            total.merge(&result.coverage);
        }
    }
    total
}

/// Creates the record of a run whose process has ended. Returns `None` if the run was interrupted and must be
/// repeated.
pub fn finished_run_record(
    dir: &Path,
    planned: &PlannedCell,
    exit: &RunProcessExit,
    took: Duration,
    interrupted: bool,
) -> Option<Cell> {
    let result = read_result(&stdout_path(dir, planned));
    let error = || error_line(dir, planned);
    let (ending, sentence) = match exit {
        RunProcessExit::NotStarted(why) => (MatrixRunResult::Failed, why.clone()),
        RunProcessExit::Hung(limit) => {
            let why = format!(
                "the run did not finish within {timeout} s and was stopped",
                timeout = limit.as_secs()
            );
            (MatrixRunResult::Failed, why)
        }
        RunProcessExit::Ended(status) => match (verdict_code(*status), &result) {
            (Some(code), Some(result)) if exit_code::exit_code_for_validity(result.validity) == code => {
                (MatrixRunResult::Judged(result.validity), result.sentence.clone())
            }
            // An interrupted run is repeated later, so its error is ignored.
            _ if interrupted => return None,
            (Some(_), _) => (
                MatrixRunResult::Failed,
                format!(
                    "the verdict in the output of the run does not match its {status}",
                    status = describe(*status)
                ),
            ),
            (None, result) => {
                let why = result.as_ref().and_then(|result| result.failed.clone()).or_else(error);
                let how = describe(*status);
                (
                    MatrixRunResult::Failed,
                    why.map_or(how.clone(), |why| format!("{how}: {why}")),
                )
            }
        },
    };
    let result = result.as_ref();
    let verdicts = result.map_or(&[][..], |result| &result.verdicts);
    let sum = |severity| verdicts.iter().map(|v| anomaly_count(v, severity)).sum();
    Some(Cell {
        result: ending,
        summary: sentence,
        exit: match exit {
            RunProcessExit::Ended(status) => status.code(),
            _ => None,
        },
        seconds: (took.as_secs_f64() * 1000.0).round() / 1000.0,
        elections: figures(verdicts, |name| name == "elections"),
        injected_faults: figures(verdicts, |name| name.ends_with(" faults")),
        hazards: sum(Severity::Hazard),
        violations: sum(Severity::Violation),
        replay_command: result.map_or_else(|| planned.replay_command(), |result| result.replay.clone()),
        run_dir: result.and_then(|result| relative_run(dir, result.run.as_deref()?)),
        ..unstarted_run_record(planned)
    })
}

/// Creates the record of a run that was skipped or not started.
pub fn unstarted_run_record(planned: &PlannedCell) -> Cell {
    Cell {
        id: planned.id.clone(),
        system: planned.system.clone(),
        faults: planned.faults.clone(),
        workload: planned.workload.clone(),
        seed: planned.seed,
        result: MatrixRunResult::NotRun,
        summary: "the run has no result".to_string(),
        exit: None,
        seconds: 0.0,
        elections: 0,
        injected_faults: 0,
        hazards: 0,
        violations: 0,
        replay_command: planned.replay_command(),
        run_dir: None,
    }
}

/// Returns the exit code of a run, or `None` if the run ended without a verdict.
fn verdict_code(status: ExitStatus) -> Option<u8> {
    [0, exit_code::PROMISE_VIOLATED, exit_code::UNKNOWN_VERDICT]
        .into_iter()
        .find(|code| status.code() == Some(i32::from(*code)))
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("ended by signal {signal}"),
        (None, None) => status.to_string(),
    }
}

/// Sums the measurements of the `coverage` checker. The predicate `wanted` selects the measurements by name.
fn figures(verdicts: &[Verdict], wanted: impl Fn(&str) -> bool) -> u64 {
    let coverage = verdicts.iter().filter(|v| v.checker == "coverage");
    let figures = coverage.flat_map(|v| &v.measurements).filter(|f| wanted(&f.name));
    figures.map(|f| f.value as u64).sum()
}

/// Returns the error that a run has reported, as one line. If the run has crashed, returns the last line of its
/// standard error output.
fn error_line(dir: &Path, cell: &PlannedCell) -> Option<String> {
    let last_line = || Some(read_text(&stderr_path(dir, cell))?.lines().last()?.to_string());
    let text = read_error(&stdout_path(dir, cell)).or_else(last_line)?;
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    Some(lines.join(" ").chars().take(600).collect()).filter(|text: &String| !text.is_empty())
}

/// Returns the path of a run's folder, relative to the folder of the matrix. Returns `None` if the run has no report,
/// or if its folder is outside of the matrix folder.
fn relative_run(dir: &Path, run: &Path) -> Option<String> {
    let inside = run.strip_prefix(dir).ok()?;
    let mut parts = Vec::new();
    for part in inside.components() {
        match part {
            Component::Normal(name) => parts.push(name.to_str()?),
            _ => return None,
        }
    }
    run.join("report.html").is_file().then(|| parts.join("/"))
}

/// Reads `cells.jsonl` in `dir`, and returns the last record for each finished run in `plan`. An incomplete line is
/// ignored.
pub fn read_finished_runs(dir: &Path, plan: &MatrixPlan) -> Result<BTreeMap<String, Cell>, Error> {
    let path = dir.join(FILE);
    let mut text = Vec::new();
    match open_regular_file(&path).and_then(|mut file| file.read_to_end(&mut text)) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            return Err(Error::usage_error(format!("failed to read {}: {e}", path.display())));
        }
        _ => {}
    }
    let ids: BTreeSet<_> = plan.cells_of_shard().map(|cell| &cell.id).collect();
    let mut finished = BTreeMap::new();
    let lines = text.split_inclusive(|b| *b == b'\n').zip(1..);
    for (line, number) in lines.filter(|(line, _)| line.len() > 1 && line.ends_with(b"\n")) {
        let invalid = |e| Error::usage_error(format!("{}, line {number}: {e}", path.display()));
        let cell: Cell = serde_json::from_slice(line).map_err(invalid)?;
        if ids.contains(&cell.id) {
            finished.insert(cell.id.clone(), cell);
        }
    }
    Ok(finished)
}

/// Records of finished runs, in memory and on disk.
pub struct FinishedRunRecords {
    path: PathBuf,
    file: RefCell<File>,
    finished: RefCell<BTreeMap<String, Cell>>,
}

impl FinishedRunRecords {
    /// Reads the records of the matrix in `dir`. Records of runs that are not in the plan are ignored.
    pub fn open(dir: &Path, plan: &MatrixPlan) -> Result<FinishedRunRecords, Error> {
        let path = dir.join(FILE);
        let failed = |e: std::io::Error| Error::harness_error(format!("failed to open {}: {e}", path.display()));
        let mut file = File::options()
            .create(true)
            .append(true)
            .read(true)
            .open(&path)
            .map_err(failed)?;
        let mut text = Vec::new();
        file.read_to_end(&mut text).map_err(failed)?;
        let whole = text.iter().rposition(|b| *b == b'\n').map_or(0, |at| at + 1);
        // An incomplete last line is removed from the file, so that the next record starts on a new line.
        file.set_len(whole as u64).map_err(failed)?;
        let finished = read_finished_runs(dir, plan).map_err(|damaged| Error::harness_error(damaged.message()))?;
        Ok(FinishedRunRecords {
            path,
            file: RefCell::new(file),
            finished: RefCell::new(finished),
        })
    }

    /// Returns the runs of the plan that have no result yet, or that failed without a report, for example at their
    /// start. If the plan is one shard of a larger matrix, all failed runs are returned, so that they are retried.
    pub fn remaining_runs<'a>(&self, plan: &'a MatrixPlan) -> Vec<&'a PlannedCell> {
        let is_pending = |planned: &&PlannedCell| match self.get(planned).result {
            MatrixRunResult::NotRun => true,
            MatrixRunResult::Failed => plan.shard.is_some() || self.get(planned).run_dir.is_none(),
            MatrixRunResult::Judged(_) | MatrixRunResult::Skipped => false,
        };
        plan.cells_of_shard().filter(is_pending).collect()
    }

    /// Adds the records of finished runs. The records are on disk when this function returns.
    pub fn add(&self, cells: &[&Cell]) -> Result<(), Error> {
        let line = |cell| serde_json::to_string(cell).expect("serialization to JSON cannot fail") + "\n";
        let mut file = self.file.borrow_mut();
        file.write_all(cells.iter().map(line).collect::<String>().as_bytes())
            .and_then(|()| file.sync_data())
            .map_err(|e| Error::harness_error(format!("failed to write {}: {e}", self.path.display())))?;
        self.finished
            .borrow_mut()
            .extend(cells.iter().map(|&cell| (cell.id.clone(), cell.clone())));
        Ok(())
    }

    /// Returns the record of a planned run, even if the run is not finished yet.
    pub fn get(&self, planned: &PlannedCell) -> Cell {
        match (&planned.skip_reason, self.finished.borrow().get(&planned.id)) {
            (Some(why), _) => Cell {
                result: MatrixRunResult::Skipped,
                summary: why.clone(),
                ..unstarted_run_record(planned)
            },
            (None, Some(cell)) => cell.clone(),
            (None, None) => unstarted_run_record(planned),
        }
    }
}
