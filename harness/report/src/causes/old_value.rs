//! Tells how a read has returned a value that another one had replaced.
//!
//! Each value is written once. Three operations in a row that show the values A, B and A therefore fit no order.
use super::course::{Course, Times};
use super::message::{MAX_MESSAGES, Message, note};
use splitbrain_analysis::clients::{ClientLog, Operation, Origin};
use splitbrain_core::clients::OperationKind::{Get, Set};
use splitbrain_core::{Anomaly, Guarantee};

struct Reversal<'a> {
    /// An operation that shows the old value, unless the read has found the register empty.
    old: Option<&'a Operation>,
    new: &'a Operation,
    read: &'a Operation,
}

fn reversal<'a>(log: &'a ClientLog, anomaly: &Anomaly) -> Option<Reversal<'a>> {
    let all = log.successes(Set).chain(log.successes(Get));
    let evidence: Vec<_> = all
        .filter(|operation| anomaly.evidence.contains(&log.source(operation).event.index))
        .collect();
    let explain = |read: &&'a Operation| {
        let same = evidence.iter().copied().filter(|other| other.value == read.value);
        let old = match log.origin(read.value) {
            _ if read.value == 0 => None,
            Origin::Reported(write) if write.is_acknowledged() => Some(write),
            _ => same.min_by_key(|other| other.end),
        };
        let replaces = |new: &&Operation| {
            new.value != read.value && old.is_none_or(|old| old.end < new.begin) && new.end < read.begin
        };
        let new = evidence.iter().copied().find(replaces)?;
        Some(Reversal { old, new, read })
    };
    evidence
        .iter()
        .filter(|operation| operation.kind == Get)
        .find_map(explain)
}

/// Returns these operations, with the cuts and the elections of their hosts.
pub(super) fn messages(course: &Course, anomaly: &Anomaly) -> Option<Vec<Message>> {
    if anomaly.guarantee != Guarantee::Linearizable {
        return None;
    }
    let log = ClientLog::from_events(course.run.events);
    let Reversal { old, new, read } = reversal(&log, anomaly)?;
    let host_of = |operation: &Operation| log.source(operation).server.unwrap_or(log.source(operation).host);
    let shows = |operation: &Operation, value: &str| {
        let verb = if operation.kind == Set { "accepts" } else { "returns" };
        note(operation.end, host_of(operation), format!("{verb} {value}"))
    };
    let stale = if old.is_some() { "the old value A" } else { "no value" };
    let mut messages = vec![shows(new, "the value B"), shows(read, stale)];
    messages.extend(old.map(|old| shows(old, "the value A")));
    let period = old.unwrap_or(new).end..read.end;
    let mut context = Vec::new();
    for reign in course.reigns.iter().filter(|reign| period.contains(&reign.from())) {
        context.push(note(reign.from(), reign.host, "leads"));
    }
    for hit in course.faults.iter().filter(|hit| period.contains(&hit.from)) {
        let hosts = course.candidates.iter().copied();
        let cut_off = hosts.filter(|host| course.lacks_majority(hit, *host));
        context.extend(cut_off.map(|host| note(hit.from, host, "is cut off")));
    }
    messages.extend(context.into_iter().take(MAX_MESSAGES - 3));
    messages.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));
    Some(messages)
}
