//! Compares the names of locks by their words.

fn words(name: &str) -> Vec<&str> {
    name.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect()
}

/// Returns `true` if `name` contains the words of `part`.
pub(super) fn mentions(name: &str, part: &str) -> bool {
    let part = words(part);
    !part.is_empty() && words(name).windows(part.len()).any(|words| words == part)
}

/// Returns `true` if two names differ only in an id, as `worker:c1` and `worker:c2` do. A plain number is no id here,
/// because it is the whole name of an advisory lock.
pub(super) fn differ_in_id(one: &str, other: &str) -> bool {
    let one = words(one);
    let other = words(other);
    let pairs = one.iter().zip(&other).filter(|(a, b)| a != b);
    let mut differing = pairs.flat_map(|(a, b)| [a, b]);
    let is_id = |word: &&str| word.contains(char::is_numeric) || word.chars().all(|c| c.is_ascii_hexdigit());
    one.len() == other.len() && differing.clone().all(is_id) && differing.any(|word| word.contains(char::is_alphabetic))
}
