//! Implements the commands `test`, `search` and `shrink`, and `run` with `--repeat` or `--until-fail`.
pub mod scorecard;
mod text;

use crate::args::scenarios::ScenarioArgs;
use crate::args::search::{RepeatArgs, SearchArgs, ShrinkArgs, StrategyChoice};
use crate::args::{RunArgs, TestArgs};
use crate::ci::CiFiles;
use crate::exit::{self, Failure};
use crate::output::{print, print_json};
use crate::status_line::StatusLine;
use crate::{interrupts, plan_flags};
use splitbrain_core::Nanos;
use splitbrain_experiment::plan_file::WrittenPlan;
use splitbrain_experiment::{
    Harness, Progress, RepeatOptions, Scenarios, ScorecardOptions, SearchGoal, SearchOptions, SearchStrategy,
    ShrinkOptions, Varied,
};
use splitbrain_protocols::registry::DEFAULT_PROTOCOL;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// The plan that `init` writes.
const DEFAULT_PLAN: &str = "splitbrain.toml";

/// Runs `splitbrain test`, which is a search that ends after its scorecard. `words` is its command line.
pub fn test(mut flags: RunArgs, args: TestArgs, mut words: Vec<OsString>) -> Result<ExitCode, Failure> {
    if !flags.names_subject() {
        if !Path::new(DEFAULT_PLAN).exists() {
            return Err(Failure::usage_error(format!(
                "this folder has no {DEFAULT_PLAN}: name a plan, or let `init` write one\n  \
                 for a compose project:  splitbrain init compose.yaml\n  \
                 for a program:          splitbrain init --servers redis -- python3 worker.py"
            )));
        }
        flags.plan = Some(DEFAULT_PLAN.into());
        // The commands of the rows need the file, because `run` has no default plan.
        words.insert(1, DEFAULT_PLAN.into());
    }
    search(&flags, &args.into(), &words)
}

/// Runs `splitbrain search`. `words` is its command line, from which the commands for single rows follow.
pub fn search(flags: &RunArgs, args: &SearchArgs, words: &[OsString]) -> Result<ExitCode, Failure> {
    refuse_single_run_flags(flags)?;
    let options = |written: &WrittenPlan| SearchOptions {
        runs: args.runs,
        time: args.time,
        first: (args.first.clone()).map(|checker| checker.map_or(SearchGoal::Failure, SearchGoal::Checker)),
        jobs: args.jobs,
        strategy: match args.strategy {
            StrategyChoice::Guided => SearchStrategy::Guided,
            StrategyChoice::Random => SearchStrategy::Random,
        },
        adds_faults: flags.faults().kinds.is_none(),
        varies: if args.no_vary { Vec::new() } else { not_set(written) },
        shrinks: !args.no_shrink,
        corpus: (!args.no_corpus).then(|| args.corpus.clone().unwrap_or(flags.store.join("corpus"))),
        shard: args.shard,
        fail_on: flags.fail_on.to_fail_on(),
    };
    let (mut ci, mut card) = (CiFiles::open(&args.ci)?, scorecard_options(flags, args, words)?);
    let earlier = args
        .failed
        .then(|| scorecard::latest_failure(&flags.store))
        .transpose()?;
    if let Some((earlier, _)) = &earlier {
        let failing = earlier.rows.iter().filter(|row| scorecard::needs_change(row));
        (card.selected, card.is_alone) = (Some(failing.map(|row| row.scenario.clone()).collect()), true);
    }
    card.baseline = std::mem::take(&mut ci.baseline);
    let is_printed = Arc::new(AtomicBool::new(false));
    if !flags.json {
        let (is_printed, style) = (Arc::clone(&is_printed), text::Style::of(flags, args.verbose));
        card.before_shrinking = Box::new(move |search| {
            StatusLine::new(false).clear();
            // If standard output is broken, the output of the result reports it.
            let _ = print(&text::format_search(search, &style));
            is_printed.store(true, Ordering::Relaxed);
        });
    }
    let search = with_status_line(&flags.store, flags.json, |harness| {
        let mut written = plan_flags::plan_for_search(flags, harness, card.selected.is_some() || card.is_alone)?;
        written.plan.seed = written.plan.seed.or(earlier.as_ref().map(|(_, seed)| *seed));
        harness.search_with_scorecard(&written.plan, &options(&written), &card)
    })?;
    let (outcome, style) = (&search.outcome, text::Style::of(flags, args.verbose));
    match is_printed.load(Ordering::Relaxed) {
        _ if flags.json => print_json(&search)?,
        true => print(&text::format_shrunk(&search, &style))?,
        false => print(&text::format_search(&search, &style))?,
    }
    if let Some(((earlier, _), card)) = earlier.as_ref().zip(search.scorecard.as_ref()).filter(|_| !flags.json) {
        print(&format!(
            "\nsince the last scorecard:\n{}",
            scorecard::format_comparison(earlier, card)
        ))?;
    }
    // The result was printed, so these errors do not change the exit code.
    outcome.save_error.as_ref().map(exit::print_error);
    let summarized = ci.append_summary(|| text::format_markdown(&search));
    summarized.as_ref().err().map(exit::print_error);
    Ok(ExitCode::from(outcome.exit_code))
}

fn scorecard_options(flags: &RunArgs, args: &SearchArgs, words: &[OsString]) -> Result<ScorecardOptions, Failure> {
    let mut card = ScorecardOptions::default();
    let takes_all = args.only_scorecard && flags.faults().kinds.is_none() && flags.faults().targets.is_none();
    // The name of a trial ends with its step, which keeps its letters.
    let fold = |name: &String| match name.trim() {
        name if name.starts_with("steps/") => name.to_string(),
        name => name.to_lowercase(),
    };
    let names = (args.scenario.as_ref()).map(|names| Vec::from_iter(names.iter().map(fold)));
    card.selected = names.or(takes_all.then(|| vec!["all".into()]));
    card.scenarios = Scenarios::read(&args.folders.folders)?;
    (card.rounds, card.is_alone, card.shrink_time) = (args.rounds, args.only_scorecard, args.shrink_time);
    card.command = scorecard::run_command(words.iter().skip(1).map(|it| it.to_string_lossy().into_owned()));
    if !flags.names_subject() {
        // The hint `test --failed` would otherwise select the default plan.
        card.command += &format!(" --system {}", DEFAULT_PROTOCOL.name());
    }
    Ok(card)
}

/// Returns the properties that the user has not set. A key or a flag fixes its property even at the default value.
fn not_set(written: &WrittenPlan) -> Vec<Varied> {
    let is_set = |property: &Varied| match property {
        Varied::Workload => written.sets(|keys| &keys.workload),
        Varied::Rate => written.sets(|keys| &keys.rate),
        Varied::TimeLimit => written.sets(|keys| &keys.time_limit),
        _ => false,
    };
    Vec::from_iter(Varied::ALL.into_iter().filter(|property| !is_set(property)))
}

/// Runs `splitbrain run` with `--repeat` or `--until-fail`.
pub fn run_repeatedly(
    flags: &RunArgs,
    scenario: &ScenarioArgs,
    args: &RepeatArgs,
    verbose: bool,
) -> Result<ExitCode, Failure> {
    refuse_single_run_flags(flags)?;
    let (plan, title) = plan_flags::plan_for_run(flags, scenario, &Harness::of_the_binary(&flags.store))?;
    let count = args.repeat.or(args.until_fail).unwrap_or(1);
    let options = RepeatOptions {
        until_failure: args.until_fail.is_some(),
        jobs: args.jobs,
        fail_on: flags.fail_on.to_fail_on(),
    };
    let outcome = with_status_line(&flags.store, flags.json, |harness| {
        harness.repeat(&plan, count, &options)
    })?;
    match flags.json {
        true => print_json(&outcome)?,
        false => print(&text::format_repeated(
            &outcome,
            &title,
            &text::Style::of(flags, verbose),
        ))?,
    }
    Ok(ExitCode::from(outcome.exit_code))
}

/// Runs `splitbrain shrink`.
pub fn shrink_run(args: &ShrinkArgs) -> Result<ExitCode, Failure> {
    let options = ShrinkOptions {
        checker: args.checker.clone(),
        runs: args.runs,
        min_rate: args.min_rate,
        jobs: args.jobs,
    };
    let (shrunk, was_interrupted) = with_status_line(&args.store, args.json, |harness| {
        Ok((
            harness.shrink(&args.path, &options)?,
            harness.cancellation().was_interrupted(),
        ))
    })?;
    match args.json {
        true => print_json(&shrunk)?,
        false => print(&format!("\n{}: {}", shrunk.kind, text::format_schedule(&shrunk, true)))?,
    }
    Ok(ExitCode::from(if was_interrupted { exit::INTERRUPTED } else { 0 }))
}

/// Returns an error if a flag needs a single run.
pub fn refuse_single_run_flags(flags: &RunArgs) -> Result<(), Failure> {
    if flags.pcap || flags.stop_on.is_some() || flags.sabotage.is_some() {
        return Err(Failure::usage_error(
            "--pcap and --stop-on need a single run: use them when you replay a stored run",
        ));
    }
    Ok(())
}

/// Executes `work` with a harness that shows its progress and handles interrupts.
pub fn with_status_line<T>(
    store: &Path,
    is_quiet: bool,
    work: impl FnOnce(&Harness) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let state = Mutex::new((StatusLine::new(is_quiet), String::new(), false));
    let harness = Harness::of_the_binary(store).with_progress(move |progress| {
        let (line, system, is_scoring) = &mut *state.lock().expect("only one thread reports progress");
        show(line, system, is_scoring, progress);
    });
    interrupts::cancel_runs_on_interrupt(&harness)?;
    work(&harness).inspect(|_| StatusLine::new(is_quiet).clear())
}

fn show(line: &mut StatusLine, system: &mut String, is_scoring: &mut bool, progress: Progress<'_>) {
    match progress {
        Progress::Starting(plan) => *system = plan.title(),
        Progress::SearchStarted {
            plan,
            jobs,
            follows_load,
            schedules,
        } => {
            let more = if follows_load { " or more" } else { "" };
            let continued = match schedules {
                0 => String::new(),
                n => format!(", continuing a corpus of {n} schedules"),
            };
            let (environment, seed) = (plan.environment, plan.seed.unwrap_or(0));
            line.print_permanent_line(&format!(
                "{system} in {environment}, seed {seed}, concurrent runs: {jobs}{more}{continued}"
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
            let parts = Vec::from_iter(runs.into_iter().chain(shrinking));
            if !parts.is_empty() {
                line.print_permanent_line(&parts.join("; "));
            }
        }
        Progress::ScorecardStarted { runs, time, speed, .. } => {
            let time = scorecard::rough_time(time.into());
            let speed = (speed > 1).then(|| format!(" at up to {speed} times real speed"));
            let runs = splitbrain_report::text::plural(runs as u64, "scenario", "scenarios");
            line.print_permanent_line(&format!(
                "the scorecard runs {runs}, and takes about {time}{}",
                speed.unwrap_or_default()
            ));
        }
        Progress::Unconfirmed {
            scenario,
            finding,
            causes,
            ..
        } => {
            let colon = if scenario.is_empty() { "" } else { ": " };
            let causes = String::from_iter(causes.iter().map(|cause| format!("; {cause}")));
            let text = format!(
                "{scenario}{colon}unconfirmed {}: {}{causes}",
                finding.kind, finding.title
            );
            line.print_permanent_line(&splitbrain_report::text::truncate_text(&text, 600));
        }
        Progress::Confirming { kind, .. } => line.print_permanent_line(&format!("repeating at real speed: {kind}")),
        Progress::ScenarioEnded { row, .. } => line.print_permanent_line(&scorecard::progress_line(row)),
        Progress::Found { run, finding } => {
            line.print_permanent_line(&format!("run {run}: {}: {}", finding.kind, finding.title));
        }
        Progress::Narrowed { dropped, why } => {
            line.print_permanent_line(&format!("continuing without {dropped}, because {why}"));
        }
        Progress::Diagnosed(cause) => line.print_permanent_line(&cause.headline()),
        Progress::Scored {
            done,
            unconfirmed,
            rows,
            elapsed,
            left,
        } => {
            *is_scoring = left.is_some();
            let Some(left) = left else { return };
            line.update(|| {
                let open = if unconfirmed > 0 {
                    format!(", {unconfirmed} more to confirm")
                } else {
                    String::new()
                };
                let (seconds, left) = (elapsed.as_secs(), scorecard::rough_time(left));
                format!("{seconds} s: {done} of {rows} rows{open}, about {left} left")
            });
        }
        Progress::Searched { search, elapsed } if !*is_scoring => line.update(|| {
            let states = match search.corpus.reached_state_count() {
                0 => String::new(),
                states => format!(", {states} states"),
            };
            let (seconds, runs, findings) = (elapsed.as_secs(), search.summary.runs, search.summary.findings.len());
            format!("{seconds} s: {runs} runs{states}, kinds of anomaly: {findings}")
        }),
        Progress::Restoring { why, .. } => {
            line.print_permanent_line(&format!("restoring the cluster, which has not recovered: {why}"));
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Command, parse_command_line};

    #[test]
    fn test_has_the_settings_of_a_search_for_only_the_scorecard() {
        let all = "--scenario a,b --scenarios c --rounds 2 --first --time 1m --jobs 3 --summary d --baseline e -v";
        for rest in ["", "p.toml --failed --seed 1", all] {
            let settings = |command: &str| {
                let line = format!("splitbrain {command} {rest}");
                let (flags, args) = match parse_command_line(line.split_whitespace()).unwrap().command {
                    Command::Test { test, flags } => (flags, SearchArgs::from(test)),
                    Command::Search { flags, search } => (flags, search),
                    other => panic!("{other:?}"),
                };
                let words = line.split_whitespace().skip(1).map(String::from);
                format!("{flags:?} {args:?} {}", scorecard::run_command(words))
            };
            assert_eq!(settings("test"), settings("search --only-scorecard"));
        }
    }

    #[test]
    fn a_key_in_a_file_fixes_its_property_as_its_flag_does() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "rate = 20").unwrap();
        for (word, is_varied) in [
            ("--rate=20", false),
            (file.path().to_str().unwrap(), false),
            ("--seed=1", true),
        ] {
            let Command::Search { flags, .. } = parse_command_line(["splitbrain", "search", word]).unwrap().command
            else {
                panic!("not a search")
            };
            let varied = not_set(&plan_flags::written_plan(&flags).unwrap());
            assert_eq!(varied.contains(&Varied::Rate), is_varied, "{word}");
        }
    }
}
