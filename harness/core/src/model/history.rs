//! Keeps what was decoded from a history, so that the checkers and all reports share it.
use super::event::{Added, TypedEvent, TypedHeader};
use crate::{Event, History};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The decoded header and the added events of a [`History`], which has no field for them.
#[derive(Debug)]
pub struct DecodedHistory {
    header: TypedHeader,
    /// The content of each added event, in order.
    added: Vec<Added>,
    fingerprint: u64,
}

impl DecodedHistory {
    /// Decodes a history, as [`TypedEvent::of`] decodes an event.
    pub fn of(history: &History) -> DecodedHistory {
        DecodedHistory {
            header: TypedHeader::of(&history.header),
            added: Vec::from_iter(history.events.iter().filter_map(|event| TypedEvent::of(event).added)),
            fingerprint: fingerprint(&history.events),
        }
    }

    /// Passes the typed view of `history` to `read`. A user of the library can edit the history of a judged run. Only
    /// then is it decoded again.
    pub fn view<T>(&self, history: &History, read: impl FnOnce(&TypedHeader, &[TypedEvent]) -> T) -> T {
        let is_edited = *self.header != history.header || self.fingerprint != fingerprint(&history.events);
        let fresh = is_edited.then(|| DecodedHistory::of(history));
        let decoded = fresh.as_ref().unwrap_or(self);
        let mut added = decoded.added.iter().cloned();
        let events = history.events.iter().map(|event| match event.body.encoded_added() {
            Some(_) => TypedEvent::new(event, added.next()),
            None => TypedEvent::new(event, None),
        });
        read(&decoded.header, &Vec::from_iter(events))
    }
}

fn fingerprint(events: &[Event]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for encoded in events.iter().filter_map(|event| event.body.encoded_added()) {
        encoded.hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::added::AddedEvent;
    use crate::{Body, Environment, Plan};

    fn finished(key: &str) -> Body {
        AddedEvent::JobFinished { key: key.into() }.into_body("n1".parse().unwrap())
    }

    fn history() -> History {
        let plan = Plan::new("raft", Environment::Sim);
        let header = serde_json::json!({"splitbrain": 1, "seed": 7, "plan": plan, "hosts": [], "promises": []});
        let bodies = [finished("a"), Body::Episode { number: 1 }, finished("b")];
        History {
            header: serde_json::from_value(header).unwrap(),
            events: bodies.map(|body| Event { body, ..Event::blank() }).to_vec(),
            partial_line_bytes: 0,
        }
    }

    #[test]
    fn views_share_the_decoded_events() {
        let history = history();
        let decoded = DecodedHistory::of(&history);
        let [first, second] = [(); 2].map(|()| decoded.view(&history, |_, events| events[2].detached()));
        assert!(std::ptr::eq(first.added().unwrap().1, second.added().unwrap().1));
    }

    #[test]
    fn a_view_shows_each_edit_of_the_history() {
        let decoded = DecodedHistory::of(&history());
        let edits: [fn(&mut History); 5] = [
            |_| {},
            |history| history.header.seed = 8,
            |history| history.events[2].body = finished("c"),
            |history| history.events.swap(0, 1),
            |history| drop(history.events.remove(0)),
        ];
        for edit in edits {
            let mut history = history();
            edit(&mut history);
            decoded.view(&history, |header, events| {
                assert_eq!((&**header, events.len()), (&history.header, history.events.len()));
                for (typed, event) in events.iter().zip(&history.events) {
                    assert_eq!(typed.added(), TypedEvent::of(event).added());
                }
            });
        }
    }
}
