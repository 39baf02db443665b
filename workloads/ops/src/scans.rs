//! Reads all rows from each ready host at the end of the run. A host is read only after its last insert has
//! completed.
//!
//! If reading the leader's rows fails, the read is retried until the final phase ends. The checker cannot work without
//! these rows.
use splitbrain_core::{Body, ClientKind, Command, Event, Kind, Name, Nanos, NextCommand, Op, RunView};
use std::collections::BTreeSet;

const RETRY_DELAY: Nanos = Nanos::millis(100);

#[derive(Default)]
pub(crate) struct Scans {
    asked: BTreeSet<Name>,
    completed: BTreeSet<Name>,
    next_retry: Nanos,
}

impl Scans {
    pub(crate) fn notify(&mut self, event: &Event) {
        if let (Body::Scan { host }, Kind::Ok) = (&event.body, event.kind) {
            self.completed.insert(*host);
        }
    }

    pub(crate) fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let lane = ClientKind::Write;
        let is_open =
            |host: &Name| !self.asked.contains(host) || view.is_active_leader(*host) && !self.completed.contains(host);
        let mut open: Vec<Name> = view.ready_hosts.iter().copied().filter(is_open).collect();
        open.sort_by_key(|host| self.asked.contains(host));
        match open.iter().find(|host| view.can_invoke(**host, lane)) {
            Some(host) if self.asked.contains(host) && now < self.next_retry => NextCommand::Wait(self.next_retry),
            Some(&host) => {
                self.asked.insert(host);
                self.next_retry = now + RETRY_DELAY;
                NextCommand::Execute(Command::Invoke {
                    host,
                    lane,
                    op: Op::Scan,
                })
            }
            None if open.is_empty() => NextCommand::Done,
            None => NextCommand::Wait(Nanos::MAX),
        }
    }
}
