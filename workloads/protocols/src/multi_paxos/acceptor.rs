//! Acceptor and learner of one member (Paxos Made Simple, sections 2.2 and 2.3).
//!
//! Invariant: each accepted proposal is on disk, until a snapshot on disk includes its slot.
use super::Mutant;
use super::message::{Proposal, Record};
use crate::election::Context;
use crate::register::{AppliedState, Command, Entry};
use splitbrain_core::UnsolicitedEvent;
use std::collections::BTreeMap;

/// Number of applied slots after which the log on disk is compacted.
const SNAPSHOT_EVERY: u64 = 64;

#[derive(Default)]
pub(super) struct Acceptor {
    pub promised: u64,
    pub applied: AppliedState,
    /// Last accepted proposal of each slot.
    accepted: BTreeMap<u64, Proposal>,
    /// Last slot that the snapshot on disk includes.
    compacted: u64,
    mutant: Option<Mutant>,
}

impl Acceptor {
    pub fn recover(records: Vec<Record>, mutant: Option<Mutant>) -> Acceptor {
        let mut acceptor = Acceptor {
            mutant,
            ..Acceptor::default()
        };
        for record in records {
            match record {
                Record::Promised(_) if mutant == Some(Mutant::ForgetPromise) => {}
                Record::Accepted(_) if mutant == Some(Mutant::ForgetAccepted) => {}
                Record::Promised(ballot) => acceptor.promised = ballot,
                Record::Accepted(proposal) => drop(acceptor.accepted.insert(proposal.slot, proposal)),
                Record::Snapshot(state) => {
                    acceptor.applied = state;
                    acceptor.compacted = state.index;
                }
            }
        }
        acceptor
    }

    /// Promises `ballot` and writes the promise to disk. `ballot` must be higher than all ballots promised before.
    pub fn promise(&mut self, cx: &mut Context, ballot: u64) {
        self.promised = ballot;
        cx.persist(&Record::Promised(ballot));
    }

    pub fn accept(&mut self, cx: &mut Context, proposal: Proposal) {
        if self.accepted.insert(proposal.slot, proposal) != Some(proposal) {
            cx.persist(&Record::Accepted(proposal));
        }
    }

    /// Returns the accepted proposals of the slots that are not applied.
    pub fn unapplied_proposals(&self) -> impl Iterator<Item = Proposal> {
        self.accepted
            .range(self.applied.index + 1..)
            .map(|(_, proposal)| *proposal)
    }

    /// Applies the slots up to `chosen`. Stops at the first slot without a proposal of this `ballot`. Proposals from
    /// other ballots are not safe to apply, because a different command may have been chosen.
    pub fn learn(&mut self, cx: &mut Context, ballot: u64, chosen: u64) {
        while let Some(next) = self.accepted.get(&(self.applied.index + 1))
            && next.slot <= chosen
            && (next.ballot == ballot || self.mutant == Some(Mutant::LearnAnyBallot))
        {
            self.apply(cx, next.command);
        }
    }

    /// Applies the chosen command of the next slot. Returns `false` if a compare-and-set did not find the expected
    /// value.
    pub fn apply(&mut self, cx: &mut Context, command: Command) -> bool {
        // A command can be chosen in several ballots, so the ballot is not a part of the entry.
        let matched = self.applied.apply_entry(&Entry { term: 0, command });
        let AppliedState {
            index, term, digest, ..
        } = self.applied;
        cx.emit_event(UnsolicitedEvent::Applied { index, term, digest });
        if index >= self.compacted + SNAPSHOT_EVERY {
            self.compacted = index;
            self.accepted.retain(|slot, _| *slot > index);
            let state = [Record::Promised(self.promised), Record::Snapshot(self.applied)];
            cx.replace_log(
                &state
                    .into_iter()
                    .chain(self.unapplied_proposals().map(Record::Accepted))
                    .collect::<Vec<_>>(),
            );
        }
        matched
    }

    pub fn install_snapshot(&mut self, state: AppliedState) {
        if state.index > self.applied.index {
            self.applied = state;
        }
    }
}
