//! Executes the runs of a series on an attached cluster, which exists only once.
//!
//! The setup phase of each run waits until the cluster works. If a run does not get further, a run without faults
//! shows whether the cluster is the cause. The command `restore` may then repair it. Otherwise, the series ends.
use super::{FinishedRun, RunExecutor};
use crate::error::Error;
use crate::harness::cancellation::Cancellation;
use crate::harness::progress::Progress;
use splitbrain_core::plan::Faults;
use splitbrain_core::{Nanos, Plan};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;

/// Time limit of the command `restore` in seconds.
const RESTORE_SECONDS: &str = "1800";

type Attempt = Result<Option<FinishedRun>, Error>;

/// Returns why a run has not reached its faults. Returns `None` if it has, or if it was interrupted.
fn obstacle(attempt: &Attempt) -> Option<String> {
    match attempt {
        Err(refusal) => Some(refusal.message().to_string()),
        Ok(Some(run)) if !run.has_left_setup => Some(run.observation.failure.clone().unwrap_or_default()),
        Ok(_) => None,
    }
}

impl RunExecutor<'_> {
    /// Like [`RunExecutor::execute_on_hosts`]. Returns `None` from the moment at which the cluster stays broken.
    pub(super) fn execute_on_shared_cluster(&self, plan: &Plan, stop: &Cancellation) -> Attempt {
        if self.broken_cluster.get().is_some() {
            return Ok(None);
        }
        let is_first = !self.has_started.load(Ordering::Relaxed);
        let attempt = self.execute_on_hosts(plan, stop, None);
        if obstacle(&attempt).is_none() || (is_first && attempt.is_err()) {
            return attempt;
        }
        let fault_free = Plan {
            time_limit: Nanos::secs(1),
            faults: Faults::default(),
            script: Vec::new(),
            check_standbys: None,
            ..plan.clone()
        };
        let cause = match (obstacle(&self.execute_on_hosts(&fault_free, stop, None)), &self.restore) {
            (None, _) => None,
            (Some(why), None) => Some(format!("{why}; repair it, or let restore in [deploy] do so")),
            (Some(why), Some(command)) => {
                self.harness.report(Progress::Restoring { why: &why });
                let after = |why| format!("also after the command restore, {why}");
                restore(command)
                    .err()
                    .or_else(|| obstacle(&self.execute_on_hosts(&fault_free, stop, None)).map(after))
            }
        };
        match cause {
            None => self.execute_on_hosts(plan, stop, None),
            Some(cause) => {
                self.broken_cluster
                    .get_or_init(|| format!("the runs have stopped, because the cluster does not recover: {cause}"));
                Ok(None)
            }
        }
    }
}

fn restore(command: &str) -> Result<(), String> {
    let words = ["--foreground", RESTORE_SECONDS, "sh", "-c", command];
    let output = Command::new("timeout")
        .args(words)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .output();
    let output = output.map_err(|error| format!("failed to start the command restore: {error}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = errors
        .lines()
        .rfind(|line| !line.trim().is_empty())
        .unwrap_or("no output");
    match output.status.success() {
        true => Ok(()),
        false => Err(format!(
            "the command restore has ended with {}: {last:.300}",
            output.status
        )),
    }
}
