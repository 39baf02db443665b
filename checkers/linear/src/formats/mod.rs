//! Operation histories: events, readers and writers.
//!
//! An [`OpEvent`] is one event of a history, with the same fields as in Jepsen. Each event is either the invocation of
//! an operation or its completion (`ok`, `fail` or `info`). A [`Reader`] reads events from EDN, Jepsen's text log or
//! JSON. A [`Writer`] writes EDN, JSON Lines or a Chrome trace.
//!
//! The memory usage of a reader depends only on the longest line or event. An error names the first malformed line.
//!
//! Readers accept a truncated file only if the file ends between two events. After the last event of a truncated file,
//! [`Reader::truncation_reason`] describes what is missing.
mod bytes;
mod decoding;
mod edn;
mod edn_tags;
mod edn_writer;
mod fields;
mod jepsen_log;
mod json_lines;
mod json_object;
mod json_writer;
mod lines;
mod numbers;
mod order;
mod reader;
mod trace_writer;
mod writer;

pub use decoding::decode_text;
pub use lines::ReadError;
pub use order::{OrderBy, OrderedReader};
pub use reader::{Format, Reader, detect_format};
use std::fmt;
pub use writer::{OutputFormat, Writer};

/// Argument or result of an operation.
///
/// Readers convert each value to a canonical form, so `==` follows the equality rules of the input format. For example,
/// `1` and `1.0` are equal in JSON, but not in EDN.
///
/// The `Display` implementation formats the value as EDN.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Value {
    /// No value, written as `nil` in EDN and as `null` in JSON.
    #[default]
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// Integer of at most 64 bits.
    Int(i64),
    /// Number that is not an `i64`, stored as normalised text such as `1.5`, `1/3` or `2.5M`.
    Number(Box<str>),
    /// String.
    Text(Box<str>),
    /// EDN keyword, without its colon.
    Keyword(Box<str>),
    /// EDN symbol, character or regular expression, in EDN syntax.
    Literal(Box<str>),
    /// EDN vector or list, or JSON array.
    List(Vec<Value>),
    /// EDN set, with sorted elements.
    Set(Box<[Value]>),
    /// EDN map or JSON object, sorted by key.
    Map(Box<[(Value, Value)]>),
    /// EDN value with a tag, for example `#uuid "..."`.
    Tagged(Box<(Box<str>, Value)>),
}

impl Value {
    /// Creates a set from elements in any order.
    fn set_from_elements(mut elements: Vec<Value>) -> Value {
        elements.sort_unstable();
        Value::Set(elements.into())
    }

    /// Creates a map from entries in any order.
    fn map_from_entries(mut entries: Vec<(Value, Value)>) -> Value {
        entries.sort_unstable();
        Value::Map(entries.into())
    }

    /// Returns the elements of a list or set.
    pub(crate) fn elements(&self) -> Option<&[Value]> {
        match self {
            Value::List(elements) => Some(elements),
            Value::Set(elements) => Some(elements),
            Value::Tagged(tagged) => tagged.1.elements(),
            _ => None,
        }
    }

    /// Converts a keyword or symbol to a string. Other values are unchanged.
    fn into_name(self) -> Value {
        match self {
            Value::Keyword(name) | Value::Literal(name) => Value::Text(name),
            other => other,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&edn_writer::text(self))
    }
}

/// Process that caused an event.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Process {
    /// Client, identified by its number. A client executes one operation at a time.
    Client(i64),
    /// Process that has a name instead of a number, such as the nemesis. Except for the nemesis, such a process is
    /// treated as a client if it invokes operations.
    Other(Box<str>),
}

impl Process {
    /// Returns `true` if the process is the nemesis, which injects faults.
    pub fn is_nemesis(&self) -> bool {
        matches!(self, Process::Other(name) if name.strip_prefix(':').unwrap_or(name).eq_ignore_ascii_case("nemesis"))
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Process::Client(number) => number.fmt(f),
            Process::Other(name) => name.fmt(f),
        }
    }
}

/// Type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// The operation is invoked.
    Invoke,
    /// The operation succeeded.
    Ok,
    /// The operation had no effect, and will never take effect.
    Fail,
    /// The outcome is unknown: the operation may take effect at any later time, or never.
    Info,
}

impl EventKind {
    /// Returns the name of this event type in histories, such as `invoke` or `ok`.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Invoke => "invoke",
            EventKind::Ok => "ok",
            EventKind::Fail => "fail",
            EventKind::Info => "info",
        }
    }
}

/// Invocation or completion of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpEvent {
    /// Line number of the event in the file, counted from 1. The number is 0 if the event was not read from a file.
    pub line: u64,
    /// Time of the event in nanoseconds since the start of the recording, if known.
    pub time: Option<u64>,
    /// Process that invoked or completed the operation.
    pub process: Process,
    /// Type of the event: an invocation, or a completion with its outcome.
    pub kind: EventKind,
    /// Name of the operation, for example `read`, `write` or `acquire`.
    pub f: Box<str>,
    /// Key that identifies the accessed object. `None` if the event has no key, or if the key is part of the field
    /// `value`.
    pub key: Option<Value>,
    /// Argument of an invocation, or result of a completion.
    pub value: Value,
    /// Reason for the outcome `fail` or `info`.
    pub error: Option<Box<str>>,
}

impl OpEvent {
    /// Creates an event that has no line, time, key or error.
    pub fn new(process: Process, kind: EventKind, f: &str, value: Value) -> OpEvent {
        OpEvent {
            line: 0,
            time: None,
            process,
            kind,
            f: f.into(),
            key: None,
            value,
            error: None,
        }
    }
}
