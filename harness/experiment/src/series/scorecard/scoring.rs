//! Supplies the runs of a scorecard. This is all that `test` executes, and the first part of a search on real hosts.
use super::options::ScorecardOptions;
use super::{Card, Permission};
use crate::error::Error;
use crate::harness::progress::Progress;
use crate::harness::shard::Shard;
use crate::series::common::confirmation::Confirmed;
use crate::series::common::groups::Member;
use crate::series::common::pool::{Hosts, Job, LOAD_INTERVAL, Output, Pool, Purpose, Supplier, is_basic};
use crate::series::common::preparation::Series;
use crate::series::executor::RunExecutor;
use splitbrain_core::speed::Speed;
use splitbrain_core::{Environment, Nanos, Plan};
use std::time::{Duration, Instant};

/// Replaces [`LOAD_INTERVAL`] in `local`, where the runs of a scorecard are short.
const LOCAL_LOAD_INTERVAL: Duration = Duration::from_millis(500);

pub struct Scoring<'a> {
    pub card: Card<'a>,
    /// The rows that run first.
    first_rows: Vec<usize>,
    /// Number of rows in the active runs.
    active_rows: usize,
    /// The run that `peek` has announced.
    next: Option<Member>,
    /// Whether a group has shown what ends the series. A row must show it too, because only a row has a cause.
    has_goal: bool,
}

impl<'a> Scoring<'a> {
    /// Fails if a selected scenario is unknown.
    pub fn new(series: &Series, hosts: &Hosts, wanted: &'a ScorecardOptions) -> Result<Scoring<'a>, Error> {
        let Series { runs, options, .. } = series;
        let mut card = Card::new(
            &runs.harness.registry,
            &hosts.setting,
            &Permission::of(&series.written),
            wanted,
            options.shard.unwrap_or(Shard::WHOLE),
            options.fail_on.min_severity(),
            runs.speed.of(&series.plan) != Speed::REAL,
        )?;
        card.has_deadline = hosts.timetable.deadline.is_some() || options.runs.is_some();
        Ok(Scoring {
            first_rows: card.first_rows(),
            card,
            active_rows: 0,
            next: None,
            has_goal: false,
        })
    }

    pub fn announce(&self, hosts: &Hosts, runs: &RunExecutor) {
        runs.harness.report(Progress::ScorecardStarted {
            runs: self.card.waiting_plans().len(),
            time: self.estimate(hosts, runs),
            skips: self.card.is_fast,
        });
    }

    /// Returns `true` if the last `peek` has announced a run.
    pub fn has_next(&self) -> bool {
        self.next.is_some()
    }

    fn report_results(&mut self, runs: &RunExecutor) {
        for row in self.card.take_unreported() {
            let causes = &self.card.causes_of(&row);
            runs.harness.report(Progress::ScenarioEnded { row: &row, causes });
        }
    }

    /// A finding of the group counts for the series, even if none of its rows shows it alone. A failure does not.
    fn receive_group(
        &mut self,
        pool: &mut Pool,
        plan: &Plan,
        members: Vec<Member>,
        output: Output,
    ) -> Result<(), Error> {
        self.active_rows -= members.len();
        // Each row finds out on its own whether it can start.
        let mut confirmed = output.or_else(|refusal| pool.refuse(refusal, true))?;
        let parts = confirmed.as_mut().map(|confirmed| std::mem::take(&mut confirmed.parts));
        self.card
            .record_group(members, parts.unwrap_or_default(), &pool.hosts.setting);
        self.report_results(pool.runs);
        if let Some(mut confirmed) = confirmed.filter(|confirmed| confirmed.run.observation.failure.is_none()) {
            confirmed.ignore_idle_kinds(true);
            self.has_goal |= pool.record(plan, confirmed)?.0;
        }
        Ok(())
    }

    fn receive_row(
        &mut self,
        pool: &mut Pool,
        plan: &Plan,
        index: usize,
        mut confirmed: Confirmed,
    ) -> Result<bool, Error> {
        confirmed.ignore_idle_kinds(true);
        let shorter = confirmed.shorter_plan.take();
        let plan = shorter.as_ref().unwrap_or(plan);
        let needs_folder = self.card.record(index, plan, &confirmed.run, &pool.hosts.setting);
        confirmed.is_needed = needs_folder;
        let mut kinds = confirmed.run.observation.findings.iter().map(|finding| &finding.kind);
        let repeats_goal = self.has_goal && kinds.any(pool.budget.stops_at);
        let (must_end, folder) = pool.record(plan, confirmed)?;
        if needs_folder {
            self.card.set_folder(index, folder);
        }
        if !self.card.awaits_fresh_runs() {
            // The rows have repeated what their groups have left in doubt.
            pool.hosts.unconfirmed.retain(|doubt| !doubt.is_of_group);
        }
        self.report_results(pool.runs);
        Ok(self.card.end_if_void() || must_end || repeats_goal)
    }

    /// Returns `true` if a run of several rows has shown what ends the series.
    pub fn has_goal(&self) -> bool {
        self.has_goal
    }
}

impl Supplier for Scoring<'_> {
    fn estimate(&self, hosts: &Hosts, runs: &RunExecutor) -> Nanos {
        hosts
            .timetable
            .estimate(&self.card.waiting_plans(), self.card.cluster_count(), runs)
    }

    fn peek(&mut self, pool: &Pool) -> Option<(Nanos, Duration)> {
        let timetable = &pool.hosts.timetable;
        let fits = |plan: &Plan| timetable.allows(timetable.faults_phase(plan));
        self.next = self
            .next
            .take()
            .filter(|(_, plan)| fits(plan))
            .or_else(|| self.card.take(fits));
        let is_local = self.next.as_ref()?.1.environment == Environment::Local;
        Some((Nanos::MAX, if is_local { LOCAL_LOAD_INTERVAL } else { LOAD_INTERVAL }))
    }

    fn take(&mut self, pool: &mut Pool) -> Result<Job, Error> {
        let Hosts { timetable, setting, .. } = &*pool.hosts;
        let mut members = vec![self.next.take().expect("peek has announced a run")];
        let width = pool.forecast().width().max(pool.runs.jobs);
        let fits = |plan: &Plan| timetable.has_time_for(timetable.faults_phase(plan));
        let plan = self.card.fill_group(&mut members, width, setting, fits);
        self.active_rows += members.len();
        pool.forecast().start(plan.seed, timetable.work(&plan), Instant::now());
        let purpose = match members[..] {
            [(index, _)] => Purpose::Row {
                index,
                scenario: self.card.scenario(index).into(),
                has_previews: self.first_rows.contains(&index),
                has_rounds: self.card.entries[index]
                    .case
                    .iter()
                    .any(|case| case.scenario.rounds.is_some()),
            },
            _ => Purpose::Group(members),
        };
        Ok((plan, purpose))
    }

    fn receive(&mut self, pool: &mut Pool, (plan, purpose): Job, output: Output) -> Result<bool, Error> {
        let index = match purpose {
            Purpose::Row { index, .. } => index,
            Purpose::Group(members) => return self.receive_group(pool, &plan, members, output).map(|()| false),
            Purpose::Exploration(_) => unreachable!("a scorecard does not explore"),
        };
        self.active_rows -= 1;
        let confirmed = output.or_else(|refusal| {
            let is_avoided = !plan.fault_kinds().iter().all(is_basic);
            if is_avoided {
                self.card.give_up(index, refusal.message(), &pool.hosts.setting);
            }
            pool.refuse(refusal, is_avoided)
        })?;
        confirmed.map_or(Ok(false), |confirmed| self.receive_row(pool, &plan, index, confirmed))
    }

    fn report_progress(&self, pool: &Pool) {
        let card = &self.card;
        let timetable = &pool.hosts.timetable;
        let mut plans = card.waiting_plans();
        plans.extend(self.next.iter().map(|(_, plan)| plan));
        plans.retain(|plan| pool.remaining > 0 && timetable.allows(timetable.faults_phase(plan)));
        let waiting: Vec<_> = plans.iter().map(|plan| timetable.work(plan)).collect();
        let is_open = self.active_rows + waiting.len() > 0;
        let left = is_open.then(|| pool.forecast().left(&waiting, Instant::now()));
        let (done, rows) = card.count_rows();
        let elapsed = card.elapsed();
        pool.runs.harness.report(Progress::Scored {
            done,
            seen: card.seen_time,
            active: &card.active_rows(),
            rows,
            elapsed,
            left,
        });
    }
}
