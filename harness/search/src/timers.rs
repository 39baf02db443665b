//! Random durations relative to the timeouts of the tested system. The timeouts are read from the guarantees that the
//! system declares.
use rand::RngExt;
use rand::seq::IndexedRandom;
use splitbrain_core::seed::Rng;
use splitbrain_core::{Guarantee, Header, Nanos};

/// Typical fault durations, as multiples of the system's election timeout or lease time. With the factors 0.9 and 1.1,
/// a fault ends just before or just after the timeout expires.
const FACTORS: [f64; 6] = [0.3, 0.9, 1.1, 1.5, 2.5, 6.0];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    /// Time that the system needs to detect a failed leader: its election timeout, session timeout or lease time.
    pub(crate) timeout: Nanos,
    /// Time within which the system promises a new leader.
    pub(crate) failover: Nanos,
    /// Time within which an old leader should step down.
    pub(crate) step_down: Nanos,
    /// Whether the part of a duration that exceeds two timeouts is shortened to a third.
    pub(crate) is_brief: bool,
}

impl Timers {
    pub(crate) fn new(header: &Header) -> Timers {
        let timeout = header.failure_timeout();
        Timers {
            timeout,
            failover: header.guarantee_time_bound(Guarantee::Progress).unwrap_or(timeout * 10),
            step_down: header.guarantee_time_bound(Guarantee::StepDown).unwrap_or(timeout * 3),
            is_brief: false,
        }
    }

    /// Returns `self.timeout` multiplied by a random factor in `least..=most`.
    pub(crate) fn between(&self, least: f64, most: f64, rng: &mut Rng) -> Nanos {
        match rng.random_range(least..=most) {
            factor if self.is_brief && factor > 2.0 => scale(self.timeout, 2.0 + (factor - 2.0) / 3.0),
            factor => scale(self.timeout, factor),
        }
    }

    /// Returns `self.timeout` multiplied by a random element of [`FACTORS`], with 5% jitter.
    pub(crate) fn any(&self, rng: &mut Rng) -> Nanos {
        self.near(&FACTORS, rng)
    }

    /// Returns a random duration that is clearly longer than `self.timeout`.
    pub(crate) fn expired(&self, rng: &mut Rng) -> Nanos {
        self.near(&FACTORS[3..], rng)
    }

    /// Returns a random duration between 0.003 and 0.3 times `self.timeout`. Each order of magnitude is equally likely.
    pub(crate) fn short(&self, rng: &mut Rng) -> Nanos {
        let least = 0.003 * f64::from(*[1, 3, 10, 33].choose(rng).expect("the array is not empty"));
        self.between(least, least * 3.0, rng)
    }

    fn near(&self, factors: &[f64], rng: &mut Rng) -> Nanos {
        let factor = factors.choose(rng).expect("the list is not empty");
        self.between(factor * 0.95, factor * 1.05, rng)
    }
}

/// Multiplies a time. The result is a whole number of milliseconds, and at least 1 ms.
pub(crate) fn scale(time: Nanos, factor: f64) -> Nanos {
    Nanos::millis(1) * ((time.as_secs_f64() * factor * 1e3) as u64).max(1)
}
