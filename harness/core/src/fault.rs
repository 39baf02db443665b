//! Names of fault kinds, partition shapes and targets.
//!
//! The nemesis defines how each kind of fault is selected, injected and healed (`nemesis/src/faults`).
use crate::host::HostRole;
use crate::mistyped;
use crate::name::Name;
use crate::named::named_enum;
use crate::trigger::Trigger;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

named_enum! {
    /// A kind of fault.
    #[serde(try_from = "String")]
    pub enum FaultKind: "fault" {
        /// Hosts cannot reach each other.
        Partition = "partition",
        /// Processes end, as after SIGKILL, and start again later.
        Kill = "kill",
        /// Processes stop, as after SIGSTOP, and continue later.
        Pause = "pause",
        /// Links delay, lose, duplicate, reorder, corrupt or throttle packets.
        Packet = "packet",
        /// The clocks of a host show a wrong time or run at a wrong rate.
        Clock = "clock",
        /// Disks are full, slow or failing, or a power cut loses unsynced writes.
        Disk = "disk",
        /// A server is removed from the cluster, and is replaced by a server with an empty disk.
        Membership = "membership",
        /// The leader is asked to give up its leadership.
        Resign = "resign",
        /// Processes get SIGTERM, are killed after a grace period, and start again later.
        Terminate = "terminate",
        /// Single TCP connections are reset, go silent, lose replies or hold back data.
        Connection = "connection",
        /// Names do not resolve.
        Dns = "dns",
        /// Processes run only for a share of the time.
        Cpu = "cpu",
        /// A file is damaged while its host is down.
        Corrupt = "corrupt",
        /// Commands of the user inject, verify and heal a fault.
        Command = "command",
        /// One system call of a process waits or fails.
        Point = "point",
        /// Chosen requests of a host get an error.
        Requests = "requests",
        /// The lock server ends the lock of a healthy leader.
        Revoke = "revoke",
        /// A write arrives after those of a successor.
        LateWrite = "late-write",
        /// The answer to an accepted write is lost.
        LostAnswer = "lost-answer",
        /// A replica dies just before a request.
        CrashAtStep = "crash-at-step",
        /// One request waits while the others go on.
        RequestIsLate = "request-is-late",
        /// A request takes effect, and its answer waits.
        AnswerIsLate = "answer-is-late",
        /// A request takes effect, and its connection breaks.
        StepIsUnanswered = "step-is-unanswered",
    }
}

struct Texts {
    noun: &'static str,
    action: &'static str,
    description: &'static str,
}

impl FaultKind {
    /// Returns the basic kinds of fault, which each environment injects without the help of the tested system. The
    /// list is the same in all releases, so that a seed draws the same faults from it.
    pub fn injected_by_environment() -> impl Iterator<Item = FaultKind> {
        use FaultKind::{Clock, Disk, Kill, Packet, Partition, Pause};
        [Partition, Kill, Pause, Packet, Clock, Disk].into_iter()
    }

    /// Returns the kind that stands for this one in promises, in the figures of a run and in the support of an
    /// environment. The faults of requests and locks count as connection faults.
    pub const fn family(self) -> FaultKind {
        use FaultKind::*;
        match self {
            Requests | Revoke | LateWrite | LostAnswer => Connection,
            CrashAtStep | RequestIsLate | AnswerIsLate | StepIsUnanswered => Connection,
            own => own,
        }
    }

    /// Returns the kinds that are their own [family](FaultKind::family). The faults that a seed draws depend on their
    /// order.
    pub fn families() -> impl Iterator<Item = FaultKind> + Clone {
        FaultKind::ALL.into_iter().filter(|kind| kind.family() == *kind)
    }

    /// Returns this kind for the list of the random faults.
    ///
    /// # Errors
    /// Returns an error if only a script can have such a fault.
    pub fn at_random(self) -> Result<FaultKind, String> {
        match self.family() == self {
            true => Ok(self),
            false => Err(format!(
                "a {} cannot be random: add a script entry with fault = \"{}\"",
                self.display_name(),
                self.name()
            )),
        }
    }

    /// Returns all families of faults that need no help of the tested system.
    pub fn without_operation() -> impl Iterator<Item = FaultKind> {
        FaultKind::families().filter(|kind| kind.needed_operation().is_none())
    }

    /// Returns `true` if a fault of this kind can have the effects of `other`. A promise that excludes `other` then
    /// excludes this kind too.
    pub fn counts_as(self, other: FaultKind) -> bool {
        use FaultKind::{Command, Connection, Corrupt, Cpu, Disk, Dns, Kill, Packet, Partition, Pause, Terminate};
        match (self.family(), other) {
            (Terminate, Kill) | (Connection | Dns, Partition | Packet) | (Cpu, Pause) | (Corrupt, Kill | Disk) => true,
            (FaultKind::Point, Pause | Disk | Partition) => true,
            (Command, other) => other != Corrupt,
            (family, other) => family == other,
        }
    }

    /// Returns the operation that the tested system must support for this kind of fault, for example `resign`.
    pub const fn needed_operation(self) -> Option<&'static str> {
        match self {
            FaultKind::Membership => Some("reconfigure"),
            FaultKind::Resign => Some("resign"),
            _ => None,
        }
    }

    const fn texts(self) -> Texts {
        let (noun, action, description) = match self {
            FaultKind::Partition => (
                "partition",
                "block",
                "hosts cannot reach each other: packets are dropped, per direction",
            ),
            FaultKind::Kill => (
                "kill",
                "kill",
                "the processes of a host end as by SIGKILL and start again from their disks",
            ),
            FaultKind::Pause => (
                "pause",
                "pause",
                "the processes of a host stop as by SIGSTOP and continue later with their old state",
            ),
            FaultKind::Packet => (
                "packet fault",
                "shape",
                "links delay, lose, duplicate, reorder, corrupt or throttle packets",
            ),
            FaultKind::Clock => (
                "clock fault",
                "clock",
                "the clocks that the processes of a host read jump, strobe or drift",
            ),
            FaultKind::Disk => (
                "disk fault",
                "disk",
                "disks are full, sync slowly or fail to sync, or a power cut loses unsynced writes",
            ),
            FaultKind::Terminate => (
                "termination",
                "terminate",
                "the tested processes of a host get SIGTERM, are killed after a grace period, and start again",
            ),
            FaultKind::Connection => (
                "connection fault",
                "connection",
                "single TCP connections are reset, go silent, lose replies or hold back data",
            ),
            FaultKind::Dns => ("dns fault", "dns", "the DNS queries of a host fail or time out"),
            FaultKind::Cpu => (
                "cpu fault",
                "cpu",
                "the processes of a host run only for a share of the time, as under a CPU limit",
            ),
            FaultKind::Corrupt => (
                "corruption",
                "corrupt",
                "while a host is down, a file loses its tail, has a bit flipped or returns to an older copy, or all \
                 files are lost",
            ),
            FaultKind::Command => (
                "command fault",
                "command",
                "your own commands inject, verify and heal a fault on a host; only in a script",
            ),
            FaultKind::Point => (
                "point fault",
                "point",
                "one sync, rename, write, accept or connect waits or fails; another fault can start while it waits",
            ),
            FaultKind::Membership => (
                "membership change",
                "reconfigure",
                "a server is removed from the cluster, and is later replaced by a server with an empty disk",
            ),
            FaultKind::Resign => (
                "resignation",
                "resign",
                "the leader transfers its leadership, or releases its lock",
            ),
            FaultKind::Requests => (
                "request fault",
                "connection",
                "chosen requests get an HTTP error, or writes are refused as read-only; only in a script",
            ),
            FaultKind::Revoke => (
                "revocation",
                "connection",
                "the lock server ends the lock of a healthy leader; only in a script",
            ),
            FaultKind::LateWrite => (
                "late write",
                "connection",
                "a write waits in the network until a successor has written; only in a script",
            ),
            FaultKind::LostAnswer => (
                "lost answer",
                "connection",
                "a write is accepted, but its sender gets no answer; only in a script",
            ),
            FaultKind::CrashAtStep => (
                "crash at a step",
                "connection",
                "a replica dies just before the request of a step; only in a script",
            ),
            FaultKind::RequestIsLate => (
                "late request",
                "connection",
                "the request of a step waits while the other replicas go on; only in a script",
            ),
            FaultKind::AnswerIsLate => (
                "late answer",
                "connection",
                "the request of a step takes effect, and its answer waits; only in a script",
            ),
            FaultKind::StepIsUnanswered => (
                "unanswered step",
                "connection",
                "the request of a step takes effect, and its connection breaks; only in a script",
            ),
        };
        Texts {
            noun,
            action,
            description,
        }
    }

    /// Name of the kind of fault for messages, for example `kill` or `packet fault`.
    pub const fn display_name(self) -> &'static str {
        self.texts().noun
    }

    /// Description of the kind of fault for the output of `list faults`.
    pub const fn describe(self) -> &'static str {
        self.texts().description
    }
}

named_enum! {
    /// Shape of a partition, which determines the blocked links.
    pub enum PartitionShape: "partition shape" {
        /// The targets are separated from all other hosts.
        IsolateOne = "isolate-one",
        /// The hosts are separated into two halves.
        Halves = "halves",
        /// A random minority is separated from the majority.
        MinorityMajority = "minority-majority",
        /// Two halves of the hosts cannot reach each other, but one host (the bridge) reaches both halves.
        Bridge = "bridge",
        /// Each host reaches a majority, and no two hosts reach the same majority.
        MajoritiesRing = "majorities-ring",
        /// The targets can receive but not send, or they can send but not receive.
        OneWay = "one-way",
        /// All packets from one host to another host are dropped.
        SingleLink = "single-link",
        /// The targeted candidates cannot reach the servers.
        CandidatesFromServers = "candidates-from-servers",
        /// The leader cannot reach the storage.
        LeaderFromStorage = "leader-from-storage",
        /// The leader cannot reach the system's servers, but still reaches the storage.
        LeaderFromServers = "leader-from-servers",
    }
}

/// Hosts that a fault affects. The text forms are `one`, `minority`, `majority`, `all`, `leader`, `non-leader`,
/// `old-leader`, `voter`, `event-host`, `raft-leader`, `follower`, `server-of-leader`, `role:server`,
/// `host:n1`, `process:patroni@n1`, `leader:KEY`, `standby` and `standbys`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// A random host.
    One,
    /// A random minority: at least one host and fewer than half of the hosts.
    Minority,
    /// A random majority: more than half of the hosts.
    Majority,
    /// All hosts except the storage.
    All,
    /// The current leader. The nemesis queries the candidates just before the fault to determine the leader.
    Leader,
    /// A random host that is not the leader. The nemesis queries the candidates just before the fault to determine the
    /// leader.
    NonLeader,
    /// The host that most recently lost its leadership, or was replaced by a new leader.
    OldLeader,
    /// The host that most recently granted a vote.
    Voter,
    /// The host of the event that has triggered the fault.
    EventHost,
    /// The server that most recently led the server cluster, for example the Raft leader of etcd. If the run tests the
    /// election among the servers themselves, this server is the leader under test.
    RaftLeader,
    /// A random server that is not the [`Target::RaftLeader`].
    Follower,
    /// The server that holds the session or the lease of the most recently elected leader.
    ServerOfLeader,
    /// All hosts with this role.
    Role(HostRole),
    /// The host with this name.
    Host(Name),
    /// One process of a host. The fields are the name of the process and the name of the host. `None` selects the host
    /// of the current leader (`process:patroni@leader`).
    Process(Name, Option<Name>),
    /// A random host that could lead, but does not.
    Standby,
    /// All hosts that could lead, but do not.
    Standbys,
    /// The host that leads this key.
    LeaderOf(String),
}

impl Target {
    /// Text forms of all targets, for help texts and error messages.
    pub const TEXT_FORMS: &'static str = "one, minority, majority, all, leader, non-leader, old-leader, voter, \
                                          event-host, raft-leader, follower, server-of-leader, role:ROLE, \
                                          host:NAME, process:NAME@HOST, process:NAME@leader, leader:KEY, standby, \
                                          standbys";

    /// Returns the kind of event that the nemesis needs in order to resolve this target to a host. For example, `voter`
    /// needs vote events. Returns `None` if the target works with all systems.
    pub fn needed_event(&self) -> Option<Trigger> {
        match self {
            Target::Voter => Some(Trigger::Vote),
            Target::RaftLeader | Target::Follower => Some(Trigger::ServerElected),
            Target::ServerOfLeader => Some(Trigger::SessionMoved),
            _ => None,
        }
    }

    /// Returns `true` for the targets `standby` and `standbys`.
    pub fn is_standby(&self) -> bool {
        matches!(self, Target::Standby | Target::Standbys)
    }

    /// Returns the key of the target `leader:KEY`.
    pub fn key(&self) -> Option<&str> {
        match self {
            Target::LeaderOf(key) => Some(key),
            _ => None,
        }
    }

    /// Splits this target into its host part and its optional process name. For example, `process:patroni@n1` becomes
    /// `host:n1` and `patroni`.
    pub fn split_process_name(&self) -> (Target, Option<Name>) {
        match self {
            Target::LeaderOf(_) => (Target::Leader, None),
            Target::Standby | Target::Standbys => (Target::NonLeader, None),
            Target::Process(process, host) => (host.map_or(Target::Leader, Target::Host), Some(*process)),
            hosts => (hosts.clone(), None),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::LeaderOf(key) => write!(f, "leader:{key}"),
            Target::Standby => f.write_str("standby"),
            Target::Standbys => f.write_str("standbys"),
            Target::One => f.write_str("one"),
            Target::Minority => f.write_str("minority"),
            Target::Majority => f.write_str("majority"),
            Target::All => f.write_str("all"),
            Target::Leader => f.write_str("leader"),
            Target::NonLeader => f.write_str("non-leader"),
            Target::OldLeader => f.write_str("old-leader"),
            Target::Voter => f.write_str("voter"),
            Target::EventHost => f.write_str("event-host"),
            Target::RaftLeader => f.write_str("raft-leader"),
            Target::Follower => f.write_str("follower"),
            Target::ServerOfLeader => f.write_str("server-of-leader"),
            Target::Role(role) => write!(f, "role:{}", role.name()),
            Target::Host(name) => write!(f, "host:{name}"),
            Target::Process(process, Some(host)) => write!(f, "process:{process}@{host}"),
            Target::Process(process, None) => write!(f, "process:{process}@leader"),
        }
    }
}

impl FromStr for Target {
    type Err = String;
    fn from_str(s: &str) -> Result<Target, String> {
        let keyed = s.trim().split_once(':');
        if let Some((_, key)) = keyed.filter(|(word, key)| word.eq_ignore_ascii_case("leader") && !key.is_empty()) {
            return Ok(Target::LeaderOf(key.trim().to_string()));
        }
        let s = &s.trim().to_ascii_lowercase();
        Ok(match s.as_str() {
            "one" => Target::One,
            "minority" => Target::Minority,
            "majority" => Target::Majority,
            "all" => Target::All,
            "leader" => Target::Leader,
            "non-leader" => Target::NonLeader,
            "standby" => Target::Standby,
            "standbys" => Target::Standbys,
            "old-leader" => Target::OldLeader,
            "voter" => Target::Voter,
            "event-host" => Target::EventHost,
            "raft-leader" => Target::RaftLeader,
            "follower" => Target::Follower,
            "server-of-leader" => Target::ServerOfLeader,
            _ => match s.split_once(':') {
                Some(("role", role)) => Target::Role(role.parse()?),
                Some(("host", name)) => Target::Host(name.parse().map_err(|e| format!("target '{s}': {e}"))?),
                Some(("process", names)) => {
                    let names = names.split_once('@').and_then(|(process, host)| {
                        let host = match host {
                            "leader" => None,
                            host => Some(host.parse().ok()?),
                        };
                        Some(Target::Process(process.parse().ok()?, host))
                    });
                    names.ok_or_else(|| format!("target '{s}': expected process:NAME@HOST or process:NAME@leader"))?
                }
                _ => {
                    let expected = mistyped::expected(s, Target::TEXT_FORMS.split(", "));
                    return Err(format!("unknown target '{s}': {expected}"));
                }
            },
        })
    }
}

impl Serialize for Target {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Target {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Target, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Kind of fault whose injection is skipped. Tests use this setting to check that an environment detects faults that
/// have no effect.
///
/// The flag `--sabotage` sets this value. The flag takes the name of the action to skip, for example `block` or `kill`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultBypass(pub FaultKind);

impl FromStr for FaultBypass {
    type Err = String;
    fn from_str(s: &str) -> Result<FaultBypass, String> {
        let found = FaultKind::without_operation().find(|kind| kind.texts().action == s);
        found.map(FaultBypass).ok_or_else(|| {
            let names = FaultKind::without_operation().map(|kind| kind.texts().action);
            format!("unknown action '{s}': {}", mistyped::expected(s, names))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_case_and_any_length() {
        let text = "leader:Orders/EU:a-key-with-more-than-thirty-characters";
        let target: Target = text.replace("leader", " LEADER").parse().unwrap();
        assert_eq!(target.to_string(), text);
        assert_eq!(target.split_process_name(), (Target::Leader, None));
        assert_ne!(target, Target::LeaderOf("0".into()));
        assert!("leader:".parse::<Target>().is_err());
    }

    #[test]
    fn targets_round_trip_as_text() {
        for s in [
            "one",
            "minority",
            "majority",
            "all",
            "leader",
            "non-leader",
            "old-leader",
            "voter",
            "standby",
            "standbys",
            "event-host",
            "server-of-leader",
            "role:server",
            "host:n1",
            "process:patroni@n1",
            "process:patroni@leader",
        ] {
            assert_eq!(s.parse::<Target>().unwrap().to_string(), s);
        }
        assert_eq!(" Host:N1".parse::<Target>().unwrap().to_string(), "host:n1");
        for s in ["role:king", "host:n_1", "process:patroni", "process:@n1", "two"] {
            assert!(s.parse::<Target>().is_err(), "{s}");
        }
    }
}
