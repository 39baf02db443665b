//! Finds what a program does right when a fault hits its leader. These clues rule causes out.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault, Reign, SLACK};

pub(super) fn clues(course: &Course) -> Vec<Clue> {
    let mut clues = Vec::new();
    for reign in course
        .reigns
        .iter()
        .filter(|_| course.has_lock() && course.shape.holders() == 1)
    {
        let mut hits = course.hits(reign.host, reign.from, reign.ended);
        hits.retain(|(_, fault)| fault.to > reign.from);
        if let [(effect, fault)] = hits[..] {
            clues.extend(after_fault(course, reign, effect, fault));
        }
    }
    clues
}

fn after_fault(course: &Course, reign: &Reign, effect: Effect, fault: &Fault) -> Vec<Clue> {
    let next = course.reigns.iter().find(|next| next.from > reign.from);
    let successor = next.filter(|next| next.host != reign.host && next.from > fault.from);
    let is_in_time = reign
        .gave_up
        .is_some_and(|at| at < fault.to && at <= fault.from + course.lease + SLACK)
        && next.is_none_or(|next| reign.until <= next.from + SLACK);
    let mut writes = course.work.get(&reign.host).into_iter().flatten().copied();
    let last_write = writes.rfind(|at| course.shape.follows_writes() && *at <= reign.until);
    let until = last_write.unwrap_or(reign.until);
    let gap = successor.map(|next| next.from - until.max(fault.from));
    let is_one_lease = gap.is_some_and(|gap| course.share(60) <= gap && gap <= course.share(125));
    let cannot_release = matches!(effect, Effect::Killed | Effect::Silence | Effect::Paused);
    let is_during = successor.is_some_and(|next| next.from <= fault.to || effect == Effect::Killed);
    // An expiry that grows is still short after a short reign. With a witness, the growth is a clue of its own.
    let most = (fault.from - reign.from).min(course.share(125)) + SLACK;
    let is_bounded = !course.locks.is_empty() || gap.is_some_and(|gap| gap <= most);
    let is_quick = gap.is_some_and(|gap| gap < course.share(60));
    let facts = [
        (Fact::InTimeInSilence, effect == Effect::Silence && is_in_time),
        (Fact::InTimeInErrors, effect == Effect::Errors && is_in_time),
        (Fact::LockExpired, cannot_release && is_during && is_bounded),
        (Fact::CrashFreedLock, effect == Effect::Killed && is_quick),
        (Fact::CrashCostLease, effect == Effect::Killed && is_one_lease),
        (Fact::ShutdownCostLease, effect == Effect::Terminated && is_one_lease),
        (Fact::ShutdownWasQuick, effect == Effect::Terminated && is_quick),
    ];
    let clue = |(fact, _)| Clue {
        other: successor.map(|next| next.host),
        ..Clue::new(fact, reign.host).lasting(gap.unwrap_or_default())
    };
    facts.into_iter().filter(|(_, holds)| *holds).map(clue).collect()
}
