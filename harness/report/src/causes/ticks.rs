//! Finds the clues in a tick that was missed, or that a change of the time has repeated.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect};
use splitbrain_core::calendar::{TickEvent, TickStep, TimeChange};
use splitbrain_core::{Anomaly, Body, Event, FaultKind, Guarantee};

fn tick(event: &Event) -> Option<&TickEvent> {
    match &event.body {
        Body::Tick(_, tick) => Some(tick),
        _ => None,
    }
}

/// Returns `None` if the anomaly is not about the calendar.
pub(super) fn clues(course: &Course, anomaly: &Anomaly) -> Option<Vec<Clue>> {
    let evidence = course.shape.has_schedule().then_some(&anomaly.evidence)?;
    let events = course
        .run
        .events
        .get(*evidence.first()? as usize..=*evidence.last()? as usize)?;
    let host = events.first()?.body.reporter()?;
    if anomaly.guarantee.family() == Guarantee::ExactlyOnce && course.faults.is_empty() {
        let is_repeated =
            |event: &&TickEvent| event.change == Some(TimeChange::Back) && event.step == TickStep::Alternative;
        let repeated = events.iter().filter_map(tick).find(is_repeated)?;
        return Some(vec![Clue::new(Fact::JobInRepeatedHour, host).about(&repeated.tick)]);
    }
    if let (Guarantee::Recovery, Body::Job { key, .. }, Some(_)) =
        (anomaly.guarantee.family(), &events[0].body, tick(events.last()?))
    {
        return Some(vec![Clue::new(Fact::JobNotFinished, host).about(key)]);
    }
    let missed = tick(&events[0])?;
    let due = events[0].time;
    // A lost answer or a slow network does not keep a job from starting.
    let blocks = |host| {
        let mut hits = course.hits(host, due - course.lease, due).into_iter();
        hits.any(|(effect, _)| effect != Effect::Other)
    };
    let is_disturbed = course.candidates().any(blocks);
    let fact = match missed.change {
        Some(TimeChange::Forward) if course.faults.is_empty() => Fact::TickInSkippedHour,
        None if is_disturbed && !course.plan.fault_kinds().contains(&FaultKind::Clock) => Fact::TickNotCaughtUp,
        _ => return Some(Vec::new()),
    };
    Some(vec![Clue::new(fact, host).about(&missed.tick)])
}
