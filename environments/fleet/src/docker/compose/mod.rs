//! The `compose` environment: each container of the user's compose project is a host.
//!
//! ```text
//! control == exec == agent, observer      in a sidecar, which owns the network and the pid namespace
//!         == attach == the user's program  in its own container, which joins both namespaces
//! ```
//!
//! Docker Compose resolves the file, and starts a changed copy of the project under a name of the run (`model`). The
//! namespaces belong to the sidecar, so addresses and firewall rules survive a restart of the user's container. Control
//! sends the output of the container to the observer in the sidecar (`backend`).
//!
//! **Cleanup.** All containers, networks and volumes of the copy have the labels of the run, and are removed like those
//! of the environment `docker`. External networks and volumes, and bind mounts, have no such label.
//!
//! Caveat: the program is not pid 1 in its container.
mod backend;
mod command;
mod model;

pub use model::Project;

use super::cleanup::{self, Scope};
use super::container_run::ContainerRun;
use super::engine::Engine;
use super::sidecar::Sidecar;
use crate::Fleet;
use crate::output::Output;
use crate::user_containers::ContainerHosts;
use anyhow::{Result, anyhow};
use backend::ComposeHosts;
use command::ComposeCommand;
use model::{container_of, project_name, sidecar_of};
use splitbrain_core::compose::Compose;
use splitbrain_core::{Name, environment};
use splitbrain_host::backend::{HostBackend, HostBackendConfig};
use splitbrain_host::doctor::Check;
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::remote::Remote;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Seconds that the containers get to become healthy.
const WAIT_SECONDS: &str = "300";

/// Starts a copy of the project, and an agent beside each container. `sidecars` selects the image of the agents.
///
/// # Errors
/// Returns an error if the project does not become healthy. Everything that was created is then removed.
pub fn start(
    config: HostBackendConfig,
    settings: &Compose,
    sidecars: &environment::Docker,
) -> Result<impl HostBackend + use<>> {
    let (engine, project) = (Engine::connect()?, Project::read(settings)?);
    // An error is ignored, because old projects do not affect this run.
    let _ = cleanup::heal(&engine, Scope::EndedRuns);
    let compose = ComposeCommand::find(settings)?;
    if project.needs_build() {
        splitbrain_host::stderr_note!("building the images of {}", settings.file);
        compose.on_file(&["build"])?;
    }
    let run = ContainerRun::begin(engine, &config, sidecars)?;
    let name = project_name(&run.id);
    let (model, network) = project.copy_for_run(&name, &settings.containers, &run.image, &run.labels)?;
    compose.on_model(&model, &["create"])?;
    let hosts = || config.hosts.iter().map(|host| host.name);
    // The streams are attached before the start, so that no output is lost.
    let attach = |host| Ok((host, run.engine.output(&container_of(&name, host))?));
    let outputs: BTreeMap<Name, Output> = hosts().map(attach).collect::<Result<_>>()?;
    if let Err(error) = compose.on_model(&model, &["up", "--wait", "--wait-timeout", WAIT_SECONDS]) {
        let last_words = outputs
            .iter()
            .filter_map(|(host, output)| Some(format!("\n  {host}: {}", output.last_line()?)));
        return Err(anyhow!("{error:#}{}", String::from_iter(last_words)));
    }
    let sidecar = |host| {
        let sidecar = sidecar_of(&container_of(&name, host));
        let address = run.engine.address(&sidecar, &network)?;
        Ok(Arc::new(Sidecar::new(run.clone(), sidecar, address, ProcessIsolation::Sidecar)) as Arc<dyn Remote>)
    };
    let remotes = hosts().map(sidecar).collect::<Result<_>>()?;
    let bypass = config.fault_bypass;
    Ok(ContainerHosts(ComposeHosts::new(
        Fleet::start(config, remotes, None)?,
        run,
        outputs,
        bypass,
    )))
}

/// Checks whether Docker Compose is installed.
pub fn check_requirements() -> Check {
    const NAME: &str = "docker compose";
    match ComposeCommand::find(&Compose::default()) {
        Ok(compose) => Check::passed(NAME, &compose.version),
        Err(_) => Check::failed(NAME, "version 2 or later is not installed", command::REMEDY),
    }
}
