//! Creates the parts of the page that help to explain an anomaly: related faults, log lines and suggested commands.
use crate::causes::{NumberedAnomaly, describe_faults, related_faults, short_explanation};
use crate::logs::{LogLine, Logs, NEAR};
use crate::text::{format_count, format_time, show_hidden_chars, truncate_text};
use crate::timeline::Timeline;
use crate::{Run, verdict_text};
use maud::{Markup, html};
use splitbrain_core::{Anomaly, HostRole, Nanos, name};

const MAX_FAULTS: usize = 4;
const MAX_LOG_LINES: usize = 24;

/// Summarizes the first anomaly at the top of the page.
pub fn first_anomaly_html(run: &Run, timeline: &Timeline, logs: &Logs, all: &[NumberedAnomaly]) -> Markup {
    let Some(NumberedAnomaly { anomaly, .. }) = all.first() else {
        return html! {};
    };
    let severity = verdict_text::severity_name(anomaly.severity);
    html! {
        div #first-anomaly.lead {
            p { span class=(format!("badge {severity}")) { (severity) } " " b { (truncate_text(&anomaly.title, 300)) } }
            dl {
                @if !anomaly.hosts.is_empty() {
                    dt { "hosts" }
                    dd { (truncate_text(&name::format_list(anomaly.hosts.iter().copied()), 300)) }
                }
                dt { "faults" }
                dd { (related_faults_html(run, timeline, anomaly)) }
                @if short_explanation(anomaly).next().is_some() {
                    dt { "evidence" }
                    dd { @for sentence in short_explanation(anomaly) { div { (truncate_text(sentence, 300)) } } }
                }
            }
            p.actions {
                a.button href="#a1" { "Drawing and events" }
                @if !nearby_lines(run, logs, anomaly).is_empty() { a.button href="#a1-logs" { "Log lines" } }
                a.button href=(event_table_link(anomaly)) { "Open in the explorer" }
            }
        }
    }
}

/// Lists the faults before and during an anomaly.
pub fn related_faults_html(run: &Run, timeline: &Timeline, anomaly: &Anomaly) -> Markup {
    let faults = describe_faults(&related_faults(run.header, timeline, anomaly), timeline, MAX_FAULTS);
    html! {
        @for fault in &faults { div { (fault) } }
        @if faults.is_empty() { "The anomaly occurred before the first fault." }
    }
}

/// Returns a link to the page's table of events (the explorer). The link shows the time range of `anomaly`, and selects
/// the last event that proves the anomaly.
pub fn event_table_link(anomaly: &Anomaly) -> String {
    let selected = anomaly.evidence.last().map(|index| format!("&e={index}"));
    let (from, to) = (format_time(anomaly.from - NEAR), format_time(anomaly.to + NEAR));
    format!("#t={from}-{to}{}", selected.unwrap_or_default())
}

/// Returns the log lines that were written near the events of `anomaly`. Only the logs of the servers and of the hosts
/// involved in the anomaly are searched. Each line is paired with its time difference from the closest event.
fn nearby_lines<'a>(run: &Run, logs: &'a Logs, anomaly: &Anomaly) -> Vec<(&'a LogLine, Nanos)> {
    let evidence = anomaly.evidence.iter().filter_map(|n| run.events.get(*n as usize));
    let times = Vec::from_iter(evidence.map(|event| event.time).chain([anomaly.from, anomaly.to]));
    let servers = run.header.hosts.iter().filter(|host| host.role == HostRole::Server);
    let servers = Vec::from_iter(servers.map(|host| host.name));
    let (first, last) = (times.iter().min(), times.iter().max());
    let is_candidate = |line: &&LogLine| {
        first <= Some(&(line.time + NEAR))
            && Some(&(line.time - NEAR)) <= last
            && (anomaly.hosts.is_empty() || anomaly.hosts.contains(&line.host) || servers.contains(&line.host))
    };
    let distance = |line: &LogLine| times.iter().map(|time| Nanos(time.0.abs_diff(line.time.0))).min();
    let lines = logs.lines.iter().filter(is_candidate);
    lines
        .filter_map(|line| Some((line, distance(line).filter(|distance| *distance <= NEAR)?)))
        .collect()
}

/// Shows the log lines near an anomaly. If there are too many lines, those about the election have the highest
/// priority. Lines from the hosts involved in the anomaly have the next highest priority.
pub fn nearby_logs_html(run: &Run, logs: &Logs, n: &NumberedAnomaly) -> Markup {
    let mut lines = nearby_lines(run, logs, n.anomaly);
    let total = lines.len();
    lines.sort_by_key(|(line, distance)| {
        (
            !line.is_about_election,
            !n.anomaly.hosts.contains(&line.host),
            *distance,
        )
    });
    lines.truncate(MAX_LOG_LINES);
    lines.sort_by_key(|(line, _)| (line.time, std::ptr::from_ref(*line)));
    html! {
        @if total > 0 {
            h4 id=(format!("a{}-logs", n.anomaly_number)) { "Log lines within 1 s of the events" }
            div.log {
                @for (line, _) in &lines {
                    div.marked[line.is_about_election] { (format_time(line.time)) " " (line.host) " " (line.text) }
                }
            }
            @if total > lines.len() {
                p.quiet { "The explorer contains " (format_count((total - lines.len()) as u64)) " more lines." }
            }
        }
    }
}

/// Lists the shell commands that help to examine an anomaly, each with its purpose.
pub fn next_steps_html(steps: &[(&str, String)]) -> Markup {
    html! {
        @for (n, (purpose, command)) in steps.iter().enumerate() {
            div.copy.step {
                span.quiet { (purpose) }
                pre id=(format!("step{n}")) { (show_hidden_chars(command)) }
                button type="button" data-copy=(format!("step{n}")) hidden { "Copy" }
            }
        }
    }
}
