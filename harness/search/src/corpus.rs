//! Stores the fault schedules that have increased the coverage of a search, like the corpus of a fuzzer. The coverage
//! increases when a run reaches a new cluster state, a new sequence of messages, or a new near miss. The hash of each
//! of these is called a *feature*.
use crate::observation::{Moment, Observation};
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::seed::Rng;
use std::collections::{BTreeMap, BTreeSet};

const MAX_ENTRIES: usize = 128;
const MAX_MOMENTS: usize = 16;
/// Coverage hashes are stored modulo this number, so that the memory use is bounded.
const FEATURE_SLOTS: u64 = 1 << 18;
/// Points that a schedule earns for each new near miss (a situation close to a violation). A new cluster state earns
/// only 1 point, because new states are much more common.
const MARGIN_WEIGHT: usize = 50;

/// Fault schedules that a search mutates, together with the coverage of all runs so far. The size is bounded.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Corpus {
    entries: Vec<Entry>,
    states: BTreeSet<u32>,
    near_misses: BTreeSet<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    pub(crate) seed: u32,
    pub(crate) script: Vec<ScheduledFault>,
    /// Moments at which the run of this schedule increased the coverage.
    pub(crate) moments: Vec<Moment>,
    /// Score for the coverage that this schedule added. Each new state earns 1 point, and each new near miss earns
    /// `MARGIN_WEIGHT` points.
    reward: u32,
    /// Number of times that this entry was selected for a mutation.
    uses: u32,
}

impl Entry {
    /// Returns the weight of this entry for random selection. The weight is divided by the number of faults, because
    /// long schedules naturally reach more states. Without this division, the search would prefer ever longer and
    /// slower schedules.
    fn weight(&self) -> u64 {
        let faults = self.script.len() as u64 + 1;
        1 + u64::from(self.reward) * 1_000_000 / (u64::from(self.uses) + 1) / faults
    }
}

impl Corpus {
    /// Returns the number of schedules.
    pub fn schedule_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns how many distinct cluster states and message sequences the runs have covered.
    pub fn reached_state_count(&self) -> usize {
        self.states.len()
    }

    /// Adds a schedule if its run has increased the coverage. If the corpus is full, removes the schedule with the
    /// lowest weight.
    pub(crate) fn add(&mut self, seed: u32, script: &[ScheduledFault], observation: &Observation) {
        let new = |known: &mut BTreeSet<u32>, features: &BTreeMap<u64, Moment>| -> Vec<Moment> {
            let new = features
                .iter()
                .filter(|(hash, _)| known.insert((*hash % FEATURE_SLOTS) as u32));
            new.map(|(_, moment)| *moment).collect()
        };
        let mut moments = new(&mut self.near_misses, &observation.near_misses);
        let states = new(&mut self.states, &observation.states);
        let reward = (moments.len() * MARGIN_WEIGHT + states.len()) as u32;
        if reward == 0 {
            return;
        }
        moments.extend(states);
        moments.truncate(MAX_MOMENTS);
        self.entries.push(Entry {
            seed,
            script: script.to_vec(),
            moments,
            reward,
            uses: 0,
        });
        self.limit_entries();
    }

    /// Adds the schedules and the coverage of `other`. Both corpora must come from searches with the same plan.
    pub fn merge(&mut self, other: Corpus) {
        let slots = |features: BTreeSet<u32>| features.into_iter().filter(|slot| u64::from(*slot) < FEATURE_SLOTS);
        self.states.extend(slots(other.states));
        self.near_misses.extend(slots(other.near_misses));
        for entry in other.entries {
            let is_same = |known: &&mut Entry| known.seed == entry.seed && known.script == entry.script;
            match self.entries.iter_mut().find(is_same) {
                Some(known) => known.uses = known.uses.max(entry.uses),
                None => self.entries.push(entry),
            }
        }
        self.limit_entries();
    }

    fn limit_entries(&mut self) {
        if self.entries.len() > MAX_ENTRIES {
            self.entries.sort_by_key(|entry| std::cmp::Reverse(entry.weight()));
            self.entries.truncate(MAX_ENTRIES);
        }
    }

    /// Selects a random schedule. Prefers schedules that added much coverage and were rarely selected before.
    pub(crate) fn select(&mut self, rng: &mut Rng) -> Option<Entry> {
        let indices: Vec<_> = (0..self.entries.len()).collect();
        let index = *indices
            .choose_weighted(rng, |index| self.entries[*index].weight())
            .ok()?;
        let entry = &mut self.entries[index];
        entry.uses = entry.uses.saturating_add(1);
        Some(entry.clone())
    }
}
