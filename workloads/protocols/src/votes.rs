//! Reports the votes of a node to the runner, so that the nemesis can inject a fault directly after a vote.
//!
//! A node reports a `Voted` event directly after it sends the message that grants the vote. At that time, the vote is
//! already durable. Votes are reported only if the option `report-votes` is set, because the events change the timing
//! of a simulated run.
use crate::{Input, Output, Protocol};
use splitbrain_core::{Epoch, Nanos, UnsolicitedEvent};

/// Name of the option that makes a node report its votes to the runner.
pub const REPORT_VOTES_OPTION: &str = "report-votes";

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
                let candidate = *to;
                let epoch = Epoch(epoch);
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
