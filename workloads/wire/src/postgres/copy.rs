//! Collects the rows of a `COPY FROM STDIN`, which follow their statement.

use crate::line::{Line, MAX_LINE};
use crate::sql::CopyFormat;

pub struct CopyIn {
    pub id: u64,
    statement: String,
    data: Vec<u8>,
}

impl CopyIn {
    pub fn new(id: u64, statement: String) -> Self {
        let data = Vec::new();
        Self { id, statement, data }
    }

    pub fn is_full(&self) -> bool {
        self.data.len() > MAX_LINE
    }

    pub fn push(&mut self, data: &[u8]) {
        self.data.extend_from_slice(data);
    }

    pub fn held(&self) -> usize {
        self.statement.len() + self.data.capacity()
    }

    /// The statement with its rows. Binary rows cannot be read without the types of their columns.
    pub fn line(self) -> Line {
        let mut line = Line::of(&self.statement);
        if self.data.starts_with(b"PGCOPY\n") {
            line.is_partial = true;
            return line;
        }
        line.is_partial = self.is_full();
        let format = CopyFormat::of(self.statement.as_bytes());
        let mut is_quoted = false;
        let mut is_escaped = false;
        let ends_row = |byte: &u8| {
            let was_escaped = std::mem::take(&mut is_escaped);
            is_escaped = !was_escaped && format.escape == Some(*byte) && (is_quoted || format.quote.is_none());
            is_quoted ^= !was_escaped && format.quote == Some(*byte);
            *byte == b'\n' && !is_quoted && !was_escaped
        };
        let mut rows: Vec<_> = self.data.split(ends_row).collect();
        // The last row may be incomplete.
        rows.truncate(rows.len() - usize::from(line.is_partial));
        let mut places = Vec::new();
        let mut separator = " ";
        for row in rows.into_iter().skip(format.header_rows).map(<[u8]>::trim_ascii_end) {
            if !row.is_empty() && row != b"\\." && !line.is_full() {
                line.push(std::mem::replace(&mut separator, ", "));
                places.push(line.push_item(row));
            }
        }
        line.batches.push(vec![places]);
        line
    }
}
