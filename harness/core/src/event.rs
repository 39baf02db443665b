//! Event types of a history and their JSON form.
//!
//! The fields `index`, `time`, `process`, `type`, `f` and `value` have the same names as in Jepsen. A client operation
//! has an `invoke` event and a completion event of type `ok`, `fail` or `info`. Both events of an operation have the
//! same `process`. If an operation completes with `info`, its process number is never used again. Standalone events,
//! such as `elected`, have the type `info`. A fault has an `invoke` event and a completion event. The `invoke` event of
//! a fault is synced to disk before the fault is injected. The completion event of a fault contains proofs of the
//! effect (type `ok`) or the reason for the failure (type `fail`).
//!
//! ```text
//! {"index":4,"time":1200345,"process":2,"type":"invoke","f":"observe","value":{"host":"n1"}}
//! {"index":5,"time":1290345,"process":2,"type":"ok","f":"observe","value":{"host":"n1","answer":{...}}}
//! {"index":6,"time":1300000,"process":"n1","type":"info","f":"elected","value":{"host":"n1",...}}
//! ```
mod body;
pub(crate) mod clients;
mod declare;
mod line;

pub use body::{Body, UnsolicitedEvent};

use crate::action::{Action, Proof, Reconfiguration};
use crate::fault::FaultKind;
use crate::name::Name;
use crate::time::Nanos;
use crate::writes::WriteEvent;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// Time without an answer at the virtual address after which a host reports that nobody answers.
pub const SILENCE: Nanos = Nanos::millis(500);

/// Source of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Process {
    /// Client that invokes one operation at a time.
    Client(u32),
    /// Host that sent an event without a request.
    Host(Name),
    /// The nemesis, which generates faults.
    Nemesis,
    /// The runner on the control host.
    Control,
}

impl Serialize for Process {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Process::Client(n) => s.serialize_u32(*n),
            Process::Host(name) => name.serialize(s),
            Process::Nemesis => s.serialize_str("nemesis"),
            Process::Control => s.serialize_str("control"),
        }
    }
}

impl<'de> Deserialize<'de> for Process {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Process, D::Error> {
        d.deserialize_any(ProcessVisitor)
    }
}

struct ProcessVisitor;

impl de::Visitor<'_> for ProcessVisitor {
    type Value = Process;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the number of a client, or a name")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Process, E> {
        number.try_into().map(Process::Client).map_err(E::custom)
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Process, E> {
        match name {
            "nemesis" => Ok(Process::Nemesis),
            "control" => Ok(Process::Control),
            host => host.parse().map(Process::Host).map_err(E::custom),
        }
    }
}

/// Type of an event, as in Jepsen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// An operation or fault was started.
    Invoke,
    /// The operation or fault took effect.
    Ok,
    /// The operation or fault did not take effect and will not take effect later.
    Fail,
    /// The outcome of the operation or fault is unknown. Events without an outcome, such as `elected`, also have this
    /// type.
    Info,
}

/// Phases of a run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunPhase {
    /// Hosts start, candidates become ready, and the runner waits for the first leader.
    Setup,
    /// The runner invokes operations and injects faults.
    Faults,
    /// The runner heals all faults that are still active.
    Heal,
    /// The runner waits until all hosts agree on a leader.
    Recovery,
    /// The runner invokes one last `observe` operation on each candidate. The storage reports its last writes.
    Final,
    /// The history is complete. No event follows.
    End,
}

/// Specifies whether the target of a fault had the intended role (`leader` or `non-leader`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TargetMatch {
    /// The target had the intended role when the fault took effect.
    Hit,
    /// The fault was not injected, because no host with the intended role was found.
    Missed,
    /// The target lost the intended role before the fault took effect.
    Moved,
}

/// Step of STONITH, which stops an old leader before a new leader may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StonithStep {
    /// The runner has asked the fencing device to stop the host.
    Requested,
    /// The device has reported an error.
    Failed,
    /// The device has stopped all processes of the host.
    Stopped,
    /// The device has reported success, but has not stopped the host.
    FalselyConfirmed,
    /// The host is the new leader, and receives operations from now on.
    Released,
}

/// One step of a fault: an action that injects or heals the fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultStep {
    /// Id of the fault, counted from 1. The steps that inject and heal a fault have the same id.
    pub fault: u32,
    /// Kind of the fault.
    pub kind: FaultKind,
    /// Description of the fault, for example `isolate-one: n3 | n1 n2 n4 n5`.
    #[serde(rename = "what")]
    pub description: String,
    /// Hosts that the fault affects.
    pub targets: Vec<Name>,
    /// Action that the environment executes.
    pub action: Action,
    /// Observations that prove the effect of the action. An `invoke` event contains no proofs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proofs: Vec<Proof>,
}

impl FaultStep {
    /// Returns `true` if this healing step ends the fault. A membership change ends only when the new server has joined
    /// the cluster.
    pub fn ends_fault(&self) -> bool {
        let step = Reconfiguration::Await;
        match self.kind {
            FaultKind::Membership => matches!(self.action, Action::Reconfigure { step: s, .. } if s == step),
            FaultKind::Terminate => matches!(self.action, Action::Start { .. } | Action::Signal { .. }),
            FaultKind::Corrupt => matches!(self.action, Action::Repair { .. }),
            // The fault of a step first leaves the hosts on which it has caught nothing.
            _ if self.action.step_fault().is_some() => self.action.hosts() == self.targets,
            _ => true,
        }
    }
}

/// Index and time of an event. Two positions are compared by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Index of the event.
    pub index: u64,
    /// Time of the event.
    pub time: Nanos,
}

/// Event of a history. Each event is one line of the history file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// Index of the event in the history: 0 for the first event.
    pub index: u64,
    /// Time at which the runner recorded the event. Times never decrease within a history.
    pub time: Nanos,
    /// Client, host or component that caused the event, as in Jepsen.
    pub process: Process,
    /// Type of the event.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// Content of the event.
    #[serde(flatten)]
    pub body: Body,
    /// Reason for a `fail` or `info` event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Event {
    /// Returns the index and the time of the event.
    pub fn position(&self) -> Position {
        Position {
            index: self.index,
            time: self.time,
        }
    }

    /// Returns the sender and the content of a write that the tap has read.
    #[inline]
    pub fn write(&self) -> Option<(Name, &WriteEvent)> {
        match &self.body {
            Body::Wrote(host, write) => Some((*host, write)),
            _ => None,
        }
    }

    /// Returns the host that has done the work of a leader, as a line or an accepted write shows.
    #[inline]
    pub fn worker(&self) -> Option<Name> {
        match &self.body {
            Body::Worked { host, .. } | Body::KeyWorked { host, .. } => Some(*host),
            Body::Wrote(host, write) => write.is_work().then_some(*host),
            _ => None,
        }
    }

    /// Returns the key of an event about leadership, and the event as a run without keys has it.
    pub fn without_key(&self) -> Option<(&str, Body)> {
        Some(match self.body {
            Body::KeyElected {
                host,
                ref key,
                epoch,
                token,
                reign,
            } => (
                key,
                Body::Elected {
                    host,
                    epoch,
                    token,
                    reign,
                },
            ),
            Body::KeyDeposed {
                host,
                ref key,
                reign,
                ref why,
            } => {
                let why = why.clone();
                (key, Body::Deposed { host, reign, why })
            }
            Body::KeyWorked {
                host,
                ref key,
                ref line,
            } => {
                let line = line.clone();
                (key, Body::Worked { host, line })
            }
            Body::KeyEffects {
                host,
                ref key,
                ref runs,
            } => {
                let runs = runs.clone();
                (key, Body::Effects { host, runs })
            }
            _ => return None,
        })
    }

    /// Returns the fields `host` and `step` if this event reports a successful `Reconfigure` action.
    #[inline]
    pub fn completed_reconfiguration(&self) -> Option<(Name, Reconfiguration)> {
        match &self.body {
            Body::Fault(fault) | Body::Heal(fault) if self.kind == Kind::Ok => match fault.action {
                Action::Reconfigure { host, step } => Some((host, step)),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the hosts whose processes ended because of this event.
    #[inline]
    pub fn killed_or_exited_hosts(&self) -> &[Name] {
        match &self.body {
            // To heal a clock fault, the environment may kill and restart processes. A `Heal` event can therefore
            // contain a kill.
            Body::Fault(step) | Body::Heal(step) if self.kind == Kind::Ok => step.action.killed_hosts(),
            Body::Exited { host, .. }
            | Body::Stonith {
                host,
                step: StonithStep::Stopped,
                ..
            } => std::slice::from_ref(host),
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests;
