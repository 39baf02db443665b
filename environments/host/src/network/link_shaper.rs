//! Simulates how one direction of a link affects a frame.
//!
//! Given the length of a frame and the current time, a [`LinkShaper`] returns a [`TransmitOutcome`]. The frame is lost,
//! or the link delivers one or two copies. The same seed and the same calls always give the same results. All
//! parameters have the same meaning as in Linux's netem (Hemminger, "Network emulation with NetEm", 2005). The faults
//! are applied in this order:
//!
//! - `loss` decides whether the frame is lost. A lost frame does not count towards the rate limit.
//! - `duplicate` decides whether the link delivers a second copy of the frame. Each copy has its own random delay.
//! - `rate` limits the number of bytes per second. A frame that would wait longer than [`MAX_QUEUEING_DELAY`] is
//!   dropped.
//! - `delay` and `jitter` determine how long a frame is delayed. The delay has a uniform distribution in
//!   `delay - jitter ..= delay + jitter` and is never negative. Jitter can change the order of the frames.
//! - `reorder` is the probability that a frame skips the delay. On a link without a delay, reordering has no effect.
//! - `corrupt` flips one bit of the frame ([`bit_to_flip`]).
//!
//! Only bits after the IP header are flipped. The checksum of TCP, UDP or ICMP covers these bits, so the receiver
//! detects the corruption.
//!
//! Caveats: each frame is lost independently, so there are no bursts of losses. The rate limit does not count the
//! preamble and the checksum of Ethernet frames. If a program disables the checksum of UDP over IPv4, the receiver does
//! not detect a flipped bit.
use rand::{Rng as _, RngExt as _};
use splitbrain_core::seed::Rng;
use splitbrain_core::{Nanos, TrafficShape};

/// Maximum time that a frame waits for earlier frames on a link with a limited rate.
pub const MAX_QUEUEING_DELAY: Nanos = Nanos::secs(1);
/// Maximum number of delayed frames that can be queued on one link.
pub const MAX_QUEUED_FRAMES: u64 = 10_000;
/// Maximum total size of the delayed frames queued on one link, in bytes.
pub const MAX_QUEUED_BYTES: u64 = 16 << 20;

/// State of one direction of a link.
pub struct LinkShaper {
    shape: TrafficShape,
    /// Whether the link ignores all faults ([`LinkShaper::disable_link_faults`]).
    ignores: bool,
    rng: Rng,
    free_at: Nanos,
}

/// Copy of a frame that the link delivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameDelivery {
    /// Time at which the packet leaves the link.
    pub delivery_time: Nanos,
    /// Random number that selects the bit to flip, if the copy is corrupted.
    pub bit_flip_seed: Option<u64>,
    /// Whether this frame bypassed the link's delay to simulate reordering.
    pub skipped_delay: bool,
}

/// Effect of a link on one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransmitOutcome {
    /// The frame was dropped at random.
    Lost,
    /// The link delivers the frame, unless the buffer of the link is full.
    Passed {
        /// The original frame, or `None` if the buffer of the link was full.
        first: Option<FrameDelivery>,
        /// Duplicate of the frame. `None` means that the frame was not duplicated. `Some(None)` means that the
        /// duplicate was dropped because the link's buffer was full.
        second: Option<Option<FrameDelivery>>,
    },
}

impl LinkShaper {
    /// Creates a link without faults. `rng` provides the random numbers of the link.
    pub fn new(rng: Rng) -> LinkShaper {
        LinkShaper {
            shape: TrafficShape::default(),
            ignores: false,
            rng,
            free_at: Nanos::ZERO,
        }
    }

    /// Returns the current link faults.
    pub fn shape(&self) -> TrafficShape {
        self.shape
    }

    /// Sets the faults of the link, such as delay and loss, to `shape`. Also resets the rate limiter, so that new
    /// frames do not wait for earlier ones.
    pub fn set_shape(&mut self, shape: TrafficShape) {
        self.shape = shape;
        self.clear_backlog();
    }

    /// Disables all current and future link faults. Only self-tests use this method.
    pub fn disable_link_faults(&mut self) {
        self.ignores = true;
    }

    /// Marks the link as idle, so that earlier frames do not delay new frames.
    pub fn clear_backlog(&mut self) {
        self.free_at = Nanos::ZERO;
    }

    /// Decides whether and when a frame is delivered. The frame has `len` bytes and enters the link at the time `now`.
    pub fn transmit(&mut self, now: Nanos, len: usize) -> TransmitOutcome {
        if self.ignores || self.shape == TrafficShape::default() {
            let first = Some(FrameDelivery {
                delivery_time: now,
                bit_flip_seed: None,
                skipped_delay: false,
            });
            return TransmitOutcome::Passed { first, second: None };
        }
        if self.chance(self.shape.loss_ppm) {
            return TransmitOutcome::Lost;
        }
        let twice = self.chance(self.shape.duplicate_ppm);
        let first = self.copy(now, len);
        let second = twice.then(|| self.copy(now, len));
        TransmitOutcome::Passed { first, second }
    }

    fn copy(&mut self, now: Nanos, len: usize) -> Option<FrameDelivery> {
        let sent = self.wire(now, len)?;
        let flip = self.chance(self.shape.corrupt_ppm).then(|| self.rng.next_u64());
        let early = self.chance(self.shape.reorder_ppm);
        let at = if early { sent } else { sent + self.delay() };
        Some(FrameDelivery {
            delivery_time: at,
            bit_flip_seed: flip,
            skipped_delay: early,
        })
    }

    /// Returns the time at which the link has transmitted the last byte of the frame. Returns `None` if the frame would
    /// wait too long.
    fn wire(&mut self, now: Nanos, len: usize) -> Option<Nanos> {
        let rate = u128::from(self.shape.max_bytes_per_second);
        if rate == 0 {
            return Some(now);
        }
        let start = self.free_at.max(now);
        if start - now > MAX_QUEUEING_DELAY {
            return None;
        }
        let span = (len as u128 * 1_000_000_000).div_ceil(rate);
        self.free_at = start + Nanos(u64::try_from(span).unwrap_or(u64::MAX));
        Some(self.free_at)
    }

    fn delay(&mut self) -> Nanos {
        let TrafficShape { delay, jitter, .. } = self.shape;
        if jitter == Nanos::ZERO {
            return delay;
        }
        Nanos(self.rng.random_range((delay - jitter).0..=(delay + jitter).0))
    }

    fn chance(&mut self, ppm: u32) -> bool {
        ppm > 0 && self.rng.random_range(0..1_000_000) < ppm
    }
}

/// Selects one bit after the packet's IP header. The value of `random` determines which bit. Returns the index of the
/// byte and the mask of the bit, or `None` if the packet has no data after the IP header.
pub fn bit_to_flip(packet: &[u8], random: u64) -> Option<(usize, u8)> {
    let be16 = |at: usize| {
        Some(usize::from(u16::from_be_bytes([
            *packet.get(at)?,
            *packet.get(at + 1)?,
        ])))
    };
    let (header, total) = match packet.first()? >> 4 {
        4 => (usize::from(packet[0] & 0x0f) * 4, be16(2)?),
        6 => (40, 40 + be16(4)?),
        _ => return None,
    };
    let bytes = total.min(packet.len()).checked_sub(header).filter(|n| *n > 0)?;
    let bit = random % (bytes as u64 * 8);
    Some((header + (bit / 8) as usize, 1 << (bit % 8)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::seed::rng_for_label;

    const SEED: u64 = 7;
    const N: usize = 10_000;

    fn shaper(shape: TrafficShape) -> LinkShaper {
        let mut shaper = LinkShaper::new(rng_for_label(SEED, "test"));
        shaper.set_shape(shape);
        shaper
    }

    /// Returns the results for `N` frames of 100 bytes, with one frame per millisecond.
    fn fates(shape: TrafficShape) -> Vec<(Nanos, TransmitOutcome)> {
        let mut shaper = shaper(shape);
        let at = |i: usize| Nanos::millis(i as u64);
        (0..N).map(|i| (at(i), shaper.transmit(at(i), 100))).collect()
    }

    fn firsts(fates: &[(Nanos, TransmitOutcome)]) -> impl Iterator<Item = (Nanos, FrameDelivery)> + '_ {
        fates.iter().filter_map(|(now, fate)| match fate {
            TransmitOutcome::Passed { first: Some(c), .. } => Some((*now, *c)),
            _ => None,
        })
    }

    /// Checks that the fraction `count / N` matches the probability `ppm` within four standard deviations.
    #[track_caller]
    fn check_share(count: usize, ppm: u32) {
        let p = f64::from(ppm) / 1e6;
        let mean = N as f64 * p;
        let dev = (N as f64 * p * (1.0 - p)).sqrt();
        assert!(
            (count as f64 - mean).abs() <= 4.0 * dev,
            "{count} of {N}, {mean} expected, seed {SEED}"
        );
    }

    #[test]
    fn a_clean_link_passes_everything_at_once() {
        for (now, fate) in fates(TrafficShape::default()) {
            let first = Some(FrameDelivery {
                delivery_time: now,
                bit_flip_seed: None,
                skipped_delay: false,
            });
            assert_eq!(fate, TransmitOutcome::Passed { first, second: None });
        }
    }

    #[test]
    fn loss_duplication_corruption_and_reordering_come_as_often_as_asked() {
        for ppm in [1_000, 100_000, 500_000] {
            let loss = fates(TrafficShape {
                loss_ppm: ppm,
                ..TrafficShape::default()
            });
            check_share(loss.iter().filter(|(_, f)| *f == TransmitOutcome::Lost).count(), ppm);
            let twice = fates(TrafficShape {
                duplicate_ppm: ppm,
                ..TrafficShape::default()
            });
            let is_twice = |f: &TransmitOutcome| {
                matches!(
                    f,
                    TransmitOutcome::Passed {
                        second: Some(Some(_)),
                        ..
                    }
                )
            };
            check_share(twice.iter().filter(|(_, f)| is_twice(f)).count(), ppm);
            let corrupt = fates(TrafficShape {
                corrupt_ppm: ppm,
                ..TrafficShape::default()
            });
            check_share(firsts(&corrupt).filter(|(_, c)| c.bit_flip_seed.is_some()).count(), ppm);
            let early = fates(TrafficShape {
                reorder_ppm: ppm,
                delay: Nanos::millis(9),
                ..TrafficShape::default()
            });
            check_share(
                firsts(&early)
                    .filter(|(now, c)| c.skipped_delay && c.delivery_time == *now)
                    .count(),
                ppm,
            );
        }
    }

    #[test]
    fn always_is_always() {
        let lost = fates(TrafficShape {
            loss_ppm: 1_000_000,
            ..TrafficShape::default()
        });
        assert!(lost.iter().all(|(_, f)| *f == TransmitOutcome::Lost));
    }

    #[test]
    fn jitter_is_uniform_around_the_delay() {
        let all = fates(TrafficShape {
            delay: Nanos::millis(50),
            jitter: Nanos::millis(10),
            ..TrafficShape::default()
        });
        let spans: Vec<u64> = firsts(&all).map(|(now, c)| (c.delivery_time - now).0).collect();
        assert_eq!(spans.len(), N);
        assert!(spans.iter().all(|s| (40_000_000..=60_000_000).contains(s)));
        check_share(spans.iter().filter(|s| **s < 45_000_000).count(), 250_000);
        check_share(spans.iter().filter(|s| **s >= 55_000_000).count(), 250_000);
    }

    #[test]
    fn jitter_above_the_delay_never_turns_time_back() {
        let all = fates(TrafficShape {
            delay: Nanos::millis(1),
            jitter: Nanos::millis(5),
            ..TrafficShape::default()
        });
        assert!(firsts(&all).all(|(now, c)| now <= c.delivery_time && c.delivery_time <= now + Nanos::millis(6)));
    }

    #[test]
    fn a_rate_sends_one_frame_after_the_other_and_drops_a_long_backlog() {
        let mut shaper = shaper(TrafficShape {
            max_bytes_per_second: 1_000,
            delay: Nanos::millis(5),
            ..TrafficShape::default()
        });
        let mut at = |now| match shaper.transmit(now, 100) {
            TransmitOutcome::Passed { first, second: None } => first.map(|c| c.delivery_time),
            other => panic!("{other:?}"),
        };
        // At this rate, the link needs 100 ms to transmit a frame of 100 bytes. Eleven frames are accepted before the
        // wait exceeds one second.
        for i in 1..=11 {
            assert_eq!(at(Nanos::ZERO), Some(Nanos::millis(100 * i + 5)));
        }
        assert_eq!(at(Nanos::ZERO), None);
        assert_eq!(at(Nanos::millis(100)), Some(Nanos::millis(1205)));
        assert_eq!(
            at(Nanos::secs(9)),
            Some(Nanos::millis(9105)),
            "idle time does not increase the later rate"
        );
    }

    #[test]
    fn a_frame_that_takes_long_still_passes_an_idle_wire() {
        let mut shaper = shaper(TrafficShape {
            max_bytes_per_second: 10,
            ..TrafficShape::default()
        });
        let TransmitOutcome::Passed { first: Some(c), .. } = shaper.transmit(Nanos::ZERO, 1000) else {
            panic!("dropped")
        };
        assert_eq!(c.delivery_time, Nanos::secs(100));
    }

    #[test]
    fn one_seed_gives_one_list_of_fates() {
        let shape = TrafficShape {
            delay: Nanos::millis(3),
            jitter: Nanos::millis(2),
            loss_ppm: 50_000,
            duplicate_ppm: 50_000,
            reorder_ppm: 50_000,
            corrupt_ppm: 50_000,
            max_bytes_per_second: 1 << 20,
        };
        assert_eq!(fates(shape), fates(shape));
    }
}
