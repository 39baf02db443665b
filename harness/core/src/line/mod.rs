//! Fast conversion between an event and its JSON line.
//!
//! A history can contain millions of events. This module writes and reads the same JSON lines as serde, but faster. The
//! module has two main parts:
//!
//! - `writer` implements [`Event::write_line`].
//! - `reader` parses lines that have the same key order as the lines of `writer`.
//!
//! `reader` cannot parse some kinds of events, such as fault events. Serde parses the lines that `reader` does not
//! support. Tests with random events check that this module and serde produce the same results.
mod cursor;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use crate::event::{Body, Event, Kind, Process};
use crate::time::Nanos;
pub(crate) use reader::read_event;

impl Event {
    /// Creates a placeholder event, which the parser overwrites.
    pub(crate) fn blank() -> Event {
        Event {
            index: 0,
            time: Nanos::ZERO,
            process: Process::Control,
            kind: Kind::Info,
            body: Body::Aborted { why: String::new() },
            error: None,
        }
    }

    /// Parses a line of a history, without its newline.
    pub fn read_line(line: &[u8]) -> Result<Event, serde_json::Error> {
        let mut event = Event::blank();
        match read_event(line, &mut event) == Some(line.len()) {
            true => Ok(event),
            false => serde_json::from_slice(line),
        }
    }
}
