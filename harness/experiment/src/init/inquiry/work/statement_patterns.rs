//! Derives patterns from one line or request. A *statement pattern* matches the same statement with other values.
use crate::init::inquiry::shapes::TIME;
use crate::init::inquiry::wording::message::{message, message_field};
use crate::init::inquiry::wording::phrases::Phrase;
use crate::init::inquiry::wording::tokens::{tokens, without_tokens};
use regex::{Regex, escape};
use splitbrain_core::writes::{SampledRequest, WriteProtocol};
use std::sync::LazyLock;

pub(super) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// Values of a line that need no digit.
static LINE_VALUE: LazyLock<Regex> = LazyLock::new(|| regex(r#"="[^"]*"|=\S+|\S+@\S+|'[^' ]*'"#));
/// Values in a key of Redis, or in a path.
static SEGMENT: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"{TIME}|[^:/]*[\d@][^:/]*")));
/// The start of a value in SQL or in a script.
static LITERAL: LazyLock<Regex> = LazyLock::new(|| regex(r"(?i)\b[enx]'|'|[-+.]*\d|\b(null|true|false)\b"));
/// A version of an API.
static FIXED: LazyLock<Regex> = LazyLock::new(|| regex(r"^v\d$"));
/// A value that can tell the uses of one table or queue apart.
static TAG: LazyLock<Regex> = LazyLock::new(|| regex(r#"'[A-Za-z_.-]{3,40}'|: ?"[A-Za-z_.-]{3,40}""#));
const MAX_TAGS: usize = 2;
const MAX_PREFIX: usize = 100;

/// Returns the usual statement pattern of a line, and a narrower one.
pub(super) fn of_line(line: &str) -> Vec<String> {
    let text = message_field(line).map_or_else(|| message(line), String::from);
    let phrases = [Phrase::whole(&LINE_VALUE.replace_all(&text, "\t")), Phrase::whole(line)];
    let mut statement_patterns: Vec<_> = phrases
        .iter()
        .filter(|phrase| !phrase.is_empty())
        .map(Phrase::pattern)
        .collect();
    statement_patterns.dedup();
    statement_patterns
}

/// Returns the usual statement pattern of a request, and then wider and narrower ones.
pub(super) fn of_request(request: &SampledRequest) -> Vec<String> {
    let line = request.line.as_str();
    let words: Vec<_> = line.split(' ').take(4).collect();
    let prefix = |text: &str| {
        format!(
            "^{}",
            escape(text.chars().take(MAX_PREFIX).collect::<String>().trim_end())
        )
    };
    let values = LITERAL
        .find(line)
        .map(|literal| literal.range())
        .into_iter()
        .chain(tokens(line));
    let constant = prefix(&line[..values.map(|range| range.start).min().unwrap_or(line.len())]);
    let mut statement_patterns = match (request.protocol, &words[..]) {
        (WriteProtocol::Redis, ["EVALSHA", hash, _, key]) => {
            vec![
                format!(r"^EVAL.* \d+ {}", target(key)),
                prefix(&format!("EVALSHA {hash}")),
            ]
        }
        (WriteProtocol::Redis, ["EVAL", ..]) => vec![constant],
        (
            WriteProtocol::Redis | WriteProtocol::Http | WriteProtocol::Etcd | WriteProtocol::ZooKeeper,
            [verb, place, ..],
        ) => {
            let place = place.split('?').next().unwrap_or(place);
            let parent = place.rfind([':', '/']).map(|end| &place[..=end]);
            let statement_pattern = |place| format!("^{} {}", escape(verb), target(place));
            std::iter::once(place).chain(parent).map(statement_pattern).collect()
        }
        _ => {
            let kind = request.kind.split(" (").next().unwrap_or_default();
            let name = kind.rsplit(' ').next().filter(|name| line.contains(name));
            let usual = match (
                line.get(..kind.len()).filter(|start| start.eq_ignore_ascii_case(kind)),
                name,
            ) {
                (Some(start), _) => format!(r"{}\b", prefix(start)),
                (_, Some(name)) => format!(r"{}.*\b{}\b", prefix(words[0]), escape(name)),
                _ => prefix(words[0]),
            };
            vec![usual, constant]
        }
    };
    let usual = statement_patterns[0].clone();
    let tags = TAG.find_iter(line).take(MAX_TAGS);
    statement_patterns.extend(tags.map(|tag| format!("{usual}.*{}", escape(tag.as_str()))));
    statement_patterns
        .iter()
        .map(|statement_pattern| without_tokens(statement_pattern, line))
        .collect()
}

/// Returns the pattern of a key or a path. It does not match a longer name.
fn target(place: &str) -> String {
    let mut pattern = String::new();
    let mut end = 0;
    for value in SEGMENT
        .find_iter(place)
        .filter(|segment| !FIXED.is_match(segment.as_str()))
    {
        // The word in `invoice-17` is constant, and the letters of a hexadecimal id are not.
        let word = value
            .as_str()
            .split_inclusive(['-', '_', '.'])
            .next()
            .unwrap_or_default();
        let is_constant = !value.as_str().contains('@') && !word.contains(|c: char| c.is_ascii_digit());
        pattern += &escape(&place[end..value.start() + if is_constant { word.len() } else { 0 }]);
        pattern += "[^ /]+";
        end = value.end();
    }
    let rest = &place[end..];
    let ends_in_word = rest.ends_with(|c: char| c.is_ascii_alphanumeric());
    pattern + &escape(rest) + if ends_in_word { "(?:[ ?]|$)" } else { "" }
}
