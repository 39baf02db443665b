//! A host of the `docker` environment: a container whose main program is the agent.
//!
//! Docker needs the agent's arguments to create the container, so the container is created when the agent starts.
//! Docker's init process (`--init`) runs as pid 1 and reaps orphans. When the agent exits, the engine ends all
//! processes of the container and removes the container.
use super::archive::{Archive, PROGRAM_FOLDER};
use super::cluster::Cluster;
use super::engine::{explain, is_conflict, is_not_found};
use super::{cleanup, pump};
use anyhow::{Context, Result, bail, ensure};
use bollard::Docker;
use bollard::body_stream;
use bollard::container::AttachContainerResults;
use bollard::models::{
    ContainerCreateBody, DeviceMapping, EndpointSettings, HealthConfig, HostConfig, HostConfigLogConfig, Mount,
    MountType, NetworkingConfig,
};
use bollard::query_parameters::{
    AttachContainerOptionsBuilder, ContainerArchiveInfoOptionsBuilder, CreateContainerOptionsBuilder,
    InspectContainerOptions, StartContainerOptions, UploadToContainerOptionsBuilder,
};
use splitbrain_core::Name;
use splitbrain_core::environment::Isolation;
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::remote::{AGENT_SUBCOMMAND, Remote};
use std::collections::HashMap;
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Folders that remain writable although the image is read-only. The engine removes them with the container.
const VOLUMES: [&str; 2] = [PROGRAM_FOLDER, "/var/lib/splitbrain"];
/// The agent duplicates packets with this device. The duplicates arrive only if `RP_FILTERS` are disabled.
const TUN: &str = "/dev/net/tun";
const RP_FILTERS: [&str; 2] = ["net.ipv4.conf.all.rp_filter", "net.ipv4.conf.default.rp_filter"];
/// Maximum time to create and start a container.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Memory limit of a container in bytes. The programs under test need less memory than this limit (a JVM needs about
/// 100 MB). The limit protects the machine from a memory leak.
const MEMORY_LIMIT: i64 = 2 << 30;
/// Maximum number of processes and threads in a container. The limit protects the machine from a fork bomb.
const PROCESS_LIMIT: i64 = 4096;

/// A host in a container. The container exists while its agent runs.
pub(super) struct Container {
    cluster: Arc<Cluster>,
    host: Name,
    name: String,
    address: Mutex<Option<IpAddr>>,
}

impl Container {
    pub fn new(cluster: Arc<Cluster>, host: Name) -> Container {
        Container {
            name: format!("{}-{host}", cluster.name),
            cluster,
            host,
            address: Mutex::new(None),
        }
    }

    fn spec(&self, program: &str, args: &[String]) -> ContainerCreateBody {
        let cluster = &self.cluster;
        let mut command = vec![program.to_string(), AGENT_SUBCOMMAND.to_string()];
        command.extend_from_slice(args);
        let network = HashMap::from([(cluster.network.clone(), EndpointSettings::default())]);
        ContainerCreateBody {
            image: Some(cluster.image.clone()),
            hostname: Some(self.host.to_string()),
            user: Some("0:0".to_string()),
            // The following fields replace the image's own entry point, arguments and health check.
            entrypoint: Some(command),
            cmd: Some(Vec::new()),
            healthcheck: Some(HealthConfig {
                test: Some(vec!["NONE".to_string()]),
                ..Default::default()
            }),
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            open_stdin: Some(true),
            stdin_once: Some(true),
            labels: Some(cluster.labels.clone()),
            networking_config: Some(NetworkingConfig {
                endpoints_config: Some(network),
            }),
            host_config: Some(self.host_config()),
            ..Default::default()
        }
    }

    fn host_config(&self) -> HostConfig {
        let volumes = VOLUMES.map(|target| Mount {
            target: Some(target.to_string()),
            typ: Some(MountType::VOLUME),
            ..Default::default()
        });
        let binds = self.cluster.mounts.iter().map(|mount| Mount {
            source: Some(mount.source.display().to_string()),
            target: Some(mount.target.display().to_string()),
            typ: Some(MountType::BIND),
            read_only: Some(!mount.is_writable),
            ..Default::default()
        });
        let tun = DeviceMapping {
            path_on_host: Some(TUN.into()),
            path_in_container: Some(TUN.into()),
            cgroup_permissions: Some("rw".into()),
        };
        let is_isolated = self.cluster.isolation == Isolation::On;
        HostConfig {
            cap_drop: is_isolated.then(|| vec!["ALL".to_string()]),
            security_opt: is_isolated.then(|| vec!["no-new-privileges".to_string()]),
            readonly_rootfs: Some(is_isolated),
            tmpfs: is_isolated.then(|| ["/tmp", "/run"].map(|dir| (dir.into(), "exec,size=256m".into())).into()),
            devices: Path::new(TUN).exists().then(|| vec![tun]),
            sysctls: Some(RP_FILTERS.map(|name| (name.into(), "0".into())).into()),
            auto_remove: Some(true),
            init: Some(true),
            cap_add: Some(vec!["NET_ADMIN".to_string()]),
            memory: Some(MEMORY_LIMIT),
            pids_limit: Some(PROCESS_LIMIT),
            mounts: Some(binds.chain(volumes).collect()),
            network_mode: Some(self.cluster.network.clone()),
            // Disables the engine's log files. By default, the engine would copy the agent's complete output to these
            // files.
            log_config: Some(HostConfigLogConfig {
                typ: Some("none".to_string()),
                config: None,
            }),
            ..Default::default()
        }
    }
}

impl Remote for Container {
    fn describe(&self) -> String {
        format!("container {}", self.name)
    }

    fn start_agent(&self, program: &Path, args: &[String], log: std::fs::File) -> Result<UnixStream> {
        let context = || format!("failed to start {container}", container = self.describe());
        let cluster = &self.cluster;
        let archive = cluster
            .archive
            .get_or_load(program, Archive::pack)
            .with_context(context)?;
        let start = ContainerStart {
            docker: cluster.engine.docker(),
            spec: self.spec(&archive.program_path, args),
            name: self.name.clone(),
            run: cluster.run_id.clone(),
            network: cluster.network.clone(),
            archive,
        };
        let (address, streams) =
            (cluster.throttled(|| cluster.engine.run(START_TIMEOUT, start.run()))).with_context(context)?;
        *self.address.lock().expect("the mutex is not poisoned") = address;
        let (near, far) = UnixStream::pair().with_context(context)?;
        near.set_nonblocking(true).with_context(context)?;
        let engine = cluster.engine.clone();
        cluster.engine.spawn(async move {
            match tokio::net::UnixStream::from_std(near) {
                Ok(near) => pump::pump(near, streams, log).await,
                Err(error) => {
                    splitbrain_host::stderr_note!("failed to forward the input and output of a container: {error}")
                }
            }
            // `engine` is dropped last, because it owns the tokio runtime that copies the streams.
            drop(engine);
        });
        Ok(far)
    }

    fn address(&self) -> Option<IpAddr> {
        *self.address.lock().expect("the mutex is not poisoned")
    }

    fn isolation(&self) -> ProcessIsolation {
        let writable = self.cluster.mounts.iter().filter(|mount| mount.is_writable);
        match self.cluster.isolation {
            Isolation::Off => ProcessIsolation::None,
            Isolation::On => ProcessIsolation::Container {
                writable: writable.map(|mount| mount.target.clone()).collect(),
            },
        }
    }

    fn clean_up(&self) -> Result<()> {
        let engine = &self.cluster.engine;
        let (docker, name, run) = (engine.docker(), self.name.clone(), self.cluster.run_id.clone());
        let removed = engine.run(cleanup::CLEANUP_TIMEOUT, async move {
            cleanup::remove_container_of_run(&docker, &name, &run).await
        });
        removed.with_context(|| format!("failed to remove {container}", container = self.describe()))?;
        self.cluster.release_host(self.host)
    }
}

struct ContainerStart {
    docker: Docker,
    name: String,
    run: String,
    spec: ContainerCreateBody,
    network: String,
    archive: Arc<Archive>,
}

impl ContainerStart {
    /// Creates and starts the container. Returns the container's address and standard streams.
    async fn run(self) -> Result<(Option<IpAddr>, AttachContainerResults)> {
        let id = self.create().await?;
        self.check_loader(&id).await?;
        let options = UploadToContainerOptionsBuilder::default().path(PROGRAM_FOLDER).build();
        let uploaded = self
            .docker
            .upload_to_container(&id, Some(options), body_stream(self.archive.chunks()))
            .await;
        uploaded
            .map_err(explain)
            .context("failed to upload the splitbrain binary")?;
        let options = AttachContainerOptionsBuilder::default()
            .stdin(true)
            .stdout(true)
            .stderr(true)
            .stream(true)
            .build();
        // The streams are attached before the start, so that no output is lost.
        let streams = self.docker.attach_container(&id, Some(options)).await;
        let streams = streams.map_err(explain).context("failed to attach to the container")?;
        let started = self.docker.start_container(&id, None::<StartContainerOptions>).await;
        started.map_err(explain).context("failed to start the container")?;
        Ok((self.address(&id).await?, streams))
    }

    async fn create(&self) -> Result<String> {
        let try_create = async || {
            let options = CreateContainerOptionsBuilder::default().name(&self.name).build();
            self.docker.create_container(Some(options), self.spec.clone()).await
        };
        let created = match try_create().await {
            // The container of an earlier agent still has this name.
            Err(error) if is_conflict(&error) => {
                ensure!(
                    cleanup::remove_container_of_run(&self.docker, &self.name, &self.run).await?,
                    "the container {name} already exists and does not belong to this run: remove it (`docker rm \
                     {name}`) or rename it",
                    name = self.name
                );
                try_create().await
            }
            created => created,
        };
        let created = created.map_err(explain).context("failed to create the container")?;
        Ok(created.id)
    }

    /// Checks that the image has the program's ELF loader. Without the loader, the start would fail with the
    /// misleading error "no such file".
    async fn check_loader(&self, id: &str) -> Result<()> {
        let Some(loader) = &self.archive.dynamic_loader else {
            return Ok(());
        };
        let options = ContainerArchiveInfoOptionsBuilder::default().path(loader).build();
        match self.docker.get_container_archive_info(id, Some(options)).await {
            Ok(_) => Ok(()),
            Err(error) if is_not_found(&error) => bail!(
                "the image has no {loader}, which the splitbrain binary needs: use an image of Debian 12, Ubuntu 22.04 \
                 or newer"
            ),
            Err(error) => Err(explain(error).context("failed to inspect the image's files")),
        }
    }

    /// Returns the container's address, or `None` if the engine has already removed the container.
    async fn address(&self, id: &str) -> Result<Option<IpAddr>> {
        let container = match self.docker.inspect_container(id, None::<InspectContainerOptions>).await {
            Err(error) if is_not_found(&error) => return Ok(None),
            container => container.map_err(explain).context("failed to inspect the container")?,
        };
        let networks = container.network_settings.and_then(|settings| settings.networks);
        let mut networks = networks.unwrap_or_default().into_values();
        let network = networks.find(|network| network.network_id.as_ref() == Some(&self.network));
        Ok(network.and_then(|network| network.ip_address?.parse().ok()))
    }
}
