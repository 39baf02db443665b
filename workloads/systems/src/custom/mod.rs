//! The system `candidate` runs a program of the user, which may be written in any programming language.
//!
//! The program communicates with the runner over its standard input and output, as described in
//! `workloads/examples/PROTOCOL.md`. The section `[deploy]` of the plan defines the program, its files and its servers.
//! The servers run either a built-in service such as etcd (module `services`) or a program that the user provides.
//!
//! A program with the table `observe` runs unchanged instead. An observer then speaks the protocol for it, and the run
//! has no storage.
//!
//! **Promises** are the guarantees that the checkers verify. The plan can change the promises. By default, the checkers
//! verify that each epoch has at most one leader, and that each period of leadership has its own fencing token. After
//! the last fault, a leader must be elected within a time limit. At the end of a run, all candidates must agree on the
//! leader.
//!
//! Exclusion (at most one leader at any time) is not promised by default, because a lease or lock over a network cannot
//! guarantee it.
//!
//! **Start.** Before the first start of a candidate, the host waits until all servers accept connections
//! (`wait_for_servers`). If a candidate exits during the setup phase, the run ends with an error. A
//! restarted candidate does not wait for the servers, because it must tolerate unavailable servers.
mod clients;
mod deployment;
mod members;
mod observation;
mod observers;
mod operators;
mod shapes;
mod shell;
mod time_bounds;
mod trigger_lines;
mod turns;
mod wait_for_servers;
mod witnesses;

pub use clients::complete_clients;
pub use deployment::{Deployment, copy_of_folder};
pub(crate) use observation::belief_source;
pub use operators::MANIFESTS_FILE;

use crate::definitions::observer;
use crate::{server_groups, services};
use deployment::{OBSERVER_PROCESS, log_name};
use shell::{assignment, is_variable_name, split_assignments};
use splitbrain_adapter::client_system::{self, WORK_DURATION_OPTION};
use splitbrain_adapter::manifest::{TriggerLogPatterns, cluster_requirements};
use splitbrain_adapter::options;
use splitbrain_adapter::promises::{add_or_replace_promise, promise, recovery_promise, storage_promises};
use splitbrain_adapter::{Manifest, System};
use splitbrain_core::deploy::{Client, DeployedProgram, OBSERVED_PROCESS, Observe};
use splitbrain_core::script::Trigger;
use splitbrain_core::secrets::is_secret;
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::system::{ProgramRequirement, Requirements};
use splitbrain_core::{ClusterLayout, Guarantee, Holds, HostRole, HostSpec, Nanos, Plan, ProcessSpec, Promise};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::LazyLock;

/// Name of the system in plans.
pub const SYSTEM_NAME: &str = splitbrain_core::deploy::SYSTEM_NAME;

/// Options that every deployment has.
pub(crate) const RESERVED_OPTIONS: [(&str, &str); 4] = {
    let [recovery, step_down, failover] = time_bounds::OPTIONS;
    [recovery, step_down, failover, WORK_DURATION_OPTION]
};

static OPTIONS: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let of_services: BTreeSet<_> = services::ALL
        .iter()
        .flat_map(|service| service.options)
        .copied()
        .collect();
    RESERVED_OPTIONS.into_iter().chain(of_services).collect()
});

/// The system `candidate`.
#[derive(Clone, Copy, Debug, Default)]
pub struct CustomSystem;

impl System for CustomSystem {
    fn promises(&self, plan: &Plan) -> Vec<Promise> {
        self.promises_of_versions(plan, &BTreeMap::new())
    }

    fn manifest(&self) -> Manifest {
        Manifest {
            name: SYSTEM_NAME,
            description: "your own program in any language, on each candidate host: --candidate 'CMD', or [deploy] in \
                          a plan",
            token_source: "reported by the program",
            belief_source: "each candidate's own events and answers in the candidate protocol",
            options: &OPTIONS,
            has_selectable_servers: true,
            helpers: &[wait_for_servers::HELPER, observer::HELPER],
            ..Manifest::CLIENT_SYSTEM_DEFAULTS
        }
    }

    fn hosts(&self, plan: &Plan) -> Vec<HostSpec> {
        deployment::hosts(plan)
    }

    fn promises_of_versions(&self, plan: &Plan, _versions: &BTreeMap<String, String>) -> Vec<Promise> {
        promises(plan, Vec::new())
    }

    fn check_plan(&self, plan: &Plan) -> Result<(), String> {
        options::validate_third_party_plan(plan, &self.manifest())?;
        client_system::parse_work_duration(plan)?;
        time_bounds::check_plan(plan)?;
        turns::check_plan(plan)?;
        shapes::check_plan(plan)?;
        members::check_plan(plan)?;
        plan.check_outside(|name| deployment::hosts(plan).iter().any(|host| host.name.as_str() == name))?;
        trigger_lines::check(&plan.deploy)?;
        witnesses::check_plan(plan)?;
        operators::check_plan(plan)?;
        clients::check_plan(plan, &deployment::hosts(plan))?;
        if plan.placement().is_supervised() {
            return observation::check_plan(plan);
        }
        let deploy = &plan.deploy;
        if deploy.has_candidates() {
            check_part("candidate", &deploy.candidate)?;
        }
        if !deploy.candidate.ports.is_empty() {
            return Err("[deploy.candidate] has ports: only [deploy.server] can have them".into());
        }
        match (&deploy.server_system, &deploy.server) {
            (Some(_), Some(_)) => Err("[deploy] has both servers and [deploy.server]: remove one of them".into()),
            (Some(_), None) => server_groups::check(plan),
            (None, Some(part)) => check_part("server", part),
            (None, None) if plan.nodes > 0 => {
                Err("--nodes needs servers: set --servers, or [deploy.server] in the plan".into())
            }
            (None, None) => Ok(()),
        }?;
        observation::check_plan(plan)
    }

    fn belief_source(&self, plan: &Plan) -> String {
        belief_source(&plan.deploy).unwrap_or_else(|| self.manifest().belief_source.to_string())
    }

    fn server_timeout(&self, plan: &Plan) -> Option<Nanos> {
        server_groups::services(plan).find_map(|service| (service.election_timeout)(plan))
    }

    fn trigger_lines(&self, plan: &Plan) -> TriggerLogPatterns {
        let server = if plan.deploy.has_candidates() {
            plan.deploy.server.as_ref()
        } else {
            None
        };
        if server.is_some_and(|server| server.observe.is_some()) {
            return trigger_lines::with_declared(
                &plan.deploy,
                &[(Trigger::ServerElected, observer::SERVER_ELECTED_LINE)],
            );
        }
        let of_servers = server_groups::services(plan)
            .map(|service| service.trigger_lines)
            .find(|lines| !lines.is_empty());
        trigger_lines::with_declared(&plan.deploy, of_servers.unwrap_or_default())
    }

    fn marked_lines(&self, plan: &Plan) -> &'static [&'static str] {
        let mut lines = server_groups::services(plan).map(|service| service.marked_lines);
        lines.find(|lines| !lines.is_empty()).unwrap_or_default()
    }

    fn requirements(&self, plan: &Plan) -> Requirements {
        let hosts = deployment::hosts(plan);
        let server = plan.deploy.server.as_ref();
        let mut all = cluster_requirements(plan, &hosts, &[], &[], server.map_or(&[], |server| &server.ports));
        for group in server_groups::all(plan) {
            let own = group.requirements(plan, &hosts);
            all.programs.extend(own.programs);
            all.connections.retain(|known| !own.connections.contains(known));
            all.connections.extend(own.connections);
        }
        all.programs.extend(operators::required_tool(plan));
        for host in hosts {
            let part = match host.role {
                HostRole::Candidate if host.accepts_operations => Some(&plan.deploy.candidate),
                HostRole::Server => server,
                _ => None,
            };
            let program = part.and_then(|part| Some(in_folder(program_of(part)?, part.folder.as_deref())));
            all.programs.extend(program.map(|program| (host.name, program)));
            let tool = part.and_then(|part| observation::required_tool(plan, part.observe.as_ref()?));
            all.programs.extend(tool.map(|tool| (host.name, tool)));
        }
        all
    }

    fn process_specs(&self, plan: &Plan, _seed: u64, site: &ClusterLayout) -> Vec<ProcessSpec> {
        let deployment = Deployment::new(plan.clone(), site);
        [
            deployment.server_processes(),
            deployment.candidate_processes(),
            deployment.client_processes(),
        ]
        .concat()
    }
}

/// Returns the program that the command starts. Returns `None` if only a shell can determine the program.
fn program_of(part: &DeployedProgram) -> Option<ProgramRequirement> {
    let (assignments, command) = split_assignments(&part.command);
    let path = shlex::Shlex::new(command).next()?;
    let sets_path =
        part.env.contains_key("PATH") || assignments.split_whitespace().any(|word| word.starts_with("PATH="));
    let needs_shell = path.contains(['$', '`', '~', '*', '<', '>', '{'])
        || (sets_path && !path.contains('/'))
        || !shell::is_simple(&part.command);
    (!needs_shell).then(|| ProgramRequirement {
        path,
        remedy: "install the program, or upload it with --file and start it as ./NAME".to_string(),
        ..ProgramRequirement::default()
    })
}

/// A relative path names an entry of the `folder` of the project, which appears only when the program starts.
fn in_folder(mut program: ProgramRequirement, folder: Option<&str>) -> ProgramRequirement {
    let path = folder.map(|folder| Path::new(folder).join(&program.path));
    if let Some(path) = path.filter(|path| program.path.contains('/') && path.exists()) {
        program.path = path.display().to_string();
    }
    program
}

fn check_part(name: &str, part: &DeployedProgram) -> Result<(), String> {
    if part.command.trim().is_empty() {
        return Err(format!(
            "no command for the {name} hosts: set --candidate 'CMD', or command = \"CMD\" in [deploy.{name}]"
        ));
    }
    let mut names = BTreeSet::from([OBSERVER_PROCESS, OBSERVED_PROCESS]);
    // A process has the name of the role only if the program has none.
    names.extend(part.name.is_none().then_some(name));
    let mut own = part.name.iter().chain(part.processes.keys());
    if let Some(taken) = own.find(|own| !names.insert(own.as_str())) {
        return Err(format!(
            "a process of [deploy.{name}] has the name {taken} already: choose another name"
        ));
    }
    let is_literal = |value: &str| !value.trim_matches('"').starts_with(['$', '/']);
    let commands = [&part.command].into_iter().chain(part.processes.values());
    let mut assignments = commands
        .flat_map(|command| command.split_whitespace())
        .filter_map(|word| assignment(word.trim_start_matches('-')));
    if let Some((key, _)) =
        assignments.find(|(key, value)| is_secret(key, value.trim_matches(['"', '\''])) && is_literal(value))
    {
        return Err(format!(
            "the command contains the secret {key}, and other users can read commands: set {key} in the section \
             [deploy.{name}.env] of a plan"
        ));
    }
    let valid = |key: &str| {
        is_variable_name(key)
            && (!key.starts_with("SPLITBRAIN_") || [Observe::TOKEN_VARIABLE, Client::PASSWORD_VARIABLE].contains(&key))
    };
    let mut variables = part.env.keys().chain(part.server_list_variables.keys());
    if let Some(invalid) = variables.find(|key| !valid(key)) {
        return Err(format!(
            "invalid variable '{invalid}' in [deploy.{name}]: expected letters, digits and '_', without the prefix \
             SPLITBRAIN_"
        ));
    }
    if let Some(both) = part
        .env
        .keys()
        .find(|key| part.server_list_variables.contains_key(*key))
    {
        return Err(format!("'{both}' is defined in both env and lists of [deploy.{name}]"));
    }
    let distinct: BTreeSet<_> = part.logs.iter().map(|log| log_name(log)).collect();
    if distinct.len() < part.logs.len() {
        return Err(format!("two logs of [deploy.{name}] have the same name"));
    }
    Ok(())
}

/// Returns the default promises, replaced by those that a definition has `declared`, and then by those of the plan.
pub(crate) fn promises(plan: &Plan, declared: Vec<Promise>) -> Vec<Promise> {
    use Guarantee::*;
    use Holds::{Always, Never};
    const DEFAULT: &str = "assumed for every election; [deploy.promises] in the plan can change it";
    const UNKNOWN: &str = "not promised; [deploy.promises] in the plan can change it";
    let bound = time_bounds::recovery(plan).unwrap_or(time_bounds::MIN_RECOVERY);
    let token_per_reign = match plan.deploy.uses_fencing_tokens {
        true => promise(TokenPerReign, Always, DEFAULT),
        false => promise(TokenPerReign, Never, "the plan sets tokens = false"),
    };
    let mut promises = vec![
        promise(LeaderPerEpoch, Always, DEFAULT),
        promise(EpochsPerObserver, Never, UNKNOWN),
        promise(EpochsInRealTime, Never, UNKNOWN),
        token_per_reign,
        promise(TokensInRealTime, Never, UNKNOWN),
        promise(
            Exclusion,
            Never,
            "no lease or lock over a network prevents an old leader from believing that it leads; [deploy.promises] in \
             the plan can change it",
        ),
        promise(FinalAgreement, Always, DEFAULT),
        recovery_promise(bound, DEFAULT),
        promise(Restart, Never, UNKNOWN),
        Promise::for_stability(),
    ];
    promises.extend(time_bounds::step_down_and_progress(plan).unwrap_or_default());
    let sources = Sources::of(plan);
    if sources.claim == Some(Source::Protocol) && sources.has_one_leader() {
        promises.extend(storage_promises(plan, plan.deploy.uses_fencing_tokens));
    }
    observation::adapt_promises(plan, &mut promises);
    shapes::adapt_promises(plan, &mut promises);
    clients::adapt_promises(plan, &mut promises);
    members::adapt_promises(plan, &mut promises);
    for mut promise in declared {
        if time_bounds::is_set_by_option(plan, promise.guarantee) {
            continue;
        }
        let default = promises.iter().find(|known| known.guarantee == promise.guarantee);
        if let Some(default) = default
            && promise.time_bound.is_none()
        {
            promise.time_bound = default.time_bound;
            promise.is_estimate |= default.is_estimate;
        }
        add_or_replace_promise(&mut promises, promise);
    }
    for (guarantee, holds) in &plan.deploy.promises {
        // The checker of such a guarantee reads the plan itself.
        if guarantee.family() != *guarantee {
            continue;
        }
        let known = promises.iter().find(|known| known.guarantee == *guarantee);
        let planned = Promise {
            time_bound: known.and_then(|known| known.time_bound),
            failure_timeout: known.and_then(|known| known.failure_timeout),
            ..promise(*guarantee, holds.0.clone(), "[deploy.promises] in the plan")
        };
        add_or_replace_promise(&mut promises, planned);
    }
    promises
}

#[cfg(test)]
mod tests;
