//! Sequence of all invocations and completions in a history.
//!
//! Each call has a *slot*, a small number that identifies the call while it is in progress. Later calls reuse the slot.
use super::model::{Call, Model};

/// Event of a history. Each variant contains the index of the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// Invocation of a call that completes later.
    Invoke(u32),
    /// Completion of a call.
    Complete(u32),
    /// Invocation of a call that never completes.
    InvokePending(u32),
}

pub(super) struct Timeline {
    /// The invocation of call `i` is stored as `2 * i`, and its completion as `2 * i + 1`.
    events: Vec<u32>,
    /// Slot of each call, or 0 if the call never completes.
    pub(super) slots: Vec<u16>,
    /// Maximum number of concurrent calls, not counting calls that never complete.
    pub(super) width: usize,
    pub(super) completed: usize,
    /// Number of calls that never complete.
    pub(super) pending: usize,
}

impl Timeline {
    /// A read-only call that never completes gives no information and is ignored.
    pub(super) fn new<M: Model>(model: &M, calls: &[Call<M::Op>]) -> Timeline {
        let mut timeline = Timeline {
            events: in_order(model, calls),
            slots: vec![0; calls.len()],
            width: 0,
            completed: 0,
            pending: 0,
        };
        let mut free: Vec<u16> = Vec::new();
        for event in &timeline.events {
            let call = (event / 2) as usize;
            if event % 2 == 1 {
                timeline.completed += 1;
                free.push(timeline.slots[call]);
            } else if calls[call].is_completed_call() {
                timeline.slots[call] = free.pop().unwrap_or_else(|| {
                    timeline.width += 1;
                    u16::try_from(timeline.width - 1).unwrap_or(u16::MAX)
                });
            } else {
                timeline.pending += 1;
            }
        }
        timeline
    }

    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    pub(super) fn event<O>(&self, n: usize, calls: &[Call<O>]) -> Event {
        let call = self.events[n] / 2;
        match self.events[n] % 2 == 1 {
            true => Event::Complete(call),
            false if calls[call as usize].is_completed_call() => Event::Invoke(call),
            false => Event::InvokePending(call),
        }
    }
}

/// Sorts the invocations and completions of all calls by position. Uses a bucket sort unless the range of positions is
/// much larger than the number of calls.
fn in_order<M: Model>(model: &M, calls: &[Call<M::Op>]) -> Vec<u32> {
    const EMPTY: u32 = u32::MAX;
    assert!(
        calls.len() < (u32::MAX / 2) as usize,
        "too many calls for 32-bit event numbers"
    );
    let matters = |call: &&Call<M::Op>| call.is_completed_call() || !model.is_read_only(&call.op);
    let last = calls
        .iter()
        .filter(matters)
        .map(|c| if c.is_completed_call() { c.end } else { c.begin })
        .max();
    let events = || {
        let calls = calls.iter().zip(0u32..).filter(|(call, _)| matters(call));
        calls.flat_map(|(call, n)| {
            [(call.begin, 2 * n), (call.end, 2 * n + 1)]
                .into_iter()
                .take(1 + usize::from(call.is_completed_call()))
        })
    };
    let last = last.unwrap_or(0) as usize;
    if last > 8 * calls.len() + 64 {
        let mut sorted: Vec<(u32, u32)> = events().collect();
        sorted.sort_unstable();
        return sorted.into_iter().map(|(_, event)| event).collect();
    }
    let mut by_position = vec![EMPTY; last + 1];
    for (position, event) in events() {
        debug_assert_eq!(
            by_position[position as usize], EMPTY,
            "two events have the same position"
        );
        by_position[position as usize] = event;
    }
    by_position.retain(|event| *event != EMPTY);
    by_position
}
