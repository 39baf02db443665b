//! Implements `splitbrain study`, which runs several experiments and compares their results in a table and a page.
mod complexity;
mod fencing;

use crate::args::study::{Study, StudyArgs};
use crate::exit::Failure;
use crate::output::print;
use splitbrain_runner::run_store::RunDir;
use std::process::ExitCode;
use tabled::builder::Builder;
use tabled::settings::Style;

/// Runs `splitbrain study`.
pub fn run_study(args: &StudyArgs) -> Result<ExitCode, Failure> {
    match &args.study {
        Study::Complexity(flags) => complexity::run(flags, &args.store),
        Study::Fencing { run } => fencing::run(run, &args.store),
    }
}

/// Writes `page` to `report.html`, and prints the result table and the summary.
fn present(dir: &RunDir, page: &str, rows: Vec<Vec<String>>, summary: &str) -> Result<(), Failure> {
    dir.write("report.html", page)
        .and_then(|()| dir.update_latest_link())
        .map_err(Failure::harness_error)?;
    let table = rows
        .into_iter()
        .collect::<Builder>()
        .build()
        .with(Style::sharp())
        .to_string();
    print(&format!(
        "\n{table}\n{summary}\nreport: {}\n",
        dir.file_path("report.html").display()
    ))
}
