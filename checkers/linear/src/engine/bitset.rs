//! Sets of calls, stored as bits.
//!
//! Each call in progress has a *slot*, which is the index of its bit in the set.
use std::fmt::Debug;
use std::ops::{BitAnd, BitOr, Not};

/// Set of calls in progress, with one bit (*slot*) per call.
pub(super) trait BitSet:
    Copy + Ord + Debug + BitAnd<Output = Self> + BitOr<Output = Self> + Not<Output = Self>
{
    /// Number of slots.
    const SLOTS: usize;
    const EMPTY: Self;

    fn one(slot: usize) -> Self;

    /// Returns the lowest slot, or `None` if the set is empty.
    fn first(self) -> Option<usize>;

    fn hash(self) -> u64;

    fn is_empty(self) -> bool {
        self == Self::EMPTY
    }

    fn intersects(self, other: Self) -> bool {
        !(self & other).is_empty()
    }

    fn without(self, other: Self) -> Self {
        self & !other
    }

    fn iter(self) -> Slots<Self> {
        Slots(self)
    }
}

pub(super) struct Slots<B>(B);

impl<B: BitSet> Iterator for Slots<B> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let slot = self.0.first()?;
        self.0 = self.0.without(B::one(slot));
        Some(slot)
    }
}

impl BitSet for u64 {
    const SLOTS: usize = 64;
    const EMPTY: u64 = 0;

    fn one(slot: usize) -> u64 {
        1 << slot
    }

    fn first(self) -> Option<usize> {
        (self != 0).then(|| self.trailing_zeros() as usize)
    }

    fn hash(self) -> u64 {
        self
    }
}

/// Set of up to 1,024 slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Wide([u64; Wide::WORDS]);

impl Wide {
    const WORDS: usize = 16;
}

impl BitAnd for Wide {
    type Output = Wide;

    fn bitand(self, other: Wide) -> Wide {
        Wide(std::array::from_fn(|i| self.0[i] & other.0[i]))
    }
}

impl BitOr for Wide {
    type Output = Wide;

    fn bitor(self, other: Wide) -> Wide {
        Wide(std::array::from_fn(|i| self.0[i] | other.0[i]))
    }
}

impl Not for Wide {
    type Output = Wide;

    fn not(self) -> Wide {
        Wide(self.0.map(|word| !word))
    }
}

impl BitSet for Wide {
    const SLOTS: usize = 64 * Wide::WORDS;
    const EMPTY: Wide = Wide([0; Wide::WORDS]);

    fn one(slot: usize) -> Wide {
        let mut words = [0; Wide::WORDS];
        words[slot / 64] = 1 << (slot % 64);
        Wide(words)
    }

    fn first(self) -> Option<usize> {
        let at = self.0.iter().position(|word| *word != 0)?;
        Some(64 * at + self.0[at].trailing_zeros() as usize)
    }

    fn hash(self) -> u64 {
        self.0.iter().fold(0, |hash: u64, word| {
            hash.rotate_left(7) ^ word.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn behaves<B: BitSet>() {
        let last = B::SLOTS - 1;
        let set = B::one(0) | B::one(last) | B::one(last / 2);
        assert_eq!(set.iter().collect::<Vec<_>>(), [0, last / 2, last]);
        assert!(set.intersects(B::one(last)) && !set.intersects(B::one(1)) && !set.is_empty());
        assert!(set.without(set).is_empty() && B::EMPTY.first().is_none());
        assert_eq!((!set & set, set & B::one(last)), (B::EMPTY, B::one(last)));
        assert_ne!(set.hash(), set.without(B::one(last)).hash());
    }

    #[test]
    fn both_are_sets() {
        behaves::<u64>();
        behaves::<Wide>();
    }
}
