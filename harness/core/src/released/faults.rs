//! Keeps the added targets, the added kinds of fault and the key `cut` inside the released types of faults.
//!
//! | what | carrier |
//! |---|---|
//! | `standby`, `standbys`, `leader:KEY` | a [`Target::Process`] with a name that no system uses |
//! | an [`AddedFault`] | a [`ConnectionFault`] with the port 0 |
//! | `cut` | the shape `single-link` on the target `all`, with the sender and the receiver of each link in `hosts` |
//!
//! Caveat: a target and a connection fault are `Copy`, and their released accessors return `'static` references to
//! texts of any length. They therefore hold a position in [`INTERNED`], which only grows.
use crate::added::{StepFault, WriteFault};
use crate::event::FaultStep;
use crate::fault::{FaultKind, Grudge, Target};
use crate::impairment::{ConnectionFault, FailingRequests, Impairment};
use crate::model::{AddedFault, ConnectionKeys, OwnKind, ScriptEntry, StepKeys};
use crate::script::{Cut, ScheduledFault};
use crate::{Action, Link, Name};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

const LEADER_OF_KEY: &str = "leader-of-a-key";
const ONE_STANDBY: &str = "a-standby-host";
const ALL_STANDBYS: &str = "standby-hosts";

#[derive(PartialEq)]
enum Interned {
    Key(String),
    Fault(AddedFault),
    /// The spelling of failing requests as a fault `connection`, which files keep.
    Requests(FailingRequests),
}

static INTERNED: Mutex<Vec<&Interned>> = Mutex::new(Vec::new());

impl Interned {
    /// Returns the name that stands for this value. Equal values have the same name.
    fn into_name(self) -> Name {
        let mut table = INTERNED.lock().unwrap_or_else(PoisonError::into_inner);
        let number = table.iter().position(|known| **known == self).unwrap_or_else(|| {
            table.push(Box::leak(Box::new(self)));
            table.len() - 1
        });
        Name::from_prefix_and_number("i", number)
    }

    fn of(name: Name) -> Option<&'static Interned> {
        let table = INTERNED.lock().unwrap_or_else(PoisonError::into_inner);
        table.get(name.number()).copied()
    }
}

fn process(name: &str, host: Option<Name>) -> Target {
    Target::Process(name.parse().expect("the name is valid"), host)
}

impl Target {
    /// Returns the target `standby`: a random host that could lead, but does not.
    pub fn standby() -> Target {
        process(ONE_STANDBY, None)
    }

    /// Returns the target `standbys`: all hosts that could lead, but do not.
    pub fn standbys() -> Target {
        process(ALL_STANDBYS, None)
    }

    /// Returns `true` for the targets `standby` and `standbys`.
    pub fn is_standby(self) -> bool {
        matches!(self, Target::Process(name, None) if [ONE_STANDBY, ALL_STANDBYS].contains(&name.as_str()))
    }

    /// Returns the target `leader:KEY`, which selects the host that leads `key`.
    pub fn leader_of(key: &str) -> Target {
        process(LEADER_OF_KEY, Some(Interned::Key(key.to_string()).into_name()))
    }

    /// Returns the key of the target `leader:KEY`.
    pub fn key(self) -> Option<&'static str> {
        match self {
            Target::Process(process, Some(key)) if process.as_str() == LEADER_OF_KEY => match Interned::of(key)? {
                Interned::Key(key) => Some(key),
                _ => None,
            },
            _ => None,
        }
    }
}

impl ConnectionFault {
    fn carrying(value: Interned) -> ConnectionFault {
        ConnectionFault {
            peer: Some(value.into_name()),
            port: Some(0),
            ..ConnectionFault::default()
        }
    }

    fn carried(&self) -> Option<&'static Interned> {
        Interned::of(self.peer.filter(|_| self.port == Some(0))?)
    }

    pub(crate) fn of_requests(requests: FailingRequests) -> ConnectionFault {
        ConnectionFault::carrying(Interned::Requests(requests))
    }

    /// Returns the requests that fail, if the fault has the key `answer`. The fields of such a fault have no meaning.
    pub fn failing_requests(&self) -> Option<&'static FailingRequests> {
        match self.carried()? {
            Interned::Requests(requests) | Interned::Fault(AddedFault::Requests(requests)) => Some(requests),
            _ => None,
        }
    }

    pub(crate) fn added(&self) -> Option<&'static AddedFault> {
        match self.carried()? {
            Interned::Fault(fault) => Some(fault),
            _ => None,
        }
    }
}

impl From<AddedFault> for ConnectionFault {
    fn from(fault: AddedFault) -> ConnectionFault {
        ConnectionFault::carrying(Interned::Fault(fault))
    }
}

impl Serialize for ConnectionFault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ConnectionKeys::from(*self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ConnectionFault {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<ConnectionFault, D::Error> {
        ConnectionKeys::deserialize(table)?
            .try_into()
            .map_err(de::Error::custom)
    }
}

impl From<AddedFault> for Impairment {
    fn from(fault: AddedFault) -> Impairment {
        Impairment::Connection(fault.into())
    }
}

impl Impairment {
    /// Returns the fault of an added kind that this value holds.
    #[doc(hidden)]
    pub fn added(&self) -> Option<&'static AddedFault> {
        match self {
            Impairment::Connection(carrier) => carrier.added(),
            _ => None,
        }
    }
}

impl Action {
    /// Returns the fault of a write that the action injects or heals.
    #[doc(hidden)]
    pub fn write_fault(&self) -> Option<WriteFault> {
        match self {
            Action::Impair { impairment, .. } | Action::Repair { impairment, .. } => impairment.added()?.of_write(),
            _ => None,
        }
    }

    /// Returns the fault of a step that the action injects or heals.
    #[doc(hidden)]
    pub fn step_fault(&self) -> Option<&'static StepFault> {
        match self {
            Action::Impair { impairment, .. } | Action::Repair { impairment, .. } => impairment.added()?.of_step(),
            _ => None,
        }
    }

    /// Returns `true` if the action injects or heals the fault `revoke`.
    #[doc(hidden)]
    pub fn is_revocation(&self) -> bool {
        matches!(self, Action::Impair { impairment, .. } | Action::Repair { impairment, .. }
            if impairment.added() == Some(&AddedFault::Revoke))
    }
}

impl FaultStep {
    /// Returns the kind of the fault. The field `kind` has its nearest released kind.
    #[doc(hidden)]
    pub fn own_kind(&self) -> OwnKind {
        let added = match &self.action {
            Action::Impair { impairment, .. } | Action::Repair { impairment, .. } => impairment.added(),
            _ => None,
        };
        added.map_or(self.kind.into(), AddedFault::kind)
    }
}

impl Serialize for FaultStep {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (step, kind) = (self.clone(), self.own_kind());
        with_fields!(step => StepKeys { fault, description, targets, action, proofs; kind }).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for FaultStep {
    fn deserialize<D: Deserializer<'de>>(object: D) -> Result<FaultStep, D::Error> {
        let mut step = StepKeys::deserialize(object)?;
        if let Action::Impair { impairment, .. } | Action::Repair { impairment, .. } = &mut step.action
            && let Impairment::Connection(table) = **impairment
            && let Some(added) = AddedFault::of(step.kind, Some(table)).map_err(de::Error::custom)?
        {
            **impairment = added.into();
        }
        let kind = step.kind.nearest();
        Ok(with_fields!(step => FaultStep { fault, description, targets, action, proofs; kind }))
    }
}

impl ScheduledFault {
    /// Returns the parameters of a fault of an added kind.
    #[doc(hidden)]
    pub fn added(&self) -> Option<&'static AddedFault> {
        (self.connection?.added()).filter(|added| added.kind().nearest() == self.fault)
    }

    /// Returns the kind of the fault. The field `fault` has its nearest released kind.
    #[doc(hidden)]
    pub fn own_kind(&self) -> OwnKind {
        self.added().map_or(self.fault.into(), AddedFault::kind)
    }

    /// Returns what the fault does to a write.
    #[doc(hidden)]
    pub fn write_fault(&self) -> Option<WriteFault> {
        self.added()?.of_write()
    }

    /// Returns what the fault does to a step.
    #[doc(hidden)]
    pub fn step_fault(&self) -> Option<&'static StepFault> {
        self.added()?.of_step()
    }

    /// Returns the table `connection`, unless the field only carries a kind of fault without parameters.
    #[doc(hidden)]
    pub fn connection_table(&self) -> Option<ConnectionFault> {
        (self.connection).filter(|table| self.added().is_none() || table.failing_requests().is_some())
    }

    /// Returns the links of the key `cut`, or `None` if the entry does not have this key.
    pub fn cut(&self) -> Option<BTreeSet<Link>> {
        let is_cut = (self.shape, self.target) == (Some(Grudge::SingleLink), Some(Target::All));
        let (links, rest) = self.hosts.as_chunks();
        (is_cut && !links.is_empty() && rest.is_empty())
            .then(|| links.iter().map(|&[src, dst]| Link { src, dst }).collect())
    }

    /// Returns this partition with the key `cut`, which replaces its shape, its target and its hosts.
    pub fn with_cut(self, links: impl IntoIterator<Item = Link>) -> ScheduledFault {
        let links = BTreeSet::from_iter(links).into_iter();
        ScheduledFault {
            shape: Some(Grudge::SingleLink),
            hosts: links.flat_map(|link| [link.src, link.dst]).collect(),
            ..self.with_target(Target::All)
        }
    }
}

/// Converts between [`ScriptEntry`] and [`ScheduledFault`].
macro_rules! with_keys_of_entry {
    ($from:ident => $To:ident { $($rest:tt)* }) => {
        with_fields!($from => $To {
            at, episode, when, of, nth, delay, lasting, until, shape, target, hosts, or_any_host, seed, packets, clock,
            disk, unsynced, reject, grace, rolling, dns, cpu, corrupt, command, point, upgrade, injected; $($rest)*
        })
    };
}

impl Serialize for ScheduledFault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (mut known, cut) = (self.clone(), self.cut().map(Cut));
        if cut.is_some() {
            (known.shape, known.target, known.hosts) = (None, None, Vec::new());
        }
        let fault = self.own_kind();
        let connection = self.connection_table();
        let (step, long) = (self.step_fault()).map_or((None, false), |it| (Some(it.step.clone()), it.long));
        let then = self.step_fault().and_then(|it| it.then);
        let entry =
            with_keys_of_entry!(known => ScriptEntry { fault, connection, requests: None, step, long, then, cut });
        entry.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ScheduledFault {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<ScheduledFault, D::Error> {
        let entry = ScriptEntry::deserialize(table)?;
        let added = entry.added_fault().map_err(de::Error::custom)?;
        let (fault, connection) = (entry.fault.nearest(), added.map(Into::into).or(entry.connection));
        let known = with_keys_of_entry!(entry => ScheduledFault { fault, connection });
        let problem = match entry.cut {
            None if known.cut().is_none() => return Ok(known),
            None => "the key `hosts` needs the target one, minority or majority: to name links, use the key `cut`",
            Some(_) if fault != FaultKind::Partition => "cut is only a key of a partition",
            Some(_) if known.shape.is_some() || known.target.is_some() || !known.hosts.is_empty() => {
                "cut names all links of the partition: remove shape, target and hosts"
            }
            Some(Cut(links)) if links.is_empty() => "cut needs at least one link, such as \"n1<>n2\"",
            Some(Cut(links)) => return Ok(known.with_cut(links)),
        };
        Err(de::Error::custom(problem))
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
        assert_ne!(target, Target::leader_of("0"));
        assert!("leader:".parse::<Target>().is_err());
    }
}
