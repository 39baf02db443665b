//! What the attempts of the clients to write show about a time without a success.
use crate::state::State;
use splitbrain_analysis::activity::Act;
use splitbrain_analysis::clients::{ClientLog, Gap, Operation};
use splitbrain_core::Nanos;
use splitbrain_core::event::Position;

/// Longest time from the end of a failed write to the next attempt of a client at a high rate.
const RETRY_DELAY: Nanos = Nanos::millis(150);

pub(crate) fn attempted_time(state: &State, gap: Gap) -> Nanos {
    let timeout = state
        .header
        .plan
        .deploy
        .client
        .clone()
        .unwrap_or_default()
        .operation_timeout();
    state.clients.attempted_time(gap, RETRY_DELAY, timeout * 3)
}

pub(crate) fn attempts(from: Nanos, to: Nanos, log: &ClientLog) -> impl DoubleEndedIterator<Item = &Operation> + Clone {
    log.attempts()
        .filter(move |attempt| attempt.end > from && attempt.begin < to)
}

/// Returns the events of the first and the last attempt to write.
pub(crate) fn evidence(from: Nanos, to: Nanos, log: &ClientLog) -> Vec<Position> {
    let ends = [attempts(from, to, log).next(), attempts(from, to, log).next_back()];
    ends.into_iter()
        .flatten()
        .map(|attempt| log.source(attempt).event)
        .collect()
}

/// Returns the acknowledged writes as acts.
pub(crate) fn acknowledgements(state: &State) -> Vec<Act> {
    let log = &state.clients;
    let act = |write: &Operation| {
        let source = log.source(write);
        let at = Position {
            time: write.end,
            ..source.event
        };
        Act {
            host: source.server.unwrap_or(source.host),
            from: at,
            to: at,
        }
    };
    let writes = log.operations.iter().filter(|operation| operation.is_acknowledged());
    let mut acts: Vec<_> = writes.map(act).collect();
    acts.sort_by_key(|act| act.from.time);
    acts.dedup_by(|next, act| {
        let is_close = next.from.time < act.to.time + RETRY_DELAY;
        if is_close {
            (act.host, act.to) = (next.host, next.to);
        }
        is_close
    });
    acts
}

/// Returns the proof that the clients have tried to write for nine tenths of a gap, and beyond `deadline`.
pub(crate) fn failed_attempts(from: Nanos, to: Nanos, deadline: Nanos, state: &State) -> Option<Vec<Position>> {
    let to = to.min(state.clients.stopped_at?);
    let duration = to - from;
    let ended = false;
    let has_tried = to >= deadline && attempted_time(state, Gap { duration, from, ended }) * 10 > duration * 9;
    let last = *evidence(from, to, &state.clients).last()?;
    has_tried.then(|| vec![Position { time: to, ..last }])
}
