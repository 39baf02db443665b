//! Reads the start and the end of jobs from log lines.
use super::compile;
use super::lines::keys_of_match;
use regex::Regex;
use splitbrain_core::deploy::Observe;
use splitbrain_core::sources::has_key_group;

/// The compiled patterns `job` and `finished`.
#[derive(Clone, Debug)]
pub(crate) struct JobPatterns {
    job: Regex,
    finished: Option<Regex>,
}

impl JobPatterns {
    /// Returns `None` if the table has no key `job`.
    pub fn new(keys: &Observe) -> Result<Option<JobPatterns>, String> {
        let finished = keys.finished.as_ref().map(|pattern| compile("finished", pattern));
        match (&keys.job, finished.transpose()?) {
            (Some(job), finished) => compile("job", job).map(|job| Some(JobPatterns { job, finished })),
            (None, Some(_)) => Err("finished needs job".into()),
            (None, None) => Ok(None),
        }
    }

    pub fn has_ends(&self) -> bool {
        self.finished.is_some()
    }

    /// Returns the jobs of a line, and whether they have finished. The end has priority, because a pattern for the
    /// start often matches it too.
    pub fn read<'a>(&self, line: &'a str) -> (Vec<&'a str>, bool) {
        let keys = |regex: &Regex| {
            let found = regex.captures(line)?;
            // The runner replaces the empty key with the tick.
            Some(if has_key_group(regex.as_str()) {
                keys_of_match(&found)
            } else {
                vec![""]
            })
        };
        match self.finished.as_ref().and_then(keys) {
            Some(finished) => (finished, true),
            None => (keys(&self.job).unwrap_or_default(), false),
        }
    }
}
