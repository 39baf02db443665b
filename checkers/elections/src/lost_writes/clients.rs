//! Finds the lost writes of clients, and the servers that have accepted writes that exclude each other.
//!
//! A write is *lost* if a server that accepts writes lacks it at the end, and the contents of this server have stopped
//! changing. A replica that only lags therefore proves no loss.
use super::evidence::{Evidence, Lost};
use crate::facts::fact;
use crate::figures::figure;
use crate::findings::count;
use crate::state::State;
use crate::table;
use splitbrain_analysis::clients::{ClientFigures, Loss, Operation};
use splitbrain_core::{Guarantee, Name, Verdict};
use std::collections::BTreeSet;

const EXCLUSION: &str = Guarantee::Exclusion.name();

/// Explains why the run cannot tell which writes are lost.
fn obstacle(state: &State) -> String {
    let log = &state.clients;
    if let Some(defect) = &log.defect {
        defect.clone()
    } else if let Some(loss) = log.losses().first() {
        format!(
            "{} lacks acknowledged writes, but its contents were still changing: increase the option recovery",
            loss.read.name()
        )
    } else {
        let failed = log.failed_reads().next();
        let failed = failed.map(|read| {
            format!(
                "; the read of {} failed: {}",
                read.name(),
                read.error.as_deref().unwrap_or("")
            )
        });
        format!(
            "no server that accepts writes was read at the end{}",
            failed.unwrap_or_default()
        )
    }
}

/// Returns a write that another server acknowledged between two writes of `loss`, and that has survived them.
fn rival<'a>(state: &'a State, loss: &Loss) -> Option<(Name, &'a Operation)> {
    let own = loss.server?;
    let first_end = loss.writes[0].end;
    let last_begin = loss.writes.iter().map(|write| write.begin).max()?;
    let between = state
        .clients
        .additions()
        .filter(|write| write.begin > first_end && write.end < last_begin);
    let survivors = between.filter(|write| loss.read.contains(write.value));
    let by_others = survivors.filter_map(|write| {
        Some((
            state.clients.source(write).server.filter(|server| *server != own)?,
            write,
        ))
    });
    by_others.min_by_key(|(_, write)| write.end)
}

fn describe(state: &State, loss: &Loss, guarantee: Guarantee, title: String) -> Lost {
    let (from, to) = loss.period();
    let log = &state.clients;
    let [first, last] = [0, loss.writes.len() - 1].map(|n| loss.writes[n]);
    let told = |write: &Operation| {
        let source = log.source(write);
        format!(
            "{}, from a client on {} (#{})",
            write.value, source.host, source.event.index
        )
    };
    let mut story = vec![format!("The first lost write was {}.", told(first))];
    story.extend((first != last).then(|| format!("The last lost write was {}.", told(last))));
    let mut evidence = vec![log.source(first).event, log.source(last).event, loss.read.event];
    let mut hosts: Vec<_> = loss.server.into_iter().chain(loss.read.server).collect();
    if let Some((server, write)) = rival(state, loss) {
        story.push(format!(
            "Meanwhile, {server} acknowledged a write that survived: {}.",
            told(write)
        ));
        evidence.push(log.source(write).event);
        hosts.push(server);
    }
    story.push(format!(
        "At the end, {} accepted writes, and had lacked the lost ones for {} (#{}).",
        loss.read.name(),
        loss.read.unchanged_for(),
        loss.read.event.index
    ));
    Lost {
        fact: fact(guarantee, title, story, &evidence, &hosts).lasting(from, to),
        server: loss.server,
        suspects: hosts,
        acknowledged: loss.writes.iter().map(|write| write.end).collect(),
    }
}

/// The error says why the run cannot tell which writes are lost.
pub(super) fn evidence(state: &State) -> Result<Evidence, String> {
    let log = &state.clients;
    let losses = log.proven_losses(&state.header).ok_or_else(|| obstacle(state))?;
    let figures = ClientFigures::new(&state.header, log, &state.fault_log).faults;
    let bound = state
        .header
        .plan
        .deploy
        .client
        .as_ref()
        .and_then(|client| client.max_loss);
    let group = |loss: &Loss| {
        let server = loss.server.map_or("the database".into(), |server| server.to_string());
        let (from, to) = loss.period();
        let writes = count(loss.writes.len() as u64, "write", "writes");
        let title = format!("{writes} that {server} acknowledged within {} got lost", to - from);
        let fault = loss.fault(&state.fault_log);
        let of_fault = figures.iter().find(|figures| figures.fault == fault && fault.is_some());
        let mut lost = describe(state, loss, Guarantee::DurableWrites, title);
        if let Some(bound) = bound.filter(|bound| of_fault.is_some_and(|figures| figures.lost_span <= *bound)) {
            lost.fact.kind = table::Kind::AllowedLoss;
            lost.fact.title += &format!("; max-loss allows {bound}");
        }
        lost
    };
    let acknowledged: Vec<_> = log.additions().map(|addition| addition.end).collect();
    let lost_count = losses.iter().flat_map(|loss| &loss.writes).count();
    let all = count(acknowledged.len() as u64, "acknowledged write", "acknowledged writes");
    let holders: BTreeSet<_> = log
        .contents()
        .filter(|read| read.is_writable)
        .map(|read| read.name())
        .collect();
    let span = figures
        .iter()
        .map(|figures| figures.lost_span)
        .max()
        .unwrap_or_default();
    Ok(Evidence {
        acknowledged,
        lost_count,
        groups: losses.iter().map(group).collect(),
        summary: match lost_count {
            0 => format!(
                "each of the {all} is on {}",
                holders.into_iter().collect::<Vec<_>>().join(", ")
            ),
            _ => format!("{lost_count} of {all} were lost"),
        },
        figures: vec![figure("lost span max", span.as_secs_f64(), "s")],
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
    let anomalies: Vec<_> = losses
        .iter()
        .filter_map(|loss| {
            let loser = loss.server?;
            let (winner, _) = rival(state, loss)?;
            let title = format!(
                "{loser} and {winner} both acknowledged writes, and {} lacks those of {loser}",
                loss.read.name()
            );
            let mut lost = describe(state, loss, Guarantee::Exclusion, title);
            lost.fact.kind = table::Kind::RivalWrites;
            Some(lost.judge(state))
        })
        .collect();
    let summary = match anomalies.len() {
        0 => "no server lost writes while another one acknowledged writes".to_string(),
        n => format!(
            "two servers acknowledged writes that exclude each other in {}",
            count(n as u64, "period", "periods")
        ),
    };
    Verdict::new(EXCLUSION, summary, anomalies)
}
