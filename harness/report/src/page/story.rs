//! Shows how a finding came about: a drawing of its time window, and beside it the numbered account.
use super::partitions::Partitions;
use super::svg::{AnomalyMark, Size, SvgTimeline, host_indices};
use crate::account::{Account, Importance, Sentence, Source};
use crate::findings::Finding;
use crate::logs::NEAR;
use crate::text::{format_time, truncate_text};
use crate::{Run, jobs, verdict_text};
use maud::{Markup, html};
use splitbrain_core::{Body, Nanos, Severity};

/// More hosts would not fit on the first screen.
const MAX_HOSTS: usize = 8;
const MAX_GRAPHS: usize = 2;

/// Creates the heading of a finding.
pub fn title_html(finding: &Finding) -> Markup {
    let anomaly = finding.first.anomaly;
    let severity = verdict_text::severity_name(anomaly.severity);
    html! {
        span class=(format!("badge {severity}")) {
            (verdict_text::severity_symbol(anomaly.severity)) " " (severity) " of " (finding.first.guarantee().name())
        }
        " " (truncate_text(&anomaly.title, 240))
    }
}

/// Creates the drawing and the account of a finding.
pub fn story_html(run: &Run, partitions: &Partitions, finding: &Finding, account: &Account) -> Markup {
    let anomaly = finding.first.anomaly;
    let promise = run
        .header
        .promises
        .iter()
        .find(|promise| finding.first.guarantee() == promise.guarantee);
    let graphs = account
        .faults
        .iter()
        .filter_map(|fault| Some((fault, partitions.graph(fault.fault_number)?)));
    let hidden = account.hosts.len().saturating_sub(MAX_HOSTS);
    let drawing = drawing(run, finding, account);
    let key = drawing.key();
    html! {
        div.account-beside {
            div.drawing {
                (drawing.svg())
                p.quiet.key { (key) }
                div.graphs {
                    @for (fault, graph) in graphs.take(MAX_GRAPHS) {
                        figure {
                            (graph)
                            figcaption {
                                (truncate_text(&fault.description, 80)) br;
                                span.quiet { "Dashed links are cut." }
                            }
                        }
                    }
                }
                @if hidden > 0 { p.quiet { "The timeline has " (hidden) " more hosts that are involved." } }
            }
            div.account {
                ol { @for (n, step) in account.steps.iter().enumerate() { (step_html(n + 1, step)) } }
                @for note in &account.notes { p { (note) } }
                @if anomaly.severity == Severity::Hazard {
                    p.quiet { "This is a hazard, and no violation: the system does not promise to prevent it." }
                } @else if let Some(promise) = promise {
                    p.quiet { b { "Source of the promise: " } (truncate_text(&promise.source, 180)) }
                }
            }
        }
    }
}

fn step_html(number: usize, step: &Sentence) -> Markup {
    let line = |host| format!("&host={host}&kind=log&at={}", step.time.0 / 1_000);
    let (selection, source) = match step.source {
        Source::Event(index) => (Some(format!("&e={index}")), format!("event #{index}")),
        Source::Log => (step.host.map(line), "log line".into()),
        Source::Replay => (step.host.map(line), "message in a repetition of the simulation".into()),
    };
    let link = explorer_link(step.time, step.time, &selection.unwrap_or_default());
    html! {
        li.proves[step.importance == Importance::Evidence] {
            span.num { (number) }
            span.text { (step.text) }
            a.n href=(link) title=(source) { (format_time(step.time)) " s" }
        }
    }
}

/// Returns a link that shows a time range in the explorer. `selection` contains further parameters of the address.
pub fn explorer_link(from: Nanos, to: Nanos, selection: &str) -> String {
    format!("#t={}-{}{selection}", format_time(from - NEAR), format_time(to + NEAR))
}

fn drawing<'a>(run: &Run, finding: &Finding, account: &Account<'a>) -> SvgTimeline<'a> {
    let Account { timeline, events, .. } = *account;
    let mark = |step: &Sentence| AnomalyMark {
        time: step.time,
        host_index: step.host.and_then(|host| timeline.host_index(host)),
        is_evidence: step.importance == Importance::Evidence,
    };
    let (from, to) = account.window;
    let later = &events[events.partition_point(|event| event.time < from)..];
    let shown = &later[..later.partition_point(|event| event.time <= to)];
    let work = shown.iter().filter_map(|event| match event.body {
        Body::Worked { host, .. } => Some((host, event.time)),
        _ => event
            .write()
            .filter(|(_, write)| write.is_work())
            .map(|(host, _)| (host, event.time)),
    });
    let work = work.chain(jobs::starts(shown, run.sources()).map(|start| (start.host, start.time)));
    SvgTimeline {
        timeline,
        from,
        to,
        work: work.collect(),
        host_indices: host_indices(timeline, &account.hosts[..account.hosts.len().min(MAX_HOSTS)]),
        marks: account.steps.iter().map(mark).collect(),
        label: format!("Timeline of anomaly {}", finding.first.anomaly_number),
        size: Size::BESIDE_ACCOUNT,
    }
}
