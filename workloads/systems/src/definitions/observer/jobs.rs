//! Turns the lines `job` and `finished` into events. In a pool of workers, a busy host counts as a leader, so that the
//! target `leader` hits a host with a job.
use super::leadership::{Leadership, shortened};
use crate::definitions::signal::jobs::JobPatterns;
use splitbrain_core::UnsolicitedEvent;
use std::collections::HashSet;

/// Maximum number of unfinished jobs that keep a host busy.
const MAX_OPEN: usize = 10_000;

pub(super) struct JobReader {
    patterns: JobPatterns,
    open: HashSet<String>,
    /// Tick of the last line of a job.
    last_line: Option<u64>,
}

impl JobReader {
    pub fn new(patterns: JobPatterns) -> JobReader {
        JobReader {
            patterns,
            open: HashSet::new(),
            last_line: None,
        }
    }

    /// Returns `true` if the line starts or ends a job.
    pub fn read_line(&mut self, line: &str, tick: u64, leadership: &Leadership) -> bool {
        let (keys, has_finished) = self.patterns.read(line);
        for key in keys.iter().map(|key| shortened(key)) {
            self.last_line = Some(tick);
            if has_finished {
                self.open.remove(&key);
                leadership.report(UnsolicitedEvent::JobFinished { key });
                continue;
            }
            if self.patterns.has_ends() && self.open.len() < MAX_OPEN {
                self.open.insert(key.clone());
            }
            let line = shortened(line);
            leadership.report(UnsolicitedEvent::Job { key, line });
        }
        !keys.is_empty()
    }

    /// Returns `true` if a job has not finished, or had a line at or after the tick `since`.
    pub fn is_busy(&self, since: u64) -> bool {
        !self.open.is_empty() || self.last_line >= Some(since)
    }
}
