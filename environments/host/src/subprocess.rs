//! Runs the current executable as a child process. Commands such as `matrix` use this module to start their runs.
//!
//! The child has its own process group, so an interrupt from the terminal reaches only the parent. The parent must
//! forward the interrupt only once. A second interrupt would make the child exit before it has healed the hosts. If the
//! parent is killed, the kernel sends SIGTERM to the child (`PR_SET_PDEATHSIG`). After SIGTERM, the child heals the
//! hosts and exits.
//!
//! The child's standard input is a file that the parent has locked (`flock`). The child thus shares the lock, which is
//! held until both processes have exited. The lock prevents a new run from starting while the child is still healing
//! the hosts.
use crate::linux::child::{WaitEnd, wait_for_exit};
use anyhow::{Context, Result};
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::marker::PhantomData;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A cancellation flag that is set once and never reset. [`Subprocess::wait`] returns when the flag is set.
#[derive(Debug)]
pub struct CancelToken {
    /// Read end of a pipe. Polling it returns `POLLHUP` once the token is cancelled.
    reader: PipeReader,
    /// Write end of the pipe. Cancellation closes the write end.
    writer: Mutex<Option<PipeWriter>>,
}

impl CancelToken {
    /// Creates a token that is not cancelled. Fails if the process has too many open files.
    pub fn new() -> Result<CancelToken> {
        let (reader, writer) = io::pipe().context("failed to make a pipe")?;
        let writer = Mutex::new(Some(writer));
        Ok(CancelToken { reader, writer })
    }

    /// Cancels the token. Returns `false` if the token was already cancelled.
    pub fn cancel(&self) -> bool {
        self.writer
            .lock()
            .expect("no thread panics while it holds the lock")
            .take()
            .is_some()
    }
}

/// Opens a file or a URL with the program `xdg-open`, and does not wait for the browser.
pub fn open_in_default_app(target: &std::ffi::OsStr) -> io::Result<()> {
    let mut command = Command::new("xdg-open");
    command
        .arg(target)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.process_group(0).spawn().map(drop)
}

/// Result of [`Subprocess::wait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitResult {
    /// The child exited with this status.
    Exited(ExitStatus),
    /// The token was cancelled.
    Cancelled,
    /// The timeout expired.
    TimedOut,
}

/// Standard streams of a child.
#[derive(Debug)]
pub struct StdioFiles {
    /// File that the parent has locked. The child uses the file as standard input, but does not read the file.
    pub lock_file: File,
    /// File for standard output.
    pub out: File,
    /// File for standard error.
    pub err: File,
}

/// A child process that runs the current executable. Dropping this value kills the child.
#[derive(Debug)]
pub struct Subprocess {
    child: Child,
    exited: Option<ExitStatus>,
    /// Makes the type `!Send`, because the child receives SIGTERM when the thread that started the child ends.
    not_send: PhantomData<*const ()>,
}

impl Subprocess {
    /// Starts this program with `args` in the working directory `dir`.
    pub fn start(args: &[String], dir: &Path, streams: StdioFiles) -> Result<Subprocess> {
        Subprocess::start_with_env_vars(args, &[], dir, streams)
    }

    /// As [`Subprocess::start`], with additional environment variables.
    pub fn start_with_env_vars(
        args: &[String],
        variables: &[(String, String)],
        dir: &Path,
        streams: StdioFiles,
    ) -> Result<Subprocess> {
        let program = std::env::current_exe().context("failed to find this program")?;
        Subprocess::start_program(&program, args, variables, dir, streams)
    }

    /// As [`Subprocess::start_with_env_vars`], for a program that is not the current executable.
    pub fn start_program(
        program: &Path,
        args: &[String],
        variables: &[(String, String)],
        dir: &Path,
        streams: StdioFiles,
    ) -> Result<Subprocess> {
        let parent = Pid::this();
        let mut command = Command::new(program);
        command
            .args(args)
            .envs(variables.iter().cloned())
            .current_dir(dir)
            .process_group(0);
        command.stdin(streams.lock_file).stdout(streams.out).stderr(streams.err);
        let die_with_parent = move || {
            prctl::set_pdeathsig(Signal::SIGTERM)?;
            // If the parent has already ended, the kernel sends no signal, so the child must exit itself.
            if getppid() == parent {
                Ok(())
            } else {
                Err(io::Error::from_raw_os_error(libc::ESRCH))
            }
        };
        // SAFETY: the closure makes two system calls between fork and exec, and allocates nothing.
        unsafe { command.pre_exec(die_with_parent) };
        let child = command
            .spawn()
            .with_context(|| format!("failed to start {program}", program = program.display()))?;
        Ok(Subprocess {
            child,
            exited: None,
            not_send: PhantomData,
        })
    }

    /// Waits until the child exits, the token is cancelled, or the timeout expires.
    pub fn wait(&mut self, cancel: Option<&CancelToken>, timeout: Duration) -> Result<WaitResult> {
        if let Some(status) = self.exited {
            return Ok(WaitResult::Exited(status));
        }
        let cancel = cancel.map(|token| token.reader.as_fd());
        let end = wait_for_exit(self.child.id(), Instant::now() + timeout, cancel);
        Ok(match end.context("failed to wait for the child process")? {
            WaitEnd::Exited => WaitResult::Exited(self.reap()?),
            WaitEnd::Cancelled => WaitResult::Cancelled,
            WaitEnd::TimedOut => WaitResult::TimedOut,
        })
    }

    /// Sends a signal to the child. Does nothing if the child has exited.
    fn signal(&self, signal: Signal) {
        if self.exited.is_none()
            && let Ok(pid) = i32::try_from(self.child.id())
        {
            // The child is not reaped yet, so no other process can have its pid.
            let _ = kill(Pid::from_raw(pid), signal);
        }
    }

    /// Sends SIGINT to the child, which then heals the hosts and exits.
    pub fn interrupt(&self) {
        self.signal(Signal::SIGINT);
    }

    /// Kills the child and waits for its end. Any sandbox that the child has created on this machine ends with the
    /// child.
    pub fn kill(&mut self) -> Result<ExitStatus> {
        if let Some(status) = self.exited {
            return Ok(status);
        }
        self.child.kill().context("failed to kill the child process")?;
        self.reap()
    }

    fn reap(&mut self) -> Result<ExitStatus> {
        let status = self.child.wait().context("failed to wait for the child process")?;
        self.exited = Some(status);
        Ok(status)
    }
}

impl Drop for Subprocess {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}
