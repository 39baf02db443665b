//! Makes the names of the hosts of a run resolve for the processes of the agent.
//!
//! Each process gets a mount namespace with its own `/etc/hosts`. A container may not create one, but its `/etc/hosts`
//! is a file that the engine writes at each start. The agent adds marked lines to such a file, and removes them again.
use crate::agent::state::StateDir;
use crate::processes::ProcessTable;
use crate::proto::NAMES_FILE;
use std::fs;
use std::io;

const HOSTS: &str = "/etc/hosts";
const MARK: &str = " # splitbrain";

/// Applies the names that the runner has sent, if it has. Without `may_write`, no file of the machine changes.
pub(super) fn publish(state: &StateDir, table: &mut ProcessTable, may_write: bool) -> io::Result<()> {
    let Ok(names) = fs::read_to_string(state.hosts_dir().join(NAMES_FILE)) else {
        return Ok(());
    };
    // The first line of a name counts, and Debian gives the machine's own name a loopback address.
    let text = names.lines().map(|line| format!("{line}{MARK}\n")).collect::<String>() + &original()?;
    let copy = state.hosts_dir().join(format!("{NAMES_FILE}.all"));
    fs::write(&copy, &text)?;
    if table.replace_hosts_file(&copy).is_err() && may_write && is_of_a_container() {
        fs::write(HOSTS, text)?;
    }
    Ok(())
}

fn original() -> io::Result<String> {
    let text = fs::read_to_string(HOSTS)?;
    Ok(text
        .split_inclusive('\n')
        .filter(|line| !line.trim_end().ends_with(MARK))
        .collect())
}

fn is_of_a_container() -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mounts.lines().any(|line| line.split(' ').nth(4) == Some(HOSTS))
}

/// Removes the marked lines. Returns whether there were any.
pub(super) fn withdraw() -> io::Result<bool> {
    let has_lines = fs::read_to_string(HOSTS).is_ok_and(|text| text.lines().any(|line| line.ends_with(MARK)));
    if has_lines {
        fs::write(HOSTS, original()?)?;
    }
    Ok(has_lines)
}
