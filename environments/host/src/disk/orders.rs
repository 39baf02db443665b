//! Carries out the fault commands for a mounted disk, and writes the result of each command to a file.
//!
//! Each command arrives as a file, which a background thread detects with inotify. To verify a command, the thread
//! writes and syncs a test file on the mounted disk.
use super::files::PROBE;
use super::server::Server;
use super::volume::Volume;
use crate::linux::tree::{ProcStat, Process};
use crate::linux::untrusted::{open_untrusted, read_untrusted, write_untrusted};
use crate::stderr_note;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use splitbrain_core::disk::{
    DISK_FAULT_REQUEST_FILE, DISK_FAULT_RESPONSE_FILE, DISK_LAYER_FOLDER, DISK_LAYER_READY_FILE, FUSE_LAYER_NAME,
    MAX_POWER_CUT_DELAY,
};
use splitbrain_core::{Disk, DiskRequest, DiskResponse, Nanos, UnsyncedWrites};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Maximum number of times that a test file is synced to verify a disk fault. This many attempts almost certainly
/// detect a fault that makes at least 4 % of all syncs fail.
const MOST: u32 = 512;

/// Handle of the thread that injects and heals disk faults. Dropping the handle ends the thread.
pub(super) struct Watcher {
    stop: Option<io::PipeWriter>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Orders {
    folder: PathBuf,
    at: PathBuf,
    server: Arc<Server>,
    generation: u64,
}

/// Starts the thread that injects and heals disk faults on command. Creates `DISK_LAYER_READY_FILE` to show that the
/// disk accepts commands.
pub(super) fn watch(backing: &Path, at: &Path, server: Arc<Server>) -> Result<Watcher, String> {
    let folder = backing.join(DISK_LAYER_FOLDER);
    let failed = |e: io::Error| {
        format!(
            "failed to watch for commands to the simulated disk at {dir}: {e}",
            dir = at.display()
        )
    };
    fs::create_dir_all(&folder).map_err(failed)?;
    let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).map_err(|e| failed(e.into()))?;
    let events = AddWatchFlags::IN_MOVED_TO | AddWatchFlags::IN_CLOSE_WRITE;
    inotify.add_watch(&folder, events).map_err(|e| failed(e.into()))?;
    fs::write(folder.join(DISK_LAYER_READY_FILE), FUSE_LAYER_NAME).map_err(failed)?;
    let (stopped, stop) = io::pipe().map_err(failed)?;
    let mut orders = Orders {
        folder,
        at: at.to_path_buf(),
        server,
        generation: 0,
    };
    let work = move || {
        loop {
            orders.look();
            let mut fds = [
                PollFd::new(stopped.as_fd(), PollFlags::POLLIN),
                PollFd::new(inotify.as_fd(), PollFlags::POLLIN),
            ];
            let _ = poll(&mut fds, PollTimeout::NONE);
            if fds[0].any().unwrap_or(true) {
                return;
            }
            while inotify.read_events().is_ok_and(|events| !events.is_empty()) {}
        }
    };
    let thread = crate::linux::threads::spawn_named("disk orders", work).map_err(failed)?;
    Ok(Watcher {
        stop: Some(stop),
        thread: Some(thread),
    })
}

impl Orders {
    fn look(&mut self) {
        let Ok(text) = read_untrusted(&self.folder.join(DISK_FAULT_REQUEST_FILE)) else {
            return;
        };
        let Ok(order) = serde_json::from_str::<DiskRequest>(&text) else {
            return;
        };
        if order.request_number <= self.generation {
            return;
        }
        self.generation = order.request_number;
        let probe = open_untrusted(File::options().create(true).append(true), &self.at.join(PROBE));
        let probe_inode = probe.and_then(|file| file.metadata()).ok().map(|found| found.ino());
        let effect_file = self
            .folder
            .join(splitbrain_core::disk::fault_effect_marker_file(order.request_number));
        self.server.call(move |volume| {
            volume.set_fault_marker_file(effect_file, probe_inode);
            volume.set_fault(order.disk, order.power_cut);
        });
        let saw = match order.power_cut {
            UnsyncedWrites::Kept => self.probe(order.disk),
            _ => self.await_cut(),
        };
        let proof = DiskResponse {
            request_number: order.request_number,
            observed: saw,
        };
        let json = serde_json::to_vec(&proof).expect("plain data always becomes JSON");
        // The result is written to the mounted disk, because the harness waits for new files on the mounted disk.
        let folder = self.at.join(DISK_LAYER_FOLDER);
        let new = folder.join("proof.new");
        let place = folder.join(DISK_FAULT_RESPONSE_FILE);
        if let Err(e) = write_untrusted(&new, &json).and_then(|()| fs::rename(&new, &place)) {
            stderr_note!("failed to write the result of a disk command: {e}");
        }
    }

    /// Waits until a write triggers the requested power cut. If no write comes in time, this method triggers the power
    /// cut. Returns a description of the lost data, or an error if faults are disabled (`--sabotage`).
    fn await_cut(&self) -> Result<String, String> {
        let deadline = Instant::now() + Duration::from(MAX_POWER_CUT_DELAY);
        if !self.server.call(Volume::is_power_cut_pending) {
            return Err("no simulated power cut took place".to_string());
        }
        loop {
            if let Some(took) = self.server.call(Volume::take_power_cut_result) {
                return Ok(took);
            }
            if Instant::now() >= deadline {
                break;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        // No write has triggered the power cut, so the power is cut now. The processes must end before their unsynced
        // writes are undone.
        let gone = |writer: &Process| {
            ProcStat::from_pid(writer.pid).map_or(true, |stat| stat.is_dead() || stat.process_identity() != *writer)
        };
        let writers = self.server.call(Volume::kill_writers);
        let deadline = Instant::now() + Duration::from_secs(2);
        while !writers.iter().all(gone) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        let idle = self.server.call(Volume::cut_power);
        idle.or_else(|| self.server.call(Volume::take_power_cut_result))
            .ok_or("no simulated power cut took place".to_string())
    }

    fn probe(&self, disk: Disk) -> Result<String, String> {
        let path = self.at.join(PROBE);
        let written = open_untrusted(File::options().create(true).write(true).truncate(true), &path)
            .and_then(|mut file| file.write_all(&[0x5b; 64]).map(|()| file));
        if disk.disk_full {
            return match written {
                Err(e) if e.raw_os_error() == Some(libc::ENOSPC) => Ok("a test write failed: no space left".into()),
                Err(e) => Err(format!(
                    "a test write to the full disk failed, but not with the error 'no space left': {e}"
                )),
                Ok(_) => Err("a test write to the full disk succeeded".into()),
            };
        }
        let file = written.map_err(|e| format!("a test write failed: {e}"))?;
        let start = Instant::now();
        let mut failed = 0;
        let mut slowest = Duration::ZERO;
        let probes = if disk.sync_fail_ppm == 0 { 1 } else { MOST };
        for n in 1..=probes {
            let began = Instant::now();
            match file.sync_data() {
                Err(e) if e.raw_os_error() == Some(libc::EIO) && disk.sync_fail_ppm > 0 => failed = n,
                Err(e) => return Err(format!("a test sync failed: {e}")),
                Ok(()) => {}
            }
            slowest = slowest.max(began.elapsed());
            if failed > 0 {
                break;
            }
        }
        let took = Nanos::from(start.elapsed());
        if Nanos::from(slowest) < disk.sync_delay {
            return Err(format!(
                "a test sync took only {took}, although the fault adds a delay of {delay}",
                delay = disk.sync_delay
            ));
        }
        if disk.sync_fail_ppm > 0 && failed == 0 {
            return Err(format!("none of {probes} test syncs failed"));
        }
        Ok(match (failed, disk.sync_delay > Nanos::ZERO) {
            (0, false) => "a test write and a test sync succeeded".into(),
            (0, true) => format!("a test sync took {took}"),
            (n, _) => format!("test sync {n} failed with an input/output error"),
        })
    }
}
