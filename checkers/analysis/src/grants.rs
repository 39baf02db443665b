//! Turns the events of the witnesses into grants: who held which lock on which server, from when to when.
//!
//! A grant is certain from its first event to the last report that confirmed it. Each server has its own grants, so the
//! three members of an etcd cluster show one lock three times.
use splitbrain_core::event::Position;
use splitbrain_core::witness::{DefaultReads, Demand, LockChange, LockEvent, LockServer, WitnessReport};
use splitbrain_core::{Body, Event, Name, Nanos};
use std::collections::BTreeMap;

/// One unbroken time in which a server showed a lock as held by one holder.
#[derive(Clone, Debug)]
pub struct Grant {
    /// Host of the server.
    pub server: Name,
    /// `None` if no event of the grant names the holder.
    pub holder: Option<Name>,
    /// The event `granted` or `found`, the renewals, and the end if the witness saw it.
    pub events: Vec<(Position, LockEvent)>,
    /// The clients that wanted the lock in this time, each with its host if the server tells.
    pub demands: Vec<(Option<Name>, Demand)>,
    /// Last event that showed the lock as held.
    pub confirmed: Position,
    /// Event that ended the grant, or the contact. `None` while the grant lasts.
    pub closed: Option<Position>,
}

impl Grant {
    /// Returns the name of the lock.
    pub fn key(&self) -> &str {
        &self.events[0].1.key
    }

    /// Returns the position of the first event.
    pub fn from(&self) -> Position {
        self.events[0].0
    }

    /// Returns the time of [`Grant::closed`], or [`Nanos::MAX`].
    pub fn until(&self) -> Nanos {
        self.closed.map_or(Nanos::MAX, |at| at.time)
    }

    /// Returns `true` if the grant began before the witness saw it.
    pub fn is_found(&self) -> bool {
        self.events[0].1.change == LockChange::Found
    }

    /// Returns the event that ended the grant, if the witness saw it.
    pub fn end(&self) -> Option<&(Position, LockEvent)> {
        self.events.last().filter(|(_, event)| event.change.is_end())
    }

    /// Returns `true` if the request that ended the grant also began `next`, as a `SET` without a condition does.
    pub fn was_overwritten_by(&self, next: &Grant) -> bool {
        let (from, first) = &next.events[0];
        self.end().is_some_and(|(at, end)| {
            // The witness reports both changes together, and with one age.
            let is_at_once = at < from && from.time <= at.time + Nanos::millis(100) && end.age == first.age;
            let is_same_lock = (self.server, self.key()) == (next.server, next.key());
            is_at_once && is_same_lock && end.sender.is_some() && end.sender == first.sender
        })
    }
}

/// What the witness of one server has reported about itself.
#[derive(Clone, Debug)]
pub struct Testimony {
    /// The newest report.
    pub last: WitnessReport,
    /// For each unbroken time of contact, the positions of its reports.
    pub contacts: Vec<Vec<Position>>,
    /// For each element of `contacts` that has ended, the event that ended it.
    pub losses: Vec<Position>,
    /// Whether any report has said that the servers share their locks.
    pub is_replicated: bool,
    /// What the transactions of a SQL server read by default, as last reported.
    pub default_reads: Option<DefaultReads>,
}

/// The grants of a run.
#[derive(Clone, Debug, Default)]
pub struct GrantLog {
    grants: Vec<Grant>,
    /// For each server and key, the index of the grant that lasts.
    open: BTreeMap<Name, BTreeMap<String, usize>>,
    witnesses: BTreeMap<Name, Testimony>,
}

impl GrantLog {
    /// Processes the next event of the history.
    pub fn apply_event(&mut self, event: &Event) {
        let at = event.position();
        match &event.body {
            Body::Lock(server, lock) => self.change(*server, at, lock),
            Body::Witness(server, report) => self.report(*server, at, report),
            Body::LockWanted(server, wanted) => {
                if let Some(index) = self.open.get(server).and_then(|open| open.get(&wanted.key)) {
                    self.grants[*index].demands.push((wanted.by, wanted.demand));
                }
            }
            _ if self.witnesses.is_empty() => {}
            Body::Started { host, .. } => self.lose_contact(*host, at),
            _ => event
                .killed_or_exited_hosts()
                .iter()
                .for_each(|host| self.lose_contact(*host, at)),
        }
    }

    fn change(&mut self, server: Name, at: Position, event: &LockEvent) {
        let open = self.open.entry(server).or_default();
        if matches!(event.change, LockChange::Granted | LockChange::Found) {
            if let Some(old) = open.insert(event.key.clone(), self.grants.len()) {
                self.grants[old].closed = Some(at);
            }
            self.grants.push(Grant {
                server,
                holder: None,
                events: Vec::new(),
                demands: Vec::new(),
                confirmed: at,
                closed: None,
            });
        }
        let Some(grant) = open.get(&event.key).map(|index| &mut self.grants[*index]) else {
            return;
        };
        grant.holder = grant.holder.or(event.holder);
        grant.events.push((at, event.clone()));
        if event.change.is_end() {
            grant.closed = Some(at);
            open.remove(&event.key);
        } else {
            grant.confirmed = at;
        }
    }

    fn report(&mut self, server: Name, at: Position, report: &WitnessReport) {
        let witness = self.witnesses.entry(server).or_insert_with(|| Testimony {
            last: report.clone(),
            contacts: Vec::new(),
            losses: Vec::new(),
            is_replicated: false,
            default_reads: None,
        });
        witness.last.clone_from(report);
        witness.is_replicated |= report.replicated;
        witness.default_reads = report.default_reads.or(witness.default_reads);
        if !report.contact {
            return self.lose_contact(server, at);
        }
        match witness.contacts.get_mut(witness.losses.len()) {
            Some(reports) => reports.push(at),
            None => witness.contacts.push(vec![at]),
        }
        for index in self.open.get(&server).into_iter().flat_map(BTreeMap::values) {
            self.grants[*index].confirmed = at;
        }
    }

    fn lose_contact(&mut self, server: Name, at: Position) {
        if let Some(witness) = self.witnesses.get_mut(&server) {
            witness.losses.resize(witness.contacts.len(), at);
        }
        for index in self.open.remove(&server).unwrap_or_default().into_values() {
            self.grants[index].closed = Some(at);
        }
    }

    /// Returns all grants, in the order of their first events.
    pub fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// Returns `true` if the lock is a row, whose expiry a client can compare with its own clock.
    pub fn is_in_table(&self, grant: &Grant) -> bool {
        let server = self.witnesses.get(&grant.server).map(|witness| witness.last.server);
        matches!(
            server,
            Some(LockServer::Postgres | LockServer::MySql | LockServer::MongoDb)
        )
    }

    /// Returns the witness of each server that has sent a report.
    pub fn witnesses(&self) -> &BTreeMap<Name, Testimony> {
        &self.witnesses
    }
}
