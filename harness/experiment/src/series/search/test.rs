//! Executes a scorecard, and nothing else.
use super::conclusion::Conclusion;
use super::preparation::Series;
use super::scorecard::ScorecardOptions;
use super::scoring::Scoring;
use super::summary::ScoredSearch;
use super::{SearchGoal, SearchOptions};
use crate::error::Error;
use crate::harness::Harness;
use splitbrain_core::{Plan, Severity};

pub fn test(
    harness: &Harness,
    written: &Plan,
    options: &SearchOptions,
    wanted: &ScorecardOptions,
) -> Result<ScoredSearch, Error> {
    let (script, plan) = (Vec::new(), written.clone());
    let mut series = Series::prepare(harness, &Plan { script, ..plan }, options, wanted)?;
    // Only a scorecard that has failed can do without the proofs of its hazards. A baseline can excuse its violations.
    let needs_hazards = !matches!(options.first, None | Some(SearchGoal::Failure))
        || options.fail_on.min_severity() == Severity::Hazard
        || !wanted.baseline.is_empty();
    let mut hosts = series.hosts(needs_hazards)?;
    let mut scoring = Scoring::new(&series, &hosts, wanted)?;
    scoring.announce(&hosts, &series.runs);
    series.announce_end(&hosts, None);
    let outcome = series.execute(Some((&mut hosts, &mut scoring)), None)?.outcome;
    Ok(Conclusion::new(&series, wanted, outcome, Some(scoring.card), hosts.unconfirmed).finish(&series))
}
