//! The second sidecar of a host, which joins the pid namespace of the user's container, and ends with it.
//!
//! It runs the commands of the plan for the agent, and skews and paces the clocks of the container.
use crate::docker::container_run::ContainerRun;
use crate::docker::sidecar::joining;
use crate::docker::{cleanup, pump};
use crate::labels::ROLE;
use anyhow::{Context, Result, ensure};
use bollard::query_parameters::CreateContainerOptions;
use serde::de::DeserializeOwned;
use splitbrain_core::compose::words;
use splitbrain_core::{FaultBypass, Name, Proof};
use splitbrain_host::clock::pace::{PaceOrder, PaceReport, TimeLine};
use splitbrain_host::executor::HostCommand;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

const MAX_WAIT: Duration = Duration::from_secs(30);
/// Time without an answer after which the container may have ended.
const SUSPICION: Duration = Duration::from_millis(200);

pub(super) struct Visitor {
    pub name: String,
    /// Path of the splitbrain binary in the sidecars.
    pub program: String,
    container: String,
}

impl Visitor {
    /// Creates the visitor of `container`. It has the network and the volumes of `sidecar`.
    pub fn create(run: &ContainerRun, container: &str, sidecar: &str, program: &str) -> Result<Visitor> {
        let name = format!("{container}.visitor");
        let mut spec = joining(
            run,
            sidecar,
            container,
            run.engine.inspect(container)?.app_armor_profile.as_deref(),
        );
        spec.entrypoint = Some([program, words::AGENT, words::VISIT].map(String::from).into());
        spec.labels
            .get_or_insert_default()
            .insert(ROLE.into(), "visitor".into());
        spec.host_config.get_or_insert_default().volumes_from = Some(vec![sidecar.to_string()]);
        let options = CreateContainerOptions {
            name: Some(name.clone()),
            ..Default::default()
        };
        let created = run
            .engine
            .request(async |docker| docker.create_container(Some(options), spec).await);
        created.with_context(|| format!("failed to create the container {name}"))?;
        Ok(Visitor {
            name,
            program: program.to_string(),
            container: container.to_string(),
        })
    }

    /// Starts the visitor for the current start of its container. It is no error if this container has already ended.
    pub fn start(&self, run: &ContainerRun) -> Result<()> {
        let engine = &run.engine;
        // In the pid namespace of another service, the visitor outlives its container.
        engine.signal(&self.name, Some("SIGKILL"))?;
        engine.await_exit(&self.name)?;
        let output = engine.output(&self.name)?;
        let started = engine.start(&self.name).and_then(|()| {
            let line = output.next_frame(MAX_WAIT).unwrap_or_default();
            ensure!(
                line.trim() == "ready",
                "the container {} did not start: {line}",
                self.name
            );
            Ok(())
        });
        started.or_else(|error| self.unless_ended(run, error))
    }

    /// Returns `error`, unless the end of the container explains it. The engine needs a moment to notice this end.
    pub fn unless_ended(&self, run: &ContainerRun, error: anyhow::Error) -> Result<()> {
        run.engine.await_exit(&self.container).map(drop).map_err(|_| error)
    }

    pub fn has_running_container(&self, run: &ContainerRun) -> Result<bool> {
        let state = run.engine.state(&self.container)?;
        Ok(state.running == Some(true) && state.restarting != Some(true))
    }

    /// Errors are ignored, because the end of the run removes the container too.
    pub fn remove_container(&self, run: &ContainerRun) {
        let _ = cleanup::remove_container(&run.engine, &self.container);
    }

    /// Lets a pacer on `line` trace the container, which waits at its gate. Returns `None` if the container has ended.
    pub fn pace(&self, run: &ContainerRun, host: Name, line: TimeLine, log: std::fs::File) -> Result<Option<Clocks>> {
        let started = self.clocks(run, host, None, log);
        match started.and_then(|mut clocks| Ok((clocks.pace(run, &PaceOrder::Follow(line))?, clocks))) {
            Ok((Ok(_), clocks)) => Ok(Some(clocks)),
            Ok((Err(why), _)) => Err(anyhow::Error::msg(why)),
            Err(error) => self.unless_ended(run, error).map(|()| None),
        }
    }

    /// Starts the process that skews the clocks. Its errors go to `log`.
    pub fn clocks(
        &self,
        run: &ContainerRun,
        host: Name,
        bypass: Option<FaultBypass>,
        log: std::fs::File,
    ) -> Result<Clocks> {
        let settings = serde_json::to_string(&(host, bypass))?;
        let command = [&self.program, words::AGENT, words::SKEW, &settings].map(String::from);
        let stream = pump::start(run.engine.execute(&self.name, command.into())?, log)?;
        stream.set_read_timeout(Some(SUSPICION))?;
        let stream = BufReader::new(stream);
        Ok(Clocks {
            stream,
            container: self.container.clone(),
        })
    }
}

/// Connection to the process that skews the clocks of one start of a container.
pub(super) struct Clocks {
    stream: BufReader<UnixStream>,
    container: String,
}

impl Clocks {
    pub fn send(&mut self, run: &ContainerRun, command: &HostCommand) -> Result<Vec<Proof>> {
        self.order(command);
        self.answer(run)?.map_err(anyhow::Error::msg)
    }

    /// The outer error says that the connection has ended.
    pub fn pace(&mut self, run: &ContainerRun, order: &PaceOrder) -> Result<Result<PaceReport, String>> {
        self.order(order);
        self.answer(run)
    }

    /// Sends a command. A failure shows in the wait for its answer.
    pub fn order(&mut self, command: &impl serde::Serialize) {
        let _ = self.stream.get_mut().write_all(
            format!(
                "{}
",
                serde_json::json!(command)
            )
            .as_bytes(),
        );
    }

    /// Waits for the answer to the last command. The engine can keep the stream open after the end of the container.
    pub fn answer<T: DeserializeOwned>(&mut self, run: &ContainerRun) -> Result<Result<T, String>> {
        let mut line = Vec::new();
        let deadline = Instant::now() + MAX_WAIT;
        while let Err(error) = self.stream.read_until(b'\n', &mut line) {
            ensure!(
                error.kind() == ErrorKind::WouldBlock && Instant::now() < deadline,
                error
            );
            if run.engine.state(&self.container)?.running != Some(true) {
                break;
            }
        }
        serde_json::from_slice(&line).context("the process that skews clocks has ended")
    }
}
