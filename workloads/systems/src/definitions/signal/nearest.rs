//! Finds the lines that a pattern was probably meant to match, for the message about a pattern that never matched.
use std::collections::BTreeSet;

/// Parts of words that lines about leadership usually contain.
const ELECTION_WORDS: [&str; 8] = ["lead", "leas", "elect", "lock", "master", "primary", "acquir", "activ"];
const KEPT: usize = 3;
/// Maximum number of bytes of a line that are compared.
const COMPARED_BYTES: usize = 1000;

/// Returns the words of a line that contain no digit. Lines from the same log statement usually have the same shape.
pub fn line_shape(line: &str) -> String {
    let bytes = &line.as_bytes()[..line.len().min(COMPARED_BYTES)];
    let mut shape = String::with_capacity(bytes.len());
    for word in bytes.split(|byte| !byte.is_ascii_alphanumeric()) {
        if word.len() > 1 && !word.iter().any(u8::is_ascii_digit) {
            shape.extend(word.iter().map(|byte| char::from(byte.to_ascii_lowercase())));
            shape.push(' ');
        }
    }
    shape
}

/// Returns a number from 1 to 100 that says how much of `wanted` occurs in `found`. Words about leadership add to the
/// number, because a wrong pattern often has nothing in common with the right line.
pub fn similarity(wanted: &str, found: &str) -> u8 {
    let wanted = line_shape(&wanted.replace("?P<epoch>", ""));
    let found = line_shape(found);
    let parts: BTreeSet<_> = (3..=wanted.len()).map(|end| &wanted[end - 3..end]).collect();
    let shared = parts.iter().filter(|part| found.contains(**part)).count();
    let is_about_election = ELECTION_WORDS.iter().any(|word| found.contains(word));
    1 + (shared * 84 / parts.len().max(1)) as u8 + 15 * u8::from(is_about_election)
}

/// Remembers how similar the three most similar lines were.
#[derive(Clone, Debug)]
pub struct NearestLines {
    pattern: String,
    /// Similarities in ascending order.
    best: [u8; KEPT],
}

impl NearestLines {
    /// Creates an empty list for `pattern`.
    pub fn new(pattern: &str) -> NearestLines {
        NearestLines {
            pattern: pattern.to_string(),
            best: [0; KEPT],
        }
    }

    /// Returns the similarity of `line`, if it is among the three most similar lines so far.
    pub fn offer(&mut self, line: &str) -> Option<u8> {
        let score = Some(similarity(&self.pattern, line)).filter(|score| *score > self.best[0])?;
        self.best[0] = score;
        self.best.sort_unstable();
        Some(score)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_line_is_nearer_than_a_related_line_and_an_unrelated_line() {
        let score = |line| similarity(r"became leadr in term (?P<epoch>\d+)", line);
        assert!(score("12:00 Became leader in term 4") > score("12:00 acquired the lock"));
        assert!(score("12:00 acquired the lock") > score("12:00 GET /health"));
    }

    #[test]
    fn only_better_lines_replace_the_first_three() {
        let mut nearest = NearestLines::new("elected");
        let kept = ["xx", "yy", "zz", "ww", "was electd"].map(|line| nearest.offer(line).is_some());
        assert_eq!(kept, [true, true, true, false, true]);
        assert_eq!(line_shape("12:00 Job 5f3a done"), line_shape("13:10 job 77b0 done"));
    }
}
