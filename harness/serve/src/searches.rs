//! Reads and displays the results of searches, including how long each search took to find an anomaly.
use crate::index::{RunFilter, label, read_json};
use crate::pages::{badge, encode, layout, table};
use maud::{Markup, html};
use serde::Deserialize;
use splitbrain_core::Severity;
use splitbrain_report::severity_name;
use splitbrain_report::text::{format_count, format_measurement, plural, truncate_text};
use splitbrain_runner::run_store::{self, SEARCHES_FOLDER};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Number of searches that the pages show.
pub(crate) const MAX_SEARCHES: usize = 500;

/// Result of one search, parsed from the output of `search --json`.
#[derive(Deserialize)]
pub(crate) struct Search {
    #[serde(skip)]
    started: String,
    /// Name of the file.
    #[serde(skip)]
    id: String,
    #[serde(default)]
    name: String,
    system: String,
    mutant: Option<String>,
    runs: u64,
    seconds: f64,
    total_seconds: Option<f64>,
    seed: Option<u64>,
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    checker: String,
    severity: Severity,
    first_run: u64,
    first_seconds: f64,
    #[serde(default)]
    title: String,
    #[serde(default)]
    runs: u64,
    run: Option<PathBuf>,
    follows: Option<Cause>,
    minimal: Option<Minimal>,
}

#[derive(Deserialize)]
struct Cause {
    checker: String,
}

#[derive(Deserialize)]
struct Minimal {
    faults: Vec<MinimalFault>,
    faults_before: usize,
    file: PathBuf,
    report: Option<PathBuf>,
}

#[derive(Deserialize)]
struct MinimalFault {
    description: String,
}

impl Search {
    fn system_label(&self) -> String {
        let mutant = self.mutant.as_ref().map(|mutant| format!("/{mutant}"));
        self.system.clone() + &mutant.unwrap_or_default()
    }

    fn subject(&self) -> String {
        truncate_text(&label(&self.name, &self.system, self.system_label()), 200)
    }

    /// Returns the findings that follow from no other one, or that were shrunk. Violations come first.
    fn shown(&self) -> Vec<&Finding> {
        let mut shown = Vec::from_iter(
            self.findings
                .iter()
                .filter(|f| f.follows.is_none() || f.minimal.is_some()),
        );
        shown.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        shown
    }

    fn duration(&self) -> String {
        format_measurement(self.total_seconds.unwrap_or(self.seconds), "s")
    }
}

/// Returns the files in a folder of the store, with the newest one first.
pub(crate) fn files_in(store: &Path, folder: &str) -> Vec<PathBuf> {
    let mut parts = Path::new(folder)
        .ancestors()
        .filter(|part| !part.as_os_str().is_empty());
    let folder = (!parts.any(|part| store.join(part).is_symlink())).then(|| store.join(folder));
    let entries = folder.iter().flat_map(std::fs::read_dir).flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort_by(|a, b| b.cmp(a));
    paths
}

fn read_file(path: &Path) -> Option<Search> {
    Some(Search {
        started: run_store::start_time(path)?,
        id: path.file_name()?.to_str()?.to_string(),
        ..read_json(path)?
    })
}

/// Returns the search whose file has the name `id`.
pub(crate) fn read_one(store: &Path, id: &str) -> Option<Search> {
    read_file(
        files_in(store, SEARCHES_FOLDER)
            .iter()
            .find(|path| path.file_name() == Some(id.as_ref()))?,
    )
}

/// Returns the newest searches that match `filter`. Only its fields `system`, `checker` and `since` are used.
pub(crate) fn read(store: &Path, filter: &RunFilter) -> Vec<Search> {
    let is_recent = |path: &PathBuf| run_store::start_time(path).is_some_and(|started| filter.since <= started);
    let accepts = |search: &Search| {
        [
            "",
            &search.system,
            &search.name,
            &search.system_label(),
            &search.subject(),
        ]
        .contains(&filter.system.as_str())
            && (filter.checker.is_empty() || search.findings.iter().any(|finding| finding.checker == filter.checker))
    };
    let searches = files_in(store, SEARCHES_FOLDER).into_iter().filter(is_recent);
    let searches = searches.filter_map(|path| read_file(&path)).filter(accepts);
    searches.take(MAX_SEARCHES).collect()
}

pub(crate) fn list(searches: &[Search]) -> Markup {
    let rows = html! {
        @for search in searches {
            tr {
                td.n { a.search href=(format!("/search?id={}", encode(&search.id))) { (search.started) } }
                td { (search.subject()) }
                td.n data-label="runs " { (format_count(search.runs)) }
                td.n { (search.duration()) }
                td.own-line { @for finding in search.shown() { div { (describe(finding)) } } }
            }
        }
    };
    table(&["search (UTC)", "name", "runs", "duration", "findings"], rows)
}

/// Returns the address of a file in the folder of a run. The store may have moved, so only the last three parts of the
/// path are used.
pub(crate) fn file_url(file: &Path) -> Option<String> {
    let relative = file.strip_prefix(file.ancestors().nth(3)?).ok()?;
    Some(format!("/files/{}", encode(relative.to_str()?)))
}

fn describe(finding: &Finding) -> Markup {
    let first = finding.run.as_ref().and_then(|run| file_url(&run.join("report.html")));
    let minimal = finding
        .minimal
        .as_ref()
        .and_then(|minimal| file_url(minimal.report.as_ref()?));
    html! {
        (badge(severity_name(finding.severity))) " " (truncate_text(&finding.checker, 200)) " in "
        a.report href=[first] { "run " (format_count(finding.first_run)) }
        ", after " (format_measurement(finding.first_seconds, "s"))
        @if let Some(url) = minimal { "; " a.minimal href=(url) { "minimal run" } }
    }
}

/// Creates the page of one search: its findings, with their minimal schedules.
pub(crate) fn page(search: &Search) -> Markup {
    let content = html! {
        p {
            (search.started) " UTC, " (plural(search.runs, "run", "runs")) " in " (search.duration())
            @if let Some(seed) = search.seed { ", seed " (seed) } "."
        }
        @if search.findings.is_empty() { p { "The search found no anomaly." } }
        @for finding in search.shown() {
            @let follows = |other: &&Finding| other.follows.as_ref().is_some_and(|c| c.checker == finding.checker);
            @let folded = Vec::from_iter(search.findings.iter().filter(follows).map(|other| other.checker.as_str()));
            article class={ "card anomaly " (severity_name(finding.severity)) } {
                h3 { (truncate_text(&finding.title, 300)) }
                p { (describe(finding)) ". Seen in " (plural(finding.runs, "run", "runs")) "." }
                @if !folded.is_empty() && finding.severity == Severity::Violation {
                    p.quiet { "Folded into this finding: " (truncate_text(&folded.join(", "), 600)) "." }
                }
                @if let Some(minimal) = &finding.minimal {
                    p {
                        a.plan-file href=[file_url(&minimal.file)] { "The minimal plan" } " has "
                        (minimal.faults.len()) " of " (plural(minimal.faults_before as u64, "fault", "faults")) "."
                    }
                    ol { @for fault in &minimal.faults { li { (truncate_text(&fault.description, 300)) } } }
                }
            }
        }
    };
    layout(&format!("Search of {}", search.subject()), "", content)
}

/// Shows how long the searches took to find their first violation, grouped by name and day.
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
            (table(&["name", "day", "searches with a violation", "median"], html! {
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
