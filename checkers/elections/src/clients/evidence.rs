//! Checks that the clients have reached the database, so that the other verdicts rest on real operations.
use crate::checker::{AtEnd, CheckerInfo};
use crate::figures::counts;
use crate::state::State;
use splitbrain_analysis::clients::{ClientLog, Operation};
use splitbrain_core::clients::OperationGroup;
use splitbrain_core::{Kind, Verdict, name};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CLIENTS: CheckerInfo = CheckerInfo {
    name: "clients",
    about: "the clients of a database have written to it and read from it",
    applies: |header| header.plan.deploy.has_clients(),
    new: || Box::new(AtEnd(judge)),
};

const QUOTED_ERRORS: usize = 3;

/// Quotes the most frequent errors of `operations`.
pub(super) fn frequent_errors<'a>(log: &'a ClientLog, operations: impl Iterator<Item = &'a Operation>) -> String {
    let mut counts = BTreeMap::new();
    for error in operations.filter_map(|operation| log.source(operation).error.as_ref()) {
        *counts.entry(error).or_insert(0) += 1;
    }
    let mut errors: Vec<_> = counts.into_iter().collect();
    // An answer of a server explains more than a port that is closed.
    errors.sort_by_key(|(error, count)| (error.starts_with(OperationGroup::NO_CONNECTION), Reverse(*count)));
    let quoted: Vec<_> = errors
        .iter()
        .take(QUOTED_ERRORS)
        .map(|(error, _)| format!("'{error}'"))
        .collect();
    if quoted.is_empty() {
        "no client reported an error".into()
    } else {
        format!("the errors were {}", quoted.join(", "))
    }
}

fn judge(state: &State) -> Verdict {
    let log = &state.clients;
    let of_kind = |is_write| {
        log.operations
            .iter()
            .filter(move |operation| operation.kind.is_write() == is_write)
    };
    let [writes, reads] = [true, false].map(|is_write| {
        of_kind(is_write)
            .filter(|operation| operation.outcome == Kind::Ok)
            .count()
    });
    if let Some(defect) = &log.defect {
        return Verdict::unknown(CLIENTS.name, defect.clone());
    } else if writes == 0 {
        // A writer of the register sends nothing while its reads hang.
        let errors = frequent_errors(log, of_kind(of_kind(true).next().is_some()));
        return Verdict::unknown(
            CLIENTS.name,
            format!("no write was acknowledged; {errors}: check the address and the account"),
        );
    }
    let mut summary = format!(
        "{writes} writes and {reads} reads succeeded from {}",
        name::format_list(log.hosts())
    );
    let members = log.equal_members();
    if !members.is_empty() {
        summary += &format!(
            "; {} all accept writes, so only their data is judged",
            name::format_list(members)
        );
    }
    let servers = |only_ok: bool| {
        let operations = log
            .operations
            .iter()
            .filter(|operation| !only_ok || operation.outcome == Kind::Ok);
        operations
            .filter_map(|operation| log.source(operation).server)
            .collect::<BTreeSet<_>>()
    };
    let silent = &servers(false) - &servers(true);
    let client = state.header.plan.deploy.client.as_ref();
    if !silent.is_empty() && client.is_none_or(|client| client.is_direct()) {
        summary += &format!("; no operation succeeded on {}", name::format_list(silent));
    }
    let mut verdict = Verdict::new(CLIENTS.name, summary, Vec::new());
    let unknown = of_kind(true)
        .filter(|operation| operation.outcome == Kind::Info)
        .count();
    verdict.measurements = counts(&[
        ("acknowledged writes", writes as u64),
        ("writes with an unknown outcome", unknown as u64),
        ("successful reads", reads as u64),
    ]);
    verdict
}
