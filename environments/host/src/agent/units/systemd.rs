//! Asks systemd for the state of units, and changes them with drop-in files below `/run`.
use crate::processes::control_groups;
use crate::processes::tree::{ProcStat, Process};
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const UNIT_FOLDER: &str = "/run/systemd/system";
const PROPERTIES: &str = "--property=Id,ActiveState,Job,MainPID,InvocationID,ControlGroup,Result,ExecMainStatus,\
    RequiredBy,BoundBy,ConsistsOf,TriggeredBy,Restart,OnFailure,OnSuccess";
/// Names of the processes that only ask another program to run a container, or wait for it.
const CONTAINER_CLIENTS: [&str; 5] = ["docker", "docker-compose", "nerdctl", "podman", "conmon"];
const SHELLS: [&str; 3] = ["sh", "bash", "dash"];

/// Runs `systemctl`, and returns its output.
pub(super) fn systemctl<'a>(words: &[&str], units: impl IntoIterator<Item = &'a Unit>) -> Result<String, String> {
    let ids: Vec<_> = units.into_iter().map(|unit| unit.id.as_str()).collect();
    match ids.is_empty() {
        true => Ok(String::new()),
        false => run(&[words, &["--"], &ids].concat()),
    }
}

pub(super) fn reload() -> Result<(), String> {
    run(&["daemon-reload"]).map(drop)
}

fn run(words: &[&str]) -> Result<String, String> {
    let failed = |why: &str| format!("`systemctl {}` failed: {}", words.join(" "), why.trim());
    let output = Command::new("systemctl").args(words).stdin(Stdio::null()).output();
    let output = output.map_err(|error| failed(&error.to_string()))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(failed(&String::from_utf8_lossy(&output.stderr))),
    }
}

/// The state of a unit at one moment.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Unit {
    /// Full name, also if the plan has an alias.
    pub id: String,
    /// Value of `ActiveState`.
    pub state: String,
    /// Whether a start or a stop is in progress, or waits for another unit.
    pub has_job: bool,
    pub main: Option<Process>,
    /// Id of the last start.
    pub invocation: String,
    /// Folder of the control group, if the unit has one now.
    pub group: Option<PathBuf>,
    /// How the last start has ended, for example `exit-code` and 1.
    pub result: (String, u8),
    /// Units that end with this one, and its sockets.
    pub companions: Vec<String>,
    /// Whether the unit has `OnFailure=`, which a crash does not trigger because `Restart=` applies. A unit that also
    /// has `OnSuccess=` does not count, because each end without a restart triggers one of them.
    pub hides_crashes: bool,
}

impl Unit {
    /// Returns the units with these names, in their order.
    pub fn read(names: &[String]) -> Result<Vec<Unit>, String> {
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let text = run(&[&["show", PROPERTIES, "--"], &names[..]].concat())?;
        let units: Vec<_> = text.split("\n\n").map(Unit::parse).collect();
        match units.len() == names.len() {
            true => Ok(units),
            false => Err(format!("systemd does not describe the units {}", names.join(", "))),
        }
    }

    fn parse(text: &str) -> Unit {
        let values: BTreeMap<_, _> = text.lines().filter_map(|line| line.split_once('=')).collect();
        let value = |key: &str| values.get(key).copied().unwrap_or_default();
        let main = value("MainPID")
            .parse()
            .ok()
            .and_then(|pid| ProcStat::from_pid(pid).ok());
        let group = value("ControlGroup").strip_prefix('/');
        let sockets = value("TriggeredBy")
            .split_whitespace()
            .filter(|name| name.ends_with(".socket"));
        let dependents = ["RequiredBy", "BoundBy", "ConsistsOf"]
            .into_iter()
            .flat_map(|key| value(key).split_whitespace());
        let restarts = matches!(value("Restart"), "always" | "on-failure" | "on-abnormal" | "on-abort");
        Unit {
            companions: dependents.chain(sockets).map(unquoted).collect(),
            hides_crashes: restarts && !value("OnFailure").is_empty() && value("OnSuccess").is_empty(),
            id: value("Id").into(),
            state: value("ActiveState").into(),
            has_job: !matches!(value("Job"), "" | "0"),
            main: main.filter(|stat| !stat.is_dead()).map(|stat| stat.process_identity()),
            invocation: value("InvocationID").into(),
            group: group.map(|group| Path::new("/sys/fs/cgroup").join(group)),
            result: (value("Result").into(), value("ExecMainStatus").parse().unwrap_or(0)),
        }
    }

    /// Returns `true` if the unit does not run, and systemd will not start it.
    pub fn has_ended(&self) -> bool {
        matches!(self.state.as_str(), "inactive" | "failed") && !self.has_job
    }

    pub fn processes(&self) -> Vec<Process> {
        self.group
            .iter()
            .flat_map(|group| control_groups::processes(group))
            .collect()
    }

    /// Returns `true` if the unit only waits for a container, whose processes are in another control group.
    pub fn runs_container(&self) -> bool {
        let name = |process: &Process| fs::read_to_string(format!("/proc/{}/comm", process.pid)).ok();
        are_container_clients(&self.processes().iter().filter_map(name).collect::<Vec<_>>())
    }

    /// Returns the content of a file of the control group, or an empty text.
    pub fn group_file(&self, name: &str) -> String {
        self.group
            .as_ref()
            .and_then(|group| fs::read_to_string(group.join(name)).ok())
            .unwrap_or_default()
    }

    pub fn set_frozen(&self, is_frozen: bool) -> Result<(), String> {
        let Some(group) = &self.group else { return Ok(()) };
        match fs::write(group.join("cgroup.freeze"), if is_frozen { "1" } else { "0" }) {
            Err(error) if group.exists() => Err(format!("failed to use the freezer of {}: {error}", self.id)),
            _ => Ok(()),
        }
    }

    pub fn is_frozen(&self) -> bool {
        self.group_file("cgroup.events").lines().any(|line| line == "frozen 1")
    }
}

/// `systemctl show` quotes a name in a list that has an escape such as `\x2d`.
fn unquoted(name: &str) -> String {
    name.trim_matches('"').replace(r"\\", r"\")
}

fn are_container_clients(names: &[String]) -> bool {
    let mut programs = names
        .iter()
        .map(|name| name.trim())
        .filter(|name| !SHELLS.contains(name))
        .peekable();
    programs.peek().is_some() && programs.all(|name| CONTAINER_CLIENTS.contains(&name))
}

/// A file with settings that override those of a unit. A change needs [`reload`].
#[derive(Clone, Copy)]
pub(super) enum DropIn {
    /// Keeps systemd, and units that depend on this one, from starting it.
    Down,
    CpuQuota,
}

impl DropIn {
    pub const ALL: [DropIn; 2] = [DropIn::Down, DropIn::CpuQuota];

    /// systemd applies the files in the order of their names.
    pub fn path(self, unit: &Unit) -> PathBuf {
        let name = match self {
            DropIn::Down => "zz-splitbrain-down.conf",
            DropIn::CpuQuota => "zz-splitbrain-cpu.conf",
        };
        Path::new(UNIT_FOLDER).join(format!("{}.d", unit.id)).join(name)
    }

    pub fn write(self, unit: &Unit, text: &str) -> Result<(), String> {
        let path = self.path(unit);
        let written = path
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(&path, text));
        written.map_err(|error| format!("failed to write {}: {error}", path.display()))
    }

    /// Removes the files of `units`, and reloads if one existed.
    pub fn remove<'a>(kinds: &[DropIn], units: impl IntoIterator<Item = &'a Unit>) -> Result<(), String> {
        let mut has_changed = false;
        for path in units
            .into_iter()
            .flat_map(|unit| kinds.iter().map(|kind| kind.path(unit)))
        {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                result => result.map_err(|error| format!("failed to remove {}: {error}", path.display()))?,
            }
            // A folder with files of another program stays.
            let _ = path.parent().map(fs::remove_dir);
            has_changed = true;
        }
        if has_changed { reload() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_that_waits_for_its_start_has_not_ended() {
        let has_ended = |text| Unit::parse(text).has_ended();
        assert!(has_ended("ActiveState=failed\nJob=\nMainPID=0") && has_ended("ActiveState=inactive"));
        assert!(!has_ended("ActiveState=inactive\nJob=71") && !has_ended("ActiveState=activating\nJob="));
        assert_eq!(Unit::parse("MainPID=0\nControlGroup=").processes(), []);
    }

    #[test]
    fn a_unit_with_only_clients_of_an_engine_runs_a_container() {
        let runs_container =
            |names: &str| are_container_clients(&names.split(' ').map(String::from).collect::<Vec<_>>());
        assert!(runs_container("docker\n") && runs_container("sh docker docker-compose"));
        assert!(!runs_container("bash") && !runs_container("patroni docker") && !runs_container("conmon etcd"));
    }

    #[test]
    fn a_timer_is_no_companion() {
        let unit = Unit::parse("TriggeredBy=a.timer a.socket\nBoundBy=\"b\\\\x2dc.service\"\nRequiredBy=");
        assert_eq!(unit.companions, [r"b\x2dc.service", "a.socket"]);
    }
}
