//! Checks that all hosts agree on one leader and its epoch at the end of the run.
//!
//! The runner asks each host for its final status ([`splitbrain_core::agreement`]). Contradictory answers are a
//! violation if the system's time limit for recovery has passed.
//!
//! If the hosts agreed before the final phase but their final answers contradict each other, the verdict is unknown. A
//! new election may have changed the leader between the final answers. The verdict is unknown if a host did not answer,
//! or if a fault was not healed.
use crate::checker::{AtEnd, CheckerInfo};
use crate::facts::fact;
use crate::findings::count;
use crate::gap;
use crate::state::State;
use splitbrain_core::agreement::Agreement;
use splitbrain_core::belief::Belief;
use splitbrain_core::event::{Position, RunPhase};
use splitbrain_core::{Epoch, Guarantee, Name, Role, Verdict, name};

pub(crate) const CHECKER: CheckerInfo = CheckerInfo {
    name: Guarantee::FinalAgreement.name(),
    about: "at the end all hosts agree on one leader and its epoch",
    applies: |header| header.hosts.iter().any(|host| host.accepts_operations),
    new: || Box::new(AtEnd(judge)),
};

fn judge(state: &State) -> Verdict {
    let unknown = |why: &str| state.no_evidence_verdict(CHECKER.name, Guarantee::FinalAgreement, why);
    let Some(began) = state.phases.get(&RunPhase::Final) else {
        return unknown("the run ended before the final phase");
    };
    match state.final_agreement() {
        Agreement::Agreed(..) if state.sources.holders > 1 => {
            let summary = format!(
                "{} of at most {} hosts led at the end",
                leaders(state),
                state.sources.holders
            );
            Verdict::new(CHECKER.name, summary, Vec::new())
        }
        Agreement::Agreed(leader, claim) => {
            let hosts = count(state.final_answers.iter().count() as u64, "host", "hosts");
            let summary = format!(
                "all {hosts} agreed on the leader {leader}{in_epoch}",
                leader = leader.host,
                in_epoch = in_epoch(claim.epoch)
            );
            Verdict::new(CHECKER.name, summary, Vec::new())
        }
        Agreement::Incomplete(missing) => unknown(&format!(
            "{hosts} did not answer in the final phase",
            hosts = name::format_list(missing)
        )),
        Agreement::Disagreed(why) => disagreed(state, &why, *began),
    }
}

fn leaders(state: &State) -> usize {
    let claims = state.final_answers.iter().filter_map(Belief::leadership_claim);
    claims.count()
}

fn disagreed(state: &State, why: &str, began: Position) -> Verdict {
    let unknown = |reason: &str| {
        let why = format!("no agreement in the final phase ({why}), but {reason}");
        state.no_evidence_verdict(CHECKER.name, Guarantee::FinalAgreement, &why)
    };
    let waited = state
        .phases
        .get(&RunPhase::Recovery)
        .map(|recovery| began.time - recovery.time);
    let (Some(waited), Some(bound)) = (waited, state.max_recovery_time()) else {
        return unknown("the system does not promise when all hosts agree");
    };
    // Such a lock can pass to another host between two final answers.
    if state.is_released_often() && (waited < bound || leaders(state) == 0) {
        return Verdict::not_applicable(CHECKER.name, "the lock is taken and released all the time");
    }
    if let Some(excuse) = state.recovery_obstacle() {
        return unknown(&excuse);
    }
    if leaders(state) == 0
        && let Some(why) = gap::lack_of_faults(state)
    {
        return Verdict::unknown(CHECKER.name, why);
    }
    if waited < bound {
        return unknown("all hosts had agreed shortly before, so a new election may have just begun");
    }
    let answers: Vec<String> = state.final_answers.iter().map(describe).collect();
    let story = vec![
        format!(
            "The final phase began {waited} after all faults were healed. The system promises agreement within {bound}."
        ),
        format!("In the final phase {why}."),
        format!("Answers: {}.", answers.join(", ")),
    ];
    let title = format!("no agreement on a leader {bound} after all faults were healed: {why}");
    let evidence: Vec<Position> = state.final_answers.iter().map(|belief| belief.recorded_at).collect();
    let hosts: Vec<Name> = state.final_answers.iter().map(|belief| belief.host).collect();
    let found = fact(Guarantee::FinalAgreement, title, story, &evidence, &hosts);
    Verdict::new(
        CHECKER.name,
        format!("in the final phase {why}"),
        vec![found.judge(state)],
    )
}

fn describe(belief: &Belief) -> String {
    let epoch = belief
        .status
        .epoch
        .map_or(String::new(), |epoch| format!(" in epoch {epoch}"));
    let role = match (belief.status.role, belief.status.leader) {
        (Role::Leader, _) => "leads".to_string(),
        (_, Some(leader)) => format!("follows {leader}"),
        (_, None) => "knows no leader".to_string(),
    };
    format!(
        "{host} {role}{epoch} (#{event})",
        host = belief.host,
        event = belief.recorded_at.index
    )
}

/// Formats the epoch as text, for example ` in epoch 5`. The text is empty for a system without epochs.
pub(crate) fn in_epoch(epoch: Epoch) -> String {
    epoch
        .to_option()
        .map_or(String::new(), |epoch| format!(" in epoch {epoch}"))
}
