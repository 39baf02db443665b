//! The system `candidate` runs a program of the user, which may be written in any programming language.
//!
//! The program communicates with the runner over its standard input and output, as described in
//! `workloads/examples/PROTOCOL.md`. The section `[deploy]` of the plan defines the program, its files and its servers.
//! The servers run either a built-in service such as etcd (module `services`) or a program that the user provides.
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
//! ([`wait_for_servers`]). If a candidate exits during the setup phase, the run ends with an error. A
//! restarted candidate does not wait for the servers, because it must tolerate unavailable servers.
mod deployment;
mod wait_for_servers;

pub use deployment::Deployment;

use crate::services::{self, Selection};
use crate::zookeeper::server as zookeeper;
use deployment::{assignment, built_in_servers, is_variable_name, log_name, split_assignments};
use splitbrain_core::deploy::DeployedProgram;
use splitbrain_core::secrets::is_secret_name;
use splitbrain_core::system::{ProgramRequirement, Requirements, Stdio};
use splitbrain_core::{
    ClusterLayout, FaultKind, Guarantee, Holds, HostRole, HostSpec, Name, Nanos, Plan, ProcessSpec, Promise,
};
use splitbrain_frame::client_system::{self, WORK_DURATION_OPTION};
use splitbrain_frame::manifest::{TriggerLogPatterns, cluster_requirements};
use splitbrain_frame::options;
use splitbrain_frame::promises::{add_or_replace_promise, promise, recovery_promise, storage_promises};
use splitbrain_frame::service::CoordinationService;
use splitbrain_frame::{Manifest, System};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Name of the system in plans.
pub const SYSTEM_NAME: &str = "candidate";
const RECOVERY_OPTION: (&str, Nanos) = ("recovery", Nanos::secs(15));
const STEP_DOWN_OPTION: (&str, &str) = (
    "step-down",
    "maximum time for which an old leader continues after the election of its successor (default: no bound; with the \
     built-in ZooKeeper servers, 38 ticks)",
);
const FAILOVER_OPTION: (&str, &str) = (
    "failover",
    "maximum time in which a connected majority elects a leader during a fault (default: no bound)",
);

static OPTIONS: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let recovery = "maximum time from the end of the last fault to the election of a leader (default: 15s, or more for \
                    servers that recover slowly)";
    let own = [
        (RECOVERY_OPTION.0, recovery),
        STEP_DOWN_OPTION,
        FAILOVER_OPTION,
        WORK_DURATION_OPTION,
    ];
    let of_services: BTreeSet<_> = services::ALL
        .iter()
        .flat_map(|service| service.options)
        .copied()
        .collect();
    own.into_iter().chain(of_services).collect()
});

/// The system `candidate`.
#[derive(Clone, Copy, Debug, Default)]
pub struct CustomSystem;

impl System for CustomSystem {
    fn manifest(&self) -> Manifest {
        Manifest {
            name: SYSTEM_NAME,
            description: "your own program in any language, on each candidate host: --candidate 'CMD', or [deploy] in \
                          a plan",
            token_source: "reported by the program",
            belief_source: "each candidate's own events and answers in the candidate protocol",
            options: &OPTIONS,
            has_selectable_servers: true,
            helpers: &[wait_for_servers::HELPER],
            ..Manifest::CLIENT_SYSTEM_DEFAULTS
        }
    }

    fn hosts(&self, plan: &Plan) -> Vec<HostSpec> {
        deployment::hosts(plan)
    }

    fn promises(&self, plan: &Plan) -> Vec<Promise> {
        promises(plan)
    }

    fn check_plan(&self, plan: &Plan) -> Result<(), String> {
        options::validate_third_party_plan(plan, &self.manifest())?;
        recovery_bound(plan)?;
        client_system::parse_work_duration(plan)?;
        timing_promises(plan)?;
        let deploy = &plan.deploy;
        check_part("candidate", &deploy.candidate)?;
        if !deploy.candidate.ports.is_empty() {
            return Err("[deploy.candidate] has ports: only [deploy.server] can have them".into());
        }
        match (&deploy.server_system, &deploy.server) {
            (Some(_), Some(_)) => Err("[deploy] has both servers and [deploy.server]: remove one of them".into()),
            (Some(text), None) => Selection::parse(text)?.check(plan),
            (None, Some(part)) => check_part("server", part),
            (None, None) if plan.nodes > 0 => {
                Err("--nodes needs servers: set --servers, or [deploy.server] in the plan".into())
            }
            (None, None) => Ok(()),
        }
    }

    fn server_timeout(&self, plan: &Plan) -> Option<Nanos> {
        (built_in_servers(plan)?.service.election_timeout)(plan)
    }

    fn trigger_lines(&self, plan: &Plan) -> TriggerLogPatterns {
        built_in_servers(plan).map_or(&[], |selection| selection.service.trigger_lines)
    }

    fn marked_lines(&self, plan: &Plan) -> &'static [&'static str] {
        built_in_servers(plan).map_or(&[], |selection| selection.service.marked_lines)
    }

    fn requirements(&self, plan: &Plan) -> Requirements {
        let (hosts, server) = (self.hosts(plan), plan.deploy.server.as_ref());
        let mut all = match built_in_servers(plan) {
            Some(selection) => {
                let CoordinationService { programs, ports, .. } = selection.service;
                cluster_requirements(
                    &selection.with_program_path(plan),
                    &hosts,
                    programs,
                    ports.peer,
                    ports.client,
                )
            }
            None => cluster_requirements(plan, &hosts, &[], &[], server.map_or(&[], |server| &server.ports)),
        };
        for host in hosts {
            let part = match host.role {
                HostRole::Candidate => Some(&plan.deploy.candidate),
                HostRole::Server => server,
                _ => None,
            };
            all.programs
                .extend(part.and_then(program_of).map(|program| (host.name, program)));
        }
        all
    }

    fn process_specs(&self, plan: &Plan, _seed: u64, site: &ClusterLayout) -> Vec<ProcessSpec> {
        let deployment = Deployment::new(plan, site);
        let (mut processes, addresses) = (deployment.server_processes(), deployment.server_addresses());
        let candidate = &plan.deploy.candidate;
        let start = |&host: &Name| deployment.processes(candidate, host, "candidate", Stdio::Protocol, &addresses);
        processes.extend(deployment.candidates.iter().flat_map(start));
        processes
    }
}

/// Returns the program that the command starts. Returns `None` if only a shell can determine the program.
fn program_of(part: &DeployedProgram) -> Option<ProgramRequirement> {
    let (assignments, command) = split_assignments(&part.command);
    let path = shlex::Shlex::new(command).next()?;
    let sets_path =
        part.env.contains_key("PATH") || assignments.split_whitespace().any(|word| word.starts_with("PATH="));
    let needs_shell = path.contains(['$', '`', '~', '*', '<', '>', ';']) || (sets_path && !path.contains('/'));
    (!needs_shell).then(|| ProgramRequirement {
        path,
        remedy: "install the program, or upload it with --file and start it as ./NAME; \
                 for shell code, use sh -c '...'"
            .to_string(),
        ..ProgramRequirement::default()
    })
}

fn check_part(name: &str, part: &DeployedProgram) -> Result<(), String> {
    if part.command.trim().is_empty() {
        return Err(format!(
            "no command for the {name} hosts: set --candidate 'CMD', or command = \"CMD\" in [deploy.{name}]"
        ));
    }
    // In a command, a name such as `key` usually selects the election.
    let is_secret =
        |name: &str| is_secret_name(name.to_uppercase().trim_end_matches("KEY")) || name.ends_with("API_KEY");
    let is_literal = |value: &str| !value.trim_matches('"').starts_with(['$', '/']);
    let mut assignments = part
        .command
        .split_whitespace()
        .filter_map(|word| assignment(word.trim_start_matches('-')));
    if let Some((key, _)) = assignments.find(|(key, value)| is_secret(key) && is_literal(value)) {
        return Err(format!(
            "the command contains the secret {key}, and other users can read commands: set {key} in the section \
             [deploy.{name}.env] of a plan"
        ));
    }
    let valid = |key: &str| is_variable_name(key) && !key.starts_with("SPLITBRAIN_");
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

fn recovery_bound(plan: &Plan) -> Result<Nanos, String> {
    let servers = built_in_servers(plan).map_or(Nanos::ZERO, |selection| (selection.service.recovery_time)(plan));
    options::parse_positive_duration(plan, RECOVERY_OPTION.0, RECOVERY_OPTION.1.max(servers))
}

/// Returns the promises about step-down time and failover time. The time limits depend on the plan's options.
fn timing_promises(plan: &Plan) -> Result<Vec<Promise>, String> {
    let mut promises = Vec::new();
    if built_in_servers(plan).is_some_and(|selection| selection.service.name == zookeeper::SERVICE.name) {
        let bound = zookeeper::client_step_down_bound(plan, zookeeper::tick(plan)? * 20);
        let source = "a session lasts at most 20 ticks (maxSessionTimeout); the option step-down changes the bound";
        promises.push(Promise {
            holds: Holds::Unless(vec![FaultKind::Clock]),
            ..Promise::for_step_down(bound, source)
        });
    }
    for (guarantee, (option, _)) in [
        (Guarantee::StepDown, STEP_DOWN_OPTION),
        (Guarantee::Progress, FAILOVER_OPTION),
    ] {
        let is_promised = plan
            .deploy
            .promises
            .get(&guarantee)
            .is_some_and(|holds| holds.0 != Holds::Never);
        if plan.options.contains_key(option) {
            let time_bound = Some(options::parse_positive_duration(plan, option, Nanos::ZERO)?);
            let source = format!("the option {option} in the plan");
            add_or_replace_promise(
                &mut promises,
                Promise {
                    time_bound,
                    ..promise(
                        guarantee,
                        Holds::Unless(vec![FaultKind::Clock, FaultKind::Disk]),
                        &source,
                    )
                },
            );
        } else if is_promised && promises.iter().all(|known| known.guarantee != guarantee) {
            return Err(format!(
                "the promise {} needs a time: set the option {option}",
                guarantee.name()
            ));
        }
    }
    Ok(promises)
}

fn promises(plan: &Plan) -> Vec<Promise> {
    use Guarantee::*;
    use Holds::{Always, Never};
    const DEFAULT: &str = "assumed for every election; [deploy.promises] in the plan can change it";
    const UNKNOWN: &str = "not promised; [deploy.promises] in the plan can change it";
    let bound = recovery_bound(plan).unwrap_or(RECOVERY_OPTION.1);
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
    promises.extend(timing_promises(plan).unwrap_or_default());
    promises.extend(storage_promises(plan, plan.deploy.uses_fencing_tokens));
    for (guarantee, holds) in &plan.deploy.promises {
        let planned = Promise {
            time_bound: promises
                .iter()
                .find(|known| known.guarantee == *guarantee)
                .and_then(|known| known.time_bound),
            ..promise(*guarantee, holds.0.clone(), "[deploy.promises] in the plan")
        };
        add_or_replace_promise(&mut promises, planned);
    }
    promises
}

#[cfg(test)]
mod tests;
