//! Executes runs on real hosts. A run starts as soon as the machine has room, and a [`Supplier`] decides which one.
//!
//! The thread of a run also confirms its new findings (`confirmation`).
use super::confirmation::{Confirmed, Confirmer};
use super::forecast::Forecast;
use super::groups::{Member, split};
use super::scenarios::Setting;
use super::session::{Budget, RunFinishedCallback};
use super::summary::Unconfirmed;
use super::timetable::Timetable;
use crate::error::Error;
use crate::harness::progress::Progress;
use crate::series::executor::admission::{Demand, available_cpu_count, other_load};
use crate::series::executor::scheduler::{Queue, Room, schedule};
use crate::series::executor::{FinishedRun, RunExecutor, Viewer};
use splitbrain_core::speed::Speed;
use splitbrain_core::{FaultKind, Nanos, Plan, Severity};
use splitbrain_search::product::Selection;
use splitbrain_search::{Finding, Search};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Time over which the load is measured before one more run starts. The load of a run comes in bursts.
pub const LOAD_INTERVAL: Duration = Duration::from_millis(1500);
/// Load of other programs, for each processor, that the user is told about.
const NOTABLE_LOAD: f64 = 0.5;

/// What all runs on real hosts share.
pub struct Hosts {
    pub setting: Setting,
    pub timetable: Timetable,
    /// Findings of this severity fail the series.
    pub fails_from: Severity,
    /// The first finding of each kind that has stayed unconfirmed in its run.
    pub unconfirmed: Vec<Unconfirmed>,
}

impl Hosts {
    fn note_unconfirmed(&mut self, Confirmed { run, doubts, .. }: &Confirmed, is_of_group: bool) {
        self.unconfirmed
            .retain(|earlier| !earlier.is_of_group || doubts.iter().all(|doubt| doubt.kind != earlier.kind));
        for found in &run.unconfirmed {
            if self.unconfirmed.iter().all(|known| known.kind != found.kind) {
                self.unconfirmed.push(Unconfirmed {
                    kind: found.kind.clone(),
                    title: found.title.clone(),
                    is_of_group,
                });
            }
        }
    }
}

/// The selections of the product in a run, by the number of their episode.
pub type Selections = Vec<(u32, Selection)>;

pub enum Purpose {
    Row {
        index: usize,
        scenario: String,
        /// Whether its first finding is reported before the run ends.
        has_previews: bool,
        /// Whether the scenario has the key `rounds`.
        has_rounds: bool,
    },
    /// These rows share the cluster of the run.
    Group(Vec<Member>),
    Exploration(Selections),
}

pub type Job = (Plan, Purpose);
/// The error is why the run could not start. A run that was stopped has no result.
pub type Output = Result<Option<Confirmed>, Error>;

/// Chooses the runs of a [`Pool`].
pub trait Supplier {
    /// Returns the expected duration of a scorecard, before its first run.
    fn estimate(&self, hosts: &Hosts, runs: &RunExecutor) -> Nanos;

    /// Returns `None` if no run can start now. Otherwise returns the scheduling delay that the next one tolerates, and
    /// the time that it keeps from the previous start.
    fn peek(&mut self, pool: &Pool) -> Option<(Nanos, Duration)>;

    /// Returns the run that [`Supplier::peek`] has announced.
    fn take(&mut self, pool: &mut Pool) -> Result<Job, Error>;

    /// Returns `true` to end the series.
    fn receive(&mut self, pool: &mut Pool, job: Job, output: Output) -> Result<bool, Error>;

    fn report_progress(&self, pool: &Pool);
}

/// The state of the runs, as a [`Supplier`] sees it.
pub struct Pool<'a, 'c> {
    pub hosts: &'a mut Hosts,
    pub budget: &'a Budget<'a>,
    pub search: &'a mut Search,
    pub runs: &'a RunExecutor<'a>,
    /// Number of runs that may still start.
    pub remaining: u64,
    on_run: &'a mut RunFinishedCallback<'c>,
    forecast: &'a Mutex<Forecast>,
}

fn lock(forecast: &Mutex<Forecast>) -> MutexGuard<'_, Forecast> {
    forecast.lock().expect("no thread panics while it holds the lock")
}

/// Returns `true` for the kinds of fault that each host can inject.
pub fn is_basic(kind: &FaultKind) -> bool {
    matches!(kind, FaultKind::Partition | FaultKind::Kill | FaultKind::Pause)
}

impl Pool<'_, '_> {
    pub fn forecast(&self) -> MutexGuard<'_, Forecast> {
        lock(self.forecast)
    }

    /// Records a run. Returns whether the series must end, and the folder of the run if it was stored.
    pub fn record(&mut self, plan: &Plan, confirmed: Confirmed) -> Result<(bool, Option<PathBuf>), Error> {
        self.hosts.timetable.note_end(&confirmed.run);
        self.budget
            .evaluate_run(self.search, self.runs, plan, confirmed, self.on_run)
    }

    /// Returns a run that could not start as a failed run. If the next runs can avoid its fate, it does not count.
    pub fn refuse(&mut self, refusal: Error, is_avoided: bool) -> Output {
        self.remaining += u64::from(is_avoided);
        match is_avoided {
            true => Ok(None),
            false => Ok(Some(self.runs.failure_of_refused_run(refusal)?.into())),
        }
    }
}

struct Supply<'s, 'a, 'c> {
    supplier: &'s mut dyn Supplier,
    pool: Pool<'a, 'c>,
    other_load: f64,
}

impl Queue for Supply<'_, '_, '_> {
    type Job = Job;
    type Output = Output;

    fn peek(&mut self) -> Option<Room> {
        let Pool { hosts, runs, .. } = &self.pool;
        if self.pool.remaining == 0 || hosts.timetable.has_ended() || runs.broken_cluster.get().is_some() {
            return None;
        }
        let (max_delay, interval) = self.supplier.peek(&self.pool)?;
        Some(match runs.max_jobs() {
            Some(jobs) => Room::Among(jobs),
            None => Room::ByLoad(Demand {
                usual: runs.jobs,
                is_skipping: runs.speed.of(&hosts.setting.header.plan) == Speed::Auto,
                other_load: self.other_load,
                max_delay: max_delay.min(hosts.setting.header.max_scheduling_delay()),
                interval,
            }),
        })
    }

    fn take(&mut self) -> Result<Job, Error> {
        self.pool.remaining -= 1;
        let job = self.supplier.take(&mut self.pool)?;
        self.pool.hosts.timetable.start(&job.0);
        Ok(job)
    }

    fn receive(&mut self, job: Job, output: Output) -> Result<bool, Error> {
        if let Ok(Some(confirmed)) = &output {
            self.pool
                .hosts
                .note_unconfirmed(confirmed, matches!(job.1, Purpose::Group(_)));
        }
        self.supplier.receive(&mut self.pool, job, output)
    }

    fn idle(&mut self) -> bool {
        self.supplier.report_progress(&self.pool);
        self.pool.hosts.timetable.must_stop_runs()
    }
}

/// Returns the findings of a run that count, and that follow from no other one.
fn own_findings(run: &FinishedRun, fails_from: Severity) -> impl Iterator<Item = &Finding> {
    run.observation.findings.iter().filter(move |finding| {
        (!finding.kind.brief || fails_from == Severity::Hazard) && run.consequences.cause_of(&finding.kind).is_none()
    })
}

/// Executes runs until `supplier` has no more, until `budget` is used up, or until the user interrupts them. Returns
/// the largest number of runs that were active at the same time.
pub fn run_on_hosts(
    budget: &Budget,
    (hosts, supplier): (&mut Hosts, &mut dyn Supplier),
    search: &mut Search,
    runs: &RunExecutor,
    on_run: &mut RunFinishedCallback,
) -> Result<usize, Error> {
    let deadline = hosts.timetable.deadline;
    let confirmer = Confirmer::default();
    let fails_from = hosts.fails_from;
    let has_previewed = AtomicBool::new(false);
    let forecast = &Mutex::new(Forecast::new(supplier.estimate(hosts, runs), Instant::now()));
    let other_load = if runs.follows_load { other_load() } else { 0.0 };
    if other_load >= NOTABLE_LOAD {
        runs.harness
            .report(Progress::Busy(other_load * f64::from(available_cpu_count())));
    }
    let pool = Pool {
        hosts,
        budget,
        search,
        runs,
        remaining: budget.runs,
        on_run,
        forecast,
    };
    let mut queue = Supply {
        supplier,
        pool,
        other_load,
    };
    let most = schedule(&mut queue, &runs.harness.cancellation, |(plan, purpose), stop| {
        let (scenario, has_previews) = match purpose {
            Purpose::Row {
                scenario, has_previews, ..
            } => (scenario.as_str(), *has_previews),
            _ => ("", false),
        };
        let announce = |finding: &Finding| {
            runs.harness.report(Progress::Unconfirmed { scenario, finding });
        };
        // The first finding of a scorecard is shown while its run is active.
        let view: Viewer = &|preview| {
            let first = own_findings(preview, fails_from).next();
            let is_late = has_previewed.fetch_or(first.is_some(), Ordering::Relaxed);
            if !is_late && let Some(finding) = first {
                announce(finding);
            }
            first.is_none() && !is_late
        };
        let run = runs.try_on_hosts(plan, stop, has_previews.then_some(view));
        lock(forecast).end(plan.seed, Instant::now());
        let Some(run) = run? else { return Ok(None) };
        let duration = Nanos::from(run.duration);
        let fresh = |again: &Plan| {
            lock(forecast).start_retry(plan.seed, duration, Instant::now());
            let has_time = deadline.is_none_or(|end| Instant::now() < end);
            let run = has_time.then(|| runs.try_on_hosts(again, stop, None).ok().flatten());
            lock(forecast).end(plan.seed, Instant::now());
            run?
        };
        let is_repeated = |found: &&Finding| match purpose {
            Purpose::Row { .. } => false,
            Purpose::Group(_) => true,
            Purpose::Exploration(_) => run.observation.doubtful.contains(&found.kind),
        };
        own_findings(&run, fails_from)
            .find(is_repeated)
            .inspect(|finding| announce(finding));
        Ok(Some(match purpose {
            Purpose::Row { has_rounds, .. } => {
                let confirmed = confirmer.confirm_row(plan, run, fresh)?;
                match confirmer.new_violation(&confirmed.run) {
                    Some(finding) if *has_rounds => {
                        announce(&finding);
                        super::rounds::shorten(runs.harness, plan, confirmed, &finding, fresh)
                    }
                    _ => confirmed,
                }
            }
            Purpose::Exploration(_) => confirmer.confirm(plan, run.into(), fresh)?,
            // The row with the finding runs again instead.
            Purpose::Group(members) => {
                let parts = split(runs.harness, plan, &run, members);
                let mut confirmed = Confirmed { parts, ..run.into() };
                confirmed.set_doubts_aside(false, |_| false);
                confirmed
            }
        }))
    })?;
    Ok(if runs.follows_load { most } else { most.min(runs.jobs) })
}
