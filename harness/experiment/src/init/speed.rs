//! Decides whether a survey is worth starting again at a higher speed.
//!
//! A survey does not know the failure timeout, so it starts at real speed. Before its first fault, the locks on the
//! server tell how long each failover will take.
use splitbrain_core::speed::Speed;
use splitbrain_core::{Body, Event, Nanos};

/// Real time that the shortest lock keeps. It is longer than in a search, because the speed does not follow the load.
const REAL_LEASE: Nanos = Nanos::secs(3);
const SPEEDS: std::ops::RangeInclusive<u64> = 4..=10;
/// Number of leases for which the faults of a survey wait.
const WAITS: u64 = 3;

/// The shortest time to live of all locks so far.
#[derive(Clone, Copy, Default)]
pub(super) struct ShortestLease(Option<Nanos>);

impl ShortestLease {
    pub fn after(self, event: &Event) -> ShortestLease {
        match &event.body {
            Body::Lock(_, lock) => ShortestLease(self.0.into_iter().chain(lock.ttl).min()),
            _ => self,
        }
    }

    /// Returns the speed with which a second start saves a third. `start` is the real time until the first fault.
    pub fn speed(self, start: Nanos) -> Option<u32> {
        let lease = self.0?;
        let speed = (lease.0 / REAL_LEASE.0).min(*SPEEDS.end());
        let saves = || (start * 2 + Nanos(lease.0 * WAITS / speed)) * 3 < (start + lease * WAITS) * 2;
        (SPEEDS.contains(&speed) && saves()).then_some(speed as u32)
    }
}

/// Returns `true` if the survey may select its speed.
pub(super) fn is_automatic(written: Option<Speed>) -> bool {
    written.is_none_or(|speed| speed == Speed::Auto)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_leases_pay_for_a_second_start() {
        let speed = |lease, start| ShortestLease(Some(Nanos::secs(lease))).speed(Nanos::secs(start));
        assert_eq!(
            [speed(30, 10), speed(600, 60), speed(15, 5)],
            [Some(10), Some(10), Some(5)]
        );
        assert_eq!([speed(30, 60), speed(10, 1), speed(2, 0)], [None; 3]);
        assert_eq!(ShortestLease::default().speed(Nanos::ZERO), None);
    }
}
