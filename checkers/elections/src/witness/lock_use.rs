//! Checks how a program uses its election locks.
use super::{ElectionLock, election_locks, unjudged, without_lock};
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::Fact;
use crate::findings::count;
use crate::state::State;
use crate::story::{sentence, tell};
use splitbrain_analysis::grants::Grant;
use splitbrain_core::Guarantee::{BoundedExpiry, LockExpiry, LockOwner};
use splitbrain_core::witness::{LockChange, is_lock_name};
use splitbrain_core::{Guarantee, Name, Verdict};
use std::collections::BTreeSet;

pub(crate) const LOCK_OWNER: CheckerInfo = CheckerInfo {
    name: LockOwner.name(),
    about: "only the holder renews or releases a lock",
    applies: |header| header.plan.has_witnesses(),
    new: || {
        Box::new(AtEnd(|state| {
            judge(
                state,
                LockOwner,
                foreign_request,
                "only holders renewed or released a lock",
            )
        }))
    },
};

pub(crate) const LOCK_EXPIRY: CheckerInfo = CheckerInfo {
    name: LockExpiry.name(),
    about: "a time or a session ends each lock",
    applies: |header| header.plan.has_witnesses(),
    new: || {
        Box::new(AtEnd(|state| {
            judge(state, LockExpiry, missing_expiry, "no lock was without an expiry")
        }))
    },
};

pub(crate) const BOUNDED_EXPIRY: CheckerInfo = CheckerInfo {
    name: BoundedExpiry.name(),
    about: "the time to live of a lock does not grow with each renewal",
    applies: |header| header.plan.has_witnesses(),
    new: || {
        Box::new(AtEnd(|state| {
            judge(state, BoundedExpiry, growing_expiry, "no time to live kept growing")
        }))
    },
};

/// Number of consecutive renewals that must each raise the time to live.
const RISES: usize = 3;

fn foreign_request(lock: &ElectionLock, grant: &Grant, _: Name) -> Option<Fact> {
    let holder = grant.holder?;
    let key = lock.key;
    let server = grant.server;
    grant.events.iter().find_map(|(at, event)| {
        let sender = event.sender.filter(|sender| *sender != holder)?;
        let verb = match event.change {
            LockChange::Renewed => "renewed",
            LockChange::Released if lock.holds.iter().any(|hold| grant.was_overwritten_by(hold.grant)) => "overwrote",
            LockChange::Released => "released",
            _ => return None,
        };
        let title = format!("{sender} {verb} the lock '{key}' of {holder}");
        let held = sentence(grant.from(), holder, format!("{server} showed {holder} as the holder"));
        let request = sentence(*at, sender, format!("A request of {sender} {verb} this lock"));
        Some(tell(LockOwner, title, [held, request]))
    })
}

fn missing_expiry(lock: &ElectionLock, grant: &Grant, holder: Name) -> Option<Fact> {
    // The first leader may also create keys that are no locks.
    let is_lock = is_lock_name(lock.key)
        || lock
            .holds
            .iter()
            .any(|hold| hold.holder.is_some_and(|other| other != holder));
    let first = grant.events.iter().position(|(_, event)| event.permanent && is_lock)?;
    let key = lock.key;
    let at = grant.events[first].0;
    let later = grant.events[first..].iter().find(|(_, event)| event.ttl.is_some());
    let shown = format!(
        "A crash of {holder} keeps the lock forever, because {} showed no expiry",
        grant.server
    );
    let mut story = vec![sentence(at, holder, shown)];
    let mut title = format!("{holder} held the lock '{key}' without an expiry");
    if let Some((at, _)) = later {
        story.push(sentence(*at, holder, "Only a later request set one".into()));
        title = format!("{holder} set the expiry of the lock '{key}' with a second request");
    }
    Some(tell(LockExpiry, title, story))
}

fn growing_expiry(lock: &ElectionLock, grant: &Grant, holder: Name) -> Option<Fact> {
    let times: Vec<_> = grant
        .events
        .iter()
        .filter_map(|(at, event)| Some((*at, event.ttl?)))
        .collect();
    // A single longer renewal is no growth, so the first step does not count.
    let rises = times.chunk_by(|a, b| a.1 < b.1).filter(|rise| rise.len() > RISES);
    let mut ends = rises.map(|rise| (rise[1], rise[rise.len() - 1]));
    let ((from, least), (to, most)) = ends.find(|(first, last)| last.1 * 2 >= first.1 * 3)?;
    let key = lock.key;
    let title = format!("the time to live of the lock '{key}' grew from {least} to {most}");
    let rises = format!("Each renewal of {holder} raised it, so that a crash blocks the others for ever longer");
    Some(tell(
        BoundedExpiry,
        title,
        [sentence(to, holder, rises).since(Some(from))],
    ))
}

/// `find` returns a breach in one grant, and `clean` is the summary without any.
fn judge(
    state: &State,
    guarantee: Guarantee,
    find: fn(&ElectionLock, &Grant, Name) -> Option<Fact>,
    clean: &str,
) -> Verdict {
    let locks = election_locks(state);
    let mut events = locks
        .iter()
        .flat_map(|lock| &lock.holds)
        .flat_map(|hold| &hold.grant.events);
    if locks.is_empty() {
        return without_lock(state, guarantee);
    } else if guarantee == LockOwner && events.all(|(_, event)| event.sender.is_none()) {
        return unjudged(state, guarantee, "the server does not tell who sends a request");
    }
    let mut anomalies = Vec::new();
    let mut known = BTreeSet::new();
    let mut total = 0;
    for lock in &locks {
        for (holder, found) in lock
            .holds
            .iter()
            .filter_map(|hold| Some((hold.holder, find(lock, hold.grant, hold.holder?)?)))
        {
            total += 1;
            // The same program makes the same mistake in each reign, and on each server.
            if known.insert((lock.key, holder, found.hosts.clone())) {
                anomalies.push(found.judge(state));
            }
        }
    }
    let summary = anomalies.first().map_or(clean.to_string(), |first| {
        format!("{}, for example: {}", count(total, "grant", "grants"), first.title)
    });
    Verdict::new(guarantee.name(), summary, anomalies)
}
