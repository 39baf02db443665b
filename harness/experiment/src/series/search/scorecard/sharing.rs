//! Lets one cluster serve several rows, because a slow start, as that of containers, costs more than a scenario.
//!
//! The scenarios of a *group* are the episodes of one run. Each begins when the hosts have agreed on a leader, and a
//! failure timeout has passed. If the whole run is valid, each row whose faults had an effect has survived, and gets
//! the figures of its episodes. All other rows run again, each on a fresh cluster.
//!
//! A group with a finding is therefore wasted, so a row runs alone if another one of its [`Family`] has a finding. In
//! `local`, where a start costs less, one of its family must have survived.
use super::Card;
use crate::harness::Harness;
use crate::runs::judge::Run;
use crate::series::executor::{FinishedRun, remarks};
use crate::series::search::repeats::{RowAction, RowFact, Standing};
use crate::series::search::scenarios::Setting;
use splitbrain_core::event::RunPhase;
use splitbrain_core::fault::Target;
use splitbrain_core::writes::WriteFault;
use splitbrain_core::{Body, Event, FaultKind, History, HostRole, Kind, Nanos, Plan, Process, Validity, seed};
use splitbrain_report::causes::{Reading, Sketch};
use splitbrain_search::Observation;
use splitbrain_search::scenario::Stage;
use splitbrain_search::series::episode_ends;
use std::ops::Range;

const MAX_ROWS: usize = 6;
const MAX_LOCAL_ROWS: usize = 4;
/// Real time before the first fault from which rows share a cluster in `local`.
const SLOW_START: Nanos = Nanos::secs(5);
/// A scorecard with fewer rows would gain little in `local`.
const MIN_LOCAL_ROWS: usize = 10;
/// The figures that belong to a part of a run.
const FIGURES: [&str; 5] = [
    "margin",
    "failover max",
    "failovers",
    "write outage max",
    splitbrain_elections::JOB_OUTAGE,
];

/// A row with the plan that runs it alone.
pub type Member = (usize, Plan);

/// Rows that tend to have the same result.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Family {
    side: Side,
    restarts: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Side {
    #[default]
    Nobody,
    Standbys,
    Servers,
    Leader,
}

impl Family {
    pub fn of(plan: &Plan, stage: &Stage) -> Family {
        let side = plan.script.last().map(|fault| match fault.target {
            Some(Target::RaftLeader | Target::Follower | Target::Role(HostRole::Server)) => Side::Servers,
            Some(Target::Standby | Target::Standbys) => Side::Standbys,
            Some(Target::Host(host)) if !stage.candidates.contains(&host) => Side::Servers,
            _ if fault.named_hosts().iter().any(|host| !stage.candidates.contains(host)) => Side::Servers,
            _ => Side::Leader,
        });
        Family {
            side: side.unwrap_or_default(),
            restarts: plan
                .script
                .iter()
                .any(|it| matches!(it.fault, FaultKind::Kill | FaultKind::Terminate)),
        }
    }

    fn restarts_candidates(self) -> bool {
        self.restarts && self.side != Side::Servers
    }
}

/// Returns the numbers of the episodes of each member.
fn episodes(members: &[Member]) -> impl Iterator<Item = Range<u32>> {
    members.iter().scan(1, |next, (_, plan)| {
        let first = *next;
        *next += episode_ends(&plan.script, 1).len() as u32;
        Some(first..*next)
    })
}

impl Card<'_> {
    /// An excuse changes the promises of the whole run, and a retry can come long after its episode.
    fn can_share(&self, index: usize) -> bool {
        let entry = &self.entries[index];
        let is_plain = (entry.case.as_ref()).is_some_and(|case| {
            !case.needs_own_run
                && case.scenario.excuse.is_none()
                && !WriteFault::ALL.iter().any(|it| case.scenario.injects(*it))
        });
        let relatives = self
            .entries
            .iter()
            .filter(|it| it.family == entry.family)
            .flat_map(|it| &it.attempts);
        let is_promising = match relatives.map(|it| it.judge(self.charges(index)).0).max() {
            Some(worst) => worst <= Standing::Survived,
            None => self.local_start.is_none(),
        };
        is_plain && is_promising && !entry.row.is_calm && !self.teaches(index) && !entry.state.needs_own_cluster()
    }

    /// Lets rows share a cluster in `local` if its start has turned out to be slow. `width` clusters stay busy.
    pub fn share_slow_starts(&mut self, width: usize) {
        if self.local_start >= Some(SLOW_START) && self.cases().count() >= MIN_LOCAL_ROWS {
            self.group_size = (self.waiting.len() + 1).div_ceil(width).min(MAX_LOCAL_ROWS);
        }
    }

    /// Divides the waiting rows among about this number of clusters.
    pub fn share_clusters(&mut self, clusters: usize) {
        let rows = self.waiting.iter().filter(|(index, _)| self.can_share(*index)).count();
        self.group_size = rows.div_ceil(clusters.max(1)).min(MAX_ROWS);
    }

    /// Returns the number of clusters that the waiting rows need.
    pub fn cluster_count(&self) -> usize {
        let sharing = self.waiting.iter().filter(|(index, _)| self.can_share(*index)).count();
        self.waiting.len() - sharing + sharing.div_ceil(self.group_size.max(1))
    }

    /// Adds waiting rows to `members`, which has one row, while their plan `fits`. Returns this plan.
    pub fn fill_group(&mut self, members: &mut Vec<Member>, setting: &Setting, fits: impl Fn(&Plan) -> bool) -> Plan {
        let mut plan = members[0].1.clone();
        while members.len() < self.group_size && self.can_share(members[0].0) {
            let is_new = |index: &usize| self.can_share(*index) && members.iter().all(|member| member.0 != *index);
            // A restart would repair a candidate that an earlier scenario has left stuck, before the final checks.
            let restarts = |index: usize| self.entries[index].family.restarts_candidates();
            let keeps_damage = |index| !restarts(index) || members.iter().all(|member| restarts(member.0));
            let is_next = |(index, _): &Member| is_new(index) && (self.local_start.is_none() || keeps_damage(*index));
            let Some(next) = self.waiting.iter().position(is_next) else {
                break;
            };
            members.push(self.waiting[next].clone());
            match self.plan_of_group(members, setting).filter(&fits) {
                Some(larger) => (plan, _) = (larger, self.waiting.remove(next)),
                None => {
                    members.pop();
                    break;
                }
            }
        }
        plan
    }

    fn plan_of_group(&self, members: &[Member], setting: &Setting) -> Option<Plan> {
        let cases = Vec::from_iter(
            members
                .iter()
                .filter_map(|(index, _)| self.entries[*index].case.as_ref()),
        );
        let mut plan = setting
            .plan_of(&cases, seed::derive_seed(members[0].1.seed?, "group"))
            .ok()?;
        // Some effects of the previous scenario show only when a timer expires.
        let gap = setting.stage.timeout + Nanos::secs(1);
        for first in episodes(members).skip(1).map(|numbers| numbers.start) {
            let own = plan
                .script
                .iter_mut()
                .filter(|fault| fault.episode.map(u32::from) == Some(first));
            own.for_each(|fault| fault.at += gap);
            plan.time_limit += gap;
        }
        Some(plan)
    }

    /// Records the rows of a group that have survived. The others wait again. `parts` has one element for each.
    pub fn record_group(&mut self, members: Vec<Member>, parts: Vec<Option<FinishedRun>>, setting: &Setting) {
        let mut parts = parts.into_iter();
        for (index, plan) in members {
            if let Some(part) = parts.next().flatten() {
                self.record(index, &plan, &part, setting);
            } else if self.entries[index].state.next(RowFact::NoResultInGroup) == Some(RowAction::PutBack) {
                self.waiting.push_front((index, plan));
            }
        }
    }
}

/// Returns the position of the first fault of an episode. What happens in the wait for it follows from earlier faults.
fn first_fault(events: &[Event], number: u32) -> Option<usize> {
    let episode = events.iter().position(|it| it.body == Body::Episode { number })?;
    let wait = events[episode..]
        .iter()
        .position(|it| matches!(it.body, Body::Fault(_)));
    Some(episode + wait.unwrap_or(0))
}

/// Returns the history in which everything before the episodes `numbers` is the setup, and nothing follows them.
fn window(events: &[Event], numbers: &Range<u32>) -> Vec<Event> {
    let start = first_fault(events, numbers.start).unwrap_or(0);
    let end = first_fault(events, numbers.end);
    let phase = |phase, at: usize| Event {
        process: Process::Control,
        kind: Kind::Info,
        body: Body::Phase { phase },
        ..events[at].clone()
    };
    let is_setup = |event: &&Event| {
        event.process != Process::Nemesis
            && event.body
                != Body::Phase {
                    phase: RunPhase::Faults,
                }
    };
    let mut own = Vec::from_iter(events[..start].iter().filter(is_setup).cloned());
    own.push(phase(RunPhase::Faults, start));
    own.extend_from_slice(&events[start..end.unwrap_or(events.len())]);
    let last_phases = [RunPhase::Heal, RunPhase::Recovery, RunPhase::Final, RunPhase::End];
    own.extend(end.iter().flat_map(|end| last_phases.map(|last| phase(last, *end))));
    own.iter_mut().zip(0..).for_each(|(event, index)| event.index = index);
    own
}

/// Returns what the run of a group proves about each member: a run that it has survived, or nothing.
pub fn split(harness: &Harness, plan: &Plan, run: &FinishedRun, members: &[Member]) -> Vec<Option<FinishedRun>> {
    let seen = &run.observation;
    let has_verdict = run.validity_without_idle_kinds.unwrap_or(seen.validity) < Validity::Unknown;
    let is_clean = has_verdict && seen.failure.is_none() && seen.findings.iter().all(|it| it.kind.brief);
    let folder = (run.folder.as_ref().filter(|_| is_clean)).map(|it| it.path().join(&plan.name).join("latest"));
    let Some((Ok(Run { history, verdicts, .. }), folder)) = folder.map(|folder| (harness.check(&folder), folder))
    else {
        return Vec::new();
    };
    let effective = seen.count_by_episode(&run.effective_faults);
    let part = |(numbers, (_, alone)): (Range<u32>, &Member)| {
        let injected: usize = effective.range(numbers.clone()).map(|(_, count)| count).sum();
        let has_overlap = seen
            .findings
            .iter()
            .any(|it| seen.episode_of(it).is_some_and(|it| numbers.contains(&it)));
        if injected < alone.script.len() {
            return None;
        }
        let events = window(&history.events, &numbers);
        let mut judged = harness.judge(
            History {
                events,
                ..history.clone()
            },
            &folder,
        );
        let figures = judged.verdicts.iter().flat_map(|verdict| &verdict.measurements);
        let figures = figures.filter(|it| FIGURES.contains(&it.name.as_str()));
        let mut part = FinishedRun::new(Observation::default(), Default::default());
        part.figures = figures.map(|it| (it.name.clone(), it.value)).collect();
        // The plan of the window still has the steps of the other members.
        let has_step = alone.script.iter().any(|fault| fault.step_fault().is_some());
        judged
            .verdicts
            .retain(|it| has_step || it.checker != splitbrain_elections::STEPS);
        part.remarks = remarks(&judged.history, &judged.verdicts);
        part.observation
            .findings
            .extend(seen.findings.iter().filter(|_| has_overlap).cloned());
        // A window lacks the faults that explain its setup, so only the verdicts of the whole run count.
        judged.verdicts.clone_from(&verdicts);
        judged.verdicts.iter_mut().for_each(|verdict| verdict.anomalies.clear());
        part.reading = judged.render(Reading::of);
        part.reading.sketch.iter_mut().for_each(Sketch::cut_setup);
        part.effects = alone.script.iter().map(|fault| (fault.fault.family(), true)).collect();
        (part.duration, part.speed) = (run.duration / members.len() as u32, run.speed.clone());
        Some(part)
    };
    episodes(members).zip(members).map(part).collect()
}
