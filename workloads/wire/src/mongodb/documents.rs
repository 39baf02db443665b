//! Reads the fields of BSON documents, and shows documents as JSON.

use crate::decoder::{MALFORMED, Result};
use crate::event::Unreadable;
use crate::line::Line;
use bson::spec::BinarySubtype;
use bson::{RawArray, RawBsonRef, RawDocument};
use std::ops::Range;

/// The server accepts no deeper message.
const MAX_DEPTH: usize = 200;

/// A number of any type, or a boolean as 0 or 1.
pub fn number(document: &RawDocument, key: &str) -> Option<i64> {
    match document.get(key).ok()?? {
        RawBsonRef::Int32(number) => Some(number.into()),
        RawBsonRef::Int64(number) => Some(number),
        RawBsonRef::Double(number) => Some(number as i64),
        RawBsonRef::Boolean(truth) => Some(truth.into()),
        _ => None,
    }
}

pub fn has(document: &RawDocument, key: &str) -> bool {
    matches!(document.get(key), Ok(Some(_)))
}

/// The documents in an array.
pub fn array<'a>(document: &'a RawDocument, key: &str) -> Vec<&'a RawDocument> {
    let items = document.get_array(key).into_iter().flatten();
    items.map_while(|item| item.ok()?.as_document()).collect()
}

pub fn first(document: &RawDocument) -> Result<(&str, RawBsonRef<'_>)> {
    let (key, value) = document.iter().next().ok_or(MALFORMED)?.or(Err(MALFORMED))?;
    Ok((key.as_str(), value))
}

/// Shows a document without the fields `hidden`.
pub fn show(document: &RawDocument, hidden: &[&str], depth: usize, line: &mut Line) -> Result<()> {
    let mut separator = "";
    line.push("{");
    for field in document {
        let (key, value) = field.or(Err(MALFORMED))?;
        if !hidden.contains(&key.as_str()) {
            line.push(std::mem::replace(&mut separator, ", "));
            string(key.as_str(), line);
            line.push(": ");
            match value {
                RawBsonRef::Array(items) if key.as_str() == "$in" => {
                    let places = show_array(items, depth + 1, line)?;
                    line.batches.push(vec![places]);
                }
                _ => show_value(value, depth + 1, line)?,
            }
        }
    }
    line.push("}");
    Ok(())
}

fn string(text: &str, line: &mut Line) {
    line.quoted(text.as_bytes(), b'"', "\\\"");
}

/// Returns the place of each item.
fn show_array(items: &RawArray, depth: usize, line: &mut Line) -> Result<Vec<Range<usize>>> {
    let mut places = Vec::new();
    line.push("[");
    for item in items {
        line.push(if places.is_empty() { "" } else { ", " });
        let start = line.text().len();
        show_value(item.or(Err(MALFORMED))?, depth + 1, line)?;
        places.extend((!line.is_full()).then(|| start..line.text().len()));
    }
    line.push("]");
    Ok(places)
}

fn show_value(value: RawBsonRef, depth: usize, line: &mut Line) -> Result<()> {
    match value {
        _ if line.is_full() => {}
        _ if depth > MAX_DEPTH => return Err(Unreadable::Limit),
        RawBsonRef::Document(document) => show(document, &[], depth, line)?,
        RawBsonRef::Array(items) => drop(show_array(items, depth, line)?),
        RawBsonRef::String(text) | RawBsonRef::Symbol(text) | RawBsonRef::JavaScriptCode(text) => string(text, line),
        RawBsonRef::RegularExpression(regex) => string(regex.pattern.as_str(), line),
        RawBsonRef::Int32(number) => line.show(number),
        RawBsonRef::Int64(number) => line.show(number),
        RawBsonRef::Double(number) => line.show(number),
        RawBsonRef::Decimal128(number) => line.show(number),
        RawBsonRef::Boolean(truth) => line.show(truth),
        RawBsonRef::ObjectId(id) => string(&id.to_hex(), line),
        RawBsonRef::Timestamp(stamp) => line.show((u64::from(stamp.time) << 32) | u64::from(stamp.increment)),
        RawBsonRef::DateTime(time) => match time.try_to_rfc3339_string() {
            Ok(text) => string(&text, line),
            Err(_) => line.show(time.timestamp_millis()),
        },
        RawBsonRef::Binary(binary) => {
            line.push("\"");
            match binary.subtype {
                BinarySubtype::Uuid => line.uuid(binary.bytes),
                _ => line.hex(binary.bytes),
            }
            line.push("\"");
        }
        _ => line.push("null"),
    }
    Ok(())
}
