//! Event loop of the simulator.
//!
//! Further methods of [`SimWorld`] are in [`crate::actions`], [`crate::processes`] and [`crate::writes`].
use crate::disk::{self, PowerCut};
use crate::host::{Host, Process, ProcessInput, Program, Write};
use crate::message_patterns::{MessagePattern, MessagePatterns};
use crate::name_map::{HostId, NameMap};
use crate::net::{Arrival, LinkId, Net, PacketOutcome, between};
use crate::queue::Queue;
use crate::trace::{Trace, TracedMessage};
use crate::{ProtocolFactory, SimConfig};
use rand::RngExt;
use splitbrain_core::host::LARGE_CLUSTER_THRESHOLD;
use splitbrain_core::seed::{self, Rng};
use splitbrain_core::wire::Request;
use splitbrain_core::{
    Action, FaultBypass, FaultKind, HostRole, HostSpec, Name, Nanos, Op, Outcome, Proof, UnsolicitedEvent, World,
    WorldEvent,
};
use splitbrain_protocols::storage::{Storage, StoreReply, StoreRequest};
use splitbrain_protocols::{Input, Output};
use std::ops::RangeInclusive;

/// Assumed size of a message to or from the storage, in bytes.
const STORE_MESSAGE_BYTES: usize = 100;
/// Maximum number of links that are listed as evidence of a network fault in a large cluster.
const LISTED_LINKS: usize = 20;

pub(crate) enum ScheduledEvent {
    /// The process of a host starts for the first time.
    Boot(Name),
    /// A packet arrives at the receiving host of a link.
    Packet { link: LinkId, packet: Packet },
    /// A request of the runner arrives at a host.
    Request { host: HostId, request: Request },
    /// A timer of a protocol fires.
    Timer { host: HostId, incarnation: u32 },
    /// A disk write is complete.
    WriteDone { host: Name, incarnation: u32 },
    /// A power cut that was waiting for the next disk write has timed out
    /// ([`splitbrain_core::disk::MAX_POWER_CUT_DELAY`]).
    PowerCutTimeout { host: Name, incarnation: u32 },
    /// An action that injects or heals a fault takes effect.
    Action { id: u64, action: Box<Action> },
    /// The runner receives an event.
    Report(WorldEvent),
}

pub(crate) enum Packet {
    Peer(Vec<u8>),
    Store { incarnation: u32, request: StoreRequest },
    Reply { incarnation: u32, reply: StoreReply },
}

/// The simulator. The same [`SimConfig`] and the same method calls always produce the same events.
pub struct SimWorld {
    pub(crate) now: Nanos,
    pub(crate) hosts: NameMap<Host>,
    pub(crate) net: Net,
    pub(crate) bypass: Option<FaultBypass>,
    pub(crate) disk_rng: Rng,
    pub(crate) power_cuts: Vec<PowerCut>,
    queue: Queue<ScheduledEvent>,
    control_rng: Rng,
    pub(crate) storage: Option<HostId>,
    /// Reusable buffer for the outputs of a protocol. The buffer is empty between uses.
    pub(crate) outputs: Vec<Output>,
    is_fenced: bool,
    pub(crate) ordered_links: bool,
    /// Maximum number of links that are listed as evidence of a network fault. The fault is still verified on all
    /// affected links.
    pub(crate) listed_links: usize,
    message_patterns: MessagePatterns,
    trace: Option<Trace>,
    build: ProtocolFactory,
    /// Time at which the last action takes effect.
    last_action_at: Nanos,
}

impl SimWorld {
    /// Creates a simulator. The simulated time starts at zero, and all hosts start shortly afterwards. Panics if two
    /// hosts have the same name, or if there are two storage servers.
    pub fn new(config: SimConfig, build: ProtocolFactory) -> SimWorld {
        let mut hosts = NameMap::default();
        let mut queue = Queue::new();
        let mut boot = seed::rng_for_label(config.seed, "boot");
        let mut storage = None;
        for &HostSpec { name, role, .. } in &config.hosts {
            hosts.insert(name, Host::new(role));
            if role == HostRole::Storage {
                assert!(
                    storage.replace(hosts.index_of(&name)).is_none(),
                    "two hosts are storages"
                );
            }
            let at = Nanos(boot.random_range(1_000_000..=20_000_000));
            queue.push(at, ScheduledEvent::Boot(name));
        }
        let mut net = Net::new(config.seed, config.latency, config.hosts.iter().map(|host| host.name));
        if config.bypass == Some(FaultBypass(FaultKind::Packet)) {
            net.ignore_shapes();
        }
        SimWorld {
            now: Nanos::ZERO,
            hosts,
            net,
            bypass: config.bypass,
            disk_rng: seed::rng_for_label(config.seed, "disk"),
            power_cuts: Vec::new(),
            queue,
            control_rng: seed::rng_for_label(config.seed, "control"),
            storage,
            outputs: Vec::new(),
            is_fenced: config.fenced,
            ordered_links: config.ordered_links,
            message_patterns: MessagePatterns::new(config.message_kind),
            listed_links: if config.hosts.len() > LARGE_CLUSTER_THRESHOLD {
                LISTED_LINKS
            } else {
                usize::MAX
            },
            trace: None,
            build,
            last_action_at: Nanos::ZERO,
        }
    }

    /// Makes the simulator report only the number of links that a network fault affects, instead of listing them. Use
    /// this method to speed up runs whose history is not stored.
    pub fn shorten_network_fault_evidence(&mut self) {
        self.listed_links = 0;
    }

    /// Returns all message patterns seen so far. A pattern is a sequence of three message kinds that one host has
    /// received. Each sequence is paired with the time of its first occurrence.
    pub fn message_patterns(&self) -> &[(MessagePattern, Nanos)] {
        &self.message_patterns.found
    }

    /// Records the first `max_messages` messages that peers send in `window`. Messages on links that simulate TCP
    /// (ordered links) are not recorded.
    pub fn trace_messages(&mut self, window: RangeInclusive<Nanos>, max_messages: usize) {
        self.trace = Some(Trace {
            window,
            max_messages,
            messages: Vec::new(),
        });
    }

    /// Returns the recorded messages, in the order in which they were sent.
    pub fn into_traced_messages(self) -> impl Iterator<Item = TracedMessage> {
        self.trace
            .into_iter()
            .flat_map(|trace| trace.messages)
            .map(|(_, message)| message)
    }

    #[cold]
    fn trace_datagram(&mut self, link: LinkId, bytes: &[u8], fate: PacketOutcome) {
        let from = self.hosts.entry(link.0).0;
        let to = self.hosts.entry(link.1).0;
        let sent = self.now;
        let has_room = |trace: &&mut Trace| trace.window.contains(&sent) && trace.messages.len() < trace.max_messages;
        let Some(trace) = self.trace.as_mut().filter(has_room) else {
            return;
        };
        let (first, second) = match fate {
            PacketOutcome::Delivered(first, second) => (first.corruption.is_none().then_some(first.at), second),
            PacketOutcome::Blocked | PacketOutcome::Lost => (None, None),
        };
        for arrived in [first].into_iter().chain(second.map(|second| Some(second.at))) {
            let bytes = bytes.to_vec();
            trace.messages.push((
                link,
                TracedMessage {
                    from,
                    to,
                    sent,
                    arrived,
                    bytes,
                },
            ));
        }
    }

    /// Returns the number of events that the simulator has executed: messages, timers, disk writes, requests, fault
    /// actions and reports to the runner.
    pub fn executed_event_count(&self) -> u64 {
        self.queue.removed()
    }

    /// Executes a scheduled event. If the event is a report to the runner, returns the report.
    fn handle(&mut self, event: ScheduledEvent) -> Option<WorldEvent> {
        match event {
            ScheduledEvent::Report(event) => return Some(event),
            ScheduledEvent::Boot(host) => {
                // The process may already run, because a `Start` action can arrive before this event.
                if self.hosts[&host].incarnation == 0 {
                    // The error is ignored here, because `start` reports it to the runner.
                    let _ = self.start(host);
                }
            }
            ScheduledEvent::Packet { link, packet } => self.receive_packet(link, packet),
            ScheduledEvent::Request { host, request } => self.receive_request(host, request),
            ScheduledEvent::Timer { host, incarnation } => self.fire_timer(host, incarnation),
            ScheduledEvent::WriteDone { host, incarnation } => self.complete_write(host, incarnation),
            ScheduledEvent::PowerCutTimeout { host, incarnation } => self.idle_timeout(host, incarnation),
            ScheduledEvent::Action { id, action } => self.start_action(id, &action),
        }
        None
    }

    fn receive_request(&mut self, host: HostId, request: Request) {
        let Some(process) = self.hosts.entry(host).1.process.as_mut() else {
            return;
        };
        if process.has_no_room && !process.is_paused {
            let outcome = Outcome::Fail("the disk is full: nothing was done".to_string());
            let id = request.id;
            return self.report_from(host, WorldEvent::Completed { id, outcome });
        }
        process.requests.insert(request.id);
        self.deliver(host, ProcessInput::Protocol(Input::Request(request)));
    }

    /// Starts the process of a host. Returns an error if the process exits immediately.
    pub(crate) fn start(&mut self, name: Name) -> Result<(), String> {
        let is_fenced = self.is_fenced;
        let host = self.host(name);
        assert!(host.process.is_none(), "{name} is already running");
        host.incarnation += 1;
        let incarnation = host.incarnation;
        let role = host.role;
        let generation = host.generation;
        let started = WorldEvent::Started {
            host: name,
            incarnation,
        };
        self.report(name, started);
        if role == HostRole::Storage {
            self.host(name).process = Some(Process::new(Program::Storage(Storage::new(is_fenced))));
            let what = UnsolicitedEvent::Ready;
            self.report(name, WorldEvent::EventReported { host: name, what });
            return Ok(());
        }
        match (self.build)(name, &self.hosts[&name].records, incarnation, generation) {
            Ok(protocol) => {
                self.host(name).process = Some(Process::new(Program::Protocol(protocol)));
                self.deliver(self.hosts.index_of(&name), ProcessInput::Protocol(Input::Start));
                Ok(())
            }
            Err(why) => {
                let how = format!("{}: {why}", role.name());
                self.report_crash(name, how);
                Err(why)
            }
        }
    }

    fn receive_packet(&mut self, (src, dst): LinkId, packet: Packet) {
        // A partition drops all packets that are on their way when the partition starts.
        if self.net.drops((src, dst)) {
            return self.trace.iter_mut().for_each(|trace| trace.lose((src, dst), self.now));
        }
        let from = self.hosts.entry(src).0;
        let (_, host) = self.hosts.entry(dst);
        let input = match packet {
            Packet::Peer(bytes) => {
                if host.process.is_none()
                    && let Some(trace) = self.trace.as_mut()
                {
                    trace.lose((src, dst), self.now);
                }
                self.message_patterns.add(&mut host.received, &bytes, self.now);
                ProcessInput::Protocol(Input::Message { from, bytes })
            }
            Packet::Store { incarnation, request } => ProcessInput::Store {
                from,
                incarnation,
                request,
            },
            // A restarted process does not receive replies to earlier requests.
            Packet::Reply { incarnation, .. } if incarnation != host.incarnation => return,
            Packet::Reply { reply, .. } => ProcessInput::Protocol(Input::StoreReply(reply)),
        };
        self.deliver(dst, input);
    }

    fn fire_timer(&mut self, id: HostId, incarnation: u32) {
        let now = self.now;
        let (_, host) = self.hosts.entry(id);
        if host.incarnation != incarnation {
            return;
        }
        let Some(process) = host.process.as_mut().filter(|process| process.timer_at == now) else {
            return;
        };
        process.timer_at = Nanos::MAX;
        self.deliver(id, ProcessInput::Timer);
    }

    fn complete_write(&mut self, name: Name, incarnation: u32) {
        let host = &self.hosts[&name];
        if host.incarnation != incarnation || host.process.is_none() {
            return;
        }
        if disk::sync_fails(&host.disk, &mut self.disk_rng) {
            return self.fail_sync(name);
        }
        let host = self.host(name);
        let process = host.process.as_mut().expect("checked above");
        match process.write.take() {
            Some(Write::Append(records)) => host.records.extend(records),
            Some(Write::Replace(records)) => host.records = records,
            None => unreachable!("a write of {name} completed that had not started"),
        }
        process.is_stalled = false;
        // If the process was paused during the disk write, it handles its queue after the pause.
        if !process.is_paused {
            self.handle_queue(name);
        }
    }

    pub(crate) fn send_datagram(&mut self, link: LinkId, bytes: Vec<u8>) {
        let fate = self.net.datagram(link, bytes.len(), self.now);
        if self.trace.is_some() {
            self.trace_datagram(link, &bytes, fate);
        }
        let PacketOutcome::Delivered(first, second) = fate else {
            return;
        };
        if let Some(second) = second {
            self.schedule_datagram(link, second, bytes.clone());
        }
        self.schedule_datagram(link, first, bytes);
    }

    #[inline(always)]
    fn schedule_datagram(&mut self, link: LinkId, Arrival { at, corruption }: Arrival, mut bytes: Vec<u8>) {
        if let Some(random) = corruption
            && !bytes.is_empty()
        {
            let bit = (random % (bytes.len() as u64 * 8)) as usize;
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        let packet = Packet::Peer(bytes);
        self.schedule(at, ScheduledEvent::Packet { link, packet });
    }

    pub(crate) fn send_stream(&mut self, link: LinkId, packet: Packet) {
        if let Some(at) = self.net.stream(link, STORE_MESSAGE_BYTES, self.now) {
            self.schedule(at, ScheduledEvent::Packet { link, packet });
        }
    }

    pub(crate) fn report(&mut self, name: Name, event: WorldEvent) {
        self.report_from(self.hosts.index_of(&name), event);
    }

    /// Tells the runner that the process of `host` has exited by itself.
    pub(crate) fn report_crash(&mut self, host: Name, how: String) {
        self.report(
            host,
            WorldEvent::Exited {
                host,
                how,
                crash: true,
                success: false,
                error: None,
            },
        );
    }

    /// Sends an event from a host to the runner. The event arrives after all earlier events of the same host.
    #[inline(always)]
    pub(crate) fn report_from(&mut self, id: HostId, event: WorldEvent) {
        let at = self.now + self.control_latency();
        let (_, host) = self.hosts.entry(id);
        host.last_line_at = host.last_line_at.max(at);
        let at = host.last_line_at;
        self.schedule(at, ScheduledEvent::Report(event));
    }

    pub(crate) fn report_action(&mut self, id: u64, result: Result<Vec<Proof>, String>) {
        let at = self.now + self.control_latency();
        self.schedule(at, ScheduledEvent::Report(WorldEvent::ActionCompleted { id, result }));
    }

    #[inline(always)]
    fn control_latency(&mut self) -> Nanos {
        Nanos(between(&mut self.control_rng, 20_000, 80_000))
    }

    #[inline(always)]
    pub(crate) fn schedule(&mut self, at: Nanos, event: ScheduledEvent) {
        self.queue.push(at, event);
    }

    #[inline(always)]
    pub(crate) fn host(&mut self, name: Name) -> &mut Host {
        self.hosts.get_mut(&name).expect("callers check that the host exists")
    }

    #[inline(always)]
    pub(crate) fn running(&mut self, name: Name) -> Option<&mut Process> {
        self.host(name).process.as_mut()
    }
}

impl World for SimWorld {
    fn now(&self) -> Nanos {
        self.now
    }

    fn submit_operation(&mut self, id: u64, host: Name, op: Op) {
        let at = self.now + self.control_latency();
        match self.hosts.get_mut(&host) {
            Some(to) if to.role != HostRole::Storage => {
                to.last_request_at = to.last_request_at.max(at);
                let at = to.last_request_at;
                let host = self.hosts.index_of(&host);
                self.schedule(
                    at,
                    ScheduledEvent::Request {
                        host,
                        request: Request { id, op },
                    },
                );
            }
            _ => {
                let outcome = Outcome::Fail(format!("{host} answers no operations"));
                self.schedule(at, ScheduledEvent::Report(WorldEvent::Completed { id, outcome }));
            }
        }
    }

    fn start_action(&mut self, id: u64, action: &Action) {
        // The start of a process takes 5 ms to 20 ms, and any other action takes 0.1 ms to 1 ms.
        let takes = match action {
            Action::Start { .. } => self.control_rng.random_range(5_000_000..=20_000_000),
            _ => self.control_rng.random_range(100_000..=1_000_000),
        };
        self.last_action_at = self.last_action_at.max(self.now + Nanos(takes));
        let action = Box::new(action.clone());
        self.schedule(self.last_action_at, ScheduledEvent::Action { id, action });
    }

    fn poll(&mut self, until: Nanos) -> Option<(Nanos, WorldEvent)> {
        while let Some((at, event)) = self.queue.pop(until) {
            debug_assert!(at >= self.now, "time decreases from {} to {at}", self.now);
            self.now = at;
            if let Some(event) = self.handle(event) {
                return Some((at, event));
            }
        }
        if until == Nanos::MAX {
            let why = "nothing is left to happen in the simulated world, and nobody waits for a time".to_string();
            return Some((self.now, WorldEvent::EnvironmentFailed(why)));
        }
        self.now = self.now.max(until);
        None
    }
}
