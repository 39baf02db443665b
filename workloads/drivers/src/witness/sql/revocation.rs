//! Ends one lock of a database, unless something else would end with it.
use super::{ADVISORY_LOCKS, Database, Dialect, Ending, LOCK_NAMES, Lock, column, lease};
use crate::connection::Failure;
use crate::sql::Sql;
use crate::witness::polled::Listing;
use crate::witness::{CHANGED, refused, require_no_others};
use std::collections::BTreeSet;

impl<S: Sql> Database<S> {
    /// Returns the locks of a session under each prefix. Without `performance_schema`, MariaDB shows only known names.
    async fn locks_of_session(&mut self, id: u64) -> Result<BTreeSet<String>, Failure> {
        let rows = match self.dialect {
            Dialect::Postgres => {
                self.rows(&format!("{ADVISORY_LOCKS} AND granted AND l.pid = {id}"))
                    .await?
            }
            Dialect::MySql => {
                let mut rows = self.session_locks().await?.held;
                rows.retain(|row| column(row, 1) == Some(&id.to_string()));
                let listed = self
                    .rows(&format!("{LOCK_NAMES} AND IS_USED_LOCK(OBJECT_NAME) = {id}"))
                    .await;
                [rows, listed.unwrap_or_default()].concat()
            }
        };
        Ok(rows.iter().filter_map(|row| column(row, 0)).map(String::from).collect())
    }

    pub(super) async fn end_session(&mut self, lock: &Lock, id: u64) -> Result<(), Failure> {
        if lock.holder.is_none() && !lock.is_named {
            return Err(refused(
                "its session comes from no replica, and may belong to a pool: to end it, set prefix in \
                 [deploy.witness] to the whole name of the lock",
            ));
        }
        let mut locks = self.locks_of_session(id).await?;
        locks.take(&lock.key).ok_or_else(|| refused(CHANGED))?;
        require_no_others("session", locks)?;
        let statement = match self.dialect {
            Dialect::Postgres => format!("SELECT pg_terminate_backend({id})"),
            Dialect::MySql => format!("KILL {id}"),
        };
        self.rows(&statement).await.map(drop)
    }

    /// The name of a lease has no schema, so it can stand for several rows.
    pub(super) async fn end_row(&mut self, lock: &Lock, statement: &str) -> Result<(), Failure> {
        let namesakes = self.list().await?.into_iter().filter(|other| other.key == lock.key);
        let tables: Vec<_> = namesakes
            .filter_map(|other| match other.handle {
                Ending::Row { table, .. } => Some(table),
                _ => None,
            })
            .collect();
        if tables.len() > 1 {
            return Err(refused(format!(
                "select one row with url or query in [deploy.witness], because this name is in {}",
                tables.join(" and ")
            )));
        }
        let table = self.tables.iter().find(|table| tables.contains(&table.path));
        let (query, label) = table
            .map(|table| (table.query.clone(), table.label.clone()))
            .ok_or_else(|| refused(CHANGED))?;
        // The holder can write its row again at once, so only the transaction is sure to see the end.
        self.rows("BEGIN").await?;
        let rest = match self.rows(statement).await {
            Ok(_) => self.rows(&query).await,
            failed => failed,
        };
        self.rows(if rest.is_ok() { "COMMIT" } else { "ROLLBACK" }).await?;
        if rest?
            .iter()
            .filter_map(|row| lease(row, &label, &self.scope))
            .all(|other| other.key != lock.key)
        {
            *self.endings.entry(lock.key.clone()).or_default() += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::Row;
    use crate::witness::{Scope, polled};
    use splitbrain_core::witness::{LockChange, Witness};

    /// A table whose holder writes its row again as soon as a deletion is committed.
    #[derive(Default)]
    struct EagerHolder {
        is_in_transaction: bool,
        is_deleted: bool,
    }

    impl Sql for EagerHolder {
        const UPSERT: &str = "";

        async fn run(&mut self, sql: &str) -> Result<Vec<Row>, crate::sql::SqlError> {
            match sql {
                "BEGIN" => self.is_in_transaction = true,
                "DELETE" => self.is_deleted = self.is_in_transaction,
                "COMMIT" => *self = EagerHolder::default(),
                "SELECT" if !self.is_deleted => return Ok(vec![vec![Some("a".into()), Some("c1".into())]]),
                _ => {}
            }
            Ok(Vec::new())
        }
    }

    #[tokio::test]
    async fn a_row_that_returns_at_once_is_a_new_grant() {
        for (statement, expected) in [
            ("DELETE", vec![LockChange::Ended, LockChange::Granted]),
            ("NOTHING", vec![]),
        ] {
            let keys = Witness {
                query: Some("SELECT".into()),
                revoke: Some(statement.into()),
                ..Witness::default()
            };
            let scope = Scope {
                keys,
                host_of: std::rc::Rc::new(|_| None),
            };
            let mut source = polled::source(Database::new(EagerHolder::default(), Dialect::Postgres, scope));
            source.read().await.unwrap();
            source.end("a").await.unwrap();
            let events = source.read().await.unwrap();
            assert_eq!(events.iter().map(|event| event.change).collect::<Vec<_>>(), expected);
        }
    }
}
