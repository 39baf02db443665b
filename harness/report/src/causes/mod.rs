//! Says why a run has failed, and what to change.
//!
//! ```text
//! anomaly -> incidents -> clues -> first rule of the catalogue that one of them fits -> cause
//! ```
//!
//! A *clue* is about one host and one fault. It has the harm, the effect of the fault, the timing, some figures, and
//! *signs*: observations such as "it stepped down" or "the lock expired". The code only observes. `catalogue.toml` says
//! which fields show a mechanism, and which signs refute it.
//!
//! The causes of a run follow from its own history and verdicts, so they are the same alone and in a scorecard. A wrong
//! cause is worse than none. A run without one gets an excerpt of its logs.
//!
//! Caveat: a clue shows behaviour, and not code. Mistakes that look the same from outside share a cause. The built-in
//! protocols in the simulator get none.
mod catalogue;
mod clue;
mod course;
mod election;
mod examples;
mod excerpt;
mod formats;
mod grants;
mod lanes;
mod matching;
mod members;
mod message;
mod old_value;
mod overlaps;
mod repetitions;
mod requests;
mod sequence;
mod sketch;
mod terms;
#[cfg(test)]
mod tests;
mod turns;
mod vacancies;
mod writes;

pub use catalogue::{CauseKind, library_patterns, names, page, reference};
pub(crate) use excerpt::Excerpt;
pub use formats::labelled;
pub use matching::{Diagnosis, Explanation};
pub use sequence::Sequence;
pub use sketch::Sketch;

use crate::Run;
use crate::findings::{NumberedAnomaly, group_anomalies};
use crate::keys::{history_of_key, key_of};
use crate::timeline::Timeline;
use clue::{Clue, Harm, Incident, Sign};
use course::{Course, SLACK};
use matching::{Match, first_match};
use splitbrain_analysis::fault_log::FaultLog;
use splitbrain_analysis::grants::GrantLog;
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{Anomaly, Environment, Guarantee, Name, Nanos, Severity};
use terms::Terms;

/// What one run shows about causes.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The causes of its anomalies, and advice.
    pub causes: Vec<Diagnosis>,
    /// Drawing of the run. With keys, it shows the key of the first anomaly.
    pub sketch: Option<Sketch>,
    /// The requests before the worst anomaly.
    pub sequence: Option<Sequence>,
}

impl Reading {
    /// Finds the causes of a run.
    pub fn of(run: &Run) -> Reading {
        if run.header.plan.environment == Environment::Sim {
            return Reading::default();
        }
        let findings = group_anomalies(&run.header.promises, run.verdicts);
        let mut found: Vec<_> = findings
            .iter()
            .flat_map(|finding| finding.anomalies())
            .copied()
            .collect();
        // A correct leader overlaps briefly with its successor. This matters only if a write has shown it.
        let has_writes = found.iter().any(|own| own.guarantee() == Guarantee::OrderedEffects);
        found.retain(|own| has_writes || !is_brief_hazard(own.anomaly));
        let key = found.iter().find_map(|own| key_of(run, own.anomaly));
        found.retain(|own| is_about_lock(own.anomaly) || key_of(run, own.anomaly).is_none_or(|own| Some(own) == key));
        let faults = FaultLog::from_events(run.events);
        let mut grants = GrantLog::default();
        run.events.iter().for_each(|event| grants.apply_event(event));
        if Sources::of(&run.header.plan).has_keys {
            let events = history_of_key(run, key);
            let reigns = Timeline::of(run.header, &events).reigns;
            return Reading::of_course(&Course::new(run, &faults, &grants, &events, &reigns), &found);
        }
        let reigns = &run.facts().timeline.reigns;
        Reading::of_course(&Course::new(run, &faults, &grants, run.events, reigns), &found)
    }

    fn of_course(course: &Course, found: &[NumberedAnomaly]) -> Reading {
        let anomalies = found.iter().map(|own| own.anomaly);
        let terms = Terms::of(course);
        let judge = Judge::new(course, found, &terms);
        let blamed = anomalies.clone().find_map(|anomaly| {
            let step = judge.explain(requests::of_trials(course, anomaly), anomaly)?;
            Some((anomaly, step))
        });
        let subject = blamed.as_ref().map(|(anomaly, _)| *anomaly);
        let mut matches: Vec<_> = blamed.map(|(_, step)| step).into_iter().collect();
        let mut has_unexplained_violation = false;
        // What follows from a blamed step needs no further cause.
        for own in found
            .iter()
            .filter(|own| subject.is_none_or(|step| own.anomaly.to + SLACK < step.from))
        {
            for incident in incidents(course, own) {
                let explanation = judge.explain(incident, own.anomaly);
                has_unexplained_violation |= explanation.is_none() && needs_own_cause(own.anomaly);
                matches.extend(explanation);
            }
        }
        matches.extend(first_match(&overlaps::handovers(course), course.lease));
        let subject = subject.or(anomalies.clone().find(|anomaly| !is_about_lock(anomaly)));
        let sequence = subject.and_then(|anomaly| Sequence::of(course, anomaly));
        let mut causes = matching::conclude(&matches, has_unexplained_violation, &terms);
        let election = anomalies
            .clone()
            .find_map(|anomaly| election::sequence(course, anomaly));
        for cause in causes.iter_mut().filter(|cause| cause.kind != CauseKind::Advice) {
            let found = matches.iter().find(|found| found.cause.name == cause.name);
            let own = match found.map(|found| found.clue.harm) {
                Some(Harm::RepeatedEpoch | Harm::FallenEpoch | Harm::SecondVote | Harm::MissingVotes) => {
                    election.clone()
                }
                Some(Harm::WrongRead) => anomalies
                    .clone()
                    .find_map(|anomaly| old_value::messages(course, anomaly))
                    .map(Sequence::new),
                _ => None,
            };
            cause.sequence = own.or(sequence.clone());
        }
        let sequence = election.or(sequence);
        let timed: Vec<_> = anomalies
            .filter(|anomaly| anomaly.guarantee != Guarantee::OrderedEffects)
            .collect();
        let sketch = Some(Sketch::of(course, &timed));
        Reading {
            causes,
            sketch,
            sequence,
        }
    }

    /// Forgets the anomalies, for a run to which they are not charged.
    pub fn without_harm(mut self) -> Reading {
        self.causes.retain(|cause| cause.kind == CauseKind::Advice);
        self
    }
}

fn is_brief_hazard(anomaly: &Anomaly) -> bool {
    anomaly.severity == Severity::Hazard && anomaly.is_brief_overlap()
}

fn is_about_lock(anomaly: &Anomaly) -> bool {
    use Guarantee::{BoundedExpiry, LockExpiry, LockOwner};
    matches!(anomaly.guarantee, LockOwner | LockExpiry | BoundedExpiry)
}

/// Rows and invariants have no times. The overlap that has broken them is an anomaly of its own.
fn needs_own_cause(anomaly: &Anomaly) -> bool {
    let is_of_data = matches!(
        anomaly.guarantee.family(),
        Guarantee::OrderedEffects | Guarantee::NoDamage
    );
    anomaly.severity == Severity::Violation && !is_of_data
}

/// Adds the signs of the whole run to the clues of each incident, and matches them.
struct Judge<'a> {
    course: &'a Course<'a>,
    signs: Vec<Sign>,
    fails_without_fault: bool,
}

impl<'a> Judge<'a> {
    fn new(course: &'a Course, found: &[NumberedAnomaly], terms: &Terms) -> Judge<'a> {
        use Guarantee::{ExactlyOnce, Exclusion, ExclusiveWork};
        let shows_elections = course.sources.claim.is_some();
        let signs = [
            (Sign::Claims, shows_elections && !course.doubts_claims),
            (Sign::NoLockSeen, course.grants.grants().is_empty()),
            (Sign::LocksExpire, grants::expire(course)),
            (Sign::Members, members::elect(course)),
            (Sign::NoQuorum, course.plan.deploy.quorum == Some(false)),
            (Sign::ChecksQuorum, members::checks_quorum(course)),
            (Sign::Vrrp, terms.stack.contains("keepalived")),
            (Sign::WorkAtStart, course.sources.cadence == Cadence::Once),
            (Sign::JobEnds, course.sources.has_job_ends),
            (Sign::SerialNumbers, repetitions::first_number(course).is_some()),
            (Sign::Ticks, repetitions::may_be_ticks(course)),
            (Sign::MostRepeat, repetitions::repeat_mostly(course)),
        ];
        let is_fault_free = |own: &NumberedAnomaly| {
            matches!(own.guarantee().family(), Exclusion | ExclusiveWork | ExactlyOnce)
                && is_before_faults(course, own.anomaly)
        };
        Judge {
            course,
            signs: signs
                .into_iter()
                .filter_map(|(sign, holds)| holds.then_some(sign))
                .collect(),
            fails_without_fault: found.iter().any(is_fault_free),
        }
    }

    fn explain(&self, clues: Incident<'a>, anomaly: &Anomaly) -> Option<Match<'a>> {
        let has_no_fault = is_before_faults(self.course, anomaly);
        let complete = |mut clue: Clue<'a>| {
            clue.signs.extend(&self.signs);
            let has_rival = clue.rival.is_some_and(|rival| rival != clue.host);
            clue.note(Sign::Rival, has_rival)
                .note(Sign::Violation, anomaly.severity == Severity::Violation)
                .note(Sign::NoFault, has_no_fault)
                .note(Sign::FailsWithoutFault, self.fails_without_fault && !has_no_fault)
        };
        let clues: Vec<_> = clues.into_iter().map(complete).collect();
        let found = first_match(&clues, self.course.lease)?;
        (found.cause.kind == CauseKind::Limit || !is_brief_hazard(anomaly)).then_some(found)
    }
}

/// A job or a turn does harm with its repetition, and an overlap of leaders from its start. The clock of a third
/// replica that has never led has no part in such an overlap. Its other faults may have: its end wakes those that wait
/// behind it.
fn is_before_faults(course: &Course, anomaly: &Anomaly) -> bool {
    if course.sources.leader.is_none() {
        return course.is_fault_free_until(anomaly.to);
    }
    let is_bystander = |host: Name| {
        anomaly.hosts.len() > 1 && !anomaly.hosts.contains(&host) && course.reign_before(host, anomaly.from).is_none()
    };
    course.is_calm_except(Nanos::ZERO, anomaly.from, |host, effect| {
        effect == Effect::Clock && is_bystander(host)
    })
}

/// An incident without clues stays unexplained.
fn incidents<'a>(course: &Course<'a>, found: &NumberedAnomaly) -> Vec<Incident<'a>> {
    use Guarantee::*;
    let anomaly = found.anomaly;
    if let Some(clues) = turns::of_calendar(course, anomaly) {
        return vec![clues];
    }
    let clues = match anomaly.guarantee.family() {
        _ if is_about_lock(anomaly) => grants::of_request(course, anomaly).map(|clue| vec![clue]),
        _ if found.checker.parse::<WriteFault>().is_ok() => writes::of_order(course, found),
        ExclusiveWork if course.sources.turn.is_some() => Some(turns::broken(course, anomaly)),
        Exclusion | StepDown | ExclusiveWork if course.sources.leader.is_some() => {
            return overlaps::incidents(course, anomaly);
        }
        ExactlyOnce | ExclusiveWork => match repetitions::incidents(course, anomaly) {
            Some(incidents) => return incidents,
            None => turns::early(course, anomaly).map(|clue| vec![clue]),
        },
        Recovery | Progress if members::elect(course) => {
            Some([vacancies::incident(course, anomaly), members::laggards(course, anomaly)].concat())
        }
        Recovery | Progress | Standbys => Some(vacancies::incident(course, anomaly)),
        Linearizable if members::elect(course) => Some(members::reads(course, anomaly)),
        Convergence | Quorum | Stability | LeaderPerEpoch | ReignPerEpoch => members::incident(course, anomaly),
        DurableEpochs if members::elect(course) => members::fallen_epoch(anomaly).map(|clue| vec![clue]),
        Votes => members::of_votes(course, anomaly).map(|clue| vec![clue]),
        OrderedEffects => match writes::of_order(course, found) {
            None => return writes::of_rows(course, anomaly),
            clues => clues,
        },
        DurableWrites => writes::of_loss(course, anomaly),
        _ => None,
    };
    vec![clues.unwrap_or_default()]
}

/// Returns the causes of the named runs, each with the runs that have shown it. The first of these has the evidence.
pub fn diagnose(runs: &[(&str, &Reading)]) -> Vec<Diagnosis> {
    let of_name = |name| {
        let own = runs.iter().filter_map(|(row, reading)| {
            let cause = reading.causes.iter().find(|cause| cause.name == name)?;
            Some((row.to_string(), cause))
        });
        let (rows, causes): (Vec<_>, Vec<_>) = own.unzip();
        causes.first().map(|first| Diagnosis {
            rows,
            ..(*first).clone()
        })
    };
    names().filter_map(of_name).collect()
}

/// Returns the causes of the anomalies of one run.
pub fn of_run(run: &Run) -> Explanation {
    if run.verdicts.iter().all(|verdict| verdict.anomalies.is_empty()) {
        return Explanation::default();
    }
    let Reading {
        mut causes,
        mut sequence,
        ..
    } = Reading::of(run);
    causes.retain(|cause| cause.kind != CauseKind::Advice);
    if !causes.is_empty() {
        sequence = None;
    }
    Explanation { causes, sequence }
}
