//! Conversion between an event and its JSON line.
use super::{Body, Event, Kind, Process};
use crate::time::Nanos;
use serde::de::value::SeqDeserializer;
use serde::{Deserialize, Deserializer, de};
use serde_json::value::RawValue;

/// A line whose content is not parsed yet. With `flatten`, serde would copy each value into a buffer.
#[derive(Deserialize)]
struct Line<'a> {
    index: u64,
    time: Nanos,
    process: Process,
    #[serde(rename = "type")]
    kind: Kind,
    #[serde(borrow)]
    f: &'a RawValue,
    #[serde(borrow)]
    value: &'a RawValue,
    error: Option<String>,
}

impl Event {
    /// Appends the event to `out` as one line of JSON, without a trailing newline.
    pub fn write_line(&self, out: &mut Vec<u8>) {
        serde_json::to_writer(out, self).expect("plain data always becomes JSON");
    }

    /// Parses a line of a history.
    pub fn read_line(line: &[u8]) -> Result<Event, serde_json::Error> {
        let line: Line = serde_json::from_str(std::str::from_utf8(line).map_err(de::Error::custom)?)?;
        let mut body = Body::deserialize(SeqDeserializer::new([line.f, line.value].into_iter()))?;
        if let Body::Exited { how, success, .. } = &mut body {
            // Histories without the key `success` have the status only in the text: `PROCESS: STATUS: LAST LINES`.
            *success |= how.split(": ").nth(1) == Some("exit status 0");
        }
        Ok(Event {
            index: line.index,
            time: line.time,
            process: line.process,
            kind: line.kind,
            body,
            error: line.error,
        })
    }
}

impl<'de> Deserialize<'de> for Event {
    fn deserialize<D: Deserializer<'de>>(object: D) -> Result<Event, D::Error> {
        let line = Box::<RawValue>::deserialize(object)?;
        Event::read_line(line.get().as_bytes()).map_err(de::Error::custom)
    }
}
