//! Starts runs on real hosts, and cleans up after killed runs.
use super::start::{PCAP_START_TIME_FILE, RunStartInput, SANDBOX_COMMAND, StartedProject, StartedRun};
use super::{HealOptions, HealReport, outside, tls};
use crate::error::Error;
use crate::harness::Harness;
use crate::plans::{fault_inputs, run_mounts};
use splitbrain_core::environment::Isolation;
use splitbrain_core::plan::Placement;
use splitbrain_core::speed::{Pacing, Speed};
use splitbrain_core::system::Requirements;
use splitbrain_core::{Environment, FaultKind, Header, HostRole, Name, Nanos, Plan};
use splitbrain_host::backend::{HostBackend, HostBackendConfig};
use splitbrain_host::isolation::{Mount, mounts_for_program, mounts_for_shell_command};
use splitbrain_host::logs::LogConfig;
use splitbrain_host::network::tap::relay;
use splitbrain_host::network::tls::Credentials;
use splitbrain_host::remote::Remote;
use splitbrain_live::local::{LocalCluster, LocalConfig, Restriction};
use splitbrain_live::{LiveWorld, StartOptions, Taps, preflight};
use splitbrain_remote::IsSignal;
use splitbrain_remote::docker::compose::{RunningProject, Tapped};
use splitbrain_remote::kubernetes::ApiServerLost;
use splitbrain_remote::{RemoteCluster, docker, heal_host, kubernetes, ssh};
use splitbrain_systems::definitions::signal::{LinePatterns, without_escape_sequences};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl RunStartInput<'_> {
    /// Returns whether the run needs a FUSE file system to inject disk faults. The protocols of this project inject
    /// disk faults without FUSE.
    fn needs_fuse_disks(&self) -> bool {
        self.plan.fault_kinds().contains(&FaultKind::Disk)
            && !self.system.manifest().supports_disk_faults
            && !self.plan.deploy.has_units()
    }

    fn upgraded_plan(&self) -> Option<Plan> {
        fault_inputs::plan_with_upgraded_servers(self.plan, self.system).expect("the plan was checked")
    }

    /// Returns the programs and connections that the system needs. If the plan upgrades the servers, the new program
    /// versions are included.
    fn requirements(&self) -> Requirements {
        let mut all = self.system.requirements(self.plan);
        let mut upgraded: Vec<_> = self
            .upgraded_plan()
            .iter()
            .flat_map(|plan| self.system.requirements(plan).programs)
            .collect();
        upgraded.retain(|program| !all.programs.contains(program));
        all.programs.extend(upgraded);
        all
    }

    fn pacing(&self) -> Option<Pacing> {
        let plan = self.plan;
        let timeout = self.header.failure_timeout();
        let is_possible = |speed: &Speed| *speed != Speed::Auto || plan.placement().allows_speed();
        let speed = plan.speed.filter(is_possible).unwrap_or(Speed::REAL);
        let start = None;
        (speed != Speed::REAL || plan.deploy.schedule.is_some()).then_some(Pacing { speed, timeout, start })
    }

    /// Returns the hosts of the judged election, if the plan asks for their writes or their steps.
    fn tapped_hosts(&self) -> Vec<Name> {
        let deploy = &self.plan.deploy;
        let role = if deploy.has_candidates() {
            HostRole::Candidate
        } else {
            HostRole::Server
        };
        // The requests of an attached program have real data, and its connections are older than the tap.
        let is_discovery = deploy.is_discovery() && !self.plan.placement().is_attached();
        let has_patterns = !deploy.write_patterns().is_empty() || deploy.begin_pattern().is_some();
        let has_taps = is_discovery || has_patterns || self.plan.records_steps();
        let hosts = self.header.hosts.iter().filter(|host| host.role == role && has_taps);
        hosts.map(|host| host.name).collect()
    }

    fn create_run_mounts(&self) -> Result<Vec<Mount>, Error> {
        let failed = |error| Error::harness_error(format!("failed to create the shared files of the hosts: {error}"));
        run_mounts::create(self.plan, &self.dir.path).map_err(failed)
    }

    fn log_config(&self) -> LogConfig {
        LogConfig {
            limit_mb: self.plan.hosts.log_limit,
            secrets: self.secrets.clone(),
        }
    }

    /// A relay changes the packets of its host, so an attached one gets it only with the key `keys`.
    fn holds_streams(&self) -> bool {
        let mut faults = self.plan.script.iter().filter_map(|entry| entry.step_fault());
        !self.plan.placement().is_attached()
            && faults.any(|fault| fault.disturbance.is_hold() && fault.message().is_none())
    }

    fn deploy(&self, hosts: Arc<dyn HostBackend>, requirements: &Requirements) -> Result<StartedRun, Error> {
        self.deploy_with(hosts, requirements, tls::credentials_of_plan(self))
    }

    fn deploy_with(
        &self,
        hosts: Arc<dyn HostBackend>,
        requirements: &Requirements,
        mut credentials: Credentials,
    ) -> Result<StartedRun, Error> {
        tracing::debug!(waits_for = "the uploads and the preflight", "the hosts are up");
        outside::warn_of_open_network(self.plan);
        self.uploads.send(&self.header.hosts, hosts.as_ref())?;
        let mut problems = Vec::new();
        // A rejecting partition uses the mechanism of connection faults.
        let rejecting = self
            .plan
            .script
            .iter()
            .any(|fault| fault.reject)
            .then_some(FaultKind::Connection);
        let recording = (!self.plan.hosts.record_calls.is_empty()).then_some(FaultKind::Point);
        let checks_attached = self.plan.check_standbys == Some(true) && self.plan.compose.attach.is_some();
        let killing = checks_attached.then_some(FaultKind::Kill);
        for kind in &self.plan.fault_kinds() | &[rejecting, recording, killing].into_iter().flatten().collect() {
            let missing = hosts.check_fault_support(kind);
            problems.extend(missing.iter().map(|why| format!("{} faults: {why}", kind.name())));
        }
        let mut versions = BTreeMap::new();
        match preflight::check(hosts.as_ref(), requirements) {
            Ok(findings) => {
                problems.extend(findings.problems);
                versions.extend(
                    findings
                        .versions
                        .into_iter()
                        .map(|(name, all)| (name, all.into_iter().collect::<Vec<_>>().join(", "))),
                );
            }
            Err(why) if problems.is_empty() => {
                return Err(connection_failure(self.plan, format!("the preflight failed: {why}")));
            }
            Err(why) => problems.push(why),
        }
        if !problems.is_empty() {
            return Err(Error::usage_error(format!(
                "the hosts cannot run this plan:\n  {}",
                problems.join("\n  ")
            )));
        }
        let processes = |plan: &Plan| {
            let specs = self
                .system
                .process_specs(plan, self.header.seed, hosts.cluster_layout());
            fault_inputs::with_point_calls(plan, specs)
        };
        let mut upgraded = self.upgraded_plan().as_ref().map(processes).unwrap_or_default();
        // The run extends some variables below, so an upgrade sets only those that it changes.
        for (new, old) in upgraded.iter_mut().zip(processes(self.plan)) {
            new.env.retain(|variable| !old.env.contains(variable));
        }
        let servers = self.header.hosts.iter().filter(|host| !host.accepts_operations);
        let options = StartOptions {
            log_patterns: fault_inputs::fault_trigger_log_patterns(self.plan, self.system)
                .map_err(Error::usage_error)?,
            upgraded,
            servers: servers.map(|host| host.name).collect(),
        };
        let mut processes = processes(self.plan);
        let layout = hosts.cluster_layout();
        // The copy of a compose project has started its own stand-in.
        let stand_in = match self.plan.placement() {
            Placement::ComposeProject => None,
            _ => outside::settings(self.plan)?,
        };
        tls::lend_identities(&credentials, &layout.program, &mut processes);
        let authority = stand_in.as_ref().map(|settings| &settings.authority);
        tls::certify(self, hosts.as_ref(), authority, &mut processes, &mut credentials)?;
        let mut taps = Taps {
            stand_in: stand_in.map(|settings| (settings, self.hosts_of_programs().collect())),
            relay: relay::Settings {
                lacks_client_key: tls::note_locked_keys(&credentials),
                keys: credentials.keys,
                peers: layout.host_locations.values().map(|place| place.ip).collect(),
                holds_streams: self.holds_streams(),
            },
            tls: self.plan.deploy.tls.clone(),
            hosts: self.tapped_hosts(),
            patterns: self.plan.deploy.write_patterns().to_vec(),
            begins: self.plan.deploy.begin_pattern().map(String::from),
            has_steps: self.plan.records_steps(),
            is_attached: self.plan.placement().is_attached(),
        };
        // The hosts of the clients have the role of candidates too.
        taps.hosts.retain(|host| {
            processes
                .iter()
                .any(|process| process.host == *host && process.is_under_test)
        });
        tracing::debug!(waits_for = "the start of the processes", "versions: {versions:?}");
        let dates = crate::plans::schedule::dates(&self.plan.deploy).map_err(Error::usage_error)?;
        let start = dates.as_ref().map(|dates| dates.start);
        let mut world = Box::new(LiveWorld::start_at_speed(
            hosts,
            processes,
            options,
            self.pacing().map(|pacing| Pacing { start, ..pacing }),
            &taps,
        )?);
        world.set_ticks(dates.map(|dates| dates.ticks).unwrap_or_default());
        world.follow_heartbeat(self.plan.heartbeat());
        Ok(StartedRun { world, versions })
    }
}

/// Returns the error for a host that does not answer during the start of a run. On Kubernetes, the pods have already
/// started, so the error counts as a temporary failure of the cluster. Outside Kubernetes, it counts as a usage error,
/// because the usual cause is a wrong address, user name or image.
fn connection_failure(plan: &Plan, message: String) -> Error {
    match plan.environment {
        Environment::Kubernetes => Error::transient_error(message),
        _ => Error::usage_error(message),
    }
}

/// Makes the checks of a start that need no host.
pub fn check_start(plan: &Plan, header: &Header) -> Result<(), Error> {
    match plan.placement() {
        Placement::Sandbox => drop(local_mounts(plan, &Requirements::default())?),
        Placement::Pods => kubernetes::check_settings(&plan.kubernetes)?,
        Placement::ListedMachines => {
            // A plan can be checked on a machine that has no keys.
            let mut settings = plan.ssh.clone();
            settings.identity = None;
            settings.known_hosts = None;
            RemoteCluster::check(
                header.hosts.len(),
                ssh::prepare_hosts(&settings)?.len(),
                settings.network.as_deref(),
            )?;
        }
        Placement::ComposeProject => drop(RunningProject::check(&plan.compose)?),
        Placement::Simulator | Placement::Containers | Placement::Provided => {}
        Placement::AttachedContainers | Placement::AttachedPods | Placement::AttachedMachines => {}
    }
    Ok(())
}

/// Returns an error if this machine forbids the namespaces of a local run.
pub fn check_namespaces() -> Result<(), Error> {
    Restriction::find().map_or(Ok(()), |restriction| {
        Err(Error::usage_error(format!(
            "the environment local cannot start, because {}: see `splitbrain doctor`, or use --env sim",
            restriction.reason()
        )))
    })
}

/// Returns the command that starts the sandbox of a local run.
pub fn sandbox_command_line(harness: &Harness) -> Result<Vec<String>, Error> {
    Ok(vec![
        harness.binary()?.display().to_string(),
        SANDBOX_COMMAND.to_string(),
    ])
}

/// Starts a run in new containers.
pub fn start_docker(launch: &RunStartInput) -> Result<StartedRun, Error> {
    start_remote(launch, |config| {
        let aliases = launch.plan.deploy.server_aliases();
        docker::prepare_hosts_with_cleanup(config, &launch.plan.docker, &launch.tapped_hosts(), &aliases)
    })
}

/// Starts a run on the machines that the plan lists.
pub fn start_ssh(launch: &RunStartInput) -> Result<StartedRun, Error> {
    start_machines(launch, || ssh::prepare_hosts(&launch.plan.ssh))
}

/// Starts a run on the machines of a Vagrantfile.
pub fn start_vagrant(launch: &RunStartInput) -> Result<StartedRun, Error> {
    start_machines(launch, || ssh::vagrant_hosts(&launch.plan.vagrant))
}

/// Starts a run in network namespaces on this machine.
pub fn start_local(launch: &RunStartInput) -> Result<StartedRun, Error> {
    // Local hosts have a new network without a firewall, and share their programs.
    let mut requirements = Requirements::default();
    for (host, program) in launch.requirements().programs {
        if requirements.programs.iter().all(|(_, known)| *known != program) {
            requirements.programs.push((host, program));
        }
    }
    let config = LocalConfig {
        program: sandbox_command_line(launch.harness)?,
        dir: launch.dir.path.clone(),
        logs: launch.log_config(),
        hosts: launch.header.hosts.clone(),
        seed: launch.header.seed,
        pcap: launch.pcap,
        isolation: launch.plan.hosts.isolation,
        mounts: [
            local_mounts(launch.plan, &requirements)?,
            launch.create_run_mounts()?,
            run_mounts::templates(launch.plan).into_iter().collect(),
        ]
        .concat(),
        clock: launch.plan.hosts.clock,
        write_back: launch.plan.hosts.write_back,
        use_fault_disks: launch.needs_fuse_disks(),
        fault_bypass: launch.bypass,
    };
    crate::plans::project_folder::create_copies(launch.plan, &launch.header.hosts, &launch.dir.path)?;
    let mut cluster = LocalCluster::create(config)?;
    cluster.add_aliases(launch.plan.deploy.server_aliases())?;
    let started = launch.deploy(Arc::new(cluster), &requirements)?;
    if launch.pcap {
        let start = Nanos::from(std::time::UNIX_EPOCH.elapsed().unwrap_or_default()) - started.world.now();
        launch
            .dir
            .write(PCAP_START_TIME_FILE, &start.0.to_string())
            .map_err(Error::harness_error)?;
    }
    Ok(started)
}

/// Returns the mounts that the programs of a local run need, and the mounts that the plan declares.
fn local_mounts(plan: &Plan, requirements: &Requirements) -> anyhow::Result<Vec<Mount>> {
    if plan.hosts.isolation == Isolation::Off {
        return Ok(Vec::new());
    }
    let mut mounts: Vec<_> = requirements
        .programs
        .iter()
        .flat_map(|(_, program)| mounts_for_program(&program.path))
        .collect();
    for command in plan.deploy.commands() {
        mounts.extend(mounts_for_shell_command(command));
    }
    for entry in crate::plans::project_folder::entries(plan) {
        // The interpreter of a virtual environment can lie outside of it.
        mounts.extend(mounts_for_program(&entry.join("pyvenv.cfg").display().to_string()));
        mounts.retain(|automatic| !automatic.target.starts_with(&entry));
        mounts.push(Mount::read_only(entry));
    }
    let mut declared = Vec::new();
    for text in &plan.hosts.mounts {
        let mount = Mount::parse(text)?;
        mount.check_usable_in_sandbox()?;
        // Files in a mount of the user need no read-only mounts of their own.
        mounts.retain(|automatic| !automatic.target.starts_with(&mount.target));
        declared.push(mount);
    }
    mounts.extend(declared);
    Ok(mounts)
}

/// Starts a run on remote machines or containers. `connect` creates the machines or connects to them.
fn start_remote(
    launch: &RunStartInput,
    connect: impl Fn(&HostBackendConfig) -> anyhow::Result<Vec<Arc<dyn Remote>>>,
) -> Result<StartedRun, Error> {
    let requirements = launch.requirements();
    let config = remote_config(launch, &requirements)?;
    let machines = connect(&config).map_err(|error| match error.is::<ApiServerLost>() {
        true => Error::transient_error(format!("{error:#}")),
        false => error.into(),
    })?;
    tracing::debug!(waits_for = format!("the agents on {} hosts", config.hosts.len()));
    let mut cluster = RemoteCluster::start(config, machines, launch.plan.ssh.network.clone())
        .map_err(|error| connection_failure(launch.plan, format!("{error:#}")))?;
    cluster.reset_command.clone_from(&launch.plan.ssh.reset_command);
    // The network of docker has a name server.
    if launch.plan.environment != Environment::Docker {
        cluster
            .publish_names(&launch.plan.deploy.server_aliases())
            .map_err(|error| connection_failure(launch.plan, format!("{error:#}")))?;
    }
    launch.deploy(Arc::new(cluster), &requirements)
}

/// Starts a run on the machines that `list` returns, or attaches to the units of the plan.
fn start_machines(
    launch: &RunStartInput,
    list: impl Fn() -> anyhow::Result<Vec<Arc<dyn Remote>>>,
) -> Result<StartedRun, Error> {
    let plan = launch.plan;
    if plan.placement() != Placement::AttachedMachines {
        return start_remote(launch, |_| list());
    }
    let requirements = launch.requirements();
    let config = remote_config(launch, &requirements)?;
    tracing::debug!(waits_for = format!("the agents on {} machines", config.hosts.len()));
    let cluster = ssh::attach::start(config, plan).map_err(|error| Error::usage_error(format!("{error:#}")))?;
    launch.deploy(cluster, &requirements)
}

/// Starts a run in a copy of the user's compose project, or in running containers.
pub fn start_compose(launch: &RunStartInput) -> Result<StartedRun, Error> {
    let requirements = launch.requirements();
    let config = remote_config(launch, &requirements)?;
    let Plan { compose, docker, .. } = launch.plan;
    match compose.attach {
        None => (start_project(launch)?.start_run)(launch),
        Some(_) => {
            let hosts = docker::attach::start(config, compose, docker, signal_filter(launch.plan)?)?;
            launch.deploy(Arc::new(hosts), &requirements)
        }
    }
}

/// Starts the copy of a compose project, without agents.
pub fn start_project(launch: &RunStartInput) -> Result<StartedProject, Error> {
    let config = remote_config(launch, &launch.requirements())?;
    let settings = &launch.plan.compose;
    let sidecars = &launch.plan.docker;
    let tapped = Tapped {
        hosts: launch.tapped_hosts(),
        credentials: tls::credentials_of_plan(launch),
        holds_streams: launch.holds_streams(),
    };
    let stand_in = outside::settings(launch.plan)?;
    let cancellation = &launch.harness.cancellation;
    let was_interrupted = || cancellation.was_interrupted();
    let project = RunningProject::start(
        &config,
        settings,
        sidecars,
        &tapped,
        stand_in.as_ref(),
        &was_interrupted,
    )?;
    Ok(StartedProject {
        jobs: project.jobs().to_vec(),
        start_run: Box::new(|launch| {
            let requirements = launch.requirements();
            let credentials = project.credentials.clone();
            let hosts = project.into_hosts(remote_config(launch, &requirements)?)?;
            launch.deploy_with(Arc::new(hosts), &requirements, credentials)
        }),
    })
}

/// Starts a run in new pods, or in running ones.
pub fn start_pods(launch: &RunStartInput) -> Result<StartedRun, Error> {
    let plan = launch.plan;
    if plan.placement() == Placement::AttachedPods {
        return attach_to_pods(launch);
    }
    let was_interrupted = || launch.harness.cancellation.was_interrupted();
    start_remote(launch, |config| {
        kubernetes::prepare_hosts(config, &plan.kubernetes, plan.time_limit, was_interrupted)
    })
}

/// Starts a run in the running pods of a workload.
fn attach_to_pods(launch: &RunStartInput) -> Result<StartedRun, Error> {
    let requirements = launch.requirements();
    let plan = launch.plan;
    let config = remote_config(launch, &requirements)?;
    let pods = kubernetes::attach::start(config, plan, signal_filter(plan)?)?;
    launch.deploy(Arc::new(pods), &requirements)
}

/// Returns `None` unless log lines decide who leads.
fn signal_filter(plan: &Plan) -> Result<Option<IsSignal>, Error> {
    let Some(observe) = plan.deploy.judged_signal().filter(|observe| observe.elected.is_some()) else {
        return Ok(None);
    };
    let patterns = LinePatterns::new(observe).map_err(Error::usage_error)?;
    Ok(Some(Arc::new(move |line| {
        let signals = patterns.read(&without_escape_sequences(line));
        signals.is_deposed || signals.elected.is_some()
    })))
}

fn remote_config(launch: &RunStartInput, requirements: &Requirements) -> Result<HostBackendConfig, Error> {
    let random = std::collections::hash_map::RandomState::new().build_hasher().finish();
    let mut settings = launch.plan.hosts.clone();
    if launch.plan.environment == Environment::Docker {
        settings.mounts.extend(fetched_folders(requirements));
        settings
            .mounts
            .extend(launch.create_run_mounts()?.iter().map(run_mounts::to_text));
        let entries = crate::plans::project_folder::entries(launch.plan);
        settings
            .mounts
            .extend(entries.iter().map(|entry| entry.display().to_string()));
        settings.unprivileged |= launch.plan.deploy.needs_unprivileged_user();
    }
    Ok(HostBackendConfig {
        run_id: format!("{:08x}", random & 0xffff_ffff),
        program: launch.harness.binary()?,
        dir: launch.dir.path.clone(),
        logs: launch.log_config(),
        hosts: launch.header.hosts.clone(),
        seed: launch.header.seed,
        settings,
        use_fault_disks: launch.needs_fuse_disks(),
        skips_time: launch.pacing().is_some(),
        has_broadcasts: launch.plan.has_members(),
        fault_bypass: launch.bypass,
    })
}

/// Returns the folders of all required programs that `splitbrain fetch` has installed.
fn fetched_folders(requirements: &Requirements) -> BTreeSet<String> {
    let cache = splitbrain_adapter::download_cache_folder();
    let folder = |path: &str| {
        let name_and_version: PathBuf = Path::new(path).strip_prefix(&cache).ok()?.iter().take(2).collect();
        Some(cache.join(name_and_version).display().to_string())
    };
    requirements
        .programs
        .iter()
        .filter_map(|(_, program)| folder(&program.path))
        .collect()
}

/// Stops the remaining processes of killed local runs.
pub fn heal_local(_: &HealOptions) -> Result<HealReport, Error> {
    let mut healed = HealReport::default();
    for leftover in splitbrain_live::local::find_leftovers()? {
        let name = format!(
            "process {pid} of the killed run {control_pid}",
            pid = leftover.pid,
            control_pid = leftover.control_pid
        );
        match splitbrain_live::local::kill_sandbox(&leftover) {
            Ok(()) => healed.removed_leftovers.push(format!("ended {name}")),
            Err(e) => healed.remaining_leftovers.push(format!("failed to end {name}: {e:#}")),
        }
    }
    Ok(healed)
}

/// Removes the remaining containers and networks of killed docker runs. If `scope.remove_images` is true, the images
/// that splitbrain has built are also removed.
pub fn heal_docker(scope: &HealOptions) -> Result<HealReport, Error> {
    let mut healed = HealReport::default();
    if docker::check_requirements().ok {
        match docker::remove_leftovers(scope.remove_images) {
            Ok(removed) => healed.removed_leftovers = removed,
            Err(e) => healed.remaining_leftovers.push(format!("{e:#}")),
        }
    }
    Ok(healed)
}

/// Removes the remaining pods of killed runs from the cluster in the plan.
pub fn heal_pods(scope: &HealOptions) -> Result<HealReport, Error> {
    let removed = scope.plan.map(|plan| kubernetes::remove_leftovers(&plan.kubernetes));
    Ok(HealReport {
        removed_leftovers: removed.transpose()?.unwrap_or_default(),
        ..HealReport::default()
    })
}

/// Heals the machines that the plan lists, or whose units it names.
pub fn heal_ssh(scope: &HealOptions) -> Result<HealReport, Error> {
    heal_machines(scope, |plan| ssh::prepare_hosts(&ssh::attach::ssh_settings(plan)))
}

/// Removes the remaining processes and network rules of killed runs from the machines in the plan.
pub fn heal_machines(
    scope: &HealOptions,
    connect: impl Fn(&Plan) -> anyhow::Result<Vec<Arc<dyn Remote>>>,
) -> Result<HealReport, Error> {
    let mut healed = HealReport::default();
    let Some(plan) = scope.plan else { return Ok(healed) };
    let program = scope.harness.binary()?;
    for machine in connect(plan)? {
        let log = std::fs::File::options().write(true).open("/dev/null");
        let log = log.map_err(|e| Error::harness_error(format!("failed to open /dev/null: {e}")))?;
        match heal_host(machine.as_ref(), &program, log) {
            Ok(mut host) => {
                let at = machine.describe();
                // A machine that is in use, or not yet healed, still needs the program.
                match host.remaining_leftovers.is_empty().then(|| machine.remove_program()) {
                    Some(Ok(Some(dir))) => host.removed_leftovers.push(format!("removed the program from {dir}")),
                    Some(Err(e)) => healed.remaining_leftovers.push(format!("{e:#}")),
                    Some(Ok(None)) | None => {}
                }
                healed
                    .removed_leftovers
                    .extend(host.removed_leftovers.iter().map(|what| format!("{at}: {what}")));
                healed.remaining_leftovers.extend(
                    host.remaining_leftovers
                        .iter()
                        .map(|what| format!("{at}: not undone: {what}")),
                );
            }
            Err(e) => healed.remaining_leftovers.push(format!("{e:#}")),
        }
        if let Err(e) = machine.clean_up() {
            healed.remaining_leftovers.push(format!("{e:#}"));
        }
    }
    Ok(healed)
}
