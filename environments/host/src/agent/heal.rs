//! Undoes all changes that Splitbrain has made to a host.
//!
//! This module finds the changes in two ways:
//!
//! - The ledger, a file on the host, lists the changes that the agent has made.
//! - The host is scanned for anything that belongs to Splitbrain. Processes are recognised by their environment
//!   variables. Network rules are recognised by their names. Splitbrain's mounts are the FUSE mounts in the agent's
//!   state folder.
//!
//! If the agent has died, the watchdog heals the host. If the watchdog has died, the agent heals the host. If the agent
//! and the watchdog have died, the command `splitbrain heal` heals the host. The host is locked while it is healed, so
//! that no run can start. If a change cannot be undone, it is reported and its record is kept.
//!
//! Processes are killed first, because a running process could create new files and processes.
use super::ledger::{self, Entry};
use super::state::{Lock, Owner, StateDir};
use crate::clock::HostClockUndo;
use crate::isolation::ProcessIsolation;
use crate::network::NetworkFaults;
use crate::processes::tree::{self, ProcStat, Process};
use crate::proto::RunnerHello;
use crate::{linux::threads::spawn_named, stderr_note};
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::geteuid;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Maximum time to wait until killed processes have ended. A killed process cannot end while it waits for a disk
/// operation.
const KILL: Duration = Duration::from_secs(10);
/// Maximum time that `splitbrain heal` waits for a run to release the host.
const WAIT: Duration = Duration::from_secs(5);
/// Interval at which `splitbrain heal` checks whether the running agent was stopped with SIGSTOP.
const LOOK: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Healed {
    /// Descriptions of the changes that were undone.
    #[serde(rename = "removed")]
    pub removed_leftovers: Vec<String>,
    /// Descriptions of the changes that could not be undone, each with the reason.
    #[serde(rename = "left")]
    pub remaining_leftovers: Vec<String>,
}

/// Result of the command `splitbrain agent check`.
#[derive(Clone, Debug, Serialize)]
struct Checked {
    left: Vec<String>,
    in_use_by: Option<String>,
}

/// Undoes all changes that Splitbrain has made to the host. The caller must lock the host first.
pub(super) fn heal(state: &StateDir) -> Healed {
    let mut healed = Healed::default();
    let entries = entries(state, &mut healed);
    processes(state, &entries, &mut healed);
    commands(&entries, &mut healed);
    clock(&entries, &mut healed);
    network(&mut healed);
    units(state, &entries, &mut healed);
    host_names(&mut healed);
    mounts(state, &mut healed);
    files(state, &mut healed);
    if healed.remaining_leftovers.is_empty()
        && let Err(why) = ledger::clear(&state.ledger_path())
    {
        healed.remaining_leftovers.push(why);
    }
    healed
}

/// Heals the host and prints the result to standard error. Returns the exit code.
pub(super) fn heal_and_print(state: &StateDir) -> i32 {
    let healed = heal(state);
    for (word, what) in [
        ("undone", &healed.removed_leftovers),
        ("not undone", &healed.remaining_leftovers),
    ] {
        if !what.is_empty() {
            stderr_note!("{word}: {}", what.join(", "));
        }
    }
    i32::from(!healed.remaining_leftovers.is_empty())
}

pub(super) fn heal_command() -> i32 {
    let state = StateDir::from_env();
    let healed = alone(&state).map_or_else(
        |why| Healed {
            remaining_leftovers: vec![why],
            ..Healed::default()
        },
        |_lock| heal(&state),
    );
    println!(
        "{}",
        serde_json::to_string(&healed).expect("the value can be serialized")
    );
    i32::from(!healed.remaining_leftovers.is_empty())
}

pub(super) fn check_command() -> i32 {
    let state = StateDir::from_env();
    let lock = state.dir().is_dir().then(|| Lock::open(&state)).transpose();
    let checked = match lock {
        Err(why) => Checked {
            left: vec![why],
            in_use_by: None,
        },
        Ok(lock) => Checked {
            left: leftovers(&state).unwrap_or_else(|why| vec![why]),
            in_use_by: lock
                .filter(|lock| !lock.try_lock().unwrap_or(false))
                .map(|lock| user(&lock)),
        },
    };
    println!(
        "{}",
        serde_json::to_string(&checked).expect("the value can be serialized")
    );
    i32::from(!checked.left.is_empty() || checked.in_use_by.is_some())
}

/// Heals the host after the watchdog (the agent's parent process) was killed. Returns the exit code.
pub(super) fn finish_command() -> i32 {
    let state = StateDir::from_env();
    stderr_note!("the watchdog has ended, so the agent heals this host");
    match alone(&state) {
        Ok(_lock) => heal_and_print(&state),
        Err(why) => {
            stderr_note!("{why}");
            1
        }
    }
}

/// Waits until no run uses the host, and then locks the host.
fn alone(state: &StateDir) -> Result<nix::fcntl::Flock<fs::File>, String> {
    if !geteuid().is_root() {
        return Err("healing a host needs root rights: run the command as root".into());
    }
    state.create_dir()?;
    let lock = Lock::open(state)?;
    let other = Lock::open(state)?;
    let (done, taken) = channel();
    // A new thread waits for the lock, because `flock` has no timeout.
    spawn_named("lock", move || drop(done.send(lock.wait_for_lock()))).map_err(|e| e.to_string())?;
    let deadline = Instant::now() + WAIT;
    loop {
        match taken.recv_timeout(LOOK) {
            Ok(lock) => return lock.map_err(|e| format!("failed to lock {dir}: {e}", dir = state.dir().display())),
            Err(_) if Instant::now() < deadline => end_if_stopped(other.owner()),
            Err(_) => {
                return Err(format!(
                    "this host is in use by {run}: end that run first",
                    run = user(&other)
                ));
            }
        }
    }
}

/// Describes the run that has locked the host.
pub(super) fn user(lock: &Lock) -> String {
    let owner = lock.owner();
    owner.map_or_else(
        || "an agent that is still starting".into(),
        |owner| format!("run {run} (agent pid {pid})", run = owner.run_id, pid = owner.agent.pid),
    )
}

/// Kills the agent if SIGSTOP has suspended the agent or its watchdog. A suspended process would keep the host locked
/// forever. Then resumes the watchdog with SIGCONT, so that the watchdog heals the host.
fn end_if_stopped(owner: Option<Owner>) {
    let Some(Owner {
        run_id: run,
        watchdog,
        agent,
    }) = owner
    else {
        return;
    };
    let stopped = |process: &Process| {
        ProcStat::from_pid(process.pid).is_ok_and(|stat| stat.process_identity() == *process && stat.state == 'T')
    };
    if ![watchdog, agent].iter().any(stopped) {
        return;
    }
    stderr_note!("killing the agent of run {run}, because the agent or its watchdog is suspended");
    for (process, signal) in [(agent, Signal::SIGKILL), (watchdog, Signal::SIGCONT)] {
        if let Err(error) = process.signal(signal) {
            stderr_note!("failed to send {signal} to pid {pid}: {error}", pid = process.pid);
        }
    }
}

/// Lists all changes to this host that were not undone. If a run uses the host now, the list also contains the
/// changes of this run.
pub(super) fn leftovers(state: &StateDir) -> Result<Vec<String>, String> {
    let entries = ledger::read(&state.ledger_path())?;
    let processes = ours(state, &entries).map_err(|e| format!("failed to list the processes: {e}"))?;
    let mounts = mounts_below(state.dir()).map_err(|e| format!("failed to list the mounts: {e}"))?;
    let mut left: Vec<_> = processes
        .iter()
        .map(|stat| format!("process {}", words(stat.pid)))
        .collect();
    left.extend(mounts.iter().map(|at| format!("a mount on {}", at.display())));
    left.extend(NetworkFaults::list_leftovers().map_err(|why| format!("failed to list the network rules: {why}"))?);
    if skewed(&entries).is_some() {
        left.push("the skewed clock of the host".into());
    }
    if state.hosts_dir().exists() {
        left.push(format!("files of a run in {dir}", dir = state.hosts_dir().display()));
    }
    if left.is_empty() && !entries.is_empty() {
        left.push(format!("the ledger file of {run}", run = run(&entries)));
    }
    Ok(left)
}

/// Returns `true` if the machine has rebooted during this run, or if the agent has ended with its container. In that
/// case, also clears the list of changes to undo. The reboot has undone all changes except the run's files, which the
/// run still needs.
pub(super) fn resume_after_reset(state: &StateDir, hello: &RunnerHello) -> Result<bool, String> {
    let is_guest = matches!(hello.isolation, ProcessIsolation::Guest);
    let boot = boot_id().map_err(|e| format!("failed to read the boot id: {e}"))?;
    let entries = ledger::read(&state.ledger_path())?;
    let has_new_init = |entry: &Entry| matches!(entry, Entry::Units { init, .. } if init_process().ok() != Some(*init));
    let has_ended = is_guest || entries.iter().any(has_new_init);
    match entries.first() {
        Some(Entry::Run { run, boot_id, .. }) if *run == hello.run_id && (has_ended || *boot_id != boot) => {
            ledger::clear(&state.ledger_path()).map(|()| true)
        }
        _ => Ok(false),
    }
}

fn run(entries: &[Entry]) -> String {
    match entries.first() {
        Some(Entry::Run { run, .. }) => format!("run {run}"),
        _ => "an unknown run".into(),
    }
}

fn entries(state: &StateDir, healed: &mut Healed) -> Vec<Entry> {
    ledger::read(&state.ledger_path()).unwrap_or_else(|why| {
        healed.remaining_leftovers.push(why);
        Vec::new()
    })
}

pub(super) fn init_process() -> io::Result<Process> {
    Ok(ProcStat::from_pid(1)?.process_identity())
}

/// Returns the kernel's boot id, which changes at each boot.
pub(super) fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?
        .trim()
        .to_string())
}

/// Finds all processes that Splitbrain has started, except the current process and its ancestors. A process is included
/// if it has Splitbrain's environment variables, or if the agent has recorded its pid. The returned list also contains
/// all descendants of the recognised processes and of the current process.
fn ours(state: &StateDir, entries: &[Entry]) -> io::Result<Vec<ProcStat>> {
    let boot = boot_id()?;
    let same_boot = entries
        .iter()
        .any(|entry| matches!(entry, Entry::Run { boot_id, .. } if *boot_id == boot));
    let all = tree::all_processes()?;
    let line = tree::own_and_ancestor_pids(&all);
    let own = i32::try_from(std::process::id()).expect("a pid fits in 32 bits");
    let noted: BTreeSet<Process> = entries
        .iter()
        .filter_map(|entry| match entry {
            Entry::Started { is, .. } if same_boot => Some(*is),
            _ => None,
        })
        .collect();
    let space = space(own);
    let marked = |stat: &&ProcStat| {
        let environ = fs::read(format!("/proc/{}/environ", stat.pid)).unwrap_or_default();
        // Processes in another container belong to another host, even if they have the same environment variables.
        state.is_splitbrain_process(&environ) && self::space(stat.pid) == space
    };
    let is_root =
        |stat: &&ProcStat| !line.contains(&stat.pid) && (noted.contains(&stat.process_identity()) || marked(stat));
    let mut roots: BTreeSet<i32> = all.iter().filter(is_root).map(|stat| stat.pid).collect();
    let mut found: BTreeMap<i32, ProcStat> = all
        .iter()
        .filter(|stat| roots.contains(&stat.pid) && !stat.is_dead())
        .map(|stat| (stat.pid, *stat))
        .collect();
    roots.insert(own);
    found.extend(
        tree::descendants(&all, &roots, &line)
            .into_iter()
            .map(|stat| (stat.pid, stat)),
    );
    Ok(found.into_values().collect())
}

fn space(pid: i32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/pid")).ok()
}

/// Formats the pid and the name of a process, for example `12 (etcd)`.
fn words(pid: i32) -> String {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    format!("{pid} ({})", name.trim())
}

fn processes(state: &StateDir, entries: &[Entry], healed: &mut Healed) {
    let deadline = Instant::now() + KILL;
    let mut killed: BTreeMap<Process, String> = BTreeMap::new();
    loop {
        let left = match ours(state, entries) {
            Ok(left) => left,
            Err(error) => {
                healed
                    .remaining_leftovers
                    .push(format!("failed to list the processes: {error}"));
                break;
            }
        };
        if left.is_empty() {
            break;
        }
        if Instant::now() >= deadline {
            let names = left
                .iter()
                .map(|stat| format!("process {process} still runs after SIGKILL", process = words(stat.pid)));
            healed.remaining_leftovers.extend(names);
            break;
        }
        for stat in &left {
            killed.entry(stat.process_identity()).or_insert_with(|| words(stat.pid));
            if let Err(error) = stat.process_identity().signal(Signal::SIGKILL) {
                healed.remaining_leftovers.push(format!(
                    "failed to kill process {process}: {error}",
                    process = words(stat.pid)
                ));
            }
        }
        if !healed.remaining_leftovers.is_empty() {
            break;
        }
        await_end(&left, deadline);
    }
    healed
        .removed_leftovers
        .extend(killed.into_values().map(|words| format!("process {words}")));
}

/// Waits until one of the processes has ended or `deadline` has passed.
fn await_end(processes: &[ProcStat], deadline: Instant) {
    let open: Vec<_> = processes
        .iter()
        .filter_map(|stat| stat.process_identity().open_pidfd().ok().flatten())
        .collect();
    let mut fds: Vec<_> = open
        .iter()
        .map(|fd| PollFd::new(fd.as_fd(), PollFlags::POLLIN))
        .collect();
    let left = deadline.saturating_duration_since(Instant::now());
    // Without a pidfd, `poll` cannot report the end of a process, so the wait is short.
    let most = if fds.is_empty() { Duration::from_millis(2) } else { left };
    let _ = poll(&mut fds, PollTimeout::try_from(most).unwrap_or(PollTimeout::MAX));
    // Reaps the child processes, which can include orphans of a killed agent.
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) => break,
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => break,
        }
    }
}

/// Returns the values that restore the host's clock, or `None` if the clock is not skewed.
fn skewed(entries: &[Entry]) -> Option<&HostClockUndo> {
    entries.iter().fold(None, |skewed, entry| match entry {
        Entry::Clock { undo: Some(undo) } => Some(undo),
        Entry::ClockRestored => None,
        _ => skewed,
    })
}

fn clock(entries: &[Entry], healed: &mut Healed) {
    match skewed(entries).map(HostClockUndo::restore) {
        Some(Ok(done)) => healed.removed_leftovers.push(done),
        Some(Err(why)) => healed
            .remaining_leftovers
            .push(format!("failed to restore the host's clock: {why}")),
        None => {}
    }
}

/// Heals the command faults that are still open, the newest first.
fn commands(entries: &[Entry], healed: &mut Healed) {
    for entry in entries.iter().rev() {
        if let Entry::Impair {
            fault,
            undo: Some(undo),
            ..
        } = entry
            && !entries.contains(&Entry::Repaired { fault: *fault })
        {
            match undo.heal() {
                Ok(()) => healed.removed_leftovers.push(format!("the command of fault {fault}")),
                Err(why) => healed.remaining_leftovers.push(format!("fault {fault}: {why}")),
            }
        }
    }
}

fn units(state: &StateDir, entries: &[Entry], healed: &mut Healed) {
    let has_skewed_clocks = entries.iter().rev().find_map(|entry| match entry {
        Entry::UnitClocks { are_skewed } => Some(*are_skewed),
        _ => None,
    });
    for entry in entries {
        let Entry::Units { units, .. } = entry else { continue };
        match super::units::restore(state, units, has_skewed_clocks == Some(true)) {
            Ok(changes) => healed.removed_leftovers.extend(changes),
            Err(why) => healed.remaining_leftovers.push(why),
        }
    }
}

fn host_names(healed: &mut Healed) {
    match super::names::withdraw() {
        Ok(had_lines) => healed
            .removed_leftovers
            .extend(had_lines.then(|| "the names in /etc/hosts".into())),
        Err(error) => healed
            .remaining_leftovers
            .push(format!("failed to restore /etc/hosts: {error}")),
    }
}

fn network(healed: &mut Healed) {
    match NetworkFaults::remove_leftovers() {
        Ok(removed) => healed.removed_leftovers.extend(removed),
        Err(why) => healed.remaining_leftovers.push(why),
    }
}

fn mounts(state: &StateDir, healed: &mut Healed) {
    let mounts = match mounts_below(state.dir()) {
        Ok(mounts) => mounts,
        Err(error) => {
            return healed
                .remaining_leftovers
                .push(format!("failed to list the mounts: {error}"));
        }
    };
    // The newest mount is removed first, because a new mount can hide an older mount.
    for at in mounts.iter().rev() {
        match umount2(at, MntFlags::MNT_DETACH) {
            Ok(()) => healed
                .removed_leftovers
                .push(format!("a mount on {path}", path = at.display())),
            Err(error) => healed
                .remaining_leftovers
                .push(format!("failed to unmount {path}: {error}", path = at.display())),
        }
    }
}

/// Returns the FUSE mounts inside `dir`, oldest first.
fn mounts_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let text = fs::read("/proc/self/mountinfo")?;
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_path_buf());
    let lines = text.split(|byte| *byte == b'\n');
    Ok(lines
        .filter_map(fuse_mount)
        .filter(|at| at.starts_with(&dir) && *at != dir)
        .collect())
}

/// Returns the mount point if a line of `/proc/self/mountinfo` (`proc(5)`) describes a FUSE mount.
fn fuse_mount(line: &[u8]) -> Option<PathBuf> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let kind = fields
        .iter()
        .position(|field| *field == b"-")
        .and_then(|at| fields.get(at + 1))?;
    if !kind.starts_with(b"fuse") {
        return None;
    }
    let mut bytes = Vec::new();
    let mut rest = *fields.get(4)?;
    // In `/proc/self/mountinfo`, spaces and backslashes in paths are written as octal numbers, for example `\040`.
    while let Some((&byte, after)) = rest.split_first() {
        let octal = after
            .first_chunk::<3>()
            .and_then(|digits| std::str::from_utf8(digits).ok());
        match octal.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(value) if byte == b'\\' => {
                bytes.push(value);
                rest = &after[3..];
            }
            _ => {
                bytes.push(byte);
                rest = after;
            }
        }
    }
    Some(PathBuf::from(std::ffi::OsString::from_vec(bytes)))
}

fn files(state: &StateDir, healed: &mut Healed) {
    let dir = state.hosts_dir();
    match fs::remove_dir_all(&dir) {
        Ok(()) => healed
            .removed_leftovers
            .push(format!("files in {dir}", dir = dir.display())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => healed.remaining_leftovers.push(format!(
            "failed to remove the files in {dir}: {error}",
            dir = dir.display()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_in_user_space_are_found() {
        let line = |at: &str, kind: &str| format!("36 35 98:0 /mnt1 {at} rw,noatime master:1 - {kind} /dev/root rw");
        let found = |at: &str, kind: &str| fuse_mount(line(at, kind).as_bytes());
        assert_eq!(found("/a", "fuse.x"), Some("/a".into()));
        assert_eq!(found("/a\\040b\\134c", "fuse"), Some("/a b\\c".into()));
        assert_eq!(found("/a", "ext4"), None);
        assert_eq!(fuse_mount(b""), None);
    }
}
