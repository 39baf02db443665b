//! Converts times from a host's clock to the runner's clock (both `CLOCK_MONOTONIC_RAW`). A converted time is an
//! interval that contains the exact time.
//!
//! A *probe* is a packet that tests a link between two hosts. The *flight time* of a probe is the time between its
//! departure and its arrival. To compute the flight time, the runner must know the difference between the clocks of the
//! sender and the receiver.
//!
//! The runner estimates clock differences with heartbeats. The answer to a heartbeat contains the time on the host's
//! clock. The host reads its clock after the runner has sent the heartbeat, and before the answer arrives. Each
//! heartbeat therefore gives a lower and an upper bound for the clock difference. [`ClockBounds`] combines the bounds
//! of the latest heartbeats, and takes the possible clock drift into account.
//!
//! Caveat: [`MAX_DRIFT_PPM`] is an assumption. The real drift can exceed this value, for example after a machine was
//! suspended. Two heartbeats can then give intervals that do not overlap. In this case, the conversion returns a wider
//! interval that covers both.
use splitbrain_core::Nanos;
use splitbrain_probes::{NanosRange, to_i64};
use std::collections::VecDeque;

/// Assumed maximum drift between two clocks in parts per million. The drift of quartz clocks is below 100 ppm. The
/// clock of a virtual machine can drift by more than 100 ppm.
const MAX_DRIFT_PPM: i64 = 500;
/// Number of heartbeats that are stored per host.
const MAX_READINGS: usize = 16;

/// Measurements of one host's clock (`CLOCK_MONOTONIC_RAW`).
#[derive(Clone, Debug, Default)]
pub(super) struct ClockBounds(VecDeque<Reading>);

#[derive(Clone, Copy, Debug)]
struct Reading {
    /// Time on the host's clock, in ns.
    raw: i64,
    /// Earliest and latest time, on the runner's clock, at which the host can have read its own clock.
    control: NanosRange,
}

impl ClockBounds {
    /// Adds a measurement: the host's clock showed `raw` at a time between `sent` and `received`. `sent` and `received`
    /// are times on the runner's clock.
    pub fn add_measurement(&mut self, raw: Nanos, sent: Nanos, received: Nanos) {
        if self.0.len() == MAX_READINGS {
            self.0.pop_front();
        }
        self.0.push_back(Reading {
            raw: to_i64(raw),
            control: NanosRange {
                min: to_i64(sent),
                max: to_i64(received),
            },
        });
    }

    pub fn is_measured(&self) -> bool {
        !self.0.is_empty()
    }

    /// Converts `raw`, a time on the host's clock, to an interval on the runner's clock. Returns `None` if the host has
    /// not answered a heartbeat yet.
    pub fn to_runner_time(&self, raw: Nanos) -> Option<NanosRange> {
        let mut bounds = self.0.iter().map(|reading| {
            let elapsed = to_i64(raw) - reading.raw;
            // The possible clock drift is rounded up, so that the bounds are never too narrow.
            let drift = elapsed.abs() * MAX_DRIFT_PPM / 1_000_000 + 1;
            NanosRange {
                min: reading.control.min + elapsed - drift,
                max: reading.control.max + elapsed + drift,
            }
        });
        let first = bounds.next()?;
        let mut intersection = first;
        let mut hull = first;
        for NanosRange { min, max } in bounds {
            intersection = NanosRange {
                min: intersection.min.max(min),
                max: intersection.max.min(max),
            };
            hull = NanosRange {
                min: hull.min.min(min),
                max: hull.max.max(max),
            };
        }
        let consistent = intersection.min <= intersection.max;
        Some(if consistent { intersection } else { hull })
    }
}

/// Reads `CLOCK_MONOTONIC_RAW` on the runner's machine.
pub(super) fn raw_now() -> Nanos {
    let time = nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC_RAW).expect("every Linux has this clock");
    std::time::Duration::from(time).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn ms(n: u64) -> Nanos {
        Nanos(n * MS)
    }

    #[test]
    fn bounds_contain_the_true_time() {
        // In this test, the host's clock is 1000 ms ahead and runs 400 ppm too fast.
        let host = |control: u64| Nanos(1_000 * MS + control + control * 400 / 1_000_000);
        let mut clock = ClockBounds::default();
        assert_eq!(clock.to_runner_time(ms(5)), None);
        for beat in 0..40_u64 {
            let sent = beat * 500 * MS;
            let read = sent + (beat * 7 % 11) * MS / 20;
            clock.add_measurement(host(read), Nanos(sent), Nanos(sent + MS / 2 + 1));
        }
        for t in (15_000..21_000).map(|t| t * MS) {
            let range = clock.to_runner_time(host(t)).unwrap();
            assert!(range.min <= t as i64 && t as i64 <= range.max, "{t} {range:?}");
        }
        let width = clock.to_runner_time(host(19_500 * MS)).unwrap().width();
        assert!(width < 500_000, "{width}");
    }

    #[test]
    fn contradicting_readings_give_their_hull() {
        let mut clock = ClockBounds::default();
        clock.add_measurement(ms(100), ms(0), ms(1));
        clock.add_measurement(ms(200), ms(5_000), ms(5_001));
        let range = clock.to_runner_time(ms(200)).unwrap();
        assert!(
            range.min < 102 * MS as i64 && range.max >= 5_001 * MS as i64,
            "{range:?}"
        );
    }
}
