//! What has really happened. No event of the history contributes to it.
use crate::case::MAX_KEYS;
use splitbrain_core::Nanos;

/// A set of replicas, with one bit for each.
pub type Replicas = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub running: Replicas,
    pub paused: Replicas,
    /// The replicas whose requests the server would answer.
    pub connected: Replicas,
    /// For each key, the replicas that believe to lead.
    pub leading: [Replicas; MAX_KEYS],
    /// For each key, the replicas that do its work whenever they run.
    pub working: [Replicas; MAX_KEYS],
    /// For each key, the replicas that have a lock on the server.
    pub holding: [Replicas; MAX_KEYS],
    /// The replicas whose links to the server are cut.
    pub cut_off: Replicas,
    pub is_server_down: bool,
    pub has_wrong_clock: bool,
}

/// A unit of work or a job that the resource has accepted.
#[derive(Clone, Copy, Debug)]
pub struct Done {
    pub time: Nanos,
    pub host: usize,
    /// The key, or the tick of a job.
    pub key: u64,
    pub token: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub from: Nanos,
    pub to: Nanos,
}

impl Span {
    pub fn length(self) -> Nanos {
        self.to - self.from
    }
}

#[derive(Clone, Default)]
pub struct Truth {
    pub states: Vec<(Nanos, State)>,
    /// The work until the end of the run.
    pub work: Vec<Done>,
    /// The times at which faults began.
    pub faults: Vec<Nanos>,
    /// The times at which faults of a connection were healed.
    pub repairs: Vec<Nanos>,
    /// Number of locks that a jump of the clock or a revocation has ended.
    pub forgotten: u32,
    /// The end of the run.
    pub end: Nanos,
    /// The end of the states, which go on after the run.
    pub horizon: Nanos,
}

impl Truth {
    pub fn note(&mut self, time: Nanos, state: State) {
        if self.states.last().is_none_or(|(_, last)| *last != state) {
            self.states.push((time, state));
        }
    }

    /// Returns the last state before `time`.
    pub fn before(&self, time: Nanos) -> State {
        let later = self.states.partition_point(|(at, _)| *at < time);
        self.states[..later].last().map(|(_, state)| *state).unwrap_or_default()
    }

    pub fn at(&self, time: Nanos) -> State {
        self.before(time + Nanos(1))
    }

    /// Returns the times in which a condition holds without a break, as far as they begin during the run.
    pub fn spans(&self, holds: impl Fn(&State) -> bool) -> Vec<Span> {
        let mut spans = Vec::new();
        let mut open = None;
        for (time, state) in &self.states {
            match (holds(state), open) {
                (true, None) => open = Some(*time),
                (false, Some(_)) => spans.extend(open.take().map(|from| Span { from, to: *time })),
                _ => {}
            }
        }
        spans.extend(open.map(|from| Span { from, to: self.horizon }));
        spans.retain(|span| span.from < self.end && span.from < span.to);
        spans
    }

    /// Like [`Truth::spans`], without what follows the run.
    pub fn spans_in_run(&self, holds: impl Fn(&State) -> bool) -> Vec<Span> {
        let clip = |span: Span| Span {
            to: span.to.min(self.end),
            ..span
        };
        self.spans(holds).into_iter().map(clip).collect()
    }
}
