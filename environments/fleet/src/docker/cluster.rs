//! Manages what all containers of a run share: the docker engine, the image and the network.
use super::archive::Archive;
use super::cleanup;
use super::engine::{Engine, explain};
use super::labels::{Control, run_labels};
use crate::program::PerProgram;
use anyhow::{Context, Result, ensure};
use bollard::models::{Mount, MountType, NetworkCreateRequest};
use splitbrain_core::{Name, environment};
use splitbrain_host::backend::HostBackendConfig;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const NETWORK_TIMEOUT: Duration = Duration::from_secs(20);

/// Docker engine, image and network of a run's containers. Dropping this value removes all containers and networks of
/// the run.
pub(super) struct Cluster {
    pub engine: Arc<Engine>,
    pub run_id: String,
    /// Name of the network. The names of all containers start with this name.
    pub name: String,
    /// Id of the image for all containers.
    pub image: String,
    /// Id of the network. The network's name is not sufficient, because several docker networks can have the same name.
    pub network: String,
    pub labels: HashMap<String, String>,
    pub mounts: Vec<Mount>,
    /// The splitbrain binary as a tar archive.
    pub archive: PerProgram<Archive>,
    /// Hosts that the run still uses.
    unreleased: Mutex<BTreeSet<Name>>,
}

impl Cluster {
    /// Creates the network of a run.
    pub fn create(
        engine: Arc<Engine>,
        config: &HostBackendConfig,
        settings: &environment::Docker,
        image: String,
    ) -> Result<Cluster> {
        let labels = run_labels(&config.run_id, &Control::for_current_process()?);
        let name = format!("splitbrain-{}", config.run_id);
        let mounts = parse_mounts(&settings.mounts)?;
        let network = create_network(&engine, &name, &labels)?;
        Ok(Cluster {
            engine,
            run_id: config.run_id.clone(),
            name,
            image,
            network,
            labels,
            mounts,
            archive: PerProgram::default(),
            unreleased: Mutex::new(config.hosts.iter().map(|host| host.name).collect()),
        })
    }

    /// Records that the run no longer uses `host`. If `host` was the last host, removes the network and verifies that
    /// no container of the run is left.
    pub fn release_host(&self, host: Name) -> Result<()> {
        let last = {
            let mut unreleased = self.unreleased.lock().expect("the mutex is not poisoned");
            unreleased.remove(&host) && unreleased.is_empty()
        };
        if last {
            cleanup::remove_run(&self.engine, &self.run_id)
        } else {
            Ok(())
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let unreleased = self.unreleased.get_mut().is_ok_and(|hosts| !hosts.is_empty());
        if unreleased && let Err(error) = cleanup::remove_run(&self.engine, &self.run_id) {
            splitbrain_host::stderr_note!("{error:#}");
        }
    }
}

/// Creates a bridge network without a route to other networks. The docker engine chooses the address range, because
/// the engine knows which ranges its machine already uses.
fn create_network(engine: &Engine, name: &str, labels: &HashMap<String, String>) -> Result<String> {
    let request = NetworkCreateRequest {
        name: name.to_string(),
        driver: Some("bridge".to_string()),
        internal: Some(true),
        labels: Some(labels.clone()),
        ..Default::default()
    };
    let docker = engine.docker();
    let created = engine.run(NETWORK_TIMEOUT, async move {
        docker.create_network(request).await.map_err(explain)
    });
    Ok(created
        .with_context(|| format!("failed to create the network {name}"))?
        .id)
}

/// Parses the mounts in the plan's settings. Each mount is a folder on the engine's machine that all containers can
/// read. A mount has the format `PATH` or `PATH:PATH_IN_CONTAINER`.
fn parse_mounts(texts: &[String]) -> Result<Vec<Mount>> {
    let parse = |text: &String| {
        let (source, target) = text.split_once(':').unwrap_or((text, text));
        ensure!(
            source.starts_with('/') && target.starts_with('/') && target != "/" && !target.contains(':'),
            "invalid mount '{text}': expected PATH or PATH:PATH_INSIDE with absolute paths (mounts are always \
             read-only)"
        );
        Ok(Mount {
            source: Some(source.to_string()),
            target: Some(target.to_string()),
            typ: Some(MountType::BIND),
            read_only: Some(true),
            ..Default::default()
        })
    };
    texts.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_are_read_only_and_absolute() {
        let texts = ["/opt/etcd", "/srv/x:/opt/x"].map(String::from);
        let mounts = parse_mounts(&texts).unwrap();
        let paths: Vec<_> = mounts
            .iter()
            .map(|mount| (mount.source.as_deref(), mount.target.as_deref()))
            .collect();
        assert_eq!(
            paths,
            [(Some("/opt/etcd"), Some("/opt/etcd")), (Some("/srv/x"), Some("/opt/x"))]
        );
        assert!(mounts.iter().all(|mount| mount.read_only == Some(true)));
        for invalid in ["opt", "/opt:here", "/opt:/", "/opt:/x:rw", ""] {
            assert!(parse_mounts(&[invalid.to_string()]).is_err(), "{invalid}");
        }
    }
}
