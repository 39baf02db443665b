//! Checks whether a link has the requested traffic shape: its delay, loss, duplicates, corruption, reordering and
//! rate limit. The sender of the link sends test packets, called *probes*, to the receiver.
//!
//! The two hosts record when each probe departed and arrived (within bounds), and how often it arrived. Each
//! kind of fault has its own criterion:
//!
//! - *Loss* is proven if a probe is missing. A probe counts as missing when a later probe has arrived. On a link that
//!   reorders packets, a probe counts as missing after a timeout.
//! - *Duplication* is proven if a probe arrived twice.
//! - *Corruption* is proven if probes are missing and the receiver dropped corrupted packets.
//! - *Reordering* is proven if probes arrived in another order, or if a probe arrived without the injected delay.
//! - *Delay* is proven by the flight time of a probe, which is the time between departure and arrival. The flight time
//!   has a lower and an upper bound, because the clock difference between the hosts is not known exactly. The upper
//!   bound of the flight time must be at least the injected delay. The lower bound of the flight time must be more than
//!   half of the injected delay. If a probe arrives too early, the check fails immediately.
//! - A *rate limit* is proven by the time that the link needs to transmit all probes.
//!
//! **Links that count.** The switch and the simulator count their effects. These counts then prove the random faults,
//! and that no other one occurs. They also prove a long delay, so that the test need not wait for its end.
//!
//! **End of old faults.** When the traffic shape of a link changes, the old faults must end. The test therefore also
//! checks that no probe shows an old fault, for example loss. A *burst* is a group of probes that are sent together. A
//! burst has so many probes that an active fault is almost always visible ([`crate::sample_size`]).
//! A network can lose packets without an injected fault, so the test repeats a failed burst.
//!
//! Caveats:
//!
//! - The kernel counts a corrupted packet only if UDP's checksum covers the corrupted bits.
//! - A receiver has one counter of corrupted packets for all its links. The links to one receiver are therefore tested
//!   for corruption one after another.
//! - Loss and corruption both cause missing probes. On a link with loss and corruption, loss is proven if more probes
//!   are missing than corruption can explain. If the proof of loss needs too many probes, loss is not checked, and
//!   the history contains a note.
//! - If the clock difference is not known exactly enough, the test does not check whether an old delay has ended.
use crate::observations::{EffectCounts, LinkProbes};
use crate::range::{NanosRange, to_i64};
use crate::sample_size::{
    MIN_PROBE_PAYLOAD_BYTES, MIN_PROBES, ProbeEffect, effect_probabilities, max_probes, probes_for_rate, probes_needed,
};
use splitbrain_core::{Nanos, TrafficShape};

/// Size of the IP and UDP headers of a test packet, in bytes. A rate limit may also count the Ethernet header, so the
/// link can be slower than computed.
pub const HEADERS: usize = 28;
/// Payload in bytes of a packet that tests corruption. Most bits of a large packet are covered by UDP's checksum.
const CORRUPT_PAYLOAD: usize = 512;
/// Minimum number of test packets to measure a delay. A busy host can delay one packet by chance, but rarely all
/// packets.
const DELAY_PROBES: u32 = 5;
/// Maximum error, in ns, of the measured time between departure and arrival of a packet. The error exists because the
/// agent records the departure, but the kernel records the arrival.
const TIMESTAMP_ERROR: i64 = 100_000;
/// Maximum random deviation of the number of lost packets, in standard deviations. The probability of a larger
/// deviation is about 10^-9.
const SIGMAS: f64 = 6.0;
/// Maximum time that a packet needs in addition to the injected delay.
const EXTRA_TIME: Nanos = Nanos::millis(200);
/// Longest wait for a probe that a link has counted as delayed.
const HELD: Nanos = Nanos::millis(250);

/// Checks with test packets (probes) whether a link has the requested delay, loss and other faults.
#[derive(Clone, Debug)]
pub(super) struct ShapeTest {
    shape: TrafficShape,
    old: TrafficShape,
    /// Whether the link counts its effects.
    is_counted: bool,
    /// Requested faults that the test packets must show, for example loss.
    required: Vec<ProbeEffect>,
    /// Earlier faults of the link that must have ended.
    ended: Vec<ProbeEffect>,
    /// Names of requested faults that are too rare to be observed with test packets.
    too_rare: Vec<&'static str>,
    /// Number of test packets that are sent together (a burst).
    pub probes: u32,
    /// The test sends at least this number of packets, even if it has already observed all faults.
    min_probes: u32,
    /// Payload of each test packet in bytes.
    pub payload: usize,
    max_probes: u32,
    /// Minimum number of test packets to measure a rate limit.
    rate_probes: u32,
}

impl ShapeTest {
    /// Creates a test for a link whose traffic shape was changed from `old` to `shape`. The test checks that the new
    /// faults occur and that the old faults have ended.
    pub fn new(shape: TrafficShape, old: TrafficShape, is_counted: bool) -> ShapeTest {
        let random = |s: &TrafficShape| s.loss_ppm + s.duplicate_ppm + s.corrupt_ppm + s.reorder_ppm > 0;
        // If the new traffic shape has no rate limit, the test must check that the old rate limit has ended.
        let rate = if shape.max_bytes_per_second > 0 {
            shape.max_bytes_per_second
        } else {
            old.max_bytes_per_second
        };
        let (payload, rate_probes) = match rate {
            0 if shape.corrupt_ppm + old.corrupt_ppm > 0 => (CORRUPT_PAYLOAD, 1),
            0 => (MIN_PROBE_PAYLOAD_BYTES, 1),
            _ if random(&shape) || random(&old) => (MIN_PROBE_PAYLOAD_BYTES, 3),
            rate => probes_for_rate(rate, HEADERS, 3),
        };
        let max_probes = max_probes(&shape, payload + HEADERS, rate_probes);
        let mut test = ShapeTest {
            shape,
            old,
            is_counted,
            required: Vec::new(),
            ended: Vec::new(),
            too_rare: Vec::new(),
            probes: 0,
            min_probes: if random(&shape) {
                MIN_PROBES.clamp(rate_probes, max_probes)
            } else {
                rate_probes
            },
            payload,
            max_probes,
            rate_probes,
        };
        test.add_required();
        test.add_ended();
        test.probes = test.probes.max(test.min_probes);
        test
    }

    fn add_required(&mut self) {
        for (effect, chance) in effect_probabilities(&self.shape) {
            let probes = if self.is_counted {
                probes_needed(chance, self.max_probes)
            } else if effect == ProbeEffect::Loss && self.shape.corrupt_ppm > 0 {
                probes_to_separate_loss(self.shape).filter(|probes| *probes <= self.max_probes)
            } else {
                probes_needed(chance * self.visible_share(effect, &self.shape), self.max_probes)
            };
            match probes {
                // The rate limit does not apply to reordered packets, so the rate cannot be measured if the link
                // reorders packets.
                _ if effect == ProbeEffect::Rate && self.shape.reorder_ppm > 0 && !self.is_counted => {
                    self.too_rare.push(effect.name())
                }
                Some(probes) => {
                    self.required.push(effect);
                    self.probes = self.probes.max(probes);
                }
                None if effect == ProbeEffect::Arrival => {}
                None => self.too_rare.push(effect.name()),
            }
        }
        if self.required.contains(&ProbeEffect::Delay) {
            self.min_probes = self.min_probes.max(DELAY_PROBES.min(self.max_probes));
        }
    }

    fn add_ended(&mut self) {
        let TrafficShape { delay, jitter, .. } = self.shape;
        for (effect, chance) in effect_probabilities(&self.old) {
            let continues = match effect {
                ProbeEffect::Arrival => true,
                ProbeEffect::Delay => delay + jitter > Nanos::ZERO,
                ProbeEffect::Rate => self.shape.max_bytes_per_second > 0,
                ProbeEffect::Loss | ProbeEffect::Corrupt => self.shape.loss_ppm + self.shape.corrupt_ppm > 0,
                ProbeEffect::Duplicate => self.shape.duplicate_ppm > 0,
                ProbeEffect::Reorder => self.shape.reorder_ppm > 0 || jitter > Nanos::ZERO,
            };
            if let Some(probes) = probes_needed(chance * self.visible_share(effect, &self.old), self.max_probes)
                && !continues
            {
                self.ended.push(effect);
                self.probes = self.probes.max(probes);
            }
        }
    }

    /// Returns the share of affected packets in which the fault `effect` can be detected.
    fn visible_share(&self, effect: ProbeEffect, shape: &TrafficShape) -> f64 {
        match effect {
            // With jitter, half of the packets arrive earlier than the configured delay.
            ProbeEffect::Delay if shape.jitter > Nanos::ZERO => 0.5,
            // The corrupted bit can be in a header that UDP's checksum does not cover.
            ProbeEffect::Corrupt => (self.payload + 8) as f64 / (self.payload + 42) as f64,
            _ => 1.0,
        }
    }

    /// Whether packets arrive in the order of their departure.
    fn keeps_order(&self) -> bool {
        self.shape.jitter == Nanos::ZERO && self.shape.reorder_ppm == 0
    }

    /// Returns the maximum time between departure and arrival of a test packet.
    pub fn max_flight_time(&self) -> Nanos {
        let rate_time = self.rate_time(u64::from(self.probes), self.shape.max_bytes_per_second);
        self.shape.delay + self.shape.jitter + Nanos(rate_time.unsigned_abs()) + EXTRA_TIME
    }

    /// Whether the link has counted packets that it keeps for longer than the test waits.
    fn is_held(&self, seen: &LinkProbes) -> bool {
        let is_slow = self.shape.delay + self.shape.jitter > HELD || self.shape.max_bytes_per_second > 0;
        is_slow && seen.elapsed >= HELD && seen.effects.is_some_and(|counts| counts.delayed > 0)
    }

    /// Returns the minimum time, in ns, that a link needs to transmit `probes` test packets. `rate` is in bytes per
    /// second.
    fn rate_time(&self, probes: u64, rate: u64) -> i64 {
        let bytes = i128::from(probes) * (self.payload + HEADERS) as i128;
        let nanos = (bytes * 1_000_000_000).checked_div(i128::from(rate)).unwrap_or(0);
        i64::try_from(nanos).unwrap_or(i64::MAX)
    }

    /// Returns an error message if an observation contradicts the requested traffic shape, for example if a packet
    /// arrived too early.
    pub fn unexpected_effect(&self, seen: &LinkProbes) -> Option<String> {
        let arrived = seen.arrived_count(0);
        if self.shape.loss_ppm >= 1_000_000 && arrived > 0 {
            return Some("a probe arrived, but the link must lose all packets".into());
        }
        for (effect, ppm) in [
            (ProbeEffect::Loss, self.shape.loss_ppm),
            (ProbeEffect::Duplicate, self.shape.duplicate_ppm),
            (ProbeEffect::Corrupt, self.shape.corrupt_ppm),
        ] {
            if ppm == 0 && seen.effects.is_some_and(|counts| counts.of(effect) > 0) {
                return Some(format!("the link has {}, which no fault asks for", effect.name()));
            }
        }
        let min_delay = match self.shape.reorder_ppm {
            0 => to_i64(self.shape.delay - self.shape.jitter),
            _ => 0,
        };
        if let Some(time) = seen
            .one_way_delays(0)
            .find(|time| time.max + TIMESTAMP_ERROR < min_delay)
        {
            let min_delay = Nanos(min_delay.unsigned_abs());
            return Some(format!(
                "a probe arrived after {time}, but the delay must be at least {min_delay:#}"
            ));
        }
        if self.shape.max_bytes_per_second > 0
            && self.shape.reorder_ppm == 0
            && let Some(time) = seen.burst_duration(0)
        {
            let needed = self.rate_time(arrived, self.shape.max_bytes_per_second);
            if time.max + TIMESTAMP_ERROR < needed {
                let bytes = arrived * (self.payload + HEADERS) as u64;
                let needed = Nanos(needed.unsigned_abs());
                let rate = self.shape.max_bytes_per_second;
                return Some(format!(
                    "{bytes} bytes arrived in {time}, but need at least {needed} at {rate} B/s"
                ));
            }
        }
        None
    }

    /// Lists what the test packets have not proven yet, for example that the link loses packets.
    pub fn unmet_criteria(&self, seen: &LinkProbes) -> Vec<String> {
        let missing = self.required.iter().filter(|effect| !self.occurs(**effect, seen));
        let mut unmet: Vec<_> = missing.map(|effect| effect.not_observed_text().to_string()).collect();
        if !self.ended.is_empty() && !self.burst_complete(seen) {
            unmet.push("too few probes to prove that the old link faults have ended".to_string());
        }
        let remaining = self
            .ended
            .iter()
            .filter(|effect| self.old_effect_occurs(**effect, seen));
        unmet.extend(
            remaining.map(|effect| format!("the link still has the old fault {effect}", effect = effect.name())),
        );
        unmet
    }

    /// Whether the test packets prove that the new faults occur and that the old faults have ended.
    pub fn passed(&self, seen: &LinkProbes) -> bool {
        seen.probes.len() >= self.min_probes as usize && self.unmet_criteria(seen).is_empty()
    }

    /// Whether each test packet of the latest burst has arrived or counts as lost.
    pub fn burst_complete(&self, seen: &LinkProbes) -> bool {
        let sent = seen.probes.range(seen.burst_start..).count() as u64;
        sent >= u64::from(self.probes) && (seen.arrived_count(seen.burst_start) == sent || seen.loss_timeout_passed)
    }

    /// Whether the test packets prove that the requested fault `effect` occurs.
    fn occurs(&self, effect: ProbeEffect, seen: &LinkProbes) -> bool {
        if let Some(counts) = seen.effects {
            let arrivals = |least: u32| seen.arrived_count(0) >= least.into() || self.is_held(seen);
            return match effect {
                ProbeEffect::Arrival => arrivals(1),
                ProbeEffect::Rate => counts.delayed > 0 && arrivals(self.rate_probes / 2),
                _ => counts.of(effect) > 0,
            };
        }
        match effect {
            ProbeEffect::Arrival => seen.arrived_count(0) > 0,
            ProbeEffect::Delay => {
                let delay = to_i64(self.shape.delay);
                seen.one_way_delays(0)
                    .any(|time| time.min > delay / 2 && time.max + TIMESTAMP_ERROR >= delay)
            }
            ProbeEffect::Rate => {
                let arrived = seen.arrived_count(0);
                let needed = self.rate_time(arrived, self.shape.max_bytes_per_second);
                let slow = seen
                    .burst_duration(0)
                    .is_some_and(|time| time.min + TIMESTAMP_ERROR >= needed / 10 * 9);
                arrived >= u64::from((self.rate_probes / 2).max(2)) && slow
            }
            ProbeEffect::Loss => self.loses_more_than_corruption(seen),
            ProbeEffect::Duplicate => seen.duplicated_count(0) > 0,
            ProbeEffect::Corrupt => seen.corrupted > 0 && self.lost(seen) > 0,
            // A reordered packet is sent without delay, so reordering is visible only if other packets are delayed.
            ProbeEffect::Reorder => {
                let delayed = self.shape.reorder_ppm >= 1_000_000 || self.occurs(ProbeEffect::Delay, seen);
                delayed && self.reordered(seen) > 0
            }
        }
    }

    /// Whether the latest test packets still show the old fault `effect`.
    fn old_effect_occurs(&self, effect: ProbeEffect, seen: &LinkProbes) -> bool {
        let burst = seen.burst_start;
        match effect {
            ProbeEffect::Arrival => false,
            ProbeEffect::Loss | ProbeEffect::Corrupt => seen.lost_count(burst, self.keeps_order()) > 0,
            ProbeEffect::Duplicate => seen.duplicated_count(burst) > 0,
            ProbeEffect::Reorder => seen.reordered_count(burst) > 0,
            ProbeEffect::Delay => {
                let old = to_i64(self.old.delay);
                let exact = |time: &NanosRange| time.width() < old / 2;
                let mut times = seen.one_way_delays(burst).filter(exact).peekable();
                times.peek().is_some() && !times.any(|time| time.max < old)
            }
            ProbeEffect::Rate => {
                let needed = self.rate_time(seen.arrived_count(burst), self.old.max_bytes_per_second);
                seen.burst_duration(burst)
                    .is_some_and(|time| time.width() < needed / 2 && time.max >= needed)
            }
        }
    }

    fn lost(&self, seen: &LinkProbes) -> u64 {
        seen.lost_count(0, self.keeps_order())
    }

    fn loses_more_than_corruption(&self, seen: &LinkProbes) -> bool {
        let sent = seen.probes.len() as f64;
        let corrupt = probability(self.shape.corrupt_ppm);
        let explained = corrupt * sent + SIGMAS * deviation(corrupt) * sent.sqrt();
        self.lost(seen) as f64 > explained
    }

    /// Returns the number of reordered test packets, which the link sent without delay.
    fn reordered(&self, seen: &LinkProbes) -> u64 {
        let min_delay = to_i64(self.shape.delay - self.shape.jitter);
        let fast = seen.one_way_delays(0).filter(|time| time.max < min_delay).count() as u64;
        let overtaken = match self.shape.jitter {
            Nanos::ZERO => seen.reordered_count(0),
            _ => 0,
        };
        fast.max(overtaken)
    }

    /// Describes what the test packets have shown. The history contains this text as the proof that the fault took
    /// effect.
    pub fn describe(&self, seen: &LinkProbes) -> String {
        let mut parts = Vec::new();
        let sent = seen.probes.len();
        match seen.one_way_delays(0).next() {
            Some(time) if self.shape.delay + self.shape.jitter > Nanos::ZERO => {
                parts.push(format!("probe arrived after {time}"));
            }
            Some(_) => parts.push("probe arrived".to_string()),
            None if self.is_held(seen) => parts.push(format!("probe delayed for more than {HELD}")),
            None => parts.push(format!("none of {sent} probes arrived")),
        }
        if self.shape.max_bytes_per_second > 0
            && let Some(time) = seen.burst_duration(0)
        {
            let bytes = seen.arrived_count(0) * (self.payload + HEADERS) as u64;
            parts.push(format!("{bytes} bytes took {time}"));
        }
        let (lost, unit) = match seen.effects {
            Some(_) => ("lost", "packets"),
            None if self.shape.corrupt_ppm > 0 => ("lost or corrupted", "probes"),
            None => ("lost", "probes"),
        };
        let counts = seen.effects.unwrap_or_else(|| EffectCounts {
            packets: sent as u64,
            lost: self.lost(seen),
            duplicated: seen.duplicated_count(0),
            corrupted: self.lost(seen).min(seen.corrupted),
            reordered: self.reordered(seen),
            delayed: 0,
        });
        for (effect, what) in [
            (ProbeEffect::Loss, lost),
            (ProbeEffect::Duplicate, "duplicated"),
            (ProbeEffect::Corrupt, "corrupted"),
            (ProbeEffect::Reorder, "reordered"),
        ] {
            if self.required.contains(&effect) {
                parts.push(format!("{} of {} {unit} {what}", counts.of(effect), counts.packets));
            }
        }
        if !self.ended.is_empty() {
            let ended: Vec<&str> = self.ended.iter().map(|effect| effect.name()).collect();
            let probes = if self.probes == 1 { "probe" } else { "probes" };
            parts.push(format!(
                "no more {effects} ({n} {probes})",
                effects = ended.join(", "),
                n = self.probes
            ));
        }
        for name in &self.too_rare {
            parts.push(format!(
                "{name} not checked: too rare to be detected with {n} probes",
                n = self.max_probes
            ));
        }
        parts.join(", ")
    }
}

/// Returns the number of test packets that are needed to distinguish loss from corruption. With fewer test packets,
/// random deviations could hide the injected loss. Returns `None` if the result exceeds 32 bits.
fn probes_to_separate_loss(shape: TrafficShape) -> Option<u32> {
    let loss = probability(shape.loss_ppm);
    let corrupt = probability(shape.corrupt_ppm);
    let both = 1.0 - (1.0 - loss) * (1.0 - corrupt);
    let probes = (SIGMAS * (deviation(corrupt) + deviation(both)) / (both - corrupt)).powi(2);
    (probes < f64::from(u32::MAX)).then_some(probes.ceil() as u32)
}

fn probability(ppm: u32) -> f64 {
    f64::from(ppm.min(1_000_000)) / 1e6
}

/// Returns the standard deviation of a random value that is 1 with the given probability, and 0 otherwise.
fn deviation(probability: f64) -> f64 {
    (probability * (1.0 - probability)).sqrt()
}

#[cfg(test)]
#[path = "shape_test_tests.rs"]
mod tests;
