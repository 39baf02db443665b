//! Implements `splitbrain report`.
use crate::args::ReportArgs;
use crate::exit::Failure;
use crate::foreign;
use crate::output::{open_in_browser, print};
use splitbrain_experiment::Harness;
use splitbrain_runner::run_store;
use std::process::ExitCode;

/// Runs `splitbrain report`.
pub fn write_report(args: &ReportArgs) -> Result<ExitCode, Failure> {
    let name = match args.model {
        Some(_) => "linearization.html",
        None => args.messages.map_or("report.html", |_| "messages.html"),
    };
    let target = match &args.output {
        Some(file) => file.clone(),
        None if args.path.is_dir() => args.path.join(name),
        None if !args.path.exists() => {
            return Err(Failure::usage_error(format!("{} does not exist", args.path.display())));
        }
        None => {
            return Err(Failure::usage_error(
                "no output file: a report for a single history file needs --output FILE",
            ));
        }
    };
    match args.model {
        Some(model) => foreign::write_model_report(&args.path, model, args.memory, &target)?,
        None => run_store::write_output(&target, &page(args)?)
            .map_err(|e| Failure::harness_error(format!("failed to write {file}: {e}", file = target.display())))?,
    }
    print(&format!("{}\n", target.display()))?;
    args.open
        .then(|| open_in_browser(std::path::absolute(&target).unwrap_or(target).as_ref()));
    Ok(ExitCode::SUCCESS)
}

fn page(args: &ReportArgs) -> Result<String, Failure> {
    let harness = Harness::of_the_binary(".");
    let memory = u64::from(args.memory) << 20;
    let run = harness.judge(run_store::read_history_with_limit(&args.path, memory)?, &args.path);
    match args.messages {
        Some(window) => harness.messages_report(&run, window, memory),
        None => Ok(run.html_report()),
    }
}
