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
//! - [`variants`] implements `--vary`, which repeats each run with several values of one option.
//! - [`pool`] executes several runs at the same time. [`admission`] decides whether the machine has the capacity for
//!   another run.
//! - [`merge`] combines the results of shards.
//! - [`record`] converts the output of each run to a line of `cells.jsonl`.
//!
//! **Shards.** A matrix can be split into N parts, called shards. Each shard stores the plan of the whole matrix, but
//! executes only every N-th run. The link `STORE/matrix/shard-HASH-I-of-N` points to the folder of shard I.
//!
//! **Interrupts.** If the user interrupts the matrix, the active runs heal their faults and exit. If the process of the
//! matrix is killed, the kernel stops the active runs with SIGTERM, and each run heals its faults. `--continue` starts
//! all runs that have no line in `cells.jsonl`. Active runs hold a lock file named `lock`, so that `--continue` can
//! wait for them to exit.
mod admission;
mod merge;
mod plan;
mod pool;
mod progress;
mod record;
mod variants;

use crate::args::{MatrixArgs, Shard};
use crate::cancellation::Cancellation;
use crate::ci::CiFiles;
use crate::exit::{self, Failure};
use crate::output::{print, print_json, terminal_width};
use crate::{interrupts, judge, run};
use merge::MergedShards;
pub use plan::{CpuDemand, cpu_demand};
use plan::{MatrixPlan, PLAN_FILE};
use pool::ParallelRunExecutor;
pub use pool::available_cpu_count;
use progress::Progress;
use record::FinishedRunRecords;
use splitbrain_core::Validity;
use splitbrain_report::matrix::{self as report, Matrix, MatrixRunResult};
use splitbrain_runner::run_store::{MATRIX_FOLDER, MATRIX_LOCK_FILE, RunDir};
use splitbrain_search::CoverageGrid;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

/// Maximum time that `--continue` waits for runs left over from a killed `splitbrain matrix` process.
const HEAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `splitbrain matrix`.
pub fn run_matrix(args: &MatrixArgs) -> Result<ExitCode, Failure> {
    let ci = CiFiles::open(&args.ci)?;
    if !args.merge.is_empty() {
        let merged = MergedShards::read(&args.merge).map_err(Failure::usage_error)?;
        let (dir, _lock) = create(&args.store, &merged.plan)?;
        let records = FinishedRunRecords::open(&dir.path, &merged.plan).map_err(Failure::harness_error)?;
        merged.write(&dir.path, &records)?;
        let matrix = write_reports(&dir, &merged.plan, &records)?;
        return conclude(args, &ci, &dir, &merged.plan, &matrix, false);
    }
    let (dir, plan, lock) = match &args.resume {
        Some(path) => resume(path)?,
        None => start(args)?,
    };
    let records = FinishedRunRecords::open(&dir.path, &plan).map_err(Failure::harness_error)?;
    let (cells, pending) = (plan.cells_of_shard().count(), records.remaining_runs(&plan));
    let progress = Progress::new(args.json, cells, cells - pending.len());
    progress.print_line(&format!(
        "{name} of {cells} runs ({pending} not finished yet), seed {seed}: {dir}",
        name = plan
            .shard
            .map_or("matrix".to_string(), |shard| format!("shard {shard}")),
        pending = pending.len(),
        seed = plan.seed,
        dir = dir.path.display()
    ));
    let cancellation = Arc::new(Cancellation::new()?);
    let shared = Arc::clone(&cancellation);
    interrupts::watch_interrupts(move |count| shared.handle_interrupt(count))?;
    let pool = ParallelRunExecutor {
        dir: &dir.path,
        plan: &plan,
        jobs: args.jobs.or(plan.jobs),
        lock_file: &lock,
        cancellation: &cancellation,
    };
    let result = pool.run(&pending, progress, |cell| records.add(&[cell]));
    let matrix = write_reports(&dir, &plan, &records)?;
    result.map_err(Failure::harness_error)?;
    conclude(args, &ci, &dir, &plan, &matrix, cancellation.was_interrupted())
}

/// Prints the result, and returns the exit code.
fn conclude(
    args: &MatrixArgs,
    ci: &CiFiles,
    dir: &RunDir,
    plan: &MatrixPlan,
    matrix: &Matrix,
    was_interrupted: bool,
) -> Result<ExitCode, Failure> {
    let code = match was_interrupted && matrix.count_runs_with(MatrixRunResult::NotRun) > 0 {
        true => exit::INTERRUPTED,
        false => exit_code(dir, plan, matrix, ci),
    };
    ci.append_summary(|| splitbrain_report::format_matrix_as_markdown(matrix))?;
    let code = print_result(args, dir, matrix, &record::total_coverage(&dir.path, plan), code)?;
    if let Some(shard) = plan.shard.filter(|_| !args.json) {
        let folder = crate::plan_file::shell_quote(&dir.path.parent().unwrap_or(&dir.path).to_string_lossy());
        let links = format!("shard-{}-*-of-{}", plan.fingerprint(), shard.count);
        print(&format!("merge: splitbrain matrix --merge {folder}/{links}\n"))?;
    }
    Ok(code)
}

/// Returns the number of runs that the matrix in `dir` is planned to execute. Returns `None` if the plan cannot be
/// read.
pub fn planned_run_count(dir: &Path) -> Option<usize> {
    let plan = MatrixPlan::read(dir).ok()?;
    Some(plan.cells_of_shard().filter(|cell| cell.skip_reason.is_none()).count())
}

/// Returns `true` if `dir` contains a shard of a matrix.
pub fn is_shard_dir(dir: &Path) -> bool {
    MatrixPlan::read(dir).is_ok_and(|plan| plan.shard.is_some())
}

/// Creates a matrix. If the store already contains the requested shard with the same plan, that shard is continued.
fn start(args: &MatrixArgs) -> Result<(RunDir, MatrixPlan, File), Failure> {
    let plan = plan::create_plan(args, args.seed.unwrap_or_else(run::random_seed))?;
    let name = |shard: Shard| format!("shard-{}-{}-of-{}", plan.fingerprint(), shard.number, shard.count);
    let link = plan.shard.map(|shard| args.store.join(MATRIX_FOLDER).join(name(shard)));
    if let Some(link) = link.as_ref().filter(|link| link.exists()) {
        // A scheduler retries exit code 4. The lock of a lost machine can remain for a while.
        let (dir, _, lock) = resume(link).map_err(|failure| Failure::harness_error(failure.message()))?;
        let earlier = dir.path.display();
        splitbrain_host::stderr_note!("using the results in {earlier}; to start again, change --store or --seed");
        return Ok((dir, plan, lock));
    }
    let (dir, lock) = create(&args.store, &plan)?;
    link.map_or(Ok(()), |link| dir.point_symlink_to_run(&link))
        .map_err(Failure::harness_error)?;
    Ok((dir, plan, lock))
}

fn create(store: &Path, plan: &MatrixPlan) -> Result<(RunDir, File), Failure> {
    let dir = RunDir::create(store, MATRIX_FOLDER).map_err(Failure::harness_error)?;
    let lock = lock(&dir.path)?;
    dir.write(PLAN_FILE, &plan.to_toml()).map_err(Failure::harness_error)?;
    dir.update_latest_link().map_err(Failure::harness_error)?;
    Ok((dir, lock))
}

fn resume(path: &Path) -> Result<(RunDir, MatrixPlan, File), Failure> {
    let plan = MatrixPlan::read(path).map_err(Failure::usage_error)?;
    let path = path
        .canonicalize()
        .map_err(|e| Failure::harness_error(format!("failed to find {dir}: {e}", dir = path.display())))?;
    let lock = lock(&path)?;
    Ok((RunDir { path }, plan, lock))
}

/// Locks the folder of a matrix. Waits if runs from an earlier `splitbrain matrix` process still hold the lock.
fn lock(dir: &Path) -> Result<File, Failure> {
    let path = dir.join(MATRIX_LOCK_FILE);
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

fn write_reports(dir: &RunDir, plan: &MatrixPlan, records: &FinishedRunRecords) -> Result<Matrix, Failure> {
    let title = dir
        .path
        .file_name()
        .map_or("matrix".into(), |name| name.to_string_lossy());
    let matrix = Matrix {
        title: title.into_owned(),
        command: plan.shard.map_or(plan.command.clone(), |shard| {
            (plan.command).replacen(" matrix ", &format!(" matrix --shard {shard} "), 1)
        }),
        cells: plan.cells_of_shard().map(|cell| records.get(cell)).collect(),
    };
    dir.write("index.html", &report::render_matrix_html(&matrix))
        .map_err(Failure::harness_error)?;
    let junit = report::render_junit_xml(&matrix, plan.fail_on.min_severity());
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
    let unfinished = matrix.count_runs_with(MatrixRunResult::NotRun) > 0;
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
        let table = report::format_terminal_table(matrix, terminal_width());
        print(&crate::output::coverage_table(coverage))?;
        print(&format!("\n{table}\n{sentence}.\nreport: {path}/index.html\n{resume}"))?;
    }
    Ok(ExitCode::from(code))
}

/// Returns the exit code for the worst result of all runs. Skipped runs are ignored. If all runs were skipped, the
/// result is unknown.
fn exit_code(dir: &RunDir, plan: &MatrixPlan, matrix: &Matrix, ci: &CiFiles) -> u8 {
    let (mut results, mut has_failed) = (Vec::new(), matrix.count_runs_with(MatrixRunResult::Failed) > 0);
    for (planned, cell) in plan.cells_of_shard().zip(&matrix.cells) {
        let MatrixRunResult::Judged(validity) = cell.result else {
            continue;
        };
        let run = cell
            .run_dir
            .as_ref()
            .filter(|_| ci.has_baseline() && cell.hazards + cell.violations > 0);
        if let Some(history) = run.and_then(|run| judge::load_history(&dir.path.join(run)).ok()) {
            results.extend(ci.results_ignoring_known_anomalies(&history.header.plan, &judge::judge(&history)));
            // A run with a violation has exit code 1, even if it has also failed.
            has_failed |= record::has_printed_error(&dir.path, planned);
        } else {
            results.push(validity);
            // A run with an unknown verdict can also have hazards.
            results.extend((cell.hazards > 0).then_some(Validity::ValidWithHazards));
        }
    }
    results.extend((matrix.count_runs_with(MatrixRunResult::NotRun) > 0).then_some(Validity::Unknown));
    match plan.fail_on.exit_code(&results) {
        code if code != exit::PROMISE_VIOLATED && has_failed => exit::HARNESS_ERROR,
        code => code,
    }
}
