//! Converts times of a client's process to bounds on the clock of the history, without synchronised clocks.
//!
//! The process receives its n-th request after the runner has invoked its n-th request, also if requests were dropped.
//! The runner receives a batch after the process has sent it. Each of these facts bounds the offset between the two
//! clocks from one side. A bound widens with its age, because the clocks drift.
use splitbrain_core::Nanos;
use splitbrain_core::clients::OperationBatch;

/// The rates of two clocks differ by at most one part in this number. NTP slews a clock by at most half as much.
const DRIFT: i128 = 1000;

/// A time of the history, and a time of the process in microseconds.
#[derive(Clone, Copy, Debug)]
struct Anchor(Nanos, u64);

impl Anchor {
    /// Returns the bound for the time `local`. `side` is -1 for a lower bound, and 1 for an upper bound.
    fn bound(self, local: u64, side: i128) -> Nanos {
        let distance = (i128::from(local) - i128::from(self.1)) * 1000;
        // The process rounds its times to microseconds.
        let time = i128::from(self.0.0) + distance + side * (distance.abs() / DRIFT + 1000);
        Nanos(time.clamp(0, u64::MAX.into()) as u64)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct ProcessClock {
    /// Times at which the runner has invoked `observe` on this process.
    pub requests: Vec<Nanos>,
    anchors: Option<(Anchor, Anchor)>,
}

impl ProcessClock {
    /// Narrows the bounds with a batch that arrived at the time `arrival`.
    pub fn synchronize(&mut self, batch: &OperationBatch, arrival: Nanos) {
        let request = batch.asked.checked_sub(1).and_then(|n| self.requests.get(n as usize));
        let lower = Anchor(request.copied().unwrap_or_default(), batch.asked_at);
        let upper = Anchor(arrival, batch.sent_at);
        let now = batch.sent_at;
        let (old_lower, old_upper) = self.anchors.unwrap_or((lower, upper));
        let best_lower = std::cmp::max_by_key(old_lower, lower, |anchor| anchor.bound(now, -1));
        let best_upper = std::cmp::min_by_key(old_upper, upper, |anchor| anchor.bound(now, 1));
        // Bounds contradict each other after a clock has stood still, as in a suspended virtual machine.
        self.anchors = Some(match best_lower.bound(now, -1) <= best_upper.bound(now, 1) {
            true => (best_lower, best_upper),
            false => (lower, upper),
        });
    }

    pub fn earliest(&self, local: u64) -> Nanos {
        self.anchors.map_or(Nanos::ZERO, |(lower, _)| lower.bound(local, -1))
    }

    pub fn latest(&self, local: u64) -> Nanos {
        self.anchors.map_or(Nanos::MAX, |(_, upper)| upper.bound(local, 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bounds_contain_the_true_time_under_drift_delays_and_dropped_requests() {
        for (drift, dropped) in [(0.9995, 0), (1.0, 3), (1.0005, 0)] {
            let local = |micros: u64| ((micros - 500_000) as f64 * drift) as u64;
            let mut clock = ProcessClock::default();
            for n in 1..=600u64 {
                let invoked = 1_000_000 + n * 100_000;
                clock.requests.push(Nanos::micros(invoked));
                let received = invoked + 50 + n * 7919 % 9000;
                let sent = invoked + 60_000;
                let mut batch = OperationBatch::default();
                batch.asked = n.saturating_sub(dropped);
                batch.asked_at = local(received);
                batch.sent_at = local(sent);
                clock.synchronize(&batch, Nanos::micros(sent + 50 + n * 104_729 % 30_000));
                let time = invoked + 30_000;
                let earliest = clock.earliest(local(time));
                let latest = clock.latest(local(time));
                assert!((earliest..=latest).contains(&Nanos::micros(time)), "{drift} {n}");
                assert!(dropped > 0 || n < 100 || latest - earliest < Nanos::millis(15), "{n}");
            }
        }
    }
}
