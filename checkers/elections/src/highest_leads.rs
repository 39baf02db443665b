//! Checks that the host with the highest id leads at the end of the run.
//!
//! The Bully algorithm and the ring algorithms guarantee that the highest id wins (Coulouris et al., "Distributed
//! Systems", section 15.3, requirement E1). The id of a host is the number in its name.
//!
//! Violation: at the end of the run, the hosts agree on a leader, but one of them has a higher id than that leader.
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::fact;
use crate::state::State;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::{Guarantee, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::HighestLeads.name(),
    about: "at the end the running host with the highest id leads",
    applies: |header| crate::is_promised(header, Guarantee::HighestLeads),
    new: || Box::new(AtEnd(judge)),
};

fn judge(state: &State) -> Verdict {
    let highest = state
        .final_answers
        .iter()
        .max_by_key(|belief| belief.host.numeric_sort_key());
    let (Agreement::Agreed(leader, _), Some(highest)) = (state.final_agreement(), highest) else {
        return Verdict::unknown(
            CHECKER.name,
            "the hosts did not agree on one leader in the final phase".into(),
        );
    };
    let low = leader.host;
    let high = highest.host;
    if low == high {
        return Verdict::new(
            CHECKER.name,
            format!("the final leader {high} has the highest id"),
            Vec::new(),
        );
    }
    if highest.status.leader.is_none() {
        return Verdict::unknown(CHECKER.name, format!("{high} knew no leader in the final phase"));
    }
    let evidence = [leader.recorded_at, highest.recorded_at];
    let story = vec![
        format!("{low} led in the final phase (#{}).", evidence[0].index),
        format!("{high} followed {low} (#{}).", evidence[1].index),
    ];
    let title = format!("{low} leads, although {high} has a higher id");
    let found = fact(Guarantee::HighestLeads, title.clone(), story, &evidence, &[low, high]);
    Verdict::new(CHECKER.name, title, vec![found.judge(state)])
}
