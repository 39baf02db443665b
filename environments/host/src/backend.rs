//! Defines the interface to the hosts of a run.
//!
//! A [`HostBackend`] provides the addresses of the hosts, starts processes on the hosts and carries out actions. Any
//! thread may call the methods of a [`HostBackend`]. Each method returns within a time limit.
use crate::clock::pace::{PaceOrder, PaceReport};
use crate::logs::{LogConfig, Logs};
use crate::network::stand_in;
use crate::network::tap;
use crate::network::tap::FindingSink;
use splitbrain_core::FaultBypass;
use splitbrain_core::compose::Refusal;
use splitbrain_core::system::Stdio;
use splitbrain_core::{Action, ClusterLayout, FaultKind, Name, Proof};
use std::io::{PipeReader, PipeWriter, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;

/// Value of `LaunchRequest::incarnation` for a helper process that checks a host before the run starts. The exit of
/// this helper is not reported as a crash. All other processes have an incarnation (start count) of at least 1.
pub const PREFLIGHT_INCARNATION: u32 = 0;

/// File that the backend writes to a host before the host's processes start.
#[derive(Clone, Debug)]
pub struct HostFile {
    /// File name, relative to the working directory of the host's processes. It can have one folder.
    pub name: String,
    /// File content.
    pub content: Vec<u8>,
    /// Whether the file is executable.
    pub executable: bool,
}

impl HostFile {
    /// Returns `true` if the file is text with a private key.
    pub fn has_pem_key(&self) -> bool {
        str::from_utf8(&self.content).is_ok_and(|text| text.contains(crate::network::tls::Pem::MARK))
    }

    /// Writes the file into `dir`. If `append` is true, adds the content to the end of an existing file.
    pub fn write(&self, dir: &Path, append: bool) -> std::io::Result<()> {
        std::fs::create_dir_all(dir)?;
        // The processes of the host run as the owner of the directory.
        let owner = dir.metadata()?;
        if let Some(folder) = dir.join(&self.name).parent().filter(|folder| !folder.exists()) {
            std::fs::create_dir(folder)?;
            std::os::unix::fs::chown(folder, Some(owner.uid()), Some(owner.gid())).ok();
        }
        let mode = match () {
            () if self.executable => 0o755,
            // PostgreSQL and its clients refuse a key that others can read.
            () if self.has_pem_key() => 0o600,
            () => 0o644,
        };
        let mut file = std::fs::File::options()
            .create(true)
            .write(true)
            .truncate(!append)
            .append(append)
            .mode(mode)
            .open(dir.join(&self.name))?;
        std::os::unix::fs::fchown(&file, Some(owner.uid()), Some(owner.gid())).ok();
        file.write_all(&self.content)
    }
}

/// Describes a process that the backend must start.
#[derive(Clone, Debug)]
pub struct LaunchRequest {
    /// Host of the process.
    pub host: Name,
    /// Name of the process, unique on its host.
    pub process: String,
    /// Incarnation of the host: 1 after the first start of its processes, 2 after the first restart.
    pub incarnation: u32,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Environment variables of the process, in addition to the fixed variables `PATH`, `HOME`, `LANG` and `TZ`.
    pub env: Vec<(String, String)>,
    /// Working directory on the host.
    pub dir: PathBuf,
    /// Selects where the standard streams of the process are connected. Log output is written to
    /// `logs/HOST-PROCESS.log` in the run's directory.
    pub stdio: Stdio,
}

/// Result of starting a process.
pub struct LaunchResult {
    /// Observations that confirm that the process has started, for example `member (pid 12) started`.
    pub proof: Vec<Proof>,
    /// Pipes that are connected to standard input and standard output of the process. The value is `None` if the
    /// process does not communicate with the runner. A read returns end-of-file when the process has closed its output,
    /// or when the connection to the host is lost.
    pub pipes: Option<Pipes>,
}

/// The standard input and output of a process.
pub enum Pipes {
    /// Pipes of this machine, which need no thread.
    Direct(PipeWriter, PipeReader),
    /// Streams through the connection to an agent. Their calls can wait.
    Relayed(Box<dyn Write + Send>, Box<dyn Read + Send>),
}

impl Pipes {
    /// Returns both as streams whose calls can wait.
    pub fn into_streams(self) -> (Box<dyn Write + Send>, Box<dyn Read + Send>) {
        match self {
            Pipes::Direct(stdin, stdout) => (Box::new(stdin), Box::new(stdout)),
            Pipes::Relayed(stdin, stdout) => (stdin, stdout),
        }
    }
}

/// Unexpected exit of a process, for example a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessExit {
    /// Host of the process.
    pub host: Name,
    /// Name of the process.
    pub process: String,
    /// Incarnation of the host: 1 after the first start of its processes, 2 after the first restart.
    pub incarnation: u32,
    /// Description of the exit, for example `exit status 1`, `signal 11 (SIGSEGV)` or
    /// `lost the connection to the host: the agent sent no message for 5s`.
    pub exit_reason: String,
    /// Whether the process has exited with the status 0.
    pub is_success: bool,
    /// Whether the exit is only assumed, because the connection to the host was lost. The process may still be running.
    pub is_host_lost: bool,
}

/// Provides the hosts of a run.
pub trait HostBackend: Send + Sync {
    /// Returns the addresses and directories of the hosts.
    fn cluster_layout(&self) -> &ClusterLayout;
    /// Returns the logs of the run.
    fn logs(&self) -> &Logs;

    /// Checks whether the hosts support faults of this kind. Returns one message per problem, which names the host and
    /// says how to fix the problem. The call also prepares the hosts for the kind, and must precede all processes.
    fn check_fault_support(&self, kind: FaultKind) -> Vec<String>;

    /// Writes a file into the directory of `host`. The caller must write all files before it starts a process on the
    /// host. The file name must be a plain name without folders.
    fn write_file(&self, host: Name, file: &HostFile) -> Result<(), String>;
    /// Starts a process. An error names the host and the process, and explains how to fix known problems.
    fn launch(&self, launch: &LaunchRequest) -> Result<LaunchResult, String>;
    /// Carries out any action except [`Action::Start`], [`Action::Terminate`] and [`Action::Reconfigure`]. Returns
    /// observations that confirm that the action took effect. An error message explains how to fix the problem.
    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String>;
    /// Like [`HostBackend::execute_action`], for an action of a fault against `targets`.
    fn execute_action_against(&self, action: &Action, _targets: &[Name]) -> Result<Vec<Proof>, String> {
        self.execute_action(action)
    }
    /// See [`splitbrain_core::World::is_start_delayed`].
    fn is_start_delayed(&self) -> bool {
        false
    }
    /// Sends an order to the pacers of all hosts, and returns their answers. The first order must precede all
    /// processes.
    fn pace(&self, _order: PaceOrder) -> Result<Vec<PaceReport>, String> {
        Err("this environment cannot skip time".into())
    }
    /// Returns `true` if the delays of a packet fault pass in the time of the run, so that time can jump meanwhile.
    fn delays_in_run_time(&self) -> bool {
        false
    }
    /// Starts the tap of a host, which lasts for the run. `sink` gets times on the raw clock of the control process,
    /// and must not block.
    fn start_tap(&self, _host: Name, _settings: &tap::Settings, _sink: FindingSink) -> Result<(), String> {
        Err("this environment has no tap: use the key work or job instead".into())
    }
    /// Starts the stand-in of a host, after its tap and before its processes.
    fn start_stand_in(&self, _host: Name, _settings: &stand_in::Settings) -> Result<(), String> {
        Err("this environment has none: use local, docker or compose".into())
    }
    /// Returns a channel with the connections to the outside that were refused, if the environment can tell. The
    /// channel closes when the backend has shut down. This method must be called only once.
    fn refusals(&self) -> Option<Receiver<Refusal>> {
        None
    }
    /// Returns a channel that reports the unexpected exits of processes. The channel closes when the backend has shut
    /// down or failed. This method must be called only once.
    fn process_exits(&self) -> Receiver<ProcessExit>;
    /// Ends every process and undoes every action on all reachable hosts. Calling this method again is not an error.
    fn shut_down(&self);
    /// Returns the reason why the backend has failed.
    fn failure_reason(&self) -> String;
}

/// Settings for the creation of a host backend.
#[derive(Clone, Debug)]
pub struct HostBackendConfig {
    /// Unique short id of the run. The backend marks all its files, processes and firewall rules with this id. The id
    /// consists of lower-case letters, digits and `-`.
    pub run_id: String,
    /// Path of the splitbrain binary on the machine that controls the run.
    pub program: PathBuf,
    /// The run's directory on the machine that controls the run. The directory is created if missing.
    pub dir: PathBuf,
    /// Settings for the logs.
    pub logs: LogConfig,
    /// Hosts that the backend must provide, in this order.
    pub hosts: Vec<splitbrain_core::HostSpec>,
    /// Seed of the run. The backend uses the seed for random decisions, for example which packet is lost.
    pub seed: u64,
    /// Settings from the section `[hosts]` of the plan file.
    pub settings: splitbrain_core::environment::HostSettings,
    /// Whether all processes use a mounted disk that can inject faults ([`crate::disk`]). If the value is `false`, disk
    /// faults work only for programs that simulate these faults themselves.
    pub use_fault_disks: bool,
    /// Whether the hosts get a pacer.
    pub skips_time: bool,
    /// Whether the programs may talk by broadcast or multicast, so that a fault of a link must hit these packets too.
    pub has_broadcasts: bool,
    /// Kind of fault that the backend deliberately does not inject. Self-tests use this setting to check that the
    /// harness notices a fault without effect.
    pub fault_bypass: Option<FaultBypass>,
}
