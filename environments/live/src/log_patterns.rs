//! Reports the log lines that can trigger a fault, and those that show a fatal error.
//!
//! During a run, the output of every process is streamed to the harness. One thread per log matches the incoming lines
//! against the patterns. The time of a match is the time at which the line arrived.
//!
//! Caveats: if a program buffers its output, its lines arrive late and trigger the fault late. To keep the history
//! small, at most [`MAX_MATCHES`] matches are reported per log and pattern.
use crate::Clock;
use crate::mailbox::{Item, Mailbox};
use regex_lite::Regex;
use splitbrain_core::fatal_lines::is_fatal;
use splitbrain_core::script::Condition;
use splitbrain_core::{Name, WorldEvent};
use std::sync::Arc;

const MAX_MATCHES: u32 = 1000;
const MAX_FATAL_LINES: u32 = 50;
/// Maximum length, in characters, of a matching log line in the history. Longer lines are cut.
const MAX_CHARACTERS: usize = 300;

/// Regular expression for the log lines that can trigger a fault.
#[derive(Clone, Debug)]
pub struct LogPattern {
    condition: Condition,
    regex: Regex,
}

impl LogPattern {
    /// Compiles a pattern. The expression can match any part of a line.
    ///
    /// # Errors
    /// Returns an error if `regex` is not a valid regular expression.
    pub fn new(condition: Condition, regex: &str) -> Result<LogPattern, String> {
        match Regex::new(regex) {
            Ok(regex) => Ok(LogPattern { condition, regex }),
            Err(error) => Err(format!("invalid regular expression in when = \"{condition}\": {error}")),
        }
    }
}

/// Returns a function that receives the lines of one log, and reports the matches.
pub(crate) fn matcher(
    patterns: &[LogPattern],
    host: Name,
    clock: Clock,
    mailbox: Arc<Mailbox>,
) -> impl FnMut(&str) + Send + use<> {
    let mut patterns: Vec<_> = patterns.iter().map(|pattern| (pattern.clone(), 0)).collect();
    let mut fatal_lines = 0;
    move |line| {
        let received_at = clock.now();
        if fatal_lines < MAX_FATAL_LINES && is_fatal(line) {
            fatal_lines += 1;
            let line = line.chars().take(MAX_CHARACTERS).collect();
            mailbox.post_control_event(Item {
                received_at,
                sender: None,
                event: WorldEvent::LoggedFatal { host, line },
            });
        }
        for (pattern, matches) in &mut patterns {
            if *matches < MAX_MATCHES && pattern.regex.is_match(line) {
                *matches += 1;
                let when = pattern.condition.clone();
                let line = line.chars().take(MAX_CHARACTERS).collect();
                mailbox.post_control_event(Item {
                    received_at,
                    sender: None,
                    event: WorldEvent::Logged { host, when, line },
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn matches_are_limited_in_number_and_length() {
        let mailbox = Arc::new(Mailbox::default());
        let pattern = LogPattern::new(Condition::Log("^x+".into()), "^x+").unwrap();
        let mut receive = matcher(&[pattern], "n1".parse().unwrap(), Clock::start(), mailbox.clone());
        for _ in 0..=MAX_MATCHES {
            receive("ax");
            receive(&"x".repeat(MAX_CHARACTERS + 1));
        }
        let items: Vec<_> = std::iter::from_fn(|| mailbox.take_oldest_event(Instant::now())).collect();
        let expected = "x".repeat(MAX_CHARACTERS);
        assert_eq!(items.len(), MAX_MATCHES as usize);
        assert!(
            items
                .iter()
                .all(|item| matches!(&item.event, WorldEvent::Logged { line, .. } if *line == expected))
        );
    }
}
