//! Judges the history of a run that is still active.
use super::consequences::Consequences;
use super::finished_run::FinishedRun;
use crate::harness::Harness;
use crate::harness::cancellation::Cancellation;
use splitbrain_analysis::speed::SpeedLog;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Time between two tests for an interrupt.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a preview, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 15;

/// Time for which a run goes on after it has shown enough, so that its finding outlasts the tolerances.
const LINGER: Duration = Duration::from_secs(2);

/// What follows a preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    Continues,
    /// The run goes on without previews.
    Ended,
    /// The run has shown enough, and is stopped.
    Satisfied,
}

/// Receives the previews of a run. They have only its findings and its speed.
pub type Viewer<'a> = &'a (dyn Fn(&FinishedRun) -> Interest + Sync);

fn preview(harness: &Harness, run: &Path) -> Option<FinishedRun> {
    let judged = harness.check(run).ok()?;
    let history = &judged.history;
    let verdicts = &judged.verdicts;
    let observation = judged.observer().finish(verdicts, Vec::new(), None);
    let mut run = FinishedRun::new(observation, Consequences::of_run(&history.header, verdicts));
    run.speed = SpeedLog::of(&judged.history.events);
    Some(run)
}

/// Calls `execute`, which records a run in the folder `run`. Returns its result unless the run was stopped.
pub fn with_previews<T>(
    harness: &Harness,
    run: &Path,
    stop: &Cancellation,
    viewer: Viewer,
    execute: impl FnOnce(&Cancellation) -> T,
) -> Option<T> {
    let own = &Cancellation::default();
    let (is_active, end) = channel::<()>();
    let view = move || {
        let mut interest = Interest::Continues;
        let mut due = Instant::now() + MIN_PAUSE;
        while end.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            own.follow(stop);
            let now = Instant::now();
            if interest == Interest::Continues && now >= due {
                interest = preview(harness, run).map_or(interest, |run| viewer(&run));
                due = now
                    + match interest {
                        Interest::Satisfied => LINGER,
                        _ => MIN_PAUSE.max(now.elapsed() * PAUSE_FACTOR),
                    };
            }
            if interest == Interest::Satisfied && now >= due && !own.was_interrupted() {
                own.stop_runs_gracefully();
            }
        }
    };
    std::thread::scope(|scope| {
        // The thread ends when this sender is dropped.
        let _is_active = is_active;
        let has_thread = std::thread::Builder::new().spawn_scoped(scope, view).is_ok();
        Some(execute(if has_thread { own } else { stop })).filter(|_| !own.was_interrupted())
    })
}
