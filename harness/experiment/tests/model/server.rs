//! A lock server that keeps its locks across a restart, and its witness.
use crate::agenda::{Activity, Agenda, Process, Task, name};
use crate::case::{self, Mistake, Shape};
use crate::truth::Replicas;
use splitbrain_core::witness::{Demand, LockChange, LockDemand, LockEvent, LockServer, WitnessReport};
use splitbrain_core::{self as core, Nanos, Outcome, UnsolicitedEvent, WorldEvent};
use std::collections::BTreeMap;

const REPORT_INTERVAL: Nanos = Nanos::millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Takes a free lock.
    Take,
    /// Asks whether the lock is free.
    Peek,
    /// Takes the lock from any holder.
    Overwrite,
    Renew,
    Release,
}

#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub from: Process,
    pub id: u64,
    /// Number of the connection of the sender.
    pub connection: u64,
    pub command: Command,
    pub lock: u64,
    pub ttl: Option<Nanos>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It has the fencing token.
    Yes(u64),
    /// It has the time of day at which the lock of the holder expires.
    No(Nanos),
    Error,
}

#[derive(Clone)]
pub enum Input {
    Request(Request),
    Expire,
    /// The connection of a process has closed.
    Close(Process),
    /// The runner asks the witness to end a grant.
    Revoke {
        id: u64,
        grant: u64,
    },
    /// The witness reads a change that happened at this time.
    Publish(Box<LockEvent>, Nanos),
    PublishDemand(LockDemand),
    Heartbeat,
}

#[derive(Clone, Copy)]
pub struct Lock {
    pub holder: Process,
    grant: u64,
    expiry: Option<Nanos>,
    refused: Replicas,
}

#[derive(Clone, Default)]
pub struct Server {
    pub locks: BTreeMap<u64, Lock>,
    /// Number of locks that a jump of the clock or a revocation has ended.
    pub forgotten: u32,
    grants: u64,
    reported: Nanos,
}

fn clock(agenda: &Agenda) -> Nanos {
    let skew = if agenda.case.has_steady_server { agenda.skew } else { 0 };
    Nanos(agenda.wall_clock().0.saturating_add_signed(-skew))
}

fn witness_lag(agenda: &Agenda) -> Nanos {
    Nanos::millis(5 + agenda.case.seed % 40)
}

impl Server {
    pub fn boot(&mut self, agenda: &mut Agenda) {
        self.locks.retain(|_, lock| match lock.expiry {
            Some(expiry) => expiry > clock(agenda),
            None => !agenda.case.has_session_lock(),
        });
        for (id, lock) in self.locks.clone() {
            self.show(id, lock, LockChange::Found, None, agenda);
        }
        if agenda.case.evidence.server == case::Server::Witnessed {
            agenda.after(Nanos::millis(50), Activity::Server(Input::Heartbeat));
        }
        self.reported = Nanos::ZERO;
    }

    pub fn handle(&mut self, input: Input, agenda: &mut Agenda) {
        self.expire(agenda);
        match input {
            Input::Request(request) => {
                let answer = self.execute(request, agenda);
                agenda.add(Nanos::ZERO, Task::Transmit(request, Some(answer), Nanos::ZERO));
            }
            Input::Close(process) if agenda.case.has_session_lock() => {
                self.end(|lock| lock.holder == process, LockChange::Ended, agenda);
            }
            Input::Expire | Input::Close(_) => {}
            Input::Revoke { id, grant } => {
                let outcome = match self.end(|lock| lock.grant == grant, LockChange::Ended, agenda) {
                    0 => Outcome::Fail("it has ended in the meantime".into()),
                    _ => Outcome::Ok(core::Answer::Done),
                };
                self.forgotten += u32::from(matches!(outcome, Outcome::Ok(_)));
                let event = Box::new(WorldEvent::Completed { id, outcome });
                agenda.add(Nanos::millis(50), Task::Emit(event));
            }
            Input::Publish(mut event, happened) => {
                event.age = agenda.now - happened + Nanos::millis(1);
                agenda.report(UnsolicitedEvent::Lock(Box::new(*event)));
            }
            Input::PublishDemand(demand) => agenda.report(UnsolicitedEvent::LockWanted(demand)),
            Input::Heartbeat => {
                if !self.locks.is_empty() || self.reported == Nanos::ZERO {
                    agenda.report(UnsolicitedEvent::Witness(Box::new(WitnessReport {
                        default_reads: None,
                        server: match agenda.case.has_session_lock() {
                            true => LockServer::Postgres,
                            false => LockServer::Redis,
                        },
                        contact: true,
                        replicated: false,
                        note: String::new(),
                    })));
                    self.reported = agenda.now;
                }
                agenda.after(REPORT_INTERVAL, Activity::Server(Input::Heartbeat));
            }
        }
    }

    fn expire(&mut self, agenda: &mut Agenda) {
        let now = clock(agenda);
        let is_early = |expiry: Nanos| expiry <= now && Nanos(now.0.saturating_add_signed(-agenda.skew)) < expiry;
        let early = self.locks.values().filter(|lock| lock.expiry.is_some_and(is_early));
        self.forgotten += if agenda.case.has_steady_server {
            0
        } else {
            early.count() as u32
        };
        let is_over = |lock: &Lock| lock.expiry.is_some_and(|expiry| expiry <= now);
        self.end(is_over, LockChange::Expired, agenda);
    }

    fn end(&mut self, is_over: impl Fn(&Lock) -> bool, change: LockChange, agenda: &mut Agenda) -> usize {
        let ended: Vec<_> = self
            .locks
            .iter()
            .filter(|entry| is_over(entry.1))
            .map(|(id, lock)| (*id, *lock))
            .collect();
        for (id, lock) in &ended {
            self.locks.remove(id);
            self.show(*id, *lock, change, None, agenda);
        }
        ended.len()
    }

    fn execute(&mut self, request: Request, agenda: &mut Agenda) -> Answer {
        let Request { from, lock: id, .. } = request;
        let case = agenda.case;
        let now = clock(agenda);
        let held = self.locks.get(&id).copied();
        let is_own = held.is_some_and(|lock| lock.holder == from);
        match (request.command, held) {
            (Command::Peek, None) => Answer::Yes(0),
            (Command::Take, None) | (Command::Overwrite, _) => self.grant(request, agenda),
            (Command::Take, Some(lock)) if is_own && case.has(Mistake::LockLeaks) => Answer::Yes(lock.grant),
            (Command::Take, Some(_)) if case.shape == Shape::Turns => {
                self.show_demand(request, agenda);
                Answer::No(Nanos::MAX)
            }
            (Command::Renew, None) if case.has(Mistake::SilentGrant) => self.grant(request, agenda),
            (Command::Renew, Some(mut lock)) if is_own || case.has(Mistake::ForeignRenewal) => {
                let start = if case.has(Mistake::GrowingExpiry) {
                    lock.expiry
                } else {
                    None
                };
                lock.expiry = request.ttl.map(|ttl| start.unwrap_or(now) + ttl);
                self.locks.insert(id, lock);
                if lock.expiry.is_some() {
                    self.show(id, lock, LockChange::Renewed, Some(from), agenda);
                }
                Answer::Yes(lock.grant)
            }
            (Command::Release, Some(lock)) if is_own || case.has(Mistake::ForeignRelease) => {
                self.locks.remove(&id);
                self.show(id, lock, LockChange::Released, Some(from), agenda);
                Answer::Yes(0)
            }
            _ => Answer::No(held.and_then(|lock| lock.expiry).unwrap_or(Nanos::MAX)),
        }
    }

    fn grant(
        &mut self,
        Request {
            from, lock: id, ttl, ..
        }: Request,
        agenda: &mut Agenda,
    ) -> Answer {
        self.grants += 1;
        let lock = Lock {
            holder: from,
            grant: self.grants,
            expiry: ttl.map(|ttl| clock(agenda) + ttl),
            refused: 0,
        };
        if let Some(old) = self.locks.insert(id, lock) {
            self.show(id, old, LockChange::Released, Some(from), agenda);
        }
        self.show(id, lock, LockChange::Granted, Some(from), agenda);
        Answer::Yes(lock.grant)
    }

    /// The witness reports the first refusal of each replica during a grant.
    fn show_demand(&mut self, request: Request, agenda: &mut Agenda) {
        let lock = self.locks.get_mut(&request.lock).expect("the lock is held");
        let host: Replicas = 1 << request.from.host;
        if lock.refused & host == 0 && agenda.case.evidence.server == case::Server::Witnessed {
            let demand = LockDemand {
                key: agenda.case.lock_name(request.lock),
                by: Some(name(request.from.host)),
                demand: Demand::Blocked,
            };
            agenda.after(witness_lag(agenda), Activity::Server(Input::PublishDemand(demand)));
        }
        lock.refused |= host;
    }

    /// Sets the timer of the lock, and lets the witness see the change.
    fn show(&self, id: u64, lock: Lock, change: LockChange, sender: Option<Process>, agenda: &mut Agenda) {
        let expiry = if change.is_end() { None } else { lock.expiry };
        let ttl = expiry.map(|expiry| expiry - clock(agenda));
        ttl.inspect(|ttl| agenda.after(*ttl, Activity::Server(Input::Expire)));
        if agenda.case.evidence.server != case::Server::Witnessed {
            return;
        }
        let session = agenda.case.has_session_lock();
        let change = if session && change.is_end() {
            LockChange::Ended
        } else {
            change
        };
        let event = LockEvent {
            sender: if session {
                None
            } else {
                sender.map(|process| name(process.host))
            },
            ttl,
            permanent: !change.is_end() && !session && ttl.is_none(),
            session,
            grant: matches!(change, LockChange::Granted | LockChange::Found).then_some(lock.grant),
            ..LockEvent::new(&agenda.case.lock_name(id), change, Some(name(lock.holder.host)))
        };

        // The witness dates an expiry by the clock of the server, even if that has jumped.
        let overdue = if change == LockChange::Expired {
            lock.expiry.map(|expiry| clock(agenda) - expiry)
        } else {
            None
        };
        let happened = agenda.now - overdue.unwrap_or_default();
        agenda.after(
            witness_lag(agenda),
            Activity::Server(Input::Publish(Box::new(event), happened)),
        );
    }
}
