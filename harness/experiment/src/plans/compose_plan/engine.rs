//! Asks Compose, the container engine or the cluster for the user's replicas.
use super::Replica;
use splitbrain_core::Plan;
use splitbrain_core::compose::Compose;
use splitbrain_core::plan::Placement;
use splitbrain_remote::docker::attach::{RunningContainer, grace_of_container, running_containers};
use splitbrain_remote::docker::compose::Project;
use splitbrain_remote::kubernetes::attach::running_pods;

/// Returns the key `x-splitbrain` of a compose file.
pub(super) fn embedded_plan(settings: &Compose) -> anyhow::Result<Option<serde_json::Value>> {
    Ok(Project::of(settings)?.embedded_plan())
}

pub(super) fn programs(settings: &Compose) -> anyhow::Result<Vec<(String, String)>> {
    let project = Project::of(settings)?;
    Ok(settings
        .containers
        .iter()
        .map(|container| project.program(&container.service))
        .collect())
}

pub(super) fn may_have_jobs(settings: &Compose) -> anyhow::Result<bool> {
    let project = Project::of(settings)?;
    Ok(settings
        .containers
        .iter()
        .any(|container| project.may_end(&container.service, settings)))
}

/// Returns the name of the project, if the replicas belong to one, and the replicas. Completes the file of `compose`.
pub(super) fn replicas(plan: &Plan, compose: &mut Compose) -> anyhow::Result<(Option<String>, Vec<Replica>)> {
    match &plan.compose.attach {
        Some(selector) => Ok((
            (!selector.contains('=')).then(|| selector.clone()),
            running_replicas(selector)?,
        )),
        None if plan.placement() == Placement::AttachedPods => Ok((None, pod_replicas(plan)?)),
        None => written_replicas(compose).map(|(name, replicas)| (Some(name), replicas)),
    }
}

fn running_replicas(selector: &str) -> anyhow::Result<Vec<Replica>> {
    let replica = |found: RunningContainer| {
        Ok(Replica {
            grace: grace_of_container(&found.name)?,
            service: found.service,
            number: found.number,
            container: Some(found.name),
            hostname: Some(found.hostname),
            has_restart_policy: false,
            program: String::new(),
        })
    };
    running_containers(selector)?.into_iter().map(replica).collect()
}

/// The name of a pod changes when it is replaced, so the hosts have numbers.
fn pod_replicas(plan: &Plan) -> anyhow::Result<Vec<Replica>> {
    let replica = |(number, (name, grace))| Replica {
        grace,
        service: "pod".into(),
        number,
        container: Some(name),
        hostname: None,
        has_restart_policy: false,
        program: String::new(),
    };
    Ok((1..).zip(running_pods(&plan.kubernetes)?).map(replica).collect())
}

/// Returns the name of the project, and its replicas.
fn written_replicas(settings: &mut Compose) -> anyhow::Result<(String, Vec<Replica>)> {
    if settings.file.is_empty() {
        settings.file = Project::file_in(&settings.env).unwrap_or_default();
    }
    anyhow::ensure!(
        !settings.file.is_empty(),
        "the environment compose needs containers: give a compose file as the plan, or use --attach"
    );
    settings.file = std::path::absolute(&settings.file)?.display().to_string();
    let project = Project::of(settings)?;
    let mut replicas = Vec::new();
    for (service, count) in project.hosts(settings)? {
        replicas.extend((1..=count).map(|number| Replica {
            service: service.to_string(),
            number,
            container: None,
            hostname: project.hostname(service),
            has_restart_policy: project.has_restart_policy(service),
            grace: Some(project.grace(service)),
            program: project.kind_of_program(service),
        }));
    }
    Ok((project.name().to_string(), replicas))
}
