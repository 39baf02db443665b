//! Creates the section about anomalies. For each anomaly, the section has a drawing, an explanation, the events that
//! prove the anomaly, and the log lines near these events.
use super::story;
use super::svg::{AnomalyMark, Size, SvgTimeline, host_indices};
use crate::causes::{NumberedAnomaly, related_faults};
use crate::logs::Logs;
use crate::text::{format_count, format_time, show_hidden_chars, truncate_text};
use crate::timeline::Timeline;
use crate::{Attachments, Run, verdict_text};
use maud::{Markup, html};
use splitbrain_core::{Anomaly, Body, Event, Kind, Nanos, Process, Severity};
use std::collections::{BTreeMap, BTreeSet};

/// Number of hazards (anomalies that are only warnings) that are expanded when the page opens. For all other hazards,
/// only the title is visible.
const OPEN_HAZARDS: usize = 3;

/// Creates the section about anomalies.
pub fn anomalies_section(run: &Run, timeline: &Timeline, attachments: &Attachments, all: &[NumberedAnomaly]) -> Markup {
    let total: u64 = run.verdicts.iter().map(|v| v.total_anomalies).sum();
    let left_out = total.saturating_sub(all.len() as u64);
    let violations = all.iter().filter(|n| n.anomaly.severity == Severity::Violation).count();
    html! {
        section #anomalies aria-labelledby="anomalies-h" {
            h2 #anomalies-h { "Anomalies" }
            @if all.is_empty() {
                p.quiet { "There are no violations and no hazards." }
            } @else {
                p.quiet {
                    "A " b { "violation" } " breaks a promise of the system. A " b { "hazard" }
                    " is harmful, but the system does not promise to prevent it. The numbered events prove the anomaly."
                }
                (story::next_steps_html(&attachments.next_steps))
            }
            @for (n, first) in all.iter().zip(first_with_same_faults(run, timeline, all)) {
                @let folded = n.anomaly.severity == Severity::Hazard && n.anomaly_number > violations + OPEN_HAZARDS;
                (article(run, timeline, &attachments.logs, n, folded || first.is_some(), first))
            }
            @if left_out > 0 { p.quiet { (format_count(left_out))
                " more anomalies are counted but not shown." } }
        }
    }
}

/// Finds anomalies that involve the same faults. Returns one entry per anomaly: the number of the first anomaly with
/// the same faults. The entry is `None` if no earlier anomaly in the list has these faults.
fn first_with_same_faults(run: &Run, timeline: &Timeline, all: &[NumberedAnomaly]) -> Vec<Option<usize>> {
    let mut firsts = BTreeMap::new();
    let first = |n: &NumberedAnomaly| {
        let faults = related_faults(run.header, timeline, n.anomaly);
        let numbers = BTreeSet::from_iter(faults.iter().map(|fault| fault.fault_number));
        let first = *firsts.entry(numbers).or_insert(n.anomaly_number);
        (first != n.anomaly_number && !faults.is_empty()).then_some(first)
    };
    all.iter().map(first).collect()
}

fn article(
    run: &Run,
    timeline: &Timeline,
    logs: &Logs,
    n: &NumberedAnomaly,
    folded: bool,
    first: Option<usize>,
) -> Markup {
    let word = verdict_text::severity_name(n.anomaly.severity);
    html! {
        article class=(format!("card anomaly {word}")) id=(format!("a{}", n.anomaly_number)) {
            details open[!folded] {
                summary {
                    h3 {
                        span class=(format!("badge {word}")) { (verdict_text::severity_symbol(n.anomaly.severity)) " "
                            (word) }
                        " " (n.anomaly_number) ". " (show_hidden_chars(&n.anomaly.title))
                    }
                    @if let Some(first) = first { " " span.quiet { "(same faults as anomaly " (first) ")" } }
                }
                p.quiet {
                    "Guarantee " code { (n.anomaly.guarantee.name()) } ", found by the checker "
                        code { (show_hidden_chars(n.checker)) }
                    ", " (format_time(n.anomaly.from)) " to " (format_time(n.anomaly.to)) " s."
                }
                (body(run, timeline, logs, n))
            }
        }
    }
}

fn body(run: &Run, timeline: &Timeline, logs: &Logs, n: &NumberedAnomaly) -> Markup {
    let evidence: Vec<&Event> = n
        .anomaly
        .evidence
        .iter()
        .filter_map(|i| run.events.get(*i as usize))
        .collect();
    let (from, to) = window(n.anomaly, timeline);
    html! {
        dl.related { dt { "faults" } dd { (story::related_faults_html(run, timeline, n.anomaly)) } }
        (drawing(timeline, n, &evidence, from, to).svg())
        @if !n.anomaly.explanation.is_empty() {
            ol.story { @for line in &n.anomaly.explanation { li { (linked(line, n, &evidence)) } } }
        }
        @if !evidence.is_empty() { (table(n.anomaly_number, &evidence)) }
        (story::nearby_logs_html(run, logs, n))
        p.actions {
            a.button href="#timeline" data-from=(from.0 / 1_000) data-to=(to.0 / 1_000) { "Show on the timeline" }
            a.button href=(story::event_table_link(n.anomaly)) { "Open in the explorer" }
        }
    }
}

/// Returns the time window for the drawing of an anomaly. The window is longer than the anomaly, but does not extend
/// beyond the run.
fn window(anomaly: &Anomaly, timeline: &Timeline) -> (Nanos, Nanos) {
    let (from, to) = (anomaly.from.min(anomaly.to), anomaly.from.max(anomaly.to));
    let margin = Nanos((to.since(from).0 / 12).max(150_000_000));
    let end = timeline.end.max(Nanos(1));
    let from = from.min(end) - margin;
    (from, (to + margin).min(end).max(from + Nanos(1)))
}

fn drawing<'a>(
    timeline: &'a Timeline,
    n: &NumberedAnomaly,
    evidence: &[&Event],
    from: Nanos,
    to: Nanos,
) -> SvgTimeline<'a> {
    let mut hosts = n.anomaly.hosts.clone();
    hosts.extend(evidence.iter().filter_map(|e| e.body.host()));
    let stored = |e: &&Event| matches!(e.body, Body::Stored { .. } | Body::Rejected { .. });
    let marks = evidence.iter().map(|e| AnomalyMark {
        time: e.time,
        host_index: if stored(e) {
            timeline.storage_host_index()
        } else {
            e.body.host().and_then(|h| timeline.host_index(h))
        },
    });
    SvgTimeline {
        timeline,
        from,
        to,
        host_indices: host_indices(timeline, &hosts, evidence.iter().any(stored)),
        marks: marks.collect(),
        label: format!(
            "Timeline of anomaly {number}: {title}",
            number = n.anomaly_number,
            title = show_hidden_chars(&n.anomaly.title)
        ),
        size: Size::WIDE,
    }
}

/// Formats one sentence of an explanation. Event numbers in the sentence, for example `#123`, become links to the table
/// of events.
fn linked(line: &str, n: &NumberedAnomaly, evidence: &[&Event]) -> Markup {
    let mut parts = Vec::new();
    let mut rest = line;
    while let Some(at) = rest.find('#') {
        let digits = rest[at + 1..].bytes().take_while(u8::is_ascii_digit).count();
        let (before, found) = (&rest[..at], &rest[at..at + 1 + digits]);
        let index = found[1..].parse::<u64>().ok();
        let row = index.and_then(|i| evidence.iter().position(|e| e.index == i));
        parts.push((before, found, row));
        rest = &rest[at + 1 + digits..];
    }
    html! {
        @for (before, found, row) in parts {
            (show_hidden_chars(before))
            @match row {
                Some(row) => a.ref href=(format!("#a{}e{}", n.anomaly_number, row + 1)) { span.num { (row + 1) }
                    (found) },
                None => (found),
            }
        }
        (show_hidden_chars(rest))
    }
}

fn table(number: usize, evidence: &[&Event]) -> Markup {
    html! {
        div.scroll tabindex="0" role="group" aria-label="Events that prove the anomaly" {
            table.evidence.stack {
                thead { tr {
                    th scope="col" { span.sr { "mark" } } th scope="col" { "index" } th scope="col" { "time" }
                    th scope="col" { "process" } th scope="col" { "type" } th scope="col" { "f" }
                        th scope="col" { "value" }
                } }
                tbody {
                    @for (i, event) in evidence.iter().enumerate() {
                        tr id=(format!("a{number}e{}", i + 1)) {
                            td { span.num { (i + 1) } }
                            td.n data-label="#" { (event.index) }
                            td.n { (format_time(event.time)) " s" }
                            td { (process(event.process)) }
                            td { (kind(event.kind)) }
                            (value(event))
                        }
                    }
                }
            }
        }
    }
}

/// Creates two table cells with the fields `f` and `value` of an event.
fn value(event: &Event) -> Markup {
    let json = serde_json::to_value(&event.body).unwrap_or_default();
    let f = json["f"].as_str().unwrap_or_default();
    html! {
        td { (f) }
        td.value.own-line { code { (truncate_text(&json["value"].to_string(), 300)) } @if let Some(e) = &event.error {
            " "
            (truncate_text(e, 200)) } }
    }
}

fn process(process: Process) -> String {
    match process {
        Process::Client(n) => n.to_string(),
        Process::Host(name) => name.to_string(),
        Process::Nemesis => "nemesis".into(),
        Process::Control => "control".into(),
    }
}

fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Invoke => "invoke",
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Info => "info",
    }
}
