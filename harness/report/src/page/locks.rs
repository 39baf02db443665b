//! Creates the section with the view of the lock servers: one lane for each lock on each server.
use super::charts::{LEFT, frame, x};
use super::lanes::{AXIS, LABEL, MAX_BARS, ROW, TOP, host_bar};
use super::svg::coord;
use crate::Run;
use crate::text::{format_time, plural, show_hidden_chars, truncate_text};
use crate::timeline::Timeline;
use maud::{Markup, html};
use splitbrain_analysis::grants::{Grant, GrantLog};
use splitbrain_core::witness::{LockChange, is_lock_name};
use splitbrain_core::{Body, Name, Nanos};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const MAX_LOCKS: usize = 6;
/// Height of the strip with the renewals.
const STRIP: f64 = 8.0;

fn describe(grant: &Grant, all: &[&Grant]) -> String {
    let holder = grant.holder.map_or("held".to_string(), |holder| holder.to_string());
    let is_overwritten = || all.iter().any(|next| grant.was_overwritten_by(next));
    match grant.end().map(|(_, event)| (event.change, event.sender)) {
        Some((LockChange::Expired, _)) => format!("{holder}, expired"),
        Some((_, Some(sender))) if is_overwritten() => format!("{holder}, overwritten by {sender}"),
        Some((_, Some(sender))) => format!("{holder}, released by {sender}"),
        Some((_, None)) => format!("{holder}, ended"),
        None => holder,
    }
}

fn ticks(times: impl Iterator<Item = Nanos>, y: f64, height: f64, timeline: &Timeline) -> String {
    let columns: BTreeSet<_> = times.map(|time| x(timeline, time) as u32).collect();
    columns.iter().map(|x| format!("M{x} {y}v{height}")).collect()
}

/// Returns the times in which the witness on `server` had no contact.
fn gaps(log: &GrantLog, server: Name, end: Nanos) -> Vec<(Nanos, Nanos)> {
    let Some(witness) = log.witnesses().get(&server) else {
        return Vec::new();
    };
    let starts = witness.contacts.iter().map(|reports| reports[0].time).chain([end]);
    [Nanos::ZERO]
        .into_iter()
        .chain(witness.losses.iter().map(|at| at.time))
        .zip(starts)
        .collect()
}

fn lane(server: Name, grants: &[&Grant], log: &GrantLog, y: f64, timeline: &Timeline) -> Markup {
    let requests = |is_foreign: bool| {
        let events = grants.iter().flat_map(|grant| &grant.events).filter(move |(_, event)| {
            let is_other = event
                .sender
                .zip(event.holder)
                .is_some_and(|(sender, holder)| sender != holder);
            is_other == is_foreign && (is_foreign || event.change == LockChange::Renewed)
        });
        ticks(events.map(|(at, _)| at.time), y + ROW - 1.0, STRIP - 3.0, timeline)
    };
    html! {
        text.name x="6" y=(coord(y + 11.0)) { (truncate_text(server.as_str(), 8)) }
        @for (from, to) in timeline.detail.downsample(gaps(log, server, timeline.end)) {
            @let x0 = x(timeline, from);
            @let x1 = x(timeline, to);
            rect.killed x=(coord(x0)) y=(coord(y + 4.0)) width=(coord((x1 - x0).max(1.0))) height="6" {
                title { "no contact: " (format_time(from)) " to " (format_time(to)) " s" }
            }
        }
        @for grant in timeline.detail.downsample(grants.iter().step_by(grants.len().div_ceil(MAX_BARS).max(1))) {
            @let times = (grant.from().time, grant.until().min(timeline.end));
            (host_bar(grant.holder, &describe(grant, grants), times, y, timeline))
        }
        path.work d=(requests(false)) {}
        path.repeated d=(requests(true)) {}
    }
}

/// Creates the section. It is empty if the run has no witness.
pub fn section(run: &Run, timeline: &Timeline) -> Markup {
    let mut log = GrantLog::default();
    let mut work = BTreeMap::<Name, Vec<Nanos>>::new();
    for event in run.events {
        log.apply_event(event);
        if let Body::Worked { host, .. } = event.body {
            work.entry(host).or_default().push(event.time);
        }
    }
    let mut locks = BTreeMap::<&str, BTreeMap<Name, Vec<&Grant>>>::new();
    for grant in log.grants() {
        locks
            .entry(grant.key())
            .or_default()
            .entry(grant.server)
            .or_default()
            .push(grant);
    }
    let mut locks: Vec<_> = locks.into_iter().collect();
    locks.sort_by_key(|(key, servers)| Reverse((is_lock_name(key), servers.values().map(Vec::len).max())));
    let mut lanes = Vec::new();
    let mut y = TOP;
    for (key, servers) in locks.iter().take(MAX_LOCKS) {
        lanes.push(html! { text.name x=(LEFT) y=(coord(y + 11.0)) { "lock " (truncate_text(key, 80)) } });
        y += LABEL;
        for (server, grants) in servers {
            lanes.push(lane(*server, grants, &log, y, timeline));
            y += ROW + STRIP;
        }
    }
    if !work.is_empty() {
        lanes.push(html! { text.name x=(LEFT) y=(coord(y + 11.0)) { "logged work" } });
        y += LABEL;
    }
    for (host, times) in timeline.detail.downsample(&work) {
        lanes.push(html! {
            text.name x="6" y=(coord(y + 11.0)) { (truncate_text(host.as_str(), 8)) }
            path.work d=(ticks(times.iter().copied(), y + 2.0, ROW - 4.0, timeline)) {}
        });
        y += ROW;
    }
    let note = html! {
        "a line below a bar is a renewal, or a " span.refused-text { "request of another host" } "; a thin dark bar "
        "is a time without contact"
    };
    html! {
        @if !log.witnesses().is_empty() {
            section #locks aria-labelledby="locks-h" {
                h2 #locks-h { "Locks" }
                div.card {
                    @if locks.is_empty() {
                        p.quiet { "No witness has seen a lock." }
                    } @else {
                        (frame(timeline, "Holders, as the servers saw them", note, y + AXIS, html! {
                            @for lane in lanes { (lane) }
                        }))
                    }
                    @if locks.len() > MAX_LOCKS {
                        @let more = plural((locks.len() - MAX_LOCKS) as _, "more lock", "more locks");
                        p.quiet { "Not drawn: " (more) "." }
                    }
                    @let noted = log.witnesses().iter().filter(|(_, witness)| !witness.last.note.is_empty());
                    @for (server, witness) in noted {
                        @let note = show_hidden_chars(&witness.last.note);
                        p.quiet { "Last note of the witness on " (server) ": " (note) "." }
                    }
                }
            }
        }
    }
}
