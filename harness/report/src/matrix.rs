//! Creates the reports of a matrix of runs: a table, an HTML page and a JUnit file.
//!
//! A matrix has one run for each combination of system, faults, workload and seed. In the code, one run of a matrix is
//! called a *cell*. The page has relative links to the reports of the runs, so the folder of the matrix can be moved.
mod junit;
mod page;

pub use junit::render_junit_xml;
pub use page::render_matrix_html;

use crate::text::{plural, show_hidden_chars};
use serde::{Deserialize, Serialize};
use splitbrain_core::Validity;
use std::fmt::Write;
use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::peaker::Priority;
use tabled::settings::{Alignment, Remove, Style, Width};

/// Result of one run of a matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MatrixRunResult {
    /// The run completed, and the checkers returned this verdict.
    Judged(Validity),
    /// The run failed: the harness or a host had an error, or the time limit was exceeded.
    Failed,
    /// The run was skipped, because it is impossible on this machine. For example, a program is not installed.
    #[serde(rename = "left-out")]
    Skipped,
    /// The run has no result. Either the matrix was interrupted, or the results of the run's shard are missing. A shard
    /// is a part of the matrix that is executed separately.
    #[serde(rename = "open")]
    NotRun,
}

impl MatrixRunResult {
    /// All results, from worst to best.
    pub const ALL: [MatrixRunResult; 7] = [
        MatrixRunResult::Judged(Validity::Invalid),
        MatrixRunResult::Failed,
        MatrixRunResult::Judged(Validity::Unknown),
        MatrixRunResult::NotRun,
        MatrixRunResult::Skipped,
        MatrixRunResult::Judged(Validity::ValidWithHazards),
        MatrixRunResult::Judged(Validity::Valid),
    ];

    /// Returns the name of the result for tables.
    pub fn name(self) -> &'static str {
        match self {
            MatrixRunResult::Judged(validity) => crate::verdict_text::validity_name(validity),
            MatrixRunResult::Failed => "failed",
            MatrixRunResult::Skipped => "skipped",
            MatrixRunResult::NotRun => "not reached",
        }
    }

    /// Returns the symbol of the result for tables. The symbols make the tables readable without colours.
    pub fn symbol(self) -> &'static str {
        match self {
            MatrixRunResult::Judged(validity) => crate::verdict_text::validity_symbol(validity),
            MatrixRunResult::Failed => "!",
            MatrixRunResult::Skipped => "–",
            MatrixRunResult::NotRun => "…",
        }
    }
}

/// Result of one run in a matrix, with the settings of the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Cell {
    /// Unique name of the run and of its folder.
    pub id: String,
    /// Name of the system.
    pub system: String,
    /// Kinds of faults, separated by commas.
    pub faults: String,
    /// Name of the workload.
    pub workload: String,
    /// Seed of all random decisions.
    pub seed: u64,
    /// Result of the run.
    #[serde(rename = "ending")]
    pub result: MatrixRunResult,
    /// Summary of the verdict in one sentence. If the run has no verdict, the summary gives the reason.
    #[serde(rename = "sentence")]
    pub summary: String,
    /// Exit code of the run's process. `None` if the process was killed or was never started.
    pub exit: Option<i32>,
    /// Duration of the run in seconds of real time.
    pub seconds: f64,
    /// Number of elections in the run.
    pub elections: u64,
    /// Number of injected faults.
    #[serde(rename = "injected")]
    pub injected_faults: u64,
    /// Number of hazards.
    pub hazards: u64,
    /// Number of violations.
    pub violations: u64,
    /// Command that repeats the run.
    #[serde(rename = "replay")]
    pub replay_command: String,
    /// Folder of the run, relative to the folder of the matrix. `None` if the run has no report.
    #[serde(rename = "run")]
    pub run_dir: Option<String>,
}

/// Results of a matrix. If the matrix was interrupted, some runs have the result [`MatrixRunResult::NotRun`].
#[derive(Clone, Debug, PartialEq)]
pub struct Matrix {
    /// Name of the folder of the matrix.
    pub title: String,
    /// Command that created the matrix.
    pub command: String,
    /// All runs of the matrix, in the order of the plan.
    pub cells: Vec<Cell>,
}

impl Matrix {
    /// Returns the number of runs whose result equals `ending`.
    pub fn count_runs_with(&self, ending: MatrixRunResult) -> usize {
        self.cells.iter().filter(|cell| cell.result == ending).count()
    }

    /// Returns whether the runs of the matrix have different workloads.
    fn has_workloads(&self) -> bool {
        self.cells.iter().any(|cell| cell.workload != self.cells[0].workload)
    }

    /// Returns a sentence that counts the runs by result, for example `5 runs: 1 invalid, 4 valid`.
    pub fn summary(&self) -> String {
        let counts: Vec<String> = MatrixRunResult::ALL
            .into_iter()
            .map(|ending| (self.count_runs_with(ending), ending))
            .filter(|(n, _)| *n > 0)
            .map(|(n, ending)| format!("{n} {}", ending.name()))
            .collect();
        let runs = plural(self.cells.len() as u64, "run", "runs");
        format!("{runs}: {results}", results = counts.join(", "))
    }
}

/// Row of the table. A row summarizes all runs that differ only in their seeds.
struct Row<'a> {
    system: &'a str,
    faults: &'a str,
    workload: &'a str,
    cells: Vec<&'a Cell>,
}

impl Row<'_> {
    fn sum(&self, of: impl Fn(&Cell) -> u64) -> u64 {
        self.cells.iter().map(|cell| of(cell)).sum()
    }

    fn seconds(&self) -> f64 {
        self.cells.iter().map(|cell| cell.seconds).sum()
    }

    fn ran(&self) -> bool {
        let ran = |cell: &&Cell| !matches!(cell.result, MatrixRunResult::Skipped | MatrixRunResult::NotRun);
        self.cells.iter().any(ran)
    }
}

fn rows(matrix: &Matrix) -> Vec<Row<'_>> {
    let mut rows: Vec<Row> = Vec::new();
    for cell in &matrix.cells {
        let same = |row: &&mut Row| {
            (row.system, row.faults, row.workload) == (&cell.system[..], &cell.faults[..], &cell.workload[..])
        };
        match rows.iter_mut().find(same) {
            Some(row) => row.cells.push(cell),
            None => rows.push(Row {
                system: &cell.system,
                faults: &cell.faults,
                workload: &cell.workload,
                cells: vec![cell],
            }),
        }
    }
    rows
}

/// Formats the matrix as a table for a terminal that is `width` characters wide. The table has one row for each
/// combination of system, faults and workload.
///
/// A list below the table contains all runs whose result is not `valid`. The list also contains the commands that
/// repeat these runs.
pub fn format_terminal_table(matrix: &Matrix, width: usize) -> String {
    let mut builder = Builder::default();
    let mut head = vec!["system", "faults"];
    if matrix.has_workloads() {
        head.push("workload");
    }
    let texts = head.len();
    head.extend(["verdicts", "elections", "faults", "hazards", "violations", "time"]);
    builder.push_record(head);
    for row in rows(matrix) {
        let mut record = vec![
            show_hidden_chars(row.system).into_owned(),
            show_hidden_chars(row.faults).into_owned(),
        ];
        if matrix.has_workloads() {
            record.push(show_hidden_chars(row.workload).into_owned());
        }
        let of_row = |ending| row.cells.iter().filter(|cell| cell.result == ending).count();
        let verdicts: Vec<String> = { MatrixRunResult::ALL.iter().rev() }
            .filter(|ending| of_row(**ending) > 0)
            .map(|ending| format!("{} {} {}", ending.symbol(), of_row(*ending), ending.name()))
            .collect();
        record.push(verdicts.join("\n"));
        if row.ran() {
            let numbers = [
                row.sum(|c| c.elections),
                row.sum(|c| c.injected_faults),
                row.sum(|c| c.hazards),
                row.sum(|c| c.violations),
            ];
            record.extend(numbers.map(|n| n.to_string()));
            record.push(format!("{:.1} s", row.seconds()));
        } else {
            record.extend(["-"; 5].map(str::to_string));
        }
        builder.push_record(record);
    }
    let mut table = builder.build();
    table
        .with(Style::rounded())
        .modify(Columns::new(1..2), Width::wrap(30).keep_words(true))
        .modify(Columns::new(texts + 1..), Alignment::right());
    if table.total_width() > width {
        // The numbers of elections and faults, and the time, are the least important columns.
        table
            .with(Remove::column(Columns::last()))
            .with(Remove::column(Columns::new(texts + 1..texts + 3)));
        table.with(Width::wrap(width).priority(Priority::max(true)).keep_words(true));
    }
    let mut text = format!("{table}\n");
    for ending in MatrixRunResult::ALL
        .into_iter()
        .filter(|e| *e != MatrixRunResult::Judged(Validity::Valid))
    {
        for cell in matrix.cells.iter().filter(|cell| cell.result == ending) {
            let _ = writeln!(text, "{}", problem(cell, width));
        }
    }
    text
}

fn problem(cell: &Cell, width: usize) -> String {
    let sentence = crate::text::truncate_text(&cell.summary, width.max(60) * 2);
    let line = format!(
        "{} {}: {}: {sentence}",
        cell.result.symbol(),
        show_hidden_chars(&cell.id),
        cell.result.name()
    );
    match cell.result {
        MatrixRunResult::Skipped | MatrixRunResult::NotRun => line,
        _ => format!("{line}\n    {}", show_hidden_chars(&cell.replay_command)),
    }
}

#[cfg(test)]
mod tests;
