//! Executes a run as a child process, `splitbrain run --json`, and reads its result.
use crate::harness::cancellation::Cancellation;
use serde::Deserialize;
use splitbrain_core::{Validity, Verdict};
use splitbrain_host::subprocess::{StdioFiles, Subprocess};
use splitbrain_search::CoverageGrid;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

/// Maximum number of bytes that are read from the output of one run.
const MAX_OUTPUT: u64 = 8 << 20;

/// A run in its own process.
pub struct ChildRun<'a> {
    /// Command line without `--json` and `--store`.
    pub arguments: Vec<String>,
    pub variables: Vec<(String, String)>,
    pub working_dir: &'a Path,
    pub store: &'a Path,
    pub stdout: &'a Path,
    pub stderr: &'a Path,
    /// The process holds this lock until it exits.
    pub lock: &'a File,
    pub limit: Duration,
}

impl ChildRun<'_> {
    /// Starts the process, and waits for its exit. Returns `None` if it was stopped at its time limit. If this thread
    /// ends first, the kernel sends SIGTERM to the process.
    pub fn execute(mut self, binary: &Path, stop: &Cancellation) -> anyhow::Result<Option<ExitStatus>> {
        self.arguments
            .extend(["--json".into(), "--store".into(), self.store.display().to_string()]);
        let streams = StdioFiles {
            lock_file: self.lock.try_clone()?,
            out: File::create(self.stdout)?,
            err: File::create(self.stderr)?,
        };
        tracing::debug!(store = %self.store.display(), "a child run starts");
        let run = Subprocess::start_program(binary, &self.arguments, &self.variables, self.working_dir, streams)?;
        let status = stop.wait_for_run_exit(run, self.limit);
        tracing::debug!(store = %self.store.display(), "the child run has ended: {status:?}");
        status
    }
}

/// Fields of [`crate::Outcome`] that the parent needs.
#[derive(Deserialize)]
pub struct RunResult {
    pub validity: Validity,
    pub sentence: String,
    pub replay: String,
    #[serde(default)]
    pub run: Option<PathBuf>,
    #[serde(default)]
    pub failed: Option<String>,
    #[serde(default)]
    pub errors: Vec<String>,
    #[serde(default)]
    pub coverage: CoverageGrid,
    pub verdicts: Vec<Verdict>,
}

/// Output of a run that has ended without a history.
#[derive(Deserialize)]
struct Refusal {
    error: String,
}

/// Returns the result in the file `stdout`, if the run has printed one.
pub fn read_result(stdout: &Path) -> Option<RunResult> {
    serde_json::from_slice(&read_start(stdout)).ok()
}

/// Returns the errors in the file `stdout` that are not failures of the event loop: the reason why the run did not
/// start, or the files that it could not write.
pub fn read_error(stdout: &Path) -> Option<String> {
    let bytes = read_start(stdout);
    match serde_json::from_slice::<RunResult>(&bytes) {
        Ok(result) => (!result.errors.is_empty()).then(|| result.errors.join("\n  ")),
        Err(_) => Some(serde_json::from_slice::<Refusal>(&bytes).ok()?.error),
    }
}

/// Returns the text in the file `stderr`, if there is any. A run that has crashed leaves no other explanation.
pub fn read_text(stderr: &Path) -> Option<String> {
    Some(String::from_utf8_lossy(&read_start(stderr)).trim().to_string()).filter(|text| !text.is_empty())
}

fn read_start(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Ok(file) = File::open(path) {
        let _ = file.take(MAX_OUTPUT).read_to_end(&mut bytes);
    }
    bytes
}
