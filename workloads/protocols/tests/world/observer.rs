//! Checks the safety properties of Raft (thesis figure 3.2) and further properties after every effect.
use super::Host;
use splitbrain_core::Name;
use splitbrain_protocols::raft::log::Command;
use splitbrain_protocols::raft::message::{AppendResult, Body, Message, PersistentState, WalRecord};
use splitbrain_protocols::raft::{Effect, Event, Raft, RequestOutcome};
use std::collections::{BTreeMap, BTreeSet};

/// An entry that a member has applied.
#[derive(Clone, Copy)]
struct Applied {
    term: u64,
    digest: u64,
    /// Lowest term in which any member has applied the entry.
    committed_in: u64,
}

/// Checks the safety properties during a simulation.
#[derive(Default)]
pub struct Observer {
    /// Whether the votes, disks and logs of the members are also checked. This value is false for mutants, where only
    /// elections and applied entries are checked.
    inside: bool,
    leaders: BTreeMap<u64, Name>,
    applied: BTreeMap<u64, Applied>,
    last_applied: BTreeMap<Name, u64>,
    votes: BTreeMap<(Name, u64), Name>,
    /// Maps each pending read to the highest index that any member had applied at the start of the read.
    reads: BTreeMap<u64, u64>,
    values: BTreeMap<u64, Option<u64>>,
    stored: BTreeSet<u64>,
    refused: BTreeSet<u64>,
    pub elections: usize,
    pub done: usize,
    pub reads_done: usize,
    pub snapshots: usize,
    pub transfers: usize,
}

impl Observer {
    pub fn new(inside: bool) -> Observer {
        Observer {
            inside,
            ..Observer::default()
        }
    }

    /// Records the start of a read.
    pub fn requested(&mut self, event: &Event) {
        if let Event::Read { id } = event {
            self.reads.insert(*id, self.newest());
        }
    }

    /// Records the restart of a member. A restarted member may apply the same entries again.
    pub fn started(&mut self, host: Name) {
        self.last_applied.remove(&host);
    }

    fn newest(&self) -> u64 {
        self.applied.last_key_value().map_or(0, |(index, _)| *index)
    }

    pub fn effect(&mut self, host: Name, raft: &Raft, effect: &Effect) -> Result<(), String> {
        match effect {
            Effect::Elected { term } => self.elected(host, raft, *term),
            Effect::Applied { index, term, digest } => self.applied_at(host, *index, *term, *digest, raft.term()),
            Effect::Send { to, message } => self.sent(host, *to, message),
            Effect::Persist(WalRecord::Append { entries, .. }) => {
                let ids = entries.iter().filter_map(|e| match e.command {
                    Command::Set(id) | Command::Cas { to: id, .. } => Some(id),
                    Command::Noop | Command::Configure(_) => None,
                });
                self.stored.extend(ids);
                match self.stored.intersection(&self.refused).next() {
                    Some(id) => Err(format!("proposal {id} was refused and stored")),
                    None => Ok(()),
                }
            }
            Effect::Completed { id, result } => self.ended(*id, *result),
            Effect::Persist(_) | Effect::Compact(_) | Effect::Deposed { .. } => Ok(()),
        }
    }

    /// Checks the properties Election Safety and Leader Completeness.
    fn elected(&mut self, host: Name, raft: &Raft, term: u64) -> Result<(), String> {
        self.elections += 1;
        if let Some(other) = self.leaders.insert(term, host) {
            return Err(format!("election safety: {other} and {host} both lead term {term}"));
        }
        if !self.inside {
            return Ok(());
        }
        let log = raft.log();
        for (index, entry) in self.applied.iter().filter(|(_, entry)| entry.committed_in < term) {
            let held = match index.cmp(&log.snapshot().index) {
                std::cmp::Ordering::Less => true,
                std::cmp::Ordering::Equal => log.snapshot().digest == entry.digest,
                std::cmp::Ordering::Greater => log.term_at(*index) == Some(entry.term),
            };
            if !held {
                return Err(format!(
                    "leader completeness: {host} leads term {term} without entry {index}"
                ));
            }
        }
        Ok(())
    }

    /// Checks the property State Machine Safety.
    fn applied_at(&mut self, host: Name, index: u64, term: u64, digest: u64, current: u64) -> Result<(), String> {
        let entry = self.applied.entry(index).or_insert(Applied {
            term,
            digest,
            committed_in: current,
        });
        entry.committed_in = entry.committed_in.min(current);
        if (entry.term, entry.digest) != (term, digest) {
            return Err(format!("state machine safety: {host} applied another entry {index}"));
        }
        let last = self.last_applied.insert(host, index);
        if self.inside && last.is_some_and(|last| index <= last) {
            return Err(format!("{host} applied {index} again within one life"));
        }
        Ok(())
    }

    /// Checks that a member votes at most once per term.
    fn sent(&mut self, host: Name, to: Name, message: &Message) -> Result<(), String> {
        let candidate = match message.body {
            Body::RequestVote { .. } => host,
            Body::VoteReply { granted: true } => to,
            Body::InstallSnapshot { .. } => {
                self.snapshots += 1;
                return Ok(());
            }
            Body::TimeoutNow => {
                self.transfers += 1;
                return Ok(());
            }
            _ => return Ok(()),
        };
        let term = message.term;
        let first = *self.votes.entry((host, term)).or_insert(candidate);
        if self.inside && first != candidate {
            return Err(format!("{host} voted for {first} and for {candidate} in term {term}"));
        }
        Ok(())
    }

    fn ended(&mut self, id: u64, result: RequestOutcome) -> Result<(), String> {
        let read = self.reads.remove(&id);
        match result {
            RequestOutcome::Value { value, index } => {
                self.reads_done += 1;
                if read.is_none_or(|floor| index < floor) {
                    return Err(format!(
                        "read {id} saw entry {index}, but {read:?} had been applied before it"
                    ));
                }
                if *self.values.entry(index).or_insert(value) != value {
                    return Err(format!("two reads at entry {index} saw different values"));
                }
            }
            RequestOutcome::Applied => self.done += 1,
            RequestOutcome::Refused(_) => {
                self.refused.insert(id);
                if self.stored.contains(&id) {
                    return Err(format!("proposal {id} was stored and refused"));
                }
            }
            RequestOutcome::Mismatch | RequestOutcome::Unknown(_) => {}
        }
        Ok(())
    }

    /// Checks that the disk of the sender contains the state on which a message depends. This check is slow, so it runs
    /// only for some messages.
    pub fn durable(&self, host: &Host, to: Name, message: &Message, tick: u64) -> Result<(), String> {
        if !self.inside || !tick.is_multiple_of(4) {
            return Ok(());
        }
        let disk = PersistentState::recover(host.disk.clone())?;
        let term = (disk.term, disk.vote);
        let holds = match &message.body {
            // A pre-vote does not change the term.
            Body::PreVote { .. } | Body::PreVoteReply { .. } => true,
            Body::RequestVote { .. } => term == (message.term, Some(host.name)),
            Body::VoteReply { granted: true } => term == (message.term, Some(to)),
            Body::AppendReply {
                result: AppendResult::Matched(index),
                ..
            } => disk.term == message.term && disk.log.last_index() >= *index,
            Body::AppendEntries {
                prev_index, entries, ..
            } => disk.term == message.term && disk.log.last_index() >= prev_index + entries.len() as u64,
            _ => disk.term == message.term,
        };
        if holds {
            Ok(())
        } else {
            Err(format!("{} sends {message:?} while its disk has {disk:?}", host.name))
        }
    }

    /// Checks that the disk of a member contains the same state as its memory after a step. This check is slow, so it
    /// runs only after some steps.
    pub fn disk(&self, host: &Host, tick: u64) -> Result<(), String> {
        if !self.inside || !tick.is_multiple_of(8) {
            return Ok(());
        }
        let Some(raft) = &host.raft else { return Ok(()) };
        let durable = PersistentState::recover(host.disk.clone())?;
        let memory = PersistentState {
            term: raft.term(),
            vote: raft.voted_for(),
            log: raft.log().clone(),
        };
        if durable == memory {
            Ok(())
        } else {
            Err(format!("{}'s disk has {durable:?}, its memory {memory:?}", host.name))
        }
    }

    /// Checks Log Matching: if entries of two logs have the same index and term, all earlier entries are equal too.
    pub fn logs(&self, hosts: &[Host], tick: u64) -> Result<(), String> {
        if !self.inside || !tick.is_multiple_of(64) {
            return Ok(());
        }
        for (i, a) in hosts.iter().enumerate() {
            for b in &hosts[i + 1..] {
                let (Some(x), Some(y)) = (&a.raft, &b.raft) else {
                    continue;
                };
                let x = x.log();
                let y = y.log();
                let first = x.snapshot().index.max(y.snapshot().index) + 1;
                let last = x.last_index().min(y.last_index());
                let same = |index: &u64| x.term_at(*index) == y.term_at(*index);
                let Some(agreed) = (first..=last).rev().find(same) else {
                    continue;
                };
                if (first..agreed).any(|index| x.get(index) != y.get(index)) {
                    return Err(format!(
                        "log matching: {} and {} differ before {agreed}",
                        a.name, b.name
                    ));
                }
            }
        }
        Ok(())
    }
}
