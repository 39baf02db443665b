//! Parses TCP segments in IP packets (RFC 791, RFC 8200, RFC 9293).
//!
//! Caveat: fragments and extension headers of IPv6 are not read.
use std::net::{IpAddr, SocketAddr};

pub(super) const FIN: u8 = 1;
pub(super) const SYN: u8 = 2;
pub(super) const RST: u8 = 4;
pub(super) const ACK: u8 = 16;
pub(super) const PUSH: u8 = 8;
const TCP: u8 = 6;
const TIMESTAMPS: u8 = 8;

/// A TCP segment.
#[derive(Clone, Copy, Debug)]
pub struct Segment<'a> {
    /// The sender.
    pub from: SocketAddr,
    /// The receiver.
    pub to: SocketAddr,
    /// Sequence number of the first byte of the payload.
    pub start: u32,
    /// Sequence number of the next byte that the sender expects.
    pub acknowledged: Option<u32>,
    /// The data.
    pub payload: &'a [u8],
    pub(super) flags: u8,
    addresses: &'a [u8],
    tcp: &'a [u8],
}

impl<'a> Segment<'a> {
    /// Returns `None` unless `packet` is a complete IP packet with a TCP segment.
    pub fn parse(packet: &'a [u8]) -> Option<Segment<'a>> {
        let ip = packet.first_chunk::<40>()?;
        // A packet that the interface will split can be too long for its length field, which is then 0.
        let end = |field: usize, header: usize| match u16::from_be_bytes([ip[field], ip[field + 1]]) {
            0 => packet.len(),
            length => header + usize::from(length),
        };
        let is_fragment = ip[6] & 0x3f != 0 || ip[7] != 0;
        let (addresses, tcp) = match ip[0] >> 4 {
            4 if ip[9] == TCP && !is_fragment => (&ip[12..20], packet.get(usize::from(ip[0] & 15) * 4..end(2, 0))?),
            6 if ip[6] == TCP => (&ip[8..], packet.get(40..end(4, 40))?),
            _ => return None,
        };
        let header = tcp.first_chunk::<20>()?;
        let (from, to) = addresses.split_at(addresses.len() / 2);
        let port = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
        let number = |at: usize| u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        let flags = header[13];
        Some(Segment {
            from: SocketAddr::new(address(from)?, port(0)),
            to: SocketAddr::new(address(to)?, port(2)),
            start: number(4).wrapping_add(u32::from(flags & SYN != 0)),
            acknowledged: (flags & ACK != 0).then(|| number(8)),
            payload: tcp.get(usize::from(header[12] >> 4) * 4..)?,
            flags,
            addresses,
            tcp,
        })
    }

    /// Whether the segment begins its stream.
    pub fn is_first(&self) -> bool {
        self.flags & SYN != 0
    }

    /// Whether the segment ends its stream.
    pub fn is_last(&self) -> bool {
        self.flags & FIN != 0
    }

    /// Whether the segment aborts its connection.
    pub fn is_reset(&self) -> bool {
        self.flags & RST != 0
    }

    /// Whether the checksum is right.
    pub(super) fn is_intact(&self) -> bool {
        let total = sum(self.addresses) + u64::from(TCP) + self.tcp.len() as u64 + sum(self.tcp);
        total.is_multiple_of(0xffff)
    }

    /// Returns the headers of an IPv4 packet with this segment. They keep only the option with the timestamps.
    pub(super) fn headers(&self) -> Headers {
        let mut options = self
            .tcp
            .get(20..self.tcp.len() - self.payload.len())
            .unwrap_or_default();
        let mut kept = Vec::new();
        while let [kind @ 1..=u8::MAX, rest @ ..] = options {
            let length = if *kind == 1 {
                1
            } else {
                rest.first().map_or(1, |length| usize::from(*length).max(2))
            };
            match options.split_off(..length) {
                Some(option @ [TIMESTAMPS, 10, ..]) => kept = [&[1, 1], option].concat(),
                Some(_) => {}
                None => break,
            }
        }
        // The packet must not be split, and may pass 64 routers.
        let ip = [0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, TCP, 0, 0];
        let mut bytes = [&ip, self.addresses, &self.tcp[..20], &kept].concat();
        bytes[32] = ((20 + kept.len() as u8) / 4) << 4;
        Headers(bytes)
    }
}

/// The headers of IPv4 and TCP for further packets of one direction.
pub(super) struct Headers(Vec<u8>);

impl Headers {
    pub fn packet(&self, start: u32, acknowledged: u32, flags: u8, payload: &[u8]) -> Vec<u8> {
        let checksum = |total: u64| (!((total % 0xffff) as u16)).to_be_bytes();
        let mut packet = [&self.0, payload].concat();
        let length = packet.len() as u16;
        packet[2..4].copy_from_slice(&length.to_be_bytes());
        packet[24..28].copy_from_slice(&start.to_be_bytes());
        packet[28..32].copy_from_slice(&acknowledged.to_be_bytes());
        packet[33] = flags;
        packet[36..38].fill(0);
        let of_tcp = checksum(sum(&packet[12..]) + u64::from(TCP) + u64::from(length - 20));
        let of_ip = checksum(sum(&packet[..20]));
        packet[36..38].copy_from_slice(&of_tcp);
        packet[10..12].copy_from_slice(&of_ip);
        packet
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.first_chunk::<16>() {
        Some(long) => Some((*long).into()),
        None => Some((*bytes.first_chunk::<4>()?).into()),
    }
}

/// Modulo 0xffff, the sum of 32-bit words equals that of 16-bit words.
fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<4>();
    let mut last = [0; 4];
    last[..rest.len()].copy_from_slice(rest);
    let value = |word: &[u8; 4]| u64::from(u32::from_be_bytes(*word));
    words.iter().map(value).sum::<u64>() + value(&last)
}
