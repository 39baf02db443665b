//! Searches for fault schedules that cause anomalies, and repeats runs.
//!
//! Searching and repeating both execute many runs. For each kind of anomaly, they store the first run that shows it.
//! The crate `splitbrain-search` selects the plans. A search saves useful fault schedules (its corpus) in
//! `STORE/corpus/`, in one file for each plan. The summary of a search is stored in `STORE/searches/`.
mod acceleration;
mod baseline;
mod bisect;
#[cfg(test)]
mod combinations;
mod conclusion;
mod confirmation;
mod corpus_name;
mod exploration;
mod exploring;
mod files;
mod findings;
mod follow_up;
mod forecast;
pub mod known_bugs;
mod mutants;
mod pool;
mod preparation;
mod proposals;
mod proven;
mod repeats;
mod scenarios;
mod scorecard;
mod scoring;
mod session;
mod shrink;
mod space;
mod stages;
mod summary;
mod test;
mod timetable;

pub use baseline::{MutantBaselineEntry, MutantSearchResults, read_mutant_baseline, write_mutant_baseline};
pub use bisect::{BisectOptions, Bisection, TestedVersion, VersionChange, VersionResult};
pub use mutants::{MutantOptions, ShrunkMutant};
pub use scenarios::Scenarios;
pub use scorecard::ScorecardOptions;
pub use session::SearchStrategy;
pub use shrink::{DEFAULT_MIN_REPRODUCTION_PERCENT, MinimalFault, ShrinkOptions, ShrunkSchedule};
pub use space::Varied;
pub use summary::{DistinctCrash, Doubt, Lead, ScoredSearch, SearchOutcome, StoredFinding, Unconfirmed};

pub(crate) use files::save_json;
pub use scorecard::read_search;
pub(crate) use session::prepare_plan;

use crate::error::Error;
use crate::exit_code::FailOn;
use crate::harness::Harness;
use crate::harness::progress::Progress;
use crate::harness::shard::Shard;
use crate::runs::run;
use crate::series::executor::RunExecutor;
use files::CorpusFiles;
use findings::{Explored, Findings};
use pool::{Hosts, Supplier};
use session::{Budget, RunFinishedCallback};
use splitbrain_core::{Environment, Nanos, Plan, Severity};
use splitbrain_search::{FindingKind, Search, Strategy};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How often a search saves its fault schedules, so that little work is lost if the process is killed.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// Settings of [`Harness::search`].
#[derive(Clone, Debug)]
pub struct SearchOptions {
    /// Maximum number of runs.
    pub runs: Option<u64>,
    /// Time for the runs; on real hosts, they end at most one episode later. Without `runs`, the default is 60 s in the
    /// simulator, and otherwise 10 min.
    pub time: Option<Nanos>,
    /// Anomaly at which the search stops. Only this anomaly is shrunk.
    pub first: Option<SearchGoal>,
    /// Maximum number of concurrent runs. The default depends on the number of processors, and on their load.
    pub jobs: Option<u32>,
    /// Method that selects the faults.
    pub strategy: SearchStrategy,
    /// Whether a plan without kinds of fault gets all kinds that suit its system and environment. The default is
    /// `true`.
    pub adds_faults: bool,
    /// Properties that a guided search on real hosts varies if the plan has their default value. The default is all.
    pub varies: Vec<Varied>,
    /// Whether to shrink the schedules that cause anomalies. The default is `true`.
    pub shrinks: bool,
    /// Folder from which a guided search reads the schedules of earlier searches, and to which it adds its own. By
    /// default there is none, so a seed always gives the same simulated search.
    pub corpus: Option<PathBuf>,
    /// Part of the search to execute.
    pub shard: Option<Shard>,
    /// Results that count as failures.
    pub fail_on: FailOn,
}

impl Default for SearchOptions {
    fn default() -> SearchOptions {
        SearchOptions {
            runs: None,
            time: None,
            first: None,
            jobs: None,
            strategy: SearchStrategy::Guided,
            adds_faults: true,
            varies: Varied::ALL.to_vec(),
            shrinks: true,
            corpus: None,
            shard: None,
            fail_on: FailOn::default(),
        }
    }
}

impl SearchOptions {
    /// Returns the settings for a search that stops at the first violation, or after `runs` runs.
    pub fn until_violation(runs: u64) -> SearchOptions {
        SearchOptions {
            runs: Some(runs),
            first: Some(SearchGoal::Failure),
            ..SearchOptions::default()
        }
    }

    fn is_goal(&self, kind: &FindingKind) -> bool {
        match &self.first {
            None => false,
            Some(SearchGoal::Failure) => kind.severity >= self.fail_on.min_severity(),
            Some(SearchGoal::Checker(checker)) => kind.checker == *checker,
            Some(SearchGoal::Kinds(kinds)) => kinds.contains(kind),
        }
    }
}

/// Anomaly at which a search stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchGoal {
    /// Any anomaly that counts as a failure.
    Failure,
    /// Any anomaly of the checker with this name.
    Checker(String),
    /// Any anomaly of one of these kinds.
    Kinds(Vec<FindingKind>),
}

/// Settings of [`Harness::repeat`].
#[derive(Clone, Debug, Default)]
pub struct RepeatOptions {
    /// Whether to stop at the first anomaly that counts as a failure.
    pub until_failure: bool,
    /// Maximum number of concurrent runs. The default depends on the number of processors.
    pub jobs: Option<u32>,
    /// Results that count as failures.
    pub fail_on: FailOn,
}

impl Harness {
    /// Searches for fault schedules that cause anomalies. Stores one run for each kind of anomaly, and shrinks the
    /// schedule of each kind that does not follow from another one.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid, or if the first run cannot start.
    pub fn search(&self, plan: &Plan, options: &SearchOptions) -> Result<SearchOutcome, Error> {
        Ok(self
            .search_with_scorecard(plan, options, &ScorecardOptions::default())?
            .outcome)
    }

    /// Like [`Harness::search`], with the settings and the result of the scorecard, with which a search on real hosts
    /// begins.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid, if a scenario is unknown, or if the first run cannot start.
    pub fn search_with_scorecard(
        &self,
        plan: &Plan,
        options: &SearchOptions,
        card: &ScorecardOptions,
    ) -> Result<ScoredSearch, Error> {
        match card.is_alone {
            true => test::test(self, plan, options, card),
            false => stages::search(self, plan, options, card, None),
        }
    }

    /// Executes a plan `count` times, and stores one run for each kind of anomaly. Each run gets a new seed. On real
    /// hosts, however, all runs use the seed of the plan if it has one.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid, or if the first run cannot start.
    pub fn repeat(&self, plan: &Plan, count: u64, options: &RepeatOptions) -> Result<SearchOutcome, Error> {
        let mut plan = self.prepare_series(plan, false)?;
        // In the simulator, the same seed would give the same run.
        let strategy = match plan.seed {
            Some(_) if plan.environment != Environment::Sim => Strategy::SameSeed,
            _ => Strategy::Random,
        };
        _ = plan.seed.get_or_insert_with(run::random_seed);
        let header = self.registry.resolve(plan.clone())?.header;
        let mut search = Search::new(&plan, &header, strategy).map_err(Error::usage_error)?;
        let budget = Budget {
            runs: count,
            time: None,
            sought: None,
            stops_at: &|kind| options.until_failure && kind.severity >= options.fail_on.min_severity(),
        };
        let mut runs = RunExecutor::new(self, &plan, options.jobs, &options.fail_on)?;
        let mut outcome = explore(&plan, &mut search, &budget, &mut runs, None, None)?.outcome;
        outcome.compute_failure_rate_bound(options.fail_on.min_severity());
        let severities = Vec::from_iter(outcome.findings.iter().map(|it| it.group.kind.severity));
        outcome.exit_code = exit_code_of_runs(&outcome, severities, &runs, search.summary.unknown_runs > 0);
        Ok(outcome)
    }
}

/// Executes runs until a limit in `budget` is reached. Returns a summary and one example run for each kind of anomaly.
/// The example is the run with the fewest faults before the anomaly. Without `on_hosts`, the runs start in batches.
fn explore(
    plan: &Plan,
    search: &mut Search,
    budget: &Budget,
    runs: &mut RunExecutor,
    corpus: Option<&CorpusFiles>,
    on_hosts: Option<(&mut Hosts, &mut dyn Supplier)>,
) -> Result<Explored, Error> {
    let (mut findings, mut saved) = (Findings::new(plan), Instant::now());
    runs.harness.report(Progress::Starting(plan));
    runs.harness.report(Progress::SearchStarted {
        plan,
        jobs: runs.jobs,
        follows_load: runs.follows_load && on_hosts.is_some(),
        schedules: search.corpus.schedule_count(),
    });
    let on_run: &mut RunFinishedCallback = &mut |search, runs, plan, run| {
        let recorded = findings.add(search, runs, plan, run)?;
        if let Some(files) = corpus.filter(|_| saved.elapsed() > SAVE_INTERVAL) {
            files.save_and_merge_shards(&mut search.corpus)?;
            saved = Instant::now();
        }
        let elapsed = findings.elapsed();
        runs.harness.report(Progress::Searched { search, elapsed });
        Ok(recorded)
    };
    let jobs = match on_hosts {
        Some(hosts) => pool::run_on_hosts(budget, hosts, search, runs, on_run)?,
        None => budget.run_until_exhausted(search, runs, on_run).map(|()| runs.jobs)?,
    };
    corpus.map_or(Ok(()), |files| files.save_and_merge_shards(&mut search.corpus))?;
    let mut explored = findings.finish(search);
    explored.outcome.jobs = jobs;
    explored.outcome.note_broken_cluster(runs);
    Ok(explored)
}

impl SearchOutcome {
    /// The end of a series matters more than its first failed run.
    fn note_broken_cluster(&mut self, runs: &RunExecutor) {
        if let Some(why) = runs.broken_cluster.get() {
            self.summary.failed_runs += 1;
            self.summary.runs += 1;
            self.first_failure = Some((why.clone(), None));
        }
    }
}

/// `counted` are the severities of the findings that no baseline excuses.
fn exit_code_of_runs(outcome: &SearchOutcome, counted: Vec<Severity>, runs: &RunExecutor, is_unknown: bool) -> u8 {
    let results = crate::exit_code::results_of_series(counted.into_iter(), is_unknown);
    (runs.fail_on).exit_code_of_work(&results, runs.was_interrupted(), outcome.first_failure.is_some())
}
