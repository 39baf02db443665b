//! Follows who leads each key, and decides when the system has recovered. A run without keys has the one key `""`.
//!
//! Some locks are taken and released all the time, and need no holder at the end of a run. A plan does not say so,
//! because the history shows it: a holder *releases* a key if it steps down, although no fault began or ended in its
//! reign. Such a lock has recovered when it is taken again.
use splitbrain_core::agreement::{Agreement, LatestStatuses};
use splitbrain_core::belief::Claim;
use splitbrain_core::event::Position;
use splitbrain_core::sources::{Cadence, MAX_KEYS, Source, Sources};
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Body, Event, Name, Nanos, Plan};
use std::collections::{BTreeMap, BTreeSet};

/// Shortest recovery of a system without one lasting leader. A holder can lose its key shortly after a fault.
const MIN_RECOVERY: Nanos = Nanos::secs(1);
/// Time for which a key must have had the same holders.
const STABLE: Nanos = Nanos::millis(500);

/// The holders of all keys. The default value ignores all events, as for a built-in system.
#[derive(Clone, Debug, Default)]
pub struct Holders {
    sources: Sources,
    is_active: bool,
    has_declared_keys: bool,
    min_recovery: Nanos,
    keys: BTreeMap<String, Key>,
    has_too_many_keys: bool,
    last_fault: Option<Position>,
    /// Start of the last job of each host.
    last_jobs: BTreeMap<Name, Position>,
    /// The hosts whose processes have got through their starts.
    started: BTreeSet<Name>,
}

#[derive(Clone, Debug)]
struct Holder {
    host: Name,
    claim: Claim,
    elected: Position,
}

#[derive(Clone, Debug, Default)]
struct Key {
    is_declared: bool,
    /// The hosts that lead, in the order of their elections.
    holders: Vec<Holder>,
    reigns: u64,
    releases: u64,
    /// Whether the last change was a release.
    was_released: bool,
    last_election: Option<Nanos>,
    last_change: Nanos,
}

impl Key {
    fn is_released_often(&self) -> bool {
        self.releases > 1 && self.releases * 2 > self.reigns
    }
}

impl Holders {
    /// Creates the state at the start of a run.
    pub fn new(plan: &Plan) -> Holders {
        let sources = Sources::of(plan);
        let key = Key {
            is_declared: true,
            ..Key::default()
        };
        let names = plan.deploy.keys.iter().flat_map(|keys| keys.names()).take(MAX_KEYS);
        // A queue delivers a job again after its timeout.
        let timeout = sources.job.and(plan.deploy.failure_timeout);
        Holders {
            sources,
            is_active: sources.claim != Some(Source::Protocol) || !sources.has_one_leader(),
            has_declared_keys: plan.deploy.keys.is_some(),
            min_recovery: MIN_RECOVERY.max(timeout.unwrap_or_default()),
            keys: names.map(|name| (name, key.clone())).collect(),
            ..Holders::default()
        }
    }

    /// Creates the state at the start of the history of one key, which has these sources.
    pub fn of_one_key(sources: Sources) -> Holders {
        Holders {
            sources,
            is_active: true,
            ..Holders::default()
        }
    }

    /// Returns the sources of the run.
    pub fn sources(&self) -> Sources {
        self.sources
    }

    /// Processes the next event of the history.
    #[inline]
    pub fn apply_event(&mut self, event: &Event) {
        if self.is_active && !event.body.is_operation() {
            self.apply_change(event);
        }
    }

    fn apply_change(&mut self, event: &Event) {
        let at = event.position();
        match &event.body {
            body if self.sources.started_job(body).is_some() => {
                self.last_jobs.extend(body.host().map(|host| (host, at)))
            }
            // The replicas restart between two ticks, so the holder of the lease is the one that runs the next job.
            Body::Lock(_, lock) if self.sources.cadence == Cadence::Ticks => {
                let is_lease = lock.change == LockChange::Renewed || (lock.session && !lock.change.is_end());
                if is_lease && let Some(holder) = lock.holder {
                    self.last_jobs.insert(holder, at);
                }
            }
            Body::KeyElected { .. } | Body::KeyDeposed { .. } => {
                let (key, body) = event.without_key().expect("the event has a key");
                self.apply_to_key(key, &body, at);
            }
            Body::StartCompleted { host, .. } => _ = self.started.insert(*host),
            body if self.sources.leader.is_some() && !self.sources.has_keys => self.apply_to_key("", body, at),
            _ => {}
        }
        let started = match &event.body {
            Body::Started { host, .. } => std::slice::from_ref(host),
            Body::Fault(_) | Body::Heal(_) | Body::Exited { .. } => &[],
            _ => return,
        };
        self.last_fault = Some(at);
        for ended in started.iter().chain(event.killed_or_exited_hosts()) {
            self.started.remove(ended);
            for key in self.keys.values_mut() {
                if key.holders.extract_if(.., |holder| holder.host == *ended).count() > 0 {
                    key.was_released = false;
                    key.last_change = at.time;
                }
            }
        }
    }

    fn apply_to_key(&mut self, name: &str, body: &Body, at: Position) {
        match *body {
            Body::Elected {
                host,
                epoch,
                token,
                reign,
            } if self.keys.len() < MAX_KEYS || self.keys.contains_key(name) => {
                let key = self.keys.entry(name.to_string()).or_default();
                key.holders.retain(|holder| holder.host != host);
                key.holders.push(Holder {
                    host,
                    claim: Claim { reign, epoch, token },
                    elected: at,
                });
                key.reigns += 1;
                key.was_released = false;
                key.last_election = Some(at.time);
                key.last_change = at.time;
            }
            Body::Elected { .. } => self.has_too_many_keys = true,
            Body::Deposed { host, reign, .. } => {
                let Some(key) = self.keys.get_mut(name) else { return };
                let is_ended = |holder: &Holder| (holder.host, holder.claim.reign) == (host, reign);
                if let Some(n) = key.holders.iter().position(is_ended) {
                    key.was_released = self.last_fault < Some(key.holders.remove(n).elected);
                    key.releases += u64::from(key.was_released);
                    key.last_change = at.time;
                }
            }
            _ => {}
        }
    }

    /// Returns the hosts that lead `key`, in the order of their elections.
    pub fn of(&self, key: &str) -> impl Iterator<Item = (Name, Claim)> {
        let holders = self.keys.get(key).into_iter().flat_map(|key| &key.holders);
        holders.map(|holder| (holder.host, holder.claim))
    }

    /// Returns the one of `hosts` that has started a job last. With a schedule, the renewal of a lease counts too.
    pub fn last_worker(&self, hosts: impl Iterator<Item = Name>) -> Option<Name> {
        let jobs = hosts.filter_map(|host| Some((self.last_jobs.get(&host)?, host)));
        jobs.max().map(|(_, host)| host)
    }

    /// Returns `true` if most reigns of `key` have ended with a release.
    pub fn is_released_often(&self, key: &str) -> bool {
        self.keys.get(key).is_some_and(Key::is_released_often)
    }

    /// Returns `true` if the plan lists `key`.
    pub fn is_declared(&self, key: &str) -> bool {
        self.keys.get(key).is_some_and(|key| key.is_declared)
    }

    /// Returns the keys that the plan lists.
    pub fn declared_keys(&self) -> impl Iterator<Item = &str> {
        let keys = self.has_declared_keys.then_some(&self.keys).into_iter().flatten();
        keys.filter(|(_, key)| key.is_declared).map(|(name, _)| name.as_str())
    }

    /// Returns `true` if more than [`MAX_KEYS`] keys had a leader.
    pub fn has_too_many_keys(&self) -> bool {
        self.has_too_many_keys
    }

    /// Returns the number of elections of all keys.
    pub fn elections(&self) -> u64 {
        self.keys.values().map(|key| key.reigns).sum()
    }

    /// Returns the time of the last election of any key.
    pub fn last_election(&self) -> Option<Nanos> {
        self.keys.values().filter_map(|key| key.last_election).max()
    }

    /// Returns the keys that must get a leader after the faults. These are the keys that the plan lists, or else all
    /// keys that had a leader. If most of those were released for good, as the lock of a job is, there are none.
    pub fn required_keys(&self) -> impl Iterator<Item = &str> {
        let released = self
            .keys
            .values()
            .filter(|key| key.was_released && key.holders.is_empty());
        let are_lasting =
            !self.has_declared_keys && (!self.sources.has_keys || released.count() * 2 <= self.keys.len());
        let required = self.keys.iter().filter(move |(_, key)| key.is_declared || are_lasting);
        required.map(|(name, _)| name.as_str())
    }

    /// Returns `true` if the system works again. `answers` are the answers of `hosts` to requests after `since`.
    pub fn has_recovered(
        &self,
        answers: &LatestStatuses,
        mut hosts: impl Iterator<Item = Name> + Clone,
        since: Nanos,
        now: Nanos,
    ) -> bool {
        let sources = &self.sources;
        if sources.cadence == Cadence::Once {
            return hosts.all(|host| self.started.contains(&host));
        }
        let is_agreed = sources.has_one_leader() && matches!(answers.agreement(hosts.clone()), Agreement::Agreed(..));
        if sources.has_one_leader() && !(is_agreed && sources.job.is_some()) && !self.is_released_often("") {
            return is_agreed;
        }
        let is_settled = |key: &Key| {
            let is_held = !key.holders.is_empty();
            let is_taken_again = key.last_election >= Some(since);
            key.holders.len() <= sources.holders
                && match key.is_released_often() {
                    true => is_held || is_taken_again,
                    false => is_held && key.last_change + STABLE <= now,
                }
        };
        let are_keys_settled = || {
            let mut required = self.required_keys().peekable();
            match required.peek() {
                Some(_) => required.all(|name| is_settled(&self.keys[name])),
                None => self.last_election() >= Some(since),
            }
        };
        now >= since + self.min_recovery
            && hosts.all(|host| answers.iter().any(|belief| belief.host == host))
            && (sources.cadence != Cadence::Steady || self.last_jobs.values().any(|job| job.time >= since))
            && (sources.leader.is_none() || is_agreed || are_keys_settled())
    }
}
