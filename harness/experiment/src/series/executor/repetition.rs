//! Repeats a plan on fresh clusters, to learn whether and how often it shows a finding.
use super::finished_run::FinishedRun;
use crate::error::Error;
use splitbrain_core::{Plan, Validity};
use splitbrain_search::FindingKind;
use splitbrain_search::statistics::ReproductionRate;
use std::collections::BTreeMap;

/// What repeated runs have shown about one problem. One run proves the problem, even if it has failed. A run without
/// the problem counts only if it has a verdict.
#[derive(Default)]
pub struct Tally {
    pub rate: ReproductionRate,
    /// Number of runs that do not count.
    pub inconclusive: u32,
    /// Reasons of the failed runs.
    pub failures: Vec<String>,
    /// The first run with the problem, or else the first one with the worst verdict.
    pub example: Option<(Plan, FinishedRun)>,
}

impl Tally {
    pub fn attempts(&self) -> u32 {
        self.rate.runs + self.inconclusive
    }

    fn add(&mut self, plan: Plan, run: FinishedRun, shows: Option<bool>) {
        let is_hit = shows == Some(true);
        let seen = &run.observation;
        let interest = |is_hit: bool, run: &FinishedRun| (is_hit, (!is_hit).then_some(run.observation.validity));
        let best = self
            .example
            .as_ref()
            .map(|(_, best)| interest(self.rate.hits > 0, best));
        let counts = is_hit || (shows.is_some() && seen.failure.is_none() && seen.validity != Validity::Unknown);
        self.rate.hits += u32::from(is_hit);
        self.rate.runs += u32::from(counts);
        self.inconclusive += u32::from(!counts);
        self.failures.extend(seen.failure.clone());
        if Some(interest(is_hit, &run)) > best {
            self.example = Some((plan, run));
        }
    }
}

/// The runs that have tried to confirm some kinds of anomaly.
#[derive(Default)]
pub struct Confirmation {
    /// For each kind, how many of the runs up to its confirmation have shown it.
    pub rates: BTreeMap<FindingKind, ReproductionRate>,
    pub runs: Vec<FinishedRun>,
}

/// Executes plans on fresh clusters.
pub trait FreshRuns: Sized {
    /// Returns the number of plans that execute at the same time.
    fn width(&self) -> usize;

    /// Runs each plan once, and returns the results in the order of the plans. After an interrupt or a deadline, the
    /// list is shorter than `plans`.
    ///
    /// # Errors
    /// Returns an error if a run cannot start, for example because a program is not installed.
    fn execute(&self, plans: &[Plan]) -> Result<Vec<FinishedRun>, Error>;

    /// Executes the plans with the numbers 0, 1, ... until `missing` needs no more runs, or until an interrupt. `shows`
    /// returns whether a run has the problem, or `None` if it cannot tell.
    fn tally(
        &self,
        plan: impl Fn(u32) -> Plan,
        missing: impl FnMut(&Tally) -> u32,
        mut shows: impl FnMut(&FinishedRun) -> Option<bool>,
    ) -> Result<Tally, Error> {
        repeat(self, plan, missing, |tally: &mut Tally, batch| {
            for (plan, run) in batch {
                let shows = shows(&run);
                tally.add(plan, run, shows);
            }
        })
    }

    /// Repeats a plan until each of `kinds` has occurred again, but at most `tries` times.
    fn confirm(&self, plan: &Plan, kinds: &[FindingKind], tries: u32) -> Result<Confirmation, Error> {
        let open = |so_far: &Confirmation| {
            let is_open = |kind: &&FindingKind| so_far.rates.get(*kind).is_none_or(|rate| rate.hits == 0);
            kinds.iter().filter(is_open).collect::<Vec<_>>()
        };
        let missing = |so_far: &Confirmation| match open(so_far).is_empty() {
            true => 0,
            false => tries - so_far.runs.len() as u32,
        };
        repeat(
            self,
            |_| plan.clone(),
            missing,
            |so_far: &mut Confirmation, batch| {
                for kind in open(so_far) {
                    let hits = batch
                        .iter()
                        .filter(|(_, run)| run.observation.finding_of_kind(kind).is_some());
                    let rate = so_far.rates.entry(kind.clone()).or_default();
                    rate.hits = hits.count() as u32;
                    rate.runs += batch.len() as u32;
                }
                so_far.runs.extend(batch.into_iter().map(|(_, run)| run));
            },
        )
    }
}

/// A function executes one plan after the other. It returns `None` to end the series.
impl<F: Fn(&Plan) -> Option<FinishedRun>> FreshRuns for F {
    fn width(&self) -> usize {
        1
    }

    fn execute(&self, plans: &[Plan]) -> Result<Vec<FinishedRun>, Error> {
        Ok(plans.iter().map_while(self).collect())
    }
}

fn repeat<S: Default>(
    runs: &impl FreshRuns,
    plan: impl Fn(u32) -> Plan,
    mut missing: impl FnMut(&S) -> u32,
    mut add: impl FnMut(&mut S, Vec<(Plan, FinishedRun)>),
) -> Result<S, Error> {
    let mut state = S::default();
    let mut started = 0;
    loop {
        let plans: Vec<_> = (started..started + missing(&state))
            .take(runs.width())
            .map(&plan)
            .collect();
        let results = runs.execute(&plans)?;
        let is_last = plans.is_empty() || results.len() < plans.len();
        started += plans.len() as u32;
        if !results.is_empty() {
            add(&mut state, plans.into_iter().zip(results).collect());
        }
        if is_last {
            return Ok(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::Environment;

    #[test]
    fn a_run_without_a_verdict_can_prove_a_problem_but_not_its_absence() {
        let plan = |number: u32| Plan {
            seed: Some(number.into()),
            ..Plan::new("raft", Environment::Sim)
        };
        let runs = |plan: &Plan| {
            let mut run = FinishedRun::failed(format!("run {}", plan.seed?));
            if plan.seed? == 1 {
                run.observation.failure = None;
                run.observation.validity = Validity::Valid;
            }
            Some(run)
        };
        let shows = |run: &FinishedRun| Some(run.observation.failure.as_deref() == Some("run 2"));
        let tally = runs.tally(plan, |tally| 4 - tally.attempts(), shows).unwrap();
        assert_eq!(
            (tally.rate, tally.inconclusive),
            (ReproductionRate { hits: 1, runs: 2 }, 2)
        );
        assert_eq!(tally.example.unwrap().0.seed, Some(2));
    }
}
