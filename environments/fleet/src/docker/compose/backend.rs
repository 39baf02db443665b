//! The hosts of a compose project.
//!
//! A process in the sidecar stands for the user's container ([`crate::output::stands_for_container`]). Starting this
//! process starts the container. The process receives the output of the container, and ends with it. The agent finds
//! the processes of the container in the shared pid namespace, so it kills, pauses and skews them like its own.
use super::model::{container_of, project_name};
use crate::Fleet;
use crate::docker::container_run::ContainerRun;
use crate::output::Output;
use crate::user_containers::UserContainers;
use anyhow::{Result, ensure};
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::{Action, FaultBypass, FaultKind, Name, Proof};
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult, ProcessExit};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Host, name and incarnation of a process.
type ProcessStart = (Name, String, u32);

/// The hosts of a compose project. Dropping this value removes the project.
pub(super) struct ComposeHosts {
    fleet: Fleet,
    run: Arc<ContainerRun>,
    /// Output of the containers that Compose has started.
    first_outputs: Mutex<BTreeMap<Name, Output>>,
    /// Exit code of the container behind each process that has ended with it.
    exit_codes: Arc<Mutex<BTreeMap<ProcessStart, i64>>>,
    bypass: Option<FaultBypass>,
}

impl ComposeHosts {
    pub(super) fn new(
        fleet: Fleet,
        run: Arc<ContainerRun>,
        outputs: BTreeMap<Name, Output>,
        bypass: Option<FaultBypass>,
    ) -> ComposeHosts {
        ComposeHosts {
            fleet,
            run,
            first_outputs: Mutex::new(outputs),
            exit_codes: Arc::default(),
            bypass,
        }
    }

    fn container(&self, host: Name) -> String {
        container_of(&project_name(&self.run.id), host)
    }

    fn restart(&self, container: &str) -> Result<Output> {
        self.run.engine.await_exit(container)?;
        let output = self.run.engine.output(container)?;
        self.run.engine.start(container).map(|()| output)
    }
}

impl UserContainers for ComposeHosts {
    fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    fn launch_container(&self, launch: &LaunchRequest) -> Result<LaunchResult> {
        let (host, container) = (launch.host, self.container(launch.host));
        let first = (self.first_outputs.lock().expect("the mutex is not poisoned")).remove(&host);
        let output = first.map_or_else(|| self.restart(&container), Ok)?;
        let proof = vec![Proof::new(host, format!("the container {container} started"))];
        let key = (host, launch.process.clone(), launch.incarnation);
        let (run, codes) = (self.run.clone(), self.exit_codes.clone());
        output.copy_to_new_process(&self.fleet, launch, move || {
            if let Ok(code) = run.engine.await_exit(&container) {
                codes.lock().expect("the mutex is not poisoned").insert(key, code);
            }
        })?;
        Ok(LaunchResult { proof, pipes: None })
    }

    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        let Action::Signal {
            hosts,
            signal: ProcessSignal::Terminate,
            ..
        } = action
        else {
            return self.fleet.execute_action(action);
        };
        let terminate = |host: &Name| {
            let is_sent = self.bypass != Some(FaultBypass(FaultKind::Terminate));
            ensure!(is_sent, "the engine has not confirmed the signal");
            Ok(Proof::new(host, self.run.engine.signal(&self.container(*host), None)?))
        };
        let proofs = hosts
            .iter()
            .map(|host| terminate(host).map_err(|e| format!("{host}: {e:#}")));
        proofs.collect()
    }

    fn exit_translator(&self) -> impl FnMut(ProcessExit) -> Option<ProcessExit> + Send + 'static {
        let codes = self.exit_codes.clone();
        move |mut exit| {
            let key = (exit.host, exit.process.clone(), exit.incarnation);
            if let Some(code) = codes.lock().expect("the mutex is not poisoned").remove(&key) {
                exit.exit_reason = format!("exit status {code}");
            }
            Some(exit)
        }
    }

    fn clean_up(&self) {
        self.run.remove();
    }
}
