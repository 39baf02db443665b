//! Implements `splitbrain shrink`, which looks for the fewest faults that still reproduce an anomaly. The result is
//! written to `minimal.toml`.
use super::executor::{RunExecutor, analyze_stored_run, create_header_and_nemesis};
use super::scratch::TempStore;
use super::session::check_plan;
use crate::args::search::ShrinkArgs;
use crate::exit::{self, Failure};
use crate::output::{format_terminal_table, print, print_json};
use crate::status_line::StatusLine;
use crate::{judge, plan_check, plan_file, run};
use serde::Serialize;
use splitbrain_core::time::format_exact;
use splitbrain_core::{Environment, Plan};
use splitbrain_runner::run_store::RunDir;
use splitbrain_search::statistics::ReproductionRate;
use splitbrain_search::{Executor, FindingKind, Observation, ShrinkSettings};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const MINIMAL_FILE: &str = "minimal.toml";
/// Maximum number of attempts to reproduce an anomaly on real hosts before shrinking starts. These attempts are needed
/// only if the input is a plan file rather than a recorded run.
const FIRST_TRIES: usize = 12;

/// A minimal schedule. `--json` prints this struct.
#[derive(Serialize)]
pub struct ShrunkSchedule {
    #[serde(flatten)]
    kind: FindingKind,
    /// Title of the anomaly in the stored run.
    title: String,
    faults: Vec<MinimalFault>,
    faults_before: usize,
    time_limit: String,
    /// Whether the schedule always reproduces the anomaly with its stored seed, as in the simulator. In that case,
    /// `rate` shows how often other seeds reproduce the anomaly.
    exact: bool,
    rate: ReproductionRate,
    /// Number of runs that shrinking has executed.
    runs: u32,
    file: PathBuf,
    /// Path of the HTML report for a run with the minimal schedule.
    report: Option<PathBuf>,
}

#[derive(Serialize)]
struct MinimalFault {
    description: String,
    /// Reproduction rate of the schedule without this fault.
    without: Option<ReproductionRate>,
}

impl ShrunkSchedule {
    pub fn to_text(&self) -> String {
        let (title, faults, before) = (&self.title, self.faults.len(), self.faults_before);
        let mut text = format!(
            "{title}\nminimal schedule: {faults} of {before} faults, time limit {}",
            self.time_limit
        );
        text += &format!(" (shrinking used {} runs)\n", self.runs);
        if faults == before && faults > 1 {
            text += "no fault was removed: run shrink with a larger --runs, or with a lower --min-rate\n";
        }
        let count = |rate: ReproductionRate| format!("{} of {}", rate.hits, rate.runs);
        let row = |fault: &MinimalFault| {
            let without = fault.without.map_or("not measured".to_string(), count);
            // In the simulator, both columns include the run with the stored seed.
            let stored = u32::from(self.exact);
            let (hits, runs) = (self.rate.hits + stored, self.rate.runs + stored);
            vec![
                fault.description.clone(),
                count(ReproductionRate { hits, runs }),
                without,
            ]
        };
        if faults > 0 {
            text += &format_terminal_table(
                &["fault", "anomaly with the fault", "without the fault"],
                self.faults.iter().map(row),
            );
        }
        text += &match self.exact {
            true => format!(
                "reproduces: always with the stored seed; with other seeds: {}\n",
                self.rate
            ),
            false => format!("reproduces: in {}\n", self.rate),
        };
        text.extend(
            self.report
                .iter()
                .map(|report| format!("report: {}\n", report.display())),
        );
        text + &format!(
            "replay: splitbrain run {}\n",
            plan_file::shell_quote(&self.file.display().to_string())
        )
    }
}

/// Runs `splitbrain shrink`.
pub fn shrink_run(args: &ShrinkArgs) -> Result<ExitCode, Failure> {
    args.checker.as_deref().map_or(Ok(()), validate_checker_name)?;
    let stored = args.path.is_dir().then_some(args.path.as_path());
    let mut plan = plan_file::plan_from_file(&stored.map_or(args.path.clone(), |dir| dir.join("plan.toml")))?;
    plan.seed.get_or_insert_with(run::random_seed);
    check_plan(&mut plan)?;
    let (runs, mut progress) = (
        RunExecutor::new(&plan, args.jobs, &args.store)?,
        StatusLine::new(args.json),
    );
    let select = |observation: &Observation| {
        let mut kinds = observation.findings.iter().map(|finding| finding.kind.clone());
        kinds.find(|kind| args.checker.as_ref().is_none_or(|checker| kind.checker == *checker))
    };
    let mut original = stored.map(Path::to_path_buf);
    let mut observation = match stored.filter(|dir| dir.join(run::SCHEDULE_FILE).exists()) {
        Some(dir) => Some(analyze_stored_run(dir)?),
        None => None,
    };
    let tries = if plan.environment == Environment::Sim {
        1
    } else {
        FIRST_TRIES
    };
    for batch in vec![plan.clone(); tries].chunks(runs.jobs) {
        if observation.is_none() {
            progress.print_permanent_line("reproducing the anomaly");
            let results = runs.execute(batch)?;
            // `None` is less than `Some`, so the minimum is an error only if all runs have failed.
            if let Some(why) = results
                .iter()
                .map(|run| run.observation.failure.as_ref())
                .min()
                .flatten()
            {
                return Err(Failure::harness_error(why));
            }
            if let Some(run) = results.into_iter().find(|run| select(&run.observation).is_some()) {
                original = runs.persist_run(&plan, run.folder)?.map(|dir| dir.path);
                observation = Some(run.observation);
            }
        }
    }
    let kind = observation.as_ref().and_then(select);
    let shrunk = match observation.zip(kind) {
        Some((observation, kind)) => {
            let settings = build_shrink_settings(&plan, kind, args.runs, args.min_rate);
            shrink_and_save(&plan, observation, original.as_deref(), &settings, &runs, &mut progress)?
        }
        None => None,
    };
    progress.clear();
    match shrunk {
        Some(shrunk) if args.json => print_json(&shrunk)?,
        Some(shrunk) => print(&format!("\n{}: {}", shrunk.kind, shrunk.to_text()))?,
        None if runs.was_interrupted() => {}
        None => {
            let of = args
                .checker
                .as_ref()
                .map_or(String::new(), |checker| format!(" of {checker}"));
            return Err(Failure::usage_error(format!(
                "{} shows no anomaly{of}: use a run or a seed with an anomaly, see `splitbrain search`",
                args.path.display()
            )));
        }
    }
    Ok(ExitCode::from(if runs.was_interrupted() {
        exit::INTERRUPTED
    } else {
        0
    }))
}

/// Returns an error if no checker has this name.
pub fn validate_checker_name(name: &str) -> Result<(), Failure> {
    let names = Vec::from_iter(splitbrain_elections::CHECKERS.iter().map(|checker| checker.name));
    let unknown = || {
        Failure::usage_error(format!(
            "unknown checker '{name}': expected one of {}",
            names.join(", ")
        ))
    };
    names.contains(&name).then_some(()).ok_or_else(unknown)
}

/// Returns the shrinking settings, with defaults that depend on the environment of `plan`. `min_rate` is in percent.
pub fn build_shrink_settings(plan: &Plan, kind: FindingKind, runs: Option<u32>, min_rate: u8) -> ShrinkSettings {
    let is_deterministic = plan.environment == Environment::Sim;
    ShrinkSettings {
        kind,
        is_deterministic,
        max_runs: runs.unwrap_or(if is_deterministic { 6000 } else { 60 }),
        min_rate: f64::from(min_rate) / 100.0,
    }
}

/// Shrinks the fault schedule of a run. Stores the minimal schedule together with an example run that shows the
/// anomaly. If there is no example run, the schedule is written to the folder of the original run (`original`).
pub fn shrink_and_save(
    plan: &Plan,
    observation: Observation,
    original: Option<&Path>,
    settings: &ShrinkSettings,
    runs: &RunExecutor,
    progress: &mut StatusLine,
) -> Result<Option<ShrunkSchedule>, Failure> {
    let kind = &settings.kind;
    let faults_before = observation.script.len();
    progress.print_permanent_line(&format!("shrinking the {kind}; faults: {faults_before}"));
    let mut trials = Trials::new(runs, settings, Some(progress));
    let minimal = splitbrain_search::shrink(
        plan,
        &create_header_and_nemesis(plan)?.0,
        observation,
        settings,
        &mut trials,
    );
    trials.error.map_or(Ok(()), Err)?;
    if runs.was_interrupted() && minimal.rate.runs == 0 && minimal.plan.script.len() >= faults_before {
        return Ok(None);
    }
    let example = trials.examples.into_iter().find(|(plan, _)| *plan == minimal.plan);
    let kept = runs.persist_run(&minimal.plan, example.map(|(_, folder)| folder))?;
    let report = kept.as_ref().map(|dir| dir.file_path("report.html"));
    // The original run can have several kinds of anomaly.
    let file = kept
        .as_ref()
        .map_or(format!("minimal-{}.toml", kind.checker), |_| MINIMAL_FILE.to_string());
    let Some(dir) = kept.or(original.map(|path| RunDir { path: path.into() })) else {
        return Ok(None);
    };
    // The stored plan refers to the copies of the uploaded files, and contains no secrets.
    let history = judge::load_history(&dir.path)?;
    let verdicts = judge::judge(&history);
    let verdict = verdicts.iter().find(|verdict| verdict.checker == kind.checker);
    let anomaly = verdict.and_then(|verdict| verdict.anomalies.iter().find(|found| found.severity == kind.severity));
    let stored = Plan {
        deploy: history.header.plan.deploy,
        ..minimal.plan.clone()
    };
    let comment = format!(
        "# Minimal schedule for this anomaly: {kind}\n# Reproduction rate: {}\n",
        minimal.rate
    );
    dir.write(&file, &(comment + &plan_file::to_toml(&stored)))
        .map_err(Failure::harness_error)?;
    let fault = |(n, fault): (usize, &_)| MinimalFault {
        description: ToString::to_string(fault),
        without: minimal.without.get(n).copied().filter(|rate| rate.runs > 0),
    };
    Ok(Some(ShrunkSchedule {
        kind: kind.clone(),
        title: anomaly.map_or(String::new(), |anomaly| anomaly.title.clone()),
        faults: stored.script.iter().enumerate().map(fault).collect(),
        faults_before,
        time_limit: format_exact(stored.time_limit),
        exact: settings.is_deterministic,
        rate: minimal.rate,
        runs: minimal.runs,
        file: dir.file_path(&file),
        report,
    }))
}

/// Shrinks the fault schedule of a simulated run, and returns the resulting plan without saving it.
pub fn shrink_without_saving(
    plan: &Plan,
    observation: Observation,
    kind: FindingKind,
    runs: &RunExecutor,
) -> Result<Plan, Failure> {
    let settings = &build_shrink_settings(plan, kind, None, 0);
    let mut trials = Trials::new(runs, settings, None);
    let minimal = splitbrain_search::shrink(
        plan,
        &create_header_and_nemesis(plan)?.0,
        observation,
        settings,
        &mut trials,
    );
    trials.error.map_or(Ok(minimal.plan), Err)
}

/// Executes the plans that the shrinker tries. For each plan, keeps one run that shows the anomaly.
struct Trials<'a> {
    runs: &'a RunExecutor,
    settings: &'a ShrinkSettings,
    progress: Option<&'a mut StatusLine>,
    executed: usize,
    examples: Vec<(Plan, TempStore)>,
    error: Option<Failure>,
}

impl<'a> Trials<'a> {
    fn new(runs: &'a RunExecutor, settings: &'a ShrinkSettings, progress: Option<&'a mut StatusLine>) -> Trials<'a> {
        Trials {
            runs,
            settings,
            progress,
            executed: 0,
            examples: Vec::new(),
            error: None,
        }
    }
}

impl Executor for Trials<'_> {
    fn supports(&self, plan: &Plan) -> bool {
        create_header_and_nemesis(plan).is_ok() && plan_check::system_for_plan(plan).is_ok()
    }

    fn execute(&mut self, plans: &[Plan]) -> Vec<Observation> {
        let results = self.runs.execute(plans).unwrap_or_else(|error| {
            self.error = Some(error);
            Vec::new()
        });
        self.executed += results.len();
        let (executed, most) = (self.executed, self.settings.max_runs);
        let faults = plans.first().map_or(0, |plan| plan.script.len());
        if let Some(progress) = &mut self.progress {
            progress.update(|| format!("{executed} of at most {most} runs; faults in this trial: {faults}"));
        }
        let mut observations = Vec::new();
        for (plan, run) in plans.iter().zip(results) {
            if let Some(folder) = run
                .folder
                .filter(|_| run.observation.finding_of_kind(&self.settings.kind).is_some())
            {
                let mut plan = plan.clone();
                plan.script.iter_mut().for_each(|fault| fault.injected = None);
                self.examples.retain(|(other, _)| *other != plan);
                self.examples.push((plan, folder));
            }
            observations.push(run.observation);
        }
        observations
    }
}
