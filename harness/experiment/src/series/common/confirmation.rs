//! Repeats the episode of a new finding on a fresh cluster.
//!
//! The history of a run proves most anomalies, so their confirmation only tells whether the episode is enough. The
//! exception is a time bound that was exceeded while the machine was overloaded. Such a *doubtful* violation counts
//! only if a fresh cluster shows it too.
use crate::error::Error;
use crate::series::executor::{FinishedRun, FreshRuns, headlines};
use splitbrain_core::{Plan, Severity, Validity};
use splitbrain_search::statistics::ReproductionRate;
use splitbrain_search::{Finding, FindingKind, plan_of_episode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

/// Maximum number of fresh clusters that try to show a finding again.
const TRIES: u32 = 2;

/// A run, and what the repetitions of its episodes have shown.
pub struct Confirmed {
    pub run: FinishedRun,
    /// For each repeated kind of anomaly, how many fresh clusters have shown it.
    pub rates: BTreeMap<FindingKind, ReproductionRate>,
    /// The repetitions that had an anomaly.
    pub repetitions: Vec<(Plan, FinishedRun)>,
    /// Doubtful violations that no repetition has shown. They were removed from `run`.
    pub doubts: Vec<Finding>,
    /// Whether `run` must be stored, even if it shows nothing new.
    pub is_needed: bool,
    /// What the run proves about each row that has begun on its cluster.
    pub parts: Vec<Option<FinishedRun>>,
    /// The plan of `run`, if this run has replaced a longer one.
    pub shorter_plan: Option<Plan>,
}

impl From<FinishedRun> for Confirmed {
    fn from(run: FinishedRun) -> Confirmed {
        Confirmed {
            run,
            rates: BTreeMap::new(),
            repetitions: Vec::new(),
            doubts: Vec::new(),
            is_needed: false,
            parts: Vec::new(),
            shorter_plan: None,
        }
    }
}

impl Confirmed {
    /// Repeats the whole plan of a run that has doubtful violations.
    fn settle_doubts(mut self, plan: &Plan, fresh: impl FreshRuns) -> Result<Confirmed, Error> {
        let again = fresh.confirm(plan, &self.run.observation.doubtful, TRIES)?;
        let rates = again.rates;
        let was_repeated = again.runs.iter().any(FinishedRun::can_refute);
        self.set_doubts_aside(was_repeated, |kind| rates.get(kind).is_some_and(|rate| rate.hits > 0));
        Ok(Confirmed { rates, ..self })
    }

    /// Gives the run a verdict if only kinds of fault without an effect have prevented it. Unless `even_all` is set,
    /// one fault must have had an effect.
    pub fn ignore_idle_kinds(&mut self, even_all: bool) {
        let run = &mut self.run;
        let is_certain = self.doubts.is_empty();
        let applies = is_certain && run.observation.failure.is_none() && (even_all || !run.effective_faults.is_empty());
        if applies && let Some(validity) = run.validity_without_idle_kinds {
            run.observation.validity = validity;
        }
    }

    /// Removes the doubtful violations for which `is_proven` returns `false`. Their run has no verdict. Unless it
    /// `was_repeated`, they are unconfirmed.
    pub fn set_doubts_aside(&mut self, was_repeated: bool, is_proven: impl Fn(&FindingKind) -> bool) {
        let observation = &mut self.run.observation;
        let is_unproven =
            |finding: &mut Finding| observation.doubtful.contains(&finding.kind) && !is_proven(&finding.kind);
        let doubts: Vec<_> = observation.findings.extract_if(.., is_unproven).collect();
        if let Some(first) = doubts.first() {
            observation.validity = Validity::Unknown;
            self.run.why_unknown = format!("not repeated, on an overloaded machine: {}", first.title);
        }
        if !was_repeated {
            self.run.unconfirmed.extend(doubts.iter().cloned());
        }
        self.doubts.extend(doubts);
    }
}

#[derive(Default)]
pub struct Confirmer {
    /// The kinds of anomaly that a search has seen without doubt. They need no confirmation.
    known: Mutex<BTreeSet<FindingKind>>,
    /// The doubtful violations of rows that a fresh cluster has shown again, each with the causes of its run.
    repeated: Mutex<BTreeSet<(FindingKind, Vec<String>)>>,
    /// The violations of all rows so far, in the same form.
    of_rows: Mutex<BTreeSet<(FindingKind, Vec<String>)>>,
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("no thread panics while it holds the lock")
}

impl Confirmer {
    /// Repeats the run of a row if it has a doubtful violation that no row with the same causes has repeated.
    pub fn confirm_row(&self, plan: &Plan, mut run: FinishedRun, fresh: impl FreshRuns) -> Result<Confirmed, Error> {
        let causes = headlines(&run.reading);
        run.observation.doubtful.retain(|kind| {
            let root = run.consequences.cause_of(kind).unwrap_or(kind);
            causes.is_empty() || !lock(&self.repeated).contains(&(root.clone(), causes.clone()))
        });
        if run.observation.doubtful.is_empty() {
            return Ok(run.into());
        }
        let confirmed = Confirmed::from(run).settle_doubts(plan, fresh)?;
        let hits = confirmed.rates.iter().filter(|(_, rate)| rate.hits > 0);
        lock(&self.repeated).extend(hits.map(|(kind, _)| (kind.clone(), causes.clone())));
        Ok(confirmed)
    }

    /// Returns the first violation of the run of a row, unless an earlier row had it with the same causes.
    pub fn new_violation(&self, run: &FinishedRun) -> Option<Finding> {
        let mut findings = run.observation.findings.iter();
        let own = findings.find(|finding| run.consequences.cause_of(&finding.kind).is_none())?;
        let is_new = lock(&self.of_rows).insert((own.kind.clone(), headlines(&run.reading)));
        (is_new && own.kind.severity == Severity::Violation).then(|| own.clone())
    }

    /// Repeats the episodes of the new findings of a run.
    pub fn confirm(&self, plan: &Plan, mut confirmed: Confirmed, fresh: impl FreshRuns) -> Result<Confirmed, Error> {
        if !plan.has_episodes() {
            return Ok(confirmed);
        }
        let mut repeated = Vec::new();
        for (episode, kinds) in self.new_kinds_by_episode(&confirmed.run) {
            let alone = plan_of_episode(plan, episode);
            let again = fresh.confirm(&alone, &kinds, TRIES)?;
            repeated.push(again.runs.iter().any(FinishedRun::can_refute));
            confirmed.rates.extend(again.rates);
            let with_anomaly = again
                .runs
                .into_iter()
                .filter(|run| !run.observation.findings.is_empty());
            confirmed
                .repetitions
                .extend(with_anomaly.map(|run| (alone.clone(), run)));
        }
        let mut known = lock(&self.known);
        let hits = confirmed.rates.iter().filter(|(_, rate)| rate.hits > 0);
        known.extend(hits.map(|(kind, _)| kind.clone()));
        let was_repeated = !repeated.is_empty() && !repeated.contains(&false);
        confirmed.set_doubts_aside(was_repeated, |kind| known.contains(kind));
        Ok(confirmed)
    }

    /// Returns the kinds that need a confirmation. Brief overlaps, and consequences of other anomalies, need none.
    fn new_kinds_by_episode(&self, run: &FinishedRun) -> BTreeMap<u32, Vec<FindingKind>> {
        let mut known = lock(&self.known);
        let mut episodes = BTreeMap::<u32, Vec<FindingKind>>::new();
        for finding in &run.observation.findings {
            let kind = &finding.kind;
            let is_needed = match run.observation.doubtful.contains(kind) {
                true => !known.contains(kind),
                false => known.insert(kind.clone()) && !kind.brief && run.consequences.cause_of(kind).is_none(),
            };
            if is_needed && let Some(episode) = run.observation.episode_of(finding) {
                episodes.entry(episode).or_default().push(kind.clone());
            }
        }
        episodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Harness;
    use crate::series::executor::simulate;
    use std::cell::RefCell;

    /// The first episode is harmless. In the second one, the old leader does not step down.
    const PLAN: &str = "system = 'raft'\nenvironment = 'sim'\nmutant = 'stale-leader'\nseed = 1\nscript = [
        { episode = 1, at = '1s', lasting = '1s', fault = 'kill', target = 'non-leader' },
        { episode = 2, at = '1s', lasting = '8s', fault = 'partition', target = 'leader' }]";

    /// Confirms a run of [`PLAN`]. Returns the result for the step-down, and the number of faults in each repetition.
    fn confirm(confirmer: &Confirmer, is_doubtful: bool, is_repeatable: bool) -> (Option<u32>, bool, Vec<usize>) {
        let harness = Harness::new("unused");
        let run = |plan: &Plan| simulate(&harness, plan).unwrap();
        let plan = crate::plan_file::parse(PLAN).unwrap();
        let mut first = run(&plan).unwrap();
        first
            .observation
            .findings
            .retain(|found| found.kind.checker == "step-down");
        let kind = first.observation.findings[0].kind.clone();
        first.observation.doubtful.extend(is_doubtful.then(|| kind.clone()));
        let repeated = RefCell::new(Vec::new());
        let confirmed = confirmer
            .confirm(&plan, first.into(), |alone: &Plan| {
                repeated.borrow_mut().push(alone.script.len());
                let mutant = if is_repeatable { alone.mutant.clone() } else { None };
                run(&Plan {
                    mutant,
                    ..alone.clone()
                })
            })
            .unwrap();
        let is_counted = confirmed.run.observation.finding_of_kind(&kind).is_some();
        assert_eq!(confirmed.doubts.is_empty(), is_counted);
        assert_eq!(confirmed.run.observation.validity == Validity::Unknown, !is_counted);
        let hits = confirmed.rates.get(&kind).map(|rate| rate.hits);
        (hits, is_counted, repeated.into_inner())
    }

    #[test]
    fn only_violations_that_depend_on_time_are_doubtful() {
        let store = tempfile::tempdir().unwrap();
        let harness = Harness::new(store.path());
        for (mutant, expected) in [("stale-leader", true), ("resume-term", false)] {
            let text = PLAN.replace("stale-leader", mutant).replace(
                "'1s', fault = 'kill', target = 'non-",
                "'1ms', fault = 'kill', target = '",
            );
            let run = harness.run(&crate::plan_file::parse(&text).unwrap()).unwrap();
            for is_overloaded in [false, true] {
                let mut observer = splitbrain_search::Observer::new(&run.history.header);
                if is_overloaded {
                    observer.set_overloaded();
                }
                let observation = observer.finish(&run.verdicts, Vec::new(), None);
                let kind = &observation.findings[0].kind;
                assert_eq!(kind.severity, splitbrain_core::Severity::Violation);
                assert_eq!(observation.doubtful.contains(kind), expected && is_overloaded, "{kind}");
            }
        }
    }

    #[test]
    fn the_episode_of_a_new_kind_is_repeated_alone() {
        let confirmer = Confirmer::default();
        assert_eq!(confirm(&confirmer, false, true), (Some(1), true, vec![1]));
        assert_eq!(confirm(&confirmer, false, true), (None, true, vec![]));
        assert_eq!(
            confirm(&Confirmer::default(), false, false),
            (Some(0), true, vec![1, 1])
        );
    }

    #[test]
    fn a_doubtful_violation_counts_only_after_a_fresh_cluster_has_shown_it() {
        let confirmer = Confirmer::default();
        assert_eq!(confirm(&confirmer, true, false), (Some(0), false, vec![1, 1]));
        assert_eq!(confirm(&confirmer, true, true), (Some(1), true, vec![1]));
        assert_eq!(confirm(&confirmer, true, false), (None, true, vec![]));
    }
}
