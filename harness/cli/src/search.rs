//! Implements the commands `test`, `search` and `shrink`, and `run` with `--repeat` or `--until-fail`.
mod progress;
pub mod scorecard;
mod text;

pub use progress::with_status_line;

use crate::args::scenarios::ScenarioArgs;
use crate::args::search::{RepeatArgs, SearchArgs, ShrinkArgs, StrategyChoice};
use crate::args::{RunArgs, TestArgs};
use crate::ci::CiFiles;
use crate::exit::{self, Failure};
use crate::output::{print, print_json};
use crate::plan_flags;
use crate::status_line::StatusLine;
use progress::{Detail, with_progress};
use splitbrain_experiment::plan_file::WrittenPlan;
use splitbrain_experiment::scorecard::Scorecard;
use splitbrain_experiment::{
    Harness, RepeatOptions, Scenarios, ScorecardOptions, ScoredSearch, SearchGoal, SearchOptions, SearchStrategy,
    ShrinkOptions, Varied,
};
use splitbrain_protocols::registry::DEFAULT_PROTOCOL;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The plan that `init` writes.
const DEFAULT_PLAN: &str = "splitbrain.toml";

/// Runs `splitbrain test`. `words` is its command line.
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
    let (ends_if_void, args) = (args.ends_if_void(), SearchArgs::from(args));
    let mut request = Request::read(&flags, &args, &words)?;
    request.card.ends_if_void = ends_if_void;
    let result = request.execute(if args.verbose { Detail::Runs } else { Detail::Rows })?;
    if let Some(card) = result.scorecard.as_ref().filter(|_| !flags.json) {
        print(&text::format_test(
            &result,
            card,
            &text::Style::of(&flags, args.verbose),
        ))?;
        print(&request.comparison(&result))?;
        print(&format!(
            "\n{}",
            scorecard::format_verdict(card, result.outcome.exit_code)
        ))?;
    }
    request.finish(&result)
}

/// Runs `splitbrain search`. `words` is its command line, from which the commands for single rows follow.
pub fn search(flags: &RunArgs, args: &SearchArgs, words: &[OsString]) -> Result<ExitCode, Failure> {
    let (mut request, is_printed) = (Request::read(flags, args, words)?, Arc::new(AtomicBool::new(false)));
    if !flags.json {
        let (is_printed, style) = (Arc::clone(&is_printed), text::Style::of(flags, args.verbose));
        request.card.before_shrinking = Box::new(move |search| {
            StatusLine::new(false).clear();
            // If standard output is broken, the output of the result reports it.
            let _ = print(&text::format_search(search, &style));
            is_printed.store(true, Ordering::Relaxed);
        });
    }
    let (result, style) = (request.execute(Detail::Runs)?, text::Style::of(flags, args.verbose));
    match is_printed.load(Ordering::Relaxed) {
        _ if flags.json => {}
        true => print(&(text::format_shrunk(&result, &style) + &request.comparison(&result)))?,
        false => print(&(text::format_search(&result, &style) + &request.comparison(&result)))?,
    }
    request.finish(&result)
}

/// What the flags of `test` or `search` ask for.
struct Request<'a> {
    flags: &'a RunArgs,
    args: &'a SearchArgs,
    card: ScorecardOptions,
    ci: CiFiles,
    /// The scorecard whose rows `--failed` repeats, and its seed.
    earlier: Option<(Scorecard, u64)>,
}

impl<'a> Request<'a> {
    fn read(flags: &'a RunArgs, args: &'a SearchArgs, words: &[OsString]) -> Result<Request<'a>, Failure> {
        refuse_single_run_flags(flags)?;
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
        Ok(Request {
            flags,
            args,
            card,
            ci,
            earlier,
        })
    }

    fn execute(&self, detail: Detail) -> Result<ScoredSearch, Failure> {
        let Request {
            flags,
            args,
            card,
            earlier,
            ..
        } = self;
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
        with_progress(
            &flags.store,
            if flags.json { Detail::Nothing } else { detail },
            |harness| {
                let mut written =
                    plan_flags::plan_for_search(flags, harness, card.selected.is_some() || card.is_alone)?;
                written.plan.seed = written.plan.seed.or(earlier.as_ref().map(|(_, seed)| *seed));
                harness.search_with_scorecard(&written.plan, &options(&written), card)
            },
        )
    }

    fn comparison(&self, result: &ScoredSearch) -> String {
        let both = self.earlier.iter().zip(&result.scorecard);
        let changes = both.map(|((earlier, _), card)| scorecard::format_comparison(earlier, card));
        String::from_iter(changes.map(|text| format!("\nsince the last scorecard:\n{text}")))
    }

    /// Prints the JSON, and writes the summary.
    fn finish(self, result: &ScoredSearch) -> Result<ExitCode, Failure> {
        if self.flags.json {
            print_json(result)?;
        }
        // The result was printed, so these errors do not change the exit code.
        result.outcome.save_error.as_ref().map(exit::print_error);
        let summarized = self.ci.append_summary(|| text::format_markdown(result));
        summarized.as_ref().err().map(exit::print_error);
        Ok(ExitCode::from(result.outcome.exit_code))
    }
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
