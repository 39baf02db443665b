//! Starts the processes of all hosts, and carries out actions on the hosts.
use super::clock::Clock;
use super::mailbox::{Item, Mailbox};
use super::streams::{OutputReader, StdinWriter, StreamId, connect};
use splitbrain_core::action::{ProcessSignal, Reconfiguration, SERVER_GENERATION_ENV_VAR};
use splitbrain_core::{Action, Name, ProcessSpec, Proof, UnsyncedWrites, WorldEvent};
use splitbrain_host::backend::{HostBackend, LaunchRequest, LaunchResult, PREFLIGHT_INCARNATION, ProcessExit};
use splitbrain_host::linux::threads::{Latch, spawn_named};
use splitbrain_host::logs::Tail;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Maximum wait for the remaining output of an ended process. The pipe normally closes when the process ends, but
/// another process may keep the pipe open.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// State that the threads of a [`super::LiveWorld`] share.
pub(super) struct SharedWorldState {
    pub backend: Arc<dyn HostBackend>,
    clock: Clock,
    mailbox: Arc<Mailbox>,
    ending: AtomicBool,
    /// Host and name of each process of the tested system.
    tested_processes: BTreeSet<(Name, String)>,
    running: Mutex<BTreeMap<(Name, String), Running>>,
    /// Threads that report the exits of processes.
    reporting: Mutex<Vec<JoinHandle<()>>>,
}

struct Running {
    incarnation: u32,
    /// Position of the log in bytes when the process started. Content before this position was written by earlier
    /// incarnations of the process.
    log_from: u64,
    /// Latch that opens when all output of the process was read.
    drained: Arc<Latch>,
}

impl SharedWorldState {
    pub fn new(
        backend: Arc<dyn HostBackend>,
        clock: Clock,
        mailbox: Arc<Mailbox>,
        processes: &[ProcessSpec],
    ) -> SharedWorldState {
        let tested = processes.iter().filter(|process| process.is_under_test);
        SharedWorldState {
            tested_processes: tested.map(|process| (process.host, process.name.clone())).collect(),
            backend,
            clock,
            mailbox,
            ending: AtomicBool::new(false),
            running: Mutex::default(),
            reporting: Mutex::default(),
        }
    }

    /// Reports an event that does not belong to a host.
    pub fn report_event(&self, what: WorldEvent) {
        self.post_of(None, what);
    }

    fn post_of(&self, of: Option<(Name, u32)>, what: WorldEvent) {
        let at = self.clock.now();
        self.mailbox.post_control_event(Item {
            received_at: at,
            sender: of,
            event: what,
        });
    }

    /// Returns the last log lines of the helper on `host`. A helper is a process that is not itself under test. Some
    /// helpers copy the server's log into their own log.
    fn helper_log_tail(&self, host: Name) -> Option<Tail> {
        let running = self.running.lock().expect("the mutex is not poisoned");
        let mut helpers = running.iter().filter(|(key, _)| !self.tested_processes.contains(key));
        let ((_, process), helper) = helpers.find(|(key, _)| key.0 == host)?;
        let log = self.backend.logs().log_for_process(host, process).ok()?;
        let from = helper.log_from;
        drop(running);
        // The helper does not report when its copy is complete, so this loop waits until the log stops growing.
        let deadline = Instant::now() + LAST_WORDS;
        let mut length = None;
        while Instant::now() < deadline && length.replace(log.total_bytes_logged()) != length {
            std::thread::sleep(Duration::from_millis(100));
        }
        log.tail(from)
    }

    /// Ends all processes at the end of the run. The resulting shutdown of the backend is not reported as a failure.
    pub fn shut_down(&self) {
        self.ending.store(true, Ordering::SeqCst);
        self.backend.shut_down();
    }
}

/// Standard inputs of the processes that use the candidate protocol, by host.
#[derive(Clone, Default)]
pub(super) struct StdinWriters(Arc<Mutex<BTreeMap<Name, StdinWriter>>>);

impl StdinWriters {
    /// Returns the standard input of a host's process, or `None` if the process does not run.
    pub fn stdin_of_host(&self, host: Name) -> Option<StdinWriter> {
        self.0.lock().expect("the mutex is not poisoned").get(&host).cloned()
    }

    fn set(&self, host: Name, writer: Option<StdinWriter>) {
        let mut all = self.0.lock().expect("the mutex is not poisoned");
        match writer {
            Some(writer) => drop(all.insert(host, writer)),
            None => drop(all.remove(&host)),
        }
    }

    /// Closes the standard inputs of all processes.
    pub fn close_all(&self) {
        self.0.lock().expect("the mutex is not poisoned").clear();
    }
}

pub(super) struct Machine {
    shared: Arc<SharedWorldState>,
    inputs: StdinWriters,
    /// Hosts in their start order.
    order: Vec<Name>,
    hosts: BTreeMap<Name, Host>,
    /// Processes of all hosts after an upgrade, each with only the variables that change.
    pub upgraded: Vec<ProcessSpec>,
}

struct Host {
    dir: PathBuf,
    processes: Vec<ProcessSpec>,
    incarnation: u32,
    /// Whether a kill action has failed. After a failed kill action, processes of the host may still run.
    doubtful: bool,
    garbage: Arc<AtomicU32>,
}

impl Machine {
    pub fn new(shared: Arc<SharedWorldState>, inputs: StdinWriters, processes: Vec<ProcessSpec>) -> Machine {
        let mut order = Vec::new();
        let mut hosts: BTreeMap<Name, Host> = BTreeMap::new();
        for process in processes {
            if !order.contains(&process.host) {
                order.push(process.host);
            }
            let host = hosts.entry(process.host).or_insert_with(|| Host {
                dir: shared
                    .backend
                    .cluster_layout()
                    .host_locations
                    .get(&process.host)
                    .map(|place| place.dir.clone())
                    .unwrap_or_default(),
                processes: Vec::new(),
                incarnation: 0,
                doubtful: false,
                garbage: Arc::default(),
            });
            host.processes.push(process);
        }
        Machine {
            shared,
            inputs,
            order,
            hosts,
            upgraded: Vec::new(),
        }
    }

    pub fn report_event(&self, what: WorldEvent) {
        self.shared.report_event(what);
    }

    /// Starts the processes of all hosts for the first time.
    pub fn start_all_processes(&mut self) -> Result<(), String> {
        for host in self.order.clone() {
            self.start(host)?;
        }
        Ok(())
    }

    /// Carries out an action. Returns observations that prove the effect of the action.
    pub fn execute_action(&mut self, action: &Action, targets: &[Name]) -> Result<Vec<Proof>, String> {
        let hosts = match action {
            Action::Kill { hosts, .. }
            | Action::Start { hosts }
            | Action::Pause { hosts }
            | Action::Resume { hosts } => &hosts[..],
            _ => &[],
        };
        if let Some(unknown) = hosts.iter().find(|host| !self.hosts.contains_key(host)) {
            return Err(format!("host {unknown} has no processes"));
        }
        match action {
            Action::Kill { .. } | Action::Fence { .. } => self.kill(action.hosts(), action),
            Action::Impair { hosts, .. } if !action.killed_hosts().is_empty() => self.kill(hosts, action),
            Action::Terminate { hosts, .. } => self.terminate(hosts),
            Action::Verify { injection } if matches!(**injection, Action::Terminate { .. }) => Ok(injection
                .hosts()
                .iter()
                .map(|host| self.termination_state(*host))
                .collect()),
            Action::Start { hosts } => self.start_each(hosts),
            Action::Reconfigure { host, step } => self.reconfigure(*host, *step),
            other => self.shared.backend.execute_action_against(other, targets),
        }
    }

    /// Changes the arguments or environment variables of a host's processes. The change applies at their next start.
    fn reconfigure(&mut self, name: Name, step: Reconfiguration) -> Result<Vec<Proof>, String> {
        let host = self.hosts.get_mut(&name).ok_or("the host has no processes")?;
        let observed = match step {
            Reconfiguration::Replace(change) => {
                for process in &mut host.processes {
                    process
                        .env
                        .retain(|(variable, _)| variable != SERVER_GENERATION_ENV_VAR);
                    process
                        .env
                        .push((SERVER_GENERATION_ENV_VAR.to_string(), change.to_string()));
                }
                "the next start discards the data"
            }
            Reconfiguration::Upgrade => {
                let upgraded = self.upgraded.iter().filter(|process| process.host == name);
                for (old, new) in host.processes.iter_mut().zip(upgraded) {
                    old.argv.clone_from(&new.argv);
                    let is_changed = |variable: &String| new.env.iter().any(|(changed, _)| changed == variable);
                    old.env.retain(|(variable, _)| !is_changed(variable));
                    old.env.extend(new.env.iter().cloned());
                }
                "the next start uses the new program"
            }
            step => unreachable!("the runner executes the step {step:?}"),
        };
        Ok(vec![Proof::new(name, observed)])
    }

    /// Returns the processes that a termination signals: the tested processes, but not their observers. A built-in
    /// candidate is the only process of its host.
    fn terminated_processes(&self, name: Name) -> impl Iterator<Item = &ProcessSpec> {
        let all = self.hosts.get(&name).map_or(&[][..], |host| &host.processes);
        let has_tested = all.iter().any(|process| process.is_under_test);
        all.iter().filter(move |process| process.is_under_test || !has_tested)
    }

    fn terminate(&self, names: &[Name]) -> Result<Vec<Proof>, String> {
        let mut proofs = Vec::new();
        for spec in names.iter().flat_map(|name| self.terminated_processes(*name)) {
            proofs.extend(
                self.shared.backend.execute_action(&Action::Signal {
                    hosts: vec![spec.host],
                    process: spec
                        .name
                        .parse()
                        .map_err(|e| format!("failed to signal {}: {e}", spec.name))?,
                    signal: ProcessSignal::Terminate,
                })?,
            );
        }
        Ok(proofs)
    }

    fn termination_state(&self, name: Name) -> Proof {
        let running = self.shared.running.lock().expect("the mutex is not poisoned");
        match self
            .terminated_processes(name)
            .find(|spec| running.contains_key(&(name, spec.name.clone())))
        {
            Some(spec) => Proof::new(name, format!("{} still runs after SIGTERM", spec.name)),
            None => Proof::new(name, Proof::EXITED_AFTER_SIGTERM),
        }
    }

    fn kill(&mut self, names: &[Name], action: &Action) -> Result<Vec<Proof>, String> {
        let result = self.shared.backend.execute_action(action);
        for name in names {
            match (&result, self.hosts.get_mut(name)) {
                (Ok(_), _) => self.drain_host(*name),
                (Err(_), Some(host)) => host.doubtful = true,
                (Err(_), None) => {}
            }
        }
        result
    }

    /// Starts the processes of all given hosts. If one host fails to start, the other hosts are still started.
    fn start_each(&mut self, names: &[Name]) -> Result<Vec<Proof>, String> {
        let mut proofs = Vec::new();
        let mut failed = Vec::new();
        for name in names {
            match self.start(*name) {
                Ok(more) => proofs.extend(more),
                Err(why) => failed.push(why),
            }
        }
        if failed.is_empty() {
            Ok(proofs)
        } else {
            Err(failed.join("; "))
        }
    }

    /// Removes a host's ended processes from `running`, and waits for their remaining output.
    fn drain_host(&self, name: Name) {
        self.inputs.set(name, None);
        let dead: Vec<Running> = {
            let mut running = self.shared.running.lock().expect("the mutex is not poisoned");
            let keys: Vec<_> = running.keys().filter(|(host, _)| *host == name).cloned().collect();
            keys.iter().filter_map(|key| running.remove(key)).collect()
        };
        for process in dead {
            process.drained.wait(LAST_WORDS);
        }
        let reporting = std::mem::take(&mut *self.shared.reporting.lock().expect("the mutex is not poisoned"));
        for thread in reporting {
            let _ = thread.join();
        }
    }

    fn alive(&self, name: Name) -> usize {
        let running = self.shared.running.lock().expect("the mutex is not poisoned");
        running.keys().filter(|(host, _)| *host == name).count()
    }

    fn start(&mut self, name: Name) -> Result<Vec<Proof>, String> {
        let host = self
            .hosts
            .get(&name)
            .ok_or_else(|| format!("host {name} has no processes to start"))?;
        match self.alive(name) {
            0 if !host.doubtful => {}
            some if some == host.processes.len() && !host.doubtful => {
                return Ok(vec![Proof {
                    host_or_link: name.to_string(),
                    observed: "already running".into(),
                }]);
            }
            // All processes of a host start and end together, so the remaining processes are killed first.
            _ => drop(self.end_life(name)?),
        }
        self.drain_host(name);
        let host = self.hosts.get_mut(&name).expect("looked up above");
        host.doubtful = false;
        host.incarnation += 1;
        let host = self.hosts.get(&name).expect("looked up above");
        let mut started = Vec::new();
        for process in &host.processes {
            match self.launch(host, process) {
                Ok(process) => started.push(process),
                Err(why) => {
                    // A process has failed to start, so the other processes of the host are killed.
                    let ended = self.end_life(name);
                    self.drain_host(name);
                    self.hosts.get_mut(&name).expect("looked up above").doubtful = ended.is_err();
                    return Err(why);
                }
            }
        }
        self.connect(name, started)
    }

    /// Connects the pipes of a host's new processes, and reports their start.
    fn connect(&self, name: Name, started: Vec<Started>) -> Result<Vec<Proof>, String> {
        let host = &self.hosts[&name];
        let incarnation = host.incarnation;
        self.shared.post_of(
            Some((name, incarnation)),
            WorldEvent::Started {
                host: name,
                incarnation,
            },
        );
        let mut proofs = Vec::new();
        for Started { launched, drained } in started {
            proofs.extend(launched.proof);
            let Some(pipes) = launched.pipes else {
                drained.open();
                continue;
            };
            let id = StreamId {
                host: name,
                incarnation,
                invalid_lines: host.garbage.clone(),
                secrets: self.shared.backend.logs().secrets_to_mask().clone(),
            };
            let clock = self.shared.clock.clone();
            let mailbox = self.shared.mailbox.clone();
            let reader = OutputReader::new(id, clock, mailbox, drained);
            let writer = connect(pipes, reader, self.shared.backend.logs().pump())
                .map_err(|e| format!("failed to connect the pipes of {name}: {e}"))?;
            self.inputs.set(name, Some(writer));
        }
        Ok(proofs)
    }

    fn end_life(&self, name: Name) -> Result<Vec<Proof>, String> {
        self.shared.backend.execute_action(&Action::Kill {
            hosts: vec![name],
            unsynced: UnsyncedWrites::Kept,
        })
    }

    fn launch(&self, host: &Host, spec: &ProcessSpec) -> Result<Started, String> {
        let drained = Arc::new(Latch::default());
        let key = (spec.host, spec.name.clone());
        let log = self.shared.backend.logs().log_for_process(spec.host, &spec.name);
        let running = Running {
            incarnation: host.incarnation,
            log_from: log.map_or(0, |log| log.total_bytes_logged()),
            drained: drained.clone(),
        };
        // The process is added to the table before it starts, because it may exit immediately.
        self.shared
            .running
            .lock()
            .expect("the mutex is not poisoned")
            .insert(key.clone(), running);
        let launch = LaunchRequest {
            host: spec.host,
            process: spec.name.clone(),
            incarnation: host.incarnation,
            argv: spec.argv.clone(),
            env: spec.env.clone(),
            dir: host.dir.clone(),
            stdio: spec.stdio,
        };
        let launched = self.shared.backend.launch(&launch).inspect_err(|_| {
            self.shared
                .running
                .lock()
                .expect("the mutex is not poisoned")
                .remove(&key);
        })?;
        Ok(Started { launched, drained })
    }
}

struct Started {
    launched: LaunchResult,
    drained: Arc<Latch>,
}

/// Reports the exit of each process that was not killed. An exit is reported after all output of the process was
/// read. Returns when the backend ends.
pub(super) fn report_exits(shared: &Arc<SharedWorldState>, endings: &Receiver<ProcessExit>) {
    for exit in endings.iter().filter(|exit| exit.incarnation != PREFLIGHT_INCARNATION) {
        let known = {
            let mut running = shared.running.lock().expect("the mutex is not poisoned");
            let key = (exit.host, exit.process.clone());
            let same = running
                .get(&key)
                .is_some_and(|known| known.incarnation == exit.incarnation);
            same.then(|| running.remove(&key)).flatten()
        };
        let owner = shared.clone();
        let name = format!("exit {}", exit.host);
        let mailbox = shared.mailbox.clone();
        let report = move || {
            let crash = !exit.is_host_lost && owner.tested_processes.contains(&(exit.host, exit.process.clone()));
            let mut log_from = 0;
            if let Some(known) = known {
                known.drained.wait(LAST_WORDS);
                log_from = known.log_from;
            }
            let log = owner.backend.logs().log_for_process(exit.host, &exit.process);
            let mut how = format!("{}: {}", exit.process, exit.exit_reason);
            let mut error = None;
            if exit.is_host_lost {
                how = exit.exit_reason.clone();
            } else if let Some(tail) = log
                .ok()
                .and_then(|log| log.tail(log_from))
                .or_else(|| crash.then(|| owner.helper_log_tail(exit.host))?)
            {
                how = format!("{how}: {tail}");
                error = Some(tail.error().into());
            }
            owner.post_of(
                Some((exit.host, exit.incarnation)),
                WorldEvent::Exited {
                    host: exit.host,
                    how,
                    crash,
                    success: exit.is_success,
                    error,
                },
            );
        };
        if let Ok(thread) = spawn_named(&name, move || mailbox.announce(report)) {
            let mut reporting = shared.reporting.lock().expect("the mutex is not poisoned");
            reporting.retain(|thread| !thread.is_finished());
            reporting.push(thread);
        }
    }
    if !shared.ending.load(Ordering::SeqCst) {
        shared.report_event(WorldEvent::EnvironmentFailed(shared.backend.failure_reason()));
    }
}
