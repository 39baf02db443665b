//! Completes and checks a plan whose hosts are the user's containers or pods.
#[cfg(feature = "hosts")]
mod engine;

use crate::error::Error;
use crate::plans::text_file;
use splitbrain_core::compose::{Compose, ComposeContainer};
use splitbrain_core::deploy::{DeployedProgram, Observe};
use splitbrain_core::mistyped;
use splitbrain_core::plan::Placement;
use splitbrain_core::{Environment, FaultKind, HostRole, Name, Nanos, Plan};
use splitbrain_nemesis::host_support;
use splitbrain_runner::run_store::{MATRIX_FOLDER, SEARCHES_FOLDER, SWEEPS_FOLDER};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Plan that belongs to the compose file in the same folder.
const PLAN_BESIDE: &str = "splitbrain.toml";
/// Two replicas may elect with a third host that has another program.
const MIN_MEMBERS: usize = 3;
const POD_LOG_DELAY: Nanos = Nanos::secs(2);
/// Folders of the store that do not hold the runs of a plan.
const STORE_FOLDERS: [&str; 5] = ["corpus", "init", MATRIX_FOLDER, SEARCHES_FOLDER, SWEEPS_FOLDER];

/// Returns `true` if `path` has the extension of a compose file.
pub fn is_compose_file(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// Returns the plan beside `file`, if this is a compose file that has one.
pub fn plan_beside(file: &Path) -> Option<PathBuf> {
    Some(file.with_file_name(PLAN_BESIDE)).filter(|beside| is_compose_file(file) && beside.is_file())
}

/// Returns the text of the plan for a compose file: its key `x-splitbrain`, the plan beside it, or a plan without a
/// signal.
pub fn plan_text(file: &Path, max_megabytes: u64) -> Result<String, Error> {
    let settings = Compose {
        file: file.display().to_string(),
        ..Compose::default()
    };
    let beside = file.with_file_name(PLAN_BESIDE);
    let embedded: Option<serde_json::Value> = match with_hosts!(engine::embedded_plan(&settings).map_err(refused)) {
        Ok(embedded) => embedded,
        // The plan may have the variables or the files without which the project is invalid.
        Err(_) if beside.is_file() => None,
        Err(error) => return Err(error),
    };
    match embedded {
        Some(plan) => toml::to_string(&plan).map_err(|e| format!("x-splitbrain in {} is no plan: {e}", file.display())),
        None if beside.is_file() => {
            text_file::read(&beside, max_megabytes).map_err(|why| format!("failed to read {}: {why}", beside.display()))
        }
        None => Ok("environment = \"compose\"".to_string()),
    }
    .map_err(Error::usage_error)
}

/// Derives the hosts from the running containers, or else from the compose file unless the plan has them already.
pub fn resolve(plan: &mut Plan) -> Result<(), Error> {
    match plan.environment {
        _ if plan.compose.attach.is_none() => {}
        Environment::Local | Environment::Compose => plan.environment = Environment::Compose,
        other => {
            return Err(Error::usage_error(format!(
                "the key compose.attach needs the environment compose, not {other}"
            )));
        }
    }
    if plan.kubernetes.selector.is_some() && plan.placement() != Placement::AttachedPods {
        return Err(Error::usage_error("the key kubernetes.selector needs --env kubernetes"));
    }
    let is_resolved = !plan.compose.containers.is_empty() && !plan.placement().is_attached();
    if !plan.placement().has_containers_of_user() || is_resolved {
        return Ok(());
    }
    let mut compose = plan.compose.clone();
    let (project, replicas): (Option<String>, Vec<Replica>) =
        with_hosts!(engine::replicas(plan, &mut compose).map_err(refused))?;
    let mut services = BTreeMap::new();
    for replica in &replicas {
        *services.entry(replica.service.as_str()).or_insert(0) += 1;
    }
    if plan.deploy.quorum.is_some()
        && !plan.deploy.has_candidates()
        && compose.candidates.is_none()
        && let Some(members) = members_beside_others(&replicas)
    {
        compose.candidates = Some(members);
        plan.deploy.candidate = plan.deploy.server.take().unwrap_or_default();
    }
    let candidates = candidate_services(plan, &compose, &services)?;
    compose.containers.clear();
    compose.restarting.clear();
    if plan.name == splitbrain_core::deploy::SYSTEM_NAME
        && let Some(project) = project
    {
        plan.name = plan_name(&project);
        compose.project = Some(plan.name.clone());
    }
    for replica in &replicas {
        let number = (services[replica.service.as_str()] > 1).then_some(replica.number);
        let host = host_name(&replica.service, number, &compose.containers);
        compose.restarting.extend(replica.has_restart_policy.then_some(host));
        compose.containers.push(ComposeContainer {
            host,
            service: replica.service.clone(),
            role: match candidates.contains(&replica.service) {
                true => HostRole::Candidate,
                false => HostRole::Server,
            },
            container: replica.container.clone(),
            hostname: replica.hostname.clone(),
        });
    }
    compose
        .containers
        .sort_by_key(|container| container.role == HostRole::Candidate);
    let mut deploy = plan.deploy.clone();
    let judged = replicas
        .iter()
        .filter(|replica| candidates.is_empty() || candidates.contains(&replica.service));
    deploy.grace = deploy.grace.or(judged.filter_map(|replica| replica.grace).max());
    let containers = &compose.containers;
    if let Some(on) = deploy.effects.as_mut().and_then(|effects| effects.on.as_mut())
        && let Some(container) = containers.iter().find(|container| container.service == *on)
    {
        *on = container.host.to_string();
    }
    plan.compose = compose;
    // A line passes through the engine, or through the kubelet and the API server, and through the control process.
    let delay = if plan.placement() == Placement::AttachedPods {
        POD_LOG_DELAY
    } else {
        Observe::MAX_HOLD
    };
    let signals = deploy.programs_mut().filter_map(|program| program.observe.as_mut());
    for observe in signals.filter(|observe| observe.elected.is_some() || observe.work.is_some()) {
        observe.delay.get_or_insert(delay);
    }
    plan.set_deploy(deploy);
    Ok(())
}

/// Returns the plan without the hosts of the services that have turned out to be `jobs`.
pub fn without_jobs(plan: &Plan, jobs: &[String]) -> Plan {
    let mut plan = plan.clone();
    plan.compose.jobs.get_or_insert_default().extend_from_slice(jobs);
    plan.compose
        .containers
        .retain(|container| !jobs.contains(&container.service));
    plan
}

/// Returns `true` if only a start of the project can tell whether all hosts of the resolved plan keep running.
pub fn may_have_jobs(plan: &Plan) -> bool {
    let has_doubt: Result<bool, Error> = match plan.placement() {
        Placement::ComposeProject => with_hosts!(engine::may_have_jobs(&plan.compose).map_err(refused)),
        _ => Ok(false),
    };
    has_doubt == Ok(true)
}

/// Returns the image and the start of each container of the resolved plan. Both are empty for a running container.
pub fn programs(plan: &Plan) -> Result<Vec<(String, String)>, Error> {
    match plan.placement() {
        Placement::ComposeProject => with_hosts!(engine::programs(&plan.compose).map_err(refused)),
        _ => Ok(vec![Default::default(); plan.compose.containers.len()]),
    }
}

fn refused(error: anyhow::Error) -> Error {
    Error::usage_error(format!("{error:#}"))
}

struct Replica {
    service: String,
    number: u64,
    container: Option<String>,
    hostname: Option<String>,
    has_restart_policy: bool,
    grace: Option<Nanos>,
    /// Equal for the replicas of one program. It is empty for a running container.
    program: String,
}

/// Returns the services of the members, if each other service is the only one with its program. These elect nothing.
fn members_beside_others(replicas: &[Replica]) -> Option<String> {
    let is_replicated = |own: &&Replica| replicas.iter().filter(|other| other.program == own.program).count() > 1;
    let members: Vec<_> = replicas.iter().filter(is_replicated).collect();
    let has_one_program = members.iter().all(|member| member.program == members[0].program);
    let mut services: Vec<_> = members.iter().map(|member| member.service.as_str()).collect();
    services.dedup();
    (has_one_program && (MIN_MEMBERS..replicas.len()).contains(&members.len())).then(|| services.join(","))
}

/// Returns the services of the candidates. The list is empty if the servers elect among themselves.
fn candidate_services(plan: &Plan, compose: &Compose, services: &BTreeMap<&str, u64>) -> Result<Vec<String>, Error> {
    let known: Vec<_> = services.keys().copied().collect();
    let Some(named) = &compose.candidates else {
        let replicated = services
            .iter()
            .filter(|(_, count)| **count > 1 && plan.deploy.has_candidates());
        return Ok(replicated.map(|(name, _)| (*name).to_string()).collect());
    };
    let named: Vec<_> = named.split(',').map(|name| name.trim().to_string()).collect();
    match named.iter().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(Error::usage_error(format!(
            "unknown service '{name}' in [compose]: {}",
            mistyped::expected(name, known.iter().copied())
        ))),
        None => Ok(named),
    }
}

/// Returns the name of a project as the name of a plan.
fn plan_name(project: &str) -> String {
    let plain = project
        .to_ascii_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let is_usable = plain.starts_with(char::is_alphabetic) && !STORE_FOLDERS.contains(&plain.as_str());
    let name = if is_usable { plain } else { format!("project-{plain}") };
    format!("{name:.40}")
}

/// Returns the name of a service as the name of a host, for example `my-app-2` for the second replica of `My_App`.
fn host_name(service: &str, replica: Option<u64>, taken: &[ComposeContainer]) -> Name {
    let numbers = replica.is_none().then_some(None).into_iter();
    let numbers = numbers.chain((replica.unwrap_or(2)..).map(Some));
    let is_free = |name: &Name| taken.iter().all(|container| container.host != *name);
    let mut names = numbers.map(|number| Name::resembling(service, number));
    names.find(is_free).expect("the numbers do not end")
}

/// Returns an error if the plan has a setting that the compose file replaces, or that a container does not support.
pub fn check(plan: &Plan) -> Result<(), String> {
    let deploy = &plan.deploy;
    let sets_program = |program: &DeployedProgram| {
        program.describes_start() || program.observe.iter().any(|observe| observe.log.is_some())
    };
    let has_role = |role| plan.compose.containers.iter().any(|container| container.role == role);
    let problem = if deploy.programs().any(sets_program)
        || deploy.server_system.is_some()
        || plan.system != splitbrain_core::deploy::SYSTEM_NAME
        || plan.nodes + plan.candidates > 0
        || !plan.hosts.mounts.is_empty()
    {
        "the containers have their programs: remove the system, the servers, the numbers of hosts, the mounts, \
         and the keys command, files, ports, env, lists, log and logs"
    } else if let Some(problem) = obstacle_to_attaching(plan) {
        return Err(problem);
    } else if plan
        .fault_targets()
        .any(|target| target.split_process_name().1.is_some())
    {
        "a fault hits a whole container: use the target host:NAME or leader"
    } else if deploy.judged_signal().is_none() {
        match plan.compose.file.as_str() {
            "" => {
                "the plan does not say where a leader shows: add [deploy.candidate.observe], see `splitbrain man plan`"
            }
            file => &format!("the plan does not say where a leader shows: run `splitbrain init {file}`"),
        }
    } else if deploy.has_candidates() != has_role(HostRole::Candidate) {
        "[deploy.candidate.observe] and candidates in [compose] belong together; if all services elect among \
         themselves, use only [deploy.server.observe]"
    } else {
        return Ok(());
    };
    Err(problem.to_string())
}

fn obstacle_to_attaching(plan: &Plan) -> Option<String> {
    let names = |is_wanted: &dyn Fn(&FaultKind) -> bool| {
        FaultKind::families()
            .filter(|kind| is_wanted(kind))
            .map(|kind| kind.name())
            .collect::<Vec<_>>()
    };
    let works_in_pods = |kind: &FaultKind| host_support(*kind).in_attached_pods;
    let needs_own_copy = |kind: &FaultKind| !host_support(*kind).in_attached_containers;
    let has_address = |text: &&String| text.contains("{ip}") || text.contains("{ip:");
    match plan.placement() {
        Placement::AttachedPods if !plan.fault_kinds().iter().all(works_in_pods) => Some(format!(
            "running pods support the faults {}: remove the others",
            names(&works_in_pods).join(", ")
        )),
        Placement::AttachedContainers if plan.fault_kinds().iter().any(needs_own_copy) => Some(format!(
            "the faults {} need containers that the run has started: remove them, or do not attach",
            names(&needs_own_copy).join(" and ")
        )),
        Placement::AttachedPods | Placement::AttachedContainers if plan.deploy.templates().iter().any(has_address) => {
            Some(
                "a restart can change the address of an attached container: replace {ip} with 127.0.0.1 or a name"
                    .into(),
            )
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_gives_a_valid_name_that_no_command_uses() {
        let names = ["my_shop", "3scale", "matrix", &"x".repeat(50)].map(plan_name);
        assert_eq!(names, ["my-shop", "project-3scale", "project-matrix", &"x".repeat(40)]);
    }

    #[test]
    fn only_a_program_that_runs_once_beside_three_members_is_no_member() {
        let members = |programs: &str| {
            let replica = |(number, program): (u64, char)| Replica {
                service: format!("{program}{number}"),
                number,
                container: None,
                hostname: None,
                has_restart_policy: false,
                grace: None,
                program: program.into(),
            };
            members_beside_others(&(1..).zip(programs.chars()).map(replica).collect::<Vec<_>>())
        };
        assert_eq!(members("dnnnp").unwrap(), "n2,n3,n4");
        assert_eq!(["nnn", "nna", "nnndd", "abc"].map(members), [None, None, None, None]);
    }

    #[test]
    fn long_and_unusual_names_of_services_stay_distinct() {
        let mut taken = Vec::new();
        for (service, replica) in [
            ("My_App", Some(2)),
            ("3scale", None),
            ("a-very-long-service-a", None),
            ("a-very-long-service-b", None),
        ] {
            let host = host_name(service, replica, &taken);
            taken.push(ComposeContainer {
                host,
                service: service.into(),
                role: HostRole::Server,
                container: None,
                hostname: None,
            });
        }
        let names = taken.iter().map(|container| container.host.as_str());
        assert!(names.eq(["my-app-2", "s3scale", "a-very-long-ser", "a-very-long-s-2"]));
    }
}
