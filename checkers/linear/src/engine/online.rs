//! Checks a history while it is being recorded. The checker makes one pass, and its memory usage does not depend on the
//! length of the history.
//!
//! The result of an operation is known only at its completion. The checker buffers the invocation and all later events
//! until the operation completes. If an operation times out, the caller must call [`OnlineChecker::mark_call_unknown`].
//! Otherwise the buffer continues to grow.
use super::bitset::BitSet;
use super::jit::Jit;
use super::model::Model;
use super::{Limits, Outcome};
use std::collections::{BTreeMap, VecDeque};

/// Status of a call whose invocation is still buffered.
enum Status<O> {
    Open,
    Completed(O, u32),
    Abandoned(O),
    Discarded,
}

#[derive(Clone, Copy)]
enum Event {
    Invoke(u32),
    Complete(u32),
}

/// Linearizability checker for a history that is still being recorded.
///
/// ```
/// use splitbrain_linear::models::register::{Register, RegisterOp};
/// use splitbrain_linear::{Limits, OnlineChecker, Outcome};
///
/// let mut checker = OnlineChecker::new(&Register, &Limits::default());
/// let write = checker.invoke_call();
/// assert_eq!(checker.complete_call(write, RegisterOp::Write(1)), None);
/// let read = checker.invoke_call();
/// // The read returns 2, which was never written.
/// let outcome = checker.complete_call(read, RegisterOp::Read(2));
/// assert_eq!(outcome, Some(&Outcome::NotLinearizable { at: Some(read) }));
/// ```
pub struct OnlineChecker<'a, M: Model> {
    model: &'a M,
    jit: Jit<'a, M, u64>,
    memory: usize,
    steps: u64,
    buffer: VecDeque<Event>,
    statuses: BTreeMap<u32, Status<M::Op>>,
    slots: BTreeMap<u32, usize>,
    free_slots: Vec<usize>,
    calls: u32,
    position: u32,
    outcome: Option<Outcome>,
}

impl<'a, M: Model> OnlineChecker<'a, M> {
    /// Creates a checker for an empty history. The checker may spend up to [`Limits::steps`] search steps on each
    /// completed call. The checker ignores [`Limits::should_stop`].
    pub fn new(model: &'a M, limits: &Limits) -> OnlineChecker<'a, M> {
        OnlineChecker {
            model,
            jit: Jit::new(model, false, u32::MAX),
            memory: limits.memory,
            steps: limits.steps,
            buffer: VecDeque::new(),
            statuses: BTreeMap::new(),
            slots: BTreeMap::new(),
            free_slots: (0..u64::SLOTS).rev().collect(),
            calls: 0,
            position: 0,
            outcome: None,
        }
    }

    /// Records an invocation. Returns a number that identifies the new call.
    pub fn invoke_call(&mut self) -> u32 {
        let call = self.calls;
        self.calls += 1;
        self.position += 1;
        self.statuses.insert(call, Status::Open);
        self.buffer.push_back(Event::Invoke(call));
        call
    }

    /// Records a completion. Returns `Some` once the checker has found a violation or reached a resource limit.
    pub fn complete_call(&mut self, call: u32, op: M::Op) -> Option<&Outcome> {
        self.statuses.insert(call, Status::Completed(op, self.position));
        self.position += 1;
        self.buffer.push_back(Event::Complete(call));
        self.process()
    }

    /// Records that the outcome of a call is unknown: `op` may take effect at any later time, or never.
    pub fn mark_call_unknown(&mut self, call: u32, op: M::Op) -> Option<&Outcome> {
        self.statuses.insert(call, Status::Abandoned(op));
        self.process()
    }

    /// Records that a call failed without taking effect. The checker ignores the call.
    pub fn mark_call_failed(&mut self, call: u32) -> Option<&Outcome> {
        self.statuses.insert(call, Status::Discarded);
        self.process()
    }

    /// Returns the number of buffered events.
    #[cfg(test)]
    pub(super) fn buffered_events(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the outcome of the whole history. The outcome is unknown if a call is still in progress.
    pub fn finish(self) -> Outcome {
        let buffered = self.buffer.len();
        self.outcome.unwrap_or_else(|| match buffered {
            0 => Outcome::Linearizable(None),
            n => Outcome::Unknown(incomplete(n)),
        })
    }

    fn process(&mut self) -> Option<&Outcome> {
        while self.outcome.is_none()
            && let Some(event) = self.buffer.front().copied()
        {
            match event {
                Event::Invoke(call) if matches!(self.statuses[&call], Status::Open) => break,
                Event::Invoke(call) => self.process_invocation(call),
                Event::Complete(call) => self.process_completion(call),
            }
            self.buffer.pop_front();
        }
        if self.outcome.is_none() && self.buffer.len() * size_of::<(Event, Status<M::Op>)>() > self.memory {
            self.outcome = Some(Outcome::Unknown(incomplete(self.buffer.len())));
        }
        if self.outcome.is_some() {
            self.buffer.clear();
            self.statuses.clear();
        }
        self.outcome.as_ref()
    }

    fn process_invocation(&mut self, call: u32) {
        match self.statuses.remove(&call).expect("the call was invoked") {
            Status::Completed(op, end) => {
                let Some(slot) = self.free_slots.pop() else {
                    let reason = format!(
                        "more than {limit} concurrent operations are not supported",
                        limit = u64::SLOTS
                    );
                    self.outcome = Some(Outcome::Unknown(reason));
                    return;
                };
                self.jit.invoke(slot, call, &op, end);
                self.slots.insert(call, slot);
            }
            Status::Abandoned(op) if !self.model.is_read_only(&op) => self.jit.invoke_pending(call, &op),
            Status::Abandoned(_) | Status::Discarded | Status::Open => {}
        }
    }

    fn process_completion(&mut self, call: u32) {
        let slot = self.slots.remove(&call).expect("the call was invoked and has a slot");
        self.free_slots.push(slot);
        self.jit.complete(slot);
        match self
            .jit
            .advance(self.jit.steps.get().saturating_add(self.steps), self.memory)
        {
            Some(true) => {}
            Some(false) => self.outcome = Some(Outcome::NotLinearizable { at: Some(call) }),
            None => {
                let reason = format!("too many possible states after {call} operations");
                self.outcome = Some(Outcome::Unknown(reason));
            }
        }
    }
}

fn incomplete(events: usize) -> String {
    format!("{events} events cannot be checked until an earlier operation completes")
}
