//! Patterns of faults. A pattern combines a few overlapping faults to provoke a specific situation, such as a split
//! vote.
//!
//! No pattern is specific to a system. All times are multiples of the system's election timeout or lease time.
use crate::generator::{Generator, OUTAGES, Pattern};
use crate::timers::scale;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_core::FaultKind::{self, Disk, Kill, Membership, Packet, Partition, Pause, Resign};
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_core::script::{Condition, ScheduledFault, Trigger};
use splitbrain_core::{HostRole, Nanos, TrafficShape};
use std::num::NonZeroU32;

const MAX_DELAY: Nanos = Nanos::secs(2);
const RESTARTS: &[FaultKind] = &[Kill, Kill, Disk];

pub(crate) const PATTERNS: &[Pattern] = &[
    Generator::leader_outage,
    Generator::isolated_leader,
    Generator::split_election,
    Generator::reconfiguration,
    Generator::repeated_failover,
    Generator::repeated_failover,
    Generator::contested_election,
    Generator::contested_election,
    Generator::late_messages,
    Generator::slow_elections,
    Generator::late_write,
    Generator::expiring_lease,
    Generator::returning_leader,
    Generator::returning_leader,
    Generator::overlapping_faults,
    Generator::cluster_restart,
    Generator::power_cut,
    Generator::power_cut,
    Generator::catch_up,
    Generator::long_outage,
];

impl Generator {
    /// Returns a fault that starts after an event. If the system cannot report the event, the fault starts at the fixed
    /// time `at`.
    pub(crate) fn draw_after(
        &mut self,
        trigger: Trigger,
        kinds: &[FaultKind],
        at: Nanos,
        lasting: Nanos,
    ) -> ScheduledFault {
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

    pub(crate) fn between(&mut self, least: f64, most: f64) -> Nanos {
        self.timers.between(least, most, &mut self.rng)
    }

    pub(crate) fn short(&mut self) -> Nanos {
        self.timers.short(&mut self.rng)
    }

    pub(crate) fn add(&mut self, kinds: &[FaultKind], targets: &[Target], at: Nanos, lasting: Nanos) {
        let fault = self.draw(kinds, targets, at, lasting);
        self.script.push(fault);
    }

    fn add_after(&mut self, trigger: Trigger, kinds: &[FaultKind], targets: &[Target], at: Nanos, lasting: Nanos) {
        let fault = self.draw_after(trigger, kinds, at, lasting);
        let fault = self.retarget(fault, targets);
        self.script.push(fault);
    }

    /// Delays the packets of `target`. `most` is the maximum delay, as a multiple of the system's election timeout or
    /// lease time. Sometimes, packets are also lost or duplicated.
    fn slow_links(&mut self, target: Target, most: f64, at: Nanos, lasting: Nanos) {
        if !self.kinds.contains(&Packet) {
            return;
        }
        let mut fault = self.draw(&[Packet], &[target], at, lasting);
        let delay = self.between(most / 8.0, most).min(MAX_DELAY);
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

    /// Delays the packets of all links. `punctual` is the percentage of packets that are not delayed.
    fn late_packets(&mut self, delay: Nanos, punctual: u32, at: Nanos, lasting: Nanos) {
        if !self.kinds.contains(&Packet) {
            return;
        }
        let mut fault = self.draw(&[Packet], &[Target::All], at, lasting);
        fault.packets = Some(TrafficShape {
            delay,
            jitter: scale(delay, if punctual > 0 { 0.7 } else { 0.3 }),
            reorder_ppm: punctual * 10_000,
            ..TrafficShape::default()
        });
        self.script.push(fault);
    }

    /// The leader fails after a write or a lease renewal, and recovers after the failure timeout has expired.
    pub(crate) fn leader_outage(&mut self, at: Nanos) -> Nanos {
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

    /// Injects the same kind of fault into several newly elected leaders in a row, as in figure 3.7 of the Raft thesis.
    /// Some leaders fail immediately, and the others fail after about one network round trip.
    pub(crate) fn repeated_failover(&mut self, at: Nanos) -> Nanos {
        let kind = self.draw(OUTAGES, &[], at, Nanos::ZERO).fault;
        let mut end = at;
        let rounds = self.rng.random_range(2..=4);
        for round in 0..=rounds {
            let lasting = if round == 0 {
                self.between(1.8, 2.5)
            } else {
                self.between(2.0, 4.0)
            };
            let mut fault = self.draw_after(Trigger::Elected, &[kind], at, lasting);
            let is_late = round % 2 == u32::from(self.rng.random_ratio(1, 5));
            fault.delay = if is_late { self.between(0.03, 0.12) } else { Nanos::ZERO };
            fault.nth = NonZeroU32::new(round);
            if round == 0 || fault.when.is_none() {
                fault = fault.at_time(end);
            }
            fault.shape = fault.shape.and(Some(PartitionShape::IsolateOne));
            let fault = self.retarget(fault, &[Target::Leader]);
            self.script.push(fault);
            end += self.between(1.5, 2.2);
        }
        if self.rng.random_bool(0.2) {
            self.slow_links(Target::All, 0.2, at, end - at);
        }
        end
    }

    /// The leader is paused. Its successor fails shortly before the pause ends.
    pub(crate) fn returning_leader(&mut self, at: Nanos) -> Nanos {
        let absence = self.between(2.5, 3.5);
        let lasting = self.between(2.5, 4.0);
        self.add(&[Pause], &[Target::Leader], at, absence);
        let start = at + absence - self.short();
        self.add(OUTAGES, &[Target::Leader], start, lasting);
        start + lasting
    }

    /// All messages are so slow that elections fail. After a few round trips, the network becomes fast again. Replies
    /// that are still in flight then arrive during the next election.
    fn slow_elections(&mut self, at: Nanos) -> Nanos {
        if !self.kinds.contains(&Packet) {
            return self.reconfiguration(at);
        }
        let delay = self.between(2.5, 4.0).min(MAX_DELAY);
        let lasting = self.between(1.1, 1.5) + scale(delay, self.rng.random_range(4.4..5.2));
        self.late_packets(delay, 0, at, lasting);
        at + lasting + self.between(1.1, 2.5)
    }

    /// Isolates the leader for several times the election timeout or lease time.
    fn isolated_leader(&mut self, at: Nanos) -> Nanos {
        let lasting = self.between(4.0, 9.0);
        let mut fault = self.draw(&[Partition], &[], at, lasting);
        fault.shape = fault.shape.and(Some(PartitionShape::IsolateOne));
        let fault = self.retarget(fault, &[Target::Leader]);
        self.script.push(fault);
        at + lasting
    }

    /// The leader fails, and the other hosts are separated into two groups.
    pub(crate) fn split_election(&mut self, at: Nanos) -> Nanos {
        let lasting = self.between(2.2, 3.0);
        self.add(OUTAGES, &[Target::Leader], at, lasting);
        let mut split = self.draw(&[Partition], &[], at, lasting).with_target(Target::One);
        split.shape = split.shape.and(Some(PartitionShape::Halves));
        self.script.push(split);
        at + lasting
    }

    /// The leader is removed or resigns, and another fault disturbs the next election.
    pub(crate) fn reconfiguration(&mut self, at: Nanos) -> Nanos {
        if !self.kinds.iter().any(|kind| kind.needed_operation().is_some()) {
            return self.split_election(at);
        }
        let lasting = self.between(4.0, 6.0);
        let delay = self.between(0.1, 1.1);
        self.add(&[Membership, Resign], &[Target::Leader], at, lasting);
        let other = self.between(1.5, 3.0);
        self.add(&[Partition, Packet], &[], at + delay, other);
        at + lasting + self.between(1.1, 2.5)
    }

    /// All servers fail at the same time.
    pub(crate) fn power_cut(&mut self, at: Nanos) -> Nanos {
        let lasting = if self.rng.random_bool(0.5) {
            self.short()
        } else {
            self.between(0.3, 1.5)
        };
        let fault = self.draw(&[Kill], &[Target::All], at, lasting);
        let fault = self.retarget(fault, &[Target::Role(HostRole::Server)]);
        self.script.push(fault);
        at + lasting + self.between(1.1, 2.5)
    }

    /// Links are slow, so that several candidates compete in the same epoch. A host that has just voted suffers a brief
    /// outage.
    pub(crate) fn contested_election(&mut self, at: Nanos) -> Nanos {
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

    /// Leaders fail repeatedly, and some messages are delayed until after the next election.
    pub(crate) fn late_messages(&mut self, at: Nanos) -> Nanos {
        let end = at + self.between(6.0, 10.0);
        let delay = self.between(0.9, 4.0).min(MAX_DELAY);
        let punctual = self.rng.random_range(40..80);
        self.late_packets(delay, punctual, at, end - at);
        let mut next = at + self.between(0.9, 2.5);
        while next < end {
            let lasting = self.between(1.1, 2.5);
            self.add(OUTAGES, &[Target::Leader], next, lasting);
            next += lasting + self.between(0.3, 1.5);
        }
        end
    }

    /// A write of the leader is delayed until another host leads (Kleppmann, "How to do distributed locking"). This
    /// pattern is skipped in the simulator. The simulator does not need this pattern, because ordinary packet delays
    /// (up to [`MAX_DELAY`]) already exceed its timeouts.
    pub(crate) fn late_write(&mut self, at: Nanos) -> Nanos {
        if !self.has_real_storage || self.targets_servers || !self.kinds.contains(&Packet) {
            return at;
        }
        let delay = self.between(1.5, 2.5).min(Nanos::secs(30));
        let lasting = delay + self.between(0.3, 0.9);
        let mut fault = self.draw(&[Packet], &[Target::Leader], at, lasting);
        fault.packets = Some(TrafficShape {
            delay,
            ..TrafficShape::default()
        });
        self.script.push(fault);
        at + lasting
    }

    /// The leader cannot renew its lease. The leader is then paused shortly before the lease ends.
    pub(crate) fn expiring_lease(&mut self, at: Nanos) -> Nanos {
        let delay = self.between(0.5, 0.95);
        let lasting = self.timers.expired(&mut self.rng);
        let cut = self.draw_after(Trigger::Renewed, &[Partition], at, delay + lasting);
        let cut = self.retarget(cut, &[Target::Leader]);
        let mut pause = self.draw(&[Pause], &[Target::Leader], at + delay, lasting);
        if cut.when.is_some() {
            pause.at = at;
            pause.when = cut.when.clone();
            pause.delay = delay;
        }
        self.script.extend([cut, pause]);
        at + delay + lasting
    }

    /// Random faults start at about the same time.
    pub(crate) fn overlapping_faults(&mut self, at: Nanos) -> Nanos {
        let mut end = at;
        for _ in 0..self.rng.random_range(2..=5) {
            let start = at + self.between(0.0, 2.5);
            let lasting = self.timers.any(&mut self.rng);
            self.add(&[], &[], start, lasting);
            end = end.max(start + lasting);
        }
        end
    }

    /// Servers restart in one of three ways. In the first variant, at least a majority restarts at once. The second
    /// variant is a rolling restart. In the third variant, all servers stop together and then start one by one.
    pub(crate) fn cluster_restart(&mut self, at: Nanos) -> Nanos {
        let step = if self.rng.random_bool(0.5) {
            self.short()
        } else {
            self.between(0.3, 1.5)
        };
        let mut hosts = self.replicas.clone();
        hosts.shuffle(&mut self.rng);
        let style = self.rng.random_range(0..3);
        if style == 0 || hosts.len() > 9 {
            self.add(RESTARTS, &[Target::All, Target::Majority], at, step);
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

    /// Makes some followers unavailable, so that they miss writes. As soon as these followers are back, a second fault
    /// hits the leader.
    pub(crate) fn catch_up(&mut self, at: Nanos) -> Nanos {
        let absence = self.timers.expired(&mut self.rng);
        let lasting = self.between(1.1, 2.5);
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
        // Many algorithms prefer the hosts with the highest ids, so these hosts are the probable successors.
        let targets = match (self.replicas.as_slice(), self.rng.random_bool(0.5)) {
            (&[_, _, _, .., second, highest], true) => {
                [Target::Host(highest), Target::Host(second)].map(|host| vec![host])
            }
            _ => [vec![Target::Leader], vec![Target::Leader, Target::NonLeader]],
        };
        self.add(OUTAGES, &targets[0], at, lasting);
        if self.replicas.len() >= 5 {
            let start = at + self.between(0.5, 2.0);
            self.add(OUTAGES, &targets[1], start, lasting);
        }
        at + lasting
    }
}
