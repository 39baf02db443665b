//! Finds the leaders of members that were deposed although they ran, and reached a majority in their whole reigns.
//!
//! Two or more of these during one cut of links are one finding: the leadership moves back and forth. With a quorum,
//! a single one is a finding if it follows the return of another member. If the leadership also moves before the first
//! fault, no fault is blamed.
use crate::checker::{AtEnd, CheckerInfo};
use crate::excuses::notice_time;
use crate::facts::{Fact, fact, name_of};
use crate::findings::count;
use crate::state::State;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_analysis::timeline::reaches_majority;
use splitbrain_core::belief::{ReignEndReason, ReignInterval};
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{Action, Guarantee, Name, Nanos, Verdict};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::Stability.name(),
    about: "a leader that reaches a majority of the members stays",
    applies: |header| crate::is_declared(header, Guarantee::Convergence),
    new: || Box::new(AtEnd(judge)),
};

/// Fewer changes without a fault can follow from one stall of the machine.
const MIN_UNPROVOKED: usize = 4;

fn noticeable_faults(state: &State) -> impl Iterator<Item = &LoggedFault> {
    let faults = state.fault_log.faults().iter();
    faults.filter(|fault| fault.is_noticeable(&state.header))
}

/// Returns the host and the end of `reign`, if no fault gave it a reason to end.
fn needless_end(reign: &ReignInterval, state: &State) -> Option<(Name, Position)> {
    let (end, _) = reign.end.as_ref().filter(|(_, why)| *why != ReignEndReason::Died)?;
    let faults = noticeable_faults(state).filter(|fault| fault.is_active_in(reign.first_evidence.time, end.time));
    let actions: Vec<_> = faults.map(|fault| &fault.action).collect();
    let is_plain =
        |action: &&Action| action.cut_links().is_some() || matches!(action, Action::Kill { .. } | Action::Pause { .. });
    // Work can pause without an election.
    let mut later = state
        .beliefs
        .reigns()
        .iter()
        .filter(|new| new.first_evidence > reign.first_evidence);
    let is_replaced = later.any(|new| new.host != reign.host || state.sources.claim.is_some());
    let members: Vec<_> = state.observed_hosts().collect();
    (is_replaced && actions.iter().all(is_plain) && reaches_majority(reign.host, &members, &actions))
        .then_some((reign.host, *end))
}

fn tell(ends: &[(Name, Position)], title: String) -> Fact {
    let sentence = |(host, at): &(Name, Position)| {
        format!(
            "{host} reached a majority, but stopped to lead at {:#} (#{}).",
            at.time, at.index
        )
    };
    let (hosts, evidence): (Vec<_>, Vec<_>) = ends.iter().copied().unzip();
    let story = ends.iter().take(5).map(sentence).collect();
    fact(Guarantee::Stability, title, story, &evidence, &hosts)
}

fn unprovoked(ends: &[(Name, Position)], state: &State) -> Option<Fact> {
    let first_fault = noticeable_faults(state).map(|fault| fault.from).min();
    let fault_free = state.phases.get(&RunPhase::Faults)?.time..first_fault.unwrap_or(Nanos::MAX);
    let mut before = ends.to_vec();
    before.retain(|(_, at)| fault_free.contains(&at.time));
    let title = format!("the leader changed {} times without a fault", before.len());
    (before.len() >= MIN_UNPROVOKED).then(|| tell(&before, title))
}

fn flapping(fault: &LoggedFault, ends: &[(Name, Position)]) -> Option<Fact> {
    let mut during = ends.to_vec();
    during.retain(|(_, at)| fault.is_active_in(at.time, at.time));
    (fault.action.cut_links().is_some() && during.len() > 1).then(|| {
        let title = format!(
            "the leader changed {} times during {}, although it reached a majority",
            during.len(),
            name_of(fault)
        );
        tell(&during, title)
    })
}

fn after_return(fault: &LoggedFault, ends: &[(Name, Position)], state: &State) -> Option<Fact> {
    let members: Vec<_> = state.observed_hosts().collect();
    let is_away = |host: &Name| !reaches_majority(*host, &members, &[&fault.action]);
    let [member] = state.observed_hosts().filter(is_away).collect::<Vec<_>>()[..] else {
        return None;
    };
    // The members are connected before the healing is confirmed.
    let (_, healing) = state.faults.periods.of(fault.id?).certain()?;
    let soon = healing?..fault.to + fault.aftermath() + notice_time(state);
    let end = ends
        .iter()
        .find(|(host, at)| *host != member && soon.contains(&at.time))?;
    let title = format!(
        "{member} returned from {}, and deposed the healthy leader {}",
        name_of(fault),
        end.0
    );
    Some(tell(&[*end], title))
}

fn judge(state: &State) -> Verdict {
    let reigns = state.beliefs.reigns().iter();
    let mut ends: Vec<_> = reigns.filter_map(|reign| needless_end(reign, state)).collect();
    ends.retain(|(_, at)| !state.is_at_end(at.time, Nanos::ZERO));
    // Without a quorum, a member that returns may take the lead by design.
    let has_quorum = crate::is_declared(&state.header, Guarantee::Quorum);
    if has_quorum && let Some(found) = unprovoked(&ends, state) {
        return Verdict::new(CHECKER.name, "no leader stayed".to_string(), vec![found.judge(state)]);
    }
    let of_fault = |fault| match flapping(fault, &ends) {
        None if has_quorum => after_return(fault, &ends, state),
        found => found,
    };
    let facts = state.fault_log.faults().iter().filter_map(of_fault);
    let anomalies: Vec<_> = facts.map(|found| found.judge(state)).collect();
    let summary = match anomalies.len() as u64 {
        0 => String::new(),
        n => format!("{} deposed a healthy leader", count(n, "fault", "faults")),
    };
    Verdict::new(CHECKER.name, summary, anomalies)
}
