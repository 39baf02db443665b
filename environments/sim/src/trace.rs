//! Records the messages between peers in one time window. The recording does not change the run.
use crate::net::LinkId;
use splitbrain_core::{Name, Nanos};
use std::ops::RangeInclusive;

/// A message that a protocol has sent. A duplicated message is recorded twice.
#[derive(Clone, Debug)]
pub struct TracedMessage {
    /// Sender of the message.
    pub from: Name,
    /// Receiver of the message.
    pub to: Name,
    /// Time at which the message was sent.
    pub sent: Nanos,
    /// Time of the arrival. `None` if the message was dropped or corrupted, or if its receiver was dead.
    pub arrived: Option<Nanos>,
    /// Content of the message.
    pub bytes: Vec<u8>,
}

pub(crate) struct Trace {
    pub(crate) window: RangeInclusive<Nanos>,
    pub(crate) max_messages: usize,
    pub(crate) messages: Vec<(LinkId, TracedMessage)>,
}

impl Trace {
    /// Records the loss of all messages that were due to arrive on `link` at the time `now`.
    #[cold]
    pub(crate) fn lose(&mut self, link: LinkId, now: Nanos) {
        let due = self
            .messages
            .iter_mut()
            .filter(|(other, message)| *other == link && message.arrived == Some(now));
        due.for_each(|(_, message)| message.arrived = None);
    }
}
