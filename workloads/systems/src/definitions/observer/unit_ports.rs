//! Finds the ports of the units of an attached machine. Its other services must get no probe and no login.
use super::listeners::listeners;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};

pub(super) struct UnitPorts<'a> {
    units: &'a [String],
    /// The listeners of earlier calls.
    seen: BTreeSet<(u16, Option<u64>)>,
}

impl UnitPorts<'_> {
    /// Without units, all ports of the host belong to the program.
    pub fn new(units: &[String]) -> UnitPorts<'_> {
        let seen = BTreeSet::new();
        UnitPorts { units, seen }
    }

    /// Returns the ports that have opened since the last call.
    pub fn take_new(&mut self) -> Vec<u16> {
        let mut new = listeners();
        new.retain(|listener| self.seen.insert(*listener));
        if !new.is_empty() && !self.units.is_empty() {
            let own = self.control_groups();
            new.retain(|(_, group)| group.is_some_and(|group| own.contains(&group)));
        }
        new.into_iter().map(|(port, _)| port).collect()
    }

    /// The id of a control group is the inode of its folder. A unit gets a new group at each start.
    fn control_groups(&self) -> BTreeSet<u64> {
        let mut show = Command::new("systemctl");
        show.args(["show", "--value", "--property=ControlGroup", "--"])
            .args(self.units);
        let output = show
            .stdin(Stdio::null())
            .output()
            .map(|output| output.stdout)
            .unwrap_or_default();
        let folder = |line: &str| Some(Path::new("/sys/fs/cgroup").join(line.strip_prefix('/')?));
        let mut folders: Vec<_> = String::from_utf8_lossy(&output).lines().filter_map(folder).collect();
        let mut ids = BTreeSet::new();
        while let Some(folder) = folders.pop() {
            ids.extend(folder.metadata().map(|metadata| metadata.ino()));
            let entries = folder.read_dir().into_iter().flatten().flatten();
            folders.extend(entries.map(|entry| entry.path()).filter(|path| path.is_dir()));
        }
        ids
    }
}
