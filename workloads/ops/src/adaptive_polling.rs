//! Decides when to ask the observers of a program with a long failure timeout.
//!
//! An observer reports each election and step-down itself. An answer only proves that a state has lasted, and bounds
//! the time of later lines. It is therefore needed often only where a checker may need this proof:
//!
//! | situation | who is asked | gap |
//! |---|---|---|
//! | a leader, a fault, a process or the phase changes | all hosts | once |
//! | after such a change, or after a change of a lock | the leaders | short, then doubling |
//! | too many hosts lead a key, or run one job | these hosts | short |
//! | a leader has had a successor with a higher epoch | this leader | short |
//! | a host works without leading | this host and the leaders | short |
//! | a request has failed | this host | short |
//! | status pages show no stable leader | all hosts | short |
//! | an election is overdue | all hosts | a sixth of the heartbeat |
//! | otherwise | all hosts | the heartbeat |
//!
//! In a run that skips idle time, the short gap grows with the time since the last change.
use crate::poll_schedule::OBSERVATION_GAP;
use splitbrain_analysis::keys::Holders;
use splitbrain_core::sources::MAX_KEYS;
use splitbrain_core::witness::LockChange;
use splitbrain_core::{
    Body, ClientKind, Command, Epoch, Event, HostSpec, Kind, Name, Nanos, NextCommand, Op, Plan, RunView,
};
use std::collections::{BTreeMap, BTreeSet};

/// With a higher factor, the checker `step-down` would take the gap between two answers for a stall.
const MAX_FACTOR: u32 = 3;
/// The short gap is at most this part of the time since the last change.
const GROWTH: u64 = 8;
/// Number of work lines that get a request of their own, so that a short run has enough lines in a certain order.
const FIRST_LINES: u32 = 16;

pub(crate) struct AdaptivePolling {
    short: Nanos,
    /// The time to which the short gap grows.
    longest_gap: Nanos,
    heartbeat: Nanos,
    timeout: Nanos,
    /// Whether the observers take fewer samples unless they are asked often.
    drives_sampling: bool,
    hosts: BTreeMap<Name, Host>,
    holders: Holders,
    /// The keys that too many hosts lead, or whose leader has had a successor. Each has its highest epoch.
    contested: BTreeMap<String, Epoch>,
    /// The host of each job that has not finished.
    jobs: BTreeMap<String, Name>,
    last_change: Nanos,
    last_election: Nanos,
    /// Time of the first fault or step-down since the last election.
    disturbed: Option<Nanos>,
    first_lines: u32,
}

#[derive(Default)]
struct Host {
    asked: Nanos,
    /// Whether something has happened since the last request.
    is_outdated: bool,
    /// Time until which the host may take part in double work.
    suspected_until: Nanos,
    /// How the last request has ended. `info` is a timeout, as in a pause.
    outcome: Option<Kind>,
    has_rival: bool,
}

impl AdaptivePolling {
    /// Returns `None` if the hosts must always be asked often. Clients derive their times from the requests.
    pub(crate) fn new(plan: &Plan, hosts: &[HostSpec]) -> Option<AdaptivePolling> {
        if plan.deploy.has_clients() {
            return None;
        }
        let hosts = hosts.iter().filter(|host| host.accepts_operations);
        Some(AdaptivePolling {
            heartbeat: plan.heartbeat()?,
            short: OBSERVATION_GAP * u64::from(plan.polling_factor().min(MAX_FACTOR)),
            longest_gap: plan.longest_gap(),
            timeout: plan.deploy.failure_timeout?,
            drives_sampling: plan.quiet_sampling().is_some(),
            hosts: hosts.map(|host| (host.name, Host::default())).collect(),
            holders: Holders::new(plan),
            contested: BTreeMap::new(),
            jobs: BTreeMap::new(),
            last_change: Nanos::ZERO,
            last_election: Nanos::ZERO,
            disturbed: None,
            first_lines: 0,
        })
    }

    /// Returns the next request, or the time at which it is due.
    pub(crate) fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let lane = ClientKind::Observe;
        let op = Op::Observe;
        let free = self.hosts.iter().filter(|(name, _)| view.can_invoke(**name, lane));
        match free.map(|(name, host)| (self.due(*name, host, view), *name)).min() {
            Some((due, host)) if due <= now => {
                self.update(host, |host| {
                    host.asked = now;
                    host.is_outdated = false;
                });
                NextCommand::Execute(Command::Invoke { host, lane, op })
            }
            next => NextCommand::Wait(next.map_or(Nanos::MAX, |(due, _)| due)),
        }
    }

    fn due(&self, name: Name, host: &Host, view: &RunView) -> Nanos {
        let is_unstable =
            || self.active_holders("").next().is_none() || host.asked < self.last_election + self.heartbeat;
        let is_in_doubt = host.is_outdated || host.has_rival || host.outcome != Some(Kind::Ok);
        if is_in_doubt || host.asked < host.suspected_until || (self.drives_sampling && is_unstable()) {
            let grown = Nanos((host.asked - self.last_change).0 / GROWTH).min(self.longest_gap);
            return host.asked + self.short.max(grown);
        }
        // All hosts share one beat, which wakes the control process and the disk only once.
        let beat = |period: Nanos| Nanos((host.asked.0 + 1).next_multiple_of(period.0));
        let mut due = beat(self.heartbeat);
        if let Some(since) = self.disturbed {
            due = due.min(beat(Nanos(self.heartbeat.0 / 6)).max(since + self.timeout));
        }
        if view.beliefs.leaders().contains(&name) {
            due = due.min(host.asked + (host.asked - self.last_change).max(self.short));
        }
        due
    }

    fn update(&mut self, host: Name, change: impl FnOnce(&mut Host)) {
        if let Some(host) = self.hosts.get_mut(&host) {
            change(host);
        }
    }

    /// Returns the leaders of `key` that still answer.
    fn active_holders(&self, key: &str) -> impl Iterator<Item = Name> {
        let answers = |name: &Name| {
            self.hosts
                .get(name)
                .is_some_and(|host| host.outcome != Some(Kind::Info))
        };
        self.holders.of(key).map(|(name, _)| name).filter(answers)
    }

    fn find_rivals(&mut self) {
        let most = self.holders.sources().holders;
        let mut rivals = BTreeSet::new();
        self.contested.retain(|key, highest| {
            let is_overtaken = |epoch: Epoch| most == 1 && !epoch.is_none() && epoch < *highest;
            let old: Vec<_> = self
                .holders
                .of(key)
                .filter(|(_, claim)| is_overtaken(claim.epoch))
                .collect();
            rivals.extend(old.iter().map(|(name, _)| *name));
            !old.is_empty() || self.holders.of(key).count() > most
        });
        let keys = self
            .contested
            .keys()
            .filter(|key| self.active_holders(key).count() > most);
        rivals.extend(keys.flat_map(|key| self.active_holders(key)));
        for (name, host) in &mut self.hosts {
            host.has_rival = rivals.contains(name);
        }
    }

    fn note_change(&mut self, time: Nanos) {
        self.last_change = time;
        self.hosts.values_mut().for_each(|host| host.is_outdated = true);
    }

    fn suspect(&mut self, hosts: impl IntoIterator<Item = Name>, time: Nanos) {
        let until = time + self.heartbeat;
        for host in hosts {
            self.update(host, |host| host.suspected_until = until);
        }
    }

    pub(crate) fn notify(&mut self, event: &Event) {
        self.holders.apply_event(event);
        let sources = self.holders.sources();
        match &event.body {
            Body::Lock(_, lock) if lock.change != LockChange::Renewed && sources.leader.is_some() => {
                self.last_change = event.time;
            }
            Body::Job { host, key, .. } if sources.has_job_ends && self.jobs.len() < MAX_KEYS => {
                if let Some(other) = self.jobs.insert(key.clone(), *host) {
                    self.suspect([*host, other], event.time);
                }
            }
            Body::JobFinished { key, .. } => _ = self.jobs.remove(key),
            _ => match event.without_key() {
                Some((key, body)) => self.apply(key, &body, event),
                None => self.apply("", &event.body, event),
            },
        }
    }

    fn apply(&mut self, key: &str, body: &Body, event: &Event) {
        let time = event.time;
        match *body {
            // Each change is followed by a request, so the rivals are known before the second one is due.
            Body::Observe { host, .. } if event.kind != Kind::Invoke => {
                self.update(host, |host| host.outcome = Some(event.kind));
                self.find_rivals();
            }
            Body::Worked { host, .. } => self.note_work(key, host, time),
            // In a pool of workers, a reign is only a time with jobs.
            Body::Elected { host, .. } | Body::Deposed { host, .. } if self.holders.sources().leader.is_none() => {
                self.disturbed = None;
                self.update(host, |host| host.is_outdated = true);
            }
            Body::Elected { epoch, .. } => {
                // The election for one key says nothing about the others.
                if !self.holders.sources().has_keys {
                    self.disturbed = None;
                }
                self.last_election = time;
                let epochs = self.holders.of(key).map(|(_, claim)| claim.epoch);
                let highest = self.contested.entry(key.to_string()).or_insert(epoch);
                *highest = epochs.fold(*highest, Epoch::max);
                self.note_change(time);
            }
            Body::Deposed { .. } if self.holders.of(key).count() >= self.holders.sources().holders => {
                self.note_change(time);
            }
            Body::Deposed { .. } | Body::Fault(_) | Body::Exited { .. } => {
                self.disturbed.get_or_insert(time);
                self.note_change(time);
            }
            Body::Heal(_) => {
                self.disturbed = Some(time);
                self.note_change(time);
            }
            Body::Ready { .. } | Body::Phase { .. } | Body::Stonith { .. } | Body::Stalled { .. } => {
                self.note_change(time);
            }
            _ => {}
        }
    }

    fn note_work(&mut self, key: &str, host: Name, time: Nanos) {
        if self.holders.of(key).all(|(holder, _)| holder != host) {
            let leaders: Vec<_> = self.holders.of(key).map(|(holder, _)| holder).collect();
            self.suspect(leaders.into_iter().chain([host]), time);
        } else if self.first_lines < FIRST_LINES
            && let Some(host) = self.hosts.get_mut(&host)
        {
            self.first_lines += u32::from(!std::mem::replace(&mut host.is_outdated, true));
        }
    }
}
