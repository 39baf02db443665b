//! Checks how long the clients could not write: after each fault, and after the last one was healed.
//!
//! A time without a success counts against the system only as far as a client has tried to write in it.
use super::evidence::frequent_errors;
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::{Fact, fact};
use crate::figures::figure;
use crate::state::State;
use splitbrain_analysis::clients::{ClientFigures, FaultFigures, Gap, Operation};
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

/// Longest time from the end of a failed write to the next attempt of a client at a high rate.
const RETRY_DELAY: Nanos = Nanos::millis(150);

fn attempted_time(state: &State, gap: Gap) -> Nanos {
    let timeout = state
        .header
        .plan
        .deploy
        .client
        .clone()
        .unwrap_or_default()
        .operation_timeout();
    state.clients.attempted_time(gap, RETRY_DELAY, timeout * 3)
}

fn describe(state: &State, gap: Gap, guarantee: Guarantee, title: String) -> Fact {
    let log = &state.clients;
    let to = gap.from + gap.duration;
    let attempts = log
        .attempts()
        .filter(|attempt| attempt.end > gap.from && attempt.begin < to);
    let event = |operation: Option<&Operation>| operation.map(|operation| log.source(operation).event);
    let evidence: Vec<_> = event(attempts.clone().next())
        .into_iter()
        .chain(event(attempts.clone().next_back()))
        .collect();
    let story = vec![format!("In this time, {}.", frequent_errors(log, attempts))];
    fact(guarantee, title, story, &evidence, &[]).lasting(gap.from, to)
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
            describe(state, gap, Guarantee::Outage, title).judge(state)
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

fn recovery(state: &State) -> Verdict {
    let unknown = |why: &str| state.no_evidence_verdict(RECOVERY.name, Guarantee::Recovery, why);
    let log = &state.clients;
    let plan = &state.header.plan;
    let (Some(began), Some(stopped)) = (state.phases.get(&RunPhase::Recovery), log.stopped_at) else {
        return unknown("the run ended before the end of the recovery phase");
    };
    let acknowledged = log
        .operations
        .iter()
        .filter(|operation| operation.is_acknowledged() && operation.end > began.time)
        .map(|operation| operation.end);
    let probes = log.contents().filter(|read| read.is_writable).map(|read| read.began);
    let gap = Gap {
        duration: stopped - began.time,
        from: began.time,
        ended: false,
    };
    // The default bound of a plan that names no time is only a limit of patience.
    let is_planned = plan.deploy.failure_timeout.is_some() || plan.options.contains_key(RECOVERY.name);
    let bound = state
        .max_recovery_time()
        .filter(|bound| is_planned && gap.duration >= *bound);
    let first = acknowledged.min();
    let has_tried = || attempted_time(state, gap) * 10 > gap.duration * 9 && state.recovery_obstacle().is_none();
    if let Some(bound) = bound.filter(|_| first.is_none() && has_tried()) {
        let title = format!("no write was acknowledged within {bound} after all faults were healed");
        let found = describe(state, gap, Guarantee::Recovery, title.clone());
        return Verdict::new(RECOVERY.name, title, vec![found.judge(state)]);
    }
    let Some(time) = first.or(probes.min()).map(|time| time - began.time) else {
        return unknown(
            "no write was acknowledged after all faults were healed: a slow system needs the option recovery",
        );
    };
    let mut verdict = Verdict::new(
        RECOVERY.name,
        format!("a write was acknowledged {time} after all faults were healed"),
        Vec::new(),
    );
    verdict.measurements.push(figure("recovery", time.as_secs_f64(), "s"));
    verdict
}

fn judge_recovery(state: &State) -> Verdict {
    let mut verdict = recovery(state);
    if state.clients.equal_members().is_empty() {
        verdict.measurements.extend(crate::recovery::availability(state));
    }
    verdict
}
