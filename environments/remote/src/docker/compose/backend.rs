//! The hosts of a compose project.
//!
//! A process in the sidecar stands for the user's container ([`crate::output::stands_for_container`]). Starting this
//! process starts the container. The process receives the output of the container, and ends with it. A kill or a pause
//! acts on both: the agent handles this process and the observer, and the engine handles the container (`super::host`).
use super::host::Host;
use crate::RemoteCluster;
use crate::docker::container_run::ContainerRun;
use crate::docker::passwords::with_password;
use crate::user_containers::UserContainers;
use anyhow::{Context, Result};
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::compose::{Refusal, words};
use splitbrain_core::impairment::{FaultCommands, Impairment};
use splitbrain_core::{Action, FaultKind, Name, Proof};
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult, ProcessExit};
use splitbrain_host::clock::pace::{PaceOrder, PaceReport};
use splitbrain_host::linux::threads::map_concurrently;
use splitbrain_host::logs::Log;
use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ProcessStart {
    host: Name,
    process: String,
    incarnation: u32,
}

/// The hosts of a compose project. Dropping this value removes the project.
pub(super) struct ComposeHosts {
    cluster: RemoteCluster,
    run: Arc<ContainerRun>,
    hosts: BTreeMap<Name, Mutex<Host>>,
    /// Exit code of the container behind each process that has ended with it.
    exit_codes: Arc<Mutex<BTreeMap<ProcessStart, i64>>>,
    /// Why the project has started without gates, although the run asks for speed.
    pub obstacle_to_speed: Option<String>,
    /// What the border refuses, until the run takes it.
    pub refusals: Mutex<Option<Receiver<Refusal>>>,
}

impl ComposeHosts {
    pub(super) fn new(cluster: RemoteCluster, run: Arc<ContainerRun>, hosts: Vec<(Name, Host)>) -> ComposeHosts {
        ComposeHosts {
            cluster,
            run,
            hosts: hosts.into_iter().map(|(name, host)| (name, Mutex::new(host))).collect(),
            exit_codes: Arc::default(),
            obstacle_to_speed: None,
            refusals: Mutex::default(),
        }
    }

    fn host(&self, name: Name) -> Result<(MutexGuard<'_, Host>, Log)> {
        let host = self.hosts.get(&name).context("the host is unknown")?;
        let log = self.cluster.logs().log_for_process(name, words::AGENT)?;
        Ok((host.lock().expect("the mutex is not poisoned"), log))
    }

    /// Calls `act` for each of `hosts` at the same time. It gets the log of the agent, and returns the proof.
    fn on_each(
        &self,
        hosts: &[Name],
        act: impl Fn(&mut Host, &Log) -> Result<String> + Sync,
    ) -> Result<Vec<Proof>, String> {
        let prove = |name: &Name| match self.host(*name).and_then(|(mut host, log)| act(&mut host, &log)) {
            Ok(observed) => Ok(Proof::new(name, observed)),
            Err(error) => Err(format!("{name}: {error:#}")),
        };
        map_concurrently(hosts, prove).into_iter().collect()
    }

    fn verify(&self, action: &Action, injection: &Action) -> Result<Vec<Proof>, String> {
        let hosts = injection.hosts();
        match injection {
            Action::Clock { .. } => self.on_each(hosts, |host, log| host.verify_skew(injection, log)),
            Action::Impair { impairment, .. } if impairment.kind() == FaultKind::Cpu => {
                self.on_each(hosts, |host, _| host.verify_quota())
            }
            Action::Signal {
                signal: ProcessSignal::Stop,
                ..
            } => self.on_each(hosts, |host, _| host.verify_paused(true)),
            _ => self.cluster.execute_action(action).and_then(|proofs| match injection {
                Action::Kill { .. } => self.on_each(hosts, |host, _| host.verify_down()),
                Action::Pause { .. } => self.on_each(hosts, |host, _| host.verify_paused(true)),
                _ => Ok(proofs),
            }),
        }
    }

    /// Returns commands that run `commands` in the visitor, which sees the processes of the container.
    fn in_visitor(&self, commands: &FaultCommands) -> Result<FaultCommands> {
        let program = self.cluster.cluster_layout().program.to_string_lossy();
        let relayed = |script: &str| shlex::try_join(["exec", &program, words::AGENT, words::BESIDE, script]);
        Ok(FaultCommands {
            inject: relayed(&commands.inject)?,
            verify: relayed(&commands.verify)?,
            heal: relayed(&commands.heal)?,
        })
    }
}

impl UserContainers for ComposeHosts {
    fn cluster(&self) -> &RemoteCluster {
        &self.cluster
    }

    fn obstacles_to(&self, kind: FaultKind) -> Vec<String> {
        let info = || self.run.engine.request(async |docker| docker.info().await);
        let lacks_quotas = kind == FaultKind::Cpu && info().is_ok_and(|info| info.cpu_cfs_quota == Some(false));
        let problem = "the docker engine cannot set CPU quotas: delegate the controller cpu to it, or run it as root";
        lacks_quotas.then(|| problem.to_string()).into_iter().collect()
    }

    fn launch_container(&self, launch: &LaunchRequest) -> Result<LaunchResult> {
        let (mut host, log) = self.host(launch.host)?;
        let output = host.start(&log)?;
        let container = host.container.clone();
        let key = ProcessStart {
            host: launch.host,
            process: launch.process.clone(),
            incarnation: launch.incarnation,
        };
        let run = self.run.clone();
        let codes = self.exit_codes.clone();
        output.copy_to_new_process(&self.cluster, launch, move || {
            if let Ok(code) = run.engine.await_exit(&container) {
                codes.lock().expect("the mutex is not poisoned").insert(key, code);
            }
        })?;
        let proof = vec![Proof::new(launch.host, host.finish_start())];
        Ok(LaunchResult { proof, pipes: None })
    }

    fn launch_beside(&self, launch: &LaunchRequest) -> Result<LaunchResult, String> {
        let container = self
            .host(launch.host)
            .map_err(|error| format!("{error:#}"))?
            .0
            .container
            .clone();
        self.cluster
            .launch(&with_password(launch, &self.run.engine, &container))
    }

    /// An observer runs only while its program runs, because it counts the time in which the program can log.
    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        let hosts = action.hosts();
        let on_agents = || self.cluster.execute_action(action);
        match action {
            Action::Kill { .. } | Action::Fence { .. } => {
                on_agents().and_then(|_| self.on_each(hosts, |host, _| host.kill()))
            }
            Action::Pause { .. } => on_agents().and_then(|_| self.on_each(hosts, |host, _| host.set_paused(true))),
            Action::Resume { .. } => {
                let resumed = self.on_each(hosts, |host, _| host.set_paused(false));
                on_agents().and(resumed)
            }
            Action::Signal { signal, .. } => match signal {
                ProcessSignal::Terminate => self.on_each(hosts, |host, _| host.terminate()),
                ProcessSignal::Stop => self.on_each(hosts, |host, _| host.pause_alone()),
                ProcessSignal::Continue => self.on_each(hosts, |host, _| host.set_paused(false)),
                ProcessSignal::Kill => on_agents(),
            },
            Action::Clock { skew, .. } => self.on_each(hosts, |host, log| host.set_skew(*skew, log)),
            Action::Impair { fault, impairment, .. } => match &**impairment {
                Impairment::Cpu(limit) => self.on_each(hosts, |host, _| host.limit_cpu(Some(*limit))),
                Impairment::Command(commands) => {
                    let commands = self.in_visitor(commands).map_err(|error| format!("{error:#}"))?;
                    let hosts = hosts.to_vec();
                    let impairment = Impairment::Command(commands).into();
                    self.cluster.execute_action(&Action::Impair {
                        hosts,
                        fault: *fault,
                        impairment,
                    })
                }
                _ => on_agents(),
            },
            Action::Repair { impairment, .. } if impairment.kind() == FaultKind::Cpu => {
                self.on_each(hosts, |host, _| host.limit_cpu(None))
            }
            Action::Verify { injection } => self.verify(action, injection),
            _ => on_agents(),
        }
    }

    fn pace(&self, order: PaceOrder) -> Result<Vec<PaceReport>, String> {
        self.obstacle_to_speed.clone().map_or(Ok(()), Err)?;
        // Each order passes through the engine, so all leave before the first answer is awaited.
        let hosts = self
            .hosts
            .iter()
            .map(|(name, host)| (name, host.lock().expect("the mutex is not poisoned")));
        let mut hosts: Vec<_> = hosts.collect();
        hosts.iter_mut().for_each(|(_, host)| host.order_pacer(&order));
        let of_agents = self.cluster.pace(order);
        let answers = hosts
            .iter_mut()
            .map(|(name, host)| host.await_pacer().map_err(|error| format!("{name}: {error:#}")));
        // Each answer must be read, also after an error.
        let answers: Vec<_> = answers.collect();
        let of_containers = answers.into_iter().filter_map(Result::transpose);
        of_containers.chain(of_agents?.into_iter().map(Ok)).collect()
    }

    fn refusals(&self) -> Option<Receiver<Refusal>> {
        self.refusals.lock().expect("the mutex is not poisoned").take()
    }

    fn exit_translator(&self) -> impl FnMut(ProcessExit) -> Option<ProcessExit> + Send + 'static {
        let codes = self.exit_codes.clone();
        move |mut exit| {
            let key = ProcessStart {
                host: exit.host,
                process: exit.process.clone(),
                incarnation: exit.incarnation,
            };
            if let Some(code) = codes.lock().expect("the mutex is not poisoned").remove(&key) {
                exit.exit_reason = format!("exit status {code}");
                exit.is_success = code == 0;
            }
            Some(exit)
        }
    }

    fn clean_up(&self) {
        self.run.remove();
    }
}
