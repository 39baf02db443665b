//! Simulates the clocks of a host, and clock faults.
//!
//! Each host has a real-time (wall) clock and a monotonic clock. A clock fault changes one or both clocks of a host
//! ([`Skew`]). The simulated protocol can read both clocks. While a process runs, its monotonic time never decreases.
//! *True time* is the simulator's own time, which no fault changes. The duration of a timer is measured in true time,
//! even if the host's clock runs at a wrong rate.
use splitbrain_core::{ClockOffset, Nanos, Skew, SkewedClocks};

/// Wall-clock time at the start of every simulation, as Unix time.
const START_DATE: Nanos = Nanos::secs(1_800_000_000);

/// Difference between a clock and the true time, in nanoseconds.
type Difference = i128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClockKind {
    Realtime,
    Monotonic,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HostClocks {
    skew: Skew,
    is_skewed: bool,
    /// Simulator time at which the current skew began.
    since: Nanos,
}

impl HostClocks {
    pub(crate) fn new(skew: Skew, since: Nanos) -> HostClocks {
        HostClocks {
            skew,
            is_skewed: !skew.is_none(),
            since,
        }
    }

    /// Returns the monotonic time that the processes of the host read.
    #[inline]
    pub(crate) fn monotonic(&self, now: Nanos) -> Nanos {
        if !self.is_skewed {
            return now;
        }
        let time = Difference::from(now.0) + self.difference(ClockKind::Monotonic, now);
        Nanos(u64::try_from(time.max(0)).unwrap_or(u64::MAX))
    }

    /// Returns the host's wall-clock time as Unix time, including any skew.
    #[inline]
    pub(crate) fn realtime(&self, now: Nanos) -> Nanos {
        if !self.is_skewed {
            return START_DATE + now;
        }
        let time = Difference::from((START_DATE + now).0) + self.difference(ClockKind::Realtime, now);
        Nanos(u64::try_from(time.max(0)).unwrap_or(u64::MAX))
    }

    /// Checks that the wall clock and the monotonic clock show the expected skew. Returns the observed skew as text.
    pub(crate) fn verify(&self, expected: Skew) -> Result<String, String> {
        let realtime = self.verify_clock(ClockKind::Realtime, expected, self.since)?;
        let monotonic = self.verify_clock(ClockKind::Monotonic, expected, self.since)?;
        Ok(format!("realtime {realtime}, monotonic {monotonic}"))
    }

    fn difference(&self, clock: ClockKind, now: Nanos) -> Difference {
        if !self.is_skewed || !affects(self.skew, clock) {
            return 0;
        }
        let Skew {
            offset: ClockOffset(offset),
            rate_ppm,
            strobe,
            ..
        } = self.skew;
        let elapsed = now - self.since;
        let is_off = strobe > Nanos::ZERO && (elapsed.0 / strobe.0) % 2 == 1;
        let offset = if is_off { 0 } else { Difference::from(offset) };
        let drift =
            Difference::from(elapsed.0) * (Difference::from(rate_ppm) - Difference::from(Skew::NORMAL_RATE_PPM));
        offset + drift.div_euclid(Difference::from(Skew::NORMAL_RATE_PPM))
    }

    fn verify_clock(&self, clock: ClockKind, expected: Skew, now: Nanos) -> Result<String, String> {
        let at = |now| self.difference(clock, now);
        let first = at(now);
        let drift = at(now + Nanos::secs(1)) - at(now);
        if !affects(expected, clock) || expected.is_none() {
            return match (first, drift) {
                (0, 0) => Ok("true".to_string()),
                _ => Err(format!("a clock that was to be true is {first} ns off")),
            };
        }
        let offset = Difference::from(expected.offset.0);
        if first != offset {
            return Err(format!("a clock is {first} ns off, and should be {offset}"));
        }
        if expected.strobe > Nanos::ZERO {
            let turned = at(now + expected.strobe) - at(now + expected.strobe - Nanos(1));
            // Rounding errors of a few nanoseconds are allowed.
            if (turned + offset).abs() > 10 {
                return Err(format!(
                    "a strobed clock turned by {turned} ns, and should by {}",
                    -offset
                ));
            }
        }
        // A rate difference of 1 ppm changes the clock by 1000 ns per second.
        let rate = (Difference::from(expected.rate_ppm) - Difference::from(Skew::NORMAL_RATE_PPM)) * 1_000;
        if expected.strobe == Nanos::ZERO && drift != rate {
            return Err(format!("a clock drifts by {drift} ns a second, and should by {rate}"));
        }
        let shown = Skew {
            clocks: SkewedClocks::Both,
            ..expected
        };
        Ok(format!("reads {shown}"))
    }
}

fn affects(skew: Skew, clock: ClockKind) -> bool {
    match skew.clocks {
        SkewedClocks::Both => true,
        SkewedClocks::Realtime => clock == ClockKind::Realtime,
        SkewedClocks::Monotonic => clock == ClockKind::Monotonic,
    }
}
