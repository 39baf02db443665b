//! Kills a host and damages one of its files.
//!
//! Servers often allocate their logs in advance. The zeros at the end of a file therefore do not count as its data.
//!
//! A tested process controls its folder, and may plant links to other files. Only regular files with a single name
//! below the working directory are opened. Hidden files belong to the harness, and are skipped.
use crate::linux::untrusted::open_untrusted;
use crate::linux::wildcard::matches;
use crate::processes::{self, ProcessTable};
use rand::RngExt;
use splitbrain_core::impairment::{Corruption, FileDamage};
use splitbrain_core::seed::Rng;
use splitbrain_core::{Name, Nanos};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Larger files are skipped, because the content is kept in memory until the healing.
const MAX_FILE_BYTES: u64 = 256 << 20;
const MAX_DEPTH: usize = 16;
/// Largest random number of bytes that a file loses.
const MAX_RANDOM_TAIL: u64 = 4096;
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Content of a file: `data` and then zeros, `length` bytes in total. `data` does not end with a zero.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Content {
    data: Vec<u8>,
    length: u64,
}

impl Content {
    fn new(mut data: Vec<u8>, length: u64) -> Content {
        // The comparison of blocks is much faster than that of single bytes.
        while data.ends_with(&[0; 4096]) {
            data.truncate(data.len() - 4096);
        }
        data.truncate(data.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
        data.shrink_to_fit();
        Content { data, length }
    }
}

/// A file below the working directory of a host.
struct HostFile {
    dir: PathBuf,
    name: PathBuf,
}

impl HostFile {
    fn open(&self, for_writing: bool) -> io::Result<File> {
        let file = open_untrusted(
            File::options().read(true).write(for_writing),
            &self.dir.join(&self.name),
        )?;
        let found = file.metadata()?;
        let real = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        match found.is_file() && found.nlink() == 1 && real == self.dir.join(&self.name) {
            true => Ok(file),
            false => Err(io::Error::other("it is not a regular file with one name")),
        }
    }

    fn read(&self) -> io::Result<Content> {
        let mut data = Vec::new();
        let length = self.open(false)?.take(MAX_FILE_BYTES).read_to_end(&mut data)?;
        Ok(Content::new(data, length as u64))
    }

    fn write(&self, content: &Content) -> Result<(), String> {
        let written = self.open(true).and_then(|file| {
            file.write_all_at(&content.data, 0)?;
            file.set_len(content.data.len() as u64)?;
            file.set_len(content.length)?;
            file.sync_all()
        });
        written.map_err(|e| format!("failed to write {}: {e}", self.name.display()))
    }
}

/// Returns the matching file with data that was changed last.
fn select(dir: &Path, pattern: &str) -> Option<(HostFile, Content)> {
    let dir = dir.canonicalize().ok()?;
    let mut folders = vec![PathBuf::new()];
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(dir.join(&folder)).into_iter().flatten().flatten() {
            let name = folder.join(entry.file_name());
            match entry.metadata() {
                _ if entry.file_name().as_encoded_bytes().starts_with(b".") => {}
                Ok(found) if found.is_dir() && name.iter().count() < MAX_DEPTH => folders.push(name),
                Ok(found) if found.is_file() && found.len() < MAX_FILE_BYTES => {
                    files.push((found.modified().ok(), name))
                }
                _ => {}
            }
        }
    }
    files.retain(|(_, name)| matches(pattern, &name.to_string_lossy()));
    files.sort_unstable();
    files.into_iter().rev().find_map(|(_, name)| {
        let file = HostFile { dir: dir.clone(), name };
        let content = file.read().ok().filter(|content| !content.data.is_empty())?;
        Some((file, content))
    })
}

/// Returns the damaged content, and a description of the damage.
fn damage(original: &Content, wanted: &Corruption, rng: &mut Rng) -> (Content, String) {
    let mut data = original.data.clone();
    let end = original.data.len() as u64;
    if wanted.mode == FileDamage::FlipBit {
        let at = rng.random_range(0..data.len());
        let bit = rng.random_range(0..8);
        data[at] ^= 1 << bit;
        return (
            Content::new(data, original.length),
            format!("has bit {bit} of byte {at} flipped"),
        );
    }
    let lost = wanted
        .bytes
        .unwrap_or_else(|| rng.random_range(1..=end.min(MAX_RANDOM_TAIL)))
        .min(end);
    data.truncate((end - lost) as usize);
    (
        Content::new(data, end - lost),
        format!("has lost the last {lost} of {end} bytes"),
    )
}

pub(super) struct DamagedFile {
    file: HostFile,
    original: Content,
    damaged: Content,
    description: String,
}

/// Kills the processes of `host`, and damages a file in `dir`. Returns `None` if there is no file to damage.
pub(super) fn kill_and_damage(
    table: &mut ProcessTable,
    host: Name,
    dir: &Path,
    wanted: &Corruption,
    mut rng: Rng,
    bypass: bool,
) -> Result<Option<DamagedFile>, String> {
    wanted.check_ranges()?;
    let pattern = wanted.file.as_deref().unwrap_or("*");
    let age: Nanos = wanted.age.unwrap_or(Corruption::DEFAULT_AGE);
    let is_copied = wanted.mode == FileDamage::OldCopy;
    let copy = is_copied.then(|| select(dir, pattern)).flatten();
    if copy.is_some() {
        std::thread::sleep(age.into());
    }
    processes::kill(table, &[host], KILL_TIMEOUT, false)?;
    let found = match is_copied {
        true => copy.and_then(|(file, old)| {
            Some((
                file.read().ok()?,
                file,
                (old, format!("has its content of {age} before")),
            ))
        }),
        false => select(dir, pattern).map(|(file, original)| {
            let damage = damage(&original, wanted, &mut rng);
            (original, file, damage)
        }),
    };
    let Some((original, file, (damaged, description))) =
        found.filter(|(original, _, (damaged, _))| original != damaged)
    else {
        return Ok(None);
    };
    if !bypass {
        file.write(&damaged)?;
    }
    Ok(Some(DamagedFile {
        file,
        original,
        damaged,
        description,
    }))
}

/// Returns `true` if a process of `host` has exited.
pub(super) fn has_refused(table: &mut ProcessTable, host: Name) -> Result<bool, String> {
    table.reap(&[])?;
    Ok(table.direct_children_on(&[host]).count() < table.working_dirs_on(host).count())
}

impl DamagedFile {
    fn has(&self, content: &Content) -> bool {
        self.file.read().is_ok_and(|found| found == *content)
    }

    /// Reads the file back. The host must not have started since the damage.
    pub fn verify(&self) -> Result<String, String> {
        let name = self.file.name.display();
        match self.has(&self.damaged) {
            true => Ok(format!("no process runs, and {name} {}", self.description)),
            false => Err(format!("{name} does not have the damaged content")),
        }
    }

    /// Restores the file if a process has exited and has not changed the file. A server that runs keeps the damage,
    /// because its other files may depend on the damaged content.
    pub fn restore_if_refused(self, table: &mut ProcessTable, host: Name) -> Result<String, String> {
        let name = self.file.name.display();
        if !has_refused(table, host)? {
            return Ok(format!("all processes run, so {name} was not restored"));
        }
        if !self.has(&self.damaged) {
            return Ok(format!(
                "a process has exited, but has changed {name}, so the file was not restored"
            ));
        }
        self.file.write(&self.original)?;
        match self.has(&self.original) {
            true => Ok(format!("a process has exited, so {name} was restored")),
            false => Err(format!("{name} does not have the restored content")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_hits_the_data_of_own_files_only() {
        let dir = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("data")).unwrap();
        fs::write(dir.path().join("data/0.wal"), [&b"abcdef"[..], &[0; 10_000]].concat()).unwrap();
        fs::write(dir.path().join("data/empty.wal"), [0; 10]).unwrap();
        fs::write(dir.path().join(".hidden.wal"), "x").unwrap();
        fs::write(outside.path().join("other.wal"), "x").unwrap();
        std::os::unix::fs::symlink(outside.path(), dir.path().join("folder")).unwrap();
        std::os::unix::fs::symlink(outside.path().join("other.wal"), dir.path().join("link.wal")).unwrap();
        assert!(select(dir.path(), "*.db").is_none() && select(dir.path(), "*other*").is_none());
        let (file, original) = select(dir.path(), "*.wal").unwrap();
        assert_eq!(file.name, Path::new("data/0.wal"));

        let rng = &mut splitbrain_core::seed::rng_for_label(1, "test");
        let mut wanted = Corruption {
            bytes: Some(2),
            ..Corruption::default()
        };
        file.write(&damage(&original, &wanted, rng).0).unwrap();
        assert_eq!(fs::read(dir.path().join("data/0.wal")).unwrap(), b"abcd");
        wanted.mode = FileDamage::FlipBit;
        file.write(&damage(&original, &wanted, rng).0).unwrap();
        let flipped = fs::read(dir.path().join("data/0.wal")).unwrap();
        let bits: u32 = flipped.iter().zip(b"abcdef").map(|(a, b)| (a ^ b).count_ones()).sum();
        assert_eq!((bits, flipped.len()), (1, 10_006));
    }
}
