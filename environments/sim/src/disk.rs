//! Simulates the effect of disk faults on one write or sync.
//!
//! A record is written completely or not at all. The module [`crate::writes`] simulates how a process reacts to disk
//! faults.
use rand::RngExt;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Disk, Name, Nanos, Proof, UnsyncedWrites};
use std::collections::BTreeSet;

/// Maximum number of simulated test syncs that verify a disk fault.
const MAX_PROBES: u32 = 512;

/// Result of an attempt to start a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteStart {
    /// The disk is full. The write waits until there is free space.
    NoRoom,
    /// Duration of the write.
    CompletesAfter(Nanos),
}

pub(crate) fn start_write(disk: &Disk, rng: &mut Rng) -> WriteStart {
    if disk.disk_full {
        return WriteStart::NoRoom;
    }
    WriteStart::CompletesAfter(Nanos(rng.random_range(200_000..=2_000_000)) + disk.sync_delay)
}

pub(crate) fn sync_fails(disk: &Disk, rng: &mut Rng) -> bool {
    disk.sync_fail_ppm > 0 && rng.random_range(0..1_000_000) < disk.sync_fail_ppm
}

/// Simulates a test write and test syncs on `disk`. Returns an error if their results contradict the expected faults.
/// `rng` is a copy of the disks' random number generator, so that the check does not affect later writes.
pub(crate) fn verify(disk: &Disk, expected: &Disk, mut rng: Rng) -> Result<String, String> {
    let mut saw = Vec::new();
    match (start_write(disk, &mut rng), expected.disk_full) {
        (WriteStart::NoRoom, true) => saw.push("a write failed with ENOSPC".to_string()),
        (WriteStart::NoRoom, false) => return Err("a write failed with ENOSPC".to_string()),
        (WriteStart::CompletesAfter(_), true) => return Err("a write succeeded".to_string()),
        (WriteStart::CompletesAfter(took), false) if took < expected.sync_delay => {
            return Err(format!("a sync took {took:#}, and not {:#}", expected.sync_delay));
        }
        (WriteStart::CompletesAfter(took), false) if expected.sync_delay > Nanos::ZERO => {
            saw.push(format!("a sync took {took:#}"));
        }
        (WriteStart::CompletesAfter(_), false) => {}
    }
    let failed = (1..=MAX_PROBES).find(|_| sync_fails(disk, &mut rng));
    let success_rate = 1.0 - f64::from(expected.sync_fail_ppm.min(1_000_000)) / 1e6;
    match (failed, expected.sync_fail_ppm) {
        (Some(_), 0) => return Err("a sync failed".to_string()),
        (Some(n), _) => saw.push(format!("sync {n} failed")),
        (None, 0) => {}
        (None, _) if success_rate.powi(MAX_PROBES as i32) > 1e-9 => {
            saw.push(format!("the failure rate is too low to verify with {MAX_PROBES} syncs"));
        }
        (None, _) => return Err(format!("none of {MAX_PROBES} syncs failed")),
    }
    if saw.is_empty() {
        saw.push("a write and a sync succeeded".to_string());
    }
    Ok(saw.join(", "))
}

/// A power cut that is still in progress on at least one host.
pub(crate) struct PowerCut {
    pub(crate) id: u64,
    pub(crate) unsynced: UnsyncedWrites,
    /// Hosts whose power is not cut yet.
    pub(crate) waiting: BTreeSet<Name>,
    pub(crate) proofs: Vec<Proof>,
    pub(crate) failures: Vec<String>,
}
