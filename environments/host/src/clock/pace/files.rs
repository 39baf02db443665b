//! Moves the times of files to the time of the run.
//!
//! The kernel stamps files with the real time. A program that compares the age of a lock file with its own clock would
//! take each lock for stale.
use super::calls::{Call, INSPECTIONS};
use super::line::Past;
use super::waits::{MILLI, SECOND};
use crate::clock::skew_params;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Positions of the times in `struct stat` and in `struct statx`. The time of the last change of the inode is first.
const STAT: &[usize] = &[104, 72, 88];
const STATX: &[usize] = &[96, 64, 80, 112];
/// Number of bytes that both structures have on all processors.
const SIZE: usize = 128;

/// Nanoseconds by which the tracer delays an inspection. It then takes 20 times as long.
const COST: i64 = 25_000;
/// Part of its time that a thread may lose in this way.
const HARMLESS_PART: i64 = 10;
/// Delay that is harmless beside any timeout.
const HARMLESS: i64 = 100 * MILLI;

/// The time by which its inspections of files have lately delayed a thread.
#[derive(Clone, Copy, Default)]
pub(super) struct Delay {
    sum: i64,
    last: i64,
}

impl Delay {
    /// Adds an inspection. Returns `true` if the delay exceeds five times the `slack` of timers.
    ///
    /// `now` is the sum of the skipped time and the processor time of the process. Real time would also count the
    /// waits for a processor, and so hide the delay on an overloaded machine, where it is longest.
    pub fn is_too_long(&mut self, now: i64, slack: i64) -> bool {
        self.sum = (self.sum - (now - self.last) / HARMLESS_PART).max(0) + COST;
        self.last = now;
        self.sum > HARMLESS.max(slack * 5)
    }
}

/// Returns `true` while the kernel still gives `stamp` to files. A jump would then move a time that a program has seen.
pub(super) fn is_ambiguous(stamp: i64) -> bool {
    (0..20 * MILLI).contains(&(stamp - skew_params::read(libc::CLOCK_REALTIME_COARSE)))
}

/// Corrects the structure that `call` has filled. Returns the kernel's stamp of the last change.
pub(super) fn correct(call: &Call, past: &Past, memory: &File) -> Option<i64> {
    let address = call.arguments[INSPECTIONS.iter().find(|inspection| inspection.0 == call.number)?.1];
    let positions = if call.number == libc::SYS_statx { STATX } else { STAT };
    let mut bytes = [0; SIZE];
    memory.read_exact_at(&mut bytes, address).ok()?;
    let changed = time_at(&bytes[positions[0]..])?;
    past.lead_of_file(changed)?;
    for &position in positions {
        // A later time is one that the program has set from its own clock.
        if let Some(time) = time_at(&bytes[position..]).filter(|time| *time <= changed) {
            let time = time + past.lead_of_file(time).unwrap_or(0);
            bytes[position..][..8].copy_from_slice(&time.div_euclid(SECOND).to_le_bytes());
            bytes[position + 8..][..4].copy_from_slice(&(time.rem_euclid(SECOND) as u32).to_le_bytes());
        }
    }
    memory.write_all_at(&bytes, address).ok()?;
    Some(changed)
}

fn time_at(bytes: &[u8]) -> Option<i64> {
    let (seconds, rest) = bytes.split_first_chunk()?;
    let nanos = u32::from_le_bytes(*rest.first_chunk()?);
    i64::from_le_bytes(*seconds)
        .checked_mul(SECOND)?
        .checked_add(nanos.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_burst_of_inspections_is_too_long() {
        let is_too_long = |count: i64, gap: i64| {
            let mut delay = Delay::default();
            (0..count).any(|number| delay.is_too_long(number * gap, 0))
        };
        assert!(is_too_long(10_000, 2 * COST));
        assert!(!is_too_long(1_000, 2 * COST));
        assert!(!is_too_long(1_000_000, MILLI));
    }
}
