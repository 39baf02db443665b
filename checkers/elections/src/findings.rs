//! Collects the facts that a checker finds.
use crate::facts::Fact;
pub(crate) use crate::figures::count;
use crate::state::State;
use splitbrain_core::{Anomaly, Nanos, Verdict};

/// Facts that one checker has found. Each is judged, because faults may excuse all but the last one.
#[derive(Default)]
pub(crate) struct Findings {
    facts: Vec<Fact>,
    /// Number of the facts that were passed to [`Findings::take_new_anomalies`].
    taken: usize,
}

/// Most facts of one checker that are reported during the run.
const REPORTED: usize = 50 * Verdict::MAX_ANOMALIES;

impl Findings {
    pub fn add(&mut self, fact: Fact) {
        self.facts.push(fact);
    }

    pub fn anomaly_count(&self) -> u64 {
        self.facts.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    /// Returns the violations that were found since the last call, and that no later fault can excuse.
    pub fn take_new_anomalies(&mut self, state: &State) -> Vec<Anomaly> {
        let end = self.facts.len().min(REPORTED);
        let new = &self.facts[std::mem::replace(&mut self.taken, end)..end];
        new.iter().filter_map(|fact| fact.judge_early(state)).collect()
    }

    /// Creates the verdict of the checker.
    pub fn verdict(&mut self, checker: &str, state: &State, summary: String) -> Verdict {
        let anomalies = self.facts.iter().map(|fact| fact.clone().judge(state));
        Verdict::new(checker, summary, anomalies.collect())
    }
}

/// Says how long an anomaly lasted. The duration of one that `lasts` to the end depends only on the length of the run.
pub(crate) fn describe_duration(duration: Nanos, lasts: bool) -> String {
    match lasts {
        true => format!("until the end of the run, for at least {duration}"),
        false => format!("for {duration}"),
    }
}
