//! Event queue. The earliest event is returned first.
use splitbrain_core::Nanos;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// If the heap has this many items, new items wait in buckets. A heap with a million items would be slow, because it
/// does not fit in the processor cache.
const SMALL_HEAP: usize = 256;
/// Length of the time interval of one bucket, in nanoseconds.
const BUCKET_LENGTH: u64 = 8192;

/// Queue that is ordered by time. Items with equal times are returned in the order of insertion.
pub(crate) struct Queue<T> {
    /// Contains the earliest item.
    heap: BinaryHeap<Reverse<Entry<T>>>,
    /// Buckets by their start time. The items in a bucket are not sorted.
    buckets: BTreeMap<Nanos, Vec<Entry<T>>>,
    inserted: u64,
}

struct Entry<T> {
    at: Nanos,
    sequence: u64,
    item: T,
}

impl<T> Entry<T> {
    fn key(&self) -> (Nanos, u64) {
        (self.at, self.sequence)
    }
}

impl<T> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<T> Eq for Entry<T> {}

impl<T> PartialOrd for Entry<T> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Entry<T> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.key().cmp(&other.key())
    }
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Queue<T> {
        Queue {
            heap: BinaryHeap::new(),
            buckets: BTreeMap::new(),
            inserted: 0,
        }
    }

    pub(crate) fn push(&mut self, at: Nanos, item: T) {
        let sequence = self.inserted;
        self.inserted += 1;
        let (entry, bucket) = (Entry { at, sequence, item }, Nanos(at.0 - at.0 % BUCKET_LENGTH));
        if self.heap.len() >= SMALL_HEAP && self.next_at() < Some(bucket) {
            self.buckets.entry(bucket).or_default().push(entry);
        } else {
            self.heap.push(Reverse(entry));
        }
    }

    pub(crate) fn next_at(&self) -> Option<Nanos> {
        self.heap.peek().map(|Reverse(entry)| entry.at)
    }

    pub(crate) fn pop(&mut self) -> Option<(Nanos, T)> {
        let Reverse(entry) = self.heap.pop()?;
        let next = self.next_at().unwrap_or(Nanos::MAX);
        if let Some(bucket) = self.buckets.first_entry().filter(|bucket| *bucket.key() <= next) {
            self.heap.extend(bucket.remove().into_iter().map(Reverse));
        }
        Some((entry.at, entry.item))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_in_a_bucket_precedes_a_later_item_with_the_same_time() {
        let mut queue = Queue::new();
        (0..SMALL_HEAP).for_each(|_| queue.push(Nanos::ZERO, "early"));
        queue.push(Nanos(BUCKET_LENGTH), "first");
        queue.pop();
        queue.push(Nanos(BUCKET_LENGTH), "second");
        assert_eq!(
            std::iter::from_fn(|| queue.pop()).last(),
            Some((Nanos(BUCKET_LENGTH), "second"))
        );
    }

    #[test]
    fn a_large_queue_keeps_the_order() {
        let (mut queue, mut expected) = (Queue::new(), std::collections::BTreeSet::new());
        for item in 0..20_000 {
            let at = Nanos(item * 7919 % 1000 * 512);
            queue.push(at, item);
            expected.insert((at, item));
            if item % 3 == 0 {
                assert_eq!(queue.pop(), expected.pop_first());
            }
        }
        assert!(std::iter::from_fn(|| queue.pop()).eq(expected));
    }

    #[test]
    fn items_are_ordered_by_time_and_insertion() {
        let mut queue = Queue::new();
        for (at, item) in [(5, 'd'), (1, 'a'), (1, 'b'), (3, 'c'), (5, 'e')] {
            queue.push(Nanos(at), item);
        }
        let order: String = std::iter::from_fn(|| queue.pop().map(|(_, item)| item)).collect();
        assert_eq!(order, "abcde");
    }
}
