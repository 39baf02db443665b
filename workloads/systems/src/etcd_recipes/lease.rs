//! Timing of a lease. This module decides when the client sends a keepalive and when it must end its session.
//!
//! The rules are those of etcd's Go client (`clientv3/lease.go` in versions 3.4 and 3.5):
//!
//! - The client checks every 500 ms whether a keepalive is due. A keepalive is due when one third of the time to live
//!   has passed since the last *reply*. Until a reply arrives, the client sends another keepalive every 500 ms
//!   (`sendKeepAliveLoop`, `retryConnWait`).
//! - After a reply, the new deadline of the lease is the *arrival* time of the reply plus the time to live
//!   (`recvKeepAlive`). The server's timer starts earlier than the client's timer, so the lease may expire at the
//!   server first.
//! - A reply without a time to live means that the lease has expired, so the client ends its session immediately.
//! - The client checks the deadline once per second and ends the session if the deadline has passed (`deadlineLoop`).
//!   A leader may therefore write up to 1 s after the deadline of its lease. Only fencing tokens protect the storage
//!   from writes after the end of a lease.
use splitbrain_core::Nanos;

/// Interval at which the client checks whether a keepalive is due.
pub(super) const SEND_INTERVAL: Nanos = Nanos::millis(500);
/// Interval at which the client checks the deadline of its lease.
pub(super) const CHECK_INTERVAL: Nanos = Nanos::secs(1);
/// Delay before the client first checks whether its lease has expired. With this delay, each check falls halfway
/// between two keepalives. Without it, the lease would expire at almost the same instant as a check. A few milliseconds
/// of jitter could then extend the session by a full second. Overlaps between leaders would then depend on the load of
/// the machine.
pub(super) const FIRST_CHECK: Nanos = Nanos::millis(250);
/// Time to live that the client assumes before the first keepalive reply (`defaultTTL` in the Go client).
const INITIAL_TTL: Nanos = Nanos::secs(5);

/// State of a lease at the client. All times are read from the client's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    deadline: Nanos,
    send_after: Nanos,
    gone: bool,
}

impl Lease {
    /// Creates the state of a lease that was granted at `now`.
    pub(super) fn new(now: Nanos) -> Lease {
        Lease {
            deadline: now + INITIAL_TTL,
            send_after: now,
            gone: false,
        }
    }

    /// Returns whether the client must send a keepalive at the time `now`.
    pub(super) fn is_due(&self, now: Nanos) -> bool {
        self.send_after < now
    }

    /// Records the reply to a keepalive. `ttl_seconds` is 0 if the lease has expired.
    pub(super) fn answered(&mut self, now: Nanos, ttl_seconds: u64) {
        if ttl_seconds == 0 {
            self.gone = true;
            return;
        }
        let ttl = Nanos(ttl_seconds.saturating_mul(1_000_000_000));
        self.deadline = now + ttl;
        self.send_after = now + Nanos(ttl.0 / 3);
    }

    /// Returns whether the server has reported that the lease no longer exists.
    pub(super) fn is_gone(&self) -> bool {
        self.gone
    }

    /// Returns whether the lease has passed its deadline at the time `now`.
    pub(super) fn is_late(&self, now: Nanos) -> bool {
        self.deadline < now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one character for the state of the lease at each time in `at` (in milliseconds). The character is `s` if
    /// a keepalive is due, `l` if the deadline has passed, and `.` in all other cases.
    fn checks(lease: &Lease, at: &[u64]) -> String {
        let check = |ms: &u64| match Nanos::millis(*ms) {
            now if lease.is_late(now) => 'l',
            now if lease.is_due(now) => 's',
            _ => '.',
        };
        at.iter().map(check).collect()
    }

    #[test]
    fn the_initial_time_to_live_is_five_seconds() {
        let lease = Lease::new(Nanos::millis(100));
        assert_eq!(checks(&lease, &[100, 101, 5100, 5101]), ".ssl");
    }

    #[test]
    fn a_lease_is_due_after_a_third_of_the_time_to_live_and_late_after_all_of_it() {
        let mut lease = Lease::new(Nanos::ZERO);
        lease.answered(Nanos::millis(1000), 3);
        assert_eq!(checks(&lease, &[1001, 2000, 2001, 4000, 4001]), "..ssl");
        // The client measures the time to live from the arrival of the reply.
        lease.answered(Nanos::millis(3900), 3);
        assert_eq!(checks(&lease, &[4001, 4900, 4901, 6900, 6901]), "..ssl");
        assert!(!lease.is_gone());
    }

    #[test]
    fn a_slow_reply_does_not_change_the_end_of_the_session() {
        let end = |sent: Nanos, latency| {
            let mut lease = Lease::new(Nanos::ZERO);
            lease.answered(sent + latency, 3);
            // Each timer fires about 1 ms late.
            let mut checks = (0..).map(|n| FIRST_CHECK + (CHECK_INTERVAL + Nanos::millis(1)) * n);
            checks.find(|now| lease.is_late(*now))
        };
        for sent in (0..4).map(|n| SEND_INTERVAL * n) {
            assert_eq!(end(sent, Nanos::millis(1)), end(sent, Nanos::millis(200)));
        }
    }

    #[test]
    fn a_reply_after_a_long_pause_renews_the_time_to_live() {
        let mut lease = Lease::new(Nanos::ZERO);
        lease.answered(Nanos::ZERO, 3);
        assert!(lease.is_late(Nanos::secs(60)));
        lease.answered(Nanos::secs(60), 3);
        assert!(!lease.is_late(Nanos::secs(62)));
    }

    #[test]
    fn a_reply_without_time_to_live_ends_the_lease() {
        let mut lease = Lease::new(Nanos::ZERO);
        lease.answered(Nanos::millis(10), 0);
        assert!(lease.is_gone());
        assert!(!lease.is_late(Nanos::millis(10)));
    }
}
