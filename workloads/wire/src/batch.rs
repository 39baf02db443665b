//! The rows of a request that names several things. A pattern sees each row as if it were the only one.

use std::ops::Range;

/// Lists of equal length in a line, from left to right, with the place of each item. Row `n` has item `n` of each.
pub type Batch = Vec<Vec<Range<usize>>>;

pub fn length(batch: &Batch) -> usize {
    batch.first().map_or(0, Vec::len)
}

/// The bytes of all rows together, if the line has `line` bytes.
pub fn size(batch: &Batch, line: usize) -> usize {
    let spans = batch.iter().filter_map(|list| Some(list.last()?.end - list[0].start));
    length(batch) * line.saturating_sub(spans.sum()) + line
}

pub fn row(line: &str, batch: &Batch, index: usize) -> Option<String> {
    let mut row = String::new();
    let mut at = 0;
    for list in batch {
        row += line.get(at..list.first()?.start)?;
        row += line.get(list.get(index)?.clone())?;
        at = list.last()?.end;
    }
    Some(row + line.get(at..)?)
}

/// Splits the list that opens at `open` at its commas. Returns the items, and the place after the closing bracket.
/// A backslash escapes only between the `quote` of JSON.
pub fn items(text: &str, open: usize, quote: u8) -> Option<(Vec<Range<usize>>, usize)> {
    let mut items = Vec::new();
    let mut start = open + 1;
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (at, &byte) in text.as_bytes().iter().enumerate().skip(start) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_quoted && quote == b'"' => is_escaped = true,
            _ if byte == quote => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' if depth > 0 => depth -= 1,
            b',' | b')' | b']' | b'}' if depth == 0 => {
                let item = text[start..at].trim_start();
                items.extend((!item.is_empty()).then(|| at - item.len()..at - item.len() + item.trim_end().len()));
                if byte != b',' {
                    return Some((items, at + 1));
                }
                start = at + 1;
            }
            _ => {}
        }
    }
    None
}
