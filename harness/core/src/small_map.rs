//! Ordered map and set types for small collections, such as a map with one entry per host.
//!
//! A search executes millions of simulated events, and each event needs several lookups. A sorted vector is faster than
//! a `BTreeMap` for this purpose. Caveat: the time of an insertion or a removal grows with the number of elements. Do
//! not use these types for collections that can grow large, such as the set of all client ids.

/// Maximum number of entries for which a linear search is faster than a binary search.
const LINEAR_SEARCH: usize = 16;

/// Map whose entries are sorted by their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmallMap<K, V>(Vec<(K, V)>);

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        SmallMap(Vec::new())
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    #[inline]
    fn position(&self, key: &K) -> Option<usize> {
        match self.0.len() {
            ..=LINEAR_SEARCH => self.0.iter().position(|(other, _)| other == key),
            _ => self.binary_search(key).ok(),
        }
    }

    #[inline(never)]
    fn binary_search(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(key))
    }

    /// Inserts a key that the map does not contain. Returns its position.
    #[inline]
    fn insert_new(&mut self, key: K, value: V) -> usize {
        let at = match self.0.last() {
            Some((last, _)) if key < *last => self.binary_search(&key).unwrap_or_else(|at| at),
            _ => self.0.len(),
        };
        self.0.insert(at, (key, value));
        at
    }

    /// Returns the value of `key`.
    #[inline]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.position(key).map(|at| &self.0[at].1)
    }

    /// Returns the value of `key`.
    #[inline]
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.position(key).map(|at| &mut self.0[at].1)
    }

    /// Returns the value of `key`. If the key is missing, inserts the result of `create` first.
    #[inline]
    pub fn get_or_insert(&mut self, key: K, create: impl FnOnce() -> V) -> &mut V {
        let at = self.position(&key).unwrap_or_else(|| self.insert_new(key, create()));
        &mut self.0[at].1
    }

    /// Returns the value of `key`. If the key is missing, inserts the default value first.
    #[inline]
    pub fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert(key, V::default)
    }

    /// Returns `true` if the map has `key`.
    #[inline]
    pub fn contains_key(&self, key: &K) -> bool {
        self.position(key).is_some()
    }

    /// Sets the value of `key`. Returns the previous value.
    #[inline]
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(old) = self.get_mut(&key) {
            return Some(std::mem::replace(old, value));
        }
        self.insert_new(key, value);
        None
    }

    /// Removes `key`. Returns its value.
    #[inline]
    pub fn remove(&mut self, key: &K) -> Option<V> {
        match self.position(key)? + 1 {
            end if end == self.0.len() => self.0.pop().map(|(_, value)| value),
            end => Some(self.0.remove(end - 1).1),
        }
    }

    /// Removes the entries for which `is_removed` returns `true`, and returns them.
    pub fn extract_if(&mut self, mut is_removed: impl FnMut(&K, &V) -> bool) -> Vec<(K, V)> {
        self.0.extract_if(.., |(key, value)| is_removed(key, value)).collect()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns `true` if the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the entries in the order of their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    /// Returns the entries in the order of their keys.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }

    /// Returns the values in the order of their keys.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.0.iter().map(|(_, value)| value)
    }

    /// Returns the values in the order of their keys.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }
}

/// Panics if the key is missing.
impl<K: Ord, V> std::ops::Index<&K> for SmallMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the map contains the key")
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SmallMap::default();
        entries.into_iter().for_each(|(key, value)| _ = map.insert(key, value));
        map
    }
}

/// Set whose elements are sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmallSet<T>(SmallMap<T, ()>);

impl<T> Default for SmallSet<T> {
    fn default() -> Self {
        SmallSet(SmallMap::default())
    }
}

impl<T: Ord> SmallSet<T> {
    /// Returns `true` if the set contains `element`.
    #[inline]
    pub fn contains(&self, element: &T) -> bool {
        self.0.position(element).is_some()
    }

    /// Adds `element`.
    #[inline]
    pub fn insert(&mut self, element: T) {
        self.0.insert(element, ());
    }

    /// Removes `element`. Returns `true` if the set contained it.
    #[inline]
    pub fn remove(&mut self, element: &T) -> bool {
        self.0.remove(element).is_some()
    }

    /// Returns the elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(element, ())| element)
    }
}

impl<T: Ord> FromIterator<T> for SmallSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        SmallSet(elements.into_iter().map(|element| (element, ())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngExt;
    use std::collections::BTreeMap;

    #[test]
    fn a_small_map_behaves_like_a_btree_map() {
        let mut rng = crate::seed::rng_for_label(1, "small map");
        for keys in [3, 24, 80] {
            let mut map = SmallMap::default();
            let mut model = BTreeMap::new();
            for value in 0..2000 {
                let key = rng.random_range(0..keys);
                match rng.random_range(0..4) {
                    0 => assert_eq!(map.insert(key, value), model.insert(key, value)),
                    1 => assert_eq!(map.remove(&key), model.remove(&key)),
                    2 => assert_eq!(map.get_or_insert(key, || value), model.entry(key).or_insert(value)),
                    _ => assert_eq!(map.get(&key), model.get(&key)),
                }
                assert!(map.iter().eq(&model));
            }
        }
    }
}
