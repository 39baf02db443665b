//! Runs the init process of the sandbox.
//!
//! Init has one thread and handles one command at a time. If a process exits unexpectedly, init finishes the current
//! command before it reports the exit. Init exits when the socket closes or its parent process ends.
use super::channel::{self, Answer, SandboxCommand, Setup};
use super::isolation::isolate_init;
use super::name_server;
use super::net::{self, Host};
use super::probe::SwitchedLinks;
use super::switch::{Switch, SwitchErrorStats};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use nix::sys::stat::fstat;
use nix::unistd::{fchown, geteuid};
use splitbrain_core::Action;
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_core::{Link, Name, Proof, TrafficShape};
use splitbrain_host::clock::pace::{PaceOrder, Window};
use splitbrain_host::executor::{Executor, Service};
use splitbrain_host::processes::{ProcessLookup, SpawnSpec};
use splitbrain_host::proto::{self, FromHost, Reply};
use splitbrain_probes::ExpectedLink;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Interval in milliseconds at which the switch is checked.
const SWITCH_CHECK: u16 = 1500;
/// How often an active clock fault is applied to newly started processes, in milliseconds.
const CLOCK_UPDATE: u16 = 15;

struct Init {
    executor: Executor,
    cluster: Option<Cluster>,
    reports: Arc<Mutex<File>>,
    sabotage: Option<FaultBypass>,
    /// Whether the switch may have delayed packets.
    has_shapes: bool,
}

struct Cluster {
    hosts: BTreeMap<Name, Host>,
    switch: Switch,
    /// State of the switch at the last check.
    health: SwitchErrorStats,
}

/// Handles commands from the control process until the socket closes. Returns the exit code.
pub(super) fn run(socket: OwnedFd, parent: OwnedFd, reports: File) -> i32 {
    let served =
        Executor::new(ProcessLookup::Namespaces(BTreeMap::new()), 0, Default::default(), None).and_then(|executor| {
            let mut init = Init {
                executor,
                cluster: None,
                reports: Arc::new(Mutex::new(reports)),
                sabotage: None,
                has_shapes: false,
            };
            let served = init.serve(&socket, &parent);
            if let Some(Cluster { switch, hosts, .. }) = init.cluster.take() {
                // The kernel ends the programs only after the taps have closed. Until then, each call that an exact
                // point filters would fail.
                let hosts: Vec<Name> = hosts.into_keys().collect();
                init.executor.process_table.signal_processes_on(&hosts, Signal::SIGKILL);
                // The capture file is complete only after the switch has stopped.
                switch.stop()?;
            }
            served
        });
    match served {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("the init process of the sandbox exits: {error}");
            1
        }
    }
}

impl Init {
    fn serve(&mut self, socket: &OwnedFd, parent: &OwnedFd) -> io::Result<()> {
        loop {
            let ready = {
                let mut fds = [
                    PollFd::new(socket.as_fd(), PollFlags::POLLIN),
                    PollFd::new(parent.as_fd(), PollFlags::POLLIN),
                    PollFd::new(self.executor.process_table.child_signal_fd(), PollFlags::POLLIN),
                ];
                match poll(
                    &mut fds,
                    if self.executor.has_skewed_clocks() {
                        CLOCK_UPDATE
                    } else {
                        SWITCH_CHECK
                    },
                ) {
                    Ok(0) => [false; 3],
                    Ok(_) => fds.map(|fd| fd.any().unwrap_or(true)),
                    Err(Errno::EINTR) => continue,
                    Err(error) => return Err(error.into()),
                }
            };
            let [asked, orphaned, signalled] = ready;
            if orphaned {
                return Ok(());
            }
            if ready == [false; 3] {
                self.check_switch()?;
            }
            self.update_clocks();
            if signalled {
                self.executor.process_table.wait_for_child(Duration::ZERO)?;
                self.executor.process_table.reap(&[]).map_err(io::Error::other)?;
            }
            if asked {
                let Some((order, fds)) = channel::receive::<SandboxCommand>(socket)? else {
                    return Ok(());
                };
                let report = self.carry_out(order, fds);
                self.report_exits();
                channel::send(socket, &report, &[])?;
            }
            self.report_exits();
        }
    }

    /// Skews the clocks of new processes. If the clock of a process cannot be set, the process reads the true time, and
    /// the error is logged.
    fn update_clocks(&mut self) {
        if let Err(why) = self.executor.update_clocks(None) {
            eprintln!("failed to skew the clock of a new process: {why}");
        }
    }

    /// Checks the switch, and logs packet losses that no fault has caused. If the switch has failed, returns an error,
    /// which ends init. Ignoring the failure would let the run continue with all links down.
    fn check_switch(&mut self) -> io::Result<()> {
        let Some(cluster) = &mut self.cluster else {
            return Ok(());
        };
        let health = cluster.switch.health()?;
        if (&health.kernel_drops, &health.pcap_error) != (&cluster.health.kernel_drops, &cluster.health.pcap_error) {
            eprintln!("the switch lost packets without an injected fault: {health:?}");
        }
        cluster.health = health;
        Ok(())
    }

    /// Returns the function that sends a report. It fails only if the control process has ended.
    fn reporter(&self) -> impl Fn(&FromHost) + use<> {
        let reports = self.reports.clone();
        move |report| drop(proto::send(&mut *reports.lock().expect("no holder panics"), report))
    }

    fn report_exits(&mut self) {
        for exit in std::mem::take(&mut self.executor.process_table.unexpected_exits) {
            self.reporter()(&FromHost::Exited(exit));
        }
    }

    fn carry_out(&mut self, order: SandboxCommand, fds: Vec<OwnedFd>) -> Answer {
        let proofs = match order {
            SandboxCommand::Setup(setup) => self.set_up(setup, fds),
            SandboxCommand::Serve(hosts, service) => return self.serve_hosts(&hosts, service),
            SandboxCommand::Spawn(spawn) => self.spawn(spawn, fds),
            SandboxCommand::Host(hosts, command) => self.executor.execute(&hosts, &command),
            SandboxCommand::CheckClockSupport => self.executor.check_clock_support().map(|()| Vec::new()),
            SandboxCommand::StartNameServer(aliases) => self.start_name_server(&aliases),
            SandboxCommand::Links(Action::Block { links }) => self.block(&links.to_vec()),
            SandboxCommand::Links(Action::Unblock { links }) => self.unblock(&links.to_vec()),
            SandboxCommand::Links(Action::Shape { links, shape }) => self.shape(&links.to_vec(), shape),
            SandboxCommand::Links(Action::Verify { injection }) => self.verify_fault(&injection),
            SandboxCommand::Links(other) => unreachable!("{other:?} is no action on links"),
        };
        proofs.map(Reply::from)
    }

    fn set_up(&mut self, setup: Setup, fds: Vec<OwnedFd>) -> Result<Vec<Proof>, String> {
        let pcap = <[OwnedFd; 2]>::try_from(fds).ok().map(|fds| fds.map(File::from));
        net::use_small_tables();
        self.executor.process_table.isolation =
            isolate_init(setup.isolation, &setup.hosts_folder, setup.started_by_root)
                .map_err(|e| format!("{e:#}; a trusted system can run with --isolation off"))?;
        let (hosts, ports) = net::build(&setup.hosts)?;
        let switch = Switch::start(ports, setup.seed, pcap).map_err(|e| format!("failed to start the switch: {e}"))?;
        let inodes = hosts.iter().map(|(name, host)| (host.netns_inode, *name)).collect();
        self.executor.configure(
            ProcessLookup::Namespaces(inodes),
            setup.seed,
            setup.write_back,
            setup.fault_bypass,
        );
        for (name, host) in &hosts {
            let netns = host
                .netns
                .try_clone()
                .map_err(|e| format!("failed to copy a descriptor: {e}"))?;
            self.executor.set_network_namespace(*name, netns);
        }
        self.sabotage = setup.fault_bypass;
        if setup.fault_bypass == Some(FaultBypass(FaultKind::Packet)) {
            switch.ignore_shapes().map_err(|e| e.to_string())?;
        }
        let health = switch.health().map_err(|e| e.to_string())?;
        self.cluster = Some(Cluster { hosts, switch, health });
        Ok(Vec::new())
    }

    fn spawn(&mut self, spawn: SpawnSpec, fds: Vec<OwnedFd>) -> Result<Vec<Proof>, String> {
        let what = format!("{} on {}", spawn.process, spawn.host);
        let fds: [OwnedFd; 3] = fds
            .try_into()
            .map_err(|_| format!("failed to start {what}: its standard streams are missing"))?;
        // Only the owner of a pipe can open it again, for example as /dev/stderr.
        let is_pipe = |fd: &&OwnedFd| fstat(fd).is_ok_and(|stat| stat.st_mode & libc::S_IFMT == libc::S_IFIFO);
        for pipe in fds.iter().filter(is_pipe) {
            let _ = fchown(pipe, Some(geteuid()), None);
        }
        let host = spawn.host;
        let process = spawn.process.clone();
        let hosts = &self.cluster.as_ref().ok_or("the cluster is not set up")?.hosts;
        let netns = &hosts
            .get(&host)
            .ok_or_else(|| format!("there is no host {host}"))?
            .netns;
        let pid = self
            .executor
            .spawn(spawn, Some(netns), fds)
            .map_err(|why| format!("failed to start {what}: {why}"))?;
        self.executor
            .update_clocks(Some(host))
            .map_err(|why| format!("failed to skew the clock of {what}: {why}"))?;
        Ok(vec![Proof {
            host_or_link: host.to_string(),
            observed: format!("{process} (pid {pid}) started"),
        }])
    }

    /// Adds the delayed packets of the switch to the report of the pacer.
    fn serve_hosts(&mut self, hosts: &[Name], service: Service) -> Answer {
        let line = match service {
            Service::Pace(PaceOrder::Look(line)) if self.has_shapes => Some(line),
            _ => None,
        };
        let host = hosts[0];
        let send = self.reporter();
        let sink = move |finding| send(&FromHost::Found(host, Box::new(finding)));
        let mut pace = self.executor.serve(hosts, service, Arc::new(sink))?;
        if let (Some(line), Some(report)) = (line, &mut pace) {
            let (has_sent, next) = self.cluster()?.switch.catch_up().map_err(|e| e.to_string())?;
            report.busy = report.busy.take().or(has_sent.then(|| "a delayed packet".into()));
            let delayed = next.map(|wait| Window::at(line.now() + wait.0.cast_signed()));
            report.next = Window::of_next_jump(delayed.into_iter().chain([report.next]));
        }
        // An exit must have its event before the next jump.
        self.executor.process_table.reap(&[])?;
        Ok(pace.into())
    }

    fn start_name_server(&self, aliases: &[(String, Name)]) -> Result<Vec<Proof>, String> {
        name_server::start(&self.cluster()?.hosts, aliases)
            .map_err(|e| format!("failed to start the name server: {e}"))?;
        Ok(Vec::new())
    }

    fn block(&mut self, links: &[Link]) -> Result<Vec<Proof>, String> {
        let switch = &self.cluster()?.switch;
        if self.sabotage != Some(FaultBypass(FaultKind::Partition)) {
            switch.block(links).map_err(|e| e.to_string())?;
        }
        self.verify(links, |_| Ok(ExpectedLink::Blocked))
    }

    fn unblock(&mut self, links: &[Link]) -> Result<Vec<Proof>, String> {
        let switch = &self.cluster()?.switch;
        switch.unblock(links).map_err(|e| e.to_string())?;
        let faults = switch.link_faults(links).map_err(|e| e.to_string())?;
        self.verify(links, |link| Ok(ExpectedLink::open(faults[&link].1)))
    }

    fn shape(&mut self, links: &[Link], shape: TrafficShape) -> Result<Vec<Proof>, String> {
        self.has_shapes = true;
        let switch = &self.cluster()?.switch;
        switch.set_shape(links, shape).map_err(|e| e.to_string())?;
        let faults = switch.link_faults(links).map_err(|e| e.to_string())?;
        let mut proofs = self.verify(links, |link| {
            let (is_blocked, found) = faults[&link];
            if found != shape {
                return Err(format!("{link}: the traffic shape is {found:?}, expected {shape:?}"));
            }
            // Probes cannot verify a delay or another fault while the link is blocked.
            Ok(if is_blocked {
                ExpectedLink::Blocked
            } else {
                ExpectedLink::open(shape)
            })
        })?;
        let clean = if shape == TrafficShape::default() { " clean" } else { "" };
        for proof in &mut proofs {
            proof.observed += &format!(", shape read back{clean}");
        }
        Ok(proofs)
    }

    fn verify_fault(&mut self, injection: &Action) -> Result<Vec<Proof>, String> {
        match injection {
            Action::Block { links } => self.verify(&links.to_vec(), |_| Ok(ExpectedLink::Blocked)),
            Action::Shape { links, shape } => {
                let faults = self
                    .cluster()?
                    .switch
                    .link_faults(&links.to_vec())
                    .map_err(|e| e.to_string())?;
                let check = |link: &Link| match faults[link].1 {
                    found if found == *shape => Ok(Proof::new(link, "the traffic shape is unchanged")),
                    found => Err(format!("{link}: the traffic shape has changed to {found:?}")),
                };
                links.to_vec().iter().map(check).collect()
            }
            other => unreachable!("{other:?} is no fault of links"),
        }
    }

    fn verify(
        &self,
        links: &[Link],
        expect: impl Fn(Link) -> Result<ExpectedLink, String>,
    ) -> Result<Vec<Proof>, String> {
        let Cluster { hosts, switch, .. } = self.cluster()?;
        let links: Result<Vec<_>, String> = links.iter().map(|link| Ok((*link, expect(*link)?))).collect();
        let timeout = self.executor.action_timeout().into();
        splitbrain_probes::verify(&mut SwitchedLinks { hosts, switch }, &links?, timeout)
    }

    fn cluster(&self) -> Result<&Cluster, String> {
        self.cluster.as_ref().ok_or_else(|| "the cluster is not set up".into())
    }
}
