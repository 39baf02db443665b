//! Escapes untrusted text for terminals and reports.
//!
//! Text from hosts can contain control characters and invisible characters. Some invisible characters reverse the
//! direction of the text ("Trojan Source", Boucher and Anderson 2021). HTML escaping does not remove these characters.
//! [`show_hidden_chars`] therefore replaces them with visible symbols.
use std::borrow::Cow;

/// Replaces control characters, text-direction characters and zero-width characters by visible text. For example, a
/// newline is replaced by `␤`, and the character U+202E is replaced by `⟨U+202E⟩`.
pub fn show_hidden_chars(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_hidden) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match c as u32 {
            10 => out.push('␤'),
            n @ 0..=31 => out.push(char::from_u32(0x2400 + n).expect("the code is a control picture")),
            127 => out.push('␡'),
            n if is_hidden(c) => out.push_str(&format!("⟨U+{n:04X}⟩")),
            _ => out.push(c),
        }
    }
    Cow::Owned(out)
}

/// Removes the control sequences with which programs colour their output (ECMA-48, section 5.4).
pub fn without_escape_sequences(line: &str) -> Cow<'_, str> {
    if !line.contains('\u{1b}') {
        return line.into();
    }
    let mut parts = line.split("\u{1b}[");
    let first = parts.next().unwrap_or_default();
    let texts = parts.map(|part| {
        part.split_once(|c| ('@'..='~').contains(&c))
            .map_or("", |(_, text)| text)
    });
    [first].into_iter().chain(texts).collect::<String>().into()
}

/// Like [`show_hidden_chars`], but keeps newlines.
pub fn escape_lines(text: &str) -> String {
    text.split('\n').map(show_hidden_chars).collect::<Vec<_>>().join("\n")
}

/// Replaces the hidden characters in JSON text by `\u` escapes. The JSON value does not change.
pub fn escape_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        match c > ' ' && is_hidden(c) {
            true => out.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}"))),
            false => out.push(c),
        }
    }
    out
}

fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c as u32,
            0xAD | 0x61C | 0x180E | 0x200B..=0x200F | 0x2028..=0x202E | 0x2060..=0x206F | 0xFEFF | 0xFFF9..=0xFFFB
            | 0xFFFE | 0xFFFF | 0xE0000..=0xE007F)
}
