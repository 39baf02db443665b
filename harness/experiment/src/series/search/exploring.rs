//! Supplies the runs of a search on real hosts: those of its scorecard, and then its own proposals.
use super::exploration::Exploration;
use super::options::SearchOptions;
use super::proposals::Proposals;
use super::space::Varied;
use crate::error::Error;
use crate::series::common::pool::{Hosts, Job, LOAD_INTERVAL, Output, Pool, Purpose, Supplier, is_basic};
use crate::series::common::preparation::Series;
use crate::series::executor::RunExecutor;
use crate::series::scorecard::scoring::Scoring;
use crate::series::scorecard::{Permission, ScorecardOptions};
use splitbrain_core::{Nanos, Plan};
use std::time::Duration;

pub struct Exploring<'a> {
    pub scoring: Option<Scoring<'a>>,
    pub proposals: Proposals<'a>,
}

impl<'a> Exploring<'a> {
    pub fn new(
        series: &Series<'a>,
        hosts: &Hosts,
        options: &SearchOptions,
        wanted: &'a ScorecardOptions,
    ) -> Result<Exploring<'a>, Error> {
        let Series { written, plan, .. } = series;
        let harness = series.runs.harness;
        let mut varied = options.varies.clone();
        varied.retain(|property| match property {
            Varied::Faults => {
                options.adds_faults && written.faults.kinds.is_empty() && written.faults.targets.is_empty()
            }
            // Some workloads cannot check the standbys.
            Varied::Workload => written.check_standbys != Some(true),
            _ => true,
        });
        let scoring = Scoring::new(series, hosts, wanted)?;
        let permission = Permission::of(written);
        let varies_rate = varied.contains(&Varied::Rate) && plan.rate == Plan::new("", plan.environment).rate;
        let cases = scoring.card.cases().cloned().collect();
        let exploration = Exploration::new(&harness.registry, &hosts.setting, &permission, cases, varies_rate);
        let proposals = Proposals::new(harness, plan, options.strategy, &varied, exploration)?;
        let has_card = (wanted.selected.is_some() || proposals.has_episodes()) && wanted.rounds > 0;
        let scoring = has_card.then_some(scoring);
        Ok(Exploring { scoring, proposals })
    }

    /// The rows of the scorecard also show which faults cannot start, or have no effect.
    fn learn(&mut self, (plan, purpose): &Job, output: &Output) {
        let exploration = &mut self.proposals.exploration;
        match (purpose, output) {
            (Purpose::Group(_), _) => {}
            (_, Err(_)) => {
                let unusual = plan.script.iter().filter(|fault| !is_basic(&fault.fault.family()));
                unusual.for_each(|fault| exploration.rule_out(fault));
            }
            (Purpose::Row { .. }, Ok(Some(confirmed))) => {
                exploration.note(&Vec::new(), Some(&confirmed.run));
                confirmed
                    .run
                    .idle_fault(plan)
                    .into_iter()
                    .for_each(|idle| exploration.rule_out(idle));
            }
            _ => {}
        }
    }
}

impl Supplier for Exploring<'_> {
    fn estimate(&self, hosts: &Hosts, runs: &RunExecutor) -> Nanos {
        self.scoring
            .as_ref()
            .map(|scoring| scoring.estimate(hosts, runs))
            .unwrap_or_default()
    }

    fn peek(&mut self, pool: &Pool) -> Option<(Nanos, Duration)> {
        let has_time = pool.hosts.timetable.allows(self.proposals.shortest_faults_phase);
        let row = self.scoring.as_mut().and_then(|scoring| scoring.peek(pool));
        let interval = row
            .map(|(_, interval)| interval)
            .or(has_time.then_some(LOAD_INTERVAL))?;
        Some((self.proposals.max_scheduling_delay, interval))
    }

    fn take(&mut self, pool: &mut Pool) -> Result<Job, Error> {
        if let Some(scoring) = self.scoring.as_mut().filter(|scoring| scoring.has_next()) {
            return scoring.take(pool);
        }
        let (mut plan, selections) = self.proposals.next(pool.search, &pool.hosts.timetable)?;
        pool.hosts.timetable.shorten(&mut plan);
        Ok((plan, Purpose::Exploration(selections)))
    }

    fn receive(&mut self, pool: &mut Pool, job: Job, output: Output) -> Result<bool, Error> {
        self.learn(&job, &output);
        let (plan, Purpose::Exploration(selections)) = &job else {
            let scoring = self.scoring.as_mut().expect("a row belongs to a scorecard");
            return Ok(scoring.receive(pool, job, output)? || scoring.has_goal());
        };
        self.proposals.note_end(plan);
        let confirmed = output.or_else(|refusal| {
            let is_avoided = self.proposals.avoid(plan, &refusal);
            pool.refuse(refusal, is_avoided)
        })?;
        self.proposals
            .exploration
            .note(selections, confirmed.as_ref().map(|confirmed| &confirmed.run));
        let Some(mut confirmed) = confirmed else {
            return Ok(false);
        };
        confirmed.ignore_idle_kinds(false);
        self.proposals.note_effects(&confirmed.run.effects);
        Ok(pool.record(plan, confirmed)?.0)
    }

    fn report_progress(&self, pool: &Pool) {
        self.scoring.iter().for_each(|scoring| scoring.report_progress(pool));
    }
}
