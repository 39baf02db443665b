//! Hosts, processes and environment variables for a run whose plan has the section `[deploy]`.
use super::{clients, operators, shell, wait_for_servers};
use crate::definitions::hosts::Addresses;
use crate::definitions::observer::{self, ObserverSettings};
use crate::server_groups::{self, ServerGroup};
use splitbrain_adapter::client_system::{self, candidate_hosts};
use splitbrain_adapter::processes::{
    host_count_or_default, installed_program_spec, numbered_hosts, path_to_string, storage_address, storage_host,
    storage_process_spec,
};
use splitbrain_core::compose::{COPY_OUTPUT, SIDECAR_VARIABLE, words};
use splitbrain_core::deploy::DeployedProgram;
use splitbrain_core::environment::Isolation;
use splitbrain_core::machines::{ALL_UNITS, FollowedUnits};
use splitbrain_core::plan::Placement;
use splitbrain_core::sources::{Cadence, Sources};
use splitbrain_core::system::Stdio;
use splitbrain_core::{ClusterLayout, HostRole, HostSpec, Name, Nanos, Plan, ProcessSpec};
use splitbrain_drivers::ClientSettings;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Default number of servers in `[deploy.server]`.
const SERVERS: usize = 3;
pub(super) const OBSERVER_PROCESS: &str = "observer";

/// Creates the processes of a run from a valid plan.
pub struct Deployment<'a> {
    pub(crate) plan: Plan,
    pub(super) site: &'a ClusterLayout,
    pub(super) hosts: Vec<HostSpec>,
    /// Servers to which the candidates connect.
    pub(super) servers: Vec<Name>,
    pub(crate) candidates: Vec<Name>,
    /// Name of the table or key that the clients use.
    data: String,
}

impl<'a> Deployment<'a> {
    /// Creates a deployment. `site` must contain all hosts of the plan.
    pub fn new(plan: Plan, site: &'a ClusterLayout) -> Deployment<'a> {
        let hosts = hosts(&plan);
        let mut servers = client_system::host_names_with_role(&hosts, HostRole::Server);
        servers
            .retain(|name| server_groups::services(&plan).all(|service| service.backend_host != Some(name.as_str())));
        let mut candidates = client_system::host_names_with_role(&hosts, HostRole::Candidate);
        candidates.retain(|name| clients::own_hosts(&plan).iter().all(|host| host.name != *name));
        Deployment {
            plan,
            site,
            hosts,
            servers,
            candidates,
            data: clients::data_name(),
        }
    }

    /// Returns the processes of the storage and of all servers. The storage, if the run has one, is the first process.
    pub fn server_processes(&self) -> Vec<ProcessSpec> {
        let storage = self.has_storage().then(|| storage_process_spec(&self.plan, self.site));
        let mut processes: Vec<_> = storage.into_iter().collect();
        let deploy = &self.plan.deploy;
        for group in server_groups::all(&self.plan) {
            processes.extend(group.processes(&self.plan, self.site));
        }
        processes.extend(operators::applying_process(&self.plan, self.site));
        for &host in &self.servers {
            let of_container = self.plan.placement().is_supervised().then(DeployedProgram::default);
            if let Some(part) = deploy.server.as_ref().or(of_container.as_ref()) {
                processes.extend(self.processes(part, host, "server", Stdio::Log, &[]));
            }
            // Commands on a built-in server get the variables of the candidates, for example a database URL.
            let part = deploy.server.as_ref().unwrap_or(&deploy.candidate);
            let settings = self.server_observer(host);
            processes.extend(settings.map(|settings| self.observer_process(part, "server", settings)));
        }
        processes
    }

    /// Returns the processes of `[deploy.server]` on `host`, as one of the `servers` of another plan. Nothing observes
    /// them, so no placeholders are replaced.
    pub(crate) fn borrowed_server(mut self, servers: &[Name], host: Name) -> Vec<ProcessSpec> {
        let mut part = self.plan.deploy.server.clone().unwrap_or_default();
        part.observe = None;
        self.servers = servers.to_vec();
        self.processes(&part, host, "server", Stdio::Log, &[])
    }

    /// Returns the processes of all candidates.
    pub(super) fn candidate_processes(&self) -> Vec<ProcessSpec> {
        let part = &self.plan.deploy.candidate;
        let mut processes = Vec::new();
        for &host in &self.candidates {
            let Some(settings) = self.candidate_observer(host) else {
                let servers = self.candidate_prerequisites();
                processes.extend(self.processes(part, host, "candidate", Stdio::Protocol, &servers));
                continue;
            };
            processes.extend(self.processes(part, host, "candidate", Stdio::Log, &[]));
            processes.push(self.observer_process(part, "candidate", settings));
        }
        processes
    }

    /// Returns the process of the first candidate. The process does not wait for the servers.
    pub fn first_candidate_process(&self) -> ProcessSpec {
        let part = &self.plan.deploy.candidate;
        self.processes(part, self.candidates[0], "candidate", Stdio::Protocol, &[])
            .swap_remove(0)
    }

    /// Returns the process of an observer. If it receives the output of a program without a name, it has the name of
    /// the `role`, so that the log file of the role contains this output.
    fn observer_process(&self, part: &DeployedProgram, role: &str, mut settings: ObserverSettings) -> ProcessSpec {
        let name = if settings.observe.is_some() && part.name.is_none() {
            role
        } else {
            OBSERVER_PROCESS
        };
        let host = settings.host;
        let mut env = self.program_env(part, settings.host);
        settings.witness = self.witness(&settings);
        if self.plan.deploy.has_clients() {
            settings.clients = self.clients(&settings);
            settings.client_commands = clients::commands(&self.plan, &settings.addresses, host);
            settings.workload = None;
            env.extend(clients::password(&self.plan).filter(|(name, _)| !part.env.contains_key(name)));
        }
        ProcessSpec {
            env,
            ..observer::HELPER.process_spec(self.site, host, name, &settings)
        }
    }

    /// Returns the settings of the clients beside an observer, if its host has clients.
    pub(super) fn clients(&self, observer: &ObserverSettings) -> Option<ClientSettings> {
        let words = observer.writers.clone().unwrap_or_else(|| observer.addresses.words());
        clients::settings(
            &self.plan,
            &self.hosts,
            &observer.addresses,
            words,
            observer.host,
            &self.data,
        )
    }

    /// Returns the processes of candidates that form a cluster of their own. `hosts` are all hosts of the run.
    pub(crate) fn member_processes(mut self, hosts: Vec<HostSpec>) -> Vec<ProcessSpec> {
        self.candidates = client_system::host_names_with_role(&hosts, HostRole::Member);
        self.hosts = hosts;
        let process = |&host| self.processes(&self.plan.deploy.candidate, host, "member", Stdio::Protocol, &[]);
        self.candidates.iter().flat_map(process).collect()
    }

    /// Returns the processes of the hosts that run only clients.
    pub(super) fn client_processes(&self) -> Vec<ProcessSpec> {
        let process = |host: &HostSpec| {
            self.observer_process(
                &DeployedProgram::default(),
                "client",
                self.observer(host.name, None, false),
            )
        };
        clients::own_hosts(&self.plan).iter().map(process).collect()
    }

    pub(super) fn uses_containers(&self) -> bool {
        self.plan.placement().has_containers_of_user()
    }

    /// Returns the process that stands for the units of `host`, if it is an attached machine.
    fn follower_of_units(&self, part: &DeployedProgram, host: Name) -> Option<ProcessSpec> {
        let deploy = &self.plan.deploy;
        let observe = part.observe.as_ref();
        let signals = observe
            .filter(|observe| observe.elected.is_some())
            .map(|observe| [&observe.elected, &observe.deposed]);
        let signals: Vec<_> = signals.into_iter().flatten().flatten().cloned().collect();
        let has_log_file = observe.is_some_and(|observe| observe.log.is_some());
        let has_keys = observe == deploy.judged_signal() && Sources::of(&self.plan).has_keys;
        let settings = FollowedUnits {
            units: deploy.targets.iter().find(|target| target.host == host)?.units.clone(),
            pipe: observe.map(|_| observer::PIPE.to_string()),
            restarts_first: !signals.is_empty() && (has_log_file || has_keys),
            signals,
            has_log_file,
        };
        let settings = serde_json::to_string(&settings).expect("the value can be serialized");
        Some(ProcessSpec {
            host,
            name: ALL_UNITS.to_string(),
            argv: vec![
                path_to_string(&self.site.program),
                words::AGENT.into(),
                ALL_UNITS.into(),
                settings,
            ],
            env: self.program_env(part, host),
            stdio: Stdio::Log,
            is_under_test: true,
        })
    }

    fn has_storage(&self) -> bool {
        self.hosts.iter().any(|host| host.role == HostRole::Storage)
    }

    /// Returns [`Deployment::env`], and `HOSTNAME`. In the environment `local`, this variable sets the host name.
    fn program_env(&self, part: &DeployedProgram, host: Name) -> Vec<(String, String)> {
        let mut env = self.env(part, host);
        if !part.env.contains_key("HOSTNAME") {
            env.push(("HOSTNAME".to_string(), host.to_string()));
        }
        let of_servers = [
            operators::variable(&self.plan, self.site, host),
            crate::mariadb::client_variable(&self.plan),
        ];
        env.extend(
            of_servers
                .into_iter()
                .flatten()
                .filter(|(name, _)| !part.env.contains_key(name)),
        );
        env.extend(
            self.uses_containers()
                .then(|| (SIDECAR_VARIABLE.to_string(), "1".to_string())),
        );
        env
    }

    /// Returns the server addresses to which the candidates connect.
    pub fn server_addresses(&self) -> Vec<SocketAddr> {
        match &self.plan.deploy.server {
            Some(part) => server_groups::addresses(self.site, &self.servers, &part.ports),
            None => server_groups::all(&self.plan)
                .iter()
                .flat_map(|group| group.addresses(self.site))
                .collect(),
        }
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
        let work = client_system::parse_work_duration(&self.plan).expect("the plan was checked before the deployment");
        let storage = self.has_storage().then(|| storage_address(self.site).to_string());
        let common = [
            ("SPLITBRAIN_HOST", host.to_string()),
            ("SPLITBRAIN_IP", place.ip.to_string()),
            ("SPLITBRAIN_DIR", path_to_string(&place.dir)),
            ("SPLITBRAIN_STORAGE", storage.unwrap_or_default()),
            ("SPLITBRAIN_SERVERS", self.servers_env_value()),
            ("SPLITBRAIN_CANDIDATES", self.list(&self.candidates, "{name}={ip}")),
            ("SPLITBRAIN_WORKLOAD", self.plan.workload.name().to_string()),
            ("SPLITBRAIN_WORK_MS", (work.0 / Nanos::millis(1).0).to_string()),
        ];
        let common = common.map(|(key, value)| (key.to_string(), value));
        // A candidate that implements the protocol may need the text `{ip}` itself.
        let addresses = self
            .plan
            .deploy
            .judged_signal()
            .map(|_| Addresses::from_layout(self.site));
        let expand = |text: &String| addresses.as_ref().map_or(text.clone(), |all| all.expand(text, host));
        let env = part.env.iter().map(|(key, value)| (key.clone(), expand(value)));
        let lists = part.server_list_variables.iter();
        let lists = lists.map(|(key, pattern)| (key.clone(), self.list(&self.servers, pattern)));
        common.into_iter().chain(env).chain(lists).collect()
    }

    /// Returns the processes that run a user's program on `host`. The first process is the program itself. Each log
    /// file of the program gets an additional `tail` process. The first start of the program is delayed until all
    /// `servers` accept connections.
    fn processes(
        &self,
        part: &DeployedProgram,
        host: Name,
        name: &str,
        stdio: Stdio,
        servers: &[SocketAddr],
    ) -> Vec<ProcessSpec> {
        if let Some(follower) = self.follower_of_units(part, host) {
            return vec![follower];
        }
        let command = if self.uses_containers() {
            COPY_OUTPUT
        } else {
            &part.command
        };
        let mut script = shell::script(command);
        let mut arguments = Vec::new();
        let mut name = name;
        if Sources::of(&self.plan).cadence == Cadence::Once && self.candidates.contains(&host) {
            script = observer::staying_after(&script);
        }
        if part.observe.is_some() {
            script = observer::program_script() + &Addresses::from_layout(self.site).expand(&script, host);
            name = splitbrain_core::deploy::OBSERVED_PROCESS;
        } else if !servers.is_empty() {
            let wait = wait_for_servers::HELPER.process_spec(self.site, host, name, &servers);
            // A helper needs pipes of its own, because it makes them non-blocking.
            script = format!("_=$(: | \"$0\" \"$1\" \"$2\" \"$3\") || exit; {script}");
            arguments = wait.argv;
        }
        if let Some(folder) = &part.folder {
            let copy = copy_of_folder(&self.plan, &self.site.host_locations[&host].dir);
            let folder = copy.map_or(folder.clone(), |copy| copy.display().to_string());
            script.insert_str(0, &shell::link_entries(&folder));
        }
        script.insert_str(
            0,
            &operators::config_script(&self.plan, self.site, host).unwrap_or_default(),
        );
        let shell = ["/bin/sh".to_string(), "-c".to_string(), script];
        let mut processes = vec![ProcessSpec {
            host,
            name: part.name.map_or(name.to_string(), |own| own.to_string()),
            argv: shell.into_iter().chain(arguments).collect(),
            env: self.program_env(part, host),
            stdio,
            is_under_test: true,
        }];
        for (name, command) in &part.processes {
            let mut script = shell::script(command);
            if part.observe.is_some() {
                script = Addresses::from_layout(self.site).expand(&script, host);
            }
            processes.push(ProcessSpec {
                env: self.program_env(part, host),
                ..installed_program_spec(host, name.as_str(), vec!["/bin/sh".into(), "-c".into(), script])
            });
        }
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

/// Returns where the host with the directory `dir` has its copy of the key `folder`. Returns `None` if a read-only
/// mount protects the original.
pub fn copy_of_folder(plan: &Plan, dir: &Path) -> Option<PathBuf> {
    let is_exposed = plan.placement() == Placement::Sandbox && plan.hosts.isolation == Isolation::Off;
    is_exposed.then(|| dir.with_extension("folder"))
}

/// Returns the name of the process that copies the log file `log`.
pub(super) fn log_name(log: &str) -> String {
    let base = log.rsplit('/').next().unwrap_or_default();
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    format!("log-{}", base.chars().map(plain).collect::<String>())
}

pub(super) fn hosts(plan: &Plan) -> Vec<HostSpec> {
    let host = |name, role| HostSpec {
        name,
        role,
        accepts_operations: role == HostRole::Candidate || !plan.deploy.has_candidates(),
    };
    if plan.placement().has_containers_of_user() {
        return plan
            .compose
            .containers
            .iter()
            .map(|container| host(container.host, container.role))
            .collect();
    } else if plan.placement() == Placement::AttachedMachines {
        return plan
            .deploy
            .targets
            .iter()
            .map(|target| host(target.host, target.role))
            .collect();
    }
    let mut hosts = match plan.deploy.server {
        None => server_groups::all(plan)
            .iter()
            .flat_map(ServerGroup::hosts)
            .collect::<Vec<_>>(),
        Some(_) => {
            let declared = plan
                .definition
                .as_ref()
                .and_then(|own| own.hosts.clone())
                .unwrap_or_default();
            let count = host_count_or_default(plan.nodes, declared.count.map_or(SERVERS, |count| count.get().into()));
            let prefix = declared.prefix.unwrap_or('s').to_string();
            numbered_hosts(&prefix, count, HostRole::Server, !plan.deploy.has_candidates())
        }
    };
    if plan.deploy.has_candidates() {
        hosts.extend(candidate_hosts(plan));
    }
    hosts.extend(clients::own_hosts(plan));
    if plan.deploy.judged_signal().is_none() {
        hosts.push(storage_host());
    }
    hosts
}
