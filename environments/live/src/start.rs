//! Tells when programs have finished their start, which needs real speed.
//!
//! A JVM loads classes for many seconds, and waits for its servers in between. One idle moment therefore says little:
//! the longer a start has been busy, the longer it must be idle.
use std::time::{Duration, Instant};

const SHORTEST: Duration = Duration::from_millis(400);
const MAX_IDLE: Duration = Duration::from_millis(1500);
/// Time after which a fixed speed no longer waits for programs that stay busy.
const PATIENCE: Duration = Duration::from_secs(20);
/// The same for an automatic speed, which such programs keep low anyway.
const AUTO_PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct Start {
    began: Instant,
    last_busy: Instant,
}

impl Start {
    pub fn now() -> Start {
        let began = Instant::now();
        Start {
            began,
            last_busy: began,
        }
    }

    /// Takes a measurement of the load.
    pub fn has_ended(&mut self, now: Instant, is_busy: bool, is_auto: bool) -> bool {
        if is_busy {
            self.last_busy = now;
        }
        let age = now - self.began;
        let idle = MAX_IDLE.min((self.last_busy - self.began) / 8);
        age > if is_auto { AUTO_PATIENCE } else { PATIENCE } || (age > SHORTEST && now > self.last_busy + idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_start_outlasts_a_idle_moment() {
        let end = |is_busy: fn(u64) -> bool, is_auto| {
            let mut start = Start::now();
            (250..)
                .step_by(250)
                .find(|at| start.has_ended(start.began + Duration::from_millis(*at), is_busy(*at), is_auto))
        };
        assert_eq!(end(|_| false, true), Some(500));
        assert_eq!(end(|at| at <= 30_000 && at != 8000, true), Some(31_750));
        assert_eq!(end(|_| true, false), Some(20_250));
    }
}
