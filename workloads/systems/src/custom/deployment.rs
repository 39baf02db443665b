//! Hosts, processes and environment variables for a run whose plan has the section `[deploy]`.
use super::wait_for_servers;
use crate::services::Selection;
use splitbrain_core::deploy::DeployedProgram;
use splitbrain_core::system::Stdio;
use splitbrain_core::{ClusterLayout, HostRole, HostSpec, Name, Nanos, Plan, ProcessSpec};
use splitbrain_frame::client_system::{self, candidate_hosts};
use splitbrain_frame::processes::{
    host_count_or_default, installed_program_spec, numbered_hosts, path_to_string, storage_address, storage_host,
    storage_process_spec,
};
use std::net::SocketAddr;

/// Default number of servers in `[deploy.server]`.
const SERVERS: usize = 3;

/// Creates the processes of a run from a valid plan.
pub struct Deployment<'a> {
    plan: &'a Plan,
    site: &'a ClusterLayout,
    /// Servers to which the candidates connect.
    servers: Vec<Name>,
    pub(crate) candidates: Vec<Name>,
}

impl<'a> Deployment<'a> {
    /// Creates a deployment. `site` must contain all hosts of the plan.
    pub fn new(plan: &'a Plan, site: &'a ClusterLayout) -> Deployment<'a> {
        let hosts = hosts(plan);
        let backend = built_in_servers(plan).and_then(|selection| selection.service.backend_host);
        let mut servers = client_system::host_names_with_role(&hosts, HostRole::Server);
        servers.retain(|name| Some(name.as_str()) != backend);
        let candidates = client_system::host_names_with_role(&hosts, HostRole::Candidate);
        Deployment {
            plan,
            site,
            servers,
            candidates,
        }
    }

    /// Returns the processes of the storage and of all servers. The storage is the first process.
    pub fn server_processes(&self) -> Vec<ProcessSpec> {
        let mut processes = vec![storage_process_spec(self.plan, self.site)];
        if let Some(selection) = built_in_servers(self.plan) {
            let plan = selection.with_program_path(self.plan);
            let start =
                |host: &HostSpec| (selection.service.create_process)(&plan, self.site, &self.servers, host.name);
            processes.extend(selection.hosts(&plan).iter().map(start));
        } else if let Some(part) = &self.plan.deploy.server {
            let start = |&server: &Name| self.processes(part, server, "server", Stdio::Log, &[]);
            processes.extend(self.servers.iter().flat_map(start));
        }
        processes
    }

    /// Returns the process of the first candidate. The process does not wait for the servers.
    pub fn first_candidate_process(&self) -> ProcessSpec {
        let part = &self.plan.deploy.candidate;
        (self.processes(part, self.candidates[0], "candidate", Stdio::Protocol, &[])).swap_remove(0)
    }

    /// Returns the server addresses to which the candidates connect.
    pub fn server_addresses(&self) -> Vec<SocketAddr> {
        let ports = match (built_in_servers(self.plan), &self.plan.deploy.server) {
            (Some(selection), _) => selection.service.ports.client,
            (None, part) => part.as_ref().map_or(&[][..], |part| &part.ports),
        };
        let ips = self.servers.iter().map(|server| self.site.host_locations[server].ip);
        ips.flat_map(|ip| ports.iter().map(move |&port| SocketAddr::new(ip, port)))
            .collect()
    }

    /// Returns the value of the variable `SPLITBRAIN_SERVERS`.
    pub fn servers_env_value(&self) -> String {
        self.list(&self.servers, "{name}={ip}")
    }

    /// For each host, replaces `{name}` and `{ip}` in `pattern`. Returns the results, separated by commas.
    fn list(&self, hosts: &[Name], pattern: &str) -> String {
        let replace = |host: &Name| {
            let ip = self.site.host_locations[host].ip.to_string();
            pattern.replace("{name}", host.as_str()).replace("{ip}", &ip)
        };
        hosts.iter().map(replace).collect::<Vec<_>>().join(",")
    }

    /// Returns the environment variables for a program that runs on `host`. `part` describes the program.
    pub(crate) fn env(&self, part: &DeployedProgram, host: Name) -> Vec<(String, String)> {
        let place = &self.site.host_locations[&host];
        let work = client_system::parse_work_duration(self.plan).expect("the plan was checked before the deployment");
        let common = [
            ("SPLITBRAIN_HOST", host.to_string()),
            ("SPLITBRAIN_IP", place.ip.to_string()),
            ("SPLITBRAIN_DIR", path_to_string(&place.dir)),
            ("SPLITBRAIN_STORAGE", storage_address(self.site).to_string()),
            ("SPLITBRAIN_SERVERS", self.servers_env_value()),
            ("SPLITBRAIN_CANDIDATES", self.list(&self.candidates, "{name}={ip}")),
            ("SPLITBRAIN_WORKLOAD", self.plan.workload.name().to_string()),
            ("SPLITBRAIN_WORK_MS", (work.0 / Nanos::millis(1).0).to_string()),
        ];
        let common = common.map(|(key, value)| (key.to_string(), value));
        let env = part.env.iter().map(|(key, value)| (key.clone(), value.clone()));
        let lists = part.server_list_variables.iter();
        let lists = lists.map(|(key, pattern)| (key.clone(), self.list(&self.servers, pattern)));
        common.into_iter().chain(env).chain(lists).collect()
    }

    /// Returns the processes that run a user's program on `host`. The first process is the program itself. Each log
    /// file of the program gets an additional `tail` process. The first start of the program is delayed until all
    /// `servers` accept connections.
    pub(super) fn processes(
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
            let wait = wait_for_servers::HELPER.process_spec(self.site, host, name, &servers);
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
                ..installed_program_spec(host, &log_name(log), argv.to_vec())
            }
        };
        processes.extend(part.logs.iter().map(follow));
        processes
    }
}

/// Returns the name of the process that copies the log file `log`.
pub(super) fn log_name(log: &str) -> String {
    let base = log.rsplit('/').next().unwrap_or_default();
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    format!("log-{}", base.chars().map(plain).collect::<String>())
}

/// Returns the built-in servers that the plan selects. Returns `None` if the selection is missing or invalid.
pub(super) fn built_in_servers(plan: &Plan) -> Option<Selection<'_>> {
    Selection::parse(plan.deploy.server_system.as_ref()?).ok()
}

pub(super) fn hosts(plan: &Plan) -> Vec<HostSpec> {
    let mut hosts = match built_in_servers(plan) {
        Some(selection) => selection.hosts(plan),
        None if plan.deploy.server.is_none() => Vec::new(),
        None => numbered_hosts("s", host_count_or_default(plan.nodes, SERVERS), HostRole::Server, false),
    };
    hosts.extend(candidate_hosts(plan));
    hosts.push(storage_host());
    hosts
}

pub(super) fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Splits a shell word of the form `NAME=VALUE`.
pub(super) fn assignment(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_variable_name(name))
}

/// Splits a shell command into its leading variable assignments and the rest.
pub(super) fn split_assignments(command: &str) -> (&str, &str) {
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
