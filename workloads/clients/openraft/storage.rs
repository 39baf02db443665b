//! Log and state machine. The log is never compacted, so a restarted member applies all entries again.
use crate::Types;
use crate::candidate::{self, Journal};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::Cursor;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

type Stored<T> = Result<T, StorageError<u64>>;

#[derive(Serialize, Deserialize)]
enum Record {
    Vote(Vote<u64>),
    Append(Vec<Entry<Types>>),
    /// Removes the entry with this index and all later entries.
    Truncate(u64),
}

#[derive(Clone)]
pub struct Log(Arc<Mutex<(Journal, LogContent)>>);

#[derive(Default)]
struct LogContent {
    vote: Option<Vote<u64>>,
    entries: BTreeMap<u64, Entry<Types>>,
}

impl LogContent {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Append(entries) => self.entries.extend(entries.into_iter().map(|e| (e.log_id.index, e))),
            Record::Truncate(index) => drop(self.entries.split_off(&index)),
        }
    }
}

impl Log {
    pub fn open() -> Log {
        let (journal, records) = Journal::open();
        let mut content = LogContent::default();
        records.into_iter().for_each(|record| content.apply(record));
        Log(Arc::new(Mutex::new((journal, content))))
    }

    fn write(&self, record: Record) -> Stored<()> {
        let (journal, content) = &mut *self.0.lock().unwrap();
        journal.append(&record);
        content.apply(record);
        Ok(())
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(&mut self, range: R) -> Stored<Vec<Entry<Types>>> {
        let (_, content) = &*self.0.lock().unwrap();
        Ok(content.entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let (_, content) = &*self.0.lock().unwrap();
        Ok(LogState {
            last_purged_log_id: None,
            last_log_id: content.entries.last_key_value().map(|(_, entry)| entry.log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        self.write(Record::Vote(*vote))
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(self.0.lock().unwrap().1.vote)
    }

    async fn append<I: IntoIterator<Item = Entry<Types>>>(&mut self, new: I, done: LogFlushed<Types>) -> Stored<()> {
        self.write(Record::Append(new.into_iter().collect()))?;
        done.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<u64>) -> Stored<()> {
        self.write(Record::Truncate(first.index))
    }

    async fn purge(&mut self, _: LogId<u64>) -> Stored<()> {
        unreachable!("snapshots are disabled")
    }
}

#[derive(Default)]
pub struct Register {
    value: u64,
    applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
}

impl RaftSnapshotBuilder<Types> for Register {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        unreachable!("snapshots are disabled")
    }
}

impl RaftStateMachine<Types> for Register {
    type SnapshotBuilder = Register;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>>>(&mut self, entries: I) -> Stored<Vec<u64>> {
        let mut results = Vec::new();
        for entry in entries {
            self.applied = Some(entry.log_id);
            results.push(self.value);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => drop(candidate::apply(command, &mut self.value)),
                EntryPayload::Membership(members) => self.membership = StoredMembership::new(self.applied, members),
            }
        }
        Ok(results)
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(None)
    }

    async fn get_snapshot_builder(&mut self) -> Register {
        unreachable!("snapshots are disabled")
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        unreachable!("snapshots are disabled")
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta<u64, BasicNode>, _: Box<Cursor<Vec<u8>>>) -> Stored<()> {
        unreachable!("snapshots are disabled")
    }
}
