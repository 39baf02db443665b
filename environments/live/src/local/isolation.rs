//! Isolates the init process of the sandbox.
//!
//! The init process needs isolation because it opens files in folders that the tested processes can write to. A tested
//! process could plant a symbolic link to any file on the machine. To keep such files out of reach, init runs with a
//! restricted root file system. If root started the run, init also becomes the user `nobody`. Init keeps its
//! capabilities in the sandbox's user namespace, because it needs them to inject faults.
use super::plain_path::HostsFolder;
use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Gid, Uid, chown, setgid, setgroups, setuid};
use splitbrain_host::isolation::{Mount, ProcessIsolation, SANDBOX_USER, pivot_to_isolated_root};
use std::path::Path;

/// Isolates the calling process, which must have only one thread. Returns the isolation settings for its children.
pub(super) fn isolate_init(
    isolation: ProcessIsolation,
    hosts: &HostsFolder,
    started_by_root: bool,
) -> Result<ProcessIsolation> {
    let ProcessIsolation::Namespaces { mut mounts, run_dir } = isolation else {
        hosts.mount()?;
        return Ok(isolation);
    };
    if started_by_root {
        change_user(&hosts.real).context("failed to change to the user `nobody`")?;
    }
    let mut own = mounts.clone();
    own.push(Mount {
        target: hosts.inside.clone(),
        ..Mount::writable(&hosts.real)
    });
    own.extend(Some(Mount::writable("/dev/fuse")).filter(|fuse| fuse.source.exists()));
    pivot_to_isolated_root(&own, &run_dir)?;
    mounts
        .iter_mut()
        .for_each(|mount| mount.source.clone_from(&mount.target));
    Ok(ProcessIsolation::Namespaces { mounts, run_dir })
}

fn change_user(hosts: &Path) -> Result<()> {
    let uid = Uid::from_raw(SANDBOX_USER);
    let gid = Gid::from_raw(SANDBOX_USER);
    for folder in hosts.read_dir()? {
        chown(&folder?.path(), Some(uid), Some(gid))?;
    }
    // SAFETY: the system call has no pointer arguments.
    Errno::result(unsafe { libc::prctl(libc::PR_SET_SECUREBITS, libc::SECBIT_NO_SETUID_FIXUP as libc::c_ulong) })?;
    setgroups(&[])?;
    setgid(gid)?;
    setuid(uid)?;
    // A change of the user resets both settings.
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    Ok(prctl::set_dumpable(true)?)
}
