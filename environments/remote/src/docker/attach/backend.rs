//! The hosts of a run that is attached to running containers.
//!
//! A process in the sidecar stands for the user's container, and receives its output
//! ([`crate::output::stands_for_container`]). When the container exits, its agent ends too, and the [`RemoteCluster`]
//! treats the host as down until this process starts again.
use super::target::Target;
use crate::RemoteCluster;
use crate::docker::container_run::ContainerRun;
use crate::docker::passwords::with_password;
use crate::output::Output;
use crate::user_containers::UserContainers;
use anyhow::{Context, Result, ensure};
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::{Action, FaultBypass, FaultKind, Name, Proof};
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult, ProcessExit};
use splitbrain_host::linux::threads::map_concurrently;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

/// The attached containers. Dropping this value heals them, and removes the sidecars.
pub(super) struct AttachedHosts {
    cluster: RemoteCluster,
    run: Arc<ContainerRun>,
    targets: Arc<BTreeMap<Name, Target>>,
    network: String,
    first_outputs: Mutex<BTreeMap<Name, Output>>,
    /// Name of the process that stands for the container of each host.
    copiers: Arc<Mutex<BTreeMap<Name, String>>>,
    /// Locked while links change, and while a host returns.
    links: Mutex<()>,
    bypass: Option<FaultBypass>,
}

impl AttachedHosts {
    pub(super) fn new(
        cluster: RemoteCluster,
        run: Arc<ContainerRun>,
        targets: Vec<Target>,
        network: String,
        outputs: BTreeMap<Name, Output>,
        bypass: Option<FaultBypass>,
    ) -> AttachedHosts {
        AttachedHosts {
            cluster,
            run,
            targets: Arc::new(targets.into_iter().map(|target| (target.host, target)).collect()),
            network,
            first_outputs: Mutex::new(outputs),
            copiers: Arc::default(),
            links: Mutex::default(),
            bypass,
        }
    }

    fn injects(&self, kind: FaultKind) -> bool {
        self.bypass != Some(FaultBypass(kind))
    }

    /// Starts a container, and keeps it paused until its links have their faults again.
    fn restart(&self, target: &Target) -> Result<Output> {
        let engine = &self.run.engine;
        let _links = self.links.lock().expect("the mutex is not poisoned");
        let output = engine.output(&target.id)?;
        engine.start(&target.id)?;
        engine.set_paused(&target.id, true)?;
        target.restart_sidecar(engine)?;
        self.cluster
            .rejoin(target.host, &target.remote(&self.run, &self.network)?)?;
        engine.set_paused(&target.id, false)?;
        Ok(output)
    }

    /// Calls `act` for each of `hosts` at the same time. Its result is the proof.
    fn on_each(&self, hosts: &[Name], act: impl Fn(&Target) -> Result<String> + Sync) -> Result<Vec<Proof>, String> {
        let prove = |host: &Name| match act(&self.targets[host]) {
            Ok(observed) => Ok(Proof::new(host, observed)),
            Err(error) => Err(format!("{host}: {error:#}")),
        };
        map_concurrently(hosts, prove).into_iter().collect()
    }

    fn kill(&self, target: &Target) -> Result<String> {
        target.ensure_lasting()?;
        ensure!(self.injects(FaultKind::Kill), "the container still runs");
        self.cluster.let_go(target.host);
        self.run.engine.signal(&target.id, Some("SIGKILL"))?;
        let code = self.run.engine.await_exit(&target.id)?;
        Ok(format!("the container has exited with status {code}"))
    }

    fn terminate(&self, target: &Target) -> Result<String> {
        target.ensure_lasting()?;
        ensure!(
            self.injects(FaultKind::Terminate),
            "the engine has not confirmed the signal"
        );
        target.is_terminated.store(true, Ordering::SeqCst);
        let engine = &self.run.engine;
        Ok(target.hooks.run_pre_stop(engine) + &engine.signal(&target.id, None)?)
    }

    fn set_paused(&self, target: &Target, is_paused: bool) -> Result<String> {
        if self.injects(FaultKind::Pause) && self.run.engine.state(&target.id)?.running == Some(true) {
            self.run.engine.set_paused(&target.id, is_paused)?;
        }
        self.verify_paused(target, is_paused)
    }

    fn verify_paused(&self, target: &Target, is_paused: bool) -> Result<String> {
        let state = self.run.engine.state(&target.id)?;
        let status = state.status.context("the docker engine sent no status")?;
        let is_expected = state.running != Some(true) || state.paused == Some(is_paused);
        ensure!(is_expected, "the container is {status}");
        Ok(format!("the container is {status}"))
    }

    fn verify_down(&self, target: &Target) -> Result<String> {
        let is_running = self.run.engine.state(&target.id)?.running == Some(true);
        ensure!(!is_running, "another program has started the container");
        Ok("the container does not run".into())
    }

    /// Lets the agents execute an action. Repeats it if a container has exited in the meantime.
    fn on_agents(&self, action: &Action) -> Result<Vec<Proof>, String> {
        let _links = self.links.lock().expect("the mutex is not poisoned");
        let down = self.cluster.hosts_that_are_down();
        match self.cluster.execute_action(action) {
            Err(_) if self.cluster.hosts_that_are_down() != down => self.cluster.execute_action(action),
            result => result,
        }
    }
}

impl UserContainers for AttachedHosts {
    fn cluster(&self) -> &RemoteCluster {
        &self.cluster
    }

    fn obstacles_to(&self, kind: FaultKind) -> Vec<String> {
        let ends_container = matches!(kind, FaultKind::Kill | FaultKind::Terminate);
        if !ends_container {
            return Vec::new();
        }
        self.targets
            .values()
            .filter_map(|target| Some(target.ensure_lasting().err()?.to_string()))
            .collect()
    }

    fn launch_container(&self, launch: &LaunchRequest) -> Result<LaunchResult> {
        let target = &self.targets[&launch.host];
        let first = self
            .first_outputs
            .lock()
            .expect("the mutex is not poisoned")
            .remove(&launch.host);
        let output = first.map_or_else(|| self.restart(target), Ok)?;
        self.copiers
            .lock()
            .expect("the mutex is not poisoned")
            .insert(launch.host, launch.process.clone());
        output.copy_to_new_process(&self.cluster, launch, || ())?;
        let was_terminated = target.is_terminated.swap(false, Ordering::SeqCst);
        let hooks = was_terminated.then(|| target.hooks.run_post_start(&self.run.engine));
        let proof = format!("{}the container {} runs", hooks.unwrap_or_default(), target.name);
        let proof = vec![Proof::new(launch.host, proof)];
        Ok(LaunchResult { proof, pipes: None })
    }

    fn launch_beside(&self, launch: &LaunchRequest) -> Result<LaunchResult, String> {
        let container = &self.targets[&launch.host].id;
        self.cluster.launch(&with_password(launch, &self.run.engine, container))
    }

    /// An observer runs only while its program runs, because it counts the time in which the program can log.
    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        match action {
            Action::Kill { hosts, .. } => self.on_each(hosts, |target| self.kill(target)),
            Action::Fence { host } => self.on_each(&[*host], |target| self.kill(target)),
            Action::Pause { hosts } => {
                self.cluster.execute_action(action)?;
                self.on_each(hosts, |target| self.set_paused(target, true))
            }
            Action::Resume { hosts } => {
                let proofs = self.on_each(hosts, |target| self.set_paused(target, false))?;
                self.cluster.execute_action(action).map(|_| proofs)
            }
            Action::Signal { hosts, signal, .. } => match signal {
                ProcessSignal::Terminate => self.on_each(hosts, |target| self.terminate(target)),
                ProcessSignal::Stop => self.on_each(hosts, |target| self.set_paused(target, true)),
                ProcessSignal::Continue => self.on_each(hosts, |target| self.set_paused(target, false)),
                ProcessSignal::Kill => self.on_agents(action),
            },
            Action::Verify { injection } => match &**injection {
                Action::Kill { hosts, .. } => self.on_each(hosts, |target| self.verify_down(target)),
                Action::Pause { hosts }
                | Action::Signal {
                    hosts,
                    signal: ProcessSignal::Stop,
                    ..
                } => self.on_each(hosts, |target| self.verify_paused(target, true)),
                _ => self.on_agents(action),
            },
            _ => self.on_agents(action),
        }
    }

    /// The loss of an agent is the exit of the program, if the container has exited.
    fn exit_translator(&self) -> impl FnMut(ProcessExit) -> Option<ProcessExit> + Send + 'static {
        let run = self.run.clone();
        let targets = self.targets.clone();
        let copiers = self.copiers.clone();
        move |mut exit| {
            if let Ok(code) = run.engine.await_exit(&targets[&exit.host].id) {
                if copiers.lock().expect("the mutex is not poisoned").get(&exit.host) != Some(&exit.process) {
                    return None;
                }
                exit.exit_reason = format!("exit status {code}");
                exit.is_success = code == 0;
                exit.is_host_lost = false;
            }
            Some(exit)
        }
    }

    fn clean_up(&self) {
        self.run.remove();
    }
}
