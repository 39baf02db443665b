//! Generates valid histories of an object with concurrent clients, and changes them so that they may become invalid.
//!
//! Every operation takes effect at one instant between its invocation and its completion. An operation with an unknown
//! outcome takes effect at a later time or never. After an unknown outcome, the process either records `info` and is
//! replaced, or continues without a completion.
use crate::formats::{EventKind, OpEvent, Process, Value};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// Result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Ok(Value),
    Fail(Option<&'static str>),
}

/// Independent implementation of an object. The tests compare the models with this implementation.
pub(super) trait Object: Clone {
    fn next_operation(&mut self, rng: &mut ChaCha8Rng, process: i64) -> (&'static str, Value);

    /// Applies an operation.
    fn apply(&mut self, process: i64, f: &str, argument: &Value) -> Answer;

    /// Applies an operation. Returns whether `answer` is a valid result. If `answer` is `None`, the outcome is unknown.
    fn accepts(&mut self, process: i64, f: &str, argument: &Value, answer: Option<&Answer>) -> bool {
        let expected = self.apply(process, f, argument);
        answer.is_none_or(|answer| match (answer, &expected) {
            (Answer::Ok(_), Answer::Ok(_)) if !self.returns_value(f) => true,
            (answer, expected) => answer == expected,
        })
    }

    /// Returns whether a successful operation `f` returns a value that the models use.
    fn returns_value(&self, f: &str) -> bool;

    /// Returns whether a failure with this reason gives information about the state.
    fn is_observation(&self, _f: &str, _reason: Option<&str>) -> bool {
        false
    }

    /// Returns whether the results `a` and `b` can be swapped without creating a malformed history.
    fn can_swap(&self, _a: &Value, _b: &Value) -> bool {
        true
    }

    /// Chooses a well-formed result that is probably wrong.
    fn other_result(&mut self, rng: &mut ChaCha8Rng, f: &str, right: &Value) -> Value;
}

/// Returns a random item.
pub(super) fn pick<'a, T>(rng: &mut ChaCha8Rng, items: &'a [T]) -> &'a T {
    &items[rng.random_range(0..items.len())]
}

/// Size of a history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    pub operations: usize,
    pub clients: usize,
    /// On average, one in `unknown` operations has an unknown outcome. If `unknown` is 0, all outcomes are known.
    pub unknown: u32,
}

struct Client {
    process: i64,
    open: Option<(&'static str, Value, Option<Answer>)>,
}

fn event(process: i64, kind: EventKind, f: &str, value: Value, error: Option<&str>) -> OpEvent {
    OpEvent {
        line: 0,
        time: None,
        process: Process::Client(process),
        kind,
        f: f.into(),
        key: None,
        value,
        error: error.map(Into::into),
    }
}

/// Generates a valid history.
pub(super) fn valid<O: Object>(object: &mut O, rng: &mut ChaCha8Rng, size: Size) -> Vec<OpEvent> {
    let mut events = Vec::new();
    let client = |process| Client { process, open: None };
    let mut clients: Vec<Client> = (0..size.clients as i64).map(client).collect();
    let mut late: Vec<(i64, &'static str, Value)> = Vec::new();
    let mut invoked = 0;
    let mut next_process = size.clients as i64;
    while invoked < size.operations || clients.iter().any(|c| c.open.is_some()) {
        if !late.is_empty() && rng.random_ratio(1, 4) {
            let (process, f, value) = late.swap_remove(rng.random_range(0..late.len()));
            object.apply(process, f, &value);
        }
        let n = rng.random_range(0..clients.len());
        let client = &mut clients[n];
        let process = client.process;
        match client.open.take() {
            None if invoked == size.operations => {}
            None => {
                invoked += 1;
                let (f, value) = object.next_operation(rng, process);
                events.push(event(process, EventKind::Invoke, f, value.clone(), None));
                client.open = Some((f, value, None));
            }
            Some((f, value, answer)) if size.unknown > 0 && rng.random_ratio(1, 2 * size.unknown) => {
                if answer.is_none() && rng.random() {
                    late.push((process, f, value.clone()));
                }
                let has_completion = rng.random_ratio(3, 4);
                if has_completion {
                    events.push(event(process, EventKind::Info, f, value, Some("timeout")));
                }
                if !has_completion || rng.random() {
                    client.process = next_process;
                    next_process += 1;
                }
            }
            Some((f, value, None)) => {
                let answer = object.apply(process, f, &value);
                client.open = Some((f, value, Some(answer)));
            }
            Some((f, _, Some(Answer::Ok(result)))) => events.push(event(process, EventKind::Ok, f, result, None)),
            Some((f, value, Some(Answer::Fail(reason)))) => {
                events.push(event(process, EventKind::Fail, f, value, reason));
            }
        }
    }
    events
}

/// Changes a history, so that it may become invalid.
pub(super) fn corrupt<O: Object>(object: &mut O, rng: &mut ChaCha8Rng, events: &mut [OpEvent]) {
    match rng.random_range(0..5) {
        0 | 1 => change_result(object, rng, events),
        2 => swap_results(object, rng, events),
        3 => turn_failure_into_ok(object, rng, events),
        _ => (0..rng.random_range(1..=4)).for_each(|_| move_event(rng, events)),
    }
}

fn with_kind(events: &[OpEvent], kind: EventKind) -> Vec<usize> {
    (0..events.len()).filter(|e| events[*e].kind == kind).collect()
}

fn change_result<O: Object>(object: &mut O, rng: &mut ChaCha8Rng, events: &mut [OpEvent]) {
    let mut results = with_kind(events, EventKind::Ok);
    results.retain(|e| object.returns_value(&events[*e].f));
    if !results.is_empty() {
        let event = &mut events[*pick(rng, &results)];
        let right = event.value.clone();
        // If the first random result is correct by chance, a second random result is generated.
        for _ in 0..2 {
            if event.value == right {
                event.value = object.other_result(rng, &event.f, &right);
            }
        }
    }
}

fn turn_failure_into_ok<O: Object>(object: &mut O, rng: &mut ChaCha8Rng, events: &mut [OpEvent]) {
    let failures = with_kind(events, EventKind::Fail);
    if failures.is_empty() {
        return;
    }
    let event = &mut events[*pick(rng, &failures)];
    event.kind = EventKind::Ok;
    event.error = None;
    if object.returns_value(&event.f) {
        event.value = object.other_result(rng, &event.f, &event.value);
    }
}

fn swap_results<O: Object>(object: &O, rng: &mut ChaCha8Rng, events: &mut [OpEvent]) {
    let results = with_kind(events, EventKind::Ok);
    if results.len() < 2 {
        return;
    }
    let a = *pick(rng, &results);
    let b = *pick(rng, &results);
    if a != b
        && events[a].f == events[b].f
        && object.returns_value(&events[a].f)
        && object.can_swap(&events[a].value, &events[b].value)
    {
        let value = std::mem::take(&mut events[a].value);
        events[a].value = std::mem::replace(&mut events[b].value, value);
    }
}

/// The order of the events of each process does not change.
fn move_event(rng: &mut ChaCha8Rng, events: &mut [OpEvent]) {
    if events.len() < 2 {
        return;
    }
    let mut at = rng.random_range(0..events.len() - 1);
    for _ in 0..rng.random_range(1..=4) {
        if at + 1 < events.len() && events[at].process != events[at + 1].process {
            events.swap(at, at + 1);
            at += 1;
        }
    }
}
