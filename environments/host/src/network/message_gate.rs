//! Catches one message between a host and a peer, without knowing their protocol.
//!
//! As for a request (module `gate`), rules send the packets of the link to a netfilter queue. A *message* is a UDP
//! datagram, or a TCP segment with data that is not repeated. Those of both directions are counted together.
//!
//! Caveat: a broadcast or a multicast counts only when it arrives from the peer.
use crate::network::interceptor::{Interceptor, MAX_PACKETS, Running};
use crate::network::queue::{NetfilterQueue, PacketVerdict};
use crate::network::sockets::{self, TcpSocket};
use crate::network::tap::Segment;
use splitbrain_core::Proof;
use splitbrain_core::messages::{MessageFate, MessageFault};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The sender and the receiver of a segment.
type Flow = (SocketAddr, SocketAddr);

/// A running gate. Dropping this value ends it.
pub struct MessageGate {
    pub queue_number: u16,
    queue_reader: Running<QueueReader>,
}

#[derive(Clone, Copy)]
struct Packet {
    is_incoming: bool,
    /// `None` for a datagram.
    flow: Option<Flow>,
    has_data: bool,
    is_message: bool,
}

struct QueueReader {
    wanted: MessageFault,
    peer: IpAddr,
    queue: NetfilterQueue,
    messages: u32,
    /// The sequence number after the newest data of each flow.
    ends: BTreeMap<Flow, u32>,
    caught: Option<Packet>,
    is_open: bool,
    held: Vec<u32>,
}

impl MessageGate {
    /// Opens a queue in the network namespace of the calling thread.
    pub fn start(wanted: MessageFault, peer: IpAddr) -> io::Result<MessageGate> {
        let queue = NetfilterQueue::open()?;
        let queue_number = queue.queue_number();
        let queue_reader = Running::start(QueueReader {
            wanted,
            peer,
            queue,
            messages: 0,
            ends: BTreeMap::new(),
            caught: None,
            is_open: false,
            held: Vec::new(),
        })?;
        Ok(MessageGate {
            queue_number,
            queue_reader,
        })
    }

    /// Says what the gate has caught.
    pub fn verify(&self) -> io::Result<String> {
        let queue_reader = self.queue_reader.lock()?;
        Ok(queue_reader.caught.map_or(Proof::NO_STEP.to_string(), |packet| {
            let kind = packet.flow.map_or("datagram", |_| "segment");
            let direction = if packet.is_incoming { "from" } else { "to" };
            let MessageFault { peer, fate, .. } = queue_reader.wanted;
            format!("a {kind} {direction} {peer} was {}", fate.name())
        }))
    }

    /// Delivers what is held, and then lets all packets pass. A further call passes the packets that still wait.
    pub fn open(&self) -> io::Result<()> {
        let mut queue_reader = self.queue_reader.lock()?;
        queue_reader.release()?;
        queue_reader.work()
    }
}

impl Interceptor for QueueReader {
    const POLL_MILLIS: u8 = 10;

    fn queues(&mut self) -> &mut [NetfilterQueue] {
        std::slice::from_mut(&mut self.queue)
    }

    fn route(&mut self, _: usize, id: u32, bytes: &[u8]) -> io::Result<()> {
        let packet = self.read(bytes);
        self.decide(id, packet)
    }
}

impl QueueReader {
    fn read(&mut self, bytes: &[u8]) -> Packet {
        let Some(segment) = Segment::parse(bytes) else {
            let is_incoming = match self.peer {
                IpAddr::V4(peer) => bytes.get(12..16) == Some(&peer.octets()),
                IpAddr::V6(peer) => bytes.get(8..24) == Some(&peer.octets()),
            };
            return Packet {
                is_incoming,
                flow: None,
                has_data: true,
                is_message: true,
            };
        };
        let flow = (segment.from, segment.to);
        let end = segment.start.wrapping_add(segment.payload.len() as u32);
        let is_new = |known: &u32| end.wrapping_sub(*known).cast_signed() > 0;
        let has_data = !segment.payload.is_empty();
        let is_message = has_data && self.ends.get(&flow).is_none_or(is_new);
        self.ends.extend(is_message.then_some((flow, end)));
        Packet {
            is_incoming: segment.from.ip() == self.peer,
            flow: Some(flow),
            has_data,
            is_message,
        }
    }

    fn decide(&mut self, id: u32, packet: Packet) -> io::Result<()> {
        self.messages = self.messages.saturating_add(packet.is_message.into());
        let is_wanted = !self.is_open && self.caught.is_none() && self.messages == self.wanted.number.get();
        self.caught = self.caught.or(is_wanted.then_some(packet));
        let is_of_sender = |caught: &Packet| packet.has_data && caught.is_incoming == packet.is_incoming;
        let Some(caught) = self.caught.filter(|caught| !self.is_open && is_of_sender(caught)) else {
            return self.queue.send_verdict(id, &PacketVerdict::Accept);
        };
        match self.wanted.fate {
            MessageFate::Lost => {
                self.is_open = true;
                caught.flow.map_or(Ok(()), reset)?;
                self.queue.send_verdict(id, &PacketVerdict::Drop)
            }
            MessageFate::Overtaken if packet.is_message && !is_wanted => {
                self.queue.send_verdict(id, &PacketVerdict::Accept)?;
                self.release()
            }
            _ if self.held.len() == MAX_PACKETS => self.queue.send_verdict(id, &PacketVerdict::Drop),
            _ => {
                self.held.push(id);
                Ok(())
            }
        }
    }

    fn release(&mut self) -> io::Result<()> {
        self.is_open = true;
        let mut held = self.held.drain(..);
        held.try_for_each(|id| self.queue.send_verdict(id, &PacketVerdict::Accept))
    }
}

/// Closes the own end of a connection. TCP would otherwise repeat a lost segment.
fn reset((from, to): Flow) -> io::Result<()> {
    let ends = [(from.port(), to), (to.port(), from)];
    let mut own = sockets::receiving()?;
    own.retain(|socket| ends.contains(&(socket.local_port, socket.remote)));
    own.iter().try_for_each(TcpSocket::destroy)
}
