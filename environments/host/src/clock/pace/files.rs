//! Moves the times of files to the time of the run.
//!
//! The kernel stamps files with the real time. A program that compares the age of a lock file with its own clock would
//! take each lock for stale.
use super::calls::{Call, INSPECTIONS};
use super::line::Past;
use super::waits::SECOND;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Positions of the times in `struct stat` and in `struct statx`. The time of the last change of the inode is first.
const STAT: &[usize] = &[104, 72, 88];
const STATX: &[usize] = &[96, 64, 80, 112];
/// Number of bytes that both structures have on all processors.
const SIZE: usize = 128;

/// Corrects the structure that `call` has filled.
pub(super) fn correct(call: &Call, past: &Past, memory: &File) -> Option<()> {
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
    memory.write_all_at(&bytes, address).ok()
}

fn time_at(bytes: &[u8]) -> Option<i64> {
    let (seconds, rest) = bytes.split_first_chunk()?;
    let nanos = u32::from_le_bytes(*rest.first_chunk()?);
    i64::from_le_bytes(*seconds)
        .checked_mul(SECOND)?
        .checked_add(nanos.into())
}
