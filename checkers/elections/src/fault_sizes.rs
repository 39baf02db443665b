//! What a fault does to its hosts, and for how long it can delay them.
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::{Action, FaultKind, Guarantee, Nanos, Skew};

/// Time for a program to act on an expired timer.
pub(crate) const REACTION: Nanos = Nanos::secs(1);
/// Notice time of a system that declares no time at all.
const DEFAULT_NOTICE: Nanos = Nanos::secs(15);
/// Longest time between two retransmissions of TCP on Linux.
const MAX_RETRANSMISSION: Nanos = Nanos::secs(120);

/// Returns the time that a running leader may need to notice the loss of its leadership.
pub(crate) fn notice_time(state: &State) -> Nanos {
    let timeout = state.header.promises.iter().find_map(|promise| promise.failure_timeout);
    let step_down = state.header.guarantee_time_bound(Guarantee::StepDown);
    step_down
        .max(timeout.map(|timeout| timeout + REACTION))
        .or(state.max_recovery_time())
        .unwrap_or(DEFAULT_NOTICE)
}

pub(crate) fn is_of_network(action: &Action) -> bool {
    matches!(action, Action::Block { .. } | Action::Shape { .. })
        || action.impairment().is_some_and(Impairment::is_of_network)
}

/// Returns the longest time by which `fault` has delayed its processes, if this is its only effect.
pub(crate) fn pause_duration(fault: &LoggedFault) -> Option<Nanos> {
    matches!(fault.kind, FaultKind::Pause | FaultKind::Cpu).then(|| fault.to - fault.from)
}

/// Returns the largest error of the clock during a clock fault. Each jump of a strobe can delay a timer again.
pub(crate) fn clock_error(fault: &LoggedFault) -> Option<Nanos> {
    let Action::Clock { skew, .. } = fault.action else {
        return None;
    };
    let duration = fault.to - fault.from;
    let drift = Nanos(duration.0 / 1_000_000) * u64::from(skew.rate_ppm.abs_diff(Skew::NORMAL_RATE_PPM));
    let strobed = if skew.strobe > Nanos::ZERO {
        duration
    } else {
        Nanos::ZERO
    };
    Some(Nanos(skew.offset.0.unsigned_abs()) + drift + strobed)
}

pub(crate) fn damages_files(fault: &LoggedFault) -> bool {
    match (&fault.action, fault.action.impairment()) {
        (Action::Disk { disk, .. }, _) => disk.may_crash_processes(),
        (_, Some(Impairment::Point(point))) => point.error.is_some(),
        _ => matches!(fault.kind, FaultKind::Disk | FaultKind::Corrupt),
    }
}

/// Returns how long `fault` can delay its hosts after its healing.
pub(crate) fn aftermath(fault: &LoggedFault) -> Nanos {
    match &fault.action {
        Action::Disk { disk, .. } => disk.sync_delay,
        action if action.is_revocation() => Nanos::ZERO,
        // TCP doubles the time between its retransmissions.
        action if is_of_network(action) => (fault.to - fault.from).min(MAX_RETRANSMISSION),
        // A timer or an expiry time that was set with the wrong clock stays wrong.
        _ => clock_error(fault).unwrap_or_default(),
    }
}
