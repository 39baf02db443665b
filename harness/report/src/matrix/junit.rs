//! Creates the JUnit report of a matrix. Each run is one test case. The class name of a test case contains the system,
//! the faults and the workload.
//!
//! A run that was not started is reported as *skipped*. A run that failed or has an unknown verdict is reported as an
//! *error*.
use super::{Cell, Matrix, MatrixRunResult};
use crate::junit::{CaseStatus, TestCase, suite_xml};
use crate::text::show_hidden_chars;
use splitbrain_core::Severity;

/// Converts a matrix to JUnit XML. `fail_on` is the lowest severity of an anomaly that makes a test case fail.
pub fn render_junit_xml(matrix: &Matrix, fail_on: Severity) -> String {
    let cases: Vec<TestCase> = matrix.cells.iter().map(|cell| case(cell, fail_on)).collect();
    let seconds = cases.iter().map(|case| case.seconds).sum();
    suite_xml("splitbrain matrix", seconds, &[("command", &matrix.command)], &cases)
}

fn case(cell: &Cell, fail_on: Severity) -> TestCase {
    let mut lines = vec![
        format!("{}: {}", cell.result.name(), cell.summary),
        format!("elections: {}", cell.elections),
        format!("injected faults: {}", cell.injected_faults),
        format!("hazards: {}", cell.hazards),
        format!("violations: {}", cell.violations),
        format!("replay: {}", cell.replay_command),
    ];
    lines.extend(cell.run_dir.iter().map(|run| format!("run: {run}")));
    TestCase {
        name: format!("seed {}", cell.seed),
        class: format!("splitbrain.{}, {}, {}", cell.system, cell.faults, cell.workload),
        seconds: cell.seconds,
        status: match cell.result {
            MatrixRunResult::Judged(validity) => CaseStatus::from_validity(validity, fail_on),
            MatrixRunResult::Failed => CaseStatus::Error("failed"),
            MatrixRunResult::Skipped | MatrixRunResult::NotRun => CaseStatus::Skipped,
        },
        message: cell.summary.clone(),
        output: lines.iter().map(|line| show_hidden_chars(line) + "\n").collect(),
    }
}
