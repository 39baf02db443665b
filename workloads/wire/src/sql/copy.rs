//! Reads the options of a `COPY FROM STDIN` that tell where its rows begin and end.

use super::lexer::{Dialect, Token, words};
use crate::cursor::decimal;

pub struct CopyFormat {
    pub header_rows: usize,
    /// In CSV, a line break between two of these is part of a value.
    pub quote: Option<u8>,
    /// It takes the meaning from the next byte. In CSV, it does so only between quotes.
    pub escape: Option<u8>,
}

impl CopyFormat {
    pub fn of(statement: &[u8]) -> Self {
        let after_source = words(statement, Dialect::default()).skip_while(|token| !token.is("STDIN"));
        let options: Vec<_> = after_source.take_while(|token| !token.is("WHERE")).collect();
        // A deeper word is the name of a column.
        let value_of = |name| {
            let at = options.iter().position(|token| token.depth < 2 && token.is(name))?;
            let value = options[at + 1..].iter().find(|token| !token.is("AS"));
            Some(value.map_or(&[][..], unquoted).to_ascii_lowercase())
        };
        let is_csv = value_of("CSV").is_some() || value_of("FORMAT").is_some_and(|format| format == b"csv");
        let byte_of = |name| match value_of(name)?[..] {
            // A quote and a backslash are doubled.
            [byte] => Some(byte),
            [byte, again] if again == byte => Some(byte),
            _ => None,
        };
        let quote = byte_of("QUOTE").unwrap_or(b'"');
        Self {
            header_rows: match value_of("HEADER").as_deref() {
                None | Some(b"false" | b"off") => 0,
                Some(value) => decimal(value).unwrap_or(1),
            },
            quote: is_csv.then_some(quote),
            escape: match is_csv {
                true => byte_of("ESCAPE").filter(|escape| *escape != quote),
                false => Some(b'\\'),
            },
        }
    }
}

fn unquoted<'a>(token: &Token<'a>) -> &'a [u8] {
    match token.text {
        [b'\'', text @ .., b'\''] | [b'e' | b'E', b'\'', text @ .., b'\''] => text,
        text => text,
    }
}
