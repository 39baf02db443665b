//! Checks whether the selected system and environment support a plan. A run starts only if these checks succeed.
use crate::backends::backend_for_environment;
use crate::error::Error;
use crate::harness::registry::Registry;
use crate::plans::fault_inputs::{
    fault_trigger_log_patterns, obstacle_to_points, obstacle_to_standby_check, plan_with_upgraded_servers,
};
use crate::plans::machine_plan;
use crate::runs::event_loop::create_history_header;
use splitbrain_adapter::System;
use splitbrain_core::fault::Target;
use splitbrain_core::mistyped;
use splitbrain_core::plan::{Placement, Storage, Workload};
use splitbrain_core::script::Condition;
use splitbrain_core::secrets::Secrets;
use splitbrain_core::system::Stdio;
use splitbrain_core::{ClusterLayout, FaultKind, HostRole, Name, Plan};
use splitbrain_live::LogPattern;
use splitbrain_nemesis::{InjectionSupport, Platform, host_support};
use splitbrain_protocols::registry::ProtocolKind;
use std::collections::BTreeSet;

impl Registry {
    /// Returns the system that a complete plan selects.
    ///
    /// # Errors
    /// Returns an error if the system or the environment does not support the plan. The message explains how to correct
    /// the plan.
    pub fn system_for_plan(&self, plan: &Plan) -> Result<Box<dyn System>, Error> {
        let system = self.system_of(plan)?;
        check(self, plan, system.as_ref()).map_err(|why| Error::usage_error(why).masked(&Secrets::from_plan(plan)))?;
        Ok(system)
    }
}

fn check(registry: &Registry, plan: &Plan, system: &dyn System) -> Result<(), String> {
    let name = &plan.system;
    if plan.placement() == Placement::Simulator && registry.protocol(name).is_none() {
        return Err(format!(
            "{name} cannot be simulated, because it is an installed program: use --env local"
        ));
    }
    if plan.placement() != Placement::Simulator && matches!(registry.protocol(name), Some(ProtocolKind::External(_))) {
        return Err(format!(
            "{name} runs only in the simulator, because the splitbrain binary does not contain it: use Environment::Sim"
        ));
    }
    let operations = system.manifest().operations;
    if let Some(op) = plan
        .workload
        .required_operations()
        .iter()
        .find(|op| !operations.contains(op) && !plan.deploy.has_clients())
    {
        let workload = plan.workload.name();
        let operations = operations.join(", ");
        return Err(format!(
            "{name} does not support the workload {workload}: it has no operation {op}, only {operations}"
        ));
    }
    if plan.storage == Storage::Guarded && !system.manifest().storages.contains(&Storage::Guarded) {
        let systems = registry.systems();
        let able = systems
            .iter()
            .filter(|s| s.manifest().storages.contains(&Storage::Guarded));
        let able: Vec<_> = able.map(|s| s.manifest().name).collect();
        return Err(format!(
            "{name} does not support --storage guarded: only {systems} do",
            systems = able.join(", ")
        ));
    }
    if plan.candidates > 0 && !system.hosts(plan).iter().any(|host| host.role == HostRole::Candidate) {
        return Err(format!(
            "{name} has no separate candidates: remove --candidates and use --nodes"
        ));
    }
    if plan.deploy.server_system.is_some() && !system.manifest().has_selectable_servers {
        return Err(format!(
            "{name} does not support --servers: use --nodes, and the options in `splitbrain list system {name}`"
        ));
    }
    splitbrain_systems::versions::check_installed(plan, &system.manifest())?;
    crate::plans::schedule::check(plan)?;
    machine_plan::check(plan)?;
    check_stonith(plan, system)?;
    check_faults(registry, plan, system)?;
    system.check_plan(plan)?;
    if let Some(upgraded) = plan_with_upgraded_servers(plan, system)? {
        let result = system.check_plan(&upgraded);
        result.map_err(|why| format!("invalid --upgrade-to: {why}"))?;
    }
    fault_trigger_log_patterns(plan, system)?;
    check_process_targets(plan, system)?;
    check_declarations(plan, system)?;
    // An added checker can judge any guarantee.
    match plan.deploy.promises.is_empty() || registry.has_added_checkers() {
        true => Ok(()),
        false => splitbrain_elections::check_promises(&create_history_header(plan, 0, system)),
    }
}

/// Checks the keys `triggers` and `variations`, also if this run does not use them.
fn check_declarations(plan: &Plan, system: &dyn System) -> Result<(), String> {
    for (trigger, line) in &plan.deploy.triggers {
        LogPattern::new(Condition::Event(*trigger), line).map_err(|why| format!("[deploy.triggers]: {why}"))?;
    }
    let known: Vec<_> = system.manifest().options.iter().map(|(name, _)| *name).collect();
    let mut varied = plan
        .deploy
        .variations
        .iter()
        .flatten()
        .flat_map(|options| options.keys());
    match varied.find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(format!(
            "unknown option '{name}' in variations: {}",
            mistyped::expected(name, known.iter().copied())
        )),
        None => Ok(()),
    }
}

/// Returns the names of the processes or units that a fault can target on `host`, or else on the hosts that can lead.
pub(crate) fn process_names(plan: &Plan, system: &dyn System, host: Option<Name>) -> BTreeSet<String> {
    let hosts = system.hosts(plan);
    let is_selected = |name| match host {
        Some(host) => host == name,
        None => hosts.iter().any(|spec| spec.name == name && spec.accepts_operations),
    };
    if plan.placement() == Placement::AttachedMachines {
        return machine_plan::process_names(plan, is_selected).into_iter().collect();
    }
    let specs = system
        .process_specs(plan, 0, &ClusterLayout::example(&hosts))
        .into_iter();
    // Observers and candidates cannot be targets, because they must answer requests.
    let specs = specs.filter(|spec| spec.is_under_test && spec.stdio == Stdio::Log && is_selected(spec.host));
    specs.map(|spec| spec.name).collect()
}

/// Checks fault targets such as `process:patroni@n1`. Returns an error if the host does not run the named process. The
/// rest of the plan must already be validated.
fn check_process_targets(plan: &Plan, system: &dyn System) -> Result<(), String> {
    for target in plan
        .fault_targets()
        .filter(|target| target.split_process_name().1.is_some())
    {
        let Target::Process(process, host) = target else {
            continue;
        };
        if plan.placement() == Placement::Simulator {
            return Err(format!(
                "target {target}: a simulated host has only one process: use host:NAME or leader"
            ));
        }
        let names = process_names(plan, system, *host);
        if names.is_empty() {
            return Err(format!(
                "target {target}: no such host with a server process: use host:NAME or leader"
            ));
        } else if !names.contains(process.as_str()) {
            let expected = mistyped::expected(process.as_str(), names.iter().map(AsRef::as_ref));
            return Err(format!("unknown process '{process}' in target {target}: {expected}"));
        }
    }
    Ok(())
}

/// Returns an error if the plan contains a fault that the environment cannot inject into the system.
///
/// Whether remote machines support the faults is checked later, after connecting to them.
fn check_faults(registry: &Registry, plan: &Plan, system: &dyn System) -> Result<(), String> {
    if plan.fault_kinds().contains(&FaultKind::Resign) && plan.workload == Workload::Lock {
        return Err("the workload lock releases the lock itself: remove the fault resign".to_string());
    }
    if plan.placement().has_containers_of_user() {
        crate::plans::compose_plan::check(plan)?;
    }
    if let Some(why) = obstacle_to_standby_check(plan, system)
        && plan.check_standbys == Some(true)
    {
        return Err(format!(
            "this run cannot check the standbys, because {why}: remove --check-standbys, and any promise standbys"
        ));
    }
    if plan.placement() == Placement::Simulator && plan.script.iter().any(|fault| fault.reject) {
        return Err(
            "the environment sim cannot reject packets: remove the key `reject`, or use --env local".to_string(),
        );
    }
    if let Some(why) = obstacle_to_points(plan.placement())
        && !plan.hosts.record_calls.is_empty()
    {
        return Err(format!("this run cannot record system calls: {why}"));
    }
    for kind in plan.fault_kinds() {
        let is_able = |system: &dyn System| {
            kind.needed_operation()
                .is_none_or(|operation| system.manifest().operations.contains(&operation))
        };
        if !is_able(system) {
            let mut systems = registry.systems();
            systems.retain(|system| is_able(system.as_ref()));
            let names = systems
                .iter()
                .map(|system| system.manifest().name)
                .collect::<Vec<_>>()
                .join(", ");
            return Err(format!(
                "{} does not support a {}: only {names} do",
                plan.system,
                kind.display_name()
            ));
        }
        let support = backend_for_environment(plan.environment).injection_support(kind);
        if let InjectionSupport::Unsupported(reason) = support {
            let fault = kind.display_name();
            let environment = plan.environment;
            return Err(format!(
                "the environment {environment} does not support a {fault}: {reason}"
            ));
        }
        if let InjectionSupport::RequiresDiskLayer { reason, .. } = support
            && !system.manifest().supports_disk_faults
        {
            let fault = kind.display_name();
            let environment = plan.environment;
            let name = &plan.system;
            return Err(format!(
                "{name} does not support a {fault} in the environment {environment}: {reason}"
            ));
        }
    }
    Ok(())
}

fn check_stonith(plan: &Plan, system: &dyn System) -> Result<(), String> {
    if plan.stonith.is_none() {
        return Ok(());
    }
    let has_storage = system.hosts(plan).iter().any(|host| host.role == HostRole::Storage);
    let resets = plan.ssh.reset_command.is_some();
    let problem = if !has_storage || plan.storage == Storage::Guarded {
        "--stonith protects the storage server, which this run does not use: select a system such as raft or \
         etcd-election, with --storage fenced or unfenced"
    } else if matches!(plan.workload, Workload::Lock | Workload::Register) {
        "--stonith needs the workload leadership, sequence or jobs"
    } else if resets && backend_for_environment(plan.environment).platform != Platform::Machine {
        "the key ssh.reset-command needs --env ssh or vagrant"
    } else if let Some(kind) = plan
        .fault_kinds()
        .into_iter()
        .find(|kind| resets && !host_support(*kind).with_resets)
    {
        &format!(
            "a reset would end {0} faults: remove the fault {0} or --reset-command",
            kind.name()
        )
    } else {
        return Ok(());
    };
    Err(problem.to_string())
}
