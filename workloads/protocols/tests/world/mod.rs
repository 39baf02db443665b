//! Simulates a cluster of Raft members. The simulation includes disks, lost messages, partitions and crashes.
//!
//! If a process crashes during a step, only some effects of this step are executed. A separate simulator is used, so
//! that a bug in `environments/sim` cannot hide a bug in Raft.
mod observer;

use observer::Observer;
use rand::RngExt as _;
use splitbrain_core::seed::{self, Rng};
use splitbrain_core::{Name, Nanos};
use splitbrain_protocols::raft::log::Command;
use splitbrain_protocols::raft::message::{Message, PersistentState, WalRecord};
use splitbrain_protocols::raft::{Config, Effect, Event, Mutant, Raft, Tuning};
use std::collections::{BTreeMap, BTreeSet};

/// A host that runs one Raft member.
pub struct Host {
    pub name: Name,
    pub raft: Option<Raft>,
    pub disk: Vec<WalRecord>,
    incarnation: u32,
    restart_at: Nanos,
}

/// Parameters of a simulation. All values depend on the seed.
#[derive(Clone, Debug)]
pub struct Conditions {
    pub members: usize,
    pub tuning: Tuning,
    pub mutant: Option<Mutant>,
    /// Maximum message delay.
    pub delay: Nanos,
    /// Probability of message loss in percent.
    pub loss: u32,
    /// Minimum time between two faults. The maximum time between two faults is twice this value.
    pub fault_every: Nanos,
    /// Maximum time between the crash and the restart of a process.
    pub down: Nanos,
}

impl Conditions {
    pub fn draw(rng: &mut Rng, mutant: Option<Mutant>) -> Conditions {
        let pick = |rng: &mut Rng, of: &[u64]| of[rng.random_range(0..of.len())];
        Conditions {
            members: rng.random_range(3..=5),
            tuning: Tuning {
                pre_vote: rng.random_bool(0.7),
                check_quorum: rng.random_bool(0.7),
                snapshot_every: pick(rng, &[1, 3, 8, 20, 1000]),
                ..Tuning::default()
            },
            mutant,
            delay: Nanos::millis(pick(rng, &[2, 10, 40, 120])),
            loss: pick(rng, &[0, 1, 5, 20]) as u32,
            fault_every: Nanos::millis(pick(rng, &[50, 200, 1000])),
            down: Nanos::millis(pick(rng, &[20, 200, 1500])),
        }
    }
}

pub struct World {
    pub conditions: Conditions,
    pub hosts: Vec<Host>,
    pub observer: Observer,
    seed: u64,
    rng: Rng,
    now: Nanos,
    in_flight: BTreeMap<(Nanos, u64), (Name, Name, Message)>,
    sent: u64,
    requests: u64,
    cut: BTreeSet<(Name, Name)>,
    fault_at: Nanos,
    request_at: Nanos,
    is_healed: bool,
}

impl World {
    pub fn new(seed: u64, mutant: Option<Mutant>) -> World {
        let mut rng = seed::rng_for_label(seed, "world");
        let conditions = Conditions::draw(&mut rng, mutant);
        let host = |n| Host {
            name: Name::from_prefix_and_number("n", n),
            raft: None,
            disk: Vec::new(),
            incarnation: 0,
            restart_at: Nanos::ZERO,
        };
        World {
            hosts: (1..=conditions.members).map(host).collect(),
            observer: Observer::new(mutant.is_none()),
            conditions,
            seed,
            rng,
            now: Nanos::ZERO,
            in_flight: BTreeMap::new(),
            sent: 0,
            requests: 0,
            cut: BTreeSet::new(),
            fault_at: Nanos::millis(500),
            request_at: Nanos::millis(500),
            is_healed: false,
        }
    }

    /// Runs the simulation until `end`. Returns an error that describes the first violation.
    pub fn run(&mut self, end: Nanos) -> Result<(), String> {
        while self.now < end {
            self.next().map_err(|why| format!("at {}: {why}", self.now))?;
        }
        Ok(())
    }

    /// Removes all faults, stops new requests, and restarts crashed processes.
    pub fn heal(&mut self) {
        self.is_healed = true;
        self.cut.clear();
        self.conditions.loss = 0;
        self.hosts.iter_mut().for_each(|h| h.restart_at = self.now);
    }

    /// Checks that the cluster has recovered. Call this function some time after [`World::heal`].
    pub fn check_recovered(&self) -> Result<(), String> {
        let rafts: Vec<&Raft> = self.hosts.iter().filter_map(|h| h.raft.as_ref()).collect();
        let leaders = rafts.iter().filter(|r| r.role() == splitbrain_core::Role::Leader);
        let told = |r: &&Raft| (r.term(), r.leader(), *r.applied_state());
        let first = told(&rafts[0]);
        if leaders.count() != 1 || rafts.len() != self.hosts.len() || rafts.iter().any(|r| told(r) != first) {
            let all: Vec<_> = rafts.iter().map(told).collect();
            return Err(format!("no recovery: {all:?}"));
        }
        Ok(())
    }

    /// Processes the earliest event of the simulation.
    fn next(&mut self) -> Result<(), String> {
        let timer = |h: &Host| h.raft.as_ref().map_or(h.restart_at, Raft::next_tick_deadline);
        let (timer_due, timed) = (0..self.hosts.len())
            .map(|i| (timer(&self.hosts[i]), i))
            .min()
            .expect("there are hosts");
        let flight = self
            .in_flight
            .first_key_value()
            .map_or(Nanos::MAX, |((due, _), _)| *due);
        let (fault, ask) = match self.is_healed {
            true => (Nanos::MAX, Nanos::MAX),
            false => (self.fault_at, self.request_at),
        };
        let next = timer_due.min(flight).min(fault).min(ask);
        self.now = self.now.max(next);
        if next == timer_due {
            if self.hosts[timed].raft.is_none() {
                return self.start(timed);
            }
            self.step(timed, Event::Tick)?;
            let due = timer(&self.hosts[timed]);
            let stuck = self.hosts[timed].raft.is_some() && due <= self.now;
            return if stuck {
                Err("a tick left its deadline behind".into())
            } else {
                Ok(())
            };
        }
        if next == flight {
            let (_, (from, to, message)) = self.in_flight.pop_first().expect("a message is in flight");
            let to = self.hosts.iter().position(|h| h.name == to).expect("a host");
            return self.step(to, Event::Message { from, message });
        }
        if next == fault {
            self.fault_at = self.now + self.conditions.fault_every + self.up_to(self.conditions.fault_every);
            return self.fault();
        }
        self.request_at = self.now + self.up_to(Nanos::millis(80));
        self.request()
    }

    fn up_to(&mut self, most: Nanos) -> Nanos {
        Nanos(self.rng.random_range(0..=most.0))
    }

    fn any(&mut self) -> usize {
        self.rng.random_range(0..self.hosts.len())
    }

    fn request(&mut self) -> Result<(), String> {
        let host = self.any();
        self.requests += 1;
        let id = self.requests;
        let command = match self.rng.random_bool(0.5) {
            true => Command::Set(id),
            false => Command::Cas {
                from: self.hosts[host].raft.as_ref().and_then(|r| r.applied_state().value),
                to: id,
            },
        };
        let event = match self.rng.random_range(0..100) {
            0 => Event::Campaign,
            1..3 => Event::Transfer { id },
            3..40 => Event::Read { id },
            _ => Event::Propose { id, command },
        };
        self.observer.requested(&event);
        self.step(host, event)
    }

    fn fault(&mut self) -> Result<(), String> {
        match self.rng.random_range(0..10) {
            0..4 => {
                let host = self.any();
                self.kill(host, Event::Tick)
            }
            4 => {
                for host in 0..self.hosts.len() {
                    self.kill(host, Event::Tick)?;
                }
                Ok(())
            }
            5..7 => {
                self.cut.clear();
                let side: Vec<bool> = self.hosts.iter().map(|_| self.rng.random_bool(0.5)).collect();
                for (a, &left) in side.iter().enumerate() {
                    for (b, _) in side.iter().enumerate().filter(|(_, right)| **right != left) {
                        self.cut.insert((self.hosts[a].name, self.hosts[b].name));
                    }
                }
                Ok(())
            }
            7..9 => {
                let a = self.any();
                let b = self.any();
                self.cut.insert((self.hosts[a].name, self.hosts[b].name));
                Ok(())
            }
            _ => {
                self.cut.clear();
                Ok(())
            }
        }
    }

    fn start(&mut self, i: usize) -> Result<(), String> {
        let host = &mut self.hosts[i];
        host.incarnation += 1;
        let durable = PersistentState::recover(host.disk.clone())?;
        let config = Config {
            generation: 0,
            name: host.name,
            members: (1..=self.conditions.members)
                .map(|n| Name::from_prefix_and_number("n", n))
                .collect(),
            tuning: self.conditions.tuning,
            mutant: self.conditions.mutant,
        };
        let rng = seed::rng_for_label(self.seed, &format!("{}/{}", host.name, host.incarnation));
        host.raft = Some(Raft::new(config, durable, rng));
        self.observer.started(host.name);
        self.step(i, Event::Start)
    }

    fn step(&mut self, i: usize, event: Event) -> Result<(), String> {
        // With a small probability, the process crashes during this step.
        if !self.is_healed && self.rng.random_range(0..2000) == 0 {
            return self.kill(i, event);
        }
        let Some(raft) = &mut self.hosts[i].raft else {
            return Ok(());
        };
        let effects: Vec<_> = raft.step(self.now, event).collect();
        self.carry_out(i, effects)?;
        self.observer.disk(&self.hosts[i], self.sent)?;
        self.observer.logs(&self.hosts, self.sent)
    }

    /// Executes some effects of this step, and then crashes the process.
    fn kill(&mut self, i: usize, event: Event) -> Result<(), String> {
        let Some(raft) = &mut self.hosts[i].raft else {
            return Ok(());
        };
        let mut effects: Vec<_> = raft.step(self.now, event).collect();
        effects.truncate(self.rng.random_range(0..=effects.len()));
        self.carry_out(i, effects)?;
        self.hosts[i].raft = None;
        self.hosts[i].restart_at = self.now + self.up_to(self.conditions.down) + Nanos(1);
        Ok(())
    }

    /// Executes the effects of one step in order. Checks before each message that the disk contains the state on which
    /// this message depends.
    fn carry_out(&mut self, i: usize, effects: Vec<Effect>) -> Result<(), String> {
        for effect in effects {
            let host = &self.hosts[i];
            let raft = host.raft.as_ref().expect("a running member");
            self.observer.effect(host.name, raft, &effect)?;
            match effect {
                Effect::Persist(record) => self.hosts[i].disk.push(record),
                Effect::Compact(records) => self.hosts[i].disk = records,
                Effect::Send { to, message } => {
                    self.observer.durable(host, to, &message, self.sent)?;
                    self.carry(self.hosts[i].name, to, message);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn carry(&mut self, from: Name, to: Name, message: Message) {
        self.sent += 1;
        if self.cut.contains(&(from, to)) || self.rng.random_range(0..100) < self.conditions.loss {
            return;
        }
        let copies = if self.rng.random_range(0..50) == 0 { 2 } else { 1 };
        for copy in 0..copies {
            // A few messages have a much longer delay, so that newer messages overtake them.
            let slow = if self.rng.random_range(0..200) == 0 { 20 } else { 1 };
            let due = self.now + self.up_to(Nanos(self.conditions.delay.0 * slow)) + Nanos::micros(100);
            let key = (due, self.sent * 2 + copy);
            self.in_flight.insert(key, (from, to, message.clone()));
        }
    }
}
