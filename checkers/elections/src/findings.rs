//! Collects the anomalies that a checker finds.
use crate::excuses;
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos, Severity, Verdict};
use std::collections::BTreeSet;

/// Anomalies that one checker has found. Only a limited number are stored, because a history may contain millions.
#[derive(Default)]
pub(crate) struct Findings {
    /// Anomalies that break a guarantee, such as "one leader per epoch". They count as violations only if the tested
    /// system claims to provide that guarantee.
    guarantees: Vec<Anomaly>,
    /// Violations of the protocol between the candidates and the harness. These count as violations for every system.
    protocol: Vec<Anomaly>,
    total: u64,
    /// Lengths of the lists `guarantees` and `protocol` at the last call of [`Findings::take_new_anomalies`].
    taken: (usize, usize),
}

/// Maximum number of anomalies in each list of `Findings`. It is much higher than the number in a verdict, because
/// faults may excuse the first anomalies and not a later one.
const KEPT: usize = 50 * Verdict::MAX_ANOMALIES;

impl Findings {
    /// Records an anomaly that breaks a guarantee, such as "one leader per epoch".
    pub fn add_anomaly(&mut self, anomaly: Anomaly) {
        self.total += 1;
        if self.guarantees.len() < KEPT {
            self.guarantees.push(anomaly);
        }
    }

    /// Records a violation of the protocol between the candidates and the harness.
    pub fn push_protocol_violation(&mut self, anomaly: Anomaly) {
        self.total += 1;
        if self.protocol.len() < KEPT {
            self.protocol.push(anomaly);
        }
    }

    pub fn anomaly_count(&self) -> u64 {
        self.total
    }

    pub fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// Returns the violations that were found since the last call. A system may promise a guarantee only in the absence
    /// of certain faults. If such a fault can still occur, the anomalies for that guarantee are left out.
    pub fn take_new_anomalies(&mut self, state: &State) -> Vec<Anomaly> {
        let (guarantees, protocol) = self.taken;
        self.taken = (self.guarantees.len(), self.protocol.len());
        let certain = |a: &&Anomaly| state.is_promised_throughout_run(a.guarantee);
        let broken = self.guarantees[guarantees..].iter().filter(certain);
        broken.chain(&self.protocol[protocol..]).cloned().collect()
    }

    /// Creates the verdict of the checker. An anomaly gets the severity "violation" if it breaks a guarantee that the
    /// system promises, and no fault excuses it. All other anomalies get the lower severity "hazard".
    pub fn verdict(&mut self, checker: &str, state: &State, summary: String) -> Verdict {
        let mut all = Vec::from_iter(self.guarantees.drain(..).map(|anomaly| excuses::assess(anomaly, state)));
        all.append(&mut self.protocol);
        let mut verdict = Verdict::new(checker, summary, all);
        verdict.total_anomalies = self.total;
        verdict
    }
}

/// Creates an anomaly with the severity "violation", and sorts its evidence.
pub(crate) fn anomaly(
    guarantee: Guarantee,
    title: String,
    story: Vec<String>,
    evidence: &[Position],
    hosts: &[Name],
) -> Anomaly {
    let hosts: BTreeSet<Name> = hosts.iter().copied().collect();
    let evidence: BTreeSet<Position> = evidence.iter().copied().collect();
    Anomaly {
        severity: Severity::Violation,
        guarantee,
        title,
        explanation: story,
        evidence: evidence.iter().map(|at| at.index).collect(),
        hosts: hosts.into_iter().collect(),
        from: evidence.first().map_or(Nanos::ZERO, |at| at.time),
        to: evidence.last().map_or(Nanos::ZERO, |at| at.time),
        overlap: None,
    }
}

/// Formats a count with its noun: `1 epoch`, `2 epochs`.
pub(crate) fn count(n: u64, one: &str, many: &str) -> String {
    format!("{n} {}", if n == 1 { one } else { many })
}

/// Says how long an anomaly lasted. The duration of one that `lasts` to the end depends only on the length of the run.
pub(crate) fn describe_duration(duration: Nanos, lasts: bool) -> String {
    match lasts {
        true => format!("until the end of the run, for at least {duration}"),
        false => format!("for {duration}"),
    }
}
