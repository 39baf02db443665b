//! Gives the hosts a plain path to their folders, wherever the run is stored.
//!
//! **Problem.** Servers get their folder in configuration files and in lists of arguments. Each of these formats has
//! its own special characters. For example, ZooKeeper reads its configuration as Latin-1.
//!
//! **Mechanism.** If the path of the run is not plain, the sandbox mounts the folder `hosts` at a second path. The
//! mount exists only in the sandbox's mount namespace, so nothing remains after a run.
//!
//! Caveat: without isolation, the sandbox shares the folders of the machine, and cannot create a mount point without
//! leaving it behind. It uses an empty standard folder. If there is none, the hosts get the real path.
use anyhow::{Context, Result};
use nix::mount::{MsFlags, mount};
use serde::{Deserialize, Serialize};
use splitbrain_core::environment::Isolation;
use std::path::{Path, PathBuf};

const IN_ISOLATED_ROOT: &str = "/splitbrain-hosts";
const STANDARD_FOLDERS: [&str; 3] = ["/mnt", "/media", "/srv"];

/// Returns whether `path` has only characters that no configuration format treats specially.
pub fn is_plain_path(path: &Path) -> bool {
    let mut bytes = path.as_os_str().as_encoded_bytes().iter();
    bytes.all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(byte))
}

/// The folder that contains the folders of all hosts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HostsFolder {
    /// Path for the control process.
    pub real: PathBuf,
    /// Path for the processes of the sandbox.
    pub inside: PathBuf,
}

impl HostsFolder {
    pub fn new(real: PathBuf, isolation: Isolation) -> HostsFolder {
        let is_empty = |folder: &&str| std::fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none());
        let other = match isolation {
            _ if is_plain_path(&real) => None,
            Isolation::On => Some(IN_ISOLATED_ROOT),
            Isolation::Off => STANDARD_FOLDERS.into_iter().find(is_empty),
        };
        HostsFolder {
            inside: other.map_or_else(|| real.clone(), PathBuf::from),
            real,
        }
    }

    /// Makes the folder available at its inner path in a sandbox without isolation.
    pub fn mount(&self) -> Result<()> {
        if self.inside == self.real {
            return Ok(());
        }
        mount(
            Some(&self.real),
            &self.inside,
            None::<&str>,
            MsFlags::MS_BIND,
            None::<&str>,
        )
        .with_context(|| format!("failed to mount {} at {}", self.real.display(), self.inside.display()))
    }
}
