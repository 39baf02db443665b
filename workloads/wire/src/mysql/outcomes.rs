//! What the results and errors of MySQL mean for statements and their transaction.
//!
//! Each result says whether a transaction is open. An error does not, and some errors roll the transaction back.

use super::prepared::number;
use crate::cursor::{Cursor, find};
use crate::decoder::{Ledger, Result};
use crate::event::Outcome;
use crate::sql::{Action, Statement};
use crate::transaction::Transaction;
use splitbrain_core::added::WriteChange;

pub const STATUS_IN_TRANSACTION: u64 = 1;
const DEADLOCK: u64 = 1213;
/// The errors that undo only their statement: bad syntax, unknown names, bad values, constraints, and SIGNAL.
const STATEMENT_ERRORS: &[u64] = &[
    1048, 1054, 1062, 1064, 1136, 1146, 1264, 1292, 1364, 1366, 1406, 1451, 1452, 1644, 3819, 4025,
];
/// Further errors that refuse a statement: no permission, a timeout of a lock, and a server that only reads.
const REFUSALS: &[u64] = &[1044, 1142, 1205, DEADLOCK, 1290, 1792, 1836];

/// A statement that awaits its result. A bulk execution has one request for each row.
pub struct Execution {
    pub ids: Vec<u64>,
    pub statement: Statement,
}

/// The end of one result.
pub struct Done {
    pub status: u64,
    pub warnings: u64,
    /// The rows that were changed or returned.
    pub rows: u64,
    /// For a result set, what its last row says.
    pub value: Option<Outcome>,
}

impl Done {
    /// Reads an OK packet, or an EOF packet, which is shorter.
    pub fn read(packet: &[u8]) -> Result<Self> {
        let mut body = Cursor(packet);
        if body.byte()? == 0xfe && packet.len() == 5 {
            return Ok(Self {
                warnings: body.little(2)?,
                status: body.little(2)?,
                rows: 0,
                value: None,
            });
        }
        let (rows, _last_id) = (number(&mut body)?, number(&mut body)?);
        let (status, warnings) = (body.little(2)?, body.little(2)?);
        // With CLIENT_FOUND_ROWS, an UPDATE counts the matched rows, and only its message has the changed ones.
        let rows = if find(body.0, b" Changed: 0 ").is_some() {
            0
        } else {
            rows
        };
        Ok(Self {
            status,
            warnings,
            rows,
            value: None,
        })
    }
}

impl Execution {
    pub fn settle(&self, outcome: Outcome, ledger: &mut Ledger) {
        self.ids.iter().for_each(|id| ledger.settle(*id, outcome));
    }

    pub fn succeed(&self, done: &Done, found_rows: bool, transaction: &mut Transaction, ledger: &mut Ledger) {
        let is_open = done.status & STATUS_IN_TRANSACTION != 0;
        // A rollback warns if it could not undo the changes of a table without transactions.
        let undone = if done.warnings == 0 {
            Outcome::Fail
        } else {
            Outcome::Info
        };
        match &self.statement.action {
            Action::Begin | Action::Commit => transaction.end(Outcome::Ok, ledger),
            Action::Rollback => transaction.end(undone, ledger),
            Action::Savepoint(name) => transaction.save(name),
            Action::Release(name) => transaction.release(name),
            Action::RollbackTo(name) => transaction.roll_back_to(name, undone, ledger),
            action => {
                // The statement may have ended the transaction in either way, and started another.
                if matches!(action, Action::Call | Action::Opaque) || (*action == Action::Utility && is_open) {
                    transaction.end(Outcome::Info, ledger);
                }
                let outcome = self.outcome(done, found_rows);
                self.ids.iter().for_each(|id| transaction.add(*id, outcome, ledger));
                if !is_open {
                    transaction.end(Outcome::Ok, ledger);
                }
                return;
            }
        }
        self.settle(Outcome::Ok, ledger);
    }

    fn outcome(&self, done: &Done, found_rows: bool) -> Outcome {
        let (statement, is_bulk) = (&self.statement, self.ids.len() > 1);
        let wanted = statement.rows * self.ids.len() as u64;
        // An upsert counts an updated row twice. With CLIENT_FOUND_ROWS, it counts an unchanged row like a new one.
        let is_proven = done.rows == 2 * wanted || (wanted <= 1 && !found_rows && done.value.is_none());
        // An upsert that adds to a column leaves no row unchanged.
        let is_unclear = statement.upserts && !is_proven && statement.change != Some(WriteChange::Addition);
        let rows = if statement.upserts && wanted > 0 {
            done.rows.min(wanted)
        } else {
            done.rows
        };
        match statement.action {
            Action::Call | Action::Opaque if done.rows == 0 => Outcome::Undecided,
            Action::Change if done.rows == 0 => Outcome::Fail,
            _ if is_unclear && !found_rows && !is_bulk && done.value.is_none() => Outcome::Partial,
            _ if is_unclear => Outcome::Undecided,
            _ if is_bulk && (wanted == 0 || done.value.is_some() || done.rows < wanted) => Outcome::Undecided,
            _ if is_bulk => Outcome::Ok,
            _ => statement.outcome(Some(rows), done.value.unwrap_or(Outcome::Ok)),
        }
    }

    pub fn fail(&self, code: u64, transaction: &mut Transaction, ledger: &mut Ledger) {
        let is_atomic = !matches!(self.statement.action, Action::Call | Action::Opaque | Action::Utility);
        if !is_atomic || (self.statement.action == Action::Commit && code != DEADLOCK) {
            transaction.end(Outcome::Info, ledger);
        }
        let is_refused = is_atomic && (STATEMENT_ERRORS.contains(&code) || REFUSALS.contains(&code));
        self.settle(if is_refused { Outcome::Fail } else { Outcome::Info }, ledger);
    }
}

/// Settles the earlier statements of a transaction, unless it certainly survives the error.
pub fn apply_error(code: u64, transaction: &mut Transaction, ledger: &mut Ledger) {
    match code {
        DEADLOCK => transaction.end(Outcome::Fail, ledger),
        _ if STATEMENT_ERRORS.contains(&code) => {}
        _ => transaction.end(Outcome::Info, ledger),
    }
}
