//! Schedule of all faults: the scripted faults of the plan, and random faults.
//!
//! Random faults come in rounds. Each round contains each requested kind once, in random order. The first fault targets
//! the leader. If a kind had no effect, it is repeated before the next round. Until each kind had an effect, faults
//! may use shorter intervals. While two or more kinds are missing, faults prefer one host or a minority.
use crate::applicability::FaultScope;
use crate::catalog::Catalog;
use crate::faults::{self, Fault, Streams};
use crate::topology::Topology;
use rand::RngExt;
use rand::seq::SliceRandom;
use splitbrain_core::fault::{FaultKind, Grudge, Target};
use splitbrain_core::plan::ScheduledFault;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Nanos, Plan};
use std::collections::{BTreeSet, VecDeque};

/// Maximum number of additional rounds for kinds of fault that had no effect.
const MAX_RETRIES: u32 = 8;

pub(crate) struct PlannedFault {
    /// Time from the start of the faults phase to the injection.
    pub(crate) at: Nanos,
    /// Time from the confirmation of the injection to the healing.
    pub(crate) lasting: Nanos,
    pub(crate) scope: FaultScope,
    pub(crate) target: Target,
    /// Whether the fault selects any host instead of waiting for a leader.
    pub(crate) accepts_any_host: bool,
    pub(crate) fault: Box<dyn Fault>,
}

/// Scheduled faults in order of time.
pub(crate) struct Schedule {
    script: VecDeque<PlannedFault>,
    random: Option<Random>,
    /// Latest start of a random fault. Later faults would often still be active at the end of the faults phase.
    last: Nanos,
}

struct Random {
    streams: Streams,
    catalog: Catalog,
    every: Nanos,
    lasting: Nanos,
    last: Nanos,
    next_at: Nanos,
    kinds: Vec<FaultKind>,
    /// Remaining kinds of the current round. The last element is the next kind.
    round: Vec<FaultKind>,
    is_first: bool,
    retries: u32,
}

impl Schedule {
    /// Creates the schedule. Returns an error if a fault in `plan` is not possible on the hosts.
    pub(crate) fn new(plan: &Plan, seed: u64, topology: &Topology) -> Result<Schedule, String> {
        let mut streams = Streams::new(seed);
        let mut script = Vec::new();
        for (n, scripted) in plan.script.iter().enumerate() {
            let planned = self::scripted(scripted, plan.time_limit, topology, &mut streams);
            script.push(planned.map_err(|why| format!("script fault {}: {why}", n + 1))?);
        }
        script.sort_by_key(|planned| planned.at);
        let last = Nanos(plan.time_limit.0 / 10 * 9);
        let catalog = Catalog::new(&plan.faults, topology)?;
        if !catalog.is_empty() && plan.faults.every == Nanos::ZERO {
            return Err("faults.every must be positive: it is the mean time between injections".to_string());
        }
        let random = (!catalog.is_empty()).then(|| {
            let mut random = Random {
                streams,
                catalog,
                every: plan.faults.every,
                lasting: plan.faults.lasting,
                last,
                next_at: Nanos::ZERO,
                kinds: plan.faults.kinds.clone(),
                round: Vec::new(),
                is_first: true,
                retries: 0,
            };
            random.advance_time(plan.faults.kinds.len());
            random
        });
        Ok(Schedule {
            script: script.into(),
            random,
            last,
        })
    }

    /// Returns the time from the start of the faults phase to the next fault.
    pub(crate) fn next_due(&self) -> Option<Nanos> {
        let scripted = self.script.front().map(|planned| planned.at);
        scripted.into_iter().chain(self.random_due()).min()
    }

    /// Removes the next fault. `covered` contains the kinds of fault that are active or had an effect.
    pub(crate) fn pop(&mut self, covered: &BTreeSet<FaultKind>) -> Option<PlannedFault> {
        let random = self.random_due().unwrap_or(Nanos::MAX);
        if self.script.front().is_some_and(|planned| planned.at <= random) {
            return self.script.pop_front();
        }
        self.random_due()?;
        Some(self.random.as_mut()?.draw(covered))
    }

    /// Delays the remaining random faults by `by`. Scripted faults keep their times.
    pub(crate) fn postpone(&mut self, by: Nanos) {
        if let Some(random) = &mut self.random {
            random.next_at += by;
        }
    }

    /// Returns the time from the start of the faults phase to the latest possible random fault.
    pub(crate) fn last(&self) -> Nanos {
        self.last
    }

    fn random_due(&self) -> Option<Nanos> {
        Some(self.random.as_ref()?.next_at).filter(|at| *at <= self.last)
    }
}

impl Random {
    fn draw(&mut self, covered: &BTreeSet<FaultKind>) -> PlannedFault {
        let mut missing: Vec<FaultKind> = self
            .kinds
            .iter()
            .copied()
            .filter(|kind| !covered.contains(kind) && self.retries <= MAX_RETRIES)
            .collect();
        let rng = self.streams.get(Streams::SCHEDULE);
        let is_first = std::mem::take(&mut self.is_first);
        if !missing.is_empty() {
            self.round.retain(|kind| missing.contains(kind));
        }
        if self.round.is_empty() {
            self.retries += u32::from(!missing.is_empty());
            self.round
                .clone_from(if missing.is_empty() { &self.kinds } else { &missing });
            self.round.shuffle(rng);
            self.round
                .sort_by_key(|kind| is_first && self.catalog.allows(*kind, Target::Leader));
        }
        let kind = self.round.pop().expect("the plan requests a kind");
        let preferred: &[Target] = match (is_first, missing.len()) {
            (true, _) => &[Target::Leader],
            (_, 2..) => &[Target::Leader, Target::NonLeader, Target::One, Target::Minority],
            _ => &[],
        };
        let (scope, target) = self.catalog.draw(kind, preferred, rng);
        let mut planned = PlannedFault {
            at: self.next_at,
            lasting: spread(self.lasting, 20, 180, rng),
            scope,
            target,
            accepts_any_host: !is_first && !missing.is_empty() && self.catalog.allows(kind, Target::One),
            fault: faults::draw(kind, &mut self.streams),
        };
        if self.retries > 1 && missing.contains(&kind) {
            planned.fault.ensure_effect();
        }
        missing.retain(|other| *other != kind);
        self.advance_time(missing.len());
        planned
    }

    /// Sets the time of the next fault. Tries to leave time for `missing` more faults and two retries.
    fn advance_time(&mut self, missing: usize) {
        let gap = spread(self.every, 50, 150, self.streams.get(Streams::SCHEDULE));
        let share = (self.last.since(self.next_at).0 / (missing as u64 + 2)).max(self.every.0.div_ceil(2));
        self.next_at += if missing > 0 { gap.min(Nanos(share)) } else { gap };
    }
}

/// Returns a random time between `least` and `most` percent of `mean`, but at least 1 ns. With a time of zero, the
/// schedule would contain an infinite number of faults.
fn spread(mean: Nanos, least: u64, most: u64, rng: &mut Rng) -> Nanos {
    let percent = |p: u64| u64::try_from(u128::from(mean.0) * u128::from(p) / 100).unwrap_or(u64::MAX);
    Nanos(rng.random_range(percent(least)..=percent(most)).max(1))
}

fn scripted(
    script: &ScheduledFault,
    limit: Nanos,
    topology: &Topology,
    streams: &mut Streams,
) -> Result<PlannedFault, String> {
    check_keys(script)?;
    if script.at >= limit {
        return Err(format!("at = {} is not before the time limit {limit}", script.at));
    }
    let mut fault = faults::draw(script.fault, streams);
    fault.configure(script)?;
    let scope = fault.possible_targets(&[script.shape.unwrap_or(Grudge::IsolateOne)])[0];
    let target = script.target.unwrap_or(scope.default_target);
    scope.check_target(topology, target)?;
    Ok(PlannedFault {
        at: script.at,
        lasting: script.lasting,
        accepts_any_host: false,
        scope,
        target,
        fault,
    })
}

/// Returns an error if `script` contains a key that this kind of fault does not support.
fn check_keys(script: &ScheduledFault) -> Result<(), String> {
    for kind in FaultKind::ALL.into_iter().filter(|kind| *kind != script.fault) {
        let keys = faults::of_kind(kind).plan_keys(script);
        if let Some((key, _)) = keys.into_iter().find(|(_, is_present)| *is_present) {
            let (own, other) = (script.fault.display_name(), kind.display_name());
            return Err(format!("{key} is not a key of a {own}, only of a {other}"));
        }
    }
    Ok(())
}
