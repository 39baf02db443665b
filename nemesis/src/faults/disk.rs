//! Implements disk faults. A disk can be full or slow, or it can return errors. A power cut can delete unsynced
//! writes.
//!
//! Only hosts with the role `member` or `server` keep state on disk. A process may exit when its disk is full or a sync
//! fails. To heal a disk fault, the nemesis first repairs the disk and then starts the processes that have exited.
use super::kill::kill;
use super::{Fault, FaultArguments, HostSupport, InjectionSupport, Platform, Streams, percent};
use crate::applicability::FaultScope;
use crate::ledger::OpenEffect;
use rand::RngExt;
use splitbrain_core::fault::{FaultKind, PartitionShape};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Action, Nanos, UnsyncedWrites};

pub(super) enum Disk {
    /// The disk is full or slow, or it returns errors, until the fault is healed.
    Unhealthy(splitbrain_core::Disk),
    /// The processes are killed, and their unsynced writes are lost.
    PowerCut(UnsyncedWrites),
}

impl Default for Disk {
    fn default() -> Disk {
        Disk::PowerCut(UnsyncedWrites::Kept)
    }
}

impl Fault for Disk {
    fn possible_targets(&self, _: &[PartitionShape]) -> Vec<FaultScope> {
        vec![FaultScope::of_disks(FaultKind::Disk)]
    }

    fn randomize(&mut self, streams: &mut Streams) {
        *self = draw_disk(streams.get(Streams::DETAILS));
    }

    fn ensure_effect(&mut self) {
        if let Disk::Unhealthy(_) = self {
            *self = Disk::PowerCut(UnsyncedWrites::Lost);
        }
    }

    fn fit_to_units(&mut self) {
        *self = Disk::PowerCut(UnsyncedWrites::Lost);
    }

    fn used_key(&self, script: &ScheduledFault) -> Option<&'static str> {
        script.disk.map(|_| "disk").or(script.unsynced.map(|_| "unsynced"))
    }

    fn configure(&mut self, script: &ScheduledFault) -> Result<(), String> {
        *self = match (script.disk, script.unsynced) {
            (None, None) => return Ok(()),
            (Some(_), Some(_)) => return Err("disk and unsynced exclude each other: use two faults".to_string()),
            (None, Some(UnsyncedWrites::Kept)) => {
                return Err("unsynced = \"kept\" is a kill fault: use \"lost\" or \"torn\"".to_string());
            }
            (None, Some(unsynced)) => Disk::PowerCut(unsynced),
            (Some(disk), None) => {
                disk.check_ranges()?;
                if disk.is_healthy() {
                    return Err("disk has no effect: set full, sync-delay or sync-fail-ppm".to_string());
                }
                Disk::Unhealthy(disk)
            }
        };
        Ok(())
    }

    fn write_keys(&self, script: &mut ScheduledFault) {
        match *self {
            Disk::Unhealthy(disk) => script.disk = Some(disk),
            Disk::PowerCut(unsynced) => script.unsynced = Some(unsynced),
        }
    }

    fn create_effect(&self, arguments: FaultArguments) -> Option<OpenEffect> {
        let names = arguments.names();
        let disk = match self {
            Disk::Unhealthy(disk) => *disk,
            Disk::PowerCut(unsynced) => {
                let what = format!("power cut of {names}: {}", describe(*unsynced));
                return Some(kill(FaultKind::Disk, what, arguments, *unsynced));
            }
        };
        let hosts = arguments.targets;
        let mut healing = vec![Action::Disk {
            hosts: hosts.clone(),
            disk: splitbrain_core::Disk::default(),
        }];
        if disk.may_crash_processes() {
            healing.push(Action::Start { hosts: hosts.clone() });
        }
        Some(OpenEffect {
            kind: FaultKind::Disk,
            what: format!("disk of {names}: {disk}"),
            targets: hosts.clone(),
            injection: Action::Disk { hosts, disk },
            healing,
            silences: disk.may_crash_processes(),
        })
    }

    fn host_support(&self) -> HostSupport {
        HostSupport {
            on_attached_machines: true,
            ..HostSupport::OF_OWN_PROGRAMS
        }
    }

    fn injection_support(&self, platform: Platform) -> InjectionSupport {
        match platform {
            Platform::Simulator => InjectionSupport::RequiresDiskLayer {
                mechanism: "simulated",
                reason: "this protocol writes nothing to disk",
            },
            Platform::Container => InjectionSupport::RequiresDiskLayer {
                mechanism: "the node's storage layer",
                reason: "a container cannot mount a file system (no /dev/fuse, no SYS_ADMIN); \
                         use local, ssh or vagrant",
            },
            Platform::Sandbox | Platform::Machine => {
                InjectionSupport::AllSystems("the node's storage layer; FUSE for others")
            }
        }
    }
}

fn describe(unsynced: UnsyncedWrites) -> &'static str {
    match unsynced {
        UnsyncedWrites::Kept => "unsynced writes kept",
        UnsyncedWrites::Lost => "unsynced writes lost",
        UnsyncedWrites::Torn => "the last write torn",
    }
}

fn draw_disk(rng: &mut Rng) -> Disk {
    let healthy = splitbrain_core::Disk::default();
    match rng.random_range(0..5) {
        0 => Disk::Unhealthy(splitbrain_core::Disk {
            disk_full: true,
            ..healthy
        }),
        1 => Disk::Unhealthy(splitbrain_core::Disk {
            sync_delay: Nanos::millis(rng.random_range(50..=500)),
            ..healthy
        }),
        2 => Disk::Unhealthy(splitbrain_core::Disk {
            sync_fail_ppm: percent(rng, 5, 100),
            ..healthy
        }),
        3 => Disk::PowerCut(UnsyncedWrites::Lost),
        _ => Disk::PowerCut(UnsyncedWrites::Torn),
    }
}
