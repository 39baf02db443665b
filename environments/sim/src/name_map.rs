//! Map from host names to values. The simulator looks up a host for every message, and a `BTreeMap` would be too slow
//! for that.
use splitbrain_core::Name;

/// Number of hash table slots allocated per stored entry. With many empty slots, most lookups need one comparison.
const SLOTS_PER_ENTRY: usize = 16;

/// Index of a host in a [`NameMap`], in insertion order and starting at 0.
pub(crate) type HostId = usize;

/// Hash table with linear probing.
pub(crate) struct NameMap<T> {
    entries: Vec<(Name, T)>,
    /// Indexes of `entries`. An empty slot has the value `u32::MAX`. The length is a power of two.
    slots: Vec<u32>,
}

impl<T> Default for NameMap<T> {
    fn default() -> NameMap<T> {
        NameMap {
            entries: Vec::new(),
            slots: vec![u32::MAX],
        }
    }
}

impl<T> NameMap<T> {
    /// Returns `Ok` with the entry's index if `name` is in the map. Otherwise, returns `Err` with the slot to fill.
    #[inline(always)]
    fn find(&self, name: &Name) -> Result<usize, usize> {
        let mut slot = (name.fingerprint() >> 48) as usize;
        loop {
            slot &= self.slots.len() - 1;
            let index = self.slots[slot] as usize;
            match self.entries.get(index) {
                Some((key, _)) if key == name => return Ok(index),
                Some(_) => slot += 1,
                None => return Err(slot),
            }
        }
    }

    /// Panics if the map already contains `name`.
    pub fn insert(&mut self, name: Name, value: T) {
        assert!(!self.contains_key(&name), "two hosts have the name {name}");
        let mut first = self.entries.len();
        self.entries.push((name, value));
        if self.slots.len() < self.entries.len() * SLOTS_PER_ENTRY {
            self.slots = vec![u32::MAX; (self.entries.len() * SLOTS_PER_ENTRY).next_power_of_two()];
            first = 0;
        }
        for index in first..self.entries.len() {
            let slot = self.find(&self.entries[index].0).expect_err("the name has no slot yet");
            self.slots[slot] = index as u32;
        }
    }

    #[inline(always)]
    pub fn get(&self, name: &Name) -> Option<&T> {
        Some(&self.entries[self.find(name).ok()?].1)
    }

    #[inline(always)]
    pub fn get_mut(&mut self, name: &Name) -> Option<&mut T> {
        let index = self.find(name).ok()?;
        Some(&mut self.entries[index].1)
    }

    /// Panics if the map does not contain `name`.
    #[inline(always)]
    pub fn index_of(&self, name: &Name) -> HostId {
        self.find(name).unwrap_or_else(|_| panic!("{name} is not a host"))
    }

    #[inline(always)]
    pub fn entry(&mut self, id: HostId) -> (Name, &mut T) {
        let (name, value) = &mut self.entries[id];
        (*name, value)
    }

    pub fn contains_key(&self, name: &Name) -> bool {
        self.find(name).is_ok()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }
}

impl<T> std::ops::Index<&Name> for NameMap<T> {
    type Output = T;

    #[inline(always)]
    fn index(&self, name: &Name) -> &T {
        self.get(name).expect("callers check that the host exists")
    }
}
