//! Finds the locks that decide who leads.
//!
//! A server has many locks. An *election lock* is one that the first leader held when it was elected, and that most of
//! the other leaders held at their first election.
//!
//! Some servers do not tell who holds a lock. Such a grant belongs to the only host that was elected at its start.
use crate::grants::{Grant, GrantLog};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::{Name, Nanos};
use std::collections::BTreeMap;

/// Longest time between a grant and the election that it causes.
pub const NEAR: Nanos = Nanos::secs(1);
/// Longest time from the first election to the first contact of a witness.
pub(crate) const LATE_START: Nanos = Nanos::secs(10);

/// A grant, with the holder that the server names or that an election shows.
#[derive(Clone, Copy)]
pub struct Hold<'a> {
    /// The grant.
    pub grant: &'a Grant,
    /// `None` if neither shows it.
    pub holder: Option<Name>,
}

/// A lock that decides who leads.
pub struct ElectionLock<'a> {
    /// Name of the lock.
    pub key: &'a str,
    /// The grants of all servers, in the order of time.
    pub holds: Vec<Hold<'a>>,
}

/// Returns the earliest time at which the grant can have begun, as far as the witness knows.
pub fn began(grant: &Grant) -> Nanos {
    grant.from().time - grant.events[0].1.age
}

fn elected_holder(grant: &Grant, of_key: &[&Grant], reigns: &[ReignInterval]) -> Option<Name> {
    let is_first = of_key
        .iter()
        .all(|other| other.server != grant.server || other.from() >= grant.from());
    let lead = if grant.is_found() && is_first { LATE_START } else { NEAR };
    let time = |reign: &ReignInterval| reign.first_evidence.time;
    let start = reigns.partition_point(|reign| time(reign) + lead < began(grant));
    let end = reigns.partition_point(|reign| time(reign) <= grant.from().time + NEAR);
    let [reign] = reigns.get(start..end)? else { return None };
    // One election explains only one grant of a server.
    let is_near =
        |other: &&&Grant| other.server == grant.server && other.from().time.0.abs_diff(time(reign).0) <= NEAR.0;
    of_key
        .iter()
        .filter(is_near)
        .all(|other| other.from() == grant.from())
        .then_some(reign.host)
}

impl ElectionLock<'_> {
    fn was_held_at_start(&self, reign: &ReignInterval) -> bool {
        let time = reign.first_evidence.time;
        self.holds.iter().any(|Hold { grant, holder }| {
            let lead = if grant.is_found() { LATE_START } else { NEAR };
            *holder == Some(reign.host) && began(grant) <= time + lead && time <= grant.until() + NEAR
        })
    }
}

/// Returns the election locks. `is_single` says that the run has one key and one holder.
pub fn find<'a>(log: &'a GrantLog, reigns: &[ReignInterval], is_single: bool) -> Vec<ElectionLock<'a>> {
    let mut first_reigns = BTreeMap::new();
    reigns
        .iter()
        .for_each(|reign| _ = first_reigns.entry(reign.host).or_insert(reign));
    let mut by_key = BTreeMap::<&str, Vec<&Grant>>::new();
    for grant in log.grants() {
        by_key.entry(grant.key()).or_default().push(grant);
    }
    // With keys or several holders, many elections happen at once.
    let reigns_with_order = if is_single { reigns } else { &[] };
    let locks = by_key.into_iter().map(|(key, grants)| ElectionLock {
        key,
        holds: Vec::from_iter(grants.iter().map(|grant| {
            Hold {
                grant,
                holder: grant
                    .holder
                    .or_else(|| elected_holder(grant, &grants, reigns_with_order)),
            }
        })),
    });
    let decides = |lock: &ElectionLock| {
        let held = first_reigns.values().filter(|reign| lock.was_held_at_start(reign));
        reigns.first().is_some_and(|first| lock.was_held_at_start(first)) && held.count() * 2 > first_reigns.len()
    };
    let mut locks = Vec::from_iter(locks.filter(decides));
    // Beside a lock that expires, a lasting key is data of the leader, such as its token or its address.
    let expires = |lock: &ElectionLock| {
        let mut events = lock.holds.iter().flat_map(|hold| &hold.grant.events);
        events.any(|(_, event)| !event.permanent && !event.change.is_end())
    };
    if locks.iter().any(expires) {
        locks.retain(expires);
    }
    locks
}
