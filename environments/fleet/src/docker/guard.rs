//! Removes the network and the image of a run after its control process was killed.
//!
//! The docker engine removes only running containers by itself. The *guard* is a child process that reads a pipe from
//! the control process. If the pipe closes, the control process has died, and the guard cleans up.
//!
//! Caveat: if the guard is also killed, the next docker run or `splitbrain heal` cleans up.
use super::cleanup;
use super::engine::Engine;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Hidden subcommand of the splitbrain program that calls [`run_guard`].
pub const GUARD_SUBCOMMAND: &str = "docker-guard";
const MAX_ATTEMPTS: usize = 30;

/// A running guard. Dropping this value ends the guard without a cleanup.
pub(super) struct Guard(Child);

impl Guard {
    pub fn start(program: &Path, run_id: &str) -> io::Result<Guard> {
        let mut command = Command::new(program);
        // With its own process group, the guard survives a signal to the group of the control process.
        command.args([GUARD_SUBCOMMAND, run_id]).process_group(0);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(Guard)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the guard. `args` contains the id of the run. Returns the exit code.
pub fn run_guard(args: &[String]) -> i32 {
    let [run_id] = args else { return 2 };
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    // The engine may still execute a request of the control process, so the cleanup is done three times.
    let attempts = (0..MAX_ATTEMPTS).map(|_| {
        let removed = Engine::connect().and_then(|engine| cleanup::remove_run(&engine, run_id));
        std::thread::sleep(Duration::from_secs(1));
        removed
    });
    i32::from(attempts.flatten().nth(2).is_none())
}
