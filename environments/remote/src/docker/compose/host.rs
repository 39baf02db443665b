//! The containers of one host, and the faults that the engine or the visitor injects into them.
//!
//! The program is pid 1, so no process of its namespace can kill or stop it. The engine does this. Its pause freezes
//! the control group, in which no health check and no `docker exec` can start.
use super::hooks::Hooks;
use super::quota::Quota;
use super::visitor::{Clocks, Visitor};
use crate::docker::container_run::ContainerRun;
use crate::output::Output;
use anyhow::{Result, ensure};
use splitbrain_core::environment::ClockFaultScope;
use splitbrain_core::impairment::CpuLimit;
use splitbrain_core::{Action, FaultBypass, FaultKind, Name, Proof, Skew};
use splitbrain_host::clock::pace::{PaceOrder, PaceReport, TimeLine};
use splitbrain_host::executor::HostCommand;
use splitbrain_host::logs::Log;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Prints the quota that the kernel has for the control group of pid 1, in version 2 or 1 of control groups.
const READ_QUOTA: &str = "cd /proc/1/root/sys/fs/cgroup && cat cpu.max cpu/cpu.cfs_quota_us";

pub(super) struct Host {
    run: Arc<ContainerRun>,
    name: Name,
    pub container: String,
    /// Other containers in the network or in the pid namespace of this host.
    companions: Vec<String>,
    hooks: Hooks,
    /// Whether a termination has preceded the next start. A restart after a crash runs no hook.
    is_terminated: bool,
    pub visitor: Visitor,
    /// Output of the containers that Compose has started.
    first_output: Option<Output>,
    /// Whether a fault has ended the containers, or has asked them to end.
    is_signalled: bool,
    /// Skew that a new start of the container gets.
    skew: Skew,
    clocks: Option<Clocks>,
    /// The time that a new start of the container gets. `None` if the container has no gate.
    line: Option<TimeLine>,
    cpu_limit: Option<CpuLimit>,
    written_quotas: BTreeMap<String, Quota>,
    bypass: Option<FaultBypass>,
}

impl Host {
    /// `containers` are the container of the host and its companions.
    pub fn new(
        run: Arc<ContainerRun>,
        name: Name,
        (container, companions): (String, Vec<String>),
        hooks: Hooks,
        visitor: Visitor,
        output: Output,
        bypass: Option<FaultBypass>,
    ) -> Host {
        Host {
            run,
            name,
            container,
            companions,
            hooks,
            is_terminated: false,
            visitor,
            bypass,
            first_output: Some(output),
            is_signalled: false,
            skew: Skew::default(),
            clocks: None,
            line: None,
            cpu_limit: None,
            written_quotas: BTreeMap::new(),
        }
    }

    /// Notes that the container has a gate. `clocks` reaches its pacer, unless it has ended.
    pub fn with_pacer(self, clocks: Option<Clocks>) -> Host {
        let line = Some(TimeLine::default());
        Host { clocks, line, ..self }
    }

    /// Passes an order to the pacer of the container. [`Host::await_pacer`] must follow.
    pub fn order_pacer(&mut self, order: &PaceOrder) {
        if let (Some(own), PaceOrder::Follow(line) | PaceOrder::Look(line)) = (&mut self.line, order) {
            *own = *line;
        }
        if self.line.is_some() && self.companions.is_empty() {
            self.clocks.iter_mut().for_each(|clocks| clocks.order(order));
        }
    }

    /// Returns the answer of the pacer, or `None` if the container does not run.
    pub fn await_pacer(&mut self) -> Result<Option<PaceReport>> {
        ensure!(
            self.line.is_some(),
            "the container has started without the tracer for skipped time"
        );
        ensure!(
            self.companions.is_empty(),
            "it has several containers, and only one can be traced"
        );
        match self.clocks.as_mut().map(|clocks| clocks.answer(&self.run)).transpose() {
            Ok(answer) => answer.transpose().map_err(anyhow::Error::msg),
            Err(error) => {
                self.clocks = None;
                self.visitor.unless_ended(&self.run, error).map(|()| None)
            }
        }
    }

    fn all(&self) -> impl Iterator<Item = &String> {
        [&self.container].into_iter().chain(&self.companions)
    }

    fn injects(&self, kind: FaultKind) -> bool {
        self.bypass != Some(FaultBypass(kind))
    }

    /// Starts the containers, unless Compose has done so. Returns their output.
    pub fn start(&mut self, log: &Log) -> Result<Output> {
        if let Some(output) = self.first_output.take() {
            return Ok(output);
        }
        self.kill()?;
        let engine = &self.run.engine;
        let mut outputs = self
            .all()
            .map(|container| engine.output(container))
            .collect::<Result<Vec<_>>>()?;
        engine.start(&self.container)?;
        for companion in &self.companions {
            engine
                .start(companion)
                .or_else(|error| self.visitor.unless_ended(&self.run, error))?;
        }
        self.visitor.start(&self.run)?;
        if let Some(line) = self.line {
            self.clocks = self.visitor.pace(&self.run, self.name, line, log.writer()?)?;
        }
        self.is_signalled = false;
        if !self.skew.is_none() {
            self.set_skew(self.skew, log)?;
        }
        outputs.remove(0).merged_with(outputs)
    }

    /// Runs `post_start` after a termination, because it may undo `pre_stop`. Returns the proof of the start.
    pub fn finish_start(&mut self) -> String {
        let hooks = std::mem::take(&mut self.is_terminated).then(|| self.hooks.run_post_start(&self.run.engine));
        format!("{}the container {} started", hooks.unwrap_or_default(), self.container)
    }

    /// A companion that has ended with 0 before the first fault is a job, and never starts again.
    fn forget_jobs(&mut self) {
        let engine = &self.run.engine;
        let is_done = |container: &String| {
            engine
                .state(container)
                .is_ok_and(|state| state.running != Some(true) && state.exit_code == Some(0))
        };
        if !std::mem::replace(&mut self.is_signalled, true) {
            self.companions.retain(|companion| !is_done(companion));
        }
    }

    /// Sends a signal to all containers.
    fn signal(&mut self, signal: Option<&str>) -> Result<String> {
        self.forget_jobs();
        let engine = &self.run.engine;
        self.companions
            .iter()
            .try_for_each(|companion| engine.signal(companion, signal).map(drop))?;
        engine.signal(&self.container, signal)
    }

    pub fn terminate(&mut self) -> Result<String> {
        ensure!(
            self.injects(FaultKind::Terminate),
            "the engine has not confirmed the signal"
        );
        self.is_terminated = true;
        self.forget_jobs();
        Ok(self.hooks.run_pre_stop(&self.run.engine) + &self.signal(None)?)
    }

    pub fn kill(&mut self) -> Result<String> {
        let was_running = self.run.engine.is_running(&self.container)?;
        self.signal(Some("SIGKILL"))?;
        let codes = self
            .all()
            .map(|container| self.run.engine.await_exit(container))
            .collect::<Result<Vec<_>>>()?;
        self.clocks = None;
        Ok(match was_running {
            true => format!("the container has exited with status {}", codes[0]),
            false => Proof::PROCESS_ALREADY_DEAD.into(),
        })
    }

    pub fn verify_down(&self) -> Result<String> {
        for container in self.all() {
            ensure!(
                !self.run.engine.is_running(container)?,
                "another program has started the container {container}"
            );
        }
        Ok("the container does not run".into())
    }

    pub fn set_paused(&self, is_paused: bool) -> Result<String> {
        for container in self.all() {
            let engine = &self.run.engine;
            let changed = self.run.engine.set_paused(container, is_paused);
            // The engine refuses to pause a container that has ended, or that waits for its restart.
            let is_up = || {
                engine
                    .state(container)
                    .map(|state| state.running == Some(true) && state.restarting != Some(true))
            };
            changed.or_else(|error| if is_up()? { Err(error) } else { Ok(()) })?;
        }
        self.verify_paused(is_paused)
    }

    /// Pauses the containers, while the observer goes on.
    pub fn pause_alone(&self) -> Result<String> {
        match self.injects(FaultKind::Pause) {
            true => self.set_paused(true),
            false => self.verify_paused(true),
        }
    }

    pub fn verify_paused(&self, is_paused: bool) -> Result<String> {
        let state = self.run.engine.state(&self.container)?;
        if state.running != Some(true) {
            return Ok(Proof::PROCESS_ALREADY_DEAD.into());
        }
        let observed = format!(
            "the container is {}",
            if state.paused == Some(true) {
                "paused"
            } else {
                "running"
            }
        );
        ensure!(state.paused == Some(is_paused), "{observed}");
        Ok(observed)
    }

    /// Changes the clocks of the container, also for its later starts.
    pub fn set_skew(&mut self, skew: Skew, log: &Log) -> Result<String> {
        self.skew = skew;
        self.on_clocks(&HostCommand::Clock(skew, ClockFaultScope::Process), log)
    }

    pub fn verify_skew(&mut self, injection: &Action, log: &Log) -> Result<String> {
        self.on_clocks(&HostCommand::Verify(injection.clone()), log)
    }

    fn on_clocks(&mut self, command: &HostCommand, log: &Log) -> Result<String> {
        if !self.run.engine.is_running(&self.container)? {
            return Ok(Proof::PROCESS_ALREADY_DEAD.into());
        }
        let mut send = || match &mut self.clocks {
            Some(clocks) => clocks.send(&self.run, command),
            none => none
                .insert(self.visitor.clocks(&self.run, self.name, self.bypass, log.writer()?)?)
                .send(&self.run, command),
        };
        match send() {
            Ok(proofs) => Ok(proofs
                .into_iter()
                .map(|proof| proof.observed)
                .collect::<Vec<_>>()
                .join(", ")),
            Err(error) => self
                .visitor
                .unless_ended(&self.run, error)
                .map(|()| Proof::PROCESS_ALREADY_DEAD.into()),
        }
    }

    /// Sets or removes the limit. The nemesis gives a host one such fault at a time.
    pub fn limit_cpu(&mut self, limit: Option<CpuLimit>) -> Result<String> {
        self.cpu_limit = limit;
        for container in self.all().cloned().collect::<Vec<_>>() {
            let current = self.quota(&container)?;
            self.written_quotas.entry(container.clone()).or_insert(current);
            if self.injects(FaultKind::Cpu) {
                let update = self.wanted_quota(&container).to_update();
                self.run
                    .engine
                    .request(async |docker| docker.update_container(&container, update).await)?;
            }
        }
        self.verify_quota()
    }

    fn quota(&self, container: &str) -> Result<Quota> {
        Ok(Quota::of(
            &self.run.engine.inspect(container)?.host_config.unwrap_or_default(),
        ))
    }

    fn wanted_quota(&self, container: &str) -> Quota {
        let written = self.written_quotas[container];
        self.cpu_limit.map_or(written, |limit| written.limited(limit))
    }

    pub fn verify_quota(&self) -> Result<String> {
        let engine = &self.run.engine;
        let wanted = self.wanted_quota(&self.container);
        ensure!(
            self.quota(&self.container)? == wanted,
            "the container has another CPU quota"
        );
        let found = engine.inspect(&self.container)?;
        if found.state.is_none_or(|state| state.running != Some(true)) {
            return Ok(Proof::PROCESS_ALREADY_DEAD.into());
        }
        // Not each container can see its control group.
        let is_pid_1 = found
            .host_config
            .and_then(|settings| settings.pid_mode)
            .unwrap_or_default()
            .is_empty();
        let read = || {
            engine.output_of(
                &self.visitor.name,
                &["/bin/sh", "-c", READ_QUOTA],
                Duration::from_secs(30),
            )
        };
        if let Some(Ok(text)) = is_pid_1.then(read)
            && let Some(time) = text.split_whitespace().next()
        {
            ensure!(
                time.parse().unwrap_or(-1) == wanted.time,
                "the control group has the CPU quota {time}"
            );
        }
        Ok(match wanted.time {
            ..0 => "the container has no CPU quota".into(),
            time => format!("the container has a CPU quota of {time} us in {} us", wanted.period),
        })
    }
}
