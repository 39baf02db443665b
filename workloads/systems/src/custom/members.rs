//! The promises of members that elect among themselves.
//!
//! Members promise one leader, also in a partition. With `quorum = false`, they promise only to have one leader again
//! soon after the healing.
use super::observation::CHANGEABLE;
use crate::definitions::signal::compile;
use splitbrain_adapter::promises::promise;
use splitbrain_core::deploy::{Observe, has_group};
use splitbrain_core::{Guarantee, Holds, Plan, Promise};

fn vote_pattern(plan: &Plan) -> Option<&String> {
    plan.deploy.judged_signal()?.voted.as_ref()
}

pub(super) fn check_plan(plan: &Plan) -> Result<(), String> {
    if let Some(pattern) = vote_pattern(plan) {
        compile("voted", pattern)?;
        if !has_group(pattern, "epoch") || !has_group(pattern, "candidate") {
            return Err(r"voted needs the groups (?P<epoch>\d+) and (?P<candidate>\S+)".into());
        } else if !plan.has_members() {
            return Err("voted needs members that elect among themselves: set quorum = true in [deploy]".into());
        }
    }
    match plan.deploy.quorum.is_some() && !plan.has_members() {
        true => {
            Err("quorum needs a table observe that shows one leader, without keys, holders or jobs: remove it".into())
        }
        false => Ok(()),
    }
}

pub(super) fn adapt_promises(plan: &Plan, promises: &mut Vec<Promise>) {
    use Guarantee::*;
    if !plan.has_members() {
        return;
    }
    let new = |guarantee, reason: &str| promise(guarantee, Holds::Always, &format!("{reason}; {CHANGEABLE}"));
    let recovery = promises.iter().find(|known| known.guarantee == Recovery);
    promises.push(Promise {
        time_bound: recovery.and_then(|known| known.time_bound),
        ..new(Convergence, "members that reach each other must agree on one leader")
    });
    promises.extend(vote_pattern(plan).map(|_| new(Votes, "the plan has the key voted")));
    if plan.deploy.quorum == Some(true) {
        promises.push(new(Quorum, "the plan sets quorum = true"));
        // A status page can show the role of one term beside the number of another.
        if plan.deploy.judged_signal().is_some_and(Observe::logs_epochs) {
            promises.push(new(ReignPerEpoch, "each election needs a new epoch"));
            promises.push(new(DurableEpochs, "a member stores the epoch in which it leads"));
        }
    }
    if plan.deploy.quorum == Some(false) {
        for known in promises.iter_mut() {
            let is_chosen = known.guarantee == StepDown && plan.options.contains_key(StepDown.name());
            if [StepDown, ExclusiveWork, LeaderPerEpoch].contains(&known.guarantee) && !is_chosen {
                known.holds = Holds::Never;
                known.source = "the plan sets quorum = false, so each side of a partition may have a leader".into();
            }
        }
    }
}
