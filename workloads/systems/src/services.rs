//! Built-in services. A service is a cluster of servers that candidates use for their election.
//!
//! The flag `--servers NAME[@VERSION][:COUNT]` selects a service. Without a version, the run uses the default program
//! of the service. With a version, it uses the program that `splitbrain fetch NAME VERSION` has installed.
use crate::redis;
use crate::{consul, etcd, hazelcast, kubernetes, mariadb, mongodb, nats, postgres, zookeeper};
use splitbrain_adapter::processes::host_count_or_default;
use splitbrain_adapter::programs::install_command_line;
use splitbrain_adapter::service::CoordinationService;
#[cfg(feature = "databases")]
use splitbrain_core::mistyped;
use splitbrain_core::{Environment, Plan};
use splitbrain_fetch::is_version_number;
use std::fmt;
use std::path::Path;

/// All built-in services.
pub(crate) const ALL: &[CoordinationService] = &[
    etcd::server::SERVICE,
    zookeeper::server::SERVICE,
    #[cfg(feature = "databases")]
    redis::server::SERVICE,
    nats::SERVICE,
    consul::SERVICE,
    kubernetes::SERVICE,
    hazelcast::SERVICE,
    postgres::SERVICE,
    #[cfg(feature = "databases")]
    redis::sentinel_service::SERVICE,
    mariadb::SERVICE,
    mongodb::SERVICE,
];

/// A parsed entry of `--servers`.
pub(crate) struct Selection<'a> {
    pub service: &'static CoordinationService,
    pub version: Option<&'a str>,
    pub count: Option<u32>,
}

impl<'a> Selection<'a> {
    /// Parses `NAME[@VERSION][:COUNT]`. The error for an unknown name lists the valid names.
    pub(crate) fn parse(text: &'a str) -> Result<Selection<'a>, String> {
        if text.contains(',') {
            return Err(format!(
                "invalid servers '{text}': only your own program can have several kinds, so name one"
            ));
        }
        let invalid = || format!("invalid servers '{text}': expected NAME[@VERSION][:COUNT] with 1 to 50 servers");
        let split = |text: &'a str, at| text.split_once(at).map_or((text, None), |(a, b)| (a, Some(b)));
        let (rest, count) = split(text, ':');
        let (name, version) = split(rest, '@');
        let count = count.map(|count| count.parse().ok().filter(|count| (1..=50).contains(count)));
        if count == Some(None) || !version.is_none_or(is_version_number) {
            return Err(invalid());
        }
        let service = ALL.iter().find(|service| service.name == name).ok_or_else(|| {
            let expected = mistyped::expected(name, ALL.iter().map(|service| service.name));
            format!("unknown built-in servers '{name}': {expected}, or other servers in [deploy.server]")
        })?;
        let count = count.flatten();
        Ok(Selection {
            service,
            version,
            count,
        })
    }

    /// Returns the number of servers, without the host of their backend.
    pub(crate) fn server_count(&self, plan: &Plan) -> usize {
        host_count_or_default(self.count.unwrap_or(plan.nodes), self.service.default_count)
    }

    /// Returns a command that succeeds on a server as soon as the server is usable. Returns `None` if the servers are
    /// usable when their ports are open.
    pub(crate) fn ready_command(&self, plan: &Plan) -> Option<String> {
        let plan = self.with_program_path(plan);
        match self.service.name {
            name if name == postgres::SERVICE.name => Some(postgres::ready_command(&plan)),
            // A candidate with the protocol waits for the quorum itself.
            name if name == zookeeper::server::SERVICE.name && plan.deploy.candidate.observe.is_some() => {
                Some(zookeeper::server::ready_command())
            }
            #[cfg(feature = "databases")]
            name if name == redis::sentinel_service::SERVICE.name => {
                Some(redis::sentinel_service::ready_command(self.server_count(&plan)))
            }
            _ => None,
        }
    }

    /// Returns a copy of `plan` that runs the selected version of the server. The server's path is stored in an option
    /// such as `etcd-bin`.
    pub(crate) fn with_program_path(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        let program = self.service.programs[0];
        let path = self
            .version
            .map(|version| program.fetched_path(self.service.name, version));
        plan.options
            .extend(path.map(|path| (program.path_option.to_string(), path)));
        plan
    }

    /// Checks that the value of `--servers` is consistent with the plan, and that the servers can be started.
    pub(crate) fn check(&self, plan: &Plan) -> Result<(), String> {
        let CoordinationService { name, programs, .. } = self.service;
        if plan.nodes > 0 && self.count.is_some_and(|count| count != plan.nodes) {
            return Err("--servers and --nodes select different numbers of servers: remove one of them".into());
        }
        let is_single = [postgres::SERVICE.name, mariadb::SERVICE.name, mongodb::SERVICE.name].contains(name);
        if is_single && self.server_count(plan) > 1 {
            return Err(format!(
                "--servers {name} starts one server: remove the count, or use [deploy.server]"
            ));
        }
        if *name == mariadb::SERVICE.name && self.version.is_some() {
            return Err("no version of mariadb can be fetched: remove it, and set the option mariadb-bin".into());
        }
        if let Some(version) = self.version {
            let option = programs[0].path_option;
            let path = programs[0].fetched_path(name, version);
            if plan.options.contains_key(option) {
                return Err(format!(
                    "--servers and the option {option} both select a program: remove one of them"
                ));
            }
            let is_on_this_machine = matches!(plan.environment, Environment::Local | Environment::Docker);
            if is_on_this_machine && !Path::new(path.trim_end_matches('*')).exists() {
                return Err(format!(
                    "{name} {version} is not installed: run {}",
                    install_command_line(name, version)
                ));
            }
        }
        (self.service.check_plan)(&self.with_program_path(plan))
    }
}

impl fmt::Display for Selection<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.service.name)?;
        self.version.map_or(Ok(()), |version| write!(f, "@{version}"))?;
        self.count.map_or(Ok(()), |count| write!(f, ":{count}"))
    }
}
