//! Keeps the packets of a host whose programs start before its tap.
//!
//! A decoder needs the start of a connection, but Compose starts the containers before their agents. A process in the
//! sidecar therefore captures from the beginning, and hands the packets to the tap through a socket. They are never in
//! a file. The tap captures before it asks, and takes the packets that both have seen for retransmissions.
use super::capture::{Capture, Packet};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};

/// Subcommand of the agent that calls [`keep`].
pub const WORD: &str = "backlog";
/// What this subcommand prints when it captures.
pub const READY: &str = "ready";
const SOCKET: &str = "/run/splitbrain-backlog";
const MAX_BYTES: usize = 64 << 20;

/// Captures in the background until a tap takes the packets. The process must have only one thread.
pub fn keep() -> io::Result<()> {
    let mut capture = Capture::open()?;
    let listener = UnixListener::bind(SOCKET)?;
    let readiness = capture.readiness()?;
    let mut packets = Vec::new();
    let mut lost = 0;
    listener.set_nonblocking(true)?;
    writeln!(io::stdout(), "{READY}")?;
    nix::unistd::daemon(false, false)?;
    loop {
        let mut fds = [readiness.as_fd(), listener.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        poll(&mut fds, PollTimeout::NONE)?;
        let asked = listener.accept();
        capture.drain(|packet| {
            lost += u64::from(packets.len() > MAX_BYTES || postcard::to_io(&packet, &mut packets).is_err());
        });
        if let Ok((mut tap, _)) = asked {
            std::fs::remove_file(SOCKET)?;
            packets.extend((lost + capture.take_losses()).to_le_bytes());
            return tap.write_all(&packets);
        }
    }
}

/// Passes on the kept packets, if a process has kept any. Returns how many it has lost.
pub(super) fn replay(mut read: impl FnMut(Packet)) -> io::Result<u64> {
    let (Ok(mut keeper), mut bytes) = (UnixStream::connect(SOCKET), Vec::new()) else {
        return Ok(0);
    };
    keeper.read_to_end(&mut bytes)?;
    let (mut packets, lost) = bytes.split_last_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
    while !packets.is_empty() {
        let (packet, rest) = postcard::take_from_bytes(packets).map_err(io::Error::other)?;
        read(packet);
        packets = rest;
    }
    Ok(u64::from_le_bytes(*lost))
}
