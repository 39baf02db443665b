//! Finds the clues in two turns that overlap.

use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault};
use splitbrain_core::{Anomaly, Name, Nanos, Severity};

/// Returns the fault that has held up `host` for most of a lease, during the anomaly or shortly before it.
fn long_delay<'a>(course: &'a Course, host: Name, anomaly: &Anomaly) -> Option<(Nanos, &'a Fault)> {
    let hits = course.hits(host, anomaly.from - course.notice(), anomaly.to);
    hits.into_iter().find_map(|(effect, fault)| {
        let time = match (effect, course.caught_steps.0.get(&fault.id)) {
            (_, Some(catch)) => catch.hold().filter(|_| catch.is_held_work(course.lease))?,
            (Effect::Paused | Effect::Silence | Effect::DeadConnections | Effect::Errors, _) => fault.duration(),
            _ => return None,
        };
        (time >= course.share(60)).then_some((time, fault))
    })
}

pub(super) fn clue(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let [a, b] = anomaly.hosts[..] else { return None };
    let clue = |fact, host, other| Clue::new(fact, host).beside(other, Nanos::ZERO);
    let time = anomaly.to - anomaly.from;
    if course.faults.iter().all(|fault| fault.from > anomaly.to) {
        let fact = match time < course.share(80) {
            true => Fact::TurnsOverlappedInCalm,
            false => Fact::TurnLongerThanLease,
        };
        return Some(clue(fact, a, b).lasting(time));
    } else if anomaly.severity == Severity::Violation {
        return None;
    }
    let delayed = [(a, b), (b, a)].into_iter().find_map(|(host, other)| {
        let (time, fault) = long_delay(course, host, anomaly)?;
        Some(
            clue(Fact::TurnOutlivedLock, host, other)
                .lasting(time)
                .about(&fault.description),
        )
    });
    let hits = course.hits(a, anomaly.from - course.notice(), anomaly.to);
    let loss = hits.into_iter().find(|(effect, _)| *effect == Effect::LosesLock);
    delayed.or(loss.map(|(_, fault)| clue(Fact::TurnLockLost, a, b).about(&fault.description)))
}
