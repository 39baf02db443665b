//! Starts, kills, pauses and resumes the processes of a host, and verifies that each action took effect.
//!
//! [`ProcessLookup`] defines which processes belong to a host.
pub mod control_groups;
mod disk;
mod kill;
mod members;
mod pause;
mod scope;
mod single;
mod terminate;
pub mod tracer;

pub use crate::linux::tree;
pub use disk::{cut_power, set_disk_fault, verify_disk_fault};
pub use kill::{kill, verify_dead};
pub use members::ProcessTable;
pub use pause::{pause, resume, verify_paused};
pub use scope::ProcessLookup;
pub use single::{signal_process, verify_signal};

use crate::backend::ProcessExit;
use serde::{Deserialize, Serialize};
use splitbrain_core::Name;
use std::path::PathBuf;

/// A process to start.
#[derive(Debug, Serialize, Deserialize)]
pub struct SpawnSpec {
    /// Host of the process.
    pub host: Name,
    /// Name of the process, unique on its host.
    pub process: String,
    /// Number of times that the processes of this host have been started, beginning at 1.
    pub incarnation: u32,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// All environment variables of the process.
    pub env: Vec<(String, String)>,
    /// Working directory.
    pub dir: PathBuf,
    /// Whether the working directory is a mounted disk with fault injection ([`crate::disk`]).
    #[serde(rename = "layered")]
    pub use_fault_disk: bool,
}

/// Unexpected exit of a process, for example a crash.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnexpectedExit {
    /// Host of the process.
    pub host: Name,
    /// Name of the process, unique on its host.
    pub process: String,
    /// Number of times that the processes of this host have been started, beginning at 1.
    pub incarnation: u32,
    /// Description of the exit, for example `exit status 1` or `signal 11 (SIGSEGV)`.
    pub exit_reason: String,
    /// Whether the process has exited with the status 0.
    pub is_success: bool,
}

impl From<UnexpectedExit> for ProcessExit {
    fn from(exit: UnexpectedExit) -> ProcessExit {
        ProcessExit {
            host: exit.host,
            process: exit.process,
            incarnation: exit.incarnation,
            exit_reason: exit.exit_reason,
            is_success: exit.is_success,
            is_host_lost: false,
        }
    }
}
