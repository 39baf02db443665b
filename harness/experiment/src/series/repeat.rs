//! Executes one plan many times.
use super::common::execution::{execute_runs, exit_code_of_runs};
use super::common::session::Budget;
use super::common::summary::SearchOutcome;
use super::executor::RunExecutor;
use crate::error::Error;
use crate::exit_code::FailOn;
use crate::harness::Harness;
use crate::runs::run;
use splitbrain_core::{Environment, Plan};
use splitbrain_search::{Search, Strategy};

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
        let mut outcome = execute_runs(&plan, &mut search, &budget, &mut runs, None, None)?.outcome;
        outcome.compute_failure_rate_bound(options.fail_on.min_severity());
        let severities: Vec<_> = outcome
            .findings
            .iter()
            .map(|finding| finding.group.kind.severity)
            .collect();
        outcome.exit_code = exit_code_of_runs(&outcome, severities, &runs, search.summary.unknown_runs > 0);
        Ok(outcome)
    }
}
