//! Creates the section about availability and latency, with SVG charts.
use super::svg::{coord, fitted, tick_label, time_axis_ticks};
use crate::failovers::FailoverTable;
use crate::text::{format_count, format_duration, format_time, plural, show_hidden_chars};
use crate::timeline::service_metrics::{OperationBins, operations_to_chart, percentile, possible_leaders};
use crate::timeline::{Completion, OperationSpan, Timeline};
use crate::{Run, verdict_text};
use maud::{Markup, html};
use splitbrain_core::Nanos;
use splitbrain_core::availability::leaderless_intervals;
use splitbrain_core::event::RunPhase;
use splitbrain_core::sources::Sources;

const WIDTH: f64 = 960.0;
pub(super) const LEFT: f64 = 64.0;
pub(super) const RIGHT: f64 = 948.0;

/// Creates the section about availability and latency, if the run has operations or leaders.
/// `with_failovers` adds the table of failover times.
pub fn charts_section(run: &Run, timeline: &Timeline, with_failovers: bool) -> Markup {
    let (ops, what) = operations_to_chart(timeline);
    let bins = OperationBins::from_operations(timeline, &ops);
    let sources = run.sources();
    if ops.is_empty() && sources.leader.is_none() {
        return Markup::default();
    }
    html! {
        section #availability aria-labelledby="availability-h" {
            h2 #availability-h { "Availability " @if !ops.is_empty() { "and latency " } "during faults" }
            @if !ops.is_empty() { (figures(&ops, what)) }
            @if sources.leader.is_some() { (leadership(timeline, sources)) }
            @if with_failovers { (failover_table(run, timeline)) }
            @let charts = html! {
                @if !ops.is_empty() { (counts(timeline, &bins, what)) (latency(timeline, &bins, what)) }
                @if sources.leader.is_some() && !sources.has_keys { (leaders(timeline)) }
                @if !timeline.outages.failovers.is_empty() {
                    (failover_chart(timeline))
                }
            };
            @if !charts.0.is_empty() { details.card { summary { "Charts" } (charts) } }
        }
    }
}

fn fact(name: &str, value: &str, note: &str) -> Markup {
    html! {
        div { dt { (name) } dd { (value) " " span.quiet { (note) } } }
    }
}

fn share(part: u64, all: u64) -> String {
    format!("{:.1} %", 100.0 * part as f64 / all.max(1) as f64)
}

fn figures(ops: &[&OperationSpan], what: &str) -> Markup {
    let of = |e: Completion| ops.iter().filter(|op| op.outcome == e).count() as u64;
    let ok = of(Completion::Ok);
    let all = ops.len() as u64;
    let went_well = ops.iter().filter(|op| op.outcome == Completion::Ok);
    let mut taken: Vec<u64> = went_well.map(|op| op.end.since(op.start).0).collect();
    taken.sort_unstable();
    let at = |percent| percentile(&taken, percent).map_or("–".into(), |n| format_duration(Nanos(n)));
    html! {
        dl.facts {
            (fact(&format!("{what} ok"), &share(ok, all), &format!("{} of {}", format_count(ok), format_count(all))))
            (fact("failed", &format_count(of(Completion::Fail)), ""))
            (fact("unknown outcome", &format_count(of(Completion::Info) + of(Completion::Pending)), ""))
            (fact("latency p50", &at(50), &format!("p99 {}", at(99))))
        }
    }
}

fn leadership(timeline: &Timeline, sources: Sources) -> Markup {
    let phase = timeline.phases.iter().find(|p| p.phase == RunPhase::Faults);
    let (from, to) = phase.map_or((Nanos::ZERO, timeline.end), |p| (p.from, p.to));
    let all = to.since(from).0;
    let outages = &timeline.outages;
    let [median, max] = match outages.times(|_| true) {
        Some(times) => [times.median, times.max].map(format_duration),
        None => ["–", "–"].map(String::from),
    };
    let n = outages.failovers.len() as u64 + outages.unmeasured;
    let unmeasured = match outages.unmeasured {
        0 => String::new(),
        m => format!(", {n} not measured", n = format_count(m)),
    };
    let several = possible_leaders(timeline, from, to).into_iter().filter(|b| b.count > 1);
    let several: u64 = several.map(|b| b.to.since(b.from).0).sum();
    html! {
        dl.facts {
            (fact("without a leader", &format_duration(outages.leaderless),
                &format!("{:.1} % of the faults phase", outages.leaderless_percent())))
            (fact("longest time without a leader", &format_duration(outages.longest_leaderless), "during faults"))
            @if n > 0 {
                @let failovers = plural(n, "failover", "failovers");
                (fact("failover p50", &median, &format!("max {max}, {failovers}{unmeasured}")))
            }
            @if sources.has_one_leader() && several > 0 {
                (fact("possibly several leaders", &format_duration(Nanos(several)),
                    &format!("{share} of the faults phase", share = share(several, all))))
            }
        }
    }
}

/// Creates the table of failover times by kind of fault. The result is empty if there was no failover.
pub fn failover_table(run: &Run, timeline: &Timeline) -> Markup {
    let table = FailoverTable::new(run, timeline);
    html! {
        @if !table.rows.is_empty() {
            div.scroll tabindex="0" role="group" aria-label="Failovers by kind of fault" {
                table #failovers.stack {
                    thead { tr {
                        th scope="col" { "fault that disabled the leader" }
                        th scope="col" { "failovers" }
                        @for name in table.times { th scope="col" { (name) } }
                    } }
                    tbody { @for row in &table.rows { tr {
                        td.own-line { (row[0]) }
                        @for (cell, name) in row[1..].iter().zip(["failovers"].iter().chain(table.times)) {
                            td.n data-label={ (name) " " } { (cell) }
                        }
                    } } }
                }
            }
        }
    }
}

pub(super) fn x(timeline: &Timeline, t: Nanos) -> f64 {
    LEFT + (RIGHT - LEFT) * (t.0 as f64 / timeline.end.0.max(1) as f64).min(1.0)
}

/// Creates a chart with a title, a time axis, and a coloured background during each fault.
pub(super) fn frame(timeline: &Timeline, title: &str, note: Markup, height: f64, inner: Markup) -> Markup {
    let faults = timeline.detail.downsample(&timeline.faults).into_iter();
    let mut faults: Vec<_> = faults
        .filter_map(|fault| {
            let (from, to) = fault.interval(timeline.end)?;
            Some((fault, (x(timeline, from), x(timeline, to))))
        })
        .collect();
    faults.sort_by(|(_, a), (_, b)| a.0.total_cmp(&b.0));
    // The labels of the faults have a strip above the chart.
    let top = if faults.is_empty() { 0.0 } else { -16.0 };
    let bottom = height - 20.0;
    html! {
        figure {
            figcaption { b { (title) } " " span.quiet { (note) } }
            div.scroll tabindex="0" role="group" aria-label=(title) {
                svg.scene.chart viewBox=(format!("0 {top} {WIDTH} {}", height - top)) role="img" aria-label=(title) {
                    @for (n, (fault, (from, to))) in faults.iter().enumerate() {
                        rect class=(format!("band {}", fault.kind.map_or("none", |k| k.name())))
                            x=(coord(*from)) y=(top + 2.0) width=(coord((to - from).max(1.0)))
                            height=(coord(bottom - top - 2.0)) {
                            title { "fault " (show_hidden_chars(&fault.label())) }
                        }
                        @let next = faults.get(n + 1).map_or(RIGHT, |(_, (from, _))| *from);
                        (fitted(&fault.description, *from, next, top + 14.0, "fault-text"))
                    }
                    @for t in time_axis_ticks(Nanos::ZERO, timeline.end, 9) {
                        line.grid x1=(coord(x(timeline, t))) x2=(coord(x(timeline, t))) y1="4" y2=(coord(bottom)) {}
                        text.tick x=(coord(x(timeline, t))) y=(coord(height - 6.0)) text-anchor="middle"
                            { (tick_label(t, timeline.end)) }
                    }
                    (inner)
                    line.base x1=(LEFT) x2=(RIGHT) y1=(coord(bottom)) y2=(coord(bottom)) {}
                }
            }
        }
    }
}

fn grid_line(y: f64, label: &str) -> Markup {
    html! {
        line.grid x1=(LEFT) x2=(RIGHT) y1=(coord(y)) y2=(coord(y)) {}
        text.tick x=(LEFT - 6.0) y=(coord(y + 4.0)) text-anchor="end" { (label) }
    }
}

pub fn counts(timeline: &Timeline, bins: &OperationBins, what: &str) -> Markup {
    const HEIGHT: f64 = 170.0;
    let bottom = HEIGHT - 20.0;
    let n = bins.counts[0].len();
    let total = |i: usize| bins.counts.iter().map(|c| c[i]).sum::<u32>();
    let peak = f64::from((0..n).map(total).max().unwrap_or(0).max(1));
    let secs = bins.length.as_secs_f64();
    let bar = |i: usize, below: u32, n: u32| {
        let x0 = x(timeline, Nanos(i as u64 * bins.length.0));
        let x1 = x(timeline, Nanos((i as u64 + 1) * bins.length.0));
        let scale = (bottom - 14.0) / peak;
        let y = bottom - f64::from(below + n) * scale;
        (
            coord(x0 + 0.3),
            coord(y),
            coord((x1 - x0 - 0.6).max(0.5)),
            coord((f64::from(n) * scale).max(0.8)),
        )
    };
    let inner = html! {
        @for part in [0.5, 1.0] { (grid_line(bottom - (bottom - 14.0) * part, &format!("{:.0}", peak * part / secs))) }
        @for i in 0..n {
            @let parts = [bins.counts[0][i], bins.counts[1][i], bins.counts[2][i]];
            @for (k, class) in ["op-ok", "op-fail", "op-info"].iter().enumerate().filter(|(k, _)| parts[*k] > 0) {
                @let (x, y, w, h) = bar(i, parts[..k].iter().sum(), parts[k]);
                rect class=(class) x=(x) y=(y) width=(w) height=(h) {
                    title { (format_time(Nanos(i as u64 * bins.length.0))) " s: " (parts[0]) " ok, " (parts[1])
                        " failed, "
                        (parts[2]) " unknown" }
                }
            }
        }
    };
    let note = html! { "ok, " span.fail-text { "failed" } " and " span.info-text { "unknown" }
    ", by completion time; the coloured background shows faults" };
    frame(timeline, &format!("{} per second", capital(what)), note, HEIGHT, inner)
}

pub fn latency(timeline: &Timeline, bins: &OperationBins, what: &str) -> Markup {
    const HEIGHT: f64 = 170.0;
    let bottom = HEIGHT - 20.0;
    let all = || bins.latency.iter().flatten();
    let Some(low) = all().map(|l| l.0.0).min() else {
        return html! {};
    };
    let high = all().map(|l| l.1.0).max().unwrap_or(low);
    // The axis starts and ends at a power of ten, so that the grid lines are at round numbers.
    let low = (low.max(1_000) as f64).log10().floor();
    let high = (high.max(2_000) as f64).log10().ceil();
    let decades = (high - low).max(1.0);
    let y = |n: Nanos| bottom - (bottom - 14.0) * ((n.0.max(1) as f64).log10() - low).max(0.0) / decades;
    let middle = |i: usize| x(timeline, Nanos(i as u64 * bins.length.0 + bins.length.0 / 2));
    let path = |pick: fn(&(Nanos, Nanos)) -> Nanos| {
        let mut d = String::new();
        let mut pen = false;
        for (i, at) in bins.latency.iter().enumerate() {
            match at {
                Some(l) => {
                    d += &format!("{}{:.1} {:.1}", if pen { "L" } else { "M" }, middle(i), y(pick(l)));
                    pen = true;
                }
                None => pen = false,
            }
        }
        d
    };
    let inner = html! {
        @for k in 0..=decades as i32 {
            @let n = Nanos(10f64.powi(low as i32 + k) as u64);
            (grid_line(y(n), &round_span(n)))
        }
        path.p99 d=(path(|l| l.1)) {}
        path.p50 d=(path(|l| l.0)) {}
        @for (i, l) in bins.latency.iter().enumerate().filter_map(|(i, l)| Some((i, (*l)?))) {
            circle.p99-dot cx=(coord(middle(i))) cy=(coord(y(l.1))) r="2" { title { "p99 " (format_duration(l.1)) } }
            circle.p50-dot cx=(coord(middle(i))) cy=(coord(y(l.0))) r="2" { title { "p50 " (format_duration(l.0)) } }
        }
    };
    let note = html! { span.p50-text { "p50" } " and " span.p99-text { "p99" }
    " of successful operations, on a logarithmic scale" };
    frame(timeline, &format!("Latency of {what}"), note, HEIGHT, inner)
}

fn round_span(n: Nanos) -> String {
    match n.0 {
        n if n >= 1_000_000_000 => format!("{} s", n / 1_000_000_000),
        n if n >= 1_000_000 => format!("{} ms", n / 1_000_000),
        n => format!("{} µs", n / 1_000),
    }
}

fn leaders(timeline: &Timeline) -> Markup {
    const HEIGHT: f64 = 74.0;
    let leaderless = leaderless_intervals(&timeline.available_intervals, Nanos::ZERO, timeline.end);
    let possible = possible_leaders(timeline, Nanos::ZERO, timeline.end);
    let bar = |class: &str, y: f64, from: Nanos, to: Nanos, title: String| {
        html! {
            rect class=(class) x=(coord(x(timeline, from))) y=(coord(y))
                width=(coord((x(timeline, to) - x(timeline, from)).max(0.8))) height="16" {
                title { (title) ", " (format_time(from)) " to " (format_time(to)) " s" }
            }
        }
    };
    let inner = html! {
        text.tick x=(LEFT - 6.0) y="20" text-anchor="end" { "serving" }
        text.tick x=(LEFT - 6.0) y="44" text-anchor="end" { "possible" }
        @for s in timeline.detail.downsample(timeline.available_intervals.iter().flatten()) {
            (bar("led-one", 8.0, s.from.time, s.to.time, format!("{} served", verdict_text::epoch_label(s.epoch))))
        }
        @for (from, to) in timeline.detail.downsample(leaderless) {
            (bar("led-none", 8.0, from, to, "no leader served".into()))
        }
        @for b in timeline.detail.downsample(possible.iter().filter(|b| b.count > 1)) {
            (bar("led-many", 32.0, b.from, b.to, format!("up to {n} candidates may have believed that they led",
                n = b.count)))
        }
    };
    let note = html! {
        span.led-one-text { "one leader" } " served, or " span.led-none-text { "none" }
        " (disabled by a fault or deposed, without a successor); "
        span.led-many-text { "several" } " candidates possibly believed that they were the leader"
    };
    frame(timeline, "Leaders", note, HEIGHT, inner)
}

fn failover_chart(timeline: &Timeline) -> Markup {
    const HEIGHT: f64 = 130.0;
    let bottom = HEIGHT - 20.0;
    let over = &timeline.outages.failovers;
    let Some(peak) = over.iter().map(|(f, _)| f.duration().0).max() else {
        return html! {};
    };
    let y = |n: u64| bottom - (bottom - 18.0) * n as f64 / peak.max(1) as f64;
    let inner = html! {
        @if peak > 0 { (grid_line(y(peak), &format_duration(Nanos(peak)))) }
        @for (f, fault) in timeline.detail.downsample(over) {
            @let at = x(timeline, f.old_leader_until.time);
            @let top = y(f.duration().0);
            line.stick x1=(coord(at)) x2=(coord(at)) y1=(coord(bottom)) y2=(coord(top)) {}
            circle.knob cx=(coord(at)) cy=(coord(top)) r="4.5" {
                title { (verdict_text::epoch_label(f.old)) " stopped serving at "
                    (format_time(f.old_leader_until.time)) " s"
                    @if let Some(fault) = fault { " (" (fault.display_name()) ")" } "; "
                    (verdict_text::epoch_label(f.new)) " began after " (format_duration(f.duration())) }
            }
        }
    };
    let note = html! {
        "time from the fault that disabled a leader, or else from its step-down, to the next election"
    };
    frame(timeline, "Failovers", note, HEIGHT, inner)
}

fn capital(word: &str) -> String {
    let mut chars = word.chars();
    chars
        .next()
        .map_or(String::new(), |c| c.to_uppercase().chain(chars).collect())
}
