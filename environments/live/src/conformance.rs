//! Runs one candidate (a program under test that takes part in elections) as a child process. Tests use this module
//! to check whether a candidate follows the candidate protocol.
//!
//! The candidate has its own process group. Dropping [`Candidate`] kills the whole group. The candidate's output is
//! stored in a bounded queue. When the queue is full, the candidate's writes block.
use crate::Lines;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use splitbrain_core::ProcessSpec;
use splitbrain_core::wire::MAX_LINE_BYTES;
use splitbrain_host::linux::child::wait_for_exit;
use splitbrain_host::linux::threads::spawn_named;
use std::fs::File;
use std::io::{self, BufRead, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

/// Capacity of the output queue, in lines.
const QUEUED_LINES: usize = 1024;

/// Result of [`Candidate::read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadResult {
    /// A line without its newline, or an error for a line that is too long.
    Line(Result<Vec<u8>, String>),
    /// The output has ended. The value is the length of the incomplete last line, in bytes.
    End(usize),
    /// No line arrived before the deadline.
    TimedOut,
}

/// A running candidate.
#[derive(Debug)]
pub struct Candidate {
    /// Process group of the candidate. `None` after the group was killed.
    group: Option<Pid>,
    child: Child,
    stdin: Option<ChildStdin>,
    output: Receiver<ReadResult>,
    /// Channel that closes when the standard error of the candidate is copied completely.
    stderr_copied: Receiver<()>,
}

impl Candidate {
    /// Starts `command` in the folder `dir`, with the caller's environment variables and the variables in `env`. The
    /// standard error of the candidate is escaped and copied to the caller's standard error.
    ///
    /// # Errors
    /// Fails if the program cannot be started.
    pub fn start(command: &[String], env: &[(String, String)], dir: &Path) -> io::Result<Candidate> {
        let (program, args) = command
            .split_first()
            .ok_or_else(|| io::Error::other("the command is empty"))?;
        let mut child = Command::new(program)
            .args(args)
            .current_dir(dir)
            .envs(env.iter().map(|(key, value)| (key, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().expect("stdout is piped");
        let mut stderr = io::BufReader::new(child.stderr.take().expect("stderr is piped"));
        let (copying, stderr_copied) = sync_channel(0);
        spawn_named("candidate stderr", move || {
            let mut line = Vec::new();
            while let Ok(1..) = stderr.by_ref().take(MAX_LINE_BYTES as u64).read_until(b'\n', &mut line) {
                splitbrain_host::stderr_note!("{}", String::from_utf8_lossy(&std::mem::take(&mut line)).trim_end());
            }
            drop(copying);
        })?;
        let (sender, output) = sync_channel(QUEUED_LINES);
        spawn_named("candidate stdout", move || {
            let mut lines = Lines::new(stdout);
            while let Some(line) = lines.next_line() {
                if sender.send(ReadResult::Line(line.map(<[u8]>::to_vec))).is_err() {
                    return;
                }
            }
            let _ = sender.send(ReadResult::End(lines.partial_line_len()));
        })?;
        Ok(Candidate {
            group: child.id().try_into().ok().map(Pid::from_raw),
            child,
            stdin,
            output,
            stderr_copied,
        })
    }

    /// Writes `text` to the candidate's standard input. Returns `false` if the candidate has closed this stream.
    pub fn write(&mut self, text: &str) -> bool {
        self.stdin
            .as_mut()
            .is_some_and(|stdin| stdin.write_all(text.as_bytes()).and_then(|()| stdin.flush()).is_ok())
    }

    /// Returns the next line of the candidate's standard output. Waits until `deadline` at most.
    pub fn read(&self, deadline: Instant) -> ReadResult {
        match self
            .output
            .recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => ReadResult::TimedOut,
            Err(RecvTimeoutError::Disconnected) => ReadResult::End(0),
        }
    }

    /// Closes the candidate's standard input. To the candidate, this looks as if the control process had died.
    pub fn close_stdin(&mut self) {
        self.stdin = None;
    }

    /// Waits for the exit of the candidate. Returns the exit status, or `None` if the candidate still runs at
    /// `deadline`.
    pub fn wait_exit(&mut self, deadline: Instant) -> Option<ExitStatus> {
        // Without a group, the candidate is already reaped.
        if self.group.is_some() {
            wait_for_exit(self.child.id(), deadline, None).ok()?;
        }
        let status = self.child.try_wait().ok()??;
        self.kill_group();
        Some(status)
    }

    /// Only the first call sends a signal, because the kernel can later reuse the ID of the group.
    fn kill_group(&mut self) {
        if let Some(group) = self.group.take() {
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        self.kill_group();
        let _ = self.child.wait();
        // The wait is limited, because a child of the candidate can keep the stream open.
        let _ = self.stderr_copied.recv_timeout(Duration::from_secs(1));
    }
}

/// A server for a conformance test. The server is killed when this value is dropped, or when the thread that started
/// the server ends.
#[derive(Debug)]
pub struct Server {
    child: Child,
    log: PathBuf,
}

impl Server {
    /// Starts a process in the folder `dir`. The output of the server goes to a file in this folder.
    ///
    /// # Errors
    /// Fails if the file cannot be created, or if the program cannot be started.
    pub fn start(spec: &ProcessSpec, dir: &Path) -> io::Result<Server> {
        let log = dir.join("output.log");
        let output = File::create(&log)?;
        let mut process = Command::new(&spec.argv[0]);
        process
            .args(&spec.argv[1..])
            .envs(spec.env.iter().cloned())
            .current_dir(dir);
        process.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        // SAFETY: the closure makes only one system call, which is safe after a fork.
        unsafe { process.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?)) };
        Ok(Server {
            child: process.spawn()?,
            log,
        })
    }

    /// Returns the last line of the server's output, or `None` while the server runs.
    pub fn last_line_after_exit(&mut self) -> Option<String> {
        self.child.try_wait().ok().flatten()?;
        let output = std::fs::read(&self.log).unwrap_or_default();
        Some(
            String::from_utf8_lossy(&output)
                .lines()
                .last()
                .unwrap_or_default()
                .to_string(),
        )
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
