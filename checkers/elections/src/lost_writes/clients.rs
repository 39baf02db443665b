//! Finds the lost writes of clients, and the servers that have accepted writes that exclude each other.
//!
//! A write to the set is *lost* if a server that accepts writes lacks it at the end, and the contents of this server
//! have stopped changing. A replica that only lags therefore proves no loss. A write to the register is lost if a read
//! shows this after a restart of the only server.

use super::evidence::{Evidence, Loss, Write};
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use crate::story::{sentence, server_name};
use crate::table;
use splitbrain_analysis::clients::{self, ClientFigures, ClientLog, Operation, RegisterDoubt, RegisterLoss};
use splitbrain_core::clients::OperationKind::{Add, Get, Set};
use splitbrain_core::{Guarantee, Verdict};
use std::collections::BTreeSet;

const EXCLUSION: &str = Guarantee::Exclusion.name();
const REMEDY: &str = "add write and read to the plan, because a set shows each lost write";

fn writes<'a>(log: &ClientLog, operations: impl IntoIterator<Item = &'a Operation>) -> Vec<Write> {
    let convert = |operation: &Operation| Write {
        value: operation.value,
        server: log.source(operation).server,
        time: operation.end,
        event: log.source(operation).event,
    };
    operations.into_iter().map(convert).collect()
}

/// Explains why the set cannot tell which writes are lost.
fn obstacle(log: &ClientLog) -> String {
    if let Some(loss) = log.losses().first() {
        let server = loss.read.name();
        format!(
            "{server} lacks acknowledged writes, but its contents were still changing: increase the option recovery"
        )
    } else {
        let failed = log.read_failure().map(|why| format!("; {why}"));
        format!(
            "no server that accepts writes was read at the end{}",
            failed.unwrap_or_default()
        )
    }
}

/// Returns a write that another server acknowledged between two writes of `loss`, and that has survived them.
fn rival(log: &ClientLog, loss: &clients::Loss) -> Option<Write> {
    let own = loss.server?;
    let last_begin = loss.writes.iter().map(|write| write.begin).max()?;
    let rivals = log.additions().filter(|write| {
        let is_between = write.begin > loss.writes[0].end && write.end < last_begin;
        is_between && loss.read.contains(write.value) && log.source(write).server.is_some_and(|server| server != own)
    });
    writes(log, rivals.min_by_key(|write| write.end)).pop()
}

fn of_set(log: &ClientLog, loss: &clients::Loss) -> Loss {
    let name = loss.read.name();
    let duration = loss.read.unchanged_for();
    let text = format!("At the end, {name} accepted writes, and had lacked the lost ones for {duration}");
    let mut proof = vec![sentence(loss.read.event, loss.read.server, text)];
    proof.extend(rival(log, loss).map(|write| write.sentence("which survived")));
    Loss {
        writes: writes(log, loss.writes.iter().copied()),
        place: format!("on {name}"),
        proof,
        allowance: None,
    }
}

fn of_register(
    log: &ClientLog,
    RegisterLoss {
        server,
        writes: lost,
        read,
    }: &RegisterLoss,
) -> Loss {
    let found = match read.value {
        0 => "found the register empty".to_string(),
        value => format!("returned the older value {value}"),
    };
    let text = format!("After a restart of the only server {server}, a read {found}");
    Loss {
        writes: writes(log, lost.iter().copied()),
        place: "in its restart".into(),
        proof: vec![sentence(log.source(read).event, *server, text)],
        allowance: None,
    }
}

fn explain(doubt: RegisterDoubt, log: &ClientLog) -> String {
    let (operation, deed) = match doubt {
        RegisterDoubt::Unread => {
            return "no read of the register succeeded after the last fault, so its data may be lost".into();
        }
        RegisterDoubt::BlindWrite(write) => (write, "replaced a value that it had not read, which can hide a loss"),
        RegisterDoubt::OldValue(read) => (
            read,
            "read an old value and replaced it, so the newer one was lost or late",
        ),
    };
    let source = log.source(operation);
    format!(
        "after a fault, a client on {} (#{}) {deed}: {REMEDY}",
        source.host, source.event.index
    )
}

/// The error says why the run cannot tell which writes are lost.
pub(super) fn evidence(state: &State) -> Result<Evidence, String> {
    let State {
        header,
        clients: log,
        fault_log,
        ..
    } = state;
    if let Some(defect) = &log.defect {
        return Err(defect.clone());
    }
    let faults = ClientFigures::new(header, log, fault_log).faults;
    let span = faults.iter().map(|fault| fault.lost_span).max().unwrap_or_default();
    let figures = vec![figure("lost span max", span.as_secs_f64(), "s")];
    if !header.plan.clients_use_set() {
        // A wrong template finds no value, which would look like a loss.
        if log.successes(Get).all(|read| read.value == 0) {
            return Err("no read returned a written value".into());
        }
        let losses = log
            .register_losses(header, fault_log)
            .map_err(|doubt| explain(doubt, log))?;
        return Ok(Evidence {
            acknowledged: writes(log, log.successes(Set)),
            losses: losses.iter().map(|loss| of_register(log, loss)).collect(),
            holders: "the reads after the faults agree with".into(),
            figures,
        });
    }
    let max_loss = header.plan.deploy.client.as_ref().and_then(|client| client.max_loss);
    let allowance = |loss: &clients::Loss| {
        let id = loss.fault(fault_log)?;
        let of_fault = faults.iter().find(|figures| figures.fault == Some(id))?;
        max_loss.filter(|bound| of_fault.lost_span <= *bound)
    };
    let losses = log.proven_losses(header).ok_or_else(|| obstacle(log))?;
    let losses = losses.iter().map(|loss| Loss {
        allowance: allowance(loss),
        ..of_set(log, loss)
    });
    let writable = log.contents().filter(|read| read.is_writable);
    let holders: BTreeSet<_> = writable.map(|read| read.name()).collect();
    let holders: Vec<_> = holders.into_iter().collect();
    Ok(Evidence {
        acknowledged: writes(log, log.successes(Add)),
        losses: losses.collect(),
        holders: format!("the last read of {} has", holders.join(", ")),
        figures,
    })
}

pub(crate) fn judge_exclusion(state: &State) -> Verdict {
    let log = &state.clients;
    if !log.equal_members().is_empty() {
        return Verdict::not_applicable(EXCLUSION, "several members accept writes without a fault");
    }
    let Some(losses) = log.proven_losses(&state.header) else {
        // The checker `durable-writes` gives the same reason, unless its guarantee is not promised.
        return state.no_evidence_verdict(
            EXCLUSION,
            Guarantee::Exclusion,
            "the run cannot tell which writes are lost",
        );
    };
    if !log.additions().any(|write| log.source(write).server.is_some()) {
        return Verdict::not_applicable(EXCLUSION, "the clients cannot tell which server answers");
    }
    let judge = |loss: &clients::Loss| {
        let loser = loss.server?;
        let winner = server_name(rival(log, loss)?.server);
        let lost = of_set(log, loss);
        let mut found = lost.fact(Guarantee::Exclusion).of_kind(table::Kind::RivalWrites);
        found.title = format!(
            "{loser} and {winner} both acknowledged writes, and {} lacks those of {loser}",
            loss.read.name()
        );
        Some(lost.judge(found, state))
    };
    let anomalies: Vec<_> = losses.iter().filter_map(judge).collect();
    let summary = match anomalies.len() {
        0 => "no server lost writes while another one acknowledged writes".to_string(),
        n => format!(
            "two servers acknowledged writes that exclude each other in {}",
            count(n as u64, "period", "periods")
        ),
    };
    Verdict::new(EXCLUSION, summary, anomalies)
}
