//! What a checker states. A fact has its events, and knows no promise and no severity ([`crate::judgement`]).
use crate::table::Kind;
use splitbrain_analysis::fault_log::LoggedFault;
use splitbrain_core::event::Position;
use splitbrain_core::verdict::OverlapActivity;
use splitbrain_core::{Guarantee, Name, Nanos};
use std::collections::BTreeSet;

/// Most characters of the description of a fault.
const MAX_CHARACTERS: usize = 60;

/// An anomaly that is not judged yet.
#[derive(Clone)]
pub(crate) struct Fact {
    pub kind: Kind,
    pub guarantee: Guarantee,
    pub title: String,
    pub explanation: Vec<String>,
    pub evidence: Vec<u64>,
    pub hosts: Vec<Name>,
    pub from: Nanos,
    pub to: Nanos,
    pub overlap: Option<OverlapActivity>,
    /// For a gap: whether nobody acted again until the end of the run.
    pub is_endless: bool,
    /// For a gap during a fault: the healthy hosts that could have acted.
    pub majority: Vec<Name>,
}

/// States a fact of the default kind of `guarantee`, which lasts from its first event to its last one.
pub(crate) fn fact(
    guarantee: Guarantee,
    title: String,
    story: Vec<String>,
    evidence: &[Position],
    hosts: &[Name],
) -> Fact {
    let hosts: BTreeSet<Name> = hosts.iter().copied().collect();
    let evidence: BTreeSet<Position> = evidence.iter().copied().collect();
    Fact {
        kind: Kind::of(guarantee),
        guarantee,
        title,
        explanation: story,
        evidence: evidence.iter().map(|at| at.index).collect(),
        hosts: hosts.into_iter().collect(),
        from: evidence.first().map_or(Nanos::ZERO, |at| at.time),
        to: evidence.last().map_or(Nanos::ZERO, |at| at.time),
        overlap: None,
        is_endless: false,
        majority: Vec::new(),
    }
}

/// Names a fault, for example `fault 2 (pause c1)`.
pub(crate) fn name_of(fault: &LoggedFault) -> String {
    match fault.id {
        Some(id) => format!("fault {id} ({:.MAX_CHARACTERS$})", fault.description),
        None => fault.description.clone(),
    }
}

impl Fact {
    pub fn of_kind(self, kind: Kind) -> Fact {
        Fact { kind, ..self }
    }

    pub fn lasting(self, from: Nanos, to: Nanos) -> Fact {
        Fact { from, to, ..self }
    }
}
