//! Waits until the containers of a project run or have done their work.
//!
//! `up --wait` fails when a job ends that no service awaits, and does not let a restart policy act. No key marks such a
//! job. A service that may be one therefore gets some time to end, unless it listens on a port.
use super::command::POLL_INTERVAL;
use super::json::{entries_mut, text};
use super::model::{HOST_LABEL, SERVICE_LABEL, container_of, sidecar_of};
use super::project::Project;
use crate::docker::container_run::ContainerRun;
use crate::docker::engine::label_filter;
use crate::labels::RUN;
use crate::notes::note_once;
use anyhow::{Result, bail, ensure};
use bollard::models::HealthStatusEnum;
use bollard::query_parameters::ListContainersOptions;
use serde_json::{Value, json};
use splitbrain_core::Name;
use splitbrain_core::Nanos;
use splitbrain_core::compose::Compose;
use splitbrain_host::linux::threads::map_concurrently;
use std::time::{Duration, Instant};

/// Time that the containers get to become healthy, and the jobs to end.
const MAX_WAIT: Duration = Duration::from_secs(300);
/// Time after which a service that has neither ended nor opened a port counts as lasting. It begins anew whenever
/// another container gets ready, because a job waits for its servers.
const MAX_JOB_WAIT: Duration = Duration::from_secs(20);
/// Time in which `up` must have started all containers.
const MAX_UP_WAIT: Duration = Duration::from_secs(600);
const NOTE_AFTER: Duration = Duration::from_secs(5);
/// Longest time between two health checks in the copy.
const HEALTH_INTERVAL: Nanos = Nanos::secs(2);

/// Lets the health checks run more often, because the engine waits for a whole interval before the first one. A service
/// has as much time as before to pass.
pub(super) fn hasten_health_checks(model: &mut Value) {
    for (_, service) in entries_mut(model, "services") {
        let Some(check) = service
            .get_mut("healthcheck")
            .filter(|check| check.get("test").is_some())
        else {
            continue;
        };
        // The defaults are those of the engine.
        let interval = check
            .get("interval")
            .map_or(Ok(Nanos::secs(30)), |time| text(time).parse());
        if let Ok(interval) = interval
            && interval > HEALTH_INTERVAL
        {
            let retries = check["retries"].as_u64().unwrap_or(3);
            check["retries"] = json!(retries.saturating_mul(interval.0.div_ceil(HEALTH_INTERVAL.0)));
            check["interval"] = json!(HEALTH_INTERVAL.to_string());
        }
    }
}

/// A container of the user in the copy.
pub(super) struct Container {
    pub name: String,
    /// Name of the service in the user's file.
    pub service: String,
    /// Host that this container is, or is a part of.
    pub host: Option<Name>,
}

pub(super) fn containers(run: &ContainerRun) -> Result<Vec<Container>> {
    let options = ListContainersOptions {
        all: true,
        filters: label_filter(&format!("{RUN}={}", run.id)),
        ..Default::default()
    };
    let listed = run
        .engine
        .request(async |docker| docker.list_containers(Some(options)).await)?;
    let container = |listed: bollard::models::ContainerSummary| {
        let labels = listed.labels?;
        let names = listed.names?;
        Some(Container {
            name: names
                .iter()
                .filter_map(|name| name.strip_prefix('/'))
                .find(|name| !name.contains('/'))?
                .to_string(),
            service: labels.get(SERVICE_LABEL)?.clone(),
            host: labels.get(HOST_LABEL).and_then(|host| host.parse().ok()),
        })
    };
    Ok(listed.into_iter().filter_map(container).collect())
}

enum Progress {
    Running,
    /// The container has ended, and was allowed to.
    Done,
    /// The text says for what the start waits.
    Pending(&'static str),
}

pub(super) struct Startup<'a> {
    pub run: &'a ContainerRun,
    pub project: &'a Project,
    pub settings: &'a Compose,
    /// Name of the copy.
    pub name: &'a str,
    /// Fails if the user has interrupted the run.
    pub goes_on: &'a (dyn Fn() -> Result<()> + Sync),
}

impl Startup<'_> {
    /// Says which dependencies `up` waits for. Fails if it must end.
    pub fn watch_up(&self, containers: &[Container], began: Instant) -> Result<()> {
        ensure!(
            began.elapsed() < MAX_UP_WAIT,
            "a service has waited for its dependencies for {MAX_UP_WAIT:?}: check the project with Compose alone"
        );
        if began.elapsed() > NOTE_AFTER {
            for container in containers {
                let service = &container.service;
                let is_awaited = self.project.is_awaited(service, "service_completed_successfully");
                match self.progress(container, false) {
                    Ok(Progress::Pending(goal)) => note_wait(service, goal),
                    Ok(Progress::Running) if is_awaited => note_wait(service, "end"),
                    _ => {}
                }
            }
        }
        (self.goes_on)()
    }

    /// Waits for all containers. Returns those that have ended.
    pub fn settle<'c>(&self, containers: &'c [Container]) -> Result<Vec<&'c Container>> {
        let began = Instant::now();
        let mut last_ready = Instant::now();
        let mut was_ready = vec![false; containers.len()];
        loop {
            let known: Vec<_> = containers.iter().zip(was_ready.iter().copied()).collect();
            let is_patient = last_ready.elapsed() < MAX_JOB_WAIT;
            let states = map_concurrently(&known, |(container, was_ready)| {
                self.progress(container, is_patient && !was_ready)
            });
            let mut ended = Vec::new();
            let mut is_settled = true;
            for ((container, state), was_ready) in containers.iter().zip(states).zip(&mut was_ready) {
                let service = &container.service;
                let state = state?;
                if !matches!(state, Progress::Pending(_)) && !std::mem::replace(was_ready, true) {
                    last_ready = Instant::now();
                }
                match state {
                    Progress::Running => {}
                    Progress::Done => ended.push(container),
                    Progress::Pending(goal) if began.elapsed() > MAX_WAIT => {
                        bail!("the service {service} did not {goal} within {MAX_WAIT:?}: check it with Compose alone")
                    }
                    Progress::Pending(goal) => {
                        is_settled = false;
                        if began.elapsed() > NOTE_AFTER {
                            note_wait(service, goal);
                        }
                    }
                }
            }
            if is_settled {
                return Ok(ended);
            }
            (self.goes_on)()?;
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn progress(&self, container: &Container, awaits_port: bool) -> Result<Progress> {
        let state = self.run.engine.state(&container.name)?;
        let service = &container.service;
        let is_job = self.settings.jobs.as_ref().is_some_and(|jobs| jobs.contains(service));
        let host = container
            .host
            .filter(|host| container.name == container_of(self.name, *host));
        Ok(
            match (
                state.running,
                state.exit_code.unwrap_or_default(),
                state.health.and_then(|health| health.status),
            ) {
                _ if state.restarting == Some(true) => Progress::Pending("stop restarting"),
                (Some(true), ..) if is_job => Progress::Pending("end"),
                (Some(true), _, Some(HealthStatusEnum::STARTING)) => Progress::Pending("become healthy"),
                (Some(true), _, Some(HealthStatusEnum::UNHEALTHY)) => {
                    note_once(format!("the health check of the service {service} fails"));
                    Progress::Running
                }
                (Some(true), ..) => {
                    let is_undecided = host.is_some() && awaits_port && self.project.may_end(service, self.settings);
                    if is_undecided && !self.listens(&sidecar_of(&container.name))? {
                        Progress::Pending("end or to open a port (`jobs` in [compose] avoids this wait)")
                    } else {
                        Progress::Running
                    }
                }
                (_, 0, _) => Progress::Done,
                (_, code, _) if is_job || host.is_none() => {
                    note_once(format!("the service {service} has ended with exit status {code}"));
                    Progress::Done
                }
                (_, code, _) => bail!(
                    "the service {service} has ended with status {code}: repair it, or add it to `jobs` in [compose]"
                ),
            },
        )
    }

    fn listens(&self, sidecar: &str) -> Result<bool> {
        let command = [
            "cat",
            "/proc/net/tcp",
            "/proc/net/tcp6",
            "/proc/net/udp",
            "/proc/net/udp6",
        ];
        Ok(has_listener(&self.run.engine.output_of(sidecar, &command, MAX_WAIT)?))
    }
}

fn note_wait(service: &str, goal: &str) {
    note_once(format!("waiting for the service {service} to {goal}"));
}

/// Reads socket tables (proc_net(5)). The state 0A is a listening TCP socket, and 07 an unconnected UDP socket. The
/// name server of the engine has the address 127.0.0.11, and the ports of clients are 32768 and higher.
fn has_listener(tables: &str) -> bool {
    tables
        .lines()
        .any(|row| match row.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, ..] if local.starts_with("0B00007F:") => false,
            [_, _, _, "0A", ..] => true,
            [_, local, _, "07", ..] => local.split_once(':').is_some_and(|(_, port)| port < "8000"),
            _ => false,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_health_check_runs_sooner_and_may_fail_for_as_long() {
        for (own, interval, retries) in [
            (json!({"test": ["CMD", "t"]}), json!("2s"), json!(45)),
            (
                json!({"test": ["CMD", "t"], "interval": "1m30s", "retries": 2}),
                json!("2s"),
                json!(90),
            ),
            (
                json!({"test": ["CMD", "t"], "interval": "1s"}),
                json!("1s"),
                Value::Null,
            ),
            // The image has the rest of this check.
            (json!({"retries": 2}), Value::Null, json!(2)),
        ] {
            let mut model = json!({"services": {"db": {"healthcheck": own}}});
            hasten_health_checks(&mut model);
            let check = &model["services"]["db"]["healthcheck"];
            assert_eq!([&check["interval"], &check["retries"]], [&interval, &retries]);
        }
    }

    #[test]
    fn only_the_socket_of_a_server_counts() {
        let row =
            |local: &str, state: &str| has_listener(&format!("sl local rem st\n 0: {local} 00000000:0000 {state} 0"));
        assert!(row("00000000:18EB", "0A") && row("00000000:1F0A", "07"));
        assert!(!row("0B00007F:18EB", "0A") && !row("020012AC:18EB", "01") && !row("00000000:C001", "07"));
    }
}
