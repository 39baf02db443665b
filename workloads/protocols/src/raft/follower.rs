//! Methods of a follower. A follower stores the log entries and snapshots that the leader sends (Raft thesis, sections
//! 3.5 and 5.2).
//!
//! This module checks two invariants: a term has at most one leader, and committed entries are never overwritten.
//!
//! If a planted bug ([`Mutant`]) is enabled, the invariants are not checked. A follower may then delete committed
//! entries.
use crate::raft::Mutant;
use crate::raft::core::Raft;
use crate::raft::log::{AppliedState, Entry, Log};
use crate::raft::message::{AppendResult, Body};
use splitbrain_core::{Name, Nanos};

impl Raft {
    /// Handles `AppendEntries` and `InstallSnapshot` messages of the current term.
    pub(super) fn on_leader_message(&mut self, now: Nanos, from: Name, body: Body) {
        let rival = self.leader.is_some_and(|leader| leader != from);
        self.invariant(!rival, "a term has one leader");
        if self.is_leader() {
            return;
        }
        self.follow_leader(now, from);
        let (round, result) = match body {
            Body::AppendEntries {
                prev_index,
                prev_term,
                entries,
                commit,
                round,
            } => (round, self.store_entries(prev_index, prev_term, &entries, commit)),
            Body::InstallSnapshot { state, round } => (round, self.install_snapshot(state)),
            _ => return,
        };
        self.send(from, Body::AppendReply { round, result });
    }

    fn store_entries(&mut self, prev_index: u64, prev_term: u64, entries: &[Entry], commit: u64) -> AppendResult {
        let end = prev_index + entries.len() as u64;
        let snapshot = *self.log.snapshot();
        let mut prev = prev_index;
        let mut term = prev_term;
        let mut entries = entries;
        if let Some(behind) = snapshot.index.checked_sub(prev_index).filter(|n| *n > 0) {
            // Entries that the snapshot already contains are committed, so they need no comparison.
            let Some(at_snapshot) = entries.get(behind as usize - 1) else {
                return AppendResult::Matched(end);
            };
            prev = snapshot.index;
            term = at_snapshot.term;
            entries = &entries[behind as usize..];
        }
        if self.is(Mutant::CommitUnchecked) && self.log.term_at(prev).is_some_and(|own| own != term) {
            self.advance_commit_to(commit.min(prev));
        }
        match self.log.term_at(prev) {
            Some(own) if own == term || self.is(Mutant::IgnorePrevTerm) => {}
            Some(_) => {
                let hint = self.resolve_conflict(prev);
                return AppendResult::Conflict { prev: prev_index, hint };
            }
            None => {
                let hint = self.log.last_index();
                return AppendResult::Conflict { prev: prev_index, hint };
            }
        }
        self.merge(prev, entries);
        self.advance_commit_to(commit.min(end));
        AppendResult::Matched(end)
    }

    /// Handles a log mismatch at `index`. Returns the earlier index at which the leader should retry. All entries of
    /// the conflicting term are skipped (Raft thesis, section 3.5).
    fn resolve_conflict(&mut self, index: u64) -> u64 {
        self.invariant(index > self.commit, "no leader contradicts a committed entry");
        let first = self.log.snapshot().index;
        if index == first {
            self.reset();
            return 0;
        }
        let term = self.log.term_at(index);
        let floor = first.max(self.commit.min(index - 1));
        let mut hint = index - 1;
        while hint > floor && self.log.term_at(hint) == term {
            hint -= 1;
        }
        hint
    }

    /// Adds the leader's entries to the follower's log. If the logs conflict, the follower's log is truncated at the
    /// first conflicting entry.
    fn merge(&mut self, prev: u64, entries: &[Entry]) {
        let known = (prev + 1..)
            .zip(entries)
            .take_while(|(index, entry)| self.log.term_at(*index) == Some(entry.term))
            .count();
        let prev = prev + known as u64;
        let fresh = &entries[known..];
        if fresh.is_empty() && !(self.is(Mutant::AlwaysTruncate) && prev < self.log.last_index()) {
            return;
        }
        if prev < self.commit {
            self.invariant(false, "no leader contradicts a committed entry");
            self.roll_back(prev);
        }
        self.store(prev, fresh);
    }

    fn advance_commit_to(&mut self, commit: u64) {
        if commit > self.commit {
            self.commit = commit;
            self.apply();
        }
    }

    fn install_snapshot(&mut self, snapshot: AppliedState) -> AppendResult {
        let index = snapshot.index;
        if index <= self.commit {
            let same = index < self.log.snapshot().index || self.log.term_at(index) == Some(snapshot.term);
            self.invariant(same, "no leader contradicts a committed entry");
            if same {
                return AppendResult::Matched(index);
            }
        }
        self.log.install_snapshot(snapshot);
        self.state = match self.is(Mutant::SnapshotNotLoaded) {
            true => AppliedState { index, ..self.state },
            false => snapshot,
        };
        self.commit = index;
        self.save_all();
        AppendResult::Matched(index)
    }

    /// Resets the state machine to its state at `index`. Only a planted bug can make this necessary.
    fn roll_back(&mut self, index: u64) {
        let mut state = *self.log.snapshot();
        while state.index < index {
            let entry = self
                .log
                .get(state.index + 1)
                .expect("the log contains the applied entries");
            state.apply_entry(entry);
        }
        self.state = state;
        self.commit = index;
    }

    /// Deletes the log and resets the state machine. Only a planted bug can make this necessary.
    fn reset(&mut self) {
        self.log = Log::default();
        self.state = AppliedState::default();
        self.commit = 0;
        self.save_all();
    }
}
