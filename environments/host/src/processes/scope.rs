//! Defines which processes belong to a host.
//!
//! If a host is a network namespace, all processes in this namespace belong to the host. If a host is a whole machine,
//! all descendants of the agent belong to the host. The agent is a subreaper (`prctl(2)`), so it becomes the parent of
//! descendants that lose their parent.
//!
//! Caveats: a process that leaves its network namespace is not found. Processes that a service manager starts
//! (`systemd-run`, `docker run`) are not descendants of the agent and are not found.
use super::tree::{self, ProcStat, Process};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use splitbrain_core::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;

/// Strategy for finding the processes that belong to a host.
pub enum ProcessLookup {
    /// Maps the inode of each network namespace to the name of its host. No processes are found if `/proc` belongs to
    /// another pid namespace.
    Namespaces(BTreeMap<u64, Name>),
    /// All descendants of the current process belong to the named host.
    Descendants(Name),
    /// Like `Descendants`, and also the program of another container in the same pid namespace.
    Sidecar(Name),
}

impl ProcessLookup {
    /// Returns the program of the container whose pid and network namespaces the caller has joined.
    pub fn program_of_container() -> Option<Process> {
        Some(program_of_container(&tree::all_processes().ok()?)?.process_identity())
    }

    /// Returns all processes on these hosts except zombies and the caller.
    pub fn processes_on(&self, hosts: &[Name]) -> Vec<(Name, Process)> {
        match self {
            ProcessLookup::Namespaces(inodes) if proc_matches_pid_namespace() => in_namespaces(inodes, hosts),
            ProcessLookup::Namespaces(_) => Vec::new(),
            ProcessLookup::Descendants(host) | ProcessLookup::Sidecar(host) if hosts.contains(host) => {
                let all = tree::all_processes().unwrap_or_default();
                let own = BTreeSet::from([getpid().as_raw()]);
                let mut found = tree::descendants(&all, &own, &BTreeSet::new());
                if matches!(self, ProcessLookup::Sidecar(_)) {
                    found.extend(of_other_container(&all));
                }
                found.iter().map(|stat| (*host, stat.process_identity())).collect()
            }
            ProcessLookup::Descendants(_) | ProcessLookup::Sidecar(_) => Vec::new(),
        }
    }

    /// Sends a signal to a process that [`ProcessLookup::processes_on`] has returned.
    pub fn send_signal(&self, process: Process, signal: Signal) {
        // Errors are ignored, because the caller verifies the effect of the signal.
        match self {
            // A signal to a reused pid does no harm, because all processes in this pid namespace belong to the sandbox.
            ProcessLookup::Namespaces(_) => drop(kill(Pid::from_raw(process.pid), signal)),
            ProcessLookup::Descendants(_) | ProcessLookup::Sidecar(_) => drop(process.signal(signal)),
        }
    }
}

/// A process that the engine has started has the parent 0. The oldest one with another mount namespace is the program.
/// Later ones are health checks.
fn program_of_container(all: &[ProcStat]) -> Option<ProcStat> {
    let namespace = |pid: &str, kind: &str| fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok();
    let is_shared = |stat: &ProcStat, kind| Some(namespace(&stat.pid.to_string(), kind)? == namespace("self", kind)?);
    let started = all.iter().filter(|stat| stat.parent == 0);
    let foreign = started.filter(|stat| is_shared(stat, "mnt") == Some(false) && is_shared(stat, "net") == Some(true));
    foreign.min_by_key(|stat| (stat.start_time, stat.pid)).copied()
}

/// Returns the program of the other container with its descendants. As pid 1, it has adopted the orphans.
fn of_other_container(all: &[ProcStat]) -> Vec<ProcStat> {
    let mut found: Vec<_> = program_of_container(all).into_iter().collect();
    let roots = found.iter().map(|stat| stat.pid).collect();
    found.extend(tree::descendants(all, &roots, &BTreeSet::new()));
    found
}

fn in_namespaces(inodes: &BTreeMap<u64, Name>, hosts: &[Name]) -> Vec<(Name, Process)> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| *pid != 1)
        .filter_map(|pid| {
            // An ended thread has no namespace, and the main thread can end before the other threads.
            let mut threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
            let inode = threads
                .find_map(|thread| thread.path().join("ns/net").metadata().ok())?
                .ino();
            let host = *inodes.get(&inode)?;
            let process = || ProcStat::from_pid(pid).ok().map(|stat| stat.process_identity());
            hosts
                .contains(&host)
                .then(process)
                .flatten()
                .map(|process| (host, process))
        })
        .collect()
}

/// Whether `/proc` belongs to the caller's own pid namespace.
pub fn proc_matches_pid_namespace() -> bool {
    fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == getpid().to_string().as_str())
}
