//! Progress output of a search, on standard error. A terminal shows one line that changes. Without a terminal, a new
//! line is printed every 10 s.
use splitbrain_core::escape::escape_lines;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

pub struct Progress {
    quiet: bool,
    terminal: bool,
    updated: Instant,
}

impl Progress {
    /// If `quiet` is true, nothing is printed.
    pub fn new(quiet: bool) -> Progress {
        Progress {
            quiet,
            terminal: std::io::stderr().is_terminal(),
            updated: Instant::now(),
        }
    }

    /// Prints a line that stays.
    pub fn print(&self, line: &str) {
        self.clear();
        self.write(&format!("{}\n", escape_lines(line)));
    }

    /// Shows the current state, unless it was shown recently.
    pub fn update(&mut self, line: impl FnOnce() -> String) {
        if self.updated.elapsed() < Duration::from_millis(if self.terminal { 200 } else { 10_000 }) {
            return;
        }
        self.updated = Instant::now();
        if !self.terminal {
            return self.print(&line());
        }
        let width = crate::output::terminal_width().saturating_sub(1);
        self.clear();
        self.write(&String::from_iter(escape_lines(&line()).chars().take(width)));
    }

    /// Removes the line of [`Progress::update`] from a terminal.
    pub fn clear(&self) {
        if self.terminal {
            self.write("\r\x1b[2K");
        }
    }

    fn write(&self, text: &str) {
        if !self.quiet {
            // Write errors are ignored, so that the search continues if the terminal is closed.
            let _ = std::io::stderr().write_all(text.as_bytes());
        }
    }
}
