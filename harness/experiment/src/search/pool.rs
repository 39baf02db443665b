//! Executes the runs of a search on real hosts. A run starts as soon as another one has ended, or the machine has room.
//!
//! The thread of a run also confirms its new findings (`confirmation`).
use super::confirmation::{Confirmed, Confirmer};
use super::executor::RunExecutor;
use super::proposals::Proposals;
use super::session::{Budget, RunFinishedCallback};
use crate::admission::LoadLimiter;
use crate::cancellation::Cancellation;
use crate::error::Error;
use splitbrain_core::Plan;
use splitbrain_search::Search;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Time between two tests for an interrupt, and for room for another run.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time over which the load is measured before one more run starts. The load of a run comes in bursts.
const LOAD_INTERVAL: Duration = Duration::from_millis(1500);

/// Executes runs until `budget` is used up, or until the user interrupts the search. Returns the largest number of
/// runs that were active at the same time.
pub fn run_on_hosts(
    budget: &Budget,
    proposals: &mut Proposals,
    search: &mut Search,
    runs: &RunExecutor,
    on_run: &mut RunFinishedCallback,
) -> Result<usize, Error> {
    let deadline = budget.deadline();
    let limiter = runs.follows_load.then(|| LoadLimiter::start(LOAD_INTERVAL)).transpose();
    let mut limiter = limiter.map_err(|e| Error::harness_error(format!("failed to start a thread: {e}")))?;
    // Ends the active runs after an interrupt, an error, or the goal of the search.
    let (stop, confirmer) = (&Cancellation::default(), &Confirmer::default());
    let (send, ended) = channel::<(Plan, Result<Option<Confirmed>, Error>)>();
    let (mut remaining, mut active, mut most, mut error) = (budget.runs, 0, 0, None);
    std::thread::scope(|scope| {
        loop {
            stop.follow(&runs.harness.cancellation);
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let may_start = remaining > 0 && left != Some(Duration::ZERO) && !stop.was_interrupted();
            let (demand, max_delay) = (runs.cpu_demand, proposals.max_scheduling_delay);
            let mut has_room = || (limiter.as_mut()).is_some_and(|load| load.admit(demand, max_delay, active));
            let result = if may_start && (active < runs.jobs || has_room()) {
                proposals.next(search, left.map(Into::into)).map(|plan| {
                    let send = send.clone();
                    let work = move || {
                        let confirmed = confirmer.run(&plan, runs, stop);
                        let _ = send.send((plan, confirmed));
                    };
                    if std::thread::Builder::new().spawn_scoped(scope, work.clone()).is_err() {
                        work();
                    }
                    (remaining, active, most) = (remaining - 1, active + 1, most.max(active + 1));
                    false
                })
            } else if active == 0 {
                break;
            } else if let Ok((plan, result)) = ended.recv_timeout(POLL_INTERVAL) {
                active -= 1;
                match result {
                    Ok(None) => Ok(false),
                    Err(refusal) if proposals.avoid(&plan, &refusal) => {
                        remaining += 1;
                        Ok(false)
                    }
                    Err(refusal) => (runs.failure_of_refused_run(refusal))
                        .and_then(|run| budget.evaluate_run(search, runs, &plan, run.into(), on_run)),
                    Ok(Some(confirmed)) => {
                        proposals.note_effects(&confirmed.run.effects);
                        budget.evaluate_run(search, runs, &plan, confirmed, on_run)
                    }
                }
            } else {
                Ok(false)
            };
            if !matches!(result, Ok(false)) {
                stop.stop_runs_gracefully();
                error = error.take().or(result.err());
            }
        }
    });
    error.map_or(Ok(most), Err)
}
