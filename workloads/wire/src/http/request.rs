//! What the head and the body of a request say about its repetition, and about its rows.

use super::header;
use crate::batch::{Batch, items};
use crate::cursor::find;
use crate::decoder::{Access, lists};
use httparse::Header;
use splitbrain_core::added::WriteChange;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

/// The headers, the parameters and the fields of a body with which a write states a condition.
const CONDITION_HEADERS: [&str; 3] = ["if-match", "if-none-match", "if-unmodified-since"];
const CONDITION_PARAMETERS: &str = "acquire release cas prevExist prevValue prevIndex ifGenerationMatch if_seq_no";
const CONDITION_FIELDS: [&[u8]; 2] = [b"\"resourceVersion\"", b"\"ConditionExpression\""];
/// The services at the gateway of etcd. Each of their calls is a `POST`, whatever it does.
const ETCD_SERVICES: &str = "kv lease lock election watch maintenance";
/// The names of idempotency keys that do not say so. `X-Request-Id` only traces a request.
const KEY_HEADERS: &str = "paypal-request-id repeatability-request-id x-amzn-client-token x-line-retry-key";
const KEY_FIELDS: &str = "ClientToken ClientRequestToken MessageDeduplicationId";
/// The lists whose items differ by their position.
const ARGUMENTS: &str = "args arguments params";
/// The deepest object whose lists are batches.
const MAX_DEPTH: usize = 3;

pub fn access(method: &str, path: &str, headers: &[Header]) -> Access {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    let service = path.strip_prefix("/v3/").and_then(|rest| rest.split('/').next());
    let change = match method {
        "GET" | "HEAD" | "OPTIONS" | "TRACE" => return Access::Read,
        "POST" if service.is_some_and(|service| lists(ETCD_SERVICES, service)) => return Access::Write(None),
        "POST" => WriteChange::Addition,
        "PUT" | "PATCH" => WriteChange::Overwrite,
        "DELETE" => WriteChange::Conditional,
        _ => return Access::Write(None),
    };
    let has_condition = CONDITION_HEADERS.iter().any(|name| header(headers, name).is_some())
        || parameters(query).any(|(name, _)| lists(CONDITION_PARAMETERS, name));
    Access::Write(Some(if has_condition { with_condition(change) } else { change }))
}

pub fn access_with_body(access: Access, body: &[u8]) -> Access {
    match access {
        Access::Write(change) if CONDITION_FIELDS.iter().any(|field| find(body, field).is_some()) => {
            Access::Write(change.map(with_condition))
        }
        _ => access,
    }
}

fn with_condition(change: WriteChange) -> WriteChange {
    match change.adds() {
        true => WriteChange::ConditionalAddition,
        false => WriteChange::Conditional,
    }
}

fn parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').filter_map(|pair| pair.split_once('='))
}

/// The names and the places of the values of the JSON object that opens at `open`.
fn members(line: &str, open: usize) -> Vec<(&str, Range<usize>)> {
    let member = |place: Range<usize>| {
        let (name, value) = line[place.clone()].strip_prefix('"')?.split_once('"')?;
        let value = value.trim_start().strip_prefix(':')?.trim_start();
        Some((name, place.end - value.len()..place.end))
    };
    let (all, _) = items(line, open, b'"').unwrap_or_default();
    all.into_iter().filter_map(member).collect()
}

fn names_key(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.contains("idempoten")
        && ["key", "token", "id", "idempotency"]
            .iter()
            .any(|end| name.ends_with(end))
}

fn hash(key: &[u8]) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    (!key.is_empty()).then(|| hasher.finish())
}

fn key_among<'a>(mut fields: impl Iterator<Item = (&'a str, &'a str)>) -> Option<u64> {
    let (_, key) = fields.find(|(name, _)| names_key(name) || lists(KEY_FIELDS, name))?;
    hash(key.trim_matches('"').as_bytes()).filter(|_| !lists("null true false", key))
}

pub fn key_in_head(path: &str, headers: &[Header]) -> Option<u64> {
    let is_key = |it: &&Header| names_key(it.name) || lists(KEY_HEADERS, &it.name.to_ascii_lowercase());
    let in_query = || key_among(parameters(path.split_once('?')?.1));
    (headers.iter().filter(is_key).find_map(|it| hash(it.value))).or_else(in_query)
}

pub fn key_in_body(body: &str) -> Option<u64> {
    match body.trim_start() {
        json if json.starts_with('{') => key_among(members(json, 0).into_iter().map(|(name, at)| (name, &json[at]))),
        form => key_among(parameters(form)),
    }
}

/// The lists in the JSON that begins at `start`. Several documents in a row are a list too.
pub fn batches(line: &str, mut start: usize) -> Vec<Batch> {
    let mut documents = Vec::new();
    while let Some(open) = line[start..].find(|it| it != ' ').map(|spaces| start + spaces)
        && line[open..].starts_with(['[', '{'])
        && let Some((_, end)) = items(line, open, b'"')
    {
        documents.push(open..end);
        start = end;
    }
    match &documents[..] {
        [only] => lists_in(line, only.start, 0),
        _ => vec![vec![documents]],
    }
}

fn lists_in(line: &str, open: usize, depth: usize) -> Vec<Batch> {
    match line.as_bytes().get(open) {
        Some(b'[') => Vec::from_iter(items(line, open, b'"').map(|(items, _)| vec![items])),
        Some(b'{') if depth < MAX_DEPTH => (members(line, open).into_iter())
            .filter(|(name, _)| !lists(ARGUMENTS, name))
            .flat_map(|(_, value)| lists_in(line, value.start, depth + 1))
            .collect(),
        _ => Vec::new(),
    }
}
