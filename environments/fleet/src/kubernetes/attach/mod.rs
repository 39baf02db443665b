//! Attaches to the pods of a Deployment or a StatefulSet. Each replica is a host.
//!
//! The agent runs in an ephemeral container of the pod (`guest`). It shares only the network of the pod, so it survives
//! a restart of the tested container. A host whose pod is deleted continues with the pod that replaces it (`backend`).
//!
//! **Cleanup.** When its connection ends, an agent heals its pod and exits. Kubernetes cannot remove an ephemeral
//! container, so the pod lists it as terminated.
mod api_cut;
mod backend;
mod guest;
mod logs;
mod workload;

pub use workload::running_pods;

use crate::Fleet;
use crate::output::IsSignal;
use crate::user_containers::ContainerHosts;
use anyhow::{Context, Result, ensure};
use backend::AttachedPods;
use splitbrain_core::compose::ComposeContainer;
use splitbrain_core::environment::Kubernetes;
use splitbrain_host::backend::{HostBackend, HostBackendConfig};
use splitbrain_host::threads::map_concurrently;
use std::collections::BTreeMap;
use workload::Workload;

/// Starts an agent in the pod of each of `hosts`. `is_signal` is set if log lines decide who leads.
///
/// # Errors
/// Returns an error if the namespace has not opted in, or if another run uses a pod.
pub fn start(
    config: HostBackendConfig,
    settings: &Kubernetes,
    hosts: &[ComposeContainer],
    is_signal: Option<IsSignal>,
) -> Result<impl HostBackend + use<>> {
    ensure!(!settings.image.is_empty(), super::MISSING_IMAGE);
    let workload = Workload::open(settings)?;
    let (pods, cut) = (workload.pods()?, api_cut::impairment(&workload.kubectl)?);
    let find = |host: &ComposeContainer| {
        let pod = pods.iter().find(|pod| Some(pod.name()) == host.container.as_deref());
        let pod = pod.with_context(|| format!("the pod of {} has ended: start the run again", host.host))?;
        pod.check_unused().map(|()| (host.host, pod.clone()))
    };
    let pods = hosts.iter().map(find).collect::<Result<Vec<_>>>()?;
    let agents = guest::Agents::new(&workload, settings, &config)?;
    let remotes = map_concurrently(&pods, |(_, pod)| agents.add_to(pod));
    let fleet = Fleet::start(config, remotes.into_iter().collect::<Result<_>>()?, None)?;
    let pods = BTreeMap::from_iter(pods);
    Ok(ContainerHosts(AttachedPods::new(
        fleet, workload, agents, pods, cut, is_signal,
    )))
}
