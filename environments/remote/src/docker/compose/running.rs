//! Starts the copy of a project, and then the agents of its hosts.
use super::backend::ComposeHosts;
use super::border::{self, Border};
use super::command::ComposeCommand;
use super::gates::{self, Gatekeeper, Obstacle};
use super::hooks::Hooks;
use super::host::Host;
use super::model::{CopyInputs, container_of, project_name, sidecar_of, sidecars_with_fixed_address};
use super::project::Project;
use super::startup::{self, Container, Startup};
use super::taps::Tapped;
use super::visitor::Visitor;
use super::{mounts, outside, sharing, subnets};
use crate::RemoteCluster;
use crate::docker::cleanup::{self, Scope};
use crate::docker::container_run::ContainerRun;
use crate::docker::engine::Engine;
use crate::docker::give_back::turn_off_restarts;
use crate::docker::sidecar::Sidecar;
use crate::notes::note_once;
use crate::output::Output;
use crate::user_containers::ContainerHosts;
use anyhow::{Context, Result, anyhow, ensure};
use bollard::query_parameters::InspectImageOptions;
use serde_json::Value;
use splitbrain_core::compose::{Compose, ComposeContainer, Refusal};
use splitbrain_core::{HostRole, Name, environment};
use splitbrain_host::backend::{HostBackend, HostBackendConfig};
use splitbrain_host::clock::pace::gate;
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::linux::threads::map_concurrently;
use splitbrain_host::network::stand_in;
use splitbrain_host::network::tls::Credentials;
use splitbrain_host::remote::Remote;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A copy of a project whose containers run. Dropping this value removes it.
pub struct RunningProject {
    run: Arc<ContainerRun>,
    project: Project,
    /// Network that all sidecars share.
    network: String,
    /// The containers that have not ended.
    containers: Vec<Container>,
    /// Output of the first start of each container that belongs to a host.
    outputs: Mutex<BTreeMap<String, Output>>,
    jobs: Vec<String>,
    /// One for each host, if the containers have gates.
    gatekeepers: Mutex<Vec<Gatekeeper>>,
    obstacle_to_speed: Option<String>,
    refusals: Mutex<Option<Receiver<Refusal>>>,
    /// The keys of the plan and of the project.
    pub credentials: Credentials,
}

impl RunningProject {
    /// Reads the project, and returns an error if its copy could affect the machine.
    pub fn check(settings: &Compose) -> Result<Project> {
        let project = Project::of(settings)?;
        sharing::check(&project.0, settings)?;
        Ok(project)
    }

    /// Starts a copy of the project, and waits until it is healthy and its jobs have ended. `sidecars` selects the
    /// image of the agents. The packets of the hosts `tapped` are kept for their taps. If the run skips time, but the
    /// containers cannot be traced, the project starts again as it is.
    ///
    /// # Errors
    /// Returns an error if the project does not start. Everything that was created is then removed.
    pub fn start(
        config: &HostBackendConfig,
        settings: &Compose,
        sidecars: &environment::Docker,
        tapped: &Tapped,
        stand_in: Option<&stand_in::Settings>,
        was_interrupted: &(dyn Fn() -> bool + Sync),
    ) -> Result<Self> {
        let goes_on = || {
            ensure!(!was_interrupted(), "the start of the project was interrupted");
            Ok(())
        };
        let start =
            |has_gates| RunningProject::start_once(config, settings, sidecars, tapped, stand_in, has_gates, &goes_on);
        match start(config.skips_time) {
            Err(error) if error.is::<Obstacle>() => Ok(RunningProject {
                obstacle_to_speed: Some(error.to_string()),
                ..start(false)?
            }),
            started => started,
        }
    }

    /// With `has_gates`, pacers trace the containers.
    fn start_once(
        config: &HostBackendConfig,
        settings: &Compose,
        sidecars: &environment::Docker,
        tapped: &Tapped,
        stand_in: Option<&stand_in::Settings>,
        has_gates: bool,
        goes_on: &(dyn Fn() -> Result<()> + Sync),
    ) -> Result<Self> {
        let engine = Engine::connect()?;
        let mut project = RunningProject::check(settings)?;
        let tapped = tapped.with_keys_of(&mut project.0);
        sharing::make_private(&mut project.0, settings)
            .into_iter()
            .for_each(note_once);
        outside::check(&project.0, settings, stand_in)?;
        // An error is ignored, because old projects do not affect this run.
        let _ = cleanup::heal(&engine, Scope::EndedRuns);
        let mut compose = ComposeCommand::find(settings)?;
        compose.watch = goes_on;
        if project.needs_build() {
            splitbrain_host::stderr_note!("building the images of {}", settings.file);
            compose.on_files(&["build"])?;
        }
        let run = ContainerRun::begin(engine, config, sidecars)?;
        let name = project_name(&run.id);
        let program = run.agent_path(&config.program)?;
        let (model, network) = create(&run, &mut project, &compose, &program, stand_in, has_gates)?;
        let gatekeeper = |container: &ComposeContainer| {
            let host = container.host;
            let container = container_of(&name, container.host);
            let visitor = Visitor::create(&run, &container, &sidecar_of(&container), &program)?;
            Ok(Gatekeeper {
                host,
                visitor,
                clocks: None,
            })
        };
        let gated = if has_gates { &settings.containers[..] } else { &[] };
        let mut gatekeepers: Vec<_> = gated.iter().map(gatekeeper).collect::<Result<_>>()?;
        let mut containers = startup::containers(&run)?;
        // The streams are attached before the start, so that no output is lost.
        let attach = |container: &Container| Ok((container.name.clone(), run.engine.output(&container.name)?));
        let mut outputs: BTreeMap<String, Output> = containers.iter().map(attach).collect::<Result<_>>()?;
        let sidecars: Vec<_> = settings
            .containers
            .iter()
            .map(|container| sidecar_of(&container_of(&name, container.host)))
            .collect();
        let startup = Startup {
            run: &run,
            project: &project,
            settings,
            name: &name,
            goes_on,
        };
        let mut border = None;
        let mut up = || {
            run.upload_once(&config.program, &sidecars)?;
            if has_gates && let Some((sidecar, gate)) = sidecars.first().zip(gate::executable()) {
                run.upload_beside(&config.program, sidecar, gates::FILE, &gate)?;
            }
            // Sidecars have no dependencies, so one without a fixed address could take that of another.
            sidecars_with_fixed_address(&model).try_for_each(|sidecar| run.engine.start(sidecar))?;
            border = Border::start(&run, &model, settings, &program)?;
            if let Some(stand_in) = stand_in {
                outside::start(&run, &config.program, &model, &sidecars, stand_in)?;
            }
            tapped.start(&run, &program)?;
            let began = Instant::now();
            let watch = || startup.watch_up(&containers, began);
            let mut compose = ComposeCommand::find(settings)?;
            compose.watch = &watch;
            compose.on_model(&model, &["up", "--detach"])?;
            let ended = startup.settle(&containers)?;
            Ok((
                jobs_among(&ended, settings)?,
                ended.iter().map(|container| container.name.clone()).collect::<Vec<_>>(),
            ))
        };
        let is_done = AtomicBool::new(false);
        let (started, watched) = std::thread::scope(|scope| {
            let watchers: Vec<_> = gatekeepers
                .iter_mut()
                .map(|gatekeeper| scope.spawn(|| gatekeeper.watch(&run, &is_done)))
                .collect();
            let started = up();
            is_done.store(true, Ordering::Relaxed);
            let watched = watchers
                .into_iter()
                .try_for_each(|watcher| watcher.join().expect("the thread does not panic"));
            (started, watched)
        });
        watched.map_err(Obstacle)?;
        let (jobs, ended) = started.map_err(|error: anyhow::Error| {
            let last_words = |container: &Container| {
                Some(format!(
                    "\n  {}: {}",
                    container.service,
                    outputs[&container.name].last_line()?
                ))
            };
            let mut details: String = containers.iter().filter_map(last_words).collect();
            let refusals = border.take().map(|border| border.end(&run.engine));
            details.extend(Refusal::describe(&refusals.unwrap_or_default()).map(|text| format!("\n  {text}")));
            anyhow!("{error:#}{details}")
        })?;
        containers.retain(|container| container.host.is_some() && !ended.contains(&container.name));
        outputs.retain(|name, _| containers.iter().any(|container| container.name == *name));
        Ok(RunningProject {
            run,
            project,
            network,
            containers,
            outputs: Mutex::new(outputs),
            jobs,
            gatekeepers: Mutex::new(gatekeepers),
            obstacle_to_speed: None,
            refusals: Mutex::new(border.map(|border| border.refusals)),
            credentials: tapped.credentials,
        })
    }

    /// Returns the services that the plan lists as hosts, but that have ended with 0.
    pub fn jobs(&self) -> &[String] {
        &self.jobs
    }

    /// Starts an agent beside each host of `config`, and turns the restart policies of the hosts off.
    ///
    /// # Errors
    /// Returns an error if one of the hosts is a job, or if an agent does not start.
    pub fn into_hosts(self, mut config: HostBackendConfig) -> Result<impl HostBackend + use<>> {
        config.run_id.clone_from(&self.run.id);
        let run = &self.run;
        let names: Vec<_> = config.hosts.iter().map(|host| host.name).collect();
        let remote = |name: &Name| {
            let sidecar = sidecar_of(&container_of(&project_name(&run.id), *name));
            let address = run.engine.address(&sidecar, &self.network)?;
            Ok(Arc::new(Sidecar::new(run.clone(), sidecar, address, ProcessIsolation::Sidecar)) as Arc<dyn Remote>)
        };
        let remotes = names.iter().map(remote).collect::<Result<_>>()?;
        let (cluster, hosts) = std::thread::scope(|scope| {
            let hosts = scope.spawn(|| map_concurrently(&names, |name| Ok((*name, self.host(*name, &config)?))));
            (
                RemoteCluster::start(config.clone(), remotes, None),
                hosts.join().expect("the thread does not panic"),
            )
        });
        let hosts = hosts.into_iter().collect::<Result<_>>()?;
        let cluster = cluster?;
        let mut hosts = ComposeHosts::new(cluster, self.run, hosts);
        hosts.obstacle_to_speed = self.obstacle_to_speed;
        hosts.refusals = self.refusals;
        Ok(ContainerHosts(hosts))
    }

    fn host(&self, name: Name, config: &HostBackendConfig) -> Result<Host> {
        let run = &self.run;
        let container = container_of(&project_name(&self.run.id), name);
        let parts = self.containers.iter().filter(|part| part.host == Some(name));
        let mut hooks = Hooks::default();
        for part in parts.clone() {
            hooks.add(&part.name, self.project.service(&part.service));
        }
        let (own, companions): (Vec<_>, Vec<_>) =
            parts.map(|part| part.name.clone()).partition(|part| *part == container);
        ensure!(
            !own.is_empty(),
            "the host {name} has ended with 0: add its service to `jobs` in [compose]"
        );
        turn_off_restarts(&run.engine, &container)?;
        // The engine completes a restart that it has scheduled. Its delay is at most a minute.
        while run.engine.state(&container)?.restarting == Some(true) {
            std::thread::sleep(Duration::from_millis(50));
        }
        let others = companions
            .iter()
            .map(|companion| self.output(companion))
            .collect::<Result<_>>()?;
        let output = self.output(&container)?.merged_with(others)?;
        let gatekeeper = {
            let mut all = self.gatekeepers.lock().expect("the mutex is not poisoned");
            all.iter()
                .position(|gatekeeper| gatekeeper.host == name)
                .map(|at| all.swap_remove(at))
        };
        let sidecar = sidecar_of(&container);
        let program = run.agent_path(&config.program)?;
        let (visitor, pacer) = match gatekeeper {
            Some(mut keeper) => keeper.open(run).map(|()| (keeper.visitor, Some(keeper.clocks)))?,
            None => {
                let visitor = Visitor::create(run, &container, &sidecar, &program)?;
                visitor.start(run).map(|()| (visitor, None))?
            }
        };
        let containers = (container, companions);
        let host = Host::new(
            run.clone(),
            name,
            containers,
            hooks,
            visitor,
            output,
            config.fault_bypass,
        );
        Ok(pacer.into_iter().fold(host, Host::with_pacer))
    }

    /// Returns the output of the latest start of a container.
    fn output(&self, container: &str) -> Result<Output> {
        let first = self
            .outputs
            .lock()
            .expect("the mutex is not poisoned")
            .remove(container);
        match self.run.engine.inspect(container)?.restart_count {
            Some(1..) => self.run.engine.output_since_start(container),
            _ => first.context("the output of the container was not attached"),
        }
    }
}

/// Creates the networks, the copies of the mounts and the containers. Returns the model, and the network of the probes.
/// `program` is the path of the splitbrain binary in a sidecar.
fn create(
    run: &ContainerRun,
    project: &mut Project,
    compose: &ComposeCommand,
    program: &str,
    stand_in: Option<&stand_in::Settings>,
    has_gates: bool,
) -> Result<(Value, String)> {
    let settings = compose.settings;
    let (moves, _turn) = subnets::make_room(&mut project.0, &run.engine)?;
    for subnets::Move { old, new } in &moves {
        note_once(format!(
            "the addresses {old}* are in use: the copy has {new}*, except in the files of images"
        ));
    }
    mounts::make_private(&mut project.0, settings, &moves, run)?;
    let inputs = CopyInputs {
        project,
        name: &project_name(&run.id),
        containers: &settings.containers,
        image: &run.image,
        program_folder: program.rsplit_once('/').unwrap_or_default().0,
        labels: &run.labels,
    };
    let (mut model, network) = inputs.build();
    if !settings.share.route {
        let networks = border::close(&mut model);
        border::add(&mut model, &networks, run, inputs.program_folder);
    }
    startup::hasten_health_checks(&mut model);
    let plain = model.clone();
    let inspect = |name: &str| {
        run.engine
            .request_if_exists(async |docker| docker.inspect_image(name, None::<InspectImageOptions>).await)
    };
    let pulled = |service: &str, name: &str| -> Result<_> {
        if inspect(name)?.is_none() {
            compose.on_model(&plain, &["pull", service])?;
        }
        inspect(name)?.with_context(|| format!("the image {name} is missing"))
    };
    if let Some(stand_in) = stand_in {
        outside::add(&mut model, stand_in, |service, name| {
            Ok(pulled(service, name)?.config.unwrap_or_default())
        })?;
    }
    if has_gates {
        let image = |service: &str, name: &str| {
            let image = pulled(service, name)?;
            let own = if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" };
            let is_native = image.architecture.as_deref() == Some(own) && gate::executable().is_some();
            ensure!(is_native, "the image {name} is for another processor");
            Ok(image.config.unwrap_or_default())
        };
        gates::add(&mut model, image).map_err(Obstacle)?;
    }
    subnets::despite_own_networks(|arguments| compose.on_model(&model, arguments))?;
    Ok((model, network))
}

/// Returns the services of the hosts that have ended. Each of them must be a server, with all its replicas.
fn jobs_among(ended: &[&Container], settings: &Compose) -> Result<Vec<String>> {
    let has_ended = |host: Name, service: &str| {
        ended
            .iter()
            .any(|container| container.host == Some(host) && container.service == service)
    };
    let mut jobs = Vec::new();
    for job in settings
        .containers
        .iter()
        .filter(|container| has_ended(container.host, &container.service))
    {
        let mut replicas = settings
            .containers
            .iter()
            .filter(|container| container.service == job.service);
        let is_job =
            job.role != HostRole::Candidate && replicas.all(|replica| has_ended(replica.host, &replica.service));
        ensure!(
            is_job,
            "the host {} has ended with exit status 0, but must keep running",
            job.host
        );
        jobs.push(job.service.clone());
    }
    jobs.dedup();
    Ok(jobs)
}
