//! Remembers the search states (*configurations*) that the depth-first search has already visited.
use super::model::Model;
use super::pending::Used;
use super::successors::{Node, Search};

/// Hash set of the search states that have already been visited. The hash ignores calls that never complete.
pub(super) struct TriedSet {
    pub(super) entries: Vec<Tried>,
    /// Newest entry of each bucket. [`Tried::older`] links to the older entries.
    buckets: Vec<u32>,
}

pub(super) struct Tried {
    done: u64,
    pub(super) passed: u32,
    state: u32,
    used: Used,
    older: u32,
}

const NO_ENTRY: u32 = u32::MAX;

impl Default for TriedSet {
    fn default() -> TriedSet {
        TriedSet {
            entries: Vec::new(),
            buckets: vec![NO_ENTRY; 1 << 10],
        }
    }
}

impl TriedSet {
    pub(super) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Tried>() + self.buckets.capacity() * 4
    }

    fn bucket(&self, passed: u32, done: u64, state: u32) -> usize {
        let hash = (done ^ (u64::from(passed) << 20) ^ u64::from(state)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (hash >> (64 - self.buckets.len().trailing_zeros())) as usize
    }

    /// Marks `node` as visited. Returns `false` if `node` is redundant, because an earlier node allowed every call that
    /// `node` allows.
    ///
    /// A node is not stored if its field `unjustified` is set. The search explores only some successors of such a node.
    pub(super) fn insert<M: Model>(&mut self, search: &Search<M>, node: &Node) -> bool {
        let bucket = self.bucket(node.passed, node.done, node.state);
        let mut at = self.buckets[bucket];
        while at != NO_ENTRY {
            let tried = &self.entries[at as usize];
            let is_same = (tried.passed, tried.done, tried.state) == (node.passed, node.done, node.state);
            if is_same && search.pending.at_most(tried.used, node.used) {
                return false;
            }
            at = tried.older;
        }
        if node.unjustified.is_none() {
            let older = std::mem::replace(&mut self.buckets[bucket], self.entries.len() as u32);
            self.entries.push(Tried {
                done: node.done,
                passed: node.passed,
                state: node.state,
                used: node.used,
                older,
            });
            if self.entries.len() > self.buckets.len() {
                self.grow();
            }
        }
        true
    }

    fn grow(&mut self) {
        self.buckets = vec![NO_ENTRY; 4 * self.buckets.len()];
        for i in 0..self.entries.len() {
            let Tried {
                done, passed, state, ..
            } = self.entries[i];
            let bucket = self.bucket(passed, done, state);
            self.entries[i].older = std::mem::replace(&mut self.buckets[bucket], i as u32);
        }
    }
}
