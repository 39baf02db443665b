//! Pairs the completion of an operation with its invocation.

use splitbrain_core::event::Position;
use splitbrain_core::{Event, Kind, Process, SmallMap};

/// The invocation of the pending operation of each client.
#[derive(Default)]
pub(crate) struct Pending(SmallMap<u32, Position>);

impl Pending {
    /// Reads an event of an operation. Returns the invocation if the event completes the operation with `ok`.
    pub fn success(&mut self, event: &Event) -> Option<Position> {
        let Process::Client(client) = event.process else {
            return None;
        };
        if event.kind == Kind::Invoke {
            self.0.insert(client, event.position());
            return None;
        }
        let invocation = self.0.remove(&client)?;
        (event.kind == Kind::Ok).then_some(invocation)
    }
}
