//! The hosts of a run that is attached to pods.
//!
//! A process of the agent stands for the tested container, and receives its log
//! ([`crate::output::stands_for_container`]). It ends with the container. The kubelet restarts the container, and the
//! next start of the process waits for it.
use super::api_cut::outside_majority;
use super::guest::Agents;
use super::logs::Follower;
use super::workload::{Replica, Workload};
use crate::Fleet;
use crate::kubernetes::POLL_INTERVAL;
use crate::kubernetes::objects::START_TIMEOUT;
use crate::output::IsSignal;
use crate::user_containers::UserContainers;
use anyhow::{Result, anyhow, ensure};
use splitbrain_core::impairment::Impairment;
use splitbrain_core::{Action, FaultBypass, FaultKind, Link, Name, Proof};
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult, ProcessExit};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

/// Number of the cut from the API server among the faults of an agent. The runner counts its faults from 0.
const API_CUT: u32 = u32::MAX;

/// The attached pods. Dropping this value heals them.
pub(super) struct AttachedPods {
    fleet: Fleet,
    workload: Workload,
    agents: Agents,
    api_cut: Impairment,
    is_signal: Option<IsSignal>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    pods: BTreeMap<Name, Replica>,
    /// For each host, the name of the process that stands for its container, and the source of its input.
    followers: BTreeMap<Name, (String, Arc<Follower>)>,
    blocked: BTreeSet<Link>,
    cut_from_api: BTreeSet<Name>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("the mutex is not poisoned")
}

impl AttachedPods {
    pub(super) fn new(
        fleet: Fleet,
        workload: Workload,
        agents: Agents,
        pods: BTreeMap<Name, Replica>,
        api_cut: Impairment,
        is_signal: Option<IsSignal>,
    ) -> AttachedPods {
        let state = Arc::new(Mutex::new(State {
            pods,
            ..State::default()
        }));
        AttachedPods {
            fleet,
            workload,
            agents,
            api_cut,
            is_signal,
            state,
        }
    }

    /// Cuts the hosts outside the majority from the API server, and reconnects the others.
    fn update_api_cuts(&self, state: &mut State) -> Result<Vec<Proof>, String> {
        let (down, hosts) = (
            self.fleet.hosts_that_are_down(),
            Vec::from_iter(state.pods.keys().copied()),
        );
        let wanted = &outside_majority(&hosts, &state.blocked) - &down;
        let before = &std::mem::replace(&mut state.cut_from_api, wanted.clone()) - &down;
        let (cut, joined) = (Vec::from_iter(&wanted - &before), Vec::from_iter(&before - &wanted));
        let proofs = (cut
            .iter()
            .map(|host| Proof::new(host, "no connection to the API server opens")))
        .chain(
            joined
                .iter()
                .map(|host| Proof::new(host, "a connection to the API server opens")),
        )
        .collect();
        let (fault, impairment) = (API_CUT, Box::new(self.api_cut.clone()));
        let failed = |why| format!("failed to change the link to the API server: {why}");
        let cut = Action::Impair {
            hosts: cut,
            fault,
            impairment: impairment.clone(),
        };
        self.fleet.execute_action(&cut).map_err(failed)?;
        self.fleet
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
        let deadline = Instant::now() + START_TIMEOUT.into();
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
            self.fleet.sleep(POLL_INTERVAL).map_err(anyhow::Error::msg)?;
        };
        pod.check_fit()?;
        self.fleet.rejoin(host, &self.agents.add_to(&pod)?)?;
        state.pods.insert(host, pod);
        state.followers.remove(&host).inspect(|(_, follower)| follower.end());
        state.cut_from_api.remove(&host);
        Ok(())
    }

    /// Deletes the pod of `host`. If its container has exited, only the processes of the agent are killed, because the
    /// runner does this before each restart.
    fn kill(&self, host: Name) -> Result<Vec<Proof>, String> {
        let (pod, follower) = {
            let state = lock(&self.state);
            (
                state.pods[&host].clone(),
                state.followers.get(&host).map(|(_, follower)| follower.clone()),
            )
        };
        let Some(follower) = follower.filter(|follower| !follower.has_ended()) else {
            let (hosts, unsynced) = (vec![host], Default::default());
            return self.fleet.execute_action(&Action::Kill { hosts, unsynced });
        };
        if self.fleet.fault_bypass() == Some(FaultBypass(FaultKind::Kill)) {
            return Err(format!("{host}: the pod {} still exists", pod.name()));
        }
        // The agent must heal the pod if the deletion fails.
        self.fleet.let_go(host);
        follower.end();
        let deleted = self
            .workload
            .kubectl
            .run(&["delete", "pod", "--grace-period=1", pod.name()], "");
        deleted.map_err(|error| format!("{host}: {error:#}"))?;
        Ok(vec![Proof::new(host, format!("the pod {} is deleted", pod.name()))])
    }
}

impl UserContainers for AttachedPods {
    fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    fn launch_container(&self, launch: &LaunchRequest) -> Result<LaunchResult> {
        let (host, state) = (launch.host, &mut *lock(&self.state));
        if self.fleet.hosts_that_are_down().contains(&host) || self.workload.refresh(&state.pods[&host])?.is_none() {
            self.fleet.let_go(host);
            self.adopt_replacement(state, host)?;
        }
        let (pod, previous) = (
            state.pods[&host].clone(),
            state.followers.get(&host).map(|(_, it)| &**it),
        );
        let proof = vec![Proof::new(host, format!("the host is the pod {}", pod.name()))];
        let (follower, output) = Follower::start(self.workload.clone(), pod, previous, self.is_signal.clone())?;
        state.followers.insert(host, (launch.process.clone(), follower));
        output.copy_to_new_process(&self.fleet, launch, || ())?;
        self.update_api_cuts(state).map_err(|why| anyhow!(why))?;
        Ok(LaunchResult { proof, pipes: None })
    }

    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        match action {
            Action::Kill { hosts, .. } => {
                let proofs = splitbrain_host::threads::map_concurrently(hosts, |host| self.kill(*host));
                Ok(proofs.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
            }
            Action::Verify { injection } if matches!(**injection, Action::Kill { .. }) => {
                let is_down = |host: &&Name| self.fleet.hosts_that_are_down().contains(host);
                let observed = |host| {
                    if is_down(&host) {
                        "the pod is deleted"
                    } else {
                        Proof::PROCESS_ALREADY_DEAD
                    }
                };
                Ok(injection
                    .hosts()
                    .iter()
                    .map(|host| Proof::new(host, observed(host)))
                    .collect())
            }
            Action::Block { links } | Action::Unblock { links } => {
                let (mut proofs, state) = (self.fleet.execute_action(action)?, &mut *lock(&self.state));
                for link in links.to_vec() {
                    match action {
                        Action::Block { .. } => state.blocked.insert(link),
                        _ => state.blocked.remove(&link),
                    };
                }
                proofs.extend(self.update_api_cuts(state)?);
                Ok(proofs)
            }
            _ => self.fleet.execute_action(action),
        }
    }

    /// The loss of an agent is the exit of the program, if another program has deleted the pod.
    fn exit_translator(&self) -> impl FnMut(ProcessExit) -> Option<ProcessExit> + Send + 'static {
        let (workload, state) = (self.workload.clone(), self.state.clone());
        move |mut exit| {
            let (pod, is_container) = {
                let state = lock(&state);
                let process = state.followers.get(&exit.host).map(|(process, _)| process);
                (state.pods[&exit.host].clone(), process == Some(&exit.process))
            };
            if exit.is_host_lost && matches!(workload.refresh(&pod), Ok(None)) {
                if !is_container {
                    return None;
                }
                (exit.exit_reason, exit.is_host_lost) = ("the pod was deleted".into(), false);
            } else if is_container && !exit.is_host_lost {
                exit.exit_reason = "the container has exited".into();
            }
            Some(exit)
        }
    }

    fn clean_up(&self) {
        lock(&self.state)
            .followers
            .values()
            .for_each(|(_, follower)| follower.end());
    }
}
