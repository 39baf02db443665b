//! Reads the bytes and tokens of an EDN file.
//!
//! An event has at most [`MAX_LINE`] bytes, so memory is bounded even if a file is endless. The same limit applies to
//! the comments and whitespace between two events.
use super::lines::{HAS_NO_BREAK_SPACE, LineCounter, MAX_LINE, NO_BREAK_SPACE, NOT_UTF8, ReadError, is_line_end};
use std::io::BufRead;

/// Error message if the file ends within an event.
pub(super) const TRUNCATED: &str = "the file ends within the event that starts here; remove the incomplete event";

/// Input with its current read position and line number.
pub(super) struct Bytes<R> {
    input: R,
    chunk: Vec<u8>,
    at: usize,
    /// Total length of all chunks before the current chunk.
    before: u64,
    lines: LineCounter,
    /// Byte offset and line number at which the current event starts.
    event: (u64, u64),
    token: Vec<u8>,
}

impl<R: BufRead> Bytes<R> {
    pub(super) fn new(input: R) -> Bytes<R> {
        Bytes {
            input,
            chunk: Vec::new(),
            at: 0,
            before: 0,
            lines: LineCounter::START,
            event: (0, 1),
            token: Vec::new(),
        }
    }

    pub(super) fn start_event(&mut self) {
        self.event = (self.before + self.at as u64, self.lines.line);
    }

    /// Returns the current line number, counted from 1.
    pub(super) fn line(&self) -> u64 {
        self.lines.line
    }

    /// Returns the number of consumed bytes.
    pub(super) fn offset(&self) -> usize {
        self.before as usize + self.at
    }

    /// Creates an error for an unexpected byte at the read position.
    pub(super) fn expected(&mut self, what: &str) -> ReadError {
        if let Ok(None) = self.peek() {
            return self.truncated();
        }
        let found: String = String::from_utf8_lossy(self.chunk.get(self.at..).unwrap_or_default())
            .chars()
            .take_while(|c| !c.is_control())
            .take(20)
            .collect();
        let found = match found.is_empty() {
            true => "the end of the line".to_string(),
            false => format!("'{found}'"),
        };
        self.malformed(format!("expected {what}, found {found}"))
    }

    /// Creates an error for invalid input that was just read. At the end of the file, returns a truncation error
    /// instead.
    pub(super) fn invalid(&mut self, reason: &str) -> ReadError {
        match self.peek() {
            Ok(None) => self.truncated(),
            _ => self.malformed(reason.to_string()),
        }
    }

    pub(super) fn malformed(&self, reason: String) -> ReadError {
        let line = self.lines.line;
        ReadError::Malformed { line, reason }
    }

    fn truncated(&self) -> ReadError {
        ReadError::Malformed {
            line: self.event.1,
            reason: TRUNCATED.to_string(),
        }
    }

    /// Reads the next chunk. Returns `false` at the end of the file.
    #[cold]
    fn refill(&mut self) -> Result<bool, ReadError> {
        let line = self.lines.line;
        let part = self.input.fill_buf().map_err(|error| ReadError::Io { line, error })?;
        self.before += self.chunk.len() as u64;
        self.chunk.clear();
        self.chunk.extend_from_slice(part);
        let length = part.len();
        self.input.consume(length);
        self.at = 0;
        if self.before - self.event.0.min(self.before) > MAX_LINE {
            return Err(self.malformed(format!("an event is longer than {MAX_LINE} bytes")));
        }
        Ok(length > 0)
    }

    /// Returns the next byte without consuming it, or `None` at the end of the file.
    #[inline(always)]
    pub(super) fn peek(&mut self) -> Result<Option<u8>, ReadError> {
        if self.at >= self.chunk.len() && !self.refill()? {
            return Ok(None);
        }
        Ok(self.chunk.get(self.at).copied())
    }

    /// Returns the byte after the next byte. Consumes no input.
    pub(super) fn second(&mut self) -> Result<Option<u8>, ReadError> {
        if self.at + 1 < self.chunk.len() {
            return Ok(Some(self.chunk[self.at + 1]));
        }
        if self.peek()?.is_none() {
            return Ok(None);
        }
        // The second byte is in the next chunk, so this byte is moved to the current chunk.
        let line = self.lines.line;
        let part = self.input.fill_buf().map_err(|error| ReadError::Io { line, error })?;
        let next = part.first().copied();
        if let Some(next) = next {
            self.chunk.push(next);
            self.input.consume(1);
        }
        Ok(next)
    }

    /// Returns the next byte of an event. Returns an error at the end of the file.
    pub(super) fn require(&mut self) -> Result<u8, ReadError> {
        self.peek()?.ok_or_else(|| self.truncated())
    }

    /// Consumes the byte that [`Bytes::peek`] returned.
    #[inline(always)]
    pub(super) fn bump(&mut self) {
        self.lines.count(self.chunk[self.at]);
        self.at += 1;
    }

    /// Skips the rest of the line without storing it.
    pub(super) fn skip_line(&mut self) -> Result<(), ReadError> {
        while let Some(byte) = self.peek()? {
            if is_line_end(byte) {
                return Ok(());
            }
            self.bump();
        }
        Ok(())
    }

    fn finish(&self) -> Result<&str, ReadError> {
        std::str::from_utf8(&self.token).map_err(|_| self.malformed(NOT_UTF8.to_string()))
    }

    /// Reads a token, which ends before the next whitespace or bracket. The token has at least one byte.
    pub(super) fn token(&mut self) -> Result<&str, ReadError> {
        self.read_token()?;
        let token = self.finish()?;
        match !token.is_ascii() && token.contains(NO_BREAK_SPACE) {
            true => Err(self.malformed(HAS_NO_BREAK_SPACE.to_string())),
            false => Ok(token),
        }
    }

    fn read_token(&mut self) -> Result<(), ReadError> {
        self.token.clear();
        while let Some(byte) = self.peek()? {
            let ends = byte <= b' ' || matches!(byte, b',' | b'"' | b';' | b'(' | b')' | b'[' | b']' | b'{' | b'}');
            if ends && !self.token.is_empty() {
                break;
            }
            self.token.push(byte);
            self.bump();
        }
        Ok(())
    }

    /// Reads a string, starting at its opening quote.
    pub(super) fn string(&mut self) -> Result<&str, ReadError> {
        self.bump();
        self.token.clear();
        loop {
            match self.require()? {
                b'"' => break self.bump(),
                b'\\' => {
                    self.bump();
                    let c = self.escape()?;
                    self.token.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                }
                byte => {
                    self.token.push(byte);
                    self.bump();
                }
            }
        }
        self.finish()
    }

    /// Reads a regular expression, starting at its opening quote. Escape sequences remain unchanged.
    pub(super) fn regex(&mut self) -> Result<&str, ReadError> {
        self.bump();
        self.token.clear();
        loop {
            let byte = self.require()?;
            self.bump();
            if byte == b'"' {
                break;
            }
            self.token.push(byte);
            if byte == b'\\' {
                let next = self.require()?;
                self.token.push(next);
                self.bump();
            }
        }
        self.finish()
    }

    fn escape(&mut self) -> Result<char, ReadError> {
        let c = match self.require()? {
            b't' => '\t',
            b'r' => '\r',
            b'n' => '\n',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b @ (b'"' | b'\\' | b'\'' | b'/') => b as char,
            b'0'..=b'7' => return self.octal(),
            b'u' => {
                self.bump();
                return self.unicode();
            }
            _ => return Err(self.expected("an escape sequence")),
        };
        self.bump();
        Ok(c)
    }

    /// Reads up to three octal digits.
    fn octal(&mut self) -> Result<char, ReadError> {
        let mut code = 0;
        for _ in 0..3 {
            match self.require()? {
                digit @ b'0'..=b'7' if code * 8 + u32::from(digit - b'0') < 256 => {
                    code = code * 8 + u32::from(digit - b'0');
                    self.bump();
                }
                _ => break,
            }
        }
        Ok(char::from_u32(code).expect("the code is below 256"))
    }

    /// Reads the four hexadecimal digits after `\u`. If the digits are a high surrogate, the function also reads the
    /// next `\u` escape.
    fn unicode(&mut self) -> Result<char, ReadError> {
        let high = self.hex()?;
        let mut code = high;
        if (0xd800..0xdc00).contains(&high) {
            for expected in *b"\\u" {
                if self.require()? != expected {
                    return Err(self.expected("the second half of a surrogate pair"));
                }
                self.bump();
            }
            let low = self.hex()?;
            if !(0xdc00..0xe000).contains(&low) {
                return Err(self.invalid("invalid surrogate pair"));
            }
            code = 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
        }
        char::from_u32(code).ok_or_else(|| self.invalid("invalid surrogate pair"))
    }

    fn hex(&mut self) -> Result<u32, ReadError> {
        let mut code = 0;
        for _ in 0..4 {
            let digit = (self.require()? as char).to_digit(16);
            code = code * 16 + digit.ok_or_else(|| self.expected("four hexadecimal digits"))?;
            self.bump();
        }
        Ok(code)
    }

    /// Reads a character literal such as `\a`, `\newline` or `\u0041`, starting at its backslash.
    pub(super) fn character(&mut self) -> Result<char, ReadError> {
        self.bump();
        self.require()?;
        self.read_token()?;
        let name = self.finish()?;
        let mut chars = name.chars();
        let named = match (chars.next(), chars.next(), name) {
            (Some(c), None, _) => Some(c),
            (_, _, "newline") => Some('\n'),
            (_, _, "return") => Some('\r'),
            (_, _, "space") => Some(' '),
            (_, _, "tab") => Some('\t'),
            (_, _, "formfeed") => Some('\u{c}'),
            (_, _, "backspace") => Some('\u{8}'),
            _ => {
                let code = |digits, radix| u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
                let hex = name.strip_prefix('u').filter(|digits| digits.len() == 4);
                let octal = name.strip_prefix('o').filter(|digits| digits.len() <= 3);
                hex.and_then(|d| code(d, 16)).or_else(|| octal.and_then(|d| code(d, 8)))
            }
        };
        named.ok_or_else(|| self.invalid("unknown character name"))
    }
}
