//! Simulates the disk writes of processes, and power cuts during a write.
//!
//! - *Full disk*: the process waits until there is free space. While the disk is full, requests to the process fail.
//! - *Slow disk*: the process waits until the write is durable.
//! - *Failing sync*: the process exits. After a failed sync, some of the unsynced records may be lost.
//! - *Power cut*: the process is killed during its next write, and this write is lost completely or partly. If the
//!   process writes nothing within [`MAX_POWER_CUT_DELAY`], the process is killed, and no write is lost.
use crate::disk::{self, PowerCut, WriteStart};
use crate::host::{ProcessState, Write};
use crate::world::{ScheduledEvent, SimWorld};
use rand::RngExt;
use splitbrain_core::disk::MAX_POWER_CUT_DELAY;
use splitbrain_core::{Disk, FaultBypass, FaultKind, HostRole, Name, Nanos, Proof, UnsyncedWrites};
use std::collections::BTreeSet;

/// Maximum delay before a process retries its write once the disk is no longer full, in nanoseconds.
const MAX_RETRY_DELAY: u64 = 50_000_000;

impl SimWorld {
    /// Sets the disk faults of a host, and verifies that they took effect.
    pub(crate) fn set_disk(&mut self, name: Name, disk: Disk) -> Result<String, String> {
        if self.hosts[&name].role == HostRole::Storage {
            return Err("the storage has no disk: it keeps its writes in memory".to_string());
        }
        disk.check_ranges()?;
        if self.bypass != Some(FaultBypass(FaultKind::Disk)) {
            self.host(name).disk = disk;
            self.host(name).disk_fault_has_effect = false;
        }
        let proof = disk::verify(&self.hosts[&name].disk, &disk, self.disk_rng.clone())?;
        self.retry_write(name);
        Ok(proof)
    }

    /// Starts the waiting write if the disk has free space again.
    fn retry_write(&mut self, name: Name) {
        let host = &self.hosts[&name];
        let is_waiting = host.process.as_ref().is_some_and(|process| process.has_no_room);
        if !is_waiting || host.disk.disk_full {
            return;
        }
        let delay = Nanos(self.disk_rng.random_range(0..=MAX_RETRY_DELAY));
        self.running(name).expect("the process waits for room").has_no_room = false;
        self.start_write(name, delay);
    }

    /// Starts the next disk write of a process after `delay`.
    pub(crate) fn start_write(&mut self, name: Name, delay: Nanos) {
        let host = &self.hosts[&name];
        let now = self.now;
        let incarnation = host.incarnation;
        let disk = host.disk;
        let start = disk::start_write(&disk, &mut self.disk_rng);
        self.host(name).disk_fault_has_effect |= disk.disk_full || disk.sync_delay > Nanos::ZERO;
        let process = self.running(name).expect("only a running process writes");
        process.is_stalled = start == WriteStart::NoRoom || disk.sync_delay > Nanos::ZERO || delay > Nanos::ZERO;
        match start {
            WriteStart::NoRoom => process.has_no_room = true,
            WriteStart::CompletesAfter(time) => {
                let event = ScheduledEvent::WriteDone {
                    host: name,
                    incarnation,
                };
                self.schedule(now + delay + time, event);
            }
        }
    }

    pub(crate) fn fail_sync(&mut self, name: Name) {
        self.host(name).disk_fault_has_effect = true;
        let mut kept = 0;
        if let Some(Write::Append(records)) = &self.running(name).expect("the process writes").write {
            let max = records.len();
            kept = self.disk_rng.random_range(0..=max);
        }
        self.end_process(name, kept);
        let role = self.hosts[&name].role.name();
        let how = format!("{role}: fdatasync: input/output error");
        self.report_crash(name, how);
    }

    /// Ends the process of a host. Only the first `kept` records of the current write are stored. Returns the number of
    /// records in the current write.
    pub(crate) fn end_process(&mut self, name: Name, kept: usize) -> usize {
        let process = self.host(name).process.take().expect("a running process");
        let (Some(Write::Append(mut records)) | Some(Write::Replace(mut records))) = process.write else {
            return 0;
        };
        let count = records.len();
        records.truncate(kept);
        self.host(name).records.extend(records);
        count
    }

    /// Cuts the power of each host at its next write, or after a timeout.
    pub(crate) fn order_power_cut(&mut self, id: u64, hosts: &[Name], unsynced: UnsyncedWrites) {
        let mut cut = PowerCut {
            id,
            unsynced,
            waiting: BTreeSet::new(),
            proofs: Vec::new(),
            failures: Vec::new(),
        };
        let mut writing = Vec::new();
        for &name in hosts {
            match self.hosts[&name].process.as_ref() {
                None => cut.proofs.push(proof(name, Proof::PROCESS_ALREADY_DEAD)),
                Some(process) => {
                    cut.waiting.insert(name);
                    writing.extend(process.write.is_some().then_some(name));
                    let incarnation = self.hosts[&name].incarnation;
                    let event = ScheduledEvent::PowerCutTimeout {
                        host: name,
                        incarnation,
                    };
                    self.schedule(self.now + MAX_POWER_CUT_DELAY, event);
                }
            }
        }
        self.power_cuts.push(cut);
        for name in writing {
            self.cut_power(name);
        }
        self.complete_power_cuts();
    }

    /// Returns `true` if the next write of this host triggers a power cut.
    pub(crate) fn awaits_power_cut(&self, name: Name) -> bool {
        let has_effect = self.bypass != Some(FaultBypass(FaultKind::Disk));
        has_effect && self.power_cuts.iter().any(|cut| cut.waiting.contains(&name))
    }

    pub(crate) fn idle_timeout(&mut self, name: Name, incarnation: u32) {
        if self.hosts[&name].incarnation == incarnation {
            self.cut_power(name);
        }
    }

    /// Carries out the pending power cut of this host, if there is one. The power cut kills the process and interrupts
    /// its current write.
    pub(crate) fn cut_power(&mut self, name: Name) {
        let Some(at) = self.power_cuts.iter().position(|cut| cut.waiting.contains(&name)) else {
            return;
        };
        if self.awaits_power_cut(name) {
            let saw = self.interrupt_write(name, self.power_cuts[at].unsynced);
            self.power_cuts[at].proofs.push(proof(name, &saw));
        }
        if self.hosts[&name].state() != ProcessState::Dead {
            let failure = format!("kill {name}: its process is still there");
            self.power_cuts[at].failures.push(failure);
        }
        self.power_cuts[at].waiting.remove(&name);
        self.complete_power_cuts();
    }

    fn interrupt_write(&mut self, name: Name, unsynced: UnsyncedWrites) -> String {
        let before = self.hosts[&name].records.len();
        let write = &self
            .running(name)
            .expect("a host that awaits a power cut has a process")
            .write;
        let kept = match (unsynced, write) {
            (UnsyncedWrites::Torn, Some(Write::Append(records))) => {
                let max = records.len();
                self.disk_rng.random_range(0..max)
            }
            _ => 0,
        };
        let count = self.end_process(name, kept);
        let lost = before + count - self.hosts[&name].records.len();
        match count {
            0 => "nothing was unsynced, no process left".to_string(),
            _ => format!("{lost} of {count} unsynced records were lost, no process left"),
        }
    }

    fn complete_power_cuts(&mut self) {
        let done: Vec<PowerCut> = self.power_cuts.extract_if(.., |cut| cut.waiting.is_empty()).collect();
        for cut in done {
            let result = match cut.failures.is_empty() {
                true => Ok(cut.proofs),
                false => Err(cut.failures.join("; ")),
            };
            self.report_action(cut.id, result);
        }
    }
}

fn proof(name: Name, saw: &str) -> Proof {
    Proof {
        host_or_link: name.to_string(),
        observed: saw.to_string(),
    }
}
