//! Finds and removes the containers, networks and images of ended runs.
//!
//! The control process is the `splitbrain` process that controls a run. If the control process ends normally, all
//! containers and networks of the run are removed. If the control process was killed, the docker engine removes only
//! the running containers. A separate cleanup process (`crate::guard`) then removes the rest: the run's network, the
//! built image, and containers that were never started.
//!
//! [`heal`] finds the remaining networks and containers by their docker labels. The label [`CONTROL`] identifies the
//! control process, so that [`heal`] can check whether this process still runs. A run that was started on another
//! machine counts as ended if none of its containers is running.
use super::engine::{Engine, id_of, is_conflict};
use super::image::{is_unnamed, short_id};
use crate::labels::{CONTROL, ControlProcess, ControlStatus, RUN};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// A container, network or image with the labels of splitbrain.
#[derive(Clone, Debug)]
struct Resource {
    kind: ResourceKind,
    id: String,
    name: String,
    run: String,
    /// Value of the docker label [`CONTROL`], which identifies the `splitbrain` process that created the resource.
    control: Option<String>,
    running: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// Runs whose controlling `splitbrain` process has ended.
    EndedRuns,
    /// Runs that have ended or appear to have ended. A run of unknown status is included if none of its containers is
    /// running. The status is unknown if the run's `splitbrain` process cannot be checked, for example because that
    /// process is on another machine.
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
    let current = ControlProcess::for_current_process()?;
    let all = list_resources(engine, RUN)?;
    remove_all(
        engine,
        select_leftovers(all, scope, |label| current.check_owner_status(label)),
    )
}

/// Removes all containers and networks of a run, and verifies that none is left.
pub(super) fn remove_run(engine: &Engine, run: &str) -> Result<()> {
    let label = format!("{RUN}={run}");
    let removed = list_resources(engine, &label).and_then(|resources| {
        remove_all(engine, resources)?;
        let left = list_resources(engine, &label)?;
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
pub(super) fn remove_container_of_run(engine: &Engine, name: &str, run: &str) -> Result<bool> {
    let Some(container) = engine.request_json_if_exists(&format!("GET /containers/{name}/json"), &[])? else {
        return Ok(true);
    };
    if container["Config"]["Labels"][RUN] != run {
        return Ok(false);
    }
    remove(engine, ResourceKind::Container, &id_of(&container)?)?;
    Ok(true)
}

fn remove_all(engine: &Engine, resources: Vec<Resource>) -> Result<Vec<String>> {
    for resource in &resources {
        remove(engine, resource.kind, &resource.id).with_context(|| format!("failed to remove the {resource}"))?;
    }
    Ok(resources.iter().map(Resource::to_string).collect())
}

/// Removes a container, network or image, and waits until it is gone. A running container is killed.
fn remove(engine: &Engine, kind: ResourceKind, id: &str) -> Result<()> {
    let (collection, query): (_, &[_]) = match kind {
        ResourceKind::Container => ("containers", &[("force", "true"), ("v", "true")]),
        ResourceKind::Network => ("networks", &[]),
        // Without `noprune`, the engine would also remove a base image that has no name.
        ResourceKind::Image => ("images", &[("noprune", "true")]),
    };
    match engine.request_json_if_exists(&format!("DELETE /{collection}/{id}"), query) {
        // The engine is already removing the container.
        Err(error) if kind == ResourceKind::Container && is_conflict(&error) => {
            engine.request_json_if_exists(&format!("POST /containers/{id}/wait"), &[("condition", "removed")])
        }
        result => result,
    }
    .map(drop)
}

/// Lists the resources with this label, in the order in which they must be removed: containers, then networks, then
/// images. An image comes before its parent image. Tagged images and their ancestors are not listed.
fn list_resources(engine: &Engine, label: &str) -> Result<Vec<Resource>> {
    let mut found = Vec::new();
    for (kind, request) in [
        (ResourceKind::Container, "GET /containers/json"),
        (ResourceKind::Network, "GET /networks"),
    ] {
        let listed = engine.list_resources_by_label(request, label, true)?;
        found.extend(listed.iter().filter_map(|listed| resource(kind, listed)));
    }
    let mut images = engine.list_resources_by_label("GET /images/json", label, true)?;
    while let Some(at) = images
        .iter()
        .position(|image| is_unnamed(image) && images.iter().all(|other| other["ParentId"] != image["Id"]))
    {
        found.extend(resource(ResourceKind::Image, &images.swap_remove(at)));
    }
    Ok(found)
}

/// Parses the engine's JSON description of a container, network or image. Returns `None` if the label [`RUN`] is
/// missing, because the resources of other programs must never be removed.
fn resource(kind: ResourceKind, listed: &Value) -> Option<Resource> {
    let label = |name: &str| listed["Labels"][name].as_str().map(String::from);
    let id = id_of(listed).ok()?;
    let name = listed["Names"][0].as_str().or(listed["Name"].as_str());
    let name = name.filter(|_| kind != ResourceKind::Image).unwrap_or(short_id(&id));
    Some(Resource {
        kind,
        name: name.trim_start_matches('/').to_string(),
        id,
        run: label(RUN)?,
        control: label(CONTROL),
        running: listed["State"] == "running",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
        let is_listed = |labels| resource(ResourceKind::Network, &json!({ "Id": "1f", "Labels": labels })).is_some();
        assert!(is_listed(json!({ RUN: "1" })));
        assert!(!is_listed(json!({ CONTROL: "1" })) && !is_listed(Value::Null));
    }
}
