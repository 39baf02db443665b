//! Finds the `splitbrain` binary. Runs on hosts need it, because it contains the sandbox, the agent and the nodes.
//!
//! The program that uses this library cannot replace the binary. For example, a test binary has several threads, and
//! does not know the internal commands. The internal commands change between releases, so the versions must be equal.
use crate::error::{Error, ErrorKind};
use splitbrain_host::subprocess::{StdioFiles, Subprocess};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

const NAME: &str = "splitbrain";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Environment variable that contains the path of the binary.
const VARIABLE: &str = "SPLITBRAIN_BINARY";
const VERSION_TIMEOUT: Duration = Duration::from_secs(60);

/// Place of the binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Binary {
    /// The current process is the binary.
    ThisProgram,
    /// The user has named the file.
    Named(PathBuf),
    /// [`VARIABLE`] names the file, or a folder of `PATH` contains it.
    Installed,
}

impl Binary {
    /// Returns the absolute path of the binary.
    pub fn find(&self) -> Result<PathBuf, Error> {
        let path = match self {
            Binary::ThisProgram => {
                let failed = |e| Error::harness_error(format!("failed to find this program: {e}"));
                return std::env::current_exe().map_err(failed);
            }
            Binary::Named(path) => path.clone(),
            Binary::Installed => match std::env::var_os(VARIABLE) {
                Some(path) => path.into(),
                None => find_in(&std::env::var_os("PATH").unwrap_or_default())?,
            },
        };
        let unusable = |why: String| missing(&format!("failed to use {}: {why}", path.display()));
        let absolute = path.canonicalize().map_err(|e| unusable(e.to_string()))?;
        let answer = ask_for_version(&absolute).map_err(|e| unusable(format!("{e:#}")))?;
        match answer.split_whitespace().take(2).eq([NAME, VERSION]) {
            true => Ok(absolute),
            false => Err(unusable(format!("its answer to --version is '{}'", answer.trim()))),
        }
    }
}

fn find_in(folders: &OsStr) -> Result<PathBuf, Error> {
    let mut files = std::env::split_paths(folders).map(|folder| folder.join(NAME));
    let found = files.find(|file| file.is_file());
    found.ok_or_else(|| missing("no folder of PATH contains it"))
}

fn missing(why: &str) -> Error {
    let message = format!(
        "runs outside the simulator and matrices need the binary {NAME} {VERSION}: {why}\n  install it in a folder of \
         PATH, or name it with {VARIABLE} or Harness::with_binary"
    );
    Error::new(ErrorKind::MissingBinary, message)
}

fn ask_for_version(program: &Path) -> anyhow::Result<String> {
    let mut output = tempfile::tempfile()?;
    let streams = StdioFiles {
        lock_file: File::open("/dev/null")?,
        out: output.try_clone()?,
        err: output.try_clone()?,
    };
    Subprocess::start_program(program, &["--version".to_string()], &[], Path::new("."), streams)?
        .wait(None, VERSION_TIMEOUT)?;
    let mut bytes = Vec::new();
    output.rewind()?;
    output.take(200).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_folder_with_the_binary_is_used() {
        let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let list = std::env::join_paths(folders.iter().map(|folder| folder.path())).unwrap();
        assert_eq!(find_in(&list).unwrap_err().kind(), ErrorKind::MissingBinary);
        for folder in &folders[1..] {
            std::fs::write(folder.path().join(NAME), "").unwrap();
        }
        assert_eq!(find_in(&list), Ok(folders[1].path().join(NAME)));
    }
}
