//! Stops test runs after an interrupt or a timeout. A run gets time to heal its faults before it is killed.
use splitbrain_host::subprocess::{CancelToken, Subprocess, WaitResult};
use std::io::Write;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// An interrupted run is killed if it has not healed its faults after this time.
const HEAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Cancellation tokens that end the active runs early.
pub struct Cancellation {
    /// If this token is cancelled, active runs heal their faults and exit.
    heal: CancelToken,
    /// If this token is cancelled, active runs are killed.
    kill: CancelToken,
    /// Whether the token in the field `heal` has been cancelled. Simulated runs check for cancellation after every
    /// event, so the check must be lock-free.
    is_stopped: AtomicBool,
}

impl Cancellation {
    pub fn new() -> anyhow::Result<Cancellation> {
        Ok(Cancellation {
            heal: CancelToken::new()?,
            kill: CancelToken::new()?,
            is_stopped: AtomicBool::new(false),
        })
    }

    /// Handles an interrupt. After the first interrupt, active runs heal their faults and exit. After the second
    /// interrupt, active runs are killed.
    pub fn handle_interrupt(&self, count: u32) {
        match count {
            1 => {
                let _ = writeln!(
                    std::io::stderr(),
                    "\ninterrupted: active runs heal their faults (interrupt again to kill them)"
                );
                self.stop_runs_gracefully();
            }
            _ => {
                self.kill.cancel();
            }
        }
    }

    /// Makes the active runs heal their faults and exit.
    pub fn stop_runs_gracefully(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.heal.cancel();
    }

    /// Returns whether the runs were interrupted.
    pub fn was_interrupted(&self) -> bool {
        self.is_stopped.load(Ordering::SeqCst)
    }

    /// Waits until a run exits. Returns `None` if the run was stopped because it exceeded `limit`.
    pub fn wait_for_run_exit(&self, mut run: Subprocess, limit: Duration) -> anyhow::Result<Option<ExitStatus>> {
        let result = run.wait(Some(&self.heal), limit)?;
        if let WaitResult::Exited(status) = result {
            return Ok(Some(status));
        }
        run.interrupt();
        let status = self.wait_or_kill(run, HEAL_TIMEOUT)?;
        Ok((result == WaitResult::Cancelled).then_some(status))
    }

    /// Waits until a run exits. Kills the run if the timeout `limit` expires or the user presses Ctrl-C twice.
    pub fn wait_or_kill(&self, mut run: Subprocess, limit: Duration) -> anyhow::Result<ExitStatus> {
        match run.wait(Some(&self.kill), limit)? {
            WaitResult::Exited(status) => Ok(status),
            WaitResult::Cancelled | WaitResult::TimedOut => run.kill(),
        }
    }
}
