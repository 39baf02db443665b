//! Systems that a file describes: the shipped definitions such as `mongodb`, and `--system ./mine.toml`.
//!
//! **Problem.** A table `[deploy]` tests one program with one configuration. To be shared, it also needs a name,
//! options, the origin of its programs, and promises with sources.
//!
//! **Mechanism.** [`DefinedSystem::add_to_plan`] copies the definition into the plan, because checkers and workloads
//! read the plan's `[deploy]`, and because a stored run must not depend on the file. [`CustomSystem`] then deploys
//! the plan. Options and the paths of programs reach the commands as environment variables, so a value is never
//! parsed as shell code.
//!
//! Caveat: a [`Manifest`] needs `'static` texts, so each distinct definition stays in memory until the process ends.
mod file;
pub(crate) mod library;
pub(crate) mod ocf_resource;
mod programs;
pub mod user_clients;

pub use file::parse;

use crate::custom::{self, CustomSystem, Deployment, RESERVED_OPTIONS};
use crate::declared::{self, Settings};
use crate::services::Selection;
use splitbrain_adapter::client_system::WORK_DURATION_OPTION;
use splitbrain_adapter::manifest::{TriggerLogPatterns, cluster_requirements};
use splitbrain_adapter::processes::{host_count_or_default, numbered_hosts, storage_host};
use splitbrain_adapter::promises::raft_safety_promises;
use splitbrain_adapter::service::CoordinationService;
use splitbrain_adapter::{InstallSource, Manifest, ParticipantKind, RequiredProgram, System, options};
use splitbrain_core::definition::{CoordinatorLines, Definition};
use splitbrain_core::deploy::Deploy;
use splitbrain_core::environment::Isolation;
use splitbrain_core::system::Requirements;
use splitbrain_core::time::format_exact;
use splitbrain_core::{
    ClusterLayout, Environment, FaultKind, Guarantee, HostRole, HostSpec, Name, Nanos, Plan, ProcessSpec, Promise,
};
use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, PoisonError};

static SHIPPED: LazyLock<Vec<DefinedSystem>> = LazyLock::new(|| {
    let load = |text: &&str| {
        let system = parse(text).and_then(|(definition, deploy)| DefinedSystem::leak(definition, deploy));
        system.expect("a test checks the shipped definitions")
    };
    crate::definitions::SHIPPED.iter().map(load).collect()
});

/// A system that a definition describes.
#[derive(Clone, Copy, Debug)]
pub struct DefinedSystem {
    definition: &'static Definition,
    deploy: &'static Deploy,
    manifest: &'static Manifest,
    /// Whether the definition is a `client.toml`.
    is_library: bool,
}

impl DefinedSystem {
    /// Returns the definitions that the binary contains.
    pub fn shipped() -> &'static [DefinedSystem] {
        &SHIPPED
    }

    /// Creates the system of a definition. Its programs need not be installed.
    ///
    /// # Errors
    /// Returns an error if the definition is invalid with its default options.
    pub fn new(definition: &Definition, deploy: &Deploy) -> Result<DefinedSystem, String> {
        static KNOWN: Mutex<Vec<DefinedSystem>> = Mutex::new(Vec::new());
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(system) = known
            .iter()
            .find(|known| known.definition == definition && known.deploy == deploy)
        {
            return Ok(*system);
        }
        let name = definition.name.as_str();
        if crate::find_system(name).is_some() && SHIPPED.iter().all(|shipped| shipped.definition.name != name) {
            return Err(format!(
                "the name {name} belongs to a built-in system: choose another name"
            ));
        }
        file::check_declarations(definition, deploy)?;
        let system = DefinedSystem::leak(definition.clone(), deploy.clone())?;
        file::check_defaults(system)?;
        known.push(system);
        Ok(system)
    }

    fn leak(definition: Definition, deploy: Deploy) -> Result<DefinedSystem, String> {
        let definition = &*Box::leak(Box::new(definition));
        let deploy = &*Box::leak(Box::new(deploy));
        Ok(DefinedSystem {
            definition,
            deploy,
            manifest: Box::leak(Box::new(manifest(definition, deploy))),
            is_library: false,
        })
    }

    /// Copies the definition into the plan, unless the plan contains it. Sets the failure timeout and the signal that
    /// the options of the plan give.
    ///
    /// # Errors
    /// Returns an error if the plan has its own deployment, other servers, or an invalid option.
    pub fn add_to_plan(&self, plan: &mut Plan) -> Result<(), String> {
        if plan.definition.is_none() {
            plan.set_deploy(self.deploy_for(plan)?);
            plan.definition = Some(self.definition.clone());
            plan.system.clone_from(&self.definition.name);
        }
        if let Some(expression) = &self.definition.failure_timeout {
            let timeout = self.settings(plan).time(expression)?;
            plan.deploy.failure_timeout = Some(timeout);
        }
        for case in &self.definition.signals {
            if self.settings(plan).selects(&case.when)? {
                plan.deploy.server.get_or_insert_default().observe = Some(case.observe.clone());
                return Ok(());
            }
        }
        match self.definition.signals.is_empty() {
            true => Ok(()),
            false => Err("no entry of [[signals]] matches the options: add one for each value".into()),
        }
    }

    /// Checks that the plan has the hosts and the options that the definition needs.
    fn check_needs(&self, plan: &Plan) -> Result<(), String> {
        let name = &self.definition.name;
        let hosts = self.definition.hosts.clone().unwrap_or_default();
        if let Some(min) = hosts.min.filter(|min| (1..*min).contains(&plan.nodes)) {
            return Err(format!("{name} needs more hosts: use --nodes {min} or more"));
        }
        let is_isolated = plan.hosts.isolation != Isolation::Off;
        match hosts.isolation {
            Some(false) => options::require_isolation_off(plan, "the rights of root on its hosts")?,
            Some(true) if plan.environment != Environment::Local || !is_isolated => {
                return Err(format!("{name} must not run as root: use --env local with isolation"));
            }
            _ => {}
        }
        if self.definition.resource.is_some() && plan.stonith.is_some() {
            return Err(format!(
                "{name} has its own STONITH: remove --stonith, and see `splitbrain list system {name}`"
            ));
        }
        if let Some(membership) = &self.definition.membership
            && plan.fault_kinds().contains(&FaultKind::Membership)
            && !self.settings(plan).selects(&membership.when)?
        {
            let flags: Vec<_> = membership
                .when
                .iter()
                .map(|(key, value)| format!("-o {key}={value}"))
                .collect();
            return Err(format!(
                "{name} cannot change its members with these options: add {}",
                flags.join(" ")
            ));
        }
        Ok(())
    }

    /// Returns the deployment of the definition with the servers and the promises of the plan.
    fn deploy_for(&self, plan: &Plan) -> Result<Deploy, String> {
        let name = &self.definition.name;
        let mut own = plan.deploy.clone();
        let servers = own.server_system.take();
        let promises = std::mem::take(&mut own.promises);
        if own != Deploy::default() {
            return Err(format!(
                "{name} has its own deployment, so [deploy] can set only servers and promises: remove the other keys, \
                 --failure-timeout and --file, and use the options in `splitbrain list system {}`",
                plan.system
            ));
        }
        let mut deploy = self.deploy.clone();
        deploy.promises.extend(promises);
        let chosen = servers.as_deref().map(Selection::parse).transpose()?;
        let Some(default) = selection(self.deploy) else {
            return match chosen {
                Some(_) => Err(format!("{name} does not support --servers: remove it, and use --nodes")),
                None => Ok(deploy),
            };
        };
        let service = default.service;
        if chosen
            .as_ref()
            .is_some_and(|chosen| chosen.service.name != service.name)
        {
            let service = service.name;
            return Err(format!(
                "{name} needs {service} servers: use --servers {service}[@VERSION][:COUNT]"
            ));
        }
        let (version, count) = chosen.map_or((None, None), |chosen| (chosen.version, chosen.count));
        let has_path = plan.options.contains_key(service.programs[0].path_option);
        let merged = Selection {
            service,
            version: if has_path { version } else { version.or(default.version) },
            count: if plan.nodes == 0 {
                count.or(default.count)
            } else {
                count
            },
        };
        deploy.server_system = Some(merged.to_string());
        Ok(deploy)
    }

    /// Returns whether the candidates form a cluster of their own, without servers.
    fn has_members(&self) -> bool {
        self.manifest.participant_kind == ParticipantKind::Member || self.definition.resource.is_some()
    }

    /// Returns the lines that say when the resource leads, if the options select them.
    fn coordinator(&self, plan: &Plan) -> Result<Option<CoordinatorLines>, String> {
        match self
            .definition
            .resource
            .as_ref()
            .and_then(|resource| resource.coordinator.as_ref())
        {
            Some(lines) if self.settings(plan).selects(&lines.when)? => Ok(Some(lines.clone())),
            _ => Ok(None),
        }
    }

    fn settings<'a>(&self, plan: &'a Plan) -> Settings<'a> {
        Settings {
            options: &self.definition.options,
            plan,
            service: service(self.deploy),
        }
    }

    /// Returns the plan that [`CustomSystem`] deploys. Variables replace the options of the definition.
    fn expand(&self, plan: &Plan) -> Result<Plan, String> {
        let mut plan = plan.clone();
        self.add_to_plan(&mut plan)?;
        let mut variables = self.settings(&plan).variables()?;
        for program in with_option(self.manifest.required_programs) {
            let path = options::resolve_program_path(&plan, program);
            variables.insert(declared::variable_name(program.path_option), path);
            plan.options.remove(program.path_option);
        }
        plan.options
            .retain(|name, _| !self.definition.options.contains_key(name));
        let mut deploy = plan.deploy.clone();
        let parts = ["candidate", "server"].into_iter().zip(deploy.programs_mut());
        for (role, part) in parts.skip(usize::from(!plan.deploy.has_candidates())) {
            if let Some(name) = variables.keys().find(|name| part.env.contains_key(*name)) {
                return Err(format!(
                    "an option sets the variable {name}: remove it from [deploy.{role}.env]"
                ));
            }
            part.env.extend(variables.clone());
        }
        plan.set_deploy(deploy);
        if self.has_members() {
            // In a deployment, this number counts servers.
            plan.nodes = 0;
        }
        Ok(plan)
    }

    /// Like `expand`. For an invalid plan, which `check_plan` refuses, the default options apply.
    fn expanded(&self, plan: &Plan) -> Plan {
        let default = || self.expand(&Plan::new(&self.definition.name, plan.environment));
        self.expand(plan)
            .or_else(|_| default())
            .expect("the default options were checked")
    }

    /// `versions` lists those of the first program, if they are known.
    fn promises_or_error(&self, plan: &Plan, versions: Option<&str>) -> Result<Vec<Promise>, String> {
        let expanded = self.expand(plan)?;
        let timeout = expanded.deploy.failure_timeout;
        let mut declared = self
            .settings(plan)
            .promises(&self.definition.promises, timeout, versions)?;
        if self.is_library {
            return Ok(library::promises(self, plan, declared));
        }
        let timeout = declared.iter().find_map(|promise| promise.failure_timeout);
        if self.definition.raft {
            declared.splice(..0, raft_safety_promises());
        }
        let mut promises = custom::promises(&expanded, declared);
        // A targeted seed draws its faults from the promises in their order, so this order must stay.
        promises.sort_by_key(|promise| promise.guarantee == Guarantee::Restart);
        // The option `failover` replaces the declared promise.
        if let Some(progress) = promises
            .iter_mut()
            .find(|promise| promise.guarantee == Guarantee::Progress)
        {
            progress.failure_timeout = timeout.or(progress.failure_timeout);
        }
        if !has_epochs(&expanded.deploy) {
            use Guarantee::{EpochsInRealTime, EpochsPerObserver, LeaderPerEpoch, TokenPerReign, TokensInRealTime};
            let is_stated = |guarantee| {
                self.definition.promises.contains_key(guarantee) || expanded.deploy.promises.contains_key(guarantee)
            };
            let mut unstated = vec![LeaderPerEpoch, EpochsPerObserver, EpochsInRealTime];
            if self.definition.resource.is_some() {
                unstated.extend([TokenPerReign, TokensInRealTime]);
            }
            let unstated: Vec<_> = unstated.iter().filter(|guarantee| !is_stated(*guarantee)).collect();
            promises.retain(|promise| !unstated.contains(&&promise.guarantee));
        }
        Ok(promises)
    }
}

impl System for DefinedSystem {
    fn service_processes(&self, plan: &Plan, site: &ClusterLayout, servers: &[Name], host: Name) -> Vec<ProcessSpec> {
        Deployment::new(self.expanded(plan), site).borrowed_server(servers, host)
    }

    fn promises(&self, plan: &Plan) -> Vec<Promise> {
        self.promises_of_versions(plan, &BTreeMap::new())
    }

    fn manifest(&self) -> Manifest {
        *self.manifest
    }

    fn hosts(&self, plan: &Plan) -> Vec<HostSpec> {
        if self.has_members() {
            let mut hosts = numbered_hosts("n", host_count_or_default(plan.nodes, 3), HostRole::Member, true);
            hosts.extend(self.definition.resource.is_some().then(storage_host));
            return hosts;
        }
        CustomSystem.hosts(&self.expanded(plan))
    }

    fn promises_of_versions(&self, plan: &Plan, versions: &BTreeMap<String, String>) -> Vec<Promise> {
        let first = self.manifest.required_programs.first();
        let versions = first.and_then(|program| versions.get(program.name()));
        self.promises_or_error(plan, versions.map(String::as_str))
            .unwrap_or_default()
    }

    fn check_plan(&self, plan: &Plan) -> Result<(), String> {
        options::validate_third_party_plan(plan, self.manifest)?;
        self.check_needs(plan)?;
        self.promises_or_error(plan, None)?;
        for program in with_option(self.manifest.required_programs) {
            let is_fetched = matches!(program.package, InstallSource::Fetched { .. });
            options::find_program(plan, program).map_err(|why| match is_fetched {
                true => format!(
                    "{why}; the flag --fetch installs all programs of {}",
                    self.manifest.name
                ),
                false => why,
            })?;
        }
        CustomSystem.check_plan(&self.expand(plan)?)
    }

    fn requirements(&self, plan: &Plan) -> Requirements {
        if self.has_members() {
            return cluster_requirements(plan, &self.hosts(plan), self.manifest.required_programs, &[], &[]);
        }
        let expanded = self.expanded(plan);
        let mut all = CustomSystem.requirements(&expanded);
        let programs = self.manifest.required_programs.iter();
        let programs: Vec<_> = programs
            .flat_map(|program| program.requirements_for_plan(plan))
            .collect();
        for host in CustomSystem.hosts(&expanded) {
            if host.role == HostRole::Candidate || (host.role == HostRole::Server && self.deploy.server.is_some()) {
                all.programs
                    .extend(programs.iter().map(|program| (host.name, program.clone())));
            }
        }
        all
    }

    fn trigger_lines(&self, plan: &Plan) -> TriggerLogPatterns {
        CustomSystem.trigger_lines(&self.expanded(plan))
    }

    fn server_timeout(&self, plan: &Plan) -> Option<Nanos> {
        CustomSystem.server_timeout(&self.expanded(plan))
    }

    fn process_specs(&self, plan: &Plan, seed: u64, site: &ClusterLayout) -> Vec<ProcessSpec> {
        let mut expanded = self.expand(plan).expect("the plan was checked before the deployment");
        // The time limit of the commands `setup` and `ready` follows from the recovery time.
        let promises = self.promises(plan);
        let recovery = promises.iter().find(|promise| promise.guarantee == Guarantee::Recovery);
        let option = |bound| (Guarantee::Recovery.name().to_string(), format_exact(bound));
        expanded
            .options
            .extend(recovery.and_then(|promise| promise.time_bound).map(option));
        if !self.has_members() {
            return CustomSystem.process_specs(&expanded, seed, site);
        }
        let members = Deployment::new(expanded, site).member_processes(self.hosts(plan));
        if self.definition.resource.is_none() {
            return members;
        }
        let coordinator = self
            .coordinator(plan)
            .expect("the plan was checked before the deployment");
        ocf_resource::process_specs(members, coordinator, plan, site)
    }
}

fn selection(deploy: &Deploy) -> Option<Selection<'_>> {
    Selection::parse(deploy.server_system.as_ref()?).ok()
}

fn service(deploy: &Deploy) -> Option<&'static CoordinationService> {
    selection(deploy).map(|selection| selection.service)
}

fn has_epochs(deploy: &Deploy) -> bool {
    deploy.judged_signal().map_or(deploy.uses_fencing_tokens, |observe| {
        observe.epoch.is_some() || observe.logs_epochs()
    })
}

/// The commands get the paths of these programs. They find the others on the `PATH`, and only the hosts check them.
fn with_option(programs: &[RequiredProgram]) -> impl Iterator<Item = &RequiredProgram> {
    programs.iter().filter(|program| !program.path_option.is_empty())
}

fn manifest(definition: &'static Definition, deploy: &Deploy) -> Manifest {
    let general = CustomSystem.manifest();
    let service = service(deploy);
    let required = &*definition
        .programs
        .iter()
        .map(programs::required)
        .collect::<Vec<_>>()
        .leak();
    let is_observed = deploy.judged_signal().is_some();
    let common = RESERVED_OPTIONS
        .into_iter()
        .filter(|option| !is_observed || *option != WORK_DURATION_OPTION);
    let options = declared::manifest_entries(&definition.options)
        .chain(with_option(required).map(programs::option))
        .chain(common)
        .chain(service.into_iter().flat_map(|service| service.options).copied());
    let mut operations = match definition.resource {
        Some(_) => ocf_resource::OPERATIONS.to_vec(),
        None => deploy.observer_operations().unwrap_or(general.operations).to_vec(),
    };
    operations.extend(definition.register.iter().flat_map(|_| ["get", "set", "cas"]));
    operations.extend(definition.membership.is_some().then_some("reconfigure"));
    let own_lines = definition.marked_lines.iter().map(String::as_str);
    let marked_lines = own_lines.chain(service.into_iter().flat_map(|service| service.marked_lines).copied());
    let belief = definition.belief.clone().or_else(|| custom::belief_source(deploy));
    Manifest {
        name: &definition.name,
        description: &definition.description,
        participant_kind: match deploy.has_candidates() && definition.resource.is_none() {
            true => ParticipantKind::Client,
            false => ParticipantKind::Server,
        },
        token_source: match is_observed {
            true => "none: the program writes to its own resource",
            false if definition.resource.is_some() => "none: the cluster manager relies on STONITH",
            false => general.token_source,
        },
        belief_source: belief.map_or(general.belief_source, |text| text.leak()),
        required_programs: required,
        operations: operations.leak(),
        options: options.collect::<Vec<_>>().leak(),
        has_selectable_servers: service.is_some(),
        marked_lines: marked_lines.collect::<Vec<_>>().leak(),
        ..general
    }
}

#[cfg(test)]
mod tests;
