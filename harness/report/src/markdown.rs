//! Formats results as Markdown, for example for the step summary of GitHub Actions.
use crate::client_table::ClientTable;
use crate::failovers::FailoverTable;
use crate::findings::group_anomalies;
use crate::matrix::{Matrix, MatrixRunResult};
use crate::related_faults::{describe_faults, related_faults};
use crate::text::{escape_markdown as escape, format_time, show_hidden_chars};
use crate::{Run, causes, client_table, jobs, verdict_text};
use splitbrain_core::verdict::worst_validity;
use splitbrain_core::{Severity, Validity};

const MAX_FINDINGS: usize = 10;
const MAX_CELLS: usize = 100;

/// Summarizes a run: its verdict, its first findings, its checkers, and the command that repeats it.
pub fn format_run_as_markdown(run: &Run) -> String {
    let validity = worst_validity(run.verdicts);
    let summary = escape(&verdict_text::run_summary(run.header, run.verdicts));
    let mut text = format!("## {}: {}\n\n{summary}\n\n", result(validity), escape(run.title));
    let found = causes::of_run(run);
    text.extend(found.causes.iter().map(|cause| cause.to_markdown() + "\n"));
    if let Some(costs) = ClientTable::new(run, MAX_FINDINGS) {
        text += &table(client_table::COLUMNS, costs.rows.into_iter());
        text.extend(costs.notes.iter().map(|note| escape(note) + "\n\n"));
    }
    let timeline = &run.facts().timeline;
    let anomalies = group_anomalies(&run.header.promises, run.verdicts)
        .into_iter()
        .take(MAX_FINDINGS)
        .map(|finding| {
            let n = finding.first;
            let faults = related_faults(run.header, timeline, n.anomaly);
            [
                verdict_text::severity_name(n.anomaly.severity).to_string(),
                n.anomaly.title.clone(),
                format!("{} s", format_time(n.anomaly.from)),
                describe_faults(&faults, timeline, 3).join("; "),
                finding.describe_folded(),
            ]
        });
    text += &table(
        ["severity", "anomaly", "time", "recent faults", "folded anomalies"],
        anomalies,
    );
    let checkers = run.verdicts.iter().map(|v| {
        let count = |severity| verdict_text::anomaly_count(v, severity).to_string();
        let violations = count(Severity::Violation);
        let hazards = count(Severity::Hazard);
        [
            v.checker.clone(),
            result(v.validity),
            violations,
            hazards,
            v.summary.clone(),
        ]
    });
    text += &table(["checker", "verdict", "violations", "hazards", "summary"], checkers);
    let failovers = FailoverTable::new(run, timeline);
    text += &table(
        [&["failover after", "count"], failovers.times].concat(),
        failovers.rows.into_iter(),
    );
    text += &table(jobs::GAP_COLUMNS, jobs::gaps(run).into_iter());
    // The text has no newline, so it cannot end an indented code block.
    text + &format!("Replay:\n\n    {}\n\n", show_hidden_chars(run.replay_command))
}

/// Summarizes a matrix of runs, and lists each run whose result is not `valid`.
pub fn format_matrix_as_markdown(matrix: &Matrix) -> String {
    let mut cells: Vec<_> = matrix.cells.iter().collect();
    cells.retain(|cell| cell.result != MatrixRunResult::Judged(Validity::Valid));
    cells.sort_by_key(|cell| MatrixRunResult::ALL.iter().position(|result| *result == cell.result));
    let rows = cells.iter().take(MAX_CELLS).map(|cell| {
        let result = format!("{} {}", cell.result.symbol(), cell.result.name());
        [
            result,
            cell.system.clone(),
            cell.summary.clone(),
            cell.replay_command.clone(),
        ]
    });
    let rows = table(["result", "system", "summary", "replay"], rows);
    format!(
        "## Matrix {}\n\n{}.\n\n{rows}",
        escape(&matrix.title),
        escape(&matrix.summary())
    )
}

fn result(validity: Validity) -> String {
    format!(
        "{} {}",
        verdict_text::validity_symbol(validity),
        verdict_text::validity_name(validity)
    )
}

/// Formats a Markdown table. Returns an empty string if there are no rows.
pub(crate) fn table<'a>(head: impl AsRef<[&'a str]>, rows: impl Iterator<Item = impl AsRef<[String]>>) -> String {
    let line = |row: &[String]| {
        format!(
            "| {} |\n",
            row.iter().map(|cell| escape(cell)).collect::<Vec<_>>().join(" | ")
        )
    };
    let head = head.as_ref();
    let rows: String = rows.map(|row| line(row.as_ref())).collect();
    match rows.is_empty() {
        true => rows,
        false => format!("| {} |\n{}|\n{rows}\n", head.join(" | "), "|---".repeat(head.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_text_stays_in_its_cell() {
        let rows = [["a|b\n# ![x](http://e) <img>".to_string()]];
        let expected = "| h |\n|---|\n| a\\|b␤\\# \\!\\[x\\](http\\://e) \\<img\\> |\n\n";
        assert_eq!(table(["h"], rows.into_iter()), expected);
    }
}
