//! The agent's folder on the host, and the lock that reserves the host for one run.
//!
//! The environment variable `SPLITBRAIN_STATE` contains the path of the agent's folder. Without `SPLITBRAIN_STATE`, the
//! path of the agent's folder is [`StateDir::DEFAULT_DIR`]. The folder contains these files:
//!
//! - The file `lock` is locked with `flock(2)` while the agent or its watchdog runs. The lock file contains the id of
//!   the run that uses the host.
//! - The file `ledger.jsonl` lists the changes that must be undone ([`super::ledger`]).
//! - The folder `hosts/` contains the working directories of the host's processes. This folder is removed when the host
//!   is healed.
//!
//! Each process of a run has two environment variables: the run's id and the path of the agent's folder. Splitbrain
//! recognises the processes of a run by these variables, even after the agent has ended. Several agents with different
//! folders can run on one machine. The folder path in the environment of a process tells which agent started it.
use crate::processes::tree::Process;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Environment variable that contains the path of the state folder.
pub(super) const STATE: &str = "SPLITBRAIN_STATE";
/// Environment variable that contains the run's id.
pub(super) const RUN: &str = "SPLITBRAIN_RUN";

/// Path of the agent's state folder.
#[derive(Clone, Debug)]
pub(super) struct StateDir {
    dir: PathBuf,
}

impl StateDir {
    pub const DEFAULT_DIR: &str = "/var/lib/splitbrain";

    /// Reads the folder's path from the environment variable `SPLITBRAIN_STATE`, or returns the default path. The
    /// folder may not exist yet.
    pub fn from_env() -> StateDir {
        let dir = std::env::var_os(STATE).map_or_else(|| PathBuf::from(StateDir::DEFAULT_DIR), PathBuf::from);
        StateDir { dir }
    }

    /// Creates the folder if it is missing.
    pub fn create_dir(&self) -> Result<(), String> {
        let failed = |e: io::Error| {
            format!(
                "failed to create {dir}: {e}{remedy}",
                dir = self.dir.display(),
                remedy = remedy(&e)
            )
        };
        fs::create_dir_all(&self.dir).map_err(failed)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the folder that contains the working directories of the host's processes.
    pub fn hosts_dir(&self) -> PathBuf {
        self.dir.join("hosts")
    }

    pub fn ledger_path(&self) -> PathBuf {
        self.dir.join("ledger.jsonl")
    }

    fn lock(&self) -> PathBuf {
        self.dir.join("lock")
    }

    /// Whether a process has the environment variables that Splitbrain sets for its processes. `environ` is the
    /// content of `/proc/PID/environ`.
    pub fn is_splitbrain_process(&self, environ: &[u8]) -> bool {
        let mut all = environ.split(|byte| *byte == 0);
        let value = |name: &str| {
            let prefix = format!("{name}=");
            all.clone().find_map(|entry| entry.strip_prefix(prefix.as_bytes()))
        };
        let run = value(RUN);
        let state = value(STATE);
        all.next().is_some() && run.is_some() && state == Some(self.dir.as_os_str().as_bytes())
    }
}

/// Returns advice for the user about a file system error, or an empty string if there is no advice.
pub(super) fn remedy(error: &io::Error) -> &'static str {
    match error.raw_os_error() {
        Some(libc::ENOSPC | libc::EDQUOT) => ": free some space on that disk",
        Some(libc::EROFS) => ": mount the file system writable, or set SPLITBRAIN_STATE to another folder",
        Some(libc::EACCES | libc::EPERM) => ": run as root",
        _ => "",
    }
}

/// Identifies the run that is using the host, including the run's agent and watchdog processes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Owner {
    #[serde(rename = "run")]
    pub run_id: String,
    pub watchdog: Process,
    pub agent: Process,
}

/// The opened lock file of the host. A forked child process shares the lock.
pub(super) struct Lock {
    file: File,
    path: PathBuf,
}

impl Lock {
    pub fn open(state: &StateDir) -> Result<Lock, String> {
        let path = state.lock();
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let failed = |e: io::Error| {
            format!(
                "failed to open {file}: {e}{remedy}",
                file = path.display(),
                remedy = remedy(&e)
            )
        };
        let file = options.open(&path).map_err(failed)?;
        Ok(Lock { file, path })
    }

    /// Tries to take the lock that reserves the host. The lock is held until this process ends. Returns `false` if
    /// another process has locked the host.
    pub fn try_lock(&self) -> io::Result<bool> {
        self.flock(libc::LOCK_EX | libc::LOCK_NB)
    }

    fn flock(&self, how: libc::c_int) -> io::Result<bool> {
        loop {
            // SAFETY: the system call has no pointer arguments, and the descriptor is open.
            if unsafe { libc::flock(self.file.as_raw_fd(), how) } == 0 {
                return Ok(true);
            }
            let error = io::Error::last_os_error();
            match error.raw_os_error() {
                Some(libc::EWOULDBLOCK) => return Ok(false),
                Some(libc::EINTR) => {}
                _ => return Err(error),
            }
        }
    }

    /// Waits until no other process has locked the host, and then locks the host.
    pub fn wait_for_lock(self) -> io::Result<Flock<File>> {
        Flock::lock(self.file, FlockArg::LockExclusive).map_err(|(_, error)| error.into())
    }

    /// Returns the run that has locked the host most recently, even if this run has ended.
    pub fn owner(&self) -> Option<Owner> {
        let mut text = String::new();
        let mut file = &self.file;
        file.rewind().ok()?;
        file.read_to_string(&mut text).ok()?;
        serde_json::from_str(&text).ok()
    }

    pub fn write_owner(&self, owner: &Owner) -> Result<(), String> {
        let text = serde_json::to_string(owner).expect("the value can be serialized");
        let mut file = &self.file;
        file.set_len(0)
            .and_then(|()| file.rewind())
            .and_then(|()| writeln!(file, "{text}"))
            .and_then(|()| file.sync_all())
            .map_err(|e| {
                format!(
                    "failed to write {file}: {e}{remedy}",
                    file = self.path.display(),
                    remedy = remedy(&e)
                )
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_ours_by_the_run_and_the_folder() {
        let state = StateDir { dir: "/s".into() };
        assert!(state.is_splitbrain_process(b"HOME=/\0SPLITBRAIN_RUN=r1\0SPLITBRAIN_STATE=/s\0"));
        for other in [
            &b""[..],
            b"SPLITBRAIN_RUN=r1\0",
            b"SPLITBRAIN_STATE=/s\0",
            b"SPLITBRAIN_RUN=r1\0SPLITBRAIN_STATE=/s2\0",
            b"X=SPLITBRAIN_RUN=r1\0SPLITBRAIN_STATE=/s\0",
        ] {
            assert!(
                !state.is_splitbrain_process(other),
                "{}",
                String::from_utf8_lossy(other)
            );
        }
    }
}
