//! Reads the log of a program, and passes its lines and the time to the [`LineRules`].
//!
//! The observer sleeps until the program writes, or until a rule needs the time. It reads a busy log once in each tick,
//! and not at each line, which saves system calls.
use super::ObserverSettings;
use super::leadership::Leadership;
use super::line_rules::{LineRules, Tick};
use super::votes::VoteReader;
use crate::definitions::signal::without_escape_sequences;
use anyhow::{Context, Result};
use splitbrain_adapter::log_stream::{LogFile, OutputPipe};
use splitbrain_core::deploy::Observe;
use splitbrain_core::machines::UNIT_ENDED_LINE;
use splitbrain_core::turns::DONE_LINE;
use std::io::Write;
use std::time::{Duration, Instant};

/// Usual time between two reads of a busy log or of a file.
pub(super) const TICK: Duration = Duration::from_millis(20);
/// Longest sleep while a rule waits for some time to pass.
const STRIDE: Duration = Duration::from_millis(100);

pub(super) struct LogReader {
    pipe: OutputPipe,
    file: Option<LogFile>,
    pub rules: LineRules,
    votes: Option<VoteReader>,
    length: Tick,
    /// Start of the current tick.
    counted: Instant,
}

impl LogReader {
    /// `file` must have been opened before `pipe`, because the program starts as soon as the pipe has a reader.
    pub fn new(
        observe: &Observe,
        settings: &ObserverSettings,
        file: Option<LogFile>,
        pipe: OutputPipe,
        length: Tick,
    ) -> Result<LogReader> {
        Ok(LogReader {
            votes: VoteReader::new(observe, settings)?,
            pipe,
            file,
            rules: LineRules::new(observe, &settings.keys, length)?,
            length,
            counted: Instant::now(),
        })
    }

    /// Returns `true` if no process of the program has the output open.
    pub fn has_ended(&self) -> bool {
        self.pipe.is_closed
    }

    /// Returns the time after which [`LogReader::tick`] is due even without new output.
    pub fn longest_sleep(&self, leadership: &Leadership) -> Option<Duration> {
        if self.file.is_some() || self.has_ended() {
            return Some(self.length.0);
        }
        self.rules
            .has_timer(leadership)
            .then(|| self.length.0 * self.length.count(STRIDE) as u32)
    }

    /// Counts the ticks since the last read.
    fn advance(&mut self, leadership: &Leadership) {
        let passed = self.counted.elapsed().div_duration_f64(self.length.0) as u32;
        let most = self
            .longest_sleep(leadership)
            .map_or(u64::MAX, |time| self.length.count(time));
        self.counted += self.length.0 * passed;
        self.rules.advance(most.min(passed.into()), self.has_ended());
    }

    /// Reads the new lines, and applies the rules that depend on the time. Returns the number of bytes.
    pub fn tick(&mut self, leadership: &Leadership) -> Result<usize> {
        let bytes = self.read(leadership)?;
        self.rules.tick(self.has_ended(), leadership);
        Ok(bytes)
    }

    /// Reads all lines that the program has written, and copies them to standard error. Returns the number of bytes.
    pub fn read(&mut self, leadership: &Leadership) -> Result<usize> {
        self.advance(leadership);
        let mut bytes = self.pipe.read().context("failed to read the output of the program")?;
        let mut start = 0;
        if let Some(file) = &mut self.file {
            start = bytes.len();
            // A disk fault can fail a read. The next read then returns the lines.
            bytes.extend(file.read().unwrap_or_default());
        }
        let _ = std::io::stderr().write_all(&bytes);
        for line in String::from_utf8_lossy(&bytes[start..]).lines() {
            let line = without_escape_sequences(line);
            if let Some(vote) = self.votes.as_ref().and_then(|votes| votes.read(&line)) {
                leadership.report(vote);
            }
            self.rules.read_line(&line, leadership);
        }
        // Beside a log file, the pipe only shows the end of the program.
        for end in [UNIT_ENDED_LINE, DONE_LINE] {
            if String::from_utf8_lossy(&bytes[..start]).contains(end) {
                self.rules.read_line(end, leadership);
            }
        }
        Ok(bytes.len())
    }
}
