//! Finds the stored runs and test matrices on disk. A matrix is a set of runs that `splitbrain matrix` creates.
use super::{COMPRESSED_HISTORY_FILE, find_history_file};
use splitbrain_core::history::Header;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

/// Name of the store's subfolder for the results of `splitbrain matrix`.
pub const MATRIX_FOLDER: &str = "matrix";
/// Name of the store's subfolder for search results. Each search has one file, `TIMESTAMP-SEED.json`.
pub const SEARCHES_FOLDER: &str = "searches";
/// Folder in the store that contains the results of bisections.
pub const BISECTIONS_FOLDER: &str = "searches/bisections";
/// Name of the store's subfolder for the results of sweeps. Each sweep has one file, `TIMESTAMP-SEED.json`.
pub const SWEEPS_FOLDER: &str = "sweeps";
/// Name of the file that `splitbrain matrix` keeps locked while it runs.
pub const MATRIX_LOCK_FILE: &str = "lock";

/// State of a run in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunStatus {
    /// The run has ended, and its history is compressed.
    Ended,
    /// The run is still active.
    Running,
    /// The run was killed, and its history is incomplete.
    Incomplete,
}

fn is_locked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

fn state(folder: &Path, file: &Path) -> RunStatus {
    match file.ends_with(COMPRESSED_HISTORY_FILE) {
        // The recorder locks the file until the last event, and the process of the run locks the folder.
        is_compressed if is_locked(folder) || (!is_compressed && is_locked(file)) => RunStatus::Running,
        true => RunStatus::Ended,
        false => RunStatus::Incomplete,
    }
}

/// Returns all folders that may contain a run, including those created by `splitbrain matrix`. Symbolic links are not
/// followed. The list is empty if the store does not exist.
pub fn run_folders(store: &Path) -> Result<Vec<PathBuf>, String> {
    if let Some(e) = fs::read_dir(store)
        .err()
        .filter(|e| e.kind() != std::io::ErrorKind::NotFound)
    {
        return Err(format!("failed to list {dir}: {e}", dir = store.display()));
    }
    let folders = |path: PathBuf| {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| entry.path())
    };
    let runs = |store| folders(store).flat_map(folders);
    let subfolders = |path: PathBuf| (!path.is_symlink()).then(|| folders(path)).into_iter().flatten();
    let cells = subfolders(store.join(MATRIX_FOLDER)).flat_map(|matrix| subfolders(matrix.join("cells")));
    Ok(runs(store.to_path_buf()).chain(cells.flat_map(runs)).collect())
}

/// Returns the header and the state of a run, or `None` if `folder` has no history. The header is `None` if it is not
/// readable.
pub fn read_header(folder: &Path) -> Option<(Option<Header>, RunStatus)> {
    let file = find_history_file(folder).ok().filter(|file| !file.is_symlink())?;
    Some((header_of(&file), state(folder, &file)))
}

/// Reads the start time of a run from its folder name. The returned text has the form `2026-11-20 19:05:12`.
pub fn start_time(folder: &Path) -> Option<String> {
    let name = folder.file_name()?.to_str()?;
    let is_timestamp = name
        .replace(|c: char| c.is_ascii_digit(), "0")
        .starts_with("00000000T000000.000Z");
    let [year, month, day, hour, minute, second] = [0..4, 4..6, 6..8, 9..11, 11..13, 13..15].map(|part| name.get(part));
    is_timestamp.then_some(format!(
        "{}-{}-{} {}:{}:{}",
        year?, month?, day?, hour?, minute?, second?
    ))
}

/// Returns `true` if `folder` contains the results of a `splitbrain matrix` command.
pub fn is_matrix(folder: &Path) -> bool {
    folder.parent().is_some_and(|parent| parent.ends_with(MATRIX_FOLDER)) && folder.join(MATRIX_LOCK_FILE).is_file()
}

/// Returns `true` if `folder` belongs to a `splitbrain matrix` command that is still running.
pub fn is_running_matrix(folder: &Path) -> bool {
    is_matrix(folder) && is_locked(&folder.join(MATRIX_LOCK_FILE))
}

fn header_of(file: &Path) -> Option<Header> {
    let mut input: Box<dyn BufRead> = Box::new(BufReader::new(File::open(file).ok()?));
    if file.ends_with(COMPRESSED_HISTORY_FILE) {
        input = Box::new(BufReader::new(zstd::Decoder::with_buffer(input).ok()?));
    }
    splitbrain_core::history::Reader::new(input)
        .ok()
        .map(|reader| reader.header)
}
