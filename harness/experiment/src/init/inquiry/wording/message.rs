//! Separates the message of a log line from its time, its level and its place in the source code.
use super::tokens::tokens;
use regex::{Captures, Regex};
use std::sync::LazyLock;

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// A field of JSON or of logfmt, with its name and its value. An object or a list has no value.
static FIELD: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"(?:"([^"\s]+)" ?: ?|([\w.@-]+)=)("(?:[^"\\]|\\.)*"|[^,{}\[\]\s"]*)"#));
static NOISE_NAME: LazyLock<Regex> = LazyLock::new(|| {
    regex(concat!(
        r"(?i)^[@$]?(t|ts|time|timestamp|date|asctime|s|v|lvl|level|levelname|severity|caller|source|file|filename",
        "|line|lineno|func|funcname|function|logger|logger_name|module|pid|thread|thread_name|host|hostname)$",
    ))
});
static MESSAGE_NAME: LazyLock<Regex> = LazyLock::new(|| regex("(?i)^@?(msg|message|event|text|log)$"));
/// A message of one word in logfmt, which further fields follow.
static BARE_MESSAGE: LazyLock<Regex> = LazyLock::new(|| regex(r"((?:^|\s)(?:msg|event)=)([\w.-]+) "));
/// Levels, threads, parts of dates, source files and Java classes.
static NOISE: LazyLock<Regex> = LazyLock::new(|| {
    regex(concat!(
        r"\b(TRACE|DEBUG|INFO|NOTICE|WARN|WARNING|ERROR|FATAL|CRITICAL|LOG|UTC|GMT)\b",
        r"|\[(?i:debug|info|warn\w*|error|[^\[\]]*\bthread[ #-]+\d[^\[\]]*)\]",
        r"|\b((Mon|Tue|Wed|Thu|Fri|Sat|Sun),? +)?(\d+ )?(Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) +\d+",
        r"|[\w/.-]+\.(go|py|rs|js|ts|java|kt|rb|c|cc|cpp|ex|php|cs)\b(:\d+)?|\b([a-z]+\.){2,}[A-Z][\w$]*",
    ))
});

/// Returns `line` with a tab for each byte that is no part of its message, so that all positions stay the same. The
/// other fields of JSON and logfmt stay with their names. A secret is no part of the message.
pub fn message(line: &str) -> String {
    let blank = |text: &str| "\t".repeat(text.len());
    let fields = FIELD.replace_all(line, |found: &Captures| {
        let name = found.get(1).or(found.get(2)).map_or("", |group| group.as_str());
        let value = &found[3];
        let is_argument = line[..found.get_match().start()].ends_with('(') && name == "timestamp";
        match () {
            () if value.is_empty() || (NOISE_NAME.is_match(name) && !is_argument) => blank(&found[0]),
            () if MESSAGE_NAME.is_match(name) && value.starts_with('"') => {
                blank(&found[0][..=found[0].len() - value.len()]) + &value[1..value.len() - 1] + "\t"
            }
            () => found[0].to_string(),
        }
    });
    let fields = BARE_MESSAGE.replace_all(&fields, |found: &Captures| blank(&found[1]) + &found[2] + "\t");
    let mut text = NOISE
        .replace_all(&fields, |found: &Captures| blank(&found[0]))
        .into_owned();
    for token in tokens(line) {
        text.replace_range(token.clone(), &blank(&line[token]));
    }
    text
}

/// Returns the field with the message of a line in JSON or logfmt.
pub fn message_field(line: &str) -> Option<&str> {
    let is_message = |found: &Captures| {
        found
            .get(1)
            .or(found.get(2))
            .is_some_and(|name| MESSAGE_NAME.is_match(name.as_str()))
    };
    Some(FIELD.captures_iter(line).find(is_message)?.get(3)?.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_message_and_its_fields_remain() {
        for (line, expected) in [
            (
                r#"{"level":"info","ts":"x","caller":"lock/leader.go:7","msg":"got it","role":"a"}"#,
                r#"{ , , , got it ,"role":"a"}"#,
            ),
            (r#"time=noon level=info msg="é won" role=a"#, "é won role=a"),
            ("Tue Dec 29 INFO leader_election.py:12 org.acme.LeaderLatch won", "won"),
            (
                "[Camel (camel-1) thread #2 - timer://a] INFO won [shard a]",
                "won [shard a]",
            ),
        ] {
            let message = message(line);
            assert_eq!(message.len(), line.len());
            assert_eq!(message.split_whitespace().collect::<Vec<_>>().join(" "), expected);
        }
    }
}
