//! Connects a router to the packets of a network namespace.
use super::messages::{Order, RelayReport, Settings};
use super::router::{Router, Target, Task};
use crate::linux::threads::spawn_named;
use crate::network::interceptor::{Interceptor, Running};
use crate::network::nftables::{self, Diversions, Rule, TCP};
use crate::network::queue::{NetfilterQueue, PacketVerdict};
use crate::network::requests::OWN_MARK;
use crate::network::sockets::Connections;
use crate::network::tap::segment::Segment;
use crate::network::tls::{Keys, Profile};
use socket2::{Domain, Protocol, Socket, Type};
use splitbrain_wire::Direction::{ToClient, ToServer};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// Mark of the packets that the relay adds. Its rules leave them alone.
const ADDED_MARK: u32 = 0x5c;
/// Times after which a probe takes its server for cut off, or for paused.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Machine {
    router: Router,
    peers: Vec<IpAddr>,
    keys: Keys,
    /// One for each direction.
    queues: [NetfilterQueue; 2],
    raw: Socket,
    sockets: Connections,
    probes: (Sender<Target>, Option<Receiver<Target>>),
    _rules: Diversions,
}

fn lock(machine: &Mutex<Machine>) -> MutexGuard<'_, Machine> {
    machine.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether `peer` is in a network of this host.
fn is_neighbour(peer: IpAddr) -> bool {
    let bits = |address: Option<nix::sys::socket::SockaddrStorage>| Some(address?.as_sockaddr_in()?.ip().to_bits());
    nix::ifaddrs::getifaddrs().into_iter().flatten().any(|interface| {
        let network = bits(interface.address).zip(bits(interface.netmask));
        matches!((peer, network), (IpAddr::V4(peer), Some((own, mask))) if (peer.to_bits() ^ own) & mask == 0)
    })
}

impl Machine {
    /// Begins to queue the packets of the calling thread's network namespace. It starts no thread.
    pub fn open(settings: &Settings) -> io::Result<Machine> {
        let queues = [NetfilterQueue::open()?, NetfilterQueue::open()?];
        let raw = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::from(libc::IPPROTO_RAW)))?;
        raw.set_mark(ADDED_MARK)?;
        raw.set_nonblocking(true)?;
        raw.set_send_buffer_size(8 << 20)?;
        let [outgoing, incoming] = [nftables::Direction::Out, nftables::Direction::In]
            .map(|direction| Rule::new(direction).between_hosts(ADDED_MARK).protocol(true, TCP));
        // A proxy on this host accepts a connection over loopback. The relay then takes that of the proxy instead.
        let rules = [
            outgoing.enqueue(queues[0].queue_number()),
            incoming.clone().except_loopback().enqueue(queues[1].queue_number()),
            incoming.except_openings().enqueue(queues[1].queue_number()),
        ];
        let keys = settings.parsed_keys();
        let mut router = Router::default();
        router.has_keys = !keys.is_empty();
        router.holds_streams = settings.holds_streams;
        let (requests, wanted) = channel();
        Ok(Machine {
            router,
            peers: settings.peers.clone(),
            keys,
            queues,
            raw,
            sockets: Connections::open()?,
            probes: (requests, Some(wanted)),
            _rules: Diversions::before_faults(&rules)?,
        })
    }

    /// Starts the threads. They end when the result is dropped.
    pub fn start(mut self) -> io::Result<Running<Machine>> {
        let wanted = self.probes.1.take();
        let machine = Running::start(self)?;
        // A thread that gives an order may be in another network namespace, so this one starts the probes.
        let weak = machine.weak();
        spawn_named("relay probes", move || {
            for target in wanted.into_iter().flatten() {
                let weak = weak.clone();
                let _ = spawn_named("relay probe", move || probe(&weak, target));
            }
        })?;
        Ok(machine)
    }

    pub fn execute(&mut self, order: Order) -> io::Result<RelayReport> {
        self.work()?;
        if let Order::Hold(hold) = order {
            self.router.set_hold(hold);
            self.carry_out();
        }
        Ok(self.router.take_report())
    }

    /// A failure is the loss of a packet, which TCP repairs.
    fn carry_out(&mut self) {
        for task in self.router.tasks.drain(..) {
            match task {
                Task::Accept(direction, id) => {
                    _ = self.queues[direction as usize].send_verdict(id, &PacketVerdict::Accept)
                }
                Task::Probe(target) => _ = self.probes.0.send(target),
                // Linux lets no verdict change a packet in a user namespace.
                Task::Send {
                    direction,
                    queued: id,
                    packets,
                } => {
                    if let Some(id) = id {
                        let _ = self.queues[direction as usize].send_verdict(id, &PacketVerdict::Drop);
                    }
                    for (packet, segment) in packets
                        .iter()
                        .filter_map(|packet| Some((packet, Segment::parse(packet)?)))
                    {
                        let _ = self.raw.send_to(packet, &SocketAddr::new(segment.to.ip(), 0).into());
                    }
                }
            }
        }
    }
}

impl Interceptor for Machine {
    const POLL_MILLIS: u8 = 200;

    fn queues(&mut self) -> &mut [NetfilterQueue] {
        &mut self.queues
    }

    fn route(&mut self, queue: usize, id: u32, packet: &[u8]) -> io::Result<()> {
        let direction = [ToServer, ToClient][queue];
        match Segment::parse(packet) {
            None => self.router.tasks.push(Task::Accept(direction, id)),
            Some(segment) => {
                let peer = segment.to.ip();
                let opens = direction == ToServer && segment.is_first() && segment.acknowledged.is_none();
                if opens && (self.peers.contains(&peer) || (self.peers.is_empty() && is_neighbour(peer))) {
                    self.router.open(&segment);
                }
                self.router.pass(direction, id, &segment);
            }
        }
        self.carry_out();
        Ok(())
    }
}

/// An attached program lives on, and must not wait on connections whose two ends disagree.
impl Drop for Machine {
    fn drop(&mut self) {
        let relayed: Vec<_> = self.router.relayed().collect();
        for (socket, _) in self.sockets.list().unwrap_or_default() {
            if relayed.contains(&(socket.local_port, socket.remote)) {
                let _ = self.sockets.destroy(&socket);
            }
        }
        let _ = self.work();
    }
}

fn probe(machine: &Weak<Mutex<Machine>>, target: Target) {
    let mut port = 0;
    let mut ask = || -> io::Result<Option<Profile>> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_mark(OWN_MARK)?;
        socket.set_tcp_nodelay(true)?;
        socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)).into())?;
        port = socket.local_addr()?.as_socket().map_or(0, |own| own.port());
        let keys = machine.upgrade().map(|machine| {
            let mut machine = lock(&machine);
            machine.router.probe_ports.insert(port);
            machine.keys.clone()
        });
        socket.connect_timeout(&target.0.into(), CONNECT_TIMEOUT)?;
        keys.unwrap_or_default().probe(socket.into(), &target.1)
    };
    let result = ask();
    if let Some(machine) = machine.upgrade() {
        let mut machine = lock(&machine);
        machine.router.probe_ports.remove(&port);
        machine.router.learn(target, result);
        machine.carry_out();
    }
}
