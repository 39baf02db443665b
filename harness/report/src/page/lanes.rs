//! Creates the sections about keys and jobs. Each is a chart with one lane for each key, or for each worker.
use super::charts::{LEFT, frame, x};
use super::svg::coord;
use crate::keys::{KeyLane, Keys};
use crate::text::{format_time, plural, show_hidden_chars, truncate_text};
use crate::timeline::Timeline;
use crate::{Run, jobs};
use maud::{Markup, html};
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::{Name, Nanos};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const TOP: f64 = 8.0;
pub(super) const ROW: f64 = 16.0;
/// Height of the line with the name of a key.
pub(super) const LABEL: f64 = 16.0;
/// Height of the time axis.
pub(super) const AXIS: f64 = 24.0;
/// Maximum number of bars in a lane.
pub(super) const MAX_BARS: usize = 200;

struct Bar<'a> {
    reign: &'a ReignInterval,
    end: Nanos,
    row: usize,
}

/// Returns the bars of a lane. Reigns that overlap get different rows.
fn bars<'a>(lane: &'a KeyLane, timeline: &Timeline) -> Vec<Bar<'a>> {
    let mut free: Vec<Nanos> = Vec::new();
    let place = |reign: &'a ReignInterval| {
        let end = reign.end.as_ref().map_or(timeline.end, |(at, _)| at.time);
        let row = free
            .iter()
            .position(|until| *until <= reign.first_evidence.time)
            .unwrap_or(free.len());
        free.resize(free.len().max(row + 1), end);
        free[row] = end;
        Bar { reign, end, row }
    };
    let shown = lane.reigns.iter().step_by(lane.reigns.len().div_ceil(MAX_BARS).max(1));
    timeline.detail.downsample(shown).into_iter().map(place).collect()
}

fn bar(reign: &ReignInterval, end: Nanos, y: f64, timeline: &Timeline) -> Markup {
    let label = match reign.claim.epoch.to_option() {
        Some(epoch) => format!("{}, epoch {epoch}", reign.host),
        None => reign.host.to_string(),
    };
    host_bar(Some(reign.host), &label, (reign.first_evidence.time, end), y, timeline)
}

/// Draws a bar in the colour of `host`. An unknown host has the colour of the first one, which is a server.
pub(super) fn host_bar(
    host: Option<Name>,
    label: &str,
    (from, end): (Nanos, Nanos),
    y: f64,
    timeline: &Timeline,
) -> Markup {
    let color = host.and_then(|host| timeline.host_index(host)).unwrap_or(0) % 10;
    let x0 = x(timeline, from);
    let x1 = x(timeline, end);
    html! {
        rect class=(format!("e{color}")) x=(coord(x0)) y=(coord(y)) width=(coord((x1 - x0 - 1.0).max(1.5)))
            height=(ROW - 2.0) rx="2" {
            title { (label) ": " (format_time(from)) " to " (format_time(end)) " s" }
        }
        @if x1 - x0 > 8.0 + 6.6 * label.len() as f64 {
            text.epoch-text x=(coord(x0 + 4.0)) y=(coord(y + 11.0)) { (label) }
        }
    }
}

/// Creates the section with the leaders of each key. It is empty if reigns have no keys.
pub fn keys_section(keys: &Keys, timeline: &Timeline) -> Markup {
    let mut lanes = Vec::new();
    let mut y = TOP;
    for lane in &keys.lanes {
        let bars = bars(lane, timeline);
        let rows = bars.iter().map(|bar| bar.row + 1).max().unwrap_or(0);
        lanes.push(html! {
            text.name x=(LEFT) y=(coord(y + 11.0)) {
                @if lane.has_anomaly { "▲ " }
                "key " (truncate_text(&lane.key, 80))
                @if lane.reigns.is_empty() { ": no leader" }
            }
            @for Bar { reign, end, row } in bars { (bar(reign, end, y + LABEL + ROW * row as f64, timeline)) }
        });
        y += LABEL + ROW * rows as f64 + 4.0;
    }
    let note =
        html! { "each host has its own colour; bars above each other led at once; ▲ marks a key with a finding" };
    html! {
        @if !lanes.is_empty() {
            section #keys aria-labelledby="keys-h" {
                h2 #keys-h { "Keys" }
                div.card {
                    (frame(timeline, "Leaders of each key", note, y + AXIS, html! { @for lane in lanes { (lane) } }))
                    @if keys.others.0 > 0 {
                        p.quiet {
                            "Not drawn: " (plural(keys.others.0, "more key", "more keys")) " with "
                            (plural(keys.others.1, "election", "elections")) ". The verdicts use all keys."
                        }
                    }
                }
            }
        }
    }
}

/// Creates the section with the starts of all jobs, and the gaps between them. It is empty for a run without jobs.
pub fn jobs_section(run: &Run, timeline: &Timeline) -> Markup {
    let mut seen = BTreeSet::new();
    let mut columns = BTreeMap::<_, [BTreeSet<u32>; 2]>::new();
    for jobs::JobStart { time, host, key } in jobs::starts(run.events, run.sources()) {
        let is_repetition = !seen.insert(key);
        columns.entry(host).or_default()[usize::from(is_repetition)].insert(x(timeline, time) as u32);
    }
    let path = |columns: &BTreeSet<u32>, y: f64| columns.iter().map(|x| format!("M{x} {y}v12")).collect::<String>();
    let lanes = html! {
        @for ((host, [first, repeated]), n) in columns.iter().zip(0..) {
            @let y = TOP + 2.0 * ROW * f64::from(n);
            text.name x="6" y=(y + 14.0) { (truncate_text(host.as_str(), 8)) }
            path.work d=(path(first, y)) {}
            path.repeated d=(path(repeated, y + 14.0)) {}
        }
    };
    let note = html! { "one line for each start; a " span.refused-text { "lower line" } " repeats a job" };
    let height = TOP + 2.0 * ROW * columns.len() as f64 + AXIS;
    let gaps = jobs::gaps(run);
    html! {
        @if let Some(summary) = jobs::summary(run) {
            section #jobs aria-labelledby="jobs-h" {
                h2 #jobs-h { "Jobs" }
                p { (show_hidden_chars(summary)) "." }
                @if !columns.is_empty() { div.card { (frame(timeline, "Jobs of each host", note, height, lanes)) } }
                @if !gaps.is_empty() {
                    div.scroll tabindex="0" role="group" aria-label="Gaps between jobs" {
                        table {
                            thead { tr { @for name in jobs::GAP_COLUMNS { th scope="col" { (name) } } } }
                            tbody { @for [fault, gap] in &gaps { tr { td { (fault) } td.n { (gap) } } } }
                        }
                    }
                }
            }
        }
    }
}
