//! Estimates of time bounds. The reader of an anomaly learns when the exceeded bound is no figure of the system.
use crate::state::State;
use splitbrain_core::time::format_exact;
use splitbrain_core::{Guarantee, Header, Nanos, Verdict};
use std::ops::Range;

/// Time in which running servers replace their own leader.
const SERVER_FAILOVER: Nanos = Nanos::secs(10);
/// Default time for which Consul refuses a lock after the end of its session.
const CONSUL_LOCK_DELAY: Nanos = Nanos::secs(15);

/// Returns the estimate of a failover for which no server has to start. The estimate in the header includes the slowest
/// start of the servers, which can be many times the lease of the program.
fn lease_bound(header: &Header) -> Option<Nanos> {
    let deploy = &header.plan.deploy;
    let mut promises = header.promises.iter();
    let promise = promises.find(|promise| promise.guarantee == Guarantee::Progress && promise.is_estimate)?;
    let lock_delay = CONSUL_LOCK_DELAY * u64::from(deploy.server_system.as_ref()?.contains("consul"));
    Some(deploy.failure_timeout? * 2 + SERVER_FAILOVER + lock_delay).min(promise.time_bound)
}

/// Returns the bound of a failover in `period`.
pub(crate) fn failover_bound(period: Range<Nanos>, state: &State) -> Option<Nanos> {
    let mut servers = state.header.hosts.iter().filter(|host| host.is_replica());
    let restarts = |host| state.fault_log.next_restart(host, period.start);
    match lease_bound(&state.header) {
        Some(bound) if !servers.any(|host| restarts(host.name).is_some_and(|at| at < period.end)) => Some(bound),
        _ => state.failover_bound(),
    }
}

/// Returns a sentence if `bound`, the bound of `guarantee`, is an estimate.
pub(crate) fn note(guarantee: Guarantee, bound: Nanos, header: &Header) -> Option<String> {
    header
        .promises
        .iter()
        .find(|p| p.guarantee == guarantee && p.is_estimate)?;
    let bound = format_exact(bound);
    let mut note = format!("The bound of {bound} is Splitbrain's estimate. The system documents none.");
    if guarantee == Guarantee::Progress {
        note += &format!(" To make it a promise, use -o failover={bound}.");
    }
    Some(note)
}

/// Adds this sentence to each anomaly. The checker `progress` has two bounds, and adds it itself.
pub(crate) fn label(mut verdict: Verdict, header: &Header) -> Verdict {
    for anomaly in &mut verdict.anomalies {
        let guarantee = anomaly.guarantee;
        if let Some(bound) = header.guarantee_time_bound(guarantee)
            && guarantee != Guarantee::Progress
        {
            anomaly.explanation.extend(note(guarantee, bound, header));
        }
    }
    verdict
}
