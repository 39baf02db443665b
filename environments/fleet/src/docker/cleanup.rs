//! Finds and removes the containers, networks and images of ended runs.
//!
//! The control process is the `splitbrain` process that controls a run. If the control process ends normally, all
//! containers and networks of the run are removed. If the control process was killed, the docker engine removes the
//! running containers. The engine does not remove the run's network and the containers that were never started. The
//! guard process ([`super::guard`]) removes them, and the built image.
//!
//! [`heal`] finds the remaining networks and containers by their docker labels. The label [`CONTROL`] identifies the
//! control process, so that [`heal`] can check whether this process still runs. A run that was started on another
//! machine counts as ended if none of its containers is running.
use super::engine::{Engine, explain, is_conflict, is_not_found};
use super::image::{is_unnamed, short_id};
use crate::labels::{CONTROL, Control, ControlStatus, RUN, label_filter};
use anyhow::{Context, Result, bail, ensure};
use bollard::Docker;
use bollard::models::ContainerSummaryStateEnum;
use bollard::query_parameters::{
    InspectContainerOptions, ListContainersOptionsBuilder, ListImagesOptionsBuilder, ListNetworksOptionsBuilder,
    RemoveContainerOptionsBuilder, RemoveImageOptionsBuilder, WaitContainerOptionsBuilder,
};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::time::Duration;

/// Maximum time to list and remove the containers and networks of one run.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time to wait for a removal that is already in progress.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A container, network or image with the labels of splitbrain.
#[derive(Clone, Debug)]
struct Resource {
    kind: ResourceKind,
    id: String,
    name: String,
    run: String,
    /// Value of the docker label [`CONTROL`], which identifies the control process.
    control: Option<String>,
    running: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ResourceKind {
    Container,
    Network,
    Image,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ResourceKind::Container => "container",
            ResourceKind::Network => "network",
            ResourceKind::Image => "image",
        };
        write!(f, "{kind} {}", self.name)
    }
}

/// Selects the runs whose containers and networks are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Runs whose control process has ended.
    EndedRuns,
    /// Ended runs, and unknown runs without running containers. A run is unknown if its control process cannot be
    /// checked.
    EndedOrUnknownRuns,
}

fn select_leftovers(
    all: Vec<Resource>,
    scope: Scope,
    status: impl Fn(Option<&String>) -> ControlStatus,
) -> Vec<Resource> {
    let running_runs: BTreeSet<String> = all
        .iter()
        .filter(|resource| resource.running)
        .map(|resource| resource.run.clone())
        .collect();
    all.into_iter()
        .filter(|resource| match status(resource.control.as_ref()) {
            ControlStatus::Alive => false,
            ControlStatus::Dead => true,
            ControlStatus::Unknown => scope == Scope::EndedOrUnknownRuns && !running_runs.contains(&resource.run),
        })
        .collect()
}

/// Removes the containers and networks that remain from ended runs. Returns a description of each removed container
/// and network.
pub(super) fn heal(engine: &Engine, scope: Scope) -> Result<Vec<String>> {
    let current = Control::for_current_process()?;
    let docker = engine.docker();
    engine.run(CLEANUP_TIMEOUT, async move {
        let all = list_resources(&docker, RUN).await?;
        let leftovers = select_leftovers(all, scope, |label| current.status_of(label));
        remove_all(&docker, leftovers).await
    })
}

/// Removes all containers and networks of a run, and verifies that none is left.
pub(super) fn remove_run(engine: &Engine, run: &str) -> Result<()> {
    let (docker, label) = (engine.docker(), format!("{RUN}={run}"));
    let removed = engine.run(CLEANUP_TIMEOUT, async move {
        remove_all(&docker, list_resources(&docker, &label).await?).await?;
        let left = list_resources(&docker, &label).await?;
        let left: Vec<String> = left.iter().map(Resource::to_string).collect();
        ensure!(
            left.is_empty(),
            "these resources still exist after their removal: {resources}",
            resources = left.join(", ")
        );
        Ok(())
    });
    removed.with_context(|| {
        format!("failed to remove the containers and networks of run {run}: run `splitbrain heal` to remove them")
    })
}

/// Removes the container `name` if it belongs to `run`. Returns `false` if the container belongs to another run or
/// program.
pub(super) async fn remove_container_of_run(docker: &Docker, name: &str, run: &str) -> Result<bool> {
    let container = match docker.inspect_container(name, None::<InspectContainerOptions>).await {
        Err(error) if is_not_found(&error) => return Ok(true),
        container => container.map_err(explain)?,
    };
    let labels = container.config.and_then(|config| config.labels).unwrap_or_default();
    if labels.get(RUN).map(String::as_str) != Some(run) {
        return Ok(false);
    }
    remove_container(docker, &container.id.unwrap_or_default()).await?;
    Ok(true)
}

async fn remove_all(docker: &Docker, mut resources: Vec<Resource>) -> Result<Vec<String>> {
    // Containers are removed first, because the engine cannot remove a network that a container uses.
    resources.sort_by_key(|resource| resource.kind);
    let mut removed = Vec::new();
    for resource in &resources {
        match resource.kind {
            ResourceKind::Container => remove_container(docker, &resource.id).await,
            ResourceKind::Network => remove_network(docker, &resource.id).await,
            ResourceKind::Image => remove_image(docker, &resource.id).await,
        }
        .with_context(|| format!("failed to remove the {resource}"))?;
        removed.push(resource.to_string());
    }
    Ok(removed)
}

/// Kills a container, and waits until the engine has removed it.
async fn remove_container(docker: &Docker, id: &str) -> Result<()> {
    let options = RemoveContainerOptionsBuilder::default().force(true).v(true).build();
    match docker.remove_container(id, Some(options)).await {
        Ok(()) => return Ok(()),
        Err(error) if is_not_found(&error) => return Ok(()),
        // The engine is already removing the container.
        Err(error) if is_conflict(&error) => {}
        Err(error) => return Err(explain(error)),
    }
    let options = WaitContainerOptionsBuilder::default().condition("removed").build();
    let mut removed = docker.wait_container(id, Some(options));
    match tokio::time::timeout(REMOVAL_TIMEOUT, removed.next()).await {
        Ok(_) => Ok(()),
        Err(_) => bail!(
            "the docker engine did not finish the removal within {timeout} s",
            timeout = REMOVAL_TIMEOUT.as_secs()
        ),
    }
}

async fn remove_network(docker: &Docker, id: &str) -> Result<()> {
    match docker.remove_network(id).await {
        Err(error) if !is_not_found(&error) => Err(explain(error)),
        _ => Ok(()),
    }
}

async fn remove_image(docker: &Docker, id: &str) -> Result<()> {
    // Without `noprune`, the engine would also remove a base image that has no name.
    let options = RemoveImageOptionsBuilder::default().noprune(true).build();
    match docker.remove_image(id, Some(options), None).await {
        Err(error) if !is_not_found(&error) => Err(explain(error)),
        _ => Ok(()),
    }
}

/// Lists the images with this label, each before its parent. Images that a named image needs are not listed.
async fn list_images(docker: &Docker, label: &str) -> Result<Vec<Resource>> {
    let options = ListImagesOptionsBuilder::default()
        .all(true)
        .filters(&label_filter(label))
        .build();
    let images = docker.list_images(Some(options)).await.map_err(explain);
    let (mut images, mut found) = (images.context("failed to list the docker engine's images")?, Vec::new());
    while let Some(at) = images
        .iter()
        .position(|image| is_unnamed(image) && images.iter().all(|other| other.parent_id != image.id))
    {
        let image = images.swap_remove(at);
        let name = short_id(&image.id).to_string();
        found.extend(resource(
            ResourceKind::Image,
            Some(image.id),
            Some(name),
            Some(image.labels),
            false,
        ));
    }
    Ok(found)
}

async fn list_resources(docker: &Docker, label: &str) -> Result<Vec<Resource>> {
    let filters = label_filter(label);
    let options = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(&filters)
        .build();
    let containers = docker.list_containers(Some(options)).await.map_err(explain);
    let containers = containers.context("failed to list the docker engine's containers")?;
    let options = ListNetworksOptionsBuilder::default().filters(&filters).build();
    let networks = docker.list_networks(Some(options)).await.map_err(explain);
    let networks = networks.context("failed to list the docker engine's networks")?;
    let images = list_images(docker, label).await?;
    let containers = containers.into_iter().filter_map(|it| {
        let names = it.names.unwrap_or_default();
        let name = names.first().map(|name| name.trim_start_matches('/').to_string());
        let running = it.state == Some(ContainerSummaryStateEnum::RUNNING);
        resource(ResourceKind::Container, it.id, name, it.labels, running)
    });
    let networks = networks
        .into_iter()
        .filter_map(|it| resource(ResourceKind::Network, it.id, it.name, it.labels, false));
    Ok(containers.chain(networks).chain(images).collect())
}

/// Converts a container or network from the engine's list to a [`Resource`]. Returns `None` if the label [`RUN`] is
/// missing, because containers of other programs must never be removed.
fn resource(
    kind: ResourceKind,
    id: Option<String>,
    name: Option<String>,
    labels: Option<HashMap<String, String>>,
    running: bool,
) -> Option<Resource> {
    let mut labels: BTreeMap<String, String> = labels?.into_iter().collect();
    let id = id?;
    Some(Resource {
        kind,
        name: name.unwrap_or_else(|| id.clone()),
        id,
        run: labels.remove(RUN)?,
        control: labels.remove(CONTROL),
        running,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example(kind: ResourceKind, run: &str, control: &str, running: bool) -> Resource {
        Resource {
            kind,
            id: "id".into(),
            name: run.into(),
            run: run.into(),
            control: Some(control.into()),
            running,
        }
    }

    #[test]
    fn selects_resources_without_a_live_control() {
        let all = vec![
            example(ResourceKind::Container, "a", "alive", true),
            example(ResourceKind::Network, "a", "alive", false),
            example(ResourceKind::Network, "d", "dead", false),
            example(ResourceKind::Container, "d", "dead", true),
            example(ResourceKind::Network, "far", "unknown", false),
            example(ResourceKind::Container, "far", "unknown", true),
            example(ResourceKind::Network, "old", "unknown", false),
        ];
        let status = |label: Option<&String>| match label.map(String::as_str) {
            Some("alive") => ControlStatus::Alive,
            Some("dead") => ControlStatus::Dead,
            _ => ControlStatus::Unknown,
        };
        let selected = |scope| -> Vec<String> {
            let selected = select_leftovers(all.clone(), scope, status);
            selected.iter().map(Resource::to_string).collect()
        };
        assert_eq!(selected(Scope::EndedRuns), ["network d", "container d"]);
        assert_eq!(
            selected(Scope::EndedOrUnknownRuns),
            ["network d", "container d", "network old"]
        );
    }

    #[test]
    fn ignores_resources_without_the_run_label() {
        let labels = HashMap::from([(CONTROL.to_string(), "1".to_string())]);
        assert!(resource(ResourceKind::Network, Some("id".into()), None, Some(labels), false).is_none());
        assert!(resource(ResourceKind::Network, Some("id".into()), None, None, false).is_none());
    }
}
