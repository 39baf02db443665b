//! A host of the `docker` environment: a container whose main program is the agent.
//!
//! Docker fixes the command line when it creates a container. The container is therefore not created until the agent's
//! arguments are known. Docker's init process (`--init`) runs as pid 1 and reaps orphans. When the agent exits, the
//! engine ends all processes of the container and removes the container.
use super::archive::{Archive, PROGRAM_FOLDER};
use super::cluster::Cluster;
use super::engine::is_conflict;
use super::http::Response;
use super::{cleanup, pump};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use splitbrain_core::Name;
use splitbrain_core::environment::Isolation;
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::remote::{AGENT_SUBCOMMAND, Remote};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// Folders that remain writable although the image is read-only. The engine removes them with the container.
const VOLUMES: [&str; 2] = [PROGRAM_FOLDER, "/var/lib/splitbrain"];
/// Device through which the agent injects duplicate packets. The duplicates arrive only if reverse path filtering
/// (`RP_FILTERS`) is disabled.
const TUN: &str = "/dev/net/tun";
const RP_FILTERS: [&str; 2] = ["net.ipv4.conf.all.rp_filter", "net.ipv4.conf.default.rp_filter"];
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

    fn spec(&self, program: &str, args: &[String]) -> Value {
        let cluster = &self.cluster;
        let mut command = vec![program.to_string(), AGENT_SUBCOMMAND.to_string()];
        command.extend_from_slice(args);
        json!({
            "Image": cluster.image,
            "Hostname": self.host.to_string(),
            "User": "0:0",
            // The following fields replace the image's own entry point, arguments and health check.
            "Entrypoint": command,
            "Cmd": [],
            "Healthcheck": { "Test": ["NONE"] },
            "AttachStdin": true,
            "AttachStdout": true,
            "AttachStderr": true,
            "OpenStdin": true,
            "StdinOnce": true,
            "Labels": cluster.labels,
            "NetworkingConfig": { "EndpointsConfig": { &cluster.network: {} } },
            "HostConfig": self.host_config(),
        })
    }

    fn host_config(&self) -> Value {
        let volumes = VOLUMES.map(|target| json!({ "Type": "volume", "Target": target }));
        let binds = self.cluster.mounts.iter().map(|mount| {
            let (source, target) = (mount.source.to_string_lossy(), mount.target.to_string_lossy());
            json!({ "Type": "bind", "Source": source, "Target": target, "ReadOnly": !mount.is_writable })
        });
        let mut config = json!({
            "Sysctls": Value::from_iter(RP_FILTERS.map(|name| (name, "0"))),
            "AutoRemove": true,
            "Init": true,
            "CapAdd": ["NET_ADMIN"],
            "Memory": MEMORY_LIMIT,
            "PidsLimit": PROCESS_LIMIT,
            "Mounts": Vec::from_iter(binds.chain(volumes)),
            "NetworkMode": self.cluster.network,
            // By default, the engine would copy the agent's complete output to a log file.
            "LogConfig": { "Type": "none" },
        });
        if Path::new(TUN).exists() {
            config["Devices"] = json!([{ "PathOnHost": TUN, "PathInContainer": TUN, "CgroupPermissions": "rw" }]);
        }
        if self.cluster.isolation == Isolation::On {
            config["CapDrop"] = json!(["ALL"]);
            config["SecurityOpt"] = json!(["no-new-privileges"]);
            config["ReadonlyRootfs"] = json!(true);
            config["Tmpfs"] = Value::from_iter(["/tmp", "/run"].map(|folder| (folder, "exec,size=256m")));
        }
        config
    }

    /// Creates and starts the container. Returns its standard streams.
    fn start(&self, archive: &Archive, args: &[String]) -> Result<Response> {
        let engine = &self.cluster.engine;
        let id = self.create(&self.spec(&archive.program_path, args))?;
        if let Some(loader) = &archive.dynamic_loader {
            self.check_loader(&id, loader)?;
        }
        let uploaded = engine.upload(&id, PROGRAM_FOLDER, &archive.tar);
        uploaded.context("failed to upload the splitbrain binary")?;
        // The streams are attached before the start, so that no output is lost.
        let streams = engine.attach(&id).context("failed to attach to the container")?;
        let started = engine.request_json(&format!("POST /containers/{id}/start"), &[]);
        started.context("failed to start the container")?;
        *self.address.lock().expect("the mutex is not poisoned") = self.find_address(&id)?;
        Ok(streams)
    }

    fn create(&self, spec: &Value) -> Result<String> {
        let (engine, name) = (&self.cluster.engine, &self.name);
        let try_create = || engine.create_resource("POST /containers/create", &[("name", name)], spec);
        let created = match try_create() {
            // The container of an earlier agent still has this name.
            Err(error) if is_conflict(&error) => {
                ensure!(
                    cleanup::remove_container_of_run(engine, name, &self.cluster.run_id)?,
                    "the container {name} already exists and does not belong to this run: remove it (`docker rm \
                     {name}`) or rename it"
                );
                try_create()
            }
            created => created,
        };
        created.context("failed to create the container")
    }

    /// Checks that the image has the program's ELF loader. Without the loader, the start would fail with the
    /// misleading error "no such file".
    fn check_loader(&self, id: &str, loader: &str) -> Result<()> {
        let request = format!("HEAD /containers/{id}/archive");
        let file = self
            .cluster
            .engine
            .request_json_if_exists(&request, &[("path", loader)]);
        ensure!(
            file.context("failed to inspect the image's files")?.is_some(),
            "the image has no {loader}, which the splitbrain binary needs: use an image of Debian 12, Ubuntu 22.04 or \
             newer"
        );
        Ok(())
    }

    /// Returns the container's address, or `None` if the engine has already removed the container.
    fn find_address(&self, id: &str) -> Result<Option<IpAddr>> {
        let request = format!("GET /containers/{id}/json");
        let container = self.cluster.engine.request_json_if_exists(&request, &[]);
        let container = container
            .context("failed to inspect the container")?
            .unwrap_or_default();
        let mut networks = container["NetworkSettings"]["Networks"]
            .as_object()
            .into_iter()
            .flatten();
        let network = networks.find(|(_, network)| network["NetworkID"] == self.cluster.network);
        Ok(network.and_then(|(_, network)| network["IPAddress"].as_str()?.parse().ok()))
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
        let streams = cluster
            .run_with_concurrency_limit(|| self.start(&archive, args))
            .with_context(context)?;
        pump::start(streams, log).with_context(context)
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
        let removed = cleanup::remove_container_of_run(&self.cluster.engine, &self.name, &self.cluster.run_id);
        removed.with_context(|| format!("failed to remove {container}", container = self.describe()))?;
        self.cluster.release_host(self.host)
    }
}
