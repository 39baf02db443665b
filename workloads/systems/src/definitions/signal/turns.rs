//! Reads the begin of a turn and the end of a start from log lines.

use super::compile;
use regex::Regex;
use splitbrain_core::deploy::Observe;
use splitbrain_core::turns::DONE_LINE;

/// The compiled patterns `begins` and `started`.
#[derive(Clone, Debug)]
pub(crate) struct TurnPatterns {
    begins: Option<Regex>,
    started: Option<Regex>,
}

impl TurnPatterns {
    pub fn new(keys: &Observe) -> Result<TurnPatterns, String> {
        let compiled = |key: &str, pattern: &Option<String>| {
            let Some(pattern) = pattern else { return Ok(None) };
            let regex = compile(key, pattern)?;
            if regex.is_match("") && regex.is_match("\u{1}") {
                return Err(format!(
                    "{key} = '{pattern}' matches everything: use words of the request or the line"
                ));
            } else if let Some(name) = regex.capture_names().flatten().find(|name| *name != "key") {
                return Err(format!(
                    "{key} = '{pattern}' has the unknown group '{name}': remove the name"
                ));
            }
            Ok(Some(regex))
        };
        Ok(TurnPatterns {
            begins: compiled("begins", &keys.begins)?,
            started: compiled("started", &keys.started)?,
        })
    }

    /// Returns the optional key of the turn that `line` begins.
    pub fn begin_in<'a>(&self, line: &'a str) -> Option<Option<&'a str>> {
        let found = self.begins.as_ref()?.captures(line)?;
        Some(found.name("key").map(|key| key.as_str()))
    }

    pub fn completes_start(&self, line: &str) -> bool {
        line == DONE_LINE || self.started.as_ref().is_some_and(|started| started.is_match(line))
    }
}
