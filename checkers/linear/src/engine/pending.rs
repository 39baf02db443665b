//! *Pending* calls: calls that never complete, for example because the client crashed.
//!
//! A pending call may take effect at any time after its invocation, or never. All pending calls with the same operation
//! form a *class*. The calls of a class are interchangeable, so the search only counts how many of them took effect.
use std::collections::BTreeMap;

/// Identifies the pending calls that took effect, as an index into `PendingCalls::counts`.
pub(super) type Used = u32;

/// Pending calls, grouped by operation.
pub(super) struct PendingCalls<O> {
    classes: Vec<Class<O>>,
    by_op: BTreeMap<O, usize>,
    /// Table indexed by `Used`. Each row counts the pending calls that took effect, with one column per operation.
    /// Trailing zeros are omitted.
    counts: Vec<Vec<u32>>,
    /// `totals[i]` is the sum of `counts[i]`.
    totals: Vec<u32>,
    numbers: BTreeMap<Vec<u32>, Used>,
    pub(super) invoked: u32,
    bytes: usize,
}

struct Class<O> {
    op: O,
    is_overwrite: bool,
    /// One `(call index, rank)` pair per call. The rank is the number of pending calls that were invoked earlier.
    calls: Vec<(u32, u32)>,
}

impl<O: Clone + Ord> PendingCalls<O> {
    pub(super) fn new() -> PendingCalls<O> {
        PendingCalls {
            classes: Vec::new(),
            by_op: BTreeMap::new(),
            counts: vec![Vec::new()],
            totals: vec![0],
            numbers: BTreeMap::from([(Vec::new(), 0)]),
            invoked: 0,
            bytes: 0,
        }
    }

    pub(super) fn invoke(&mut self, call: u32, op: &O, is_overwrite: bool) {
        let class = *self.by_op.entry(op.clone()).or_insert_with(|| {
            self.classes.push(Class {
                op: op.clone(),
                is_overwrite,
                calls: Vec::new(),
            });
            self.classes.len() - 1
        });
        self.classes[class].calls.push((call, self.invoked));
        self.invoked += 1;
        self.bytes += 8;
    }

    pub(super) fn classes(&self) -> usize {
        self.classes.len()
    }

    pub(super) fn op(&self, class: usize) -> &O {
        &self.classes[class].op
    }

    pub(super) fn is_overwrite(&self, class: usize) -> bool {
        self.classes[class].is_overwrite
    }

    /// Returns the first call of `class` that has not taken effect yet. Only the first `invoked` pending calls of the
    /// history are considered.
    pub(super) fn next(&self, class: usize, used: Used, invoked: u32) -> Option<u32> {
        let taken = self.counts[used as usize].get(class).copied().unwrap_or(0);
        let (call, rank) = *self.classes[class].calls.get(taken as usize)?;
        (rank < invoked).then_some(call)
    }

    /// Adds one call of `class` to the set of calls `used`, and returns the id of the new set.
    pub(super) fn with(&mut self, used: Used, class: usize) -> Used {
        let mut counts = self.counts[used as usize].clone();
        if counts.len() <= class {
            counts.resize(class + 1, 0);
        }
        counts[class] += 1;
        if let Some(number) = self.numbers.get(&counts) {
            return *number;
        }
        let number = u32::try_from(self.counts.len()).expect("the memory limit is reached first");
        self.bytes += 2 * (64 + 4 * counts.len());
        self.counts.push(counts.clone());
        self.totals.push(self.totals[used as usize] + 1);
        self.numbers.insert(counts, number);
        number
    }

    /// Returns whether `b` contains at least as many calls of each operation as `a`.
    pub(super) fn at_most(&self, a: Used, b: Used) -> bool {
        if a == b || a == 0 {
            return true;
        }
        let a = &self.counts[a as usize];
        let b = &self.counts[b as usize];
        a.len() <= b.len() && a.iter().zip(b).all(|(a, b)| a <= b)
    }

    /// Returns how many pending calls took effect.
    pub(super) fn total(&self, used: Used) -> u32 {
        self.totals[used as usize]
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
