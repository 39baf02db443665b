//! Checks how a program uses its election locks.
use super::{ElectionLock, election_locks, is_promised, without_lock};
use crate::checker::{Checker, CheckerInfo, Topic};
use crate::facts::{Fact, fact};
use crate::findings::count;
use crate::state::State;
use splitbrain_analysis::grants::Grant;
use splitbrain_core::Guarantee::{BoundedExpiry, LockExpiry, LockOwner};
use splitbrain_core::witness::{LockChange, is_lock_name};
use splitbrain_core::{Event, Guarantee, Name, Verdict};
use std::collections::BTreeSet;

pub(crate) const LOCK_OWNER: CheckerInfo = CheckerInfo {
    name: LockOwner.name(),
    about: "only the holder renews or releases a lock",
    applies: |header| header.plan.has_witnesses(),
    new: || {
        Box::new(LockUse(
            LockOwner,
            foreign_request,
            "only holders renewed or released a lock",
        ))
    },
};

pub(crate) const LOCK_EXPIRY: CheckerInfo = CheckerInfo {
    name: LockExpiry.name(),
    about: "a time or a session ends each lock",
    applies: |header| header.plan.has_witnesses(),
    new: || Box::new(LockUse(LockExpiry, missing_expiry, "no lock was without an expiry")),
};

pub(crate) const BOUNDED_EXPIRY: CheckerInfo = CheckerInfo {
    name: BoundedExpiry.name(),
    about: "the time to live of a lock does not grow with each renewal",
    applies: |header| header.plan.has_witnesses(),
    new: || Box::new(LockUse(BoundedExpiry, growing_expiry, "no time to live kept growing")),
};

/// Number of consecutive renewals that must each raise the time to live.
const RISES: usize = 3;

/// The guarantee, the function that finds a breach in one grant, and the summary without a breach.
#[derive(Clone, Copy)]
struct LockUse(Guarantee, fn(&ElectionLock, &Grant, Name) -> Option<Fact>, &'static str);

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
        let story = vec![
            format!("{server} showed {holder} as the holder (#{}).", grant.from().index),
            format!("A request of {sender} {verb} this lock (#{}).", at.index),
        ];
        Some(fact(LockOwner, title, story, &[grant.from(), *at], &[holder, sender]))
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
    let mut story = vec![format!(
        "{} showed the lock without an expiry (#{}).",
        grant.server, at.index
    )];
    story.push(match later {
        Some((at, _)) => format!(
            "A crash of {holder} before the later request (#{}) keeps it forever.",
            at.index
        ),
        None => format!("A crash of {holder} keeps it forever."),
    });
    let title = match later {
        Some(_) => format!("{holder} set the expiry of the lock '{key}' with a second request"),
        None => format!("{holder} held the lock '{key}' without an expiry"),
    };
    let evidence = [at, later.map_or(at, |(at, _)| *at)];
    Some(fact(LockExpiry, title, story, &evidence, &[holder]))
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
    let story = vec![
        format!("Each renewal of {holder} raised it (#{} to #{}).", from.index, to.index),
        "The longer a leader has led, the longer its crash blocks the others.".into(),
    ];
    Some(fact(BoundedExpiry, title, story, &[from, to], &[holder]))
}

impl Checker for LockUse {
    fn topics(&self) -> &'static [Topic] {
        &[]
    }

    fn process_event(&mut self, _: &Event, _: &State) {}

    fn finish(&mut self, state: &State) -> Verdict {
        let LockUse(guarantee, find, clean) = *self;
        let locks = election_locks(state);
        let mut events = locks
            .iter()
            .flat_map(|lock| &lock.holds)
            .flat_map(|hold| &hold.grant.events);
        if locks.is_empty() {
            return without_lock(state, guarantee);
        } else if guarantee == LockOwner && events.all(|(_, event)| event.sender.is_none()) {
            let why = "the server does not tell who sends a request";
            return match is_promised(state, guarantee) {
                true => Verdict::unknown(guarantee.name(), why.into()),
                false => Verdict::not_applicable(guarantee.name(), why),
            };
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
}
