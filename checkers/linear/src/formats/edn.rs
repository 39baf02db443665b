//! Reads EDN histories of Jepsen and Knossos.
//!
//! ```text
//! [{:process 0, :type :invoke, :f :write, :value 3, :index 0, :time 12}   ; a comment
//!  {:process :nemesis, :type :info, :f :start, :value nil}]
//! ```
//!
//! A file contains one map per event. The maps may be enclosed in a single vector or list. Comments, discarded forms
//! (`#_`), metadata (`^`) and the tags of the history and its events (`#jepsen.history.Op`) are skipped. Keys are
//! keywords, strings or symbols. Unknown keys are ignored. Keys with a namespace, such as `:op/type`, count only in an
//! event that has no plain key `:process`.
//!
//! Values keep their types and tags, and are compared by Clojure's rules of equality. For example, a list is equal to a
//! vector with the same elements, but a keyword is not equal to a string.
//!
//! Caveat: only the tags in [`edn_tags`] are interpreted. For example, two `#inst` values differ if they spell the same
//! instant differently.
use super::bytes::{Bytes, TRUNCATED};
use super::fields::{Field, Fields, IndexedEvent};
use super::lines::ReadError;
use super::{Value, edn_tags, numbers};
use std::io::BufRead;

const MAX_DEPTH: u32 = 100;

/// Read position relative to the vector or list that contains the events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// No event was read yet.
    Start,
    /// The reader is inside a vector or list, which ends with this closing bracket.
    InsideBrackets(u8),
    /// The file is a sequence of maps without brackets around it.
    NoBrackets,
    /// The closing bracket was read.
    AfterBrackets,
}

/// Key in the map of an event.
enum Key {
    Plain(Field),
    WithNamespace(Field),
    Unknown,
}

impl Key {
    fn named(name: &str) -> Key {
        if let Some(field) = Field::named(name) {
            return Key::Plain(field);
        }
        match name.split_once('/').map(|(space, name)| (space, Field::named(name))) {
            // In a namespaced map, `_` stands for no namespace.
            Some(("_", Some(field))) => Key::Plain(field),
            Some((_, Some(field))) => Key::WithNamespace(field),
            _ => Key::Unknown,
        }
    }
}

/// Reader of EDN histories.
pub(super) struct Reader<R> {
    bytes: Bytes<R>,
    position: Position,
    /// Whether the closing bracket at the end of the file is missing.
    pub(super) truncated: bool,
}

/// Parses the first EDN form in `text`. Returns the value of the form and its length in bytes.
pub(super) fn first(text: &str) -> Result<(Value, usize), String> {
    let mut reader = Reader::new(text.as_bytes());
    match reader.form(0) {
        Ok(value) => Ok((value, reader.bytes.offset())),
        Err(ReadError::Malformed { reason, .. }) if reason == TRUNCATED => Err("the value is incomplete".to_string()),
        Err(ReadError::Malformed { reason, .. }) => Err(reason),
        Err(other) => Err(other.to_string()),
    }
}

impl<R: BufRead> Reader<R> {
    pub(super) fn new(input: R) -> Reader<R> {
        Reader {
            bytes: Bytes::new(input),
            position: Position::Start,
            truncated: false,
        }
    }

    pub(super) fn next_event(&mut self) -> Result<Option<IndexedEvent>, ReadError> {
        loop {
            self.bytes.start_event();
            self.skip_blank(0)?;
            if self.position == Position::Start && self.bytes.peek()?.is_some() {
                self.skip_prefixes(0)?;
                self.bytes.require()?;
            }
            let Some(byte) = self.bytes.peek()? else {
                self.truncated = matches!(self.position, Position::InsideBrackets(_));
                return Ok(None);
            };
            match (byte, self.position) {
                (_, Position::AfterBrackets) => return Err(self.bytes.expected("the end of the file")),
                (b'[', Position::Start) => self.enter(b']'),
                (b'(', Position::Start) => self.enter(b')'),
                (close, Position::InsideBrackets(bracket)) if close == bracket => {
                    self.bytes.bump();
                    self.position = Position::AfterBrackets;
                }
                (b'{' | b'#' | b'^', _) => {
                    if self.position == Position::Start {
                        self.position = Position::NoBrackets;
                    }
                    return self.event().map(Some);
                }
                _ => return Err(self.bytes.expected("an event ('{')")),
            }
        }
    }

    fn enter(&mut self, close: u8) {
        self.bytes.bump();
        self.position = Position::InsideBrackets(close);
    }

    fn event(&mut self) -> Result<IndexedEvent, ReadError> {
        self.skip_prefixes(0)?;
        self.bytes.start_event();
        let line = self.bytes.line();
        if self.bytes.peek()? != Some(b'{') {
            return Err(self.bytes.expected("an event ('{')"));
        }
        self.bytes.bump();
        let malformed = |reason| ReadError::Malformed { line, reason };
        let mut fields = Fields::default();
        let mut with_namespace = Vec::new();
        loop {
            self.skip_blank(0)?;
            if self.bytes.require()? == b'}' {
                self.bytes.bump();
                break;
            }
            let field = self.key()?;
            self.skip_blank(0)?;
            if self.bytes.require()? == b'}' {
                return Err(self.bytes.expected("a value after the key"));
            }
            let value = self.form(1)?;
            match field {
                Key::Plain(field) => fields.put(field, value).map_err(malformed)?,
                Key::WithNamespace(field) => with_namespace.push((field, value)),
                Key::Unknown => {}
            }
        }
        if !fields.has(Field::Process) {
            for (field, value) in with_namespace {
                fields.put(field, value).map_err(malformed)?;
            }
        }
        fields.event(line, |value| value.to_string().into()).map_err(malformed)
    }

    /// Reads a key of an event's map. Keywords are read without a memory allocation.
    fn key(&mut self) -> Result<Key, ReadError> {
        if self.bytes.peek()? == Some(b':') {
            let name = self.bytes.token()?;
            return Ok(Key::named(&name[1..]));
        }
        Ok(match self.form(1)?.into_name() {
            Value::Text(name) => Key::named(&name),
            _ => Key::Unknown,
        })
    }

    /// Skips tags and metadata before a form.
    fn skip_prefixes(&mut self, depth: u32) -> Result<(), ReadError> {
        loop {
            self.skip_blank(depth)?;
            match self.bytes.peek()? {
                Some(b'^') => {
                    self.bytes.bump();
                    self.form(depth + 1)?;
                }
                Some(b'#') => _ = self.tag()?,
                _ => return Ok(()),
            }
        }
    }

    /// Skips whitespace, commas, comments and discarded forms.
    fn skip_blank(&mut self, depth: u32) -> Result<(), ReadError> {
        loop {
            match self.bytes.peek()? {
                Some(b' ' | b'\t' | b'\n' | b'\r' | b',' | 0x0b | 0x0c) => self.bytes.bump(),
                Some(b';') => self.bytes.skip_line()?,
                Some(b'#') if self.bytes.second()? == Some(b'_') => {
                    self.bytes.bump();
                    self.bytes.bump();
                    self.form(depth + 1)?;
                }
                _ => return Ok(()),
            }
        }
    }

    fn form(&mut self, depth: u32) -> Result<Value, ReadError> {
        if depth > MAX_DEPTH {
            return Err(self
                .bytes
                .invalid(&format!("values are nested deeper than {MAX_DEPTH} levels")));
        }
        loop {
            self.skip_blank(depth)?;
            return match self.bytes.require()? {
                b'"' => self.bytes.string().map(|text| Value::Text(text.into())),
                b'\\' => self.bytes.character().map(character),
                b'[' => self.list(b']', depth).map(Value::List),
                b'(' => self.list(b')', depth).map(Value::List),
                b'{' => self.map(depth),
                b'^' => {
                    self.bytes.bump();
                    self.form(depth + 1)?;
                    continue;
                }
                b'#' => match self.bytes.second()? {
                    Some(b'{') => {
                        self.bytes.bump();
                        self.list(b'}', depth).map(Value::set_from_elements)
                    }
                    Some(b'"') => {
                        self.bytes.bump();
                        self.bytes
                            .regex()
                            .map(|text| Value::Literal(format!("#\"{text}\"").into()))
                    }
                    Some(b'#') => self.bytes.token().map(|token| Value::Number(token.into())),
                    Some(b'\'') => self.bytes.token().map(|var| Value::Literal(var.into())),
                    _ => Ok(edn_tags::apply(self.tag()?.into(), self.form(depth + 1)?)),
                },
                b']' | b')' | b'}' => Err(self.bytes.expected("a value")),
                b'@' | b'`' | b'~' => Err(self.bytes.expected("data instead of code")),
                _ => self.atom(),
            };
        }
    }

    fn tag(&mut self) -> Result<&str, ReadError> {
        self.bytes.bump();
        let byte = self.bytes.require()?;
        if !byte.is_ascii_alphabetic() && byte != b':' {
            return Err(self.bytes.expected("a tag after '#'"));
        }
        self.bytes.token()
    }

    fn list(&mut self, close: u8, depth: u32) -> Result<Vec<Value>, ReadError> {
        self.bytes.bump();
        let mut items = Vec::new();
        loop {
            self.skip_blank(depth)?;
            if self.bytes.require()? == close {
                self.bytes.bump();
                return Ok(items);
            }
            items.push(self.form(depth + 1)?);
        }
    }

    fn map(&mut self, depth: u32) -> Result<Value, ReadError> {
        self.bytes.bump();
        let mut pairs = Vec::new();
        loop {
            self.skip_blank(depth)?;
            if self.bytes.require()? == b'}' {
                self.bytes.bump();
                return Ok(Value::map_from_entries(pairs));
            }
            let key = self.form(depth + 1)?;
            self.skip_blank(depth)?;
            if self.bytes.require()? == b'}' {
                return Err(self.bytes.expected("a value after the key"));
            }
            let value = self.form(depth + 1)?;
            pairs.push((key, value));
        }
    }

    /// Parses a single token: a keyword, a symbol, a number, a boolean or `nil`.
    fn atom(&mut self) -> Result<Value, ReadError> {
        let token = self.bytes.token()?;

        Ok(match token {
            "nil" | "Nil" | "NIL" => Value::Nil,
            "true" | "True" | "TRUE" => Value::Bool(true),
            "false" | "False" | "FALSE" => Value::Bool(false),
            ":" => return Err(self.bytes.invalid("a keyword has no name")),
            _ if token.starts_with(':') => Value::Keyword(token[1..].into()),
            _ if !starts_like_number(token) => Value::Literal(token.into()),
            _ => match numbers::from_edn(token) {
                Some(number) => number,
                None => {
                    let reason = format!("invalid number '{}'", token.chars().take(40).collect::<String>());
                    return Err(self.bytes.malformed(reason));
                }
            },
        })
    }
}

fn starts_like_number(token: &str) -> bool {
    let unsigned = token.strip_prefix(['+', '-']).unwrap_or(token);
    unsigned.starts_with(|c: char| c.is_ascii_digit())
}

fn character(c: char) -> Value {
    let spelling = match c {
        '\n' => "\\newline".to_string(),
        ' ' => "\\space".to_string(),
        _ if c.is_control() => format!("\\u{:04x}", c as u32),
        _ => format!("\\{c}"),
    };
    Value::Literal(spelling.into())
}
