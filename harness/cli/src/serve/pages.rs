//! Renders the common page layout, the page of a single run, and the page that compares two runs.
use crate::serve::index::RunSummary;
use maud::{DOCTYPE, Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use splitbrain_report::page_head::{PAGE_STYLE, content_security_policy, head_with_csp};
use splitbrain_report::severity_name;
use splitbrain_report::text::{format_count, show_hidden_chars};
use std::sync::{Arc, LazyLock};

static STYLE: LazyLock<String> = LazyLock::new(|| PAGE_STYLE.to_string() + include_str!("serve.css"));
/// Content security policy of all pages that the server creates.
pub(crate) static POLICY: LazyLock<String> = LazyLock::new(|| content_security_policy(&STYLE, None, "'self'"));

const SECTIONS: &[(&str, &str)] = &[
    ("/", "Runs"),
    ("/anomalies", "Anomalies"),
    ("/trends", "Trends"),
    ("/matrices", "Matrices"),
    ("/searches", "Searches"),
    ("/sweeps", "Sweeps"),
];
/// Maximum number of other runs in the "Compare" list on a run's page.
const MAX_COMPARABLE: usize = 100;

/// Percent-encodes `text` for use in the path or query string of a URL.
pub(crate) fn encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-');
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Creates a page. Each navigation link gets `query` as its URL query string.
pub(crate) fn layout(title: &str, query: &str, content: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            (head_with_csp(title, &STYLE, &POLICY))
            body { main {
                nav aria-label="Sections" {
                    b { "splitbrain" }
                    @for (path, name) in SECTIONS { a href=(format!("{path}?{query}")) { (name) } }
                }
                h1 { (show_hidden_chars(title)) }
                (content)
            } }
        }
    }
}

pub(crate) fn table(head: &[&str], rows: Markup) -> Markup {
    html! {
        section { div.scroll tabindex="0" { table.stack {
            thead { tr { @for name in head { th scope="col" { (name) } } } }
            tbody { (rows) }
        } } }
    }
}

pub(crate) fn badge(outcome: &str) -> Markup {
    let class = if outcome == "valid with hazards" {
        "hazard"
    } else {
        outcome
    };
    html! { span class=(format!("badge {class}")) { (outcome) } }
}

/// Returns the address of a run's report. A run that has not ended has no stored report.
pub(crate) fn report_url(run: &RunSummary) -> String {
    match run.state {
        "ended" => format!("/files/{}/report.html", encode(&run.id)),
        _ => format!("/live?id={}", encode(&run.id)),
    }
}

pub(crate) fn run(run: &RunSummary, files: &[(String, u64)], all: &[Arc<RunSummary>]) -> Markup {
    let mut others: Vec<_> = all
        .iter()
        .filter(|other| other.id != run.id && other.state == "ended")
        .collect();
    // The first choice is the previous run with the same name.
    others.sort_by_key(|other| (other.name != run.name, other.started > run.started));
    others.truncate(MAX_COMPARABLE);
    let id = encode(&run.id);
    let content = html! {
        p { (badge(run.outcome())) " " (run.label()) " in " (run.environment) ", " (run.started) " UTC" }
        p.quiet { (run.versions) }
        ul { @for kind in run.findings() {
            li { (severity_name(kind.severity)) " of " (kind.checker) ": " (kind.title) }
        } }
        @let folded = run.anomalies.iter().filter(|kind| kind.folded);
        @let folded: Vec<_> = folded.map(|kind| kind.checker.as_str()).collect();
        @if !folded.is_empty() { p.quiet { "Folded into these findings: " (folded.join(", ")) "." } }
        form action="/diff" {
            a.button #report href=(report_url(run)) { "Report" }
            a.button #zip href=(format!("/zip?id={id}")) { "Download as zip" }
            @if !others.is_empty() && run.state == "ended" {
                input type="hidden" name="id" value=(run.id);
                select name="other" aria-label="Other run" {
                    @for other in others {
                        option value=(other.id) { (other.started) " " (other.label()) ", " (other.outcome()) }
                    }
                }
                button #compare { "Compare" }
            }
        }
        (table(&["file", "bytes"], html! {
            @for (name, size) in files {
                tr {
                    td { a href=(format!("/files/{id}/{}", encode(name))) { (show_hidden_chars(name)) } }
                    td.n { (format_count(*size)) }
                }
            }
        }))
    };
    layout(&run.id, "", content)
}

pub(crate) fn diff(ids: [&str; 2], rows: &[[String; 3]]) -> Markup {
    let content = html! {
        @for (name, id) in ["A", "B"].into_iter().zip(ids) {
            p { (name) ": " a href=(format!("/run?id={}", encode(id))) { (show_hidden_chars(id)) } }
        }
        @if rows.is_empty() {
            p { "The settings, the verdicts and the measurements are equal." }
        } @else {
            (table(&["property", "A", "B"], html! {
                @for [name, a, b] in rows {
                    tr { td.own-line { (name) } td data-label="A " { (a) } td data-label="B " { (b) } }
                }
            }))
        }
    };
    layout("Differences", "", content)
}
