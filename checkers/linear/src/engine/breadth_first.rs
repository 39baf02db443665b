//! Checks a complete history for linearizability with a breadth-first search. The search itself is in the module `jit`.
//!
//! If many calls never complete, there can be too many possible states to store them all. The engine therefore limits
//! the number of stored states. If some states are not stored, the engine can miss valid orders, but every order that
//! it finds is valid. If the engine finds no valid order, it starts again with a higher limit.
use super::Outcome;
use super::bitset::BitSet;
use super::jit::Jit;
use super::model::{Call, Model};
use super::timeline::{Event, Timeline};

/// Initial limit on the number of stored states, for histories that contain incomplete calls.
const NARROW_BEAM: usize = 16;
/// Initial limit on the number of stored states, for histories in which all calls complete.
const WIDE_BEAM: usize = 1 << 14;
const BEAM_GROWTH: usize = 8;

/// Breadth-first check that can be paused and continued.
pub(super) struct BreadthFirst<'a, M: Model, B> {
    calls: &'a [Call<M::Op>],
    timeline: &'a Timeline,
    jit: Jit<'a, M, B>,
    model: &'a M,
    with_order: bool,
    /// Maximum number of possible states that the engine stores at the same time.
    beam: usize,
    /// Whether the engine dropped possible states to stay below the limit `beam`.
    dropped: bool,
    max_pending: u32,
    earlier_steps: u64,
    position: usize,
    /// Call whose completion is being processed.
    completing: Option<u32>,
}

impl<'a, M: Model, B: BitSet> BreadthFirst<'a, M, B> {
    /// At most [`BitSet::SLOTS`] calls may be in progress at the same time.
    pub(super) fn new(model: &'a M, calls: &'a [Call<M::Op>], timeline: &'a Timeline, with_order: bool) -> Self {
        BreadthFirst {
            calls,
            timeline,
            jit: Jit::new(model, with_order, 1),
            model,
            with_order,
            beam: if timeline.pending == 0 { WIDE_BEAM } else { NARROW_BEAM },
            dropped: false,
            max_pending: 1,
            earlier_steps: 0,
            position: 0,
            completing: None,
        }
    }

    #[cfg(test)]
    pub(super) fn with_beam(mut self, beam: usize) -> Self {
        self.beam = beam;
        self
    }

    /// Returns how often the engine has called `Model::step`.
    pub(super) fn steps(&self) -> u64 {
        self.earlier_steps + self.jit.steps.get()
    }

    /// Continues the check until the outcome is known or the memory limit is reached. The argument `steps` limits the
    /// number of additional steps. Returns `None` if the outcome is still unknown at this limit. The check may exceed
    /// `steps` as long as it averages fewer than `steps_per_event` steps per event.
    pub(super) fn run(&mut self, steps: u64, steps_per_event: u64, bytes: usize) -> Option<Outcome> {
        let until = self.jit.steps.get().saturating_add(steps);
        loop {
            if let Some(call) = self.completing {
                match self
                    .jit
                    .advance(until.max(steps_per_event * self.position as u64), bytes)
                {
                    Some(true) => {
                        self.completing = None;
                        self.dropped |= self.jit.narrow(self.beam);
                    }
                    Some(false) if self.dropped || self.jit.is_incomplete() => {
                        self.restart();
                        return None;
                    }
                    Some(false) => return Some(Outcome::NotLinearizable { at: Some(call) }),
                    None if self.jit.bytes() > bytes => return Some(Outcome::Unknown(self.out_of_memory(bytes))),
                    None => return None,
                }
            }
            if self.position == self.timeline.len() {
                break;
            }
            let event = self.timeline.event(self.position, self.calls);
            self.position += 1;
            match event {
                Event::Invoke(call) => {
                    let Call { op, end, .. } = &self.calls[call as usize];
                    let slot = self.timeline.slots[call as usize];
                    self.jit.invoke(usize::from(slot), call, op, *end);
                }
                Event::InvokePending(call) => self.jit.invoke_pending(call, &self.calls[call as usize].op),
                Event::Complete(call) => {
                    self.jit.complete(usize::from(self.timeline.slots[call as usize]));
                    self.completing = Some(call);
                }
            }
        }
        Some(Outcome::Linearizable(self.with_order.then(|| self.jit.order())))
    }

    fn restart(&mut self) {
        self.earlier_steps += self.jit.steps.get();
        self.beam = self.beam.saturating_mul(BEAM_GROWTH);
        self.max_pending = if self.beam > WIDE_BEAM {
            u32::MAX
        } else {
            self.max_pending + 1
        };
        self.jit = Jit::new(self.model, self.with_order, self.max_pending);
        self.dropped = false;
        self.position = 0;
        self.completing = None;
    }

    fn out_of_memory(&self, bytes: usize) -> String {
        format!(
            "the possible states after {position} of {length} events need more than {limit} MB",
            position = self.position,
            length = self.timeline.len(),
            limit = bytes >> 20
        )
    }
}
