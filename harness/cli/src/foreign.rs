//! Implements `check --model` and `convert`, which read histories of other tools.
//!
//! Operations on different keys are checked in parallel. If a check exceeds its time limit or its memory limit, the
//! verdict is unknown.
use crate::args::{CheckArgs, ConvertArgs, FormatChoice};
use crate::exit::Failure;
use crate::output::{print, print_json};
use serde_json::{Value as Json, json};
use splitbrain_core::Validity;
use splitbrain_elections::native_format;
use splitbrain_linear::Limits;
use splitbrain_linear::formats::{self, OpEvent, Writer};
use splitbrain_linear::models::Verdict;
use splitbrain_linear::models::{self, Explanation, History, HistoryBuilder, ModelKind, Options, PartitionVerdict};
use splitbrain_report::text::show_hidden_chars;
use splitbrain_runner::run_store::{self, OpenError};
use std::fs::File;
use std::io::{BufRead, BufWriter, Read, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Histories with fewer operations are checked by a single thread.
const MIN_PARALLEL_CALLS: usize = 20_000;
/// Maximum number of operations in a printed list.
const MAX_LISTED: usize = 20;
/// Time limit for finding an explanation of a violation.
const EXPLANATION_TIME: Duration = Duration::from_secs(10);

struct Checked {
    format: &'static str,
    truncation: Option<&'static str>,
    history: History,
    partitions: Vec<PartitionVerdict>,
    verdict: Verdict,
    time: Duration,
}

/// Runs `splitbrain check --model`.
pub fn check_with_model(args: &CheckArgs, kind: ModelKind) -> Result<ExitCode, Failure> {
    let mut worst = Validity::Valid;
    let mut files = Vec::new();
    for path in &args.paths {
        let checked = check_file(args, kind, path)?;
        worst = worst.max(validity(checked.verdict.validity));
        match args.json {
            true => files.push(to_json(args, kind, path, &checked)),
            false => print(&to_text(args, path, &checked))?,
        }
    }
    if args.json {
        let all = json!({"validity": worst, "files": files});
        print_json(&all)?;
    }
    Ok(ExitCode::from(args.fail_on.exit_code(&[worst])))
}

fn validity(validity: models::Validity) -> Validity {
    match validity {
        models::Validity::Valid => Validity::Valid,
        models::Validity::Unknown => Validity::Unknown,
        models::Validity::Invalid => Validity::Invalid,
    }
}

enum Reader {
    Native(Box<native_format::Reader<Box<dyn BufRead>>>),
    Foreign(formats::Reader<Box<dyn BufRead>>, formats::Format),
}

impl Reader {
    fn open(path: &Path, choice: FormatChoice) -> Result<Reader, Failure> {
        let usage = |e: OpenError| match e {
            OpenError::Missing(why) | OpenError::InvalidHistory(why) => Failure::usage_error(why),
        };
        let file = match path.is_dir() {
            true => run_store::history_file(path).map_err(usage)?,
            false => path.to_path_buf(),
        };
        let mut input: Box<dyn BufRead> = run_store::open_decompressed(&file).map_err(usage)?;
        let mut choice = choice;
        if choice == FormatChoice::Auto {
            let failed = |e| Failure::usage_error(format!("failed to read {file}: {e}", file = file.display()));
            let mut start = Vec::new();
            input.by_ref().take(4096).read_to_end(&mut start).map_err(failed)?;
            choice = match native_format::is_native_history(&start) {
                true => FormatChoice::Native,
                false => formats::detect_format(&start).map_or(FormatChoice::Auto, FormatChoice::Foreign),
            };
            input = Box::new(std::io::Cursor::new(start).chain(input));
        }
        match choice {
            FormatChoice::Native => match native_format::Reader::new(input) {
                Ok(reader) => Ok(Reader::Native(Box::new(reader))),
                Err(e) => Err(malformed(path, &e.to_string())),
            },
            FormatChoice::Foreign(format) => Ok(Reader::Foreign(formats::Reader::new(input, format), format)),
            FormatChoice::Auto => Err(Failure::usage_error(format!(
                "unknown format of {file}: set --format to splitbrain, edn, jepsen-log or jsonl",
                file = file.display()
            ))),
        }
    }

    fn format(&self) -> &'static str {
        match self {
            Reader::Native(_) => "splitbrain",
            Reader::Foreign(_, format) => format.name(),
        }
    }

    fn truncation(&self) -> Option<&'static str> {
        match self {
            Reader::Native(reader) => reader.truncation_reason(),
            Reader::Foreign(reader, _) => reader.truncation_reason(),
        }
    }
}

impl Iterator for Reader {
    type Item = Result<OpEvent, String>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Reader::Native(reader) => reader.next().map(|event| event.map_err(|e| e.to_string())),
            Reader::Foreign(reader, _) => reader.next().map(|event| event.map_err(|e| e.to_string())),
        }
    }
}

fn malformed(path: &Path, reason: &str) -> Failure {
    Failure::usage_error(format!("{}: {}", path.display(), show_hidden_chars(reason)))
}

fn check_file(args: &CheckArgs, kind: ModelKind, path: &Path) -> Result<Checked, Failure> {
    let mut reader = Reader::open(path, args.format)?;
    let options = Options {
        failed_cas: args.failed_cas,
        permits: args.permits,
        max_reentrancy: args.depth,
        values_have_keys: args.keyed,
        // Histories of Splitbrain also contain operations that the model does not support.
        skip_unsupported_ops: args.skip_others || matches!(reader, Reader::Native(_)),
    };
    let mut builder = HistoryBuilder::new(kind, &options);
    for event in reader.by_ref() {
        let event = event.map_err(|e| malformed(path, &e))?;
        builder.add_event(event).map_err(|e| malformed(path, &e.to_string()))?;
    }
    let history = builder.finish();
    let start = Instant::now();
    let partitions = check_partitions(args, &history, start);
    Ok(Checked {
        format: reader.format(),
        truncation: reader.truncation(),
        verdict: Verdict::combine(&partitions),
        history,
        partitions,
        time: start.elapsed(),
    })
}

fn limits<'a>(args: &CheckArgs, stop: &'a dyn Fn() -> bool) -> Limits<'a> {
    Limits {
        memory: (args.memory as usize) << 20,
        steps: u64::MAX,
        should_stop: stop,
    }
}

fn check_partitions(args: &CheckArgs, history: &History, start: Instant) -> Vec<PartitionVerdict> {
    let timeout = Duration::from_nanos(args.timeout.0);
    let check = |partition| history.check_partition(partition, &limits(args, &|| start.elapsed() > timeout));
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let calls: usize = (0..history.partition_count())
        .map(|partition| history.call_count(partition))
        .sum();
    let useful = if calls < MIN_PARALLEL_CALLS { 1 } else { processors };
    let threads = args.jobs.map_or(useful, usize::from).min(history.partition_count());
    if threads <= 1 {
        return (0..history.partition_count()).map(check).collect();
    }
    let next = AtomicUsize::new(0);
    let verdicts = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let partition = next.fetch_add(1, Ordering::Relaxed);
                    if partition >= history.partition_count() {
                        return;
                    }
                    let verdict = check(partition);
                    let mut verdicts = verdicts.lock().expect("no thread panics while it holds the lock");
                    verdicts.push((partition, verdict));
                }
            });
        }
    });
    let mut verdicts = verdicts.into_inner().expect("no thread panics while it holds the lock");
    verdicts.sort_by_key(|(partition, _)| *partition);
    verdicts.into_iter().map(|(_, verdict)| verdict).collect()
}

/// If several keys have violations, only the first violation is explained.
fn explanation(args: &CheckArgs, checked: &Checked) -> Option<(usize, Explanation)> {
    let is_invalid = |p: &PartitionVerdict| p.validity == models::Validity::Invalid;
    let partition = checked.partitions.iter().position(is_invalid)?;
    let start = Instant::now();
    let timeout = Duration::from_nanos(args.timeout.0).min(EXPLANATION_TIME);
    let stop = || start.elapsed() > timeout;
    Some((
        partition,
        checked.history.explain_violation(partition, &limits(args, &stop))?,
    ))
}

fn to_text(args: &CheckArgs, path: &Path, checked: &Checked) -> String {
    let Verdict {
        validity,
        algorithm,
        summary,
        ..
    } = &checked.verdict;
    let mut text = format!(
        "{}: {}: {} ({algorithm}, {:.1} ms)\n",
        path.display(),
        format!("{validity:?}").to_lowercase(),
        show_hidden_chars(summary),
        checked.time.as_secs_f64() * 1e3
    );
    if let Some(reason) = checked.truncation {
        text += &format!("  the file is truncated: {reason}\n");
    }
    if let Some((partition, explanation)) = explanation(args, checked) {
        text += &explanation_text(&checked.history, partition, &explanation);
    }
    if args.order {
        for partition in 0..checked.history.partition_count() {
            text += &match checked.history.find_valid_order(partition, &limits(args, &|| false)) {
                Some(order) => order
                    .iter()
                    .map(|call| format!("  {}\n", describe(&checked.history, partition, *call)))
                    .collect(),
                None => "  no valid order\n".to_string(),
            };
        }
    }
    text
}

fn explanation_text(history: &History, partition: usize, explanation: &Explanation) -> String {
    let Explanation {
        valid_order: order,
        state,
        unplaced_calls: candidates,
        conflicting_calls: conflict,
        ..
    } = explanation;
    let call = |call| describe(history, partition, call);
    let mut text = "  these operations have no valid order:\n".to_string();
    let omitted = conflict.len().saturating_sub(MAX_LISTED);
    if omitted > 0 {
        text += &format!("    {omitted} earlier operations are not shown\n");
    }
    for n in &conflict[omitted..] {
        text += &format!("    {}\n", call(*n));
    }
    let state = state.as_ref().map_or(String::new(), |state| {
        format!(", final state: {}", show_hidden_chars(state))
    });
    text += &format!(
        "  longest linearizable prefix: {n} operations{state}\n",
        n = order.len()
    );
    text += "  candidates for the next operation:\n";
    for candidate in candidates.iter().take(MAX_LISTED) {
        let reason = match candidate.can_be_next {
            true => "possible in this state, but leads to no valid order",
            false => "not possible in this state",
        };
        text += &format!("    {}: {reason}\n", call(candidate.call));
    }
    text
}

/// Describes an operation, with the line numbers of its invocation and its completion in the file.
fn describe(history: &History, partition: usize, call: u32) -> String {
    let (source, operation) = history.describe_call(partition, call);
    let completion = match source.completion_line {
        0 => "pending".to_string(),
        line => format!("completed in line {line}"),
    };
    format!(
        "process {process}: {operation} (invoked in line {line}, {completion})",
        process = source.process,
        operation = show_hidden_chars(&operation),
        line = source.invocation_line
    )
}

fn to_json(args: &CheckArgs, kind: ModelKind, path: &Path, checked: &Checked) -> Json {
    let call = |partition: usize, call: u32| {
        let (source, operation) = checked.history.describe_call(partition, call);
        json!({"process": source.process, "asked": source.invocation_line, "answered": source.completion_line,
               "what": operation})
    };
    let explanation = explanation(args, checked).map(|(partition, e)| {
        let calls = |calls: &[u32]| calls.iter().map(|n| call(partition, *n)).collect::<Vec<_>>();
        let candidates = e.unplaced_calls.iter();
        let next = candidates.map(|c| json!({"call": call(partition, c.call), "possible": c.can_be_next}));
        json!({"core": calls(&e.conflicting_calls), "prefix": calls(&e.valid_order), "state": e.state,
               "next": next.collect::<Vec<_>>(), "at": call(partition, e.violating_call)})
    });
    let orders = args.order.then(|| {
        let order = |partition| {
            let order = checked.history.find_valid_order(partition, &limits(args, &|| false))?;
            Some(order.iter().map(|n| call(partition, *n)).collect::<Vec<_>>())
        };
        (0..checked.history.partition_count()).map(order).collect::<Vec<_>>()
    });
    let Verdict {
        algorithm,
        summary,
        completed_call_count: completed,
        pending_call_count: pending,
        ..
    } = &checked.verdict;
    json!({"file": path, "format": checked.format, "model": kind.name(), "validity": validity(checked.verdict.validity),
           "by": algorithm, "summary": summary, "operations": completed + pending, "unanswered": pending,
           "keys": checked.partitions.len(), "cut_off": checked.truncation,
           "milliseconds": checked.time.as_secs_f64() * 1e3, "explanation": explanation, "orders": orders})
}

/// Runs `splitbrain convert`.
pub fn convert(args: &ConvertArgs) -> Result<ExitCode, Failure> {
    let reader = Reader::open(&args.path, args.format)?;
    let target = args.output.as_deref();
    let name = target.map_or("standard output".to_string(), |path| path.display().to_string());
    let failed = |e: std::io::Error| Failure::harness_error(format!("failed to write {name}: {e}"));
    let out: Box<dyn Write> = match target {
        Some(path) => Box::new(File::create(path).map_err(failed)?),
        None => Box::new(std::io::stdout()),
    };
    let mut writer = Writer::new(BufWriter::new(out), args.to);
    let mut written = Ok(());
    for event in reader {
        let event = event.map_err(|e| malformed(&args.path, &e))?;
        written = writer.write(&event);
        if written.is_err() {
            break;
        }
    }
    match written.and_then(|()| writer.finish()?.flush()) {
        // A closed pipe is not an error, because a reader such as `head` may exit early.
        Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe => Err(failed(e)),
        _ => Ok(ExitCode::SUCCESS),
    }
}
