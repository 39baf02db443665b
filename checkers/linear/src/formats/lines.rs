//! Reads a file line by line, with a bounded line length.
use std::fmt;
use std::io::{self, BufRead};

/// Maximum length of a line, or of one event in EDN, in bytes.
pub(super) const MAX_LINE: u64 = 16 << 20;

/// Error message for text in another encoding.
pub(super) const NOT_UTF8: &str =
    "the text is not UTF-8: convert the file, for example with `iconv -f latin1 -t UTF-8`";

/// Text that was copied from a web page may have this character instead of a space.
pub(super) const NO_BREAK_SPACE: char = '\u{a0}';
pub(super) const HAS_NO_BREAK_SPACE: &str = "found a no-break space (U+00A0): replace it with a space";

/// Counts lines. A line ends with LF, CR LF or CR.
#[derive(Clone, Copy)]
pub(super) struct LineCounter {
    /// Number of the current line, counted from 1.
    pub line: u64,
    /// Number of bytes that were read in the current line.
    pub column: usize,
    after_cr: bool,
}

impl LineCounter {
    pub(super) const START: LineCounter = LineCounter {
        line: 1,
        column: 0,
        after_cr: false,
    };

    #[inline(always)]
    pub(super) fn count(&mut self, byte: u8) {
        if is_line_end(byte) {
            self.line += u64::from(byte == b'\r' || !self.after_cr);
            self.column = 0;
        } else {
            self.column += 1;
        }
        self.after_cr = byte == b'\r';
    }

    pub(super) fn count_all(&mut self, bytes: &[u8]) {
        // Unlike `any`, `fold` has no early exit, so the compiler can test many bytes at once.
        if bytes.iter().fold(false, |found, byte| found | is_line_end(*byte)) {
            bytes.iter().for_each(|byte| self.count(*byte));
        } else if !bytes.is_empty() {
            self.column += bytes.len();
            self.after_cr = false;
        }
    }
}

#[inline(always)]
pub(super) fn is_line_end(byte: u8) -> bool {
    byte == b'\n' || byte == b'\r'
}

/// Error while reading a history.
#[derive(Debug)]
#[non_exhaustive]
pub enum ReadError {
    /// The input could not be read.
    Io {
        /// Line number, counted from 1.
        line: u64,
        /// I/O error that occurred while the input was read.
        error: io::Error,
    },
    /// A line or an event is malformed.
    Malformed {
        /// Line number, counted from 1.
        line: u64,
        /// Description of the error.
        reason: String,
    },
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadError::Io { line, error } => write!(f, "failed to read line {line}: {error}"),
            ReadError::Malformed { line, reason } => write!(f, "line {line}: {reason}"),
        }
    }
}

impl std::error::Error for ReadError {}

pub(super) struct Lines<R> {
    input: R,
    number: u64,
    buffer: Vec<u8>,
    /// Whether the previous line ended with CR. An LF may follow, which belongs to the same line end.
    after_cr: bool,
    /// Whether the last line of the file has no newline.
    pub(super) unterminated: bool,
}

impl<R: BufRead> Lines<R> {
    pub(super) fn new(input: R) -> Lines<R> {
        Lines {
            input,
            number: 0,
            buffer: Vec::new(),
            after_cr: false,
            unterminated: false,
        }
    }

    /// Returns the next line and its number. The line end (LF, CR LF or CR) is removed.
    pub(super) fn next_line(&mut self) -> Result<Option<(u64, &[u8])>, ReadError> {
        self.buffer.clear();
        self.number += 1;
        let line = self.number;
        loop {
            let chunk = self.input.fill_buf().map_err(|error| ReadError::Io { line, error })?;
            if chunk.is_empty() {
                if self.buffer.is_empty() {
                    return Ok(None);
                }
                self.unterminated = true;
                break;
            }
            if std::mem::take(&mut self.after_cr) && chunk[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = chunk.iter().position(|byte| is_line_end(*byte));
            let length = end.unwrap_or(chunk.len());
            if (self.buffer.len() + length) as u64 >= MAX_LINE {
                let reason = format!("the line is longer than {MAX_LINE} bytes");
                return Err(ReadError::Malformed { line, reason });
            }
            self.buffer.extend_from_slice(&chunk[..length]);
            self.after_cr = chunk.get(length) == Some(&b'\r');
            self.input.consume(length + usize::from(end.is_some()));
            if end.is_some() {
                break;
            }
        }
        Ok(Some((line, &self.buffer)))
    }
}
