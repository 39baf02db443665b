//! Describes the lost writes of clients that have only a register.
use super::evidence::{Evidence, Lost};
use crate::facts::fact;
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use splitbrain_analysis::clients::{ClientLog, Operation, RegisterDoubt, RegisterLoss};
use splitbrain_core::clients::OperationKind;
use splitbrain_core::{Guarantee, Nanos};

const REMEDY: &str = "add write and read to the plan, because a set shows each lost write";

fn explain(doubt: RegisterDoubt, log: &ClientLog) -> String {
    let client = |operation: &Operation| {
        let source = log.source(operation);
        format!("a client on {} (#{})", source.host, source.event.index)
    };
    match doubt {
        RegisterDoubt::Unread => {
            "no read of the register succeeded after the last fault, so its data may be lost".into()
        }
        RegisterDoubt::BlindWrite(write) => format!(
            "after a fault, {} replaced a value that it had not read, which can hide a loss: {REMEDY}",
            client(write)
        ),
        RegisterDoubt::OldValue(read) => format!(
            "after a fault, {} read an old value and replaced it, so the newer one was lost or late: {REMEDY}",
            client(read)
        ),
    }
}

fn describe(loss: &RegisterLoss, log: &ClientLog) -> Lost {
    let RegisterLoss { server, writes, read } = loss;
    let first = writes[0];
    let last = writes[writes.len() - 1];
    let event = |operation| log.source(operation).event;
    let found = match read.value {
        0 => "found the register empty".to_string(),
        value => format!("returned the older value {value}"),
    };
    let story = vec![
        format!(
            "{server} acknowledged the value {} (#{}).",
            last.value,
            event(last).index
        ),
        format!("After a restart of {server}, a read {found} (#{}).", event(read).index),
        "No other host had the data, and no later read returned this write.".to_string(),
    ];
    let lost = count(writes.len() as u64, "write", "writes");
    let title = format!("{lost} that {server} acknowledged got lost in its restart");
    let evidence = [event(last), event(read)];
    Lost {
        fact: fact(Guarantee::DurableWrites, title, story, &evidence, &[*server]).lasting(first.end, read.end),
        server: Some(*server),
        suspects: vec![*server],
        acknowledged: writes.iter().map(|write| write.end).collect(),
    }
}

/// The error says why the run cannot tell whether writes are lost.
pub(super) fn evidence(state: &State) -> Result<Evidence, String> {
    let log = &state.clients;
    if let Some(defect) = &log.defect {
        return Err(defect.clone());
    } else if log.successes(OperationKind::Get).all(|read| read.value == 0) {
        // A wrong template finds no value, which would look like a loss.
        return Err("no read returned a written value".into());
    }
    let losses = log.register_losses(&state.header, &state.fault_log);
    let losses = losses.map_err(|doubt| explain(doubt, log))?;
    let acknowledged: Vec<Nanos> = log.successes(OperationKind::Set).map(|write| write.end).collect();
    let all = count(acknowledged.len() as u64, "acknowledged write", "acknowledged writes");
    let lost_count = losses.iter().map(|loss| loss.writes.len()).sum();
    let spans = losses
        .iter()
        .map(|loss| loss.writes[loss.writes.len() - 1].end - loss.writes[0].end);
    Ok(Evidence {
        acknowledged,
        lost_count,
        groups: losses.iter().map(|loss| describe(loss, log)).collect(),
        summary: match lost_count {
            0 => format!("no read after a fault showed a loss among the {all}"),
            _ => format!("{lost_count} of {all} were lost"),
        },
        figures: vec![figure(
            "lost span max",
            spans.max().unwrap_or_default().as_secs_f64(),
            "s",
        )],
    })
}
