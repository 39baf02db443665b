//! Executes the runs of a search, several at the same time.
//!
//! A simulated run executes in a thread and writes no files. A run on real hosts is a child process, which writes to a
//! temporary folder. The caller selects the runs that are stored permanently.
use super::scratch::{self, TempStore};
use crate::backends::create_simulator;
use crate::cancellation::Cancellation;
use crate::exit::{self, FailOnArgs, Failure};
use crate::matrix::{CpuDemand, available_cpu_count, cpu_demand};
use crate::{interrupts, judge, plan_check, plan_file, run};
use splitbrain_core::history::Header;
use splitbrain_core::{Environment, Event, Plan, secrets};
use splitbrain_elections::Judge;
use splitbrain_host::subprocess::{StdioFiles, Subprocess};
use splitbrain_nemesis::Nemesis;
use splitbrain_runner::RunOutcome;
use splitbrain_runner::run_store::RunDir;
use splitbrain_search::{Observation, Observer};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Number of simulated events that the checkers receive in one batch. The simulator and the checkers do not both fit in
/// the instruction cache, so frequent switches between them are slow.
const EVENT_BATCH: usize = 128;

/// Result of one run.
pub struct FinishedRun {
    pub observation: Observation,
    /// Temporary store that contains the run. A simulated run has no files.
    pub folder: Option<TempStore>,
}

/// Executes plans concurrently.
pub struct RunExecutor {
    /// Maximum number of runs that execute at the same time.
    pub jobs: usize,
    store: PathBuf,
    /// Time after which no run is started.
    pub deadline: Option<Instant>,
    /// Results that count as failures in the stored JUnit files.
    pub fail_on: FailOnArgs,
    /// Whether any run on real hosts has started. If the first run cannot start, the search ends with an error. If a
    /// later run cannot start, it only counts as a failed run.
    has_started: AtomicBool,
    cancellation: Arc<Cancellation>,
}

impl RunExecutor {
    /// Creates an executor, and starts to handle interrupts. `plan` determines the default number of concurrent runs.
    pub fn new(plan: &Plan, jobs: Option<u32>, store: &Path) -> Result<RunExecutor, Failure> {
        let default = match cpu_demand(plan, plan_check::find_system(&plan.system)?.as_ref()) {
            CpuDemand::AllProcessors if jobs.is_some_and(|jobs| jobs > 1) => {
                return Err(Failure::usage_error(
                    "--jobs must be 1, because all runs use the same machines",
                ));
            }
            CpuDemand::AllProcessors => 1,
            CpuDemand::Simulated | CpuDemand::Java => available_cpu_count(),
            // These runs mostly wait for timers.
            CpuDemand::Real => 2 * available_cpu_count(),
        };
        scratch::remove_abandoned_temp_dirs(store);
        let cancellation = Arc::new(Cancellation::new()?);
        let shared = Arc::clone(&cancellation);
        interrupts::watch_interrupts(move |count| shared.handle_interrupt(count))?;
        Ok(RunExecutor {
            jobs: jobs.unwrap_or(default) as usize,
            store: store.to_path_buf(),
            deadline: None,
            fail_on: FailOnArgs::default(),
            has_started: AtomicBool::new(false),
            cancellation,
        })
    }

    pub fn was_interrupted(&self) -> bool {
        self.cancellation.was_interrupted()
    }

    /// Runs each plan once, and returns the results in the order of the plans. After an interrupt or the deadline, the
    /// returned list can be shorter than `plans`.
    ///
    /// # Errors
    /// Returns an error if a run cannot start, for example because a program is not installed.
    pub fn execute(&self, plans: &[Plan]) -> Result<Vec<FinishedRun>, Failure> {
        self.execute_with_side_task(plans, &mut || false)
    }

    /// Like [`RunExecutor::execute`]. The calling thread executes `other_work` while the other threads start their
    /// runs. If `other_work` returns `true`, no more runs start.
    pub fn execute_with_side_task(
        &self,
        plans: &[Plan],
        other_work: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<FinishedRun>, Failure> {
        let (next, results) = (
            AtomicUsize::new(0),
            Vec::from_iter(plans.iter().map(|_| OnceLock::new())),
        );
        let work = || {
            while !self.was_interrupted() && self.deadline.is_none_or(|deadline| Instant::now() < deadline) {
                let index = next.fetch_add(1, Ordering::Relaxed);
                let Some(plan) = plans.get(index) else { break };
                let result = match plan.environment {
                    Environment::Sim => simulate(plan, &self.cancellation),
                    _ => self.run_child(plan),
                };
                if let Some(result) = result.transpose() {
                    results[index].get_or_init(|| result);
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..self.jobs.min(plans.len()) {
                // If a thread cannot start, the other threads execute its runs.
                let _ = std::thread::Builder::new().spawn_scoped(scope, work);
            }
            if other_work() {
                next.store(plans.len(), Ordering::Relaxed);
            }
            work();
        });
        results.into_iter().map_while(OnceLock::into_inner).collect()
    }

    /// Stores a run permanently. A simulated run is executed a second time, because its first execution wrote no files.
    /// Returns `None` if the run has no history.
    pub fn persist_run(&self, plan: &Plan, folder: Option<TempStore>) -> Result<Option<RunDir>, Failure> {
        let folder = match folder {
            None if plan.environment == Environment::Sim => self.start_child(plan)?.0,
            None => return Ok(None),
            Some(folder) => folder,
        };
        let Ok(source) = folder.path().join(&plan.name).join("latest").canonicalize() else {
            return Ok(None);
        };
        let dir = RunDir::create(&self.store, &plan.name).map_err(Failure::harness_error)?;
        let moved = std::fs::remove_dir(dir.file_path("logs")).and_then(|()| std::fs::rename(source, &dir.path));
        moved.map_err(|e| Failure::harness_error(format!("failed to move a run to {}: {e}", dir.path.display())))?;
        run::rewrite_paths_after_move(&dir, &self.fail_on)?;
        Ok(Some(dir))
    }

    /// Returns `None` if the run was interrupted.
    fn run_child(&self, plan: &Plan) -> Result<Option<FinishedRun>, Failure> {
        let (folder, code) = self.start_child(plan)?;
        if self.was_interrupted() {
            return Ok(None);
        }
        let errors = std::fs::read_to_string(folder.path().join("errors")).unwrap_or_default();
        let errors = errors.trim().trim_start_matches("error: ");
        let why = errors.split("\n  process logs").next().unwrap_or(errors);
        if code == Some(exit::USAGE_ERROR) && !self.has_started.load(Ordering::Relaxed) {
            return Err(Failure::usage_error(errors));
        }
        self.has_started.store(true, Ordering::Relaxed);
        let failure = match code {
            Some(0 | exit::PROMISE_VIOLATED | exit::UNKNOWN_VERDICT) => None,
            Some(_) if !why.is_empty() => Some(why.to_string()),
            _ => Some("the run was killed, or has exceeded its time limit".to_string()),
        };
        let observation = match analyze_stored_run(&folder.path().join(&plan.name).join("latest")) {
            Ok(mut observation) => {
                observation.failure = failure;
                observation
            }
            Err(error) => Observation::for_failed_run(failure.unwrap_or_else(|| error.message().to_string())),
        };
        let folder = Some(folder);
        Ok(Some(FinishedRun { observation, folder }))
    }

    /// Executes `splitbrain run` in a new temporary store. Returns the store and the exit code.
    fn start_child(&self, plan: &Plan) -> Result<(TempStore, Option<u8>), Failure> {
        let start = || -> anyhow::Result<_> {
            let folder = TempStore::create(&self.store)?;
            let file = folder.path().join("plan.toml");
            std::fs::write(&file, plan_file::to_toml(&secrets::masked_plan(plan)))?;
            let owned = |(name, value): (&String, &mut String)| (name.clone(), value.clone());
            let variables = Vec::from_iter(secrets::plan_secrets_mut(&mut plan.clone()).map(owned));
            let streams = StdioFiles {
                lock_file: folder.lock.try_clone()?,
                out: File::create(folder.path().join("result.json"))?,
                err: File::create(folder.path().join("errors"))?,
            };
            let (file, store) = (file.display().to_string(), folder.path().display().to_string());
            let arguments = ["run", &file, "--json", "--store", &store].map(String::from);
            let limit = Duration::from_secs(600) + 2 * Duration::from(plan.time_limit);
            let child = Subprocess::start_with_env_vars(&arguments, &variables, Path::new("."), streams)?;
            // This simulated run stores a finding, so the first interrupt must not end it.
            let status = match plan.environment {
                Environment::Sim => self.cancellation.wait_or_kill(child, limit).map(Some)?,
                _ => self.cancellation.wait_for_run_exit(child, limit)?,
            };
            Ok((folder, status.and_then(|status| u8::try_from(status.code()?).ok())))
        };
        let failed = |e| format!("failed to start a run in {}: {e:#}", self.store.display());
        start().map_err(failed).map_err(Failure::usage_error)
    }
}

/// Creates the history header and the nemesis for `plan`. Returns an error if the nemesis cannot inject one of the
/// plan's faults.
pub fn create_header_and_nemesis(plan: &Plan) -> Result<(Header, Nemesis), Failure> {
    let seed = plan.seed.unwrap_or(0);
    let header = run::create_history_header(plan, seed, plan_check::find_system(&plan.system)?.as_ref());
    let nemesis = Nemesis::new(plan, seed, &header.hosts).map_err(Failure::usage_error)?;
    Ok((header, nemesis))
}

/// Runs the checkers on a stored run. Returns an error if the run's history or schedule cannot be read.
pub fn analyze_stored_run(run: &Path) -> Result<Observation, Failure> {
    let history = judge::load_history(run)?;
    let mut observer = Observer::new(&history.header);
    history.events.iter().for_each(|event| observer.process_event(event));
    let text = std::fs::read_to_string(run.join(run::SCHEDULE_FILE)).map_err(|e| e.to_string());
    let schedule = text.and_then(|text| plan_file::parse(&text));
    let failed = |e| Failure::usage_error(format!("failed to read {}/{}: {e}", run.display(), run::SCHEDULE_FILE));
    Ok(observer.finish(&judge::judge(&history), schedule.map_err(failed)?.script, None))
}

/// Returns `None` if the run was interrupted.
fn simulate(plan: &Plan, cancellation: &Cancellation) -> Result<Option<FinishedRun>, Failure> {
    let (header, mut nemesis) = create_header_and_nemesis(plan)?;
    let operations = plan_check::find_system(&plan.system)?.manifest().operations;
    let execute = || {
        let (mut judge, mut observer) = (Judge::new(&header), Observer::new(&header));
        let mut process = |batch: &mut Vec<Event>| {
            batch.iter().for_each(|event| judge.process_event(event));
            batch.iter().for_each(|event| observer.process_event(event));
            batch.clear();
        };
        let mut batch = Vec::with_capacity(EVENT_BATCH);
        let mut record = |event| {
            batch.push(event);
            if batch.len() == EVENT_BATCH {
                process(&mut batch);
            }
            Ok(())
        };
        let world = &mut create_simulator(plan, &header, None);
        world.shorten_network_fault_evidence();
        let stop_reason = || cancellation.was_interrupted().then(|| "interrupted".to_string());
        let failure = match run::run_event_loop(&header, operations, world, &mut nemesis, &mut record, &stop_reason) {
            RunOutcome::Failed(why) => Some(why),
            RunOutcome::Complete | RunOutcome::Interrupted => None,
        };
        process(&mut batch);
        observer.add_message_patterns(world.message_patterns());
        let mut observation = observer.finish(&judge.finish(), nemesis.into_script(), failure);
        observation.simulated_events = world.executed_event_count();
        observation
    };
    // The panic hook has printed the message and its place.
    let panicked = |_| Observation::for_failed_run("the simulated run has panicked".to_string());
    let observation = std::panic::catch_unwind(std::panic::AssertUnwindSafe(execute)).unwrap_or_else(panicked);
    let folder = None;
    Ok((!cancellation.was_interrupted()).then_some(FinishedRun { observation, folder }))
}
