//! Finds the conflicts among numbered acts, one act at a time.
//!
//! One act *precedes* another one if it ends before the other one begins. Acts that overlap have no order. Each source
//! has its own scale for these bounds: the index of an event, a time, the number of a row, or an incarnation.
//!
//! After a number has fallen, later acts are compared with the lower number. A counter that starts again therefore has
//! one conflict, and two writers that alternate have one for each change. Each of them needs its own excuse, whichever
//! source shows it.

use crate::facts::Fact;
use crate::state::State;
use splitbrain_core::event::Position;
use splitbrain_core::{Anomaly, Name, Severity, SmallMap};
use std::collections::{BTreeMap, BTreeSet};

/// What a number belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The host of the act, in any incarnation.
    Host,
    /// One incarnation of the host.
    Process(u32),
    /// This act alone, as for an id.
    Act,
    /// A state, whichever host has it. Each state builds on the previous one, so only the first conflict counts.
    State([u64; 2]),
    /// The source cannot tell.
    Unknown,
}

/// One use of a number.
#[derive(Clone, Copy)]
pub(crate) struct Act {
    pub host: Name,
    pub owner: Owner,
    pub number: u64,
    /// The act began at or after this bound. Without one, no act precedes it.
    pub begin: Option<u64>,
    /// The act had ended at this bound. An order must get its acts in the order of their ends.
    pub end: u64,
    /// Event that proves `begin`, if it is not `at`.
    pub since: Option<Position>,
    /// Event that shows the act.
    pub at: Position,
}

impl Act {
    /// An act of a host that took place at some time before the event `at`.
    pub fn new(host: Name, number: u64, at: Position) -> Act {
        Act {
            host,
            owner: Owner::Host,
            number,
            begin: None,
            end: at.index,
            since: None,
            at,
        }
    }

    pub fn owned_by(self, owner: Owner) -> Act {
        Act { owner, ..self }
    }

    /// Says that the act began after the event `since`.
    pub fn after(self, since: Option<Position>) -> Act {
        let begin = since.map(|since| since.index);
        Act { begin, since, ..self }
    }

    /// Gives the act its bounds on another scale than the index of events.
    pub fn between(self, begin: u64, end: u64) -> Act {
        let begin = Some(begin);
        Act { begin, end, ..self }
    }

    /// Returns the values of [`Owner::State`], or zeros for another owner.
    pub fn state(&self) -> [u64; 2] {
        match self.owner {
            Owner::State(state) => state,
            _ => [0; 2],
        }
    }

    fn is_rival(&self, other: &Act) -> bool {
        match (self.owner, other.owner) {
            (Owner::Unknown, _) | (_, Owner::Unknown) => false,
            (Owner::Act, _) => self.at != other.at,
            (Owner::State(own), Owner::State(rival)) => own != rival,
            (Owner::Process(own), Owner::Process(rival)) if own != rival => true,
            _ => self.host != other.host,
        }
    }
}

/// What the numbers of an order must obey.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Each number has one owner.
    Unique,
    /// No number is lower than one that precedes it.
    #[default]
    NeverFalls,
    /// As `NeverFalls`, and a number is higher than all numbers of other owners that precede it, also after a fall.
    Rises,
    /// Both `Unique` and `NeverFalls`, as for the tokens of writes. Each change of the writer with one token is a
    /// conflict. A conflict names the last write with the higher token, because a fault must explain the harm at that
    /// time.
    Fence,
}

/// Two acts that break a rule. The number of `later` is lower or equal.
#[derive(Clone, Copy)]
pub(crate) struct Conflict {
    pub earlier: Act,
    pub later: Act,
}

/// The numbers and the hosts of a conflict. Conflicts with the same subject make one anomaly.
type Subject = Option<[(u64, Name); 2]>;

impl Conflict {
    pub fn is_fall(&self) -> bool {
        self.later.number < self.earlier.number
    }

    fn subject(&self) -> Subject {
        let mut sides = [self.earlier, self.later].map(|act| (act.number, act.host));
        sides.sort();
        (!matches!(self.later.owner, Owner::State(_))).then_some(sides)
    }
}

/// The acts with which later ones can conflict.
#[derive(Default)]
struct Memory {
    /// The first act with each number.
    owners: BTreeMap<u64, Act>,
    /// Acts that had the highest number when they ended.
    peaks: Vec<Act>,
}

impl Memory {
    /// Returns the highest act that precedes `act`, if `act` had to exceed it and does not.
    fn obstacle(&self, act: &Act, rule: Rule) -> Option<Act> {
        let begin = act.begin?;
        let highest = self.peaks.last()?.number;
        // Most acts need no search.
        if act.number > highest || (act.number == highest && rule == Rule::NeverFalls) {
            return None;
        }
        let peak = self.peaks[..self.peaks.partition_point(|peak| peak.end < begin)].last()?;
        let is_shared = act.number == peak.number && rule != Rule::NeverFalls && peak.is_rival(act);
        (act.number < peak.number || is_shared).then_some(*peak)
    }

    /// Gives the number to `act`, unless a rival has it. Returns this rival.
    fn claim(&mut self, act: &Act) -> Option<Act> {
        let first = match self.owners.last_key_value() {
            // Most acts have the newest number.
            Some((number, first)) if *number == act.number => first,
            _ => self.owners.entry(act.number).or_insert(*act),
        };
        if first.is_rival(act) {
            return Some(*first);
        }
        if first.owner == Owner::Host && act.owner != Owner::Host {
            self.owners.insert(act.number, *act);
        }
        None
    }

    fn raise(&mut self, act: &Act, rule: Rule) {
        match self.peaks.last() {
            Some(peak) if act.number < peak.number => {}
            _ if rule == Rule::Fence => self.peaks.push(*act),
            // Acts without a duration do not overlap, so only the last peak matters.
            _ if act.begin == Some(act.end) => {
                self.peaks.clear();
                self.peaks.push(*act);
            }
            Some(peak) if act.number == peak.number => {}
            _ => self.peaks.push(*act),
        }
    }
}

/// Compares the acts of one source. By default, no number may fall.
#[derive(Default)]
pub(crate) struct Order {
    pub rule: Rule,
    is_per_host: bool,
    /// The key is `None` unless each host has its own numbers.
    memories: SmallMap<Option<Name>, Memory>,
    subjects: BTreeSet<Subject>,
    /// An owner that goes on using the number of another one has only one conflict.
    pub conflicts: Vec<Conflict>,
    /// Number of the acts that could have had a conflict.
    pub compared: u64,
    /// Number of the acts that had one.
    pub wrong: u64,
}

impl Order {
    pub fn new(rule: Rule) -> Order {
        Order {
            rule,
            ..Order::default()
        }
    }

    /// An order that compares only the acts of one host with each other.
    pub fn per_host(rule: Rule) -> Order {
        Order {
            is_per_host: true,
            ..Order::new(rule)
        }
    }

    /// Lets the numbers of a host start again.
    pub fn forget(&mut self, host: Name) {
        self.memories.remove(&Some(host));
    }

    /// Adds the next act. Returns its conflict, unless an earlier conflict had the same hosts and numbers.
    #[inline]
    pub fn add(&mut self, act: Act) -> Option<Conflict> {
        self.check(&act, self.rule != Rule::Unique)
    }

    /// As [`Order::add`], but later numbers may be lower than that of `act`.
    #[inline]
    pub fn compare(&mut self, act: Act) -> Option<Conflict> {
        self.check(&act, false)
    }

    #[inline]
    fn check(&mut self, act: &Act, is_peak: bool) -> Option<Conflict> {
        let rule = self.rule;
        self.compared += u64::from(rule == Rule::Unique || act.begin.is_some());
        let memory = self
            .memories
            .or_default(if self.is_per_host { Some(act.host) } else { None });
        let obstacle = memory.obstacle(act, rule);
        if obstacle.is_some() && rule != Rule::Rises {
            memory.peaks.clear();
        }
        if is_peak {
            memory.raise(act, rule);
        }
        if let Some(peak) = obstacle {
            return self.record(peak, *act, true);
        }
        match rule {
            Rule::Unique | Rule::Fence => {
                let owner = memory.claim(act)?;
                self.record(owner, *act, false)
            }
            Rule::NeverFalls | Rule::Rises => None,
        }
    }

    #[cold]
    fn record(&mut self, earlier: Act, later: Act, counts_again: bool) -> Option<Conflict> {
        let conflict = Conflict { earlier, later };
        let is_new = self.subjects.insert(conflict.subject());
        self.wrong += 1;
        if is_new || counts_again {
            self.conflicts.push(conflict);
        }
        is_new.then_some(conflict)
    }

    /// Returns one anomaly for the conflicts of each subject: the first violation, or else the first hazard.
    pub fn judge(&self, state: &State, describe: impl Fn(&Conflict) -> Fact) -> Vec<Anomaly> {
        let mut worst = BTreeMap::<Subject, Anomaly>::new();
        for conflict in &self.conflicts {
            let known = worst.get(&conflict.subject()).map(|known| known.severity);
            if known != Some(Severity::Violation) {
                let anomaly = describe(conflict).judge(state);
                if known < Some(anomaly.severity) {
                    worst.insert(conflict.subject(), anomaly);
                }
            }
        }
        worst.into_values().collect()
    }
}
