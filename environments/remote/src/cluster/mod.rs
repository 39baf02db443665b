//! Runs a cluster on remote hosts.
//!
//! The runner (the `splitbrain` process that controls the run) uses a [`Remote`] to start an agent on each host. A
//! [`RemoteCluster`] has one connection per agent ([`agent_connection`]). A cluster implements [`HostBackend`]: it
//! starts processes on the hosts, transfers their standard streams, and sends faults as commands.
//!
//! **Proofs.** The cluster verifies that each fault took effect. Each agent verifies the faults on its own host. For
//! example, the agent checks that a killed process has ended. To verify a link fault, the agents of both hosts exchange
//! test packets, called *probes* ([`verify`]).
//!
//! **Traffic shaping.** If the sending host supports netem, that host applies delay, loss and rate limits. Otherwise,
//! the receiving host applies them by passing the packets through a netfilter queue. If the receiver does not support
//! packet queues, the fault fails.
//!
//! **Clocks.** Some hosts share a kernel and therefore a clock, for example containers on one machine. Such hosts have
//! the same boot id. A shared clock is never changed. Instead, a clock fault skews the time that individual processes
//! see.
//!
//! **Lost hosts.** A host is lost when its connection ends or no message arrives for five seconds. Later commands to a
//! lost host fail, and its processes count as exited. A fault that targets a lost host is reported as failed. The fault
//! is still injected on its other target hosts.
//!
//! **End of a run.** All agents heal their hosts concurrently. For a lost host, the runner tries once to start a new
//! agent, which heals the host. If healing fails, the error is printed, and [`HostBackend::failure_reason`] returns it.
//! An agent that cannot reach the runner removes all faults by itself after a timeout
//! ([`splitbrain_core::environment::HostSettings::dead_man`]).
mod addresses;
mod agent_connection;
mod clock_bounds;
mod fault_support;
mod guests;
mod handshake;
mod heal;
mod links;
mod machines;
mod names;
mod power;
mod process_exits;
mod process_io;
mod reset;
mod shutdown;
mod stream_state;
mod taps;
mod verify;

pub(crate) use addresses::choose_address;
pub use heal::{HealReport, heal_host};
pub(crate) use machines::AttachedMachine;
pub(crate) use power::PowerCommand;

use agent_connection::{AgentConnection, WatcherEvent};
use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use process_exits::ProcessExits;
use process_io::{RemoteStdin, RemoteStdout};
use splitbrain_core::environment::ClockFaultScope;
use splitbrain_core::system::{HostLocation, Stdio};
use splitbrain_core::{Action, ClusterLayout, FaultKind, Link, Name, Proof};
use splitbrain_host::backend::Pipes;
use splitbrain_host::backend::{HostBackend, HostBackendConfig, HostFile, LaunchRequest, LaunchResult, ProcessExit};
use splitbrain_host::clock::pace::{PaceOrder, PaceReport};
use splitbrain_host::executor::{HostCommand, Service};
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::linux::threads::Latch;
use splitbrain_host::logs::Logs;
use splitbrain_host::network::stand_in;
use splitbrain_host::network::tap;
use splitbrain_host::network::tap::FindingSink;
use splitbrain_host::proto::{self, Reply, SpawnRequest};
use splitbrain_host::remote::Remote;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Files are transferred in chunks of at most this many bytes.
const FILE_CHUNK: usize = 1 << 20;
/// Maximum time to verify that a link fault took effect.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(10);
/// Replaces `VERIFY_TIMEOUT` in tests that skip a fault on purpose and expect its verification to fail.
const BYPASS_VERIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Remote hosts of a run, with their agents. Dropping this value heals all hosts and ends their agents.
pub struct RemoteCluster {
    /// Shell command that power-cycles a machine for [`Action::Fence`]. If `None`, fencing only kills the host's
    /// processes.
    pub reset_command: Option<String>,
    config: HostBackendConfig,
    site: ClusterLayout,
    logs: Logs,
    /// Hosts by name. After a machine has rebooted, its entry is replaced with a new connection.
    hosts: BTreeMap<Name, Mutex<Arc<Host>>>,
    /// IP network in which the hosts communicate, for example `10.0.0.0/24`, if the user has selected a network.
    network: Option<String>,
    exits: Arc<ProcessExits>,
    /// Maps a host to the other hosts that share its clock, for example `n1` to `n2, n3`. The value is `control` if
    /// the host shares the clock of the machine that controls the run.
    shared_clocks: BTreeMap<Name, String>,
    links: Mutex<BTreeMap<Link, links::LinkState>>,
    taps: taps::Taps,
    next_serial: AtomicU64,
    /// `Some` if the run attaches to the units of its machines.
    attachment: Option<machines::Attachment>,
    /// Variables that each process gets.
    variables: Vec<(String, String)>,
    /// Signals the end of the run to waiting threads.
    ended: Latch,
    /// Errors that occurred when the hosts were healed at the end of the run. `None` while the run continues.
    heal_failures: Mutex<Option<Vec<String>>>,
}

struct Host {
    connection: Arc<AgentConnection>,
    remote: Arc<dyn Remote>,
    greeting: proto::AgentHello,
    ip: std::net::IpAddr,
    /// Whether a fault has cut the power of the machine.
    is_cut_off: AtomicBool,
}

impl Host {
    /// Returns the addresses that the machine has now.
    fn addresses(&self) -> Vec<proto::InterfaceAddress> {
        let notice = self.connection.state().machine.clone();
        notice.map_or_else(|| self.greeting.addresses.clone(), |notice| notice.addresses)
    }
}

impl From<handshake::ConnectedHost> for Host {
    fn from(connected: handshake::ConnectedHost) -> Host {
        Host {
            connection: connected.connection,
            remote: connected.remote,
            greeting: connected.greeting,
            ip: connected.ip,
            is_cut_off: AtomicBool::new(false),
        }
    }
}

impl RemoteCluster {
    /// Starts the agents of all hosts and sends each host the addresses of the other hosts. If `remotes` contains
    /// more hosts than the run needs, the unused hosts are released. If a host has several addresses, it uses the one
    /// in `network` (for example `10.0.0.0/24`).
    ///
    /// Possible errors are: too few hosts, an unreachable host, a host that another run uses, or a host that is
    /// listed twice. After an error, all hosts are healed. The error message lists each affected host and explains
    /// how to fix the problem.
    pub fn start(
        config: HostBackendConfig,
        remotes: Vec<Arc<dyn Remote>>,
        network: Option<String>,
    ) -> Result<RemoteCluster> {
        let started = RemoteCluster::connect(config, &remotes, network.as_deref());
        let used = started.as_ref().map_or(0, |cluster| cluster.hosts.len());
        for failure in shutdown::release_all(&remotes[used..]) {
            splitbrain_host::stderr_note!("splitbrain: {failure}");
        }
        started
    }

    /// Makes the checks of [`RemoteCluster::start`] that need no connection, for `needed` hosts on `given` machines.
    pub fn check(needed: usize, given: usize, network: Option<&str>) -> Result<()> {
        handshake::check_machines(needed, given, network).map(drop)
    }

    fn connect(config: HostBackendConfig, remotes: &[Arc<dyn Remote>], network: Option<&str>) -> Result<RemoteCluster> {
        let logs = Logs::create(&config.dir, config.logs.clone())?;
        // The queue of exits stays open if all guests are down.
        let has_guests = remotes
            .iter()
            .any(|remote| matches!(remote.isolation(), ProcessIsolation::Guest));
        let exits = Arc::new(ProcessExits::new(config.hosts.len() + usize::from(has_guests)));
        let connected = handshake::connect_all(&config, remotes, network, &logs, &exits)?;
        let mut places = BTreeMap::new();

        for host in &connected {
            let place = HostLocation {
                ip: host.ip,
                dir: host.greeting.dir.join("hosts").join(host.name.as_str()),
            };
            places.insert(host.name, place);
        }
        let program = connected.first().map(|host| host.greeting.program.clone());
        let shared_clocks = handshake::shared_clocks(&connected);
        let hosts = connected
            .into_iter()
            .map(|host| (host.name, Mutex::new(Arc::new(host.into()))));
        // If a later step fails, `cluster` is dropped, which heals the hosts.
        let cluster = RemoteCluster {
            reset_command: None,
            network: network.map(String::from),
            site: ClusterLayout {
                host_locations: places,
                program: program.unwrap_or_default(),
            },
            logs,
            hosts: hosts.collect(),
            exits,
            shared_clocks,
            links: Mutex::default(),
            taps: Mutex::default(),
            next_serial: AtomicU64::new(1),
            attachment: None,
            variables: Vec::new(),
            ended: Latch::default(),
            heal_failures: Mutex::new(None),
            config,
        };
        cluster
            .send_all(cluster.hosts.keys().map(|host| (*host, cluster.peers_command(*host))))
            .map_err(|error| anyhow::anyhow!("failed to exchange the hosts' addresses: {error}"))?;
        Ok(cluster)
    }

    /// Builds the command that tells one host (`to`) the addresses of all other hosts.
    fn peers_command(&self, to: Name) -> proto::AgentCommand {
        let addresses = self
            .all_hosts()
            .into_iter()
            .zip(1..)
            .map(|(host, n)| match host.is_down() {
                true => (host.connection.host, (guests::unused_address(n), Vec::new())),
                false => (host.connection.host, (host.ip, host.addresses())),
            });
        let mut peers = addresses::peers(&addresses.collect());
        peers.remove(&to);
        proto::AgentCommand::Peers(peers)
    }

    fn host(&self, name: Name) -> Result<Arc<Host>, String> {
        let host = self.hosts.get(&name).ok_or_else(|| format!("unknown host {name}"))?;
        Ok(host.lock().expect("the mutex is not poisoned").clone())
    }

    fn all_hosts(&self) -> Vec<Arc<Host>> {
        self.hosts.keys().flat_map(|name| self.host(*name)).collect()
    }

    /// Sends commands concurrently and waits for all answers. Returns the successful answers and the errors.
    fn send_each(
        &self,
        commands: impl Iterator<Item = (Name, proto::AgentCommand)>,
    ) -> (BTreeMap<Name, Reply>, Vec<String>) {
        let mut replies = BTreeMap::new();
        let mut errors = Vec::new();
        let mut pending = Vec::new();
        for (name, command) in commands {
            match self.host(name) {
                Ok(host) if host.is_down() => {
                    replies.insert(name, vec![Proof::new(name, Proof::PROCESS_ALREADY_DEAD)].into());
                }
                host => pending.push((name, host.map(|host| host.connection.send_command(command)))),
            }
        }
        for (name, reply) in pending {
            match reply.and_then(|reply| reply.wait_for_reply(COMMAND_TIMEOUT)) {
                Ok(reply) => drop(replies.insert(name, reply)),
                Err(error) => errors.push(error),
            }
        }
        (replies, errors)
    }

    /// Sends commands like [`RemoteCluster::send_each`], but fails if one command fails.
    fn send_all(
        &self,
        commands: impl Iterator<Item = (Name, proto::AgentCommand)>,
    ) -> Result<BTreeMap<Name, Reply>, String> {
        let (replies, errors) = self.send_each(commands);
        if errors.is_empty() {
            Ok(replies)
        } else {
            Err(errors.join("; "))
        }
    }

    /// Sends the same command to several hosts. Returns the hosts' proofs that the command took effect, in the order of
    /// `hosts`.
    fn send_same(&self, hosts: &[Name], command: &HostCommand) -> Result<Vec<Proof>, String> {
        let (replies, errors) = self.send_each(hosts.iter().map(|host| (*host, command.clone().into())));
        let corrupts =
            matches!(command, HostCommand::Impair { impairment, .. } if impairment.kind() == FaultKind::Corrupt);
        if corrupts || matches!(command, HostCommand::Kill(_)) {
            for name in replies.keys() {
                self.host(*name)?.connection.mark_processes_killed();
            }
        }
        if !errors.is_empty() {
            return Err(errors.join("; "));
        }
        Ok(proofs_of(hosts, replies))
    }

    /// Sends heartbeats immediately, to measure the current offset between each host's clock and the runner's clock.
    fn request_heartbeats(&self, hosts: &BTreeSet<Name>) {
        for host in hosts.iter().flat_map(|host| self.host(*host)) {
            host.connection.notify_watcher_thread(WatcherEvent::Heartbeat);
        }
    }

    /// Reserves `count` consecutive serial numbers for test packets, and returns the first serial number.
    fn reserve_serials(&self, count: u32) -> u64 {
        self.next_serial.fetch_add(u64::from(count), Ordering::Relaxed)
    }

    /// Sleeps for `duration`. Fails if the run ends during the sleep.
    pub(crate) fn sleep(&self, duration: Duration) -> Result<(), String> {
        if self.ended.wait(duration) {
            Err("the run has ended".into())
        } else {
            Ok(())
        }
    }

    /// Whether two hosts have the same clock `CLOCK_MONOTONIC_RAW`. Hosts with the same kernel can still have different
    /// clocks, because of time namespaces.
    fn share_clock(&self, one: Name, other: Name) -> bool {
        let (Ok(one), Ok(other)) = &(self.host(one), self.host(other)) else {
            return false;
        };
        let bounds = |host: &Host| host.connection.to_runner_time(clock_bounds::raw_now()).ok();
        one.greeting.boot_id == other.greeting.boot_id
            && bounds(one)
                .zip(bounds(other))
                .is_some_and(|(one, other)| one.min <= other.max && other.min <= one.max)
    }

    /// Selects whether a clock fault changes a host's own clock or the clocks of its processes.
    fn clock_scopes(&self, hosts: &[Name]) -> Result<BTreeMap<Name, ClockFaultScope>, String> {
        let scope = |host: &Name| match (self.config.settings.clock, self.shared_clocks.get(host)) {
            (ClockFaultScope::Host, Some(with)) => Err(format!(
                "{host} shares its clock with {with}, so the clock cannot be changed: set clock = \"process\" in \
                 [hosts]",
                host = self.host(*host)?.connection.label
            )),
            (ClockFaultScope::Auto, Some(_)) => Ok((*host, ClockFaultScope::Process)),
            (requested, _) => Ok((*host, requested)),
        };
        hosts.iter().map(scope).collect()
    }

    fn verify_timeout(&self) -> Duration {
        match self.config.fault_bypass {
            Some(_) => BYPASS_VERIFY_TIMEOUT,
            None => VERIFY_TIMEOUT,
        }
    }
}

fn proofs_of(hosts: &[Name], mut replies: BTreeMap<Name, Reply>) -> Vec<Proof> {
    let replies = hosts.iter().filter_map(|host| replies.remove(host));
    replies.flat_map(|reply| reply.proofs).collect()
}

impl HostBackend for RemoteCluster {
    fn cluster_layout(&self) -> &ClusterLayout {
        &self.site
    }

    fn logs(&self) -> &Logs {
        &self.logs
    }

    fn check_fault_support(&self, kind: FaultKind) -> Vec<String> {
        self.missing_support(kind)
    }

    fn write_file(&self, host: Name, file: &HostFile) -> Result<(), String> {
        let dir = &self.site.host_locations[&host].dir;
        // An empty file has no chunks, but the file must still be created.
        let chunks = file
            .content
            .chunks(FILE_CHUNK)
            .chain(file.content.is_empty().then_some(&[][..]));
        for (n, chunk) in chunks.enumerate() {
            let command = proto::AgentCommand::WriteFilePart(proto::FilePart {
                dir: dir.clone(),
                use_fault_disk: self.config.use_fault_disks,
                name: file.name.clone(),
                executable: file.executable,
                append: n > 0,
                content: BASE64_STANDARD.encode(chunk),
            });
            self.host(host)?
                .connection
                .send_command(command)
                .wait_for_reply(COMMAND_TIMEOUT)
                .map_err(|error| format!("failed to write the file {file}: {error}", file = file.name))?;
        }
        Ok(())
    }

    fn launch(&self, launch: &LaunchRequest) -> Result<LaunchResult, String> {
        self.await_boot(launch.host)?;
        let host = self.host(launch.host)?;
        let connection = &host.connection;
        let log = self
            .logs
            .log_for_process(launch.host, &launch.process)
            .and_then(|log| log.writer())
            .map_err(|error| format!("{error:#}"))?;
        let protocol = launch.stdio == Stdio::Protocol;
        let stream = connection.register_process(&launch.process, launch.incarnation, protocol, log);
        let pipes = protocol.then(|| {
            let stdin = RemoteStdin {
                connection: connection.clone(),
                stream,
            };
            let stdout = RemoteStdout {
                connection: connection.clone(),
                stream: stream + 1,
                bytes_since_credit: 0,
            };
            Pipes::Relayed(Box::new(stdin), Box::new(stdout))
        });
        // The splitbrain binary has another path on the host than on the runner's machine.
        let local_path = |word: &String| match self.site.program.to_str() == Some(word) {
            true => host.greeting.program.display().to_string(),
            false => word.clone(),
        };
        let command = proto::AgentCommand::Spawn(SpawnRequest {
            process: launch.process.clone(),
            incarnation: launch.incarnation,
            argv: launch.argv.iter().map(local_path).collect(),
            env: [&launch.env[..], &self.variables].concat(),
            dir: launch.dir.clone(),
            use_fault_disk: self.config.use_fault_disks,
            stdio: launch.stdio.into(),
            stream,
        });
        let reply = connection
            .send_command(command)
            .wait_for_reply(COMMAND_TIMEOUT)
            .inspect_err(|_| connection.unregister_process(&launch.process, stream))?;
        Ok(LaunchResult {
            proof: reply.proofs,
            pipes,
        })
    }

    fn execute_action(&self, action: &Action) -> Result<Vec<Proof>, String> {
        let _addresses = self.hold_addresses(action);
        let on_hosts = |hosts| self.send_same(hosts, &HostCommand::of(action, &self.site));
        match action {
            Action::Kill { hosts, unsynced } if self.attachment.is_some() && !unsynced.survive_kill() => {
                self.cut_power(hosts)
            }
            Action::Fence { host } => match &self.reset_command {
                Some(command) => self.reset_machine(*host, command),
                None => on_hosts(action.hosts()),
            },
            Action::Clock { hosts, skew } => {
                let scopes = self.clock_scopes(hosts)?.into_iter();
                let replies =
                    self.send_all(scopes.map(|(host, scope)| (host, HostCommand::Clock(*skew, scope).into())))?;
                Ok(proofs_of(hosts, replies))
            }
            Action::Block { links } => self.block(&links.to_vec()),
            Action::Unblock { links } => self.unblock(&links.to_vec()),
            Action::Shape { links, shape } => self.shape(&links.to_vec(), *shape),
            Action::Verify { injection } => match &**injection {
                Action::Block { links } => self.verify_blocked(&links.to_vec()),
                Action::Shape { links, .. } => self.verify_rules(&links.to_vec()),
                Action::Kill { hosts, unsynced } if self.attachment.is_some() && !unsynced.survive_kill() => {
                    self.verify_power_cut(hosts)
                }
                other => on_hosts(other.hosts()),
            },
            _ => on_hosts(action.hosts()),
        }
    }

    fn is_start_delayed(&self) -> bool {
        self.all_hosts()
            .iter()
            .any(|host| host.is_cut_off.load(Ordering::SeqCst))
    }

    fn pace(&self, order: PaceOrder) -> Result<Vec<PaceReport>, String> {
        // The line of a run refers to the monotonic clock of the control process.
        let has_own_clock = |host| self.shared_clocks.get(host).is_none_or(|with| with != "control");
        if self.hosts.keys().any(has_own_clock) {
            return Err("the hosts do not run on the kernel of this machine".into());
        }
        let command = proto::AgentCommand::Serve(Service::Pace(order));
        let replies = self.send_all(self.hosts.keys().map(|host| (*host, command.clone())))?;
        let reports = replies.into_values().map(|reply| reply.pace);
        reports.collect::<Option<_>>().ok_or_else(|| "a host is down".into())
    }

    fn start_tap(&self, host: Name, settings: &tap::Settings, sink: FindingSink) -> Result<(), String> {
        self.taps
            .lock()
            .expect("the mutex is not poisoned")
            .insert(host, (settings.clone(), sink));
        self.order_tap(host)
    }

    fn start_stand_in(&self, host: Name, settings: &stand_in::Settings) -> Result<(), String> {
        let reply = self
            .host(host)?
            .connection
            .send_command(proto::AgentCommand::Serve(Service::StandIn(settings.clone())));
        reply.wait_for_reply(COMMAND_TIMEOUT).map(drop)
    }

    fn process_exits(&self) -> Receiver<ProcessExit> {
        self.exits.take_receiver()
    }

    fn shut_down(&self) {
        self.ended.open();
        let mut failures = self.heal_failures.lock().expect("the mutex is not poisoned");
        if failures.is_none() {
            self.boot_all();
            *failures = Some(self.heal_all());
        }
    }

    fn failure_reason(&self) -> String {
        let lost: Vec<String> = self
            .all_hosts()
            .iter()
            .filter_map(|host| host.connection.loss_reason())
            .collect();
        match &*self.heal_failures.lock().expect("the mutex is not poisoned") {
            Some(failures) if !failures.is_empty() => failures.join("; "),
            _ if lost.len() == self.hosts.len() => lost.join("; "),
            _ => "the run has ended".to_string(),
        }
    }
}

impl Drop for RemoteCluster {
    fn drop(&mut self) {
        self.shut_down();
    }
}
