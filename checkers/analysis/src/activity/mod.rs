//! The timeline of what the replicas did: their work and their jobs, each with its normal [`Rhythm`].
//!
//! Log lines, accepted writes and rows all feed it. The checkers, the phase extender and the report read it, and derive
//! no time of work on their own. With the reigns (`Beliefs`) and the [grants](crate::grants), it says when each replica
//! led, held a lock and worked.
//!
//! A line happened before its event. An observer reads the log to its end before each answer, so the requests that a
//! host has answered also give each line an earliest time.
mod jobs;
mod missed_ticks;
mod rhythm;
mod turns;
mod work;

pub use jobs::{JobLog, JobRun, Runs};
pub use missed_ticks::{KeyTicks, missing_rows};
pub use rhythm::{Act, Rhythm};
pub use turns::{Change, KeyTurns, Mark, Turn, TurnLog, TurnWrite};
pub use work::{Line, Shift, WorkLog};

use crate::fault_log::FaultLog;
use crate::timeline::least_size;
use splitbrain_core::event::Position;
use splitbrain_core::sources::Sources;
use splitbrain_core::{Body, Event, Header, Kind, Process, Role, SmallMap};

/// The work and the jobs of a run, or of one key.
pub struct Activity {
    /// Empty unless the plan observes work.
    pub work: WorkLog,
    has_work: bool,
    /// `None` unless the plan observes jobs or turns.
    pub jobs: Option<JobLog>,
    /// `None` unless the replicas take turns.
    pub turns: Option<TurnLog>,
    /// Invocation of the pending `observe` operation of each client.
    requests: SmallMap<u32, Position>,
}

impl Activity {
    /// Creates the empty timeline of a history with this shape.
    pub fn new(header: &Header, sources: Sources) -> Activity {
        let mut work = WorkLog::new(&header.plan, sources);
        work.rhythm.least_size = least_size(header);
        Activity {
            work,
            has_work: sources.work.is_some(),
            jobs: sources.job.or(sources.turn).map(|_| JobLog::new(header, sources)),
            turns: sources.turn.map(|_| TurnLog::new(&header.plan, sources)),
            requests: SmallMap::default(),
        }
    }

    /// Reads a whole history, whose faults are `faults`.
    pub fn of(header: &Header, events: &[Event], faults: &FaultLog) -> Activity {
        let mut activity = Activity::new(header, Sources::of(&header.plan));
        events.iter().for_each(|event| activity.apply_event(event, faults));
        activity
    }

    /// Processes the next event of the history. `faults` must have all faults before it.
    #[inline]
    pub fn apply_event(&mut self, event: &Event, faults: &FaultLog) {
        if self.has_work || self.jobs.is_some() {
            self.add(event, faults);
        }
    }

    fn add(&mut self, event: &Event, faults: &FaultLog) {
        match (&event.body, event.kind, event.process) {
            (Body::Observe { .. }, Kind::Invoke, Process::Client(client)) => {
                self.requests.insert(client, event.position());
            }
            (Body::Observe { host, answer }, kind, Process::Client(client)) => {
                // The runner itself records `info` after a timeout.
                let (Some(invoked), false) = (self.requests.remove(&client), kind == Kind::Info) else {
                    return;
                };
                let leads = answer.is_some_and(|status| status.role == Role::Leader && status.reign.is_some());
                self.work.note_answer(*host, invoked, event.time, leads);
                self.jobs
                    .iter_mut()
                    .for_each(|jobs| jobs.note_answer(*host, invoked.time));
                self.turns
                    .iter_mut()
                    .for_each(|turns| turns.note_answer(*host, invoked.time));
            }
            _ => {
                if self.has_work {
                    self.work.apply_event(event, faults);
                }
                self.jobs.iter_mut().for_each(|jobs| jobs.apply_event(event, faults));
                self.turns.iter_mut().for_each(|turns| turns.apply_event(event));
            }
        }
    }
}
