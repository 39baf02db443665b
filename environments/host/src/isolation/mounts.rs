//! Selects the files and folders of the machine that isolated processes can use.
use crate::program_versions::find_program;
use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Folders with installed programs and their settings. Isolated processes can always read these folders.
pub(super) const SYSTEM_FOLDERS: [&str; 10] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib64",
    "/etc",
    "/opt",
    "/sys",
    "/snap",
    "/nix/store",
];

/// A file or folder of the machine that isolated processes can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Absolute path on the machine.
    pub source: PathBuf,
    /// Absolute path for the process.
    pub target: PathBuf,
    /// Whether the process can change the files.
    pub is_writable: bool,
}

impl Mount {
    /// Creates a read-only mount that keeps its path.
    pub fn read_only(path: impl AsRef<Path>) -> Mount {
        Mount {
            source: path.as_ref().into(),
            target: path.as_ref().into(),
            is_writable: false,
        }
    }

    /// Creates a writable mount that keeps its path.
    pub fn writable(path: impl AsRef<Path>) -> Mount {
        Mount {
            is_writable: true,
            ..Mount::read_only(path)
        }
    }

    /// Parses `PATH[:PATH_INSIDE][:rw]`.
    pub fn parse(text: &str) -> Result<Mount> {
        let paths = text.strip_suffix(":rw").unwrap_or(text);
        let (source, target) = paths.split_once(':').unwrap_or((paths, paths));
        ensure!(
            source.starts_with('/') && target.starts_with('/') && target != "/" && !target.contains(':'),
            "invalid mount '{text}': expected PATH[:PATH_INSIDE][:rw] with absolute paths"
        );
        Ok(Mount {
            source: source.into(),
            target: target.into(),
            is_writable: paths != text,
        })
    }
}

/// Returns the mounts that a required program or file needs. `what` is a path, or the name of a program on the PATH.
///
/// If the program is part of an installation such as a JDK or a Python environment, the whole installation is mounted.
pub fn program_mounts(what: &str) -> Vec<Mount> {
    let path = find_program(what).unwrap_or_else(|| what.into());
    let Some(real) = path.canonicalize().ok().filter(|_| path.is_absolute()) else {
        return Vec::new();
    };
    let paths = [&real, &path].map(|path| installation(path).unwrap_or(path));
    let is_system = |path: &Path| SYSTEM_FOLDERS.iter().any(|folder| path.starts_with(folder));
    paths
        .into_iter()
        .filter(|path| !is_system(path))
        .map(Mount::read_only)
        .collect()
}

/// Returns `PREFIX` for a program in `PREFIX/bin`, if `PREFIX` also has libraries. The home directory and `~/.local` do
/// not count as installations, because they contain private files.
fn installation(program: &Path) -> Option<&Path> {
    let (folder, prefix) = (program.parent()?, program.parent()?.parent()?);
    let is_installation = ["bin", "sbin", "shims"].iter().any(|name| folder.ends_with(name))
        && ["lib", "libexec"].iter().any(|name| prefix.join(name).is_dir());
    let is_private = prefix.ends_with(".local")
        || prefix.parent()? == Path::new("/home")
        || std::env::home_dir().is_some_and(|home| home.starts_with(prefix));
    (is_installation && !is_private).then_some(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_are_absolute_and_read_only_by_default() {
        assert_eq!(Mount::parse("/a").unwrap(), Mount::read_only("/a"));
        assert_eq!(Mount::parse("/a:rw").unwrap(), Mount::writable("/a"));
        assert_eq!(Mount::parse("/a:/b:rw").unwrap().target, Path::new("/b"));
        for invalid in ["opt", "/opt:here", "/opt:/", "/opt:/x:y", ""] {
            assert!(Mount::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn private_folders_are_not_installations() {
        let dir = tempfile::tempdir().unwrap();
        for (prefix, folder, expected) in [
            ("venv", "lib", true),
            (".local", "lib", false),
            (".cargo", "git", false),
        ] {
            let prefix = dir.path().join(prefix);
            std::fs::create_dir_all(prefix.join(folder)).unwrap();
            assert_eq!(installation(&prefix.join("bin/x")).is_some(), expected);
        }
    }
}
