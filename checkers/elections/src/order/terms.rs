//! Words a conflict.

use super::detector::{Act, Conflict, Owner};
use crate::facts::Fact;
use crate::story::{Sentence, sentence, tell};
use splitbrain_core::Guarantee;

/// The words of one source.
pub(crate) struct Terms<Deed = fn(&Act) -> String> {
    pub guarantee: Guarantee,
    /// What the number is, for example `epoch`.
    pub noun: &'static str,
    /// Says what the host of an act did, for example `led in epoch 4`.
    pub deed: Deed,
}

impl<Deed: Fn(&Act) -> String> Terms<Deed> {
    pub fn title(&self, conflict: &Conflict) -> String {
        let Act { host, number, .. } = conflict.later;
        let other = conflict.earlier.host;
        let high = conflict.earlier.number;
        let noun = self.noun;
        let deed = (self.deed)(&conflict.later);
        match conflict.later.owner {
            Owner::State(_) if host == other => format!("{host} had different states at {noun} {number}"),
            Owner::State(_) => format!("{other} and {host} had different states at {noun} {number}"),
            _ if conflict.is_fall() && host == other => {
                let when = if spans_restart(conflict) {
                    " across a restart"
                } else {
                    ""
                };
                format!("the {noun} of {host} decreased from {high} to {number}{when}")
            }
            _ if conflict.is_fall() => format!("{host} {deed} after the {noun} {high} of {other}"),
            _ if spans_restart(conflict) => format!("{host} {deed} before and after a restart"),
            _ if host == other => format!("{host} {deed} twice"),
            _ => format!("{other} and {host} both {deed}"),
        }
    }

    pub fn sentences(&self, conflict: &Conflict) -> [Sentence; 2] {
        let told = |when: &str, act: &Act| {
            let text = format!("{when}{} {}", act.host, (self.deed)(act));
            sentence(act.at, act.host, text).since(act.since)
        };
        let when = if spans_restart(conflict) {
            "After a restart, "
        } else {
            ""
        };
        [told("", &conflict.earlier), told(when, &conflict.later)]
    }

    pub fn fact(&self, conflict: &Conflict) -> Fact {
        tell(self.guarantee, self.title(conflict), self.sentences(conflict))
    }
}

fn spans_restart(Conflict { earlier, later }: &Conflict) -> bool {
    let are_two = matches!((earlier.owner, later.owner), (Owner::Process(old), Owner::Process(new)) if old < new);
    are_two && earlier.host == later.host
}
