//! Uses test packets (*probes*) to verify that the faults of a link have taken effect. The settings for delay, loss,
//! bandwidth and so on are called the *traffic shape* of the link.
//!
//! The fewer packets a fault affects, the more probes are needed to observe it
//! ([`splitbrain_host::network::sample_size`]). A fault that needs too many probes is reported as "not checked". The
//! verification fails if the probes show a fault that was not requested. Only the lower bound of a delay is checked,
//! because a slow machine can make a delay longer.
//!
//! Caveat: the switch's counters also include the traffic of the system under test.
use super::switch::Counters;
use splitbrain_core::{Nanos, TrafficShape};
pub(super) use splitbrain_host::network::sample_size::MAX_PROBE_PAYLOAD_BYTES;
use splitbrain_host::network::sample_size::{
    MIN_PROBE_PAYLOAD_BYTES, MIN_PROBES, ProbeEffect, effect_probabilities, max_probes, probes_for_rate, probes_needed,
};
use std::time::Duration;

/// Size of the Ethernet, IP and UDP headers of a probe, in bytes.
const HEADERS: usize = 42;
/// Maximum time to wait for delayed probes. If the link delays packets for longer than this, the test relies on the
/// switch's counter of delayed packets instead.
const HELD: Duration = Duration::from_millis(250);

/// Test plan for one link: how many probes (test packets) to send, their size, and the faults that they must show.
#[derive(Clone, Debug)]
pub(super) struct LinkTestPlan {
    shape: TrafficShape,
    demanded: Vec<ProbeEffect>,
    rare: Vec<ProbeEffect>,
    /// Number of probes that are needed to observe all requested faults.
    pub probes: u32,
    /// Minimum number of probes to send.
    pub min_probes: u32,
    /// Payload size of each probe in bytes.
    pub payload: usize,
    most: u32,
    /// Number of consecutive probes that measure the link's rate. If the link has random faults, its rate is not
    /// measured, and `train` is 1.
    train: u32,
}

/// Observations on a link since the start of its test.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkObservations {
    pub counters_before: Counters,
    pub counters_now: Counters,
    /// Number of probes that arrived, including duplicates.
    pub arrived_probes: u32,
    /// Delay of the first probe that arrived.
    pub first_arrival_delay: Option<Duration>,
    /// Time between sending the first probe and receiving the last probe.
    pub arrival_span: Duration,
    /// Time since the first probe was sent.
    pub elapsed: Duration,
}

impl LinkTestPlan {
    pub fn for_traffic_shape(shape: TrafficShape) -> LinkTestPlan {
        let chancy = shape.loss_ppm + shape.duplicate_ppm + shape.corrupt_ppm + shape.reorder_ppm > 0;
        let (payload, train) = match shape.max_bytes_per_second {
            0 => (MIN_PROBE_PAYLOAD_BYTES, 1),
            _ if chancy => (MIN_PROBE_PAYLOAD_BYTES, 1),
            rate => probes_for_rate(rate, HEADERS, 1),
        };
        let most = max_probes(&shape, payload + HEADERS, 1);
        let mut effects = LinkTestPlan {
            shape,
            demanded: Vec::new(),
            rare: Vec::new(),
            probes: train,
            min_probes: if chancy { MIN_PROBES.min(most) } else { train },
            payload,
            most,
            train,
        };
        for (effect, chance) in effect_probabilities(&shape) {
            match probes_needed(chance, most) {
                Some(probes) => {
                    effects.demanded.push(effect);
                    effects.probes = effects.probes.max(probes);
                }
                // No probe can arrive on a link that loses all packets.
                None if effect == ProbeEffect::Arrival => {}
                None => effects.rare.push(effect),
            }
        }
        effects.probes = effects.probes.max(effects.min_probes);
        effects
    }

    /// Maximum time to wait for the arrival of a probe.
    pub fn max_wait(&self) -> Duration {
        self.longest().min(HELD)
    }

    fn longest(&self) -> Duration {
        let wire = self.wire(self.probes);
        Duration::from(self.shape.delay + self.shape.jitter).saturating_add(wire)
    }

    /// Returns the minimum time in which the link can transmit this number of probes.
    fn wire(&self, probes: u32) -> Duration {
        let bytes = u128::from(probes) * (self.payload + HEADERS) as u128;
        let nanos = (bytes * 1_000_000_000)
            .checked_div(u128::from(self.shape.max_bytes_per_second))
            .unwrap_or(0);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Describes an observation that contradicts the requested faults, for example a probe that arrived too early.
    /// Returns `None` if there is no contradiction. `took` is the one-way latency of the latest probe.
    pub fn unexpected_effect(&self, seen: &LinkObservations, took: Option<Duration>) -> Option<String> {
        let TrafficShape { delay, jitter, .. } = self.shape;
        let least = if self.shape.reorder_ppm == 0 {
            Duration::from(delay - jitter)
        } else {
            Duration::ZERO
        };
        if let Some(took) = took {
            let span = seen.arrival_span;
            let wire = self.wire(seen.arrived_probes).saturating_add(least);
            if self.shape.loss_ppm >= 1_000_000 {
                return Some("a probe arrived, but the link must lose all packets".into());
            }
            if took < least {
                let took = Nanos::from(took);
                let least = Nanos::from(least);
                return Some(format!(
                    "a probe arrived after {took}, but the delay must be at least {least}"
                ));
            }
            if self.shape.max_bytes_per_second > 0 && span < wire {
                let bytes = seen.arrived_probes as usize * (self.payload + HEADERS);
                let span = Nanos::from(span);
                let wire = Nanos::from(wire);
                let rate = self.shape.max_bytes_per_second;
                return Some(format!(
                    "{bytes} bytes arrived in {span}, but need at least {wire} at {rate} B/s"
                ));
            }
        }
        let lost = seen.lost();
        let twice = seen.twice();
        let corrupted = seen.corrupted();
        if self.shape.loss_ppm == 0 && lost > 0 {
            return Some(format!("the switch lost {lost} packets on a link without packet loss"));
        }
        if self.shape.duplicate_ppm == 0 && twice > 0 {
            return Some(format!(
                "the switch duplicated {twice} packets on a link without duplication"
            ));
        }
        if self.shape.corrupt_ppm == 0 && corrupted > 0 {
            return Some(format!(
                "the switch corrupted {corrupted} packets on a link without corruption"
            ));
        }
        None
    }

    /// Returns the requested faults that were not observed. The list is empty if the verification succeeded.
    pub fn missing_effects(&self, seen: &LinkObservations) -> Vec<&'static str> {
        let unseen = self.demanded.iter().filter(|effect| !self.shows(**effect, seen));
        unseen.map(|effect| effect.not_observed_text()).collect()
    }

    fn shows(&self, effect: ProbeEffect, seen: &LinkObservations) -> bool {
        let here = seen.arrived_probes > 0 || self.holds(seen);
        match effect {
            ProbeEffect::Arrival => here,
            ProbeEffect::Delay => seen.delayed() > 0,
            // Half of the probes are sufficient, because the interface may drop some probes.
            ProbeEffect::Rate if self.train > 1 && !self.holds(seen) => {
                seen.delayed() > 0 && seen.arrived_probes >= self.train / 2
            }
            ProbeEffect::Rate => seen.delayed() + seen.overflowed() > 0,
            ProbeEffect::Loss => seen.lost() > 0,
            ProbeEffect::Duplicate => seen.twice() > 0,
            ProbeEffect::Corrupt => seen.corrupted() > 0,
            ProbeEffect::Reorder => seen.reordered() > 0,
        }
    }

    fn holds(&self, seen: &LinkObservations) -> bool {
        self.longest() > HELD && seen.elapsed >= HELD && seen.delayed() > 0
    }

    /// Formats the observations as text, for example `probe arrived after 50ms`.
    pub fn describe(&self, seen: &LinkObservations) -> String {
        let mut words = Vec::new();
        match seen.first_arrival_delay {
            Some(after) if self.shape.delay > Nanos::ZERO => {
                words.push(format!("probe arrived after {time}", time = Nanos::from(after)));
            }
            Some(_) => words.push("probe arrived".into()),
            None if self.holds(seen) => {
                words.push(format!("probe delayed for more than {time}", time = Nanos::from(HELD)))
            }
            None => {}
        }
        if self.shape.max_bytes_per_second > 0 && seen.arrived_probes > 0 {
            let bytes = seen.arrived_probes as usize * (self.payload + HEADERS);
            words.push(format!(
                "{bytes} bytes took {time}",
                time = Nanos::from(seen.arrival_span)
            ));
        } else if self.shape.max_bytes_per_second > 0 {
            words.push(format!("the rate limit delayed {n} packets", n = seen.delayed()));
        }
        let packets = seen.counters_now.received - seen.counters_before.received;
        for (count, what) in [
            (seen.lost(), "lost"),
            (seen.twice(), "sent twice"),
            (seen.corrupted(), "corrupted"),
            (seen.reordered(), "sent without the delay"),
        ] {
            if count > 0 {
                words.push(format!("{count} of {packets} packets {what}"));
            }
        }
        for effect in self.rare.iter().filter(|effect| !self.shows(**effect, seen)) {
            words.push(format!(
                "{effect} not checked: too rare to be detected with {n} probes",
                effect = effect.name(),
                n = self.most
            ));
        }
        words.join(", ")
    }
}

impl LinkObservations {
    fn rise(&self, count: fn(&Counters) -> u64) -> u64 {
        count(&self.counters_now).saturating_sub(count(&self.counters_before))
    }

    fn lost(&self) -> u64 {
        self.rise(|c| c.lost)
    }

    fn twice(&self) -> u64 {
        self.rise(|c| c.duplicated)
    }

    fn corrupted(&self) -> u64 {
        self.rise(|c| c.corrupted)
    }

    fn reordered(&self) -> u64 {
        self.rise(|c| c.reordered)
    }

    fn delayed(&self) -> u64 {
        self.rise(|c| c.delayed)
    }

    fn overflowed(&self) -> u64 {
        self.rise(|c| c.overflowed)
    }

    pub fn blocked_frames(&self) -> u64 {
        self.rise(|c| c.blocked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_rare_is_told_and_not_demanded() {
        let effects = LinkTestPlan::for_traffic_shape(TrafficShape {
            loss_ppm: 1_000,
            ..TrafficShape::default()
        });
        let seen = LinkObservations {
            arrived_probes: 1,
            first_arrival_delay: Some(Duration::ZERO),
            ..LinkObservations::default()
        };
        assert!(effects.missing_effects(&seen).is_empty());
        let words = "probe arrived, loss not checked: too rare to be detected with 2100 probes";
        assert_eq!(effects.describe(&seen), words);
    }

    #[test]
    fn an_arrival_proves_no_shape() {
        let seen = LinkObservations {
            arrived_probes: 1,
            ..LinkObservations::default()
        };
        let check = |shape: TrafficShape, want: &str| {
            assert_eq!(
                LinkTestPlan::for_traffic_shape(shape).missing_effects(&seen),
                [want],
                "{shape:?}"
            )
        };
        let ppm = 300_000;
        let clean = TrafficShape::default();
        check(TrafficShape { loss_ppm: ppm, ..clean }, "none was lost");
        check(
            TrafficShape {
                duplicate_ppm: ppm,
                ..clean
            },
            "none was sent twice",
        );
        check(
            TrafficShape {
                corrupt_ppm: ppm,
                ..clean
            },
            "none was corrupted",
        );
        check(
            TrafficShape {
                max_bytes_per_second: 64_000,
                ..clean
            },
            "none was delayed by the rate limit",
        );
        check(
            TrafficShape {
                delay: Nanos::millis(9),
                ..clean
            },
            "none was delayed",
        );
        assert!(LinkTestPlan::for_traffic_shape(clean).missing_effects(&seen).is_empty());
        assert_eq!(
            LinkTestPlan::for_traffic_shape(clean).missing_effects(&LinkObservations::default()),
            ["none arrived"]
        );
    }

    #[test]
    fn a_rate_is_not_overtaken() {
        let effects = LinkTestPlan::for_traffic_shape(TrafficShape {
            max_bytes_per_second: 10_000_000,
            ..TrafficShape::default()
        });
        assert!(effects.probes == 64 && effects.payload == MAX_PROBE_PAYLOAD_BYTES);
        let at = |span| LinkObservations {
            arrived_probes: 64,
            arrival_span: span,
            ..LinkObservations::default()
        };
        let fast = Duration::from_millis(9);
        let slow = Duration::from_millis(10);
        assert!(effects.unexpected_effect(&at(fast), Some(fast)).is_some());
        assert_eq!(effects.unexpected_effect(&at(slow), Some(slow)), None);
    }

    #[test]
    fn what_the_shape_forbids_is_seen() {
        let clean = LinkTestPlan::for_traffic_shape(TrafficShape::default());
        let lossy = Counters {
            lost: 1,
            ..Counters::default()
        };
        let seen = LinkObservations {
            counters_now: lossy,
            ..LinkObservations::default()
        };
        assert!(
            clean
                .unexpected_effect(&seen, None)
                .unwrap()
                .contains("without packet loss")
        );
    }
}
