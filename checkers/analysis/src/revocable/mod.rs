//! Identifies the one lock that the fault `revoke` may end, while the run goes on.
//!
//! To its server, an idempotency key or the lock of a job looks like an election lock. The checkers can afford to judge
//! a lock too many ([`crate::election_locks`]), but a fault cannot afford to delete one. A lock is therefore ended only
//! if the history shows that it decides who leads, and that no other lock does (see `candidate`).
//!
//! Caveat: if no witness sees the election lock, another lock that the leader takes at its election and then keeps
//! can pass for it. Unless the servers are the run's own, a standby must have asked for that lock too.
mod candidate;
mod names;
#[cfg(test)]
mod tests;

use crate::election_locks::NEAR;
use crate::grants::{Grant, GrantLog};
use candidate::{Candidate, Doubt};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Body, Event, Kind, Name, Nanos, Plan};
use std::collections::BTreeMap;

/// Time after an election in which the witnesses may still report its lock.
const SETTLING: Nanos = Nanos(2 * NEAR.0);
/// Most locks that an error names.
const MAX_NAMED: usize = 5;

/// Whose data a mistake would delete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Servers {
    /// The run has created the servers and their data.
    Own,
    /// The run has started the replicas, but a server can have data of the user.
    Shared,
    /// The leader is older than the run too, so the time of its election is unknown.
    #[default]
    Attached,
}

impl Servers {
    /// Returns the kind of servers that `plan` uses.
    pub fn of(plan: &Plan) -> Servers {
        if plan.creates_lock_servers() {
            Servers::Own
        } else if plan.placement().is_attached() {
            Servers::Attached
        } else {
            Servers::Shared
        }
    }
}

/// The lock that the fault may end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocable {
    /// Name of the lock.
    pub name: String,
    /// The servers to ask, each with the id of its grant.
    pub grants: Vec<(Name, u64)>,
}

#[derive(Clone, Copy)]
struct Election {
    host: Name,
    time: Nanos,
    is_over: bool,
}

/// What a run has seen of its locks and of its leaders.
#[derive(Default)]
pub struct LockEvidence {
    sources: Sources,
    servers: Servers,
    failure_timeout: Nanos,
    grants: GrantLog,
    /// The elections of each key. A run without keys has the key `""`.
    elections: BTreeMap<String, Vec<Election>>,
    /// Start and name of each job.
    jobs: Vec<(Nanos, String)>,
    /// Times at which faults began or ended.
    faults: Vec<Nanos>,
}

impl LockEvidence {
    /// Creates the state at the start of a run.
    pub fn new(sources: Sources, servers: Servers, failure_timeout: Nanos) -> LockEvidence {
        LockEvidence {
            sources,
            servers,
            failure_timeout,
            ..LockEvidence::default()
        }
    }

    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        self.grants.apply_event(event);
        let job = self.sources.started_job(&event.body);
        self.jobs.extend(job.map(|key| (event.time, key.to_string())));
        match (event.without_key(), &event.body) {
            (Some((key, body)), _) => self.apply_to_key(key, &body, event.time),
            (_, Body::Fault(_) | Body::Heal(_)) if event.kind == Kind::Invoke => self.faults.push(event.time),
            (_, body) if !self.sources.has_keys => self.apply_to_key("", body, event.time),
            _ => {}
        }
        for host in event.killed_or_exited_hosts() {
            self.elections
                .values_mut()
                .flatten()
                .for_each(|election| election.is_over |= election.host == *host);
        }
    }

    fn apply_to_key(&mut self, key: &str, body: &Body, time: Nanos) {
        let (Body::Elected { host, .. } | Body::Deposed { host, .. }) = *body else {
            return;
        };
        let elections = self.elections.entry(key.to_string()).or_default();
        if let Some(last) = elections.iter_mut().rfind(|election| election.host == host) {
            last.is_over = true;
        }
        if matches!(body, Body::Elected { .. }) {
            let is_over = false;
            elections.push(Election { host, time, is_over });
        }
    }

    /// Returns the time from which a fault-free run learns nothing more about the lock of a leader that it had at
    /// `start`.
    pub fn settled_at(&self, start: Nanos) -> Nanos {
        let contacts = self
            .grants
            .witnesses()
            .values()
            .filter_map(|witness| witness.contacts.first()?.first());
        contacts.fold(start, |latest, at| latest.max(at.time)) + self.failure_timeout + SETTLING
    }

    /// Returns the lock by which `host` leads `key`, or else the first of its keys whose lock is known.
    ///
    /// # Errors
    /// The error names the candidates and a remedy.
    pub fn identify(&self, host: Name, key: Option<&str>, now: Nanos) -> Result<Revocable, String> {
        let witnesses = self.grants.witnesses();
        if witnesses
            .values()
            .all(|witness| witness.contacts.len() == witness.losses.len())
        {
            return Err("no witness has contact with a lock server: see `splitbrain man witness`".into());
        }
        let mut locks = BTreeMap::<_, Vec<&Grant>>::new();
        for grant in self.grants.grants() {
            if let Some(witness) = witnesses.get(&grant.server) {
                let kind = witness.last.server.name();
                locks.entry((grant.key(), kind)).or_default().push(grant);
            }
        }
        locks.retain(|_, grants| grants.len() > 1 || grants.iter().any(|grant| grant.closed.is_none()));
        let locks: Vec<_> = locks.into_values().collect();
        let keys = self
            .elections
            .iter()
            .filter(|(own, _)| key.is_none_or(|key| key == *own));
        let mut choices = keys.filter_map(|(key, elections)| {
            let election = elections
                .iter()
                .rfind(|election| election.host == host && !election.is_over)?;
            let reign = Reign {
                run: self,
                locks: &locks,
                key,
                elections,
                host,
                start: election.time,
                now,
            };
            Some(reign.choose())
        });
        let first = choices.next().ok_or(format!("{host} no longer leads"))?;
        first.or_else(|why| choices.find_map(Result::ok).ok_or(why))
    }
}

/// The reign whose lock is wanted.
struct Reign<'a> {
    run: &'a LockEvidence,
    /// For each lock that is held, or that was granted more than once, its grants on all servers.
    locks: &'a [Vec<&'a Grant>],
    key: &'a str,
    /// All elections of the key.
    elections: &'a [Election],
    host: Name,
    start: Nanos,
    now: Nanos,
}

impl Reign<'_> {
    fn choose(&self) -> Result<Revocable, String> {
        let host = self.host;
        let mut all: Vec<_> = self
            .locks
            .iter()
            .filter_map(|grants| Candidate::of(grants, self))
            .collect();
        all.sort_by_key(|candidate| candidate.doubt);
        let beats_all = |one: &&Candidate| {
            all.iter()
                .all(|other| std::ptr::eq(*one, other) || one.beats(other, self))
        };
        let remedy = remedy(&all);
        let mut proven = all.iter().filter(|candidate| candidate.doubt.is_none());
        match (proven.find(beats_all), all.first()) {
            (Some(lock), _) => lock.revocable(),
            (None, None) => Err(format!("the witness sees no lock of {host}: {remedy}, or set query")),
            (None, Some(best)) if best.doubt.is_none() => {
                let rivals = list(all.iter().filter(|other| !best.beats(other, self)));
                Err(format!(
                    "nothing was ended, because each of these can be the election lock: {rivals}: {remedy}"
                ))
            }
            (None, Some(_)) => Err(format!(
                "nothing was ended, because none of these is known to be the election lock: {}: {remedy}",
                list(all.iter())
            )),
        }
    }
}

/// Returns the line to add. It has a name only if one lock stands out, because a user may copy it without a check.
fn remedy(locks: &[Candidate]) -> String {
    let plausible = locks.iter().filter(|lock| lock.is_worth_naming());
    let strongest = plausible.clone().filter_map(|lock| lock.demand).max();
    match plausible.filter(|lock| lock.demand == strongest).collect::<Vec<_>>()[..] {
        [lock] => format!(
            "if '{}' is the election lock, set prefix = {:?} in [deploy.witness]",
            lock.name, lock.plain_name
        ),
        _ => r#"set prefix = "NAME" in [deploy.witness], with the whole name of the election lock"#.into(),
    }
}

fn list<'a>(mut locks: impl Iterator<Item = &'a Candidate<'a>>) -> String {
    let describe = |lock: &Candidate| match lock.doubt.map(Doubt::describe) {
        Some(doubt) => format!("'{}' ({doubt})", lock.name),
        None => format!("'{}'", lock.name),
    };
    let named = locks
        .by_ref()
        .take(MAX_NAMED)
        .map(describe)
        .collect::<Vec<_>>()
        .join(", ");
    match locks.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
