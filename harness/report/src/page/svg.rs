//! Draws a part of the timeline as SVG. The first rows show the faults. Below these rows, each selected host has one
//! row. Numbered marks show the steps of an account. They have their own strip in each row, so they cover no label.
use crate::text::{format_time, show_hidden_chars, truncate_text};
use crate::timeline::{DownReason, DownSpan, HostTimeline, ReignSpan, Timeline};
use maud::{Markup, html};
use splitbrain_core::belief::ReignEndReason;
use splitbrain_core::fault::FaultKind;
use splitbrain_core::{Name, Nanos};

/// Numbered mark in a drawing. The mark shows the time and the host of a step of an account.
pub struct AnomalyMark {
    /// Time of the event.
    pub time: Nanos,
    /// Index of the marked host in [`Timeline::host_timelines`]. `None` if the mark is drawn in the row of faults.
    pub host_index: Option<usize>,
    /// Whether the step proves the anomaly.
    pub is_evidence: bool,
}

/// Drawing of one part of a timeline.
pub struct SvgTimeline<'a> {
    /// Timeline of the whole run.
    pub timeline: &'a Timeline,
    /// Start of the time window that is drawn.
    pub from: Nanos,
    /// End of the time window that is drawn.
    pub to: Nanos,
    /// Indices of the drawn hosts in [`Timeline::host_timelines`].
    pub host_indices: Vec<usize>,
    /// Marks for the steps of an account, in the order of time. The marks are numbered from 1.
    pub marks: Vec<AnomalyMark>,
    /// Times at which a host did work that only a leader may do.
    pub work: Vec<(Name, Nanos)>,
    /// Description of the drawing for screen readers.
    pub label: String,
    /// Dimensions of the drawing.
    pub size: Size,
}

/// Dimensions of a drawing. The page contains a wide and a narrow version of each drawing, because a wide drawing is
/// not readable on a phone.
#[derive(Clone, Copy)]
pub struct Size {
    width: f64,
    left: f64,
    right: f64,
    ticks: u64,
    /// Maximum number of writes that are drawn. If there are more writes, some accepted writes are not drawn.
    stores: usize,
}

impl Size {
    /// Dimensions of a drawing in browser windows of at least 600 px.
    pub const WIDE: Size = Size {
        width: 960.0,
        left: 84.0,
        right: 948.0,
        ticks: 7,
        stores: 600,
    };
    /// Dimensions of a drawing that shares the width of the page with an account.
    pub const BESIDE_ACCOUNT: Size = Size {
        width: 740.0,
        left: 70.0,
        right: 722.0,
        ticks: 7,
        stores: 300,
    };
    /// Dimensions of a drawing on phones.
    const NARROW: Size = Size {
        width: 340.0,
        left: 64.0,
        right: 330.0,
        ticks: 3,
        stores: 200,
    };

    /// Widens the left margin for a host name with this number of characters.
    fn with_room_for_name(self, characters: usize) -> Size {
        let left = (12.0 + 8.0 * characters as f64).clamp(self.left, self.width / 2.0);
        Size { left, ..self }
    }
}

const AXIS: f64 = 24.0;
const FAULT_ROW: f64 = 20.0;
/// With more overlapping faults, the drawing would not fit on the first screen. The rows of the hosts show the others.
const MAX_FAULT_ROWS: usize = 4;
const LANE_HEIGHT: f64 = 40.0;
/// Height of the strip for marks, and distance between two marks.
const MARK_SPACE: f64 = 20.0;
const LOW_LANE_HEIGHT: f64 = 26.0;

impl SvgTimeline<'_> {
    fn x(&self, t: Nanos) -> f64 {
        let span = self.to.since(self.from).0.max(1) as f64;
        let at = t.0 as f64 - self.from.0 as f64;
        let Size { left, right, .. } = self.size;
        (left + (right - left) * at / span).clamp(left, right)
    }

    fn sample<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        self.timeline.detail.downsample(items)
    }

    fn shows(&self, from: Nanos, to: Nanos) -> bool {
        from <= self.to && to >= self.from
    }

    /// Creates two versions of the drawing: one for wide windows and one for phones.
    pub fn svg(mut self) -> Markup {
        self.host_indices = self.timeline.detail.downsample_for_javascript(self.host_indices);
        let names = self
            .host_indices
            .iter()
            .map(|lane| self.timeline.host_timelines[*lane].host.name.as_str().len());
        let longest = names.max().unwrap_or(0);
        self.size = self.size.with_room_for_name(longest);
        let wide = self.drawn();
        self.size = Size::NARROW.with_room_for_name(longest);
        html! {
            div.scroll.wide-only tabindex="0" role="group" aria-label=(self.label) { (wide) }
            div.narrow-only { (self.drawn()) }
        }
    }

    /// Explains the symbols that the drawing contains, and that have no label of their own.
    pub fn key(&self) -> String {
        let lanes = || {
            self.host_indices
                .iter()
                .map(|lane| &self.timeline.host_timelines[*lane])
        };
        let is_pale = |bar: &ReignSpan| bar.definite_end < bar.to && self.shows(bar.definite_end, bar.to);
        let is_dark = |span: &DownSpan| span.reason != DownReason::Paused && self.shows(span.from, span.to);
        let symbols = [
            (
                self.marks.iter().any(|mark| mark.is_evidence),
                "Coloured number: part of the proof.",
            ),
            (
                self.marks.iter().any(|mark| !self.shows(mark.time, mark.time)),
                "Hollow number: outside of the drawing.",
            ),
            (
                lanes().flat_map(|lane| &lane.reigns).any(is_pale),
                "Pale bar: possibly still the leader.",
            ),
            (
                lanes().flat_map(|lane| &lane.down_spans).any(is_dark),
                "Dark hatched bar: not running.",
            ),
            (
                lanes().any(|lane| !self.host_faults(lane, 0.0).0.is_empty()),
                "Thin line: a fault of this host.",
            ),
            (!self.work.is_empty(), "Short vertical line: work."),
        ];
        symbols
            .into_iter()
            .filter_map(|(occurs, text)| occurs.then_some(text))
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn drawn(&self) -> Markup {
        let rows = self.fault_rows();
        let top = AXIS + FAULT_ROW * rows.iter().map(|r| r.0 + 1).max().unwrap_or(1) as f64 + 2.0;
        let top = top + self.strip_height(None);
        let height = self.lane_top(top, self.host_indices.len()) + 6.0;
        html! {
            svg.scene viewBox=(format!("0 0 {} {height}", self.size.width)) role="img" aria-label=(self.label) {
                (self.axis(height))
                text.name x="6" y=(AXIS + 14.0) { "faults" }
                @for (n, (row, i)) in rows.iter().enumerate() { (self.fault(*row, *i, &rows[n + 1..])) }
                @for (row, lane) in self.host_indices.iter().enumerate() { (self.lane(*lane, self.lane_top(top, row))) }
                (self.marks_html(top))
            }
        }
    }

    /// Returns the y coordinate of a host's row.
    fn lane_top(&self, top: f64, row: usize) -> f64 {
        let height = |lane: &usize| self.lane_height(*lane) + self.strip_height(Some(*lane));
        top + self.host_indices[..row].iter().map(height).sum::<f64>()
    }

    fn lane_height(&self, lane: usize) -> f64 {
        match self.timeline.host_timelines[lane].idle {
            true => LOW_LANE_HEIGHT,
            false => LANE_HEIGHT,
        }
    }

    /// Returns the marks below a host, or below the faults, with their numbers.
    fn marks_of(&self, lane: Option<usize>) -> Vec<(usize, &AnomalyMark)> {
        let drawn = |mark: &AnomalyMark| mark.host_index.filter(|lane| self.host_indices.contains(lane));
        (1..).zip(&self.marks).filter(|(_, mark)| drawn(mark) == lane).collect()
    }

    fn strip_height(&self, lane: Option<usize>) -> f64 {
        if self.marks_of(lane).is_empty() {
            0.0
        } else {
            MARK_SPACE
        }
    }

    fn axis(&self, height: f64) -> Markup {
        html! {
            @for t in time_axis_ticks(self.from, self.to, self.size.ticks) {
                @let x = self.x(t);
                line.grid x1=(coord(x)) x2=(coord(x)) y1="16" y2=(coord(height)) {}
                text.tick x=(coord(x)) y="11" text-anchor="middle" { (tick_label(t, self.to.since(self.from))) }
            }
        }
    }

    /// Assigns a row of the drawing to each fault in the time window. Faults in the same row do not overlap. Each
    /// returned pair contains a row number and the index of a fault.
    fn fault_rows(&self) -> Vec<(usize, usize)> {
        let mut free: Vec<Nanos> = Vec::new();
        let mut rows = Vec::new();
        let faults = self
            .timeline
            .faults
            .iter()
            .enumerate()
            .filter_map(|(i, fault)| Some((i, fault.interval(self.timeline.end)?)));
        for (i, (from, to)) in self.sample(faults.filter(|(_, (from, to))| self.shows(*from, *to))) {
            let row = free.iter().position(|until| *until <= from).unwrap_or(free.len());
            if row == free.len() {
                free.push(to);
            }
            free[row] = to;
            rows.extend((row < MAX_FAULT_ROWS).then_some((row, i)));
        }
        rows
    }

    /// Draws a fault. Its label may extend to the first of the `later` faults in the same row.
    fn fault(&self, row: usize, i: usize, later: &[(usize, usize)]) -> Markup {
        let next = later.iter().find(|(other, _)| *other == row);
        let next = next.and_then(|(_, i)| self.timeline.faults[*i].active_since);
        let limit = next.map_or(self.size.right, |time| self.x(time));
        let fault = &self.timeline.faults[i];
        let (from, to) = fault
            .interval(self.timeline.end)
            .expect("only injected faults have rows");
        let x0 = self.x(from);
        let x1 = self.x(to).max(self.x(from) + 2.0);
        let y = AXIS + FAULT_ROW * row as f64;
        let kind = fault.kind.map_or("none", |k| k.name());
        html! {
            g {
                title { (show_hidden_chars(&fault.label())) ", " (format_time(from)) " to " (format_time(to)) " s" }
                rect class=(format!("fault {kind}")) x=(coord(x0)) y=(coord(y)) width=(coord(x1 - x0))
                    height=(FAULT_ROW - 4.0)
                    rx="2" {}
                (fitted(&fault.description, x0, limit, y + 12.0, "fault-text"))
            }
        }
    }

    fn lane(&self, index: usize, y: f64) -> Markup {
        let lane = &self.timeline.host_timelines[index];
        let down_spans = self.sample(lane.down_spans.iter().filter(|s| self.shows(s.from, s.to)));
        let reigns = self.sample(self.reigns(lane));
        html! {
            line.lane-line x1="0" x2=(self.size.width) y1=(coord(y)) y2=(coord(y)) {}
            (self.host_faults(lane, y))
            text.name x="6" y=(coord(y + if lane.idle { 18.0 } else { 19.0 })) { (lane.host.name) }
            @if !lane.idle && lane.host.role.name() != lane.host.name.as_str() { text.role x="6"
                y=(coord(y + 32.0)) { (lane.host.role.name()) } }
            @if self.timeline.storage_host_index() == Some(index) {
                (self.storage(y))
            } @else {
                @for span in &down_spans {
                    @let x0 = self.x(span.from);
                    @let x1 = self.x(span.to);
                    @if span.reason != DownReason::Paused {
                        rect class=(span.reason.name()) x=(coord(x0)) y=(coord(y + 8.0))
                            width=(coord((x1 - x0).max(1.0)))
                            height="24" {
                            title { (span.reason.name()) " " (format_time(span.from)) " to " (format_time(span.to))
                                " s" }
                        }
                        @if text_capacity(x0, x1) >= span.reason.name().len() {
                            (fitted(span.reason.name(), x0, x1, y + 24.0, "state-text"))
                        }
                    }
                }
                @for bar in &reigns { (self.reign(bar, y)) }
                @for span in down_spans.iter().filter(|s| s.reason == DownReason::Paused) {
                    @let x0 = self.x(span.from);
                    @let x1 = self.x(span.to);
                    rect.paused x=(coord(x0)) y=(coord(y + 6.0)) width=(coord((x1 - x0).max(1.0))) height="28" {
                        title { "paused " (format_time(span.from)) " to " (format_time(span.to)) " s" }
                    }
                    // The name of a reign starts at the left end of its bar.
                    @if text_capacity(x0, x1) >= 20 { (fitted("paused", x1 - 52.0, x1, y + 24.0, "epoch-loose")) }
                }
                (self.work_ticks(lane, y))
                @for bar in &reigns { (self.reign_name(bar, y)) }
            }
        }
    }

    fn work_ticks(&self, lane: &HostTimeline, y: f64) -> Markup {
        let own = self.work.iter().filter(|(host, _)| *host == lane.host.name);
        let mut columns: Vec<_> = own.map(|(_, time)| self.x(*time).round()).collect();
        columns.dedup();
        let path: String = columns.iter().map(|x| format!("M{x} {}v7", y + 29.0)).collect();
        html! { @if !path.is_empty() { path.work d=(path) {} } }
    }

    /// Draws the faults of a host, except kills and pauses. Each fault is a line above the row of the host.
    fn host_faults(&self, lane: &HostTimeline, y: f64) -> Markup {
        let of_process = |kind| matches!(kind, FaultKind::Kill | FaultKind::Pause);
        let shown = self.timeline.faults.iter().filter_map(|fault| {
            let kind = fault.kind.filter(|kind| !of_process(*kind))?;
            let (from, to) = fault.interval(self.timeline.end)?;
            let suffers = fault.targets.contains(&lane.host.name) && self.shows(from, to);
            suffers.then_some((kind, from, to, fault))
        });
        html! {
            @for (kind, from, to, fault) in self.sample(shown) {
                @let x0 = self.x(from);
                @let x1 = self.x(to);
                rect class=(format!("band {} line", kind.name())) x=(coord(x0)) y=(coord(y + 2.0))
                    width=(coord((x1 - x0).max(1.0)))
                    height="3" {
                    title { (show_hidden_chars(&fault.label())) ", " (format_time(from)) " to " (format_time(to)) " s" }
                }
            }
        }
    }

    /// Selects the periods of leadership that are drawn in the row of a host. If several periods start in the same half
    /// pixel, only the longest is drawn. This rule limits the page size for runs with thousands of elections.
    fn reigns<'p>(&self, lane: &'p HostTimeline) -> Vec<&'p ReignSpan> {
        let mut out: Vec<&ReignSpan> = Vec::new();
        for bar in lane.reigns.iter().filter(|b| self.shows(b.from, b.to)) {
            match out.last_mut() {
                Some(last) if (self.x(bar.from) * 2.0).floor() == (self.x(last.from) * 2.0).floor() => {
                    if bar.to.since(bar.from) > last.to.since(last.from) {
                        *last = bar;
                    }
                }
                _ => out.push(bar),
            }
        }
        out
    }

    fn reign(&self, bar: &ReignSpan, y: f64) -> Markup {
        let class = format!("e{}", bar.color % 10);
        let x0 = self.x(bar.from);
        let xd = self.x(bar.definite_end);
        let x1 = self.x(bar.to);
        let ending = match &bar.end_reason {
            Some(ReignEndReason::Deposed(why)) => format!("deposed: {}", truncate_text(why, 160)),
            Some(ReignEndReason::Superseded) => "answered that it does not lead".into(),
            Some(ReignEndReason::Died) => "died".into(),
            None => "open".into(),
        };
        html! {
            g {
                title {
                    @if bar.epoch.is_none() { "no epoch" } @else { "epoch " (bar.epoch) } ", reign "
                        (bar.reign) ": definite " (format_time(bar.from)) " to " (format_time(bar.definite_end))
                    " s, possible to " (format_time(bar.to)) " s, " (ending)
                }
                rect class=(format!("possible {class}")) x=(coord(x0)) y=(coord(y + 8.0))
                    width=(coord((x1 - x0).max(1.5)))
                    height="24" rx="2" {}
                @if bar.definite_end >= self.from {
                    rect class=(class) x=(coord(x0)) y=(coord(y + 8.0)) width=(coord((xd - x0).max(1.5)))
                        height="24" rx="2" {}
                }
            }
        }
    }

    fn reign_name(&self, bar: &ReignSpan, y: f64) -> Markup {
        let x0 = self.x(bar.from);
        let xd = self.x(bar.definite_end);
        let x1 = self.x(bar.to);
        let text = match (bar.epoch.to_option(), text_capacity(x0, x1)) {
            (None, _) => "leads".to_string(),
            (Some(epoch), 24..) => format!("leads in epoch {epoch}"),
            (Some(_), capacity) if capacity < bar.name().len() => "leads".to_string(),
            (Some(_), _) => bar.name(),
        };
        let rim = format!("epoch-rim r{}", bar.color % 10);
        html! {
            @if text_capacity(x0, xd) >= text.len() {
                (fitted(&text, x0, xd, y + 24.0, &rim))
                (fitted(&text, x0, xd, y + 24.0, "epoch-text"))
            } @else {
                (fitted(&text, x0, x1, y + 24.0, "epoch-loose"))
            }
        }
    }

    fn storage(&self, y: f64) -> Markup {
        let stores = &self.timeline.storage_writes;
        let first = stores.partition_point(|s| s.time < self.from);
        let last = stores.partition_point(|s| s.time <= self.to);
        let shown = &stores[first..last];
        let step = shown.len().div_ceil(self.size.stores).max(1);
        let accepted = shown
            .iter()
            .enumerate()
            .step_by(step)
            .filter(|(_, row)| row.seq.is_some());
        // Rejected writes are rare and important, so `step` does not apply to them.
        let rejected = shown.iter().enumerate().filter(|(_, row)| row.seq.is_none());
        html! {
            line.grid x1=(self.size.left) x2=(self.size.right) y1=(coord(y + 26.0)) y2=(coord(y + 26.0)) {}
            @for (i, row) in self.sample(accepted).into_iter().chain(self.sample(rejected)) {
                @let x = self.x(row.time);
                @let class = self.timeline.color_of_write(row).map_or("e-none".into(), |rank| format!("e{}",
                    rank % 10));
                @if row.seq.is_some() {
                    rect class=(class) x=(coord(x - 1.0)) y=(coord(y + 6.0)) width="2.5" height="20" data-i=(i) {}
                } @else {
                    rect.rejected x=(coord(x - 1.0)) y=(coord(y + 27.0)) width="2.5" height="10" {}
                }
            }
        }
    }

    fn marks_html(&self, top: f64) -> Markup {
        let below_host =
            |(row, lane): (usize, &usize)| (Some(*lane), self.lane_top(top, row) + self.lane_height(*lane));
        let strips = self.host_indices.iter().enumerate().map(below_host);
        html! {
            @for (lane, y) in strips.chain([(None, top - MARK_SPACE + 1.0)]) {
                @let marks = self.marks_of(lane);
                @let times: Vec<_> = marks.iter().map(|(_, mark)| self.x(mark.time)).collect();
                @for ((number, mark), cx) in marks.into_iter().zip(spread(times, self.size.left, self.size.right)) {
                    (self.mark(number, mark, cx, y + 8.0))
                }
            }
        }
    }

    /// Draws a mark, and a line that points to its time. A mark outside of the time window is hollow, and has no line.
    fn mark(&self, number: usize, mark: &AnomalyMark, cx: f64, cy: f64) -> Markup {
        let inside = self.shows(mark.time, mark.time);
        html! {
            g.proves[mark.is_evidence] {
                title { (number) ": " (format_time(mark.time)) " s" }
                @if inside { path.stem d=(format!("M{:.1} {:.1}v4L{cx:.1} {cy:.1}", self.x(mark.time), cy - 16.0)) {} }
                circle class=(if inside { "mark" } else { "outside" }) cx=(coord(cx)) cy=(coord(cy)) r="9" {}
                text class=(if inside { "mark-text" } else { "outside-text" }) x=(coord(cx)) y=(coord(cy + 3.8))
                    text-anchor="middle" { (number) }
            }
        }
    }
}

/// Moves ascending positions apart until marks at these positions do not overlap, and are between `left` and `right`.
fn spread(mut positions: Vec<f64>, left: f64, right: f64) -> Vec<f64> {
    let mut limit = left;
    for x in &mut positions {
        *x = x.max(limit);
        limit = *x + MARK_SPACE;
    }
    limit = right;
    for x in positions.iter_mut().rev() {
        *x = x.min(limit);
        limit = *x - MARK_SPACE;
    }
    positions
}

fn text_capacity(x0: f64, x1: f64) -> usize {
    ((x1 - x0 - 8.0) / 6.4).max(0.0) as usize
}

/// Draws text between two x coordinates. If the text is too long, it is shortened. If fewer than four characters fit,
/// nothing is drawn.
pub(super) fn fitted(text: &str, x0: f64, x1: f64, y: f64, class: &str) -> Markup {
    let capacity = text_capacity(x0, x1);
    html! {
        @if capacity >= 4 { text class=(class) x=(coord(x0 + 4.0)) y=(coord(y)) { (truncate_text(text, capacity)) } }
    }
}

/// Formats a coordinate with one decimal.
pub fn coord(v: f64) -> String {
    format!("{v:.1}")
}

/// Returns the times at which the time axis has labels. The number of labels is about `n`.
pub fn time_axis_ticks(from: Nanos, to: Nanos, n: u64) -> Vec<Nanos> {
    let span = to.since(from).0.max(1);
    let rough = span.div_ceil(n).max(1);
    let power = 10u64.pow(rough.ilog10());
    let step = [1, 2, 5, 10]
        .map(|m| m * power)
        .into_iter()
        .find(|s| *s >= rough)
        .unwrap_or(rough);
    let first = from.0.div_ceil(step);
    (first..=to.0 / step).map(|i| Nanos(i * step)).collect()
}

/// Formats a time for the time axis. `span` is the length of the time window and determines the number of decimals.
pub fn tick_label(t: Nanos, span: Nanos) -> String {
    let decimals = match span.0 {
        s if s >= 7_000_000_000 => 0,
        s if s >= 700_000_000 => 1,
        s if s >= 70_000_000 => 2,
        _ => 3,
    };
    format!("{:.decimals$} s", t.as_secs_f64())
}

/// Returns the indices of `hosts` in [`Timeline::host_timelines`], in ascending order.
pub fn host_indices(timeline: &Timeline, hosts: &[Name]) -> Vec<usize> {
    let is_wanted = |i: &usize| hosts.contains(&timeline.host_timelines[*i].host.name);
    (0..timeline.host_timelines.len()).filter(is_wanted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_within_the_window() {
        let t = time_axis_ticks(Nanos::millis(950), Nanos::secs(10), 7);
        assert_eq!(t, [2, 4, 6, 8, 10].map(Nanos::secs).to_vec());
        assert_eq!(time_axis_ticks(Nanos(5), Nanos(5), 7), vec![Nanos(5)]);
        assert!(time_axis_ticks(Nanos::ZERO, Nanos::secs(1), 7).len() <= 8);
    }

    #[test]
    fn marks_do_not_overlap() {
        let positions = vec![50.0, 100.0, 101.0, 290.0, 300.0, 300.0];
        assert_eq!(
            spread(positions, 60.0, 300.0),
            [60.0, 100.0, 120.0, 260.0, 280.0, 300.0]
        );
    }
}
