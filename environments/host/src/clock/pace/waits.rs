//! Reads and replaces the timeout of a call that waits, and corrects the readings of clocks that bypass the vDSO.
//!
//! The program's own timeout may be shared or constant, so the call gets a copy below the stack.
use super::calls::{Call, Origin, Timeout, Unit, is_paced};
use super::line::{offset_of, real_now};
use crate::clock::skew_params::SkewParams;
use std::fs::File;
use std::os::unix::fs::FileExt;

pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const MILLI: i64 = 1_000_000;
/// A longer time is forever: the year 2200, or 230 years.
const MAX_SECONDS: i64 = 7_258_000_000;

impl Unit {
    fn nanos(self) -> i64 {
        match self {
            Unit::Millis => MILLI,
            Unit::Timeval => 1000,
            Unit::Timespec => 1,
        }
    }

    /// Returns the two words of a `timespec` or a `timeval`. The time is rounded up.
    pub(super) fn encode(self, time: i64) -> [u8; 16] {
        let units = (time.max(0) + self.nanos() - 1) / self.nanos();
        let per_second = SECOND / self.nanos();
        let words = [units / per_second, units % per_second].map(i64::to_ne_bytes);
        words.concat().try_into().expect("two words")
    }

    /// Reads a `timespec` or a `timeval`. Returns `None` if it is invalid or endless, so the kernel handles it.
    pub(super) fn read(self, memory: &File, address: u64) -> Option<i64> {
        let mut bytes = [0; 16];
        memory.read_exact_at(&mut bytes, address).ok()?;
        let word = |at: usize| i64::from_ne_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        let seconds = word(0);
        let part = word(8).checked_mul(self.nanos())?;
        // `select` accepts a whole second in the second word.
        let most = if self == Unit::Timeval { 1000 * SECOND } else { SECOND };
        ((0..MAX_SECONDS).contains(&seconds) && (0..most).contains(&part)).then(|| seconds * SECOND + part)
    }
}

/// Returns the time of the monotonic clock at which `call` ends if it begins `now`. `None` if the call needs no change.
pub(super) fn deadline(call: &Call, memory: &File, now: i64, skew: &SkewParams) -> Option<i64> {
    let Timeout { position, unit, origin } = call.timeout()?;
    let time = match unit {
        Unit::Millis => i64::from(call.int(position)) * MILLI,
        _ => unit.read(memory, call.arguments[position])?,
    };
    (time > 0).then(|| match origin {
        Origin::Now => now.saturating_add(time),
        Origin::Clock(clock) => moment_of(time, clock, now, skew),
    })
}

/// Returns the time of the monotonic clock without a skew at which `clock` will show `time`.
pub(super) fn moment_of(time: i64, clock: libc::clockid_t, now: i64, skew: &SkewParams) -> i64 {
    let offset = offset_of(clock);
    let own = skew.of_clock(clock);
    let wait = time.saturating_sub(own.skewed_time(now + offset));
    match own.has_drift() {
        true => now.saturating_add((wait as f64 / own.rate()).ceil() as i64),
        false => now.saturating_add(wait),
    }
}

/// Returns the call that ends at the real time `end`. `scratch` is the address of 16 free bytes.
pub(super) fn until(mut call: Call, end: i64, memory: &File, scratch: u64) -> Option<Call> {
    let Timeout { position, unit, origin } = call.timeout()?;
    let now = real_now();
    let wait = end.saturating_sub(now).max(0);
    let time = match origin {
        Origin::Now => wait,
        Origin::Clock(clock) => now + offset_of(clock) + wait,
    };
    call.arguments[position] = match unit {
        Unit::Millis => wait.cast_unsigned().div_ceil(MILLI.cast_unsigned()),
        _ => memory
            .write_all_at(&unit.encode(time), scratch)
            .map(|()| scratch)
            .ok()?,
    };
    Some(call)
}

/// Returns the result of a timeout of `call`, which was interrupted. `None` if the kernel must repeat the call for it.
pub(super) fn time_out(call: &Call, memory: &File) -> Option<i64> {
    let clear_sets = || {
        let zeros = vec![0; usize::try_from(call.int(0)).ok()?.min(1 << 20).div_ceil(64) * 8];
        let mut sets = call.arguments[1..4].iter().filter(|address| **address != 0);
        sets.try_for_each(|address| memory.write_all_at(&zeros, *address)).ok()
    };
    match call.number {
        libc::SYS_futex => Some(-i64::from(libc::ETIMEDOUT)),
        libc::SYS_pselect6 => clear_sets().map(|()| 0),
        libc::SYS_nanosleep
        | libc::SYS_clock_nanosleep
        | libc::SYS_epoll_pwait
        | libc::SYS_epoll_pwait2
        | libc::SYS_ppoll => Some(0),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_epoll_wait | libc::SYS_poll => Some(0),
        _ => None,
    }
}

/// Replaces the real remaining time that the kernel has reported for `call`.
pub(super) fn report_remainder(call: &Call, left: i64, was_interrupted: bool, memory: &File) {
    if let (Some((address, needs_signal)), Some(Timeout { unit, .. })) = (call.remainder(), call.timeout())
        && (was_interrupted || !needs_signal)
    {
        // The kernel also ignores a timeout that it cannot write.
        let _ = memory.write_all_at(&unit.encode(left), address);
    }
}

/// Replaces the real time that `call` has returned. Returns the result of the call.
pub(super) fn correct_reading(call: &Call, result: i64, memory: &File, parameters: &SkewParams) -> i64 {
    let (clock, address, unit) = match call.number {
        libc::SYS_clock_gettime => (call.int(0), call.arguments[1], Some(Unit::Timespec)),
        libc::SYS_gettimeofday => (libc::CLOCK_REALTIME, call.arguments[0], Some(Unit::Timeval)),
        libc::SYS_sysinfo => (libc::CLOCK_BOOTTIME, call.arguments[0], None),
        libc::SYS_times => (libc::CLOCK_MONOTONIC, 0, None),
        _ => (libc::CLOCK_REALTIME, call.arguments[0], None),
    };
    if result < 0 || !is_paced(clock) {
        return result;
    }
    let real = crate::clock::skew_params::read(clock);
    let time = parameters.of_clock(clock).skewed_time(real);
    if call.number == libc::SYS_times {
        // The result counts hundredths of a second from an arbitrary origin.
        return result + (time - real) / (SECOND / 100);
    }
    // The address can be null.
    let _ = match unit {
        Some(unit) => memory.write_all_at(&unit.encode(time), address),
        None => memory.write_all_at(&(time / SECOND).to_ne_bytes(), address),
    };
    match call.number {
        #[cfg(target_arch = "x86_64")]
        libc::SYS_time => time / SECOND,
        _ => result,
    }
}
