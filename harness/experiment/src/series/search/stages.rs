//! Takes a search through its stages: the preparation, the runs, the comparison with the baseline, and the shrinking.
use super::acceleration::Accelerator;
use super::exploration::Exploration;
use super::files::{CorpusFiles, save_json};
use super::findings::Case;
use super::pool::OnHosts;
use super::proposals::Proposals;
use super::scenarios::Setting;
use super::scorecard::{Card, Permission, ScorecardOptions, save_latest};
use super::session::{Budget, SearchStrategy, Sought, start_search};
use super::shrink::{DEFAULT_MIN_REPRODUCTION_PERCENT, build_shrink_settings, shrink_and_save};
use super::summary::{ScoredSearch, SearchOutcome, StoredFinding};
use super::timetable::Timetable;
use super::{SearchGoal, SearchOptions, Varied, exit_code_of_runs, explore};
use crate::error::Error;
use crate::harness::Harness;
use crate::harness::progress::Progress;
use crate::harness::shard::Shard;
use crate::runs::run;
use crate::series::executor::RunExecutor;
use splitbrain_core::model::{Model, Placement, Speed};
use splitbrain_core::{Environment, Nanos, Plan, Severity, seed};
use splitbrain_runner::run_store::{self, SEARCHES_FOLDER};
use std::time::{Instant, SystemTime};

const SIMULATED_TIME: Nanos = Nanos::secs(60);
const TIME_ON_HOSTS: Nanos = Nanos::secs(600);

pub fn search(
    harness: &Harness,
    written: &Plan,
    options: &SearchOptions,
    card: &ScorecardOptions,
    sought: Option<Sought>,
) -> Result<ScoredSearch, Error> {
    let (began, started) = (Instant::now(), run_store::format_timestamp(SystemTime::now()));
    let (written, plan) = prepare(harness, written, options, card)?;
    let mut search = start_search(&harness.registry, &plan, options.strategy)?;
    let folder = options
        .corpus
        .clone()
        .filter(|_| options.strategy == SearchStrategy::Guided);
    let corpus = folder.map(|folder| CorpusFiles::new(folder, &plan, options.shard));
    (corpus.iter()).try_for_each(|files| files.read_into(&mut search.corpus))?;
    let is_simulated = plan.environment == Environment::Sim;
    let default_time = if is_simulated { SIMULATED_TIME } else { TIME_ON_HOSTS };
    let time = options
        .time
        .or((options.runs.is_none() && !card.is_alone).then_some(default_time));
    let budget = Budget {
        runs: (options.shard.unwrap_or(Shard::WHOLE)).assigned_run_count(options.runs.unwrap_or(u64::MAX)),
        time,
        stops_at: &|kind| options.is_goal(kind),
        sought,
    };
    let mut runs = RunExecutor::new(harness, &plan, options.jobs, &options.fail_on)?;
    let shrinks = options.shrinks && !card.is_alone;
    let shrink_time = card
        .shrink_time
        .or((!is_simulated).then(|| time.map_or(TIME_ON_HOSTS, |it| Nanos(it.0 / 2))));
    // The preparation counts, because it can include the start of a compose project.
    let deadline = time.and_then(|time| began.checked_add(time.into()));
    let on_hosts = (!is_simulated).then(|| prepare_hosts(&runs, &written, &plan, options, card, deadline));
    let mut on_hosts = on_hosts.transpose()?;
    if let Some(
        hosts @ OnHosts {
            timetable,
            card,
            accelerator,
            ..
        },
    ) = &on_hosts
    {
        if let Some(card) = card {
            let (time, speed) = (hosts.estimate(&runs), accelerator.pacing.map_or(1, |it| it.top));
            let runs = card.waiting_plans().len();
            harness.report(Progress::ScorecardStarted { runs, time, speed });
        }
        let (episode, shrinking) = (timetable.episode, shrink_time.filter(|_| shrinks));
        harness.report(Progress::Timed {
            time,
            episode,
            shrinking,
        });
    }
    let (mut outcome, cases) = explore(
        &plan,
        &mut search,
        &budget,
        &mut runs,
        corpus.as_ref(),
        on_hosts.as_mut(),
    )?;
    outcome.note_broken_cluster(&runs);
    let mut unconfirmed = Vec::from_iter(on_hosts.iter_mut().flat_map(|hosts| hosts.unconfirmed.drain(..)));
    unconfirmed.retain(|it| outcome.findings.iter().all(|found| found.group.kind != it.kind));
    let has_open_failure = on_hosts
        .iter()
        .flat_map(|hosts| &hosts.card)
        .any(|card| card.has_open_failure(&plan, &unconfirmed));
    let scorecard = on_hosts.and_then(|hosts| {
        let mut card = hosts.card?;
        if runs.was_interrupted() {
            card.end_early("the test was interrupted");
        } else if options.first.is_some() && outcome.findings.iter().any(|it| options.is_goal(&it.group.kind)) {
            card.end_early("--first has ended the test");
        }
        let mut scorecard = card.finish(&plan);
        let proposals = hosts.proposals.iter().filter(|proposals| proposals.has_episodes());
        proposals.for_each(|proposals| proposals.exploration.add_coverage(&mut scorecard));
        let of_no_row = unconfirmed
            .iter()
            .filter(|it| scorecard.rows.iter().all(|row| !row.summary.starts_with(&it.title)));
        scorecard.other_unconfirmed = of_no_row.map(ToString::to_string).collect();
        Some(scorecard)
    });
    let title = plan.title();
    let mut result = ScoredSearch {
        outcome,
        scorecard,
        title,
        unconfirmed,
    };
    let counted = compare_with_baseline(&mut result, &plan, card, options.fail_on.min_severity());
    let save = |result: &mut ScoredSearch| {
        let file = (harness.store.join(SEARCHES_FOLDER)).join(format!("{started}-{}.json", result.outcome.seed));
        result.outcome.save_error = save_json(&file, result)
            .and_then(|()| save_latest(&harness.store, result))
            .err();
    };
    if shrinks && !runs.was_interrupted() && result.outcome.findings.iter().any(|it| is_wanted(it, options)) {
        if !is_simulated {
            save(&mut result);
            (card.before_shrinking)(&result);
        }
        runs.deadline = shrink_time.and_then(|time| Instant::now().checked_add(time.into()));
        runs.stops_at_deadline = true;
        shrink_findings(&mut result.outcome, cases, options, &runs);
    }
    save(&mut result);
    let outcome = &mut result.outcome;
    // Most schedules of a search contain faults that miss their target, so single unknown verdicts are expected.
    let is_unknown = (options.fail_on).lacks_verdicts(outcome.judged_runs(), outcome.summary.runs);
    // Who asks for scenarios must not get a success without their results.
    let is_asked = card.is_alone || card.selected.is_some();
    let is_incomplete = is_asked && result.scorecard.as_ref().is_some_and(|card| card.gaps().is_some());
    outcome.exit_code = exit_code_of_runs(outcome, counted, &runs, is_unknown || is_incomplete || has_open_failure);
    Ok(result)
}

/// Checks the settings, and returns two complete plans. The first has the faults, the check of the standbys and the
/// speed that the user has written. The second has those of the search, and its seed.
pub(super) fn prepare(
    harness: &Harness,
    written: &Plan,
    options: &SearchOptions,
    card: &ScorecardOptions,
) -> Result<(Model, Model), Error> {
    let mut plan = written.clone();
    if card.is_alone {
        plan.script.clear();
    }
    let asks_for_scenarios = card.is_alone || card.selected.is_some();
    let shard = options.shard.unwrap_or(Shard::WHOLE);
    let problem = if plan.has_episodes() {
        "a search cannot add faults to a script with episodes: remove the script, or use `run --repeat`".to_string()
    } else if asks_for_scenarios && plan.environment == Environment::Sim {
        "a scorecard needs real hosts: add --env local".to_string()
    } else if asks_for_scenarios && (plan.upgrade_to.is_some() || card.rounds == 0) {
        "a search with --upgrade-to or --rounds 0 has no scorecard: remove this flag".to_string()
    } else if options.runs.is_some_and(|runs| runs < shard.count) {
        format!("--shard {shard} needs at least --runs {}", shard.count)
    } else {
        if let Some(SearchGoal::Checker(name)) = &options.first {
            harness.registry.validate_checker_name(name)?;
        }
        let mut plan = harness.prepare_series(&plan, options.adds_faults)?;
        let written = plan.with(|it| (it.faults, it.check_standbys) = (written.faults.clone(), written.check_standbys));
        if plan.speed.is_some() {
            // Only the accelerator gives a run a speed, so that shrinking and stored schedules have the real one.
            plan.set_speed(Speed::REAL);
        }
        let seed = plan.seed.unwrap_or_else(run::random_seed);
        let seed = (options.shard).map_or(seed, |shard| seed::derive_seed(seed, &format!("shard {shard}")));
        plan.edit(|plan| plan.seed = Some(seed));
        return Ok((written, plan));
    };
    Err(Error::usage_error(problem))
}

pub(super) fn prepare_hosts<'a>(
    runs: &RunExecutor<'a>,
    written: &Model,
    plan: &Model,
    options: &SearchOptions,
    wanted: &'a ScorecardOptions,
    deadline: Option<Instant>,
) -> Result<OnHosts<'a>, Error> {
    let (harness, mut varied) = (runs.harness, options.varies.clone());
    varied.retain(|property| match property {
        Varied::Faults => options.adds_faults && written.faults.kinds.is_empty() && written.faults.targets.is_empty(),
        // Some workloads cannot check the standbys.
        Varied::Workload => written.check_standbys != Some(true),
        _ => true,
    });
    let setting = Setting::new(plan, harness.registry.system_of(plan)?.as_ref());
    let (permission, shard) = (Permission::of(written), options.shard.unwrap_or(Shard::WHOLE));
    let (timeout, fails_from) = (setting.header.failure_timeout(), options.fail_on.min_severity());
    let mut accelerator = Accelerator::new(harness, written, plan, timeout, fails_from);
    // Only a scorecard that has failed can do without the proofs of its hazards. A baseline can excuse its violations.
    accelerator.proves_each_kind = !wanted.is_alone
        || !matches!(options.first, None | Some(SearchGoal::Failure))
        || fails_from == Severity::Hazard
        || !wanted.baseline.is_empty();
    let mut card = Card::new(
        &harness.registry,
        &setting,
        &permission,
        wanted,
        shard,
        fails_from,
        accelerator.is_fast(),
    )?;
    card.has_deadline = deadline.is_some() || options.runs.is_some();
    if matches!(plan.placement, Placement::Containers | Placement::ComposeProject) {
        card.share_clusters(runs.jobs);
    }
    let proposals = (!wanted.is_alone).then(|| {
        let varies_rate = varied.contains(&Varied::Rate) && plan.rate == Plan::new("", plan.environment).rate;
        let cases = card.cases().cloned().collect();
        let exploration = Exploration::new(&harness.registry, &setting, &permission, cases, varies_rate);
        Proposals::new(harness, plan, options.strategy, &varied, exploration)
    });
    let proposals = proposals.transpose()?;
    let has_card = wanted.selected.is_some() || proposals.as_ref().is_none_or(Proposals::has_episodes);
    Ok(OnHosts {
        timetable: Timetable::new(deadline, plan, &setting.stage, runs.jobs).at_speed(accelerator.pacing),
        accelerator: accelerator.into(),
        card: (has_card && wanted.rounds > 0).then_some(card),
        proposals,
        setting,
        unconfirmed: Vec::new(),
    })
}

/// Returns the severities that decide the exit code. Adds the failing findings that no row has to the scorecard.
fn compare_with_baseline(
    result: &mut ScoredSearch,
    plan: &Plan,
    options: &ScorecardOptions,
    fails_from: Severity,
) -> Vec<Severity> {
    let is_new = |found: &&StoredFinding| {
        let kinds = [Some(&found.group.kind), found.follows.as_ref()];
        !kinds
            .into_iter()
            .flatten()
            .any(|kind| options.baseline.knows_in_search(plan, kind))
    };
    let new = Vec::from_iter(result.outcome.findings.iter().filter(is_new));
    let mut counted = Vec::from_iter(new.iter().map(|found| found.group.kind.severity));
    if let Some(card) = &mut result.scorecard {
        let failing = Vec::from_iter(card.rows.iter().filter(|row| row.fails));
        counted.extend((!failing.is_empty()).then_some(Severity::Violation));
        let others = new.iter().filter(|it| it.follows.is_none()).map(|it| &it.group);
        let others = others.filter(|it| it.kind.severity >= fails_from);
        let others = others.filter(|it| failing.iter().all(|row| !row.anomalies.contains(&it.kind.to_string())));
        card.other_failures = others.map(|group| format!("{}: {}", group.kind, group.title)).collect();
    }
    counted
}

fn is_wanted(finding: &StoredFinding, options: &SearchOptions) -> bool {
    let is_named = matches!(options.first, Some(SearchGoal::Checker(_) | SearchGoal::Kinds(_)));
    (options.first.is_none() || options.is_goal(&finding.group.kind)) && (finding.follows.is_none() || is_named)
}

fn shrink_findings(outcome: &mut SearchOutcome, cases: Vec<Case>, options: &SearchOptions, runs: &RunExecutor) {
    let began = Instant::now();
    let mut cases = Vec::from_iter(outcome.findings.iter_mut().zip(cases));
    // The time may not suffice for all, so violations are first.
    cases.sort_by_key(|(finding, _)| std::cmp::Reverse(finding.group.kind.severity));
    for (finding, case) in cases.into_iter().filter(|(finding, _)| is_wanted(finding, options)) {
        if runs.was_interrupted() || runs.is_late() || runs.broken_cluster.get().is_some() {
            break;
        }
        let kind = finding.group.kind.clone();
        let settings = build_shrink_settings(&case.plan, kind, None, DEFAULT_MIN_REPRODUCTION_PERCENT);
        match shrink_and_save(&case.plan, case.observation, case.folder.as_deref(), &settings, runs) {
            Ok(minimal) => finding.minimal = minimal,
            Err(error) => _ = outcome.first_failure.get_or_insert((error.message().to_string(), None)),
        }
    }
    outcome.total_seconds += began.elapsed().as_secs_f64();
}
