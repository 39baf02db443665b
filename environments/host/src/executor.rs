//! Carries out process, clock and disk actions on the hosts of one machine.
//!
//! The local sandbox and the agent of a remote machine both use this executor. Network faults are in other modules,
//! because they depend on the environment.
mod pacing;

use crate::backend::PREFLIGHT_INCARNATION;
use crate::clock::pace::{PaceOrder, PaceReport};
use crate::clock::{ClockFaults, HostClockUndo};
use crate::disk::Disks;
use crate::impairments::{CommandUndo, ImpairedHost, Injection};
use crate::network::stand_in;
use crate::network::tap::{self, FindingSink};
use crate::processes::{self, ProcessLookup, ProcessTable, SpawnSpec};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use splitbrain_core::Action;
use splitbrain_core::action::ProcessSignal;
use splitbrain_core::environment::{ClockFaultScope, WriteBack};
use splitbrain_core::impairment::{FaultCommands, Impairment};
use splitbrain_core::steps::Disturbance;
use splitbrain_core::{ClusterLayout, Disk, FaultBypass, FaultKind, Name, Proof, Skew, UnsyncedWrites};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

/// Timeout for an action to take effect. A process that is blocked on disk I/O can take several seconds to react to a
/// signal.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Shorter timeout for tests in which the harness deliberately does not inject a fault ([`FaultBypass`]).
const BYPASS_TIMEOUT: Duration = Duration::from_millis(500);

/// An action on all processes of a host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HostCommand {
    /// Kill all processes. With `UnsyncedWrites::Lost` or `UnsyncedWrites::Torn`, also simulate a power cut.
    Kill(UnsyncedWrites),
    /// Stop all processes (SIGSTOP).
    Pause,
    /// Continue all processes (SIGCONT).
    Resume,
    /// Send a signal only to the process with this name.
    Signal(Name, ProcessSignal),
    /// Set the fault that affects the disk operations of the processes.
    Disk(Disk),
    /// Inject clock skew. The target is either the time that the processes see or the host's system clock.
    Clock(Skew, ClockFaultScope),
    /// Check that the host supports the impairments of this kind of fault, and prepare for them.
    Prepare(FaultKind),
    /// Inject an impairment.
    Impair {
        /// Id of the fault.
        fault: u32,
        /// What the fault does to this host.
        impairment: Box<Impairment>,
        /// Addresses of all hosts.
        addresses: BTreeMap<Name, IpAddr>,
    },
    /// Remove the impairment of the fault with this id. If the flag is set, an answer that it holds is lost.
    Repair(u32, bool),
    /// Check that an injected fault is still in effect. The action must be a process, clock or disk fault, or an
    /// impairment.
    Verify(Action),
}

/// What a run needs of its hosts besides faults.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Service {
    /// Send an order to the pacer.
    Pace(PaceOrder),
    /// Start the tap, which lasts until [`Executor::shut_down`].
    Tap(tap::Settings),
    /// Start the stand-in, which lasts as long as this process. A tap must start first.
    StandIn(stand_in::Settings),
}

impl HostCommand {
    /// Returns the command for the hosts of `action`. A clock fault changes the clocks of their processes.
    ///
    /// # Panics
    /// Panics if the action is on links, or if it is one that the live world executes.
    pub fn of(action: &Action, layout: &ClusterLayout) -> HostCommand {
        match action {
            Action::Kill { unsynced, .. } => HostCommand::Kill(*unsynced),
            Action::Fence { .. } => HostCommand::Kill(Default::default()),
            Action::Disk { disk, .. } => HostCommand::Disk(*disk),
            Action::Pause { .. } => HostCommand::Pause,
            Action::Resume { .. } => HostCommand::Resume,
            Action::Signal { process, signal, .. } => HostCommand::Signal(*process, *signal),
            Action::Clock { skew, .. } => HostCommand::Clock(*skew, ClockFaultScope::Process),
            Action::Impair { fault, impairment, .. } => {
                let addresses = layout.host_locations.iter().map(|(name, place)| (*name, place.ip));
                HostCommand::Impair {
                    fault: *fault,
                    impairment: Box::new((**impairment).clone()),
                    addresses: addresses.collect(),
                }
            }
            Action::Repair { fault, impairment, .. } => {
                let loses_answer =
                    matches!(&**impairment, Impairment::Step(step) if step.disturbance == Disturbance::NoAnswer);
                HostCommand::Repair(*fault, loses_answer)
            }
            Action::Verify { injection } => HostCommand::Verify((**injection).clone()),
            other => unreachable!("no host executes {other:?}"),
        }
    }
}

/// Starts processes on the hosts of this machine, and carries out commands on these processes.
pub struct Executor {
    /// Processes that this executor has started.
    pub process_table: ProcessTable,
    clocks: BTreeMap<Name, ClockFaults>,
    impaired: BTreeMap<Name, ImpairedHost>,
    seed: u64,
    disks: Disks,
    pacing: pacing::Pacing,
    bypass: Option<FaultBypass>,
}

impl Executor {
    /// Creates an executor that has not started any processes yet. This function blocks SIGCHLD, so it must be called
    /// before the process starts other threads.
    pub fn new(
        scope: ProcessLookup,
        seed: u64,
        write_back: WriteBack,
        bypass: Option<FaultBypass>,
    ) -> io::Result<Executor> {
        Ok(Executor {
            process_table: ProcessTable::new(scope)?,
            clocks: BTreeMap::new(),
            impaired: BTreeMap::new(),
            seed,
            disks: Disks::new(seed, write_back, bypass),
            pacing: Default::default(),
            bypass,
        })
    }

    /// Replaces the settings of the executor. The caller must call this method before it starts the first process.
    pub fn configure(&mut self, scope: ProcessLookup, seed: u64, write_back: WriteBack, bypass: Option<FaultBypass>) {
        self.process_table.set_process_lookup(scope);
        self.disks = Disks::new(seed, write_back, bypass);
        self.seed = seed;
        self.bypass = bypass;
    }

    /// Declares that `host` is the network namespace `netns`, and not the namespace of this process.
    pub fn set_network_namespace(&mut self, host: Name, netns: OwnedFd) {
        self.impaired(host).0.netns = Some(netns);
    }

    /// Sets all addresses of the other hosts, for the connection faults and rejections of `host`. The first address
    /// of a host is its main one.
    pub fn set_peer_addresses(&mut self, host: Name, peers: &BTreeMap<Name, Vec<IpAddr>>) -> Result<(), String> {
        let owners = peers
            .iter()
            .flat_map(|(name, all)| all.iter().skip(1).map(|ip| (*ip, *name)));
        self.impaired(host).0.set_further_addresses(owners.collect())
    }

    /// Carries out a service. `hosts` are all hosts for the pacer, and otherwise one. A tap keeps `sink`.
    pub fn serve(&mut self, hosts: &[Name], service: Service, sink: FindingSink) -> Result<Option<PaceReport>, String> {
        let (impaired, table) = self.impaired(*hosts.first().ok_or("the service has no host")?);
        let started = match service {
            Service::Pace(order) => return self.pace(hosts, order).map(Some),
            Service::Tap(settings) => impaired.start_tap(table, &settings, sink),
            Service::StandIn(settings) => impaired.start_stand_in(settings),
        };
        started.map(|()| None).map_err(|error| error.to_string())
    }

    fn impaired(&mut self, host: Name) -> (&mut ImpairedHost, &mut ProcessTable) {
        (
            self.impaired.entry(host).or_insert_with(|| ImpairedHost::new(host)),
            &mut self.process_table,
        )
    }

    /// Runs `work` for each host, even if it fails for one of them.
    fn on_impaired(
        &mut self,
        hosts: &[Name],
        work: impl Fn(&mut ImpairedHost, &mut ProcessTable) -> Result<String, String>,
    ) -> Result<Vec<Proof>, String> {
        let results: Vec<_> = hosts
            .iter()
            .map(|host| {
                let (impaired, table) = self.impaired(*host);
                Ok(Proof::new(
                    host,
                    work(impaired, table).map_err(|why| format!("{host}: {why}"))?,
                ))
            })
            .collect();
        results.into_iter().collect()
    }

    /// Returns the data with which another process can heal a command fault of `host`.
    pub fn command_undo_data(&mut self, host: Name, commands: &FaultCommands) -> Result<CommandUndo, String> {
        self.impaired(host).0.command_undo(commands)
    }

    /// Returns the timeout for an action to take effect.
    pub fn action_timeout(&self) -> Duration {
        if self.bypass.is_some() { BYPASS_TIMEOUT } else { TIMEOUT }
    }

    /// Starts a process in the network namespace `netns`. If `netns` is `None`, the process starts in the caller's
    /// namespace. The process uses `fds` as its standard streams.
    ///
    /// The caller must call [`Executor::update_clocks`] afterwards, so that the process reads the skewed time of its
    /// host.
    pub fn spawn(&mut self, spawn: SpawnSpec, netns: Option<&OwnedFd>, fds: [OwnedFd; 3]) -> Result<Pid, String> {
        if spawn.use_fault_disk {
            self.disks.mount_at(&spawn.dir)?;
        }
        let (impaired, table) = self.impaired(spawn.host);
        if spawn.incarnation != PREFLIGHT_INCARNATION {
            impaired.note_process(&spawn);
        }
        let filter = impaired.points.watch(&spawn.env, &spawn.dir, &fds[2]);
        let filter = filter.map_err(|e| format!("failed to prepare the filter for point faults: {e}"))?;
        let pid = table.spawn_with_filter(spawn, netns, fds, filter)?;
        impaired.update_limits(table);
        Ok(pid)
    }

    /// Carries out a command on these hosts. Returns observations that confirm that the command took effect.
    pub fn execute(&mut self, hosts: &[Name], command: &HostCommand) -> Result<Vec<Proof>, String> {
        let timeout = self.action_timeout();
        let is_paused = match command {
            HostCommand::Pause | HostCommand::Signal(_, ProcessSignal::Stop) => Some(true),
            HostCommand::Resume | HostCommand::Signal(_, ProcessSignal::Continue) | HostCommand::Kill(_) => Some(false),
            _ => None,
        };
        for (_, impaired) in self.impaired.iter_mut().filter(|(host, _)| hosts.contains(host)) {
            is_paused.inspect(|is_paused| impaired.points.set_paused(*is_paused));
            if let HostCommand::Kill(_) = command {
                impaired.prepare_kill()?;
            }
        }
        let members = &mut self.process_table;
        let bypassed = |kind| self.bypass == Some(FaultBypass(kind));
        match *command {
            HostCommand::Kill(UnsyncedWrites::Kept) => {
                processes::kill(members, hosts, timeout, bypassed(FaultKind::Kill))
            }
            HostCommand::Kill(unsynced) => {
                let skip = bypassed(FaultKind::Kill) || bypassed(FaultKind::Disk);
                processes::cut_power(members, hosts, unsynced, timeout, skip)
            }
            HostCommand::Pause => processes::pause(members, hosts, timeout, bypassed(FaultKind::Pause)),
            HostCommand::Resume => processes::resume(members, hosts, timeout),
            HostCommand::Signal(process, signal) => {
                let skip = match signal {
                    ProcessSignal::Kill => bypassed(FaultKind::Kill),
                    ProcessSignal::Stop => bypassed(FaultKind::Pause),
                    ProcessSignal::Terminate => bypassed(FaultKind::Terminate),
                    ProcessSignal::Continue => false,
                };
                let send = |host: &Name| processes::signal_process(members, *host, process, signal, timeout, skip);
                hosts.iter().map(send).collect()
            }
            HostCommand::Disk(disk) => {
                let skip = bypassed(FaultKind::Disk);
                processes::set_disk_fault(members, hosts, disk, skip.then_some(timeout), skip)
            }
            HostCommand::Clock(skew, of) => self.skew_clocks(hosts, skew, of),
            HostCommand::Prepare(kind) => self.on_impaired(hosts, |host, table| {
                host.prepare(kind, table).map(|()| "supported".to_string())
            }),
            HostCommand::Impair {
                fault,
                ref impairment,
                ref addresses,
            } => {
                let injection = Injection {
                    fault,
                    impairment,
                    addresses,
                    seed: self.seed,
                    timeout,
                    bypass: bypassed(impairment.kind().family()),
                };
                self.on_impaired(hosts, |host, table| host.inject(table, &injection))
            }
            HostCommand::Repair(fault, loses_answer) => {
                self.on_impaired(hosts, |host, table| host.repair(table, fault, loses_answer))
            }
            HostCommand::Verify(Action::Impair { fault, .. }) => {
                self.on_impaired(hosts, |host, table| host.verify(table, fault, timeout))
            }
            HostCommand::Verify(ref injection) => hosts.iter().map(|host| self.verify(*host, injection)).collect(),
        }
    }

    fn verify(&self, host: Name, injection: &Action) -> Result<Proof, String> {
        let observed = match (injection, self.clocks.get(&host)) {
            (Action::Kill { .. }, _) => processes::verify_dead(&self.process_table, host),
            (Action::Pause { .. }, _) => processes::verify_paused(&self.process_table, host),
            (Action::Signal { process, signal, .. }, _) => {
                processes::verify_signal(&self.process_table, host, *process, *signal)
            }
            (Action::Disk { disk, .. }, _) => processes::verify_disk_fault(&self.process_table, host, *disk),
            (Action::Clock { .. }, Some(clocks)) => clocks.verify_skew(),
            (Action::Clock { skew, .. }, None) if self.process_table.pacer().is_some() => {
                self.verify_paced_skew(host, *skew)
            }
            _ => Err(format!("no such fault was injected: {injection:?}")),
        };
        Ok(Proof::new(host, observed.map_err(|why| format!("{host}: {why}"))?))
    }

    /// Returns an error if the clocks of processes cannot be skewed.
    pub fn check_clock_support(&mut self) -> Result<(), String> {
        self.skew_clocks(&[], Skew::default(), ClockFaultScope::Process)?;
        ClockFaults::missing_capabilities().remove("vdso").map_or(Ok(()), Err)
    }

    fn skew_clocks(&mut self, hosts: &[Name], skew: Skew, of: ClockFaultScope) -> Result<Vec<Proof>, String> {
        if !self.process_table.can_list_processes() {
            return Err(
                "failed to skew clocks: the sandbox cannot mount /proc, because this program runs in a container that \
                 masks /proc: run the program outside of the container, or start the container with --security-opt \
                 systempaths=unconfined"
                    .to_string(),
            );
        }
        let mut proofs = Vec::new();
        for host in hosts {
            if let Some(pacer) = self.process_table.pacer() {
                let seen = pacer
                    .set_skew(*host, skew)
                    .and_then(|()| self.verify_paced_skew(*host, skew));
                proofs.push(Proof::new(host, seen.map_err(|why| format!("{host}: {why}"))?));
                continue;
            }
            let clocks = self
                .clocks
                .entry(*host)
                .or_insert_with(|| ClockFaults::new(self.bypass));
            let seen = clocks.set_skew(skew, of, &self.process_table.names_and_pids_on(*host));
            let seen = seen.map_err(|why| format!("{host}: {why}"))?;
            proofs.extend(seen.into_iter().map(|proof| Proof {
                host_or_link: host.to_string(),
                ..proof
            }));
        }
        Ok(proofs)
    }

    /// Returns the data that is needed to restore the host's own clock, or `None` if the skew does not change this
    /// clock.
    pub fn clock_undo_data(
        &self,
        host: Name,
        skew: Skew,
        of: ClockFaultScope,
    ) -> Result<Option<HostClockUndo>, String> {
        match self.clocks.get(&host) {
            Some(clocks) => clocks.host_clock_restore_data(skew, of),
            None => ClockFaults::new(self.bypass).host_clock_restore_data(skew, of),
        }
    }

    /// Returns whether a clock skew is active or is still being removed. While this is true, call
    /// [`Executor::update_clocks`] at least every 20 ms.
    pub fn has_skewed_clocks(&self) -> bool {
        self.clocks.values().any(ClockFaults::needs_update)
    }

    /// Skews the clocks of processes that started since the last call. `only` limits the update to one host, and `None`
    /// selects all hosts.
    pub fn update_clocks(&mut self, only: Option<Name>) -> Result<(), String> {
        let selected = |host: &Name| only.is_none_or(|only| only == *host);
        let skewed = self
            .clocks
            .iter_mut()
            .filter(|(host, clocks)| selected(host) && clocks.needs_update());
        for (host, clocks) in skewed {
            let updated = clocks.update_skew(&self.process_table.names_and_pids_on(*host));
            updated.map_err(|why| format!("{host}: {why}"))?;
        }
        Ok(())
    }

    /// Kills all processes on these hosts, unmounts their disks and removes the state of all clock faults. The
    /// processes are killed even if a test has disabled kill faults.
    pub fn shut_down(&mut self, hosts: &[Name]) -> Result<Vec<Proof>, String> {
        self.impaired.clear();
        let killed = processes::kill(&mut self.process_table, hosts, TIMEOUT, false);
        self.disks.unmount();
        self.clocks.clear();
        killed
    }
}
