//! Collects the facts that a checker finds.
use crate::facts::Fact;
pub(crate) use crate::figures::count;
use crate::state::State;
use crate::table::Kind;
use splitbrain_core::{Anomaly, Nanos, Verdict};

/// Facts that one checker has found. Only a limited number are stored, because a history may contain millions.
#[derive(Default)]
pub(crate) struct Findings {
    facts: Vec<Fact>,
    total: u64,
    /// Length of `facts` at the last call of [`Findings::take_new_anomalies`].
    taken: usize,
}

/// Number of facts that `Findings` keeps. It is much higher than the number in a verdict, because faults may excuse the
/// first facts and not a later one.
const KEPT: usize = 50 * Verdict::MAX_ANOMALIES;

impl Findings {
    pub fn add(&mut self, fact: Fact) {
        self.total += 1;
        // Other facts must not displace one that nothing can excuse.
        if self.facts.len() < KEPT || (fact.kind == Kind::Contradiction && self.facts.len() < 2 * KEPT) {
            self.facts.push(fact);
        }
    }

    pub fn anomaly_count(&self) -> u64 {
        self.total
    }

    pub fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// Returns the violations that were found since the last call, and that no later fault can excuse.
    pub fn take_new_anomalies(&mut self, state: &State) -> Vec<Anomaly> {
        let new = &self.facts[std::mem::replace(&mut self.taken, self.facts.len())..];
        new.iter().filter_map(|fact| fact.judge_early(state)).collect()
    }

    /// Creates the verdict of the checker.
    pub fn verdict(&mut self, checker: &str, state: &State, summary: String) -> Verdict {
        let anomalies = self.facts.drain(..).map(|fact| fact.judge(state));
        Verdict {
            total_anomalies: self.total,
            ..Verdict::new(checker, summary, anomalies.collect())
        }
    }
}

/// Says how long an anomaly lasted. The duration of one that `lasts` to the end depends only on the length of the run.
pub(crate) fn describe_duration(duration: Nanos, lasts: bool) -> String {
    match lasts {
        true => format!("until the end of the run, for at least {duration}"),
        false => format!("for {duration}"),
    }
}
