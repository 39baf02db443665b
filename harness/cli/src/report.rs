//! Implements `splitbrain report`. A history contains no messages, so `--messages` simulates the run again.
use crate::args::ReportArgs;
use crate::backends::simulator;
use crate::exit::Failure;
use crate::judge::{html_report, judge, report_run, run_folder, title};
use crate::output::{open_in_browser, print};
use crate::{plan_check, run};
use splitbrain_core::history::History;
use splitbrain_core::{Environment, Nanos};
use splitbrain_nemesis::Nemesis;
use splitbrain_protocols::registry;
use splitbrain_report::messages::{Message, messages_html};
use splitbrain_runner::run_store;
use std::process::ExitCode;

/// A diagram with more messages would not be readable.
const MAX_MESSAGES: usize = 2000;

/// Runs `splitbrain report`.
pub fn write_report(args: &ReportArgs) -> Result<ExitCode, Failure> {
    let history = run_store::read_history_within(&args.path, u64::from(args.memory) << 20)?;
    let verdicts = judge(&history);
    let target = match &args.output {
        Some(file) => file.clone(),
        None if args.path.is_dir() => args.path.join(args.messages.map_or("report.html", |_| "messages.html")),
        None => {
            return Err(Failure::usage_error(
                "no output file: a report for a single history file needs --output FILE",
            ));
        }
    };
    let html = match args.messages {
        Some(window) => {
            let (messages, title) = (replay(&history, window)?, title(&history));
            messages_html(&report_run(&history, &verdicts, "", &title), &messages, window)
        }
        None => html_report(&history, &verdicts, run_folder(&args.path).as_deref()),
    };
    std::fs::write(&target, html)
        .map_err(|e| Failure::harness_error(format!("failed to write {file}: {e}", file = target.display())))?;
    print(&format!("{}\n", target.display()))?;
    args.open
        .then(|| open_in_browser(std::path::absolute(&target).unwrap_or(target).as_ref()));
    Ok(ExitCode::SUCCESS)
}

/// Returns the messages that were sent in a time window.
///
/// # Errors
/// Returns an error if the run was not simulated, if the new run differs, or if there are too many messages.
fn replay(history: &History, (from, to): (Nanos, Nanos)) -> Result<Vec<Message>, Failure> {
    let (header, plan) = (&history.header, &history.header.plan);
    let protocol = registry::find_protocol(&plan.system).filter(|_| plan.environment == Environment::Sim);
    let protocol = protocol.ok_or_else(|| Failure::usage_error("--messages needs a run with --env sim"))?;
    let changed = || Failure::usage_error("this version of splitbrain does not repeat the stored run: run it again");
    crate::plan_file::check(plan).map_err(Failure::usage_error)?;
    let system = plan_check::system_for_plan(plan)?;
    if header.hosts != system.hosts(plan) {
        return Err(changed());
    }
    let mut nemesis = Nemesis::new(plan, header.seed, &header.hosts).map_err(Failure::usage_error)?;
    let mut world = simulator(plan, header, None);
    world.trace_messages(from..=to, MAX_MESSAGES + 1);
    let (mut stored, differs) = (history.events.iter(), std::cell::Cell::new(false));
    let mut compare = |event: &_| {
        differs.set(differs.get() || stored.next() != Some(event));
        Ok(())
    };
    let stop_reason = || differs.get().then(String::new);
    run::execute(
        header,
        system.manifest().operations,
        &mut world,
        &mut nemesis,
        &mut compare,
        &stop_reason,
    );
    if differs.get() {
        return Err(changed());
    }
    let messages = Vec::from_iter(world.into_traced_messages().map(|message| Message {
        content: (protocol.definition().describe)(&message.bytes).unwrap_or_default(),
        from: message.from,
        to: message.to,
        sent: message.sent,
        arrived: message.arrived,
    }));
    match messages.get(MAX_MESSAGES) {
        Some(last) => Err(Failure::usage_error(format!(
            "the window has more than {MAX_MESSAGES} messages: end it before {}",
            last.sent
        ))),
        None => Ok(messages),
    }
}
