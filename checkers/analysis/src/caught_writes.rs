//! Follows the faults `late-write` and `lost-answer`: which writes they have caught, and what came after these.
//!
//! One fault catches several writes if they share a packet or a transaction.
use splitbrain_core::event::Position;
use splitbrain_core::sources::Sources;
use splitbrain_core::writes::{WriteEvent, WriteFault, WriteOutcome};
use splitbrain_core::{Body, Event, Kind, Name, Nanos};
use std::collections::BTreeMap;

/// What two writes must share to compete.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    pattern: usize,
    key: Option<String>,
    job: Option<String>,
}

/// A write with its outcome.
#[derive(Clone, Debug)]
pub struct SeenWrite {
    /// Host that sent the write.
    pub host: Name,
    /// Event that has the outcome.
    pub at: Position,
    /// Content of this event.
    pub write: WriteEvent,
}

/// The course of one fault.
#[derive(Debug)]
pub struct Catch {
    /// What the fault does to a write.
    pub kind: WriteFault,
    /// Host whose writes the fault catches.
    pub host: Name,
    /// Time of the request for the injection.
    pub injected: Nanos,
    /// The longest time between two writes before the first such fault: of this host, or else of any hosts.
    pub write_gap: Nanos,
    /// The first event that shows a held write or a lost answer.
    pub caught: Option<Position>,
    /// The request for the healing. No held write has arrived before it.
    pub released: Option<Position>,
    /// The caught writes whose outcome is recorded.
    pub writes: Vec<SeenWrite>,
    /// Whether only two writes of one job compete.
    needs_job: bool,
    rivals: BTreeMap<Subject, Option<SeenWrite>>,
}

impl Catch {
    /// Any replica may write a job. Only a token puts different jobs in order.
    fn subject(&self, write: &WriteEvent) -> Subject {
        let is_of_job = self.needs_job || write.token.is_none();
        Subject {
            pattern: write.pattern,
            key: write.key.clone(),
            job: if is_of_job { write.job.clone() } else { None },
        }
    }

    /// For a held write, returns the write with the highest token that a successor has made before the release. For a
    /// lost answer, returns the retry with the worst outcome.
    pub fn rival_of(&self, write: &WriteEvent) -> Option<&SeenWrite> {
        self.rivals.get(&self.subject(write))?.as_ref()
    }

    /// Returns `true` if any caught write has a rival: see [`Catch::rival_of`].
    pub fn has_rival(&self) -> bool {
        self.rivals.values().any(Option::is_some)
    }

    fn add_subject(&mut self, write: &WriteEvent, at: Position) {
        self.caught.get_or_insert(at);
        if write.job.is_some() || !self.needs_job {
            self.rivals.entry(self.subject(write)).or_default();
        }
    }

    fn add_own(&mut self, host: Name, at: Position, write: &WriteEvent) {
        // The answer to a refused write is delivered.
        if self.kind == WriteFault::Late || write.is_accepted() {
            self.add_subject(write, at);
            self.writes.push(SeenWrite {
                host,
                at,
                write: write.clone(),
            });
        }
    }

    fn add_other(&mut self, host: Name, at: Position, write: &WriteEvent) {
        let competes = match self.kind {
            WriteFault::Late => {
                let is_during = self.released.is_none() && self.caught.is_some_and(|held| held.time < write.sent);
                is_during && host != self.host && write.is_accepted()
            }
            WriteFault::LostAnswer => self.writes.first().is_some_and(|lost| lost.write.sent < write.sent),
        };
        let weight = |event: &WriteEvent| (event.is_accepted(), event.outcome == WriteOutcome::Info, event.token);
        if competes
            && let subject = self.subject(write)
            && let Some(rival) = self.rivals.get_mut(&subject)
            && rival.as_ref().is_none_or(|known| weight(&known.write) < weight(write))
        {
            *rival = Some(SeenWrite {
                host,
                at,
                write: write.clone(),
            });
        }
    }
}

/// The faults of writes, by their ids.
#[derive(Debug, Default)]
pub struct CaughtWrites(pub BTreeMap<u32, Catch>, Gaps);

/// The last write and the longest gap of each host. The key `None` stands for all hosts.
#[derive(Debug, Default)]
struct Gaps(BTreeMap<Option<Name>, (Nanos, Nanos)>);

impl Gaps {
    fn add(&mut self, host: Name, time: Nanos) {
        for key in [Some(host), None] {
            let (last, longest) = self.0.entry(key).or_insert((time, Nanos::ZERO));
            *longest = (time - *last).max(*longest);
            *last = time;
        }
    }

    fn longest(&self, host: Name) -> Nanos {
        let known = [Some(host), None].into_iter().filter_map(|key| self.0.get(&key));
        known.map(|(_, longest)| *longest).max().unwrap_or_default()
    }
}

impl CaughtWrites {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event, sources: Sources) {
        let at = event.position();
        match (&event.body, event.kind) {
            (Body::WriteHeld(_, write), _) => {
                if let Some(catch) = write.fault.and_then(|fault| self.0.get_mut(&fault)) {
                    catch.add_subject(write, at);
                }
            }
            (Body::Wrote(host, write), _) => {
                if self.0.is_empty() {
                    self.1.add(*host, at.time);
                }
                for (fault, catch) in &mut self.0 {
                    match write.fault == Some(*fault) {
                        true => catch.add_own(*host, at, write),
                        false => catch.add_other(*host, at, write),
                    }
                }
            }
            (Body::Fault(step), Kind::Invoke) => {
                if let Some((kind, &host)) = step.action.write_fault().zip(step.targets.first()) {
                    let catch = Catch {
                        kind,
                        host,
                        injected: at.time,
                        write_gap: self.1.longest(host),
                        caught: None,
                        released: None,
                        writes: Vec::new(),
                        needs_job: kind == WriteFault::LostAnswer || sources.holders > 1,
                        rivals: BTreeMap::new(),
                    };
                    self.0.insert(step.fault, catch);
                }
            }
            (Body::Heal(step), Kind::Invoke) => {
                if let Some(catch) = self.0.get_mut(&step.fault) {
                    catch.released.get_or_insert(at);
                }
            }
            _ => {}
        }
    }
}
