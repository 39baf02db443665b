//! The grid of steps and disturbances.
use super::RowResult;
use crate::text::{plural, truncate_text};
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of characters of a name. A stored scorecard can contain any text.
const MAX_NAME: usize = 80;
/// Most steps that a grid shows.
const MAX_STEPS: usize = 20;

/// The name of a step, and its trial of each disturbance.
type Line<'a> = (String, Vec<Option<&'a StepTrial>>);

/// What the trials of a scorecard have shown.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepGrid {
    /// All trials, also those that did not run. The most promising one is first.
    pub trials: Vec<StepTrial>,
    /// The servers whose connections were not read, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unread: Vec<String>,
}

/// One step with one disturbance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepTrial {
    /// When a replica takes the step.
    pub situation: String,
    /// The command and its object.
    pub step: String,
    /// The fault.
    pub disturbance: String,
    /// The result, whether or not it is confirmed.
    pub result: RowResult,
    /// The finding, or the reason for the result.
    pub summary: String,
}

impl StepTrial {
    fn place(&self) -> String {
        truncate_text(&format!("{}: {}", self.situation, self.step), MAX_NAME)
    }
}

impl StepGrid {
    /// Counts the trials, for example `8 trials of 3 steps: 7 survived, 1 with a violation; 3 more: not reached`.
    pub fn summary(&self) -> String {
        let (left, tried): (Vec<_>, Vec<_>) = self.trials.iter().partition(|trial| trial.result == RowResult::NotRun);
        let mut results = BTreeMap::<_, u64>::new();
        let mut reasons = BTreeMap::<_, u64>::new();
        tried
            .iter()
            .for_each(|trial| *results.entry(trial.result).or_default() += 1);
        left.iter()
            .for_each(|trial| *reasons.entry(&trial.summary).or_default() += 1);
        let results = results.iter().map(|(result, count)| match result {
            RowResult::Hazard | RowResult::Violation => format!("{count} with a {}", result.name()),
            _ => format!("{count} {}", result.name()),
        });
        let steps = tried.iter().map(|trial| trial.place()).collect::<BTreeSet<_>>().len() as u64;
        let total = match tried.len() as u64 {
            0 if left.is_empty() => "no step was seen".into(),
            0 => "no trial".into(),
            count => format!(
                "{} of {}: {}",
                plural(count, "trial", "trials"),
                plural(steps, "step", "steps"),
                results.collect::<Vec<_>>().join(", ")
            ),
        };
        let reasons = reasons
            .iter()
            .map(|(why, count)| format!("; {count} not run ({})", truncate_text(why, MAX_NAME)));
        let unread = self
            .unread
            .iter()
            .take(2)
            .map(|name| format!("; not readable: {}", truncate_text(name, MAX_NAME)));
        total + &reasons.chain(unread).collect::<String>()
    }

    /// Returns the disturbances, and a line for each step.
    fn layout(&self) -> (Vec<&str>, Vec<Line<'_>>) {
        let columns: BTreeSet<_> = self.trials.iter().map(|trial| trial.disturbance.as_str()).collect();
        // Headings are not escaped in each format.
        let is_name = |text: &&str| {
            text.len() < MAX_NAME
                && text
                    .chars()
                    .all(|character| character.is_ascii_lowercase() || character == '-')
        };
        let columns: Vec<_> = columns.into_iter().filter(is_name).collect();
        let mut rows = Vec::<(String, Vec<_>)>::new();
        for place in self.trials.iter().map(StepTrial::place) {
            if rows.len() < MAX_STEPS && rows.iter().all(|(known, _)| *known != place) {
                let cell = |how: &&str| {
                    self.trials
                        .iter()
                        .find(|trial| trial.disturbance == *how && trial.place() == place)
                };
                let cells = columns.iter().map(cell).collect();
                rows.push((place, cells));
            }
        }
        (columns, rows)
    }

    /// Returns the headings and the texts of the grid.
    pub fn cells(&self) -> (Vec<&str>, Vec<Vec<String>>) {
        let (columns, rows) = self.layout();
        let text = |cell: &Option<&StepTrial>| cell.map_or("", |trial| trial.result.name()).to_string();
        let rows = rows
            .into_iter()
            .map(|(place, cells)| [place].into_iter().chain(cells.iter().map(text)).collect());
        (["step"].into_iter().chain(columns).collect(), rows.collect())
    }

    pub(super) fn to_html(&self) -> Markup {
        let (columns, rows) = self.layout();
        html! {
            h2 { "Steps" }
            p.quiet { (self.summary()) "." }
            @if !rows.is_empty() { section { div.scroll tabindex="0" { table.stack.steps {
                thead { tr {
                    th scope="col" { "step" }
                    @for name in &columns { th scope="col" { (truncate_text(name, MAX_NAME)) } }
                } }
                tbody { @for (place, cells) in rows { tr {
                    td.own-line { code.long { (place) } }
                    @for (name, cell) in columns.iter().zip(cells) {
                        td data-label={ (name) " " } { @if let Some(trial) = cell {
                            @let summary = truncate_text(&trial.summary, 400);
                            span class={ "badge " (trial.result.class()) } title=(summary) { (trial.result.name()) }
                        } }
                    }
                } } }
            } } } }
        }
    }
}
