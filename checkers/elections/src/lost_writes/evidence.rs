//! What a run shows about lost writes, whoever has sent them.

use crate::excuses::Part;
use crate::facts::Fact;
use crate::findings::count;
use crate::state::State;
use crate::story::{Sentence, sentence, server_name, tell};
use splitbrain_core::event::Position;
use splitbrain_core::verdict::Measurement;
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos};

/// An acknowledged write.
#[derive(Clone, Copy)]
pub(super) struct Write {
    /// No other write has this value.
    pub value: u64,
    /// Server that has acknowledged the write, if it is known.
    pub server: Option<Name>,
    /// Time of the acknowledgement.
    pub time: Nanos,
    pub event: Position,
}

impl Write {
    /// `fate` says what became of the write.
    pub fn sentence(&self, fate: &str) -> Sentence {
        let text = format!(
            "{} acknowledged the value {}, {fate}",
            server_name(self.server),
            self.value
        );
        sentence(self.event, self.server, text)
    }
}

pub(super) struct Evidence {
    pub acknowledged: Vec<Write>,
    /// A write can be in several losses.
    pub losses: Vec<Loss>,
    /// Says who has the writes if none is lost, for example `the final leader n1 has`.
    pub holders: String,
    pub figures: Vec<Measurement>,
}

/// Lost writes of one server that make one anomaly.
pub(super) struct Loss {
    /// The writes in the order of their acknowledgements. The list is not empty.
    pub writes: Vec<Write>,
    /// Where they are missing, for example `on n2`.
    pub place: String,
    /// The events that show the loss.
    pub proof: Vec<Sentence>,
    /// The key `max-loss`, if the loss is within it.
    pub allowance: Option<Nanos>,
}

impl Loss {
    pub fn fact(&self, guarantee: Guarantee) -> Fact {
        let first = self.writes[0];
        let last = self.writes[self.writes.len() - 1];
        let mut story = vec![first.sentence("the first lost write")];
        let mut period = String::new();
        if self.writes.len() > 1 {
            story.push(last.sentence("the last lost write"));
            period = format!(" within {}", last.time - first.time);
        }
        let title = format!(
            "{} that {} acknowledged{period} got lost {}",
            count(self.writes.len() as u64, "write", "writes"),
            server_name(first.server),
            self.place
        );
        story.extend_from_slice(&self.proof);
        tell(guarantee, title, story).lasting(first.time, last.time)
    }

    /// Each write needs an excuse.
    pub fn judge(&self, fact: Fact, state: &State) -> Anomaly {
        let hosts = fact.hosts.clone();
        fact.judge_parts(self.writes.iter().map(|write| Part::Write(&hosts, write.time)), state)
    }
}
