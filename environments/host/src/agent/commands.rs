//! Carries out the runner's commands on the host, one at a time.
//!
//! Before a command changes the host, the agent records the change in the ledger, a file on the host's disk. After the
//! change, the agent checks that the change took effect, and then answers the runner.
//!
//! One thread carries out the commands and reaps child processes. If a process exits unexpectedly, the agent reports
//! the exit to the runner.
use super::ledger::{Entry, UndoLedger};
use super::spawn::{Pipes, check_program, environment, put};
use super::state::StateDir;
use super::streams::{MessageSender, Streams};
use super::units::Units;
use super::{heal, names, notices};
use crate::clock::ClockFaults;
use crate::executor::{Executor, HostCommand};
use crate::isolation::ProcessIsolation;
use crate::network::NetworkFaults;
use crate::network::confinement::confine;
use crate::processes::tree::ProcStat;
use crate::processes::{self, ProcessLookup};
use crate::proto::{AgentCommand, AgentHello, FromHost, Reply, RunnerHello, SpawnRequest, UnitSettings, VERSION};
use crate::stderr_note;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::EventFd;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::{Name, Proof, UnsyncedWrites};
use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How often the agent applies an active clock fault to newly started processes, in milliseconds.
pub(super) const CLOCK_UPDATE: u8 = 15;

/// A command, and the id that its answer gets.
pub(super) type Request = (u64, AgentCommand);

pub(super) struct Worker {
    host: Name,
    run: String,
    state: StateDir,
    ledger: UndoLedger,
    executor: Executor,
    /// Injects the network faults. `None` after the agent has undone all its changes to the host.
    network: Option<NetworkFaults>,
    /// Errors that occurred while the agent skewed the clocks of new processes. The agent reports `clock_errors` in its
    /// answer to the next command that changes a clock.
    clock_errors: Vec<String>,
    streams: Arc<Streams>,
    out: MessageSender,
    /// `Some` if the run attaches to the units of this machine.
    units: Option<Units>,
    has_sent_notice: bool,
    has_published_names: bool,
}

impl Worker {
    /// Prepares the host for a run. The caller must hold the host's lock ([`super::state::Lock`]). The process must
    /// still be single-threaded.
    pub fn start(
        hello: &RunnerHello,
        units: Option<UnitSettings>,
        state: StateDir,
        out: MessageSender,
    ) -> Result<(Worker, AgentHello), String> {
        let boot_id = heal::boot_id().map_err(|e| format!("failed to read the boot id: {e}"))?;
        let head = Entry::Run {
            run: hello.run_id.clone(),
            host: hello.host.to_string(),
            boot_id: boot_id.clone(),
        };
        let program = std::env::current_exe().map_err(|e| format!("failed to find this program: {e}"))?;
        let mut missing = NetworkFaults::missing_capabilities();
        missing.extend(ClockFaults::missing_capabilities());
        missing.extend(crate::disk::unavailable_reason().map(|why| ("fuse".to_string(), why)));
        let greeting = AgentHello {
            version: VERSION,
            addresses: notices::addresses().map_err(|e| format!("failed to list this host's addresses: {e}"))?,
            boot_id,
            dir: state.dir().to_path_buf(),
            program,
            missing_capabilities: missing,
        };
        let mut executor = Executor::new(
            ProcessLookup::Descendants(hello.host),
            hello.seed,
            hello.write_back,
            hello.fault_bypass,
        )
        .map_err(|e| format!("failed to block SIGCHLD: {e}"))?;
        executor.process_table.isolation = hello.isolation.clone();
        if matches!(hello.isolation, crate::isolation::ProcessIsolation::Container { .. }) {
            // A container without the right to change its network has no faults of links either, and reports that.
            let _ = crate::network::netlink::add_group_routes();
        }
        let mut worker = Worker {
            host: hello.host,
            run: hello.run_id.clone(),
            ledger: UndoLedger::open(&state, head)?,
            units: units
                .clone()
                .map(|units| Units::new(hello.host, units, state.clone(), hello.fault_bypass)),
            has_sent_notice: false,
            has_published_names: false,
            state,
            executor,
            clock_errors: Vec::new(),
            network: Some(NetworkFaults::open(hello.fault_bypass, hello.seed)?),
            streams: Arc::new(Streams::new(out.clone())),
            out,
        };
        if worker.state.hosts_dir().exists() {
            worker.ledger.write_entry(&Entry::Resumed)?;
        }
        if let Some(UnitSettings { units, .. }) = units {
            let init = heal::init_process().map_err(|e| format!("failed to read /proc/1/stat: {e}"))?;
            worker.ledger.write_entry(&Entry::Units { units, init })?;
        }
        Ok((worker, greeting))
    }

    pub fn stdio_streams(&self) -> Arc<Streams> {
        Arc::clone(&self.streams)
    }

    /// Returns a flag that is true when all changes to the host are undone.
    pub fn host_restored_flag(&self) -> Arc<AtomicBool> {
        self.ledger.is_empty()
    }

    /// Carries out requests until an error occurs. After sending a request, write to the eventfd `wake` to wake up the
    /// worker. The mutex `busy` is locked while a command runs.
    pub fn execute_requests(&mut self, requests: &Receiver<Request>, wake: &EventFd, busy: &Mutex<()>) -> io::Error {
        loop {
            if let Err(error) = self.step(requests, wake, busy) {
                return error;
            }
        }
    }

    fn step(&mut self, requests: &Receiver<Request>, wake: &EventFd, busy: &Mutex<()>) -> io::Result<()> {
        self.wait(wake)?;
        self.executor.process_table.wait_for_child(Duration::ZERO)?;
        self.executor.process_table.reap(&[]).map_err(io::Error::other)?;
        self.update_clocks();
        self.report_exits();
        while let Ok((id, command)) = requests.try_recv() {
            let result = {
                let _held = busy.lock().expect("the mutex is not poisoned");
                self.carry_out(command)
            };
            // `busy` is unlocked before the answer is sent, because the runner may disconnect immediately after the
            // answer. If the runner disconnects while `busy` is locked, the agent assumes that a command was
            // interrupted.
            self.report_exits();
            self.out.send(&FromHost::Done { id, result });
        }
        Ok(())
    }

    /// Waits for a request or for the end of a child process. During a clock fault, waits at most [`CLOCK_UPDATE`]
    /// ms.
    fn wait(&self, wake: &EventFd) -> io::Result<()> {
        let mut fds = [
            PollFd::new(wake.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.executor.process_table.child_signal_fd(), PollFlags::POLLIN),
        ];
        let timeout = if self.executor.has_skewed_clocks() {
            PollTimeout::from(CLOCK_UPDATE)
        } else {
            PollTimeout::NONE
        };
        match poll(&mut fds, timeout) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        match wake.read() {
            Ok(_) | Err(Errno::EAGAIN) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn report_exits(&mut self) {
        for exit in self.executor.process_table.unexpected_exits.drain(..) {
            self.out.send(&FromHost::Exited(exit));
        }
    }

    fn carry_out(&mut self, command: AgentCommand) -> Result<Reply, String> {
        match command {
            AgentCommand::WriteFilePart(part) => put(&part).map(|()| Reply::default()),
            AgentCommand::Spawn(spawn) => {
                let what = format!(
                    "failed to start {process} on {host}",
                    process = spawn.process,
                    host = self.host
                );
                let proofs = self.spawn(spawn).map_err(|why| format!("{what}: {why}"))?;
                Ok(proofs.into())
            }
            AgentCommand::Host(command) => self.on_processes(&command).map(Reply::from),
            AgentCommand::Serve(service) => {
                let out = self.out.clone();
                let host = self.host;
                let sink = move |finding| out.send(&FromHost::Found(host, Box::new(finding)));
                self.executor.serve(&[host], service, Arc::new(sink)).map(Reply::from)
            }
            AgentCommand::Heal => self.heal().map(Reply::from),
            command => self.on_network(command),
        }
    }

    fn on_processes(&mut self, command: &HostCommand) -> Result<Vec<Proof>, String> {
        let entry = match command {
            HostCommand::Kill(UnsyncedWrites::Kept) | HostCommand::Resume | HostCommand::Verify(_) => None,
            HostCommand::Kill(unsynced) => Some(Entry::Disk {
                what: format!("{unsynced:?}"),
            }),
            HostCommand::Disk(disk) => Some(Entry::Disk { what: disk.to_string() }),
            HostCommand::Pause | HostCommand::Signal(_, ProcessSignal::Stop) => Some(Entry::Pause),
            HostCommand::Signal(..) | HostCommand::Prepare(_) | HostCommand::Repair(..) => None,
            HostCommand::Impair { fault, impairment, .. } => {
                let undo = match (&**impairment, &self.executor.process_table.isolation) {
                    (Impairment::Command(commands), ProcessIsolation::None | ProcessIsolation::Guest) => {
                        Some(self.executor.command_undo_data(self.host, commands)?)
                    }
                    _ => None,
                };
                Some(Entry::Impair {
                    fault: *fault,
                    what: impairment.kind().family().name().to_string(),
                    undo,
                })
            }
            HostCommand::Clock(skew, of) => {
                let undo = self.executor.clock_undo_data(self.host, *skew, *of)?;
                Some(Entry::Clock { undo })
            }
        };
        if let Some(entry) = &entry {
            self.ledger.write_entry(entry)?;
        }
        let skews_units = self.units.is_some() && entry == Some(Entry::Clock { undo: None });
        if skews_units && matches!(command, HostCommand::Clock(skew, _) if !skew.is_none()) {
            self.ledger.write_entry(&Entry::UnitClocks { are_skewed: true })?;
        }
        let proofs = match &mut self.units {
            Some(units) => units.execute(&mut self.executor, command)?,
            None => self.executor.execute(&[self.host], command)?,
        };
        if skews_units && matches!(command, HostCommand::Clock(skew, _) if skew.is_none()) {
            self.ledger.write_entry(&Entry::UnitClocks { are_skewed: false })?;
        }
        if let HostCommand::Repair(fault, _) = *command {
            self.ledger.write_entry(&Entry::Repaired { fault })?;
        }
        if let (HostCommand::Clock(skew, _), Some(Entry::Clock { undo })) = (command, &entry) {
            if undo.is_some() && skew.is_none() {
                self.ledger.write_entry(&Entry::ClockRestored)?;
            }
            if !self.clock_errors.is_empty() {
                let errors = std::mem::take(&mut self.clock_errors);
                return Err(format!("failed to skew clocks: {errors}", errors = errors.join("; ")));
            }
        }
        Ok(proofs)
    }

    fn on_network(&mut self, command: AgentCommand) -> Result<Reply, String> {
        let network = self.network.as_mut().ok_or("the agent has already healed this host")?;
        let mut note = |what: String| self.ledger.write_entry(&Entry::Network { what });
        match command {
            AgentCommand::Peers(peers) => {
                if !std::mem::replace(&mut self.has_sent_notice, true) {
                    let started = notices::start(self.out.clone(), self.units.is_some());
                    started.map_err(|e| format!("failed to read the name and the addresses of this host: {e}"))?;
                    if matches!(
                        self.executor.process_table.isolation,
                        ProcessIsolation::Container { .. }
                    ) {
                        let remedy = "its kernel needs the module nf_tables, or else use --isolation off";
                        notices::addresses()
                            .and_then(|own| {
                                let own = own.iter().map(|address| (address.ip, address.prefix_length));
                                confine(own, peers.values().flatten().copied())
                            })
                            .map_err(|e| format!("failed to close the network of this container ({e}): {remedy}"))?;
                    }
                }
                self.executor.set_peer_addresses(self.host, &peers)?;
                network.set_peers(&peers).map(|()| Reply::default())
            }
            AgentCommand::Block(names) => {
                note(format!("block {}", listed(&names)))?;
                network.block(&names).map(Reply::from)
            }
            AgentCommand::Unblock(names) => network.unblock(&names).map(Reply::from),
            AgentCommand::ShapeTrafficTo(names, shape) => {
                note(format!("shape packets to {}", listed(&names)))?;
                network.shape_traffic_to(&names, shape).map(Reply::from)
            }
            AgentCommand::ShapeTrafficFrom(names, shape) => {
                note(format!("shape packets from {}", listed(&names)))?;
                network.shape_traffic_from(&names, shape).map(Reply::from)
            }
            AgentCommand::VerifyRules => network.verify_rules().map(|()| Reply::default()),
            AgentCommand::SendProbes(bursts) => network.send_probes(&bursts).map(|sent| Reply {
                sent_probes: sent,
                ..Reply::default()
            }),
            AgentCommand::ReportProbes => network.take_probe_report().map(|probes| Reply {
                arrived_probes: probes.arrived_probes,
                dropped_packets: probes.dropped_packets,
                damaged_packets: probes.damaged_packets,
                ..Reply::default()
            }),
            other => unreachable!("{other:?} is not a network command"),
        }
    }

    fn spawn(&mut self, spawn: SpawnRequest) -> Result<Vec<Proof>, String> {
        let env = environment(&spawn, &self.run, &self.state);
        let program = spawn.argv.first().ok_or("the command is empty")?;
        check_program(program, &env)?;
        let process = spawn.process.clone();
        self.ledger.write_entry(&Entry::Spawn {
            process: process.clone(),
        })?;
        fs::create_dir_all(&spawn.dir)
            .map_err(|e| format!("failed to create the directory {dir}: {e}", dir = spawn.dir.display()))?;
        if !std::mem::replace(&mut self.has_published_names, true)
            && let Err(error) = names::publish(&self.state, &mut self.executor.process_table, self.units.is_none())
        {
            stderr_note!("the names of the hosts do not resolve on this machine: {error}");
        }
        let pipes = Pipes::new(spawn.stdio).map_err(|e| format!("failed to create the pipes of the process: {e}"))?;
        let start = processes::SpawnSpec {
            host: self.host,
            process: spawn.process,
            incarnation: spawn.incarnation,
            argv: spawn.argv,
            env,
            dir: spawn.dir,
            use_fault_disk: spawn.use_fault_disk,
        };
        let pid = self.executor.spawn(start, None, pipes.child_ends)?;
        self.note_start(&process, pid)?;
        let ends = [pipes.stdout, Some(pipes.stderr)];
        for (number, end) in (spawn.stream + 1..).zip(ends) {
            let Some(end) = end else { continue };
            self.streams
                .forward_output(number, end)
                .map_err(|e| format!("failed to forward the output of the process: {e}"))?;
        }
        if let Some(stdin) = pipes.stdin {
            let carried = self.streams.forward_input(spawn.stream, stdin);
            carried.map_err(|e| format!("failed to forward the input of the process: {e}"))?;
        }
        self.executor.update_clocks(None).inspect_err(|_| {
            let _ = killpg(pid, Signal::SIGKILL);
        })?;
        Ok(vec![self.proof(format!("{process} (pid {pid}) started"))])
    }

    /// Skews the clocks of processes that started after a clock fault was injected.
    fn update_clocks(&mut self) {
        if let Err(why) = self.executor.update_clocks(None) {
            stderr_note!("failed to skew the clock of a new process: {why}");
            self.clock_errors.push(why);
        }
    }

    /// Records a started process in the ledger, the file of changes to undo. Kills the process if the write fails.
    fn note_start(&mut self, process: &str, pid: Pid) -> Result<(), String> {
        let is = ProcStat::from_pid(pid.as_raw()).map(|stat| stat.process_identity());
        let noted = is
            .map_err(|e| format!("failed to read /proc/{pid}/stat: {e}"))
            .and_then(|is| {
                let process = process.to_string();
                self.ledger.write_entry(&Entry::Started { process, is })
            });
        noted.inspect_err(|_| {
            let _ = killpg(pid, Signal::SIGKILL);
        })
    }

    fn heal(&mut self) -> Result<Vec<Proof>, String> {
        self.network = None;
        // `shut_down` ends the agent's child processes. `heal::heal` ends all other processes of the run.
        let killed = self.executor.shut_down(&[self.host]);
        self.clock_errors.clear();
        // `heal::heal` also restores the host's own clock.
        let healed = heal::heal(&self.state);
        if !healed.remaining_leftovers.is_empty() {
            return Err(format!(
                "failed to undo changes on {host}: {errors}",
                host = self.host,
                errors = healed.remaining_leftovers.join(", ")
            ));
        }
        self.ledger.clear()?;
        let mut proofs = killed?;
        let removed = healed.removed_leftovers.into_iter();
        proofs.extend(removed.map(|what| self.proof(format!("undone: {what}"))));
        Ok(proofs)
    }

    fn proof(&self, saw: String) -> Proof {
        Proof {
            host_or_link: self.host.to_string(),
            observed: saw,
        }
    }
}

fn listed(names: &[Name]) -> String {
    names.iter().map(Name::as_str).collect::<Vec<_>>().join(", ")
}
