//! The system `candidate` runs a program of the user, which may be written in any programming language.
//!
//! The program communicates with the runner over its standard input and output, as described in
//! `workloads/examples/PROTOCOL.md`. The section `[deploy]` of the plan defines the program, its files and its servers.
//! The servers are built-in servers ([`servers`]), or the user provides a server program.
//!
//! **Promises** are the guarantees that the checkers verify. The plan can change the promises. By default, the checkers
//! verify that each epoch has at most one leader, and that each reign has its own fencing token. After the last fault,
//! a leader must be elected within a time limit. At the end of a run, all candidates must agree on the leader.
//!
//! Exclusion (at most one leader at any time) is not promised by default, because a lease or lock over a network cannot
//! guarantee it.
//!
//! **Start.** Before the first start of a candidate, the host waits until all servers accept connections
//! ([`wait_for_servers`]). If a candidate exits during the setup phase, the run ends with an error. A
//! restarted candidate does not wait for the servers, because it must tolerate unavailable servers.
mod servers;
mod wait_for_servers;

use crate::etcd::server as etcd;
use crate::frame::client_system::{self, candidate_hosts};
use crate::frame::manifest::cluster_requirements;
use crate::frame::options;
use crate::frame::processes::{
    count, installed_process, numbered_hosts, path_text, storage_address, storage_host, storage_process,
};
use crate::frame::promises::{promise, recovery, set_promise, storage_promises};
use crate::frame::{Manifest, System};
use crate::zookeeper::server as zookeeper;
use servers::BuiltIn;
use splitbrain_core::deploy::DeployedProgram;
use splitbrain_core::secrets::is_secret_name;
use splitbrain_core::system::{ProgramRequirement, Requirements, Stdio};
use splitbrain_core::{
    ClusterLayout, FaultKind, Guarantee, Holds, HostRole, HostSpec, Name, Nanos, Plan, ProcessSpec, Promise,
};
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Name of the system in plans.
pub const SYSTEM_NAME: &str = "candidate";
/// Default number of servers.
const SERVERS: usize = 3;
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
            options: &[
                (
                    RECOVERY_OPTION.0,
                    "maximum time from the end of the last fault to the election of a leader (default: 15s)",
                ),
                STEP_DOWN_OPTION,
                FAILOVER_OPTION,
                etcd::BINARY_OPTION,
                zookeeper::TICK_OPTION,
                zookeeper::JAVA_OPTION,
                zookeeper::CLASSPATH_OPTION,
            ],
            helpers: &[wait_for_servers::HELPER],
            ..Manifest::CLIENT_SYSTEM_DEFAULTS
        }
    }

    fn hosts(&self, plan: &Plan) -> Vec<HostSpec> {
        let has_servers = plan.deploy.server_system.is_some() || plan.deploy.server.is_some();
        let servers = if has_servers { count(plan.nodes, SERVERS) } else { 0 };
        let mut hosts = numbered_hosts("s", servers, HostRole::Server, false);
        hosts.extend(candidate_hosts(plan));
        hosts.push(storage_host());
        hosts
    }

    fn promises(&self, plan: &Plan) -> Vec<Promise> {
        promises(plan)
    }

    fn check_plan(&self, plan: &Plan) -> Result<(), String> {
        options::check_installed(plan, &self.manifest())?;
        recovery_bound(plan)?;
        timing_promises(plan)?;
        let deploy = &plan.deploy;
        check_part("candidate", &deploy.candidate)?;
        if !deploy.candidate.ports.is_empty() {
            return Err("[deploy.candidate] has ports: only [deploy.server] can have them".into());
        }
        match (&deploy.server_system, &deploy.server) {
            (Some(_), Some(_)) => Err("[deploy] has both servers and [deploy.server]: remove one of them".into()),
            (Some(name), None) => (servers::find(name)?.check_plan)(plan),
            (None, Some(part)) => check_part("server", part),
            (None, None) if plan.nodes > 0 => {
                Err("--nodes needs servers: set --servers, or [deploy.server] in the plan".into())
            }
            (None, None) => Ok(()),
        }
    }

    fn requirements(&self, plan: &Plan) -> Requirements {
        let (hosts, server) = (self.hosts(plan), plan.deploy.server.as_ref());
        let mut all = match built_in_servers(plan) {
            Some(BuiltIn { programs, ports, .. }) => {
                cluster_requirements(plan, &hosts, programs, ports.peer, ports.client)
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
        let servers = &deployment.servers;
        let mut processes = vec![storage_process(plan, site)];
        let mut ports = Vec::new();
        if let Some(built_in) = built_in_servers(plan) {
            processes.extend(
                servers
                    .iter()
                    .map(|&server| (built_in.create_process)(plan, site, servers, server)),
            );
            ports.extend(built_in.ports.client);
        } else if let Some(part) = &plan.deploy.server {
            let start = |&server: &Name| deployment.processes(part, server, "server", Stdio::Log, &[]);
            processes.extend(servers.iter().flat_map(start));
            ports.clone_from(&part.ports);
        }
        let ip = |server: &Name| site.host_locations[server].ip;
        let addresses = servers
            .iter()
            .flat_map(|s| ports.iter().map(move |&port| SocketAddr::new(ip(s), port)));
        let addresses: Vec<SocketAddr> = addresses.collect();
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

/// Returns the built-in servers that the plan selects, or `None`. Panics if the plan is invalid.
fn built_in_servers(plan: &Plan) -> Option<&'static BuiltIn> {
    let name = plan.deploy.server_system.as_ref()?;
    Some(servers::find(name).expect("the plan was checked before the deployment"))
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

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Splits a shell word of the form `NAME=VALUE`.
fn assignment(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_variable_name(name))
}

/// Splits a shell command into its leading variable assignments and the rest.
fn split_assignments(command: &str) -> (&str, &str) {
    let mut rest = command.trim_start();
    while assignment(rest).is_some() {
        // The word ends at the first space that is not inside quotes or parentheses.
        let is_complete =
            |word: &str| shlex::split(word).is_some() && word.matches("$(").count() <= word.matches(')').count();
        let mut spaces = rest.match_indices(char::is_whitespace).map(|(at, _)| at);
        rest = rest[spaces.find(|at| is_complete(&rest[..*at])).unwrap_or(rest.len())..].trim_start();
    }
    command.split_at(command.len() - rest.len())
}

struct Deployment<'a> {
    plan: &'a Plan,
    site: &'a ClusterLayout,
    servers: Vec<Name>,
    candidates: Vec<Name>,
}

impl<'a> Deployment<'a> {
    fn new(plan: &'a Plan, site: &'a ClusterLayout) -> Deployment<'a> {
        let hosts = CustomSystem.hosts(plan);
        Deployment {
            plan,
            site,
            servers: client_system::names(&hosts, HostRole::Server),
            candidates: client_system::names(&hosts, HostRole::Candidate),
        }
    }

    /// For each host, replaces `{name}` and `{ip}` in `pattern`. Returns the results, separated by commas.
    fn list(&self, hosts: &[Name], pattern: &str) -> String {
        let replace = |host: &Name| {
            let ip = self.site.host_locations[host].ip.to_string();
            pattern.replace("{name}", host.as_str()).replace("{ip}", &ip)
        };
        hosts.iter().map(replace).collect::<Vec<_>>().join(",")
    }

    fn env(&self, part: &DeployedProgram, host: Name) -> Vec<(String, String)> {
        let place = &self.site.host_locations[&host];
        let common = [
            ("SPLITBRAIN_HOST", host.to_string()),
            ("SPLITBRAIN_IP", place.ip.to_string()),
            ("SPLITBRAIN_DIR", path_text(&place.dir)),
            ("SPLITBRAIN_STORAGE", storage_address(self.site).to_string()),
            ("SPLITBRAIN_SERVERS", self.list(&self.servers, "{name}={ip}")),
            ("SPLITBRAIN_CANDIDATES", self.list(&self.candidates, "{name}={ip}")),
            ("SPLITBRAIN_WORKLOAD", self.plan.workload.name().to_string()),
        ];
        let common = common.map(|(key, value)| (key.to_string(), value));
        let env = part.env.iter().map(|(key, value)| (key.clone(), value.clone()));
        let lists = part.server_list_variables.iter();
        let lists = lists.map(|(key, pattern)| (key.clone(), self.list(&self.servers, pattern)));
        common.into_iter().chain(env).chain(lists).collect()
    }

    /// Returns the specifications of the processes on `host`: one process for the program `part`, and one `tail`
    /// process for each log file of the program. The first start of the program is delayed until all `servers` accept
    /// connections.
    fn processes(
        &self,
        part: &DeployedProgram,
        host: Name,
        name: &str,
        stdio: Stdio,
        servers: &[SocketAddr],
    ) -> Vec<ProcessSpec> {
        // With `exec`, the command replaces the shell, so that kills and pauses affect the command.
        let (assignments, command) = split_assignments(&part.command);
        let mut script = format!("{assignments}exec {command}");
        let mut arguments = Vec::new();
        if !servers.is_empty() {
            let wait = wait_for_servers::HELPER.process(self.site, host, name, &servers);
            script = format!("\"$0\" \"$1\" \"$2\" \"$3\" </dev/null || exit; {script}");
            arguments = wait.argv;
        }
        let shell = ["/bin/sh".to_string(), "-c".to_string(), script];
        let mut processes = vec![ProcessSpec {
            host,
            name: name.to_string(),
            argv: shell.into_iter().chain(arguments).collect(),
            env: self.env(part, host),
            stdio,
            is_under_test: true,
        }];
        let follow = |log: &String| {
            // After a kill, `tail` copies the whole log file again, because some lines may not have been copied before.
            let argv = ["tail", "-n", "+1", "-F", "--", log].map(str::to_string);
            ProcessSpec {
                is_under_test: false,
                ..installed_process(host, &log_name(log), argv.to_vec())
            }
        };
        processes.extend(part.logs.iter().map(follow));
        processes
    }
}

/// Returns the name of the process that copies the log file `log`.
fn log_name(log: &str) -> String {
    let base = log.rsplit('/').next().unwrap_or_default();
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    format!("log-{}", base.chars().map(plain).collect::<String>())
}

fn recovery_bound(plan: &Plan) -> Result<Nanos, String> {
    options::time(plan, RECOVERY_OPTION.0, RECOVERY_OPTION.1)
}

/// Returns the promises that need a time bound from the options of the plan.
fn timing_promises(plan: &Plan) -> Result<Vec<Promise>, String> {
    let mut promises = Vec::new();
    if plan.deploy.server_system.as_deref() == Some("zookeeper") {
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
            let time_bound = Some(options::time(plan, option, Nanos::ZERO)?);
            let source = format!("the option {option} in the plan");
            set_promise(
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
        recovery(bound, DEFAULT),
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
        set_promise(&mut promises, planned);
    }
    promises
}

#[cfg(test)]
mod tests;
