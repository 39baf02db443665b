//! Creates the legend of the timeline. It has only the symbols that occur in the run.
use crate::findings::NumberedAnomaly;
use crate::timeline::{Completion, DownReason, Timeline};
use maud::{Markup, html};
use splitbrain_core::{FaultKind, Severity};
use std::collections::BTreeSet;

fn swatch(class: &str, text: &str) -> Markup {
    html! {
        li {
            svg width="22" height="12" aria-hidden="true" { rect class=(class) width="22" height="12" rx="2" {} }
            (text)
        }
    }
}

pub fn legend(timeline: &Timeline, anomalies: &[NumberedAnomaly]) -> Markup {
    let lanes = || timeline.host_timelines.iter();
    let colors = timeline.election_count().min(4);
    let is_down = |reason| {
        lanes()
            .flat_map(|lane| &lane.down_spans)
            .any(|span| span.reason == reason)
    };
    let stops = [DownReason::Killed, DownReason::Fenced, DownReason::Exited].into_iter();
    let stops: Vec<_> = stops.filter(|reason| is_down(*reason)).map(DownReason::name).collect();
    let injected = timeline.faults.iter().filter(|fault| fault.active_since.is_some());
    let kinds: BTreeSet<_> = injected.filter_map(|fault| fault.kind).collect();
    let ended = |outcome| timeline.ops.iter().any(|op| op.outcome == outcome);
    let is_rejected = timeline.storage_writes.iter().any(|write| write.seq.is_none());
    let has = |severity| anomalies.iter().any(|n| n.anomaly.severity == severity);
    html! {
        ul.legend aria-label="Legend" {
            @if colors > 0 {
                li {
                    svg width=(colors * 14) height="12" aria-hidden="true" {
                        @for i in 0..colors { rect class=(format!("e{i}")) x=(i * 14) width="14" height="12" {} }
                    }
                    "reigns, one colour for each host"
                }
            }
            @if lanes().flat_map(|lane| &lane.reigns).any(|reign| reign.definite_end < reign.to) {
                (swatch("possible e0", "possibly a leader, not proven"))
            }
            @if !stops.is_empty() { (swatch("killed", &stops.join(" or "))) }
            @if is_down(DownReason::Paused) { (swatch("paused", "paused")) }
            @for kind in &kinds { (swatch(&format!("fault {}", kind.name()), kind.display_name())) }
            @if kinds.iter().any(|kind| !matches!(kind, FaultKind::Kill | FaultKind::Pause)) {
                li { "a line above a host: a fault of this host" }
            }
            @if ended(Completion::Ok) { (swatch("op-ok", "ok")) }
            @if ended(Completion::Fail) || is_rejected { (swatch("op-fail", "failed, or rejected by the storage")) }
            @if ended(Completion::Info) || ended(Completion::Pending) { (swatch("op-info", "unknown outcome")) }
            @if has(Severity::Violation) { li { span.violation-text { "▲" } "violation" } }
            @if has(Severity::Hazard) { li { span.hazard-text { "◆" } "hazard" } }
        }
    }
}
