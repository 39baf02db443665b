//! Compares two scorecards by cause and by row, to show whether a change has helped.
//!
//! Some causes are identified only together with rows that pass. A scorecard of a few rows can lack these, so a cause
//! counts as gone only if each of its rows has run again, and is better.
use super::{Row, RowResult, Scorecard};
use crate::causes::{CauseKind, Diagnosis};
use crate::text::{plural, truncate_text};
use serde::Serialize;

/// What has become of a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Fate {
    New,
    Remains,
    /// The cause is not named again, but some of its rows are no better.
    RowsRemain,
    /// Some of its rows have no result in the second scorecard.
    NotTested,
    Gone,
}

#[derive(Debug, Serialize)]
struct CauseChange {
    name: String,
    kind: CauseKind,
    title: String,
    change: Fate,
    /// Number of its rows in each scorecard.
    a: usize,
    b: usize,
    /// Fewest runs that one of its earlier rows has in the second scorecard.
    runs: u32,
}

#[derive(Debug, Serialize)]
struct RowChange {
    scenario: String,
    a: RowResult,
    b: RowResult,
}

/// The causes of two scorecards, and the rows whose results differ.
#[derive(Debug, Serialize)]
pub struct Comparison {
    causes: Vec<CauseChange>,
    rows: Vec<RowChange>,
    /// Number of rows that have run in both, with the same result.
    unchanged: usize,
}

fn same_row<'a>(card: &'a Scorecard, row: &Row) -> Option<&'a Row> {
    card.rows.iter().find(|other| other.scenario == row.scenario)
}

fn result_in(card: &Scorecard, row: &Row) -> RowResult {
    same_row(card, row).map_or(RowResult::NotRun, |row| row.result)
}

fn fate(cause: &Diagnosis, a: &Scorecard, b: &Scorecard) -> Fate {
    let of_row = |row: &Row| match result_in(b, row) {
        RowResult::NotRun | RowResult::Unknown => Fate::NotTested,
        RowResult::Survived if cause.kind != CauseKind::Advice => Fate::Gone,
        // Advice needs rows of a crash, which a scorecard with fewer rows may lack.
        _ if cause.kind == CauseKind::Advice && b.rows.len() < a.rows.len() => Fate::NotTested,
        _ if cause.kind == CauseKind::Advice => Fate::Gone,
        _ if b.causes_of(row).next().is_some() => Fate::Gone,
        _ => Fate::RowsRemain,
    };
    let fates: Vec<_> = a.rows_of(cause).map(of_row).collect();
    let worst = [Fate::RowsRemain, Fate::NotTested]
        .into_iter()
        .find(|fate| fates.contains(fate));
    worst.unwrap_or(Fate::Gone)
}

/// Compares an earlier scorecard with a later one.
pub fn compare(a: &Scorecard, b: &Scorecard) -> Comparison {
    let rows_in = |card: &Scorecard, name: &str| {
        let same = card.causes.iter().find(|cause| cause.name == name);
        same.map_or(0, |cause| cause.rows.len())
    };
    let change = |cause: &Diagnosis| {
        let before = rows_in(a, &cause.name);
        let after = rows_in(b, &cause.name);
        CauseChange {
            name: cause.name.clone(),
            kind: cause.kind,
            title: cause.title.clone(),
            change: match (before, after) {
                (0, _) => Fate::New,
                (_, 0) => fate(cause, a, b),
                _ => Fate::Remains,
            },
            a: before,
            b: after,
            runs: a
                .rows_of(cause)
                .map(|row| same_row(b, row).map_or(0, |row| row.runs))
                .min()
                .unwrap_or(0),
        }
    };
    let new = b.causes.iter().filter(|cause| rows_in(a, &cause.name) == 0);
    let row = |row: &Row| RowChange {
        scenario: row.scenario.clone(),
        a: result_in(a, row),
        b: row.result,
    };
    let ran = b.rows.iter().filter(|row| row.result != RowResult::NotRun);
    let (same, rows): (Vec<_>, _) = ran.map(row).partition(|row| row.a == row.b);
    Comparison {
        causes: a.causes.iter().chain(new).map(change).collect(),
        rows,
        unchanged: same.len(),
    }
}

impl Comparison {
    /// Formats one line for each cause, and one for the rows of each kind of change.
    pub fn lines(&self) -> Vec<String> {
        let of_cause = |cause: &CauseChange| {
            let rows = |count: usize| plural(count as u64, "row", "rows");
            let (word, note) = match cause.change {
                Fate::New => ("new", rows(cause.b)),
                Fate::Remains => ("remains", format!("{}, before {}", rows(cause.b), cause.a)),
                Fate::RowsRemain => (
                    "open",
                    "not named again, but some of its rows still have a finding".into(),
                ),
                Fate::NotTested => ("open", "not all of its rows have a new result".into()),
                Fate::Gone => (
                    "gone",
                    format!(
                        "before {}; not seen in {} of each",
                        rows(cause.a),
                        plural(cause.runs.into(), "run", "runs")
                    ),
                ),
            };
            truncate_text(&format!("{word}: {} {} ({note})", cause.kind.label(), cause.name), 300)
        };
        let mut lines: Vec<_> = self.causes.iter().map(of_cause).collect();
        let mut rows: Vec<_> = self.rows.iter().collect();
        rows.sort_by_key(|row| std::cmp::Reverse((row.b, row.a)));
        for group in rows.chunk_by(|one, other| (one.a, one.b) == (other.a, other.b)) {
            let names = group
                .iter()
                .map(|row| row.scenario.as_str())
                .collect::<Vec<_>>()
                .join(", ");
            let from = group[0].a.name();
            let to = group[0].b.name();
            lines.push(truncate_text(&format!("{from} -> {to}: {names}"), 2000));
        }
        lines.push(format!(
            "{} the same result",
            plural(self.unchanged as u64, "row has", "rows have")
        ));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RowResult::{Hazard, Survived, Violation};

    fn card(rows: &[(&str, RowResult)], causes: &[(&str, &[&str])]) -> Scorecard {
        let row = |(scenario, result): &(&str, RowResult)| Row {
            scenario: scenario.to_string(),
            result: *result,
            runs: 5,
            ..Row::default()
        };
        let cause = |(name, rows): &(&str, &[&str])| Diagnosis {
            name: name.to_string(),
            rows: rows.iter().map(|row| row.to_string()).collect(),
            ..Diagnosis::default()
        };
        Scorecard {
            rows: rows.iter().map(row).collect(),
            causes: causes.iter().map(cause).collect(),
            ..Scorecard::default()
        }
    }

    #[test]
    fn a_cause_is_gone_only_if_its_rows_have_run_again_and_are_better() {
        let before = ["a", "b", "c", "d"].map(|name| (name, Violation));
        let before = card(
            &before,
            &[
                ("fixed", &["a"]),
                ("hidden", &["b"]),
                ("skipped", &["c"]),
                ("same", &["d"]),
            ],
        );
        let after = [("a", Survived), ("b", Violation), ("d", Violation), ("e", Hazard)];
        let after = card(&after, &[("same", &["d"]), ("other", &["e"])]);
        let expected = [
            "gone: cause fixed (before 1 row; not seen in 5 runs of each)",
            "open: cause hidden (not named again, but some of its rows still have a finding)",
            "open: cause skipped (not all of its rows have a new result)",
            "remains: cause same (1 row, before 1)",
            "new: cause other (1 row)",
            "not run -> hazard: e",
            "violation -> survived: a",
            "2 rows have the same result",
        ];
        assert_eq!(compare(&before, &after).lines(), expected);
    }
}
