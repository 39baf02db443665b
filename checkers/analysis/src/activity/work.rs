//! Determines when the work of each `worked` event happened, and groups the lines of a host into shifts.
//!
//! A `worked` event proves that the work happened before the event. The line may have been late, so the earliest time
//! of the work is the earlier of two bounds:
//!
//! - The observer read the line after it had answered a request. The program therefore wrote the line after this
//!   request was sent, and did the work at most `delay` before that.
//! - A buffer that is written at once contains only lines since its last write. The work therefore happened after the
//!   write of an earlier line. If work is the only signal, each answer of a leader waits for such a line.
//!
//! An accepted write counts as a line whose earliest time is that of its request. Lines and writes have separate
//! shifts, because one unit of work can cause both.
//!
//! A *shift* contains the lines of one host between two of its elections or starts. The observer sees a new election
//! only after a step-down. If no replica has ever shown a step-down, an unusually long silence therefore ends a shift
//! too.
use super::Rhythm;
use crate::fault_log::FaultLog;
use splitbrain_core::deploy::Observe;
use splitbrain_core::event::Position;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::writes::WriteEvent;
use splitbrain_core::{Body, Event, Name, Nanos, Plan, SmallMap};
use std::collections::VecDeque;

/// Number of lines that keep their text after a change of the working host.
const QUOTED_LINES: u32 = 64;

/// The work of all replicas.
#[derive(Default)]
pub struct WorkLog {
    /// In a run with keys, it has the work of all keys.
    pub rhythm: Rhythm,
    /// The keys `delay` and `hold` of the signal.
    delay: Nanos,
    hold: Nanos,
    is_signal: bool,
    workers: SmallMap<Name, Worker>,
    /// Host of the newest line, and the number of its consecutive lines.
    streak: Option<(Name, u32)>,
}

/// A line of work, or an accepted write.
pub struct Line {
    /// The event.
    pub at: Position,
    /// Earliest time of the work. It never decreases from one line of a host to the next.
    pub earliest: Nanos,
    /// The line, or the kind of the write.
    pub text: Option<Box<str>>,
    /// Whether it is a write.
    pub is_write: bool,
}

impl Line {
    /// Returns the time at which the host acted. The network can hold a write for long.
    pub fn acted(&self) -> Nanos {
        if self.is_write { self.earliest } else { self.at.time }
    }

    /// Tells of this work in a story.
    pub fn describe(&self, host: Name) -> String {
        match &self.text {
            Some(kind) if self.is_write => format!("{host} ran {kind}, and it was accepted"),
            Some(text) => format!("{host} logged '{text}'"),
            None => format!("{host} logged work"),
        }
    }
}

/// The lines or the writes of one host in one term.
#[derive(Clone, Copy)]
pub struct Shift<'a> {
    /// The worker.
    pub host: Name,
    /// Election or start before the lines.
    pub since: Position,
    /// Step-down after this election, with its reason.
    pub deposed: Option<&'a (Position, String)>,
    /// At least one line.
    pub lines: &'a [Line],
}

/// The events of a host from one election or start to the next.
struct Term {
    since: Position,
    deposed: Option<(Position, String)>,
    lines: Vec<Line>,
    writes: Vec<Line>,
}

#[derive(Default)]
struct Worker {
    terms: Vec<Term>,
    /// Time after which the program wrote all lines that are not recorded yet.
    written_after: Nanos,
    /// Recent lines: the time of the event, and the time after which the line was written.
    recent: VecDeque<(Nanos, Nanos)>,
    /// Time after which the newest line was written that certainly precedes all unrecorded lines.
    previous_write: Nanos,
}

impl Worker {
    fn begin_term(&mut self, since: Position) {
        self.terms.push(Term {
            since,
            deposed: None,
            lines: Vec::new(),
            writes: Vec::new(),
        });
    }

    fn add_line(&mut self, at: Position, text: Option<Box<str>>, delay: Nanos) {
        while let Some((_, written_after)) = self.recent.front().filter(|(at, _)| *at < self.written_after) {
            self.previous_write = self.previous_write.max(*written_after);
            self.recent.pop_front();
        }
        self.recent.push_back((at.time, self.written_after));
        if self.terms.is_empty() {
            self.begin_term(at);
        }
        let earliest = (self.written_after - delay).min(self.previous_write);
        let term = self.terms.last_mut().expect("a term has begun");
        term.lines.push(Line {
            at,
            earliest,
            text,
            is_write: false,
        });
    }

    /// Ignores a write that a later one has overtaken.
    fn add_write(&mut self, at: Position, write: &WriteEvent) {
        if self.terms.is_empty() {
            self.begin_term(at);
        }
        let term = self.terms.last_mut().expect("a term has begun");
        if term.writes.last().is_none_or(|last| last.earliest <= write.sent) {
            term.writes.push(Line {
                at,
                earliest: write.sent.min(at.time),
                text: Some(write.kind.as_str().into()),
                is_write: true,
            });
        }
    }
}

impl WorkLog {
    pub(super) fn new(plan: &Plan, sources: Sources) -> WorkLog {
        let signal = plan.deploy.judged_signal();
        WorkLog {
            is_signal: sources.leader == Some(Source::Line),
            delay: sources.line_delay,
            hold: signal.map(Observe::hold).unwrap_or_default(),
            ..WorkLog::default()
        }
    }

    pub(super) fn apply_event(&mut self, event: &Event, faults: &FaultLog) {
        let at = event.position();
        if let Some(host) = event.worker() {
            self.rhythm.add(at, host, faults);
        }
        match &event.body {
            Body::Elected { host, .. } | Body::Started { host, .. } => self.workers.or_default(*host).begin_term(at),
            Body::Deposed { host, why, .. } => {
                if let Some(term) = self.workers.get_mut(host).and_then(|worker| worker.terms.last_mut()) {
                    term.deposed = Some((at, why.clone()));
                }
            }
            Body::Worked { host, line } => {
                let streak = self
                    .streak
                    .filter(|(last, _)| last == host)
                    .map_or(0, |(_, n)| n.saturating_add(1));
                self.streak = Some((*host, streak));
                let text = (streak < QUOTED_LINES).then(|| line.as_str().into());
                self.workers.or_default(*host).add_line(at, text, self.delay);
            }
            _ => {
                if let Some((host, write)) = event.write().filter(|(_, write)| write.is_work()) {
                    self.workers.or_default(host).add_write(at, write);
                }
            }
        }
    }

    pub(super) fn note_answer(&mut self, host: Name, invoked: Position, answered: Nanos, leads: bool) {
        if let Some(worker) = self.workers.get_mut(&host) {
            let was_held = leads && worker.terms.last().is_some_and(|term| term.since < invoked);
            let hold = if was_held { self.hold } else { Nanos::ZERO };
            worker.written_after = worker.written_after.max((invoked.time + hold).min(answered));
            if was_held && self.is_signal {
                worker.previous_write = worker.previous_write.max((invoked.time + hold).min(answered));
            }
        }
    }

    fn lines_in_order(&self) -> Vec<&Line> {
        let terms = self.workers.values().flat_map(|worker| &worker.terms);
        let mut lines: Vec<_> = terms.flat_map(|term| term.lines.iter().chain(&term.writes)).collect();
        lines.sort_by_key(|line| line.at);
        lines
    }

    /// Returns the highest number of lines of which each certainly follows the previous one.
    pub fn longest_ordered_sequence(&self) -> usize {
        let mut last = None;
        let follows = |line: &&Line| {
            let follows = last.is_none_or(|last| last < line.earliest);
            last = if follows { Some(line.at.time) } else { last };
            follows
        };
        self.lines_in_order().into_iter().filter(follows).count()
    }

    /// Returns all shifts, ordered by their first lines. `may_hide_election` gets a host, and the times of two of its
    /// consecutive lines.
    pub fn shifts(&self, may_hide_election: impl Fn(Name, Nanos, Nanos) -> bool) -> Vec<Shift<'_>> {
        let mut shifts = Vec::new();
        for (&host, worker) in self.workers.iter() {
            let is_steady = |a: &Line, b: &Line| !may_hide_election(host, a.at.time, b.at.time);
            for term in &worker.terms {
                let chunks = term.lines.chunk_by(is_steady).chain(term.writes.chunk_by(is_steady));
                shifts.extend(chunks.map(|lines| Shift {
                    host,
                    since: term.since,
                    deposed: term.deposed.as_ref(),
                    lines,
                }));
            }
        }
        shifts.sort_by_key(|shift| shift.lines[0].at);
        shifts
    }
}
