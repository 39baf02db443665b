//! Reduces a history to what the clues need: who led, who worked, and how each fault affected each host.
use crate::Run;
use splitbrain_analysis::election_locks::{self, ElectionLock};
use splitbrain_analysis::grants::GrantLog;
use splitbrain_analysis::steps::CaughtSteps;
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::deploy::WriterRun;
use splitbrain_core::event::FaultStep;
use splitbrain_core::fault_periods::FaultPeriods;
use splitbrain_core::impairment::{ConnectionMode, Impairment};
use splitbrain_core::shape::LeaderShape;
use splitbrain_core::steps::StepEvent;
use splitbrain_core::{
    Action, Anomaly, Body, Epoch, Event, Guarantee, HostRole, Link, Name, Nanos, Plan, Skew, SkewedClocks,
};
use std::collections::BTreeMap;

/// Time by which an event can be late on a busy machine.
pub(super) const SLACK: Nanos = Nanos::millis(500);

pub(super) struct Reign {
    pub host: Name,
    pub epoch: Epoch,
    pub from: Nanos,
    /// Last time at which the host certainly led.
    pub until: Nanos,
    /// Time at which the host showed that it no longer leads, or at which its process ended by itself.
    pub gave_up: Option<Nanos>,
    /// Time from which the host certainly did not lead, or the end of the run.
    pub ended: Nanos,
}

/// A fault, for the time in which it certainly acted.
pub(super) struct Fault {
    pub id: u32,
    /// The fault can have acted from this time on.
    requested: Nanos,
    pub from: Nanos,
    pub to: Nanos,
    pub action: Action,
    pub description: String,
}

/// What a fault does to one host that can lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Killed,
    Terminated,
    Paused,
    /// One of its processes is killed or stopped.
    LosesProcess,
    /// No server answers.
    Silence,
    /// Its open connections are silent, and new ones work.
    DeadConnections,
    /// Each server refuses its requests.
    Errors,
    ClockBack,
    ClockAhead,
    /// The servers end the lock early.
    LosesLock,
    /// A minority of replicated servers is down.
    LosesServer,
    Other,
}

pub(super) struct Job {
    pub key: String,
    pub host: Name,
    pub from: Nanos,
    /// Time of the line `finished`.
    pub finished: Option<Nanos>,
}

/// The course of a run, or of one of its keys.
pub(super) struct Course<'a> {
    pub run: &'a Run<'a>,
    pub plan: &'a Plan,
    pub shape: LeaderShape,
    /// The failure timeout.
    pub lease: Nanos,
    pub end: Nanos,
    pub reigns: Vec<Reign>,
    pub faults: Vec<Fault>,
    pub work: BTreeMap<Name, Vec<Nanos>>,
    pub jobs: Vec<Job>,
    pub rows: Vec<WriterRun>,
    pub starts: Vec<(Name, Nanos)>,
    /// The servers without the one that only holds the effects.
    pub servers: Vec<Name>,
    /// What the witnesses have seen, of all keys.
    pub grants: &'a GrantLog,
    pub locks: Vec<ElectionLock<'a>>,
    /// The requests of each host, in the order of their sending.
    pub steps: BTreeMap<Name, Vec<StepEvent>>,
    pub caught_steps: CaughtSteps,
    /// Whether a line has contradicted the guessed patterns. Only the work then shows the end of a reign.
    is_contradicted: bool,
}

impl Fault {
    pub fn duration(&self) -> Nanos {
        self.to - self.from
    }
}

impl<'a> Course<'a> {
    /// `events` and `reigns` are those of the run, or of one key.
    pub fn new(run: &'a Run<'a>, grants: &'a GrantLog, events: &[Event], reigns: &[ReignInterval]) -> Course<'a> {
        let plan = &run.header.plan;
        let hosts = &run.header.hosts;
        let mut servers: Vec<_> = hosts
            .iter()
            .filter(|host| host.is_replica())
            .map(|host| host.name)
            .collect();
        if let Some(receiver) = plan.receiver(hosts) {
            // Replicas that send their work to a receiver may elect among themselves, so a lock server needs a sign.
            let has_witness = |server: &Name| grants.witnesses().contains_key(server);
            servers.retain(|server| has_witness(server) || (*server != receiver && plan.may_hold_locks(*server)));
        } else if let Some(effects) = plan.deploy.effects.as_ref().filter(|_| servers.len() == 2)
            && plan.deploy.server_kinds().is_empty()
        {
            servers.retain(|server| Some(*server) != effects.host(hosts));
        }
        let shape = plan.shape();
        let mut course = Course {
            run,
            plan,
            shape,
            lease: run.header.failure_timeout(),
            end: run.events.last().map_or(Nanos::ZERO, |event| event.time),
            reigns: Vec::new(),
            faults: Vec::new(),
            work: BTreeMap::new(),
            jobs: Vec::new(),
            rows: Vec::new(),
            starts: Vec::new(),
            servers,
            grants,
            locks: Vec::new(),
            steps: BTreeMap::new(),
            caught_steps: CaughtSteps::default(),
            is_contradicted: events
                .iter()
                .any(|event| matches!(event.body, Body::Contradicted { .. })),
        };
        for event in run.events {
            course.caught_steps.apply_event(event, shape);
            if let Body::Step(host, step) = &event.body {
                course.steps.entry(*host).or_default().push(step.as_ref().clone());
            }
        }
        course
            .steps
            .values_mut()
            .for_each(|own| own.sort_by_key(|step| step.sent));
        let mut periods = FaultPeriods::default();
        for event in events {
            periods.apply_event(event);
            course.add(event, &periods);
        }
        course.locks = election_locks::find(grants, reigns, shape.is_single());
        if let Some(servers) = election_locks::lock_servers(plan, grants, reigns) {
            course.servers = servers;
        }
        for reign in reigns.iter().filter(|_| shape.has_leaders()) {
            let is_own = |(at, why): &&(splitbrain_core::event::Position, ReignEndReason)| {
                let event = run.events.get(at.index as usize);
                (*why != ReignEndReason::Died && !shape.follows_writes())
                    || event.is_some_and(|event| matches!(event.body, Body::Exited { .. }))
            };
            // A reign that only writes show lasts until its host has been idle, but ends with the last of them.
            let until = reign.definitely_led_until().time;
            let mut writes = course.work.get(&reign.host).into_iter().flatten().copied();
            let last_write = writes.rfind(|at| shape.follows_writes() && *at <= until);
            course.reigns.push(Reign {
                host: reign.host,
                epoch: reign.claim.epoch,
                from: reign.first_evidence.time,
                until: last_write.map_or(until, |at| at.max(reign.first_evidence.time)),
                gave_up: reign.end.as_ref().filter(is_own).map(|(at, _)| at.time),
                ended: reign.end.as_ref().map_or(course.end, |(at, _)| at.time),
            });
        }
        if course.is_contradicted {
            course.reigns = course.reigns.iter().map(|reign| course.by_work(reign)).collect();
        }
        course
    }

    /// Returns `reign` as it ends with the last work before the next election or start of its host.
    fn by_work(&self, &Reign { host, epoch, from, .. }: &Reign) -> Reign {
        let elections = self.reigns.iter().map(|reign| (reign.host, reign.from));
        let beginnings = elections.chain(self.starts.iter().copied());
        let next = beginnings
            .filter(|(own, at)| *own == host && *at > from)
            .map(|(_, at)| at);
        let next = next.min().unwrap_or(self.end);
        let mut work = self.work.get(&host).into_iter().flatten().copied();
        let until = work.rfind(|at| (from..next).contains(at)).unwrap_or(from);
        let ends = |(effect, _): &(Effect, &Fault)| matches!(effect, Effect::Killed | Effect::Paused);
        let is_own = until + self.share(50) < next && !self.hits(host, until, until + self.share(50)).iter().any(ends);
        Reign {
            host,
            epoch,
            from,
            until,
            gave_up: is_own.then_some(until),
            ended: until,
        }
    }

    fn add(&mut self, event: &Event, periods: &FaultPeriods) {
        match &event.body {
            Body::Observe { .. } => {}
            Body::Fault(step) | Body::Heal(step) => self.update_fault(step, periods),
            Body::Worked { host, .. } => self.work.entry(*host).or_default().push(event.time),
            Body::Started { host, .. } => self.starts.push((*host, event.time)),
            Body::Effects { runs, .. } => self.rows.extend(runs.iter().cloned()),
            Body::Wrote(host, write) if write.is_work() => {
                let times = self.work.entry(*host).or_default();
                times.insert(times.partition_point(|at| *at <= write.sent), write.sent);
            }
            Body::JobFinished { host, key } => self.finish(*host, key, event.time),
            body => {
                if let Some((key, host)) = self.shape.started_job(body).zip(body.host()) {
                    self.jobs.push(Job {
                        key: key.to_string(),
                        host,
                        from: event.time,
                        finished: None,
                    });
                }
            }
        }
    }

    fn update_fault(&mut self, step: &FaultStep, periods: &FaultPeriods) {
        let Some((from, to)) = periods.of(step.fault).certain() else {
            return;
        };
        let to = to.unwrap_or(self.end);
        match self.faults.iter_mut().rfind(|fault| fault.id == step.fault) {
            Some(fault) => fault.to = to,
            None => self.faults.push(Fault {
                id: step.fault,
                requested: periods.of(step.fault).possible().map_or(from, |(at, _)| at),
                from,
                to,
                action: step.action.clone(),
                description: step.description.clone(),
            }),
        }
    }

    /// Ends the latest open run of a job in the process of `host`. An earlier one may have failed without a line.
    fn finish(&mut self, host: Name, key: &str, time: Nanos) {
        let started = self.start_of(host, time);
        let mut own = self.jobs.iter_mut().rev().take_while(|job| job.from >= started);
        if let Some(job) = own.find(|job| job.host == host && job.key == key && job.finished.is_none()) {
            job.finished = Some(time);
        }
    }

    /// Returns the hosts that can lead or work.
    pub fn candidates(&self) -> impl Iterator<Item = Name> {
        let hosts = self.run.header.hosts.iter();
        let mut roles = [HostRole::Candidate, HostRole::Member, HostRole::Server].into_iter();
        let role = roles.find(|role| hosts.clone().any(|host| host.role == *role));
        hosts.filter(move |host| Some(host.role) == role).map(|host| host.name)
    }

    /// Returns `true` if the leader is a program that holds a lock of separate servers, or in a shared folder. The role
    /// of a database, an address, and a role that a command reads from the machine are not such a lock.
    pub fn has_lock(&self) -> bool {
        let deploy = &self.plan.deploy;
        let hosts = &self.run.header.hosts;
        let judges_writes = |verdict: &splitbrain_core::Verdict| verdict.checker == Guarantee::DurableWrites.name();
        let has_servers = hosts.iter().any(|host| host.role == HostRole::Candidate) && !self.servers.is_empty();
        (has_servers || !deploy.shared.is_empty())
            && !deploy.has_clients()
            && !self.run.verdicts.iter().any(judges_writes)
            && deploy
                .judged_signal()
                .is_none_or(|signal| signal.command.is_none() && signal.address.is_none())
    }

    /// Returns `false` if only the work shows the leaders, so that an idle replica may hold the lock.
    pub fn shows_elections(&self) -> bool {
        let signal = self.plan.deploy.judged_signal();
        !self.is_contradicted && signal.is_none_or(|signal| signal.elected.is_some() || signal.is_sampled())
    }

    /// Returns the longest double work that the checkers have proven.
    pub fn double_work(&self) -> Option<Nanos> {
        let mut figures = self.run.verdicts.iter().flat_map(|verdict| &verdict.measurements);
        let longest = figures.find(|figure| figure.name == "longest double work" && figure.value > 0.0)?;
        Some(Nanos((longest.value * 1e9) as u64))
    }

    /// Returns how long two reigns overlapped while both hosts ran, as the checkers have stated it. They list only the
    /// most important overlaps, so the others are measured here.
    pub fn overlap(&self, a: &Reign, b: &Reign) -> Nanos {
        let from = a.from.max(b.from);
        let to = a.until.min(b.until);
        let is_own = |anomaly: &&Anomaly| {
            anomaly.hosts.len() == 2
                && anomaly.hosts.contains(&a.host)
                && anomaly.hosts.contains(&b.host)
                && anomaly.from == from
        };
        let anomalies = self.run.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
        let stated = anomalies.filter(is_own).find_map(|anomaly| anomaly.overlap);
        stated.map_or(to - from, |overlap| overlap.running)
    }

    /// Returns a share of the lease.
    pub fn share(&self, percent: u64) -> Nanos {
        Nanos(self.lease.0 / 100 * percent)
    }

    /// Returns `true` if two events are too close for a lease to have ended between them.
    pub fn is_at_once(&self, a: Nanos, b: Nanos) -> bool {
        a.max(b) - a.min(b) <= self.share(5)
    }

    /// Returns the time that a running leader may need to notice its loss.
    pub fn notice(&self) -> Nanos {
        let promised = self.run.header.guarantee_time_bound(Guarantee::StepDown);
        (self.lease + Nanos::secs(1)).max(promised.unwrap_or_default())
    }

    /// Returns the start of the process that `host` had at `time`.
    pub fn start_of(&self, host: Name, time: Nanos) -> Nanos {
        let starts = self.starts.iter().filter(|(own, at)| *own == host && *at <= time);
        starts.map(|(_, at)| *at).max().unwrap_or_default()
    }

    /// Returns the faults that affected `host` at some time from `from` to `to`.
    pub fn hits(&self, host: Name, from: Nanos, to: Nanos) -> Vec<(Effect, &Fault)> {
        let active = self.faults.iter().filter(|fault| fault.from <= to && from <= fault.to);
        active
            .filter_map(|fault| Some((self.effect(fault, host)?, fault)))
            .collect()
    }

    /// Returns `true` if no fault can have acted up to `time`.
    pub fn is_fault_free_until(&self, time: Nanos) -> bool {
        self.faults.iter().all(|fault| fault.requested > time)
    }

    /// Returns `true` if `fault` cuts `host` off from each of the other hosts in `peers`.
    pub fn cuts_off(fault: &Fault, host: Name, peers: impl Iterator<Item = Name>) -> bool {
        let Some(links) = fault.action.cut_links() else {
            return false;
        };
        let is_cut = |src, dst| links.contains(&Link { src, dst });
        let mut peers = peers.filter(|peer| *peer != host).peekable();
        peers.peek().is_some() && peers.all(|peer| is_cut(host, peer) || is_cut(peer, host))
    }

    /// Returns `None` if `fault` cannot change whether `host` holds the lock, or whether it knows this.
    pub fn effect(&self, fault: &Fault, host: Name) -> Option<Effect> {
        // A leader that waits for another kind of server can miss its renewals.
        let is_server = |name: Name| self.servers.contains(&name) || self.plan.deploy.server_kind_of(name).is_some();
        let matters = |name: Name| name == host || is_server(name);
        let is_small = |skew: &Skew| {
            let is_jump = skew.rate_ppm == Skew::NORMAL_RATE_PPM && skew.strobe == Nanos::ZERO;
            is_jump && Nanos(skew.offset.0.unsigned_abs()) <= self.share(50)
        };
        match (&fault.action, fault.action.cut_links()) {
            (action, _) if action.is_revocation() => Some(Effect::LosesLock),
            (action, _) if action.step_fault().is_some() => {
                let catch = self.caught_steps.0.get(&fault.id)?;
                (catch.host() == Some(host) && catch.fault.then.is_none()).then_some(Effect::Other)
            }
            (action, Some(_)) if Course::cuts_off(fault, host, self.servers.iter().copied()) => {
                Some(action.impairment().map_or(Effect::Silence, |_| Effect::Errors))
            }
            (Action::Shape { links, .. }, _) | (_, Some(links)) => {
                let touches = links.to_vec().iter().any(|link| matters(link.src) && matters(link.dst));
                touches.then_some(Effect::Other)
            }
            (Action::Pause { .. }, _) if fault.duration() < self.share(25) => None,
            (Action::Clock { skew, .. }, _) if is_small(skew) => None,
            (action, _) if action.hosts().contains(&host) => Some(own_effect(action)),
            (action, _) if action.hosts().iter().any(|name| matters(*name)) => Some(self.effect_of_servers(fault)),
            (action, _) => matches!(action.impairment(), Some(Impairment::Command(_))).then_some(Effect::Other),
        }
    }

    fn effect_of_servers(&self, fault: &Fault) -> Effect {
        let hit = fault.action.hosts();
        let is_all = self.servers.iter().all(|server| hit.contains(server));
        let is_volatile = |name: &String| name.starts_with("redis") || name.starts_with("valkey");
        let deploy = &self.plan.deploy;
        let name = |host: &Name| {
            deploy
                .server_kind_of(*host)
                .map(|kind| kind.name)
                .or(deploy.server_system.clone())
        };
        let forgets = self
            .servers
            .iter()
            .all(|server| name(server).as_ref().is_some_and(is_volatile));
        match &fault.action {
            Action::Pause { .. } if is_all => Effect::Silence,
            Action::Kill { .. } if is_all && forgets && fault.duration() < self.lease => Effect::LosesLock,
            Action::Kill { .. } | Action::Terminate { .. } if is_all => Effect::Errors,
            Action::Pause { .. } | Action::Kill { .. } if self.is_spare(hit) => Effect::LosesServer,
            Action::Clock { skew, .. } if is_all && skew.offset.0 > 0 => Effect::LosesLock,
            _ => Effect::Other,
        }
    }

    /// Returns `true` if `hosts` are a minority, and each has a peer with a similar name. The servers of a compose
    /// project can be different services, none of which replaces another one.
    fn is_spare(&self, hosts: &[Name]) -> bool {
        let stem = |name: &Name| {
            name.as_str()
                .chars()
                .take_while(char::is_ascii_alphabetic)
                .collect::<String>()
        };
        let kind = |name: &Name| (stem(name), self.plan.deploy.server_kind_of(*name));
        let has_peer = |host: &Name| {
            self.servers
                .iter()
                .any(|server| !hosts.contains(server) && kind(server) == kind(host))
        };
        hosts.len() * 2 < self.servers.len() && hosts.iter().all(has_peer)
    }
}

fn own_effect(action: &Action) -> Effect {
    match (action, action.impairment()) {
        (Action::Kill { .. }, _) => Effect::Killed,
        (Action::Terminate { .. }, _) => Effect::Terminated,
        (Action::Pause { .. }, _) => Effect::Paused,
        (Action::Signal { .. }, _) => Effect::LosesProcess,
        (Action::Clock { skew, .. }, _) if skew.clocks == SkewedClocks::Realtime && skew.strobe == Nanos::ZERO => {
            match skew.offset.0.signum() {
                -1 => Effect::ClockBack,
                1 => Effect::ClockAhead,
                _ => Effect::Other,
            }
        }
        (_, Some(Impairment::Connection(fault))) => match fault.failing_requests() {
            Some(requests) if requests.method.is_none() && requests.path.is_none() => Effect::Errors,
            None if matches!(fault.mode, ConnectionMode::Blackhole | ConnectionMode::Hold) => Effect::DeadConnections,
            _ => Effect::Other,
        },
        _ => Effect::Other,
    }
}
