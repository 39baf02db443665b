//! Says why runs have failed, and what to change.
//!
//! A [`Reading`] holds the *clues* of one run: facts such as "the leader kept its role for as long as the servers were
//! silent". [`diagnose`] matches the clues of one run, or of all rows of a scorecard, with the rules of
//! `catalogue.toml`. Both steps are pure functions of histories and verdicts.
//!
//! A wrong cause is worse than none. A clue therefore needs one fault that fits it, and an anomaly that fits no clue
//! gets no cause. Nor does a clue that fits several causes, unless another run has shown one of them.
//!
//! Caveat: a clue shows behaviour, and not code. Mistakes that look the same from outside share a cause. The built-in
//! protocols in the simulator get none.
mod catalogue;
mod caught_writes;
mod clue;
mod course;
mod examples;
mod formats;
mod grants;
mod handovers;
mod matching;
mod members;
mod overlaps;
mod repetitions;
mod requests;
mod sequence;
mod serial_numbers;
mod sketch;
mod steps;
mod terms;
#[cfg(test)]
mod tests;
mod ticks;
mod turns;
mod vacancies;
mod writes;

pub use catalogue::{CauseKind, library_patterns, names, page, reference};
pub use formats::labelled;
pub use matching::{Diagnosis, Explanation, diagnose};
pub use sequence::Sequence;
pub use sketch::Sketch;

use crate::Run;
use crate::findings::{NumberedAnomaly, group_anomalies};
use crate::keys::{history_of_key, key_of};
use crate::timeline::Timeline;
use clue::{Clue, Fact};
use course::Course;
use splitbrain_analysis::grants::GrantLog;
use splitbrain_core::{Anomaly, Environment, Guarantee, Severity, Validity};
use terms::Terms;

/// Name of the checker that tests the patterns of the plan.
const SIGNALS: &str = "signals";

/// What one run shows about causes.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    clues: Vec<Clue>,
    terms: Terms,
    /// Whether a witness has seen any lock, such as that of a job.
    has_seen_lock: bool,
    /// Drawing of the run. With keys, it shows the key of the first anomaly.
    pub sketch: Option<Sketch>,
    /// The requests before the worst anomaly.
    pub sequence: Option<Sequence>,
}

impl Reading {
    /// Reads the clues of a run.
    pub fn of(run: &Run) -> Reading {
        let plan = &run.header.plan;
        if plan.environment == Environment::Sim {
            return Reading::default();
        }
        let findings = group_anomalies(&run.header.promises, run.verdicts);
        let (of_locks, mut others): (Vec<&NumberedAnomaly>, Vec<_>) = findings
            .iter()
            .flat_map(|finding| finding.anomalies())
            .partition(|numbered| {
                use Guarantee::{BoundedExpiry, LockExpiry, LockOwner};
                matches!(numbered.guarantee(), LockOwner | LockExpiry | BoundedExpiry)
            });
        // A pattern that misses the step-down makes each old leader seem to go on.
        let doubts_claims = run
            .verdicts
            .iter()
            .any(|verdict| verdict.checker == SIGNALS && verdict.validity == Validity::Unknown);
        others.retain(|numbered| {
            !doubts_claims
                || !matches!(
                    numbered.anomaly.guarantee.family(),
                    Guarantee::Exclusion | Guarantee::StepDown
                )
        });
        let of_caught_writes: Vec<_> = others
            .iter()
            .filter_map(|numbered| caught_writes::clue(run, numbered))
            .collect();
        others.retain(|numbered| caught_writes::clue(run, numbered).is_none());
        let mut anomalies: Vec<_> = others
            .into_iter()
            .map(|numbered: &NumberedAnomaly| numbered.anomaly)
            .collect();
        // A correct leader overlaps briefly with its successor. This matters only if a write has shown it.
        let has_writes = anomalies
            .iter()
            .any(|anomaly| anomaly.guarantee == Guarantee::OrderedEffects);
        anomalies
            .retain(|anomaly| anomaly.severity == Severity::Violation || !anomaly.is_brief_overlap() || has_writes);
        let key = anomalies.iter().find_map(|anomaly| key_of(run, anomaly));
        anomalies.retain(|anomaly| key_of(run, anomaly).is_none_or(|own| Some(own) == key));
        let mut log = GrantLog::default();
        run.events.iter().for_each(|event| log.apply_event(event));
        let course = if plan.shape().is_keyed() {
            let events = history_of_key(run, key);
            Course::new(run, &log, &events, &Timeline::of(run.header, &events).reigns)
        } else {
            Course::new(run, &log, run.events, &run.facts().timeline.reigns)
        };
        // What follows from a blamed step needs no further cause.
        let blamed = anomalies
            .iter()
            .find_map(|anomaly| Some((*anomaly, steps::clue(&course, anomaly)?)));
        let sequence = blamed
            .iter()
            .map(|(anomaly, _)| anomaly)
            .chain(&anomalies)
            .next()
            .and_then(|anomaly| Sequence::of(&course, anomaly));
        let is_later = |anomaly: &Anomaly| {
            blamed
                .as_ref()
                .is_some_and(|(first, _)| first.from <= anomaly.to + course::SLACK)
        };
        let unblamed = anomalies.iter().filter(|anomaly| !is_later(anomaly));
        let mut clues: Vec<_> = unblamed.flat_map(|anomaly| clues_of(&course, anomaly)).collect();
        let of_request = |numbered: &&NumberedAnomaly| {
            grants::of_request(&course, numbered.guarantee(), numbered.anomaly).or_else(|| unexplained(&course))
        };
        clues.extend(
            of_locks
                .iter()
                .filter(|numbered| !is_later(numbered.anomaly))
                .filter_map(of_request),
        );
        clues.extend(blamed.iter().map(|(_, clue)| clue.clone()));
        clues.extend(of_caught_writes);
        clues.iter_mut().for_each(|clue| clue.is_harm = true);
        clues.extend(handovers::clues(&course));
        anomalies.retain(|anomaly| anomaly.guarantee != Guarantee::OrderedEffects);
        anomalies.extend(of_locks.iter().map(|numbered| numbered.anomaly));
        Reading {
            clues,
            has_seen_lock: !log.grants().is_empty(),
            terms: Terms::of(&course),
            sketch: Some(Sketch::of(&course, &anomalies)),
            sequence,
        }
    }

    /// Forgets the anomalies, for a run to which they are not charged.
    pub fn without_harm(mut self) -> Reading {
        self.clues.retain(|clue| !clue.is_harm);
        self
    }
}

fn clues_of(course: &Course, anomaly: &Anomaly) -> Vec<Clue> {
    use Guarantee::*;
    if let Some(clues) = ticks::clues(course, anomaly) {
        return clues;
    }
    let has_members = course.run.header.guarantee_time_bound(Convergence).is_some();
    let of_members = has_members.then(|| members::clue(course, anomaly)).flatten();
    let mut clues = match anomaly.guarantee.family() {
        _ if of_members.is_some() => of_members.into_iter().collect(),
        ExclusiveWork if course.shape.is_turns() => turns::clue(course, anomaly).into_iter().collect::<Vec<_>>(),
        ExactlyOnce if course.plan.deploy.period.is_some() && !course.shape.has_jobs() => {
            turns::of_early_turn(course, anomaly).into_iter().collect::<Vec<_>>()
        }
        // A broken invariant has the cause of the overlap that explains it.
        NoDamage if !course.plan.deploy.invariants.is_empty() => return Vec::new(),
        Recovery if course.shape.is_once() => Vec::new(),
        ExclusiveWork if course.shape.has_only_writers() => {
            requests::of_rivals(course, anomaly).into_iter().collect::<Vec<_>>()
        }
        Exclusion | StepDown | ExclusiveWork if course.shape.has_leaders() => overlaps::clues(course, anomaly),
        ExactlyOnce | ExclusiveWork => repetitions::clues(course, anomaly),
        Recovery | Progress | Standbys => vacancies::clue(course, anomaly).into_iter().collect::<Vec<_>>(),
        OrderedEffects => match requests::of_order(course, anomaly) {
            Some(clue) => vec![clue],
            None => writes::of_effects(course, anomaly.severity),
        },
        DurableWrites => writes::of_loss(course, anomaly).into_iter().collect::<Vec<_>>(),
        _ => Vec::new(),
    };
    for clue in clues.iter_mut().filter(|clue| clue.fact == Fact::KeptWriting) {
        *clue = grants::beyond_lock(course, clue).unwrap_or(clue.clone());
    }
    // The other causes of lasting work speak of a lock.
    clues.retain(|clue| !has_members || clue.fact != Fact::KeptWriting);
    if anomaly.severity == Severity::Hazard && anomaly.is_brief_overlap() {
        clues.retain(|clue| matches!(clue.fact, Fact::BrieflyAfterPause | Fact::BrieflyAfterLostLock));
    }
    // Rows have no times. The overlap that has interleaved them is an anomaly of its own.
    if clues.is_empty() && anomaly.severity == Severity::Violation && anomaly.guarantee.family() != OrderedEffects {
        clues.extend(unexplained(course));
    }
    clues
}

fn unexplained(course: &Course) -> Option<Clue> {
    Some(Clue::new(Fact::Unexplained, course.candidates().next()?))
}

/// Returns the causes of the anomalies of one run.
pub fn of_run(run: &Run) -> Explanation {
    if run.verdicts.iter().all(|verdict| verdict.anomalies.is_empty()) {
        return Explanation::default();
    }
    let reading = Reading::of(run);
    let mut causes = diagnose(&[("", &reading)]);
    let sequence = reading
        .sequence
        .filter(|_| causes.iter().all(|cause| cause.sequence.is_none()));
    causes.retain(|cause| cause.kind != CauseKind::Advice);
    causes.iter_mut().for_each(|cause| cause.rows.clear());
    Explanation { causes, sequence }
}
