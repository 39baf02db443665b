//! Some faults need extra inputs, for example the log pattern that triggers the fault. This module derives these inputs
//! from the plan.
use splitbrain_adapter::{ParticipantKind, System};
use splitbrain_core::plan::{Placement, Subject, Workload};
use splitbrain_core::point::{CALLS_VARIABLE, Call, REACHED_LINE, RECORDED_CALLS_VARIABLE};
use splitbrain_core::script::{Condition, Trigger};
use splitbrain_core::sources::Sources;
use splitbrain_core::{Environment, Guarantee, Header, Holds, HostRole, Plan, ProcessSpec};
use splitbrain_live::LogPattern;
use splitbrain_search::Strategy;

/// Returns the search strategy that schedules faults based on the events and the timers of `system`.
pub fn guided_strategy(plan: &Plan, system: &dyn System) -> Strategy {
    Strategy::Guided {
        triggers: system.triggers(plan).into_iter().map(|(trigger, _)| trigger).collect(),
        server_timeout: system.server_timeout(plan),
    }
}

/// Returns a copy of the plan in which the servers run the upgraded binary (`--upgrade-to`). Returns `None` if the plan
/// has no upgrade.
///
/// # Errors
/// Returns an error if the servers of the system cannot be upgraded.
pub fn plan_with_upgraded_servers(plan: &Plan, system: &dyn System) -> Result<Option<Plan>, String> {
    let Some(path) = &plan.upgrade_to else { return Ok(None) };
    let manifest = system.manifest();
    let option = manifest
        .required_programs
        .first()
        .map_or("", |program| program.path_option);
    if manifest.participant_kind != ParticipantKind::Server || option.is_empty() {
        return Err(format!(
            "{} does not support --upgrade-to: select a system with observed servers, such as etcd or zookeeper",
            plan.system
        ));
    }
    let mut upgraded = plan.clone();
    upgraded.options.insert(option.to_string(), path.clone());
    Ok(Some(upgraded))
}

/// Returns the patterns that detect events in the logs. A pattern is included only if a fault in the plan needs it.
///
/// # Errors
/// Returns an error if a pattern is invalid, or if a fault depends on an event that the system cannot report.
pub fn fault_trigger_log_patterns(plan: &Plan, system: &dyn System) -> Result<Vec<LogPattern>, String> {
    let mut patterns = Vec::new();
    for condition in plan.trigger_conditions() {
        let regex = match &condition {
            Condition::Log(_) if plan.environment == Environment::Sim => {
                return Err(format!(
                    "when = \"{condition}\" needs an environment with hosts: simulated processes write no logs"
                ));
            }
            Condition::Log(regex) => Some(regex.as_str()),
            Condition::Event(Trigger::Point) if plan.point_calls().is_empty() => {
                return Err("the event point needs a fault point, which selects the system call: add one".into());
            }
            Condition::Event(Trigger::Point) => Some(REACHED_LINE),
            Condition::Event(trigger) => {
                check_trigger(*trigger, plan, system)?;
                let line = system.trigger_lines(plan).iter().find(|(event, _)| event == trigger);
                line.map(|(_, regex)| *regex)
            }
        };
        let pattern = regex.map(|regex| LogPattern::new(condition.clone(), regex));
        patterns.extend(pattern.transpose()?);
    }
    Ok(patterns)
}

/// Names the calls of the plan's points, and the recorded calls, in the variables of the tested processes, so that only
/// these processes get a filter. A built-in candidate is the only process of its host.
pub fn with_point_calls(plan: &Plan, mut processes: Vec<ProcessSpec>) -> Vec<ProcessSpec> {
    let variable = |name: &str, calls: &[Call]| {
        let names: Vec<_> = calls.iter().map(|call| call.name()).collect();
        (!names.is_empty()).then(|| (name.to_string(), names.join(",")))
    };
    let variables = [
        variable(CALLS_VARIABLE, &plan.point_calls().into_iter().collect::<Vec<_>>()),
        variable(RECORDED_CALLS_VARIABLE, &plan.hosts.record_calls),
    ];
    let tested: Vec<_> = processes
        .iter()
        .filter(|spec| spec.is_under_test)
        .map(|spec| spec.host)
        .collect();
    for spec in &mut processes {
        if spec.is_under_test || !tested.contains(&spec.host) {
            spec.env.extend(variables.iter().flatten().cloned());
        }
    }
    processes
}

/// Returns why the processes of a run cannot get the filter for system calls, or `None` if they can.
pub fn obstacle_to_points(placement: Placement) -> Option<&'static str> {
    match placement {
        Placement::Simulator => Some("simulated processes make no system calls; use --env local"),
        Placement::AttachedMachines => {
            Some("systemd starts your program; describe it with the key command instead of units")
        }
        _ if placement.has_containers_of_user() => {
            Some("the container engine starts your program; describe it in [deploy], and use --env local or docker")
        }
        _ => None,
    }
}

/// Returns why a run cannot check that each candidate takes over, or `None` if it can.
pub fn obstacle_to_standby_check(plan: &Plan, system: &dyn System) -> Option<&'static str> {
    let hosts = system.hosts(plan);
    let has_candidates = hosts
        .iter()
        .any(|host| host.role == HostRole::Candidate && host.accepts_operations);
    if !has_candidates || hosts.iter().all(|host| host.role != HostRole::Server) {
        Some("it kills all candidates but one, so it needs candidates with separate servers")
    } else if plan.deploy.quorum == Some(true) {
        Some("the last member would have no majority")
    } else if !Sources::of(plan).has_one_leader() {
        Some("it needs one leader for the whole cluster, and this plan has keys, holders or only jobs")
    } else if plan.subject() == Subject::Database {
        Some("only the clients show who leads, and they have stopped by then")
    } else if matches!(plan.workload, Workload::Lock | Workload::Register) {
        Some("the candidates of this workload do not campaign by themselves")
    } else if plan.stonith.is_some() {
        Some("a new leader would wait for the fencing device")
    } else {
        None
    }
}

fn check_trigger(trigger: Trigger, plan: &Plan, system: &dyn System) -> Result<(), String> {
    let known: Vec<_> = system
        .triggers(plan)
        .into_iter()
        .map(|(trigger, _)| trigger.name())
        .collect();
    let event = trigger.name();
    let system = &plan.system;
    let list = known.join(", ");
    match plan
        .fault_targets()
        .find(|target| target.needed_event() == Some(trigger))
    {
        _ if known.contains(&event) => Ok(()),
        Some(target) => Err(format!(
            "target {target} needs the event {event}, which {system} does not report in this run: use another target"
        )),
        None => Err(format!(
            "a fault needs the event {event}, which {system} does not report in this run: use one of {list}"
        )),
    }
}

/// Withdraws the promises that systems have made since release 0.2.0. A targeted schedule avoids the faults that void
/// a promise, so a new promise would change the faults that a seed draws in `run --targeted`.
pub(crate) fn without_later_promises(mut header: Header) -> Header {
    let system = header.plan.system.as_str();
    for promise in &mut header.promises {
        let is_later = match promise.guarantee {
            Guarantee::LinearizableWrites | Guarantee::IsolatedWrites => true,
            Guarantee::Exclusion => ["patroni", "curator-latch", "curator-selector"].contains(&system),
            _ => false,
        };
        if is_later {
            promise.holds = Holds::Never;
        }
    }
    header
}
