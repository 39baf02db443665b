//! Converts between real time and the time of a run that is faster.
use crate::clock::skew_params::{self, MONOTONIC, SkewParams, UnskewedTimes};
use serde::{Deserialize, Serialize};

/// A change to a lower speed lies this far in the future, so that no process is ahead when it gets the new line.
const WRITE_TIME: i64 = 2_000_000;
/// A change to a higher speed lies this far in the past, because a coarse clock lags by up to one tick.
const TICK: i64 = 10_000_000;

/// The time of a run as a function of the machine's monotonic clock. The default is the real time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeLine {
    /// Real time of the last change, in nanoseconds.
    at: i64,
    /// Nanoseconds by which all clocks were ahead at this time.
    lead: i64,
    speed: u32,
}

impl Default for TimeLine {
    fn default() -> TimeLine {
        TimeLine {
            at: 0,
            lead: 0,
            speed: 1,
        }
    }
}

/// Returns the machine's monotonic clock in nanoseconds.
pub fn real_now() -> i64 {
    skew_params::read(libc::CLOCK_MONOTONIC)
}

impl TimeLine {
    /// Returns the factor by which time runs faster.
    pub fn speed(&self) -> u32 {
        self.speed
    }

    /// Returns the nanoseconds by which the clocks are ahead at a real time.
    pub fn lead_at(&self, real: i64) -> i64 {
        self.lead + (real - self.at) * (i64::from(self.speed) - 1)
    }

    /// Returns what the monotonic clock shows at a real time.
    pub fn time_at(&self, real: i64) -> i64 {
        real + self.lead_at(real)
    }

    /// Returns the real nanoseconds from the real time `now` until the monotonic clock shows `time`.
    pub fn real_wait(&self, now: i64, time: i64) -> i64 {
        let left = time.saturating_sub(self.time_at(now)).max(0).cast_unsigned();
        left.div_ceil(self.speed.into()).cast_signed()
    }

    /// Returns a line with another speed that is not behind this one at the real time `now`.
    pub fn with_speed(&self, speed: u32, now: i64) -> TimeLine {
        let at = match speed.cmp(&self.speed) {
            std::cmp::Ordering::Equal => return *self,
            std::cmp::Ordering::Less => now + WRITE_TIME,
            std::cmp::Ordering::Greater => now - TICK,
        };
        let lead = self.lead_at(at);
        TimeLine { at, lead, speed }
    }

    /// Returns the line that is ahead of this one by `time` nanoseconds.
    pub fn ahead_by(&self, time: i64) -> TimeLine {
        let lead = self.lead + time;
        TimeLine { lead, ..*self }
    }

    /// Returns the readings of all clocks on this line.
    pub(in crate::clock) fn readings(&self) -> UnskewedTimes {
        let real = UnskewedTimes::now();
        UnskewedTimes(real.0.map(|time| time + self.lead_at(real.0[MONOTONIC])))
    }

    /// Returns the parameters with which a process sees `skew` on top of this line.
    pub(in crate::clock) fn parameters(&self, skew: &SkewParams) -> SkewParams {
        SkewParams(std::array::from_fn(|n| {
            let at = self.at + offset_of(skew_params::ALL[n].id);
            skew.0[n].on_faster_clock(at, self.lead, self.speed.into())
        }))
    }
}

/// All lines so far.
#[derive(Default)]
pub(super) struct Past(Vec<Period>);

struct Period {
    line: TimeLine,
    /// The real time at which the line began, on three clocks.
    monotonic: i64,
    boot: i64,
    wall: i64,
    /// The earliest stamp of a file that belongs to this line.
    first_stamp: i64,
}

impl Past {
    pub fn add(&mut self, line: TimeLine) {
        let monotonic = real_now();
        let [boot, wall] = [libc::CLOCK_BOOTTIME, libc::CLOCK_REALTIME].map(|clock| monotonic + offset_of(clock));
        // Files get their stamps from a coarse clock, and a skip wakes their writers at once. The first line is a skip
        // from the real time.
        let is_skip = self.0.last().is_none_or(|period| period.line.at == line.at);
        let first_stamp = if is_skip {
            skew_params::read(libc::CLOCK_REALTIME_COARSE)
        } else {
            wall
        };
        self.0.push(Period {
            line,
            monotonic,
            boot,
            wall,
            first_stamp,
        });
    }

    /// Returns how far the clocks were ahead when a process began at the boot time `start`.
    pub fn lead_of_process(&self, start: i64) -> Option<i64> {
        let period = self.0.iter().rfind(|period| period.boot <= start)?;
        Some(period.line.lead_at(period.monotonic + start - period.boot))
    }

    /// Returns how far the clocks were ahead when the kernel gave `stamp` to a file.
    pub fn lead_of_file(&self, stamp: i64) -> Option<i64> {
        let period = self.0[..self.0.partition_point(|period| period.first_stamp <= stamp)].last()?;
        Some(period.line.lead_at(period.monotonic + stamp - period.wall))
    }
}

/// Returns how far a clock is ahead of the monotonic one. The speed multiplies the error, so the best of some readings
/// counts.
pub(super) fn offset_of(clock: libc::clockid_t) -> i64 {
    if clock == libc::CLOCK_MONOTONIC {
        return 0;
    }
    let attempt = |_| {
        let before = real_now();
        let time = skew_params::read(clock);
        let after = real_now();
        (after - before, time - before.midpoint(after))
    };
    (0..3).map(attempt).min().map_or(0, |(_, offset)| offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::{ClockOffset, Skew};

    const SECOND: i64 = 1_000_000_000;

    #[test]
    fn no_change_of_the_speed_sets_the_time_back() {
        let mut line = TimeLine::default();
        let mut now = 100 * SECOND;
        for speed in [20, 1, 7, 40, 3, 1] {
            let next = line.with_speed(speed, now);
            assert!((0..SECOND / 2).contains(&(next.time_at(now) - line.time_at(now))));
            assert_eq!(
                next.time_at(now + SECOND) - next.time_at(now),
                SECOND * i64::from(speed)
            );
            assert_eq!(next.real_wait(now, next.time_at(now + SECOND)), SECOND);
            line = next;
            now += SECOND;
        }
        assert_eq!(line.real_wait(now, i64::MIN), 0);
    }

    #[test]
    fn a_skew_applies_to_the_faster_time() {
        let line = TimeLine::default().with_speed(12, real_now() - 50 * SECOND);
        let skew = Skew {
            offset: ClockOffset(-3 * SECOND),
            rate_ppm: 1_500_000,
            ..Skew::default()
        };
        let skew = SkewParams::default().with_skew(&skew, &line.readings());
        let combined = line.parameters(&skew);
        let real = real_now() + 7 * SECOND;
        let expected = skew.0[MONOTONIC].skewed_time(line.time_at(real));
        assert!((combined.0[MONOTONIC].skewed_time(real) - expected).abs() < 1000);
        assert!(expected > line.time_at(real) + 38 * SECOND);
    }
}
