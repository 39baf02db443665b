//! Proves from inside a host that its clocks and its sleeps have the speed of the run.
//!
//! The probe is an ordinary program of the host. It sleeps, and reads each clock between two readings of the real time,
//! which it gets as the block in the vDSO does.
use super::calls::REAL_TIME_MARK;
use super::line::{TimeLine, offset_of};
use super::waits::{MILLI, SECOND};
use crate::clock::skew_params::read;
use serde::{Deserialize, Serialize};
use splitbrain_core::Nanos;
use std::time::Duration;

/// Real time for which the probe sleeps.
const SLEEP: i64 = 30 * MILLI;
/// Number of sleeps after which a host that is always late has failed. A busy machine can prolong each one.
const ATTEMPTS: usize = 5;
const CLOCKS: [(libc::clockid_t, &str); 2] = [(libc::CLOCK_MONOTONIC, "monotonic"), (libc::CLOCK_REALTIME, "realtime")];

/// What a probe has seen.
#[derive(Debug, Serialize, Deserialize)]
pub struct Readings {
    /// Real times before and after the clocks were read.
    real: [i64; 2],
    clocks: [i64; 2],
    /// Requested time and real time of the shortest sleep.
    sleep: [i64; 2],
}

fn real_time() -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    let clock = libc::CLOCK_MONOTONIC;
    let mark = REAL_TIME_MARK as usize;
    // SAFETY: the pointer refers to a valid timespec.
    unsafe {
        libc::syscall(
            libc::SYS_clock_gettime,
            clock,
            &raw mut time,
            0_usize,
            0_usize,
            0_usize,
            mark,
        )
    };
    time.tv_sec * SECOND + time.tv_nsec
}

/// Sleeps for `requested` nanoseconds, and prints the [`Readings`].
pub(super) fn run(requested: u64) -> i32 {
    let mut shortest = i64::MAX;
    for _ in 0..ATTEMPTS {
        let before = real_time();
        std::thread::sleep(Duration::from_nanos(requested));
        shortest = shortest.min(real_time() - before);
        if shortest < SLEEP + SLEEP / 2 {
            break;
        }
    }
    let before = real_time();
    let clocks = CLOCKS.map(|(clock, _)| read(clock));
    let after = real_time();
    let real = [before, after];
    let sleep = [requested.cast_signed(), shortest];
    println!("{}", serde_json::json!(Readings { real, clocks, sleep }));
    0
}

impl Readings {
    /// Returns the argument of the probe for a host on `line`.
    pub fn argument(line: &TimeLine) -> String {
        (SLEEP * i64::from(line.speed())).to_string()
    }

    /// Describes the readings. Fails if they do not lie on `line`.
    pub fn check(&self, line: &TimeLine) -> Result<String, String> {
        let [earliest, latest] = self.real.map(|real| line.time_at(real));
        for (shown, (clock, name)) in self.clocks.into_iter().zip(CLOCKS) {
            if !(earliest - 10 * MILLI..=latest + 10 * MILLI).contains(&(shown - offset_of(clock))) {
                return Err(format!("the {name} clock of a probe does not show the time of the run"));
            }
        }
        Ok(format!(
            "{}, and the clocks show the time of the run",
            self.check_sleep()?
        ))
    }

    /// Describes the sleep. Fails if it has not become shorter.
    pub fn check_sleep(&self) -> Result<String, String> {
        let [requested, real] = self.sleep.map(|time| Nanos::millis((time / MILLI).cast_unsigned()));
        let seen = format!("a sleep of {requested} took {real} of real time");
        // Halfway to the unchanged length, a sleep is no longer only late.
        match (SLEEP - MILLI..SLEEP.midpoint(self.sleep[0]).max(2 * SLEEP)).contains(&self.sleep[1]) {
            true => Ok(seen),
            false => Err(seen),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::real_now;
    use super::*;

    #[test]
    fn real_clocks_and_real_sleeps_are_no_proof() {
        let line = TimeLine::default().with_speed(10, real_now() - SECOND);
        let now = real_now();
        let check = |lead: [i64; 2], slept| {
            let clocks = [0, 1].map(|n| now + offset_of(CLOCKS[n].0) + lead[n]);
            Readings {
                real: [now, now],
                clocks,
                sleep: [10 * SLEEP, slept],
            }
            .check(&line)
            .is_ok()
        };
        let lead = line.lead_at(now);
        assert!(check([lead, lead], SLEEP));
        assert!(!check([0, lead], SLEEP) && !check([lead, 0], SLEEP));
        assert!(!check([lead, lead], 10 * SLEEP) && !check([lead, lead], SLEEP / 2));
    }
}
