//! Reads and displays the results of bisections.
use crate::index::{RunFilter, label, read_json};
use crate::pages::table;
use crate::searches::{file_url, files_in};
use maud::{Markup, html};
use serde::Deserialize;
use splitbrain_core::Severity;
use splitbrain_report::severity_name;
use splitbrain_report::text::truncate_text;
use splitbrain_runner::run_store::{self, BISECTIONS_FOLDER};
use std::path::{Path, PathBuf};

/// Number of bisections that the page shows.
const MAX_BISECTIONS: usize = 50;

/// Result of one bisection, parsed from the output of `bisect --json`.
#[derive(Deserialize)]
struct Bisection {
    name: String,
    system: String,
    anomaly: Option<Anomaly>,
    versions: Vec<Version>,
    introduced: Option<Change>,
    fixed: Option<Change>,
    min_rate: f64,
    error_rate: f64,
    interrupted: bool,
}

#[derive(Deserialize)]
struct Anomaly {
    checker: String,
    severity: Severity,
}

#[derive(Deserialize)]
struct Version {
    version: String,
    result: String,
    hits: u32,
    runs: u32,
    inconclusive: u32,
    reason: Option<String>,
    run: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Change {
    bad: String,
    good: String,
    undecided: Vec<String>,
}

impl Bisection {
    fn subject(&self) -> String {
        label(&self.name, &self.system, self.system.clone())
    }
}

/// Shows the newest bisections that match `filter`. Only its fields `system`, `checker` and `since` are used.
pub(crate) fn list(store: &Path, filter: &RunFilter) -> Markup {
    let read = |path: PathBuf| Some((run_store::start_time(&path)?, read_json::<Bisection>(&path)?));
    let accepts = |(started, it): &(String, Bisection)| {
        let checker = it.anomaly.as_ref().map_or("", |anomaly| &anomaly.checker);
        filter.since <= *started
            && ["", &it.system, &it.name, &it.subject()].contains(&filter.system.as_str())
            && ["", checker].contains(&filter.checker.as_str())
    };
    let all = files_in(store, BISECTIONS_FOLDER).into_iter().filter_map(read);
    html! { @for (started, bisection) in all.filter(accepts).take(MAX_BISECTIONS) { (section(&started, &bisection)) } }
}

fn section(started: &str, bisection: &Bisection) -> Markup {
    let change = |what: &str, version: &str, change: &Change| {
        let text = match &change.undecided[..] {
            [] => version.to_string(),
            others => format!("{version}, or one without a result: {}", others.join(", ")),
        };
        html! { " First " (what) " version: " b { (truncate_text(&text, 300)) } "." }
    };
    let has_good = bisection.versions.iter().any(|version| version.result == "good");
    let head = ["version", "result", "runs with the anomaly", "no verdict", "stored run"];
    html! {
        h2 { "Bisection of " (truncate_text(&bisection.subject(), 200)) }
        p {
            (started) " UTC. "
            @match &bisection.anomaly {
                Some(it) => { "Anomaly: " (severity_name(it.severity)) " of " (truncate_text(&it.checker, 200)) "." }
                None => { "No tested version has shown an anomaly." }
            }
            @if let Some(it) = &bisection.introduced { (change("bad", &it.bad, it)) }
            @if let Some(it) = &bisection.fixed { (change("good", &it.good, it)) }
            @if bisection.interrupted { " The bisection was interrupted." }
        }
        @if has_good {
            p.quiet { (format!(
                "The error rate is at most {:.1} %, if each bad version shows the anomaly in at least {:.0} % of its \
                 runs.",
                (bisection.error_rate * 1000.0).ceil() / 10.0,
                bisection.min_rate * 100.0
            )) }
        }
        (table(&head, html! { @for version in &bisection.versions { (row(version)) } }))
    }
}

fn row(version: &Version) -> Markup {
    let class = match version.result.as_str() {
        "bad" => "invalid",
        "good" => "valid",
        _ => "unknown",
    };
    let report = version.run.as_ref().and_then(|run| file_url(&run.join("report.html")));
    html! {
        tr {
            td { (truncate_text(&version.version, 100)) }
            td { span class={ "badge " (class) } { (truncate_text(&version.result, 20)) } }
            td.n data-label="anomaly in " { (version.hits) " of " (version.runs) }
            td.n data-label="no verdict " { (version.inconclusive) }
            td.own-line {
                @if let Some(url) = report { a.report href=(url) { "report" } " " }
                @if let Some(reason) = &version.reason { span.quiet { (truncate_text(reason, 200)) } }
            }
        }
    }
}
