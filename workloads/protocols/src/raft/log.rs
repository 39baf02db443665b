//! Log of a Raft member.
//!
//! A snapshot is a copy of the [`AppliedState`], and the log contains only later entries.
pub use crate::register::{AppliedState, Command, Entry, Membership};

/// Log of a member: a snapshot and the entries after the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    snapshot: AppliedState,
    entries: Vec<Entry>,
}

impl Log {
    /// Creates a log that contains `snapshot` and no entries.
    pub fn from_snapshot(snapshot: AppliedState) -> Log {
        Log {
            snapshot,
            entries: Vec::new(),
        }
    }

    /// Returns the snapshot at the start of the log.
    pub fn snapshot(&self) -> &AppliedState {
        &self.snapshot
    }

    /// Returns the index of the last entry, or 0 for an empty log.
    pub fn last_index(&self) -> u64 {
        self.snapshot.index + self.entries.len() as u64
    }

    /// Returns the term of the last entry, or 0 for an empty log.
    pub fn last_term(&self) -> u64 {
        self.entries.last().map_or(self.snapshot.term, |e| e.term)
    }

    /// Returns the term at `index`, or `None` if the index is before the snapshot or after the end.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.snapshot.index)? {
            0 => Some(self.snapshot.term),
            n => self.entries.get(n as usize - 1).map(|e| e.term),
        }
    }

    /// Returns the entry at `index`, or `None` if the log does not contain it.
    pub fn get(&self, index: u64) -> Option<&Entry> {
        let n = index.checked_sub(self.snapshot.index + 1)?;
        self.entries.get(n as usize)
    }

    /// Returns the entries after `index`. Panics if `index` is before the snapshot.
    pub fn entries_after(&self, index: u64) -> &[Entry] {
        let from = index
            .checked_sub(self.snapshot.index)
            .expect("the index is not before the snapshot");
        self.entries.get(from as usize..).unwrap_or(&[])
    }

    /// Returns the newest configuration of the cluster.
    pub fn membership(&self) -> Membership {
        let configured = self.entries.iter().rev().find_map(|entry| match entry.command {
            Command::Configure(membership) => Some(membership),
            _ => None,
        });
        configured.unwrap_or(self.snapshot.membership)
    }

    /// Appends an entry and returns its index.
    pub fn append_entry(&mut self, entry: Entry) -> u64 {
        self.entries.push(entry);
        self.last_index()
    }

    /// Removes the entries after `index` and appends `entries`. Panics if `index` is outside the log.
    pub fn replace_after(&mut self, index: u64, entries: &[Entry]) {
        assert!(
            (self.snapshot.index..=self.last_index()).contains(&index),
            "the index is outside the log"
        );
        self.entries.truncate((index - self.snapshot.index) as usize);
        self.entries.extend_from_slice(entries);
    }

    /// Replaces the entries up to `index` with a snapshot.
    pub fn compact(&mut self, index: u64) {
        let count = index
            .checked_sub(self.snapshot.index)
            .expect("the index is not before the snapshot");
        for entry in self.entries.drain(..count as usize) {
            self.snapshot.apply_entry(&entry);
        }
    }

    /// Replaces the start of the log with the leader's snapshot. If the log contains the snapshot's last entry, the
    /// entries after it are kept. Otherwise, all entries are discarded (Ongaro's thesis, section 5.2).
    pub fn install_snapshot(&mut self, snapshot: AppliedState) {
        let kept = match self.term_at(snapshot.index) {
            Some(term) if term == snapshot.term => self.entries_after(snapshot.index).to_vec(),
            _ => Vec::new(),
        };
        self.snapshot = snapshot;
        self.entries = kept;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(terms: &[u64]) -> Log {
        let mut log = Log::default();
        for (&term, value) in terms.iter().zip(1..) {
            log.append_entry(Entry {
                term,
                command: Command::Set(value),
            });
        }
        log
    }

    #[test]
    fn compaction_keeps_the_log_after_the_snapshot() {
        let mut log = log(&[1, 1, 2, 3]);
        let mut whole = AppliedState::default();
        log.entries_after(0)[..3]
            .iter()
            .for_each(|e| assert!(whole.apply_entry(e)));
        log.compact(3);
        assert_eq!(*log.snapshot(), whole);
        assert_eq!((log.last_index(), log.last_term()), (4, 3));
        assert_eq!([2, 3, 4, 5].map(|i| log.term_at(i)), [None, Some(2), Some(3), None]);
        assert_eq!(log.get(3), None);
        assert_eq!(log.entries_after(3).len(), 1);
        log.compact(4);
        assert_eq!((log.last_index(), log.last_term()), (4, 3));
    }

    #[test]
    fn an_installed_snapshot_keeps_matching_entries() {
        let mut kept = log(&[1, 1, 2, 3]);
        let mut at_two = AppliedState::default();
        kept.entries_after(0)[..2]
            .iter()
            .for_each(|e| assert!(at_two.apply_entry(e)));
        let mut lost = kept.clone();
        kept.install_snapshot(at_two);
        assert_eq!(kept.last_index(), 4);
        lost.install_snapshot(AppliedState { term: 9, ..at_two });
        assert_eq!((lost.last_index(), lost.last_term()), (2, 9));
    }

    #[test]
    fn the_digest_depends_on_command_term_and_index() {
        let digest = |entries: &[(u64, Command)]| {
            let mut state = AppliedState::default();
            entries.iter().for_each(|&(term, command)| {
                state.apply_entry(&Entry { term, command });
            });
            state.digest
        };
        let cas = |from| Command::Cas { from, to: 1 };
        let all = [
            digest(&[]),
            digest(&[(1, Command::Noop)]),
            digest(&[(2, Command::Noop)]),
            digest(&[(1, Command::Set(0))]),
            digest(&[(1, Command::Set(1))]),
            digest(&[(1, cas(None))]),
            digest(&[(1, cas(Some(0)))]),
            digest(&[(1, Command::Noop), (1, Command::Set(1))]),
            digest(&[(1, Command::Set(1)), (1, Command::Noop)]),
        ];
        let distinct: std::collections::BTreeSet<_> = all.into_iter().collect();
        assert_eq!(distinct.len(), all.len());
    }

    #[test]
    fn cas_requires_the_expected_value() {
        let mut state = AppliedState::default();
        let mut run = |command| state.apply_entry(&Entry { term: 1, command });
        assert!(run(Command::Cas { from: None, to: 1 }));
        assert!(!run(Command::Cas { from: None, to: 2 }));
        assert!(run(Command::Cas { from: Some(1), to: 3 }));
        assert_eq!(state.value, Some(3));
    }
}
