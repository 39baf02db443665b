//! Implements `splitbrain search`, and `splitbrain run` with `--repeat` or `--until-fail`.
//!
//! Searching and repeating both execute many runs. For each kind of anomaly, they store the first run that shows it.
//! The crate `splitbrain-search` selects the plans. A search saves useful fault schedules (its corpus) in
//! `STORE/corpus/`, in one file for each plan. The summary of a search is stored in `STORE/searches/`.
mod baseline;
mod executor;
mod files;
mod mutants;
mod scratch;
mod session;
mod shrink;
mod summary;

pub use mutants::test_mutants;
pub use shrink::shrink_run;

use crate::args::search::{DEFAULT_MIN_REPRODUCTION_PERCENT, RepeatArgs, SearchArgs, StrategyChoice};
use crate::args::{RunArgs, Shard};
use crate::exit::{self, Failure};
use crate::run;
use crate::status_line::StatusLine;
use executor::{FinishedRun, RunExecutor};
use files::{CorpusFiles, save_json};
use session::{Budget, prepare_plan, start_search};
use splitbrain_core::{Environment, Nanos, Plan, Severity, Validity, seed};
use splitbrain_runner::run_store::{self, SEARCHES_FOLDER};
use splitbrain_search::{FindingKind, Observation, Search, Strategy};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};
use summary::{SearchOutcome, StoredFinding};

/// How often a search saves its fault schedules, so that little work is lost if the process is killed.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// A run that shows an anomaly. Shrinking starts from the fault schedule of this run.
struct Case {
    plan: Plan,
    observation: Observation,
    folder: Option<PathBuf>,
}

/// Runs `splitbrain search`.
pub fn search(flags: &RunArgs, args: &SearchArgs) -> Result<ExitCode, Failure> {
    let mut plan = prepare_plan(flags, true)?;
    let checker = args.first.clone().flatten();
    checker.as_deref().map_or(Ok(()), shrink::validate_checker_name)?;
    let shard = args.shard.unwrap_or(Shard::WHOLE);
    if args.runs.is_some_and(|runs| runs < shard.count) {
        return Err(Failure::usage_error(format!(
            "--shard {shard} needs at least --runs {}",
            shard.count
        )));
    }
    let seed = plan.seed.unwrap_or_else(run::random_seed);
    plan.seed = Some((args.shard).map_or(seed, |shard| seed::derive_seed(seed, &format!("shard {shard}"))));
    let mut search = start_search(&plan, args.strategy)?;
    let uses_corpus = !args.no_corpus && args.strategy == StrategyChoice::Guided;
    let folder = args.corpus.clone().unwrap_or(flags.store.join("corpus"));
    let corpus = uses_corpus.then(|| CorpusFiles::new(folder, &plan, args.shard));
    corpus
        .iter()
        .try_for_each(|files| files.read_into(&mut search.corpus))?;
    let default_time = Nanos::secs(if plan.environment == Environment::Sim { 60 } else { 600 });
    let is_goal = |kind: &FindingKind| match &checker {
        Some(checker) => kind.checker == *checker,
        None => kind.severity >= flags.fail_on.min_severity(),
    };
    let budget = Budget {
        runs: shard.assigned_run_count(args.runs.unwrap_or(u64::MAX)),
        time: args.time.or(args.runs.is_none().then_some(default_time)),
        stops_at: &|kind| args.first.is_some() && is_goal(kind),
    };
    let mut runs = RunExecutor::new(&plan, args.jobs, &flags.store)?;
    runs.fail_on = flags.fail_on.clone();
    let mut progress = StatusLine::new(flags.json);
    let started = run_store::format_timestamp(SystemTime::now());
    let (mut outcome, cases) = explore(&plan, &mut search, &budget, &mut runs, &mut progress, corpus.as_ref())?;
    let mut cases = Vec::from_iter(outcome.findings.iter_mut().zip(cases));
    // Shrinking can take minutes, so violations are first.
    cases.sort_by_key(|(finding, _)| std::cmp::Reverse(finding.group.kind.severity));
    for (finding, case) in cases {
        let is_wanted = args.first.is_none() || is_goal(&finding.group.kind);
        if is_wanted && !args.no_shrink && !runs.was_interrupted() {
            let settings = shrink::build_shrink_settings(
                &case.plan,
                finding.group.kind.clone(),
                None,
                DEFAULT_MIN_REPRODUCTION_PERCENT,
            );
            let original = case.folder.as_deref();
            match shrink::shrink_and_save(&case.plan, case.observation, original, &settings, &runs, &mut progress) {
                Ok(minimal) => finding.minimal = minimal,
                Err(error) => _ = outcome.first_failure.get_or_insert((error.message().to_string(), None)),
            }
        }
    }
    progress.clear();
    outcome.print(flags.json)?;
    let name = format!("{started}-{}.json", outcome.seed);
    // The result was printed, so this error does not change the exit code.
    if let Err(failure) = save_json(&flags.store.join(SEARCHES_FOLDER).join(name), &outcome) {
        failure.print_error();
    }
    // Most schedules of a search contain faults that miss their target, so single unknown verdicts are expected.
    let fails_on_unknown = flags.fail_on.exit_code(&[Validity::Unknown]) == exit::PROMISE_VIOLATED;
    let (unknown, all) = (search.summary.unknown_runs, search.summary.runs);
    let is_unknown = unknown == all || (unknown > 0 && fails_on_unknown);
    Ok(exit_code(flags, &outcome, &runs, is_unknown))
}

/// Runs `splitbrain run` with `--repeat` or `--until-fail`.
pub fn run_repeatedly(flags: &RunArgs, args: &RepeatArgs) -> Result<ExitCode, Failure> {
    let mut plan = prepare_plan(flags, false)?;
    // In the simulator, the same seed would give the same run.
    let strategy = match plan.seed {
        Some(_) if plan.environment != Environment::Sim => Strategy::SameSeed,
        _ => Strategy::Random,
    };
    plan.seed.get_or_insert_with(run::random_seed);
    let mut search =
        Search::new(&plan, &executor::create_header_and_nemesis(&plan)?.0, strategy).map_err(Failure::usage_error)?;
    let budget = Budget {
        runs: args.repeat.or(args.until_fail).unwrap_or(1),
        time: None,
        stops_at: &|kind| args.until_fail.is_some() && kind.severity >= flags.fail_on.min_severity(),
    };
    let mut runs = RunExecutor::new(&plan, args.jobs, &flags.store)?;
    runs.fail_on = flags.fail_on.clone();
    let mut progress = StatusLine::new(flags.json);
    let (mut outcome, _) = explore(&plan, &mut search, &budget, &mut runs, &mut progress, None)?;
    outcome.compute_failure_rate_bound(flags.fail_on.min_severity());
    progress.clear();
    outcome.print(flags.json)?;
    Ok(exit_code(flags, &outcome, &runs, search.summary.unknown_runs > 0))
}

/// Executes runs until a limit in `budget` is reached. Returns a summary and one example run for each kind of anomaly.
/// The example is the run with the fewest faults before the anomaly.
fn explore(
    plan: &Plan,
    search: &mut Search,
    budget: &Budget,
    runs: &mut RunExecutor,
    progress: &mut StatusLine,
    corpus: Option<&CorpusFiles>,
) -> Result<(SearchOutcome, Vec<Case>), Failure> {
    let (mut outcome, mut cases, mut folders) = (SearchOutcome::new(plan), Vec::new(), Vec::new());
    let (began, mut saved) = (Instant::now(), Instant::now());
    let continued = match search.corpus.schedule_count() {
        0 => String::new(),
        n => format!(", continuing a corpus of {n} schedules"),
    };
    let (system, environment, jobs) = (&plan.system, plan.environment, runs.jobs);
    progress.print_permanent_line(&format!(
        "{system} in {environment}, seed {}, concurrent runs: {jobs}{continued}",
        outcome.seed
    ));
    budget.run_until_exhausted(search, runs, &mut |search, runs, plan, run, new| {
        let FinishedRun { observation, folder } = run;
        let failure = observation.failure.clone().filter(|_| outcome.first_failure.is_none());
        let groups = &search.summary.findings;
        let is_simpler = |n: &usize| {
            let (kind, case): (_, &Case) = (&groups[*n].kind, &cases[*n]);
            let faults = observation.fault_count_before_finding(kind);
            faults.is_some()
                && faults < case.observation.fault_count_before_finding(kind)
                && observation.failure.is_none()
        };
        let simpler = Vec::from_iter((0..cases.len()).filter(is_simpler));
        // A run on hosts cannot be repeated exactly, so its history must be kept.
        let is_stored = !new.is_empty() || failure.is_some() || (!simpler.is_empty() && folder.is_some());
        let dir = if is_stored {
            runs.persist_run(plan, folder)?.map(|dir| dir.path)
        } else {
            None
        };
        let case = || Case {
            plan: plan.clone(),
            observation: observation.clone(),
            folder: dir.clone(),
        };
        simpler.into_iter().for_each(|n| cases[n] = case());
        for finding in observation
            .findings
            .iter()
            .filter(|finding| new.contains(&finding.kind))
        {
            progress.print_permanent_line(&format!(
                "run {}: {}: {}",
                search.summary.runs, finding.kind, finding.title
            ));
            cases.push(case());
            folders.push((dir.clone(), began.elapsed().as_secs_f64()));
        }
        outcome.first_failure = outcome.first_failure.take().or(failure.map(|why| (why, dir)));
        if let Some(files) = corpus.filter(|_| saved.elapsed() > SAVE_INTERVAL) {
            files.save_and_merge_shards(&mut search.corpus)?;
            saved = Instant::now();
        }
        progress.update(|| {
            let (runs, findings, states) = (
                search.summary.runs,
                search.summary.findings.len(),
                search.corpus.reached_state_count(),
            );
            let states = if states > 0 {
                format!(", {states} states")
            } else {
                String::new()
            };
            format!(
                "{} s: {runs} runs{states}, kinds of anomaly: {findings}",
                began.elapsed().as_secs()
            )
        });
        Ok(())
    })?;
    corpus.map_or(Ok(()), |files| files.save_and_merge_shards(&mut search.corpus))?;
    let stored = search.summary.findings.iter().cloned().zip(folders);
    outcome.findings = Vec::from_iter(stored.map(|(group, (run, first_seconds))| StoredFinding {
        group,
        first_seconds,
        run,
        minimal: None,
    }));
    (outcome.summary, outcome.seconds) = (search.summary.clone(), began.elapsed().as_secs_f64());
    Ok((outcome, cases))
}

fn exit_code(flags: &RunArgs, outcome: &SearchOutcome, runs: &RunExecutor, is_unknown: bool) -> ExitCode {
    let results = outcome
        .findings
        .iter()
        .map(|finding| match finding.group.kind.severity {
            Severity::Violation => Validity::Invalid,
            Severity::Hazard => Validity::ValidWithHazards,
        });
    let overall = if is_unknown { Validity::Unknown } else { Validity::Valid };
    ExitCode::from(
        match flags.fail_on.exit_code(&Vec::from_iter(results.chain([overall]))) {
            exit::PROMISE_VIOLATED => exit::PROMISE_VIOLATED,
            _ if runs.was_interrupted() => exit::INTERRUPTED,
            _ if outcome.first_failure.is_some() => exit::HARNESS_ERROR,
            code => code,
        },
    )
}
