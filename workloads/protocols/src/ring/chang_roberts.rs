//! The algorithm of Chang and Roberts ("An improved algorithm for decentralized extrema-finding in circular
//! configurations of processes", 1979).
//!
//! An ELECTION message contains one id. If this id is higher than the receiver's id, the receiver forwards the message.
//! If the id is lower, the receiver sends its own id instead. To suppress duplicate elections, a member that is already
//! taking part in an election drops messages with a lower id. A member that receives its own id leads.
use super::definition::definition;
use super::{Member, Message, build};
use crate::ProtocolDefinition;
use crate::complexity::{ElectionInitiators, StartCondition};
use crate::election::{Algorithm, Context, NodeId};

/// Description of the protocol for the registry.
pub static DEFINITION: ProtocolDefinition = definition(
    "the ring algorithm of Chang and Roberts: each member forwards the higher id",
    &[
        StartCondition {
            name: "highest id starts",
            initiators: ElectionInitiators::Highest,
            options: &[],
            closed_form: ("2n", |n| 2.0 * n),
        },
        StartCondition {
            name: "all start, random order",
            initiators: ElectionInitiators::All,
            options: &[("order", StartCondition::SEED_PLACEHOLDER)],
            closed_form: ("n·H(n)+n", |n| n * harmonic_number(n as u32) + n),
        },
        StartCondition {
            name: "all start, descending order",
            initiators: ElectionInitiators::All,
            options: &[("order", "descending")],
            closed_form: ("n(n+1)/2+n", |n| n * (n + 1.0) / 2.0 + n),
        },
    ],
    |spec, _, rng| build(spec, rng, |id| Message::Election { id }),
);

fn harmonic_number(n: u32) -> f64 {
    (1..=n).map(|k| 1.0 / f64::from(k)).sum()
}

impl Member {
    pub(super) fn receive_election(&mut self, cx: &mut Context, id: NodeId) {
        if id == cx.id {
            if self.is_participant {
                self.announce(cx, id, id);
            }
        } else if self.winner(id, cx.id) == id {
            self.participate(cx);
            self.forward(cx, id, Message::Election { id });
        } else if !self.is_participant {
            self.campaign(cx);
        }
    }
}
