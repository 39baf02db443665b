//! Lists and closes the TCP sockets of the calling thread's network namespace (sock_diag(7)).
use crate::network::netlink::{HEADER_BYTES, Requester, attributes, encode_request};
use netlink_sys::protocols::NETLINK_SOCK_DIAG;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The older request, which lists both families of addresses at once.
const LIST_ALL: u16 = 18;
const LIST: u16 = 20;
const DESTROY: u16 = 21;
const ESTABLISHED: u8 = 1;
const SYN_SENT: u8 = 2;
const SYN_RECEIVED: u8 = 3;
const FIN_WAIT_1: u8 = 4;
const FIN_WAIT_2: u8 = 5;
const TIME_WAIT: u8 = 6;
const CLOSED: u8 = 7;
const LISTENING: u8 = 10;
const ALL_STATES: u32 = 0xffe;
/// The attribute with `struct tcp_info`, and its position in a message.
const INFO: u16 = 2;
const ATTRIBUTES: usize = HEADER_BYTES + 72;
const KEEPALIVE_TIMER: u8 = 2;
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

/// What a socket waits for.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpState {
    pub is_connecting: bool,
    /// Whether TCP has found that it must send something again.
    pub is_repeating: bool,
    pub has_unacknowledged: bool,
    pub has_unsent: bool,
    pub has_keepalive: bool,
    /// Real nanoseconds after which TCP sends again.
    pub retry_after: i64,
    /// Real nanoseconds since data was last sent.
    pub sent_ago: i64,
    /// Numbers of the segments that have arrived, and of the bytes that the peer has acknowledged.
    pub segments_in: u32,
    pub acknowledged: u64,
}

impl TcpState {
    /// Reads a `struct inet_diag_msg` with its `struct tcp_info`, which a half-open connection lacks.
    fn parse(message: &[u8]) -> Option<TcpState> {
        let &[_, state, timer] = message.get(HEADER_BYTES..)?.first_chunk()?;
        let info = attributes(message.get(ATTRIBUTES..)?).find(|(kind, _)| *kind == INFO);
        let info = info.unwrap_or_default().1;
        let word = |at: usize| {
            info.get(at..)
                .and_then(<[u8]>::first_chunk)
                .map_or(0, |word| u32::from_ne_bytes(*word))
        };
        let [segment_size, unacknowledged, selected, lost, sent_ago] = [16, 24, 28, 32, 44].map(word);
        let [acknowledged, segments_in, unsent, window] = [120, 140, 144, 228].map(word);
        // A rule of the host itself has refused the data, which is then not sent although the peer has room.
        let is_refused = unacknowledged == 0 && unsent > 0 && window >= unsent.min(segment_size);
        Some(TcpState {
            is_connecting: matches!(state, SYN_SENT | SYN_RECEIVED),
            is_repeating: info.get(2).is_some_and(|timeouts| *timeouts > 0) || selected + lost > 0 || is_refused,
            has_unacknowledged: unacknowledged > 0,
            has_unsent: unsent > 0,
            has_keepalive: timer == KEEPALIVE_TIMER,
            retry_after: i64::from(word(8)) * 1000,
            sent_ago: i64::from(sent_ago) * 1_000_000,
            segments_in,
            acknowledged: acknowledged.into(),
        })
    }
}

/// Lists the connections of the network namespace in which it was opened.
pub struct Connections(Requester);

impl Connections {
    pub fn open() -> io::Result<Connections> {
        Requester::open(NETLINK_SOCK_DIAG).map(Connections)
    }

    /// Returns the connections that can still send or receive.
    pub fn list(&self) -> io::Result<Vec<(TcpSocket, TcpState)>> {
        self.list_in(ALL_STATES & !(1 << TIME_WAIT | 1 << CLOSED | 1 << LISTENING))
    }

    /// Returns the connections that have ended, and still keep their ports (`TIME_WAIT`).
    pub fn list_ended(&self) -> io::Result<Vec<TcpSocket>> {
        Ok(self
            .list_in(1 << TIME_WAIT)?
            .into_iter()
            .map(|(socket, _)| socket)
            .collect())
    }

    fn list_in(&self, states: u32) -> io::Result<Vec<(TcpSocket, TcpState)>> {
        // `struct inet_diag_req`
        let query = [
            &[0, 0, 0, 1 << (INFO - 1)][..],
            &[0; ID_BYTES],
            &states.to_ne_bytes(),
            &[0; 4],
        ]
        .concat();
        let messages = self.0.dump(&encode_request(LIST_ALL, libc::NLM_F_DUMP, &query, &[]))?;
        let read = |message: &Vec<u8>| Some((parse(message)?.1, TcpState::parse(message)?));
        Ok(messages.iter().filter_map(read).collect())
    }

    /// See [`TcpSocket::destroy`].
    pub fn destroy(&self, socket: &TcpSocket) -> io::Result<()> {
        let request = encode_request(
            DESTROY,
            libc::NLM_F_ACK,
            &query(socket.family, u32::MAX, &socket.id),
            &[],
        );
        match self.0.execute(&request) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESTALE)) => Ok(()),
            result => result,
        }
    }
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
        Connections::open()?.destroy(self)
    }

    /// Returns a number that no other socket has had.
    pub fn cookie(&self) -> u64 {
        u64::from_ne_bytes(*self.id.last_chunk().expect("the id ends with the cookie"))
    }

    /// Returns `true` if `other` is the same socket, and not only a socket with the same addresses.
    pub fn is(&self, other: &TcpSocket) -> bool {
        self.id == other.id
    }
}
