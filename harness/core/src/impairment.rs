//! Parameters of the faults `connection`, `dns`, `cpu`, `corrupt` and `command`, of the faults of requests and
//! locks, and of rejecting partitions.
//!
//! One host injects, verifies and removes such a fault without the help of other hosts. All these faults therefore
//! share the actions [`crate::Action::Impair`] and [`crate::Action::Repair`].
mod connection_keys;
mod requests;
mod stored;

pub use requests::{Answer, FailingRequests};

use crate::fault::FaultKind;
use crate::link::LinkSet;
use crate::messages::{MessageFate, MessageFault};
use crate::name::Name;
use crate::named::named_enum;
use crate::point::Point;
use crate::steps::{RequestInterception, StepFault};
use crate::time::{self, Nanos, format_exact};
use crate::writes::WriteFault;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A change to one host, which lasts until the host is repaired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", rename_all = "kebab-case")]
pub enum Impairment {
    /// Single TCP connections of the host fail.
    Connection(ConnectionFault),
    /// The sender of a packet on these links gets an error.
    Reject(LinkSet),
    /// The host cannot resolve names.
    Dns(DnsFailure),
    /// The processes of the host run only for a share of the time.
    Cpu(CpuLimit),
    /// The processes of the host are killed, and one of its files is damaged.
    Corrupt(Corruption),
    /// Commands of the user inject, verify and heal the fault.
    Command(FaultCommands),
    /// One system call waits or fails.
    Point(Point),
    /// The lock server ends the lock of the host.
    Revoke,
    /// The next write of the host, or its answer, is caught.
    Write(WriteFault),
    /// The next request of a step, or its answer, is caught.
    Step(StepFault),
    /// One message between the host and a peer is caught.
    Message(MessageFault),
}

impl Impairment {
    /// Returns the kind of fault that causes this impairment.
    pub fn kind(&self) -> FaultKind {
        match self {
            Impairment::Connection(_) => FaultKind::Connection,
            Impairment::Reject(_) => FaultKind::Partition,
            Impairment::Dns(_) => FaultKind::Dns,
            Impairment::Cpu(_) => FaultKind::Cpu,
            Impairment::Corrupt(_) => FaultKind::Corrupt,
            Impairment::Command(_) => FaultKind::Command,
            Impairment::Point(_) => FaultKind::Point,
            Impairment::Revoke => FaultKind::Revoke,
            Impairment::Write(WriteFault::Late) => FaultKind::LateWrite,
            Impairment::Write(WriteFault::LostAnswer) => FaultKind::LostAnswer,
            Impairment::Step(fault) => fault.disturbance.kind(),
            Impairment::Message(fault) if fault.fate == MessageFate::Lost => FaultKind::StepIsUnanswered,
            Impairment::Message(_) => FaultKind::RequestIsLate,
        }
    }

    /// Returns what a host does for a fault that catches one request.
    pub fn interception(&self) -> Option<RequestInterception> {
        match self {
            Impairment::Write(fault) => Some((*fault).into()),
            Impairment::Step(fault) => Some(fault.into()),
            _ => None,
        }
    }

    /// Returns `true` if the impairment affects only packets, and not the processes or the files of the host.
    pub fn is_of_network(&self) -> bool {
        matches!(
            self.kind().family(),
            FaultKind::Connection | FaultKind::Partition | FaultKind::Dns
        )
    }
}

named_enum! {
    /// Way in which a TCP connection fails.
    #[derive(Default)]
    pub enum ConnectionMode: "mode of a connection fault" {
        /// Both ends get an error.
        #[default]
        Reset = "reset",
        /// The packets of the connection are dropped in both directions.
        Blackhole = "blackhole",
        /// The packets of the accepting end are dropped. The healing resets the connection.
        DropReply = "drop-reply",
        /// The packets wait in a queue. The healing delivers them in their order.
        Hold = "hold",
    }
}

named_enum! {
    /// Selects among the connections that match the peer and the port.
    #[derive(Default)]
    pub enum WhichConnection: "selection of connections" {
        /// The connection that was opened first.
        #[default]
        Oldest = "oldest",
        /// The connection that was opened last.
        Newest = "newest",
        /// One connection at random.
        Random = "random",
        /// Each connection that is open at the time of the injection.
        All = "all",
    }
}

/// Selects TCP connections between a host and other hosts of the run, and says how they fail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    try_from = "connection_keys::ConnectionKeys",
    into = "connection_keys::ConnectionKeys"
)]
pub struct ConnectionFault {
    /// Way in which the connections fail.
    pub mode: ConnectionMode,
    /// Host at the other end. `None` stands for any host of the run.
    pub peer: Option<Name>,
    /// Port of either end. `None` stands for any port.
    pub port: Option<u16>,
    /// Selection among the matching connections.
    pub which: WhichConnection,
    /// With the key `answer`: the requests that fail. `mode` and `which` then have no meaning.
    pub requests: Option<Box<FailingRequests>>,
}

impl ConnectionFault {
    /// Returns the requests that fail, if the fault has the key `answer`.
    pub fn failing_requests(&self) -> Option<&FailingRequests> {
        self.requests.as_deref()
    }
}

/// Formats the selection, for example `the oldest connection with s1 on port 5432`.
impl fmt::Display for ConnectionFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(requests) = self.failing_requests() {
            return requests.fmt(f);
        }
        match self.which {
            WhichConnection::All => f.write_str("all connections")?,
            WhichConnection::Random => f.write_str("a random connection")?,
            which => write!(f, "the {} connection", which.name())?,
        }
        self.peer.map_or(Ok(()), |peer| write!(f, " with {peer}"))?;
        self.port.map_or(Ok(()), |port| write!(f, " on port {port}"))
    }
}

named_enum! {
    /// Way in which the resolution of names fails.
    #[derive(Default)]
    pub enum DnsFailure: "dns failure" {
        /// Each query fails at once.
        #[default]
        Fail = "fail",
        /// No answer arrives.
        Timeout = "timeout",
    }
}

/// Share of the time in which the processes of a host run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Cpu"))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct CpuLimit {
    /// Share of each period in which the processes run, from 1 to 90; a quota in `compose` and with `units`.
    #[cfg_attr(feature = "schema", schemars(extend("minimum" = 1, "maximum" = 90)))]
    pub percent: u32,
    /// Length of one period, from 20 ms to 1 s; ignored for containers with `cpus`.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub period: Nanos,
}

impl Default for CpuLimit {
    fn default() -> CpuLimit {
        CpuLimit {
            percent: 10,
            period: Nanos::millis(100),
        }
    }
}

impl CpuLimit {
    /// Returns an error if a field is outside its supported range.
    pub fn check_ranges(&self) -> Result<(), String> {
        if !(1..=90).contains(&self.percent) {
            return Err(format!("invalid cpu.percent {}: expected 1 to 90", self.percent));
        }
        if !(Nanos::millis(20)..=Nanos::secs(1)).contains(&self.period) {
            return Err(format!("invalid cpu.period {}: expected 20ms to 1s", self.period));
        }
        Ok(())
    }
}

impl fmt::Display for CpuLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}% of each {}", self.percent, format_exact(self.period))
    }
}

named_enum! {
    /// Way in which a file is damaged.
    #[derive(Default)]
    pub enum FileDamage: "mode of a corruption" {
        /// The file loses its last bytes.
        #[default]
        Truncate = "truncate",
        /// One bit of the file changes.
        FlipBit = "flip-bit",
        /// The file gets the content that it had a short time before the kill.
        OldCopy = "old-copy",
        /// The host loses all that its programs have created in their working directory.
        Wipe = "wipe",
    }
}

/// Selects a file of a host, and says how it is damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Corrupt"))]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Corruption {
    /// `truncate`, `flip-bit`, `old-copy` or `wipe`; see [corruption](faults.md).
    pub mode: FileDamage,
    /// Not for `wipe`: path below the working directory, where `*` matches any text; the last changed visible file with
    /// data and below 256 MB is damaged. Default: `"*"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// `truncate`: bytes that the file loses, besides trailing zeros. Default: random, up to 4096.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("minimum" = 1)))]
    pub bytes: Option<u64>,
    /// `old-copy`: time from the copy to the kill, at most 3 s. Default: `"1s"`.
    #[serde(skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub age: Option<Nanos>,
}

impl Corruption {
    /// Default value of `age`.
    pub const DEFAULT_AGE: Nanos = Nanos::secs(1);
    /// Largest value of `age`. No other action starts during this time.
    pub const MAX_AGE: Nanos = Nanos::secs(3);

    /// Returns an error if a field is outside its supported range, or does not belong to the mode.
    pub fn check_ranges(&self) -> Result<(), String> {
        let leaves_folder = |file: &String| file.is_empty() || file.starts_with('/') || file.contains("..");
        let problem = if self.file.as_ref().is_some_and(leaves_folder) {
            "corrupt.file must be a path below the working directory of the host, for example \"*.wal\"".to_string()
        } else if self.bytes.is_some() && self.mode != FileDamage::Truncate {
            "corrupt.bytes needs mode = \"truncate\"".to_string()
        } else if self.file.is_some() && self.mode == FileDamage::Wipe {
            "the mode wipe takes all data: remove corrupt.file".to_string()
        } else if self.bytes == Some(0) {
            "corrupt.bytes must be at least 1".to_string()
        } else if self.age.is_some() && self.mode != FileDamage::OldCopy {
            "corrupt.age needs mode = \"old-copy\"".to_string()
        } else if self.age > Some(Corruption::MAX_AGE) {
            format!("corrupt.age is at most {}", format_exact(Corruption::MAX_AGE))
        } else {
            return Ok(());
        };
        Err(problem)
    }
}

/// Shell commands of a fault that the user defines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct FaultCommands {
    /// Shell command that injects the fault.
    pub inject: String,
    /// Shell command that succeeds exactly while the fault is in effect.
    pub verify: String,
    /// Shell command that heals the fault.
    pub heal: String,
}
