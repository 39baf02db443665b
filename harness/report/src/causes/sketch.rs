//! A small drawing of a run: who led, who worked, the faults and the anomalies. A scorecard stores one for each row, so
//! that its page needs no history.
use super::course::{Course, SLACK, Times};
use crate::text::{show_hidden_chars, truncate_text};
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use splitbrain_core::{Anomaly, Guarantee, Name, Nanos};

const MAX_LANES: usize = 6;
const MAX_SPANS: usize = 24;
/// Number of distinct moments in a drawing. Closer spans are merged.
const RESOLUTION: u64 = 60;

/// Start and end in seconds.
type Span = [f64; 2];

/// The data of a drawing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sketch {
    seconds: f64,
    lanes: Vec<Lane>,
    faults: Vec<(String, Span)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    anomalies: Vec<Span>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Lane {
    host: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leads: Vec<Span>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    works: Vec<Span>,
}

fn span(from: Nanos, to: Nanos) -> Span {
    [from, to].map(|time| (time.0 / 10_000_000) as f64 / 100.0)
}

/// Merges spans whose distance is at most `gap`.
fn merged(spans: impl Iterator<Item = (Nanos, Nanos)>, gap: Nanos) -> Vec<Span> {
    let mut spans: Vec<_> = spans.collect();
    let mut joined = Vec::<(Nanos, Nanos)>::new();
    spans.sort();
    for (from, to) in spans {
        match joined.last_mut() {
            Some((_, end)) if from <= *end + gap => *end = to.max(*end),
            _ => joined.push((from, to)),
        }
    }
    joined
        .into_iter()
        .take(MAX_SPANS)
        .map(|(from, to)| span(from, to))
        .collect()
}

/// Returns the time from which `anomaly` is drawn. Double work begins when the old leader has resumed its work.
fn start(course: &Course, anomaly: &Anomaly) -> Nanos {
    let resumed = |host: &Name| course.work_of(*host).iter().copied().find(|at| *at >= anomaly.from);
    let last = anomaly.hosts.iter().filter_map(resumed).max();
    last.filter(|at| anomaly.guarantee.family() == Guarantee::ExclusiveWork && *at < anomaly.to)
        .unwrap_or(anomaly.from)
}

impl Sketch {
    pub(super) fn of(course: &Course, anomalies: &[&Anomaly]) -> Sketch {
        let gap = Nanos(course.end.0 / RESOLUTION).max(SLACK);
        let lane = |host: Name| {
            let reigns = course.reigns.iter().filter(|reign| reign.host == host);
            Lane {
                host: host.to_string(),
                leads: merged(
                    reigns.map(|reign| (reign.from(), reign.ended().min(course.end))),
                    Nanos::ZERO,
                ),
                works: merged(course.work_of(host).iter().map(|at| (*at, *at)), gap),
            }
        };
        let mut hosts = course.candidates.clone();
        if hosts.len() > MAX_LANES {
            hosts.sort_by_key(|host| !course.reigns.iter().any(|reign| reign.host == *host));
        }
        let faults = course.faults.iter().take(MAX_SPANS);
        Sketch {
            seconds: span(course.end, course.end)[0],
            lanes: hosts.into_iter().take(MAX_LANES).map(lane).collect(),
            faults: faults
                .map(|hit| (truncate_text(&hit.fault.description, 80), span(hit.from, hit.to)))
                .collect(),
            anomalies: merged(
                anomalies.iter().map(|anomaly| (start(course, anomaly), anomaly.to)),
                Nanos::ZERO,
            ),
        }
    }

    /// Removes most of the time before the first fault. On a shared cluster, other scenarios ran in it.
    pub fn cut_setup(&mut self) {
        let first = self.fault_spans().next().map_or(0.0, |[from, _]| *from);
        let start = (first - (self.seconds - first) / 10.0).max(0.0).floor();
        let shift = |span: &mut Span| {
            *span = span.map(|time| ((time - start).max(0.0) * 100.0).round() / 100.0);
            span[1] > 0.0
        };
        for lane in &mut self.lanes {
            lane.leads.retain_mut(shift);
            lane.works.retain_mut(shift);
        }
        self.faults.retain_mut(|(_, span)| shift(span));
        self.anomalies.retain_mut(shift);
        self.seconds -= start;
    }

    /// Draws spans with lengths in percent, so that the drawing has the width of its box.
    fn bars<'a>(&self, class: &str, spans: impl IntoIterator<Item = &'a Span>, y: usize, height: usize) -> Markup {
        let percent = |seconds: f64| (100.0 * seconds / self.seconds.max(0.01)).clamp(0.0, 100.0);
        html! {
            @for [from, to] in spans {
                rect class=(class) x=(format!("{:.1}%", percent(*from))) y=(y) height=(height)
                    width=(format!("{:.1}%", percent(to - from).max(0.7))) {}
            }
        }
    }

    fn fault_spans(&self) -> impl Iterator<Item = &Span> {
        self.faults.iter().map(|(_, span)| span)
    }

    fn describe_faults(&self) -> String {
        let names: Vec<_> = self
            .faults
            .iter()
            .take(2)
            .map(|(name, _)| show_hidden_chars(name))
            .collect();
        names.join("; ") + if self.faults.len() > 2 { "; …" } else { "" }
    }

    /// Draws the run without labels, for a row of a table.
    pub(crate) fn small(&self) -> Markup {
        const LANE: usize = 9;
        let height = LANE * self.lanes.len() + 5;
        html! {
            svg.sketch.small height=(height) role="img" {
                title { (format!("{:.0} s. ", self.seconds)) (self.describe_faults()) }
                (self.bars("faulty", self.fault_spans(), 0, height))
                @for (n, lane) in self.lanes.iter().enumerate() {
                    (self.bars("leads", &lane.leads, LANE * n + 1, 7))
                    (self.bars("works", &lane.works, LANE * n + 3, 3))
                }
                (self.bars("harm", &self.anomalies, height - 3, 3))
            }
        }
    }

    /// Draws the run with the names of the hosts, a time axis and a legend.
    pub(crate) fn large(&self) -> Markup {
        const LANE: usize = 24;
        const MAX_NAME: usize = 16;
        let height = LANE * self.lanes.len() + 12;
        let step = [1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0]
            .into_iter()
            .find(|step| self.seconds / step < 7.0);
        let step = step.unwrap_or(self.seconds);
        let ticks = (0..7)
            .map(|n| f64::from(n) * step)
            .filter(|tick| *tick < 0.92 * self.seconds);
        let has = |pick: fn(&Lane) -> &Vec<Span>| self.lanes.iter().any(|lane| !pick(lane).is_empty());
        let longest = self.lanes.iter().map(|lane| lane.host.chars().count()).max();
        let margin = 2 + 2 * longest.unwrap_or(0).min(MAX_NAME);
        html! {
            svg.sketch height=(height + 18) role="img" aria-label="Leaders, work and faults over time" {
                @for (n, lane) in self.lanes.iter().enumerate() {
                    text y=(LANE * n + 16) { (truncate_text(&lane.host, MAX_NAME)) }
                }
                svg x=(format!("{margin}%")) width=(format!("{}%", 100 - margin)) {
                    (self.bars("faulty", self.fault_spans(), 0, height))
                    @for (n, lane) in self.lanes.iter().enumerate() {
                        (self.bars("leads", &lane.leads, LANE * n + 4, 16))
                        (self.bars("works", &lane.works, LANE * n + 9, 6))
                    }
                    (self.bars("harm", &self.anomalies, height - 6, 6))
                    @for tick in ticks {
                        @let x = format!("{:.1}%", 100.0 * tick / self.seconds);
                        line x1=(x) x2=(x) y1=(height) y2=(height + 16) {}
                        text x=(x) dx="3" y=(height + 14) { (tick) " s" }
                    }
                }
            }
            figcaption.quiet {
                @if has(|lane| &lane.leads) { span.sketch-key.leads { "leads" } " " }
                @if has(|lane| &lane.works) { span.sketch-key.works { "works" } " " }
                @if !self.anomalies.is_empty() { span.sketch-key.harm { "anomaly" } " " }
                @if !self.faults.is_empty() { span.sketch-key.faulty { (self.describe_faults()) } }
            }
        }
    }
}
