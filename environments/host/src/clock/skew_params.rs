//! Converts a [`Skew`] to parameters for the code that replaces the clock functions of a process.
//!
//! If `t` is the true reading of a clock in nanoseconds, the skewed clock shows this time:
//!
//! ```text
//! t' = t + drift + (t - base) * gain + swing
//! ```
//!
//! - `swing` is the fixed amount by which the clock is set ahead or back. If `Skew::strobe` is not zero, this offset is
//!   switched on and off at intervals of that length. The first interval starts at the time `base`, with the offset on.
//! - `gain` is the speed of the clock minus one, for example 0.1 for a clock that runs 10 % too fast.
//! - `drift` is the error that the clock had accumulated before its rate last changed. Without `drift`, the clock would
//!   jump when the rate changes.
//! - `base` is the true reading of the clock when the skew was set.
//!
//! A new skew replaces the old skew completely. If the new skew affects only some clocks, the other clocks return to
//! the true time.
//!
//! `gain` is a fixed-point number with 32 fractional bits.
//!
//! All processes of a host use the same parameters, so that they read the same skewed time.
use splitbrain_core::{ClockOffset, Skew, SkewedClocks as Which};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Clock {
    /// Clock id for `clock_gettime`.
    pub id: libc::clockid_t,
    pub name: &'static str,
    monotonic: bool,
}

/// Number of clocks with their own parameters. Coarse clocks (such as `CLOCK_REALTIME_COARSE`) use the parameters of
/// the corresponding precise clocks.
pub(super) const CLOCKS: usize = 5;
/// All clocks that have their own skew parameters, in the order in which the parameters are stored.
pub(super) const ALL: [Clock; CLOCKS] = [
    clock(libc::CLOCK_REALTIME, "realtime", false),
    clock(libc::CLOCK_MONOTONIC, "monotonic", true),
    clock(libc::CLOCK_MONOTONIC_RAW, "raw", true),
    clock(libc::CLOCK_BOOTTIME, "boottime", true),
    clock(libc::CLOCK_TAI, "tai", false),
];
/// Index of the realtime clock in [`ALL`].
pub(super) const REALTIME: usize = 0;
pub(super) const MONOTONIC: usize = 1;

const fn clock(id: libc::clockid_t, name: &'static str, monotonic: bool) -> Clock {
    Clock { id, name, monotonic }
}

/// True readings of all clocks, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct UnskewedTimes(pub [i64; CLOCKS]);

impl UnskewedTimes {
    pub fn now() -> UnskewedTimes {
        UnskewedTimes(ALL.map(|clock| read(clock.id)))
    }
}

/// Returns the current reading of a clock, in nanoseconds.
pub(super) fn read(id: libc::clockid_t) -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer refers to a valid timespec.
    let got = unsafe { libc::clock_gettime(id, &raw mut time) };
    assert_eq!(got, 0, "every Linux has clock {id}");
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

/// Parameters of one clock. If all parameters are zero, the clock is not skewed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ClockParams {
    drift: i64,
    base: i64,
    gain: i64,
    swing: i64,
    strobe: i64,
}

impl ClockParams {
    /// Returns the time that the skewed clock shows at the true time `t`. The same formula is implemented in the
    /// assembly code that replaces the clock functions of a process.
    pub fn skewed_time(&self, t: i64) -> i64 {
        let since = t.wrapping_sub(self.base);
        let away = self.strobe != 0 && since.wrapping_div(self.strobe) & 1 != 0;
        let swing = if away { 0 } else { self.swing };
        t.wrapping_add(self.gained(since))
            .wrapping_add(self.drift)
            .wrapping_add(swing)
    }

    /// Returns the smallest and the largest time that the skewed clock can show while the true time is between `from`
    /// and `to`.
    pub fn skewed_time_range(&self, from: i64, to: i64) -> (i64, i64) {
        let a = self.skewed_time(from);
        let b = self.skewed_time(to);
        if self.strobe == 0 {
            return (a, b);
        }
        // The periodic offset may have been applied or removed between `from` and `to`.
        let turn = self.swing.abs();
        (a.min(b) - turn, a.max(b) + turn)
    }

    fn gained(&self, since: i64) -> i64 {
        ((i128::from(since) * i128::from(self.gain)) >> 32) as i64
    }

    /// Returns the parameters that apply this skew to a clock that is ahead of the true one by `lead`.
    pub fn ahead_by(self, lead: i64) -> ClockParams {
        ClockParams {
            drift: self.drift + lead,
            base: self.base - lead,
            ..self
        }
    }

    fn next(&self, clock: Clock, skew: &Skew, now: i64) -> ClockParams {
        let named = match skew.clocks {
            Which::Both => true,
            Which::Realtime => !clock.monotonic,
            Which::Monotonic => clock.monotonic,
        };
        if skew.is_none() || !named {
            return ClockParams::default();
        }
        let gain = (i64::from(skew.rate_ppm) - i64::from(Skew::NORMAL_RATE_PPM)) << 32;
        ClockParams {
            drift: self.drift + self.gained(now.wrapping_sub(self.base)),
            base: now,
            gain: gain / i64::from(Skew::NORMAL_RATE_PPM),
            swing: skew.offset.0,
            strobe: i64::try_from(skew.strobe.0).unwrap_or(i64::MAX),
        }
    }

    #[cfg(test)]
    pub fn from_raw_values([drift, base, gain, swing, strobe]: [i64; 5]) -> ClockParams {
        ClockParams {
            drift,
            base,
            gain,
            swing,
            strobe,
        }
    }

    #[cfg(test)]
    pub fn skew_start_time(&self) -> i64 {
        self.base
    }

    /// Whether the clock shows the true time.
    pub fn is_unskewed(&self) -> bool {
        *self == ClockParams::default()
    }

    /// Returns the rate of the skewed clock relative to the true clock.
    pub fn rate(&self) -> f64 {
        1.0 + self.gain as f64 / 2f64.powi(32)
    }

    /// Whether the rate differs from the rate of the true clock.
    pub fn has_drift(&self) -> bool {
        self.gain != 0
    }

    /// Whether the offset is periodically applied and removed.
    pub fn has_strobe(&self) -> bool {
        self.strobe != 0
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SkewParams(pub [ClockParams; CLOCKS]);

pub(super) const BYTES: usize = CLOCKS * 5 * 8;

impl SkewParams {
    /// Returns the parameters of the clock `id`. A clock that has none is not skewed.
    pub fn of_clock(&self, id: libc::clockid_t) -> ClockParams {
        let precise = match id {
            libc::CLOCK_REALTIME_COARSE => libc::CLOCK_REALTIME,
            libc::CLOCK_MONOTONIC_COARSE => libc::CLOCK_MONOTONIC,
            other => other,
        };
        let index = ALL.iter().position(|clock| clock.id == precise);
        index.map_or(ClockParams::default(), |index| self.0[index])
    }

    /// Returns the parameters for a new skew that replaces the current skew.
    pub fn with_skew(&self, skew: &Skew, now: &UnskewedTimes) -> SkewParams {
        let mut words = *self;
        for ((entry, clock), now) in words.0.iter_mut().zip(ALL).zip(now.0) {
            *entry = entry.next(clock, skew, now);
        }
        words
    }

    pub fn to_bytes(self) -> [u8; BYTES] {
        let words = self.0.iter().flat_map(|e| [e.drift, e.base, e.gain, e.swing, e.strobe]);
        let bytes: Vec<u8> = words.flat_map(i64::to_ne_bytes).collect();
        bytes.try_into().expect("five words per clock")
    }
}

/// Formats a time difference, for example as `+1h`, `-200ms` or `+35us`. `unsure` is the measurement error. The
/// difference is rounded, so that it does not look more precise than the measurement. Both arguments are in
/// nanoseconds.
pub(super) fn format_difference(difference: i64, unsure: i64) -> String {
    let unit = match difference.unsigned_abs() {
        1_000_000_000.. => 1_000_000,
        1_000_000.. => 10_000,
        _ => 1_000,
    };
    let mut unit: i64 = unit;
    while unit < 2 * unsure {
        unit *= 10;
    }
    let rounded = (difference + unit / 2).div_euclid(unit) * unit;
    ClockOffset(rounded).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::Nanos;

    const SECOND: i64 = 1_000_000_000;
    const HOUR: i64 = 3600 * SECOND;

    fn truth(t: i64) -> UnskewedTimes {
        // Each clock starts at a different time, as on a real machine.
        UnskewedTimes([
            1_700_000_000 * SECOND + t,
            5 * SECOND + t,
            4 * SECOND + t,
            9 * SECOND + t,
            1_700_000_037 * SECOND + t,
        ])
    }

    fn skew(clocks: Which, offset: i64, rate_ppm: u32) -> Skew {
        Skew {
            clocks,
            offset: ClockOffset(offset),
            rate_ppm,
            strobe: Nanos::ZERO,
        }
    }

    /// Returns the difference between each skewed clock and the true time `t`.
    fn differences(words: &SkewParams, t: i64) -> [i64; CLOCKS] {
        let truth = truth(t).0;
        std::array::from_fn(|n| words.0[n].skewed_time(truth[n]) - truth[n])
    }

    #[test]
    fn offsets_move_the_clocks_that_are_named() {
        for (clocks, want) in [
            (Which::Both, [HOUR; 5]),
            (Which::Realtime, [HOUR, 0, 0, 0, HOUR]),
            (Which::Monotonic, [0, HOUR, HOUR, HOUR, 0]),
        ] {
            for sign in [1, -1] {
                let words = SkewParams::default().with_skew(&skew(clocks, sign * HOUR, 1_000_000), &truth(0));
                assert_eq!(differences(&words, 7 * SECOND), want.map(|d| sign * d), "{clocks:?}");
            }
        }
    }

    #[test]
    fn a_change_of_rate_makes_no_jump_and_keeps_what_it_brought() {
        let mut words = SkewParams::default();
        for (at, rate, before) in [
            (0, 2_000_000, 0),
            (10 * SECOND, 500_000, 10 * SECOND),
            (20 * SECOND, 100_000, 5 * SECOND),
            (30 * SECOND, 10_000_000, -4 * SECOND),
            (31 * SECOND, 1_000_100, 5 * SECOND),
        ] {
            let last = differences(&words, at);
            words = words.with_skew(&skew(Which::Both, 0, rate), &truth(at));
            assert_eq!(differences(&words, at), last);
            assert!(last.iter().all(|d| (d - before).abs() < 100), "{last:?}, not {before}");
        }
        // A new offset replaces the old offset, but does not remove the time that the clock has gained at the old rate.
        words = words.with_skew(&skew(Which::Both, HOUR, 1_000_000), &truth(31 * SECOND));
        assert!((differences(&words, 60 * SECOND)[0] - HOUR - 5 * SECOND).abs() < 100);
        words = words.with_skew(&skew(Which::Both, -HOUR, 1_000_000), &truth(61 * SECOND));
        assert!((differences(&words, 60 * SECOND)[0] + HOUR - 5 * SECOND).abs() < 100);
        // The default skew restores the true time.
        assert_eq!(
            words.with_skew(&Skew::default(), &truth(62 * SECOND)),
            SkewParams::default()
        );
    }

    #[test]
    fn a_clock_that_is_named_no_more_is_true() {
        let words = SkewParams::default().with_skew(&skew(Which::Both, HOUR, 2_000_000), &truth(0));
        let words = words.with_skew(&skew(Which::Monotonic, HOUR, 2_000_000), &truth(SECOND));
        assert_eq!(differences(&words, SECOND)[0], 0);
        assert_eq!(differences(&words, SECOND)[1], HOUR + SECOND);
    }

    #[test]
    fn a_strobe_comes_and_goes() {
        let strobe = Skew {
            strobe: Nanos::millis(200),
            ..skew(Which::Both, HOUR, 1_000_000)
        };
        let words = SkewParams::default().with_skew(&strobe, &truth(0));
        for (ms, want) in [(0, HOUR), (199, HOUR), (200, 0), (399, 0), (400, HOUR), (1_000_200, 0)] {
            assert_eq!(differences(&words, ms * 1_000_000), [want; 5], "{ms}");
        }
        let (least, most) = words.0[0].skewed_time_range(truth(0).0[0], truth(1).0[0]);
        assert!(least <= truth(0).0[0] && most >= truth(1).0[0] + HOUR);
    }

    #[test]
    fn a_clock_may_stand_before_its_base() {
        // A coarse clock can be up to 4 ms behind its precise clock, so it can show a time before the start of the
        // skew.
        let words = SkewParams::default().with_skew(&skew(Which::Both, 0, 2_000_000), &truth(0));
        assert_eq!(differences(&words, -4_000_000), [-4_000_000; 5]);
    }

    #[test]
    fn differences_have_few_digits() {
        for (nanos, unsure, text) in [
            (HOUR + 3_421, 0, "+1h"),
            (-HOUR - 499_999, 0, "-1h"),
            (HOUR - 700_000, 1_400_000, "+1h"),
            (-HOUR + 30_000_000, 60_000_000, "-1h"),
            (5_004_321, 0, "+5ms"),
            (35_321, 0, "+35us"),
            (-35_321, 0, "-35us"),
            (0, 0, "+0s"),
        ] {
            assert_eq!(format_difference(nanos, unsure), text);
        }
    }
}
