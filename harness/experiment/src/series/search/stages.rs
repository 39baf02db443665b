//! Takes a search through its stages: the preparation, the runs, the conclusion, and the shrinking.
use super::conclusion::Conclusion;
use super::exploring::Exploring;
use super::findings::{Case, Explored};
use super::preparation::Series;
use super::scorecard::ScorecardOptions;
use super::session::Sought;
use super::shrink::{DEFAULT_MIN_REPRODUCTION_PERCENT, build_shrink_settings, shrink_and_save};
use super::summary::{ScoredSearch, SearchOutcome, StoredFinding};
use super::{SearchGoal, SearchOptions};
use crate::error::Error;
use crate::harness::Harness;
use crate::series::executor::RunExecutor;
use splitbrain_core::{Environment, Nanos, Plan};
use std::time::Instant;

const SIMULATED_TIME: Nanos = Nanos::secs(60);
const TIME_ON_HOSTS: Nanos = Nanos::secs(600);

pub fn search(
    harness: &Harness,
    written: &Plan,
    options: &SearchOptions,
    wanted: &ScorecardOptions,
    sought: Option<Sought>,
) -> Result<ScoredSearch, Error> {
    let mut series = Series::prepare(harness, written, options, wanted)?;
    let is_simulated = series.plan.environment == Environment::Sim;
    let default_time = if is_simulated { SIMULATED_TIME } else { TIME_ON_HOSTS };
    series.time = options.time.or(options.runs.is_none().then_some(default_time));
    let half = series.time.map_or(TIME_ON_HOSTS, |it| Nanos(it.0 / 2));
    let shrink_time = wanted.shrink_time.or((!is_simulated).then_some(half));
    let (mut conclusion, cases) = match is_simulated {
        true => {
            let Explored { outcome, cases, .. } = series.execute(None, sought)?;
            (Conclusion::new(&series, wanted, outcome, None, Vec::new()), cases)
        }
        false => explore_hosts(&mut series, wanted, shrink_time.filter(|_| options.shrinks), sought)?,
    };
    let has_cases = (conclusion.result.outcome.findings.iter()).any(|it| is_wanted(it, options));
    if options.shrinks && has_cases && !series.runs.was_interrupted() {
        if !is_simulated {
            conclusion.save(&series);
            (wanted.before_shrinking)(&conclusion.result);
        }
        series.runs.deadline = shrink_time.and_then(|time| Instant::now().checked_add(time.into()));
        series.runs.stops_at_deadline = true;
        shrink_findings(&mut conclusion.result.outcome, cases, options, &series.runs);
    }
    Ok(conclusion.finish(&series))
}

fn explore_hosts<'a>(
    series: &mut Series<'a>,
    wanted: &'a ScorecardOptions,
    shrink_time: Option<Nanos>,
    sought: Option<Sought>,
) -> Result<(Conclusion, Vec<Case>), Error> {
    let mut hosts = series.hosts(true)?;
    let mut exploring = Exploring::new(series, &hosts, wanted)?;
    exploring
        .scoring
        .iter()
        .for_each(|it| it.announce(&hosts, &series.runs));
    series.announce_end(&hosts, shrink_time);
    let Explored { outcome, cases, leads } = series.execute(Some((&mut hosts, &mut exploring)), sought)?;
    let (card, proposals) = (exploring.scoring.map(|it| it.card), exploring.proposals);
    let mut conclusion = Conclusion::new(series, wanted, outcome, card, hosts.unconfirmed);
    conclusion.result.leads = leads;
    if let Some(card) = conclusion
        .result
        .scorecard
        .as_mut()
        .filter(|_| proposals.has_episodes())
    {
        proposals.exploration.add_coverage(card);
    }
    Ok((conclusion, cases))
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
