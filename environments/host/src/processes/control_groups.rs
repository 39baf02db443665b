//! Lists the processes of a control group (version 2).
use super::tree::{ProcStat, Process};
use std::fs;
use std::path::Path;

/// Returns the processes of the group in the folder `group`, and of the groups below it.
pub fn processes(group: &Path) -> Vec<Process> {
    let pids = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    let stats = pids
        .lines()
        .filter_map(|pid| ProcStat::from_pid(pid.parse().ok()?).ok());
    let mut found: Vec<_> = stats.map(|stat| stat.process_identity()).collect();
    for entry in fs::read_dir(group).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.extend(processes(&entry.path()));
        }
    }
    found
}
