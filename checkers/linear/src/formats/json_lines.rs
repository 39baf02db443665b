//! Reads JSON Lines: one object per event.
//!
//! ```text
//! {"process":0,"type":"invoke","f":"cas","value":[1,2],"key":"x","time":1200}
//! ```
//!
//! Keys may be in any order. Unknown keys are ignored. The field `process` is a number or a name. If the last
//! object is incomplete, the reader returns an error.
use super::fields::{Field, Fields, IndexedEvent};
use super::json::Cursor;
use super::lines::{Lines, ReadError};
use std::io::BufRead;

/// Reader of JSON Lines.
pub(super) struct Reader<R>(Lines<R>);

impl<R: BufRead> Reader<R> {
    pub(super) fn new(input: R) -> Reader<R> {
        Reader(Lines::new(input))
    }

    pub(super) fn next_event(&mut self) -> Result<Option<IndexedEvent>, ReadError> {
        while let Some((line, text)) = self.0.next_line()? {
            if text.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            let event = event(line, text).map_err(|reason| ReadError::Malformed { line, reason })?;
            return Ok(Some(event));
        }
        Ok(None)
    }
}

fn event(line: u64, text: &[u8]) -> Result<IndexedEvent, String> {
    let mut fields = Fields::default();
    let mut error = "";
    let mut cursor = Cursor::new(text);
    cursor.object(|cursor, key| {
        let start = cursor.at();
        let value = cursor.value()?;
        let Some(field) = Field::named(&key) else { return Ok(()) };
        if field == Field::Error {
            error = std::str::from_utf8(&text[start..cursor.at()]).unwrap_or_default();
        }
        fields.put(field, value)
    })?;
    cursor.end()?;
    fields.event(line, |_| error.into())
}
