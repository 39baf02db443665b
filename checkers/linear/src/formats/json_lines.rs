//! Reads JSON histories: one object per event.
//!
//! ```text
//! {"process":0,"type":"invoke","f":"cas","value":[1,2],"key":"x","time":1200}
//! ```
//!
//! Either each object starts on a new line (JSON Lines), or all objects are the elements of one array, as elle-cli
//! expects them. An object may span several lines. Keys may be in any order. Unknown keys are ignored. The field
//! `process` is a number or a name. If the last object is incomplete, the reader returns an error.
use super::fields::{Field, Fields, IndexedEvent};
use super::json_object::{Members, ObjectText};
use super::lines::{LineCounter, MAX_LINE, ReadError, is_line_end};
use std::io::BufRead;

/// Keys of the objects in the files `operations.json` and `watch.json` of etcd's robustness tests. The first list is
/// also the form of an operation in porcupine.
const ETCD_KEYS: [&[&str]; 2] = [&["Input", "Call", "Output", "Return"], &["Request", "Responses"]];

/// Read position relative to the array that contains the events.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    /// Nothing was read yet.
    Start,
    /// The file is a sequence of objects without an array around it.
    NoArray,
    /// The opening bracket or a comma was read.
    BeforeElement,
    /// An element of the array was read.
    AfterElement,
    /// The closing bracket was read.
    AfterArray,
}

/// Reader of JSON histories.
pub(super) struct Reader<R> {
    input: R,
    lines: LineCounter,
    position: Position,
}

impl<R: BufRead> Reader<R> {
    pub(super) fn new(input: R) -> Reader<R> {
        Reader {
            input,
            lines: LineCounter::START,
            position: Position::Start,
        }
    }

    /// Returns whether the closing bracket is missing. The result is valid after the last event.
    pub(super) fn is_truncated(&self) -> bool {
        matches!(self.position, Position::BeforeElement | Position::AfterElement)
    }

    pub(super) fn next_event(&mut self) -> Result<Option<IndexedEvent>, ReadError> {
        while let Some(byte) = self.skip_while(|byte| byte == b' ' || byte == b'\t' || is_line_end(byte))? {
            self.position = match (self.position, byte) {
                (Position::Start | Position::NoArray, b'{') => {
                    self.position = Position::NoArray;
                    let event = self.event()?;
                    return match self.skip_while(|byte| byte == b' ' || byte == b'\t')? {
                        Some(byte) if !is_line_end(byte) => Err(self.expected("the end of the line")),
                        _ => Ok(Some(event)),
                    };
                }
                (Position::BeforeElement, b'{') => {
                    self.position = Position::AfterElement;
                    return self.event().map(Some);
                }
                (Position::Start, b'[') | (Position::AfterElement, b',') => Position::BeforeElement,
                (Position::BeforeElement | Position::AfterElement, b']') => Position::AfterArray,
                (Position::AfterElement, _) => return Err(self.expected("',' or ']'")),
                (Position::AfterArray, _) => return Err(self.expected("the end of the file")),
                _ => return Err(self.expected("'{'")),
            };
            self.lines.count(byte);
            self.input.consume(1);
        }
        Ok(None)
    }

    fn chunk(&mut self) -> Result<&[u8], ReadError> {
        let line = self.lines.line;
        self.input.fill_buf().map_err(|error| ReadError::Io { line, error })
    }

    /// Returns the first byte that is not skipped, without consuming it.
    fn skip_while(&mut self, is_skipped: impl Fn(u8) -> bool) -> Result<Option<u8>, ReadError> {
        loop {
            match self.chunk()?.first().copied() {
                Some(byte) if is_skipped(byte) => {
                    self.lines.count(byte);
                    self.input.consume(1);
                }
                other => return Ok(other),
            }
        }
    }

    fn expected(&self, what: &str) -> ReadError {
        ReadError::Malformed {
            line: self.lines.line,
            reason: format!("expected {what} at byte {}", self.lines.column + 1),
        }
    }

    /// Reads the object at the read position.
    fn event(&mut self) -> Result<IndexedEvent, ReadError> {
        let start = self.lines;
        let line = self.lines.line;
        // Most objects are completely inside the buffer of the input, and need no copy.
        let chunk = self.input.fill_buf().map_err(|error| ReadError::Io { line, error })?;
        if let Ok((event, length)) = parse(chunk, start) {
            self.lines.count_all(&chunk[..length]);
            self.input.consume(length);
            return Ok(event);
        }
        let text = self.copy_object()?;
        self.lines.count_all(&text);
        let reason = match parse(&text, start) {
            Ok((event, _)) => return Ok(event),
            // After a line that lacks its closing brace, the copy continues up to the limit.
            Err(reason) if text.len() as u64 >= MAX_LINE => {
                format!("the event is malformed, or longer than {MAX_LINE} bytes ({reason})")
            }
            Err(reason) => reason,
        };
        Err(ReadError::Malformed { line, reason })
    }

    /// Consumes an object up to its closing brace, the end of the file, or the length [`MAX_LINE`].
    fn copy_object(&mut self) -> Result<Vec<u8>, ReadError> {
        let mut text = Vec::new();
        let mut depth = 0_u64;
        let mut in_string = false;
        let mut is_escaped = false;
        loop {
            let chunk = self.chunk()?;
            let end = chunk.iter().position(|byte| {
                match (in_string, byte) {
                    _ if is_escaped => is_escaped = false,
                    (true, b'\\') => is_escaped = true,
                    (_, b'"') => in_string = !in_string,
                    (false, b'{') => depth += 1,
                    (false, b'}') => depth -= 1,
                    _ => {}
                }
                depth == 0
            });
            let length = end.map_or(chunk.len(), |end| end + 1);
            text.extend_from_slice(&chunk[..length]);
            self.input.consume(length);
            if end.is_some() || length == 0 || text.len() as u64 >= MAX_LINE {
                return Ok(text);
            }
        }
    }
}

/// Parses the object at the start of `bytes`. Returns the event and the length of the object.
fn parse(bytes: &[u8], start: LineCounter) -> Result<(IndexedEvent, usize), String> {
    let text = ObjectText { bytes, start };
    let (Members(members), length) = text.members()?;
    let mut fields = Fields::default();
    let mut error = "";
    let mut other_keys = Vec::<&str>::new();
    for (key, raw) in members {
        let key = text.string(key)?;
        let value = text.value(raw, 0)?;
        let Some(field) = Field::named(&key) else {
            let mut etcd_keys = ETCD_KEYS.into_iter().flatten();
            other_keys.extend(etcd_keys.find(|known| known.eq_ignore_ascii_case(&key)));
            continue;
        };
        if field == Field::Error {
            error = raw.get();
        }
        fields.put(field, value)?;
    }
    let has_all = |keys: &&[&str]| keys.iter().all(|key| other_keys.contains(key));
    if !fields.has(Field::Process) && ETCD_KEYS.iter().any(has_all) {
        return Err(
            "the file has the format of an etcd robustness report, which is not supported: check it with \
                    etcd's robustness tests, or convert each operation to two events with the keys process, type, f \
                    and value"
                .to_string(),
        );
    }
    Ok((fields.event(start.line, |_| error.into())?, length))
}
