//! The settings that a test and a search share.
use super::session::SearchStrategy;
use crate::exit_code::FailOn;
use crate::harness::shard::Shard;
use crate::series::baseline::Baseline;
use splitbrain_core::{Nanos, Plan};
use splitbrain_search::FindingKind;
use std::path::PathBuf;

/// Limits and other settings of the runs of a test or a search.
#[derive(Clone, Debug)]
pub struct SeriesOptions {
    /// Maximum number of runs.
    pub runs: Option<u64>,
    /// Time for the runs. They end at most one episode later.
    pub time: Option<Nanos>,
    /// Anomaly at which the series stops.
    pub first: Option<SearchGoal>,
    /// Maximum number of concurrent runs. The default depends on the number of processors, and on their load.
    pub jobs: Option<u32>,
    /// Only a guided series uses the corpus.
    pub strategy: SearchStrategy,
    /// Whether a plan without kinds of fault gets all kinds that suit its system and environment. The default is
    /// `true`.
    pub adds_faults: bool,
    /// Folder with the schedules of earlier series, to which this one adds its own. By default there is none.
    pub corpus: Option<PathBuf>,
    /// Part of the series to execute.
    pub shard: Option<Shard>,
    /// Results that count as failures.
    pub fail_on: FailOn,
}

impl Default for SeriesOptions {
    fn default() -> SeriesOptions {
        SeriesOptions {
            runs: None,
            time: None,
            first: None,
            jobs: None,
            strategy: SearchStrategy::Guided,
            adds_faults: true,
            corpus: None,
            shard: None,
            fail_on: FailOn::default(),
        }
    }
}

impl SeriesOptions {
    pub(crate) fn is_goal(&self, kind: &FindingKind) -> bool {
        match &self.first {
            None => false,
            Some(SearchGoal::Failure) => kind.severity >= self.fail_on.min_severity(),
            Some(SearchGoal::Checker(checker)) => kind.checker == *checker,
            Some(SearchGoal::Kinds(kinds)) => kinds.contains(kind),
        }
    }

    /// Returns `true` if the series ends at this kind of anomaly. One that the baseline knows may be no failure.
    pub(crate) fn stops_at(&self, kind: &FindingKind, plan: &Plan, baseline: &Baseline) -> bool {
        self.is_goal(kind) && !(self.first == Some(SearchGoal::Failure) && baseline.knows_in_search(plan, kind))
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
