//! Proposes the plans of a search, and summarizes their results.
use crate::corpus::Corpus;
use crate::episodes::{Cluster, Planner, faults_of_episode};
use crate::generator::Generator;
use crate::grid::CoverageGrid;
use crate::mutation::Mutation;
use crate::observation::{FindingKind, Margin, Observation};
use crate::patterns::PATTERNS;
use rand::RngExt;
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};
use splitbrain_core::script::{ScheduledFault, Trigger};
use splitbrain_core::{Header, Nanos, Plan, Validity, seed};
use std::collections::BTreeMap;

/// Number of schedules that the corpus needs before mutation starts. With fewer schedules, the mutated schedules would
/// be too similar to each other.
const MIN_CORPUS: usize = 16;

/// Method by which a search selects its faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// Generates new schedules, and mutates the schedules of earlier runs.
    Guided {
        /// Events that the system can report.
        triggers: Vec<Trigger>,
        /// Election timeout of the servers, for systems in which the candidates are clients of separate servers.
        server_timeout: Option<Nanos>,
    },
    /// Repeats the plan with a new seed for each run. The first run uses the seed of the search.
    Random,
    /// Repeats the plan, always with the seed of the search.
    SameSeed,
}

/// All anomalies of one kind.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindingGroup {
    /// Checker and severity.
    #[serde(flatten)]
    pub kind: FindingKind,
    /// Title of the first anomaly in this group.
    pub title: String,
    /// Number of the first run that showed this kind of anomaly, counted from 1.
    pub first_run: u64,
    /// Number of runs with this kind of anomaly.
    pub runs: u64,
}

/// Results of all runs of a search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Number of finished runs.
    pub runs: u64,
    /// Number of runs with the verdict `unknown`, including the failed runs.
    pub unknown_runs: u64,
    /// Number of runs in which the harness or a host has failed.
    pub failed_runs: u64,
    /// Number of events in all histories.
    pub events: u64,
    /// Number of events that the simulator has executed, including messages, timers and disk writes.
    pub simulated_events: u64,
    /// Anomalies, in the order in which they were first found.
    #[serde(skip)]
    pub findings: Vec<FindingGroup>,
    /// Smallest safety margins that the search has seen. A margin measures how close a run came to a violation.
    pub margins: BTreeMap<Margin, i64>,
    /// Records in which phases of an election the faults were injected.
    pub coverage: CoverageGrid,
}

/// State of a search. The same seed and the same results lead to the same plans.
pub struct Search {
    /// Earlier schedules that the search can mutate. The caller may save the corpus, and restore it for the same plan.
    pub corpus: Corpus,
    /// Results so far.
    pub summary: Summary,
    plan: Plan,
    seed: u64,
    strategy: Strategy,
    generator: Option<Generator>,
    episodes: Planner,
    proposed: u64,
}

impl Search {
    /// Creates a search for `plan`, with the seed in `header`. Faults that the plan schedules explicitly are part of
    /// every run.
    ///
    /// # Errors
    /// Returns an error if the strategy is `Guided` but no faults can be generated for the plan.
    pub fn new(plan: &Plan, header: &Header, strategy: Strategy) -> Result<Search, String> {
        let generator = match &strategy {
            Strategy::Guided {
                triggers,
                server_timeout,
            } => Some(Generator::new(
                header,
                &header.plan,
                triggers.clone(),
                *server_timeout,
                PATTERNS,
            )?),
            Strategy::Random | Strategy::SameSeed => None,
        };
        Ok(Search {
            corpus: Corpus::default(),
            summary: Summary::default(),
            plan: plan.clone(),
            seed: header.seed,
            strategy,
            generator,
            episodes: Planner::default(),
            proposed: 0,
        })
    }

    /// Returns the seed that is derived for the next run.
    pub fn next_seed(&self) -> u64 {
        seed::derive_seed(self.seed, &format!("run {}", self.proposed))
    }

    /// Notes that the caller has planned the run with [`Search::next_seed`] itself.
    pub fn skip_seed(&mut self) {
        self.proposed += 1;
    }

    /// Returns the plan of the next run on real hosts: a series of episodes for `cluster`, which has `plan`.
    ///
    /// # Errors
    /// Returns an error if no faults can be generated for the cluster.
    pub fn propose_episodes(&mut self, cluster: Cluster, plan: &Plan) -> Result<Plan, String> {
        self.proposed += 1;
        self.episodes.plan(cluster, plan, &mut self.corpus)
    }

    /// Returns the plan of the next run, with its seed.
    pub fn propose_next_plan(&mut self) -> Plan {
        let mut plan = self.plan.clone();
        let mut seed = self.next_seed();
        if let Some(generator) = &mut self.generator {
            let is_mutated = self.corpus.schedule_count() >= MIN_CORPUS && generator.rng.random_bool(0.5);
            let mutated = is_mutated.then(|| mutated(generator, &mut self.corpus, &mut seed));
            plan.script
                .extend(mutated.flatten().unwrap_or_else(|| generator.schedule()));
            plan.faults = Default::default();
        } else if self.proposed == 0 || self.strategy == Strategy::SameSeed {
            seed = self.seed;
        }
        self.proposed += 1;
        plan.seed = Some(seed);
        plan
    }

    /// Records the result of running a plan that `propose` has returned. Returns the kinds of anomaly that no earlier
    /// run had.
    pub fn record_observation(&mut self, plan: &Plan, observation: &Observation) -> Vec<FindingKind> {
        let summary = &mut self.summary;
        summary.runs += 1;
        summary.unknown_runs += u64::from(observation.validity == Validity::Unknown);
        summary.failed_runs += u64::from(observation.failure.is_some());
        summary.events += observation.events;
        summary.simulated_events += observation.simulated_events;
        summary.coverage.merge(&observation.grid);
        for (margin, value) in &observation.margins {
            let smallest = summary.margins.entry(*margin).or_insert(*value);
            *smallest = *value.min(smallest);
        }
        if self.generator.is_some() && observation.failure.is_none() {
            let seed = plan.seed.unwrap_or(0) as u32;
            if !plan.has_episodes() {
                self.corpus
                    .add(seed, &plan.script[self.plan.script.len()..], observation);
            }
            for &number in observation.episode_starts.keys() {
                let faults = faults_of_episode(&plan.script, number);
                self.corpus.add(seed, &faults, &observation.coverage_of_episode(number));
            }
        }
        for group in &mut summary.findings {
            group.runs += u64::from(observation.finding_of_kind(&group.kind).is_some());
        }
        self.record_new_findings(observation)
    }

    /// Records only the kinds of anomaly that no earlier run had, and returns them. The run itself is not counted.
    pub fn record_new_findings(&mut self, observation: &Observation) -> Vec<FindingKind> {
        let summary = &mut self.summary;
        let mut new = Vec::new();
        for finding in &observation.findings {
            if summary.findings.iter().all(|group| group.kind != finding.kind) {
                new.push(finding.kind.clone());
                summary.findings.push(FindingGroup {
                    kind: finding.kind.clone(),
                    title: finding.title.clone(),
                    first_run: summary.runs,
                    runs: 1,
                });
            }
        }
        new
    }
}

/// Selects a schedule from the corpus and returns a mutated copy. May also set `seed` to the seed of the original run.
/// The simulator then repeats the original run up to the first mutated fault.
fn mutated(generator: &mut Generator, corpus: &mut Corpus, seed: &mut u64) -> Option<Vec<ScheduledFault>> {
    let parent = corpus.select(&mut generator.rng)?;
    let other = corpus.select(&mut generator.rng)?;
    let moment = *parent.moments.choose(&mut generator.rng)?;
    let mut script = parent.script;
    for _ in 0..generator.rng.random_range(1..=4) {
        let mutation = *Mutation::ALL.choose(&mut generator.rng)?;
        script = generator.mutate(mutation, script, moment, &other.script);
    }
    if generator.rng.random_bool(0.7) {
        *seed = parent.seed.into();
    }
    Some(generator.sanitize(script))
}
