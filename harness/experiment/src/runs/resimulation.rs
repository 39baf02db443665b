//! Simulates a stored run again, to see the messages that its history lacks.
//!
//! One seed gives one history. Each event of the repetition is compared with the stored event, so the messages belong
//! to the stored run.
use crate::backends::create_simulator;
use crate::error::Error;
use crate::harness::registry::Registry;
use crate::runs::event_loop::run_event_loop;
use crate::runs::resolved_plan::ResolvedPlan;
use splitbrain_core::history::History;
use splitbrain_core::host::LARGE_CLUSTER_THRESHOLD;
use splitbrain_core::{Body, Environment, Epoch, Event, Guarantee, Header, Nanos, Plan, Verdict};
use splitbrain_protocols::registry::ProtocolKind;
use splitbrain_report::Vote;
use splitbrain_sim::TracedMessage;
use std::cell::Cell;

/// Time before the first of two elections in which their votes are searched.
const VOTING_TIME: Nanos = Nanos::secs(3);
/// Limits the memory for the messages among which votes are searched.
const MAX_VOTING_MESSAGES: usize = 200_000;

/// Returns at most `max` messages that were sent in a time window. The simulation continues until the time `until`.
/// Fails if it differs from the stored history before this time.
pub fn traced_messages(
    registry: &Registry,
    protocol: ProtocolKind,
    history: &History,
    (from, to): (Nanos, Nanos),
    until: Nanos,
    max: usize,
) -> Result<impl Iterator<Item = TracedMessage> + use<>, Error> {
    let header = &history.header;
    let plan = &history.header.plan;
    let changed = || Error::usage_error("this version of splitbrain does not repeat the stored run: run it again");
    crate::plan_file::validate_plan(plan).map_err(Error::usage_error)?;
    let plan = &Plan {
        seed: Some(header.seed),
        ..plan.clone()
    };
    let ResolvedPlan {
        plan: model,
        system,
        mut nemesis,
        ..
    } = registry.resolve(plan.clone())?;
    if header.hosts != system.hosts(&model) {
        return Err(changed());
    }
    let header = &Header {
        plan: Plan {
            seed: header.plan.seed,
            ..model
        },
        ..header.clone()
    };
    let mut world = create_simulator(protocol, plan, header, None);
    world.trace_messages(from..=to, max);
    let mut stored = history.events.iter();
    let differs = Cell::new(false);
    let is_late = Cell::new(false);
    let mut compare = |event: Event| {
        is_late.set(event.time > until);
        differs.set(differs.get() || (!is_late.get() && stored.next() != Some(&event)));
        Ok(())
    };
    let stop_reason = || (differs.get() || is_late.get()).then(String::new);
    let operations = system.manifest().operations;
    run_event_loop(header, operations, &mut world, &mut nemesis, &mut compare, &stop_reason);
    match differs.get() {
        true => Err(changed()),
        false => Ok(world.into_traced_messages()),
    }
}

/// Returns the votes that arrived before two hosts first led in one epoch. Returns `None` if the history has votes or
/// no such anomaly, or if the run cannot be repeated.
pub fn missing_votes(registry: &Registry, history: &History, verdicts: &[Verdict]) -> Option<Vec<Vote>> {
    let header = &history.header;
    let mut anomalies = verdicts.iter().flat_map(|verdict| &verdict.anomalies);
    let anomaly = anomalies.find(|anomaly| anomaly.guarantee.family() == Guarantee::LeaderPerEpoch)?;
    let has_votes = history
        .events
        .iter()
        .any(|event| matches!(event.body, Body::Voted { .. }));
    if has_votes || header.plan.environment != Environment::Sim || header.hosts.len() > LARGE_CLUSTER_THRESHOLD {
        return None;
    }
    let protocol = registry.protocol(&header.plan.system)?;
    let decode = protocol.definition().granted_vote?;
    let window = (anomaly.from - VOTING_TIME, anomaly.to);
    let messages = traced_messages(registry, protocol, history, window, anomaly.to, MAX_VOTING_MESSAGES).ok()?;
    let vote = |message: TracedMessage| {
        Some(Vote {
            time: message.sent,
            voter: message.from,
            candidate: message.to,
            epoch: Epoch(decode(&message.bytes)?),
        })
    };
    let has_arrived = |message: &TracedMessage| message.arrived.is_some_and(|time| time <= anomaly.to);
    Some(messages.filter(has_arrived).filter_map(vote).collect())
}
