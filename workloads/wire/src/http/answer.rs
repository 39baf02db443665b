//! What the body of a successful answer says. Many services refuse a write, or ignore a duplicate, with the status 200.

use crate::decoder::lists;
use crate::event::Outcome;
use serde_json::Value;

/// The words that say that a request has had no effect.
const REFUSALS: &str = "conflict denied duplicate duplicated duplicates ignored refused rejected skipped stale";
/// The words after which it may have had one.
const ERRORS: &str = "error errors fail failed failure failures";
/// The fields that hold the result, or the results of a batch.
const RESULTS: &str = "code data items outcome result results status";

pub fn outcome(body: &[u8]) -> Outcome {
    match serde_json::from_slice(body) {
        // Consul refuses a conditional write in this way.
        Ok(Value::Bool(false)) => Outcome::Fail,
        Ok(value) => of_result(&value),
        Err(_) => of_text(&String::from_utf8_lossy(body)),
    }
}

pub fn has_refusal(text: &str) -> bool {
    REFUSALS.split(' ').any(|word| text.contains(word))
}

fn is_among(words: &str, word: &str) -> bool {
    lists(words, &word.to_ascii_lowercase())
}

fn of_text(text: &str) -> Outcome {
    let mut words = text.trim_start().split(|letter: char| !letter.is_ascii_alphabetic());
    match words.next().unwrap_or_default() {
        first if is_among(REFUSALS, first) => Outcome::Fail,
        first if is_among(ERRORS, first) || is_among("already", first) => Outcome::Undecided,
        _ => Outcome::Ok,
    }
}

fn of_result(value: &Value) -> Outcome {
    match value {
        Value::String(text) => of_text(text),
        // A list does not show for certain which result belongs to which row.
        Value::Array(items) if items.iter().any(|item| of_result(item) != Outcome::Ok) => Outcome::Undecided,
        Value::Object(fields) => {
            let all = Vec::from_iter(fields.iter().map(|(key, value)| of_field(key, value)));
            let mut by_weight = [Outcome::Fail, Outcome::Undecided].into_iter();
            by_weight.find(|it| all.contains(it)).unwrap_or(Outcome::Ok)
        }
        _ => Outcome::Ok,
    }
}

fn of_field(key: &str, value: &Value) -> Outcome {
    let is_set = match value {
        Value::Null => false,
        Value::Bool(is_set) => *is_set,
        Value::Number(count) => count.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    };
    match value {
        Value::Bool(false) if is_among("accepted applied", key) => Outcome::Fail,
        Value::Bool(false) if is_among("created ok succeeded success", key) => Outcome::Undecided,
        Value::Bool(true) if is_among(REFUSALS, key) => Outcome::Fail,
        Value::String(text) if is_among(ERRORS, key) && of_text(text) == Outcome::Fail => Outcome::Fail,
        _ if is_set && (is_among(REFUSALS, key) || is_among(ERRORS, key)) => Outcome::Undecided,
        _ if is_among(RESULTS, key) => of_result(value),
        _ => Outcome::Ok,
    }
}
