//! The ring algorithm that collects all ids (Tanenbaum and van Steen, "Distributed Systems", section "A ring
//! algorithm").
//!
//! Each member adds its id to the election message. When the message returns, the initiator announces the highest id.
//! Concurrent elections are not suppressed, but they have the same result.
use super::definition::definition;
use super::{Member, Message, build};
use crate::ProtocolDefinition;
use crate::complexity::{ElectionInitiators, StartCondition};
use crate::election::{Context, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Entry for this protocol in the list of all protocols.
pub static DEFINITION: ProtocolDefinition = definition(
    "a ring algorithm: one message collects all ids, and the highest id leads",
    &[
        StartCondition {
            name: "one member starts",
            initiators: ElectionInitiators::Lowest,
            options: &[],
            closed_form: ("2n", |n| 2.0 * n),
        },
        StartCondition {
            name: "all start",
            initiators: ElectionInitiators::All,
            options: &[],
            closed_form: ("2n²", |n| 2.0 * n * n),
        },
    ],
    |spec, _, rng| {
        build(spec, rng, |origin| Message::Collect {
            origin,
            ids: IdSet::default().with(origin),
        })
    },
);

/// Set of ids, with one bit for each id.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct IdSet(Vec<u64>);

impl IdSet {
    fn with(mut self, id: NodeId) -> IdSet {
        self.0.resize(self.0.len().max(id / 64 + 1), 0);
        self.0[id / 64] |= 1 << (id % 64);
        self
    }

    fn iter(&self) -> impl Iterator<Item = NodeId> {
        (0..self.0.len() * 64).filter(|id| self.0[id / 64] & (1 << (id % 64)) != 0)
    }
}

impl fmt::Debug for IdSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Member {
    pub(super) fn receive_collect(&mut self, cx: &mut Context, origin: NodeId, ids: IdSet) {
        if origin == cx.id {
            let leader = ids.iter().fold(origin, |a, b| self.winner(a, b));
            self.announce(cx, origin, leader);
        } else {
            self.participate(cx);
            let ids = ids.with(cx.id);
            self.forward(cx, origin, Message::Collect { origin, ids });
        }
    }
}
