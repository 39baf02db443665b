//! Implements `splitbrain matrix`. The command `matrix` starts one run for each combination of system, faults, workload
//! and seed. In the code, one run of a matrix is called a *cell*.
//!
//! Each run has its own process, `splitbrain run ... --json`. If this process crashes or hangs, the other runs are
//! not affected. All files of the matrix are in one folder:
//!
//! ```text
//! STORE/matrix/TIMESTAMP/
//!   matrix.toml            the plan: each run with its complete command line
//!   cells.jsonl            one line for each finished run
//!   cells/ID/NAME/...      the files of one run
//!   logs/ID.out, ID.err    the output of one run
//!   index.html, junit.xml  reports, written when the matrix ends or is interrupted
//! ```
//!
//! - [`plan`] creates the list of runs, and checks all runs before the first run starts.
//! - [`variants`] lists the values of an option that differs between the runs.
//! - [`pool`] executes several runs at the same time.
//! - [`record`] converts the output of each run to a line of `cells.jsonl`.
//!
//! **Interrupts.** If the user interrupts the matrix, the active runs heal their faults and exit. If the process of the
//! matrix is killed, the kernel stops the active runs with SIGTERM, and each run heals its faults. `--continue` starts
//! all runs that have no line in `cells.jsonl`. Each active run locks the file `lock`, and `--continue` waits until
//! this file is unlocked.
mod plan;
mod pool;
mod progress;
mod record;
mod variants;

use crate::args::MatrixArgs;
use crate::cancellation::Cancellation;
use crate::exit::{self, Failure};
use crate::output::{print, print_json, terminal_width};
use crate::{interrupts, run};
pub use plan::{CpuDemand, cpu_demand};
use plan::{MatrixPlan, PLAN_FILE};
use pool::Pool;
pub use pool::processors;
use progress::Progress;
use record::Records;
use splitbrain_core::Validity;
use splitbrain_report::matrix::{self as report, Cell, CellResult, Matrix};
use splitbrain_runner::run_store::RunDir;
use splitbrain_search::CoverageGrid;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

/// Maximum time that `--continue` waits for the active runs of a killed matrix.
const HEAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `splitbrain matrix`.
pub fn run_matrix(args: &MatrixArgs) -> Result<ExitCode, Failure> {
    let (dir, plan, lock) = match &args.resume {
        Some(path) => resume(path)?,
        None => create(args)?,
    };
    let records = Records::open(&dir.path, &plan).map_err(Failure::harness_error)?;
    let pending: Vec<_> = plan.cells.iter().filter(|cell| records.is_pending(cell)).collect();
    let progress = Progress::new(args.json, plan.cells.len(), plan.cells.len() - pending.len());
    progress.print(&format!(
        "matrix of {cells} runs ({pending} not finished yet), seed {seed}: {dir}",
        cells = plan.cells.len(),
        pending = pending.len(),
        seed = plan.seed,
        dir = dir.path.display()
    ));
    let cancellation = Arc::new(Cancellation::new()?);
    let shared = Arc::clone(&cancellation);
    interrupts::watch_interrupts(move |count| shared.interrupt(count))?;
    let pool = Pool {
        dir: &dir.path,
        plan: &plan,
        jobs: args.jobs.or(plan.jobs),
        lock_file: &lock,
        cancellation: &cancellation,
    };
    let result = pool.run(&pending, progress, |cell| {
        records.add(cell)?;
        delete_disks(&dir.path, cell);
        Ok(())
    });
    let matrix = write_reports(&dir, &plan, &records)?;
    result.map_err(Failure::harness_error)?;
    let code = match cancellation.was_interrupted() && matrix.count(CellResult::NotRun) > 0 {
        true => exit::INTERRUPTED,
        false => exit_code(&matrix, &plan.fail_on),
    };
    print_result(args, &dir, &matrix, &record::total_coverage(&dir.path, &plan), code)
}

/// Deletes the disks of the hosts if the verdict of the run is valid. The disks of one host can contain 100 MB. Errors
/// are ignored, because remaining files are harmless.
fn delete_disks(dir: &Path, cell: &Cell) {
    if let (CellResult::Judged(Validity::Valid | Validity::ValidWithHazards), Some(run)) = (&cell.result, &cell.run_dir)
    {
        let _ = std::fs::remove_dir_all(dir.join(run).join("hosts"));
    }
}

fn create(args: &MatrixArgs) -> Result<(RunDir, MatrixPlan, File), Failure> {
    let seed = args.seed.unwrap_or_else(run::random_seed);
    let plan = plan::create_plan(args, seed)?;
    let dir = RunDir::create(&args.store, "matrix").map_err(Failure::harness_error)?;
    let lock = lock(&dir.path)?;
    dir.write(PLAN_FILE, &plan.to_toml()).map_err(Failure::harness_error)?;
    dir.update_latest_link().map_err(Failure::harness_error)?;
    Ok((dir, plan, lock))
}

fn resume(path: &Path) -> Result<(RunDir, MatrixPlan, File), Failure> {
    let file = path.join(PLAN_FILE);
    let name = file.display();
    let text = std::fs::read_to_string(&file).map_err(|e| {
        Failure::usage_error(format!(
            "failed to read {name}: {e}: pass the folder of a matrix to --continue"
        ))
    })?;
    let plan =
        MatrixPlan::parse(&text).map_err(|e| Failure::usage_error(format!("invalid matrix plan {name}:\n{e}")))?;
    let path = path
        .canonicalize()
        .map_err(|e| Failure::harness_error(format!("failed to find {dir}: {e}", dir = path.display())))?;
    let lock = lock(&path)?;
    Ok((RunDir { path }, plan, lock))
}

/// Waits until the active runs of a killed matrix have ended.
fn lock(dir: &Path) -> Result<File, Failure> {
    let path = dir.join("lock");
    let failed =
        |e: std::io::Error| Failure::harness_error(format!("failed to lock {file}: {e}", file = path.display()));
    let file = File::options().create(true).append(true).read(true).open(&path);
    let file = file.map_err(failed)?;
    match file.try_lock() {
        Ok(()) => return Ok(file),
        Err(TryLockError::WouldBlock) => {}
        Err(TryLockError::Error(e)) => return Err(failed(e)),
    }
    print("waiting until the runs of the interrupted matrix have healed their faults\n")?;
    let (sender, locked) = mpsc::channel();
    splitbrain_host::threads::spawn_named("lock", move || {
        let result = file.lock().map(|()| file);
        let _ = sender.send(result);
    })
    .map_err(failed)?;
    match locked.recv_timeout(HEAL_TIMEOUT) {
        Ok(result) => result.map_err(failed),
        Err(_) => Err(Failure::usage_error(format!(
            "the matrix {dir} is still running: wait until it ends, or interrupt it",
            dir = dir.display()
        ))),
    }
}

fn write_reports(dir: &RunDir, plan: &MatrixPlan, records: &Records) -> Result<Matrix, Failure> {
    let title = dir
        .path
        .file_name()
        .map_or("matrix".into(), |name| name.to_string_lossy());
    let matrix = Matrix {
        title: title.into_owned(),
        command: plan.command.clone(),
        cells: plan.cells.iter().map(|cell| records.get(cell)).collect(),
    };
    dir.write("index.html", &report::html(&matrix))
        .map_err(Failure::harness_error)?;
    let junit = report::junit(&matrix, plan.fail_on.min_severity());
    dir.write("junit.xml", &junit).map_err(Failure::harness_error)?;
    Ok(matrix)
}

fn print_result(
    args: &MatrixArgs,
    dir: &RunDir,
    matrix: &Matrix,
    coverage: &CoverageGrid,
    code: u8,
) -> Result<ExitCode, Failure> {
    let unfinished = matrix.count(CellResult::NotRun) > 0;
    let sentence = matrix.summary();
    if args.json {
        print_json(&serde_json::json!({
            "exit": code, "sentence": sentence, "matrix": dir.path, "cells": matrix.cells, "coverage": coverage,
        }))?;
    } else {
        let path = dir.path.display();
        let resume = match unfinished {
            true => format!(
                "continue: splitbrain matrix --continue {}\n",
                crate::plan_file::shell_quote(&path.to_string())
            ),
            false => String::new(),
        };
        let table = report::table(matrix, terminal_width());
        print(&crate::output::coverage_table(coverage))?;
        print(&format!("\n{table}\n{sentence}.\nreport: {path}/index.html\n{resume}"))?;
    }
    Ok(ExitCode::from(code))
}

/// Returns the exit code for the worst result of all runs. Skipped runs are ignored. If all runs were skipped, the
/// result is unknown.
fn exit_code(matrix: &Matrix, fail_on: &exit::FailOn) -> u8 {
    let mut results = Vec::new();
    for cell in &matrix.cells {
        if let CellResult::Judged(validity) = cell.result {
            results.push(validity);
            // A run with an unknown verdict can also have hazards.
            results.extend((cell.hazards > 0).then_some(Validity::ValidWithHazards));
        }
    }
    match fail_on.exit_code(&results) {
        code if code != exit::PROMISE_VIOLATED && matrix.count(CellResult::Failed) > 0 => exit::HARNESS_ERROR,
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_are_deleted_for_valid_cells_only() {
        let dir = tempfile::tempdir().unwrap();
        let disks = dir.path().join("cells/1/raft/run/hosts");
        let planned = plan::PlannedCell {
            id: "1".to_string(),
            system: "raft".to_string(),
            faults: "kill".to_string(),
            workload: "leadership".to_string(),
            seed: 7,
            args: Vec::new(),
            time_limit_secs: 1,
            cpu_demand: plan::CpuDemand::Simulated,
            skip_reason: None,
        };
        for (ending, kept) in [
            (CellResult::Judged(Validity::Invalid), true),
            (CellResult::Failed, true),
            (CellResult::Judged(Validity::Valid), false),
        ] {
            std::fs::create_dir_all(disks.join("n1")).unwrap();
            let cell = Cell {
                result: ending,
                run_dir: Some("cells/1/raft/run".to_string()),
                ..record::unfinished_cell(&planned)
            };
            delete_disks(dir.path(), &cell);
            assert_eq!(disks.exists(), kept);
        }
        assert!(disks.parent().unwrap().exists());
    }
}
