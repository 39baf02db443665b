//! The scorecard of a search: its causes and one row for each scenario, as a page, as Markdown and as JUnit XML.
mod answers;
mod comparison;
mod page;
mod steps;

pub use comparison::{Comparison, compare};
pub use page::{orientation_html, render_html, table_html};
pub use steps::{StepGrid, StepTrial};

use crate::causes::{CauseKind, Diagnosis, Reading, Sketch, diagnose};
use crate::junit::{CaseStatus, TestCase, suite_xml};
use crate::markdown::table;
use crate::text::{escape_markdown as escape, format_count, plural, show_hidden_chars};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::path::PathBuf;

/// Columns of the sentences of a cause in a test case.
const JUNIT_WIDTH: usize = 110;

/// Results of the scenarios of one search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scorecard {
    /// Name of the runs.
    pub name: String,
    /// What readers call the system. It is empty in the scorecards of earlier releases.
    #[serde(default)]
    pub title: String,
    /// When the scorecard began, such as `2026-11-20 19:05 UTC`. This and the next two are empty in earlier releases.
    #[serde(default)]
    pub started: String,
    /// Version of Splitbrain.
    #[serde(default)]
    pub version: String,
    /// Command of the tested program, or the name of a built-in system.
    #[serde(default)]
    pub program: String,
    /// A sentence that says what no row could check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchecked: Option<String>,
    /// Why rows have failed. The worst cause is first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Diagnosis>,
    /// One row for each scenario, and for each role or process to which it applies.
    pub rows: Vec<Row>,
    /// The trials of the steps. Only those with a finding or without a verdict also have a row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steps: Option<StepGrid>,
    /// Why rows have not run, unless the time was over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_early: Option<String>,
    /// Seconds from the start of the search to the end of the last run of a scenario.
    pub seconds: f64,
    /// Seconds that the programs have seen in all runs, if these have skipped idle time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program_seconds: Option<f64>,
    /// What has kept the time of a run from jumping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
    /// Coverage of the product of who, fault, duration and load, if the search went on after the scenarios.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub combinations: Option<Covered>,
    /// Coverage of the ordered pairs of these faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pairs: Option<Covered>,
    /// Titles of the findings of later runs that fail the search.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_failures: Vec<String>,
    /// The unconfirmed findings that no row shows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_unconfirmed: Vec<String>,
}

/// Share of a set of faults that had an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Covered {
    /// Number of elements that had an effect.
    pub covered: u64,
    /// Number of elements that apply to the system.
    pub all: u64,
}

/// Result of a scenario. The worst one is last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RowResult {
    /// The scenario does not apply, had no effect, or had no time.
    #[default]
    NotRun,
    /// No run has a verdict.
    Unknown,
    /// All promises held, and two leaders overlapped briefly at most.
    Survived,
    /// All promises held, but a run has a hazard.
    Hazard,
    /// A run has broken a promise.
    Violation,
}

/// Relation of a row to the baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Change {
    /// The scenario fails, as it does in the baseline.
    Known,
    /// The scenario fails in a way that the baseline lacks.
    New,
    /// Each measured failover or outage has exceeded the limit of the baseline.
    Slower,
}

/// One scenario.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Row {
    /// Value for `run --scenario`.
    pub scenario: String,
    /// What happens.
    pub incident: String,
    /// Worst result of the runs that have a verdict.
    pub result: RowResult,
    /// What an unknown row has shown on an overloaded machine, if no repetition has decided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<RowResult>,
    /// Title of the first finding, or the reason for the result.
    pub summary: String,
    /// Whether the row causes exit code 1.
    pub fails: bool,
    /// Whether the scenario has no fault.
    #[serde(rename = "calm")]
    pub is_fault_free: bool,
    /// Whether the row is unknown because it shows only what the system does without a fault.
    #[serde(rename = "masked")]
    pub is_masked: bool,
    /// Whether the scenario applies, but the search has ended before it.
    #[serde(rename = "pending")]
    pub is_pending: bool,
    /// Whether the plan lacks what the scenario needs. The totals leave such a row out.
    #[serde(rename = "inapplicable", skip_serializing_if = "std::ops::Not::not")]
    pub is_inapplicable: bool,
    /// Relation to the baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<Change>,
    /// Kinds of anomaly in all runs, such as `exclusive-work violation`.
    pub anomalies: Vec<String>,
    /// Number of runs.
    pub runs: u32,
    /// Number of these runs that had a finding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hits: Option<u32>,
    /// Longest failover of each run that had one, in seconds.
    pub failovers: Vec<f64>,
    /// Longest time without an acknowledged write or without a job in each run, in seconds.
    pub outages: Vec<f64>,
    /// Longest time in which two replicas worked, in seconds. Without work lines, the time in which both led and ran.
    pub double_work: Option<f64>,
    /// Whether double work went on until the end of a run.
    pub double_work_lasts: bool,
    /// Largest number of acknowledged writes that a run has lost.
    pub lost_writes: Option<u64>,
    /// Whether a resource accepted a token after a higher one. `None` if no run had tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_decreased: Option<bool>,
    /// Shortest time from the last work of an old leader to the end of its lease, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub margin: Option<f64>,
    /// Mean speed of the last run, if the scorecard has skipped idle time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub speed: Option<u32>,
    /// Real seconds of all runs.
    pub seconds: f64,
    /// Command that repeats the run with the worst result.
    pub command: Option<String>,
    /// Folder of this run, unless the system has survived it.
    pub run: Option<PathBuf>,
    /// Drawing of this run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sketch: Option<Sketch>,
}

/// Headings for [`Row::cells`].
pub const COLUMNS: [&str; 7] = [
    "scenario",
    "result",
    "runs",
    "failover",
    "outage",
    "double work",
    "lost writes",
];

impl RowResult {
    /// Returns the words for this result.
    pub fn name(self) -> &'static str {
        match self {
            RowResult::NotRun => "not run",
            RowResult::Unknown => "unknown",
            RowResult::Survived => "survived",
            RowResult::Hazard => "hazard",
            RowResult::Violation => "violation",
        }
    }
}

impl Row {
    /// Returns the result, with its relation to the baseline.
    pub fn verdict(&self) -> String {
        if self.is_inapplicable {
            return "does not apply".into();
        }
        let change = self.change.map_or("", |change| match change {
            Change::Known => ", known",
            Change::New => ", new",
            Change::Slower => ", slower",
        });
        let doubt = self.unconfirmed.map_or("", |_| "unconfirmed ");
        format!("{doubt}{}{change}", self.seen().name())
    }

    /// Returns the number of runs in which a finding as frequent as that of the row shows with 95 % probability.
    ///
    /// Few runs say little about the frequency, so each one counts as far as it fits them (Laplace's rule of
    /// succession). A finding in one of one runs thus needs five.
    pub fn runs_to_clear(&self) -> u32 {
        let runs = f64::from(self.runs.max(1));
        let misses = runs - f64::from(self.hits.unwrap_or(1)).clamp(1.0, runs);
        let mut unseen = 1.0;
        let is_enough = |clean: &u32| {
            unseen *= (misses + f64::from(*clean)) / (runs + 1.0 + f64::from(*clean));
            unseen <= 0.05
        };
        (1..).find(is_enough).expect("the probability tends to zero")
    }

    /// Returns the result that the row would have if its unconfirmed finding counted.
    pub fn seen(&self) -> RowResult {
        self.unconfirmed.unwrap_or(self.result)
    }

    /// Returns the times that nights are compared by: the outages that clients saw, or else the failovers.
    pub fn times(&self) -> &[f64] {
        if self.outages.is_empty() {
            &self.failovers
        } else {
            &self.outages
        }
    }

    /// Returns the headings and the texts of [`COLUMNS`], and of the later columns.
    pub fn named_cells(&self) -> Vec<(&'static str, String)> {
        let margin = self.margin.map_or(String::new(), |margin| format!("{margin:.1} s"));
        COLUMNS
            .into_iter()
            .zip(self.cells())
            .chain([("margin", margin)])
            .collect()
    }

    /// Returns the texts for [`COLUMNS`]. A figure that was not measured is empty.
    pub fn cells(&self) -> [String; 7] {
        let span = |times: &[f64]| {
            let ends =
                [f64::min, f64::max].map(|pick| times.iter().copied().reduce(pick).map(|time| format!("{time:.1}")));
            match ends {
                [Some(least), Some(most)] if least != most => format!("{least} to {most} s"),
                [_, most] => most.map_or(String::new(), |most| most + " s"),
            }
        };
        [
            show_hidden_chars(&self.scenario).into_owned(),
            self.verdict(),
            match (self.runs, self.speed) {
                (0, _) => String::new(),
                (runs, None) => runs.to_string(),
                (runs, Some(speed)) => format!("{runs} at {speed}×"),
            },
            span(&self.failovers),
            span(&self.outages),
            match self.double_work_lasts {
                true => "until the end".into(),
                false => span(self.double_work.as_slice()),
            },
            self.lost_writes.map_or(String::new(), format_count),
        ]
    }
}

impl Scorecard {
    /// Returns what readers call the system.
    pub fn subject(&self) -> &str {
        if self.title.is_empty() { &self.name } else { &self.title }
    }

    /// Sets the causes. `readings` has one element for each row. A row without a verdict shows nothing.
    pub fn diagnose(&mut self, readings: Vec<Reading>) {
        let charged = |(row, reading): (&Row, Reading)| match row.result {
            RowResult::NotRun | RowResult::Unknown => Reading::default(),
            RowResult::Survived => reading.without_harm(),
            RowResult::Hazard | RowResult::Violation => reading,
        };
        let readings: Vec<_> = self.rows.iter().zip(readings).map(charged).collect();
        let mut runs: Vec<_> = self.rows.iter().zip(&readings).collect();
        runs.sort_by_key(|(row, _)| Reverse((row.fails, row.seen())));
        let mut causes = diagnose(
            &runs
                .iter()
                .map(|(row, reading)| (row.scenario.as_str(), *reading))
                .collect::<Vec<_>>(),
        );
        causes.sort_by_key(|cause| {
            let worst = self.rows_of(cause).map(|row| (row.fails, row.seen())).max();
            // An ordinary incident is more likely than the fault of one request.
            let needs_step = cause.rows.iter().all(|row| row.starts_with("steps/"));
            (cause.kind == CauseKind::Advice, Reverse(worst), cause.kind, needs_step)
        });
        self.causes = causes;
    }

    /// Returns the rows of a cause. The first one has its evidence.
    pub fn rows_of<'a>(&'a self, cause: &'a Diagnosis) -> impl Iterator<Item = &'a Row> {
        cause
            .rows
            .iter()
            .filter_map(|name| self.rows.iter().find(|row| row.scenario == *name))
    }

    /// Returns the mistakes and the limits that explain a row.
    pub fn causes_of<'a>(&'a self, row: &'a Row) -> impl Iterator<Item = &'a Diagnosis> {
        self.causes
            .iter()
            .filter(|cause| cause.kind != CauseKind::Advice && cause.rows.contains(&row.scenario))
    }

    /// Returns the rows with a finding that no cause explains. The worst one is first.
    pub fn unexplained(&self) -> Vec<&Row> {
        let mut rows: Vec<_> = self
            .rows
            .iter()
            .filter(|row| row.fails || row.seen() > RowResult::Survived)
            .collect();
        rows.retain(|row| row.change == Some(Change::Slower) || self.causes_of(row).next().is_none());
        rows.sort_by_key(|row| Reverse((row.fails, row.seen(), row.is_fault_free)));
        rows
    }

    /// Says which results are missing, with a remedy. Returns `None` if each scenario that applies has one.
    pub fn gaps(&self) -> Option<String> {
        let count = |pick: fn(&Row) -> bool| self.rows.iter().filter(|row| pick(row)).count() as u64;
        let unknown = count(|row| row.result == RowResult::Unknown && !row.is_masked);
        let has_faults = count(|row| !row.is_fault_free) > 0;
        match count(|row| row.is_pending) {
            0 if unknown > 0 => Some(format!(
                "{} no verdict",
                plural(unknown, "scenario has", "scenarios have")
            )),
            0 if has_faults && count(|row| !row.is_fault_free && row.runs > 0) == 0 => {
                Some("no scenario with a fault has run".into())
            }
            0 => None,
            pending => {
                let pending = plural(pending, "scenario", "scenarios");
                Some(match &self.ended_early {
                    Some(why) => format!("{pending} did not run: {why}"),
                    None => format!("the search has ended before {pending}: increase --time"),
                })
            }
        }
    }

    /// Returns the indices of the [`COLUMNS`] that have content.
    pub fn used_columns(&self) -> Vec<usize> {
        let columns = self.shown_columns().into_iter().map(|(column, _)| column);
        columns.filter(|column| *column < COLUMNS.len()).collect()
    }

    /// Returns the indices and the headings of the [`Row::named_cells`] that have content.
    pub fn shown_columns(&self) -> Vec<(usize, &'static str)> {
        let cells: Vec<_> = self.rows.iter().map(Row::named_cells).collect();
        let all = Row::default()
            .named_cells()
            .into_iter()
            .map(|(name, _)| name)
            .enumerate();
        all.filter(|(column, _)| cells.iter().any(|row| !row[*column].1.is_empty()))
            .collect()
    }

    /// Counts the results, for example `25 scenarios: 21 survived, 1 violation, 3 not run`.
    pub fn summary(&self) -> String {
        use RowResult::{Hazard, NotRun, Survived, Unknown, Violation};
        let count =
            |pick: &dyn Fn(&Row) -> bool| self.rows.iter().filter(|row| !row.is_inapplicable && pick(row)).count();
        let of_result = |result: RowResult| (count(&|row| row.result == result && row.unconfirmed.is_none()), result);
        let parts = [Survived, Hazard, Violation, Unknown, NotRun]
            .map(of_result)
            .into_iter();
        let mut parts: Vec<_> = parts
            .filter(|(n, _)| *n > 0)
            .map(|(n, result)| match result {
                Hazard | Violation => format!("{n} with a {}", result.name()),
                _ => format!("{n} {}", result.name()),
            })
            .collect();
        for result in [Hazard, Violation] {
            let n = count(&|row| row.unconfirmed == Some(result));
            parts.extend((n > 0).then(|| format!("{n} with an unconfirmed {}", result.name())));
        }
        let slower = count(&|row| row.change == Some(Change::Slower));
        parts.extend((slower > 0).then(|| format!("{slower} slower than the baseline")));
        let all = plural(count(&|_| true) as u64, "scenario", "scenarios");
        let seen = self
            .program_seconds
            .map(|seconds| format!(" ({:.0} min for the programs)", (seconds / 60.0).ceil()));
        let mut summary = format!(
            "{all} in {:.0} s{}: {}",
            self.seconds,
            seen.unwrap_or_default(),
            parts.join(", ")
        );
        summary.extend(
            self.busy
                .iter()
                .map(|why| format!("; {} kept time from jumping", show_hidden_chars(why))),
        );
        if count(&|row| row.is_fault_free && row.result > Survived) > 0 {
            summary += "; a finding needs no fault";
        }
        if !self.other_unconfirmed.is_empty() {
            let others = self.other_unconfirmed.len() as u64;
            summary += &format!(
                "; {} unconfirmed",
                plural(others, "further finding is", "further findings are")
            );
        }
        // The counts already have the rows that an early end has left out.
        let gaps = self.gaps().map(|gaps| self.ended_early.clone().unwrap_or(gaps));
        summary + &gaps.map_or(String::new(), |gaps| format!("; {gaps}"))
    }

    /// States what the search has covered after the scenarios.
    pub fn coverage(&self) -> Option<String> {
        let share = |Covered { covered, all }| {
            let percent = covered * 100 / all.max(1);
            format!("{} of {} ({percent} %)", format_count(covered), format_count(all))
        };
        let singles = share(self.combinations?);
        let pairs = share(self.pairs?);
        Some(format!(
            "combinations of who, fault, duration and load: {singles}; ordered pairs: {pairs}"
        ))
    }

    /// Formats the scorecard for the summary of a CI job.
    pub fn to_markdown(&self) -> String {
        let columns = self.shown_columns();
        let head: Vec<_> = columns
            .iter()
            .map(|(_, name)| *name)
            .chain(["details", "repeat"])
            .collect();
        let rows = self.rows.iter().map(|row| {
            let mut cells = row.named_cells();
            cells[1].1.insert_str(0, if row.fails { "✗ " } else { "" });
            let cells = columns.iter().map(|(column, _)| cells[*column].1.clone());
            cells
                .chain([row.summary.clone(), row.command.clone().unwrap_or_default()])
                .collect::<Vec<_>>()
        });
        let mut text = format!(
            "## Scorecard of {}\n\n{}.\n\n",
            escape(self.subject()),
            escape(&self.summary())
        );
        text.extend(self.answers().iter().map(|answer| format!("{}.\n\n", escape(answer))));
        text.extend(
            self.unchecked
                .iter()
                .map(|sentence| format!("{}\n\n", escape(sentence))),
        );
        for cause in &self.causes {
            text += &format!(
                "{}- **rows:** {}\n\n",
                cause.to_markdown(),
                escape(&cause.rows.join(", "))
            );
            // The command has no newline, so it cannot end an indented code block.
            let command = self.rows_of(cause).find_map(|row| row.command.as_ref());
            text.extend(command.map(|command| format!("Repeat:\n\n    {}\n\n", show_hidden_chars(command))));
        }
        text += if self.causes.is_empty() {
            ""
        } else {
            "### Scenarios\n\n"
        };
        text += &table(head, rows);
        if let Some(grid) = &self.steps {
            let (head, rows) = grid.cells();
            text += &format!(
                "Steps: {}.\n\n{}",
                escape(&grid.summary()),
                table(head, rows.into_iter())
            );
        }
        text += &table(
            ["found after the scenarios"],
            self.other_failures
                .iter()
                .chain(&self.other_unconfirmed)
                .map(std::slice::from_ref),
        );
        text + &self
            .coverage()
            .map_or(String::new(), |coverage| format!("Covered {}.\n\n", escape(&coverage)))
    }

    /// Formats the scorecard as one test suite. A scenario that does not apply is skipped.
    pub fn to_junit_xml(&self) -> String {
        let class = format!("splitbrain.{}", self.name);
        let case = |row: &Row| {
            let figures = row.named_cells().into_iter().skip(1);
            let lines = figures.chain([
                ("details", row.summary.clone()),
                ("repeat", row.command.clone().unwrap_or_default()),
            ]);
            let lines = lines.filter(|(_, text)| !text.is_empty());
            let lines = lines.map(|(name, text)| format!("{name}: {}\n", show_hidden_chars(&text)));
            let causes = self.causes_of(row).map(|cause| cause.to_text(JUNIT_WIDTH));
            let headline = self.causes_of(row).next().map(|cause| cause.headline() + ". ");
            TestCase {
                name: row.scenario.clone(),
                class: class.clone(),
                seconds: row.seconds,
                status: match row.result {
                    _ if row.change == Some(Change::Slower) => CaseStatus::Failure("slower"),
                    result if row.fails => CaseStatus::Failure(result.name()),
                    _ if row.is_masked => CaseStatus::Skipped,
                    _ if row.is_pending => CaseStatus::Error("not run"),
                    _ if row.unconfirmed.is_some() => CaseStatus::Error("unconfirmed"),
                    RowResult::Unknown => CaseStatus::Error("unknown"),
                    RowResult::NotRun => CaseStatus::Skipped,
                    _ => CaseStatus::Passed,
                },
                message: headline.unwrap_or_default() + &row.summary,
                output: causes.chain(lines).collect(),
            }
        };
        let other = |(index, title): (usize, &String)| TestCase {
            name: format!("finding {} after the scenarios", index + 1),
            class: class.clone(),
            seconds: 0.0,
            status: CaseStatus::Failure("finding"),
            message: title.clone(),
            output: show_hidden_chars(title).into_owned(),
        };
        let unconfirmed = |(index, title)| TestCase {
            name: format!("unconfirmed finding {}", index + 1),
            status: CaseStatus::Skipped,
            ..other((index, title))
        };
        let cases = self
            .rows
            .iter()
            .map(case)
            .chain(self.other_failures.iter().enumerate().map(other))
            .chain(self.other_unconfirmed.iter().enumerate().map(unconfirmed));
        let causes: Vec<_> = self.causes.iter().map(Diagnosis::to_property).collect();
        let properties: Vec<_> = causes
            .iter()
            .map(|(name, text)| (name.as_str(), text.as_str()))
            .collect();
        suite_xml(
            "splitbrain scorecard",
            self.seconds,
            &properties,
            &cases.collect::<Vec<_>>(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rare_finding_needs_more_clean_runs() {
        let needed = |(hits, runs)| {
            Row {
                hits,
                runs,
                ..Row::default()
            }
            .runs_to_clear()
        };
        assert_eq!([(None, 1), (Some(3), 3), (Some(1), 2)].map(needed), [5, 3, 9]);
    }

    #[test]
    fn each_format_has_each_row_and_keeps_hostile_text_as_text() {
        let row = |scenario: &str, result| Row {
            scenario: scenario.into(),
            result,
            summary: "<img src=x>|\u{1b}".into(),
            fails: result == RowResult::Violation,
            runs: 2,
            failovers: vec![2.44, 1.96],
            margin: Some(-0.74),
            command: Some(format!("splitbrain run --scenario {scenario}")),
            ..Row::default()
        };
        let card = Scorecard {
            rows: vec![
                row("one", RowResult::Survived),
                row("two", RowResult::Violation),
                row("three", RowResult::NotRun),
                row("four", RowResult::Unknown),
            ],
            other_failures: vec!["two leaders".into()],
            steps: Some(StepGrid {
                trials: ["crash-at-step", "<img>\u{1b}"]
                    .map(|disturbance| StepTrial {
                        step: "DEL <img>\u{1b}".into(),
                        disturbance: disturbance.into(),
                        summary: "<img>\u{1b}".into(),
                        ..StepTrial::default()
                    })
                    .into_iter()
                    .collect(),
                unread: vec!["<img>\u{1b}".into()],
            }),
            causes: vec![Diagnosis {
                title: "No expiry <img src=x>\u{1b}".into(),
                remedy: "Set `<img>` to 2 s.".into(),
                sequence: serde_json::from_str(r#"[{"host":"<img\u001b","text":"<img\u001b","answer":"\u001b"}]"#)
                    .unwrap(),
                rows: vec!["two".into()],
                ..Diagnosis::default()
            }],
            ..Scorecard::default()
        };
        for text in [card.to_markdown(), card.to_junit_xml(), render_html(&card, &|_| None)] {
            for expected in [
                "--scenario one",
                "--scenario two",
                "2.0 to 2.4 s",
                "-0.7 s",
                "two leaders",
            ] {
                assert!(text.contains(expected), "{expected}: {text}");
            }
            assert!(text.find("No expiry").unwrap() < text.find("--scenario one").unwrap() && text.contains("to 2 s."));
            assert!(!text.replace("\\<", "").contains("<img") && !text.contains('\u{1b}'));
            assert!(!text.contains("lost writes"), "an empty column is left out");
        }
        assert!(
            card.to_junit_xml()
                .contains(r#"tests="5" skipped="1" failures="2" errors="1""#)
        );
    }
}
