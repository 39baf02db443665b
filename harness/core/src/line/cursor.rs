//! Parser for the parts of a history line: fixed text, numbers, names and strings.
//!
//! Digits are parsed eight at a time, as one 64-bit integer (Lemire, "Quickly parsing eight digits"). Each function
//! returns `None` if the input does not have the expected form. The parser must not be used after an error.
use crate::name::{Name, Packed};

#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) rest: &'a [u8],
}

/// Searches eight bytes for the first byte that is not an ASCII digit. The lowest set bit of the returned mask is in
/// that byte.
#[inline(always)]
fn non_digits(bytes: u64) -> u64 {
    let digits = bytes ^ 0x3030_3030_3030_3030;
    (digits.wrapping_add(0x7676_7676_7676_7676) | digits) & 0x8080_8080_8080_8080
}

/// Converts eight ASCII digits to a number. The lowest byte of `bytes` contains the first digit.
#[inline(always)]
fn eight_digits(bytes: u64) -> u64 {
    let ones = bytes & 0x0f0f_0f0f_0f0f_0f0f;
    let pairs = (ones.wrapping_mul(10 * 256 + 1) >> 8) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs.wrapping_mul(100 * 65_536 + 1) >> 16) & 0x0000_ffff_0000_ffff;
    fours.wrapping_mul(10_000 * 4_294_967_296 + 1) >> 32
}

const POWERS: [u64; 9] = [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000];

impl<'a> Cursor<'a> {
    /// Consumes `text` if the rest of the line starts with `text`.
    #[inline(always)]
    pub(super) fn literal<const N: usize>(&mut self, text: &[u8; N]) -> Option<()> {
        let (start, rest) = self.rest.split_first_chunk::<N>()?;
        if start != text {
            return None;
        }
        self.rest = rest;
        Some(())
    }

    /// Runs a parsing function on a temporary copy of the cursor, and then advances `self` to the position of the copy.
    /// Using a copy lets the compiler keep the original cursor in CPU registers.
    #[inline(always)]
    pub(super) fn call<T>(&mut self, call: impl FnOnce(&mut Cursor<'a>) -> Option<T>) -> Option<T> {
        let mut copy = Cursor { rest: self.rest };
        let found = call(&mut copy);
        self.rest = copy.rest;
        found
    }

    #[inline(always)]
    pub(super) fn number(&mut self) -> Option<u64> {
        let Some(chunk) = self.rest.first_chunk::<8>() else {
            return self.call(Cursor::slow_number);
        };
        let bytes = u64::from_le_bytes(*chunk);
        // Numbers of one or two digits are frequent, so they have a fast path.
        let [first, second, third] =
            [bytes as u8, (bytes >> 8) as u8, (bytes >> 16) as u8].map(|b| b.wrapping_sub(b'0'));
        if first > 9 {
            return None;
        }
        if second > 9 {
            self.rest = &self.rest[1..];
            return Some(u64::from(first));
        }
        if first == 0 {
            return None;
        }
        if third > 9 {
            self.rest = &self.rest[2..];
            return Some(u64::from(first) * 10 + u64::from(second));
        }
        let len = (non_digits(bytes).trailing_zeros() / 8) as usize;
        if len == 8 {
            return self.long_number(eight_digits(bytes));
        }
        self.rest = &self.rest[len..];
        Some(eight_digits(bytes << (64 - 8 * len)))
    }

    /// Parses the rest of a number after its first eight digits.
    #[inline(always)]
    fn long_number(&mut self, high: u64) -> Option<u64> {
        let Some(chunk) = self.rest[8..].first_chunk::<8>() else {
            return self.call(Cursor::slow_number);
        };
        let bytes = u64::from_le_bytes(*chunk);
        match (non_digits(bytes).trailing_zeros() / 8) as usize {
            8 => self.call(Cursor::slow_number),
            0 => {
                self.rest = &self.rest[8..];
                Some(high)
            }
            len => {
                self.rest = &self.rest[8 + len..];
                Some(high * POWERS[len] + eight_digits(bytes << (64 - 8 * len)))
            }
        }
    }

    #[cold]
    fn slow_number(&mut self) -> Option<u64> {
        let len = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.rest.split_at(len);
        if len == 0 || digits[0] == b'0' && len > 1 {
            return None;
        }
        self.rest = rest;
        digits
            .iter()
            .try_fold(0u64, |n, digit| n.checked_mul(10)?.checked_add(u64::from(digit - b'0')))
    }

    /// Parses a host name and its closing quote.
    #[inline(always)]
    pub(super) fn packed(&mut self) -> Option<Packed> {
        let (name, len) = Packed::before_quote(self.rest)?;
        self.rest = self.rest.get(len + 1..)?;
        Some(name)
    }

    #[inline(always)]
    pub(super) fn name(&mut self) -> Option<Name> {
        self.packed().map(Packed::name)
    }

    /// Consumes the text `key` and parses the number that follows it. Returns `Some(None)` if the line does not
    /// continue with `key`.
    #[inline(always)]
    pub(super) fn optional<const N: usize>(&mut self, key: &[u8; N]) -> Option<Option<u64>> {
        if self.literal(key).is_none() {
            return Some(None);
        }
        self.number().map(Some)
    }

    /// Consumes the text `key` and parses the number that follows it.
    #[inline(always)]
    pub(super) fn field<const N: usize>(&mut self, key: &[u8; N]) -> Option<u64> {
        self.literal(key)?;
        self.number()
    }

    /// Parses a quoted string without escapes.
    #[inline(never)]
    pub(super) fn string(&mut self) -> Option<String> {
        self.literal(b"\"")?;
        let len = self
            .rest
            .iter()
            .position(|&byte| byte == b'"' || byte == b'\\' || byte < b' ')?;
        let (text, rest) = self.rest.split_at(len);
        self.rest = rest;
        self.literal(b"\"")?;
        std::str::from_utf8(text).ok().map(str::to_string)
    }

    #[inline(always)]
    pub(super) fn string_field<const N: usize>(&mut self, key: &[u8; N]) -> Option<String> {
        self.literal(key)?;
        self.call(Cursor::string)
    }
}
