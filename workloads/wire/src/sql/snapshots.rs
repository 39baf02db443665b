//! Follows the isolation level of a connection, and the snapshot of its open transaction.
//!
//! A level that the connection does not show, such as the default of the server or of the role, is unknown.

use super::isolation::{Level, Scope};
use super::statement::{Action, Statement};
use crate::decoder::{Ledger, lists};
use crate::event::Snapshot;

/// The statements that PostgreSQL runs without a snapshot, apart from those that control transactions.
const WITHOUT_SNAPSHOT: &str = "LOCK SET RESET SHOW FETCH MOVE LISTEN NOTIFY UNLISTEN CHECKPOINT";

#[derive(Clone, Copy)]
struct Open {
    level: Option<Level>,
    /// The level of the session at the start. PostgreSQL returns to it after a rollback.
    of_session: Option<Level>,
    /// When the request that fixed the snapshot was sent and answered.
    fixed: Option<(u64, u64)>,
}

#[derive(Default)]
pub struct Snapshots {
    /// The level in the first message of the connection.
    initial: Option<Level>,
    of_session: Option<Level>,
    of_next: Option<Level>,
    open: Option<Open>,
}

impl Snapshots {
    pub fn starting_with(level: Option<Level>) -> Self {
        Self {
            initial: level,
            of_session: level,
            ..Self::default()
        }
    }

    /// Notes which earlier snapshot the request `id` reads, if it is the next one that the server runs.
    pub fn assign(&self, id: u64, statement: &Statement, ledger: &mut Ledger) {
        let snapshot = self.open.and_then(|open| {
            let (sent, answered) = open.fixed?;
            let reads_snapshot = match (statement.dialect.mysql, open.level) {
                // With SERIALIZABLE, MySQL locks what it reads, and PostgreSQL refuses a write after an old read.
                (_, Some(Level::Committed | Level::Serializable)) => false,
                (true, _) => statement.reading.is_consistent,
                (false, _) => statement.action == Action::Query && !statement.reading.is_lock_call,
            };
            reads_snapshot.then_some(Snapshot {
                sent,
                answered,
                is_stated: open.level.is_some(),
            })
        });
        ledger.note_snapshot(id, snapshot);
    }

    /// Follows the request `id`, which has just succeeded and is not settled yet. It opens a transaction if none is.
    pub fn complete(&mut self, id: u64, statement: &Statement, ledger: &mut Ledger) {
        self.assign(id, statement, ledger);
        let is_mysql = statement.dialect.mysql;
        let open = self.open.get_or_insert_with(|| Open {
            level: self.of_next.take().or(self.of_session),
            of_session: self.of_session,
            fixed: None,
        });
        let fixes = match statement.action {
            Action::Begin => statement.has_consistent_snapshot,
            _ if is_mysql => statement.reading.is_consistent,
            Action::Commit | Action::Rollback => false,
            Action::Savepoint(_) | Action::Release(_) | Action::RollbackTo(_) => false,
            _ => !lists(WITHOUT_SNAPSHOT, statement.kind()),
        };
        if fixes {
            open.fixed.get_or_insert((ledger.sent(id), ledger.now));
        }
        match statement.isolation {
            Some(setting) if setting.scope == Scope::Session => self.of_session = setting.level.or(self.initial),
            Some(setting) if !is_mysql => open.level = setting.level,
            _ => {}
        }
    }

    /// Follows a statement after which MySQL has no open transaction.
    pub fn complete_outside(&mut self, statement: &Statement) {
        self.open = None;
        match statement.isolation {
            Some(setting) if setting.scope == Scope::Session => {
                self.of_session = setting.level;
                self.of_next = None;
            }
            Some(setting) => self.of_next = setting.level,
            // These statements begin no transaction.
            None if statement.action == Action::Session => {}
            None if statement.action == Action::Query && !statement.reading.is_consistent => {}
            None => self.of_next = None,
        }
    }

    /// The transaction has ended, or may have. Another one with the same level can follow at once.
    pub fn release(&mut self) {
        if let Some(open) = &mut self.open {
            open.fixed = None;
        }
    }

    /// PostgreSQL also undoes the settings of a transaction.
    pub fn undo_settings(&mut self) {
        self.of_session = self.open.map_or(self.of_session, |open| open.of_session);
    }

    pub fn close(&mut self) {
        self.open = None;
    }
}
