//! Starts the *guard*, a child process that removes the hosts of a run after the control process was killed.
//!
//! The guard reads a pipe from the control process. If the pipe closes, the guard cleans up.
//!
//! Caveat: if the guard is also killed, `splitbrain heal` cleans up.
use anyhow::{Context, Result};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// A running guard. Dropping this value ends the guard without a cleanup.
pub(crate) struct Guard(Option<Child>);

impl Guard {
    /// Starts `program`. The arguments must make it call [`clean_up_after_control`].
    pub fn start(program: &Path, args: &[&str]) -> Result<Guard> {
        let mut command = Command::new(program);
        // With its own process group, the guard survives a signal to the group of the control process.
        command.args(args).process_group(0);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Guard(Some(
            command.spawn().context("failed to start the cleanup process")?,
        )))
    }

    /// Lets the guard clean up now. The guard continues after the end of this process.
    pub fn trigger(&mut self) {
        self.0 = None;
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Waits until standard input ends, and then calls `clean_up` at most `attempts` times. Returns the exit code.
pub(crate) fn clean_up_after_control(attempts: usize, clean_up: impl Fn() -> Result<()>) -> i32 {
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    // A late request of the control process can create objects after a cleanup, so the cleanup is done three times.
    let results = (0..attempts).map(|_| {
        let result = clean_up();
        std::thread::sleep(Duration::from_secs(1));
        result
    });
    i32::from(results.flatten().nth(2).is_none())
}
