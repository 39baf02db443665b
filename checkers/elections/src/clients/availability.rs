//! Checks how long the clients could not write: after each fault, and after the last one was healed.
//!
//! A time without a success counts against the system only as far as a client has tried to write in it.
use super::evidence::frequent_errors;
use crate::checker::{AtEnd, CheckerInfo};
use crate::client_attempts::{attempted_time, attempts, evidence};
use crate::facts::fact;
use crate::figures::figure;
use crate::gap::Sign;
use crate::recovery;
use crate::state::State;
use splitbrain_analysis::clients::{ClientFigures, FaultFigures, Gap};
use splitbrain_core::event::RunPhase;
use splitbrain_core::{Guarantee, Nanos, Verdict};

pub(crate) const OUTAGE: CheckerInfo = CheckerInfo {
    name: Guarantee::Outage.name(),
    about: "no time without an acknowledged write exceeds the key max-outage of the clients",
    applies: |header| header.plan.deploy.has_clients(),
    new: || Box::new(AtEnd(judge_outage)),
};

pub(crate) const RECOVERY: CheckerInfo = CheckerInfo {
    name: Guarantee::Recovery.name(),
    about: "a write is acknowledged within the promised time after all faults are healed",
    applies: |_| true,
    new: || Box::new(AtEnd(judge_recovery)),
};

fn describe_errors(from: Nanos, to: Nanos, state: &State) -> String {
    let log = &state.clients;
    format!("In this time, {}.", frequent_errors(log, attempts(from, to, log)))
}

fn judge_outage(state: &State) -> Verdict {
    if state.clients.judged_from.is_none() {
        return Verdict::not_applicable(OUTAGE.name, "the run ended in the setup phase");
    }
    let mut faults = ClientFigures::new(&state.header, &state.clients, &state.fault_log).faults;
    let longest = |gap: fn(&FaultFigures) -> Option<Gap>| faults.iter().filter_map(gap).map(|gap| gap.duration).max();
    let writes = longest(|fault| Some(fault.write_outage)).unwrap_or_default();
    let reads = longest(|fault| fault.read_outage);
    let bound = state
        .header
        .plan
        .deploy
        .client
        .as_ref()
        .and_then(|client| client.max_outage);
    faults.retain(|fault| bound.is_some_and(|bound| fault.write_outage.duration > bound));
    // The last fault that shares a gap with the time before the first one names it.
    faults.sort_by_key(|fault| (fault.write_outage.from, fault.fault.is_none()));
    faults.dedup_by_key(|fault| fault.write_outage);
    let proven = faults
        .iter()
        .filter(|fault| Some(attempted_time(state, fault.write_outage)) > bound);
    let anomalies: Vec<_> = proven
        .map(|fault| {
            let gap = fault.write_outage;
            let bound = bound.unwrap_or_default();
            let title = format!(
                "no write was acknowledged for {} ({}), and max-outage is {bound}",
                gap.duration, fault.description
            );
            let from = gap.from;
            let to = gap.from + gap.duration;
            let story = vec![describe_errors(from, to, state)];
            let found = fact(
                Guarantee::Outage,
                title,
                story,
                &evidence(from, to, &state.clients),
                &[],
            );
            found.lasting(from, to).judge(state)
        })
        .collect();
    let summary = format!("the longest time without an acknowledged write was {writes}");
    let mut verdict = match anomalies.is_empty() && !faults.is_empty() {
        true => Verdict::unknown(
            OUTAGE.name,
            format!(
                "{summary}, but no client tried to write in a part of it: add clients, or increase the rate; \
                the key hosts in [deploy.client] keeps them away from the faults of the servers"
            ),
        ),
        false => Verdict::new(OUTAGE.name, summary, anomalies),
    };
    verdict
        .measurements
        .push(figure("write outage max", writes.as_secs_f64(), "s"));
    verdict
        .measurements
        .extend(reads.map(|reads| figure("read outage max", reads.as_secs_f64(), "s")));
    verdict
}

/// Returns the time from the start of the recovery phase to the first sign that writes succeed.
fn recovery_time(state: &State) -> Result<Nanos, String> {
    let log = &state.clients;
    let (Some(began), Some(_)) = (state.phases.get(&RunPhase::Recovery), log.stopped_at) else {
        return Err("the run ended before the end of the recovery phase".into());
    };
    let writes = log.operations.iter().filter(|operation| operation.is_acknowledged());
    let first = writes.map(|write| write.end).filter(|end| *end > began.time).min();
    let probes = log.contents().filter(|read| read.is_writable).map(|read| read.began);
    let why = "no write was acknowledged after all faults were healed: a slow system needs the option recovery";
    Ok(first.or(probes.min()).ok_or(why)? - began.time)
}

fn judge_recovery(state: &State) -> Verdict {
    let time = recovery_time(state);
    let summary = |time| format!("a write was acknowledged {time} after all faults were healed");
    let mut verdict = recovery::verdict(&[Sign::Clients], time.clone().map(summary), state);
    for found in &mut verdict.anomalies {
        found.explanation.push(describe_errors(found.from, found.to, state));
    }
    verdict
        .measurements
        .extend(time.map(|time| figure("recovery", time.as_secs_f64(), "s")));
    if state.clients.equal_members().is_empty() {
        verdict.measurements.extend(recovery::availability(state));
    }
    verdict
}
