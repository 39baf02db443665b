//! Reads and displays the results of bisections.
use crate::serve::index::{RunFilter, label};
use crate::serve::pages::table;
use crate::serve::results::{Stored, name_of};
use maud::{Markup, html};
use splitbrain_experiment::{Bisection, TestedVersion, VersionChange, VersionResult};
use splitbrain_report::severity_name;
use splitbrain_report::text::truncate_text;
use splitbrain_runner::run_store::BISECTIONS_FOLDER;
use std::path::Path;

/// Number of bisections that the page shows.
const MAX_BISECTIONS: usize = 50;

fn subject(bisection: &Bisection) -> String {
    label(&bisection.name, &bisection.system, bisection.system.clone())
}

/// Shows the newest bisections that match `filter`. Only its fields `system`, `checker` and `since` are used.
pub(crate) fn list(store: &Path, filter: &RunFilter) -> Markup {
    let accepts = |bisection: &Stored<Bisection>| {
        let checker = bisection.anomaly.as_ref().map_or("", |anomaly| &anomaly.checker);
        ["", &bisection.system, &bisection.name, &subject(bisection)].contains(&filter.system.as_str())
            && ["", checker].contains(&filter.checker.as_str())
    };
    let all = Stored::newest(store, BISECTIONS_FOLDER, &filter.since);
    html! { @for bisection in all.filter(accepts).take(MAX_BISECTIONS) { (section(&bisection)) } }
}

fn section(bisection: &Stored<Bisection>) -> Markup {
    let started = &bisection.started;
    let change = |what: &str, version: &str, change: &VersionChange| {
        let text = match &change.undecided[..] {
            [] => version.to_string(),
            others => format!("{version}, or one without a result: {}", others.join(", ")),
        };
        html! { " First " (what) " version: " b { (truncate_text(&text, 300)) } "." }
    };
    let has_good = bisection
        .versions
        .iter()
        .any(|version| version.result == VersionResult::Good);
    let head = ["version", "result", "runs with the anomaly", "no verdict", "stored run"];
    html! {
        h2 { "Bisection of " (truncate_text(&subject(bisection), 200)) }
        p {
            (started) " UTC. "
            @match &bisection.anomaly {
                Some(anomaly) => {
                    "Anomaly: " (severity_name(anomaly.severity)) " of " (truncate_text(&anomaly.checker, 200)) "."
                }
                None => { "No tested version has shown an anomaly." }
            }
            @if let Some(introduced) = &bisection.introduced { (change("bad", &introduced.bad, introduced)) }
            @if let Some(fixed) = &bisection.fixed { (change("good", &fixed.good, fixed)) }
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
        (table(&head, html! { @for version in &bisection.versions { (row(bisection, version)) } }))
    }
}

fn row(bisection: &Stored<Bisection>, version: &TestedVersion) -> Markup {
    let class = match version.result {
        VersionResult::Bad => "invalid",
        VersionResult::Good => "valid",
        VersionResult::Skipped => "unknown",
    };
    let report = version
        .run
        .as_ref()
        .and_then(|run| bisection.url_of(&run.join("report.html")));
    html! {
        tr {
            td { (truncate_text(&version.version, 100)) }
            td { span class={ "badge " (class) } { (name_of(version.result)) } }
            td.n data-label="anomaly in " { (version.rate.hits) " of " (version.rate.runs) }
            td.n data-label="no verdict " { (version.inconclusive) }
            td.own-line {
                @if let Some(url) = report { a.report href=(url) { "report" } " " }
                @if let Some(reason) = &version.reason { span.quiet { (truncate_text(reason, 200)) } }
            }
        }
    }
}
