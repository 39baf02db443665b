//! Finds the idempotency key of a request: the value by which its receiver can recognise a repetition.

use super::json;
use crate::decoder::lists;
use crate::event::{Protocol, Request};
use httparse::Header;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

/// The names of keys that do not say so. `X-Request-Id` only traces a request.
const HEADERS: &str = "paypal-request-id repeatability-request-id x-amz-client-token x-amzn-client-token \
    x-line-retry-key";
/// `client_token` is not among them, because it is the name of a credential.
const FIELDS: &str = "ClientToken clientToken ClientRequestToken clientRequestToken MessageDeduplicationId";
/// Google's names. Other services use them for a trace, or for an id of their own data.
const REQUEST_IDS: &str = "requestId request_id";
/// The objects that a receiver stores without reading them.
const OPAQUE: &str = "labels metadata tags";
const MAX_DEPTH: usize = 4;

impl Request {
    /// The [rows](Self::rows) with their idempotency keys. Each entry of a batch can have its own.
    pub fn keyed_rows(&self) -> impl Iterator<Item = (String, Option<u64>)> {
        let is_http_batch = self.protocol == Protocol::Http && !self.batches.is_empty();
        let is_in_body = is_http_batch && self.idempotency_key == in_body(&self.line);
        self.rows().map(move |row| {
            let key = if is_in_body {
                in_body(&row)
            } else {
                self.idempotency_key
            };
            (row, key)
        })
    }
}

fn names_key(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let ends = ["key", "token", "id", "idempotency"];
    name.contains("idempoten") && ends.iter().any(|end| name.ends_with(end))
}

fn hash(key: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(key)
}

fn of_value(key: &[u8]) -> Option<u64> {
    (!matches!(key, b"" | b"null" | b"true" | b"false")).then(|| hash(key))
}

/// The key of several entries, if each has one. It recognises only an equal batch.
fn of_entries(keys: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    let keys: BTreeSet<_> = keys.collect::<Option<_>>()?;
    if keys.len() > 1 {
        Some(hash(keys))
    } else {
        keys.first().copied()
    }
}

fn is_uuid(text: &str) -> bool {
    let is_hex = text.chars().all(|letter| letter == '-' || letter.is_ascii_hexdigit());
    is_hex && text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

/// The forms of AWS number their entries, as in `Entry.1.MessageDeduplicationId`.
fn in_form(form: &str, is_request_id: impl Fn(&str) -> bool) -> Option<u64> {
    let keys = form_urlencoded::parse(form.as_bytes()).filter(|(name, value)| {
        let name = name.rsplit('.').next().unwrap_or_default();
        names_key(name) || lists(FIELDS, name) || (lists(REQUEST_IDS, name) && is_request_id(value))
    });
    of_entries(keys.filter_map(|(_, value)| of_value(value.as_bytes())).map(Some))
}

fn in_json(value: &str, is_google: bool, depth: usize) -> Option<u64> {
    let inside = |value| (depth < MAX_DEPTH).then(|| in_json(value, is_google, depth + 1))?;
    let members = json::members(value);
    let is_key = |name: &str| names_key(name) || lists(FIELDS, name) || (is_google && lists(REQUEST_IDS, name));
    let mut own = members.iter().filter(|(name, _)| is_key(name));
    let mut nested = members
        .iter()
        .filter(|(name, _)| !lists(OPAQUE, &name.to_ascii_lowercase()));
    own.find_map(|(_, key)| {
        of_value(
            serde_json::from_str::<String>(key)
                .unwrap_or_else(|_| key.to_string())
                .as_bytes(),
        )
    })
    .or_else(|| nested.find_map(|(_, value)| inside(value)))
    .or_else(|| of_entries(json::items(value).into_iter().map(inside)))
}

pub fn in_head(path: &str, headers: &[Header]) -> Option<u64> {
    let is_key = |header: &&Header| names_key(header.name) || lists(HEADERS, &header.name.to_ascii_lowercase());
    let in_headers = headers.iter().filter(is_key).find_map(|header| of_value(header.value));
    in_headers.or_else(|| in_form(path.split_once('?')?.1, is_uuid))
}

/// `line` has the method, the address and the body.
pub fn in_body(line: &str) -> Option<u64> {
    let (address, body) = line.split_once(' ')?.1.split_once(' ')?;
    let is_google = address.split([':', '/']).next()?.ends_with(".googleapis.com");
    match &json::documents(body)[..] {
        [] => in_form(body.trim(), |_| is_google),
        documents => of_entries(documents.iter().map(|document| in_json(document, is_google, 0))),
    }
}
