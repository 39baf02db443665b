//! Mounts a disk that can inject faults. This disk is for programs that do not simulate disk faults themselves.
//!
//! **Problem.** Some programs, for example etcd, write directly to the machine's disk. A real fault of this disk (no
//! space, slow syncs, a power cut) would affect the whole machine.
//!
//! **Mechanism.** The host's directory is a FUSE mount. The mount stores its files in a *backing* directory
//! (`files`). The type `Volume` in `volume` simulates the faults of writes and syncs. `Volume` stores the old bytes
//! of each unsynced write, so that a simulated power cut can undo the write. The harness writes commands to files on
//! the mount ([`splitbrain_core::disk`]). A thread (`orders`) carries out each command and verifies it with a test
//! write.
//!
//! **Power cut.** When the harness requests a power cut, the disk waits for the next write and then simulates the cut.
//! The power cut undoes all unsynced writes, and kills all processes that have files open for writing. With
//! `UnsyncedWrites::Torn`, a part of the interrupted write is kept. Writes that are older than the write-back age
//! ([`WriteBack`]) are also kept.
//!
//! **Kills.** The process that mounts a disk may also use it. The module `server` ensures that this process can be
//! killed while it waits for the disk.
//!
//! Requirements: a kernel with FUSE, an accessible `/dev/fuse`, and the right to mount (root, or a separate user
//! namespace).
//!
//! Caveats:
//! - A power cut undoes changes of file contents, but not creations, renames and deletions of files.
//! - The undo log holds at most `volume::MOST` bytes. When the undo log is full, the oldest writes become durable.
//! - One thread serves all operations except syncs.
//! - Faults affect a memory-mapped file only when the kernel writes the changed pages to the disk.

#[cfg(feature = "fuse")]
mod backing;
#[cfg(feature = "fuse")]
mod files;
#[cfg(feature = "fuse")]
mod orders;
#[cfg(feature = "fuse")]
mod server;
#[cfg(feature = "fuse")]
mod volume;

#[cfg(feature = "fuse")]
use server::Server;
use splitbrain_core::environment::WriteBack;
use splitbrain_core::{FaultBypass, FaultKind};
use std::fs;
use std::path::{Path, PathBuf};
#[cfg(feature = "fuse")]
use std::sync::Arc;
#[cfg(feature = "fuse")]
use volume::Volume;

/// A mounted disk. Dropping this value unmounts the disk. Processes that still use the disk get errors.
pub struct MountedDisk {
    /// Thread that carries out disk commands. This field is dropped before `server`, because the thread uses the
    /// mount.
    #[cfg(feature = "fuse")]
    orders: Option<orders::Watcher>,
    #[cfg(feature = "fuse")]
    server: Option<Arc<Server>>,
    /// Mount point.
    pub mount_point: PathBuf,
}

/// FUSE disks for fault injection. A host agent or the local sandbox mounts these disks.
pub struct Disks {
    mounted: Vec<MountedDisk>,
    seed: u64,
    write_back: WriteBack,
    sabotage: bool,
}

impl Disks {
    /// Creates an empty set of disks.
    pub fn new(seed: u64, write_back: WriteBack, sabotage: Option<FaultBypass>) -> Disks {
        Disks {
            mounted: Vec::new(),
            write_back,
            seed,
            sabotage: sabotage == Some(FaultBypass(FaultKind::Disk)),
        }
    }

    /// Mounts a disk at `dir` if no disk is mounted there. The disk stores its files in the folder `DIR.disk`.
    pub fn mount_at(&mut self, dir: &Path) -> Result<(), String> {
        if self.mounted.iter().any(|disk| disk.mount_point == dir) {
            return Ok(());
        }
        self.mounted.push(mount(
            &backing_dir(dir, true),
            dir,
            self.seed,
            self.write_back,
            self.sabotage,
        )?);
        Ok(())
    }

    /// Unmounts all disks. The files are kept.
    pub fn unmount(&mut self) {
        self.mounted.clear();
    }
}

#[cfg(not(feature = "fuse"))]
fn mount(_: &Path, _: &Path, _: u64, _: WriteBack, _: bool) -> Result<MountedDisk, String> {
    Err("this build cannot mount a disk: enable the feature `fuse` of splitbrain-host".to_string())
}

/// Returns the folder that physically stores the files of `dir`. `layered` specifies whether `dir` is used as a FUSE
/// mount point. The files of a mount point are stored in `DIR.disk`. Any other `dir` is returned unchanged.
pub fn backing_dir(dir: &Path, layered: bool) -> PathBuf {
    let mut files = dir.as_os_str().to_os_string();
    if layered {
        files.push(".disk");
    }
    files.into()
}

/// Returns the reason why disks cannot be mounted on this machine, or `None` if disks can be mounted.
pub fn unavailable_reason() -> Option<String> {
    match fs::File::options().read(true).write(true).open("/dev/fuse") {
        Ok(_) => None,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            Some("/dev/fuse does not exist: run modprobe fuse, or give the container access to this device".into())
        }
        Err(e) => Some(format!(
            "/dev/fuse cannot be opened ({e}): run as root, or run chmod 666 /dev/fuse"
        )),
    }
}

/// Mounts a FUSE disk. `at` is the mount point, and `backing` is the folder that stores the files. Both folders are
/// created if they do not exist. `seed` determines which syncs fail. If `sabotage` is true, fault commands have no
/// effect. If FUSE is not available, returns an error that explains how to enable it.
#[cfg(feature = "fuse")]
pub fn mount(
    backing: &Path,
    at: &Path,
    seed: u64,
    write_back: WriteBack,
    sabotage: bool,
) -> Result<MountedDisk, String> {
    if let Some(why) = unavailable_reason() {
        return Err(format!(
            "failed to mount the simulated disk at {dir}: {why}",
            dir = at.display()
        ));
    }
    let failed = |e: std::io::Error| format!("failed to mount the simulated disk at {dir}: {e}", dir = at.display());
    fs::create_dir_all(backing).map_err(failed)?;
    fs::create_dir_all(at).map_err(failed)?;
    let volume = Volume::new(seed, write_back, sabotage);
    let server = Arc::new(Server::start(backing, at, volume).map_err(failed)?);
    let mut mounted = MountedDisk {
        orders: None,
        server: Some(server.clone()),
        mount_point: at.to_path_buf(),
    };
    mounted.orders = Some(orders::watch(backing, at, server)?);
    Ok(mounted)
}

#[cfg(feature = "fuse")]
impl Drop for MountedDisk {
    fn drop(&mut self) {
        drop(self.orders.take());
        // The unmount is lazy, because a process that is being killed may still have files open.
        let at =
            std::ffi::CString::new(self.mount_point.as_os_str().as_encoded_bytes()).expect("a path has no zero byte");
        // SAFETY: the string outlives the system call.
        unsafe { libc::umount2(at.as_ptr(), libc::MNT_DETACH) };
        drop(self.server.take());
    }
}
