//! Executes the runs of a search on real hosts. A run starts as soon as another one has ended, or the machine has room.
//!
//! The runs of the scorecard come first. The thread of a run also confirms its new findings (`follow_up`).
//! A thread that waits for a confirmation has no cluster, and a cluster at real speed is mostly idle, so further runs
//! start beside both.
use super::acceleration::Accelerator;
use super::confirmation::{Confirmed, Confirmer};
use super::exploration::Selections;
use super::follow_up::FollowUp;
use super::forecast::Forecast;
use super::proposals::Proposals;
use super::repeats::Role;
use super::scenarios::Setting;
use super::scorecard::{Card, Member, split};
use super::session::{Budget, RunFinishedCallback};
use super::summary::Unconfirmed;
use super::timetable::Timetable;
use crate::error::Error;
use crate::harness::progress::Progress;
use crate::series::executor::scheduler::{Queue, Room, schedule};
use crate::series::executor::{FinishedRun, RunExecutor, Viewer};
use splitbrain_core::{FaultKind, Nanos, Plan};
use splitbrain_search::Search;
use splitbrain_search::scenario::trials::STEPS;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Time over which the load is measured before one more run starts. The load of a run comes in bursts.
const LOAD_INTERVAL: Duration = Duration::from_millis(1500);
/// The same for the short runs of the scorecard, in `local`.
const SCORECARD_LOAD_INTERVAL: Duration = Duration::from_millis(700);

/// What a search on real hosts has besides its patterns.
pub struct OnHosts<'a> {
    /// `None` if the search ends after the scorecard.
    pub proposals: Option<Proposals<'a>>,
    pub card: Option<Card<'a>>,
    pub setting: Setting,
    pub timetable: Timetable,
    pub accelerator: Arc<Accelerator<'a>>,
    /// The first finding of each kind that has stayed unconfirmed in its run.
    pub unconfirmed: Vec<Unconfirmed>,
}

impl OnHosts<'_> {
    /// Returns the expected duration of the scorecard, before its first run.
    pub fn estimate(&self, runs: &RunExecutor) -> Nanos {
        let estimate = |card: &Card| {
            self.timetable
                .estimate(&card.waiting_plans(), card.cluster_count(), runs)
        };
        self.card.as_ref().map(estimate).unwrap_or_default()
    }

    fn note_unconfirmed(&mut self, Confirmed { run, doubts, .. }: &Confirmed, is_of_group: bool) {
        self.unconfirmed
            .retain(|it| !it.is_of_group || doubts.iter().all(|doubt| doubt.kind != it.kind));
        for found in &run.unconfirmed {
            if self.unconfirmed.iter().all(|known| known.kind != found.kind) {
                self.unconfirmed.push(Unconfirmed {
                    kind: found.kind.clone(),
                    title: found.title.clone(),
                    causes: run.causes(),
                    is_of_group,
                });
            }
        }
    }
}

enum Purpose {
    /// The run belongs to the row with this index.
    Row(usize),
    /// These rows share the cluster of the run.
    Group(Vec<Member>),
    Exploration(Selections),
}

fn lock(forecast: &Mutex<Forecast>) -> MutexGuard<'_, Forecast> {
    forecast.lock().expect("no thread panics while it holds the lock")
}

/// Executes runs until `budget` is used up, or until the user interrupts the search. Returns the largest number of
/// runs that were active at the same time.
pub fn run_on_hosts(
    budget: &Budget,
    hosts: &mut OnHosts,
    search: &mut Search,
    runs: &RunExecutor,
    on_run: &mut RunFinishedCallback,
) -> Result<usize, Error> {
    let (deadline, confirmer) = (hosts.timetable.deadline, Confirmer::default());
    let accelerator = hosts.accelerator.clone();
    let telling = hosts.card.as_ref().map(Card::first_rows).unwrap_or_default();
    let scenarios = hosts.card.as_ref().map(Card::scenarios).unwrap_or_default();
    let forecast = &Mutex::new(Forecast::new(hosts.estimate(runs), Instant::now()));
    let mut queue = HostSearch {
        forecast,
        active_rows: 0,
        budget,
        hosts,
        search,
        runs,
        on_run,
        remaining: budget.runs,
        next: None,
        has_goal: false,
    };
    let most = schedule(&mut queue, &runs.harness.cancellation, |(plan, purpose), stop| {
        let scenario = match purpose {
            // The trials get their rows later.
            Purpose::Row(index) => scenarios.get(*index).map_or(STEPS, String::as_str),
            _ => "",
        };
        let announce: Viewer = &|preview| accelerator.announce_first(scenario, preview);
        let viewer = matches!(purpose, Purpose::Row(index) if telling.contains(index)).then_some(announce);
        let run = runs.try_on_hosts(&accelerator.fast(plan), stop, viewer);
        lock(forecast).end(plan.seed, Instant::now());
        let Some(run) = run? else { return Ok(None) };
        accelerator.announce(scenario, &run);
        let has_time = || deadline.is_none_or(|end| Instant::now() < end);
        let (duration, at_real_speed) = (
            Nanos::from(run.duration),
            Nanos::from(run.duration) + run.observation.faults_phase(),
        );
        let fresh = |again: &Plan, viewer: Option<Viewer>| {
            if viewer.is_none() && !scenario.is_empty() {
                let time = if accelerator.pacing.is_some() && again == plan {
                    at_real_speed
                } else {
                    duration
                };
                lock(forecast).start_retry(plan.seed, time, Instant::now());
            }
            let run = has_time().then(|| runs.try_on_hosts(again, stop, viewer).ok().flatten());
            lock(forecast).end(plan.seed, Instant::now());
            run?
        };
        let (role, parts) = match purpose {
            Purpose::Row(_) => (Role::Row, Vec::new()),
            Purpose::Group(members) => (Role::Group, split(runs.harness, plan, &run, members)),
            Purpose::Exploration(_) => (Role::Exploration, Vec::new()),
        };
        let follow_up = FollowUp {
            accelerator: &accelerator,
            confirmer: &confirmer,
            plan,
            fresh: &fresh,
        };
        let confirmed = follow_up.settle(role, run)?;
        Ok(Some(Confirmed { parts, ..confirmed }))
    })?;
    Ok(if runs.follows_load { most } else { most.min(runs.jobs) })
}

fn report_news(card: &mut Card, runs: &RunExecutor) {
    for row in card.take_news() {
        runs.harness.report(Progress::ScenarioEnded { row: &row });
    }
    for cause in card.take_new_causes() {
        runs.harness.report(Progress::Diagnosed(&cause));
    }
}

struct HostSearch<'a, 'h, 'c> {
    budget: &'a Budget<'a>,
    hosts: &'a mut OnHosts<'h>,
    search: &'a mut Search,
    runs: &'a RunExecutor<'a>,
    on_run: &'a mut RunFinishedCallback<'c>,
    remaining: u64,
    forecast: &'a Mutex<Forecast>,
    /// Number of rows in the active runs, and in those that wait for a confirmation.
    active_rows: usize,
    /// The run of the scorecard that `peek` has announced.
    next: Option<(usize, Plan)>,
    /// Whether a group has shown what ends a scorecard. A row must show it too, because only a row has a cause.
    has_goal: bool,
}

impl HostSearch<'_, '_, '_> {
    fn report_progress(&self) {
        let OnHosts {
            card: Some(card),
            timetable,
            accelerator,
            ..
        } = &*self.hosts
        else {
            return;
        };
        let mut plans = card.waiting_plans();
        plans.extend(self.next.iter().map(|(_, plan)| plan));
        plans.retain(|plan| self.remaining > 0 && timetable.allows(timetable.faults_phase(plan)));
        let (waiting, proofs) = (
            Vec::from_iter(plans.iter().map(|plan| timetable.work(plan))),
            accelerator.proofs(),
        );
        let is_open = self.active_rows + waiting.len() > 0;
        let left = is_open.then(|| lock(self.forecast).left(&waiting, &proofs, Instant::now()));
        let ((done, rows), elapsed) = (card.count_rows(), card.elapsed());
        let unconfirmed = (proofs.waiting + proofs.active.len()).min(self.active_rows);
        self.runs.harness.report(Progress::Scored {
            done,
            unconfirmed,
            active: &card.active_rows(),
            rows,
            elapsed,
            left,
        });
    }

    /// Handles a run that could not start. Returns it as a failed run, or `None` if it does not count.
    fn refuse(&mut self, plan: &Plan, purpose: &Purpose, refusal: Error) -> Result<Option<Confirmed>, Error> {
        let is_basic = |kind: &FaultKind| matches!(kind, FaultKind::Partition | FaultKind::Kill | FaultKind::Pause);
        let OnHosts {
            proposals,
            card,
            setting,
            ..
        } = &mut *self.hosts;
        if let Purpose::Group(_) = purpose {
            // Each row finds out on its own whether it can start.
            self.remaining += 1;
            return Ok(None);
        }
        for fault in plan.script.iter().filter(|fault| !is_basic(&fault.fault)) {
            proposals.iter_mut().for_each(|it| it.exploration.rule_out(fault));
        }
        let is_avoided = match (purpose, card) {
            (Purpose::Row(index), Some(card)) if !plan.fault_kinds().iter().all(is_basic) => {
                card.give_up(*index, refusal.message(), setting);
                true
            }
            (Purpose::Row(_) | Purpose::Group(_), _) => false,
            (Purpose::Exploration(_), _) => proposals.as_mut().is_some_and(|it| it.avoid(plan, &refusal)),
        };
        self.remaining += u64::from(is_avoided);
        match is_avoided {
            true => Ok(None),
            false => Ok(Some(self.runs.failure_of_refused_run(refusal)?.into())),
        }
    }

    /// A finding of the group counts for the search, even if none of its rows shows it alone. A failure does not.
    fn receive_group(
        &mut self,
        plan: &Plan,
        members: Vec<Member>,
        parts: Vec<Option<FinishedRun>>,
        confirmed: Option<Confirmed>,
    ) -> Result<bool, Error> {
        let OnHosts {
            card,
            setting,
            timetable,
            ..
        } = &mut *self.hosts;
        let card = card.as_mut().expect("a group belongs to a scorecard");
        card.record_group(members, parts, setting);
        report_news(card, self.runs);
        let Some(mut confirmed) = confirmed.filter(|it| it.run.observation.failure.is_none()) else {
            return Ok(false);
        };
        confirmed.ignore_idle_kinds(true);
        timetable.note_end(&confirmed.run);
        let (must_end, _) = (self.budget).evaluate_run(self.search, self.runs, plan, confirmed, self.on_run)?;
        self.has_goal |= must_end && self.hosts.proposals.is_none();
        Ok(must_end && !self.has_goal)
    }
}

impl Queue for HostSearch<'_, '_, '_> {
    type Job = (Plan, Purpose);
    type Output = Result<Option<Confirmed>, Error>;

    fn peek(&mut self) -> Option<Room> {
        let proofs = self.hosts.accelerator.proofs();
        // Further rows would slow the proof down, and it may make them void.
        if self.hosts.card.as_ref().is_some_and(Card::may_become_void) && self.hosts.accelerator.awaits_violation() {
            return None;
        }
        let OnHosts {
            proposals,
            card,
            setting,
            timetable,
            ..
        } = &mut *self.hosts;
        if self.remaining == 0 || timetable.has_ended() || self.runs.broken_cluster.get().is_some() {
            return None;
        }
        let fits = |plan: &Plan| timetable.allows(timetable.faults_phase(plan));
        self.next = (self.next.take().filter(|(_, plan)| fits(plan))).or_else(|| card.as_mut()?.take(fits));
        if self.next.is_none() && !timetable.allows(proposals.as_ref()?.shortest_faults_phase) {
            return None;
        }
        let is_quick = self.next.is_some() && setting.header.plan.environment == splitbrain_core::Environment::Local;
        let max_delay = proposals.as_ref().map_or(Nanos::MAX, |it| it.max_scheduling_delay);
        Some(match self.runs.max_jobs() {
            Some(jobs) => Room::Among(jobs + proofs.waiting),
            None => Room::ByLoad {
                among: self.runs.jobs + proofs.waiting + proofs.active.len().min(self.runs.jobs),
                cpu: self.runs.cpu_demand,
                max_delay: max_delay.min(setting.header.max_scheduling_delay()),
                interval: if is_quick {
                    SCORECARD_LOAD_INTERVAL
                } else {
                    LOAD_INTERVAL
                },
            },
        })
    }

    fn take(&mut self) -> Result<(Plan, Purpose), Error> {
        self.remaining -= 1;
        let OnHosts {
            proposals,
            timetable,
            card,
            setting,
            ..
        } = &mut *self.hosts;
        let (plan, purpose) = match self.next.take().zip(card.as_mut()) {
            Some((first, card)) => {
                let mut members = vec![first];
                card.share_slow_starts(lock(self.forecast).width().max(self.runs.jobs));
                let plan = card.fill_group(&mut members, setting, |plan| {
                    timetable.has_time_for(timetable.faults_phase(plan))
                });
                self.active_rows += members.len();
                lock(self.forecast).start(plan.seed, timetable.work(&plan), Instant::now());
                match members[..] {
                    [(index, _)] => (plan, Purpose::Row(index)),
                    _ => (plan, Purpose::Group(members)),
                }
            }
            None => {
                let proposals = proposals.as_mut().expect("peek has announced a run");
                let (mut plan, selections) = proposals.next(self.search, timetable)?;
                timetable.shorten(&mut plan);
                (plan, Purpose::Exploration(selections))
            }
        };
        timetable.start(&plan);
        Ok((plan, purpose))
    }

    fn receive(&mut self, (plan, purpose): (Plan, Purpose), output: Self::Output) -> Result<bool, Error> {
        self.active_rows -= match &purpose {
            Purpose::Row(_) => 1,
            Purpose::Group(members) => members.len(),
            Purpose::Exploration(_) => 0,
        };
        let mut confirmed = output.or_else(|refusal| self.refuse(&plan, &purpose, refusal))?;
        if let Some(confirmed) = &confirmed {
            self.hosts
                .note_unconfirmed(confirmed, matches!(purpose, Purpose::Group(_)));
        }
        if let Purpose::Group(members) = purpose {
            let parts = confirmed
                .as_mut()
                .map(|it| std::mem::take(&mut it.parts))
                .unwrap_or_default();
            return self.receive_group(&plan, members, parts, confirmed);
        }
        let OnHosts {
            proposals,
            card,
            setting,
            timetable,
            ..
        } = &mut *self.hosts;
        if let (Some(proposals), Purpose::Exploration(selections)) = (proposals.as_mut(), &purpose) {
            proposals
                .exploration
                .note(selections, confirmed.as_ref().map(|it| &it.run));
        }
        let Some(mut confirmed) = confirmed else {
            return Ok(false);
        };
        confirmed.ignore_idle_kinds(matches!(purpose, Purpose::Row(_)));
        timetable.note_end(&confirmed.run);
        let (Purpose::Row(index), Some(card)) = (purpose, card) else {
            proposals
                .iter_mut()
                .for_each(|it| it.note_effects(&confirmed.run.effects));
            let (must_end, _) = (self.budget).evaluate_run(self.search, self.runs, &plan, confirmed, self.on_run)?;
            return Ok(must_end);
        };
        if let Some(proposals) = proposals {
            proposals.exploration.note(&Vec::new(), Some(&confirmed.run));
            (confirmed.run.idle_fault(&plan).into_iter()).for_each(|idle| proposals.exploration.rule_out(idle));
        }
        let needs_folder = card.record(index, &plan, &confirmed.run, setting);
        confirmed.is_needed = needs_folder;
        let mut kinds = confirmed.run.observation.findings.iter().map(|it| &it.kind);
        let repeats_goal = self.has_goal && kinds.any(self.budget.stops_at);
        let (must_end, folder) = (self.budget).evaluate_run(self.search, self.runs, &plan, confirmed, self.on_run)?;
        if needs_folder {
            card.set_folder(index, folder);
        }
        report_news(card, self.runs);
        Ok(card.end_if_void() || must_end || repeats_goal)
    }

    fn idle(&mut self) -> bool {
        self.report_progress();
        self.hosts.timetable.must_stop_runs()
    }
}
