//! Observes the locks that the witnesses have seen.
//!
//! A grant shows what behaviour only suggests: whether a leader ever had the lock, how it lost it, and whether the lock
//! was free while nobody led. A grant whose holder is unknown can be that of any host.
use super::clue::{Clue, Figure, Harm, Hit, Sign};
use super::course::{Course, SLACK, Times};
use splitbrain_analysis::election_locks::{Hold, NEAR, began};
use splitbrain_analysis::grants::Grant;
use splitbrain_analysis::timeline::Effect;
use splitbrain_core::belief::ReignInterval as Reign;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Anomaly, Body, Event, Guarantee, Nanos};

pub(super) fn renewals(grant: &Grant) -> impl DoubleEndedIterator<Item = Nanos> {
    let events = grant.events.iter();
    events.filter_map(|(at, event)| (event.change == LockChange::Renewed).then_some(at.time))
}

/// Returns `true` if each witness that has seen a lock had contact from `from` to `to`.
fn was_watched(course: &Course, from: Nanos, to: Nanos) -> bool {
    course.grants.witnesses().iter().all(|(server, witness)| {
        let lasts = |n: usize| witness.losses.get(n).is_none_or(|loss| loss.time >= to);
        let mut contacts = witness.contacts.iter().enumerate();
        contacts.any(|(n, reports)| reports[0].time <= from && lasts(n))
            || course.grants.grants().iter().all(|grant| grant.server != *server)
    })
}

/// Returns the time to live with which the servers grant the election lock, if all grants have about the same.
pub(super) fn lease(course: &Course) -> Option<Nanos> {
    let of_hold = |hold: &Hold| {
        // The first time of a found grant is only what was left of it.
        let events = hold.grant.events.iter().skip(hold.grant.is_found().into());
        let mut times = events.filter_map(|(_, event)| event.ttl);
        let granted = times.next()?;
        // A program can take more time for its start than it renews.
        Some(times.max().filter(|ttl| *ttl * 4 < granted * 3).unwrap_or(granted))
    };
    let times = course.holds.iter().filter_map(of_hold);
    let most = times.clone().max()?;
    (times.min()? * 4 >= most * 3).then_some(most)
}

/// Returns the median time between two renewals of the election lock.
pub(super) fn renewal_period(course: &Course) -> Option<Nanos> {
    let holds = course.holds.iter();
    let pairs = holds.flat_map(|hold| renewals(hold.grant).zip(renewals(hold.grant).skip(1)));
    let mut gaps: Vec<_> = pairs.map(|(earlier, later)| later - earlier).collect();
    gaps.sort();
    gaps.get(gaps.len() / 2).copied()
}

/// Returns `true` if the run shows that a lock ends without the help of its holder.
pub(super) fn expire(course: &Course) -> bool {
    let grants = course.grants.grants();
    let mut events = grants.iter().flat_map(|grant| &grant.events);
    let has_expired = |pair: &[Reign]| {
        let old = &pair[0];
        let new = &pair[1];
        // An expiry that grows is still short after a short reign.
        let bound = |hit: &Hit| old.until().max(hit.from) + (hit.from - old.from()).min(course.share(125)) + SLACK;
        let removes = |hit: &Hit| matches!(hit.effect, Effect::Kill | Effect::Silence | Effect::Pause);
        let hits = course.hits(old.host, new.from(), new.from());
        old.host != new.host && hits.iter().any(|hit| removes(hit) && new.from() <= bound(hit))
    };
    lease(course).is_some()
        || (!grants.is_empty() && events.all(|(_, event)| !event.permanent))
        || (course.sources.holders == 1 && course.reigns.windows(2).any(has_expired))
}

/// Returns `true` if the servers showed the election lock as free for the notice time before `time`.
pub(super) fn was_free(course: &Course, time: Nanos) -> bool {
    let from = time - course.notice;
    let to = time - SLACK;
    let is_outside = |hold: &Hold| hold.grant.until() < from || to < began(hold.grant);
    !course.holds.is_empty() && course.holds.iter().all(is_outside) && was_watched(course, from, to)
}

/// Adds what became of the lock of a host that has led or worked since `since`, and has a rival.
pub(super) fn observe<'a>(course: &Course, clue: Clue<'a>, since: Nanos) -> Clue<'a> {
    let grants = course.grants.grants();
    let Clue {
        host, rival, from, to, ..
    } = clue;
    let started = course.start_of(host, since);
    let may_be_own = |grant: &Grant| {
        grant.holder.is_none_or(|holder| holder == host) && grant.until() >= started && began(grant) <= from + NEAR
    };
    let mut of_rival = grants.iter().filter(|grant| grant.holder == rival);
    if !grants.iter().any(may_be_own) && was_watched(course, since + SLACK, from + NEAR) {
        return match of_rival.find(|grant| began(grant) <= from + SLACK && from + NEAR <= grant.confirmed.time) {
            Some(held) => clue.note(Sign::NeverGranted, true).about(held.key()),
            None => clue,
        };
    }
    let last = grants
        .iter()
        .rfind(|grant| grant.holder == Some(host) && began(grant) <= to);
    let clue = match last.and_then(|own| of_rival.find(|next| next.key() == own.key() && next.from() > own.from())) {
        Some(next) => clue
            .note(Sign::PassedOn, next.from().time <= from + NEAR)
            .about(next.key()),
        None => clue,
    };
    of_end(course, clue, since, from)
}

/// Adds how the grant of the host ended, if it did so between `since` and the start of the rival at `replaced`.
pub(super) fn of_end<'a>(course: &Course, clue: Clue<'a>, since: Nanos, replaced: Nanos) -> Clue<'a> {
    let Clue { host, to, .. } = clue;
    let own = course
        .holds
        .iter()
        .filter(|hold| hold.holder == Some(host) && began(hold.grant) < replaced);
    let Some(grant) = own.map(|hold| hold.grant).max_by_key(|grant| grant.until()) else {
        return clue;
    };
    let Some((at, end)) = grant
        .end()
        .filter(|(at, _)| since < at.time && at.time <= replaced + NEAR)
    else {
        return clue;
    };
    let is_never_renewed = course.holds.iter().all(|hold| renewals(hold.grant).next().is_none());
    let is_undisturbed = course.hits(host, grant.from().time, at.time).is_empty();
    let is_release = end.change == LockChange::Released && end.sender == Some(host);
    let is_never_renewed = is_never_renewed && is_undisturbed && !grant.is_found();
    clue.about(grant.key())
        .measure(Figure::Lock, at.time - grant.from().time)
        .measure(Figure::Since, to - at.time)
        .note(Sign::Released, is_release && (to <= replaced || at.time + SLACK < to))
        .note(Sign::Expired, end.change == LockChange::Expired)
        .note(Sign::NeverRenewed, is_never_renewed)
}

/// Returns the clue of an anomaly of `lock-owner`, `lock-expiry` or `bounded-expiry`.
pub(super) fn of_request<'a>(course: &Course<'a>, anomaly: &Anomaly) -> Option<Clue<'a>> {
    let lock_event = |event: &'a Event| match &event.body {
        Body::Lock(_, lock) => Some((event.position(), lock)),
        _ => None,
    };
    let events: Vec<_> = course.evidence(anomaly).into_iter().filter_map(lock_event).collect();
    let (at, last) = *events.last()?;
    let about = |harm, host| Clue::new(harm, host, anomaly.from, anomaly.to).about(&last.key);
    let holder = *anomaly.hosts.first()?;
    Some(match anomaly.guarantee {
        Guarantee::LockExpiry => about(Harm::MissingExpiry, holder).note(Sign::Permanent, last.permanent),
        Guarantee::BoundedExpiry => about(Harm::GrowingExpiry, holder)
            .measure(Figure::Age, events[0].1.ttl)
            .measure(Figure::Lock, last.ttl),
        _ => {
            let sender = last.sender?;
            let takes_over = |grant: &Grant| {
                let is_next = grant.from() > at && grant.from().time <= at.time + Nanos::millis(100);
                is_next && grant.key() == last.key && grant.holder == Some(sender)
            };
            let reign = course.reign_before(sender, at.time - NEAR);
            about(Harm::ForeignRequest, sender)
                .beside(*anomaly.hosts.iter().find(|host| **host != sender)?)
                .note(Sign::Renewed, last.change == LockChange::Renewed)
                .note(Sign::TookOver, course.grants.grants().iter().any(takes_over))
                .note(Sign::Leads, reign.is_some_and(|reign| at.time <= reign.ended()))
        }
    })
}
