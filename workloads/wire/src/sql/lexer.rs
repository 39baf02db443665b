//! Splits SQL into tokens. It needs no grammar, so it also reads statements that it has never seen.

use crate::cursor::{decimal, find};

#[derive(Clone, Copy, Default)]
pub struct Dialect {
    pub mysql: bool,
    /// Whether a backslash escapes the next character of an ordinary string.
    pub backslashes: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// White space or a comment.
    Space,
    Word,
    QuotedName,
    Literal,
    /// A placeholder, with the index of its parameter.
    Parameter(usize),
    Symbol,
}

#[derive(Clone, Copy)]
pub struct Token<'a> {
    pub class: Class,
    pub text: &'a [u8],
    /// The number of parentheses around the token. A parenthesis is outside of its own pair.
    pub depth: usize,
}

impl<'a> Token<'a> {
    pub fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text.as_bytes())
    }

    pub fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    /// Whether it is one of these identifiers, with or without quotes.
    pub fn names_any(&self, names: &[&str]) -> bool {
        let is_own = |own: &[u8]| names.iter().any(|name| own.eq_ignore_ascii_case(name.as_bytes()));
        self.name().is_some_and(is_own)
    }

    /// An identifier without its quotes.
    pub fn name(&self) -> Option<&'a [u8]> {
        match self.class {
            Class::Word => Some(self.text),
            Class::QuotedName => self.text.get(1..self.text.len() - 1),
            _ => None,
        }
    }
}

pub fn tokens(mut rest: &[u8], dialect: Dialect) -> impl Iterator<Item = Token<'_>> {
    let mut open = 0_usize;
    let mut parameters = 0;
    std::iter::from_fn(move || {
        let (class, length) = first(rest, dialect, parameters)?;
        let text;
        (text, rest) = rest.split_at(length.min(rest.len()));
        parameters += usize::from(matches!(class, Class::Parameter(_)));
        let depth = open.saturating_sub(usize::from(text == b")"));
        open = depth + usize::from(text == b"(");
        Some(Token { class, text, depth })
    })
}

/// The tokens without spaces and semicolons.
pub fn words(text: &[u8], dialect: Dialect) -> impl Iterator<Item = Token<'_>> {
    tokens(text, dialect).filter(|token| token.class != Class::Space && !token.is(";"))
}

fn is_letter(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || *byte == b'_' || *byte >= 0x80
}

fn first(text: &[u8], Dialect { mysql, backslashes }: Dialect, parameters: usize) -> Option<(Class, usize)> {
    let run = |belongs: fn(&u8) -> bool| 1 + text[1..].iter().take_while(|byte| belongs(byte)).count();
    Some(match text {
        [] => return None,
        [0..=b' ', ..] => (Class::Space, run(|byte| *byte <= b' ')),
        [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..] if mysql => (Class::Space, run(|byte| *byte != b'\n')),
        [b'-', b'-', ..] if !mysql => (Class::Space, run(|byte| !b"\r\n".contains(byte))),
        // The server can execute these comments.
        [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] if mysql => (Class::Literal, comment(text, false)),
        [b'/', b'*', ..] => (Class::Space, comment(text, !mysql)),
        [b'\'', ..] => (Class::Literal, quoted(text, backslashes)),
        [b'"', ..] if mysql => (Class::Literal, quoted(text, backslashes)),
        [b'"', ..] => (Class::QuotedName, quoted(text, false)),
        [b'`', ..] if mysql => (Class::QuotedName, quoted(text, false)),
        [b'e' | b'E', b'\'', ..] if !mysql => (Class::Literal, 1 + quoted(&text[1..], true)),
        [b'?', ..] if mysql => (Class::Parameter(parameters), 1),
        [b'$', b'0'..=b'9', ..] if !mysql => {
            let length = run(u8::is_ascii_digit);
            (
                Class::Parameter(decimal(&text[1..length]).unwrap_or(0_usize).wrapping_sub(1)),
                length,
            )
        }
        [b'$', ..] if !mysql && text.get(run(is_letter)) == Some(&b'$') => {
            let (tag, body) = text.split_at(run(is_letter) + 1);
            (Class::Literal, find(body, tag).unwrap_or(body.len()) + 2 * tag.len())
        }
        [b'0'..=b'9', ..] => (Class::Literal, run(is_letter)),
        [byte, ..] if is_letter(byte) => (Class::Word, run(|byte| is_letter(byte) || *byte == b'$')),
        _ => (Class::Symbol, 1),
    })
}

fn quoted(text: &[u8], backslashes: bool) -> usize {
    let mut at = 1;
    while let Some(&byte) = text.get(at) {
        let is_quote = byte == text[0];
        if is_quote && text.get(at + 1) != Some(&byte) {
            break;
        }
        at += 1 + usize::from(is_quote || (backslashes && byte == b'\\'));
    }
    at + 1
}

fn comment(text: &[u8], nests: bool) -> usize {
    let mut at = 2;
    let mut depth = 1;
    while depth > 0 && at < text.len() {
        (at, depth) = match text[at..] {
            [b'*', b'/', ..] => (at + 2, depth - 1),
            [b'/', b'*', ..] if nests => (at + 2, depth + 1),
            _ => (at + 1, depth),
        };
    }
    at
}
