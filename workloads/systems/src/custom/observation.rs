//! Checks the tables `observe`, `[deploy.effects]` and `[deploy.workload]` of a plan, and derives their promises.
use super::deployment::hosts;
use crate::definitions::signal;
use crate::kubernetes;
use splitbrain_adapter::promises::{add_or_replace_promise, promise};
use splitbrain_core::deploy::{Deploy, Observe};
use splitbrain_core::plan::{Placement, Subject, Workload};
use splitbrain_core::sources::{Source, Sources};
use splitbrain_core::system::ProgramRequirement;
use splitbrain_core::{FaultKind, Guarantee, Holds, HostRole, HostSpec, Nanos, Plan, Promise, deploy};

pub(super) const CHANGEABLE: &str = "[deploy.promises] in the plan can change it";

pub(super) fn check_plan(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    let server = deploy.server.as_ref().and_then(|server| server.observe.as_ref());
    for (role, observe) in [("candidate", deploy.candidate.observe.as_ref()), ("server", server)] {
        let observe =
            observe.filter(|signal| plan.subject() != Subject::Database || Some(*signal) != deploy.judged_signal());
        let checked = observe.map_or(Ok(()), |observe| {
            let needs_no_signal = Sources::of(plan).has_job_rows || deploy.shape.is_some();
            signal::check(observe, needs_no_signal)
        });
        checked.map_err(|why| format!("[deploy.{role}.observe]: {why}"))?;
    }
    if deploy.has_candidates() && server.is_some_and(|observe| observe.work.is_some()) {
        return Err("the run judges the election of the candidates: remove work from [deploy.server.observe]".into());
    }
    check_effects(plan)?;
    let lacks_port = |host: &HostSpec| host.accepts_operations && !deploy.host_ports.contains_key(&host.name);
    let sources = deploy
        .judged_signal()
        .into_iter()
        .flat_map(|signal| signal.url.iter().chain(&signal.command));
    let mut sources = sources.chain(deploy.client.iter().map(|client| &client.url));
    if sources.any(|source| source.replace("${port}", "").contains("{port}"))
        && let Some(host) = hosts(plan).into_iter().find(lacks_port)
    {
        return Err(format!(
            "{{port}} has no value for {}: add it to host-ports in [deploy]",
            host.name
        ));
    }
    let Some(observe) = deploy.judged_signal() else {
        let needs_observer = [
            ("[deploy.workload]", deploy.workload.is_some()),
            ("setup in [deploy.candidate]", deploy.candidate.setup.is_some()),
            ("ready in [deploy.candidate]", deploy.candidate.ready.is_some()),
        ];
        return match needs_observer.iter().find(|(_, is_set)| *is_set) {
            Some((what, _)) => Err(format!(
                "{what} needs an observed program: add [deploy.candidate.observe]"
            )),
            None => Ok(()),
        };
    };
    if let Some(workload) = &deploy.workload {
        workload
            .rejected
            .as_ref()
            .map(|pattern| signal::compile("rejected", pattern))
            .transpose()?;
        if let Some(url) = &workload.url {
            signal::check_url(url, true).map_err(|why| format!("[deploy.workload]: {why}"))?;
        }
    }
    let has_register = deploy.has_clients() || plan.definition.iter().any(|definition| definition.register.is_some());
    let is_supported = plan.workload == Workload::Leadership || (plan.workload == Workload::Register && has_register);
    if !is_supported {
        let name = plan.workload.name();
        return Err(format!(
            "the workload {name} needs the candidate protocol: remove it, and use [deploy.workload] or [deploy.effects]"
        ));
    }
    let has_membership = plan.definition.iter().any(|definition| definition.membership.is_some());
    let has_commands = |kind| has_membership && kind == FaultKind::Membership;
    let mut kinds = plan.fault_kinds().into_iter();
    if let Some(kind) = kinds.find(|kind| kind.needed_operation().is_some() && !has_commands(*kind)) {
        let name = kind.name();
        return Err(format!("the fault {name} needs the candidate protocol: remove it"));
    }
    let promises_exclusion = deploy
        .promises
        .get(&Guarantee::Exclusion)
        .is_some_and(|holds| holds.0 != Holds::Never);
    if promises_exclusion && !observe.is_sampled() && observe.line_delay() > deploy::Observe::MAX_HOLD {
        return Err(
            "log lines with a delay above 300ms cannot prove exclusion: remove the promise, or use work".into(),
        );
    }
    Ok(())
}

fn check_effects(plan: &Plan) -> Result<(), String> {
    let Some(effects) = &plan.deploy.effects else {
        return Ok(());
    };
    let mut hosts = hosts(plan);
    // The channel to a host carries either the candidate protocol of the program, or the output of an observer.
    let is_free =
        |role| role == HostRole::Server || (role == HostRole::Candidate && plan.deploy.judged_signal().is_some());
    hosts.retain(|host| is_free(host.role));
    let names = hosts
        .iter()
        .map(|host| host.name.as_str())
        .collect::<Vec<_>>()
        .join(", ");
    match (effects.host(&hosts), &effects.on) {
        (Some(_), _) => Ok(()),
        (None, Some(on)) if !hosts.is_empty() => Err(format!(
            "invalid on = '{on}' in [deploy.effects]: expected one of {names}"
        )),
        (None, _) => Err("[deploy.effects] needs a server or an observed candidate to run its command".into()),
    }
}

/// Adapts the default promises of a candidate to an observed program, and adds those about work and effects.
pub(super) fn adapt_promises(plan: &Plan, promises: &mut Vec<Promise>) {
    use Guarantee::*;
    let deploy = &plan.deploy;
    let new = |guarantee, holds, reason: &str| promise(guarantee, holds, &format!("{reason}; {CHANGEABLE}"));
    if deploy.effects.is_some() || plan.orders_writes() {
        promises.push(new(
            OrderedEffects,
            Holds::Always,
            "the plan names the resource that the election protects",
        ));
    }
    let Some(observe) = deploy.judged_signal() else { return };
    promises.retain(|promise| ![TokenPerReign, TokensInRealTime].contains(&promise.guarantee));
    // Kubernetes replaces a killed container or a deleted pod at once, and it can lead before the run observes it.
    // So can the units of a machine that boots after a power cut.
    let progress = promises.iter_mut().find(|promise| promise.guarantee == Progress);
    let replacing = match plan.placement() {
        Placement::AttachedPods => &[FaultKind::Kill, FaultKind::Terminate][..],
        Placement::AttachedMachines => &[FaultKind::Disk],
        _ => &[],
    };
    if let Some(progress) = progress
        && !replacing.is_empty()
    {
        match &mut progress.holds {
            Holds::Unless(kinds) => kinds.extend(replacing),
            Holds::Always => progress.holds = Holds::Unless(replacing.into()),
            _ => {}
        }
    }
    if deploy.workload.is_some() {
        promises.push(new(
            DurableWrites,
            Holds::Always,
            "the command write has acknowledged each row",
        ));
    }
    let has_work = Sources::of(plan).work.is_some();
    if has_work {
        let holds = Holds::Unless(vec![FaultKind::Pause, FaultKind::Clock]);
        promises.push(new(
            ExclusiveWork,
            holds,
            "a lease protects work while processes and clocks run",
        ));
    }
    if let Some(step_down) = promises.iter_mut().find(|promise| promise.guarantee == StepDown) {
        let unawaited = observe.delay.unwrap_or(Nanos::ZERO) - deploy::Observe::MAX_HOLD;
        step_down.time_bound = step_down.time_bound.map(|bound| bound + unawaited);
    }
    // A program that waits for a dead connection logs nothing and does nothing.
    if deploy.effects.is_some() || (has_work && observe.elected.is_some()) {
        let reason = "the plan observes work or effects, so an old leader that does nothing is only a hazard";
        let is_derived = |guarantee| guarantee == FinalAgreement || !plan.options.contains_key(StepDown.name());
        for guarantee in [StepDown, FinalAgreement]
            .into_iter()
            .filter(|guarantee| is_derived(*guarantee))
        {
            if let Some(known) = promises.iter().find(|promise| promise.guarantee == guarantee) {
                let relaxed = Promise {
                    time_bound: known.time_bound,
                    ..new(guarantee, Holds::Never, reason)
                };
                add_or_replace_promise(promises, relaxed);
            }
        }
    }
}

/// Returns the program that the observer starts to read the signal, if it needs one.
pub(super) fn required_tool(plan: &Plan, observe: &Observe) -> Option<ProgramRequirement> {
    let has_api = plan.deploy.first_server(kubernetes::SERVICE.name).is_some();
    (observe.lease.is_some() && !has_api && plan.placement() != Placement::AttachedPods).then(|| ProgramRequirement {
        path: "kubectl".into(),
        remedy: "install kubectl, with which the observer reads the signal".into(),
        ..ProgramRequirement::default()
    })
}

/// Describes where the run reads who leads. Returns `None` for a program that implements the candidate protocol.
pub(crate) fn belief_source(deploy: &Deploy) -> Option<String> {
    let observe = deploy.judged_signal()?;
    let sources = Sources::of_deploy(deploy);
    if sources.leader == Some(Source::Clients) {
        return Some("the writes that each server acknowledges to the clients".into());
    }
    if sources.reign == Some(Source::Write) {
        let patterns = observe.write_patterns().join("' or '");
        return Some(format!("the accepted writes that match '{patterns}'"));
    }
    let effects = if sources.has_job_rows {
        deploy.effects.as_ref()
    } else {
        None
    };
    let places = [
        ("the log line", &observe.elected),
        ("the page", &observe.url),
        ("the command", &observe.command),
        ("the Lease", &observe.lease),
        ("the address", &observe.address.map(|address| address.to_string())),
        ("the work line", &observe.work),
        ("the job line", &observe.job),
        ("the load", &deploy.load),
        ("the shape", &deploy.shape.map(|shape| shape.name().into())),
        ("the effects", &effects.map(|effects| effects.command.clone())),
    ];
    places
        .iter()
        .find_map(|(kind, value)| Some(format!("{kind} '{}', read on each replica", value.as_ref()?)))
}
