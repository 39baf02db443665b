//! Checks that the register of the clients is linearizable ([`crate::register`]), and measures stale reads.
//!
//! An operation counts from the earliest time at which it can have begun to the latest at which it can have ended, so
//! uncertain times cannot cause a violation. A write of the setup phase counts as one with an unknown outcome.

use super::evidence::frequent_errors;
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::Fact;
use crate::figures::{counts, figure};
use crate::findings::count;
use crate::register::{self, Access};
use crate::state::State;
use crate::story::{server_name, tell};
use splitbrain_analysis::clients::{ClientLog, Operation, Origin, StaleRead};
use splitbrain_core::clients::OperationKind::{Get, Set};
use splitbrain_core::{Guarantee, Kind, Nanos, Verdict};
use std::collections::BTreeMap;

const GUARANTEE: Guarantee = Guarantee::Linearizable;

pub(crate) const LINEARIZABLE: CheckerInfo = CheckerInfo {
    name: GUARANTEE.name(),
    about: "the register of the clients is linearizable",
    applies: |header| header.plan.clients_use_register(),
    new: || Box::new(AtEnd(judge)),
};

/// Stale reads of one server belong to one anomaly if less than this time lies between them.
const MAX_PAUSE: Nanos = Nanos::secs(2);

fn convert(log: &ClientLog, operation: &Operation) -> register::Operation {
    let source = log.source(operation);
    register::Operation {
        server: source.server,
        access: match operation.value {
            value if operation.kind == Set => Access::Write(value),
            0 => Access::Read(None),
            value => Access::Read(Some(value)),
        },
        begin: operation.begin.0,
        end: Some(operation.end.0),
        since: None,
        at: source.event,
    }
}

/// Returns the successful operations after the setup, and the other writes whose values they have read. The checker
/// `written-values` judges the reads of values that no write explains.
fn operations(log: &ClientLog) -> Vec<register::Operation> {
    let mut operations: Vec<_> = log.successes(Set).map(|write| convert(log, write)).collect();
    let mut uncertain = BTreeMap::new();
    for read in log.successes(Get) {
        let (shown_by, begin) = match log.origin(read.value) {
            Origin::Reported(write) if write.kind != Set || write.outcome == Kind::Fail => continue,
            Origin::Nobody if read.value > 0 => continue,
            Origin::Reported(write) if write.outcome == Kind::Info || Some(write.begin) <= log.judged_from => {
                (write, Some(write.begin))
            }
            Origin::Unreported(started) => (read, Some(started)),
            _ => (read, None),
        };
        operations.push(convert(log, read));
        if let Some(begin) = begin {
            uncertain.entry(read.value).or_insert(register::Operation {
                access: Access::Write(read.value),
                begin: begin.0,
                end: None,
                ..convert(log, shown_by)
            });
        }
    }
    operations.extend(uncertain.into_values());
    operations
}

/// Returns one fact for each period in which a server returned stale values.
fn stale_periods(log: &ClientLog, stale: &mut [StaleRead]) -> Vec<Fact> {
    let server = |stale: &StaleRead| log.source(stale.read).server;
    stale.sort_by_key(|stale| (server(stale), stale.read.begin));
    let periods = stale.chunk_by(|a, b| server(a) == server(b) && b.read.begin - a.read.begin < MAX_PAUSE);
    let describe = |period: &[StaleRead]| {
        let oldest = period.iter().max_by_key(|stale| stale.age())?;
        let title = format!(
            "{} answered {}, with values that had been replaced up to {} before",
            server_name(server(oldest)),
            count(period.len() as u64, "stale read", "stale reads"),
            oldest.age()
        );
        let story = [oldest.replaced_by, oldest.read].map(|operation| convert(log, operation).sentence());
        Some(tell(GUARANTEE, title, story).lasting(period[0].read.begin, period.last()?.read.end))
    };
    periods.filter_map(describe).collect()
}

fn judge(state: &State) -> Verdict {
    let log = &state.clients;
    let operations = operations(log);
    let has_value = |operation: &register::Operation| matches!(operation.access, Access::Read(Some(_)));
    if let Some(defect) = &log.defect {
        return Verdict::unknown(LINEARIZABLE.name, defect.clone());
    } else if !operations.iter().any(has_value) {
        // A wrong template finds no value, which would look like an empty register.
        let errors = frequent_errors(log, log.operations.iter().filter(|operation| operation.kind == Get));
        return Verdict::unknown(LINEARIZABLE.name, format!("no read returned a written value; {errors}"));
    }
    let completed = operations.iter().filter(|operation| operation.end.is_some()).count() as u64;
    let mut stale = log.stale_reads();
    let reads = stale.len() as u64;
    let oldest = stale.iter().map(StaleRead::age).max().unwrap_or_default();
    let summary = format!("{completed} operations, {}", count(reads, "stale read", "stale reads"));
    let mut verdict = register::judge(GUARANTEE, &operations, stale_periods(log, &mut stale), &summary, state);
    verdict.measurements = counts(&[("completed register operations", completed), ("stale reads", reads)]);
    verdict
        .measurements
        .push(figure("stale read age max", oldest.as_secs_f64(), "s"));
    verdict
}
