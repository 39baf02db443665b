//! Protocol between the runner and the agent of a remote host. The sandbox of `local` has the same frames, services
//! and answers, but passes descriptors in place of streams.
//!
//! The runner and the agent exchange frames over one connection. A frame consists of a length (4 bytes, little-endian),
//! a kind (1 byte) and a body. The length includes the kind and the body. The body is either a JSON message or a chunk
//! of a stream. A chunk starts with the number of its stream (4 bytes). The runner can send several commands without
//! waiting for answers. The agent carries out commands in order and answers each command with exactly one
//! [`FromHost::Done`].
//!
//! **Flow control.** A process with much output must not delay other messages or fill up memory. The sender of a stream
//! may therefore send only a limited number of bytes, called its *credit*. The initial credit is
//! [`STREAM_WINDOW_BYTES`]. When the credit is used up, the sender waits for more credit from the receiver.
//!
//! **Heartbeats.** The runner sends a heartbeat at least every second, and the agent answers each heartbeat. If the
//! agent receives no message within [`RunnerHello::heartbeat_timeout`], the agent heals its host. If the runner
//! receives no message for some time, it reports the host as lost.
use crate::clock::pace::PaceReport;
use crate::executor::{HostCommand, Service};
use crate::isolation::ProcessIsolation;
use crate::network::tap::Finding;
use crate::processes::UnexpectedExit;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_core::FaultBypass;
use splitbrain_core::environment::WriteBack;
use splitbrain_core::system::Stdio;
use splitbrain_core::{Name, Nanos, Proof, TrafficShape};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::path::PathBuf;

pub use crate::network::{ProbeArrival, ProbeBurst};

/// Protocol version. The agent and the runner must have the same version.
pub const VERSION: u32 = 1;
/// Maximum time between [`ToHost::Hello`] and its answer. Before it answers, the agent tests which faults the kernel
/// supports. These tests are slow on an emulated machine.
pub const HANDSHAKE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(90);
/// Flow control window: how many bytes the sender of a stream may send before it needs more credit from the receiver.
pub const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// Maximum size of a frame's body, in bytes.
pub const MAX_FRAME_BODY_BYTES: usize = 16 << 20;
/// Maximum number of stream bytes in one frame.
pub const MAX_DATA_BYTES: usize = 64 * 1024;

/// File beside the working directories with the addresses and the names of all hosts, as in `/etc/hosts`.
pub const NAMES_FILE: &str = ".names";

/// Message of the agent before its first answer to [`AgentCommand::Peers`]. An agent with units repeats it after each
/// change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MachineNotice {
    /// Name by which the machine calls itself.
    pub hostname: String,
    /// Addresses that its interfaces have now.
    pub addresses: Vec<InterfaceAddress>,
}

/// Argument of an agent that attaches to systemd units, as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnitSettings {
    /// Names of the units that run the tested program.
    pub units: Vec<String>,
    /// Whether systemd may restart a unit that was killed on its own.
    pub systemd_restarts: bool,
}

/// First message from the runner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunnerHello {
    /// Protocol version of the runner ([`VERSION`]).
    pub version: u32,
    /// Id of the run. The agent marks all its rules, files and processes with this id.
    pub run_id: String,
    /// Name of this machine in the run.
    pub host: Name,
    /// If the agent receives no message from the runner for this time, the agent heals its host and exits.
    pub heartbeat_timeout: Nanos,
    /// Seed for random decisions on this host.
    pub seed: u64,
    /// For tests of the harness: the agent does not inject faults of this kind.
    pub fault_bypass: Option<FaultBypass>,
    /// Time after which an unsynced write counts as written to disk, and so survives a power cut.
    pub write_back: WriteBack,
    /// Isolation of the processes that the agent starts.
    pub isolation: ProcessIsolation,
}

/// First message from the agent, with a description of its machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AgentHello {
    /// Protocol version of the agent ([`VERSION`]).
    pub version: u32,
    /// Addresses of the machine, except loopback addresses.
    pub addresses: Vec<InterfaceAddress>,
    /// Boot id of the machine's kernel. Machines with the same boot id share a clock.
    pub boot_id: String,
    /// Folder for the files of the processes and for the ledger (the list of changes that must be undone).
    pub dir: PathBuf,
    /// Path of the splitbrain program on the machine.
    pub program: PathBuf,
    /// Capabilities (`iptables`, `netem`, `nfqueue`, `vdso`, `host-clock`, `fuse`) that the machine lacks, each with
    /// advice on how to add it.
    pub missing_capabilities: BTreeMap<String, String>,
}

/// An address of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InterfaceAddress {
    /// Name of the network interface, for example `eth0`.
    pub interface: String,
    /// IP address.
    pub ip: IpAddr,
    /// Length of the network prefix, for example 24 for `/24`.
    pub prefix_length: u8,
}

/// Messages from the runner to the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToHost {
    /// First message of a connection.
    Hello(RunnerHello),
    /// Heartbeat from the runner.
    Heartbeat {
        /// Sequence number of the heartbeat. The agent's answer contains the same number.
        n: u64,
    },
    /// Command for the agent. The command starts after all earlier commands have completed.
    Execute {
        /// Id of the command. The agent's answer contains the same id.
        id: u64,
        /// Command that the agent must carry out.
        command: AgentCommand,
    },
    /// Message that allows the agent to send more bytes of a stream.
    StreamCredit {
        /// Stream number.
        stream: u32,
        /// Number of additional bytes that may be sent.
        bytes: u32,
    },
    /// The runner has closed its end of a stream.
    Close {
        /// Stream number.
        stream: u32,
    },
}

/// Messages from the agent to the runner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromHost {
    /// Answer to [`ToHost::Hello`].
    Hello(AgentHello),
    /// The host cannot be used, for example because another run uses the host. The value explains the reason. The agent
    /// exits after this message.
    Refused(String),
    /// Answer to a heartbeat.
    Heartbeat {
        /// Sequence number of the heartbeat that is answered.
        n: u64,
        /// Time of the host's `CLOCK_MONOTONIC_RAW`, which clock faults do not change.
        raw: Nanos,
    },
    /// Answer to a command. The agent sends this answer after it has carried out and verified the command.
    Done {
        /// Id of the command.
        id: u64,
        /// Result of the command, or the reason why the command failed.
        result: Result<Reply, String>,
    },
    /// The agent has sent all output of a stream.
    Closed {
        /// Stream number.
        stream: u32,
    },
    /// Message that allows the runner to send more bytes of a stream.
    StreamCredit {
        /// Stream number.
        stream: u32,
        /// Number of additional bytes that may be sent.
        bytes: u32,
    },
    /// A process has exited unexpectedly.
    Exited(UnexpectedExit),
    /// The tap of this host has a finding. There is no flow control, because a tap limits its findings.
    Found(Name, Box<Finding>),
    /// The name or the addresses of the machine.
    Notice(MachineNotice),
}

/// Commands to the agent of a host. All commands except [`AgentCommand::WriteFilePart`] are idempotent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum AgentCommand {
    /// Set the addresses of all other hosts. The runner sends this command first, and after each change.
    Peers(BTreeMap<Name, Vec<IpAddr>>),
    /// Write a part of a file.
    WriteFilePart(FilePart),
    /// Start a process.
    Spawn(SpawnRequest),
    /// Carry out a process, clock or disk action.
    Host(HostCommand),
    /// Ask for a service.
    Serve(Service),
    /// Drop packets from these hosts.
    Block(Vec<Name>),
    /// Accept packets from these hosts again.
    Unblock(Vec<Name>),
    /// Set the link faults (delay, loss and others) for packets to these hosts, with netem.
    ShapeTrafficTo(Vec<Name>, TrafficShape),
    /// Set the link faults (delay, loss and others) for packets from these hosts, with a netfilter queue.
    ShapeTrafficFrom(Vec<Name>, TrafficShape),
    /// Check that the firewall rules and qdiscs of all link faults are still in place.
    VerifyRules,
    /// Send probes (test packets) to other hosts.
    SendProbes(Vec<ProbeBurst>),
    /// Report the probes that arrived since the last report, and the number of dropped packets.
    ReportProbes,
    /// Undo all faults and kill all processes. This is the last command of a run.
    Heal,
}

impl From<HostCommand> for AgentCommand {
    fn from(command: HostCommand) -> AgentCommand {
        AgentCommand::Host(command)
    }
}

/// A part of a file that the agent writes on its host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FilePart {
    /// Directory into which the agent writes the file.
    pub dir: PathBuf,
    /// Whether `dir` is the mount point of a FUSE disk that injects faults ([`crate::disk`]).
    pub use_fault_disk: bool,
    /// File name in the directory `dir`.
    pub name: String,
    /// Whether the file is executable.
    pub executable: bool,
    /// Whether the part is appended to the existing file.
    pub append: bool,
    /// Content of the part, in base64.
    pub content: String,
}

/// A process to start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SpawnRequest {
    /// Name of the process, unique on its host.
    pub process: String,
    /// Incarnation of the host: 1 after the first start of its processes, 2 after the first restart.
    pub incarnation: u32,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Environment variables of the process, in addition to the agent's fixed variables.
    pub env: Vec<(String, String)>,
    /// Working directory. The directory is created if missing.
    pub dir: PathBuf,
    /// Whether the working directory is a mounted disk with fault injection ([`crate::disk`]).
    #[serde(default)]
    pub use_fault_disk: bool,
    /// Selects where the standard streams of the process are connected.
    pub stdio: SpawnStdio,
    /// Stream number of standard input. Standard output has the number `stream + 1`, and standard error has
    /// `stream + 2`. Stream numbers are never reused.
    pub stream: u32,
}

/// Selects where the standard streams of a process are connected, like [`Stdio`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpawnStdio {
    /// The runner communicates with the process through standard input and standard output. Standard error is written
    /// to a log.
    Protocol,
    /// Standard output and standard error are written to the same log.
    Log,
}

impl From<Stdio> for SpawnStdio {
    fn from(stdio: Stdio) -> SpawnStdio {
        match stdio {
            Stdio::Protocol => SpawnStdio::Protocol,
            Stdio::Log => SpawnStdio::Log,
        }
    }
}

/// Result of a command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Reply {
    /// Observations that show that the command took effect on this host.
    pub proofs: Vec<Proof>,
    /// Serial number and send time of each probe. Used only in the answer to [`AgentCommand::SendProbes`].
    pub sent_probes: Vec<(u64, Nanos)>,
    /// Probes that arrived. A duplicated probe is listed twice. Used only in the answer to
    /// [`AgentCommand::ReportProbes`].
    pub arrived_probes: Vec<ProbeArrival>,
    /// Number of packets from each blocked peer that were dropped since the peer was blocked. Used only in the answer
    /// to [`AgentCommand::ReportProbes`].
    pub dropped_packets: BTreeMap<Name, u64>,
    /// Number of corrupted packets that the host has received since boot. Used only in the answer to
    /// [`AgentCommand::ReportProbes`].
    pub damaged_packets: u64,
    /// The answer to [`Service::Pace`].
    pub pace: Option<PaceReport>,
}

impl From<Option<PaceReport>> for Reply {
    fn from(pace: Option<PaceReport>) -> Reply {
        Reply {
            pace,
            ..Reply::default()
        }
    }
}

impl From<Vec<Proof>> for Reply {
    fn from(proofs: Vec<Proof>) -> Reply {
        Reply {
            proofs,
            ..Reply::default()
        }
    }
}

/// A JSON message or a part of a stream.
#[derive(Debug, PartialEq)]
pub enum Frame<T> {
    /// A JSON message.
    Message(T),
    /// Stream number and stream data.
    Data(u32, Vec<u8>),
}

const MESSAGE: u8 = 0;
const DATA: u8 = 1;

/// Writes a message with a single call of `write_all`, so that the messages of several threads are not mixed.
pub fn send<T: Serialize>(stream: &mut impl Write, message: &T) -> io::Result<()> {
    let mut frame = vec![0, 0, 0, 0, MESSAGE];
    serde_json::to_writer(&mut frame, message)?;
    finish(stream, frame)
}

/// Writes a frame with stream data. `bytes` has at most [`MAX_DATA_BYTES`] bytes.
pub fn send_data(stream: &mut impl Write, number: u32, bytes: &[u8]) -> io::Result<()> {
    assert!(bytes.len() <= MAX_DATA_BYTES, "the data is too long for one frame");
    let mut frame = vec![0, 0, 0, 0, DATA];
    frame.extend_from_slice(&number.to_le_bytes());
    frame.extend_from_slice(bytes);
    finish(stream, frame)
}

fn finish(stream: &mut impl Write, mut frame: Vec<u8>) -> io::Result<()> {
    let length = frame.len() - 4;
    if length > MAX_FRAME_BODY_BYTES {
        return Err(io::Error::other(format!("a frame of {length} bytes is too long")));
    }
    frame[..4].copy_from_slice(
        &u32::try_from(length)
            .expect("a frame is smaller than 4 GiB")
            .to_le_bytes(),
    );
    stream.write_all(&frame)?;
    stream.flush()
}

/// Reads a frame. Returns `None` at the end of the stream. An incomplete last frame is ignored.
pub fn receive<T: DeserializeOwned>(stream: &mut impl Read) -> io::Result<Option<Frame<T>>> {
    let mut length = [0; 4];
    if !filled(stream, &mut length)? {
        return Ok(None);
    }
    let length = u32::from_le_bytes(length) as usize;
    if !(1..=MAX_FRAME_BODY_BYTES).contains(&length) {
        return Err(io::Error::other(format!("invalid frame length: {length} bytes")));
    }
    let mut body = vec![0; length];
    if !filled(stream, &mut body)? {
        return Ok(None);
    }
    match (body[0], body[1..].split_first_chunk::<4>()) {
        (MESSAGE, _) => Ok(Some(Frame::Message(serde_json::from_slice(&body[1..])?))),
        (DATA, Some((number, bytes))) => Ok(Some(Frame::Data(u32::from_le_bytes(*number), bytes.to_vec()))),
        (kind, _) => Err(io::Error::other(format!("unknown frame kind {kind}"))),
    }
}

fn filled(stream: &mut impl Read, buffer: &mut [u8]) -> io::Result<bool> {
    match stream.read_exact(buffer) {
        Ok(()) => Ok(true),
        Err(e) if matches!(e.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => Ok(false),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_come_as_they_were_sent() {
        let mut bytes = Vec::new();
        send(&mut bytes, &ToHost::Heartbeat { n: 7 }).unwrap();
        send_data(&mut bytes, 3, b"hello").unwrap();
        send_data(&mut bytes, 4, b"").unwrap();
        let mut stream = &bytes[..];
        let first = receive::<ToHost>(&mut stream).unwrap().unwrap();
        assert!(matches!(first, Frame::Message(ToHost::Heartbeat { n: 7 })));
        let second = receive::<ToHost>(&mut stream).unwrap().unwrap();
        assert!(matches!(second, Frame::Data(3, bytes) if bytes == b"hello"));
        let third = receive::<ToHost>(&mut stream).unwrap().unwrap();
        assert!(matches!(third, Frame::Data(4, bytes) if bytes.is_empty()));
        assert!(receive::<ToHost>(&mut stream).unwrap().is_none());
        for cut in 1..bytes.len() {
            let mut stream = &bytes[..cut];
            while let Ok(Some(_)) = receive::<ToHost>(&mut stream) {}
        }
    }

    #[test]
    fn what_is_no_frame_is_refused() {
        for bad in [&b"Last login: Friday\n"[..], &[0, 0, 0, 0], &[1, 0, 0, 0, 9]] {
            assert!(receive::<ToHost>(&mut &bad[..]).is_err());
        }
    }
}
