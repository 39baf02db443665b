//! Takes the constant parts from a log line, and turns them into a pattern.
use super::message::{message, message_field};
use super::words::{Rank, from_any_role};
use regex::Regex;
use std::cmp::Reverse;
use std::sync::LazyLock;

/// Words with a digit, and the characters between the fields of a line.
static SEPARATOR: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\w.\-/]*\d[\w.\-/]*|[,;{}\[\]()|\t]| - |  ").expect("the pattern is valid"));
static LABELLED_NUMBER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"([A-Za-z]+)["':= #]+(\d+)"#).expect("the pattern is valid"));

/// Texts that a line must contain, in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Phrase(Vec<String>);

impl Phrase {
    /// Returns the phrases that can stand for `line`, the best one first.
    pub fn choices(line: &str, rank: fn(&str) -> Rank) -> Vec<(Rank, Phrase)> {
        let Phrase(parts) = Phrase::whole(line);
        let pairs = parts.windows(2).filter(|_| parts.len() > 2);
        let longer = pairs.chain((parts.len() > 1).then_some(&parts[..]));
        let choices = parts
            .chunks(1)
            .chain(longer)
            .map(|parts| (rank(&parts.join(" ")), Phrase(parts.to_vec())));
        let mut choices: Vec<_> = choices.collect();
        // Fields and the later parts of a message have details, which can differ in the next line.
        let text = message_field(line);
        choices.sort_by_cached_key(|(rank, Phrase(parts))| {
            let has_field = text.is_some_and(|text| parts.iter().any(|part| !text.contains(part)));
            let length = if *rank >= Rank::Stated { 0 } else { parts[0].len() };
            (Reverse(*rank), has_field, parts.len(), Reverse(length))
        });
        choices
    }

    /// Returns the best phrase for `line`, if its words state a change.
    pub fn stated(line: &str, rank: fn(&str) -> Rank) -> Option<Phrase> {
        let (rank, phrase) = Phrase::choices(line, rank).into_iter().next()?;
        (rank >= Rank::Stated).then_some(phrase)
    }

    /// Returns all constant parts of the message in `line`. Lines from one statement usually have the same parts.
    pub fn whole(line: &str) -> Phrase {
        let message = message(line);
        let parts = SEPARATOR
            .split(&message)
            .map(|part| part.trim_matches(|c: char| !c.is_alphanumeric()));
        Phrase(parts.filter(|part| part.len() > 3).map(String::from).collect())
    }

    pub fn matches(&self, line: &str) -> bool {
        let after = |rest, part: &String| str::split_once(rest, part.as_str()).map(|(_, rest)| rest);
        self.0.iter().try_fold(line, after).is_some()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn pattern(&self) -> String {
        self.0
            .iter()
            .map(|part| from_any_role(regex::escape(part)))
            .collect::<Vec<_>>()
            .join(".*")
    }

    /// Extends the pattern `text` by the group `epoch`, for each labelled number in the message of `line`. Returns the
    /// patterns that match `line`, each with its label.
    pub fn with_numbers<'a>(text: &str, line: &'a str) -> Vec<(&'a str, String)> {
        let of_number = |found: regex::Captures| {
            let label = &line[found.get(1)?.start()..found.get(2)?.start()];
            let group = format!(r"{}(?P<epoch>\d+)", regex::escape(label));
            let patterns = [
                text.strip_suffix(&found[1]).map(|before| format!("{before}{group}")),
                Some(format!("{text}.*?{group}")),
                Some(format!("{group}.*{text}")),
            ];
            let is_match = |pattern: &String| Regex::new(pattern).is_ok_and(|regex| regex.is_match(line));
            Some((label, patterns.into_iter().flatten().find(is_match)?))
        };
        LABELLED_NUMBER.captures_iter(line).filter_map(of_number).collect()
    }
}
