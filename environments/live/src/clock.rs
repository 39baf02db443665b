//! The clock of the history.
use splitbrain_core::Nanos;
use splitbrain_host::clock::pace::{TimeLine, real_now};
use splitbrain_host::network::monotonic_raw_now;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The rates of the monotonic and the raw clock are assumed to differ by at most one part in this many.
const DRIFT_DIVISOR: i64 = 1000;

/// Monotonic clock of the control process, which jumps with the hosts. It starts at zero.
#[derive(Clone)]
pub(crate) struct Clock {
    start: i64,
    /// Each line that the clock has followed, with the real time at which it began to.
    lines: Arc<Mutex<Vec<(i64, TimeLine)>>>,
}

impl Clock {
    pub fn start() -> Clock {
        let start = real_now();
        let lines = Arc::default();
        Clock { start, lines }
    }

    fn lines(&self) -> MutexGuard<'_, Vec<(i64, TimeLine)>> {
        self.lines.lock().expect("the mutex is not poisoned")
    }

    pub fn line(&self) -> TimeLine {
        line_at(&self.lines(), i64::MAX)
    }

    pub fn jump(&self, time: Nanos) {
        let mut lines = self.lines();
        let line = line_at(&lines, i64::MAX).ahead_by(time.0.cast_signed());
        lines.push((real_now(), line));
    }

    pub fn now(&self) -> Nanos {
        self.time_at(real_now())
    }

    /// Returns what the clock showed at a real time, or zero before its start.
    fn time_at(&self, real: i64) -> Nanos {
        Nanos(
            (real + line_at(&self.lines(), real).lead - self.start)
                .max(0)
                .cast_unsigned(),
        )
    }

    /// Returns a period of this clock that contains a past period of `CLOCK_MONOTONIC_RAW`.
    pub fn period_around(&self, from: Nanos, to: Nanos) -> (Nanos, Nanos) {
        let before = real_now();
        let raw = monotonic_raw_now();
        let after = real_now();
        let [oldest, newest] = [from, to].map(|time| raw.0.saturating_sub(time.0).cast_signed());
        (
            self.time_at(before - oldest - oldest / DRIFT_DIVISOR),
            self.time_at(after - newest + newest / DRIFT_DIVISOR),
        )
    }

    /// Returns the moment at which the clock shows `time`, unless it jumps.
    pub fn instant_of(&self, time: Nanos) -> Instant {
        // The time is limited, because a time in the far future could cause an integer overflow.
        let time = time.min(self.now() + Nanos::secs(365 * 24 * 3600));
        Instant::now() + Duration::from(time - self.now())
    }
}

fn line_at(lines: &[(i64, TimeLine)], real: i64) -> TimeLine {
    let latest = lines[..lines.partition_point(|(since, _)| *since <= real)].last();
    latest.map(|(_, line)| *line).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_past_period_keeps_the_time_that_it_had() {
        let clock = Clock::start();
        let readings = [20, 1, 40, 3].map(|seconds| {
            clock.jump(Nanos::secs(seconds));
            (monotonic_raw_now(), clock.now(), monotonic_raw_now())
        });
        for (before, shown, after) in readings {
            let (from, to) = clock.period_around(before, after);
            assert!(from <= shown && shown <= to && to <= clock.now(), "{from} {shown} {to}");
        }
        assert_eq!(clock.period_around(Nanos(1), Nanos(2)), (Nanos::ZERO, Nanos::ZERO));
    }
}
