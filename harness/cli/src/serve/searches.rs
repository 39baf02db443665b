//! Reads and displays the results of searches, including how long each search took to find an anomaly.
use crate::serve::index::{RunFilter, label};
use crate::serve::pages::{badge, encode, layout, table};
use crate::serve::results::{MAX_LISTED, Stored, with_mutant};
use maud::{Markup, html};
use splitbrain_core::Severity;
use splitbrain_experiment::{ScoredSearch, StoredFinding};
use splitbrain_report::scorecard::{orientation_html, table_html};
use splitbrain_report::severity_name;
use splitbrain_report::text::{format_count, format_measurement, plural, truncate_text};
use splitbrain_runner::run_store::SEARCHES_FOLDER;
use splitbrain_search::FindingGroup;
use std::collections::BTreeMap;
use std::path::Path;

pub(crate) type Search = Stored<ScoredSearch>;

impl Search {
    fn system_label(&self) -> String {
        with_mutant(&self.outcome.system, self.outcome.mutant.as_deref())
    }

    pub(crate) fn subject(&self) -> String {
        let name = &self.outcome.name;
        let system = &self.outcome.system;
        let is_titled = system == splitbrain_core::deploy::SYSTEM_NAME && !self.title.is_empty();
        truncate_text(
            &label(if is_titled { &self.title } else { name }, system, self.system_label()),
            200,
        )
    }

    /// Returns the findings that follow from no other one, or that were shrunk. Violations come first.
    fn shown(&self) -> Vec<&StoredFinding> {
        let mut shown: Vec<_> = self
            .outcome
            .findings
            .iter()
            .filter(|f| f.follows.is_none() || f.minimal.is_some())
            .collect();
        shown.sort_by_key(|finding| std::cmp::Reverse(finding.group.kind.severity));
        shown
    }

    fn duration(&self) -> String {
        format_measurement(self.outcome.total_seconds.max(self.outcome.seconds), "s")
    }
}

/// Returns the search whose file has the name `id`.
pub(crate) fn read_one(store: &Path, id: &str) -> Option<Search> {
    Stored::find(store, SEARCHES_FOLDER, id)
}

/// Returns the newest searches that match `filter`. Only its fields `system`, `checker` and `since` are used.
pub(crate) fn read(store: &Path, filter: &RunFilter) -> Vec<Search> {
    // The label of a program's run has its command after its title.
    let system = filter.system.split(" (").next().unwrap_or_default();
    let accepts = |search: &Search| {
        [
            "",
            &search.outcome.system,
            &search.outcome.name,
            &search.system_label(),
            &search.subject(),
        ]
        .contains(&system)
            && (filter.checker.is_empty()
                || search
                    .outcome
                    .findings
                    .iter()
                    .any(|finding| finding.group.kind.checker == filter.checker))
    };
    Stored::newest(store, SEARCHES_FOLDER, &filter.since)
        .filter(accepts)
        .take(MAX_LISTED)
        .collect()
}

pub(crate) fn list(searches: &[Search]) -> Markup {
    let rows = html! {
        @for search in searches {
            tr {
                td.n { a.search href=(format!("/search?id={}", encode(&search.id))) { (search.started) } }
                td { (search.subject()) }
                td.n data-label="runs " { (format_count(search.outcome.summary.runs)) }
                td.n { (search.duration()) }
                td.own-line {
                    @for finding in search.shown() { div { (describe(search, finding)) } }
                    @for found in &search.unconfirmed { div { (truncate_text(&found.to_string(), 200)) } }
                }
            }
        }
    };
    table(&["search (UTC)", "name", "runs", "duration", "findings"], rows)
}

fn describe(search: &Search, finding: &StoredFinding) -> Markup {
    let kind = &finding.group.kind;
    let first = finding
        .run
        .as_ref()
        .and_then(|run| search.url_of(&run.join("report.html")));
    let minimal = finding
        .minimal
        .as_ref()
        .and_then(|minimal| search.url_of(minimal.report.as_ref()?));
    html! {
        (badge(severity_name(kind.severity))) " " (truncate_text(&kind.checker, 200)) " in "
        a.report href=[first] { "run " (format_count(finding.group.first_run)) }
        ", after " (format_measurement(finding.first_seconds, "s"))
        @if let Some(url) = minimal { "; " a.minimal href=(url) { "minimal run" } }
    }
}

/// Creates the page of one search: its findings, with their minimal schedules.
pub(crate) fn page(search: &Search) -> Markup {
    let content = html! {
        p {
            (search.started) " UTC, " (plural(search.outcome.summary.runs, "run", "runs")) " in " (search.duration())
            ", seed " (search.outcome.seed) "."
        }
        @if let Some(card) = &search.scorecard {
            p { (card.summary()) "." }
            (orientation_html(card))
            (table_html(card, &|run| search.url_of(&run.join("report.html"))))
            h2 { "Findings" }
        }
        @if search.outcome.findings.is_empty() && search.unconfirmed.is_empty() { p { "The search found no anomaly." } }
        @for found in &search.unconfirmed { p.warning { (truncate_text(&found.to_string(), 400)) } }
        @for finding in search.shown() {
            @let FindingGroup { kind, title, runs, .. } = &finding.group;
            @let follows = |other: &&StoredFinding| other.follows.as_ref().is_some_and(|c| c.checker == kind.checker);
            @let folded = search.outcome.findings.iter().filter(follows);
            @let folded: Vec<_> = folded.map(|finding| &*finding.group.kind.checker).collect();
            article class={ "card anomaly " (severity_name(kind.severity)) } {
                h3 { (truncate_text(title, 300)) }
                p { (describe(search, finding)) ". Seen in " (plural(*runs, "run", "runs")) "." }
                @if !folded.is_empty() && kind.severity == Severity::Violation {
                    p.quiet { "Folded into this finding: " (truncate_text(&folded.join(", "), 600)) "." }
                }
                @if let Some(minimal) = &finding.minimal {
                    p {
                        a.plan-file href=[search.url_of(&minimal.file)] { "The minimal plan" } " has "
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
        let violations = search
            .outcome
            .findings
            .iter()
            .filter(|f| f.group.kind.severity == Severity::Violation);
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
