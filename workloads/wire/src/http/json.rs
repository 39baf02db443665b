//! Splits JSON into its parts. Each part is a slice of the text, so its place in a line is known.

use serde_json::Deserializer;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A line has `\xNN` for a byte that is no text, which JSON does not allow. The result has the same length.
fn readable(text: &str) -> Cow<'_, str> {
    match text.contains(r"\x") {
        true => text.replace(r"\\", "__").replace(r"\x", "__").into(),
        false => text.into(),
    }
}

/// The part of `text` that has the place of `part` in `copy`.
fn original<'a>(text: &'a str, copy: &str, part: &RawValue) -> &'a str {
    let start = part.get().as_ptr().addr() - copy.as_ptr().addr();
    &text[start..start + part.get().len()]
}

/// The objects and arrays at the start of `text`.
pub fn documents(text: &str) -> Vec<&str> {
    let copy = readable(text);
    let values = Deserializer::from_str(&copy).into_iter().map_while(Result::ok);
    let values = values.map(|value| original(text, &copy, value));
    values.take_while(|value| value.starts_with(['[', '{'])).collect()
}

/// Another value than an array has none.
pub fn items(value: &str) -> Vec<&str> {
    let copy = readable(value);
    let items: Vec<&RawValue> = serde_json::from_str(&copy).unwrap_or_default();
    items.into_iter().map(|item| original(value, &copy, item)).collect()
}

/// The names and the values. Another value than an object has none.
pub fn members(value: &str) -> Vec<(String, &str)> {
    let copy = readable(value);
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(&copy).unwrap_or_default();
    let members = members.into_iter();
    members.map(|(name, own)| (name, original(value, &copy, own))).collect()
}
