//! Finds the clues in what the witnesses have seen.
//!
//! A grant shows what behaviour only suggests: whether a leader ever had the lock, how it lost it, and whether the lock
//! was free while nobody led. A grant whose holder is unknown can be that of any host.
use super::clue::{Clue, Fact};
use super::course::{Course, Effect, Job, Reign, SLACK};
use splitbrain_analysis::election_locks::{Hold, NEAR, began};
use splitbrain_analysis::grants::Grant;
use splitbrain_core::witness::{LockChange, LockEvent, LockServer};
use splitbrain_core::{Anomaly, Body, Guarantee, Name, Nanos};

fn holds<'a>(course: &'a Course) -> impl DoubleEndedIterator<Item = &'a Hold<'a>> + Clone {
    course.locks.iter().flat_map(|lock| &lock.holds)
}

fn renewals(grant: &Grant) -> impl DoubleEndedIterator<Item = Nanos> {
    let own = grant
        .events
        .iter()
        .filter(|(_, event)| event.change == LockChange::Renewed);
    own.map(|(at, _)| at.time)
}

/// Returns `true` if each witness that has seen a lock had contact from `from` to `to`.
fn was_watched(course: &Course, from: Nanos, to: Nanos) -> bool {
    let has_grants = |server: &Name| course.grants.grants().iter().any(|grant| grant.server == *server);
    let mut witnesses = course
        .grants
        .witnesses()
        .iter()
        .filter(|(server, _)| has_grants(server));
    witnesses.all(|(_, witness)| {
        let lasts = |n: usize| witness.losses.get(n).is_none_or(|loss| loss.time >= to);
        witness
            .contacts
            .iter()
            .enumerate()
            .any(|(n, reports)| reports[0].time <= from && lasts(n))
    })
}

/// Returns the time to live with which the servers grant the election lock, if all grants have about the same.
pub(super) fn lease(course: &Course) -> Option<Nanos> {
    let first = |hold: &Hold| {
        // The first time of a found grant is only what was left of it.
        let mut events = hold
            .grant
            .events
            .iter()
            .filter(|(_, event)| event.change != LockChange::Found);
        let granted = events.find_map(|(_, event)| event.ttl)?;
        // A program can take more time for its start than it renews.
        let renewed = events.filter_map(|(_, event)| event.ttl).max();
        Some(renewed.filter(|ttl| *ttl * 4 < granted * 3).unwrap_or(granted))
    };
    let times = holds(course).filter_map(first);
    let least = times.clone().min()?;
    let most = times.max()?;
    (most - least <= Nanos(most.0 / 4)).then_some(most)
}

/// Returns the median time between two renewals of the election lock.
pub(super) fn renewal_period(course: &Course) -> Option<Nanos> {
    let gaps = holds(course).flat_map(|hold| renewals(hold.grant).zip(renewals(hold.grant).skip(1)));
    let mut gaps: Vec<_> = gaps.map(|(earlier, later)| later - earlier).collect();
    gaps.sort();
    gaps.get(gaps.len() / 2).copied()
}

/// Returns the clue of an anomaly of `lock-owner`, `lock-expiry` or `bounded-expiry`.
pub(super) fn of_request(course: &Course, guarantee: Guarantee, anomaly: &Anomaly) -> Option<Clue> {
    let event = |index: &u64| match &course.run.events.get(*index as usize)?.body {
        Body::Lock(_, event) => Some((*index, event)),
        _ => None,
    };
    let events: Vec<_> = anomaly.evidence.iter().filter_map(event).collect();
    let (_, first) = events.first()?;
    let (index, last) = events.last()?;
    let host = *anomaly.hosts.first()?;
    let clue = match guarantee {
        Guarantee::LockOwner => foreign_request(course, anomaly, *index, last)?,
        Guarantee::LockExpiry if last.permanent => Clue::new(Fact::GrantedWithoutExpiry, host),
        Guarantee::LockExpiry => Clue::new(Fact::ExpirySetLater, host),
        _ => Clue {
            late: last.ttl?,
            ..Clue::new(Fact::ExpiryGrew, host).lasting(first.ttl?)
        },
    };
    Some(clue.about(&last.key))
}

fn foreign_request(course: &Course, anomaly: &Anomaly, index: u64, event: &LockEvent) -> Option<Clue> {
    let sender = event.sender?;
    let holder = *anomaly.hosts.iter().find(|host| **host != sender)?;
    let time = course.run.events[index as usize].time;
    let takes_over = |grant: &Grant| {
        let is_next = grant.from().index > index && grant.from().time <= time + Nanos::millis(100);
        is_next && grant.key() == event.key && grant.holder == Some(sender)
    };
    let leads = |reign: &Reign| reign.host == sender && reign.from + NEAR < time && time <= reign.ended;
    let fact = match event.change {
        LockChange::Renewed => Fact::RenewedForeignLock,
        _ if !course.grants.grants().iter().any(takes_over) => Fact::ReleasedForeignLock,
        _ if course.reigns.iter().any(leads) => Fact::RenewedForeignLock,
        // A standby may break a lock on purpose.
        _ => return None,
    };
    Some(Clue::new(fact, sender).beside(holder, Nanos::ZERO))
}

/// Returns a clue if the process of `claim` has never had any lock, while `other` had one.
pub(super) fn without_grant(course: &Course, claim: &Reign, other: &Reign) -> Option<Clue> {
    let from = claim.from.max(other.from);
    let to = claim.until.min(other.until);
    let started = course.start_of(claim.host, claim.from);
    let mut grants = course.grants.grants().iter();
    let may_be_own = |grant: &Grant| {
        grant.holder.is_none_or(|holder| holder == claim.host)
            && grant.until() >= started
            && began(grant) <= from + NEAR
    };
    let is_proven = !grants.clone().any(may_be_own) && was_watched(course, claim.from + SLACK, from + NEAR);
    let lasts = |grant: &&Grant| began(grant) <= from + SLACK && from + NEAR <= grant.confirmed.time.min(to);
    let held = grants.find(|grant| is_proven && grant.holder == Some(other.host) && lasts(grant))?;
    let clue = Clue::new(Fact::LedWithoutGrant, claim.host).beside(other.host, to - from);
    Some(clue.about(held.key()))
}

/// Returns a clue if the end of the grant of `old` shows why it had the rival `new`.
pub(super) fn of_loss(course: &Course, old: &Reign, new: &Reign) -> Option<Clue> {
    let own = holds(course).filter(|hold| hold.holder == Some(old.host) && began(hold.grant) < new.from);
    let grant = own.max_by_key(|hold| hold.grant.until())?.grant;
    let (at, end) = grant
        .end()
        .filter(|(at, _)| old.from < at.time && at.time <= new.from + NEAR)?;
    let clue = |fact| Clue::new(fact, old.host).beside(new.host, course.overlap(old, new));
    let hits = course.hits(old.host, grant.from().time, at.time);
    if end.change == LockChange::Released && end.sender == Some(old.host) {
        let goes_on = at.time + SLACK < old.until && course.hits(old.host, at.time, new.from).is_empty();
        let clue = clue(Fact::LedAfterOwnRelease).lasting(old.until - at.time);
        return goes_on.then(|| clue.about(grant.key()));
    } else if end.change != LockChange::Expired {
        return None;
    } else if holds(course).all(|hold| renewals(hold.grant).next().is_none()) {
        let clue = clue(Fact::NeverRenewed).lasting(at.time - grant.from().time);
        return (hits.is_empty() && !grant.is_found()).then(|| clue.about(grant.key()));
    }
    // After a silence, a renewal can still wait for a retransmission.
    let hits = course.hits(old.host, course.start_of(old.host, old.from), at.time);
    let (Effect::Errors | Effect::LosesLock, fault) = *hits.last()? else {
        return None;
    };
    let period = |hold: &Hold| {
        let times: Vec<_> = renewals(hold.grant).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max()
    };
    let since = fault.to.max(grant.from().time);
    let is_due = since + holds(course).filter_map(period).min()? + SLACK < at.time;
    let own = holds(course).filter(|hold| hold.holder.is_none_or(|holder| holder == old.host));
    let has_renewed = own
        .flat_map(|hold| renewals(hold.grant))
        .any(|time| fault.to < time && time <= at.time);
    let clue = clue(Fact::RenewalsEnded).lasting(at.time - since);
    (is_due && !has_renewed).then(|| clue.about(&fault.description))
}

/// Returns a clue if one host of `rivals` had lost its lock to the other, and worked on for longer than a fault or a
/// retransmission can have kept this from it.
pub(super) fn beyond_lock(course: &Course, rivals: &Clue) -> Option<Clue> {
    let all = course.grants.grants();
    let of_host = |host: Name, other: Name| {
        let own = all.iter().rfind(|grant| grant.holder == Some(host))?;
        let of_key = all.iter().filter(|grant| grant.key() == own.key());
        let mut later = of_key.filter(|grant| grant.from() > own.from());
        later.clone().all(|grant| grant.holder.is_some()).then_some(())?;
        let taken = later.find(|grant| grant.holder == Some(other))?.from().time;
        let process = course.start_of(host, own.from().time);
        let mut work = course.work.get(&host)?.iter().copied();
        let last = work.rfind(|at| course.start_of(host, *at) == process)?;
        let hits = course.hits(host, own.from().time, last);
        let ends = hits.iter().map(|(effect, fault)| match effect {
            Effect::LosesLock | Effect::Killed => fault.from,
            Effect::Silence | Effect::DeadConnections => fault.to + fault.duration(),
            _ => fault.to,
        });
        let is_late = ends.fold(taken, Nanos::max) + course.notice() < last;
        let clue = Clue::new(Fact::WorkedBeyondLock, host).beside(other, last - taken);
        is_late.then(|| clue.about(own.key()))
    };
    of_host(rivals.host, rivals.other?).or_else(|| of_host(rivals.other?, rivals.host))
}

/// Returns `true` if witnesses have seen locks, and a time or a session ends each of them.
pub(super) fn all_expire(course: &Course) -> bool {
    let mut events = course.grants.grants().iter().flat_map(|grant| &grant.events);
    lease(course).is_some() || (!course.grants.grants().is_empty() && events.all(|(_, event)| !event.permanent))
}

/// Returns `true` if the servers showed the election lock as free for the notice time before `time`.
pub(super) fn was_free(course: &Course, time: Nanos) -> bool {
    let from = time - course.notice();
    let to = time - SLACK;
    let is_outside = |hold: &Hold| hold.grant.until() < from || to < began(hold.grant);
    !course.locks.is_empty() && holds(course).all(is_outside) && was_watched(course, from, to)
}

/// Returns `true` if an undisturbed holder had released the lock before `time`, and it was taken again later. A program
/// that takes its lock for each run of a task leaves it free on purpose.
pub(super) fn is_between_runs(course: &Course, time: Nanos) -> bool {
    let last = holds(course)
        .filter(|hold| began(hold.grant) < time)
        .max_by_key(|hold| began(hold.grant));
    let is_released = |hold: &Hold| match (hold.grant.end(), hold.holder) {
        (Some((at, end)), Some(holder)) => {
            end.change == LockChange::Released && course.hits(holder, began(hold.grant), at.time).is_empty()
        }
        _ => false,
    };
    last.is_some_and(is_released) && holds(course).any(|hold| began(hold.grant) >= time)
}

/// Returns the hold that the servers showed for the notice time before `time`.
pub(super) fn lasting_hold<'a>(course: &'a Course, time: Nanos) -> Option<&'a Hold<'a>> {
    holds(course).find(|hold| began(hold.grant) <= time - course.notice() && time - SLACK <= hold.grant.until())
}

/// Returns a clue if a database kept the lock of a session whose host was silent for the notice time before `time`.
/// The sessions of other servers have a timeout, which may only be longer than the plan says.
pub(super) fn silent_session(course: &Course, time: Nanos) -> Option<Clue> {
    let Hold { grant, holder } = *lasting_hold(course, time)?;
    let server = course.grants.witnesses().get(&grant.server)?.last.server;
    let holder = holder?;
    let from = time - course.notice();
    let [(Effect::Silence | Effect::Paused | Effect::DeadConnections, fault)] = course.hits(holder, from, from)[..]
    else {
        return None;
    };
    let silence = fault.to.min(grant.confirmed.time) - fault.from;
    let is_session = grant.events[0].1.session && matches!(server, LockServer::Postgres | LockServer::MySql);
    let has_standby = course.candidates().any(|host| course.effect(fault, host).is_none());
    let clue = Clue::new(Fact::SessionOutlivedContact, holder).lasting(silence);
    (is_session && has_standby && silence >= course.notice()).then(|| clue.about(&fault.description))
}

/// Returns a clue if one undisturbed host renewed the election lock before `time`, and nobody worked.
pub(super) fn idle_holder(course: &Course, time: Nanos) -> Option<Clue> {
    let work = course
        .work
        .values()
        .flatten()
        .chain(course.jobs.iter().map(|job| &job.from));
    let last = *work.filter(|at| **at < time - SLACK).max()?;
    holds(course).find_map(|hold| {
        let holder = hold.holder?;
        let from = last.max(hold.grant.from().time);
        let renewed = renewals(hold.grant).rfind(|at| *at <= time)?;
        let is_idle = from + course.notice() <= renewed && time <= renewed + course.lease;
        let lines = course.work.get(&holder).into_iter().flatten().copied();
        let mut own = lines.chain(course.jobs.iter().filter(|job| job.host == holder).map(|job| job.from));
        let fact = match own.all(|at| at < began(hold.grant) || time < at) {
            true => Fact::NeverStartedWork,
            false => Fact::HeldWithoutWork,
        };
        let clue = Clue::new(fact, holder).lasting(renewed - from);
        let is_undisturbed = course.hits(holder, renewed - course.notice(), renewed).is_empty();
        (is_idle && is_undisturbed).then(|| clue.about(hold.grant.key()))
    })
}

/// Returns how long the lock of `first` lasted, if `second` got the same lock after its end.
pub(super) fn job_lock(course: &Course, first: &Job, second: &Job) -> Option<Nanos> {
    let grants = course.grants.grants().iter();
    let is_for = |grant: &Grant, job: &Job| {
        grant.holder == Some(job.host) && began(grant) <= job.from + SLACK && job.from <= grant.from().time + SLACK
    };
    grants.clone().filter(|grant| is_for(grant, first)).find_map(|early| {
        let (at, end) = early.end()?;
        let follows = |late: &Grant| (late.server, late.key()) == (early.server, early.key()) && late.from() > *at;
        let is_repeated = grants.clone().any(|late| is_for(late, second) && follows(late));
        let ttl = early.events[0].1.ttl.filter(|_| end.change == LockChange::Expired);
        is_repeated.then(|| ttl.unwrap_or(at.time - end.age - began(early)))
    })
}
