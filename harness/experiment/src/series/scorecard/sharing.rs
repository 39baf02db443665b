//! Lets one cluster serve row after row, because a start costs about as much as a scenario.
//!
//! The scenarios of a *group* are the episodes of one run, which ends at its first finding. The rows that it has
//! survived keep this result ([`crate::series::common::groups`]). The row with the finding runs again on a fresh
//! cluster, and those that have not begun wait for another group.
//!
//! A row that survives in a group saves a start, and a *setback* costs a further run. A group has as many rows as the
//! starts that were saved so far could pay for. The first rows therefore run alone, and so do those of a program with
//! many findings and a quick start.
use super::Card;
use crate::series::common::groups::{Member, episodes};
use crate::series::common::repeats::{AttemptResult, RowFact};
use crate::series::common::scenarios::Setting;
use crate::series::executor::FinishedRun;
use splitbrain_core::fault::Target;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{FaultKind, Plan, seed};
use splitbrain_search::scenario::Case;
use std::time::Duration;

/// The places that a row can have in a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sharing {
    Never,
    /// Its faults would repair a replica that an earlier row has left stuck, before the final checks see this.
    First,
    Any,
}

/// The real time of the runs that had a cluster of their own.
#[derive(Default)]
pub(super) struct Costs {
    total: Duration,
    /// The part in which a cluster started or ended.
    starts: Duration,
}

impl Costs {
    pub fn add(&mut self, run: &FinishedRun) {
        if run.has_left_setup {
            self.total += run.duration;
            self.starts += run
                .duration
                .saturating_sub((run.speed.real - run.speed.real_setup).into());
        }
    }

    /// Returns the cost of a run, in starts.
    fn of_run(&self) -> f64 {
        self.total
            .div_duration_f64(self.starts.max(Duration::from_millis(1)))
            .max(1.0)
    }
}

/// Returns `true` if `fault` can give a new process or a new connection to a replica that does not lead.
fn can_repair(fault: &ScheduledFault) -> bool {
    let renews = match fault.step_fault() {
        Some(step) => !step.disturbance.is_hold() || step.then.is_some(),
        None => matches!(
            fault.fault.family(),
            FaultKind::Kill | FaultKind::Terminate | FaultKind::Connection
        ),
    };
    renews && fault.target != Some(Target::Leader)
}

impl Sharing {
    /// An excuse changes the promises of the whole run, and the retry of a write can come long after its episode. An
    /// attached cluster has no start, and each tick of a schedule needs a long jump anyway. Rounds fill a cluster.
    pub fn of(case: Option<&Case>, plan: &Plan) -> Sharing {
        let is_plain = case.is_some_and(|case| {
            !case.needs_own_run
                && case.scenario.rounds.is_none()
                && !case.scenario.is_fault_free()
                && case.scenario.excuse.is_none()
                && !WriteFault::ALL.iter().any(|fault| case.scenario.injects(*fault))
        });
        if !is_plain || plan.placement().is_attached() || plan.deploy.schedule.is_some() {
            Sharing::Never
        } else if plan.script.iter().any(can_repair) {
            Sharing::First
        } else {
            Sharing::Any
        }
    }
}

impl Card<'_> {
    fn sharing(&self, index: usize) -> Sharing {
        let entry = &self.entries[index];
        match self.teaches(index) || entry.state.needs_own_cluster() {
            true => Sharing::Never,
            false => entry.sharing,
        }
    }

    /// Returns the number of waiting rows that can follow another one.
    fn count_followers(&self) -> usize {
        let places = self.waiting.iter().map(|(index, _)| self.sharing(*index));
        places.filter(|sharing| *sharing == Sharing::Any).count()
    }

    /// Returns the number of clusters that the waiting rows need at least.
    pub fn cluster_count(&self) -> usize {
        self.waiting.len() - self.count_followers()
    }

    /// Returns the most rows of the next group. `width` clusters must stay busy until the end.
    fn group_size(&self, width: usize) -> usize {
        let mut survived = 0;
        let mut setbacks = 0;
        for (index, entry) in self.entries.iter().enumerate() {
            let results = entry.attempts.iter().map(|run| run.judge(self.attribution(index)).0);
            match results.max() {
                _ if entry.state.needs_own_cluster() => setbacks += 1,
                Some(AttemptResult::Survived) => survived += 1,
                Some(_) => setbacks += 1,
                None => {}
            }
        }
        let affordable = f64::from(survived + 1) / (f64::from(setbacks) * self.costs.of_run() + 1.0);
        (affordable as usize).min((self.waiting.len() + 1).div_ceil(width.max(1)))
    }

    /// Adds waiting rows to `members`, which has one row, while their plan `fits`. Returns this plan.
    pub fn fill_group(
        &mut self,
        members: &mut Vec<Member>,
        width: usize,
        setting: &Setting,
        fits: impl Fn(&Plan) -> bool,
    ) -> Plan {
        let mut plan = members[0].1.clone();
        let size = self.group_size(width);
        while members.len() < size && self.sharing(members[0].0) > Sharing::Never {
            let can_follow = |(index, _): &Member| {
                self.sharing(*index) == Sharing::Any && members.iter().all(|member| member.0 != *index)
            };
            let Some(next) = self.waiting.iter().position(can_follow) else {
                break;
            };
            members.push(self.waiting[next].clone());
            let Some(larger) = self.plan_of_group(members, setting).filter(&fits) else {
                members.pop();
                break;
            };
            self.waiting.remove(next);
            plan = larger;
        }
        plan
    }

    fn plan_of_group(&self, members: &[Member], setting: &Setting) -> Option<Plan> {
        let cases = members
            .iter()
            .filter_map(|(index, _)| self.entries[*index].case.as_ref());
        let seed = seed::derive_seed(members[0].1.seed?, "group");
        let mut plan = setting.plan_of(&cases.collect::<Vec<_>>(), seed).ok()?;
        plan.await_verdict = episodes(members).skip(1).map(|numbers| numbers.start).collect();
        Some(plan)
    }

    /// Records the rows of a group that have survived. `parts` has one element for each row that has begun.
    pub fn record_group(&mut self, members: Vec<Member>, mut parts: Vec<Option<FinishedRun>>, setting: &Setting) {
        // If no row has begun, the first one finds out why.
        parts.resize_with(parts.len().max(1), || None);
        let mut parts = parts.into_iter();
        let mut again = Vec::new();
        for (index, plan) in members {
            match parts.next() {
                Some(Some(part)) => _ = self.record(index, &plan, &part, setting),
                Some(None) => {
                    self.entries[index].state.next(RowFact::NoResultInGroup);
                    again.push((index, plan));
                }
                None => again.push((index, plan)),
            }
        }
        again.into_iter().rev().for_each(|row| self.waiting.push_front(row));
    }

    /// Returns `true` while a row that had no result in a group has none of its own.
    pub fn awaits_fresh_runs(&self) -> bool {
        let mut entries = self.entries.iter();
        entries.any(|entry| entry.state.needs_own_cluster() && entry.row.is_pending && entry.row.runs == 0)
    }
}
