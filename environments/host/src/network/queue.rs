//! Interface to a netfilter queue. A firewall rule sends packets to the queue. For each packet, the caller returns a
//! verdict (accept or drop).
//!
//! The kernel holds each queued packet until this module sends a verdict with the packet's ID. Verdicts can be sent in
//! any order and at any time. A verdict contains the bytes of the packet only if the packet was changed. The format of
//! the messages is defined in linux/netfilter/nfnetlink_queue.h. This module does not use the existing crate for
//! netfilter queues, because the crate provides no descriptor for `poll`.
//!
//! If the thread that reads the queue fails, the kernel drops all queued packets. This ensures that no packet bypasses
//! fault injection.
use crate::network::netlink::{self, Attribute, HEADER_BYTES};
use netlink_sys::{Socket, SocketAddr};
use nix::sys::socket::{MsgFlags, recv, send, setsockopt, sockopt};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

/// Queue number (`--queue-num` in `iptables`) at which the search for an unused queue starts.
const FIRST_NUMBER: u16 = 0x5b1d;
/// How many queues [`NetfilterQueue::open`] tries before it gives up.
const NUMBERS: u16 = 16;
/// Maximum number of packets in the kernel's queue, for all links together.
const MAX_HELD: u32 = 100_000;
/// Requested size of the receive buffer, in bytes.
const ROOM: usize = 32 << 20;
/// Size of the message buffer in bytes, sufficient for the largest message.
const BUFFER: usize = 65_536 + 4_096;

const NETLINK_NETFILTER: isize = 12;
/// Netlink subsystem id of netfilter queues, shifted into the upper byte of a message type.
const QUEUE: u16 = 3 << 8;
const PACKET: u16 = QUEUE;
const VERDICT: u16 = QUEUE | 1;
const CONFIG: u16 = QUEUE | 2;

const CFG_CMD: u16 = 1;
const CFG_PARAMS: u16 = 2;
const CFG_MAXLEN: u16 = 3;
const CMD_BIND: u8 = 1;
const COPY_PACKET: u8 = 2;

const PACKET_HDR: u16 = 1;
const VERDICT_HDR: u16 = 2;
const INPUT_INTERFACE: u16 = 5;
const PAYLOAD: u16 = 10;

/// Size of the netlink header and the netfilter header, in bytes.
const HEADERS: usize = HEADER_BYTES + 4;

/// A netfilter queue. Dropping this value closes the queue, and the kernel drops the packets in the queue.
pub struct NetfilterQueue {
    /// Index of an interface whose packets are accepted immediately.
    pub exempt_interface: Option<u32>,
    socket: Socket,
    number: u16,
    buffer: Vec<u8>,
}

/// Message that was received from the queue.
#[derive(Debug, PartialEq, Eq)]
pub enum QueueMessage<'a> {
    /// A queued packet: its ID and its bytes.
    Packet(u32, &'a [u8]),
    /// The kernel has rejected a request with this error number.
    Refused(i32),
    /// Any other message.
    Other,
}

/// Decision about a packet.
#[derive(Debug, PartialEq, Eq)]
pub enum PacketVerdict<'a> {
    /// Drop the packet.
    Drop,
    /// Accept the packet unchanged.
    Accept,
    /// Accept the packet, but replace its content with these bytes.
    AcceptModified(&'a [u8]),
}

impl NetfilterQueue {
    /// Binds the first free queue number in the network namespace of the calling thread.
    pub fn open() -> io::Result<NetfilterQueue> {
        let mut socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        // Without this option, the socket returns an error when the kernel drops a packet because of a full buffer.
        socket.set_no_enobufs(true)?;
        // SAFETY: the socket stays open while this descriptor is used.
        let fd = unsafe { BorrowedFd::borrow_raw(socket.as_raw_fd()) };
        if setsockopt(&fd, sockopt::RcvBufForce, &ROOM).is_err() {
            let _ = setsockopt(&fd, sockopt::RcvBuf, &ROOM);
        }
        let mut queue = NetfilterQueue {
            socket,
            exempt_interface: None,
            number: FIRST_NUMBER,
            buffer: vec![0; BUFFER],
        };
        queue.bind()?;
        let params = [&65_535_u32.to_be_bytes()[..], &[COPY_PACKET]].concat();
        queue.configure(CFG_PARAMS, &params)?;
        queue.configure(CFG_MAXLEN, &MAX_HELD.to_be_bytes())?;
        queue.socket.set_non_blocking(true)?;
        Ok(queue)
    }

    fn bind(&mut self) -> io::Result<()> {
        for number in FIRST_NUMBER..FIRST_NUMBER + NUMBERS {
            self.number = number;
            match self.configure(CFG_CMD, &[CMD_BIND, 0, 0, 0]) {
                Err(e) if matches!(e.raw_os_error(), Some(libc::EBUSY | libc::EPERM)) => {}
                result => return result,
            }
        }
        let last = FIRST_NUMBER + NUMBERS - 1;
        Err(io::Error::other(format!(
            "the netfilter queues {FIRST_NUMBER} to {last} are all in use, or this program has no CAP_NET_ADMIN (in a \
             container: --cap-add NET_ADMIN)"
        )))
    }

    /// Returns the number that identifies this queue in firewall rules (`--queue-num`).
    pub fn queue_number(&self) -> u16 {
        self.number
    }

    fn configure(&mut self, attribute: u16, value: &[u8]) -> io::Result<()> {
        self.send(&message(CONFIG, libc::NLM_F_ACK, self.number, &[(attribute, value)]))?;
        let length = recv(self.socket.as_raw_fd(), &mut self.buffer, MsgFlags::empty())?;
        match parse(&self.buffer[..length]) {
            QueueMessage::Refused(0) => Ok(()),
            QueueMessage::Refused(error) => Err(io::Error::from_raw_os_error(error)),
            _ => Err(io::Error::other(
                "unexpected answer of the kernel to a request for a netfilter queue",
            )),
        }
    }

    /// Returns the next message, or `None` if no message is waiting.
    pub fn next(&mut self) -> io::Result<Option<QueueMessage<'_>>> {
        loop {
            match recv(self.socket.as_raw_fd(), &mut self.buffer, MsgFlags::empty()) {
                Ok(length) => return self.accept_if_exempt(&self.buffer[..length]).map(Some),
                Err(nix::errno::Errno::EAGAIN) => return Ok(None),
                Err(nix::errno::Errno::EINTR | nix::errno::Errno::ENOBUFS) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn accept_if_exempt<'a>(&self, bytes: &'a [u8]) -> io::Result<QueueMessage<'a>> {
        let is_from = |index: u32| attribute(bytes, INPUT_INTERFACE) == Some(&index.to_be_bytes());
        match parse(bytes) {
            QueueMessage::Packet(id, _) if self.exempt_interface.is_some_and(is_from) => self
                .send_verdict(id, &PacketVerdict::Accept)
                .map(|()| QueueMessage::Other),
            message => Ok(message),
        }
    }

    /// Sends the verdict for packet `id`.
    pub fn send_verdict(&self, id: u32, verdict: &PacketVerdict) -> io::Result<()> {
        let word = u32::from(*verdict != PacketVerdict::Drop);
        let head = [word.to_be_bytes(), id.to_be_bytes()].concat();
        let mut attributes = vec![(VERDICT_HDR, &head[..])];
        if let PacketVerdict::AcceptModified(bytes) = verdict {
            attributes.push((PAYLOAD, bytes));
        }
        self.send(&message(VERDICT, 0, self.number, &attributes))
    }

    fn send(&self, message: &[u8]) -> io::Result<()> {
        send(self.socket.as_raw_fd(), message, MsgFlags::empty())?;
        Ok(())
    }
}

impl AsFd for NetfilterQueue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the socket stays open as long as the queue exists.
        unsafe { BorrowedFd::borrow_raw(self.socket.as_raw_fd()) }
    }
}

fn message(kind: u16, flags: libc::c_int, number: u16, attributes: &[Attribute]) -> Vec<u8> {
    let [high, low] = number.to_be_bytes();
    // The zeros mean any address family and version 0.
    netlink::encode_request(kind, flags, &[0, 0, high, low], attributes)
}

fn parse(bytes: &[u8]) -> QueueMessage<'_> {
    match netlink::message_type(bytes) {
        Some(PACKET) => {
            let id = attribute(bytes, PACKET_HDR).and_then(|head| head.first_chunk::<4>());
            match (id, attribute(bytes, PAYLOAD)) {
                (Some(id), Some(packet)) => QueueMessage::Packet(u32::from_be_bytes(*id), packet),
                _ => QueueMessage::Other,
            }
        }
        _ => netlink::error_number(bytes).map_or(QueueMessage::Other, QueueMessage::Refused),
    }
}

/// Returns the value of a message's attribute. `wanted` is the attribute type.
fn attribute(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    netlink::attributes(bytes.get(HEADERS..)?).find_map(|(kind, value)| (kind == wanted).then_some(value))
}

/// Parses `/proc/net/netfilter/nfnetlink_queue`. Returns how many packets were dropped because the given queue or its
/// receive buffer was full. Returns `None` if no process reads the queue.
pub fn parse_drop_count(listing: &str, number: u16) -> Option<u64> {
    listing.lines().find_map(|line| {
        let numbers: Vec<u64> = line.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        match numbers[..] {
            [own, _, _, _, _, full, unread, ..] if own == u64::from(number) => Some(full + unread),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_what_the_kernel_reads() {
        let bytes = message(
            VERDICT,
            0,
            7,
            &[(VERDICT_HDR, &[0, 0, 0, 1, 0, 0, 0, 9]), (PAYLOAD, b"abcde")],
        );
        #[rustfmt::skip]
        let expected = [
            44, 0, 0, 0, 1, 3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7,
            12, 0, 2, 0, 0, 0, 0, 1, 0, 0, 0, 9,
            9, 0, 10, 0, b'a', b'b', b'c', b'd', b'e', 0, 0, 0,
        ];
        assert_eq!(bytes, expected);
    }

    #[test]
    fn a_packet_is_found_among_other_attributes() {
        let bytes = message(
            PACKET,
            0,
            7,
            &[(5, &[0; 4]), (PACKET_HDR, &[0, 0, 1, 2, 8, 0, 1]), (PAYLOAD, b"packet")],
        );
        assert_eq!(parse(&bytes), QueueMessage::Packet(258, b"packet"));
        for cut in 0..bytes.len() - 3 {
            assert_eq!(parse(&bytes[..cut]), QueueMessage::Other, "cut at {cut}");
        }
    }

    #[test]
    fn a_refusal_carries_its_error() {
        let mut bytes = message(libc::NLMSG_ERROR as u16, 0, 0, &[]);
        bytes[HEADER_BYTES..].copy_from_slice(&(-libc::ENOENT).to_ne_bytes());
        assert_eq!(parse(&bytes), QueueMessage::Refused(libc::ENOENT));
    }

    #[test]
    fn what_the_kernel_dropped_is_read_by_number() {
        let listing = "    6 31 0 2 65531 8 9 5 1\n23325 1234 10 2 65531 3 4 55 1\n";
        assert_eq!(parse_drop_count(listing, 23325), Some(7));
        assert_eq!(parse_drop_count(listing, 23326), None);
    }
}
