//! Reads and displays the results of sweeps.
use crate::serve::index::{RunFilter, label};
use crate::serve::pages::{badge, encode, layout, table};
use crate::serve::results::{MAX_LISTED, Stored, name_of, with_mutant};
use maud::{Markup, html};
use splitbrain_core::Validity;
use splitbrain_experiment::{SweepFinding, SweepOutcome, SweepPoint};
use splitbrain_report::severity_name;
use splitbrain_report::text::{format_measurement, plural, show_hidden_chars, truncate_text};
use splitbrain_runner::run_store::SWEEPS_FOLDER;
use splitbrain_search::FindingKind;
use std::path::{Path, PathBuf};

type Sweep = Stored<SweepOutcome>;

impl Sweep {
    fn system_label(&self) -> String {
        with_mutant(&self.system, self.mutant.as_deref())
    }

    fn subject(&self) -> String {
        text(&label(&self.name, &self.system, self.system_label()))
    }

    fn coverage(&self) -> String {
        format!(
            "{} of {}",
            self.covered,
            plural(self.points.len() as u64, "point", "points")
        )
    }

    /// Returns the findings, with the violations first.
    fn shown(&self) -> Vec<&SweepFinding> {
        let mut shown: Vec<_> = self.findings.iter().collect();
        shown.sort_by_key(|finding| std::cmp::Reverse(finding.kind.severity));
        shown
    }
}

fn text(untrusted: &str) -> String {
    show_hidden_chars(&truncate_text(untrusted, 300)).to_string()
}

/// Returns the sweep whose file has the name `id`.
pub(crate) fn read_one(store: &Path, id: &str) -> Option<Sweep> {
    Stored::find(store, SWEEPS_FOLDER, id)
}

/// Lists the newest sweeps that match `filter`. Only its fields `system`, `checker` and `since` are used.
pub(crate) fn list(store: &Path, filter: &RunFilter) -> Markup {
    let accepts = |sweep: &Sweep| {
        let names = ["", &sweep.system, &sweep.name, &sweep.system_label(), &sweep.subject()];
        names.contains(&filter.system.as_str())
            && (filter.checker.is_empty()
                || sweep
                    .findings
                    .iter()
                    .any(|finding| finding.kind.checker == filter.checker))
    };
    let sweeps = Stored::newest(store, SWEEPS_FOLDER, &filter.since);
    let rows = html! {
        @for sweep in sweeps.filter(accepts).take(MAX_LISTED) {
            tr {
                td.n { a.sweep href=(format!("/sweep?id={}", encode(&sweep.id))) { (sweep.started) } }
                td { (sweep.subject()) }
                td.n { (sweep.coverage()) }
                td.n { (format_measurement(sweep.seconds, "s")) }
                td.own-line { @for finding in sweep.shown() { div { (describe(&finding.kind)) } } }
            }
        }
    };
    table(&["sweep (UTC)", "name", "coverage", "duration", "findings"], rows)
}

fn describe(kind: &FindingKind) -> Markup {
    html! { (badge(severity_name(kind.severity))) " " (text(&kind.checker)) }
}

fn result(point: &SweepPoint) -> Markup {
    html! {
        @match point.validity {
            None => (badge(&name_of(point.status))),
            Some(Validity::Unknown) => (badge("unknown")),
            Some(_) if point.anomalies.is_empty() => (badge("valid")),
            Some(_) => {}
        }
        @for kind in point.anomalies.iter().rev() { div { (describe(kind)) } }
        @if point.validity.is_some() && !point.recovered {
            div.quiet { @if point.had_writes { "no leader until all hosts returned" } @else { "too few writes" } }
        }
    }
}

/// Creates the page of one sweep: its findings, and the result of each point.
pub(crate) fn page(sweep: &Sweep) -> Markup {
    let url = |run: &Option<PathBuf>, file| run.as_ref().and_then(|run| sweep.url_of(&run.join(file)));
    let rows = html! {
        @for point in &sweep.points {
            tr {
                td.own-line { (text(&point.description)) }
                td.n { (format!("{:.3} s", point.seconds)) }
                td.n data-label="runs " { (point.runs) }
                td { (result(point)) }
            }
        }
    };
    let content = html! {
        p {
            b { (sweep.coverage()) } " covered by a " (name_of(sweep.crash)) ". "
            (sweep.started) " UTC, " (plural(sweep.runs, "run", "runs")) " in "
            (format_measurement(sweep.seconds, "s")) ", seed " (sweep.seed) ". "
            @if let Some(url) = url(&sweep.recording, "report.html") { a href=(url) { "The recorded election" } "." }
        }
        @if let Some(problem) = &sweep.problem { p { "The sweep has no points, because " (text(problem)) "." } }
        @if sweep.findings.is_empty() { p { "The sweep found no anomaly." } }
        @for finding in sweep.shown() {
            article class={ "card anomaly " (severity_name(finding.kind.severity)) } {
                h3 { (text(&finding.title)) }
                p { (describe(&finding.kind)) ", " (text(finding.point.as_deref().unwrap_or("without a point"))) }
                p {
                    @if let Some(rate) = finding.confirmation {
                        "Seen again in " (rate.hits) " of " (rate.runs) " runs. "
                    }
                    a.report href=[url(&finding.run, "report.html")] { "Report" } ", "
                    a.plan-file href=[url(&finding.run, "plan.toml")] { "plan" } "."
                }
            }
        }
        @if !sweep.points.is_empty() { (table(&["point", "after the leader's crash", "runs", "result"], rows)) }
    };
    layout(&format!("Sweep of {}", sweep.subject()), "", content)
}
