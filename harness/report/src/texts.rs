//! Compresses the text for the *explorer*, the report's searchable table of events, operations and log lines.
//!
//! The table of operations ([`crate::columns`]) contains only numbers. This module adds the text, with one row per
//! operation, standalone event or log line. If the report would become too large, the rows with the lowest [`Priority`]
//! are omitted.
use crate::Run;
use crate::columns::Planes;
use crate::logs::{Logs, Priority};
use crate::text::truncate_text;
use crate::timeline::Timeline;
use serde_json::Value;
use splitbrain_core::{Body, Event, Kind, Name, Nanos, Process};
use std::collections::BTreeMap;

/// Limits for the uncompressed text, in bytes. The limits are tried in order until the compressed table fits.
const TEXT_BYTES: [usize; 4] = [200_000_000, 64_000_000, 16_000_000, 2_000_000];
/// Limit in bytes for the descriptions of frequent events, such as operations. Each priority has a separate limit.
const EVENT_BYTES: usize = 5_000_000;
const MAX_CHARACTERS: usize = 600;
const LOG: &str = "log";

struct Row {
    time: Nanos,
    priority: Priority,
    index: Option<u64>,
    /// Index of the invocation, if the event belongs to an operation.
    invocation: Option<u64>,
    host: Option<Name>,
    name: String,
    code: u8,
    text: String,
}

/// Compressed table of event descriptions and log lines, encoded in base64.
#[derive(Default)]
pub struct CompressedTextTable {
    pub table: String,
    pub rows: usize,
    /// Names of the kinds of rows, for example `elected`.
    pub names: Vec<String>,
    pub log_lines: u64,
    /// Whether the descriptions of some events are omitted.
    pub omits_events: bool,
}

impl CompressedTextTable {
    /// Creates a compressed table of at most `max_bytes` bytes. The table stores times as multiples of `time_unit`
    /// nanoseconds.
    pub fn new(run: &Run, timeline: &Timeline, logs: &Logs, time_unit: u64, max_bytes: usize) -> CompressedTextTable {
        let (mut rows, omits_events) = event_rows(run, logs);
        let events = rows.len();
        rows.extend(logs.lines.iter().map(|line| Row {
            time: line.time,
            priority: logs.times.priority(line.time),
            index: None,
            invocation: None,
            host: Some(line.host),
            name: LOG.to_string(),
            code: line.level as u8 | u8::from(line.is_about_election) << 2,
            text: line.text.clone(),
        }));
        // Near a fault, log lines are more important than the texts of operations.
        let rank = |row: &Row| (row.priority, row.priority == Priority::NearFault && row.index.is_some());
        rows.sort_by_key(rank);
        let rows_within = |limit| {
            let mut bytes = 0;
            let fits = |row: &&Row| {
                bytes += row.text.len() + 2;
                bytes <= limit
            };
            rows.iter().take_while(fits).count()
        };
        let mut counts = TEXT_BYTES.map(rows_within).to_vec();
        counts.push(counts[0].min(rows.partition_point(|row| rank(row) <= (Priority::NearFault, false))));
        counts.sort_unstable();
        counts.dedup();
        let tables = counts.into_iter().rev().map(|count| {
            let mut kept: Vec<_> = rows[..count].iter().collect();
            kept.sort_by_key(|row| (row.time, row.index));
            let texts = pack(&kept, timeline, time_unit);
            CompressedTextTable {
                omits_events: omits_events || kept.len() - (texts.log_lines as usize) < events,
                ..texts
            }
        });
        let empty = CompressedTextTable {
            omits_events: true,
            ..pack(&[], timeline, time_unit)
        };
        { tables }.find(|texts| texts.table.len() <= max_bytes).unwrap_or(empty)
    }
}

/// Converts the events of a run to table rows. The invocation and the completion of an operation share one row. The
/// returned flag is `true` if rows were omitted to save space.
fn event_rows(run: &Run, logs: &Logs) -> (Vec<Row>, bool) {
    let anomalies = run.verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    let mut evidence: Vec<_> = anomalies.flat_map(|anomaly| anomaly.evidence.iter().copied()).collect();
    evidence.sort_unstable();
    let is_evidence = |index| evidence.binary_search(&index).is_ok();
    let mut rows = Vec::new();
    let mut bytes = [0; 4];
    let mut is_reduced = false;
    let mut add = |event: &Event, invocation: Option<u64>| {
        let is_frequent = invocation.is_some() || matches!(event.body, Body::Applied { .. } | Body::Stored { .. });
        let is_needed = is_evidence(event.index) || invocation.is_some_and(is_evidence);
        let (priority, group) = match logs.times.priority(event.time) {
            priority if is_frequent && !is_needed => (priority, priority as usize),
            _ => (Priority::NearAnomaly, 3),
        };
        if bytes[group] > EVENT_BYTES && !is_needed {
            return is_reduced = true;
        }
        let (name, text) = describe(event);
        bytes[group] += text.len() + name.len();
        rows.push(Row {
            time: event.time,
            priority,
            index: Some(event.index),
            invocation,
            host: event.body.host(),
            name,
            code: match event.kind {
                Kind::Ok => 0,
                Kind::Fail => 1,
                Kind::Info => 2,
                Kind::Invoke => 3,
            },
            text,
        });
    };
    let mut pending = BTreeMap::new();
    for event in run.events {
        match (event.process, event.kind) {
            (Process::Client(client), Kind::Invoke) if event.body.is_operation() => drop(pending.insert(client, event)),
            (Process::Client(client), _) if event.body.is_operation() => {
                add(event, pending.remove(&client).map(|invocation| invocation.index))
            }
            _ => add(event, None),
        }
    }
    pending.into_values().for_each(|event| add(event, Some(event.index)));
    (rows, is_reduced)
}

/// Returns the name of an event, and its fields as `key=value`.
fn describe(event: &Event) -> (String, String) {
    let (name, mut text) = match &event.body {
        Body::Fault(step) | Body::Verify(step) | Body::Heal(step) => {
            let name = match event.body {
                Body::Fault(_) => "fault",
                Body::Heal(_) => "heal",
                _ => "verify",
            };
            let proofs = step.proofs.iter().take(20);
            let proofs = proofs.map(|proof| format!("; {}: {}", proof.host_or_link, proof.observed));
            let text = format!(
                "fault={} {}{} ",
                step.fault,
                step.description,
                proofs.collect::<String>()
            );
            (name.to_string(), text)
        }
        body => {
            let json = serde_json::to_value(body).unwrap_or_default();
            let mut text = String::new();
            write_fields("value", &json["value"], &mut text);
            (json["f"].as_str().unwrap_or_default().to_string(), text)
        }
    };
    if let Process::Client(client) = event.process {
        text += &format!("process={client} ");
    }
    text.extend(event.error.as_deref());
    (name, truncate_text(text.trim_end(), MAX_CHARACTERS))
}

fn write_fields(key: &str, value: &Value, text: &mut String) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, value)| write_fields(key, value, text)),
        Value::Null => {}
        _ if key == "host" => {}
        Value::String(string) => *text += &format!("{key}={string} "),
        other => *text += &format!("{key}={other} "),
    }
}

/// Compresses `rows` into the columns listed below. In an optional column, a value `n` is stored as `n + 1`, and a
/// missing value is stored as 0.
///
/// - The time since the previous row (4 bytes).
/// - The index of the event in the history (4 bytes, optional).
/// - The number of events since the operation was invoked (4 bytes, optional).
/// - The index of the host in [`Timeline::host_timelines`] (2 bytes, optional).
/// - The index of the row's name in [`CompressedTextTable::names`] (1 byte).
/// - The type of the event (1 byte). For a log line, this byte holds the log level and the flag `is_about_election`.
///
/// The text of all rows is stored after the columns. The text of each row ends with a space and a newline.
fn pack(rows: &[&Row], timeline: &Timeline, time_unit: u64) -> CompressedTextTable {
    let mut names: Vec<_> = rows.iter().map(|row| row.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    let lanes: BTreeMap<_, _> = timeline
        .host_timelines
        .iter()
        .map(|lane| lane.host.name)
        .zip(1..)
        .collect();
    let lane = |row: &&Row| row.host.and_then(|host| lanes.get(&host).copied()).unwrap_or(0);
    let distance = |row: &&Row| {
        row.index
            .zip(row.invocation)
            .map_or(0, |(end, start)| end.saturating_sub(start) + 1)
    };
    let mut planes = Planes::new(rows.len());
    planes.deltas(rows.iter().map(|row| row.time.0 / time_unit));
    planes.column(4, rows.iter().map(|row| row.index.map_or(0, |index| index + 1)));
    planes.column(4, rows.iter().map(distance));
    planes.column(2, rows.iter().map(lane));
    planes.column(
        1,
        rows.iter()
            .map(|row| names.partition_point(|name| **name < *row.name) as u64),
    );
    planes.column(1, rows.iter().map(|row| row.code.into()));
    for row in rows {
        planes.append(row.text.as_bytes());
        planes.append(b" \n");
    }
    CompressedTextTable {
        table: planes.pack(),
        rows: rows.len(),
        names: names.into_iter().map(str::to_string).collect(),
        log_lines: rows.iter().filter(|row| row.index.is_none()).count() as u64,
        omits_events: false,
    }
}
