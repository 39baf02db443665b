//! Judges the history of a run that is still active.
use super::consequences::Consequences;
use super::finished_run::FinishedRun;
use crate::harness::Harness;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

const MIN_PAUSE: Duration = Duration::from_secs(3);
/// The pause after a preview, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 15;

/// Receives the previews of a run. They have only its findings. It returns `false` if it wants no more.
pub type Viewer<'a> = &'a (dyn Fn(&FinishedRun) -> bool + Sync);

fn preview(harness: &Harness, run: &Path) -> Option<FinishedRun> {
    let judged = harness.check(run).ok()?;
    let history = &judged.history;
    let verdicts = &judged.verdicts;
    let observation = judged.observer().finish(verdicts, Vec::new(), None);
    Some(FinishedRun::new(
        observation,
        Consequences::of_run(&history.header, verdicts),
    ))
}

/// Calls `execute`, which records a run in the folder `run`.
pub fn with_previews<T>(harness: &Harness, run: &Path, viewer: Viewer, execute: impl FnOnce() -> T) -> T {
    let (is_active, end) = channel::<()>();
    let view = move || {
        let mut pause = MIN_PAUSE;
        while end.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let began = Instant::now();
            if preview(harness, run).is_some_and(|run| !viewer(&run)) {
                return;
            }
            pause = MIN_PAUSE.max(began.elapsed() * PAUSE_FACTOR);
        }
    };
    std::thread::scope(|scope| {
        // The thread ends when this sender is dropped.
        let _is_active = is_active;
        // Without the thread, the run has no previews.
        let _ = std::thread::Builder::new().spawn_scoped(scope, view);
        execute()
    })
}
