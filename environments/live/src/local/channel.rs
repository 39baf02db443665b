//! Defines the messages between the control process and the sandbox's init process.
//!
//! A message is a JSON document in one or more packets of a `SOCK_SEQPACKET` socket pair. The socket preserves packet
//! boundaries and passes file descriptors (`SCM_RIGHTS`). When the other process ends, a read returns end-of-file. The
//! control process sends one command at a time, and init sends exactly one answer to each command. Init can also send
//! [`Report::Exited`] at any time between two answers.
use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, UnixAddr, recvmsg, sendmsg};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_core::FaultBypass;
use splitbrain_core::environment::WriteBack;
use splitbrain_core::{Link, Name, Proof, TrafficShape};
use splitbrain_host::clock::pace::{PaceOrder, PaceReport};
use splitbrain_host::executor::HostCommand;
use splitbrain_host::isolation::ProcessIsolation;
use splitbrain_host::network::stand_in;
use splitbrain_host::processes::{SpawnSpec, UnexpectedExit};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

/// Settings with which the init process creates the hosts.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// Host names, in the order of their addresses.
    pub hosts: Vec<Name>,
    /// Seed of the run, for the random decisions of the switch.
    pub seed: u64,
    /// For tests only: a kind of fault that the init process skips instead of injecting it. Tests set this field to
    /// check that the verification detects a missing fault.
    #[serde(rename = "sabotage")]
    pub fault_bypass: Option<FaultBypass>,
    /// Time after which an unsynced write counts as written to disk, and so survives a power cut.
    pub write_back: WriteBack,
    /// Isolation of init and of the processes that init starts.
    pub isolation: ProcessIsolation,
    /// Folder with the files of the hosts.
    pub hosts_folder: crate::local::plain_path::HostsFolder,
    /// Whether the control process runs as root. Init cannot detect this, because init always starts with user id 0.
    pub started_by_root: bool,
}

/// Command from the control process to init.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SandboxCommand {
    Setup(Setup),
    /// Start a process. The descriptors for the standard input, output and error of the process are attached to the
    /// message, in this order.
    Spawn(SpawnSpec),
    /// Carry out an action that affects the processes, clocks or disks of these hosts.
    Host(Vec<Name>, HostCommand),
    Block(Vec<Link>),
    Unblock(Vec<Link>),
    Shape(Vec<Link>, TrafficShape),
    /// Check that the clocks of processes can be skewed.
    CheckClockSupport,
    StartNameServer(Vec<(String, Name)>),
    /// Send an order to the pacer.
    Pace(PaceOrder),
    /// Start the stand-in of a host.
    StandIn(Name, stand_in::Settings),
    /// Start the tap of a host with these patterns. It writes its findings as JSON to the attached pipe.
    Tap(Name, splitbrain_host::network::tap::Settings),
    /// Check that this action is still in effect.
    Verify(splitbrain_core::Action),
    #[serde(rename = "Traffic")]
    ReportTraffic,
}

/// Traffic counters of a link, since the start of the sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTrafficCounters {
    /// Link that the traffic belongs to.
    pub link: Link,
    /// Number of delivered packets.
    pub packets: u64,
    /// Number of delivered bytes.
    pub bytes: u64,
    /// Number of packets that were dropped because the link was blocked.
    #[serde(rename = "blocked")]
    pub blocked_packets: u64,
}

/// Message from init to the control process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The namespaces exist, and init accepts commands.
    #[serde(rename = "Entered")]
    SandboxReady,
    /// A command was carried out and verified.
    Done(Vec<Proof>),
    /// A command failed. The value is the reason.
    Failed(String),
    Traffic(Vec<LinkTrafficCounters>),
    Paced(PaceReport),
    /// A process exited without a kill command.
    Exited(UnexpectedExit),
}

/// Maximum number of message bytes in one packet. The kernel's default send buffer (212,992 bytes) limits the size of a
/// packet.
const PART: usize = 64 * 1024;
/// Maximum size of a message in bytes. The largest message contains the state of all links of the largest cluster.
const MAX_MESSAGE: usize = 32 << 20;
const MAX_FDS: usize = 3;
const LAST: u8 = 0;
const MORE: u8 = 1;

pub(crate) fn send<T: Serialize>(socket: &impl AsFd, message: &T, fds: &[RawFd]) -> io::Result<()> {
    let bytes = serde_json::to_vec(message).expect("plain data always becomes JSON");
    if bytes.len() > MAX_MESSAGE {
        return Err(io::Error::other(format!(
            "a message of {n} bytes is too long",
            n = bytes.len()
        )));
    }
    let parts = bytes.chunks(PART);
    let last = parts.len() - 1;
    for (n, part) in parts.enumerate() {
        let more = if n == last { LAST } else { MORE };
        send_packet(socket, more, part, if n == 0 { fds } else { &[] })?;
    }
    Ok(())
}

fn send_packet(socket: &impl AsFd, more: u8, part: &[u8], fds: &[RawFd]) -> io::Result<()> {
    let rights = [ControlMessage::ScmRights(fds)];
    let control: &[ControlMessage] = if fds.is_empty() { &[] } else { &rights };
    let raw = socket.as_fd().as_raw_fd();
    let more = [more];
    let slices = [IoSlice::new(&more), IoSlice::new(part)];
    loop {
        match sendmsg::<UnixAddr>(raw, &slices, control, MsgFlags::MSG_NOSIGNAL, None) {
            Err(Errno::EINTR) => {}
            other => return other.map(drop).map_err(io::Error::from),
        }
    }
}

/// Receives a message. Returns `None` if the other process has ended.
pub(crate) fn receive<T: DeserializeOwned>(socket: &impl AsFd) -> io::Result<Option<(T, Vec<OwnedFd>)>> {
    let mut message = Vec::new();
    let mut fds = Vec::new();
    let mut packet = vec![0; PART + 1];
    loop {
        let Some(length) = receive_packet(socket, &mut packet, &mut fds)? else {
            return Ok(None);
        };
        message.extend_from_slice(&packet[1..length]);
        if packet[0] == LAST {
            return Ok(Some((serde_json::from_slice(&message)?, fds)));
        }
        if message.len() > MAX_MESSAGE {
            return Err(io::Error::other("a message exceeds the maximum length"));
        }
    }
}

fn receive_packet(socket: &impl AsFd, packet: &mut [u8], fds: &mut Vec<OwnedFd>) -> io::Result<Option<usize>> {
    let mut space = nix::cmsg_space!([RawFd; MAX_FDS]);
    loop {
        let mut slices = [IoSliceMut::new(packet)];
        let flags = MsgFlags::MSG_CMSG_CLOEXEC;
        let got = match recvmsg::<UnixAddr>(socket.as_fd().as_raw_fd(), &mut slices, Some(&mut space), flags) {
            Err(Errno::EINTR) => continue,
            Err(Errno::ECONNRESET) => return Ok(None),
            other => other.map_err(io::Error::from)?,
        };
        for message in got.cmsgs().map_err(io::Error::from)? {
            if let ControlMessageOwned::ScmRights(raw) = message {
                // SAFETY: the kernel has just created these descriptors, and they have no other owner.
                fds.extend(raw.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
            }
        }
        // Each packet has at least one byte, so a read of zero bytes means that the other process has ended.
        return Ok((got.bytes > 0).then_some(got.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
    use std::io::{Read, Write};

    fn pair() -> (OwnedFd, OwnedFd) {
        socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC).unwrap()
    }

    #[test]
    fn messages_keep_their_bounds_and_bring_their_descriptors() {
        let (a, b) = pair();
        let (mut reader, writer) = io::pipe().unwrap();
        send(&a, &SandboxCommand::Block(Vec::new()), &[writer.as_raw_fd()]).unwrap();
        send(&a, &SandboxCommand::ReportTraffic, &[]).unwrap();
        drop(writer);
        let (first, fds) = receive::<SandboxCommand>(&b).unwrap().unwrap();
        assert!(matches!(first, SandboxCommand::Block(links) if links.is_empty()));
        let [fd] = <[OwnedFd; 1]>::try_from(fds).unwrap();
        std::fs::File::from(fd).write_all(b"hi").unwrap();
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!(text, "hi");
        assert!(
            matches!(receive::<SandboxCommand>(&b).unwrap().unwrap(), (SandboxCommand::ReportTraffic,
                fds) if fds.is_empty())
        );
    }

    #[test]
    fn the_end_of_the_other_side_is_seen() {
        let (a, b) = pair();
        drop(a);
        assert!(receive::<SandboxCommand>(&b).unwrap().is_none());
    }

    #[test]
    fn a_long_message_takes_several_packets() {
        let (a, b) = pair();
        for length in [0, PART - 13, PART - 12, PART - 11, PART, 3 * PART, 2_000_000] {
            let text = "x".repeat(length);
            let sent = Report::Failed(text.clone());
            let got = std::thread::scope(|scope| {
                scope.spawn(|| send(&a, &sent, &[]).unwrap());
                receive::<Report>(&b).unwrap().unwrap().0
            });
            assert!(matches!(got, Report::Failed(got) if got == text), "{length}");
        }
    }

    #[test]
    fn what_is_too_long_is_refused() {
        let (a, _b) = pair();
        let error = send(&a, &Report::Failed("x".repeat(MAX_MESSAGE)), &[]).unwrap_err();
        assert!(error.to_string().contains("too long"), "{error}");
    }
}
