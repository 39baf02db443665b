//! Builds a fact from sentences. Each sentence brings its events and its host, so the evidence fits the explanation.

use crate::facts::{Fact, fact};
use splitbrain_core::event::Position;
use splitbrain_core::{Guarantee, Name};

/// What one event shows.
#[derive(Clone)]
pub(crate) struct Sentence {
    /// An earlier event, such as the invocation of the operation that `at` completes.
    pub since: Option<Position>,
    at: Position,
    host: Option<Name>,
    text: String,
}

/// `text` has no reference to the event, and no full stop. `host` becomes a host of the fact.
pub(crate) fn sentence(at: Position, host: impl Into<Option<Name>>, text: String) -> Sentence {
    Sentence {
        since: None,
        at,
        host: host.into(),
        text,
    }
}

impl Sentence {
    pub fn since(self, since: Option<Position>) -> Sentence {
        Sentence { since, ..self }
    }
}

/// States a fact that `sentences` explain, in the order of their events.
pub(crate) fn tell(guarantee: Guarantee, title: String, sentences: impl IntoIterator<Item = Sentence>) -> Fact {
    let mut sentences: Vec<_> = sentences.into_iter().collect();
    sentences.sort_by_key(|sentence| sentence.at);
    let mut story = Vec::new();
    let mut evidence = Vec::new();
    let mut hosts = Vec::new();
    for Sentence { since, at, host, text } in sentences {
        story.push(match since {
            Some(since) => format!("{text} (between #{} and #{}).", since.index, at.index),
            None => format!("{text} (#{}).", at.index),
        });
        evidence.extend(since);
        evidence.push(at);
        hosts.extend(host);
    }
    fact(guarantee, title, story, &evidence, &hosts)
}

/// Names a server that clients may not know.
pub(crate) fn server_name(server: Option<Name>) -> String {
    server.map_or("the database".into(), |server| server.to_string())
}
