//! The hosts of a run that is attached to pods.
//!
//! A process of the agent stands for the tested container, and receives its log
//! ([`crate::output::stands_for_container`]). It ends with the container. The kubelet restarts the container, and the
//! next start of the process waits for it. The kubelet can delay a restart by minutes. The host is not ready during
//! this back-off, and the runner does not count it ([`UserContainers::is_start_delayed`]).
use super::api_cut::{self, BlockedLinks};
use super::guest::Agents;
use super::logs::Follower;
use super::tracer::Tracers;
use super::workload::{Replica, Workload};
use crate::RemoteCluster;
use crate::kubernetes::POLL_INTERVAL;
use crate::kubernetes::objects::START_TIMEOUT;
use crate::output::IsSignal;
use crate::user_containers::UserContainers;
use anyhow::{Result, anyhow, ensure};
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::pod::{API_VARIABLE, IDENTITIES_VARIABLE};
use splitbrain_core::{Action, FaultBypass, FaultKind, Name, Proof};
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult, ProcessExit};
use splitbrain_host::linux::threads::map_concurrently;
use splitbrain_host::processes::tracer::Order;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Number of the cut from the API server among the faults of an agent. The runner counts its faults from 0.
const API_CUT: u32 = u32::MAX;
/// Longest time for which the status of a pod can still show a container that was killed.
const STATUS_DELAY: Duration = Duration::from_secs(30);

/// The attached pods. Dropping this value heals them.
pub(super) struct AttachedPods {
    cluster: RemoteCluster,
    workload: Workload,
    agents: Arc<Agents>,
    tracers: Arc<Tracers>,
    /// Addresses of the API server. The last one is that of its Service.
    api: Vec<SocketAddr>,
    is_signal: Option<IsSignal>,
    state: Arc<Mutex<State>>,
    /// Each clone stands for one wait for Kubernetes to stop or to start a container.
    waits: Arc<()>,
}

#[derive(Default)]
struct State {
    pods: BTreeMap<Name, Replica>,
    /// For each host, the name of the process that stands for its container, and the source of its input.
    followers: BTreeMap<Name, (String, Arc<Follower>)>,
    blocked: BlockedLinks,
    cut_from_api: BTreeSet<Name>,
    /// Hosts whose container was killed, until their next start.
    killed: BTreeSet<Name>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("the mutex is not poisoned")
}

/// Calls `act` for all hosts at the same time. It returns what it has observed.
fn on_each(hosts: &[Name], act: impl Fn(Name) -> Result<String> + Send + Sync) -> Result<Vec<Proof>, String> {
    let proof = |host: &Name| {
        act(*host)
            .map(|saw| Proof::new(host, saw))
            .map_err(|e| format!("{host}: {e:#}"))
    };
    map_concurrently(hosts, proof).into_iter().collect()
}

impl AttachedPods {
    pub(super) fn new(
        cluster: RemoteCluster,
        agents: Arc<Agents>,
        tracers: Tracers,
        pods: BTreeMap<Name, Replica>,
        api: Vec<SocketAddr>,
        is_signal: Option<IsSignal>,
    ) -> AttachedPods {
        let state = Arc::new(Mutex::new(State {
            pods,
            ..State::default()
        }));
        AttachedPods {
            cluster,
            workload: agents.workload.clone(),
            agents,
            tracers: Arc::new(tracers),
            api,
            is_signal,
            state,
            waits: Arc::default(),
        }
    }

    /// Cuts the hosts from the API server that are not on its side, and reconnects the others.
    fn update_api_cuts(&self, state: &mut State) -> Result<Vec<Proof>, String> {
        let down = self.cluster.hosts_that_are_down();
        let hosts: Vec<_> = state.pods.keys().copied().collect();
        let wanted = &state.blocked.without_api(&hosts) - &down;
        let before = &std::mem::replace(&mut state.cut_from_api, wanted.clone()) - &down;
        let cut: Vec<_> = (&wanted - &before).into_iter().collect();
        let joined: Vec<_> = (&before - &wanted).into_iter().collect();
        let proofs = cut
            .iter()
            .map(|host| Proof::new(host, "no connection to the API server opens"))
            .chain(
                joined
                    .iter()
                    .map(|host| Proof::new(host, "a connection to the API server opens")),
            )
            .collect();
        let fault = API_CUT;
        let impairment = Box::new(api_cut::impairment(&self.api));
        let failed = |why| format!("failed to change the link to the API server: {why}");
        let cut = Action::Impair {
            hosts: cut,
            fault,
            impairment: impairment.clone(),
        };
        self.cluster.execute_action(&cut).map_err(failed)?;
        self.cluster
            .execute_action(&Action::Repair {
                hosts: joined,
                fault,
                impairment,
            })
            .map_err(failed)?;
        Ok(proofs)
    }

    /// Waits for the pod that replaces the pod of `host`, and starts an agent in it.
    fn adopt_replacement(&self, state: &mut State, host: Name) -> Result<()> {
        let deadline = Instant::now() + Duration::from(START_TIMEOUT);
        let pod = loop {
            let is_new = |pod: &Replica| state.pods.values().all(|known| known.uid() != pod.uid());
            let mut pods = self.workload.pods()?.into_iter();
            if let Some(pod) = pods.find(|pod| is_new(pod) && pod.can_replace(&state.pods[&host])) {
                break pod;
            }
            ensure!(
                Instant::now() < deadline,
                "no pod has replaced {}",
                state.pods[&host].name()
            );
            self.cluster.sleep(POLL_INTERVAL).map_err(anyhow::Error::msg)?;
        };
        pod.check_fit()?;
        self.cluster.rejoin(host, &self.agents.add_to(&pod)?)?;
        state.pods.insert(host, pod);
        state.followers.remove(&host).inspect(|(_, follower)| follower.end());
        state.cut_from_api.remove(&host);
        Ok(())
    }

    fn pod(&self, host: Name) -> Replica {
        lock(&self.state).pods[&host].clone()
    }

    fn follower(&self, host: Name) -> Option<Arc<Follower>> {
        lock(&self.state)
            .followers
            .get(&host)
            .map(|(_, follower)| follower.clone())
    }

    fn is_bypassed(&self, kind: FaultKind) -> bool {
        self.cluster.fault_bypass() == Some(FaultBypass(kind))
    }

    fn on_agent(&self, action: &Action) -> Result<()> {
        self.cluster
            .execute_action(action)
            .map(drop)
            .map_err(anyhow::Error::msg)
    }

    /// Kills the observed container of `host`, and the processes of the agent. The runner also does this before each
    /// restart, so a container that the kubelet has started in the meantime is left alone.
    fn kill(&self, host: Name) -> Result<String> {
        let _wait = self.waits.clone();
        let pod = self.pod(host);
        let follower = self.follower(host);
        let instance = follower.as_ref().and_then(|follower| follower.instance());
        let end_observation = || {
            let hosts = vec![host];
            let unsynced = Default::default();
            self.on_agent(&Action::Kill { hosts, unsynced })?;
            follower.iter().for_each(|follower| follower.end());
            anyhow::Ok(())
        };
        let Some(pod) = self.workload.refresh(&pod)? else {
            self.cluster.let_go(host);
            follower.iter().for_each(|follower| follower.end());
            return self.end_grace_period(host, &pod);
        };
        let Some(instance) = instance.filter(|instance| pod.instance() == Some(instance)) else {
            return end_observation().map(|()| Proof::PROCESS_ALREADY_DEAD.into());
        };
        // The start of a tracer takes seconds, in which the container must stay observed.
        let is_reached = self.tracers.send(host, &pod, &instance, Order::Find)?.is_some();
        end_observation()?;
        if !is_reached {
            return Ok(Proof::PROCESS_ALREADY_DEAD.into());
        }
        ensure!(!self.is_bypassed(FaultKind::Kill), "the container still runs");
        self.tracers.send(host, &pod, &instance, Order::Kill)?;
        let saw = self.await_exit(&pod, &instance)?;
        lock(&self.state).killed.insert(host);
        Ok(saw)
    }

    /// Waits until the kubelet confirms the end of a killed container.
    fn await_exit(&self, pod: &Replica, instance: &str) -> Result<String> {
        let deadline = Instant::now() + STATUS_DELAY;
        let name = pod.name();
        loop {
            let now = self.workload.find(pod)?;
            if now.as_ref().is_none_or(|now| now.instance() != Some(instance)) {
                let exit = now.and_then(|now| now.exit_of(instance));
                let code = exit.map_or(String::new(), |exit| format!(" with exit code {}", exit.code));
                return Ok(format!("the container of the pod {name} has ended{code}"));
            }
            ensure!(
                Instant::now() < deadline,
                "the container of the pod {name} still runs after SIGKILL"
            );
            self.cluster.sleep(POLL_INTERVAL).map_err(anyhow::Error::msg)?;
        }
    }

    /// Lets the kubelet kill what remains of a deleted pod, and waits until the pod is gone.
    fn end_grace_period(&self, host: Name, pod: &Replica) -> Result<String> {
        self.tracers.remove(host);
        let deadline = Instant::now() + Duration::from(START_TIMEOUT);
        if self.workload.find(pod)?.is_some() {
            self.workload.delete(pod, Some(1))?;
        }
        while self.workload.find(pod)?.is_some() {
            ensure!(
                Instant::now() < deadline,
                "the pod {} still exists: check its finalizers",
                pod.name()
            );
            self.cluster.sleep(POLL_INTERVAL).map_err(anyhow::Error::msg)?;
        }
        Ok(format!("the pod {} is deleted", pod.name()))
    }

    /// Deletes the pod of `host` with its own grace period, as a rollout or a drain does.
    fn terminate(&self, host: Name) -> Result<String> {
        let Some(pod) = self.workload.refresh(&self.pod(host))? else {
            return Ok(Proof::PROCESS_ALREADY_DEAD.into());
        };
        if !self.is_bypassed(FaultKind::Terminate) {
            self.workload.delete(&pod, None)?;
        }
        ensure!(
            self.workload.refresh(&pod)?.is_none(),
            "the pod {} is not being deleted",
            pod.name()
        );
        Ok(format!("the pod {} is being deleted", pod.name()))
    }

    /// Pauses the observed container of `host`, and then, `with_observer`, the processes of the agent.
    fn pause(&self, host: Name, with_observer: bool) -> Result<String> {
        let instance = self.follower(host).and_then(|follower| follower.instance());
        let order = if self.is_bypassed(FaultKind::Pause) {
            Order::Verify
        } else {
            Order::Pause
        };
        let saw = instance.map(|instance| self.tracers.send(host, &self.pod(host), &instance, order));
        let saw = saw.transpose()?.flatten();
        // A container that the kubelet starts later is not paused, so it must be observed.
        if saw.is_some() && with_observer {
            self.on_agent(&Action::Pause { hosts: vec![host] })?;
        }
        Ok(saw.unwrap_or_else(|| Proof::PROCESS_ALREADY_DEAD.into()))
    }

    fn resume(&self, host: Name) -> Result<String> {
        self.on_agent(&Action::Resume { hosts: vec![host] })?;
        self.tracers.continue_pause(host, Order::Resume)
    }

    fn change_links(&self, action: &Action, change: impl FnOnce(&mut BlockedLinks)) -> Result<Vec<Proof>, String> {
        let mut proofs = self.cluster.execute_action(action)?;
        let state = &mut *lock(&self.state);
        change(&mut state.blocked);
        proofs.extend(self.update_api_cuts(state)?);
        Ok(proofs)
    }
}

impl UserContainers for AttachedPods {
    fn cluster(&self) -> &RemoteCluster {
        &self.cluster
    }

    fn launch_container(&self, launch: &LaunchRequest) -> Result<LaunchResult> {
        let host = launch.host;
        let wait = self.waits.clone();
        let state = &mut *lock(&self.state);
        if self.cluster.hosts_that_are_down().contains(&host) || self.workload.refresh(&state.pods[&host])?.is_none() {
            self.cluster.let_go(host);
            self.tracers.remove(host);
            self.adopt_replacement(state, host)?;
        }
        let pod = state.pods[&host].clone();
        let tracers = self.tracers.clone();
        let proof = vec![Proof::new(host, format!("the host is the pod {}", pod.name()))];
        let at_start = move |pod: Replica| {
            drop(wait);
            tracers.prepare_in_background(host, pod);
        };
        let (follower, output) = Follower::start(self.workload.clone(), pod, self.is_signal.clone(), at_start)?;
        state.killed.remove(&host);
        let earlier = state.followers.insert(host, (launch.process.clone(), follower));
        earlier.inspect(|(_, follower)| follower.end());
        output.copy_to_new_process(&self.cluster, launch, || ())?;
        self.update_api_cuts(state).map_err(|why| anyhow!(why))?;
        Ok(LaunchResult { proof, pipes: None })
    }

    fn launch_beside(&self, launch: &LaunchRequest) -> Result<LaunchResult, String> {
        let mut launch = launch.clone();
        let service = self.api.last().map(SocketAddr::to_string).unwrap_or_default();
        launch.env.push((API_VARIABLE.into(), service));
        launch
            .env
            .push((IDENTITIES_VARIABLE.into(), self.pod(launch.host).identities()));
        let mut launched = self.cluster.launch(&launch)?;
        if let Some(follower) = self.follower(launch.host) {
            launched.pipes = launched.pipes.map(|pipes| follower.gate.guard(pipes));
        }
        Ok(launched)
    }

    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        self.execute_action_against(action, &[])
    }

    fn execute_action_against(&self, action: &Action, targets: &[Name]) -> Result<Vec<Proof>, String> {
        match action {
            Action::Kill { hosts, .. } => on_each(hosts, |host| self.kill(host)),
            Action::Pause { hosts } => on_each(hosts, |host| self.pause(host, true)),
            Action::Resume { hosts } => on_each(hosts, |host| self.resume(host)),
            Action::Signal { hosts, signal, .. } => match signal {
                ProcessSignal::Terminate => on_each(hosts, |host| self.terminate(host)),
                ProcessSignal::Stop => on_each(hosts, |host| self.pause(host, false)),
                ProcessSignal::Continue => on_each(hosts, |host| self.tracers.continue_pause(host, Order::Resume)),
                ProcessSignal::Kill => self.cluster.execute_action(action),
            },
            Action::Verify { injection } => match &**injection {
                Action::Kill { hosts, .. } => on_each(hosts, |host| match lock(&self.state).killed.contains(&host) {
                    true => Ok("the killed container has ended".into()),
                    false => Ok(Proof::PROCESS_ALREADY_DEAD.into()),
                }),
                Action::Pause { hosts }
                | Action::Signal {
                    hosts,
                    signal: ProcessSignal::Stop,
                    ..
                } => on_each(hosts, |host| self.tracers.continue_pause(host, Order::Verify)),
                _ => self.cluster.execute_action(action),
            },
            Action::Block { links } => self.change_links(action, |blocked| blocked.block(&links.to_vec(), targets)),
            Action::Unblock { links } => self.change_links(action, |blocked| blocked.unblock(&links.to_vec())),
            _ => self.cluster.execute_action(action),
        }
    }

    fn is_start_delayed(&self) -> bool {
        Arc::strong_count(&self.waits) > 1
    }

    /// The loss of an agent is the exit of the program, if another program has deleted the pod.
    fn exit_translator(&self) -> impl FnMut(ProcessExit) -> Option<ProcessExit> + Send + 'static {
        let workload = self.workload.clone();
        let state = self.state.clone();
        move |mut exit| {
            let (pod, follower) = {
                let state = lock(&state);
                let found = state
                    .followers
                    .get(&exit.host)
                    .filter(|(process, _)| *process == exit.process);
                (
                    state.pods[&exit.host].clone(),
                    found.map(|(_, follower)| follower.clone()),
                )
            };
            if exit.is_host_lost && matches!(workload.refresh(&pod), Ok(None)) {
                follower?.end();
                exit.exit_reason = "the pod was deleted".into();
                exit.is_host_lost = false;
            } else if !exit.is_host_lost
                && let Some(outcome) = follower.and_then(|follower| follower.outcome())
            {
                // The program has not crashed if its log is unreadable.
                exit.is_host_lost = outcome.is_err();
                exit.exit_reason = outcome.unwrap_or_else(|why| why);
                // The status is that of the process that has copied the log.
                exit.is_success = false;
            }
            Some(exit)
        }
    }

    fn clean_up(&self) {
        lock(&self.state)
            .followers
            .values()
            .for_each(|(_, follower)| follower.end());
        self.tracers.close();
    }
}
