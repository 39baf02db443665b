//! Takes from a killed host what its programs have created in their working directory.
//!
//! The entries move into a hidden folder, so that they can return if the program refuses to run without them. Only the
//! top level changes, so no link of a tested process is followed. Uploaded files are older than the first start.
use std::ffi::OsString;
use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub(super) struct Wipe {
    dir: PathBuf,
    kept: PathBuf,
    names: Vec<OsString>,
}

impl Wipe {
    /// Returns `None` if `dir` has no file or folder that was created after `start`.
    pub fn new(dir: &Path, start: SystemTime, fault: u32, bypass: bool) -> io::Result<Option<Wipe>> {
        let is_data = |entry: &DirEntry| {
            let is_new = |found: fs::Metadata| {
                (found.is_file() || found.is_dir()) && found.created().or(found.modified()).is_ok_and(|at| at > start)
            };
            !entry.file_name().as_encoded_bytes().starts_with(b".") && entry.metadata().is_ok_and(is_new)
        };
        let entries = fs::read_dir(dir)?.flatten().filter(is_data);
        let mut wipe = Wipe {
            dir: dir.into(),
            kept: dir.join(format!(".wiped-{fault}")),
            names: entries.map(|entry| entry.file_name()).collect(),
        };
        wipe.names.sort();
        if !wipe.names.is_empty() && !bypass {
            fs::create_dir(&wipe.kept)?;
            let keep = |name: &OsString| fs::rename(dir.join(name), wipe.kept.join(name));
            wipe.names.iter().try_for_each(keep)?;
        }
        Ok(Some(wipe).filter(|wipe| !wipe.names.is_empty()))
    }

    /// The host must not have started since the wipe.
    pub fn verify(&self) -> Result<String, String> {
        let names: Vec<_> = self.names.iter().map(|name| name.to_string_lossy()).collect();
        match self.names.iter().find(|name| self.dir.join(name).exists()) {
            Some(name) => Err(format!("{} still exists", name.display())),
            None => Ok(format!(
                "no process runs, and the host has lost {:.200}",
                names.join(", ")
            )),
        }
    }

    /// Puts the entries back, in the place of those that the program has created since.
    pub fn restore(&self) -> io::Result<()> {
        if !fs::symlink_metadata(&self.kept)?.is_dir() {
            return Err(io::Error::other("the program has replaced the folder of the old data"));
        }
        for name in &self.names {
            let path = self.dir.join(name);
            // The program may not have created it again, and the renaming replaces a file.
            let _ = fs::remove_dir_all(&path);
            fs::rename(self.kept.join(name), path)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_data_goes_and_it_can_return() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path();
        fs::create_dir(dir.join("data")).unwrap();
        fs::write(dir.join("data/term"), "7").unwrap();
        fs::write(dir.join(".hidden"), "").unwrap();
        std::os::unix::fs::symlink("/usr", dir.join("project")).unwrap();
        assert!(Wipe::new(dir, SystemTime::now(), 1, false).unwrap().is_none());
        let bypassed = Wipe::new(dir, SystemTime::UNIX_EPOCH, 1, true).unwrap().unwrap();
        assert_eq!(bypassed.verify().unwrap_err(), "data still exists");
        let wipe = Wipe::new(dir, SystemTime::UNIX_EPOCH, 1, false).unwrap().unwrap();
        assert!(wipe.verify().unwrap().ends_with("has lost data"));
        fs::create_dir_all(dir.join("data/new")).unwrap();
        wipe.restore().unwrap();
        assert_eq!(fs::read_to_string(dir.join("data/term")).unwrap(), "7");
    }
}
