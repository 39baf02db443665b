//! Finds the locks that decide who leads.
//!
//! A server has many locks. An *election lock* is one that the first leader held when it was elected, and that most of
//! the other leaders held at their first election. A lock that only guards the start of each replica, as for a
//! migration, is none.
//!
//! Some servers do not tell who holds a lock. Such a grant belongs to the only host that was elected at its start.
use crate::grants::{Grant, GrantLog};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::sources::Sources;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Name, Nanos, Plan};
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

impl Hold<'_> {
    fn is_at_start_of(&self, reign: &ReignInterval) -> bool {
        let grant = self.grant;
        let time = reign.first_evidence.time;
        let lead = if grant.is_found() { LATE_START } else { NEAR };
        self.holder == Some(reign.host) && began(grant) <= time + lead && time <= grant.until() + NEAR
    }

    /// Returns `true` if the holder may have ended the grant itself.
    fn is_given_back(&self) -> bool {
        self.grant.end().is_some_and(|(_, event)| match event.change {
            LockChange::Released => event.sender == self.holder,
            change => change == LockChange::Ended,
        })
    }

    fn is_of_standby(&self, reigns: &[ReignInterval]) -> bool {
        let leads = |reign: &ReignInterval| {
            self.holder == Some(reign.host)
                && reign.first_evidence.time - NEAR <= self.grant.until()
                && reign.end.as_ref().is_none_or(|(at, _)| at.time >= began(self.grant))
        };
        self.holder.is_some() && !reigns.iter().any(leads)
    }
}

impl ElectionLock<'_> {
    fn was_held_at_start(&self, reign: &ReignInterval) -> bool {
        self.holds.iter().any(|hold| hold.is_at_start_of(reign))
    }

    /// Returns `true` if the first leader gave the lock back and led on, while only standbys took it. It must have done
    /// so at its election, or a standby must have given the lock back too.
    fn only_guards_starts(&self, first: &ReignInterval, reigns: &[ReignInterval]) -> bool {
        let elected = first.first_evidence.time;
        let led_until = first.definitely_led_until().time;
        let during = self.holds.iter().filter(|hold| hold.grant.from().time <= led_until);
        let (own, others): (Vec<&Hold>, Vec<_>) = during.partition(|hold| hold.is_at_start_of(first));
        let ends_by = |time: Nanos| own.iter().all(|hold| hold.is_given_back() && hold.grant.until() < time);
        !own.is_empty()
            && ends_by(led_until - NEAR)
            && others.iter().all(|hold| hold.is_of_standby(reigns))
            && (ends_by(elected + NEAR) || others.iter().any(|hold| hold.is_given_back()))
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
        holds: grants
            .iter()
            .map(|grant| Hold {
                grant,
                holder: grant
                    .holder
                    .or_else(|| elected_holder(grant, &grants, reigns_with_order)),
            })
            .collect(),
    });
    let decides = |lock: &ElectionLock| {
        let held = first_reigns.values().filter(|reign| lock.was_held_at_start(reign));
        let elects = |first| lock.was_held_at_start(first) && !lock.only_guards_starts(first, reigns);
        reigns.first().is_some_and(elects) && held.count() * 2 > first_reigns.len()
    };
    let mut locks: Vec<_> = locks.filter(decides).collect();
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

/// Returns the servers that have the lock, if the plan has several kinds of built-in servers and the run can tell. In a
/// pool of workers, each lock counts.
pub fn lock_servers(plan: &Plan, log: &GrantLog, reigns: &[ReignInterval]) -> Option<Vec<Name>> {
    let mut kinds = Some(plan.deploy.server_kinds()).filter(|kinds| !kinds.is_empty())?;
    let named = plan.deploy.witness.as_ref().and_then(|keys| keys.server);
    let sources = Sources::of(plan);
    let grants: Vec<_> = match sources.leader {
        Some(_) => {
            let locks = find(log, reigns, sources.has_one_leader()).into_iter();
            locks.flat_map(|lock| lock.holds).map(|hold| hold.grant).collect()
        }
        None => log.grants().iter().collect(),
    };
    kinds.retain(|kind| match named {
        Some(_) => kind.lock_server() == named,
        None => grants.iter().any(|grant| kind.hosts.contains(&grant.server)),
    });
    (!kinds.is_empty()).then(|| kinds.into_iter().flat_map(|kind| kind.hosts).collect())
}
