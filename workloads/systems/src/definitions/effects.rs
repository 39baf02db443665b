//! Reads the output of the commands in `[deploy.effects]` and `[deploy.workload]`.
use splitbrain_core::deploy::{Column, WriterRun};
use splitbrain_core::{Name, Token};
use std::collections::BTreeMap;

/// Maximum number of runs. The rows after this many changes of the writer are ignored.
const MAX_RUNS: usize = 20_000;
const MAX_WRITER_CHARACTERS: usize = 100;

/// Splits text at the separators that database clients print, and removes quotes and brackets.
pub(crate) fn fields(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c.is_whitespace() || "|,\"'[]".contains(c);
    text.split(is_separator).filter(|field| !field.is_empty())
}

/// Splits a row into columns. They can contain spaces if the row has `|`, a tab or a comma between them.
pub(crate) fn columns(row: &str) -> Vec<&str> {
    match ['|', '\t', ','].into_iter().find(|separator| row.contains(*separator)) {
        Some(separator) => row
            .split(separator)
            .map(|column| column.trim().trim_matches(['"', '\'']))
            .collect(),
        None => fields(row).collect(),
    }
}

/// Groups rows by their key or job, and writes each as `WRITER` or `WRITER TOKEN`. Without such a column, the key is
/// empty. The first `earlier` rows are skipped.
pub(crate) fn rows_by_key(output: &str, earlier: usize, names: &[Column]) -> Result<BTreeMap<String, String>, String> {
    let mut groups = BTreeMap::<String, String>::new();
    for (number, row) in (1..).zip(rows(output)).skip(earlier) {
        let values = match names {
            [_] => vec![row.trim()],
            _ => columns(row),
        };
        if values.len() != names.len() || values.contains(&"") {
            return Err(format!("expected {} columns, but row {number} is '{row}'", names.len()));
        }
        let value = |column| names.iter().position(|name| *name == column).map(|n| values[n]);
        let writer = fields(value(Column::Writer).unwrap_or("-"))
            .collect::<Vec<_>>()
            .join("_");
        let key = value(Column::Key).or(value(Column::Job)).unwrap_or_default();
        let token = value(Column::Token).unwrap_or_default();
        groups
            .entry(key.to_string())
            .or_default()
            .extend([&writer, " ", token, "\n"]);
    }
    Ok(groups)
}

/// Returns the lines of `output` that are not empty.
pub fn rows(output: &str) -> impl Iterator<Item = &str> {
    output.lines().filter(|row| fields(row).next().is_some())
}

/// Groups rows of the form `WRITER` or `WRITER TOKEN` into runs. A run ends where the writer changes, or where the
/// token decreases. Empty lines and the first `earlier` rows are skipped.
///
/// # Errors
/// Returns an error that quotes the first row with another form.
pub fn writer_runs(
    output: &str,
    earlier: usize,
    host_of: impl Fn(&str) -> Option<Name>,
) -> Result<Vec<WriterRun>, String> {
    let mut runs: Vec<WriterRun> = Vec::new();
    // Consecutive rows usually have the same writer, so its host is looked up only once.
    let mut known = ("", String::new());
    for (number, row) in (1..).zip(rows(output)).skip(earlier) {
        let invalid = || format!("expected WRITER or WRITER TOKEN with a whole number, but row {number} is '{row}'");
        let (identity, token) = match fields(row).collect::<Vec<_>>()[..] {
            [identity] => (identity, None),
            [identity, token] => (identity, Some(Token(token.parse().map_err(|_| invalid())?))),
            _ => return Err(invalid()),
        };
        if known.0 != identity {
            let unknown = || identity.chars().take(MAX_WRITER_CHARACTERS).collect();
            let host = host_of(identity);
            known = (identity, host.map_or_else(unknown, |host| host.to_string()));
        }
        let is_full = runs.len() == MAX_RUNS;
        match runs.last_mut() {
            Some(run) if run.tokens.is_some() != token.is_some() => {
                return Err(format!("only some rows have a token: row {number} is '{row}'"));
            }
            Some(run) if run.writer == known.1 && run.tokens.map(|(_, last)| last) <= token => {
                run.rows += 1;
                run.tokens = run.tokens.map(|(first, _)| first).zip(token);
            }
            _ if is_full => break,
            _ => runs.push(WriterRun {
                writer: known.1.clone(),
                first: number,
                rows: 1,
                tokens: token.zip(token),
            }),
        }
    }
    Ok(runs)
}

/// Parses the numbers that the command `read` has printed.
///
/// # Errors
/// Returns an error that quotes the first word that is not a whole number.
pub fn stored_values(output: &str) -> Result<Vec<u64>, String> {
    let parse = |field: &str| {
        field
            .parse()
            .map_err(|_| format!("expected whole numbers, but found '{field}'"))
    };
    fields(output).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(output: &str) -> Result<String, String> {
        let describe = |run: &WriterRun| {
            let tokens = run.tokens.map_or(String::new(), |(a, b)| format!(" {a}-{b}"));
            format!("{} {}+{}{tokens}", run.writer, run.first, run.rows)
        };
        let runs = writer_runs(output, 0, |identity| {
            crate::definitions::hosts::Addresses::example().host_of(identity)
        })?;
        Ok(runs.iter().map(describe).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn a_run_ends_at_another_writer_or_a_lower_token() {
        assert_eq!(runs("").unwrap(), "");
        assert_eq!(
            runs("c1\r\n10.0.0.1\n\n\"c2_ab\"\nstranger\n").unwrap(),
            "c1 1+2, c2 3+1, stranger 4+1"
        );
        assert_eq!(
            runs("c1|1\nc1 | 3\nc1\t2\nc2,2").unwrap(),
            "c1 1+2 1-3, c1 3+1 2-2, c2 4+1 2-2"
        );
    }

    #[test]
    fn earlier_rows_are_skipped_and_the_others_keep_their_numbers() {
        let runs = writer_runs("a\n\nb\na\na", 2, |_| None).unwrap();
        assert_eq!((runs.len(), runs[0].first, runs[0].rows), (1, 3, 2));
    }

    #[test]
    fn a_row_of_another_form_is_quoted() {
        assert!(runs("c1\nc1 1 2").unwrap_err().contains("row 2 is 'c1 1 2'"));
        assert!(runs("(3 rows)").unwrap_err().contains("row 1 is '(3 rows)'"));
        assert!(runs("c1 1\nc1").unwrap_err().contains("only some rows"));
    }

    #[test]
    fn rows_are_grouped_by_their_key() {
        let names = [Column::Token, Column::Key, Column::Writer];
        let groups = rows_by_key("0 a c9\n1|a b|c1 x\n2 z c2\n3,\"a b\",c2", 1, &names).unwrap();
        let expected = [("a b", "c1_x 1\nc2 3\n"), ("z", "c2 2\n")];
        assert!(
            groups
                .iter()
                .map(|(key, rows)| (key.as_str(), rows.as_str()))
                .eq(expected)
        );
        assert!(
            rows_by_key("1 a", 0, &names)
                .unwrap_err()
                .contains("3 columns, but row 1")
        );
        assert_eq!(
            rows_by_key("12:00 a\n12:00 a", 0, &[Column::Job]).unwrap()["12:00 a"],
            "- \n- \n"
        );
    }

    #[test]
    fn values_are_lines_or_a_list() {
        assert_eq!(stored_values("1\n2\n"), Ok(vec![1, 2]));
        assert_eq!(stored_values("[3, \"4\"]"), Ok(vec![3, 4]));
        assert!(stored_values("1\nERROR").unwrap_err().contains("'ERROR'"));
    }
}
