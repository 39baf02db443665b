//! The carrier of an added event: a surveyed field without an address, whose value is the event as JSON.
//!
//! Most events of a run with keys are `key-worked`. Its carrier needs no parser: the pointer is the key, and the value
//! is the line.
use crate::added::AddedEvent;
use crate::deploy::{Selector, Sighting};
use crate::{Body, Name, UnsolicitedEvent};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::{Map, Value};

const DAMAGED: &str = "a surveyed field has no url, and its value is no valid event";

impl AddedEvent {
    /// Returns `None` if `sighting` is no carrier.
    pub(crate) fn from_sighting(sighting: &Sighting) -> Result<Option<AddedEvent>, String> {
        let decoded = parts_of_carrier(sighting).map(|parts| match parts {
            (Some(key), line) => Ok(AddedEvent::KeyWorked {
                key: key.to_string(),
                line: line.to_string(),
            }),
            (None, json) => serde_json::from_str(json),
        });
        // The error of the parser can quote a secret.
        decoded.transpose().map_err(|_| DAMAGED.to_string())
    }

    fn into_sighting(self) -> Box<Sighting> {
        let (pointer, value) = match self {
            AddedEvent::KeyWorked { key, line } => (Some(key), line),
            event => (None, serde_json::to_string(&event).expect("an event can be serialized")),
        };
        Box::new(Sighting::Field {
            url: String::new(),
            place: Selector {
                pointer,
                ..Selector::default()
            },
            value,
        })
    }

    /// Returns this event as the content of an event of `host`.
    pub fn into_body(self, host: Name) -> Body {
        let sighting = self.into_sighting();
        Body::Surveyed { host, sighting }
    }
}

/// Returns the pointer and the value, if `sighting` is a carrier.
#[inline]
fn parts_of_carrier(sighting: &Sighting) -> Option<(Option<&str>, &str)> {
    match sighting {
        Sighting::Field { url, place, value } if url.is_empty() => Some((place.pointer.as_deref(), value)),
        _ => None,
    }
}

impl From<AddedEvent> for UnsolicitedEvent {
    fn from(event: AddedEvent) -> UnsolicitedEvent {
        let sighting = event.into_sighting();
        UnsolicitedEvent::Surveyed { sighting }
    }
}

impl UnsolicitedEvent {
    /// Returns the added event that this value holds.
    pub fn added(&self) -> Option<AddedEvent> {
        match self {
            UnsolicitedEvent::Surveyed { sighting } => AddedEvent::from_sighting(sighting).ok().flatten(),
            _ => None,
        }
    }
}

impl Body {
    /// Returns the added event that this value holds, and its host.
    pub fn added(&self) -> Option<(Name, AddedEvent)> {
        self.decode_added().ok().flatten()
    }

    pub(crate) fn decode_added(&self) -> Result<Option<(Name, AddedEvent)>, String> {
        match self {
            Body::Surveyed { host, sighting } => Ok(AddedEvent::from_sighting(sighting)?.map(|added| (*host, added))),
            _ => Ok(None),
        }
    }

    /// Returns the host and the JSON of an added event other than `key-worked`.
    #[inline]
    pub(crate) fn encoded_added(&self) -> Option<(Name, &str)> {
        match self.carrier()? {
            (host, None, json) => Some((host, json)),
            _ => None,
        }
    }

    /// Returns the host, the key and the line of an event `key-worked`.
    #[inline]
    pub fn key_work(&self) -> Option<(Name, &str, &str)> {
        self.carrier().and_then(|(host, key, line)| Some((host, key?, line)))
    }

    #[inline]
    fn carrier(&self) -> Option<(Name, Option<&str>, &str)> {
        let Body::Surveyed { host, sighting } = self else {
            return None;
        };
        parts_of_carrier(sighting).map(|(pointer, value)| (*host, pointer, value))
    }

    /// Returns `true` if this value holds an added event.
    #[inline]
    pub fn is_added(&self) -> bool {
        self.carrier().is_some()
    }
}

/// The fields `f` and `value` of a line of the history.
#[derive(Serialize, Deserialize)]
struct Content {
    f: Value,
    value: Map<String, Value>,
}

impl Serialize for Body {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (host, mut value): (_, Map<String, Value>) = match self {
            Body::Surveyed { host, sighting } => match parts_of_carrier(sighting) {
                Some((None, json)) => (host, serde_json::from_str(json).map_err(ser::Error::custom)?),
                Some((Some(key), line)) => {
                    let fields = [("event", "key-worked"), ("key", key), ("line", line)];
                    (
                        host,
                        fields
                            .map(|(name, text)| (name.into(), text.into()))
                            .into_iter()
                            .collect(),
                    )
                }
                None => return Body::serialize(self, serializer),
            },
            _ => return Body::serialize(self, serializer),
        };
        let f = value.remove("event").unwrap_or_default();
        value.insert("host".to_string(), host.as_str().into());
        Content { f, value }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Body, D::Error> {
        let Content { f, mut value } = Content::deserialize(deserializer)?;
        let body = if AddedEvent::NAMES.iter().any(|name| f == *name) {
            let host = Name::deserialize(value.remove("host").unwrap_or_default());
            value.insert("event".to_string(), f);
            host.and_then(|host| Ok(AddedEvent::deserialize(Value::Object(value))?.into_body(host)))
        } else {
            // With a map, serde would compile each variant again, for the case that `value` precedes `f`.
            Body::deserialize(de::value::SeqDeserializer::new([f, Value::Object(value)].into_iter()))
                .and_then(|body| body.decode_added().map(|_| body).map_err(de::Error::custom))
        };
        body.map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Event;
    use crate::model::TypedEvent;
    use crate::secrets::Secrets;
    use crate::wire::CandidateLine;

    #[test]
    fn an_added_event_has_an_ordinary_line_in_the_protocol_and_in_the_history() {
        let job = AddedEvent::Job {
            key: "41".into(),
            line: String::new(),
        };
        let sent = r#"{"event":"job","key":"41"}"#;
        let line = CandidateLine::parse(sent.as_bytes()).unwrap();
        assert_eq!(line, CandidateLine::Event(job.clone().into()));
        assert_eq!(line.to_json(), sent);
        let stored = r#"{"index":0,"time":5,"process":"c1","type":"info","f":"job","value":{"host":"c1","key":"41"}}"#;
        let event: Event = serde_json::from_str(stored).unwrap();
        assert_eq!(event.body.added(), Some(("c1".parse().unwrap(), job)));
        assert_eq!(serde_json::to_string(&event).unwrap(), stored);
    }

    const DAMAGED_CARRIER: &str = r#"{"field":{"url":"","place":{},"value":"{\"event\":\"job\"}"}}"#;

    #[test]
    fn a_line_that_does_not_decode_is_an_error() {
        let carrier = format!(r#""sighting":{DAMAGED_CARRIER}"#);
        for (f, fields, why) in [
            ("job", r#""line":"x""#, "`key`"),
            ("surveyed", carrier.as_str(), DAMAGED),
        ] {
            let content = format!(r#""f":"{f}","value":{{"host":"c1",{fields}}}"#);
            let stored = format!(r#"{{"index":0,"time":5,"process":"c1","type":"info",{content}}}"#);
            let error = Event::read_line(stored.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
            let sent = format!(r#"{{"event":"{f}",{fields}}}"#);
            assert!(CandidateLine::parse(sent.as_bytes()).is_err(), "{sent}");
        }
    }

    #[test]
    fn a_carrier_that_does_not_decode_is_an_error() {
        let (host, sighting) = ("c1".parse().unwrap(), serde_json::from_str(DAMAGED_CARRIER).unwrap());
        let body = Body::Surveyed { host, sighting };
        assert_eq!(body.added(), None, "the released accessor cannot fail");
        let event = Event { body, ..Event::blank() };
        assert_eq!(TypedEvent::decode(&event).unwrap_err(), DAMAGED);
    }

    #[test]
    fn the_work_of_a_key_keeps_its_texts_even_if_they_are_empty_or_json() {
        for (key, line) in [("", ""), ("a/1", r#"{"event":"job","key":"41"}"#)] {
            let value = serde_json::json!({"host": "c1", "key": key, "line": line});
            let stored =
                format!(r#"{{"index":0,"time":5,"process":"c1","type":"info","f":"key-worked","value":{value}}}"#);
            let event = Event::read_line(stored.as_bytes()).unwrap();
            let (key, line) = (key.into(), line.into());
            assert_eq!(event.body.added().unwrap().1, AddedEvent::KeyWorked { key, line });
            assert_eq!(serde_json::to_string(&event).unwrap(), stored);
        }
    }

    #[test]
    fn the_field_key_selects_the_key_of_an_election_and_secrets_are_masked() {
        let secrets = Secrets::new(["hunter2".to_string()]);
        let parse = |line: &str| CandidateLine::parse_masked(line.as_bytes(), &secrets).map(|line| line.to_json());
        assert_eq!(
            parse(r#"{"event":"elected","key":7,"epoch":2,"reign":1}"#).unwrap(),
            r#"{"event":"key-elected","key":"7","epoch":2,"reign":1}"#
        );
        assert_eq!(
            parse(r#"{"event":"deposed","key":"a","reign":1,"why":"hunter2"}"#).unwrap(),
            r#"{"event":"key-deposed","key":"a","reign":1,"why":"<secret>"}"#
        );
    }
}
