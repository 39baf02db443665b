//! Prints a scorecard, and creates the command that repeats its rows.
use crate::args::search::SearchArgs;
use crate::output::{format_terminal_table, terminal_width, wrap};
use clap::{Args, Command};
use splitbrain_experiment::plan_file::shell_quote;
use splitbrain_experiment::scorecard::{COLUMNS, Row, RowResult, Scorecard};
use splitbrain_report::text::truncate_text;
use std::collections::BTreeMap;
use std::path::Path;

/// Flags of `run` that a row replaces or does not need, and whether they take a value.
const REPLACED: [(&str, bool); 5] = [
    ("seed", true),
    ("faults", true),
    ("targets", true),
    ("shapes", true),
    ("json", false),
];

/// Turns the words after `splitbrain` into the command `run` for the same plan.
pub fn run_command(words: impl Iterator<Item = String>) -> String {
    let search = SearchArgs::augment_args(Command::new(""));
    let own = search.get_arguments().filter_map(|flag| {
        let takes_next_word = flag.get_action().takes_values() && !flag.is_require_equals_set();
        Some((flag.get_long().filter(|name| *name != "scenarios")?, takes_next_word))
    });
    let dropped = BTreeMap::from_iter(own.chain(REPLACED));
    let (mut words, mut kept, mut has_command) = (words.peekable(), vec!["splitbrain run".to_string()], false);
    while let Some(word) = words.next() {
        let flag = word.strip_prefix("--").and_then(|flag| flag.split('=').next());
        if let Some(takes_value) = flag.and_then(|flag| dropped.get(flag)) {
            let mut value = if *takes_value && !word.contains('=') {
                words.next()
            } else {
                Some(word)
            };
            // A list can have spaces after its commas.
            while value.is_some_and(|value| value.ends_with(',')) {
                value = words.next_if(|next| !next.starts_with('-'));
            }
        } else if word == "search" && !has_command {
            has_command = true;
        } else if word != "-v" {
            kept.push(shell_quote(&word));
        }
    }
    kept.join(" ")
}

/// Formats the line of progress for a row. Many rows are often unknown for one reason, which the result states once.
pub fn progress_line(row: &Row) -> String {
    let summary = Some(&row.summary).filter(|summary| !summary.is_empty() && row.result != RowResult::Unknown);
    let summary = summary.map_or(String::new(), |summary| format!(": {}", truncate_text(summary, 200)));
    format!("{}: {}{summary}", row.scenario, row.result.name())
}

/// Formats the table, the details of the rows that the system has not simply survived, and the totals. The caller
/// prints `failure`, the error of the first failed run.
pub fn format_scorecard(card: &Scorecard, failure: Option<&str>, store: &Path) -> String {
    let columns = card.used_columns();
    let head = Vec::from_iter(columns.iter().map(|column| COLUMNS[*column]));
    let cells = card.rows.iter().map(Row::cells);
    let cells = cells.map(|cells| Vec::from_iter(columns.iter().map(|column| cells[*column].clone())));
    let mut text = format!("\n{}", format_terminal_table(&head, cells));
    let line = |text: &str| format!("{}\n", wrap(&truncate_text(text, 1500), terminal_width()));
    let is_undecided = |row: &&Row| row.result == RowResult::NotRun || row.result == RowResult::Unknown;
    let mut reasons = BTreeMap::<_, Vec<&Row>>::new();
    for row in card.rows.iter().filter(is_undecided) {
        reasons.entry((row.result, row.summary.as_str())).or_default().push(row);
    }
    for ((result, why), rows) in reasons {
        let why = if failure == Some(why) {
            "see the error below"
        } else {
            why
        };
        let names = Vec::from_iter(rows.iter().map(|row| row.scenario.as_str())).join(", ");
        text += &line(&format!("{} ({}): {names}", result.name(), truncate_text(why, 400)));
        let run = rows.iter().find_map(|row| row.run.as_ref().filter(|_| !row.is_masked));
        text.extend(run.map(|run| format!("  report: {}\n", run.join("report.html").display())));
    }
    let mut notable = Vec::from_iter(
        card.rows
            .iter()
            .filter(|it| !is_undecided(it) && !it.summary.is_empty()),
    );
    notable.sort_by_key(|row| (row.fails, row.is_calm, row.result));
    for row in notable {
        text += &format!(
            "\n{}",
            line(&format!("{} ({}): {}", row.scenario, row.verdict(), row.summary))
        );
        text.extend(
            row.run
                .iter()
                .map(|run| format!("  report: {}\n", run.join("report.html").display())),
        );
        text.extend(row.command.iter().map(|command| format!("  repeat: {command}\n")));
    }
    text += &format!("\n{}", line(&card.summary()));
    text.extend(card.coverage().map(|coverage| line(&format!("covered {coverage}"))));
    if let Some(command) = card
        .rows
        .iter()
        .find_map(|row| row.command.as_ref()?.rsplit_once(" --scenario "))
    {
        text += &format!("repeat a row: {} --scenario NAME\n", command.0);
    }
    text + &format!(
        "scorecard: {}\n",
        store.join("searches/latest/scorecard.html").display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_of_a_row_keeps_only_the_flags_of_the_plan() {
        let line = "--color never search --time 5m my_plan.toml --first -o ttl=2s --seed=3 --scenario a, b --json -v \
                    --name search --scenarios mine --only-scorecard --baseline b.toml --faults kill";
        assert_eq!(
            run_command(line.split(' ').map(String::from)).replace('\'', ""),
            "splitbrain run --color never my_plan.toml -o ttl=2s --name search --scenarios mine"
        );
    }
}
