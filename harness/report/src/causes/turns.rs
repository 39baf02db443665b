//! Finds the clues in turns that overlap or are too close together, and in ticks that were missed or repeated.
use super::clue::{Clue, Figure, Harm, Incident, Sign};
use super::course::Course;
use super::overlaps::both_orders;
use super::requests;
use splitbrain_core::calendar::{TickEvent, TickStep, TimeChange};
use splitbrain_core::sources::Cadence;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Name, Nanos};

/// Returns `true` if the last lock of `host` expired before it had written under this lock.
fn has_lost_unused_lock(course: &Course, host: Name, anomaly: &Anomaly) -> bool {
    let mut grants = course.grants.grants().iter();
    let Some(last) = grants.rfind(|grant| grant.holder == Some(host) && grant.from().time <= anomaly.to) else {
        return false;
    };
    let has_expired = last
        .end()
        .is_some_and(|(at, end)| end.change == LockChange::Expired && at.time - end.age <= anomaly.to);
    let mut writes = course.work_of(host).iter();
    has_expired && !writes.any(|at| (last.from().time..anomaly.from).contains(at))
}

pub(super) fn broken<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Incident<'a> {
    let mut hosts = anomaly.hosts.iter();
    let has_lost_lock = hosts.any(|host| has_lost_unused_lock(course, *host, anomaly));
    let of_pair = |(host, rival)| {
        let mut catches = course.caught_steps.0.values();
        let held = catches.find(|catch| catch.host() == Some(host) && catch.is_held_work(course.lease));
        let clue = Clue::new(Harm::BrokenTurn, host, anomaly.from, anomaly.to)
            .beside(rival)
            .note(Sign::HeldWork, held.is_some())
            .note(Sign::Expired, has_lost_lock)
            .measure(Figure::Since, held.and_then(|catch| catch.hold()));
        course.with_faults(clue, (anomaly.from - course.notice, anomaly.to), anomaly.to)
    };
    let clues = both_orders(anomaly).into_iter().flat_map(of_pair);
    requests::observe(course, clues.collect(), anomaly.to)
}

pub(super) fn early<'a>(course: &Course, anomaly: &Anomaly) -> Option<Clue<'a>> {
    let period = course.plan.deploy.period?;
    let has_just_started = |host: &&Name| {
        let started = course.start_of(**host, anomaly.to);
        let first = course.steps_of(**host).iter().find(|step| step.sent >= started);
        first.is_some_and(|step| (anomaly.from - Nanos(period.0 / 4)..anomaly.to).contains(&step.sent))
    };
    let starters = course.candidates.iter().filter(has_just_started);
    let starter = starters.max_by_key(|host| course.start_of(**host, anomaly.to));
    let previous = course.last_work(anomaly.from - Nanos(period.0 / 2));
    let pause = previous.map(|(at, _)| anomaly.from - at);
    let clue = Clue::new(
        Harm::EarlyTurn,
        *starter.or(anomaly.hosts.first())?,
        anomaly.from,
        anomaly.to,
    )
    .measure(Figure::Since, pause)
    .note(Sign::Restarted, starter.is_some())
    .note(Sign::CameLate, pause.is_some_and(|pause| pause * 2 > period * 3));
    Some(clue)
}

fn tick(event: &Event) -> Option<&TickEvent> {
    match &event.body {
        Body::Tick(_, tick) => Some(tick),
        _ => None,
    }
}

/// Returns `None` if the anomaly is not about the calendar.
pub(super) fn of_calendar<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Incident<'a>> {
    if course.sources.cadence != Cadence::Ticks {
        return None;
    }
    let evidence = *anomaly.evidence.first()? as usize..=*anomaly.evidence.last()? as usize;
    let events = course.run.events.get(evidence)?;
    let first = events.first()?;
    let about = |harm, host| Clue::new(harm, host, first.time, first.time);
    let host = first.body.reporter()?;
    if anomaly.guarantee.family() == Guarantee::ExactlyOnce {
        let is_repeated =
            |tick: &&TickEvent| tick.change == Some(TimeChange::Back) && tick.step == TickStep::Alternative;
        let repeated = events.iter().filter_map(tick).find(is_repeated)?;
        return course
            .is_fault_free_until(anomaly.to)
            .then(|| vec![about(Harm::RepeatedTick, host).about(&repeated.tick)]);
    } else if let (Body::Job { key, .. }, Some(_)) = (&first.body, tick(events.last()?)) {
        return Some(vec![about(Harm::UnfinishedJob, host).about(key)]);
    }
    let missed = tick(first)?;
    let of_host = |host: &Name| {
        let clue = about(Harm::MissedTick, *host).about(&missed.tick);
        let clue = clue.note(Sign::TimeSkipped, missed.change == Some(TimeChange::Forward));
        course.with_faults(clue, (first.time - course.lease, first.time), first.time)
    };
    Some(course.candidates.iter().flat_map(of_host).collect())
}
