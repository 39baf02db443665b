//! Restricts the rights of the tested processes. `SECURITY.md` describes the threat model.
//!
//! **Problem.** Fault injection needs privileges, and a child process inherits them. A tested program with these
//! privileges could damage the machine, or undo a fault.
//!
//! **Mechanism.** Each process loses all capabilities before `exec`, and gets a seccomp filter and Landlock rules
//! (`restrictions`). In the local sandbox, each process also gets its own user namespace and its own root file system
//! (`root`). Inside a container, namespaces cannot be created, so Landlock restricts file access instead.
//!
//! Caveats: giving a process its own root file system requires Linux 5.12 or later. The Landlock rules for files
//! require Linux 5.19, and those for signals require Linux 6.12. On older kernels, the unsupported rules are skipped.
mod mounts;
mod restrictions;
mod root;

pub use mounts::{Mount, is_real_root_user, mounts_for_program, mounts_for_shell_command};
pub use restrictions::SANDBOX_USER;
pub use root::pivot_to_isolated_root;

use crate::linux::threads::in_new_thread;
use anyhow::{Context, Result};
use restrictions::Restrictions;
use serde::{Deserialize, Serialize};
use splitbrain_core::disk::DISK_LAYER_FOLDER;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// Specifies how the processes of a host are isolated.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum ProcessIsolation {
    /// Processes have the rights of their parent.
    #[default]
    None,
    /// Each process gets new namespaces. The parent must have CAP_SYS_ADMIN.
    Namespaces {
        /// Files and folders that a process can use, in addition to the system folders and its working directory.
        mounts: Vec<Mount>,
        /// Directory of the run. Its contents are hidden from a process, except for the process's working directory.
        run_dir: PathBuf,
    },
    /// Processes run in the container of their parent.
    Container {
        /// Folders that a process can change, in addition to `/tmp` and its working directory.
        writable: Vec<PathBuf>,
    },
    /// The tested program runs in another container, in the network namespace of the agent. Processes have the rights
    /// of their parent.
    Sidecar,
    /// The agent has joined the namespaces of another container, and ends with it. Processes have the rights of their
    /// parent.
    Guest,
}

impl ProcessIsolation {
    /// Starts an isolated process whose working directory is `dir`.
    pub(crate) fn spawn(&self, mut command: Command, dir: &Path, has_fault_disk: bool) -> Result<Child> {
        let restrictions = match self {
            ProcessIsolation::None | ProcessIsolation::Sidecar | ProcessIsolation::Guest => return Ok(command.spawn()?),
            ProcessIsolation::Namespaces { .. } => Restrictions::for_namespaces()?,
            ProcessIsolation::Container { writable } => Restrictions::for_container(dir, writable)?,
        };
        // SAFETY: `apply` only makes system calls, and allocates nothing.
        unsafe { command.pre_exec(move || restrictions.apply()) };
        let ProcessIsolation::Namespaces { mounts, run_dir } = self else {
            return Ok(command.spawn()?);
        };
        in_new_thread(|| {
            let mut mounts = [&mounts[..], &[Mount::writable(dir)]].concat();
            // This folder contains the commands for the disk, so a process could use it to undo a fault.
            mounts.extend(has_fault_disk.then(|| Mount::read_only(dir.join(DISK_LAYER_FOLDER))));
            pivot_to_isolated_root(&mounts, run_dir).context("failed to isolate the process")?;
            command.spawn().map_err(|e| match e.kind() {
                io::ErrorKind::PermissionDenied => anyhow::anyhow!("{e}: allow all users to run it (chmod a+rx)"),
                _ => e.into(),
            })
        })?
    }
}
