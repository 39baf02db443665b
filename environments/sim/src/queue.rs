//! Event queue. The earliest event is returned first.
use splitbrain_core::Nanos;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// An item counts as "due soon" if it is due within this time. Most items are due soon, and are kept in a short sorted
/// list, which is faster than a heap.
const SOON: Nanos = Nanos::millis(3);
const SHORT_LIST: usize = 32;
/// Heap size at which the queue starts to store new items in `Queue::buckets` instead of the heap. A heap with a
/// million items would be slow, because it does not fit in the processor cache.
const SMALL_HEAP: usize = 4096;
/// Length of the time interval of one bucket, in nanoseconds.
const BUCKET_LENGTH: u64 = 8192;

/// Number of bits in a [`Key`] for the index of the item.
const INDEX_BITS: u32 = 26;

/// Sort key of an item. From the highest to the lowest bits: due time, insertion counter, and index in `Queue::items`.
type Key = u128;

/// Queue that is ordered by time. Items with equal times are returned in the order of insertion.
pub(crate) struct Queue<T> {
    /// Keys of items that are due soon, sorted with the earliest key last. Only keys are sorted, because items are too
    /// large to move cheaply.
    list: Vec<Key>,
    /// Keys that are neither in `list` nor in `buckets`. Invariant: the first item in the heap is due before all items
    /// in `buckets`.
    heap: BinaryHeap<Reverse<Key>>,
    /// Due time of the item that was popped most recently.
    now: Nanos,
    /// Buckets by their start time. The keys in a bucket are not sorted.
    buckets: BTreeMap<Nanos, Vec<Key>>,
    items: Vec<Option<T>>,
    /// Indexes of the empty elements of `items`.
    free: Vec<usize>,
    inserted: u64,
}

fn time_of(key: Key) -> Nanos {
    Nanos((key >> 64) as u64)
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Queue<T> {
        Queue {
            list: Vec::new(),
            heap: BinaryHeap::new(),
            now: Nanos::ZERO,
            buckets: BTreeMap::new(),
            items: Vec::new(),
            free: Vec::new(),
            inserted: 0,
        }
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, at: Nanos, item: T) {
        let index = self.reserve(at);
        self.items[index].get_or_insert(item);
    }

    /// Reserves a place in the queue for an item that is due at time `at`. Returns the index in `items` at which the
    /// caller must store the item.
    fn reserve(&mut self, at: Nanos) -> usize {
        let index = self.free.pop().unwrap_or_else(|| {
            assert!(self.items.len() < 1 << INDEX_BITS, "too many events are pending");
            self.items.push(None);
            self.items.len() - 1
        });
        let key = Key::from(at.0) << 64 | Key::from(self.inserted << INDEX_BITS | index as u64);
        self.inserted += 1;
        let bucket = Nanos(at.0 - at.0 % BUCKET_LENGTH);
        if at < self.now + SOON && self.list.len() < SHORT_LIST {
            let mut position = self.list.len();
            self.list.push(key);
            let list = self.list.as_mut_slice();
            while position > 0 && time_of(list[position - 1]) <= at {
                list[position] = list[position - 1];
                position -= 1;
            }
            list[position] = key;
        } else if self.heap.len() >= SMALL_HEAP && time_of(self.first_of_heap()) < bucket {
            self.buckets.entry(bucket).or_default().push(key);
        } else {
            self.heap.push(Reverse(key));
        }
        index
    }

    /// Returns the number of items that were removed.
    pub(crate) fn removed(&self) -> u64 {
        self.inserted - (self.items.len() - self.free.len()) as u64
    }

    /// Returns `Key::MAX` if the heap is empty.
    fn first_of_heap(&self) -> Key {
        self.heap.peek().map_or(Key::MAX, |Reverse(key)| *key)
    }

    fn pop_heap(&mut self) {
        self.heap.pop();
        let next = time_of(self.first_of_heap());
        if let Some(bucket) = self.buckets.first_entry().filter(|bucket| *bucket.key() <= next) {
            self.heap.extend(bucket.remove().into_iter().map(Reverse));
        }
    }

    /// Removes and returns the earliest item, if the item is due at or before the given time.
    #[inline(always)]
    pub(crate) fn pop(&mut self, until: Nanos) -> Option<(Nanos, T)> {
        let listed = self.list.last().copied().unwrap_or(Key::MAX);
        let other = self.first_of_heap();
        let key = Some(listed.min(other)).filter(|key| *key < Key::MAX && time_of(*key) <= until)?;
        if listed < other {
            self.list.pop();
        } else {
            self.pop_heap();
        }
        self.now = time_of(key);
        let index = key as usize % (1 << INDEX_BITS);
        self.free.push(index);
        Some((time_of(key), self.items[index].take().expect("each key has an item")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_in_a_bucket_precedes_a_later_item_with_the_same_time() {
        let mut queue = Queue::new();
        (0..SHORT_LIST + SMALL_HEAP).for_each(|_| queue.push(Nanos::ZERO, "early"));
        queue.push(Nanos(BUCKET_LENGTH), "first");
        (0..=SHORT_LIST).for_each(|_| _ = queue.pop(Nanos::MAX));
        queue.push(Nanos(BUCKET_LENGTH), "second");
        assert_eq!(
            std::iter::from_fn(|| queue.pop(Nanos::MAX)).last(),
            Some((Nanos(BUCKET_LENGTH), "second"))
        );
    }

    #[test]
    fn a_large_queue_keeps_the_order() {
        let mut queue = Queue::new();
        let mut expected = std::collections::BTreeSet::new();
        for item in 0..20_000 {
            let at = Nanos(item * 7919 % 1000 * 512);
            queue.push(at, item);
            expected.insert((at, item));
            if item % 3 == 0 {
                assert_eq!(queue.pop(Nanos::MAX), expected.pop_first());
            }
        }
        assert!(std::iter::from_fn(|| queue.pop(Nanos::MAX)).eq(expected));
    }

    #[test]
    fn items_are_ordered_by_time_and_insertion() {
        let mut queue = Queue::new();
        for (at, item) in [(5, 'd'), (1, 'a'), (1, 'b'), (3, 'c'), (5, 'e')] {
            queue.push(Nanos(at), item);
        }
        let order: String = std::iter::from_fn(|| queue.pop(Nanos::MAX).map(|(_, item)| item)).collect();
        assert_eq!(order, "abcde");
    }
}
