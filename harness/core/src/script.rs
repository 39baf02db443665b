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

use crate::action::{Action, Disk, ProcessSignal, Skew, TrafficShape, UnsyncedWrites};
use crate::event::{Body, Event, Kind};
use crate::fault::{FaultKind, Grudge, Target};
use crate::impairment::{ConnectionFault, Corruption, CpuLimit, DnsFailure, FaultCommands, Impairment};
use crate::name::Name;
use crate::point::Point;
use crate::time::{self, Nanos, format_exact};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::NonZeroU32;

pub use crate::trigger::{Condition, Trigger};
#[doc(hidden)]
pub use cut::Cut;

/// One fault of a script. `splitbrain man plan` explains its keys.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduledFault {
    /// The key `at`.
    pub at: Nanos,
    /// The key `episode`.
    pub episode: Option<NonZeroU32>,
    /// The key `when`.
    pub when: Option<Condition>,
    /// The key `of`.
    pub of: Option<Target>,
    /// The key `nth`.
    pub nth: Option<NonZeroU32>,
    /// The key `delay`.
    pub delay: Nanos,
    /// The key `lasting`.
    pub lasting: Nanos,
    /// The key `until`.
    pub until: Option<Condition>,
    /// The key `fault`.
    pub fault: FaultKind,
    /// The key `shape`.
    pub shape: Option<Grudge>,
    /// The key `target`.
    pub target: Option<Target>,
    /// The key `hosts`.
    pub hosts: Vec<Name>,
    /// The key `or-any-host`.
    pub or_any_host: bool,
    /// The key `seed`.
    pub seed: Option<u32>,
    /// The key `packets`.
    pub packets: Option<TrafficShape>,
    /// The key `clock`.
    pub clock: Option<Skew>,
    /// The key `disk`.
    pub disk: Option<Disk>,
    /// The key `unsynced`.
    pub unsynced: Option<UnsyncedWrites>,
    /// The key `reject`.
    pub reject: bool,
    /// The key `grace`.
    pub grace: Option<Nanos>,
    /// The key `rolling`.
    pub rolling: Option<Nanos>,
    /// The key `connection`.
    pub connection: Option<ConnectionFault>,
    /// The key `dns`.
    pub dns: Option<DnsFailure>,
    /// The key `cpu`.
    pub cpu: Option<CpuLimit>,
    /// The key `corrupt`.
    pub corrupt: Option<Box<Corruption>>,
    /// The key `command`.
    pub command: Option<Box<FaultCommands>>,
    /// The key `point`.
    pub point: Option<Box<Point>>,
    /// The key `upgrade`.
    pub upgrade: bool,
    /// The key `injected`.
    pub injected: Option<Injection>,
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
            target: Some(target),
            hosts: Vec::new(),
            or_any_host: self.or_any_host && target == Target::Leader,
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
                self.of.map_or(Ok(()), |of| write!(f, " of {of}"))?;
                write!(f, " (from {at}): ")?;
            }
        }
        if let Some(links) = self.cut() {
            write!(f, "cut {}", Cut(links))?;
        } else {
            f.write_str(self.shape.map_or(self.own_kind().display_name(), Grudge::name))?;
            match self.hosts.as_slice() {
                [] => self.target.map_or(Ok(()), |target| write!(f, " {target}"))?,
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
