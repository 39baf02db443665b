//! Estimates of time bounds. The reader of an anomaly learns when the exceeded bound is no figure of the system.
use splitbrain_core::time::format_exact;
use splitbrain_core::{Guarantee, Header, Nanos, Verdict};

/// Time in which running servers replace their own leader.
const SERVER_FAILOVER: Nanos = Nanos::secs(10);
/// Default time for which Consul refuses a lock after the end of its session.
const CONSUL_LOCK_DELAY: Nanos = Nanos::secs(15);

/// Returns the estimate of a failover for which no server has to start. The estimate in the header includes the slowest
/// start of the servers, which can be many times the lease of the program.
pub(crate) fn lease_bound(header: &Header) -> Option<Nanos> {
    let deploy = &header.plan.deploy;
    let mut promises = header.promises.iter();
    let promise = promises.find(|promise| promise.guarantee == Guarantee::Progress && promise.is_estimate)?;
    let lock_delay = CONSUL_LOCK_DELAY * u64::from(deploy.server_system.as_ref()?.contains("consul"));
    Some(deploy.failure_timeout? * 2 + SERVER_FAILOVER + lock_delay).min(promise.time_bound)
}

/// Adds a sentence to each anomaly whose guarantee has an estimated bound.
pub(crate) fn label(mut verdict: Verdict, header: &Header) -> Verdict {
    for anomaly in &mut verdict.anomalies {
        let guarantee = anomaly.guarantee;
        let promise = header.promises.iter().find(|p| guarantee == p.guarantee);
        let Some(bound) = promise.filter(|p| p.is_estimate).and_then(|p| p.time_bound) else {
            continue;
        };
        let of_lease = lease_bound(header).filter(|_| anomaly.guarantee.family() == Guarantee::Progress);
        let bound = format_exact(of_lease.filter(|_| anomaly.to - anomaly.from <= bound).unwrap_or(bound));
        let mut note = format!("The bound of {bound} is Splitbrain's estimate. The system documents none.");
        if anomaly.guarantee.family() == Guarantee::Progress {
            note += &format!(" To make it a promise, use -o failover={bound}.");
        }
        anomaly.explanation.push(note);
    }
    verdict
}
