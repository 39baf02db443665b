//! Parses and checks the file of a definition. `docs/reference/systems.md` describes its keys.
use super::{DefinedSystem, ocf_resource, programs};
use crate::custom::{CustomSystem, RESERVED_OPTIONS};
use crate::definitions::observer::Register;
use crate::definitions::signal;
use crate::services::Selection;
use serde::Deserialize;
use splitbrain_adapter::System;
use splitbrain_core::definition::{
    DeclaredHosts, DeclaredOption, DeclaredProgram, DeclaredPromise, Definition, ManagedResource, MembershipCommands,
    RegisterRequests, SignalCase,
};
use splitbrain_core::deploy::Deploy;
use splitbrain_core::{Environment, Guarantee, Holds, Nanos, Plan, Promise};
use std::collections::{BTreeMap, BTreeSet};

const TIMED: [Guarantee; 4] = [
    Guarantee::Recovery,
    Guarantee::StepDown,
    Guarantee::Progress,
    Guarantee::IsolatedWrites,
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    name: String,
    description: String,
    failure_timeout: Option<String>,
    #[serde(default)]
    programs: Vec<DeclaredProgram>,
    #[serde(default)]
    options: BTreeMap<String, DeclaredOption>,
    #[serde(default)]
    promises: BTreeMap<Guarantee, DeclaredPromise>,
    #[serde(default)]
    raft: bool,
    belief: Option<String>,
    #[serde(default)]
    marked_lines: Vec<String>,
    hosts: Option<DeclaredHosts>,
    #[serde(default)]
    signals: Vec<SignalCase>,
    membership: Option<MembershipCommands>,
    register: Option<RegisterRequests>,
    resource: Option<ManagedResource>,
    deploy: Deploy,
}

/// Splits the text of a definition into the tables `[definition]` and `[deploy]` of a plan.
///
/// # Errors
/// Returns an error with the line and the column if a key is unknown or missing.
pub fn parse(text: &str) -> Result<(Definition, splitbrain_core::deploy::Deploy), String> {
    let mut file: File = toml::from_str(text).map_err(|error| error.to_string().trim_end().to_string())?;
    if file.failure_timeout.is_some() && file.deploy.failure_timeout.is_some() {
        return Err("failure-timeout is set twice: remove it from [deploy]".into());
    }
    if let Some(first) = file.signals.first() {
        let server = file.deploy.server.as_mut().filter(|server| server.observe.is_none());
        server
            .ok_or("[[signals]] needs [deploy.server] without a table observe")?
            .observe = Some(first.observe.clone());
    }
    let definition = Definition {
        name: file.name,
        description: file.description,
        failure_timeout: file.failure_timeout,
        programs: file.programs,
        options: file.options,
        promises: file.promises,
        raft: file.raft,
        belief: file.belief,
        marked_lines: file.marked_lines,
        hosts: file.hosts,
        signals: file.signals,
        membership: file.membership,
        register: file.register,
        resource: file.resource,
    };
    Ok((definition, file.deploy))
}

/// Checks the names and the declarations, from which a manifest is created.
pub(super) fn check_declarations(definition: &Definition, deploy: &Deploy) -> Result<(), String> {
    check_name("name", &definition.name)?;
    definition.programs.iter().try_for_each(programs::check)?;
    let prefix = definition.hosts.as_ref().and_then(|hosts| hosts.prefix);
    if prefix.is_some_and(|letter| !letter.is_ascii_lowercase() || letter == 'c') {
        return Err(
            "invalid prefix in [hosts]: expected a letter from a to z, other than the c of the candidates".into(),
        );
    } else if let Some(resource) = &definition.resource {
        ocf_resource::check(resource, definition, deploy)?;
    } else if (definition.hosts.is_some() || definition.membership.is_some()) && deploy.has_candidates() {
        return Err("[hosts] and [membership] need observed servers without candidates: remove them".into());
    }
    if let Some(requests) = &definition.register {
        Register::new(requests, str::to_string).map_err(|why| format!("[register]: {why}"))?;
        if deploy.has_candidates() || deploy.has_clients() {
            return Err("[register] needs observed servers without candidates and clients: remove it".into());
        }
    }
    for case in &definition.signals {
        signal::check(&case.observe, false).map_err(|why| format!("[[signals]]: {why}"))?;
    }
    let servers = deploy.server_system.as_deref().map(Selection::parse).transpose()?;
    let of_servers = servers.iter().flat_map(|selection| selection.service.options);
    let mut names: BTreeSet<_> = of_servers
        .chain(&RESERVED_OPTIONS)
        .map(|(name, _)| name.to_string())
        .collect();
    let of_programs = definition.programs.iter().map(programs::option_name);
    let of_programs = of_programs.filter(|name| !name.is_empty());
    for name in definition.options.keys().cloned().chain(of_programs) {
        check_name("option", &name)?;
        if !names.insert(name.clone()) {
            return Err(format!("the option {name} exists already: choose another name"));
        }
    }
    for (name, option) in &definition.options {
        if option.is_duration() && option.default.parse::<Nanos>().is_err() {
            return Err(format!(
                "the default '{}' of the option {name} is no duration: list its values, or set text = true",
                option.default
            ));
        }
    }
    for (guarantee, promise) in &definition.promises {
        let name = guarantee.name();
        if promise.source.trim().is_empty() {
            return Err(format!(
                "[promises.{name}] has an empty source: say who promises it, and where"
            ));
        } else if promise.within.is_some() && !TIMED.contains(guarantee) {
            return Err(format!("the guarantee {name} has no time bound: remove within"));
        }
    }
    Ok(())
}

/// Checks the expressions and the deployment with the default options. No program needs to be installed.
pub(super) fn check_defaults(system: DefinedSystem) -> Result<(), String> {
    // The hosts of this environment are not this machine, so no program is looked up.
    let plan = Plan::new(&system.definition.name, Environment::Ssh);
    CustomSystem.check_plan(&system.expand(&plan)?)?;
    let promises = system.promises_or_error(&plan, None)?;
    if let Some(membership) = &system.definition.membership {
        system.settings(&plan).selects(&membership.when)?;
    }
    system.coordinator(&plan)?;
    let is_timed = |promise: &&Promise| TIMED.contains(&promise.guarantee) && promise.holds != Holds::Never;
    let mut timed = promises.iter().filter(is_timed);
    match timed.find(|promise| promise.time_bound.is_none()) {
        Some(promise) => Err(format!(
            "the promise {} needs a time: set within, or failure-timeout",
            promise.guarantee.name()
        )),
        None => Ok(()),
    }
}

/// Names become parts of file names and of variables.
fn check_name(what: &str, name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match name.len() <= 40 && name.starts_with(char::is_lowercase) && name.chars().all(is_allowed) {
        true => Ok(()),
        false => Err(format!(
            "invalid {what} '{name}': expected 1 to 40 of a-z, 0-9 and '-', starting with a letter"
        )),
    }
}
