//! How often a run looks at an observed program. The intervals follow its failure timeout.
use super::Plan;
use crate::Nanos;
use crate::speed::Pacing;

/// With a shorter timeout, a run has few quiet periods, and is always watched closely.
const MIN_TIMEOUT: Nanos = Nanos::secs(6);
const MAX_HEARTBEAT: Nanos = Nanos::secs(10);
/// Highest speed at which a wait of 1 s for a server is enough real time.
const PATIENT_SPEED: u32 = 20;

impl Plan {
    /// A survey does not know the timeout yet.
    fn long_timeout(&self) -> Option<Nanos> {
        self.deploy.judged_signal().filter(|signal| !signal.survey)?;
        self.deploy.failure_timeout.filter(|timeout| *timeout >= MIN_TIMEOUT)
    }

    fn observed_pacing(&self) -> Option<Pacing> {
        self.speed?.pacing(self.long_timeout()?)
    }

    /// Returns the time between two requests to an observer while nothing changes, or `None` if it is asked often.
    pub fn heartbeat(&self) -> Option<Nanos> {
        Some(Nanos(self.long_timeout()?.0 / 10).min(MAX_HEARTBEAT))
    }

    /// Like [`Plan::heartbeat`], for the reports of a witness. A proof needs two of them.
    pub fn witness_heartbeat(&self) -> Option<Nanos> {
        Some(Nanos(self.heartbeat()?.0 / 2).min(Nanos::millis(1500)))
    }

    /// Returns the time between two samples of a status page beside a stable leader, if it may exceed the usual one.
    pub fn quiet_sampling(&self) -> Option<Nanos> {
        // Effects count each reign, and reigns of keys or jobs can be short beside a stable one.
        let needs_all_reigns = self.deploy.effects.is_some() || !self.shape().is_single() || self.shape().has_jobs();
        let signal = self.deploy.judged_signal()?;
        let interval = Nanos(self.heartbeat()?.0 / 6).min(Nanos::millis(500));
        (signal.is_sampled() && signal.interval.is_none() && !needs_all_reigns).then_some(interval)
    }

    /// Returns the factor by which the shortest intervals of the observers and the runner grow at speed. They remain
    /// at most a sixtieth of the failure timeout.
    pub fn polling_factor(&self) -> u32 {
        let by_timeout = |timeout: Nanos| u32::try_from(timeout.0 / MIN_TIMEOUT.0).unwrap_or(u32::MAX);
        self.observed_pacing()
            .map_or(1, |pacing| by_timeout(pacing.timeout).min(pacing.top / 2).clamp(1, 10))
    }

    /// Returns the factor by which observers and witnesses wait longer for a server, whose work does not get faster.
    pub fn patience(&self) -> u32 {
        self.observed_pacing()
            .map_or(1, |pacing| pacing.top.div_ceil(PATIENT_SPEED))
    }
}
