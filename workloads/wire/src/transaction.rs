//! Holds back the outcomes of requests until their transaction ends.

use crate::decoder::{ENTRY, Ledger};
use crate::event::Outcome;

#[derive(Default)]
pub struct Transaction {
    /// Each request, with the outcome that a commit gives it.
    requests: Vec<(u64, Outcome)>,
    /// Each savepoint, with the number of requests before it.
    savepoints: Vec<(String, usize)>,
}

impl Transaction {
    pub fn add(&mut self, id: u64, outcome: Outcome, ledger: &mut Ledger) {
        match outcome {
            Outcome::Fail => ledger.settle(id, outcome),
            _ => {
                ledger.note_reply(id);
                self.requests.push((id, outcome));
            }
        }
    }

    /// `sent` is the time of the request that has committed the transaction.
    pub fn commit(&mut self, sent: u64, ledger: &mut Ledger) {
        self.savepoints.clear();
        for (id, outcome) in self.requests.drain(..) {
            ledger.note_commit(id, sent);
            ledger.settle(id, outcome);
        }
    }

    /// Ends the transaction without a known commit. `Fail` is a rollback.
    pub fn end(&mut self, end: Outcome, ledger: &mut Ledger) {
        self.savepoints.clear();
        for (id, _) in self.requests.drain(..) {
            ledger.settle(id, end);
        }
    }

    pub fn save(&mut self, name: &str) {
        self.savepoints.push((name.into(), self.requests.len()));
    }

    pub fn release(&mut self, name: &str) {
        self.savepoints.truncate(self.position(name).unwrap_or(0));
    }

    /// Gives `outcome` to the requests after a savepoint.
    pub fn roll_back_to(&mut self, name: &str, outcome: Outcome, ledger: &mut Ledger) {
        let Some(position) = self.position(name) else {
            return self.end(Outcome::Info, ledger);
        };
        self.savepoints.truncate(position + 1);
        for (id, _) in self.requests.drain(self.savepoints[position].1..) {
            ledger.settle(id, outcome);
        }
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.savepoints.iter().rposition(|(saved, _)| saved == name)
    }

    pub fn held(&self) -> usize {
        self.savepoints.len() * ENTRY
    }
}
