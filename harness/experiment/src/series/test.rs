//! Tests a system: executes its scorecard, and nothing else.
use super::common::options::SeriesOptions;
use super::common::preparation::Series;
use super::common::summary::ScoredSearch;
use super::scorecard::ScorecardOptions;
use super::scorecard::conclusion::Conclusion;
use super::scorecard::scoring::Scoring;
use crate::error::Error;
use crate::harness::Harness;
use splitbrain_core::Plan;

/// Settings of [`Harness::test`].
#[derive(Default)]
pub struct TestOptions {
    /// The rows, and their baseline.
    pub scorecard: ScorecardOptions,
    /// Limits of the runs. By default, there are none.
    pub series: SeriesOptions,
    /// Whether the test ends if the run without faults would hide the results of the other rows.
    pub ends_if_void: bool,
}

impl Harness {
    /// Runs scenarios on real hosts, and returns their scorecard. The scenarios replace the script of the plan.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid or simulated, if a scenario is unknown, or if the first run cannot
    /// start.
    pub fn test(&self, plan: &Plan, options: &TestOptions) -> Result<ScoredSearch, Error> {
        options.scorecard.check(plan)?;
        let written = Plan {
            script: Vec::new(),
            ..plan.clone()
        };
        let mut series = Series::prepare(self, &written, options.series.clone())?;
        let mut hosts = series.hosts()?;
        let mut scoring = Scoring::new(&series, &hosts, &options.scorecard)?;
        scoring.card.ends_if_void = options.ends_if_void;
        scoring.announce(&hosts, &series.runs);
        series.announce_end(&hosts, None);
        let outcome = series
            .execute(Some((&mut hosts, &mut scoring)), None, &options.scorecard.baseline)?
            .outcome;
        let mut conclusion = Conclusion::new(
            &series,
            &options.scorecard,
            outcome,
            Some(scoring.card),
            hosts.unconfirmed,
        );
        conclusion.require_all_rows();
        Ok(conclusion.finish(&series))
    }
}
