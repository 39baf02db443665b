//! Times that are only known within bounds.
use splitbrain_core::Nanos;

/// Interval between two times in nanoseconds. The interval includes both bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NanosRange {
    /// The lower bound.
    pub min: i64,
    /// The upper bound.
    pub max: i64,
}

impl NanosRange {
    /// Returns the exact time between two readings of one clock.
    pub fn between(earlier: Nanos, later: Nanos) -> NanosRange {
        let time = to_i64(later) - to_i64(earlier);
        NanosRange { min: time, max: time }
    }

    /// Returns the shortest and the longest possible duration from `earlier` to `self`.
    pub fn since(self, earlier: NanosRange) -> NanosRange {
        NanosRange {
            min: self.min - earlier.max,
            max: self.max - earlier.min,
        }
    }

    /// Returns the distance between the bounds.
    pub fn width(self) -> i64 {
        self.max - self.min
    }
}

/// Formats the interval as `30.064ms` or `30.012ms to 30.310ms`.
impl std::fmt::Display for NanosRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [min, max] = [self.min, self.max].map(|n| Nanos(u64::try_from(n).unwrap_or(0)));
        if min == max {
            write!(f, "{min:#}")
        } else {
            write!(f, "{min:#} to {max:#}")
        }
    }
}

/// Returns a time as a signed number, or the largest one.
pub fn to_i64(n: Nanos) -> i64 {
    i64::try_from(n.0).unwrap_or(i64::MAX)
}
