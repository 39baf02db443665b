//! How often a run looks at an observed program. The intervals follow its failure timeout.
use super::Plan;
use crate::Nanos;
use crate::sources::{Cadence, Source, Sources};
use crate::speed::Speed;

/// With a shorter timeout, a run has few quiet periods, and is always watched closely.
const MIN_TIMEOUT: Nanos = Nanos::secs(6);
/// The same for a run that skips idle time, in which each request costs real time.
const MIN_SKIPPED_TIMEOUT: Nanos = Nanos::secs(2);
const DISCOVERY_FACTOR: u32 = 10;
const MAX_HEARTBEAT: Nanos = Nanos::secs(10);

impl Plan {
    fn skips_time(&self) -> bool {
        self.speed.is_some_and(|speed| speed != Speed::REAL)
    }

    /// A discovery run does not know the timeout yet.
    fn long_timeout(&self) -> Option<Nanos> {
        self.deploy.judged_signal().filter(|signal| !signal.survey)?;
        let least = if self.skips_time() {
            MIN_SKIPPED_TIMEOUT
        } else {
            MIN_TIMEOUT
        };
        self.deploy.failure_timeout.filter(|timeout| *timeout >= least)
    }

    /// Returns the time between two requests to an observer while nothing changes, or `None` if it is asked often.
    pub fn heartbeat(&self) -> Option<Nanos> {
        Some(Nanos(self.long_timeout()?.0 / 10).min(MAX_HEARTBEAT))
    }

    /// Like [`Plan::heartbeat`], for the reports of a witness. A proof needs two of them.
    pub fn witness_heartbeat(&self) -> Option<Nanos> {
        Some(Nanos(self.heartbeat()?.0 / 2).min(Nanos::millis(1500).max(self.longest_gap())))
    }

    /// Returns the time between two samples of a status page beside a stable leader, if it may exceed the usual one.
    pub fn quiet_sampling(&self) -> Option<Nanos> {
        let sources = Sources::of(self);
        // Effects count each reign, and reigns of keys or jobs can be short beside a stable one.
        let needs_all_reigns = self.deploy.effects.is_some() || !sources.has_one_leader() || sources.job.is_some();
        let has_default_rate = sources.claim == Some(Source::Status) && sources.interval == Nanos::ZERO;
        let interval = Nanos(self.heartbeat()?.0 / 6).min(Nanos::millis(500));
        (has_default_rate && !needs_all_reigns).then_some(interval)
    }

    /// Returns `true` if nothing is judged between two ticks, so that the run skips its waits in long steps.
    pub fn skips_waits(&self) -> bool {
        let sources = Sources::of(self);
        sources.cadence == Cadence::Ticks && sources.leader.is_none()
    }

    /// Returns the failure timeout, if it is long and the run skips idle time.
    fn skipped_timeout(&self) -> Option<Nanos> {
        if !self.skips_time() {
            return None;
        }
        self.long_timeout()
    }

    /// Returns the time to which the gap between two requests may grow while a proof needs the answers. It is zero at
    /// real speed, where a request costs no jump.
    pub fn longest_gap(&self) -> Nanos {
        Nanos(self.skipped_timeout().unwrap_or_default().0 / 60)
    }

    /// Returns the factor by which the runner asks the observers less often than usual. A discovery run gets its lines
    /// without a request.
    pub fn request_factor(&self) -> u32 {
        match self.skips_time() && self.deploy.is_discovery() {
            true => DISCOVERY_FACTOR,
            false => self.polling_factor(),
        }
    }

    /// Returns the factor by which the shortest intervals of the observers and the runner grow while time is
    /// skipped. They remain at most a sixtieth of the failure timeout.
    pub fn polling_factor(&self) -> u32 {
        let by_timeout = |timeout: Nanos| u32::try_from(timeout.0 / MIN_TIMEOUT.0).unwrap_or(u32::MAX);
        self.skipped_timeout()
            .map_or(1, |timeout| by_timeout(timeout).clamp(1, 10))
    }
}
