//! Reads the project that Compose has resolved, and decides which of its services are hosts.
use super::command::ComposeCommand;
use super::json::{entries, entries_mut, items, items_mut, remove, text};
use super::sharing;
use crate::docker::engine::STOP_TIMEOUT;
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use splitbrain_core::Nanos;
use splitbrain_core::compose::Compose;
use splitbrain_core::mistyped;
use std::collections::BTreeMap;

/// A compose project, with all variables and paths resolved.
pub struct Project(pub(super) Value);

/// Returns the services that the key `candidates` names.
fn named_candidates(settings: &Compose) -> Vec<&str> {
    settings
        .candidates
        .iter()
        .flat_map(|names| names.split(','))
        .map(str::trim)
        .collect()
}

impl Project {
    /// Lets Compose resolve the files of `settings`.
    ///
    /// # Errors
    /// Returns an error if Compose is missing, or refuses the files, or if the user has selected a remote engine.
    pub fn of(settings: &Compose) -> Result<Project> {
        crate::docker::endpoint::socket()?;
        let json = ComposeCommand::find(settings)?.on_files(&["config", "--format", "json"])?;
        let project = serde_json::from_slice(&json).context("Docker Compose printed an invalid project")?;
        Project::new(project, settings)
    }

    /// Returns the first file that `COMPOSE_FILE` names, in `variables` or in the environment.
    pub fn file_in(variables: &BTreeMap<String, String>) -> Option<String> {
        let value = |name: &str| variables.get(name).cloned().or_else(|| std::env::var(name).ok());
        let separator = value("COMPOSE_PATH_SEPARATOR").unwrap_or_else(|| ":".into());
        value("COMPOSE_FILE")?.split(&separator).next().map(String::from)
    }

    pub(super) fn new(mut model: Value, settings: &Compose) -> Result<Project> {
        let services = model["services"].clone();
        let named = settings.scale.keys().chain(settings.jobs.iter().flatten());
        if let Some(unknown) = named
            .chain(&settings.share.services)
            .find(|name| services.get(name).is_none())
        {
            let expected = mistyped::expected(unknown, entries(&services).map(|(key, _)| key.as_str()));
            bail!("unknown service '{unknown}' in [compose]: {expected}");
        }
        for (key, service) in entries_mut(&mut model, "services") {
            make_valid_input(service, &services);
            let replicas = service.get_mut("deploy").and_then(|deploy| remove(deploy, "replicas"));
            if let Some(count) = settings.scale.get(key).map(|count| json!(count)).or(replicas) {
                service["scale"] = count;
            }
        }
        Ok(Project(model))
    }

    /// Returns the name that Compose gives to the project.
    pub fn name(&self) -> &str {
        text(&self.0["name"])
    }

    /// Returns the value of the top-level key `x-splitbrain`.
    pub fn embedded_plan(&self) -> Option<Value> {
        // Compose escapes each `$` of its output.
        serde_json::from_str(&self.0.get("x-splitbrain")?.to_string().replace("$$", "$")).ok()
    }

    /// Returns each service that keeps running, with its number of replicas. A service is a job if another one waits
    /// for its completion.
    pub fn lasting_services(&self) -> Vec<(&str, u64)> {
        let counted =
            entries(&self.0["services"]).map(|(name, service)| (name.as_str(), service["scale"].as_u64().unwrap_or(1)));
        let is_job = |name| self.is_awaited(name, "service_completed_successfully");
        counted.filter(|(name, count)| *count > 0 && !is_job(name)).collect()
    }

    /// Returns each service whose containers are hosts, with its number of replicas. Of the services that share a
    /// network, this is the candidate, or else the owner of the network.
    ///
    /// # Errors
    /// Returns an error if a service reaches beyond the project without the consent of the plan, or if a candidate
    /// cannot be a host.
    pub fn hosts(&self, settings: &Compose) -> Result<Vec<(&str, u64)>> {
        sharing::check(&self.0, settings)?;
        let candidates = named_candidates(settings);
        let jobs = settings.jobs.clone().unwrap_or_default();
        let mut hosts = self.lasting_services();
        hosts.retain(|(name, _)| !jobs.iter().any(|job| job == name));
        let lasting = hosts.clone();
        for (name, count) in lasting.iter().filter(|(name, _)| candidates.contains(name)) {
            if let Some(key) = self.obstacle_to_faults(name) {
                bail!("the candidate {name} has `{key}`, so its faults would not be its own: remove this key");
            }
            let owner = self.network_owner(name);
            let shares = |other: &&&str| *other != name && self.network_owner(other) == owner;
            let has_replicas = *count > 1 || lasting.iter().any(|(other, count)| *other == owner && *count > 1);
            ensure!(
                !candidates.iter().any(|other| shares(&other)) && (owner == *name || !has_replicas),
                "several candidates share the network of {owner}, so they are one host: remove `network_mode`"
            );
        }
        hosts.retain(|(name, _)| {
            let is_owner = self.network_owner(name) == *name && self.joined(name, "pid").is_none();
            let has_candidate = candidates
                .iter()
                .any(|candidate| self.network_owner(candidate) == *name);
            candidates.contains(name) || (is_owner && !has_candidate && self.obstacle_to_faults(name).is_none())
        });
        match lasting
            .iter()
            .find_map(|(name, _)| Some((name, self.obstacle_to_faults(name)?)))
        {
            Some((name, key)) if hosts.is_empty() => {
                bail!("no service can get faults of its own: remove `{key}` from {name} and the others")
            }
            _ => Ok(hosts),
        }
    }

    /// Returns the host name that the file gives to `service`.
    pub fn hostname(&self, service: &str) -> Option<String> {
        self.service(self.network_owner(service))["hostname"]
            .as_str()
            .map(String::from)
    }

    /// Returns the image of `service`, or its build, and how the service starts its program.
    pub fn program(&self, service: &str) -> (String, String) {
        let service = self.service(service);
        let image = service.get("build").unwrap_or(&service["image"]);
        let start = ["entrypoint", "command", "environment"].map(|key| service[key].to_string());
        (image.to_string(), start.concat())
    }

    /// Returns a text that the services of one program share, whatever their versions and arguments.
    pub fn kind_of_program(&self, service: &str) -> String {
        let service = self.service(service);
        let image = service.get("build").map_or(text(&service["image"]), |_| "");
        let repository = image.rsplit('/').next().and_then(|name| name.split([':', '@']).next());
        let mut words = items(&service["entrypoint"]).chain(items(&service["command"]));
        let first = words.next().map(text).filter(|word| !word.starts_with('-'));
        let file = first.and_then(|path| path.rsplit('/').next());
        format!("{} {}", repository.unwrap_or_default(), file.unwrap_or_default())
    }

    /// Returns `true` if the engine restarts the containers of `service` after a failure.
    pub fn has_restart_policy(&self, service: &str) -> bool {
        !["", "no", "none"].contains(&self.restart_policy(service))
    }

    /// Returns the time from the stop signal of a service to its kill.
    pub fn grace(&self, service: &str) -> Nanos {
        let written = text(&self.service(service)["stop_grace_period"]).parse();
        written.unwrap_or(STOP_TIMEOUT)
    }

    fn restart_policy(&self, service: &str) -> &str {
        let service = self.service(service);
        match service["deploy"].get("restart_policy") {
            Some(policy) => policy["condition"].as_str().unwrap_or("any"),
            None => text(&service["restart"]),
        }
    }

    /// Returns `true` if only a start can tell whether `service` keeps running.
    pub fn may_end(&self, service: &str, settings: &Compose) -> bool {
        settings.jobs.is_none()
            && !named_candidates(settings).contains(&service)
            && self.service(service)["scale"].as_u64().unwrap_or(1) == 1
            && !["always", "unless-stopped", "any"].contains(&self.restart_policy(service))
            && !self.is_awaited(service, "service_healthy")
            && !self.is_member_of_cluster(service)
            && !self.is_idle(service)
    }

    /// Returns `true` if at least three services start the same program after the same dependencies.
    fn is_member_of_cluster(&self, service: &str) -> bool {
        let own = self.service(service);
        let keys = ["image", "build", "entrypoint", "command", "depends_on"];
        let alike = entries(&self.0["services"]).filter(|(_, other)| keys.iter().all(|key| other[key] == own[key]));
        alike.count() >= 3
    }

    fn is_idle(&self, service: &str) -> bool {
        let words = ["entrypoint", "command"]
            .into_iter()
            .flat_map(|key| items(&self.service(service)[key]));
        let command = words.map(text).collect::<Vec<_>>().join(" ");
        ["sleep infinity", "tail -f /dev/null"]
            .iter()
            .any(|idle| command.trim_end().ends_with(idle))
    }

    pub(super) fn is_awaited(&self, service: &str, condition: &str) -> bool {
        entries(&self.0["services"]).any(|(_, other)| other["depends_on"][service]["condition"] == condition)
    }

    pub(super) fn service(&self, name: &str) -> &Value {
        &self.0["services"][name]
    }

    /// Returns the service whose namespace `service` joins with `key`.
    pub(super) fn joined(&self, service: &str, key: &str) -> Option<&str> {
        text(&self.service(service)[key]).strip_prefix("service:")
    }

    pub(super) fn network_owner<'a>(&'a self, service: &'a str) -> &'a str {
        // Compose refuses cycles.
        self.joined(service, "network_mode")
            .map_or(service, |joined| self.network_owner(joined))
    }

    /// Returns the setting that leaves a service without a network or without processes of its own.
    fn obstacle_to_faults(&self, service: &str) -> Option<String> {
        let network = text(&self.service(self.network_owner(service))["network_mode"]);
        let is_foreign = |(_, mode): &(&str, &str)| ["host", "none"].contains(mode) || mode.starts_with("container:");
        let modes = [("network_mode", network), ("pid", text(&self.service(service)["pid"]))];
        modes
            .into_iter()
            .find(is_foreign)
            .map(|(key, mode)| format!("{key}: {mode}"))
    }

    pub(super) fn needs_build(&self) -> bool {
        entries(&self.0["services"]).any(|(_, service)| service.get("build").is_some())
    }
}

/// Repairs what `config` prints but Compose does not accept, and replaces names of containers with their services.
fn make_valid_input(service: &mut Value, services: &Value) {
    remove(service, "profiles");
    for (_, limit) in entries_mut(service, "ulimits").filter(|(_, limit)| limit.is_object()) {
        *limit = json!({"soft": limit["soft"].as_i64().unwrap_or(0), "hard": limit["hard"].as_i64().unwrap_or(0)});
    }
    for (_, devices) in entries_mut(service, "blkio_config") {
        for device in devices.as_array_mut().into_iter().flatten() {
            *device = entries(device)
                .map(|(key, value)| (key.to_lowercase(), value.clone()))
                .collect();
        }
    }
    if let Some(needed) = service.get_mut("depends_on").and_then(Value::as_object_mut) {
        needed.retain(|name, _| services.get(name).is_some());
    }
    let by_service = |reference: &Value| {
        let name = text(reference).strip_prefix("container:")?;
        let (name, mode) = name.split_at(name.find(':').unwrap_or(name.len()));
        entries(services)
            .find(|(_, service)| service["container_name"] == name)
            .map(|(key, _)| format!("{key}{mode}"))
    };
    for key in ["network_mode", "pid", "ipc"] {
        if let Some(name) = by_service(&service[key]) {
            service[key] = json!(format!("service:{name}"));
        }
    }
    for source in items_mut(service, "volumes_from") {
        *source = by_service(source).map_or(source.clone(), Value::from);
    }
}
