//! Executes many runs, for each command that needs more than one. A command only proposes plans and reads results.
//!
//! - [`scheduler`] starts runs while the machine has room for them ([`admission`]).
//! - [`throttle`] lowers their number when a run fails on a crowded machine.
//! - [`preview`] judges a run before its end.
//! - [`repetition`] repeats a plan to confirm a finding, or to measure its rate.
//!
//! A simulated run executes in a thread and writes no files. A run on real hosts writes to a temporary folder. The
//! caller selects the runs that are stored permanently.
//!
//! In the `splitbrain` binary, each run on real hosts is a [`child`] process, which heals its faults if its parent is
//! killed. In other programs it is a thread, because a child process would not know their systems and checkers.
pub mod admission;
pub mod child;
pub mod consequences;
mod finished_run;
mod preview;
mod remarks;
mod repetition;
pub mod scheduler;
pub mod scratch;
mod shared_cluster;
mod simulation;
mod speed;
mod throttle;

pub use finished_run::{COVERAGE, FinishedRun, analyze_stored_run, headlines, is_of_reach};
pub use preview::Viewer;
pub use remarks::remarks;
pub use repetition::{FreshRuns, Tally};
pub use simulation::simulate;

use crate::error::Error;
use crate::exit_code::{self, FailOn};
use crate::harness::Harness;
use crate::harness::cancellation::Cancellation;
use crate::harness::progress::Progress;
use crate::plan_file;
use crate::plans::run_mounts::TEMPLATES_VARIABLE;
use crate::runs::judge::Run;
use crate::runs::run::RunOptions;
use admission::{CpuDemand, available_cpu_count, cpu_demand};
use child::ChildRun;
use scheduler::{Queue, Room, schedule};
use scratch::TempStore;
use speed::SeriesSpeed;
use splitbrain_core::secrets::PlanSecrets;
use splitbrain_core::speed::Speed;
use splitbrain_core::{Environment, Event, Plan, Validity};
use splitbrain_host::load::{MachineUsage, is_crowded};
use splitbrain_runner::run_store::RunDir;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use throttle::{LimitChange, Throttle};

/// Share of idle processor time below which the machine was overloaded during a run.
const SATURATED_BELOW: f64 = 0.05;

/// Executes plans concurrently.
pub struct RunExecutor<'a> {
    pub harness: &'a Harness,
    /// Number of runs that execute at the same time.
    pub jobs: usize,
    /// Whether a search may start more than `jobs` runs if the machine has room for them.
    pub follows_load: bool,
    /// Time after which no run is started.
    pub deadline: Option<Instant>,
    /// Whether the active runs of a batch are stopped at the deadline.
    pub stops_at_deadline: bool,
    /// Results that count as failures in the stored JUnit files.
    pub fail_on: FailOn,
    /// Whether any run on real hosts has started. If the first run cannot start, the search ends with an error. If a
    /// later run cannot start, it only counts as a failed run.
    has_started: AtomicBool,
    /// Whether all runs use one cluster that runs already.
    is_attached: bool,
    /// Command that repairs this cluster.
    restore: Option<String>,
    /// Why no further run can use an attached cluster.
    pub broken_cluster: OnceLock<String>,
    throttle: Throttle,
    /// Holds the templates of the servers. The first run on hosts creates it.
    templates: OnceLock<Option<TempStore>>,
    pub speed: SeriesSpeed,
}

impl<'a> RunExecutor<'a> {
    /// Creates an executor. `plan` determines the default number of concurrent runs.
    pub fn new(
        harness: &'a Harness,
        plan: &Plan,
        mut jobs: Option<u32>,
        fail_on: &FailOn,
    ) -> Result<RunExecutor<'a>, Error> {
        let cpu_demand = cpu_demand(plan, harness.registry.system_of(plan)?.as_ref());
        let default = match cpu_demand {
            CpuDemand::AllProcessors if jobs.is_some_and(|jobs| jobs > 1) => {
                return Err(Error::usage_error(
                    "--jobs must be 1, because all runs use the same machines",
                ));
            }
            CpuDemand::AllProcessors => 1,
            CpuDemand::Simulated | CpuDemand::Java => available_cpu_count(),
            // These runs mostly wait for timers.
            CpuDemand::Real => 2 * available_cpu_count(),
        };
        if let Some(mount) = plan.shared_mount()
            && jobs != Some(1)
        {
            let why = &format!("all would write to {mount}");
            harness.report(Progress::Narrowed {
                dropped: "concurrent runs",
                why,
            });
            jobs = Some(1);
        }
        scratch::remove_abandoned_temp_dirs(&harness.store);
        // The load of this machine says nothing about the nodes of Kubernetes.
        let follows_load = jobs.is_none()
            && matches!(
                plan.environment,
                Environment::Local | Environment::Docker | Environment::Compose
            )
            && !plan.placement().is_attached();
        let jobs = jobs.unwrap_or(default).max(1) as usize;
        Ok(RunExecutor {
            jobs,
            follows_load,
            is_attached: plan.placement().is_attached(),
            restore: plan.deploy.restore.clone(),
            harness,
            deadline: None,
            stops_at_deadline: false,
            fail_on: fail_on.clone(),
            has_started: AtomicBool::new(false),
            broken_cluster: OnceLock::new(),
            templates: OnceLock::new(),
            speed: SeriesSpeed::default(),
            throttle: Throttle::new((!follows_load).then_some(jobs)),
        })
    }

    /// Lets the runs skip idle time, unless their plan has the key `speed`.
    pub fn skipping(mut self) -> RunExecutor<'a> {
        self.speed.is_auto = true;
        self
    }

    pub fn was_interrupted(&self) -> bool {
        self.harness.cancellation.was_interrupted()
    }

    pub fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Like [`FreshRuns::execute`]. The calling thread executes `other_work` while the runs are active. If
    /// `other_work` returns `true`, no more runs start.
    pub fn execute_with_side_task(
        &self,
        plans: &[Plan],
        other_work: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<FinishedRun>, Error> {
        let mut batch = Batch {
            threads: self.jobs,
            taken: 0,
            results: plans.iter().map(|_| None).collect(),
            other_work: Some(other_work),
            cutoff: if self.stops_at_deadline { self.deadline } else { None },
        };
        schedule(&mut batch, &self.harness.cancellation, |index, stop| {
            let plan = &plans[*index];
            match plan.environment {
                _ if self.is_late() || stop.was_interrupted() || self.was_interrupted() => Ok(None),
                Environment::Sim => simulate(self.harness, plan),
                _ => self
                    .try_on_hosts(plan, stop, None)
                    .or_else(|refusal| self.failure_of_refused_run(refusal).map(Some)),
            }
        })?;
        batch.results.into_iter().map_while(|result| result).collect()
    }

    /// Stores a run permanently. A simulated run is executed a second time, because its first execution wrote no files.
    /// Returns `None` if the run has no history.
    pub fn persist_run(&self, plan: &Plan, folder: Option<TempStore>) -> Result<Option<RunDir>, Error> {
        let folder = match folder {
            None if plan.environment == Environment::Sim => {
                let folder = TempStore::create(&self.harness.store).map_err(|e| self.failed_to_start(e.into()))?;
                // This run stores a finding, so the first interrupt must not end it. The search knows its result.
                let _ = self.run_in_thread(plan, &folder, Cancellation::was_killed);
                folder
            }
            None => return Ok(None),
            Some(folder) => folder,
        };
        let Ok(source) = folder.path().join(&plan.name).join("latest").canonicalize() else {
            return Ok(None);
        };
        let dir = RunDir::create(&self.harness.store, &plan.name).map_err(Error::harness_error)?;
        let moved = std::fs::remove_dir(dir.file_path("logs")).and_then(|()| std::fs::rename(source, &dir.path));
        moved.map_err(|e| Error::harness_error(format!("failed to move a run to {}: {e}", dir.path.display())))?;
        self.harness.rewrite_paths_after_move(&dir, &self.fail_on)?;
        Ok(Some(dir))
    }

    /// Returns `refusal` if no run has started yet. Otherwise, the refused run counts as a failed run.
    pub fn failure_of_refused_run(&self, refusal: Error) -> Result<FinishedRun, Error> {
        match self.has_started.load(Ordering::Relaxed) {
            true => Ok(FinishedRun::failed(refusal.message().to_string())),
            false => Err(refusal),
        }
    }

    /// Executes a run on real hosts. Returns `None` if it was interrupted. `stop` ends only a child process, whose
    /// run still counts if its history so far proves a violation. Only a child process on a fresh cluster has previews.
    ///
    /// # Errors
    /// Returns an error if the run cannot start.
    pub fn try_on_hosts(
        &self,
        plan: &Plan,
        stop: &Cancellation,
        viewer: Option<Viewer>,
    ) -> Result<Option<FinishedRun>, Error> {
        match self.is_attached {
            true => self.execute_on_shared_cluster(plan, stop),
            false => self.execute_with_room(plan, stop, viewer),
        }
    }

    /// Returns the highest number of concurrent runs, unless it follows the load. A crowded machine lowers it.
    pub fn max_jobs(&self) -> Option<usize> {
        self.throttle.limit()
    }

    /// Repeats a run that has failed on a crowded machine, beside fewer other runs.
    fn execute_with_room(
        &self,
        plan: &Plan,
        stop: &Cancellation,
        viewer: Option<Viewer>,
    ) -> Result<Option<FinishedRun>, Error> {
        loop {
            let Some(turn) = self.throttle.enter(|| stop.was_interrupted() || self.was_interrupted()) else {
                return Ok(None);
            };
            let paced = self.speed.apply(plan);
            let run = self.execute_on_hosts(&paced, stop, viewer)?;
            let skips = paced.speed.is_some_and(|speed| speed != Speed::REAL);
            if run
                .as_ref()
                .is_some_and(|run| skips && self.speed.spoils(run, self.harness))
            {
                continue;
            }
            let is_starved = |run: &FinishedRun| {
                let has_failed = run.observation.failure.is_some() || !run.has_left_setup;
                has_failed && run.observation.validity != Validity::Invalid && is_crowded()
            };
            match run.as_ref().is_some_and(is_starved).then(|| turn.lower_limit()) {
                None | Some(LimitChange::None) => return Ok(run),
                Some(LimitChange::Lowered(jobs)) => self.harness.report(Progress::Throttled { jobs }),
                Some(LimitChange::AlreadyLowered) => {}
            }
        }
    }

    fn execute_on_hosts(
        &self,
        plan: &Plan,
        stop: &Cancellation,
        viewer: Option<Viewer>,
    ) -> Result<Option<FinishedRun>, Error> {
        let folder = TempStore::create(&self.harness.store).map_err(|e| self.failed_to_start(e.into()))?;
        let usage = MachineUsage::read();
        let began = Instant::now();
        let path = folder.path().join(&plan.name).join("latest");
        let in_child = || {
            self.run_in_child(plan, &folder, stop)
                .map_err(|e| self.failed_to_start(e))
        };
        let error = match viewer {
            _ if !self.harness.can_delegate_runs() => self.run_in_thread(plan, &folder, Cancellation::was_interrupted),
            Some(viewer) => preview::with_previews(self.harness, &path, viewer, in_child)?,
            None => in_child()?,
        };
        // The viewer may have shown a finding, which the result must not lack.
        if self.was_interrupted() && viewer.is_none() {
            return Ok(None);
        }
        let was_stopped = stop.was_interrupted() || self.was_interrupted();
        let failure = match error {
            _ if was_stopped => None,
            Some(error) if error.exit_code() == exit_code::USAGE_ERROR => return Err(error),
            error => error.map(|error| error.message().to_string()),
        };
        self.has_started.store(true, Ordering::Relaxed);
        // A busy process can starve although the scheduling delay, which a sleeping thread measures, is short.
        let was_overloaded = MachineUsage::read().idle_share_since(&usage) < SATURATED_BELOW;
        let mut run = match analyze_stored_run(self.harness, &path, was_overloaded) {
            Ok(mut run) => {
                run.observation.failure = failure;
                // Further plans are made of these faults, and the stored ones lack their secrets.
                run.observation.script = PlanSecrets::of(plan).unmask_all(run.observation.script);
                run
            }
            Err(error) => FinishedRun::failed(failure.unwrap_or_else(|| error.message().to_string())),
        };
        run.folder = Some(folder);
        run.duration = began.elapsed();
        Ok(Some(run).filter(|run| !was_stopped || run.observation.validity == Validity::Invalid))
    }

    /// Executes a run in the store `folder`. Returns the reason if the run has no verdict.
    fn run_in_thread(&self, plan: &Plan, folder: &TempStore, is_cancelled: fn(&Cancellation) -> bool) -> Option<Error> {
        match execute_in_thread(self.harness, plan, folder.path(), is_cancelled, &|_| false) {
            Ok(run) if run.exit_code(&FailOn::default()) != exit_code::HARNESS_ERROR => None,
            Ok(run) => run.failure().map(run_failure).or_else(|| run.error()),
            Err(error) => Some(error),
        }
    }

    fn templates_variable(&self) -> Option<(String, String)> {
        let store = self
            .templates
            .get_or_init(|| TempStore::create(&self.harness.store).ok());
        let folder = store.as_ref()?.open_folder("templates").ok()?;
        Some((TEMPLATES_VARIABLE.into(), folder.to_str()?.into()))
    }

    /// Like [`RunExecutor::run_in_thread`], but executes `splitbrain run`. Fails if the process cannot start.
    fn run_in_child(&self, plan: &Plan, folder: &TempStore, stop: &Cancellation) -> anyhow::Result<Option<Error>> {
        let [file, stdout, stderr] = ["plan.toml", "result.json", "errors"].map(|name| folder.path().join(name));
        let secrets = PlanSecrets::of(plan);
        std::fs::write(&file, plan_file::to_toml(&secrets.mask_plan(plan)))?;
        let variables = secrets
            .variables()
            .into_iter()
            .chain(self.templates_variable())
            .collect();
        let child = ChildRun {
            arguments: vec!["run".to_string(), file.display().to_string()],
            variables,
            working_dir: Path::new("."),
            store: folder.path(),
            stdout: &stdout,
            stderr: &stderr,
            lock: &folder.lock,
            limit: Duration::from_secs(600) + 2 * Duration::from(plan.time_limit),
        };
        let status = child.execute(&self.harness.binary()?, stop)?;
        let killed = "the run was killed, or has exceeded its time limit";
        let why = || {
            child::read_error(&stdout)
                .or_else(|| child::read_text(&stderr))
                .unwrap_or(killed.into())
        };
        Ok(match status.and_then(|status| u8::try_from(status.code()?).ok()) {
            Some(0 | exit_code::PROMISE_VIOLATED | exit_code::UNKNOWN_VERDICT) => None,
            Some(exit_code::USAGE_ERROR) => Some(Error::usage_error(why())),
            Some(_) => match child::read_result(&stdout).and_then(|result| result.failed) {
                Some(failed) => Some(run_failure(&failed)),
                None => Some(Error::harness_error(why())),
            },
            None => Some(Error::harness_error(killed)),
        })
    }

    fn failed_to_start(&self, error: anyhow::Error) -> Error {
        let store = self.harness.store.display();
        Error::usage_error(format!("failed to start a run in {store}: {error:#}"))
    }
}

impl FreshRuns for RunExecutor<'_> {
    fn width(&self) -> usize {
        self.jobs
    }

    fn execute(&self, plans: &[Plan]) -> Result<Vec<FinishedRun>, Error> {
        self.execute_with_side_task(plans, &mut || false)
    }
}

/// The indices of a list of plans, and their results.
struct Batch<'a> {
    threads: usize,
    taken: usize,
    results: Vec<Option<Result<FinishedRun, Error>>>,
    other_work: Option<&'a mut dyn FnMut() -> bool>,
    cutoff: Option<Instant>,
}

impl Queue for Batch<'_> {
    type Job = usize;
    type Output = Result<Option<FinishedRun>, Error>;

    fn peek(&mut self) -> Option<Room> {
        (self.taken < self.results.len()).then_some(Room::OnThreads(self.threads))
    }

    fn take(&mut self) -> Result<usize, Error> {
        self.taken += 1;
        Ok(self.taken - 1)
    }

    fn receive(&mut self, index: usize, output: Self::Output) -> Result<bool, Error> {
        self.results[index] = output.transpose();
        Ok(false)
    }

    fn idle(&mut self) -> bool {
        self.other_work.take().is_some_and(|work| work()) || self.cutoff.is_some_and(|end| Instant::now() >= end)
    }
}

/// Executes a plan on this thread, and stores it in `store`. The run ends early when `is_cancelled` returns `true`, or
/// when `is_finished` does so for an event.
pub fn execute_in_thread(
    harness: &Harness,
    plan: &Plan,
    store: &Path,
    is_cancelled: fn(&Cancellation) -> bool,
    is_finished: &dyn Fn(&Event) -> bool,
) -> Result<Run, Error> {
    let execute = || {
        harness
            .prepare(plan, RunOptions::default())?
            .run_silently(store, is_cancelled, is_finished)
    };
    // The panic hook has printed the message and its place.
    catch_unwind(AssertUnwindSafe(execute)).unwrap_or_else(|_| Err(Error::harness_error("the run has panicked")))
}

/// The message does not name the folder of the logs, because that folder is temporary.
fn run_failure(why: &str) -> Error {
    Error::harness_error(format!("the run failed: {why}"))
}
