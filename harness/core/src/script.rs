//! Entries of a plan's `[[script]]`. Each entry describes one fault.
//!
//! A fault starts at a fixed time, or after an event (a *trigger*):
//!
//! ```toml
//! [[script]]         # from 5 s on, waits for the second vote of n3, and kills n3 2 ms later
//! at = "5s"
//! when = "vote"
//! of = "host:n3"
//! nth = 2
//! delay = "2ms"
//! fault = "kill"
//! target = "event-host"
//! lasting = "50ms"
//! ```
//!
//! Each run saves its randomly chosen faults to `schedule.toml` as `[[script]]` entries.
mod cut;
mod keys;

use crate::action::{Action, Disk, ProcessSignal, Skew, TrafficShape, UnsyncedWrites};
use crate::event::{Body, Event, Kind};
use crate::fault::{FaultKind, PartitionShape, Target};
use crate::impairment::{ConnectionFault, Corruption, CpuLimit, DnsFailure, FaultCommands, Impairment};
use crate::point::Point;
use crate::time::{self, Nanos, format_exact};
use crate::{Link, Name, is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroU32;

pub use crate::trigger::{Condition, Trigger};
pub use cut::Cut;

/// One fault of a script.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ScriptedFault"))]
#[serde(
    remote = "Self",
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "a table with the keys of a fault"
)]
pub struct ScheduledFault {
    /// Time from the start of the faults phase to the injection, less than `time-limit`; with `when`, earlier events
    /// are ignored.
    #[serde(with = "time::text", default)]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub at: Nanos,
    /// Number of the fault's [episode](faults.md#triggers); `at` then counts from its start; excludes faults without an
    /// episode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub episode: Option<NonZeroU32>,
    /// Event that starts the fault, for example `elected` or `log:REGEX`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<Condition>,
    /// With `when`: hosts whose events count: `leader`, `leader:KEY`, `non-leader`, `old-leader`, `role:ROLE` or
    /// `host:NAME`. Default: all hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<Target>,
    /// With `when`: number of events after which the fault starts. Default: `1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nth: Option<NonZeroU32>,
    /// With `when`: time from the event to the injection. Default: `"0s"`.
    #[serde(with = "time::text", default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub delay: Nanos,
    /// Planned time from the injection to the healing, at least 1 ms.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub lasting: Nanos,
    /// Event that starts the healing before `lasting` has passed; it has the values of `when`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Condition>,
    /// Any [kind of fault](faults.md).
    pub fault: FaultKind,
    /// `partition`: [shape of the partition](faults.md#partitions). Default: `"isolate-one"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<PartitionShape>,
    /// Hosts that the fault affects. Default: `"leader"` for `resign`, `revoke`, `late-write`, `lost-answer` and
    /// `leader-from-*`; `"role:candidate"` for `candidates-from-servers` and steps of requests; `"standbys"` for steps
    /// of messages; otherwise `"one"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// Names of hosts or [sides](faults.md#sides) that replace the random selection of the target `one`, `minority` or
    /// `majority`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<Name>,
    /// If no host leads, the target `leader` does not wait, and becomes `one` where possible.
    #[serde(default, skip_serializing_if = "is_default")]
    pub or_any_host: bool,
    /// With the seed of the run, it selects the fault's random hosts and links. Default: position of the fault in the
    /// run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u32>,
    /// `packet`: [disturbances of the links](#scriptpackets). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packets: Option<TrafficShape>,
    /// `clock`: [skew of the clocks](#scriptclock). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<Skew>,
    /// `disk`: [behaviour of the disk](#scriptdisk); cannot be combined with `unsynced`. Default: random, or a power
    /// cut.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<Disk>,
    /// `disk`: the fault is a power cut; `lost` deletes [recent](#hosts) unsynced writes, and `torn` can keep part of
    /// the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsynced: Option<UnsyncedWrites>,
    /// `partition`: the sender of a packet gets [an error](faults.md#partitions).
    #[serde(default, skip_serializing_if = "is_default")]
    pub reject: bool,
    /// `terminate`: time from SIGTERM to SIGKILL. A single unit, or one whose signal outlives it, gets at least
    /// `lasting`. Default: `"3s"`.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub grace: Option<Nanos>,
    /// `terminate` of `all` or a role: the targets end [one after the other](faults.md), with this planned time from a
    /// restart to the next SIGTERM.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "time::optional_text")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Nanos>"))]
    pub rolling: Option<Nanos>,
    /// `connection`: [connections that fail](#scriptconnection). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none", alias = "requests")]
    pub connection: Option<ConnectionFault>,
    /// The [faults of a step](scenarios.md#steps): name of the step, such as `"DEL lease"`. Default: required for these
    /// faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// `request-is-late` and `answer-is-late`: the hold goes on for `lasting`, also after a rival has passed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub long: bool,
    /// `answer-is-late` without `long`: `kill`, `pause` or `terminate`, which hits the sender [inside its
    /// lock](scenarios.md#steps) and lasts for `lasting`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<FaultKind>,
    /// `dns`: `fail` or `timeout`. Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsFailure>,
    /// `cpu`: [share of the time](#scriptcpu). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<CpuLimit>,
    /// `corrupt`: [file and damage](#scriptcorrupt). Default: random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrupt: Option<Box<Corruption>>,
    /// `command`: [your commands](#scriptcommand). Default: required for this fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Box<FaultCommands>>,
    /// `point`: [system call](#scriptpoint). Default: a random sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<Box<Point>>,
    /// `kill`: the server restarts with the program in `upgrade-to`; such entries replace the automatic upgrades.
    #[serde(default, skip_serializing_if = "is_default")]
    pub upgrade: bool,
    /// [Record of the injection](#scriptinjected) in `schedule.toml`; a new run ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub injected: Option<Injection>,
    /// `partition`: exactly [these links](faults.md#partitions), such as `["n2<>n4", "n1>n5"]`; replaces `shape`,
    /// `target` and `hosts`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<String>"))]
    #[cfg_attr(feature = "schema", schemars(extend("type" = ["array", "string"], "minItems" = 1)))]
    pub cut: Option<Cut>,
}

/// Record of when and where a run injected a scheduled fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Injection {
    /// Id of the fault in the history.
    pub id: u32,
    /// Time from the start of the faults phase to the confirmation of the injection.
    #[serde(with = "time::text")]
    #[cfg_attr(feature = "schema", schemars(with = "Nanos"))]
    pub at: Nanos,
    /// Hosts that the fault affected.
    pub hosts: Vec<Name>,
    /// Description of the fault, as in the history.
    pub description: String,
}

impl ScheduledFault {
    /// Decodes an entry with the decoder of [`Plan::from_json`](crate::Plan::from_json), so no crate compiles another.
    pub fn from_json(json: serde_json::Value) -> serde_json::Result<ScheduledFault> {
        serde_json::from_value(json)
    }

    /// Creates a fault at a fixed time, with the default target and random parameters.
    pub fn new(fault: FaultKind, at: Nanos, lasting: Nanos) -> ScheduledFault {
        ScheduledFault {
            at,
            episode: None,
            when: None,
            of: None,
            nth: None,
            delay: Nanos::ZERO,
            lasting,
            fault,
            shape: None,
            target: None,
            hosts: Vec::new(),
            or_any_host: false,
            seed: None,
            packets: None,
            clock: None,
            disk: None,
            unsynced: None,
            until: None,
            reject: false,
            grace: None,
            rolling: None,
            connection: None,
            step: None,
            long: false,
            then: None,
            cut: None,
            dns: None,
            cpu: None,
            corrupt: None,
            command: None,
            point: None,
            upgrade: false,
            injected: None,
        }
    }

    /// Removes the trigger of this fault, and sets its start to the fixed time `at`.
    pub fn at_time(self, at: Nanos) -> ScheduledFault {
        ScheduledFault {
            at,
            when: None,
            of: None,
            nth: None,
            delay: Nanos::ZERO,
            ..self
        }
    }

    /// Returns the event that starts this fault, unless it starts at a fixed time or at a log line.
    pub fn awaited_event(&self) -> Option<Trigger> {
        match self.when {
            Some(Condition::Event(trigger)) => Some(trigger),
            _ => None,
        }
    }

    /// Returns this fault with another target.
    pub fn with_target(self, target: Target) -> ScheduledFault {
        ScheduledFault {
            or_any_host: self.or_any_host && target == Target::Leader,
            target: Some(target),
            hosts: Vec::new(),
            shape: self.partition_shape(),
            cut: None,
            ..self
        }
    }

    /// Returns the key `shape`. The links of a cut are single links.
    pub fn partition_shape(&self) -> Option<PartitionShape> {
        self.shape.or(self.cut.as_ref().map(|_| PartitionShape::SingleLink))
    }

    /// Returns the links of the key `cut`.
    pub fn cut(&self) -> Option<&BTreeSet<Link>> {
        self.cut.as_ref().map(|Cut(links)| links)
    }

    /// Returns the key `hosts`, or the sender and the receiver of each link of the key `cut`.
    pub fn named_hosts(&self) -> Vec<Name> {
        let ends = self.cut().into_iter().flatten().flat_map(|link| [link.src, link.dst]);
        self.hosts.iter().copied().chain(ends).collect()
    }

    /// Returns this partition with the key `cut`, which replaces its shape, its target and its hosts.
    pub fn with_cut(self, links: impl IntoIterator<Item = Link>) -> ScheduledFault {
        ScheduledFault {
            cut: Some(Cut(links.into_iter().collect())),
            shape: None,
            target: None,
            hosts: Vec::new(),
            or_any_host: false,
            ..self
        }
    }
}

/// Formats a fault in one line, for example `after vote (from 5s): kill voter for 50ms`.
impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = format_exact(self.at);
        self.episode.map_or(Ok(()), |number| write!(f, "episode {number}, "))?;
        match &self.when {
            None => write!(f, "at {at}: ")?,
            Some(condition) => {
                if self.delay > Nanos::ZERO {
                    write!(f, "{} ", format_exact(self.delay))?;
                }
                write!(f, "after {condition}")?;
                self.nth.map_or(Ok(()), |nth| write!(f, " number {nth}"))?;
                self.of.as_ref().map_or(Ok(()), |of| write!(f, " of {of}"))?;
                write!(f, " (from {at}): ")?;
            }
        }
        if let Some(cut) = &self.cut {
            write!(f, "cut {cut}")?;
        } else {
            f.write_str(self.shape.map_or(self.fault.display_name(), PartitionShape::name))?;
            match self.hosts.as_slice() {
                [] => self.target.as_ref().map_or(Ok(()), |target| write!(f, " {target}"))?,
                hosts => hosts.iter().try_for_each(|host| write!(f, " {host}"))?,
            }
        }
        write!(f, " for {}", format_exact(self.lasting))?;
        self.until
            .as_ref()
            .map_or(Ok(()), |until| write!(f, " or until {until}"))?;
        f.write_str(if self.upgrade { ", then upgrade" } else { "" })
    }
}

impl Condition {
    /// If `event` satisfies this condition, returns the hosts involved in the event. Otherwise, returns an empty slice.
    pub fn matching_hosts<'a>(&self, event: &'a Event) -> &'a [Name] {
        match (&event.body, Trigger::from_event(event)) {
            (Body::Logged { host, when, .. }, _) if when == self => std::slice::from_ref(host),
            (_, Some((trigger, hosts))) if Condition::Event(trigger) == *self => hosts,
            _ => &[],
        }
    }
}

impl Trigger {
    /// Returns the trigger that `event` fires, and the hosts involved in the event.
    pub fn from_event(event: &Event) -> Option<(Trigger, &[Name])> {
        let (trigger, host) = match &event.body {
            Body::Elected { host, .. } => (Trigger::Elected, host),
            Body::Deposed { host, .. } => (Trigger::Deposed, host),
            Body::Voted { host, .. } => (Trigger::Vote, host),
            Body::Logged {
                host,
                when: Condition::Event(trigger),
                ..
            } => (*trigger, host),
            Body::Renewed { host, .. } => (Trigger::Renewed, host),
            Body::Stored { by, .. } => (Trigger::Stored, by),
            Body::Started { host, incarnation: 2.. } => (Trigger::Restarted, host),
            Body::Heal(step) if event.kind == Kind::Ok => {
                let trigger = match step.action {
                    Action::Resume { .. } => Trigger::Resumed,
                    Action::Signal {
                        signal: ProcessSignal::Continue,
                        ..
                    } => Trigger::Resumed,
                    Action::Unblock { .. } => Trigger::Reconnected,
                    Action::Repair { ref impairment, .. } if matches!(**impairment, Impairment::Reject(_)) => {
                        Trigger::Reconnected
                    }
                    _ => return None,
                };
                return Some((trigger, &step.targets));
            }
            _ => return None,
        };
        Some((trigger, std::slice::from_ref(host)))
    }
}
