//! Completes and checks a plan whose programs are systemd units that run already.
use crate::error::Error;
use splitbrain_core::deploy::{Deploy, DeployedProgram, Observe, SYSTEM_NAME};
use splitbrain_core::machines::process_of_unit;
use splitbrain_core::sources::has_key_group;
use splitbrain_core::{Environment, FaultKind, HostRole, Nanos, Plan};
use splitbrain_nemesis::host_support;
use std::collections::BTreeSet;

/// journald announces new lines every 250 ms, and they pass two more processes.
const JOURNAL_DELAY: Nanos = Nanos::secs(1);
/// Units without which the run could not reach or heal the machine.
const VITAL_UNITS: [&str; 6] = ["ssh", "sshd", "dbus", "networking", "NetworkManager", "systemd-*"];

/// Finds the machines, unless the plan has them already.
pub fn resolve(plan: &mut Plan) -> Result<(), Error> {
    if !plan.deploy.has_units() || !plan.deploy.targets.is_empty() {
        return Ok(());
    }
    check_keys(plan).map_err(Error::usage_error)?;
    let refused = |error: anyhow::Error| Error::usage_error(format!("{error:#}"));
    let mut deploy = plan.deploy.clone();
    deploy.targets = with_hosts!(splitbrain_remote::ssh::attach::targets(plan).map_err(refused))?;
    deploy.grace = deploy
        .grace
        .or(deploy.targets.iter().filter_map(|target| target.grace).max());
    observe_virtual_address(&mut deploy);
    for observe in deploy.programs_mut().filter_map(|program| program.observe.as_mut()) {
        if observe.log.is_none() && (observe.elected.is_some() || observe.work.is_some()) {
            observe.delay.get_or_insert(JOURNAL_DELAY);
        }
    }
    plan.set_deploy(deploy);
    Ok(())
}

/// Replaces the lines of keepalived with its address. A dead keepalived logs nothing, and its machine still answers.
fn observe_virtual_address(deploy: &mut Deploy) {
    let (role, program) = match deploy.has_candidates() {
        true => (HostRole::Candidate, Some(&mut deploy.candidate)),
        false => (HostRole::Server, deploy.server.as_mut()),
    };
    let judged = deploy.targets.iter().filter(|target| target.role == role);
    let addresses: Vec<_> = judged
        .map(|target| target.virtual_address)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect();
    let has_lines = |observe: &&mut Observe| observe.elected.as_ref().is_some_and(|line| !has_key_group(line));
    let observe = program.and_then(|program| program.observe.as_mut()).filter(has_lines);
    if let (Some(observe), [address @ Some(_)]) = (observe, &addresses[..])
        && observe.outlives != Some(false)
        && observe.address.is_none()
    {
        observe.address = *address;
        observe.elected = None;
        observe.deposed = None;
        observe.guessed = false;
        if observe.work.is_none() && observe.job.is_none() {
            observe.log = None;
            observe.delay = None;
        }
    }
}

/// Returns an error for a key that needs `units`, or that does not fit to them.
pub fn check(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    if deploy
        .programs()
        .any(|program| program.units.is_empty() && !program.machines.is_empty())
    {
        return Err("the key machines needs the key units: name the systemd units that run there".into());
    } else if deploy.restore.is_some() && !plan.placement().is_attached() && !deploy.has_units() {
        return Err("restore in [deploy] needs an attached cluster: each other run starts a new one".into());
    } else if !deploy.has_units() {
        return match deploy.systemd_restarts {
            true => Err("systemd-restarts needs the key units".into()),
            false => Ok(()),
        };
    }
    check_keys(plan)?;
    let has_role = |role| deploy.targets.iter().any(|target| target.role == role);
    match deploy.targets.len() {
        0 => Err("the plan is not complete: read it from a file, or complete it with the library".into()),
        _ if !plan.deploy.has_candidates() && has_role(HostRole::Candidate) => Err(
            "[deploy.candidate] has units, but no table observe: add it, or move the units to [deploy.server]".into(),
        ),
        _ if plan.deploy.has_candidates() && !has_role(HostRole::Candidate) => {
            Err("[deploy.candidate] needs the key units too".into())
        }
        _ => Ok(()),
    }
}

/// Makes the checks that need no machine.
fn check_keys(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    let mut logs = deploy
        .programs()
        .flat_map(|program| program.observe.as_ref()?.log.as_ref());
    let can_cut_power = plan.environment == Environment::Vagrant || plan.ssh.reset_command.is_some();
    let kinds = plan.fault_kinds();
    let problem = if !matches!(plan.environment, Environment::Ssh | Environment::Vagrant) {
        "the key units needs machines: add --env ssh or --env vagrant"
    } else if deploy.programs().any(DeployedProgram::describes_start)
        || deploy.server_system.is_some()
        || plan.system != SYSTEM_NAME
        || plan.nodes + plan.candidates > 0
    {
        "the machines have their programs: remove the system, the servers, the numbers of hosts, and the keys command, \
         files, ports, env, lists and logs"
    } else if plan.deploy.judged_signal().is_none() {
        "the plan does not say where a leader shows: add [deploy.server.observe] or [deploy.client], or run \
         `splitbrain init`"
    } else if logs.any(|log| !log.starts_with('/')) {
        "the key log needs the absolute path of the file on the machine"
    } else if let Some(kind) = kinds.iter().find(|kind| !host_support(**kind).on_attached_machines) {
        &format!(
            "the fault {} needs programs that the run has started: remove it",
            kind.name()
        )
    } else if plan.script.iter().any(|fault| fault.disk.is_some()) {
        "the only disk fault of an attached machine is a power cut: remove the key disk"
    } else if kinds.contains(&FaultKind::Disk) && !can_cut_power {
        "the fault disk cuts the power of an attached machine, which needs --reset-command or --env vagrant"
    } else {
        return deploy
            .programs()
            .flat_map(|program| &program.units)
            .try_for_each(|unit| check_unit(unit));
    };
    Err(problem.to_string())
}

fn check_unit(unit: &str) -> Result<(), String> {
    let stem = unit.strip_suffix(".service").unwrap_or(unit);
    let is_other_type = [".socket", ".target", ".timer", ".scope", ".slice", ".mount", ".path"]
        .iter()
        .any(|suffix| stem.ends_with(suffix));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ":_.@-\\".contains(c);
    if stem.is_empty() || stem.starts_with('-') || !stem.chars().all(is_plain) || is_other_type {
        return Err(format!(
            "invalid unit '{unit}': expected the name of a service, such as patroni"
        ));
    }
    match VITAL_UNITS
        .iter()
        .any(|vital| splitbrain_host::linux::wildcard::matches(vital, stem))
    {
        true => Err(format!(
            "the run needs {unit} to reach and heal the machine: remove it from units"
        )),
        false => Ok(()),
    }
}

/// Returns the names that the target `process:NAME` can have on the machines that `is_selected`.
pub fn process_names(plan: &Plan, is_selected: impl Fn(splitbrain_core::Name) -> bool) -> Vec<String> {
    let targets = plan.deploy.targets.iter().filter(|target| is_selected(target.host));
    let units = targets.flat_map(|target| &target.units);
    units.map(|unit| process_of_unit(unit).to_string()).collect()
}
