//! Executes the runs of a search, several at the same time.
//!
//! A simulated run executes in a thread and writes no files. A run on real hosts writes to a temporary folder. The
//! caller selects the runs that are stored permanently.
//!
//! In the `splitbrain` binary, each run on real hosts is a child process, which heals its faults if the search is
//! killed. In other programs it is a thread, because a child process would not know their systems and checkers.
use super::consequences::Consequences;
use super::scratch::{self, TempStore};
use crate::admission::{CpuDemand, cpu_demand};
use crate::backends::create_simulator;
use crate::cancellation::Cancellation;
use crate::error::Error;
use crate::event_loop::{create_history_header, run_event_loop};
use crate::exit_code::{self, FailOn};
use crate::harness::Harness;
use crate::judge::Run;
use crate::matrix::available_cpu_count;
use crate::registry::Registry;
use crate::run::{RunOptions, SCHEDULE_FILE};
use crate::{child_output, plan_file};
use splitbrain_core::effects::FaultEffects;
use splitbrain_core::history::Header;
use splitbrain_core::{Environment, Event, FaultKind, Guarantee, Plan, secrets};
use splitbrain_elections::Judge;
use splitbrain_host::load::MachineUsage;
use splitbrain_host::subprocess::{StdioFiles, Subprocess};
use splitbrain_nemesis::Nemesis;
use splitbrain_runner::RunOutcome;
use splitbrain_runner::run_store::RunDir;
use splitbrain_search::{Observation, Observer};
use std::collections::BTreeMap;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Number of simulated events that the checkers receive in one batch. The simulator and the checkers do not both fit in
/// the instruction cache, so frequent switches between them are slow.
const EVENT_BATCH: usize = 128;
/// Share of idle processor time below which the machine was overloaded during a run.
const SATURATED_BELOW: f64 = 0.05;

/// Result of one run.
pub struct FinishedRun {
    pub observation: Observation,
    pub consequences: Consequences,
    /// For each kind of fault that was injected on real hosts, whether it had an effect.
    pub effects: BTreeMap<FaultKind, bool>,
    /// Description of the first crash of each real host, with the last lines of its log.
    pub crashes: Vec<String>,
    /// Temporary store that contains the run. A simulated run has no files.
    pub folder: Option<TempStore>,
    pub ended: Instant,
}

impl FinishedRun {
    fn failed(why: String) -> FinishedRun {
        FinishedRun {
            observation: Observation::for_failed_run(why),
            consequences: Consequences::default(),
            effects: BTreeMap::new(),
            crashes: Vec::new(),
            folder: None,
            ended: Instant::now(),
        }
    }
}

/// Executes plans concurrently.
pub struct RunExecutor<'a> {
    pub harness: &'a Harness,
    /// Number of runs that execute at the same time.
    pub jobs: usize,
    /// Whether a search may start more than `jobs` runs if the machine has room for them.
    pub follows_load: bool,
    pub cpu_demand: CpuDemand,
    /// Time after which no run is started.
    pub deadline: Option<Instant>,
    /// Results that count as failures in the stored JUnit files.
    pub fail_on: FailOn,
    /// Whether any run on real hosts has started. If the first run cannot start, the search ends with an error. If a
    /// later run cannot start, it only counts as a failed run.
    has_started: AtomicBool,
}

impl<'a> RunExecutor<'a> {
    /// Creates an executor. `plan` determines the default number of concurrent runs.
    pub fn new(harness: &'a Harness, plan: &Plan, jobs: Option<u32>) -> Result<RunExecutor<'a>, Error> {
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
        scratch::remove_abandoned_temp_dirs(&harness.store);
        Ok(RunExecutor {
            jobs: jobs.unwrap_or(default).max(1) as usize,
            // The load of this machine says nothing about the nodes of Kubernetes.
            follows_load: jobs.is_none() && matches!(plan.environment, Environment::Local | Environment::Docker),
            cpu_demand,
            harness,
            deadline: None,
            fail_on: FailOn::default(),
            has_started: AtomicBool::new(false),
        })
    }

    pub fn was_interrupted(&self) -> bool {
        self.harness.cancellation.was_interrupted()
    }

    /// Runs each plan once, and returns the results in the order of the plans. After an interrupt or the deadline, the
    /// returned list can be shorter than `plans`.
    ///
    /// # Errors
    /// Returns an error if a run cannot start, for example because a program is not installed.
    pub fn execute(&self, plans: &[Plan]) -> Result<Vec<FinishedRun>, Error> {
        self.execute_with_side_task(plans, &mut || false)
    }

    /// Like [`RunExecutor::execute`]. The calling thread executes `other_work` while the other threads start their
    /// runs. If `other_work` returns `true`, no more runs start.
    pub fn execute_with_side_task(
        &self,
        plans: &[Plan],
        other_work: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<FinishedRun>, Error> {
        let (next, results) = (
            AtomicUsize::new(0),
            Vec::from_iter(plans.iter().map(|_| OnceLock::new())),
        );
        let work = || {
            while !self.was_interrupted() && self.deadline.is_none_or(|deadline| Instant::now() < deadline) {
                let index = next.fetch_add(1, Ordering::Relaxed);
                let Some(plan) = plans.get(index) else { break };
                let result = match plan.environment {
                    Environment::Sim => simulate(self.harness, plan),
                    _ => (self.try_on_hosts(plan, &self.harness.cancellation))
                        .or_else(|refusal| self.failure_of_refused_run(refusal).map(Some)),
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

    /// Executes a run on real hosts. Returns `None` if it was interrupted. `stop` ends only a child process.
    ///
    /// # Errors
    /// Returns an error if the run cannot start.
    pub fn try_on_hosts(&self, plan: &Plan, stop: &Cancellation) -> Result<Option<FinishedRun>, Error> {
        let folder = TempStore::create(&self.harness.store).map_err(|e| self.failed_to_start(e.into()))?;
        let usage = MachineUsage::read();
        let error = match self.harness.can_delegate_runs() {
            true => (self.run_in_child(plan, &folder, stop)).map_err(|e| self.failed_to_start(e))?,
            false => self.run_in_thread(plan, &folder, Cancellation::was_interrupted),
        };
        if self.was_interrupted() || stop.was_interrupted() {
            return Ok(None);
        }
        let failure = match error {
            Some(error) if error.exit_code() == exit_code::USAGE_ERROR => return Err(error),
            error => error.map(|error| error.message().to_string()),
        };
        self.has_started.store(true, Ordering::Relaxed);
        // A busy process can starve although the scheduling delay, which a sleeping thread measures, is short.
        let was_overloaded = MachineUsage::read().idle_share_since(&usage) < SATURATED_BELOW;
        let mut run = match analyze(
            self.harness,
            &folder.path().join(&plan.name).join("latest"),
            was_overloaded,
        ) {
            Ok(mut run) => {
                run.observation.failure = failure;
                run
            }
            Err(error) => FinishedRun::failed(failure.unwrap_or_else(|| error.message().to_string())),
        };
        run.folder = Some(folder);
        Ok(Some(run))
    }

    /// Executes a run in the store `folder`. Returns the reason if the run has no verdict.
    fn run_in_thread(&self, plan: &Plan, folder: &TempStore, is_cancelled: fn(&Cancellation) -> bool) -> Option<Error> {
        let execute = || (self.harness.prepare(plan, RunOptions::default())?).run_silently(folder.path(), is_cancelled);
        match catch_unwind(AssertUnwindSafe(execute)) {
            Ok(Ok(run)) if run.exit_code(&FailOn::default()) != exit_code::HARNESS_ERROR => None,
            Ok(Ok(run)) => run.failure().map(run_failure).or_else(|| run.error()),
            Ok(Err(error)) => Some(error),
            // The panic hook has printed the message and its place.
            Err(_) => Some(Error::harness_error("the run has panicked")),
        }
    }

    /// Like [`RunExecutor::run_in_thread`], but executes `splitbrain run`. Fails if the process cannot start.
    fn run_in_child(&self, plan: &Plan, folder: &TempStore, stop: &Cancellation) -> anyhow::Result<Option<Error>> {
        let [file, stdout, stderr] = ["plan.toml", "result.json", "errors"].map(|name| folder.path().join(name));
        std::fs::write(&file, plan_file::to_toml(&secrets::masked_plan(plan)))?;
        let owned = |(name, value): (&String, &mut String)| (name.clone(), value.clone());
        let variables = Vec::from_iter(secrets::plan_secrets_mut(&mut plan.clone()).map(owned));
        let streams = StdioFiles {
            lock_file: folder.lock.try_clone()?,
            out: File::create(&stdout)?,
            err: File::create(&stderr)?,
        };
        let (file, store) = (file.display().to_string(), folder.path().display().to_string());
        let arguments = ["run", &file, "--json", "--store", &store].map(String::from);
        let limit = Duration::from_secs(600) + 2 * Duration::from(plan.time_limit);
        let child = Subprocess::start_with_env_vars(&arguments, &variables, Path::new("."), streams)?;
        let status = stop.wait_for_run_exit(child, limit)?;
        let killed = "the run was killed, or has exceeded its time limit";
        let why = || {
            (child_output::read_error(&stdout).or_else(|| child_output::read_text(&stderr))).unwrap_or(killed.into())
        };
        Ok(match status.and_then(|status| u8::try_from(status.code()?).ok()) {
            Some(0 | exit_code::PROMISE_VIOLATED | exit_code::UNKNOWN_VERDICT) => None,
            Some(exit_code::USAGE_ERROR) => Some(Error::usage_error(why())),
            Some(_) => match child_output::read_result(&stdout).and_then(|result| result.failed) {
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

/// The message does not name the folder of the logs, because that folder is temporary.
fn run_failure(why: &str) -> Error {
    Error::harness_error(format!("the run failed: {why}"))
}

/// Creates the history header and the nemesis for `plan`. Returns an error if the nemesis cannot inject one of the
/// plan's faults.
pub fn create_header_and_nemesis(registry: &Registry, plan: &Plan) -> Result<(Header, Nemesis), Error> {
    let seed = plan.seed.unwrap_or(0);
    let header = create_history_header(plan, seed, registry.system_of(plan)?.as_ref());
    let nemesis = Nemesis::new(plan, seed, &header.hosts).map_err(Error::usage_error)?;
    Ok((header, nemesis))
}

/// Runs the checkers on a stored run. Returns an error if the run's history or schedule cannot be read.
pub fn analyze_stored_run(harness: &Harness, run: &Path) -> Result<FinishedRun, Error> {
    analyze(harness, run, false)
}

fn analyze(harness: &Harness, run: &Path, was_overloaded: bool) -> Result<FinishedRun, Error> {
    let Run { history, verdicts, .. } = harness.check(run)?;
    let mut observer = Observer::new(&history.header);
    history.events.iter().for_each(|event| observer.process_event(event));
    if was_overloaded {
        observer.set_overloaded();
    }
    let text = std::fs::read_to_string(run.join(SCHEDULE_FILE)).map_err(|e| e.to_string());
    let schedule = text.and_then(|text| plan_file::parse(&text));
    let failed = |e| Error::usage_error(format!("failed to read {}/{}: {e}", run.display(), SCHEDULE_FILE));
    let script = schedule.map_err(failed)?.script;
    let mut effects = FaultEffects::default();
    history.events.iter().for_each(|event| effects.apply_event(event));
    let effective = effects.effective_kinds();
    let injected = script.iter().filter(|fault| fault.injected.is_some());
    let restarts = verdicts.iter().filter(|it| it.checker == Guarantee::Restart.name());
    let crashes = restarts.flat_map(|verdict| &verdict.anomalies);
    Ok(FinishedRun {
        crashes: Vec::from_iter(crashes.filter_map(|crash| crash.explanation.first().cloned())),
        effects: BTreeMap::from_iter(injected.map(|fault| (fault.fault, effective.contains(&fault.fault)))),
        observation: observer.finish(&verdicts, script, None),
        consequences: Consequences::of_run(&history.header, &verdicts),
        folder: None,
        ended: Instant::now(),
    })
}

/// Returns `None` if the run was interrupted.
pub fn simulate(harness: &Harness, plan: &Plan) -> Result<Option<FinishedRun>, Error> {
    let Harness {
        registry, cancellation, ..
    } = harness;
    let protocol = registry.protocol(&plan.system).expect("the plan was checked");
    let (header, mut nemesis) = create_header_and_nemesis(registry, plan)?;
    let operations = protocol.definition().operations;
    let execute = || {
        let (mut judge, mut observer) = (Judge::new(&header), Observer::new(&header));
        // Only the checkers that the user has added need the whole history.
        let mut events = Vec::new();
        let mut process = |batch: &mut Vec<Event>| {
            batch.iter().for_each(|event| judge.process_event(event));
            batch.iter().for_each(|event| observer.process_event(event));
            match registry.has_added_checkers() {
                true => events.append(batch),
                false => batch.clear(),
            }
        };
        let mut batch = Vec::with_capacity(EVENT_BATCH);
        let mut record = |event| {
            batch.push(event);
            if batch.len() == EVENT_BATCH {
                process(&mut batch);
            }
            Ok(())
        };
        let world = &mut create_simulator(protocol, plan, &header, None);
        world.shorten_network_fault_evidence();
        let stop_reason = || cancellation.was_interrupted().then(|| "interrupted".to_string());
        let failure = match run_event_loop(&header, operations, world, &mut nemesis, &mut record, &stop_reason) {
            RunOutcome::Failed(why) => Some(why),
            RunOutcome::Complete | RunOutcome::Interrupted => None,
        };
        process(&mut batch);
        observer.add_message_patterns(world.message_patterns());
        let mut verdicts = judge.finish();
        verdicts.extend(registry.added_verdicts(&header, &events));
        let mut observation = observer.finish(&verdicts, nemesis.into_script(), failure);
        observation.simulated_events = world.executed_event_count();
        FinishedRun {
            observation,
            consequences: Consequences::of_run(&header, &verdicts),
            effects: BTreeMap::new(),
            crashes: Vec::new(),
            folder: None,
            ended: Instant::now(),
        }
    };
    // The panic hook has printed the message and its place.
    let panicked = |_| FinishedRun::failed("the simulated run has panicked".to_string());
    let run = catch_unwind(AssertUnwindSafe(execute)).unwrap_or_else(panicked);
    Ok((!cancellation.was_interrupted()).then_some(run))
}
