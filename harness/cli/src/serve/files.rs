//! Decides which files of the store a request may read.
use splitbrain_runner::run_store::{self, HOSTS_FOLDER};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use zip::write::{SimpleFileOptions, ZipWriter};

/// Converts `relative` to a full path inside `store`. `store` must be a canonical path. A request may read only the
/// output folders of runs and of the `matrix` command. Returns `None` for all other paths, for hidden files, for the
/// disks of the hosts, and for paths through symbolic links.
pub(crate) fn resolve(store: &Path, relative: &str) -> Option<PathBuf> {
    let path = store.join(relative);
    // The first part is the name of a plan, which may be `hosts`.
    let is_allowed = relative
        .split('/')
        .all(|part| !part.is_empty() && !part.starts_with('.'))
        && !relative.split('/').skip(2).any(|part| part == HOSTS_FOLDER);
    let top = store.join(relative.split('/').take(2).collect::<PathBuf>());
    let is_stored = || run_store::find_history_file(&top).is_ok() && top.is_dir() || run_store::is_matrix(&top);
    (is_allowed && path.canonicalize().ok()? == path && top.parent() != Some(store) && is_stored()).then_some(path)
}

/// Lists the files in a run's folder and in its subfolder `logs`. Each entry is a relative path and a size in bytes.
pub(crate) fn files_of_run(run: &Path) -> Vec<(String, u64)> {
    let mut files = Vec::new();
    for folder in ["", "logs/"] {
        let is_link = run.join(folder.trim_end_matches('/')).is_symlink();
        for entry in std::fs::read_dir(run.join(folder))
            .into_iter()
            .flatten()
            .flatten()
            .filter(|_| !is_link)
        {
            let name = entry
                .file_name()
                .into_string()
                .ok()
                .filter(|name| !name.starts_with('.'));
            let size = entry
                .metadata()
                .ok()
                .filter(|found| found.is_file())
                .map(|found| found.len());
            files.extend(name.map(|name| format!("{folder}{name}")).zip(size));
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
        let options = SimpleFileOptions::default().large_file(size > 1 << 31);
        zip.start_file(format!("{folder}/{name}"), options)?;
        io::copy(&mut File::open(run.join(name))?, &mut zip)?;
    }
    zip.finish()?.into_inner().flush()
}
