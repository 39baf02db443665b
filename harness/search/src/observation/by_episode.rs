//! Relates the faults, findings and coverage of a run to its episodes.
use super::{Finding, Moment, Observation};
use splitbrain_core::Nanos;
use splitbrain_core::script::ScheduledFault;
use std::collections::{BTreeMap, BTreeSet};

/// Converts the recorded script of a run with episodes to a script whose times count from the start of the faults
/// phase. Faults that were not injected are dropped, because they could now start in a later episode.
pub(super) fn flatten(mut script: Vec<ScheduledFault>, starts: &BTreeMap<u32, Nanos>) -> Vec<ScheduledFault> {
    script.retain_mut(|fault| {
        let start = fault.episode.take().and_then(|number| starts.get(&number.get()));
        fault.at = Nanos::millis((fault.at + start.copied().unwrap_or_default()).0 / 1_000_000);
        fault.injected.is_some()
    });
    script
}

impl Observation {
    /// Returns the number of episodes in which a fault was injected.
    pub fn episode_count(&self) -> usize {
        let injections = self.script.iter().flat_map(|fault| &fault.injected);
        let episodes = injections.filter_map(|injection| self.episode_at(injection.at));
        episodes.collect::<BTreeSet<_>>().len()
    }

    /// Returns the episode of the last fault that was injected before `finding` began.
    pub fn episode_of(&self, finding: &Finding) -> Option<u32> {
        let times = || {
            self.script
                .iter()
                .flat_map(|fault| &fault.injected)
                .map(|injection| injection.at)
        };
        let before = times().filter(|at| *at <= finding.from).max();
        self.episode_at(before.or_else(|| times().min())?)
    }

    /// Counts the faults with these ids in each episode that has begun.
    pub fn count_by_episode(&self, faults: &BTreeSet<u32>) -> BTreeMap<u32, usize> {
        let mut counts: BTreeMap<_, _> = self.episode_starts.keys().map(|number| (*number, 0)).collect();
        let injections = self.script.iter().flat_map(|fault| &fault.injected);
        let counted = injections.filter(|injection| faults.contains(&injection.id));
        for number in counted.filter_map(|injection| self.episode_at(injection.at)) {
            *counts.entry(number).or_default() += 1;
        }
        counts
    }

    /// Returns the time of the faults phase at which an episode has begun.
    pub fn episode_start(&self, number: u32) -> Nanos {
        self.episode_starts.get(&number).copied().unwrap_or_default()
    }

    /// Returns the duration of the faults phase.
    pub fn faults_phase(&self) -> Nanos {
        self.faults_end
    }

    /// Returns the episode that ran at a time of the faults phase.
    pub(crate) fn episode_at(&self, time: Nanos) -> Option<u32> {
        let mut begun = self.episode_starts.iter().filter(|(_, start)| **start <= time);
        begun.next_back().map(|(number, _)| *number)
    }

    /// Returns the coverage that the run first reached in one episode, with times from the start of this episode.
    pub(crate) fn coverage_of_episode(&self, number: u32) -> Observation {
        let own = |features: &BTreeMap<u64, Moment>| {
            let mut features = features.clone();
            features.retain(|_, moment| self.episode_at(moment.at) == Some(number));
            features
                .values_mut()
                .for_each(|moment| moment.at = moment.at - self.episode_starts[&number]);
            features
        };
        Observation {
            states: own(&self.states),
            near_misses: own(&self.near_misses),
            ..Observation::default()
        }
    }
}
