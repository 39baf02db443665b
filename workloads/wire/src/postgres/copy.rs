//! Collects the rows of a `COPY FROM STDIN`, which follow their statement.

use crate::line::{Line, MAX_LINE};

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
        let statement = self.statement.to_ascii_uppercase();
        let options = statement.split_once("STDIN").unwrap_or_default().1;
        let (is_csv, mut is_quoted) = (options.contains("CSV"), false);
        let has_header = options.contains("HEADER") && !options.contains("HEADER FALSE");
        let mut rows = Vec::from_iter(self.data.split(|byte| {
            is_quoted ^= is_csv && *byte == b'"';
            *byte == b'\n' && !is_quoted
        }));
        // The last row may be incomplete.
        rows.truncate(rows.len() - usize::from(line.is_partial));
        let (mut places, mut separator) = (Vec::new(), " ");
        for row in rows.into_iter().skip(has_header.into()).map(<[u8]>::trim_ascii_end) {
            if !row.is_empty() && row != b"\\." && !line.is_full() {
                line.push(std::mem::replace(&mut separator, ", "));
                places.push(line.push_item(row));
            }
        }
        line.batches.push(vec![places]);
        line
    }
}
