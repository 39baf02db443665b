//! Lists and closes the TCP sockets of the calling thread's network namespace (sock_diag(7)).
use crate::network::netlink::{HEADER_BYTES, Requester, encode_request};
use netlink_sys::protocols::NETLINK_SOCK_DIAG;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

const LIST: u16 = 20;
const DESTROY: u16 = 21;
const ESTABLISHED: u8 = 1;
const FIN_WAIT_1: u8 = 4;
const FIN_WAIT_2: u8 = 5;
const LISTENING: u8 = 10;
/// Size of `struct inet_diag_sockid`.
const ID_BYTES: usize = 48;

/// One end of an open TCP connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TcpSocket {
    pub local_port: u16,
    pub remote: SocketAddr,
    /// Whether this end has accepted the connection.
    pub is_accepted: bool,
    pub inode: u64,
    family: u8,
    /// Addresses, and a cookie that the kernel never reuses.
    id: [u8; ID_BYTES],
}

/// Encodes `struct inet_diag_req_v2`.
fn query(family: u8, states: u32, id: &[u8; ID_BYTES]) -> Vec<u8> {
    [&[family, libc::IPPROTO_TCP as u8, 0, 0][..], &states.to_ne_bytes(), id].concat()
}

/// Parses `struct inet_diag_msg`. Returns the state and the socket.
fn parse(message: &[u8]) -> Option<(u8, TcpSocket)> {
    let (&[family, state, ..], rest) = message.get(HEADER_BYTES..)?.split_first_chunk::<4>()?;
    let (id, rest) = rest.split_first_chunk::<ID_BYTES>()?;
    let ip = match i32::from(family) {
        libc::AF_INET => IpAddr::from(*id[20..].first_chunk::<4>()?),
        _ => IpAddr::from(*id[20..].first_chunk::<16>()?).to_canonical(),
    };
    let socket = TcpSocket {
        local_port: u16::from_be_bytes([id[0], id[1]]),
        remote: SocketAddr::new(ip, u16::from_be_bytes([id[2], id[3]])),
        is_accepted: false,
        inode: u32::from_ne_bytes(*rest.get(16..)?.first_chunk()?).into(),
        family,
        id: *id,
    };
    Some((state, socket))
}

/// Returns the established connections.
pub fn established() -> io::Result<Vec<TcpSocket>> {
    connections(1 << ESTABLISHED)
}

/// Returns the connections from which a program can still read. It may have ended its own stream.
pub fn receiving() -> io::Result<Vec<TcpSocket>> {
    let mut all = connections(1 << ESTABLISHED | 1 << FIN_WAIT_1 | 1 << FIN_WAIT_2)?;
    all.retain(|socket| socket.inode != 0);
    Ok(all)
}

fn connections(states: u32) -> io::Result<Vec<TcpSocket>> {
    let netlink = Requester::open(NETLINK_SOCK_DIAG)?;
    let mut all = Vec::new();
    for family in [libc::AF_INET, libc::AF_INET6] {
        let query = query(family as u8, states | 1 << LISTENING, &[0; ID_BYTES]);
        let messages = netlink.dump(&encode_request(LIST, libc::NLM_F_DUMP, &query, &[]))?;
        all.extend(messages.iter().filter_map(|message| parse(message)));
    }
    let listening = all.extract_if(.., |(state, _)| *state == LISTENING);
    let listening: BTreeSet<_> = listening.map(|(_, socket)| socket.local_port).collect();
    let with_role = |(_, socket): (u8, TcpSocket)| TcpSocket {
        is_accepted: listening.contains(&socket.local_port),
        ..socket
    };
    Ok(all.into_iter().map(with_role).collect())
}

impl TcpSocket {
    /// Aborts the connection. The local end gets `ECONNABORTED`, and the peer gets a reset. It is no error if the
    /// connection has already ended.
    pub fn destroy(&self) -> io::Result<()> {
        let request = encode_request(DESTROY, libc::NLM_F_ACK, &query(self.family, u32::MAX, &self.id), &[]);
        match Requester::open(NETLINK_SOCK_DIAG)?.execute(&request) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESTALE)) => Ok(()),
            result => result,
        }
    }

    /// Returns `true` if `other` is the same socket, and not only a socket with the same addresses.
    pub fn is(&self, other: &TcpSocket) -> bool {
        self.id == other.id
    }
}
