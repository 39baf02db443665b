//! The settings of a search.
use super::space::Varied;
use crate::exit_code::FailOn;
use crate::harness::shard::Shard;
use crate::series::common::options::{SearchGoal, SeriesOptions};
use crate::series::common::session::SearchStrategy;
use splitbrain_core::Nanos;
use std::path::PathBuf;

/// Settings of [`crate::Harness::search`].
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
    /// Time for all shrinking. On real hosts, the default is half of the time of the search.
    pub shrink_time: Option<Nanos>,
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
            shrink_time: None,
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

    /// Returns the settings that a test also has.
    pub fn series(&self) -> SeriesOptions {
        SeriesOptions {
            runs: self.runs,
            time: self.time,
            first: self.first.clone(),
            jobs: self.jobs,
            strategy: self.strategy,
            adds_faults: self.adds_faults,
            corpus: self.corpus.clone(),
            shard: self.shard,
            fail_on: self.fail_on.clone(),
        }
    }
}
