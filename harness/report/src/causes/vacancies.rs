//! Finds the clues in a time without a leader, or without work.
//!
//! Either the lock is still taken, or nobody asks for it. A witness tells which. Without one, a process that has just
//! started certainly asks.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Fault, Reign, SLACK};
use super::grants;
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos};

/// Returns the clue of an anomaly of the recovery, of the progress or of the standbys.
pub(super) fn clue(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let host = *anomaly.hosts.first()?;
    let removal = removal(course, anomaly);
    let time = removal.map_or(anomaly.to, |(_, fault)| anomaly.to.min(fault.to));
    let of_witness = || {
        grants::idle_holder(course, time)
            .or_else(|| grants::silent_session(course, time))
            .or_else(|| free_lock(course, anomaly, time, removal.is_some()))
    };
    let is_idle = anomaly.guarantee.family() == Guarantee::Progress && grants::is_between_runs(course, time);
    if !course.has_lock() || course.shape.holders() > 1 || is_idle {
        return None;
    } else if let Some(clue) = of_witness() {
        return Some(clue);
    } else if let Some((effect, fault)) = removal {
        let fact = match effect {
            Effect::Silence | Effect::Paused if may_be_held(course, time) => Fact::LockOutlivedContact,
            _ => Fact::NotSucceeded,
        };
        return Some(
            Clue::new(fact, host)
                .lasting(time - fault.from)
                .about(&fault.description),
        );
    } else if anomaly.guarantee.family() == Guarantee::Standbys && course.shows_elections() {
        return Some(stays_out(course, host, time).unwrap_or(Clue::new(Fact::Vacant, host)));
    }
    let middle = anomaly.from + Nanos((time - anomaly.from).0 / 2);
    let hits = course.hits(host, middle, middle);
    if let (Guarantee::Progress, [(Effect::LosesServer, fault)]) = (anomaly.guarantee.family(), &hits[..]) {
        let clue = Clue::new(Fact::StalledByOneServer, host).lasting(time.min(fault.to) - anomaly.from);
        return Some(clue.about(&fault.description));
    } else if !course.shape.has_leaders() {
        return without_jobs(course, anomaly);
    } else if !course.shows_elections() {
        return Some(Clue::new(Fact::Vacant, host));
    }
    let last = course.reigns.iter().rfind(|reign| reign.from < time)?;
    let hits = course.hits(last.host, last.until - course.lease, time);
    let clue = |fact, fault: &Fault| {
        let clue = Clue::new(fact, last.host).lasting(time - last.until.min(fault.from));
        Some(clue.about(&fault.description))
    };
    let is_of_leader = |fault: &Fault| course.candidates().any(|other| course.effect(fault, other).is_none());
    match hits.first().copied() {
        _ if last.ended >= time && anomaly.guarantee.family() == Guarantee::Recovery => {
            without_work(course, last.host, anomaly)
        }
        Some((Effect::Killed, fault)) if has_new_process(course, fault, time) && !grants::all_expire(course) => {
            clue(Fact::LockOutlivedHolder, fault)
        }
        _ if course.candidates().all(|host| has_stepped_down(course, host, time)) => stays_out(course, last.host, time),
        Some((Effect::Silence | Effect::Paused, fault)) if is_of_leader(fault) && may_be_held(course, time) => {
            clue(Fact::LockOutlivedContact, fault)
        }
        Some((Effect::Silence | Effect::Errors | Effect::LosesLock, fault))
            if !is_of_leader(fault) && fault.to < time && !is_left_over(course, time) =>
        {
            clue(Fact::VacantAfterOutage, fault).map(|clue| clue.lasting(time - fault.to))
        }
        _ => Some(Clue::new(Fact::Vacant, last.host)),
    }
}

/// Returns the fault that has removed the leader, if the anomaly says that nobody took over while it lasted. The other
/// anomalies of the recovery end long after the last fault.
fn removal<'a>(course: &'a Course, anomaly: &Anomaly) -> Option<(Effect, &'a Fault)> {
    let (Guarantee::Recovery, &[host]) = (anomaly.guarantee.family(), &anomaly.hosts[..]) else {
        return None;
    };
    let hits = course.hits(host, anomaly.to - course.notice(), anomaly.to);
    let overlap = |fault: &Fault| fault.to.min(anomaly.to) - fault.from.max(anomaly.from);
    let longest = hits.into_iter().max_by_key(|(_, fault)| overlap(fault));
    longest.filter(|(_, fault)| course.shape.has_leaders() && overlap(fault) * 2 > anomaly.to - anomaly.from)
}

/// Returns `true` unless the lock was free, or an idle standby may have taken it unseen.
fn may_be_held(course: &Course, time: Nanos) -> bool {
    course.shows_elections() && !grants::was_free(course, time)
}

/// Returns `true` if the servers still showed the lock of an earlier reign, so that no replica could get it.
fn is_left_over(course: &Course, time: Nanos) -> bool {
    let last = course.reigns.iter().rfind(|reign| reign.from < time);
    // The check of the standbys kills a leader whose end the history does not have.
    let last = last.filter(|last| last.ended + SLACK < time);
    grants::lasting_hold(course, time)
        .zip(last)
        .is_some_and(|(hold, last)| hold.grant.from().time <= last.ended)
}

/// Returns a clue if the lock was free, and a host that ran and reached the servers did not take it.
fn free_lock(course: &Course, anomaly: &Anomaly, time: Nanos, is_during_fault: bool) -> Option<Clue> {
    let from = time - course.notice();
    // A standby that takes over after the fault is only slow.
    let is_slow = |reign: &Reign| reign.from > time && is_ready(course, reign.host, from, reign.from);
    if is_during_fault && course.reigns.iter().any(is_slow) {
        return None;
    }
    let is_named =
        |host: &Name| anomaly.guarantee.family() != Guarantee::Standbys || anomaly.hosts.first() == Some(host);
    let host = course
        .candidates()
        .filter(is_named)
        .find(|host| is_ready(course, *host, from, time))?;
    // After an outage of the servers, the replicas may ask in vain.
    let mut hits = course.hits(host, Nanos::ZERO, time).into_iter();
    let had_outage = hits.any(|(_, fault)| {
        course
            .candidates()
            .all(|candidate| course.effect(fault, candidate).is_some())
    });
    let is_left = !had_outage && grants::was_free(course, time) && course.shape.has_leaders();
    let key = course.locks.first().filter(|_| is_left)?.key;
    Some(Clue::new(Fact::LeftLockFree, host).lasting(course.notice()).about(key))
}

/// Returns `true` if one process of `host` ran without a fault from `from` to `to`.
fn is_ready(course: &Course, host: Name, from: Nanos, to: Nanos) -> bool {
    course.start_of(host, to) < from && course.hits(host, from, to).is_empty()
}

/// Returns `true` if a process started when the lease of a killed holder was over, and had time to take the lock.
fn has_new_process(course: &Course, kill: &Fault, time: Nanos) -> bool {
    let is_in_time = |start: Nanos| kill.from + course.lease <= start && start + course.notice() <= time;
    course.candidates().any(|host| is_in_time(course.start_of(host, time)))
}

fn has_stepped_down(course: &Course, host: Name, time: Nanos) -> bool {
    let process = course.start_of(host, time)..time;
    let mut own = course.reigns.iter().filter(|reign| reign.host == host);
    own.any(|reign| process.contains(&reign.from) && reign.gave_up.is_some_and(|at| process.contains(&at)))
}

fn stays_out(course: &Course, host: Name, time: Nanos) -> Option<Clue> {
    if is_left_over(course, time) {
        return Some(Clue::new(Fact::Vacant, host));
    } else if has_stepped_down(course, host, time) {
        let last = course
            .reigns
            .iter()
            .rfind(|reign| reign.host == host && reign.from < time)?;
        return Some(Clue::new(Fact::StayedOutAfterLoss, host).lasting(time - last.ended));
    }
    let hits = course.hits(host, course.start_of(host, time), time);
    let (_, fault) = hits
        .iter()
        .find(|(effect, _)| matches!(effect, Effect::Silence | Effect::Errors))?;
    Some(Clue::new(Fact::StayedOutAfterErrors, host).about(&fault.description))
}

/// Returns `true` if the process that `host` had at `time` still ran at the end.
fn has_lived(course: &Course, host: Name, time: Nanos) -> bool {
    let ends = |(effect, _): &(Effect, &Fault)| matches!(effect, Effect::Killed | Effect::Terminated);
    course.start_of(host, course.end) <= time && !course.hits(host, time, course.end).iter().any(ends)
}

/// A leader that has never worked may wait for something else, so `host` must be the one that has worked last.
fn without_work(course: &Course, host: Name, anomaly: &Anomaly) -> Option<Clue> {
    let last = course.work.values().filter_map(|times| times.last()).max().copied();
    let last = last.or(course.jobs.last().map(|job| job.from))?;
    let has_worked = course.work.get(&host).and_then(|times| times.last()) == Some(&last)
        || course.jobs.last().is_some_and(|job| job.host == host);
    let hits = course.hits(host, last, last + course.lease);
    // After a further election, the work may also never have begun.
    let is_same_reign = course
        .reigns
        .iter()
        .all(|reign| reign.host != host || reign.from <= last);
    let is_idle = has_worked && is_same_reign && last <= anomaly.from && has_lived(course, host, last);
    let (_, fault) = hits.first().filter(|_| is_idle)?;
    Some(
        Clue::new(Fact::WorkEnded, host)
            .lasting(course.end - last)
            .about(&fault.description),
    )
}

fn without_jobs(course: &Course, anomaly: &Anomaly) -> Option<Clue> {
    let last = course.jobs.last().filter(|last| last.from < anomaly.to)?;
    let clue = |fact, since: Nanos, fault: &Fault| {
        let clue = Clue::new(fact, last.host).lasting(course.end - since);
        Some(clue.about(&fault.description))
    };
    let is_crash = |fault: &&Fault| {
        let is_back = |host: Name| {
            let start = course.start_of(host, anomaly.to);
            fault.from < start && start.max(fault.from + course.lease) + course.notice() <= anomaly.to
        };
        let mut killed = course
            .candidates()
            .filter(|host| matches!(course.effect(fault, *host), Some(Effect::Killed | Effect::Terminated)));
        last.from < fault.from && killed.any(is_back)
    };
    if let Some(crash) = course
        .faults
        .iter()
        .find(is_crash)
        .filter(|_| !grants::all_expire(course))
    {
        return clue(Fact::LockOutlivedHolder, crash.from, crash);
    }
    let (effect, fault) = *course.hits(last.host, last.from, anomaly.to).first()?;
    let is_of_all = course.candidates().all(|host| course.effect(fault, host).is_some());
    let fact = match effect {
        Effect::Silence | Effect::Errors if is_of_all && has_lived(course, last.host, last.from) => Fact::WorkEnded,
        _ => Fact::Vacant,
    };
    clue(fact, last.from, fault)
}
