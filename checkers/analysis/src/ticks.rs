//! Assigns the jobs of a run with a schedule to its ticks.
//!
//! A job belongs to the tick that has opened last. It *catches up* an earlier tick if it has the name of that tick, or
//! if the ticks are frequent and the current one has another job already.
use splitbrain_core::Body;
use splitbrain_core::calendar::{TickEvent, TickStep};
use splitbrain_core::event::Position;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{Event, Name, Nanos};
use std::collections::BTreeMap;

/// What has happened at one tick.
#[derive(Clone, Debug)]
pub struct LoggedTick {
    /// The first event of the tick.
    pub opening: TickEvent,
    /// The event at which the job was due.
    pub due: Option<Position>,
    /// The event with which the wait for the job ended.
    pub closed: Option<Position>,
    /// The host and the start of each job.
    pub jobs: Vec<(Name, Position)>,
    /// Whether one of these jobs has logged its end.
    pub is_finished: bool,
}

/// The ticks and the skips of a run.
#[derive(Clone, Debug, Default)]
pub struct TickLog {
    /// The ticks that have opened, in order.
    pub ticks: Vec<LoggedTick>,
    /// The position of the tick of each job.
    keys: BTreeMap<String, Option<usize>>,
    skips: Vec<(Position, Nanos)>,
}

impl TickLog {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event, sources: Sources) {
        let at = event.position();
        let Some(host) = event.body.reporter() else {
            return;
        };
        match (&event.body, sources.started_job(&event.body)) {
            (Body::Skipped(_, skip), _) => self.skips.push((at, skip.duration)),
            (Body::Tick(_, tick), _) => self.add_step(tick, at),
            (Body::JobFinished { key, .. }, _) => {
                if let Some(Some(tick)) = self.keys.get(key) {
                    self.ticks[*tick].is_finished = true;
                }
            }
            (_, Some(key)) if sources.cadence == Cadence::Ticks => self.add_job(key, host, at),
            _ => {}
        }
    }

    fn add_step(&mut self, event: &TickEvent, at: Position) {
        match (event.step, self.ticks.last_mut()) {
            (TickStep::Due, Some(last)) => last.due = Some(at),
            (TickStep::Opens | TickStep::Closes, Some(last)) => last.closed = Some(at),
            _ => {}
        }
        if event.step == TickStep::Opens {
            self.ticks.push(LoggedTick {
                opening: event.clone(),
                due: None,
                closed: None,
                jobs: Vec::new(),
                is_finished: false,
            });
        }
    }

    fn add_job(&mut self, key: &str, host: Name, at: Position) {
        let is_new = self.keys.insert(key.into(), None).is_none();
        let Some((last, earlier)) = self.ticks.split_last() else {
            return;
        };
        let is_spare = is_new && last.opening.frequent && !last.jobs.is_empty();
        let overdue = earlier
            .iter()
            .rposition(|tick| tick.jobs.is_empty() && (is_spare || tick.opening.tick == key));
        let tick = overdue.unwrap_or(earlier.len());
        self.ticks[tick].jobs.push((host, at));
        self.keys.insert(key.into(), Some(tick));
    }

    /// Returns the key for the next job of `host`, whose line has none.
    pub fn key_for(&self, host: Name) -> String {
        let has_run = |tick: &LoggedTick| tick.jobs.iter().any(|(worker, _)| *worker == host);
        match &self.ticks[..] {
            // Nothing tells which tick a program catches up at its first start.
            [] => format!("{} of the start", self.keys.len() + 1),
            [.., missed, last] if missed.jobs.is_empty() && has_run(last) => missed.opening.tick.clone(),
            [.., last] => last.opening.tick.clone(),
        }
    }

    /// Returns the time that was skipped between two events.
    pub fn skipped_between(&self, from: Position, to: Position) -> Nanos {
        let skips = self.skips.iter().filter(|(at, _)| (from..to).contains(at));
        skips.fold(Nanos::ZERO, |sum, (_, duration)| sum + *duration)
    }
}
