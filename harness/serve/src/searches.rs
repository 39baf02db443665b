//! Reads and displays the results of searches, including how long each search took to find an anomaly.
use crate::index::{RunFilter, read_json};
use crate::pages::{badge, encode, table};
use maud::{Markup, html};
use serde::Deserialize;
use splitbrain_core::Severity;
use splitbrain_report::severity_name;
use splitbrain_report::text::{format_count, format_measurement, truncate_text};
use splitbrain_runner::run_store::{self, SEARCHES_FOLDER};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Number of searches that the pages show.
const MAX_SEARCHES: usize = 500;

/// Result of one search, parsed from the output of `search --json`.
#[derive(Deserialize)]
pub(crate) struct Search {
    #[serde(skip)]
    started: String,
    system: String,
    mutant: Option<String>,
    runs: u64,
    seconds: f64,
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    checker: String,
    severity: Severity,
    first_run: u64,
    first_seconds: f64,
    run: Option<PathBuf>,
}

impl Search {
    fn subject(&self) -> String {
        let mutant = self.mutant.as_ref().map(|mutant| format!("/{mutant}"));
        truncate_text(&(self.system.clone() + &mutant.unwrap_or_default()), 200)
    }
}

/// Returns the newest searches that match `filter`. Only its fields `system`, `checker` and `since` are used.
pub(crate) fn read(store: &Path, filter: &RunFilter) -> Vec<Search> {
    let folder = Some(store.join(SEARCHES_FOLDER)).filter(|folder| !folder.is_symlink());
    let entries = folder.iter().flat_map(std::fs::read_dir).flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    let read = |path: &PathBuf| {
        let started = run_store::start_time(path).filter(|started| filter.since <= *started)?;
        Some(Search {
            started,
            ..read_json(path)?
        })
    };
    let accepts = |search: &Search| {
        ["", &search.system, &search.subject()].contains(&filter.system.as_str())
            && (filter.checker.is_empty() || search.findings.iter().any(|finding| finding.checker == filter.checker))
    };
    let searches = paths.iter().rev().filter_map(read).filter(accepts);
    searches.take(MAX_SEARCHES).collect()
}

pub(crate) fn list(searches: &[Search]) -> Markup {
    let rows = html! {
        @for search in searches {
            tr {
                td.n { (search.started) } td { (search.subject()) }
                td.n data-label="runs " { (format_count(search.runs)) }
                td.n { (format_measurement(search.seconds, "s")) }
                td.own-line { @for finding in &search.findings { div { (describe(finding)) } } }
            }
        }
    };
    table(&["search (UTC)", "system", "runs", "duration", "first anomalies"], rows)
}

fn describe(finding: &Finding) -> Markup {
    // The store may have moved, so only the last two parts of the path are used.
    let run = finding.run.as_deref();
    let id = run.and_then(|run| run.strip_prefix(run.ancestors().nth(2)?).ok()?.to_str());
    html! {
        (badge(severity_name(finding.severity))) " "
        a.report href=[id.map(|id| format!("/files/{}/report.html", encode(id)))] {
            (truncate_text(&finding.checker, 200))
        }
        " in run " (format_count(finding.first_run)) ", after " (format_measurement(finding.first_seconds, "s"))
    }
}

/// Shows how long the searches took to find their first violation, grouped by system and day.
pub(crate) fn times_to_find(searches: &[Search]) -> Markup {
    let mut days = BTreeMap::<_, Vec<f64>>::new();
    for search in searches {
        let violations = search.findings.iter().filter(|f| f.severity == Severity::Violation);
        let first = violations.map(|f| f.first_seconds).fold(f64::INFINITY, f64::min);
        let day = std::cmp::Reverse(search.started.split(' ').next().unwrap_or_default());
        days.entry((search.subject(), day)).or_default().push(first);
    }
    days.values_mut().for_each(|times| times.sort_by(f64::total_cmp));
    html! {
        @if !days.is_empty() {
            h2 { "Time to the first violation in searches" }
            (table(&["system", "day", "searches with a violation", "median"], html! {
                @for ((system, day), times) in &days {
                    @let median = Some(times[(times.len() - 1) / 2]).filter(|time| time.is_finite());
                    tr {
                        td { (system) } td.n { (day.0) }
                        td.n { (times.partition_point(|time| time.is_finite())) " of " (times.len()) }
                        td.n { (median.map_or("not found".into(), |time| format_measurement(time, "s"))) }
                    }
                }
            }))
        }
    }
}
