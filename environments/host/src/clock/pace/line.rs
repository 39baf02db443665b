//! Converts between real time and the time of a run that jumps.
use crate::clock::skew_params::{self, SkewParams, UnskewedTimes};
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

static FIRST_LEAD: OnceLock<i64> = OnceLock::new();
static SKIPPED: AtomicU64 = AtomicU64::new(0);

/// The time of a run between two jumps. The default is the real time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeLine {
    /// Nanoseconds by which all clocks are ahead.
    pub lead: i64,
}

/// Returns the machine's monotonic clock in nanoseconds.
pub fn real_now() -> i64 {
    skew_params::read(libc::CLOCK_MONOTONIC)
}

/// Returns the time that the hosts of this process have skipped. Its own threads keep the real time.
pub fn skipped_here() -> Nanos {
    Nanos(SKIPPED.load(Ordering::Relaxed))
}

impl TimeLine {
    /// Returns what the monotonic clock of the hosts shows.
    pub fn now(self) -> i64 {
        real_now() + self.lead
    }

    /// Returns the line that is ahead of this one by `time` nanoseconds.
    pub fn ahead_by(self, time: i64) -> TimeLine {
        TimeLine { lead: self.lead + time }
    }

    /// Updates [`skipped_here`].
    pub(crate) fn publish(self) {
        let skipped = self.lead - FIRST_LEAD.get_or_init(|| self.lead);
        SKIPPED.store(skipped.max(0).cast_unsigned(), Ordering::Relaxed);
    }

    /// Returns the readings of all clocks on this line.
    pub(in crate::clock) fn readings(self) -> UnskewedTimes {
        UnskewedTimes(UnskewedTimes::now().0.map(|time| time + self.lead))
    }

    /// Returns the parameters with which a process sees `skew` on top of this line.
    pub(in crate::clock) fn parameters(self, skew: &SkewParams) -> SkewParams {
        SkewParams(skew.0.map(|clock| clock.ahead_by(self.lead)))
    }
}

/// All lines so far.
#[derive(Default)]
pub(super) struct Past(Vec<Period>);

struct Period {
    lead: i64,
    /// The real boot time at which the line began.
    boot: i64,
    /// The earliest stamp of a file that belongs to this line. Files get their stamps from a coarse clock, and a jump
    /// wakes their writers at once.
    first_stamp: i64,
}

impl Past {
    pub fn add(&mut self, line: TimeLine) {
        self.0.push(Period {
            lead: line.lead,
            boot: skew_params::read(libc::CLOCK_BOOTTIME),
            first_stamp: skew_params::read(libc::CLOCK_REALTIME_COARSE),
        });
    }

    fn last_lead(&self, has_begun: impl FnMut(&Period) -> bool) -> Option<i64> {
        Some(self.0[..self.0.partition_point(has_begun)].last()?.lead)
    }

    /// Returns how far the clocks were ahead at the real boot time `time`.
    pub fn lead_at_boot_time(&self, time: i64) -> Option<i64> {
        self.last_lead(|period| period.boot <= time)
    }

    /// Returns how far the clocks were ahead when the kernel gave `stamp` to a file.
    pub fn lead_of_file(&self, stamp: i64) -> Option<i64> {
        self.last_lead(|period| period.first_stamp <= stamp)
    }
}

/// Returns how far a clock is ahead of the monotonic one. The best of some readings counts.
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
    use crate::clock::skew_params::MONOTONIC;
    use splitbrain_core::{ClockOffset, Skew};

    const SECOND: i64 = 1_000_000_000;

    #[test]
    fn a_skew_applies_to_the_skipped_time_too() {
        let skew = Skew {
            offset: ClockOffset(-3 * SECOND),
            rate_ppm: 1_500_000,
            ..Skew::default()
        };
        let before = TimeLine { lead: 50 * SECOND };
        let readings = before.readings();
        let skew = SkewParams::default().with_skew(&skew, &readings);
        let start = readings.0[MONOTONIC];
        let after = before.ahead_by(100 * SECOND).parameters(&skew);
        assert_eq!(
            after.0[MONOTONIC].skewed_time(start - before.lead),
            start + 147 * SECOND
        );
    }
}
