//! Lets chosen requests of a host fail, while its other requests work.
//!
//! A rule redirects the new connections of the host to a proxy in its network namespace. The proxy connects to the
//! original address, and passes the data through a [`Filter`] for the protocol that the first bytes show. It leaves
//! other protocols unchanged.
//!
//! Caveat: an open connection cannot be redirected, so the caller resets it. It also resets the clients of the proxy
//! when it removes the rule.
mod filter;
mod http;
mod postgres;
mod redis;
mod sql;
mod step;
mod tls;

use filter::Filter;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn, getsockopt, setsockopt, sockopt};
use splitbrain_core::impairment::FailingRequests;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Mark of the connections that the proxy opens. The rule does not redirect them.
pub const OWN_MARK: u32 = 0x5b;
/// Time after which each thread notices the end of the proxy, in milliseconds.
const POLL_MILLIS: u8 = 50;
/// First byte of a TLS handshake.
pub const TLS_HANDSHAKE: u8 = 22;

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A running proxy. Dropping this value ends it.
pub struct Proxy {
    pub port: u16,
    shared: Arc<Shared>,
}

struct Shared {
    wanted: FailingRequests,
    tls: Option<tls::Interceptor>,
    failed: AtomicU64,
    has_ended: AtomicBool,
}

impl Proxy {
    /// Starts the proxy in the network namespace of the calling thread.
    pub fn start(wanted: FailingRequests) -> io::Result<Proxy> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let shared = Arc::new(Shared {
            wanted: wanted.clone(),
            tls: wanted.tls.then(tls::Interceptor::new).transpose()?,
            failed: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
        });
        let port = listener.local_addr()?.port();
        let own = Arc::clone(&shared);
        std::thread::Builder::new().spawn(move || accept(&listener, &own))?;
        Ok(Proxy { port, shared })
    }

    /// Returns the number of requests that got the error.
    pub fn failed_requests(&self) -> u64 {
        self.shared.failed.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::Relaxed);
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) {
    while let Some([_]) = shared.readable([listener]) {
        if let Ok((client, _)) = listener.accept() {
            let shared = Arc::clone(shared);
            // After an error, the client sees the end of its connection.
            let _ = std::thread::Builder::new().spawn(move || serve(client, &shared));
        }
    }
}

impl Shared {
    /// Waits until a socket is readable, and says which ones are. Returns `None` at the end of the proxy.
    fn readable<const N: usize>(&self, sockets: [&dyn AsFd; N]) -> Option<[bool; N]> {
        while !self.has_ended.load(Ordering::Relaxed) {
            let mut fds = sockets.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN));
            if poll(&mut fds, POLL_MILLIS).is_ok_and(|ready| ready > 0) {
                return Some(fds.map(|fd| fd.any() != Some(false)));
            }
        }
        None
    }
}

fn connect_to_original_address(client: &TcpStream) -> io::Result<TcpStream> {
    let address = SocketAddrV4::from(SockaddrIn::from(getsockopt(client, sockopt::OriginalDst)?));
    // A program that has connected to the proxy itself would cause a loop.
    if address.ip().is_loopback() {
        return Err(ErrorKind::ConnectionRefused.into());
    }
    let server = socket::socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&server, sockopt::Mark, &OWN_MARK)?;
    socket::connect(server.as_raw_fd(), &SockaddrIn::from(address))?;
    Ok(server.into())
}

fn serve(client: TcpStream, shared: &Shared) -> io::Result<()> {
    let server = connect_to_original_address(&client)?;
    let Some([client_has_begun, _]) = shared.readable([&client, &server]) else {
        return Ok(());
    };
    let mut first = [0];
    let is_tls = client_has_begun && client.peek(&mut first)? == 1 && first == [TLS_HANDSHAKE];
    let (mut to_client, mut to_server): (Box<dyn Stream>, Box<dyn Stream>) = match &shared.tls {
        Some(tls) if is_tls => tls.open(client.try_clone()?, server.try_clone()?)?,
        _ => (Box::new(&client), Box::new(&server)),
    };
    for socket in [&client, &server] {
        socket.set_nodelay(true)?;
        // A record of TLS can arrive without data for the application.
        socket.set_read_timeout(Some(Duration::from_millis(1)))?;
    }
    let mut filter = Filter::new(&shared.wanted, &shared.failed);
    // This is more than a record of TLS, so no data stays in the buffer of the library.
    let mut buffer = vec![0; 1 << 15];
    let mut client_has_ended = false;
    loop {
        let watched: &dyn AsFd = if client_has_ended { &server } else { &client };
        let Some([from_client, from_server]) = shared.readable([watched, &server]) else {
            return Ok(());
        };
        if from_server && let Some(data) = read(&mut to_server, &mut buffer)? {
            if data.is_empty() {
                return Ok(());
            }
            to_client.write_all(&filter.pass_reply(data))?;
        }
        if from_client
            && !client_has_ended
            && let Some(data) = read(&mut to_client, &mut buffer)?
        {
            client_has_ended = data.is_empty();
            let output = filter.pass_request(data);
            to_server.write_all(&output.to_server)?;
            if let Some(answer) = output.last_answer {
                return to_client.write_all(&answer);
            } else if client_has_ended {
                server.shutdown(Shutdown::Write)?;
            }
        }
    }
}

/// Returns the next data, which is empty at the end of the stream, or `None` if nothing has arrived.
fn read<'a>(stream: &mut dyn Stream, buffer: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
    match stream.read(buffer) {
        Ok(length) => Ok(Some(&buffer[..length])),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
        Err(error) => Err(error),
    }
}
