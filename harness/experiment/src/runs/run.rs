//! Executes one plan: resolves and validates it, records a history, judges the history and writes the reports.
use crate::backends::{self, RunStartInput, StartedProject, backend_for_environment};
use crate::error::Error;
use crate::exit_code::FailOn;
use crate::harness::Harness;
use crate::harness::cancellation::Cancellation;
use crate::harness::progress::Progress;
use crate::plan_file;
use crate::plans::uploads::{self, Uploads};
use crate::plans::{compose_plan, fault_inputs, project_folder, run_mounts, secrets};
use crate::runs::debug_log;
use crate::runs::event_loop::{create_history_header, run_with_faults_of, set_timers};
use crate::runs::judge::{Run, format_violation};
use crate::runs::memory::MemoryLimit;
use crate::runs::resolved_plan::ResolvedPlan;
use crate::runs::run_steps::RunSteps;
use crate::runs::stalls::watch_start;
use crate::runs::steering::{Orders, Steered};
use splitbrain_adapter::System;
use splitbrain_adapter::bounds::promises_of_run;
use splitbrain_core::escape::escape_lines;
use splitbrain_core::event::Kind;
use splitbrain_core::plan::Placement;
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::secrets::{PlanSecrets, Secrets};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Body, Event, FaultBypass, Generator, Header, Plan, World};
use splitbrain_elections::Judge;
use splitbrain_nemesis::Nemesis;
use splitbrain_runner::run_store::{self, RunDir};
use splitbrain_runner::{Recorder, RunOutcome};
use splitbrain_search::Search;
use std::cell::RefCell;
use std::hash::{BuildHasher, Hasher};
use std::path::{Path, PathBuf};

/// Name of the file that lists all faults of a run, so that they can be replayed.
pub const SCHEDULE_FILE: &str = "schedule.toml";

/// Settings of a single run that are not part of its plan.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// Whether to choose the faults as a search does.
    pub targeted: bool,
    /// Whether to heal all faults and end the run when a built-in checker proves a violation.
    pub stop_on_violation: bool,
    /// Whether to record the packets of the local network.
    pub pcap: bool,
    /// Whether to keep the disks of the hosts after a run that has passed, or that has secrets.
    pub keep_hosts: bool,
    /// Results that count as failures.
    pub fail_on: FailOn,
    /// Kind of fault that is only pretended. Tests use this field to check that the harness notices a missing fault.
    pub bypass: Option<FaultBypass>,
}

/// A valid plan that is ready to start.
pub struct Experiment<'a> {
    harness: &'a Harness,
    options: RunOptions,
    resolved: ResolvedPlan,
    uploads: Uploads,
    /// Empty until the run starts, because the hosts of the user must be asked for theirs.
    secrets: Secrets,
    reports_progress: bool,
    /// Whether long waits are reported, even without the other progress.
    reports_waits: bool,
    is_cancelled: fn(&Cancellation) -> bool,
    /// Source of further faults.
    pub(crate) orders: Option<Orders>,
}

/// The new folder of a run.
#[derive(Clone, Debug)]
pub struct RunFolder {
    dir: RunDir,
    new_parents: Vec<PathBuf>,
}

impl RunFolder {
    /// Each start of hosts needs such a folder, so this is where a dry run ends.
    fn create(harness: &Harness, store: &Path, name: &str) -> Result<RunFolder, Error> {
        if harness.is_dry {
            return Err(Error::usage_error("a dry run starts no hosts"));
        }
        let new_parents = run_store::missing_ancestors(&store.join(name));
        let dir = RunDir::create(store, name).map_err(Error::usage_error)?;
        Ok(RunFolder { dir, new_parents })
    }

    /// Removes the folder and the parents that were created for it, unless the folder contains a history.
    pub fn remove_if_unused(&self) {
        if run_store::find_history_file(&self.dir.path).is_err() {
            self.dir.remove(&self.new_parents);
        }
    }
}

impl Harness {
    /// Executes a plan, judges its history, and stores the run with its reports. A plan without a seed gets a random
    /// one.
    ///
    /// # Errors
    /// Returns an error if the run does not start. If the run fails later, the history is still judged, and
    /// [`Run::error`] returns the failure.
    pub fn run(&self, plan: &Plan) -> Result<Run, Error> {
        self.prepare(plan, RunOptions::default())?.run()
    }

    /// Resolves and validates a plan. No host is contacted, and no file is written, unless targeted faults need the
    /// jobs of a compose project.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid, or if the system or the environment does not support it.
    pub fn prepare(&self, plan: &Plan, options: RunOptions) -> Result<Experiment<'_>, Error> {
        let mut plan = plan_file::complete(plan.clone())?;
        let uploads = Uploads::read(&mut plan)?;
        let seed = *plan.seed.get_or_insert_with(random_seed);
        if options.targeted {
            let system = self.registry.system_for_plan(&plan)?;
            plan = self.without_jobs(plan)?;
            let strategy = fault_inputs::guided_strategy(&plan, system.as_ref());
            let header = fault_inputs::without_later_promises(create_history_header(&plan, seed, system.as_ref()));
            let search = Search::new(&plan, &header, strategy);
            let Plan { script, faults, .. } = search.map_err(Error::usage_error)?.propose_next_plan();
            plan.script = script;
            plan.faults = faults;
        }
        let resolved = self.registry.resolve(plan)?;
        Ok(Experiment {
            harness: self,
            options,
            resolved,
            uploads,
            secrets: Secrets::default(),
            reports_progress: true,
            reports_waits: false,
            is_cancelled: Cancellation::was_interrupted,
            orders: None,
        })
    }

    /// Returns a complete plan without the hosts that are jobs. A series chooses the targets of its faults before a run
    /// starts, so it may have to start the compose project once to find the jobs.
    pub(crate) fn without_jobs(&self, mut plan: Plan) -> Result<Plan, Error> {
        if self.is_dry || !compose_plan::may_have_jobs(&plan) {
            return Ok(plan);
        }
        let mut trial = self.prepare(&plan, RunOptions::default())?;
        let secrets = secrets::of_run(&trial.resolved.plan, &trial.uploads)?;
        let folder = trial.create_folder()?;
        let started = watch_start(plan.environment, || trial.start_project(&folder.dir));
        folder.remove_if_unused();
        started.map_err(|error| error.masked(&secrets))?;
        plan.compose = trial.resolved.plan.compose;
        Ok(plan)
    }

    /// Rewrites the plan and the reports after the folder of a run was moved, because these files contain the folder's
    /// path.
    pub(crate) fn rewrite_paths_after_move(&self, dir: &RunDir, fail_on: &FailOn) -> Result<(), Error> {
        let mut run = self.check(&dir.path)?;
        run.ending = run.history.events.iter().find_map(|event| match &event.body {
            Body::Aborted { why, .. } => Some(RunOutcome::Failed(why.clone())),
            _ => None,
        });
        let mut results = write_reports(dir, &run, fail_on).to_vec();
        results.extend([
            write_plan(dir, &run.history.header),
            link_run(dir, &run.history.header.plan),
        ]);
        results
            .into_iter()
            .collect::<Result<_, _>>()
            .map_err(Error::harness_error)
    }
}

impl Experiment<'_> {
    /// Returns the header of the history: the complete plan, the seed, the hosts and the promises.
    pub fn header(&self) -> &Header {
        &self.resolved.header
    }

    /// Returns the complete plan, with masked secrets.
    pub fn plan(&self) -> &Plan {
        &self.resolved.header.plan
    }

    /// Returns `true` if only a start can show which services of a compose project are jobs, and so no hosts.
    pub fn may_have_jobs(&self) -> bool {
        compose_plan::may_have_jobs(self.plan())
    }

    /// Returns the error with which a run would be refused before it starts or contacts a host.
    pub fn check_start(&self) -> Result<(), Error> {
        MemoryLimit::of_this_process().check(&self.resolved.header)?;
        backends::check_start(&self.resolved.plan, &self.resolved.header).map_err(Error::at_startup)
    }

    /// Returns the faults that the seed selects. A run differs if a fault waits for a leader, or has no effect.
    pub fn into_planned_faults(self) -> impl Iterator<Item = ScheduledFault> + use<> {
        self.resolved.nemesis.into_planned_faults()
    }

    /// Executes the plan as [`Harness::run`] does.
    pub fn run(self) -> Result<Run, Error> {
        let store = &self.harness.store;
        self.run_in(store, &|_| false)
    }

    /// Executes one run of a series. It ends early when `is_cancelled` or `is_finished` returns `true`.
    pub(crate) fn run_silently(
        mut self,
        store: &Path,
        is_cancelled: fn(&Cancellation) -> bool,
        is_finished: &dyn Fn(&Event) -> bool,
    ) -> Result<Run, Error> {
        self.reports_progress = false;
        self.is_cancelled = is_cancelled;
        self.run_in(store, is_finished)
    }

    /// Executes the plan, reports only its waits, and ends it when `is_finished` returns `true` for an event.
    pub(crate) fn run_until(mut self, store: &Path, is_finished: &dyn Fn(&Event) -> bool) -> Result<Run, Error> {
        self.reports_progress = false;
        self.reports_waits = true;
        let folder = RunFolder::create(self.harness, store, &self.resolved.plan.name)?;
        self.execute_until(&folder, is_finished)
    }

    fn run_in(self, store: &Path, is_finished: &dyn Fn(&Event) -> bool) -> Result<Run, Error> {
        let folder = RunFolder::create(self.harness, store, &self.resolved.plan.name)?;
        let options = self.options.clone();
        let run = self.execute_until(&folder, is_finished)?;
        if !options.keep_hosts && run.exit_code(&options.fail_on) == 0 {
            run.remove_host_disks();
        }
        Ok(run)
    }

    /// Creates the folder for [`Experiment::execute`] in the store.
    pub fn create_folder(&self) -> Result<RunFolder, Error> {
        RunFolder::create(self.harness, &self.harness.store, &self.resolved.plan.name)
    }

    /// Executes the plan in `folder`, and keeps the disks of the hosts. If the run does not start, the folder is
    /// removed.
    pub fn execute(self, folder: &RunFolder) -> Result<Run, Error> {
        self.execute_until(folder, &|_| false)
    }

    fn launch<'a>(&'a self, dir: &'a RunDir) -> RunStartInput<'a> {
        RunStartInput {
            harness: self.harness,
            plan: &self.resolved.plan,
            system: self.resolved.system.as_ref(),
            header: &self.resolved.header,
            dir,
            uploads: &self.uploads,
            secrets: &self.secrets,
            pcap: self.options.pcap,
            bypass: self.options.bypass,
        }
    }

    /// Starts the compose project of the plan, if it has one. The services that turn out to be jobs are then no hosts.
    fn start_project(&mut self, dir: &RunDir) -> Result<Option<StartedProject>, Error> {
        if self.resolved.plan.placement() != Placement::ComposeProject {
            return Ok(None);
        }
        tracing::debug!(waits_for = "the containers, health checks and jobs of the compose project");
        let project = backends::start_project(&self.launch(dir))?;
        let plan = compose_plan::without_jobs(&self.resolved.plan, &project.jobs);
        let explain = |why: Error| {
            let jobs = project.jobs.join(" and ");
            Error::usage_error(format!("{jobs} ended with 0, and is no host: {}", why.message()))
        };
        self.resolved = self.harness.registry.resolve(plan).map_err(explain)?;
        Ok(Some(project))
    }

    fn execute_until(mut self, folder: &RunFolder, is_finished: &dyn Fn(&Event) -> bool) -> Result<Run, Error> {
        let harness = self.harness;
        let secrets = secrets::of_run(&self.resolved.plan, &self.uploads).inspect_err(|_| folder.remove_if_unused())?;
        self.secrets = secrets.clone();
        let report = |what: &str, elapsed| harness.report(Progress::Waiting { what, elapsed });
        let reports_waits =
            (self.reports_progress || self.reports_waits) && self.resolved.plan.placement() != Placement::Simulator;
        let on_wait = reports_waits.then_some(&report as _);
        let (run, log) = debug_log::capture(debug_log::LONG_WAIT, on_wait, || self.record(folder, is_finished));
        let run = run.map_err(|error| error.masked(&secrets))?;
        if run.failure().is_some() || !run.file_errors.is_empty() {
            // The run has a failure to report already, and a full disk would only repeat it.
            let _ = folder.dir.write(debug_log::FILE, &secrets.mask(&log));
        }
        Ok(run)
    }

    fn record(mut self, folder: &RunFolder, is_finished: &dyn Fn(&Event) -> bool) -> Result<Run, Error> {
        let Header { plan, seed, .. } = self.header();
        let system = plan.system_name();
        tracing::debug!(dir = %folder.dir.path.display(), "{system} in {}, seed {seed}", plan.environment);
        let harness = self.harness;
        let dir = &folder.dir;
        let was_cancelled = self.is_cancelled;
        let _active = dir.mark_as_active();
        let is_cancelled = || was_cancelled(&harness.cancellation);
        let started = watch_start(self.resolved.plan.environment, || {
            let project = self.start_project(dir)?;
            start(&self.launch(dir), project)
        });
        let (world, recorder) = started.map_err(|error| {
            dir.remove(&folder.new_parents);
            if is_cancelled() { Error::interrupted() } else { error }
        })?;
        let options = self.options;
        let ResolvedPlan {
            plan,
            system,
            header,
            mut nemesis,
        } = self.resolved;
        let recording = Recording {
            plan: &plan,
            header: &header,
            system: system.as_ref(),
            dir,
            has_real_hosts: plan.placement() != Placement::Simulator,
            stop_on_violation: options.stop_on_violation,
            is_cancelled: &is_cancelled,
            is_finished,
            orders: self.orders.as_ref(),
            report: &|progress| {
                if self.reports_progress {
                    harness.report(progress);
                }
            },
        };
        let ended = recording.record(world, &mut nemesis, recorder);
        project_folder::remove_copies(&header, &dir.path);
        run_mounts::collect_templates(&header, &dir.path);
        uploads::remove_from_disks(dir, &self.secrets, options.keep_hosts);
        let script = PlanSecrets::of(&plan).mask_all(&nemesis.into_script());
        let ended = match (ended, write_schedule(dir, &header, script)) {
            (RunOutcome::Failed(why), _) | (_, Err(why)) => RunOutcome::Failed(why),
            (ended, Ok(())) => ended,
        };
        // A failed run is also judged.
        let mut run = harness
            .check(&dir.path)
            .map_err(|e| Error::harness_error(e.message()))?;
        run.ending = Some(ended);
        let written = write_reports(dir, &run, &options.fail_on).into_iter();
        run.file_errors = written
            .chain([dir.compress_history()])
            .filter_map(Result::err)
            .collect();
        Ok(run)
    }
}

/// Stores the plan, starts the hosts and creates the history. If the function fails, no event has been recorded.
fn start(launch: &RunStartInput, project: Option<StartedProject>) -> Result<(Box<dyn World>, Recorder), Error> {
    let RunStartInput { header, dir, .. } = *launch;
    MemoryLimit::of_this_process().check(header)?;
    write_plan(dir, header).map_err(Error::usage_error)?;
    launch.uploads.copy_to_run_dir(dir).map_err(Error::usage_error)?;
    tracing::debug!(waits_for = format!("the hosts in {}", header.plan.environment));
    let started = match project {
        Some(project) => (project.start_run)(launch)?,
        None => (backend_for_environment(header.plan.environment).start)(launch)?,
    };
    let header = Header {
        promises: promises_of_run(launch.system, launch.plan, &started.versions),
        versions: super::libraries::add_to(started.versions, launch.plan, launch.uploads),
        ..header.clone()
    };
    write_plan(dir, &header).map_err(Error::usage_error)?;
    let recorder = Recorder::create(&dir.file_path(run_store::HISTORY_FILE), &header).map_err(Error::usage_error)?;
    link_run(dir, &header.plan).map_err(Error::usage_error)?;
    Ok((started.world, recorder))
}

/// Updates the link `latest`. A run that has the name of its compose project is also found under that of its system.
fn link_run(dir: &RunDir, plan: &Plan) -> Result<(), String> {
    if plan.name != plan.system && plan.compose.project.as_ref() == Some(&plan.name) {
        dir.link_under(&plan.system)?;
    }
    dir.update_latest_link()
}

/// Settings for the event loop of a stored run.
struct Recording<'a> {
    plan: &'a Plan,
    header: &'a Header,
    system: &'a dyn System,
    dir: &'a RunDir,
    has_real_hosts: bool,
    stop_on_violation: bool,
    is_cancelled: &'a dyn Fn() -> bool,
    is_finished: &'a dyn Fn(&Event) -> bool,
    orders: Option<&'a Orders>,
    report: &'a dyn Fn(Progress<'_>),
}

impl Recording<'_> {
    fn record(&self, mut world: Box<dyn World>, nemesis: &mut Nemesis, mut recorder: Recorder) -> RunOutcome {
        let Recording {
            plan,
            header,
            system,
            dir,
            ..
        } = *self;
        let seed = header.seed;
        let dir = dir.path.as_path();
        (self.report)(Progress::RunStarted { plan, seed, dir });
        let operations = system.manifest().operations;
        let mut steps = RunSteps::new(header);
        let judge = RefCell::new(self.stop_on_violation.then(|| Judge::new(header.clone())));
        let reason = RefCell::new(None);
        let sources = Sources::of(&header.plan);
        let watch = |event: &Event| {
            if sources.started_job(&event.body).is_some() {
                (self.report)(Progress::JobStarted);
            }
            if let Some(judge) = judge.borrow_mut().as_mut() {
                judge.process_event(event);
                if let Some((checker, anomaly)) = judge.take_new_violations().first() {
                    reason.replace(Some(format_violation(checker, anomaly)));
                }
            }
            if (self.is_finished)(event) {
                reason.replace(Some("the run has shown enough".to_string()));
            }
        };
        let memory = MemoryLimit::of_this_process();
        let mut sink = |event: &Event| {
            if event.index == memory.max_events {
                return recorder.record(event).and(Err(memory.reached()));
            }
            steps.log(event);
            (self.report)(Progress::Event(event));
            recorder.record(event)?;
            // Each fault is recorded on disk before it is injected, so that it can be healed after a crash.
            let is_fault = matches!(event.body, Body::Fault(_) | Body::Heal(_)) && event.kind == Kind::Invoke;
            if self.has_real_hosts && is_fault {
                recorder.wait_for_sync()
            } else {
                Ok(())
            }
        };
        let stop_reason = || match (self.is_cancelled)() {
            false => reason.borrow().clone(),
            true => Some(run_store::INTERRUPTED.to_string()),
        };
        let secrets = PlanSecrets::of(plan);
        let sink = &mut |event| sink(&secrets.mask_event(&event));
        let faults: &mut dyn Generator = match self.orders {
            Some(orders) => &mut Steered::new(nemesis, orders),
            None => {
                set_timers(nemesis, header);
                nemesis
            }
        };
        let ended = run_with_faults_of(
            header,
            operations,
            world.as_mut(),
            faults,
            Some(&watch),
            sink,
            &stop_reason,
        );
        drop(world);
        tracing::debug!(waits_for = "the checkers", "the hosts have ended: {ended:?}");
        (self.report)(Progress::RunEnded);
        match (ended, recorder.close()) {
            (RunOutcome::Failed(why), _) | (_, Err(why)) => RunOutcome::Failed(why),
            (ended, Ok(())) => ended,
        }
    }
}

/// Writes `plan.toml`. The file starts with a comment that shows how to repeat the run and which program versions were
/// used.
fn write_plan(dir: &RunDir, header: &Header) -> Result<(), String> {
    let mut text = crate::flags::replay_command(&header.plan, header.seed, None);
    text.extend(header.harness.iter().map(|build| format!("\nsplitbrain {build}")));
    text.extend(
        header
            .versions
            .iter()
            .map(|(name, version)| format!("\nversion of {name}: {version}")),
    );
    let comment: String = escape_lines(&text).lines().map(|line| format!("# {line}\n")).collect();
    dir.write("plan.toml", &(comment + &plan_file::to_toml(&header.plan)))
}

/// Writes `schedule.toml`, a plan that replays the faults of this run instead of choosing random ones.
fn write_schedule(dir: &RunDir, header: &Header, script: Vec<ScheduledFault>) -> Result<(), String> {
    let plan = Plan {
        script,
        faults: Default::default(),
        ..header.plan.clone()
    };
    let comment = "# All faults of one run. `splitbrain run schedule.toml` repeats them.\n";
    dir.write(SCHEDULE_FILE, &(comment.to_string() + &plan_file::to_toml(&plan)))
}

fn write_reports(dir: &RunDir, run: &Run, fail_on: &FailOn) -> [Result<(), String>; 3] {
    [
        dir.write(
            "verdicts.json",
            &crate::runs::judge::to_json(&run.outcome_with_clients()),
        ),
        dir.write("report.html", &run.html_report()),
        dir.write("junit.xml", &run.junit_report(fail_on)),
    ]
}

/// Returns a random seed with at most 10 digits.
pub fn random_seed() -> u64 {
    std::collections::hash_map::RandomState::new().build_hasher().finish() & 0xffff_ffff
}
