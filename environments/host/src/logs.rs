//! Manages the process logs of a run on the control machine. In all environments, the log of a process is
//! `logs/HOST-PROCESS.log` in the run's directory.
use anyhow::{Context, Result};
use splitbrain_core::Name;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Returns the log name of a host's process.
pub fn log_name(host: Name, process: &str) -> String {
    format!("{host}-{process}")
}

/// Returns the path of a log in a run's directory. `what` is the name of the log, for example `sandbox` or `n1-member`.
pub fn log_path(dir: &Path, what: &str) -> PathBuf {
    dir.join("logs").join(format!("{what}.log"))
}

/// Opens the log `what` for appending. Creates the log if it does not exist.
pub fn open_log(dir: &Path, what: &str) -> Result<File> {
    let path = log_path(dir, what);
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("failed to open {file}", file = path.display()))
}

/// Returns the length of the log in bytes, or 0 if the log does not exist.
pub fn log_length(dir: &Path, what: &str) -> u64 {
    fs::metadata(log_path(dir, what)).map_or(0, |found| found.len())
}

/// Returns the last three lines of a log, each with at most 300 characters. Stack traces of Java and Go, and the first
/// `from` bytes of the log, are ignored. Returns `None` if there are no lines or the log cannot be read.
pub fn tail(path: &Path, from: u64) -> Option<String> {
    const LONGEST: u64 = 16 * 1024;
    let mut file = File::open(path).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LONGEST).max(from)))
        .ok()?;
    let mut bytes = Vec::new();
    file.take(LONGEST).read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().take_while(|line| !line.starts_with("goroutine "));
    let lines = lines.filter(|line| !line.starts_with('\t') && !line.trim().is_empty());
    let lines: Vec<String> = lines.map(|line| line.trim().chars().take(300).collect()).collect();
    (!lines.is_empty()).then(|| lines[lines.len().saturating_sub(3)..].join(" | "))
}

/// Creates a run's directory with its `logs` folder. Returns the absolute path, because the processes of a run have
/// other working directories.
pub fn make_run_dir(dir: &Path) -> Result<PathBuf> {
    make_dir(&dir.join("logs"))?;
    fs::canonicalize(dir).with_context(|| format!("failed to find {dir}", dir = dir.display()))
}

/// Creates a directory and its missing parents.
pub fn make_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("failed to create the directory {dir}", dir = path.display()))
}
