//! The relay: gives the tap the plain bytes of connections with TLS, and holds single streams of HTTP/2.
//!
//! **Problem.** TLS hides the requests. A proxy could open it, but would accept data and connections that the server
//! never sees, so each fault would look different to the client.
//!
//! **Mechanism.** The relay changes packets on the client's host, before all faults. TCP still runs from the client to
//! the server: only the data and the sequence numbers differ on the network.
//!
//! ```text
//! client <-> machine <-> router <-> link: lane, tunnel, holder <-> faults <-> capture <-> server
//!                                          '--------- plain bytes ---------> tap
//! ```
//!
//! The first packet of TLS to a server waits while a *probe* asks that server for its certificate. If the run lacks the
//! key, the connection passes unchanged. The tap reads plain bytes when it has captured the packets that carry them, so
//! their times mean the same as without TLS.
//!
//! The programs of a compose project start before their agents. Their relay is therefore a process of its own.
//!
//! Caveat: IPv6 and the connections that are older than the relay pass unchanged.
mod lane;
mod link;
mod machine;
mod messages;
mod router;
#[cfg(test)]
mod tests;

pub(in crate::network) use messages::Ends;
pub use messages::Settings;
pub(super) use messages::{Order, RelayReport, StreamEvent};

use super::backlog::READY;
use crate::network::interceptor::Running;
use machine::Machine;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};

/// Subcommand of the agent that calls [`serve`].
pub const WORD: &str = "relay";
const SOCKET: &str = "/run/splitbrain-relay";

/// The relay of a host, as its tap sees it.
pub(super) struct Relay(Place);

enum Place {
    Here(Running<Machine>),
    Sidecar(UnixStream),
}

fn send(mut stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let bytes = postcard::to_stdvec(message).map_err(io::Error::other)?;
    stream.write_all(&[&(bytes.len() as u32).to_le_bytes()[..], &bytes].concat())
}

fn receive<T: DeserializeOwned>(mut stream: &UnixStream) -> io::Result<T> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
    stream.read_exact(&mut bytes)?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

impl Relay {
    /// Starts a relay in the network namespace of the calling thread, unless the sidecar already has one.
    pub fn start(settings: &Settings, is_in_sidecar: bool) -> io::Result<Relay> {
        match is_in_sidecar.then(|| UnixStream::connect(SOCKET).ok()).flatten() {
            Some(stream) => Ok(Relay(Place::Sidecar(stream))),
            None => Ok(Relay(Place::Here(Machine::open(settings)?.start()?))),
        }
    }

    /// The report covers all packets that have reached the relay before the call.
    pub fn ask(&self, order: Order) -> RelayReport {
        let report = match &self.0 {
            Place::Here(machine) => machine.lock().and_then(|mut machine| machine.execute(order)),
            Place::Sidecar(stream) => send(stream, &order).and_then(|()| receive(stream)),
        };
        report.unwrap_or(RelayReport {
            lost: 1,
            ..RelayReport::default()
        })
    }
}

/// Reads the settings as one line of JSON, prints [`READY`], and serves in the background. The process must have only
/// one thread.
pub fn serve() -> io::Result<()> {
    let line = io::stdin().lines().next().ok_or(io::ErrorKind::UnexpectedEof)??;
    let machine = Machine::open(&serde_json::from_str(&line)?)?;
    let taps = UnixListener::bind(SOCKET)?;
    writeln!(io::stdout(), "{READY}")?;
    nix::unistd::daemon(false, false)?;
    let machine = machine.start()?;
    for tap in taps.incoming() {
        let tap = tap?;
        while let Ok(order) = receive(&tap) {
            let relay_report = machine.lock()?.execute(order)?;
            let _ = send(&tap, &relay_report);
        }
    }
    Ok(())
}
