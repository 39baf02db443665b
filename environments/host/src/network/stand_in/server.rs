//! Opens the ports of the stand-in, and gives each connection a thread and a protocol.
use super::dns::{self, Directory};
use super::session::Session;
use super::settings::{NETWORK, Settings};
use super::{http, smtp};
use crate::linux::threads::spawn_named;
use crate::network::nftables::{Direction, Diversions, Rule, TCP, UDP};
use crate::network::requests::OWN_MARK;
use crate::network::tap::{Report, Reporter};
use crate::network::tls::Acceptor;
use crate::network::tls::HANDSHAKE;
use nix::sys::socket::{SockaddrIn, getsockopt, sockopt};
use splitbrain_core::writes::UnreadTraffic;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The name server of Docker has this address too, so nothing takes its ports for those of a program.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
const MAX_CONNECTIONS: usize = 1024;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Starts the stand-in in the network namespace of the calling thread.
pub fn start(settings: Settings, report: Reporter) -> io::Result<()> {
    Ports::open()?.serve(settings, report)
}

/// The sockets, and the rules that lead to them.
pub(super) struct Ports {
    connections: TcpListener,
    queries: UdpSocket,
    resolver: SocketAddrV4,
    rules: Diversions,
}

impl Ports {
    pub fn open() -> io::Result<Ports> {
        let connections = TcpListener::bind((ADDRESS, 0))?;
        let queries = UdpSocket::bind((ADDRESS, 0))?;
        let resolver = dns::resolver();
        let opening = || Rule::new(Direction::Opening);
        let of_queries = opening().bound_for(&resolver.ip().octets()).protocol(true, UDP);
        let of_queries = of_queries.destination_port(true, resolver.port());
        let of_connections = opening().bound_for(&NETWORK).protocol(true, TCP);
        let rules = Diversions::create(&[
            of_queries.divert(ADDRESS, queries.local_addr()?.port(), OWN_MARK),
            of_connections.divert(ADDRESS, connections.local_addr()?.port(), OWN_MARK),
        ]);
        let need = "the host needs Linux 5.13 or later, with the modules nft_chain_nat and nft_nat";
        let rules = rules.map_err(|error| io::Error::other(format!("{error}: {need}")))?;
        Ok(Ports {
            connections,
            queries,
            resolver,
            rules,
        })
    }

    pub fn serve(self, settings: Settings, report: Reporter) -> io::Result<()> {
        let Ports {
            connections,
            queries,
            resolver,
            rules,
        } = self;
        let server = Arc::new(Server {
            names: Directory::new(&settings),
            settings,
            acceptors: Mutex::default(),
            report,
        });
        let own = server.clone();
        spawn_named("stand-in names", move || {
            dns::serve(queries, resolver, &own.settings, &own.names, &own.report)
        })?;
        let accept = move || {
            let _rules = rules;
            for socket in connections.incoming() {
                if let Err(error) = socket.and_then(|socket| server.admit(socket)) {
                    server.unread("the stand-in".into(), &error, true);
                    std::thread::sleep(ACCEPT_PAUSE);
                }
            }
        };
        spawn_named("stand-in", accept).map(drop)
    }
}

struct Server {
    settings: Settings,
    names: Directory,
    acceptors: Mutex<BTreeMap<String, Acceptor>>,
    report: Reporter,
}

impl Server {
    fn admit(self: &Arc<Self>, socket: TcpStream) -> io::Result<()> {
        if Arc::strong_count(self) > MAX_CONNECTIONS {
            return Err(io::Error::other("the host has too many connections"));
        }
        let original = getsockopt(&socket, sockopt::OriginalDst).ok();
        let to = original.map(|address| SocketAddrV4::from(SockaddrIn::from(address)));
        let Some((to, name)) = to.and_then(|to| Some((to, self.names.name_of(*to.ip())?))) else {
            return Ok(());
        };
        let server = self.clone();
        let talk = move || {
            if let Err(error) = server.talk(&name, to, &socket)
                && error.kind() == io::ErrorKind::InvalidData
            {
                server.unread(format!("{name}:{}", to.port()), &error, false);
            }
        };
        spawn_named("stand-in client", talk).map(drop)
    }

    fn talk(&self, name: &str, to: SocketAddrV4, socket: &TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut session = Session::new(name, to.into(), socket, &self.report);
        let mut first = [0];
        let speaks_first = smtp::PORTS.contains(&to.port());
        if !speaks_first && socket.peek(&mut first)? == 1 && first == [HANDSHAKE] {
            session.encrypt(&self.acceptor(name)?)?;
        }
        match speaks_first || smtp::TLS_PORTS.contains(&to.port()) {
            true => smtp::serve(&mut session, &|| self.acceptor(name)),
            false => http::serve(&mut session, &self.settings.answers),
        }
    }

    fn acceptor(&self, name: &str) -> io::Result<Acceptor> {
        let mut acceptors = self.acceptors.lock().unwrap_or_else(PoisonError::into_inner);
        if !acceptors.contains_key(name) {
            acceptors.insert(name.to_string(), self.settings.authority.acceptor(name)?);
        }
        Ok(acceptors[name].clone())
    }

    fn unread(&self, peer: String, error: &io::Error, lost: bool) {
        let why = error.to_string();
        (self.report)(Report::Unread(UnreadTraffic { peer, why, lost }));
    }
}
