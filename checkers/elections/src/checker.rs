//! Defines the interface of a checker, and the [`Judge`], which runs all checkers on one history.
use crate::findings::Findings;
use crate::keys::{self, Scope};
use crate::lock_promises;
use crate::state::{State, StrongEvidence};
use splitbrain_analysis::keys::KeyedHistory;
use splitbrain_analysis::writers::DerivedReigns;
use splitbrain_core::sources::Sources;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Header, Verdict};

/// Category of events to which a checker can subscribe. Only events that occur often belong to a category.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    /// A status request (`observe`) was invoked, or ended without a result.
    Query,
    /// A host answered a status request (`observe`), and is not the leader.
    Follower,
    /// A host answered a status request (`observe`), and claims to be the leader.
    Leader,
    /// A `write` operation was invoked or completed, or the storage accepted a write.
    Write,
    /// A register operation (`get`, `set` or `cas`) was invoked or completed.
    Register,
    /// A host has applied a log entry.
    Applied,
    /// The injection, verification or healing of a fault.
    Fault,
    /// A host has logged a line of work.
    Work,
}

impl Topic {
    const ALL: [Topic; 8] = {
        use Topic::*;
        [Query, Follower, Leader, Write, Register, Applied, Fault, Work]
    };

    fn of_event(event: &Event, state: &State) -> Option<Topic> {
        Some(match (&event.body, &state.belief_from_event) {
            (Body::Observe { .. }, None) => Topic::Query,
            (Body::Observe { .. }, Some(belief)) if belief.leadership_claim().is_none() => Topic::Follower,
            (Body::Observe { .. }, Some(_)) => Topic::Leader,
            (Body::Write { .. } | Body::Stored { .. }, _) => Topic::Write,
            (Body::Get { .. } | Body::Set { .. } | Body::Cas { .. }, _) => Topic::Register,
            (Body::Applied { .. }, _) => Topic::Applied,
            (Body::Fault(_) | Body::Verify(_) | Body::Heal(_), _) => Topic::Fault,
            (Body::Worked { .. } | Body::KeyWorked { .. }, _) => Topic::Work,
            _ => return None,
        })
    }
}

/// Guarantees that are judged by what the system did. The checkers of beliefs use their results.
const STRONG_EVIDENCE: [Guarantee; 4] = [
    Guarantee::DurableWrites,
    Guarantee::OrderedEffects,
    Guarantee::ExclusiveWork,
    Guarantee::Convergence,
];

/// Checks one property of a history, event by event, and returns a verdict.
pub(crate) trait Checker {
    /// The caller updates `state` with `event` before this call.
    fn process_event(&mut self, event: &Event, state: &State);

    fn finish(&mut self, state: &State) -> Verdict;

    /// Passes on what `finish` has proven about work and data. The checkers of [`STRONG_EVIDENCE`] finish first.
    fn share_evidence(&mut self, _: &mut StrongEvidence) {}

    /// Returns the topics to which the checker subscribes. Every checker also receives all events that have no topic.
    fn topics(&self) -> &'static [Topic] {
        &Topic::ALL
    }

    /// Returns the violations and hazards found so far, so that they can be reported during the run. Returns `None` if
    /// the checker finds anomalies only at the end of the history.
    fn findings(&mut self) -> Option<&mut Findings> {
        None
    }
}

/// A checker that reads only the [`State`] at the end of the history.
pub(crate) struct AtEnd(pub fn(&State) -> Verdict);

impl Checker for AtEnd {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, _: &Event, _: &State) {}

    fn finish(&mut self, state: &State) -> Verdict {
        self.0(state)
    }
}

/// Describes one checker in the list of checkers.
#[derive(Clone, Copy)]
pub struct CheckerInfo {
    /// Name of the checker in verdicts and reports.
    pub name: &'static str,
    /// Property that the checker verifies, in one sentence.
    pub about: &'static str,
    /// Whether the plan or the promises ask for the checker. Its row says which sources it needs.
    pub(crate) applies: fn(&Header) -> bool,
    pub(crate) new: fn() -> Box<dyn Checker>,
}

/// A checker with the sources that it needs. Rows with the same name judge one guarantee by different sources, and
/// share one verdict.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub checker: CheckerInfo,
    pub has_sources: fn(Sources) -> bool,
    /// `None` for a checker that judges a run with keys as a whole.
    pub scope: Option<Scope>,
}

impl Row {
    pub const fn of(checker: CheckerInfo) -> Row {
        Row {
            checker,
            has_sources: |_| true,
            scope: None,
        }
    }

    pub const fn needs(self, has_sources: fn(Sources) -> bool) -> Row {
        Row { has_sources, ..self }
    }

    pub const fn per_key(self, scope: Scope) -> Row {
        Row {
            scope: Some(scope),
            ..self
        }
    }
}

/// Runs all checkers on one history, event by event.
pub struct Judge {
    state: State,
    checkers: Vec<(Row, Box<dyn Checker>)>,
    /// For each topic, the indexes of the checkers that receive its events.
    receivers: [Vec<usize>; Topic::ALL.len()],
    /// The events of each key, if reigns have keys.
    keyed: Option<Box<KeyedHistory>>,
    /// `None` unless writes or work are the only signal. The judge of a key gets their reigns from that of the run.
    derived_reigns: Option<Box<DerivedReigns>>,
}

impl Judge {
    /// Creates a judge with all checkers that apply to a history with this header.
    pub fn new(header: Header) -> Judge {
        let state = State::new(header);
        let rows = crate::rows_of(&state.header, state.sources);
        Judge {
            keyed: state
                .sources
                .has_keys
                .then(|| Box::new(KeyedHistory::new(&state.header))),
            derived_reigns: DerivedReigns::of(&state.header.plan).map(Box::new),
            ..Judge::with(state, &rows)
        }
    }

    pub(crate) fn with(state: State, rows: &[Row]) -> Judge {
        let checkers: Vec<_> = rows.iter().map(|row| (*row, (row.checker.new)())).collect();
        let receivers = |topic| {
            (0..checkers.len())
                .filter(|n| checkers[*n].1.topics().contains(&topic))
                .collect()
        };
        Judge {
            state,
            receivers: Topic::ALL.map(receivers),
            checkers,
            keyed: None,
            derived_reigns: None,
        }
    }

    /// Like `new`, but every checker receives every event.
    #[cfg(test)]
    pub(crate) fn without_topics(header: &Header) -> Judge {
        let mut judge = Judge::new(header.clone());
        judge.receivers.fill((0..judge.checkers.len()).collect());
        judge
    }

    /// Passes the next event to the checkers that need it.
    pub fn process_event(&mut self, event: &Event) {
        let Some(mut reigns) = self.derived_reigns.take() else {
            return self.pass_on(event);
        };
        reigns.read(event, &mut |event| self.pass_on(event));
        self.derived_reigns = Some(reigns);
    }

    fn pass_on(&mut self, event: &Event) {
        self.state.apply_event(event);
        let Judge {
            state,
            checkers,
            receivers,
            keyed,
            ..
        } = self;
        if let Some(keyed) = keyed {
            keyed.push(event);
        }
        match Topic::of_event(event, state) {
            Some(topic) => receivers[topic as usize]
                .iter()
                .for_each(|n| checkers[*n].1.process_event(event, state)),
            None => checkers
                .iter_mut()
                .for_each(|(_, checker)| checker.process_event(event, state)),
        }
    }

    /// Returns the violations found since the last call, each with the name of its checker.
    pub fn take_new_violations(&mut self) -> Vec<(&'static str, Anomaly)> {
        let mut found = Vec::new();
        for (row, checker) in &mut self.checkers {
            if !waits_for_keys(row, &self.state)
                && let Some(findings) = checker.findings()
            {
                let new = findings.take_new_anomalies(&self.state);
                found.extend(new.into_iter().map(|anomaly| (row.checker.name, anomaly)));
            }
        }
        found
    }

    /// Returns the names of the checkers that cannot report violations before the end of the history.
    pub fn end_of_history_checkers(&mut self) -> Vec<&'static str> {
        let deferred = self
            .checkers
            .iter_mut()
            .filter_map(|(row, checker)| match checker.findings() {
                Some(_) if !waits_for_keys(row, &self.state) => None,
                _ => Some(row.checker.name),
            });
        deferred.collect()
    }

    /// Returns the verdict of each checker.
    pub fn finish(mut self) -> Vec<Verdict> {
        // Without any key, the verdicts about the hosts say what is missing.
        let keyed = self.keyed.take().filter(|keyed| !keyed.keys().is_empty());
        self.state.sources.has_keys = keyed.is_some();
        self.state.key_elections = keyed.as_ref().map(|keyed| keyed.holders().elections());
        let mut of_rows = self.finish_checkers();
        if let Some(keyed) = keyed {
            let rows = self.checkers.iter().map(|(row, _)| *row);
            let of_keys: Vec<_> = rows.clone().filter(|row| row.scope.is_some()).collect();
            let scoped = rows
                .zip(&mut of_rows)
                .filter_map(|(row, verdict)| Some((row.scope?, verdict)));
            keys::merge(&keyed, &self.state, scoped, |key| {
                let mut judge = Judge::with(self.state.for_key(), &of_keys);
                keyed.replay(key, &mut |event| judge.process_event(event));
                judge.state.grants = self.state.grants.clone();
                judge.state.writes = self.state.writes.clone();
                judge.state.fault_effects = self.state.fault_effects.clone();
                judge.finish_checkers()
            });
        }
        let mut verdicts = Vec::new();
        of_rows
            .into_iter()
            .for_each(|verdict| add_verdict(&mut verdicts, verdict));
        crate::overload::doubt_after_stall(&mut verdicts, &self.state);
        // Whether a run has a lock server shows only in its history.
        if self.state.grants.witnesses().is_empty() {
            let unasked = lock_promises::GUARANTEES
                .map(|guarantee| (!lock_promises::is_promised(&self.state, guarantee)).then_some(guarantee.name()));
            verdicts.retain(|verdict| !unasked.contains(&Some(&verdict.checker)));
        }
        verdicts
    }

    fn finish_checkers(&mut self) -> Vec<Verdict> {
        let mut order: Vec<_> = self.checkers.iter_mut().enumerate().collect();
        order.sort_by_key(|(_, (row, _))| {
            let strength = STRONG_EVIDENCE
                .iter()
                .position(|strong| strong.name() == row.checker.name);
            strength.unwrap_or(STRONG_EVIDENCE.len())
        });
        let mut verdicts: Vec<_> = order
            .into_iter()
            .map(|(n, (_, checker))| {
                let verdict = crate::estimates::label(checker.finish(&self.state), &self.state.header);
                checker.share_evidence(&mut self.state.strong_evidence);
                (n, verdict)
            })
            .collect();
        verdicts.sort_by_key(|(n, _)| *n);
        verdicts.into_iter().map(|(_, verdict)| verdict).collect()
    }
}

fn waits_for_keys(row: &Row, state: &State) -> bool {
    state.sources.has_keys && row.scope.is_some()
}

/// Adds `new` to `verdicts`, and merges it with the verdict of the same name. A verdict without a summary has
/// nothing to add.
fn add_verdict(verdicts: &mut Vec<Verdict>, mut new: Verdict) {
    if new.summary.is_empty() {
        return;
    }
    let Some(known) = verdicts.iter_mut().find(|known| known.checker == new.checker) else {
        return verdicts.push(new);
    };
    if new.validity > known.validity {
        std::mem::swap(known, &mut new);
    }
    known.summary += &format!("; {}", new.summary);
    known.anomalies.extend(new.anomalies);
    known.anomalies.sort_by_key(Anomaly::rank);
    known.anomalies.truncate(Verdict::MAX_ANOMALIES);
    known.total_anomalies += new.total_anomalies;
    known.measurements.extend(new.measurements);
    known.does_not_apply &= new.does_not_apply;
}
