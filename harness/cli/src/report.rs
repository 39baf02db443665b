//! Implements `splitbrain report`.
//!
//! A history does not contain network messages. To draw them, `--messages` simulates the run again or reads the run's
//! packet captures.
use crate::args::ReportArgs;
use crate::backends::{PCAP_START_TIME_FILE, create_simulator};
use crate::exit::Failure;
use crate::judge::{absolute_run_dir, html_report, judge, report_run, report_title};
use crate::output::{open_in_browser, print};
use crate::{foreign, plan_check, run};
use splitbrain_core::history::History;
use splitbrain_core::{Environment, Nanos};
use splitbrain_local::switch::{pcap::CAPTURE_FILE_NAMES, streams::tcp_streams};
use splitbrain_nemesis::Nemesis;
use splitbrain_node::transport::decode_stream;
use splitbrain_protocols::registry;
use splitbrain_report::messages::{Message, messages_html};
use splitbrain_runner::run_store;
use std::process::ExitCode;

/// A diagram with more messages would not be readable.
const MAX_MESSAGES: usize = 2000;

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
        None => std::fs::write(&target, page(args)?)
            .map_err(|e| Failure::harness_error(format!("failed to write {file}: {e}", file = target.display())))?,
    }
    print(&format!("{}\n", target.display()))?;
    args.open
        .then(|| open_in_browser(std::path::absolute(&target).unwrap_or(target).as_ref()));
    Ok(ExitCode::SUCCESS)
}

fn page(args: &ReportArgs) -> Result<String, Failure> {
    let history = run_store::read_history_with_limit(&args.path, u64::from(args.memory) << 20)?;
    let verdicts = judge(&history);
    let Some(window) = args.messages else {
        return Ok(html_report(
            &history,
            &verdicts,
            absolute_run_dir(&args.path).as_deref(),
        ));
    };
    let plan = &history.header.plan;
    let protocol = registry::find_protocol(&plan.system)
        .ok_or_else(|| Failure::usage_error("--messages needs a run of one of the protocols of this project"))?;
    let describe = |bytes: &[u8]| (protocol.definition().describe)(bytes).unwrap_or_default();
    let messages = match plan.environment {
        Environment::Sim => replay(&history, window, &describe)?,
        _ => captured(args, window, &describe)?,
    };
    if let Some(last) = messages.get(MAX_MESSAGES) {
        let advice = format!(
            "the window has more than {MAX_MESSAGES} messages: end it before {}",
            last.sent
        );
        return Err(Failure::usage_error(advice));
    }
    let title = report_title(&history);
    Ok(messages_html(
        &report_run(&history, &verdicts, "", &title),
        &messages,
        window,
    ))
}

/// Function that returns the content of a message as text.
type Describe<'a> = &'a dyn Fn(&[u8]) -> String;

/// Reads the packet captures of a local run, and returns the messages that reached the network switch during `window`.
fn captured(args: &ReportArgs, window: (Nanos, Nanos), describe: Describe) -> Result<Vec<Message>, Failure> {
    let read = |name: &str| {
        let path = args.path.join(name);
        // The streams need about as much memory as the two files.
        if path
            .metadata()
            .is_ok_and(|file| file.len() > (u64::from(args.memory) << 20) / 4)
        {
            return Err(Failure::usage_error(format!("{name} is too large: increase --memory")));
        }
        let content = path.is_file().then(|| std::fs::read(&path).ok()).flatten();
        content.ok_or_else(|| Failure::usage_error("--messages needs a run with --env sim, or a local run with --pcap"))
    };
    let start = String::from_utf8_lossy(&read(PCAP_START_TIME_FILE)?).parse();
    let start = Nanos(start.map_err(|e| Failure::usage_error(format!("invalid file {PCAP_START_TIME_FILE}: {e}")))?);
    let mut messages = Vec::new();
    for stream in tcp_streams(&read(CAPTURE_FILE_NAMES[0])?, &read(CAPTURE_FILE_NAMES[1])?) {
        let Some(([from, to], payloads)) = decode_stream(&stream.bytes) else {
            continue;
        };
        messages.extend(payloads.filter_map(|(bytes, end)| {
            let [sent, arrived] = stream
                .send_and_delivery_times(end)
                .map(|time| time.map(|time| time - start));
            Some(Message {
                from,
                to,
                sent: sent.filter(|sent| (window.0..=window.1).contains(sent))?,
                arrived,
                content: describe(bytes),
            })
        }));
    }
    messages.sort_by_key(|message| message.sent);
    Ok(messages)
}

/// Simulates a run again, and returns the messages that were sent in a time window. Fails if the new simulation differs
/// from the stored history.
fn replay(history: &History, (from, to): (Nanos, Nanos), describe: Describe) -> Result<Vec<Message>, Failure> {
    let (header, plan) = (&history.header, &history.header.plan);
    let changed = || Failure::usage_error("this version of splitbrain does not repeat the stored run: run it again");
    crate::plan_file::validate_plan(plan).map_err(Failure::usage_error)?;
    let system = plan_check::system_for_plan(plan)?;
    if header.hosts != system.hosts(plan) {
        return Err(changed());
    }
    let mut nemesis = Nemesis::new(plan, header.seed, &header.hosts).map_err(Failure::usage_error)?;
    let mut world = create_simulator(plan, header, None);
    world.trace_messages(from..=to, MAX_MESSAGES + 1);
    let (mut stored, differs) = (history.events.iter(), std::cell::Cell::new(false));
    let mut compare = |event| {
        differs.set(differs.get() || stored.next() != Some(&event));
        Ok(())
    };
    let stop_reason = || differs.get().then(String::new);
    run::run_event_loop(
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
    Ok(Vec::from_iter(world.into_traced_messages().map(|message| Message {
        content: describe(&message.bytes),
        from: message.from,
        to: message.to,
        sent: message.sent,
        arrived: message.arrived,
    })))
}
