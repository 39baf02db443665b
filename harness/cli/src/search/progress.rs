//! Shows the progress of the commands that execute many runs.
use super::scorecard;
use crate::exit::Failure;
use crate::interrupts;
use crate::status_line::StatusLine;
use splitbrain_core::Nanos;
use splitbrain_experiment::{Harness, Progress};
use splitbrain_report::scorecard::RowResult;
use splitbrain_report::text::{plural, truncate_text};
use splitbrain_search::FindingKind;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

/// Time between two lines about the progress of a scorecard, without a terminal.
const SCORECARD_INTERVAL: Duration = Duration::from_secs(30);

/// What the progress shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    Nothing,
    /// The rows of a scorecard that the system has not survived.
    Rows,
    /// All rows, and the runs behind them.
    Runs,
}

struct Reporter {
    line: StatusLine,
    detail: Detail,
    system: String,
    is_scoring: bool,
    /// The kinds of finding that were shown as unconfirmed.
    announced: BTreeSet<FindingKind>,
    /// The headlines of the causes that were shown.
    named_causes: BTreeSet<String>,
}

/// Executes `work` with a harness that shows its progress and handles interrupts.
pub fn with_status_line<T>(
    store: &Path,
    is_quiet: bool,
    work: impl FnOnce(&Harness) -> Result<T, Failure>,
) -> Result<T, Failure> {
    with_progress(store, if is_quiet { Detail::Nothing } else { Detail::Runs }, work)
}

pub fn with_progress<T>(
    store: &Path,
    detail: Detail,
    work: impl FnOnce(&Harness) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let is_quiet = detail == Detail::Nothing;
    let reporter = Mutex::new(Reporter {
        line: StatusLine::new(is_quiet),
        detail,
        system: String::new(),
        is_scoring: false,
        announced: BTreeSet::new(),
        named_causes: BTreeSet::new(),
    });
    let harness = Harness::of_the_binary(store).with_progress(move |progress| {
        show(
            &mut reporter.lock().expect("only one thread reports progress"),
            progress,
        );
    });
    interrupts::cancel_runs_on_interrupt(&harness)?;
    work(&harness).inspect(|_| StatusLine::new(is_quiet).clear())
}

/// Says what a scorecard waits for.
fn awaited(active: &[&str]) -> String {
    match active {
        [] => String::new(),
        [only] => format!("; waiting for {}", truncate_text(only, 50)),
        [first, others @ ..] => format!("; waiting for {} and {} more", truncate_text(first, 50), others.len()),
    }
}

fn show(reporter: &mut Reporter, progress: Progress<'_>) {
    let Reporter {
        line,
        detail,
        system,
        is_scoring,
        announced,
        named_causes,
    } = reporter;
    let has_only_rows = *detail == Detail::Rows;
    match progress {
        Progress::Found { .. } | Progress::Searched { .. } if has_only_rows => {}
        Progress::ScenarioEnded { row, .. } if has_only_rows && row.result == RowResult::Survived => {}
        Progress::Unconfirmed { scenario, finding, .. } if has_only_rows => {
            let is_new = announced.insert(finding.kind.clone());
            let scenario = if scenario.is_empty() {
                "(several rows)"
            } else {
                scenario
            };
            is_new.then(|| line.print_permanent_line(&scorecard::aligned("unconfirmed", scenario, &finding.title)));
        }
        Progress::Starting(plan) => *system = plan.title(),
        Progress::SearchStarted {
            plan,
            jobs,
            follows_load,
            schedules,
        } => {
            let jobs = match follows_load {
                true => "as many as the machine carries".to_string(),
                false => jobs.to_string(),
            };
            let continued = match schedules {
                0 => String::new(),
                n => format!(", continuing a corpus of {n} schedules"),
            };
            let environment = plan.environment;
            let seed = plan.seed.unwrap_or(0);
            line.print_permanent_line(&format!(
                "{system} in {environment}, seed {seed}, concurrent runs: {jobs}{continued}"
            ));
        }
        Progress::Timed {
            time,
            episode,
            shrinking,
            ..
        } => {
            let seconds = |time: Nanos| format!("{:.0} s", time.as_secs_f64().ceil());
            let runs = time.map(|time| {
                format!(
                    "the runs end after {}, or at most one episode of {} later",
                    seconds(time),
                    seconds(episode)
                )
            });
            let shrinking = shrinking.map(|time| format!("shrinking then takes at most {}", seconds(time)));
            let parts: Vec<_> = runs.into_iter().chain(shrinking).collect();
            if !parts.is_empty() {
                line.print_permanent_line(&parts.join("; "));
            }
        }
        Progress::ScorecardStarted { runs, time, skips, .. } => {
            // With jumps, the time depends on the program, and on how many steps it has.
            let time = match skips {
                true => "skips idle time".into(),
                false => format!("takes about {}", scorecard::rough_time(time.into())),
            };
            let runs = plural(runs as u64, "run", "runs");
            line.print_permanent_line(&format!("the scorecard begins with {runs}, and {time}"));
        }
        Progress::Unconfirmed { scenario, finding, .. } => {
            let colon = if scenario.is_empty() { "" } else { ": " };
            let text = format!("{scenario}{colon}unconfirmed {}: {}", finding.kind, finding.title);
            line.print_permanent_line(&truncate_text(&text, 600));
        }
        Progress::ScenarioEnded { row, causes, .. } => {
            line.print_permanent_line(&scorecard::progress_line(row));
            for cause in causes.iter().filter(|cause| named_causes.insert(cause.to_string())) {
                line.print_permanent_line(&format!("{:13}{cause}", ""));
            }
        }
        Progress::Found { run, finding } => {
            line.print_permanent_line(&format!("run {run}: {}: {}", finding.kind, finding.title));
        }
        Progress::Narrowed { dropped, why } => {
            line.print_permanent_line(&format!("continuing without {dropped}, because {why}"));
        }
        Progress::Scored {
            done,
            seen,
            active,
            rows,
            elapsed,
            left,
        } => {
            *is_scoring = left.is_some();
            let Some(left) = left else { return };
            line.update_every(SCORECARD_INTERVAL, || {
                let seconds = elapsed.as_secs();
                let left = scorecard::rough_time(left);
                format!(
                    "{seconds} s, and {} for the programs: {done} of {rows} rows, about {left} left{}",
                    scorecard::rough_time(seen.into()),
                    awaited(active)
                )
            });
        }
        Progress::Searched { search, elapsed } if !*is_scoring => line.update(|| {
            let states = match search.corpus.reached_state_count() {
                0 => String::new(),
                states => format!(", {states} states"),
            };
            let seconds = elapsed.as_secs();
            let runs = search.summary.runs;
            let findings = search.summary.findings.len();
            format!("{seconds} s: {runs} runs{states}, kinds of anomaly: {findings}")
        }),
        Progress::Restoring { why, .. } => {
            line.print_permanent_line(&format!("restoring the cluster, which has not recovered: {why}"));
        }
        Progress::Busy(processors) => line.print_permanent_line(&format!(
            "other programs cause a load of {}, so fewer runs execute at the same time",
            plural(processors.round().max(1.0) as u64, "processor", "processors")
        )),
        Progress::Throttled { jobs, .. } => line.print_permanent_line(&format!(
            "a run has failed on this busy machine: trying it again; concurrent runs: {jobs}"
        )),
        Progress::Reproducing => line.print_permanent_line("reproducing the anomaly"),
        Progress::ShrinkStarted { kind, faults } => {
            line.print_permanent_line(&format!("shrinking the {kind}; faults: {faults}"));
        }
        Progress::Shrinking { runs, max_runs, faults } => {
            line.update(|| format!("{runs} of at most {max_runs} runs; faults in this trial: {faults}"));
        }
        Progress::Bisecting {
            version,
            runs,
            max_runs,
        } => {
            line.draw(&format!("{version}: {runs} of {max_runs} runs are clean"));
        }
        Progress::EntryRunning { version, rate, .. } => {
            line.print_permanent_line(&format!(
                "{version}: problem in {} of {} runs so far",
                rate.hits, rate.runs
            ));
        }
        Progress::VersionTested { version, rate, skipped } => line.print_permanent_line(&match skipped {
            Some(reason) => format!("{version} is skipped: {reason}"),
            None => format!("{version}: anomaly in {} of {} runs", rate.hits, rate.runs),
        }),
        _ => {}
    }
}
