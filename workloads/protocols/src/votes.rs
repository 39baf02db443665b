//! Reports the votes of a node to the runner, for faults that follow a vote.
//!
//! The event is written directly after the message that grants the vote, so the vote is already durable. Votes are
//! reported only on request, because the events change the timing of a simulated run.
use crate::{Input, Output, Protocol};
use splitbrain_core::{Epoch, Nanos, UnsolicitedEvent};

/// Option of a node that enables the events.
pub const VOTES_OPTION: &str = "report-votes";

/// Function that returns the epoch of the vote if an encoded message grants a vote.
pub type VoteDecoder = fn(&[u8]) -> Option<u64>;

pub(crate) struct VoteReporter {
    pub(crate) inner: Box<dyn Protocol>,
    pub(crate) decode: VoteDecoder,
}

impl Protocol for VoteReporter {
    fn step(&mut self, now: Nanos, input: Input, outputs: &mut Vec<Output>) {
        let is_message = matches!(input, Input::Message { .. });
        self.inner.step(now, input, outputs);
        // A node votes only in its reply to a message.
        for at in (0..if is_message { outputs.len() } else { 0 }).rev() {
            if let Output::Send { to, bytes } = &outputs[at]
                && let Some(epoch) = (self.decode)(bytes)
            {
                let (candidate, epoch) = (*to, Epoch(epoch));
                outputs.insert(at + 1, Output::from_event(UnsolicitedEvent::Voted { candidate, epoch }));
            }
        }
    }

    fn deadline(&self) -> Nanos {
        self.inner.deadline()
    }

    fn set_wall_time(&mut self, time: Nanos) {
        self.inner.set_wall_time(time);
    }
}
