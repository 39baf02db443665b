//! Skews the clock of a whole host. `clock_settime` changes the time of day, and `adjtimex` changes the rate of the
//! clock.
//!
//! The kernel allows only some clock faults. A program can set the time of day, but not the monotonic clock. The clock
//! rate can be changed by at most 10 %. A rate change also affects the monotonic clock. The kernel parameters `tick`
//! (coarse) and `freq` (fine) determine the rate of the clock.
//!
//! This module measures time with `CLOCK_MONOTONIC_RAW`, because neither `clock_settime` nor `adjtimex` changes this
//! clock. [`HostClockUndo`] stores the time of day before a fault, so that the true time can be computed after the
//! fault. The caller writes the [`HostClockUndo`] to a file, so that another process can restore the clock after a
//! crash.
//!
//! Caveats: if a time synchronisation client (chrony, systemd-timesyncd) corrects the skewed clock, the verification of
//! the fault fails. If the machine was suspended during the fault, the restored clock is behind the true time.
use super::skew_params;
use serde::{Deserialize, Serialize};
use splitbrain_core::{Nanos, Skew, SkewedClocks as Which};
use std::fs;
use std::io;
use std::time::Duration;

/// Nominal value of the kernel parameter `tick`, in microseconds.
const TICK: i64 = 10_000;
/// Values of `tick` that the kernel accepts.
const TICKS: std::ops::RangeInclusive<i64> = 9_000..=11_000;
/// One part per million, in units of the kernel parameter `freq`.
const PPM: f64 = 65_536.0;
/// Maximum allowed difference between the clock and its expected time, in nanoseconds. Setting a clock takes up to 5 ms
/// on a busy machine.
const TOLERANCE: i64 = 5_000_000;
const TRIES: u32 = 20;
/// Advice for the user if the clock shows an unexpected time. The likely cause is an NTP client.
const TIME_DAEMON: &str = "stop time synchronisation (NTP) on this host, for example chrony or systemd-timesyncd";

/// State of the host's clock before a fault. The true time and rate are restored from these values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostClockUndo {
    /// Kernel's id of the current boot. After a reboot, the other fields of this struct are invalid.
    pub boot_id: String,
    /// Reading of `CLOCK_MONOTONIC_RAW` before the fault, in nanoseconds.
    #[serde(rename = "raw")]
    pub monotonic_raw: i64,
    /// Reading of `CLOCK_REALTIME` before the fault, in nanoseconds. `monotonic_raw` and `realtime` were read at the
    /// same moment.
    pub realtime: i64,
    /// Coarse clock rate before the fault: the `adjtimex` parameter `tick`, in microseconds.
    pub tick: i64,
    /// Fine adjustment of the clock rate before the fault: the `adjtimex` parameter `freq`. The value 65536 means 1
    /// ppm.
    pub freq: i64,
}

impl HostClockUndo {
    pub(super) fn now() -> Result<HostClockUndo, String> {
        let timex =
            adjust(&mut timex()).map_err(|e| format!("failed to read the rate of the host's clock (adjtimex): {e}"))?;
        let (realtime, raw) = read_both();
        Ok(HostClockUndo {
            boot_id: boot_id()?,
            monotonic_raw: raw,
            realtime,
            tick: timex.tick,
            freq: timex.freq,
        })
    }

    /// Converts a reading of `CLOCK_MONOTONIC_RAW` to the true time of day.
    fn truth(&self, raw: i64) -> i64 {
        let passed = (raw - self.monotonic_raw) as f64;
        let more = passed * (self.rate() - 1.0);
        self.realtime + (raw - self.monotonic_raw) + more.round() as i64
    }

    /// Returns the rate of `CLOCK_REALTIME` before the fault, relative to `CLOCK_MONOTONIC_RAW`.
    fn rate(&self) -> f64 {
        self.tick as f64 / TICK as f64 + self.freq as f64 / PPM / 1e6
    }

    /// Returns the kernel parameters `tick` and `freq` for a new rate. `rate_ppm` is relative to the rate before the
    /// fault. Returns `None` if the kernel does not support the new rate.
    fn at_rate(&self, rate_ppm: u32) -> Option<(i64, i64)> {
        let rate = self.rate() * f64::from(rate_ppm) / 1e6;
        let tick = (rate * TICK as f64).round() as i64;
        let freq = ((rate - tick as f64 / TICK as f64) * 1e6 * PPM).round() as i64;
        TICKS.contains(&tick).then_some((tick, freq))
    }

    /// Restores the true time and rate of the host's clock. Returns a description of the change. If the machine has
    /// rebooted since the fault, the clock is not changed.
    pub fn restore(&self) -> Result<String, String> {
        if boot_id()? != self.boot_id {
            return Ok("the host was rebooted, so its clock is already correct".to_string());
        }
        set_rate(self.tick, self.freq)?;
        let (realtime, raw) = read_both();
        let wrong = realtime - self.truth(raw);
        if wrong.abs() > TOLERANCE / 10 {
            set_realtime(|raw| self.truth(raw))?;
        }
        let (realtime, raw) = read_both();
        let left = realtime - self.truth(raw);
        if left.abs() > TOLERANCE {
            return Err(format!(
                "the host's clock still differs by {error} after it was restored",
                error = skew_params::format_difference(left, 0)
            ));
        }
        Ok(format!(
            "the host's clock differed by {error} and was restored",
            error = skew_params::format_difference(wrong, 0)
        ))
    }
}

/// Checks whether the kernel supports this skew of the host's own clock.
pub(super) fn check_skew(skew: &Skew) -> Result<(), String> {
    let jumps = skew.offset.0 != 0;
    let drifts = skew.rate_ppm != Skew::NORMAL_RATE_PPM;
    let instead = "skew the processes' clocks instead (clock = \"process\")";
    match skew.clocks {
        _ if skew.is_none() => Ok(()),
        Which::Monotonic => Err(format!("the kernel's monotonic clock cannot be set: {instead}")),
        Which::Both if jumps => Err(format!(
            "a host's monotonic clock cannot jump: use clocks = \"realtime\", or {instead}"
        )),
        Which::Both if !(900_000..=1_100_000).contains(&skew.rate_ppm) => {
            Err(format!("a host's clock supports rates from 0.9 to 1.1: {instead}"))
        }
        Which::Realtime if drifts => Err(format!(
            "the realtime and monotonic clocks of a host always have the same rate: use clocks = \"both\", or {instead}"
        )),
        Which::Both | Which::Realtime => Ok(()),
    }
}

/// Returns the reason why this host's clock cannot be changed, or `None` if it can be changed.
pub(super) fn missing() -> Option<String> {
    const CAP_SYS_TIME: u64 = 1 << 25;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective
        .and_then(|caps| u64::from_str_radix(caps.trim(), 16).ok())
        .unwrap_or(0);
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    let initial = map.split_whitespace().eq(["0", "0", "4294967295"]);
    let remedy = "skew the processes' clocks instead (clock = \"process\"), or use a virtual machine as root";
    (effective & CAP_SYS_TIME == 0 || !initial)
        .then(|| format!("setting the host's clock needs CAP_SYS_TIME, which is not granted here: {remedy}"))
}

pub(super) struct Fault {
    pub undo: HostClockUndo,
    skew: Skew,
    /// Reading of `CLOCK_MONOTONIC_RAW` when the fault started, in nanoseconds.
    since: i64,
    /// Whether the clock is currently shifted by `skew.offset`.
    here: bool,
}

impl Fault {
    /// Starts the clock fault and verifies that the clock shows the expected time. Self-tests set `sabotage` to leave
    /// the clock unchanged, so that the verification fails.
    pub fn begin_skew(undo: HostClockUndo, skew: Skew, sabotage: bool) -> Result<(Fault, String), String> {
        check_skew(&skew)?;
        let (_, since) = read_both();
        let fault = Fault {
            undo,
            skew,
            since,
            here: true,
        };
        if !sabotage {
            fault.carry_out()?;
        }
        let saw = fault.verify()?;
        Ok((fault, saw))
    }

    fn carry_out(&self) -> Result<(), String> {
        let (tick, freq) = self.undo.at_rate(self.skew.rate_ppm).ok_or_else(|| {
            let tick = self.undo.tick;
            let freq = self.undo.freq;
            format!("the host's clock does not support this rate from its current state (tick {tick}, freq {freq})")
        })?;
        set_rate(tick, freq)?;
        // Setting the new time also removes the offset of the previous fault.
        set_realtime(|raw| self.expected(raw))
    }

    fn expected(&self, raw: i64) -> i64 {
        let drift = (raw - self.since) as f64 * (f64::from(self.skew.rate_ppm) / 1e6 - 1.0);
        let offset = if self.here { self.skew.offset.0 } else { 0 };
        self.undo.truth(raw) + drift.round() as i64 + offset
    }

    /// Makes a strobing clock jump forward or back, if the next jump is due (see `Skew::strobe`). Does nothing if the
    /// offset is constant.
    pub fn toggle_offset_if_due(&mut self) -> Result<(), String> {
        let (_, raw) = read_both();
        let Some(turns) = (raw - self.since).checked_div(i64::try_from(self.skew.strobe.0).unwrap_or(i64::MAX)) else {
            return Ok(());
        };
        let here = turns % 2 == 0;
        if here != self.here {
            self.here = here;
            set_realtime(|raw| self.expected(raw))?;
        }
        Ok(())
    }

    /// Checks that the clock has the expected time and rate.
    pub fn verify(&self) -> Result<String, String> {
        let (realtime, raw) = read_both();
        let wrong = realtime - self.expected(raw);
        let is = skew_params::format_difference(realtime - self.undo.truth(raw), 0);
        if wrong.abs() > TOLERANCE {
            return Err(format!(
                "the host's clock reads {is} instead of {expected}: {TIME_DAEMON}",
                expected = skew_params::format_difference(self.expected(raw) - self.undo.truth(raw), 0)
            ));
        }
        if self.skew.rate_ppm == Skew::NORMAL_RATE_PPM {
            return Ok(format!("the host's realtime clock reads {is}"));
        }
        let rate = self.measured_rate()?;
        Ok(format!("the host's clocks have the rate x{rate:.5}"))
    }

    fn measured_rate(&self) -> Result<f64, String> {
        let want = self.undo.rate() * f64::from(self.skew.rate_ppm) / 1e6;
        let enough = 50e-6 + 0.1 * (want - 1.0).abs();
        let mut rate = 1.0;
        // The first measurement can be wrong, because the kernel applies a new rate with a short delay.
        for _ in 0..10 {
            let (realtime, raw) = read_both();
            std::thread::sleep(Duration::from_millis(100));
            let (later, raw_later) = read_both();
            rate = (later - realtime) as f64 / (raw_later - raw) as f64;
            if (rate - want).abs() < enough {
                return Ok(rate);
            }
        }
        Err(format!(
            "the host's clock has the rate x{rate:.5} instead of x{want:.5}: {TIME_DAEMON}"
        ))
    }
}

/// Returns the time of day and `CLOCK_MONOTONIC_RAW` at nearly the same moment, in nanoseconds. Measures ten times, and
/// uses the measurement that took the least time.
fn read_both() -> (i64, i64) {
    let pairs = (0..10).map(|_| {
        let before = skew_params::read(libc::CLOCK_MONOTONIC_RAW);
        let realtime = skew_params::read(libc::CLOCK_REALTIME);
        let after = skew_params::read(libc::CLOCK_MONOTONIC_RAW);
        (after - before, (realtime, before + (after - before) / 2))
    });
    pairs.min_by_key(|(took, _)| *took).expect("ten pairs were read").1
}

/// Sets the time of day. `expected` converts a reading of `CLOCK_MONOTONIC_RAW` to the new time of day. The function
/// sets the clock up to `TRIES` times, because a busy machine can delay the system call by 80 ms. The caller must
/// verify the time of day afterwards.
fn set_realtime(expected: impl Fn(i64) -> i64) -> Result<(), String> {
    for _ in 0..TRIES {
        set_once(expected(skew_params::read(libc::CLOCK_MONOTONIC_RAW)))?;
        let (realtime, raw) = read_both();
        if (realtime - expected(raw)).abs() <= TOLERANCE / 10 {
            break;
        }
    }
    Ok(())
}

fn set_once(time: i64) -> Result<(), String> {
    let time = libc::timespec {
        tv_sec: time.div_euclid(1_000_000_000),
        tv_nsec: time.rem_euclid(1_000_000_000),
    };
    // SAFETY: the pointer refers to a valid timespec.
    let done = unsafe { libc::clock_settime(libc::CLOCK_REALTIME, &raw const time) };
    if done == 0 {
        return Ok(());
    }
    Err(format!(
        "failed to set the host's clock: {error}",
        error = io::Error::last_os_error()
    ))
}

fn set_rate(tick: i64, freq: i64) -> Result<(), String> {
    let mut asked = timex();
    asked.modes = libc::ADJ_TICK | libc::ADJ_FREQUENCY;
    asked.tick = tick;
    asked.freq = freq;
    let failed = |e| format!("failed to set the rate of the host's clock (adjtimex): {e}");
    adjust(&mut asked).map(drop).map_err(failed)
}

fn timex() -> libc::timex {
    // SAFETY: a zeroed `timex` is a valid value.
    unsafe { std::mem::zeroed() }
}

fn adjust(timex: &mut libc::timex) -> io::Result<libc::timex> {
    // SAFETY: the pointer refers to a valid timex.
    if unsafe { libc::adjtimex(timex) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(*timex)
}

fn boot_id() -> Result<String, String> {
    let path = "/proc/sys/kernel/random/boot_id";
    let id = fs::read_to_string(path).map_err(|e| format!("failed to read {path}: {e}"))?;
    Ok(id.trim().to_string())
}

/// Shortest interval at which the offset of a host's clock can be switched on and off (`Skew::strobe`). Shorter
/// intervals are impossible, because callers update the clock only every 20 ms.
pub(super) const MIN_STROBE: Nanos = Nanos::millis(20);

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::ClockOffset;

    const SECOND: i64 = 1_000_000_000;

    fn undo(tick: i64, freq: i64) -> HostClockUndo {
        HostClockUndo {
            boot_id: "this".into(),
            monotonic_raw: 100 * SECOND,
            realtime: 1_700_000_000 * SECOND,
            tick,
            freq,
        }
    }

    #[test]
    fn the_truth_is_known_from_the_raw_clock() {
        assert_eq!(undo(10_000, 0).truth(160 * SECOND), 1_700_000_060 * SECOND);
        // A clock that was 10 ppm fast before the fault gains 600 us per minute.
        let corrected = undo(10_000, 655_360).truth(160 * SECOND);
        assert_eq!(corrected, 1_700_000_060 * SECOND + 600_000);
        let slow = undo(9_999, 0).truth(160 * SECOND);
        assert_eq!(slow, 1_700_000_060 * SECOND - 6_000_000);
    }

    #[test]
    fn rates_become_ticks_and_a_fine_part() {
        for (rate, want) in [
            (1_000_000, Some((10_000, 0))),
            (1_100_000, Some((11_000, 0))),
            (900_000, Some((9_000, 0))),
            (1_000_050, Some((10_001, -50 * 65_536))),
            (1_000_010, Some((10_000, 10 * 65_536))),
            (1_100_100, None),
            (899_900, None),
            (2_000_000, None),
        ] {
            assert_eq!(undo(10_000, 0).at_rate(rate), want, "{rate}");
        }
        // The new rate is relative to the rate before the fault, so `tick` and `freq` both grow by 5 %.
        let (tick, freq) = undo(10_000, 1_000_000).at_rate(1_050_000).unwrap();
        assert_eq!((tick, freq), (10_500, 1_050_000));
    }

    #[test]
    fn what_a_kernel_cannot_do_is_refused_with_a_remedy() {
        let skew = |clocks, offset, rate_ppm| Skew {
            clocks,
            offset: ClockOffset(offset),
            rate_ppm,
            ..Skew::default()
        };
        for (fine, skew) in [
            (true, skew(Which::Realtime, SECOND, 1_000_000)),
            (true, skew(Which::Both, 0, 1_100_000)),
            (true, skew(Which::Both, 0, 900_000)),
            (true, Skew::default()),
            (false, skew(Which::Both, SECOND, 1_000_000)),
            (false, skew(Which::Monotonic, SECOND, 1_000_000)),
            (false, skew(Which::Monotonic, 0, 1_050_000)),
            (false, skew(Which::Realtime, 0, 1_050_000)),
            (false, skew(Which::Both, 0, 2_000_000)),
        ] {
            let answer = check_skew(&skew);
            assert_eq!(answer.is_ok(), fine, "{skew:?}");
            assert!(answer.is_ok() || answer.unwrap_err().contains("clock = \"process\""));
        }
    }

    #[test]
    fn a_fault_says_what_the_clock_ought_to_read() {
        let fault = |offset, rate_ppm, here| Fault {
            undo: undo(10_000, 0),
            skew: Skew {
                offset: ClockOffset(offset),
                rate_ppm,
                ..Skew::default()
            },
            since: 110 * SECOND,
            here,
        };
        let truth = 1_700_000_020 * SECOND;
        assert_eq!(
            fault(3600 * SECOND, 1_000_000, true).expected(120 * SECOND),
            truth + 3600 * SECOND
        );
        assert_eq!(fault(3600 * SECOND, 1_000_000, false).expected(120 * SECOND), truth);
        assert_eq!(fault(0, 1_100_000, true).expected(120 * SECOND), truth + SECOND);
    }

    #[test]
    fn another_boot_needs_no_undoing() {
        let words = undo(10_000, 0).restore().unwrap();
        assert!(words.contains("booted"), "{words}");
    }

    #[test]
    fn an_undo_survives_a_ledger() {
        let undo = HostClockUndo::now().unwrap();
        let text = serde_json::to_string(&undo).unwrap();
        assert_eq!(serde_json::from_str::<HostClockUndo>(&text).unwrap(), undo);
    }
}
