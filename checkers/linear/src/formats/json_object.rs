//! Reads the JSON object of one event with serde_json.
//!
//! serde_json rounds a number to a float unless the number is a 64-bit integer, so two different ids could become
//! equal. Each value is therefore read as a [`RawValue`], and [`numbers`] converts the original digits.
//!
//! Caveat: serde_json scans a value once for each array or object around it. [`MAX_DEPTH`] bounds this work.
use super::lines::{HAS_NO_BREAK_SPACE, LineCounter, NO_BREAK_SPACE, NOT_UTF8};
use super::{Value, numbers};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// Maximum nesting depth of arrays and objects.
const MAX_DEPTH: usize = 100;
/// Maximum length of the unexpected text in an error message.
const MAX_QUOTED_BYTES: usize = 12;

/// Keys and values of an object in their order. Unlike a map, the list keeps duplicate keys.
pub(super) struct Members<'a>(pub Vec<(&'a RawValue, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Members<'a>, D::Error> {
        deserializer.deserialize_map(Members(Vec::with_capacity(8)))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Members<'a>, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Text that starts with an object. Each [`RawValue`] that a method receives must be a part of this text.
pub(super) struct ObjectText<'a> {
    pub bytes: &'a [u8],
    /// Position of the first byte in the file.
    pub start: LineCounter,
}

impl<'a> ObjectText<'a> {
    /// Checks the syntax of the object. Returns its members and its length in bytes.
    pub(super) fn members(&self) -> Result<(Members<'a>, usize), String> {
        let mut objects = serde_json::Deserializer::from_slice(self.bytes).into_iter();
        let members = objects.next().ok_or("expected an object")?;
        let members = members.map_err(|error| self.describe_syntax_error(&error))?;
        Ok((members, objects.byte_offset()))
    }

    /// Converts a key, or a value that is a string.
    pub(super) fn string(&self, raw: &'a RawValue) -> Result<Cow<'a, str>, String> {
        let quoted = raw.get();
        if !quoted.bytes().any(|byte| byte == b'\\') {
            return Ok(Cow::Borrowed(&quoted[1..quoted.len() - 1]));
        }
        // The check of the syntax has found all other errors.
        serde_json::from_str(quoted).map_err(|_| self.error_at(raw, "incomplete surrogate pair in the string"))
    }

    /// Converts a value. `depth` is 0 for a field of the event.
    pub(super) fn value(&self, raw: &'a RawValue, depth: usize) -> Result<Value, String> {
        if depth > MAX_DEPTH {
            return Err(self.error_at(raw, &format!("values are nested deeper than {MAX_DEPTH} levels")));
        }
        let text = raw.get();
        let invalid = |error: serde_json::Error| self.error_at(raw, &error.to_string());
        Ok(match text.as_bytes() {
            b"null" => Value::Nil,
            b"true" => Value::Bool(true),
            b"false" => Value::Bool(false),
            [b'"', ..] => Value::Text(self.string(raw)?.into()),
            [b'[', ..] => {
                let elements: Vec<&RawValue> = serde_json::from_str(text).map_err(invalid)?;
                let mut values = Vec::with_capacity(elements.len());
                for element in elements {
                    values.push(self.value(element, depth + 1)?);
                }
                Value::List(values)
            }
            [b'{', ..] => {
                let Members(members) = serde_json::from_str(text).map_err(invalid)?;
                let mut entries = Vec::with_capacity(members.len());
                for (key, value) in members {
                    entries.push((Value::Text(self.string(key)?.into()), self.value(value, depth + 2)?));
                }
                Value::map_from_entries(entries)
            }
            _ => numbers::from_json(text).ok_or_else(|| self.error_at(raw, "expected a smaller exponent"))?,
        })
    }

    fn error_at(&self, raw: &RawValue, reason: &str) -> String {
        let offset = raw.get().as_ptr().addr() - self.bytes.as_ptr().addr();
        format!("{reason} at {}", self.position(offset))
    }

    /// Replaces the position in the error, which counts from the start of the object, by the position in the file.
    fn describe_syntax_error(&self, error: &serde_json::Error) -> String {
        let message = error.to_string();
        let reason = message.trim_end_matches(&format!(" at line {} column {}", error.line(), error.column()));
        if error.is_eof() {
            return format!("the file ends within the event ({reason})");
        }
        let lines = self.bytes.split_inclusive(|byte| *byte == b'\n');
        let line_start: usize = lines.take(error.line().saturating_sub(1)).map(<[u8]>::len).sum();
        let offset = (line_start + error.column()).saturating_sub(1);
        let position = self.position(offset);
        if str::from_utf8(self.bytes).is_err_and(|invalid| invalid.valid_up_to() == offset) {
            return format!("at {position}, {NOT_UTF8}");
        }
        let rest = &self.bytes[offset..];
        let next = String::from_utf8_lossy(&rest[..rest.len().min(MAX_QUOTED_BYTES)]);
        let found = match next.split(['\n', '\r']).next().unwrap_or_default() {
            "" => "found the end of the line".to_string(),
            text if text.starts_with(NO_BREAK_SPACE) => HAS_NO_BREAK_SPACE.to_string(),
            text => format!("found '{text}'"),
        };
        format!("{reason} at {position}, {found}")
    }

    /// Describes where a byte of the text is in the file. The line is named only if it is not the first line of the
    /// text.
    fn position(&self, offset: usize) -> String {
        let mut position = self.start;
        position.count_all(&self.bytes[..offset]);
        match position.line == self.start.line {
            true => format!("byte {}", position.column + 1),
            false => format!("byte {} of line {}", position.column + 1, position.line),
        }
    }
}
