//! Creates the section with the writes that the tap has read: for each kind, one lane for each replica.
use super::charts::{LEFT, RIGHT, frame, x};
use super::lanes::{AXIS, LABEL, ROW, TOP};
use super::svg::coord;
use crate::Run;
use crate::text::{format_count, plural, truncate_text};
use crate::timeline::Timeline;
use maud::{Markup, html};
use splitbrain_core::Body;
use splitbrain_core::Name;
use splitbrain_core::writes::WriteOutcome;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const MAX_KINDS: usize = 6;
const MAX_NOTES: usize = 6;
/// Height of the strip with the writes that were not accepted.
const STRIP: f64 = 12.0;
/// Space between two lanes.
const GAP: f64 = 4.0;
/// Each outcome with its word and its CSS class.
const OUTCOMES: [(WriteOutcome, &str, &str); 3] = [
    (WriteOutcome::Ok, "accepted", "work"),
    (WriteOutcome::Fail, "refused", "repeated"),
    (WriteOutcome::Info, "not decided", "unanswered"),
];

/// The writes of one kind.
#[derive(Default)]
struct OfKind {
    counts: BTreeMap<WriteOutcome, u64>,
    /// For each host and outcome: the column of each end, with the first column in which such a write was sent.
    columns: BTreeMap<(Name, WriteOutcome), BTreeMap<u32, u32>>,
}

impl OfKind {
    fn totals(&self) -> String {
        let total = |(outcome, word, _)| Some(format!("{} {word}", format_count(*self.counts.get(&outcome)?)));
        OUTCOMES.into_iter().filter_map(total).collect::<Vec<_>>().join(", ")
    }

    fn path(&self, host: Name, outcome: WriteOutcome, y: f64) -> Option<String> {
        let (top, height) = match outcome {
            WriteOutcome::Ok => (y + 2.0, ROW - 4.0),
            _ => (y + ROW, STRIP - 4.0),
        };
        let mark = |(&ended, &sent): (&u32, &u32)| match ended.saturating_sub(sent) {
            0..=2 => format!("M{ended} {top}v{height}"),
            wait => format!("M{ended} {top}v{height}M{sent} {}h{wait}", top + height / 2.0),
        };
        Some(self.columns.get(&(host, outcome))?.iter().map(mark).collect())
    }
}

/// Creates the section. It is empty if the plan has no key `writes`.
pub fn section(run: &Run, timeline: &Timeline) -> Markup {
    if run.header.plan.deploy.write_patterns().is_empty() {
        return html! {};
    }
    let mut kinds = BTreeMap::<&str, OfKind>::new();
    let mut notes = BTreeSet::new();
    for event in run.events {
        if let Body::Wrote(host, ref write) = event.body {
            let own = kinds.entry(&write.kind).or_default();
            let count = own.counts.entry(write.outcome).or_default();
            *count = count.saturating_add(write.count());
            let [sent, ended] = [write.sent, write.ended].map(|time| x(timeline, time.min(timeline.end)) as u32);
            let columns = own.columns.entry((host, write.outcome)).or_default();
            let first = columns.entry(ended).or_insert(sent);
            *first = sent.min(*first);
        } else if let Body::Unread(host, ref traffic) = event.body {
            notes.insert(traffic.describe(host));
        }
    }
    let mut kinds: Vec<_> = kinds.into_iter().collect();
    kinds.sort_by_key(|(_, own)| Reverse(own.counts.get(&WriteOutcome::Ok).copied()));
    let replicas = timeline
        .detail
        .downsample(run.header.hosts.iter().filter(|host| host.accepts_operations));
    let mut lanes = Vec::new();
    let mut y = TOP;
    for (kind, own) in kinds.iter().take(MAX_KINDS) {
        lanes.push(html! { text.name x=(LEFT) y=(coord(y + 11.0)) { (truncate_text(kind, 60)) ": " (own.totals()) } });
        y += LABEL + 4.0;
        for host in &replicas {
            lanes.push(html! {
                rect.lane x="0" y=(coord(y)) width=(RIGHT) height=(ROW + STRIP - 2.0) {}
                text.name x="6" y=(coord(y + 17.0)) { (truncate_text(host.name.as_str(), 8)) }
                @for (outcome, _, class) in OUTCOMES {
                    @if let Some(marks) = own.path(host.name, outcome, y) { path class=(class) d=(marks) {} }
                }
            });
            y += ROW + STRIP + GAP;
        }
    }
    let note = html! {
        "a tall line is an accepted write; a lower one was " span.refused-text { "refused" } " or, if dotted, not "
        "answered; a horizontal line is the time from the request to its answer"
    };
    html! {
        section #writes aria-labelledby="writes-h" {
            h2 #writes-h { "Writes" }
            div.card {
                @if kinds.is_empty() {
                    p.quiet { "No request has matched the key writes." }
                } @else {
                    (frame(timeline, "Writes of each replica", note, y + AXIS, html! { @for lane in lanes { (lane) } }))
                }
                @if kinds.len() > MAX_KINDS {
                    p.quiet { "Not drawn: " (plural((kinds.len() - MAX_KINDS) as _, "more kind", "more kinds")) "." }
                }
                @for text in notes.iter().take(MAX_NOTES) { p.quiet { "Some " (truncate_text(text, 300)) "." } }
            }
        }
    }
}
