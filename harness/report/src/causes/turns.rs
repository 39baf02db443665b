//! Finds the clues in two turns that overlap, or that are too close together.

use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault};
use super::requests;
use splitbrain_core::{Action, Anomaly, Name, Nanos, Severity};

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

pub(super) fn of_early_turn(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let period = course.plan.deploy.period?;
    if anomaly.severity == Severity::Hazard {
        let turns = course
            .jobs
            .iter()
            .map(|job| &job.from)
            .chain(course.work.values().flatten());
        let before = turns.filter(|at| **at + Nanos(period.0 / 2) < anomaly.from).max()?;
        let pause = Some(anomaly.from - *before).filter(|gap| *gap * 2 > period * 3)?;
        return Some(Clue::new(Fact::TurnFollowedLateOne, *anomaly.hosts.first()?).lasting(pause));
    }
    let begins_now = |(host, start): &&(Name, Nanos)| {
        let first = course
            .steps
            .get(host)
            .and_then(|own| own.iter().find(|step| step.sent >= *start));
        first.is_some_and(|step| (anomaly.from - Nanos(period.0 / 4)..anomaly.to).contains(&step.sent))
    };
    let (host, _) = course.starts.iter().rfind(begins_now)?;
    Some(Clue::new(Fact::TurnFollowedStart, *host).lasting(anomaly.to - anomaly.from))
}

pub(super) fn clue(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let [a, b] = anomaly.hosts[..] else { return None };
    let clue = |fact, host, other| Clue::new(fact, host).beside(other, Nanos::ZERO);
    let time = anomaly.to - anomaly.from;
    if course.is_fault_free_until(anomaly.to) {
        let fact = match time < course.share(80) {
            true => Fact::TurnsOverlappedWithoutFault,
            false => Fact::TurnLongerThanLease,
        };
        return Some(clue(fact, a, b).lasting(time));
    }
    let is_violation = anomaly.severity == Severity::Violation;
    let unlocked = requests::without_server(course, [a, b], anomaly.to, is_violation);
    if unlocked.is_some() || is_violation {
        return unlocked;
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
    let slows = |fault: &&Fault| {
        let is_recent = fault.from <= anomaly.to && anomaly.from <= fault.to + course.notice();
        let delays = matches!(fault.action, Action::Shape { .. } | Action::Pause { .. });
        is_recent && delays && fault.duration() >= course.share(60)
    };
    let lost = loss.map(|(_, fault)| (Fact::TurnLockLost, fault));
    let other = lost.or(course
        .faults
        .iter()
        .find(slows)
        .map(|fault| (Fact::TurnSlowedDown, fault)));
    delayed.or(other.map(|(fact, fault)| clue(fact, a, b).about(&fault.description)))
}
