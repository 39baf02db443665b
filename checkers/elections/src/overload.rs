//! Makes a violation unknown if a stall of the machine can explain it.
//!
//! To a leader, a stall is a pause that no fault has recorded. It can end a lease only if it lasts for a large part of
//! the failure timeout. Like a pause, it then explains what ends within the notice time.
use crate::excuses::notice_time;
use crate::state::State;
use splitbrain_core::{Anomaly, Guarantee, Severity, Verdict};

pub(crate) fn doubt_after_stall(verdicts: &mut [Verdict], state: &State) {
    let stall = state.scheduling_delay;
    // Programs renew their leases after a third or a half of their time.
    if stall * 2 <= state.header.failure_timeout() || state.sources.leader.is_none() {
        return;
    }
    for verdict in verdicts {
        let is_explained = |anomaly: &Anomaly| {
            let depends_on_time = match anomaly.guarantee {
                Guarantee::LockedWork => state.header.depends_on_time(Guarantee::ExclusiveWork),
                own => own.family() == own && state.header.depends_on_time(own),
            };
            depends_on_time && anomaly.to - anomaly.from <= stall + notice_time(state)
        };
        let has_all = verdict.total_anomalies == verdict.anomalies.len() as u64;
        let mut violations = verdict
            .anomalies
            .iter()
            .filter(|anomaly| anomaly.severity == Severity::Violation);
        if let Some(first) = violations.clone().next()
            && has_all
            && violations.all(is_explained)
        {
            let why = format!(
                "{}, but the machine stalled for {stall}, which can cause this: repeat the run on an idle machine",
                first.title
            );
            *verdict = Verdict {
                measurements: std::mem::take(&mut verdict.measurements),
                ..Verdict::unknown(&verdict.checker, why)
            };
        }
    }
}
