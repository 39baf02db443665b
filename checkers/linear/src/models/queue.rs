//! First-in, first-out queue, initially empty.
//!
//! Operations: `enqueue` adds a value at the end, and `dequeue` removes and returns the first value. On an empty queue,
//! `dequeue` returns nil or fails with one of the reasons `empty` and `exhausted`. A failure with any other reason
//! means that the operation had no effect. A `dequeue` with an unknown outcome may have removed the first value.
use super::encoder::{Completion, Encoder, Place};
use super::interner::Interner;
use super::state_table::StateTable;
use crate::formats::Value;
use crate::{Call, Model};

/// Operation on a queue, with its result. Each value is represented by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum QueueOp {
    Enqueue(u32),
    Dequeue(u32),
    /// The queue was empty.
    DequeueEmpty,
    /// The call removed the first value, if there was one. The result of the call is unknown.
    DequeueUnknown,
}

use QueueOp::{Dequeue, DequeueEmpty, DequeueUnknown, Enqueue};

/// Model of a queue. Each state is a list of the values in the queue. The list starts with the value that is removed
/// next.
pub(super) struct Queue {
    states: StateTable<Vec<u32>>,
}

impl Model for Queue {
    type Op = QueueOp;

    fn initial_state(&self) -> u32 {
        0
    }

    fn step(&self, state: u32, op: &QueueOp) -> Option<u32> {
        let states = &self.states;
        // A `dequeue` with an unknown result changes the queue like a `dequeue` with a known result.
        let dequeue = || {
            states.next_state(state, u32::MAX, |queue| {
                queue.remove(0);
            })
        };
        match *op {
            Enqueue(value) => states.next_state(state, value, |queue| queue.push(value)),
            Dequeue(value) => match states.get(state).first() == Some(&value) {
                true => dequeue(),
                false => None,
            },
            DequeueEmpty => (state == 0).then_some(state),
            DequeueUnknown if state == 0 => Some(state),
            DequeueUnknown => dequeue(),
        }
    }

    fn is_read_only(&self, op: &QueueOp) -> bool {
        matches!(op, DequeueEmpty)
    }

    fn required_state(&self, op: &QueueOp) -> Option<u32> {
        matches!(op, DequeueEmpty).then_some(0)
    }
}

pub(super) struct QueueEncoder {
    values: Interner<Value>,
}

impl QueueEncoder {
    pub fn new() -> QueueEncoder {
        QueueEncoder {
            values: Interner::new(),
        }
    }
}

impl Encoder for QueueEncoder {
    type Model = Queue;

    const OPERATIONS: &'static [&'static str] = &["enqueue", "dequeue"];

    fn encode(
        &mut self,
        _process: i64,
        f: &str,
        argument: &Value,
        completion: Completion,
    ) -> Result<Option<QueueOp>, String> {
        let op = match (f, completion) {
            ("enqueue", Completion::Ok(_) | Completion::Unknown) => Enqueue(self.values.intern(argument)),
            ("dequeue", Completion::Ok(Value::Nil)) => DequeueEmpty,
            ("dequeue", Completion::Ok(value)) => Dequeue(self.values.intern(value)),
            ("dequeue", Completion::Fail(Some("empty" | "exhausted"))) => DequeueEmpty,
            ("dequeue", Completion::Unknown) => DequeueUnknown,
            _ => return Ok(None),
        };
        Ok(Some(op))
    }

    fn model(&self) -> Queue {
        Queue {
            states: StateTable::new(Vec::new()),
        }
    }

    fn is_state_table_full(model: &Queue) -> bool {
        model.states.is_full()
    }

    fn describe_conflict(&self, calls: &[Call<QueueOp>], suspect: usize, place: Place) -> Option<String> {
        let Call {
            op: Dequeue(value),
            end,
            ..
        } = calls[suspect]
        else {
            return None;
        };
        let name = self.values.describe(value);
        let here = place(suspect);
        let enqueues = calls
            .iter()
            .filter(|call| call.op == Enqueue(value) && call.begin < end);
        match enqueues.count() {
            0 => Some(format!(
                "{name} was dequeued in {here}, but no operation had enqueued it"
            )),
            1 => {
                let other = calls
                    .iter()
                    .position(|call| call.op == Dequeue(value) && call.end < end)?;
                Some(format!(
                    "{name} was enqueued once, but dequeued twice: in {} and in {here}",
                    place(other)
                ))
            }
            _ => None,
        }
    }

    fn describe_op(&self, op: &QueueOp) -> String {
        match *op {
            Enqueue(value) => format!("enqueue {}", self.values.describe(value)),
            Dequeue(value) => format!("dequeue {}", self.values.describe(value)),
            DequeueEmpty => "dequeue from the empty queue".to_string(),
            DequeueUnknown => "dequeue".to_string(),
        }
    }
}
