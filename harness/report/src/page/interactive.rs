//! Creates the interactive timeline: the canvas, the controls, and the data for the script.
use super::anomalies::Findings;
use super::legend::legend;
use super::svg::{Size, SvgTimeline, time_axis_ticks};
use crate::columns::{CompressedTables, operations_per_interval};
use crate::findings::NumberedAnomaly;
use crate::logs::Logs;
use crate::text::{escape_script_json, show_hidden_chars, truncate_text};
use crate::texts::CompressedTextTable;
use crate::timeline::{DetailLimit, HostTimeline, OPERATION_NAMES, Timeline};
use crate::verdict_text;
use maud::{Markup, PreEscaped, html};
use serde_json::{Value, json};
use splitbrain_core::Nanos;
use splitbrain_core::belief::ReignEndReason;
use splitbrain_core::fault::FaultKind;

/// Number of bars in the overview of the run. Each bar shows the number of operations in one time interval.
const BINS: usize = 600;

/// Compressed tables that the page's script reads.
pub struct EmbeddedTables {
    pub columns: CompressedTables,
    pub texts: CompressedTextTable,
}

/// Creates the section with the interactive timeline. The buttons of the timeline are hidden until the script of the
/// page runs.
pub fn timeline_section(timeline: &Timeline, anomalies: &[NumberedAnomaly]) -> Markup {
    let label = format!(
        "Timeline of {hosts} hosts over {seconds} seconds: reigns, faults, operations. Arrow keys move, plus and minus \
         zoom, 0 shows the whole run.",
        hosts = timeline.host_timelines.len(),
        seconds = timeline.end.as_secs_f64().round()
    );
    html! {
        section #timeline aria-labelledby="timeline-h" {
            h2 #timeline-h { "Timeline" }
            div.card.timeline {
                div.controls hidden {
                    div.buttons role="group" aria-label="Move and zoom" {
                        button type="button" data-do="left" aria-label="Move left" { "←" }
                        button type="button" data-do="right" aria-label="Move right" { "→" }
                        button type="button" data-do="in" aria-label="Zoom in" { "+" }
                        button type="button" data-do="out" aria-label="Zoom out" { "−" }
                        button type="button" data-do="all" { "Whole run" }
                        button #fold type="button" hidden {}
                        @if !anomalies.is_empty() {
                            button type="button" data-do="previous" { "◂ anomaly" }
                            button type="button" data-do="next" { "anomaly ▸" }
                        }
                    }
                    output #window.quiet {}
                }
                div.stage hidden {
                    canvas #lanes tabindex="0" role="img" aria-label=(label) {}
                    canvas #overview aria-hidden="true" {}
                    div #crosshair hidden {}
                    div #tip role="tooltip" hidden {}
                }
                (legend(timeline, anomalies))
                p.quiet.hint hidden {
                    "Drag or swipe to move. Pinch, or use Ctrl and the mouse wheel, to zoom. Click the timeline to use "
                    "the arrow keys, +, −, 0, and the wheel without Ctrl. Point at an element or tap it for details."
                }
                noscript {
                    p.quiet { "The interactive timeline needs JavaScript. The rest of the page is complete." }
                    (whole(timeline).svg())
                }
            }
        }
    }
}

fn whole(timeline: &Timeline) -> SvgTimeline<'_> {
    SvgTimeline {
        timeline,
        from: Nanos::ZERO,
        to: timeline.end,
        host_indices: (0..timeline.host_timelines.len()).collect(),
        marks: Vec::new(),
        work: Vec::new(),
        label: "Timeline of the whole run".into(),
        size: Size::WIDE,
    }
}

/// Creates the HTML elements that contain the data for the page's script. The timeline opens on the time window
/// `opening`, or else on the whole run.
pub fn embedded_data_html(
    findings: &Findings,
    timeline: &Timeline,
    anomalies: &[NumberedAnomaly],
    tables: &EmbeddedTables,
    logs: &Logs,
    opening: Option<(Nanos, Nanos)>,
) -> Markup {
    let EmbeddedTables { columns, texts } = tables;
    let detail = &timeline.detail;
    let json = json!({
        "end": timeline.end.0 / 1_000,
        "opening": opening.map(|(from, to)| [from.0 / 1_000, to.0 / 1_000]),
        "unit": columns.time_unit_nanos as f64 / 1_000.0,
        "ops": columns.op_count,
        "stores": columns.write_count,
        "operations": OPERATION_NAMES,
        "texts": texts.rows,
        "names": texts.names,
        "logs": logs.density,
        "omitsLogs": texts.log_lines < logs.total,
        "storage": timeline.storage_host_index(),
        "lanes": timeline.host_timelines.iter().map(|host| lane(host, detail)).collect::<Vec<_>>(),
        "faults": detail.downsample_for_javascript(&timeline.faults).into_iter().filter_map(|f| {
            let (from, to) = f.interval(timeline.end)?;
            Some(json!({
                "n": f.fault_number, "kind": f.kind.map_or("none", FaultKind::name),
                    "what": show_hidden_chars(&f.description),
                "from": from.0 / 1_000, "to": to.0 / 1_000, "healed": f.healed.is_some(),
                "lanes": f.targets.iter().filter_map(|t| timeline.host_index(*t)).collect::<Vec<_>>(),
                "aim": f.targeting_result.as_ref().map(|a| format!("{:?} {}", a.target_match, a.target).to_lowercase()),
            }))
        }).collect::<Vec<_>>(),
        "phases": detail.downsample_for_javascript(&timeline.phases).into_iter().map(|p|
            json!([p.phase, p.from.0 / 1_000, p.to.0 / 1_000])).collect::<Vec<_>>(),
        "anomalies": anomalies.iter().map(|n| json!({
            "n": n.anomaly_number, "severity": verdict_text::severity_name(n.anomaly.severity),
                "title": truncate_text(&n.anomaly.title, 200),
            "from": n.anomaly.from.0 / 1_000, "to": n.anomaly.to.0 / 1_000,
            "window": <[Nanos; 2]>::from(findings.window_of(n)).map(|time| time.0 / 1_000),
            "lanes": n.anomaly.hosts.iter().filter_map(|host| timeline.host_index(*host)).collect::<Vec<_>>(),
        })).collect::<Vec<_>>(),
        "density": operations_per_interval(timeline, BINS),
        "ticks": time_axis_ticks(Nanos::ZERO, timeline.end, 8)
            .iter().map(|t| t.0 / 1_000).collect::<Vec<_>>(),
    });
    html! {
        script #data type="application/json" { (PreEscaped(escape_script_json(&json))) }
    }
}

/// Creates the HTML elements that contain the compressed tables.
pub fn embedded_tables_html(EmbeddedTables { columns, texts }: &EmbeddedTables) -> Markup {
    html! {
        script #ops type="application/octet-stream" { (PreEscaped(&columns.ops)) }
        script #stores type="application/octet-stream" { (PreEscaped(&columns.storage_writes)) }
        script #texts type="application/octet-stream" { (PreEscaped(&texts.table)) }
    }
}

fn lane(lane: &HostTimeline, detail: &DetailLimit) -> Value {
    let ending = |ending: &Option<ReignEndReason>| match ending {
        Some(ReignEndReason::Deposed(why)) => format!("deposed: {}", truncate_text(why, 160)),
        Some(ReignEndReason::Superseded) => "ended by an answer that it does not lead".into(),
        Some(ReignEndReason::Died) => "ended by the end of the process".into(),
        None => "not ended within the history".into(),
    };
    let reigns = detail.downsample_for_javascript(&lane.reigns).into_iter().map(|r| {
        json!([
            r.from.0 / 1_000,
            r.definite_end.0 / 1_000,
            r.to.0 / 1_000,
            r.color,
            r.epoch.to_option().map(|epoch| epoch.to_string()),
            r.reign.to_string(),
            r.token.map(|t| t.to_string()),
            ending(&r.end_reason)
        ])
    });
    let states = detail
        .downsample_for_javascript(&lane.down_spans)
        .into_iter()
        .map(|s| json!([s.from.0 / 1_000, s.to.0 / 1_000, s.reason.name()]));
    let exits = detail
        .downsample_for_javascript(&lane.exits)
        .into_iter()
        .map(|(t, how)| json!([t.0 / 1_000, truncate_text(how, 200)]));
    json!({
        "name": lane.host.name, "role": lane.host.role.name(), "low": lane.idle,
        "reigns": reigns.collect::<Vec<_>>(), "states": states.collect::<Vec<_>>(), "exits": exits.collect::<Vec<_>>(),
    })
}
