//! The ledger: a file with all changes to this host that must still be undone.
//!
//! Each line of the ledger is a JSON document that describes one change. Before the agent changes the host, it writes
//! the line for this change to disk. After a crash, the ledger therefore lists every change that must be undone. It is
//! harmless to undo a change twice, or to undo a change that was never made.
//!
//! The values needed to undo a clock skew are stored only in the ledger. After a reboot, the pids in the ledger are
//! ignored, because they may belong to other processes.
use super::state::{StateDir, remedy};
use crate::clock::HostClockUndo;
use crate::impairments::CommandUndo;
use crate::processes::tree::Process;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "did", rename_all = "kebab-case")]
pub(super) enum Entry {
    /// First line of the ledger file, which identifies the run that made the changes.
    Run { run: String, host: String, boot_id: String },
    /// The run continues after a reboot of the machine. The run's files from before the reboot still exist.
    Resumed,
    /// The agent is about to start a process.
    Spawn { process: String },
    /// The agent has started a process.
    Started { process: String, is: Process },
    /// The agent is about to stop processes with SIGSTOP.
    Pause,
    /// The agent is about to change network rules.
    Network { what: String },
    /// The agent is about to skew clocks. `undo` contains the values that restore the host's own clock. `undo` is
    /// `None` if only the clocks of processes are skewed.
    Clock { undo: Option<HostClockUndo> },
    /// The agent has restored the host's own clock.
    #[serde(rename = "clock-true")]
    ClockRestored,
    /// The agent is about to inject a disk fault.
    Disk { what: String },
    /// The agent is about to inject an impairment. `undo` heals a command fault on a host without isolation. All other
    /// impairments end with the agent, with the processes or with the files of the run.
    Impair {
        fault: u32,
        what: String,
        undo: Option<CommandUndo>,
    },
    /// The run attaches to these systemd units. `init` is pid 1, which is new after the boot of a container.
    Units { units: Vec<String>, init: Process },
    /// The agent is about to skew the clocks of the processes of the units, or has restored them.
    UnitClocks { are_skewed: bool },
    /// The agent has removed an impairment.
    Repaired { fault: u32 },
}

pub(super) struct UndoLedger {
    file: File,
    path: PathBuf,
    head: Entry,
    empty: Arc<AtomicBool>,
}

impl UndoLedger {
    /// Opens the ledger file, which must be empty. The first call of [`UndoLedger::write_entry`] also writes `head`,
    /// the first entry of the file.
    pub fn open(state: &StateDir, head: Entry) -> Result<UndoLedger, String> {
        let path = state.ledger_path();
        let failed = |e: io::Error| {
            format!(
                "failed to open {file}: {e}{remedy}",
                file = path.display(),
                remedy = remedy(&e)
            )
        };
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(failed)?;
        // The folder is synced, because the new file could otherwise be missing after a crash.
        File::open(state.dir()).and_then(|dir| dir.sync_all()).map_err(failed)?;
        let empty = file.metadata().map_err(failed)?.len() == 0;
        assert!(empty, "the ledger file must be empty when a run starts");
        Ok(UndoLedger {
            file,
            path,
            head,
            empty: Arc::new(AtomicBool::new(true)),
        })
    }

    /// Returns a flag that is true when all changes to the host are undone.
    pub fn is_empty(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.empty)
    }

    /// Writes an entry and waits until the entry is on disk. After an error, the caller must not change the host.
    pub fn write_entry(&mut self, entry: &Entry) -> Result<(), String> {
        let mut lines = Vec::new();
        let first = self.empty.swap(false, Ordering::SeqCst);
        for entry in first.then_some(&self.head).into_iter().chain([entry]) {
            serde_json::to_writer(&mut lines, entry).expect("the value can be serialized");
            lines.push(b'\n');
        }
        let written = self.file.write_all(&lines).and_then(|()| self.file.sync_data());
        written.map_err(|e| {
            format!(
                "failed to write {file}, so the host was not changed: {e}{remedy}",
                file = self.path.display(),
                remedy = remedy(&e)
            )
        })
    }

    /// Removes all entries from the ledger file. All changes to the host must be undone before this call.
    pub fn clear(&mut self) -> Result<(), String> {
        clear(&self.path)?;
        self.empty.store(true, Ordering::SeqCst);
        Ok(())
    }
}

/// Removes the content of a ledger file. Does nothing if the file does not exist.
pub(super) fn clear(path: &Path) -> Result<(), String> {
    let file = match OpenOptions::new().write(true).open(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other,
    };
    let cleared = file.and_then(|file| file.set_len(0).and_then(|()| file.sync_all()));
    cleared.map_err(|e| format!("failed to empty {file}: {e}", file = path.display()))
}

/// Reads all entries. Returns an empty list if the file does not exist. An incomplete last line is ignored, because the
/// agent changes the host only after the line is complete. Any other invalid line is an error, because it may describe
/// a change to the host.
pub(super) fn read(path: &Path) -> Result<Vec<Entry>, String> {
    let text = match fs::read_to_string(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(|e| format!("failed to read {file}: {e}", file = path.display()))?,
    };
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let parse = |(n, line)| {
        let bad = |e| {
            format!(
                "line {line} of {file} is invalid ({e}): undo the change in this line manually, then remove the file",
                line = n + 1,
                file = path.display()
            )
        };
        serde_json::from_str(line).map_err(bad)
    };
    whole.lines().enumerate().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ledger_is_read_up_to_its_last_whole_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.jsonl");
        assert_eq!(read(&path).unwrap(), []);
        let entry = Entry::Spawn { process: "toy".into() };
        let line = serde_json::to_string(&entry).unwrap();
        assert_eq!(line, r#"{"did":"spawn","process":"toy"}"#);
        for (text, want) in [
            (String::new(), 0),
            (format!("{line}\n"), 1),
            (format!("{line}\n{line}"), 1),
            (format!("{line}\n{line}\n{{\"did\":"), 2),
        ] {
            fs::write(&path, text).unwrap();
            assert_eq!(read(&path).unwrap(), vec![entry.clone(); want]);
        }
        fs::write(&path, format!("nonsense\n{line}\n")).unwrap();
        assert!(read(&path).unwrap_err().contains("line 1"));
    }
}
