//! Reads scenarios, and turns them into plans for a system.
use crate::error::Error;
use crate::harness::Harness;
use crate::plans::text_file;
use crate::plans::value_ranges::MAX_TIME_LIMIT;
use crate::runs::event_loop::create_history_header;
use crate::runs::plan_check::process_names;
use crate::runs::run;
use splitbrain_adapter::System;
use splitbrain_core::deploy::{HoldsText, has_group};
use splitbrain_core::plan::{Subject, Written};
use splitbrain_core::script::{ScheduledFault, Trigger};
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::{Environment, FaultKind, Guarantee, Header, Holds, Name, Nanos, Plan, seed};
use splitbrain_search::scenario::trials::Trial;
use splitbrain_search::scenario::{Case, Scenario, ScenarioError, Stage};
use splitbrain_search::series::{append, episode_ends};
use std::path::{Path, PathBuf};

/// Guarantees for which the key `excuse` of a scenario counts.
const EXCUSABLE: [Guarantee; 4] = [
    Guarantee::Exclusion,
    Guarantee::ExclusiveWork,
    Guarantee::OrderedEffects,
    Guarantee::StepDown,
];

/// The built-in scenarios, and those of the user.
#[derive(Clone, Debug)]
pub struct Scenarios(pub(crate) Vec<Scenario>);

impl Default for Scenarios {
    fn default() -> Scenarios {
        Scenarios(Scenario::built_in())
    }
}

impl Scenarios {
    /// Adds the TOML files in `folders` to the built-in scenarios. A file replaces a scenario with its name.
    ///
    /// # Errors
    /// Returns an error if a folder has no such file, or if a file is invalid.
    pub fn read(folders: &[PathBuf]) -> Result<Scenarios, Error> {
        let mut all = Scenario::built_in();
        for path in folders
            .iter()
            .map(|folder| files_in(folder))
            .collect::<Result<Vec<_>, _>>()?
            .concat()
        {
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            let parsed =
                text_file::read(&path, 1).and_then(|text| Scenario::parse(&name, &text).map_err(|e| e.to_string()));
            let new =
                parsed.map_err(|why| Error::usage_error(format!("invalid scenario {}: {why}", path.display())))?;
            match all.iter_mut().find(|known| known.name == new.name) {
                Some(known) => *known = new,
                None => all.push(new),
            }
        }
        Ok(Scenarios(all))
    }

    /// Returns the name and the incident of each scenario.
    pub fn list(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|scenario| (scenario.name.as_str(), scenario.incident.as_str()))
    }

    /// Returns the scenario of a name such as `lock-server-restarts/redis`.
    pub(crate) fn find(&self, name: &str) -> Result<&Scenario, Error> {
        let found = self
            .0
            .iter()
            .find(|scenario| Some(scenario.name.as_str()) == name.split('/').next());
        found.ok_or_else(|| Error::usage_error(format!("unknown scenario '{name}': see `splitbrain list scenarios`")))
    }
}

fn files_in(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let failed = |why: &str| Error::usage_error(format!("failed to read the scenarios in {}: {why}", folder.display()));
    let entries = std::fs::read_dir(folder).map_err(|error| failed(&error.to_string()))?;
    let visible = entries
        .flatten()
        .filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    let mut files: Vec<_> = visible.map(|entry| entry.path()).collect();
    files.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("toml"))
    });
    files.sort();
    match files.is_empty() {
        true => Err(failed(
            "the folder has no file NAME.toml; `splitbrain export scenarios` writes examples",
        )),
        false => Ok(files),
    }
}

/// A cluster on which scenarios run.
pub(crate) struct Setting {
    pub stage: Stage,
    pub header: Header,
    /// The plan with its secrets. The header has a masked copy.
    plan: Plan,
}

impl Setting {
    pub fn new(plan: &Plan, system: &dyn System) -> Setting {
        let header = create_history_header(plan, plan.seed.unwrap_or(0), system);
        let effects = plan
            .deploy
            .effects
            .as_ref()
            .and_then(|effects| effects.host(&header.hosts));
        let role_of = |host: Name| {
            // Replicated servers that also hold the rows still have one role.
            let is_apart = effects == Some(host) && plan.deploy.server_system.is_none() && plan.nodes == 2;
            let other = if is_apart { "effects" } else { "servers" };
            let built_in = plan.deploy.server_kind_of(host).map(|kind| kind.name);
            built_in.unwrap_or_else(|| plan.service_of(host).unwrap_or(other).to_string())
        };
        let mut stage = Stage::new(&header, role_of);
        stage.knows_main_server = system
            .triggers(plan)
            .iter()
            .any(|(event, _)| *event == Trigger::ServerElected);
        stage.processes = process_names(plan, system, None).into_iter().collect();
        let plan = plan.clone();
        Setting { stage, header, plan }
    }

    fn recovery(&self) -> Nanos {
        self.header
            .guarantee_time_bound(Guarantee::Recovery)
            .unwrap_or(Nanos::secs(30))
    }

    /// Returns the plan in which `script` replaces all faults. Its time limit leaves room for slow recoveries.
    pub fn with_script(&self, script: Vec<ScheduledFault>) -> Plan {
        let recovery = self.recovery();
        let turns = self.stage.candidates.len() as u64;
        let grace =
            |fault: &ScheduledFault| fault.grace.unwrap_or_default() * if fault.rolling.is_some() { turns } else { 1 };
        let graces = script.iter().map(grace).fold(Nanos::ZERO, |sum, grace| sum + grace);
        let ends = episode_ends(&script, self.stage.candidates.len()).into_iter();
        Plan {
            time_limit: ends.fold(graces, |sum, end| sum + end + recovery + self.stage.timeout * 2),
            script,
            faults: Default::default(),
            ..self.plan.clone()
        }
    }

    /// Returns the plan that runs `cases` one after the other, with their usual times.
    pub fn plan_of(&self, cases: &[&Case], seed: u64) -> Result<Plan, Error> {
        let mut script = Vec::new();
        let mut rng = seed::rng_for_label(seed, "scenario");
        let invalid = |why: ScenarioError| Error::usage_error(why.to_string());
        let mut fault_free = Nanos::ZERO;
        let mut early = Vec::new();
        for case in cases {
            for faults in case.rounds(&self.stage, &mut rng).map_err(invalid)? {
                let first = append(&mut script, vec![faults], &mut rng);
                let last = script.last().and_then(|fault| fault.episode).map_or(0, u32::from);
                if case.scenario.ends_early {
                    early.extend(first..=last);
                }
            }
            fault_free += case
                .time_without_faults(&self.stage)
                .map_err(invalid)?
                .unwrap_or_default();
        }
        let failover = self
            .header
            .guarantee_time_bound(Guarantee::Progress)
            .unwrap_or_default();
        let takeovers = self.recovery().max(failover) * episode_ends(&script, 1).len() as u64;
        let mut plan = self.with_script(script).as_scenario();
        let names: Vec<_> = cases.iter().map(|case| case.name.as_str()).collect();
        plan.from_scenario = Some(names.join(","));
        if plan.environment != Environment::Sim {
            plan.time_limit = (plan.time_limit + takeovers).min(MAX_TIME_LIMIT);
        }
        // With one role of servers, `leader-loses-servers` shows what an old leader does later.
        if self.header.plan.subject() == Subject::ObservedProgram && self.stage.roles.len() == 1 {
            let end_early = (early != self.header.plan.end_early).then_some(early);
            plan = Written {
                end_early,
                ..Written::default()
            }
            .over(plan);
        }
        if let Some(case) = cases
            .iter()
            .find(|case| case.needs_own_run && Sources::of(&self.header.plan).cadence == Cadence::Ticks)
        {
            if cases.len() > 1 && self.stage.skips_waits {
                return Err(Error::usage_error(format!(
                    "the scenario {} places its own tick: run it alone",
                    case.name
                )));
            }
            let first = plan.script.first().map(|fault| fault.at);
            let deploy = &mut plan.deploy;
            let tick = case.time_to_tick(&self.stage).map_err(invalid)?;
            deploy.tick_at = tick.map(|time| first.unwrap_or_default() + time).or(deploy.tick_at);
            deploy.time_change = case.scenario.time_change.or(deploy.time_change);
        }
        plan.time_limit += fault_free;
        plan.seed = Some(seed);
        plan.deploy.promises.extend(
            cases
                .iter()
                .flat_map(|case| self.excused_promises(case.scenario.excuse)),
        );
        Ok(plan)
    }

    pub fn case_of(&self, trial: &Trial) -> Result<Case, ScenarioError> {
        let mut case = trial.scenario().cases(&self.stage)?.remove(0);
        case.name = trial.name();
        Ok(case)
    }

    /// Returns the case with this name. The name of a scenario is enough if it has only one case.
    fn find_case(&self, scenarios: &Scenarios, name: &str) -> Result<Case, Error> {
        let unfit = |why| Error::usage_error(format!("the scenario {name} does not apply: it {why}"));
        if let Some(trial) = Trial::parse(name) {
            return self.case_of(&trial).map_err(unfit);
        }
        let name = &*name.trim().to_lowercase();
        let scenario = scenarios.find(name)?;
        if scenario.trials.is_some() {
            return Err(Error::usage_error(format!(
                "'{name}' names no trial: `splitbrain test --scenario steps` runs all, and prints the name of each \
                 one that fails"
            )));
        }
        let cases = scenario.cases(&self.stage).map_err(unfit)?;
        let is_only = cases.len() == 1 && name == scenario.name;
        cases
            .iter()
            .find(|case| is_only || case.name == name)
            .cloned()
            .ok_or_else(|| {
                let names = cases
                    .iter()
                    .map(|case| case.name.as_str())
                    .collect::<Vec<_>>()
                    .join(", ");
                Error::usage_error(format!("the scenario {name} needs a choice: use one of {names}"))
            })
    }

    /// Returns the promises that must change so that `excuse` counts. A built-in system states its own assumptions.
    pub fn excused_promises(&self, excuse: Option<FaultKind>) -> Vec<(Guarantee, HoldsText)> {
        let is_described = self.plan.system == splitbrain_core::deploy::SYSTEM_NAME || self.plan.definition.is_some();
        if !is_described {
            return Vec::new();
        }
        let Some(excuse) = excuse else {
            return Vec::new();
        };
        // Tokens exist to keep the order of the writes when a lock ends early.
        let has_tokens = self
            .header
            .plan
            .deploy
            .write_patterns()
            .iter()
            .any(|pattern| has_group(pattern, "token"));
        let promises = self.header.promises.iter();
        let promises = promises.filter(|promise| !has_tokens || promise.guarantee != Guarantee::OrderedEffects);
        let strict =
            promises.filter(|promise| EXCUSABLE.contains(&promise.guarantee) && !promise.holds.excludes(excuse));
        strict
            .filter_map(|promise| {
                let kinds = match &promise.holds {
                    Holds::Always => vec![excuse],
                    Holds::Unless(kinds) => [kinds, &[excuse][..]].concat(),
                    Holds::Never => return None,
                };
                Some((promise.guarantee, HoldsText(Holds::Unless(kinds))))
            })
            .collect()
    }
}

impl Harness {
    /// Returns the plan in which scenarios replace the faults of `plan`, as in a scorecard. Commas separate their
    /// `names`.
    ///
    /// # Errors
    /// Returns an error if the plan is invalid, or if the scenario does not apply to its system.
    pub fn scenario_plan(&self, plan: &Plan, scenarios: &Scenarios, names: &str) -> Result<Plan, Error> {
        let plain = Plan {
            script: Vec::new(),
            faults: splitbrain_core::plan::Faults {
                lasting: plan.faults.lasting,
                ..Default::default()
            },
            ..plan.clone()
        };
        let plan = self.prepare_series(&plain, true)?;
        let setting = Setting::new(&plan, self.registry.system_of(&plan)?.as_ref());
        let find = |name: &str| setting.find_case(scenarios, name);
        let cases: Vec<Case> = names.split(',').map(find).collect::<Result<_, _>>()?;
        let plan = setting.plan_of(
            &cases.iter().collect::<Vec<_>>(),
            plan.seed.unwrap_or_else(run::random_seed),
        )?;
        let unfit = |why: Error| Error::usage_error(format!("the scenario {names} does not apply: {}", why.message()));
        self.registry.resolve(plan.clone()).map_err(unfit)?;
        Ok(plan)
    }
}
