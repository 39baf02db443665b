//! Reads Protocol Buffers without their schema.

use crate::cursor::Cursor;
use crate::decoder::{MALFORMED, Result};
use crate::line::Line;
use serde_json::{Map, Value};

/// The deepest message that is shown with its fields.
const MAX_DEPTH: usize = 12;

/// The value of a field.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    Number(u64),
    /// A text, bytes or a message.
    Bytes(&'a [u8]),
}

fn varint(fields: &mut Cursor) -> Result<u64> {
    let last = fields.0.iter().position(|byte| *byte < 0x80).ok_or(MALFORMED)?;
    let digits = fields.take(last + 1)?.iter();
    Ok(digits.rfold(0, |sum, byte| (sum << 7) | u64::from(byte & 0x7f)))
}

/// Returns the fields of a message with their numbers.
pub fn fields(message: &[u8]) -> Result<Vec<(u64, Content<'_>)>> {
    let mut rest = Cursor(message);
    let mut found = Vec::new();
    while !rest.0.is_empty() {
        let tag = varint(&mut rest)?;
        let content = match tag & 7 {
            0 => Content::Number(varint(&mut rest)?),
            1 => Content::Number(rest.little(8)?),
            2 => {
                let length = varint(&mut rest)?;
                Content::Bytes(rest.take(length as usize)?)
            }
            5 => Content::Number(rest.little(4)?),
            _ => return Err(MALFORMED),
        };
        found.push((tag >> 3, content));
    }
    Ok(found)
}

/// Shows a message as an object whose names are the numbers of its fields. Empty fields are left out.
pub fn to_json(message: &[u8]) -> Result<Value> {
    object(message, 0)
}

fn object(message: &[u8], depth: usize) -> Result<Value> {
    let mut object = Map::new();
    for (number, content) in fields(message)? {
        let value = match content {
            Content::Number(number) => number.cast_signed().into(),
            Content::Bytes([]) => continue,
            Content::Bytes(bytes) => text_or_object(bytes, depth + 1),
        };
        match object.entry(number.to_string()).or_insert(Value::Null) {
            first @ Value::Null => *first = value,
            Value::Array(items) => items.push(value),
            second => *second = Value::Array(vec![second.take(), value]),
        }
    }
    Ok(object.into())
}

/// The first byte of a message is nearly always a control character.
fn text_or_object(bytes: &[u8], depth: usize) -> Value {
    let is_text = str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control));
    let nested = (!is_text && depth < MAX_DEPTH).then(|| object(bytes, depth).ok());
    nested.flatten().unwrap_or_else(|| Line::of(bytes).finish().into())
}
