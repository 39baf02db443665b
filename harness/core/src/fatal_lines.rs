//! Recognises the log lines of panics, failed assertions, sanitizers and fatal errors.

/// Texts that only such lines contain. `FATAL` alone is missing, because PostgreSQL logs it when it ends a session.
const SIGNS: [&str; 16] = [
    // Go, Rust and PostgreSQL
    "panic: ",
    "fatal error: ",
    "panicked at ",
    "PANIC:  ",
    // C, C++, Java, Python and Redis
    "' failed.",
    "Assertion failed",
    "assertion failed",
    "AssertionError",
    "OutOfMemoryError",
    "ASSERTION FAILED",
    "terminate called ",
    // Sanitizers
    "Sanitizer: ",
    ": runtime error: ",
    "WARNING: DATA RACE",
    // Structured logs
    r#""level":"panic""#,
    "level=panic",
];
/// The level fatal in structured logs, including that of MongoDB.
const FATAL_LEVELS: [&str; 6] = [
    r#""level":"fatal""#,
    r#""s":"F""#,
    "level=fatal",
    "[FATAL]",
    "[FTL]",
    " FATAL ",
];
const MAX_SIGNATURE_WORDS: usize = 16;

/// Returns `true` if `line` reports a fatal error. A controller that exits after the loss of its lease has none.
pub fn is_fatal(line: &str) -> bool {
    let is_sign = |sign: &&str| line.contains(*sign) && (*sign != "' failed." || line.contains("Assertion `"));
    (SIGNS.iter().any(is_sign) || has_fatal_level(line)) && !line.contains("election lost")
}

/// Returns `true` if a program has logged `line` with the level fatal, which it also uses for a planned exit.
pub fn has_fatal_level(line: &str) -> bool {
    FATAL_LEVELS.iter().any(|level| line.contains(level))
}

/// Returns the first words of a line that contain no digit. Lines of the same error have the same signature, whatever
/// their times, hosts and addresses are.
pub fn signature(line: &str) -> String {
    let words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
    let constant = words.filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_ascii_digit()));
    constant.take(MAX_SIGNATURE_WORDS).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_errors_are_not_fatal() {
        for line in [
            "panic: tocommit(9) is out of range [lastIndex(4)]",
            "thread 'main' panicked at src/log.rs:7:5:",
            "server: log.c:12: append: Assertion `n > 0' failed.",
            "==7==ERROR: AddressSanitizer: heap-use-after-free",
            r#"{"level":"fatal","msg":"failed to save state"}"#,
        ] {
            assert!(is_fatal(line), "{line}");
        }
        for line in [
            "2026-01-01 [7] FATAL:  terminating connection due to administrator command",
            "job 'backup' failed.",
            r#"level=fatal msg="leader election lost""#,
        ] {
            assert!(!is_fatal(line), "{line}");
        }
    }
}
