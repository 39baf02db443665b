//! Shows what the clients of a database have seen: the cost of each fault, and charts for each host with clients.
use super::charts::{counts, latency};
use crate::client_table::{COLUMNS, ClientTable};
use crate::timeline::service_metrics::OperationBins;
use crate::timeline::{Completion, OperationSpan, Timeline};
use maud::{Markup, html};
use splitbrain_analysis::clients::{ClientLog, Operation};
use splitbrain_core::Kind;

/// Number of hosts whose charts the page contains.
const MAX_HOSTS: usize = 8;

pub fn cost_table(table: &ClientTable) -> Markup {
    html! {
        @if !table.rows.is_empty() {
            div.scroll tabindex="0" role="group" aria-label="What each fault has cost the clients" {
                table #costs {
                    thead { tr { @for name in COLUMNS { th scope="col" { (name) } } } }
                    tbody { @for row in &table.rows { tr {
                        td { (row[0]) }
                        @for cell in &row[1..] { td.n { (cell) } }
                    } } }
                }
            }
        }
        @for note in &table.notes { p.quiet { (note) } }
    }
}

fn charts(timeline: &Timeline, log: &ClientLog, what: &str, is_shown: impl Fn(&Operation) -> bool) -> Markup {
    let span = |operation: &Operation| OperationSpan {
        start: operation.end.min(timeline.end) - operation.latency,
        end: operation.end.min(timeline.end),
        invocation_index: log.source(operation).event.index,
        host_index: 0,
        name_index: 0,
        outcome: match operation.outcome {
            Kind::Ok => Completion::Ok,
            Kind::Fail => Completion::Fail,
            _ => Completion::Info,
        },
    };
    let spans: Vec<_> = log
        .operations
        .iter()
        .filter(|operation| is_shown(operation))
        .map(span)
        .collect();
    let bins = OperationBins::from_operations(timeline, &spans.iter().collect::<Vec<_>>());
    html! { @if !spans.is_empty() { (counts(timeline, &bins, what)) (latency(timeline, &bins, what)) } }
}

pub fn section(table: &ClientTable, timeline: &Timeline) -> Markup {
    let log = &table.log;
    html! {
        section #availability aria-labelledby="availability-h" {
            h2 #availability-h { "What the clients saw" }
            p.quiet { "A client that talks to each server also counts the writes that replicas refuse." }
            div.card { (charts(timeline, log, "writes of all clients", |operation| operation.kind.is_write())) }
            @for host in log.hosts().take(MAX_HOSTS) {
                details.card {
                    summary { "Clients on " (host) }
                    @for (what, is_write) in [("writes", true), ("reads", false)] {
                        (charts(timeline, log, &format!("{what} from {host}"),
                            |operation| operation.kind.is_write() == is_write && log.source(operation).host == host))
                    }
                }
            }
        }
    }
}
