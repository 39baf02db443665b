//! Splits a query of PostgreSQL into statements, and tells what each one does to its transaction.
//!
//! The tokens follow the section "Lexical Structure" of the manual, with `standard_conforming_strings = on`.

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Statement {
    /// Only spaces and comments. The server does not answer it.
    Empty,
    /// It writes nothing, and must work in a failed transaction or outside each transaction.
    Unguarded,
    /// It gives its transaction the mode `READ WRITE`.
    AsksToWrite,
    Other,
}

/// Returns the text of each statement with its semicolon, and its kind.
pub fn statements(mut query: &[u8]) -> impl Iterator<Item = (&[u8], Statement)> {
    std::iter::from_fn(move || {
        let mut end = 0;
        let mut tokens = Vec::new();
        while end < query.len() {
            let token = &query[end..end + token_length(&query[end..])];
            end += token.len();
            match token {
                b";" => break,
                [b'-', b'-', ..] | [b'/', b'*', ..] => {}
                _ => tokens.extend((!token[0].is_ascii_whitespace()).then(|| token.to_ascii_uppercase())),
            }
        }
        let text = query.split_off(..end).filter(|text| !text.is_empty())?;
        Some((text, classify(&tokens.iter().map(Vec::as_slice).collect::<Vec<_>>())))
    })
}

fn classify(tokens: &[&[u8]]) -> Statement {
    let has_read_write = || tokens.windows(2).any(|pair| matches!(pair, [b"READ", b"WRITE"]));
    match tokens {
        [] => Statement::Empty,
        [b"ABORT" | b"COMMIT" | b"DISCARD" | b"END" | b"ROLLBACK", ..] => Statement::Unguarded,
        [b"BEGIN" | b"START", ..] | [b"SET", b"TRANSACTION", ..] if has_read_write() => Statement::AsksToWrite,
        _ => Statement::Other,
    }
}

/// Returns the length of the first comment, quoted text or word, or else 1.
fn token_length(text: &[u8]) -> usize {
    let is_letter = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_' || !byte.is_ascii();
    let through = |start: usize, mark: &[u8]| {
        let found = text[start..].windows(mark.len()).position(|part| part == mark);
        found.map_or(text.len(), |at| start + at + mark.len())
    };
    match text {
        [b'-', b'-', ..] => through(2, b"\n"),
        [b'/', b'*', ..] => comment_length(text),
        // A doubled quote ends one such token, and begins the next.
        [b'\'' | b'"', ..] => through(1, &text[..1]),
        [b'E' | b'e', b'\'', ..] => escaped_string_length(text),
        [b'$', rest @ ..] => match rest.iter().take_while(is_letter).count() {
            tag if rest.get(tag) == Some(&b'$') => through(tag + 2, &text[..tag + 2]),
            _ => 1,
        },
        _ => text
            .iter()
            .take_while(|byte| is_letter(byte) || **byte == b'$')
            .count()
            .max(1),
    }
}

/// Comments nest.
fn comment_length(text: &[u8]) -> usize {
    let mut end = 2;
    let mut depth = 1;
    while depth > 0 && end < text.len() {
        (end, depth) = match text[end..] {
            [b'/', b'*', ..] => (end + 2, depth + 1),
            [b'*', b'/', ..] => (end + 2, depth - 1),
            _ => (end + 1, depth),
        };
    }
    end
}

fn escaped_string_length(text: &[u8]) -> usize {
    let mut end = 2;
    loop {
        end += match text[end..] {
            [] => return end,
            [b'\\', _, ..] | [b'\'', b'\'', ..] => 2,
            [b'\'', ..] => return end + 1,
            _ => 1,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::Statement::*;
    use super::*;

    #[test]
    fn only_a_semicolon_outside_quotes_and_comments_ends_a_statement() {
        let expected = [
            (r#"SELECT 'a'';\', "b;", E'\';'';', $1, a$b$, $x$;$$;$x$;"#, Other),
            ("-- a;\n/* b; /* c */ ; */ rollback;", Unguarded),
            (" /**/ ;", Empty),
            ("BEGIN ISOLATION LEVEL SERIALIZABLE, read\nwrite;", AsksToWrite),
            ("SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE;", Other),
            ("BEGIN /* READ WRITE */;", Other),
            ("SELECT 'open;", Other),
        ];
        let query: String = expected.map(|(text, _)| text).into_iter().collect();
        let found = statements(query.as_bytes()).map(|(text, kind)| (str::from_utf8(text).unwrap(), kind));
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
