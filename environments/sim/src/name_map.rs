//! Map from host names to values. Each simulated message needs about ten lookups, so a tree would be too slow.
use splitbrain_core::Name;

const BUCKETS: usize = 1024;

/// Hash table whose hash is the number in a name.
pub(crate) struct NameMap<T>(Vec<Vec<(Name, T)>>);

impl<T> Default for NameMap<T> {
    fn default() -> NameMap<T> {
        NameMap((0..BUCKETS).map(|_| Vec::new()).collect())
    }
}

impl<T> NameMap<T> {
    /// Panics if the map already contains `name`.
    pub fn insert(&mut self, name: Name, value: T) {
        assert!(!self.contains_key(&name), "two hosts have the name {name}");
        self.0[name.number() % BUCKETS].push((name, value));
    }

    pub fn get(&self, name: &Name) -> Option<&T> {
        self.0[name.number() % BUCKETS]
            .iter()
            .find_map(|(key, value)| (key == name).then_some(value))
    }

    pub fn get_mut(&mut self, name: &Name) -> Option<&mut T> {
        self.0[name.number() % BUCKETS]
            .iter_mut()
            .find_map(|(key, value)| (key == name).then_some(value))
    }

    pub fn contains_key(&self, name: &Name) -> bool {
        self.get(name).is_some()
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(Vec::len).sum()
    }
}

impl<T> std::ops::Index<&Name> for NameMap<T> {
    type Output = T;

    fn index(&self, name: &Name) -> &T {
        self.get(name).expect("callers check that the host exists")
    }
}
