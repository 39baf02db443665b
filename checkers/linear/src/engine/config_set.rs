//! Set of the configurations that the just-in-time linearizer has already visited.
use super::bitset::BitSet;
use super::config::{Config, LastStep};
use super::pending::PendingCalls;

/// Maximum number of entries for a linear search. A larger set uses a hash table.
const LINEAR_SIZE: usize = 32;
const EMPTY: u32 = u32::MAX;

pub(super) struct ConfigSet<B> {
    items: Vec<(Config<B>, LastStep)>,
    /// Hash table with linear probing. The table is empty while the set is small.
    table: Vec<u32>,
}

impl<B> Default for ConfigSet<B> {
    fn default() -> ConfigSet<B> {
        ConfigSet {
            items: Vec::new(),
            table: Vec::new(),
        }
    }
}

impl<B: BitSet> ConfigSet<B> {
    /// Adds a configuration. Returns `false` if the configuration is redundant. It is redundant if a stored
    /// configuration allows every sequence of calls that the new configuration allows.
    pub(super) fn insert<O: Clone + Ord>(
        &mut self,
        config: Config<B>,
        last: LastStep,
        pending: &PendingCalls<O>,
    ) -> bool {
        let covers = |(known, known_last): &(Config<B>, LastStep)| {
            (known.state, known.done) == (config.state, config.done)
                && (*known_last == LastStep::NotRedundant || *known_last == last)
                && config.hideable.without(known.hideable).is_empty()
                && known.pending_at_overwrite >= config.pending_at_overwrite
                && pending.at_most(known.used, config.used)
        };
        if self.table.is_empty() {
            if self.items.iter().any(covers) {
                return false;
            }
            self.items.push((config, last));
            if self.items.len() > LINEAR_SIZE {
                self.grow();
            }
            return true;
        }
        let mut at = self.slot(&config);
        while self.table[at] != EMPTY {
            if covers(&self.items[self.table[at] as usize]) {
                return false;
            }
            at = (at + 1) % self.table.len();
        }
        self.table[at] = self.items.len() as u32;
        self.items.push((config, last));
        if 2 * self.items.len() > self.table.len() {
            self.grow();
        }
        true
    }

    pub(super) fn clear(&mut self) {
        self.items.clear();
        self.table = Vec::new();
    }

    pub(super) fn bytes(&self) -> usize {
        self.items.capacity() * size_of::<(Config<B>, LastStep)>() + 4 * self.table.capacity()
    }

    fn slot(&self, config: &Config<B>) -> usize {
        let hash =
            config.done.hash() ^ u64::from(config.state).rotate_left(32) ^ u64::from(config.used).rotate_left(48);
        let hash = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (hash >> (64 - self.table.len().trailing_zeros())) as usize
    }

    fn grow(&mut self) {
        self.table = vec![EMPTY; (4 * self.items.len()).next_power_of_two()];
        for i in 0..self.items.len() {
            let mut at = self.slot(&self.items[i].0);
            while self.table[at] != EMPTY {
                at = (at + 1) % self.table.len();
            }
            self.table[at] = i as u32;
        }
    }
}
