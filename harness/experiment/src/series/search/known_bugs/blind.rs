//! Measures how long a search without hints needs to find a known problem.
//!
//! The search stores each run with the checker and the severity of the entry, and stops at the first one that also
//! meets its other conditions. The entry thus never influences the choice of faults.
use super::plans::blind_plan;
use crate::error::{Error, ErrorKind};
use crate::harness::Harness;
use crate::runs::run;
use crate::series::common::session::Sought;
use crate::series::scorecard::ScorecardOptions;
use crate::series::search::{SearchOptions, stages};
use serde::Serialize;
use splitbrain_core::{Nanos, Plan, Severity};
use splitbrain_search::FindingKind;
use splitbrain_search::known_bugs::{Entry, Signature};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Settings of [`Harness::search_blind`].
#[derive(Clone, Debug)]
pub struct BlindSearchOptions {
    /// Time for the search.
    pub time: Nanos,
    /// Maximum number of concurrent runs. The default depends on the number of processors.
    pub jobs: Option<u32>,
    /// Seed of the search. The default is random.
    pub seed: Option<u64>,
}

/// Result of [`Harness::search_blind`].
#[derive(Debug, Default, Serialize)]
pub struct BlindSearch {
    /// Name of the entry.
    pub entry: String,
    /// Whether the entry is set aside.
    pub set_aside: bool,
    /// Seed of the search.
    pub seed: u64,
    /// Title of the anomaly that matches the entry, if the search has found one.
    pub found: Option<String>,
    /// Folder of the run with this anomaly.
    pub run: Option<PathBuf>,
    /// Seconds until the end of this run, or else until the end of the search. Installations do not count.
    pub seconds: f64,
    /// Number of runs.
    pub runs: u64,
    /// Folders of the runs that had the checker and the severity of the entry, but failed another condition.
    pub rejected: Vec<PathBuf>,
    /// Why the search could not start or continue, or why none of its runs has a verdict.
    pub failure: Option<String>,
}

impl Harness {
    /// Searches the affected version of an entry with the default options, until a run shows the problem of the entry.
    /// `install` receives the plan before the search.
    ///
    /// # Errors
    /// Returns an error if the entry is invalid, and after an interrupt.
    pub fn search_blind(
        &self,
        entry: &Entry,
        options: &BlindSearchOptions,
        install: &dyn Fn(&Plan) -> Result<(), Error>,
    ) -> Result<BlindSearch, Error> {
        self.validate_entry(entry)?;
        let plan = blind_plan(entry)?;
        let mut result = BlindSearch {
            entry: entry.name.clone(),
            set_aside: entry.is_set_aside(),
            seed: options.seed.unwrap_or_else(run::random_seed),
            ..BlindSearch::default()
        };
        match install(&plan).and_then(|()| self.search_until_match(entry, plan, options, &mut result)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Err(error),
            Err(error) => result.failure = Some(error.message().to_string()),
            Ok(()) => {}
        }
        Ok(result)
    }

    fn search_until_match(
        &self,
        entry: &Entry,
        mut plan: Plan,
        options: &BlindSearchOptions,
        result: &mut BlindSearch,
    ) -> Result<(), Error> {
        let began = Instant::now();
        let kinds: Vec<_> = entry.signatures.iter().flat_map(finding_kinds).collect();
        plan.seed = Some(result.seed);
        // The search has no corpus, because schedules from earlier commands would be hints.
        let search = SearchOptions {
            time: Some(options.time),
            jobs: options.jobs,
            shrinks: false,
            ..SearchOptions::default()
        };
        let shared = RefCell::new(result);
        let is_found = |run: &Path| {
            let result = &mut **shared.borrow_mut();
            match self.match_entry(entry, run)? {
                _ if result.found.is_some() => {}
                None => result.rejected.push(run.into()),
                title => {
                    result.found = title;
                    result.run = Some(run.into());
                    result.seconds = began.elapsed().as_secs_f64();
                }
            }
            Ok(result.found.is_some())
        };
        let sought = Sought {
            kinds: &kinds,
            is_found: &is_found,
        };
        let card = ScorecardOptions::default();
        let outcome = stages::explore(self, &plan, &search, &card, Some(sought))?
            .finish()
            .outcome;
        if self.cancellation.was_interrupted() {
            return Err(Error::interrupted());
        }
        let result = shared.into_inner();
        result.runs = outcome.summary.runs;
        if result.found.is_none() {
            result.seconds = began.elapsed().as_secs_f64();
            let has_verdicts = outcome.judged_runs() > 0;
            let why = outcome
                .first_failure
                .map_or("no run has a verdict".into(), |failure| failure.0);
            result.failure = (!has_verdicts).then_some(why);
        }
        Ok(())
    }
}

/// Returns the kinds under which a search reports the anomalies that can match.
fn finding_kinds(signature: &Signature) -> impl Iterator<Item = FindingKind> {
    let kind = |brief| FindingKind {
        severity: signature.severity,
        checker: signature.checker.clone(),
        brief,
    };
    let brief = signature.brief && signature.severity == Severity::Hazard;
    std::iter::once(kind(false)).chain(brief.then(|| kind(true)))
}
