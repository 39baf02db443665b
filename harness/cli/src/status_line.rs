//! Progress output on standard error, for the commands that execute many runs. On a terminal, the last line shows the
//! current state, and each update overwrites this line.
use splitbrain_core::escape::escape_lines;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// Prints normal lines and, below them, one status line that each update overwrites.
pub struct StatusLine {
    quiet: bool,
    terminal: bool,
    updated: Instant,
}

impl StatusLine {
    /// If `quiet` is true, nothing is printed.
    pub fn new(quiet: bool) -> StatusLine {
        StatusLine {
            quiet,
            terminal: std::io::stderr().is_terminal(),
            updated: Instant::now(),
        }
    }

    /// Prints a line that later updates do not overwrite.
    pub fn print_permanent_line(&self, line: &str) {
        self.clear();
        self.write(&format!("{}\n", escape_lines(line)));
    }

    /// Shows the current state on a terminal. Without a terminal, nothing is printed.
    pub fn draw(&self, line: &str) {
        if self.terminal {
            let width = crate::output::terminal_width().saturating_sub(1);
            self.clear();
            self.write(&escape_lines(line).chars().take(width).collect::<String>());
        }
    }

    /// Redraws the status line at most every 200 ms. Without a terminal, prints a new line at most every 10 s.
    pub fn update(&mut self, line: impl FnOnce() -> String) {
        self.update_every(Duration::from_secs(10), line);
    }

    /// Like [`StatusLine::update`], with another time between two new lines.
    pub fn update_every(&mut self, interval: Duration, line: impl FnOnce() -> String) {
        if self.updated.elapsed()
            < if self.terminal {
                Duration::from_millis(200)
            } else {
                interval
            }
        {
            return;
        }
        self.updated = Instant::now();
        self.show(&line());
    }

    /// Redraws the status line. Without a terminal, prints a new line.
    pub fn show(&self, line: &str) {
        match self.terminal {
            true => self.draw(line),
            false => self.print_permanent_line(line),
        }
    }

    /// Erases the status line from the terminal.
    pub fn clear(&self) {
        if self.terminal {
            self.write("\r\x1b[2K");
        }
    }

    fn write(&self, text: &str) {
        if !self.quiet {
            // Write errors are ignored, so that the runs continue if the terminal is closed.
            let _ = std::io::stderr().write_all(text.as_bytes());
        }
    }
}
