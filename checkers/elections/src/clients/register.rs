//! Checks that the register of the clients is linearizable, and measures stale reads.
//!
//! An operation counts from the earliest time at which it can have begun to the latest at which it can have ended, so
//! uncertain times cannot cause a violation. A write of the setup phase counts as one with an unknown outcome.
use super::evidence::frequent_errors;
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::findings::{Findings, count};
use crate::state::State;
use splitbrain_analysis::clients::{ClientLog, Operation, Origin, StaleRead};
use splitbrain_core::clients::OperationKind;
use splitbrain_core::{Guarantee, Kind, Nanos, Verdict};
use splitbrain_linear::Limits;
use splitbrain_linear::formats::{EventKind, OpEvent, Process, Value};
use splitbrain_linear::models::{History, HistoryBuilder, ModelKind, Options, Validity};
use std::collections::BTreeMap;

pub(super) const LINEARIZABLE: CheckerInfo = CheckerInfo {
    name: Guarantee::Linearizable.name(),
    about: "the register of the clients is linearizable",
    applies: |header| header.plan.clients_use_register(),
    new: || Box::new(AtEnd(judge)),
};

/// Stale reads of one server belong to one anomaly if less than this time lies between them.
const MAX_PAUSE: Nanos = Nanos::secs(2);

/// Returns the successful operations after the setup. The checker `written-values` judges the other reads.
fn completed(log: &ClientLog) -> Vec<&Operation> {
    let has_source = |value| match log.origin(value) {
        Origin::Reported(write) => write.kind == OperationKind::Set && write.outcome != Kind::Fail,
        Origin::Unreported(_) => true,
        Origin::Nobody => value == 0,
    };
    let is_relevant = |operation: &Operation| {
        operation.kind == OperationKind::Set || (operation.kind == OperationKind::Get && has_source(operation.value))
    };
    let from = log.judged_from.unwrap_or(Nanos::MAX);
    log.operations
        .iter()
        .filter(|operation| operation.outcome == Kind::Ok && operation.begin > from && is_relevant(operation))
        .collect()
}

/// Returns the history for the checker. The process of an operation is its position in `completed`.
fn history(log: &ClientLog, completed: &[&Operation]) -> Result<History, String> {
    // Of the writes with an unknown outcome, only those matter that a read has returned.
    let pending: BTreeMap<_, _> = completed
        .iter()
        .filter_map(|operation| match log.origin(operation.value) {
            Origin::Reported(write) if write.outcome == Kind::Info || Some(write.begin) <= log.judged_from => {
                Some((operation.value, write.begin))
            }
            Origin::Unreported(started) => Some((operation.value, started)),
            _ => None,
        })
        .collect();
    let mut events = Vec::new();
    for (process, operation) in (0..).zip(completed) {
        let is_write = operation.kind.is_write();
        events.push((
            operation.begin,
            false,
            process,
            is_write,
            if is_write { operation.value } else { 0 },
        ));
        events.push((operation.end, true, process, is_write, operation.value));
    }
    events.extend(
        (completed.len() as i64..)
            .zip(pending)
            .map(|(process, (value, begin))| (begin, false, process, true, value)),
    );
    events.sort_unstable();
    let mut builder = HistoryBuilder::new(ModelKind::Register, &Options::default());
    for (time, is_completion, process, is_write, value) in events {
        let kind = if is_completion {
            EventKind::Ok
        } else {
            EventKind::Invoke
        };
        let f = if is_write { "write" } else { "read" };
        let value = if value == 0 {
            Value::Nil
        } else {
            Value::Int(value as i64)
        };
        let mut event = OpEvent::new(Process::Client(process), kind, f, value);
        event.time = Some(time.0);
        builder.add_event(event).map_err(|error| error.to_string())?;
    }
    Ok(builder.finish())
}

fn describe(log: &ClientLog, title: String, operations: &[&Operation]) -> Fact {
    let tell = |operation: &&Operation| {
        let source = log.source(operation);
        let value = if operation.value == 0 {
            "no value".into()
        } else {
            operation.value.to_string()
        };
        let server = source.server.map_or("The database".into(), |server| server.to_string());
        let verb = if operation.kind.is_write() {
            "acknowledged"
        } else {
            "returned"
        };
        format!(
            "{server} {verb} {value} to a client on {} (#{}).",
            source.host, source.event.index
        )
    };
    let evidence: Vec<_> = operations.iter().map(|operation| log.source(operation).event).collect();
    let hosts: Vec<_> = operations
        .iter()
        .filter_map(|operation| log.source(operation).server)
        .collect();
    fact(
        Guarantee::Linearizable,
        title,
        operations.iter().map(tell).collect(),
        &evidence,
        &hosts,
    )
}

/// Returns one anomaly for each period in which a server returned stale values.
fn stale_periods(state: &State, mut stale: Vec<StaleRead>) -> Vec<Fact> {
    let log = &state.clients;
    let server = |stale: &StaleRead| log.source(stale.read).server;
    stale.sort_by_key(|stale| (server(stale), stale.read.begin));
    let periods = stale.chunk_by(|a, b| server(a) == server(b) && b.read.begin - a.read.begin < MAX_PAUSE);
    let describe = |period: &[StaleRead]| {
        let oldest = period.iter().max_by_key(|stale| stale.age())?;
        let name = server(oldest).map_or("the database".into(), |server| server.to_string());
        let reads = count(period.len() as u64, "stale read", "stale reads");
        let title = format!(
            "{name} answered {reads}, with values that had been replaced up to {} before",
            oldest.age()
        );
        Some(Fact {
            from: period[0].read.begin,
            to: period[period.len() - 1].read.end,
            ..describe(log, title, &[oldest.replaced_by, oldest.read])
        })
    };
    periods.filter_map(describe).collect()
}

fn judge(state: &State) -> Verdict {
    let log = &state.clients;
    let name = LINEARIZABLE.name;
    let completed = completed(log);
    // A wrong template finds no value, which would look like an empty register.
    if log.defect.is_some()
        || !completed
            .iter()
            .any(|operation| operation.kind == OperationKind::Get && operation.value > 0)
    {
        let errors = frequent_errors(
            log,
            log.operations
                .iter()
                .filter(|operation| operation.kind == OperationKind::Get),
        );
        return Verdict::unknown(
            name,
            log.defect
                .clone()
                .unwrap_or(format!("no read returned a written value; {errors}")),
        );
    }
    let history = match history(log, &completed) {
        Ok(history) => history,
        Err(why) => return Verdict::unknown(name, why),
    };
    let result = history.check_partition(0, &Limits::DEFAULT);
    let stale = log.stale_reads();
    let reads = stale.len();
    let oldest = stale.iter().map(StaleRead::age).max().unwrap_or_default();
    let mut anomalies = stale_periods(state, stale);
    if result.validity == Validity::Invalid && anomalies.is_empty() {
        let operation = |call: &u32| {
            completed
                .get(history.describe_call(0, *call).0.process as usize)
                .copied()
        };
        let conflict: Vec<_> = result.conflicting_calls.iter().filter_map(operation).collect();
        anomalies.push(describe(
            log,
            "reads saw the writes of the register in no consistent order".into(),
            &conflict,
        ));
    }
    let summary = format!(
        "{} operations, {}",
        completed.len(),
        count(reads as u64, "stale read", "stale reads")
    );
    let mut verdict = match result.validity {
        _ if !anomalies.is_empty() => {
            let mut findings = Findings::default();
            anomalies.into_iter().for_each(|found| findings.add(found));
            findings.verdict(name, state, format!("not linearizable: {summary}"))
        }
        Validity::Unknown => Verdict::unknown(name, format!("{summary}: {}", result.reason)),
        _ => Verdict::new(name, format!("linearizable: {summary}"), Vec::new()),
    };
    verdict.measurements = vec![
        figure("completed register operations", completed.len() as f64, ""),
        figure("stale reads", reads as f64, ""),
        figure("stale read age max", oldest.as_secs_f64(), "s"),
    ];
    verdict
}
