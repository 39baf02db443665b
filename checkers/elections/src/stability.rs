//! Measures how often the leader and the epoch change while no fault is active.
//!
//! Elections are expected directly after a fault is healed. The checker counts these elections separately if they occur
//! within the system's time limit for a failover. At all other times without a fault, frequent changes are an anomaly.
//!
//! Fewer changes are an anomaly if the lock then stays without a holder ([`crate::idle_lock`]).
//!
//! The checker skips the `lock` workload, which changes the leader on purpose.
use crate::checker::{Checker, CheckerInfo};
use crate::facts::fact;
use crate::figures::{RATES, figure};
use crate::findings::{Findings, count};
use crate::idle_lock;
use crate::state::State;
use splitbrain_core::belief::ReignInterval;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::plan::Workload;
use splitbrain_core::{Epoch, Event, Guarantee, Name, Nanos, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Stability.name(),
    about: "the leader and the epoch rarely change while no fault is active",
    applies: |header| crate::is_declared(header, Guarantee::Stability) && header.plan.workload != Workload::Lock,
    new: || Box::<Stability>::default(),
};

/// Threshold for changes of the leader or the epoch. An anomaly needs at least this many changes in total, and at least
/// this many changes per minute.
const MIN_CHANGES: usize = 3;

#[derive(Default)]
struct Stability {
    fault_free: Changes,
    after_healing: Changes,
    last_time: Nanos,
    reigns: usize,
    highest: Epoch,
}

#[derive(Default)]
struct Changes {
    duration: Nanos,
    elections: Vec<(Name, Position)>,
    new_epochs: Vec<(Name, Position)>,
}

impl Changes {
    fn per_minute(&self, changes: usize) -> f64 {
        changes as f64 * 60.0 / self.duration.as_secs_f64()
    }

    fn describe(&self) -> String {
        let elections = count(self.elections.len() as u64, "election", "elections");
        let epochs = count(self.new_epochs.len() as u64, "new epoch", "new epochs");
        format!("{elections} and {epochs} in {}", self.duration)
    }
}

impl Checker for Stability {
    fn process_event(&mut self, event: &Event, state: &State) {
        let mut elapsed = event.time - std::mem::replace(&mut self.last_time, event.time);
        let belief = state.belief_from_event.as_ref();
        let epoch = belief
            .and_then(|belief| belief.status.epoch)
            .unwrap_or(Epoch::NONE)
            .max(self.highest);
        let is_new_epoch = self.highest < epoch;
        let is_election = self.reigns < state.beliefs.reigns().len();
        (self.highest, self.reigns) = (epoch, state.beliefs.reigns().len());
        if !state.faults.now().is_empty() || !state.phases.contains_key(&RunPhase::Faults) {
            return;
        }
        let bound = state.failover_bound().unwrap_or(Nanos::MAX);
        // The history of a key can have no event for long, also around the end of the time for a failover.
        if let Some(end) = state.faults.log.last_change.map(|healed| healed.time + bound)
            && (event.time - elapsed..event.time).contains(&end)
            && state.plan_sources.has_keys
        {
            self.after_healing.duration += elapsed - (event.time - end);
            elapsed = event.time - end;
        }
        let changes = match state.faults.log.last_change {
            Some(healed) if event.time <= healed.time + bound => &mut self.after_healing,
            _ => &mut self.fault_free,
        };
        let change = belief.map(|belief| (belief.host, belief.recorded_at));
        changes.duration += elapsed;
        if is_election {
            changes.elections.extend(change);
        }
        if is_new_epoch {
            changes.new_epochs.extend(change);
        }
    }

    fn finish(&mut self, state: &State) -> Verdict {
        let is_brief = |reign: &&ReignInterval| {
            let end = reign.end.as_ref().map_or(Nanos::MAX, |(end, _)| end.time);
            end - reign.first_evidence.time < state.header.failure_timeout()
        };
        let reigns = state.beliefs.reigns();
        let idle_lock = idle_lock::find(state, self.fault_free.duration + self.after_healing.duration);
        // A leader that loses its lease has led for longer.
        if idle_lock.is_none() && state.is_released_often() && reigns.iter().filter(is_brief).count() * 2 > reigns.len()
        {
            return Verdict::not_applicable(CHECKER.name, "the lock is taken and released all the time");
        }
        let mut findings = Findings::default();
        let mut summary = format!("{} without a fault", self.fault_free.describe());
        let changes = std::cmp::max_by_key(&self.fault_free.new_epochs, &self.fault_free.elections, |list| {
            list.len()
        });
        if let Some(found) = idle_lock {
            findings.add(found);
        } else if changes.len() >= MIN_CHANGES && self.fault_free.per_minute(changes.len()) >= MIN_CHANGES as f64 {
            let first = &changes[..MIN_CHANGES];
            let story = first
                .iter()
                .map(|(host, at)| format!("{host} reported a new leadership or epoch (#{}).", at.index));
            let (hosts, evidence): (Vec<Name>, Vec<Position>) = first.iter().copied().unzip();
            findings.add(fact(
                Guarantee::Stability,
                summary.clone(),
                story.collect(),
                &evidence,
                &hosts,
            ));
        }
        if self.after_healing.duration > Nanos::ZERO {
            summary += &format!("; {} after healing", self.after_healing.describe());
        }
        let mut verdict = findings.verdict(CHECKER.name, state, summary);
        for (names, changes) in RATES.iter().zip([&self.fault_free, &self.after_healing]) {
            for (name, list) in names.iter().zip([&changes.elections, &changes.new_epochs]) {
                let rate = (changes.per_minute(list.len()) * 10.0).round() / 10.0;
                verdict
                    .measurements
                    .extend((changes.duration >= Nanos::secs(1)).then(|| figure(name, rate, "")));
            }
        }
        verdict
    }
}
