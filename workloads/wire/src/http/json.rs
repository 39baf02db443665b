//! Splits JSON into its parts. Each part is a slice of the text, so its place in a line is known.

use crate::batch;

/// The objects and arrays at the start of `text`.
pub fn documents(text: &str) -> Vec<&str> {
    let mut documents = Vec::new();
    let mut rest = text.trim_start();
    while let Some((_, end)) = batch::items(rest, 0, b'"').filter(|_| rest.starts_with(['[', '{'])) {
        documents.push(&rest[..end]);
        rest = rest[end..].trim_start();
    }
    documents
}

fn parts(value: &str, open: char) -> Vec<&str> {
    let found = value.starts_with(open).then(|| batch::items(value, 0, b'"'));
    let (places, _) = found.flatten().unwrap_or_default();
    places.into_iter().map(|place| &value[place]).collect()
}

/// Another value than an array has none.
pub fn items(value: &str) -> Vec<&str> {
    parts(value, '[')
}

/// The names and the values. Another value than an object has none.
pub fn members(value: &str) -> Vec<(String, &str)> {
    let members = parts(value, '{').into_iter().filter_map(|member| {
        let (name, value) = member.strip_prefix('"')?.split_once('"')?;
        Some((name.into(), value.trim_start().strip_prefix(':')?.trim_start()))
    });
    members.collect()
}
