//! Follows the leases that a transaction has written, but not yet committed.
//!
//! A program can take or renew its lease in the transaction that does its work. Other sessions see this only at the
//! commit, and until then the lock of the row keeps them out. A lease that seems to have expired is therefore still
//! held while its holder has such a write open, and a new one can be as old as the transaction that wrote it.
//!
//! An open write never makes a grant, because it can be rolled back. MySQL shows it to a dirty read. PostgreSQL shows
//! the writer in the column `xmax` of the old row, and the address of its session says whether it is the holder.
use super::{Database, Dialect, Lock, column, lease};
use crate::sql::{Row, Sql};
use splitbrain_core::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The table, the transaction, the client and the age of each open write. A shorter one hides nothing from a poll.
const WRITERS: &str = "SELECT c.relnamespace::regnamespace, quote_ident(c.relname), a.backend_xid, \
    host(a.client_addr), extract(epoch FROM now() - a.xact_start) \
    FROM pg_locks l JOIN pg_class c ON c.oid = l.relation JOIN pg_stat_activity a USING (pid) \
    WHERE l.mode = 'RowExclusiveLock' AND l.granted AND c.relkind = 'r' AND a.datname = current_database() \
    AND a.backend_xid IS NOT NULL AND a.xact_start < now() - interval '50 ms'";

/// A transaction that has written to the table of leases.
#[derive(Clone)]
pub(super) struct OpenWrite {
    /// Text that identifies the write.
    id: String,
    /// The host of the session in PostgreSQL, and the holder in the new row in MySQL.
    host: Option<Name>,
    since: Instant,
    /// The key and the holder of each lease that it has locked.
    leases: BTreeSet<(String, String)>,
}

/// What the last list has shown of the table.
#[derive(Default)]
pub(super) struct OpenWrites {
    writes: Vec<OpenWrite>,
    locks: BTreeMap<String, Lock>,
}

fn key_and_holder(row: &Row) -> Option<(String, String)> {
    Some((column(row, 0)?.to_string(), column(row, 1)?.to_string()))
}

/// Returns `query` for only the rows of a table that the transaction `xid` has locked, if it reads this table.
fn for_locked_rows(query: &str, schema: &str, table: &str, xid: &str) -> Option<String> {
    let query = query.trim().trim_end_matches(';');
    let query = query.replace(&format!("{schema}.{table}"), table);
    let mut words = query.split(|letter: char| !letter.is_alphanumeric() && !"_.".contains(letter));
    // A name with a schema, or in quotes, would escape the `WITH`.
    let name = table.trim_matches('"');
    let is_read = words.any(|word| word.eq_ignore_ascii_case(name)) && !query.contains(&format!(".\"{name}\""));
    let locked = format!("SELECT * FROM {schema}.{table} WHERE xmax = '{xid}'");
    is_read.then(|| format!("WITH {table} AS ({locked}) SELECT * FROM ({query}\n) AS leases"))
}

impl OpenWrites {
    /// Returns the locks, given the committed `rows` with their `locks`, and the `writes` that were open before.
    pub fn complete(&mut self, mut locks: Vec<Lock>, rows: &[Row], writes: Vec<OpenWrite>) -> Vec<Lock> {
        for lock in &mut locks {
            if self.locks.get(&lock.key).is_none_or(|old| old.grant != lock.grant) {
                let own = self
                    .writes
                    .iter()
                    .filter(|write| lock.holder.is_none() || write.host == lock.holder);
                let age = own.map(|write| write.since.elapsed().into()).max();
                lock.unwatched = lock.unwatched.max(age);
            }
        }
        for (key, old) in std::mem::take(&mut self.locks) {
            let lease = (key, old.grant.clone());
            let is_written = |write: &OpenWrite| write.host == old.holder && write.leases.contains(&lease);
            let is_replaced = |(key, holder): (String, String)| key == lease.0 && holder != lease.1;
            if !locks.iter().any(|lock| lock.key == lease.0)
                && writes.iter().any(is_written)
                && !rows.iter().filter_map(key_and_holder).any(is_replaced)
            {
                locks.push(Lock {
                    left: None,
                    unwatched: None,
                    ..old
                });
            }
        }
        self.locks = locks.iter().map(|lock| (lock.key.clone(), lock.clone())).collect();
        self.writes = writes;
        locks
    }
}

impl<S: Sql> Database<S> {
    /// Returns the open writes to the leases of `query`. After an error, the committed rows stand alone.
    pub(super) async fn ask_open_writes(&mut self, query: &str) -> Vec<OpenWrite> {
        let mut writes = match self.dialect {
            Dialect::Postgres => self.locked_rows(query).await,
            Dialect::MySql => self.dirty_rows(query).await.unwrap_or_default(),
        };
        // The query may not select a row that has expired.
        for write in &mut writes {
            if let Some(earlier) = self.open_writes.writes.iter().find(|earlier| earlier.id == write.id) {
                write.since = earlier.since;
                write.leases.extend(earlier.leases.iter().cloned());
            }
        }
        writes
    }

    async fn locked_rows(&mut self, query: &str) -> Vec<OpenWrite> {
        let mut writes = Vec::new();
        for row in self.rows(WRITERS).await.unwrap_or_default() {
            let [schema, table, xid, _, age] = [0, 1, 2, 3, 4].map(|index| column(&row, index).unwrap_or_default());
            let Some(locked) = for_locked_rows(query, schema, table, xid) else {
                continue;
            };
            let age = Duration::try_from_secs_f64(age.parse().unwrap_or_default()).unwrap_or_default();
            let host = self.host_in(&row, 3);
            // The write of an unknown client can be that of a rival.
            let rows = match host {
                Some(_) => self.rows(&locked).await.unwrap_or_default(),
                None => Vec::new(),
            };
            writes.push(OpenWrite {
                id: xid.to_string(),
                host,
                since: Instant::now().checked_sub(age).unwrap_or_else(Instant::now),
                leases: rows.iter().filter_map(key_and_holder).collect(),
            });
        }
        writes
    }

    async fn dirty_rows(&mut self, query: &str) -> Option<Vec<OpenWrite>> {
        // This applies only to the next statement.
        self.rows("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED")
            .await
            .ok()?;
        let rows = self.rows(query).await.ok()?;
        let write = |lock: Lock| OpenWrite {
            id: format!("{} {}", lock.key, lock.grant),
            host: lock.holder,
            since: self.listed,
            leases: BTreeSet::from([(lock.key, lock.grant)]),
        };
        let leases = rows.iter().filter_map(|row| lease(row, "", &self.scope));
        Some(leases.map(write).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::Nanos;

    fn lock() -> Lock {
        Lock {
            key: "a".into(),
            grant: "c1".into(),
            holder: "c1".parse().ok(),
            ..Lock::default()
        }
    }

    fn write(host: &str, key: &str) -> Vec<OpenWrite> {
        vec![OpenWrite {
            id: "1".into(),
            host: host.parse().ok(),
            since: Instant::now() - Duration::from_secs(2),
            leases: BTreeSet::from([(key.into(), "c1".into())]),
        }]
    }

    #[test]
    fn only_an_open_write_of_its_holder_keeps_a_lease() {
        for (writes, holder, is_held) in [
            (write("c1", "a"), "c1", true),
            (write("c1", "a"), "", false),
            (write("c2", "a"), "c1", false),
            (write("c1", "b"), "c1", false),
            (Vec::new(), "c1", false),
        ] {
            let mut table = OpenWrites::default();
            assert!(table.complete(Vec::new(), &[], write("c1", "a")).is_empty());
            assert!(table.complete(vec![lock()], &[], Vec::new())[0].unwatched >= Some(Nanos::secs(2)));
            let expired = [vec![Some("a".into()), Some(holder.into())]];
            assert_eq!(table.complete(Vec::new(), &expired, writes).len(), usize::from(is_held));
        }
    }

    #[test]
    fn a_query_is_narrowed_only_if_it_names_the_table_plainly() {
        let narrowed = |from: &str| for_locked_rows(&format!("SELECT a, b FROM {from};"), "public", "leases", "7");
        assert_eq!(narrowed("public.leases"), narrowed("leases"));
        assert!(narrowed("leases").is_some_and(|query| query.contains("xmax = '7'")));
        for other in ["old_leases", "other.leases", "\"public\".\"leases\""] {
            assert_eq!(narrowed(other), None, "{other}");
        }
    }
}
