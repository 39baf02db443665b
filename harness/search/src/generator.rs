//! Creates new schedules.
//!
//! A schedule is a sequence of *patterns*. Each pattern is a few overlapping faults that target one part of an
//! election. No pattern is specific to a system. If the plan does not allow the kind or the target that a pattern
//! prefers, the pattern uses a random one. If the candidates use servers that elect their own leader, one third of
//! the patterns target this election.
//!
//! Some promises hold only without certain kinds of fault. Most schedules therefore omit the kinds that one promise
//! excludes. This is a form of swarm testing (Groce et al., ISSTA 2012).
use crate::timers::{Timers, scale};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_core::FaultKind::{self, Disk, Kill, Packet, Partition, Pause};
use splitbrain_core::fault::{Grudge, Target};
use splitbrain_core::script::{Condition, ScheduledFault, Trigger};
use splitbrain_core::seed::{self, Rng};
use splitbrain_core::{Header, Holds, HostRole, Name, Nanos, TrafficShape};
use splitbrain_nemesis::FaultSampler;

/// Maximum number of faults in a schedule.
pub(crate) const MAX_FAULTS: usize = 1000;
/// Kinds of fault that stop a host, or separate it from the other hosts.
const OUTAGES: &[FaultKind] = &[Partition, Partition, Kill, Pause];
const RESTARTS: &[FaultKind] = &[Kill, Kill, Disk];

/// Adds the faults of one pattern that starts at the given time. Returns the end of the pattern.
type Pattern = fn(&mut Generator, Nanos) -> Nanos;

const PATTERNS: &[Pattern] = &[
    Generator::leader_outage,
    Generator::repeated_failover,
    Generator::repeated_failover,
    Generator::contested_election,
    Generator::contested_election,
    Generator::overlapping_faults,
    Generator::cluster_restart,
    Generator::catch_up,
    Generator::long_outage,
];

pub(crate) struct Generator {
    pub(crate) rng: Rng,
    pub(crate) timers: Timers,
    pub(crate) time_limit: Nanos,
    pub(crate) triggers: Vec<Trigger>,
    /// Kinds of fault that the current schedule may contain.
    pub(crate) kinds: Vec<FaultKind>,
    sampler: FaultSampler,
    /// Possible values of `kinds`.
    kind_sets: Vec<Vec<FaultKind>>,
    replicas: Vec<Name>,
    /// Whether the servers have an election that is separate from the election of the candidates.
    has_server_election: bool,
    /// Whether the current pattern targets the election of the servers.
    targets_servers: bool,
    /// Schedules and patterns are drawn in rounds, so that a short search uses all of them.
    unused_kind_sets: Vec<Vec<FaultKind>>,
    unused_patterns: Vec<Pattern>,
    script: Vec<ScheduledFault>,
}

impl Generator {
    pub(crate) fn new(header: &Header, triggers: Vec<Trigger>) -> Result<Generator, String> {
        let all = &header.plan.faults.kinds;
        if all.is_empty() {
            return Err("a search needs kinds of fault: use for example --faults partition,kill,pause".to_string());
        }
        let without = |holds: &Holds| match holds {
            Holds::Unless(excluded) => Vec::from_iter(all.iter().copied().filter(|kind| !excluded.contains(kind))),
            Holds::Always | Holds::Never => Vec::new(),
        };
        let mut kind_sets = Vec::from_iter(header.promises.iter().map(|promise| without(&promise.holds)));
        kind_sets.retain(|kinds| !kinds.is_empty());
        kind_sets.push(all.clone());
        let replicas = header.hosts.iter().filter(|host| host.is_replica());
        let has_candidates = header.hosts.iter().any(|host| host.role == HostRole::Candidate);
        Ok(Generator {
            has_server_election: has_candidates && triggers.contains(&Trigger::ServerElected),
            targets_servers: false,
            rng: seed::rng_for_label(header.seed, "search"),
            timers: Timers::new(header),
            time_limit: header.plan.time_limit,
            triggers,
            kinds: all.clone(),
            sampler: FaultSampler::new(&header.plan, header.seed, &header.hosts)?,
            kind_sets,
            replicas: replicas.map(|host| host.name).collect(),
            unused_kind_sets: Vec::new(),
            unused_patterns: Vec::new(),
            script: Vec::new(),
        })
    }

    /// Returns a new schedule.
    pub(crate) fn schedule(&mut self) -> Vec<ScheduledFault> {
        self.kinds = next_of_round(&mut self.unused_kind_sets, &self.kind_sets, &mut self.rng);
        // Some runs start without faults, because the leader of a healthy cluster must be stable.
        let is_calm = self.rng.random_ratio(1, 6);
        let mut at = if is_calm {
            scale(self.time_limit, 0.3)
        } else {
            Nanos::ZERO
        };
        while at < self.time_limit && self.script.len() < MAX_FAULTS {
            at += self.between(0.3, 2.5).min(scale(self.time_limit, 0.1));
            self.targets_servers = self.has_server_election && self.rng.random_ratio(1, 3);
            at = next_of_round(&mut self.unused_patterns, PATTERNS, &mut self.rng)(self, at);
        }
        self.targets_servers = false;
        let script = std::mem::take(&mut self.script);
        self.sanitize(script)
    }

    /// Sorts a script, and removes the faults that are impossible or not allowed.
    pub(crate) fn sanitize(&mut self, mut script: Vec<ScheduledFault>) -> Vec<ScheduledFault> {
        script.retain(|fault| fault.at < self.time_limit && self.sampler.allows(fault));
        script.sort_by_key(|fault| fault.at);
        script.truncate(MAX_FAULTS);
        script
    }

    /// Returns a random fault. If possible, it has one of the `kinds` and one of the `targets`.
    pub(crate) fn draw(
        &mut self,
        kinds: &[FaultKind],
        targets: &[Target],
        at: Nanos,
        lasting: Nanos,
    ) -> ScheduledFault {
        let possible = Vec::from_iter(kinds.iter().copied().filter(|kind| self.kinds.contains(kind)));
        let kind = possible.choose(&mut self.rng).or(self.kinds.choose(&mut self.rng));
        let kind = *kind.expect("a schedule has a kind of fault");
        let mut fault = self.sampler.draw(kind);
        for _ in 0..8 {
            let is_outage = matches!(
                fault.shape,
                None | Some(Grudge::IsolateOne | Grudge::MinorityMajority | Grudge::OneWay | Grudge::LeaderFromServers)
            );
            if kinds != OUTAGES || is_outage {
                break;
            }
            fault = self.sampler.draw(kind);
        }
        (fault.at, fault.lasting, fault.seed) = (at, lasting, Some(self.rng.random_range(1..10_000)));
        self.retarget(fault, targets)
    }

    /// Gives the fault one of the `targets`, if this is possible.
    pub(crate) fn retarget(&mut self, mut fault: ScheduledFault, targets: &[Target]) -> ScheduledFault {
        if let Some(&target) = targets.choose(&mut self.rng) {
            let target = match target {
                Target::Leader if self.targets_servers => Target::RaftLeader,
                Target::NonLeader if self.targets_servers => Target::Follower,
                target => target,
            };
            let changed = fault.clone().with_target(target);
            let is_known = target.needed_event().is_none_or(|event| self.triggers.contains(&event));
            if self.sampler.allows(&changed) && is_known {
                fault = changed;
            }
        }
        // A fault that waits for a leader would delay all later faults.
        fault.or_any_host = fault.target == Some(Target::Leader);
        fault
    }

    /// Returns a fault that starts after an event. If the system cannot report the event, the time is fixed.
    fn draw_after(&mut self, trigger: Trigger, kinds: &[FaultKind], at: Nanos, lasting: Nanos) -> ScheduledFault {
        let trigger = match trigger {
            Trigger::Elected if self.targets_servers => Trigger::ServerElected,
            trigger => trigger,
        };
        let mut fault = self.draw(kinds, &[], at, lasting);
        if self.triggers.contains(&trigger) {
            fault.when = Some(Condition::Event(trigger));
            fault.delay = if self.rng.random_bool(0.5) {
                Nanos::ZERO
            } else {
                self.short()
            };
        }
        fault
    }

    fn between(&mut self, least: f64, most: f64) -> Nanos {
        self.timers.between(least, most, &mut self.rng)
    }

    fn short(&mut self) -> Nanos {
        self.timers.short(&mut self.rng)
    }

    fn add(&mut self, kinds: &[FaultKind], targets: &[Target], at: Nanos, lasting: Nanos) {
        let fault = self.draw(kinds, targets, at, lasting);
        self.script.push(fault);
    }

    fn add_after(&mut self, trigger: Trigger, kinds: &[FaultKind], targets: &[Target], at: Nanos, lasting: Nanos) {
        let fault = self.draw_after(trigger, kinds, at, lasting);
        let fault = self.retarget(fault, targets);
        self.script.push(fault);
    }

    /// Delays the packets of `target` by up to `most` timeouts. Sometimes, packets are also lost or duplicated.
    fn slow_links(&mut self, target: Target, most: f64, at: Nanos, lasting: Nanos) {
        if !self.kinds.contains(&Packet) {
            return;
        }
        let mut fault = self.draw(&[Packet], &[target], at, lasting);
        let delay = self.between(most / 8.0, most).min(Nanos::secs(2));
        let mut share = || {
            *[0, 0, 100_000, 300_000]
                .choose(&mut self.rng)
                .expect("the array is not empty")
        };
        fault.packets = Some(TrafficShape {
            delay,
            jitter: scale(delay, 0.9),
            loss_ppm: share(),
            duplicate_ppm: share(),
            ..TrafficShape::default()
        });
        self.script.push(fault);
    }

    /// The leader fails after a write or a renewal, and returns after its timeout.
    fn leader_outage(&mut self, at: Nanos) -> Nanos {
        let lasting = self.timers.expired(&mut self.rng);
        let trigger = *[Trigger::Stored, Trigger::Renewed]
            .choose(&mut self.rng)
            .expect("the array is not empty");
        if self.rng.random_bool(0.5) {
            self.slow_links(Target::Leader, 1.5, at, lasting);
        }
        let start = at + self.between(0.1, 0.9);
        self.add_after(trigger, OUTAGES, &[Target::Leader], start, lasting);
        start + lasting
    }

    /// Each new leader fails directly after its election, as in figure 3.7 of the Raft thesis.
    fn repeated_failover(&mut self, at: Nanos) -> Nanos {
        let mut next = at;
        for round in 0..self.rng.random_range(2..=5) {
            let lasting = self.between(1.1, 3.5);
            match round {
                0 => self.add(OUTAGES, &[Target::Leader], next, lasting),
                _ => self.add_after(Trigger::Elected, OUTAGES, &[Target::Leader], next, lasting),
            }
            next += self.between(0.9, 1.8);
        }
        let end = next + self.between(1.5, 2.5);
        if self.rng.random_bool(0.5) {
            self.slow_links(Target::All, 0.2, at, end - at);
        }
        end
    }

    /// Slow links cause several candidates in one epoch. Voters fail for a short time after their votes.
    fn contested_election(&mut self, at: Nanos) -> Nanos {
        let end = at + self.between(4.0, 10.0);
        self.slow_links(Target::All, 0.5, at, end - at);
        let lasting = self.between(1.5, 2.5);
        self.add(OUTAGES, &[Target::Leader], at, lasting);
        self.add_after(Trigger::Elected, OUTAGES, &[Target::Leader], at, lasting);
        let kinds = if self.rng.random_bool(0.7) { RESTARTS } else { OUTAGES };
        let mut next = at + self.between(0.5, 1.0);
        while next < end {
            let lasting = self.short();
            self.add_after(Trigger::Vote, kinds, &[Target::EventHost], next, lasting);
            next += self.between(0.1, 0.9);
        }
        end
    }

    /// Random faults start at about the same time.
    fn overlapping_faults(&mut self, at: Nanos) -> Nanos {
        let mut end = at;
        for _ in 0..self.rng.random_range(2..=5) {
            let (start, lasting) = (at + self.between(0.0, 2.5), self.timers.any(&mut self.rng));
            self.add(&[], &[], start, lasting);
            end = end.max(start + lasting);
        }
        end
    }

    /// All servers restart: together, one after the other, or with a common start and different ends.
    fn cluster_restart(&mut self, at: Nanos) -> Nanos {
        let step = if self.rng.random_bool(0.5) {
            self.short()
        } else {
            self.between(0.3, 1.5)
        };
        let mut hosts = self.replicas.clone();
        hosts.shuffle(&mut self.rng);
        let style = self.rng.random_range(0..3);
        if style == 0 || hosts.len() > 9 {
            self.add(
                RESTARTS,
                &[Target::All, Target::Majority, Target::Role(HostRole::Server)],
                at,
                step,
            );
            return at + step + self.between(1.1, 2.5);
        }
        for (n, host) in (0..).zip(&hosts) {
            let (start, lasting) = if style == 1 {
                (at + step * n, step)
            } else {
                (at, step * (n + 1))
            };
            self.add(RESTARTS, &[Target::Host(*host)], start, lasting);
        }
        at + step * hosts.len() as u64 + self.between(1.1, 2.5)
    }

    /// Followers miss some writes. The leader fails when they return.
    fn catch_up(&mut self, at: Nanos) -> Nanos {
        let (absence, lasting) = (self.timers.expired(&mut self.rng), self.between(1.1, 2.5));
        let fault = self.draw(OUTAGES, &[Target::NonLeader, Target::Minority], at, absence);
        let trigger = match fault.fault {
            Partition => Trigger::Reconnected,
            Pause => Trigger::Resumed,
            _ => Trigger::Restarted,
        };
        self.script.push(fault);
        self.add_after(trigger, OUTAGES, &[Target::Leader], at + absence, lasting);
        at + absence + lasting
    }

    /// The leader and another host are unavailable for longer than the promised failover time.
    fn long_outage(&mut self, at: Nanos) -> Nanos {
        let lasting = self.timers.failover + self.between(2.5, 6.0);
        if lasting * 3 > self.time_limit {
            return self.leader_outage(at);
        }
        self.add(OUTAGES, &[Target::Leader], at, lasting);
        if self.replicas.len() >= 5 {
            let start = at + self.between(0.0, 2.0);
            self.add(OUTAGES, &[Target::Leader, Target::NonLeader], start, lasting);
        }
        at + lasting
    }
}

/// Removes the next element of a round. A new round contains all elements in random order.
fn next_of_round<T: Clone>(round: &mut Vec<T>, all: &[T], rng: &mut Rng) -> T {
    if round.is_empty() {
        round.extend_from_slice(all);
        round.shuffle(rng);
    }
    round.pop().expect("the list is not empty")
}
