//! Simplified runner for tests. After each step, the runner checks that the open faults do not conflict.
use rand::RngExt;
use splitbrain_core::event::{FaultStep, Kind, Process, RunPhase};
use splitbrain_core::op::{Role, Status};
use splitbrain_core::seed::{self, Rng};
use splitbrain_core::{
    Action, Body, ClientKind, Command, Disk, Environment, Epoch, Event, FaultKind, Generator, HostSpec, Link, Name,
    Nanos, NextCommand, Op, Plan, Reign, RunView, Skew, Token, TrafficShape,
};
use splitbrain_nemesis::Nemesis;
use std::collections::{BTreeMap, BTreeSet};

/// Creates a plan with a time limit of 60 s and random faults of the given kinds.
pub fn plan(kinds: &[FaultKind]) -> Plan {
    let mut plan = Plan::new("raft", Environment::Sim);
    plan.time_limit = Nanos::secs(60);
    plan.faults.kinds = kinds.to_vec();
    plan
}

enum Due {
    Acted { step: FaultStep, heal: bool, fails: bool },
    Answer { process: u32, host: Name, lane: ClientKind },
    TimeOut { process: u32, host: Name, lane: ClientKind },
}

/// Settings for the behaviour of the simulated environment.
#[derive(Clone, Copy)]
pub struct Behaviour {
    /// Maximum time that the environment needs to execute an action.
    pub act: Nanos,
    /// Mean time between changes of the leader. If the time is zero, the leader does not change.
    pub reign: Nanos,
    /// Whether the first injection fails.
    pub first_fails: bool,
    /// Whether operations of other clients time out while the nemesis waits for answers to its queries.
    pub noise: bool,
    /// Whether the environment never confirms the first injection.
    pub first_hangs: bool,
    /// Whether the second healing action fails.
    pub second_heal_fails: bool,
    /// Whether a host with a wrong clock may get a second fault.
    pub stops_skewed_hosts: bool,
}

impl Default for Behaviour {
    fn default() -> Behaviour {
        Behaviour {
            act: Nanos::millis(20),
            reign: Nanos::ZERO,
            first_fails: false,
            noise: false,
            first_hangs: false,
            second_heal_fails: false,
            stops_skewed_hosts: false,
        }
    }
}

pub struct Rig {
    pub nemesis: Nemesis,
    pub log: Vec<Event>,
    hosts: Vec<HostSpec>,
    view: RunView,
    behaviour: Behaviour,
    rng: Rng,
    now: Nanos,
    due: BTreeMap<(Nanos, u64), Due>,
    serial: u64,
    processes: u32,
    pub leader: Option<Name>,
    epoch: u64,
    pub blocked: BTreeSet<Link>,
    pub shaped: BTreeMap<Link, TrafficShape>,
    pub dead: BTreeSet<Name>,
    pub paused: BTreeSet<Name>,
    pub skewed: BTreeMap<Name, Skew>,
    pub bad: BTreeMap<Name, Disk>,
    /// Links and hosts on which an action is in progress.
    busy: BTreeSet<String>,
    next_reign: Nanos,
    heals: u32,
}

impl Rig {
    pub fn new(plan: &Plan, seed: u64, hosts: &[HostSpec], behaviour: Behaviour) -> Rig {
        let view = RunView {
            phase: Some(RunPhase::Setup),
            hosts: hosts.to_vec(),
            ready_hosts: hosts.iter().filter(|h| h.accepts_operations).map(|h| h.name).collect(),
            ..RunView::default()
        };
        Rig {
            nemesis: Nemesis::new(plan, seed, hosts).unwrap(),
            log: Vec::new(),
            hosts: hosts.to_vec(),
            view,
            behaviour,
            rng: seed::rng_for_label(seed, "rig"),
            now: Nanos::ZERO,
            due: BTreeMap::new(),
            serial: 0,
            processes: 0,
            leader: hosts.iter().find(|h| h.accepts_operations).map(|h| h.name),
            epoch: 1,
            blocked: BTreeSet::new(),
            shaped: BTreeMap::new(),
            dead: BTreeSet::new(),
            paused: BTreeSet::new(),
            skewed: BTreeMap::new(),
            bad: BTreeMap::new(),
            busy: BTreeSet::new(),
            heals: 0,
            next_reign: if behaviour.reign == Nanos::ZERO {
                Nanos::MAX
            } else {
                behaviour.reign
            },
        }
    }

    /// Creates a nemesis and runs it through the phases `setup`, `faults` and `heal`.
    pub fn run(plan: &Plan, seed: u64, hosts: &[HostSpec], behaviour: Behaviour) -> Rig {
        Rig::new(plan, seed, hosts, behaviour).finish(plan)
    }

    /// Runs the nemesis through the phases `setup`, `faults` and `heal`.
    pub fn finish(mut self, plan: &Plan) -> Rig {
        assert_eq!(self.nemesis.next(self.now, &self.view), NextCommand::Wait(Nanos::MAX));
        self.go(Nanos::secs(1));
        self.enter(RunPhase::Faults);
        self.go(plan.time_limit);
        self.enter(RunPhase::Heal);
        self.go(Nanos::secs(10));
        assert_eq!(
            self.nemesis.next(self.now, &self.view),
            NextCommand::Done,
            "the healing ends"
        );
        self
    }

    fn enter(&mut self, phase: RunPhase) {
        self.view.phase = Some(phase);
        self.view.phase_start = self.now;
        self.record(Process::Control, Kind::Info, Body::Phase { phase });
    }

    fn go(&mut self, span: Nanos) {
        let until = self.now + span;
        while self.now < until {
            let wake = loop {
                match self.nemesis.next(self.now, &self.view) {
                    NextCommand::Execute(command) => self.execute(command),
                    NextCommand::Wait(at) => {
                        assert!(at > self.now, "waits for {at} at {}", self.now);
                        break at;
                    }
                    NextCommand::Done => break Nanos::MAX,
                }
            };
            let event = self.due.keys().next().map_or(Nanos::MAX, |key| key.0);
            self.now = wake.min(event).min(until).min(self.next_reign);
            if self.now == self.next_reign {
                self.change_leader();
            } else if self.now == event {
                let (_, due) = self.due.pop_first().unwrap();
                self.handle(due);
            }
            self.check();
        }
    }

    /// Makes the current leader step down, or elects a random leader if there is none.
    fn change_leader(&mut self) {
        self.next_reign = self.now + Nanos(self.rng.random_range(1..=2 * self.behaviour.reign.0));
        if let Some(host) = self.leader.take() {
            let reign = Reign(self.epoch);
            let why = "replaced".to_string();
            self.record(Process::Host(host), Kind::Info, Body::Deposed { host, reign, why });
        } else {
            let asked: Vec<Name> = self
                .hosts
                .iter()
                .filter(|h| h.accepts_operations)
                .map(|h| h.name)
                .collect();
            let host = asked[self.rng.random_range(0..asked.len())];
            self.leader = Some(host);
            self.epoch += 1;
            let epoch = Epoch(self.epoch);
            let token = Some(Token(self.epoch));
            let reign = Reign(self.epoch);
            self.record(
                Process::Host(host),
                Kind::Info,
                Body::Elected {
                    host,
                    epoch,
                    token,
                    reign,
                },
            );
        }
    }

    fn record(&mut self, process: Process, kind: Kind, body: Body) {
        let event = Event {
            index: self.log.len() as u64,
            time: self.now,
            process,
            kind,
            body,
            error: None,
        };
        self.nemesis.notify(&event);
        self.log.push(event);
    }

    fn later(&mut self, span: Nanos, due: Due) {
        self.serial += 1;
        self.due.insert((self.now + span, self.serial), due);
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::RecordInfo(body) => self.record(Process::Nemesis, Kind::Info, body),
            Command::Invoke { host, lane, op } => {
                assert_eq!((lane, op), (ClientKind::Nemesis, Op::Observe));
                assert!(self.view.can_invoke(host, lane), "{host} is busy");
                self.view.busy_clients.insert((host, lane));
                self.processes += 1;
                let process = self.processes;
                self.record(
                    Process::Client(process),
                    Kind::Invoke,
                    Body::Observe { host, answer: None },
                );
                let takes = Nanos(self.rng.random_range(100_000..=2_000_000));
                if self.behaviour.noise {
                    self.later(
                        Nanos(1),
                        Due::TimeOut {
                            process: 0,
                            host,
                            lane: ClientKind::Observe,
                        },
                    );
                }
                if self.paused.contains(&host) || self.dead.contains(&host) {
                    self.later(Nanos::secs(2), Due::TimeOut { process, host, lane });
                } else {
                    self.later(takes, Due::Answer { process, host, lane });
                }
            }
            Command::Inject(step) => self.act(step, false),
            Command::Heal(step) => self.act(step, true),
        }
    }

    fn act(&mut self, step: FaultStep, heal: bool) {
        for place in places(&step.action) {
            assert!(self.busy.insert(place.clone()), "two actions at {place} at once");
        }
        if !heal {
            for &host in step.action.hosts() {
                let is_allowed = self.behaviour.stops_skewed_hosts && self.skewed.contains_key(&host);
                assert!(
                    is_allowed || !self.is_affected(host),
                    "{host} already has a fault: {}",
                    step.description
                );
            }
        }
        self.heals += u32::from(heal);
        let fails = (self.behaviour.first_fails && step.fault == 1 && !heal)
            || (self.behaviour.second_heal_fails && heal && self.heals == 2);
        let body = if heal {
            Body::Heal(step.clone())
        } else {
            Body::Fault(step.clone())
        };
        self.record(Process::Nemesis, Kind::Invoke, body);
        if self.behaviour.first_hangs && step.fault == 1 && !heal {
            self.busy.clear();
            return;
        }
        let takes = Nanos(self.rng.random_range(1..=self.behaviour.act.0));
        self.later(takes, Due::Acted { step, heal, fails });
    }

    fn handle(&mut self, due: Due) {
        match due {
            Due::Acted { step, heal, fails } => {
                for place in places(&step.action) {
                    self.busy.remove(&place);
                }
                self.carry_out(&step.action);
                let body = if heal { Body::Heal(step) } else { Body::Fault(step) };
                let kind = if fails { Kind::Fail } else { Kind::Ok };
                self.record(Process::Nemesis, kind, body);
            }
            Due::Answer { process, host, lane } => {
                let leads = self.leader == Some(host);
                let answer = Some(Status {
                    role: if leads { Role::Leader } else { Role::Follower },
                    epoch: Some(Epoch(self.epoch)),
                    token: None,
                    reign: leads.then_some(Reign(self.epoch)),
                    leader: None,
                });
                self.view.busy_clients.remove(&(host, lane));
                self.record(Process::Client(process), Kind::Ok, Body::Observe { host, answer });
            }
            Due::TimeOut { process, host, lane } => {
                self.view.busy_clients.remove(&(host, lane));
                self.record(
                    Process::Client(process),
                    Kind::Info,
                    Body::Observe { host, answer: None },
                );
            }
        }
    }

    fn carry_out(&mut self, action: &Action) {
        match action {
            Action::Reconfigure { .. } => unreachable!("the simulator tests membership changes"),
            Action::Verify { .. } | Action::Fence { .. } => unreachable!("only the runner starts this action"),
            Action::Signal { .. } | Action::Terminate { .. } | Action::Impair { .. } | Action::Repair { .. } => {}
            Action::Kill { hosts, .. } => {
                self.dead.extend(hosts);
                hosts.iter().for_each(|host| _ = self.view.ready_hosts.remove(host));
            }
            Action::Start { hosts } => {
                self.dead.retain(|h| !hosts.contains(h));
                hosts.iter().for_each(|host| self.view.ready_hosts.insert(*host));
            }
            Action::Pause { hosts } => self.paused.extend(hosts),
            Action::Resume { hosts } => self.paused.retain(|h| !hosts.contains(h)),
            Action::Block { links } => self.blocked.extend(links.to_vec()),
            Action::Unblock { links } => self.blocked.retain(|l| !links.contains(l)),
            Action::Shape { links, shape } if *shape == TrafficShape::default() => {
                self.shaped.retain(|l, _| !links.contains(l));
            }
            Action::Shape { links, shape } => {
                for link in &links.to_vec() {
                    assert!(self.shaped.insert(*link, *shape).is_none(), "{link} has two shapes");
                }
            }
            Action::Clock { hosts, skew } if skew.is_none() => self.skewed.retain(|h, _| !hosts.contains(h)),
            Action::Clock { hosts, skew } => self.skewed.extend(hosts.iter().map(|h| (*h, *skew))),
            Action::Disk { hosts, disk } if disk.is_healthy() => self.bad.retain(|h, _| !hosts.contains(h)),
            Action::Disk { hosts, disk } => self.bad.extend(hosts.iter().map(|h| (*h, *disk))),
        }
    }

    /// Returns `true` if a fault currently affects the processes, clocks or disk of this host.
    fn is_affected(&self, host: Name) -> bool {
        let dead = self.dead.contains(&host);
        let paused = self.paused.contains(&host);
        dead || paused || self.skewed.contains_key(&host) || self.bad.contains_key(&host)
    }

    /// Checks that the environment blocks the links of all open partitions, and no other links.
    fn check(&self) {
        assert!(self.dead.is_disjoint(&self.paused), "{:?} {:?}", self.dead, self.paused);
        if !self.busy.is_empty() || self.behaviour.first_fails || self.behaviour.first_hangs {
            return;
        }
        let mut open: BTreeMap<u32, &FaultStep> = BTreeMap::new();
        for event in self.log.iter().filter(|event| event.kind == Kind::Ok) {
            match &event.body {
                Body::Fault(step) => drop(open.insert(step.fault, step)),
                // Other faults may need several healing actions, so only partitions are checked here.
                Body::Heal(step) if matches!(step.action, Action::Unblock { .. }) => {
                    assert!(open.remove(&step.fault).is_some(), "healed once, after its injection");
                }
                _ => {}
            }
        }
        let cuts = open.values().filter_map(|step| match &step.action {
            Action::Block { links } => Some(links),
            _ => None,
        });
        let held: BTreeSet<Link> = cuts.flat_map(|links| links.to_vec()).collect();
        assert_eq!(held, self.blocked);
    }

    pub fn is_clean(&self) -> bool {
        let links = self.blocked.is_empty() && self.shaped.is_empty();
        links && !self.hosts.iter().any(|host| self.is_affected(host.name))
    }

    /// Returns a line of text for each injection, healing action and `aim` event. An example of an injection is
    /// `12.345s fault 1 kill n1`.
    pub fn lines(&self) -> Vec<String> {
        let line = |event: &Event| {
            let rest = match (&event.body, event.kind) {
                (Body::Fault(step), Kind::Invoke) => format!("fault {} {}", step.fault, step.description),
                (Body::Heal(step), Kind::Invoke) => format!("heal {} {}", step.fault, step.description),
                (Body::Aim { fault, target, hit, .. }, _) => format!("aim {fault} {target} {hit:?}").to_lowercase(),
                _ => return None,
            };
            Some(format!("{:#} {rest}", event.time))
        };
        self.log.iter().filter_map(line).collect()
    }
}

/// Returns the links and hosts that an action affects, as text.
fn places(action: &Action) -> Vec<String> {
    match action {
        Action::Block { links } | Action::Unblock { links } => {
            links.to_vec().iter().map(|l| format!("cut {l}")).collect()
        }
        Action::Shape { links, .. } => links.to_vec().iter().map(|l| format!("shape {l}")).collect(),
        _ => action.hosts().iter().map(Name::to_string).collect(),
    }
}
