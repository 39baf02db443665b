//! Converts the faults of a history back to a script.
//!
//! A seed gives the same faults in all releases. Builds before the first release drew other faults, and stored no
//! schedule, so only the history tells which faults such a run had.
//!
//! Caveat: a script selects the sides of a partition by a seed, so this module tries seeds until the sides match. In a
//! large cluster it may find none. The partition then keeps its shape, but gets other sides.
use crate::leader_targeting::LeaderTargeting;
use crate::ledger::Ledger;
use crate::pending_fault::{LEADER_TIMEOUT, PendingFault, fault_rng};
use crate::schedule::PlannedFault;
use crate::topology::Topology;
use crate::{Nemesis, faults::Streams};
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::event::{FaultStep, Kind, RunPhase, TargetMatch};
use splitbrain_core::fault::{PartitionShape, Target};
use splitbrain_core::machines::{ALL_UNITS, EACH_UNIT};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Action, Body, Command, Environment, FaultKind, History, Nanos};
use std::collections::BTreeMap;

/// Number of seeds that are tried for the sides of one partition.
const SEEDS_PER_PARTITION: u32 = 5_000;
/// Largest difference between the planned and the recorded duration of the same fault.
const TOLERANCE: Nanos = Nanos::millis(100);

/// Returns the recorded faults of a run as a script, if the seed of the run no longer draws these faults.
pub fn faults_that_seed_lost(history: &History) -> Option<Vec<ScheduledFault>> {
    let header = &history.header;
    if header.harness.is_some() || header.plan.faults.kinds.is_empty() {
        return None;
    }
    let recorded = recorded_faults(history);
    let random = header.plan.with(|plan| {
        plan.script = Vec::new();
        plan.upgrade_to = None;
    });
    let nemesis = Nemesis::new(&random, header.seed, &header.hosts).ok()?;
    let is_recorded = |planned: ScheduledFault| {
        recorded.iter().any(|fault| {
            let lasting = planned.lasting.min(header.plan.time_limit.since(fault.at));
            fault.fault == planned.fault.family()
                && (planned.at.since(TOLERANCE)..=planned.at + LEADER_TIMEOUT).contains(&fault.at)
                && Nanos(fault.lasting.0.abs_diff(lasting.0)) <= TOLERANCE
        })
    };
    let is_drawn = nemesis.into_planned_faults().next().is_some_and(is_recorded);
    (!is_drawn && !recorded.is_empty()).then_some(recorded)
}

/// Returns a script that injects the faults of `history` at the same times and on the same hosts. On real hosts, an
/// election has a different winner in each run, so a fault that hit the leader targets the leader again.
pub fn recorded_faults(history: &History) -> Vec<ScheduledFault> {
    let header = &history.header;
    let topology = Topology::of_plan(&header.plan, &header.hosts);
    let mut start = Nanos::ZERO;
    let mut script = BTreeMap::new();
    let mut healed = Vec::new();
    for event in &history.events {
        let at = event.time.since(start);
        match &event.body {
            Body::Phase {
                phase: RunPhase::Faults,
            } => start = event.time,
            Body::Fault(step) if event.kind == Kind::Invoke && at < header.plan.time_limit => {
                let unhealed = ScheduledFault::new(step.kind.family(), at, header.plan.time_limit - at);
                script.extend(with_action(unhealed, step, &topology, header.seed).map(|entry| (step.fault, entry)));
            }
            // The duration of a fault counts from the confirmation of its injection.
            Body::Fault(step) if event.kind == Kind::Ok => healed.push((step.fault, event.time)),
            Body::Heal(step) if event.kind == Kind::Invoke => {
                let injected = healed.extract_if(.., |(fault, _)| *fault == step.fault).last();
                if let Some((entry, (_, injected))) = script.get_mut(&step.fault).zip(injected) {
                    entry.lasting = event.time.since(injected).max(Nanos::millis(1));
                }
            }
            Body::Aim {
                fault,
                target: Target::Leader,
                hit: TargetMatch::Hit,
                ..
            } if header.plan.environment != Environment::Sim => {
                if let Some(entry) = script.get_mut(fault) {
                    let process = entry.target.as_ref().and_then(|target| target.split_process_name().1);
                    let target = process.map_or(Target::Leader, |process| Target::Process(process, None));
                    *entry = entry.clone().with_target(target);
                }
            }
            _ => {}
        }
    }
    script.into_values().collect()
}

/// Sets the hosts and the parameters of `entry` from the recorded action. Returns `None` for an action that no script
/// entry causes, such as a request to the fencing device.
fn with_action(mut entry: ScheduledFault, step: &FaultStep, topology: &Topology, seed: u64) -> Option<ScheduledFault> {
    (entry.target, entry.hosts) = match step.targets.as_slice() {
        [host] => (Some(Target::Host(*host)), Vec::new()),
        hosts => (Some(Target::One), hosts.to_vec()),
    };
    match step.action {
        Action::Fence { .. } => return None,
        Action::Block { ref links } if step.description.split(':').next() == Some(crate::faults::CUT) => {
            entry = entry.with_cut(links.to_vec())
        }
        Action::Block { .. } => return Some(with_sides(entry, step, topology, seed)),
        Action::Kill { unsynced, .. } if step.kind == FaultKind::Disk => entry.unsynced = Some(unsynced),
        Action::Shape { shape, .. } => entry.packets = Some(shape),
        Action::Clock { skew, .. } => entry.clock = Some(skew),
        Action::Disk { disk, .. } => entry.disk = Some(disk),
        Action::Signal {
            process,
            signal: ProcessSignal::Kill | ProcessSignal::Stop | ProcessSignal::Terminate,
            ..
        } if ![ALL_UNITS, EACH_UNIT].contains(&process.as_str()) => {
            entry = entry.with_target(Target::Process(process, step.targets.first().copied()))
        }
        _ => {}
    }
    Some(entry)
}

/// Finds a target and a seed with which the partition blocks the recorded links.
fn with_sides(entry: ScheduledFault, step: &FaultStep, topology: &Topology, run_seed: u64) -> ScheduledFault {
    let named = step.description.split(':').next().and_then(|name| name.parse().ok());
    let entry = ScheduledFault {
        shape: named.or(Some(PartitionShape::IsolateOne)),
        ..entry
    };
    let action = |entry: &ScheduledFault| {
        let planned = PlannedFault::from_entry(entry, topology, &mut Streams::new(run_seed)).ok()?;
        let pending = PendingFault::new(planned, 0, fault_rng(run_seed, entry.seed?), Nanos::ZERO);
        let ledger = &mut Ledger::default();
        let leaders = &mut LeaderTargeting::default();
        match pending.decide(topology, ledger, leaders, Default::default(), &mut Vec::new())? {
            Command::Inject(step) => Some(step.action),
            _ => None,
        }
    };
    let variants = [
        entry.clone(),
        entry.clone().with_target(Target::One),
        entry.clone().with_target(Target::All),
    ];
    let with_seed = |seed| {
        variants.clone().map(|entry| ScheduledFault {
            seed: Some(seed),
            ..entry
        })
    };
    let mut tried = (1..=SEEDS_PER_PARTITION).flat_map(with_seed);
    let exact = tried.find(|entry| action(entry).as_ref() == Some(&step.action));
    let possible = || with_seed(1).into_iter().find(|entry| action(entry).is_some());
    exact.or_else(possible).unwrap_or(entry)
}
