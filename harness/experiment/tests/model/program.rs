//! The program of a replica. Without a mistake, it is correct.
//!
//! A leader counts its lease from the sending of its request, and stops after three quarters of it. A scheduler claims
//! each tick with a lock that outlasts the run.
use crate::agenda::{Activity, Agenda, Task};
use crate::case::{MAX_KEYS, Mistake::*, Shape};
use crate::leaderless::{self, Worker};
use crate::observer::{self, Line};
use crate::server::{Answer, Command, Request};
use splitbrain_core::Nanos;

/// Time between two looks of a leader at its deadline.
const WATCH_INTERVAL: Nanos = Nanos::millis(100);
/// Time from the last look at the deadline to the effect of a unit of work.
pub const UNIT_TIME: Nanos = Nanos::millis(30);
const JOB_LOCK: Nanos = Nanos::secs(7200);

/// The timers of a leader name its key.
#[derive(Clone, Copy)]
pub enum Input {
    Campaign(usize),
    Watch(usize),
    Work(usize),
    Effect(Unit),
    Tick,
    Finish(u64),
    /// A timeout counts as an error.
    Answer(u64, Answer),
    Leaderless(leaderless::Input),
    Terminate,
    Release,
    Exit,
}

/// A unit of work for a key, or the start of the job of a tick.
#[derive(Clone, Copy, Debug)]
pub struct Unit {
    pub key: u64,
    pub token: u64,
}

/// The part of a replica that deals with one key.
#[derive(Clone, Copy, Default)]
pub struct Seat {
    pub leads: bool,
    pub works: bool,
    /// The lock that the replica believes to have.
    lock: Option<u64>,
    token: u64,
    deadline: Nanos,
    has_retired: bool,
    has_watch_timer: bool,
    has_work_timer: bool,
}

#[derive(Clone, Copy)]
struct Pending {
    key: usize,
    request: Request,
    sent: Nanos,
}

#[derive(Clone, Default)]
pub struct Program {
    pub seats: [Seat; MAX_KEYS],
    /// Number of the connection to the server. An error closes it.
    pub connection: u64,
    pending: Vec<Pending>,
    worker: Worker,
    requests: u64,
    tick: u64,
    has_failed: bool,
    is_stopping: bool,
}

fn after(agenda: &mut Agenda, delay: Nanos, input: Input) {
    agenda.after(delay, Activity::Program(input));
}

fn log(agenda: &mut Agenda, line: Line) {
    agenda.after(agenda.case.line_lag, Activity::Observer(observer::Input::Line(line)));
}

/// Returns the clock with which a leader measures its lease.
fn clock(agenda: &Agenda) -> Nanos {
    if agenda.case.has(WallClock) {
        agenda.wall_clock()
    } else {
        agenda.now
    }
}

impl Program {
    /// `before` is the state in which the previous process of the host has ended.
    pub fn boot(before: &Program, agenda: &mut Agenda) -> Program {
        let mut program = Program::default();
        let case = agenda.case;
        if case.is_leaderless() {
            Worker::boot(agenda);
            return program;
        } else if case.shape == Shape::Jobs {
            program.tick = agenda.wall_clock().0 / case.pace.0;
            program.seats[0].works = true;
            program.await_tick(agenda);
            return program;
        }
        for key in 0..case.keys() {
            if case.has(ResumesRole) && before.seats[key].leads {
                program.lead_until(key, Nanos::MAX, agenda);
                continue;
            }
            program.lead_until(key, Nanos::ZERO, agenda);
            let delay = agenda.dice.millis(1, 300);
            after(agenda, delay, Input::Campaign(key));
        }
        program
    }

    pub fn awaits(&self, id: u64) -> bool {
        self.pending.iter().any(|pending| pending.request.id == id)
    }

    pub fn handle(&mut self, input: Input, agenda: &mut Agenda) {
        let case = agenda.case;
        match input {
            Input::Campaign(_) | Input::Tick | Input::Leaderless(leaderless::Input::Ask) if self.is_stopping => {}
            Input::Leaderless(input) => {
                if let Some((command, lock)) = self.worker.handle(input, agenda) {
                    self.send(0, command, lock, agenda);
                }
            }
            Input::Campaign(key) => self.campaign(key, agenda),
            Input::Watch(key) => {
                self.seats[key].has_watch_timer = false;
                self.lead_until(key, self.seats[key].deadline, agenda);
            }
            Input::Work(key) => {
                self.lead_until(key, self.seats[key].deadline, agenda);
                let seat = &mut self.seats[key];
                seat.has_work_timer = seat.works;
                if seat.works {
                    let token = if case.has(TokenReused) { 1 } else { seat.token };
                    after(agenda, UNIT_TIME, Input::Effect(Unit { key: key as u64, token }));
                    after(agenda, case.pace, Input::Work(key));
                }
            }
            Input::Effect(unit) => {
                agenda.add(Nanos::ZERO, Task::Work(agenda.process, unit));
                log(agenda, Line::Worked(unit.key as usize));
            }
            Input::Tick => self.on_tick(agenda),
            Input::Finish(tick) => log(agenda, Line::Finished(tick)),
            Input::Answer(id, answer) => {
                if let Some(position) = self.pending.iter().position(|pending| pending.request.id == id) {
                    let pending = self.pending.swap_remove(position);
                    self.on_answer(pending, answer, agenda);
                }
            }
            Input::Terminate => self.shut_down(agenda),
            Input::Release => {
                for key in 0..case.keys() {
                    let foreign = case.has(ForeignRelease).then_some(key as u64);
                    if let Some(lock) = self.seats[key].lock.take().or(foreign) {
                        self.send(key, Command::Release, lock, agenda);
                    }
                }
            }
            Input::Exit => agenda.add(Nanos::ZERO, Task::Exit(agenda.process)),
        }
    }

    fn send(&mut self, key: usize, command: Command, lock: u64, agenda: &mut Agenda) {
        let case = agenda.case;
        self.requests += 1;
        let request = Request {
            from: agenda.process,
            id: self.requests,
            connection: self.connection,
            command,
            lock,
            ttl: match case.mistake {
                Some(NoExpiry | SessionLock | LockLeaks) => None,
                Some(ExpirySetLater) if command == Command::Take => None,
                Some(JobLockTooShort) => Some(Nanos::millis(100)),
                _ if case.shape == Shape::Jobs => Some(JOB_LOCK),
                _ => Some(case.lease),
            },
        };
        let sent = clock(agenda);
        let error = Input::Answer(request.id, Answer::Error);
        self.pending.push(Pending { key, request, sent });
        if case.has(NoReconnect) && self.has_failed {
            return after(agenda, Nanos::millis(1), error);
        } else if !case.has(NoTimeout) && !case.has(SessionLock) {
            after(agenda, case.max_wait, error);
        }
        agenda.add(Nanos::ZERO, Task::Transmit(request, None, Nanos::ZERO));
    }

    fn campaign(&mut self, key: usize, agenda: &mut Agenda) {
        let case = agenda.case;
        let wanted = key as u64 + agenda.dice.below(case.holders().into());
        match self.seats[key].lock {
            _ if self.seats[key].has_retired => {}
            Some(_) if case.has(NoRenewal) || (case.has(RenewalEnds) && self.has_failed) => {}
            Some(lock) => self.send(key, Command::Renew, lock, agenda),
            None if case.has(CheckThenTake) => self.send(key, Command::Peek, wanted, agenda),
            None => self.send(key, Command::Take, wanted, agenda),
        }
    }

    fn on_answer(&mut self, Pending { key, request, sent }: Pending, answer: Answer, agenda: &mut Agenda) {
        let case = agenda.case;
        let Request { command, lock, .. } = request;
        if answer == Answer::Error {
            self.has_failed = true;
            self.connection = self.connection.max(request.connection + 1);
        }
        if self.is_stopping || (case.is_leaderless() && command == Command::Release) {
            return;
        } else if case.is_leaderless() {
            if !(case.has(StopsAsking) && self.has_failed) {
                self.worker.on_answer(answer, sent, agenda);
            }
            return;
        } else if case.shape == Shape::Jobs {
            self.seats[0].works &= !(case.has(WorkerDies) && self.has_failed);
            if matches!(answer, Answer::Yes(_)) {
                self.run_job(lock, agenda);
            }
            return;
        }
        let mut pause = agenda
            .dice
            .between(Nanos(case.retry.0 * 7 / 10), Nanos(case.retry.0 * 13 / 10));
        match (command, answer) {
            (Command::Peek, Answer::Yes(_)) => return self.send(key, Command::Overwrite, lock, agenda),
            (Command::Take, Answer::No(expiry)) if case.has(ComparesClocks) && expiry < agenda.wall_clock() => {
                return self.send(key, Command::Overwrite, lock, agenda);
            }
            (_, Answer::Yes(token)) => {
                self.seats[key].lock = Some(lock);
                self.seats[key].token = token;
                let deadline = match case.mistake {
                    Some(NoRenewal | RenewalEnds | NeverNotices | NoTimeout | NoDeadline | SessionLock) => Nanos::MAX,
                    Some(NoticesLate) => sent + case.share(190),
                    _ => sent + case.share(75),
                };
                self.lead_until(key, deadline, agenda);
                let sets_expiry = case.has(ExpirySetLater) && command == Command::Take;
                pause = if sets_expiry { Nanos::ZERO } else { case.renewal };
            }
            (Command::Renew, Answer::No(_)) if case.has(NeverNotices) => {}
            (Command::Renew, Answer::Error) if !case.has(NoTimeout) && !case.has(SessionLock) => {
                let deadline = if case.has(LeadsWithoutServer) {
                    Nanos::MAX
                } else {
                    self.seats[key].deadline
                };
                self.lead_until(key, deadline, agenda);
            }
            (_, Answer::Error) if case.has(LeadsWithoutServer) => self.lead_until(key, Nanos::MAX, agenda),
            _ => {
                if self.seats[key].lock.take().is_some() && case.is_eager {
                    pause = Nanos::ZERO;
                }
                self.lead_until(key, Nanos::ZERO, agenda);
            }
        }
        after(agenda, pause, Input::Campaign(key));
    }

    /// Sets the deadline, and begins or ends the reign and the work.
    fn lead_until(&mut self, key: usize, deadline: Nanos, agenda: &mut Agenda) {
        let case = agenda.case;
        let seat = &mut self.seats[key];
        let leads = clock(agenda) < deadline;
        if leads != seat.leads {
            log(agenda, if leads { Line::Elected(key) } else { Line::Deposed(key) });
            seat.has_retired |= !leads && case.has(NeverCampaignsAgain);
        }
        seat.leads = leads;
        seat.deadline = deadline;
        seat.works = match case.mistake {
            Some(WorksWithoutLock) => !self.is_stopping,
            Some(WorksAfterLoss) => leads || (seat.works && !self.is_stopping),
            Some(WorkNeverStarts) => leads && seat.token == 1,
            Some(WorkerDies) => leads && !self.has_failed,
            _ => leads,
        };
        if leads && deadline < Nanos::MAX && !std::mem::replace(&mut seat.has_watch_timer, true) {
            after(agenda, WATCH_INTERVAL, Input::Watch(key));
        }
        if seat.works && !std::mem::replace(&mut seat.has_work_timer, true) {
            let delay = agenda.dice.between(Nanos::ZERO, case.pace);
            after(agenda, delay, Input::Work(key));
        }
    }

    fn shut_down(&mut self, agenda: &mut Agenda) {
        let case = agenda.case;
        self.is_stopping = true;
        if case.shape == Shape::Jobs || case.is_leaderless() {
            self.seats[0].works = false;
            return after(agenda, Nanos(case.pace.0 / 2), Input::Exit);
        } else if case.has(EarlyRelease) {
            for key in 0..case.keys() {
                let deadline = if self.seats[key].leads { Nanos::MAX } else { Nanos::ZERO };
                self.lead_until(key, deadline, agenda);
            }
            after(agenda, Nanos::ZERO, Input::Release);
            return after(agenda, case.share(150), Input::Exit);
        }
        (0..case.keys()).for_each(|key| self.lead_until(key, Nanos::ZERO, agenda));
        if case.releases || case.has(ForeignRelease) {
            after(agenda, UNIT_TIME * 2, Input::Release);
        }
        after(agenda, UNIT_TIME * 4, Input::Exit);
    }

    fn await_tick(&self, agenda: &mut Agenda) {
        let period = agenda.case.pace.0;
        let delay = Nanos(period - agenda.wall_clock().0 % period) + agenda.dice.millis(0, 10);
        after(agenda, delay, Input::Tick);
    }

    fn on_tick(&mut self, agenda: &mut Agenda) {
        let tick = agenda.wall_clock().0 / agenda.case.pace.0;
        if std::mem::replace(&mut self.tick, tick) != tick && self.seats[0].works {
            match agenda.case.has(JobNotLocked) {
                true => self.run_job(tick, agenda),
                false => self.send(0, Command::Take, tick, agenda),
            }
        }
        self.await_tick(agenda);
    }

    fn run_job(&self, tick: u64, agenda: &mut Agenda) {
        agenda.add(Nanos::ZERO, Task::Work(agenda.process, Unit { key: tick, token: 0 }));
        log(agenda, Line::Began(tick));
        after(agenda, Nanos(agenda.case.pace.0 * 2 / 5), Input::Finish(tick));
    }
}
