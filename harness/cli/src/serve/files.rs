//! Decides which files of the store a request may read.
use splitbrain_report::SCORECARD_FILE;
use splitbrain_runner::run_store::{self, HOSTS_FOLDER, SEARCHES_FOLDER};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use zip::write::{SimpleFileOptions, ZipWriter};

/// Converts `relative` to a full path inside `store`. `store` must be a canonical path. A request may read only the
/// output folders of runs and of the `matrix` command, and the page of the latest scorecard. Returns `None` for all
/// other paths, for hidden files, for the disks of the hosts, and for paths through symbolic links. The exception is
/// the link `latest`, if it leads to a run of the same plan.
pub(crate) fn resolve(store: &Path, relative: &str) -> Option<PathBuf> {
    let parts: Vec<_> = relative.split('/').collect();
    // The first part is the name of a plan, which may be `hosts`.
    let [plan, run, inner @ ..] = &parts[..] else {
        return None;
    };
    let is_allowed =
        parts.iter().all(|part| !part.is_empty() && !part.starts_with('.')) && !inner.contains(&HOSTS_FOLDER);
    let runs = store.join(plan);
    let top = match *run {
        "latest" => runs.join(run).canonicalize().ok()?,
        _ => runs.join(run),
    };
    let is_stored = || run_store::find_history_file(&top).is_ok() && top.is_dir() || run_store::is_matrix(&top);
    let is_scorecard = parts == [SEARCHES_FOLDER, "latest", SCORECARD_FILE];
    let path = inner.iter().fold(top.clone(), |path, part| path.join(part));
    let is_inside = top.parent() == Some(&runs) && path.canonicalize().ok()? == path;
    (is_allowed && is_inside && (is_scorecard || is_stored())).then_some(path)
}

/// Lists the files in a run's folder and in its subfolders `logs` and `files`. Each entry is a relative path and a size
/// in bytes.
pub(crate) fn files_of_run(run: &Path) -> Vec<(String, u64)> {
    let mut files = Vec::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(run.join(&folder)).into_iter().flatten().flatten() {
            let name = entry.file_name().into_string().ok();
            let Some((name, found)) = name.filter(|name| !name.starts_with('.')).zip(entry.metadata().ok()) else {
                continue;
            };
            let path = format!("{folder}{name}");
            if found.is_file() {
                files.push((path, found.len()));
            } else if found.is_dir() && (path == "logs" || path.split('/').next() == Some("files")) {
                folders.push(path + "/");
            }
        }
    }
    files.sort_by_key(|(name, _)| (name.contains('/'), name.clone()));
    files
}

/// Writes the files of a run as a zip archive without compression.
pub(crate) fn write_zip(run: &Path, out: impl Write) -> io::Result<()> {
    let mut zip = ZipWriter::new_stream(out);
    let folder = run.file_name().unwrap_or_default().to_string_lossy();
    for (name, size) in files_of_run(run) {
        let mut file = File::open(run.join(&name))?;
        // An uploaded program must stay executable.
        let options = SimpleFileOptions::default().unix_permissions(file.metadata()?.permissions().mode());
        zip.start_file(format!("{folder}/{name}"), options.large_file(size > 1 << 31))?;
        io::copy(&mut file, &mut zip)?;
    }
    zip.finish()?.into_inner().flush()
}
