//! Reader for all input formats, and format detection.
use super::decoding::{Decoded, decode};
use super::fields::IndexedEvent;
use super::lines::ReadError;
use super::{OpEvent, edn, jepsen_log, json_lines};
use std::fmt;
use std::io::Read;
use std::str::FromStr;

/// Input format of a [`Reader`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// EDN maps: Jepsen's `history.edn`, Knossos' examples, and the key-value logs of porcupine.
    Edn,
    /// Jepsen's text log, `jepsen.log`.
    JepsenLog,
    /// JSON objects: one per line, or all in one array, as elle-cli expects them.
    JsonLines,
}

impl Format {
    /// All input formats.
    pub const ALL: [Format; 3] = [Format::Edn, Format::JepsenLog, Format::JsonLines];

    /// Returns the name that selects this input format on the command line, for example `edn`.
    pub fn name(self) -> &'static str {
        match self {
            Format::Edn => "edn",
            Format::JepsenLog => "jepsen-log",
            Format::JsonLines => "jsonl",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Format {
    type Err = String;
    fn from_str(s: &str) -> Result<Format, String> {
        let name = if s.eq_ignore_ascii_case("json") { "jsonl" } else { s };
        let found = Format::ALL
            .into_iter()
            .find(|format| format.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let all = Format::ALL.map(Format::name).join(", ");
            format!("unknown format '{s}': expected {all}")
        })
    }
}

/// Detects the format of a file from its first few thousand bytes. Returns `None` if the format is unknown.
pub fn detect_format(start: &[u8]) -> Option<Format> {
    let mut text = Vec::new();
    decode(start).read_to_end(&mut text).ok()?;
    let start = text.trim_ascii_start();
    let rest = start.get(1..).unwrap_or_default().trim_ascii_start();
    let second = rest.first();
    match start.first()? {
        b'{' if is_json_object(start) => Some(Format::JsonLines),
        b'[' if is_json_object(rest) => Some(Format::JsonLines),
        b'{' | b';' | b'^' => Some(Format::Edn),
        b'[' | b'(' if matches!(second, None | Some(b'{' | b'#' | b';' | b'^' | b']' | b')')) => Some(Format::Edn),
        b'#' if matches!(start.get(1), Some(b'_' | b':' | b'a'..=b'z' | b'A'..=b'Z')) => Some(Format::Edn),
        _ => {
            let has = |word: &[u8]| {
                start
                    .windows(word.len())
                    .any(|window| window.eq_ignore_ascii_case(word))
            };
            let is_log = start.windows(4).any(|window| window == b"INFO") || has(b"jepsen") || has(b":invoke");
            is_log.then_some(Format::JepsenLog)
        }
    }
}

/// Returns `true` if the text starts with a brace, a string and a colon, as a JSON object does. A colon that starts an
/// EDN keyword does not count.
fn is_json_object(start: &[u8]) -> bool {
    if !start
        .strip_prefix(b"{")
        .is_some_and(|rest| rest.trim_ascii_start().starts_with(b"\""))
    {
        return false;
    }
    let rest = start.splitn(3, |byte| *byte == b'"').nth(2).unwrap_or(b":");
    match rest.trim_ascii_start() {
        [b':', next, ..] if rest[0] != b':' => !next.is_ascii_alphabetic(),
        other => other.first().is_none_or(|byte| *byte == b':'),
    }
}

enum Inner<R> {
    Edn(edn::Reader<R>),
    JepsenLog(jepsen_log::Reader<R>),
    JsonLines(json_lines::Reader<R>),
}

/// Reads a history event by event. After an error, the reader must not be used again.
///
/// ```
/// use splitbrain_linear::formats::{Format, Process, Reader};
///
/// let text = "{:process 3, :type :invoke, :f :write, :value 7}";
/// let mut reader = Reader::new(text.as_bytes(), Format::Edn);
/// let event = reader.next().expect("the file has one event")?;
/// assert_eq!((event.process, &*event.f), (Process::Client(3), "write"));
/// assert!(reader.next().is_none());
/// # Ok::<(), splitbrain_linear::formats::ReadError>(())
/// ```
pub struct Reader<R>(Inner<Decoded<R>>);

impl<R: Read> Reader<R> {
    /// Creates a reader for an input in this format. The text is UTF-8, or UTF-16 with a byte order mark. The reader
    /// buffers the input.
    pub fn new(input: R, format: Format) -> Reader<R> {
        let input = decode(input);
        Reader(match format {
            Format::Edn => Inner::Edn(edn::Reader::new(input)),
            Format::JepsenLog => Inner::JepsenLog(jepsen_log::Reader::new(input)),
            Format::JsonLines => Inner::JsonLines(json_lines::Reader::new(input)),
        })
    }

    pub(super) fn next_indexed(&mut self) -> Result<Option<IndexedEvent>, ReadError> {
        match &mut self.0 {
            Inner::Edn(reader) => reader.next_event(),
            Inner::JepsenLog(reader) => Ok(reader.next_event()?.map(|event| (event, Default::default()))),
            Inner::JsonLines(reader) => reader.next_event(),
        }
    }

    /// Returns why the file is incomplete, or `None` if it is complete. Call this function only after the last event
    /// was read.
    pub fn truncation_reason(&self) -> Option<&'static str> {
        match &self.0 {
            Inner::Edn(reader) if reader.truncated => Some("the closing bracket is missing"),
            Inner::JsonLines(reader) if reader.is_truncated() => Some("the closing bracket is missing"),
            Inner::JepsenLog(reader) if reader.truncated => {
                Some("the last line has no newline, so its value may be incomplete")
            }
            _ => None,
        }
    }
}

impl<R: Read> Iterator for Reader<R> {
    type Item = Result<OpEvent, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_indexed().transpose()?.map(|(event, _)| event))
    }
}
