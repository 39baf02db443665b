//! Makes a failed recovery unknown if there was nothing to recover from.
//!
//! Without a fault, a signal that is no election looks like a leader that is lost. Candidates and clients need no
//! signal, so their system must keep a leader in a run that plans no fault. So must a scheduler whose keys are times
//! keep its ticks. Two leaders and a stuck lock stay proven.
use crate::state::State;
use crate::stuck_lock;
use splitbrain_core::plan::Subject;
use splitbrain_core::sources::Cadence;
use splitbrain_core::{Guarantee, Validity, Verdict};

const WHY: &str = "no fault took effect, but the leader or the jobs were missing: check that the plan observes a \
                   lasting election";

pub(crate) fn acquit_without_faults(verdicts: &mut [Verdict], state: &State) {
    let fails = |verdict: &Verdict, guarantee: Guarantee| {
        verdict.validity == Validity::Invalid && verdict.checker == guarantee.name()
    };
    let plan = &state.header.plan;
    let needs_no_signal = plan.subject() == Subject::Candidates || plan.deploy.has_clients();
    if !verdicts.iter().any(|verdict| fails(verdict, Guarantee::Recovery))
        || state.sources.cadence == Cadence::Once
        || state.fault_effects.effective_faults().next().is_some()
        || state.fault_log.faults().iter().any(|fault| fault.id.is_none())
        || state.activity.jobs.as_ref().is_some_and(|jobs| {
            state.sources.leader.is_none() && (jobs.follows_clock() || stuck_lock::find(jobs, state).is_some())
        })
        || (needs_no_signal && plan.fault_kinds().is_empty())
    {
        return;
    }
    let has_rivals = state.beliefs.leaders().iter().count() > state.sources.leading_hosts();
    for verdict in verdicts {
        if fails(verdict, Guarantee::Recovery) || (fails(verdict, Guarantee::FinalAgreement) && !has_rivals) {
            *verdict = Verdict {
                measurements: std::mem::take(&mut verdict.measurements),
                ..Verdict::unknown(&verdict.checker, WHY.to_string())
            };
        }
    }
}
