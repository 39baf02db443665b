//! Shows the log lines near the evidence of an anomaly.
use crate::Run;
use crate::findings::NumberedAnomaly;
use crate::logs::{LogLine, Logs, NEAR};
use crate::text::{format_count, format_time};
use maud::{Markup, html};
use splitbrain_core::{Anomaly, HostRole, Name, Nanos};

const MAX_LOG_LINES: usize = 24;

/// Returns the log lines that were written near the events of `anomaly`. Only the logs of the servers and of `hosts`
/// are searched. Each line is paired with its time difference from the closest event.
fn nearby_lines<'a>(run: &Run, logs: &'a Logs, anomaly: &Anomaly, hosts: &[Name]) -> Vec<(&'a LogLine, Nanos)> {
    let evidence = anomaly.evidence.iter().filter_map(|n| run.events.get(*n as usize));
    let times: Vec<_> = evidence
        .map(|event| event.time)
        .chain([anomaly.from, anomaly.to])
        .collect();
    let servers = run.header.hosts.iter().filter(|host| host.role == HostRole::Server);
    let servers: Vec<_> = servers.map(|host| host.name).collect();
    let first = times.iter().min();
    let last = times.iter().max();
    let is_candidate = |line: &&LogLine| {
        first <= Some(&(line.time + NEAR))
            && Some(&(line.time - NEAR)) <= last
            && (anomaly.hosts.is_empty() || hosts.contains(&line.host) || servers.contains(&line.host))
    };
    let distance = |line: &LogLine| times.iter().map(|time| Nanos(time.0.abs_diff(line.time.0))).min();
    let lines = logs.lines.iter().filter(is_candidate);
    lines
        .filter_map(|line| Some((line, distance(line).filter(|distance| *distance <= NEAR)?)))
        .collect()
}

/// Shows the log lines near an anomaly. If there are too many lines, those about the election have the highest
/// priority. Lines from the hosts involved in the anomaly have the next highest priority. `hosts` are
/// these hosts and those of the account.
pub fn nearby_logs_html(run: &Run, logs: &Logs, n: &NumberedAnomaly, hosts: &[Name]) -> Markup {
    let mut lines = nearby_lines(run, logs, n.anomaly, hosts);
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
