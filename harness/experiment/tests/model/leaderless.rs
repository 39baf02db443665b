//! The programs without a leader, and what their truth says. Each holds a lease for a moment.
//!
//! A turn reads the resource, and writes it a little later. A start applies the jobs that the resource lacks.

use crate::agenda::{Activity, Agenda, Task};
use crate::case::{Mistake, Shape};
use crate::oracle::{Harm, LAG, Oracle};
use crate::program::{self, Unit};
use crate::server::{Answer, Command};
use crate::truth::Done;
use splitbrain_core::turns::TurnBegin;
use splitbrain_core::{Anomaly, Guarantee, Nanos, UnsolicitedEvent, WorldEvent};

/// Time from the read of a turn to its write, and from one job of a start to the next.
const TURN: Nanos = Nanos::millis(120);
const JOBS: u64 = 3;
/// Time without a turn after which the work has ended.
const STALL: Nanos = Nanos::secs(10);
/// Time in which each replica usually has several turns.
const STARVATION: Nanos = Nanos::secs(5);
/// Time after which a lock leaks. The turns have shown their rhythm by then.
const LEAK: Nanos = Nanos::secs(6);

#[derive(Clone, Copy)]
pub enum Input {
    Start,
    Ask,
    /// The write of the turn that has read at this time.
    Write(Nanos),
    Apply(u64),
}

#[derive(Clone, Default)]
pub struct Worker {
    /// The jobs that were done when the process started.
    seen: u64,
}

fn after(agenda: &mut Agenda, delay: Nanos, input: Input) {
    agenda.after(delay, Activity::Program(program::Input::Leaderless(input)));
}

/// Lets the program ask for its lock after a random time.
fn ask_again(agenda: &mut Agenda) {
    let delay = agenda.dice.between(TURN, agenda.case.pace);
    after(agenda, delay, Input::Ask);
}

impl Worker {
    /// The runner decides when the first process of a start begins.
    pub fn boot(agenda: &mut Agenda) {
        if agenda.case.shape == Shape::Turns || agenda.process.incarnation > 1 {
            after(agenda, Nanos::ZERO, Input::Start);
        }
    }

    /// Returns the request for the lock server.
    pub fn handle(&mut self, input: Input, agenda: &mut Agenda) -> Option<(Command, u64)> {
        let has_own_lock = agenda.case.has(Mistake::TurnNotLocked);
        let lock = if has_own_lock { agenda.process.host as u64 } else { 0 };
        let work =
            |agenda: &mut Agenda, key, token| agenda.add(Nanos::ZERO, Task::Work(agenda.process, Unit { key, token }));
        match input {
            Input::Start => {
                self.seen = agenda.applied;
                ask_again(agenda);
                None
            }
            Input::Ask => Some((Command::Take, lock)),
            Input::Write(read) => {
                work(agenda, 0, read.0);
                ask_again(agenda);
                let leaks = agenda.case.has(Mistake::LockLeaks) && agenda.process.host == 0 && agenda.now > LEAK;
                (!leaks).then_some((Command::Release, lock))
            }
            Input::Apply(job) if job < JOBS => {
                work(agenda, job, 0);
                agenda.applied = agenda.applied.max(job + 1);
                after(agenda, TURN, Input::Apply(job + 1));
                None
            }
            Input::Apply(_) => {
                agenda.report(UnsolicitedEvent::StartCompleted { line: "serving".into() });
                if let Some(when) = agenda.trigger.clone() {
                    let host = crate::agenda::name(agenda.process.host);
                    agenda.events.push_back(WorldEvent::Logged {
                        host,
                        when,
                        line: "serving".into(),
                    });
                }
                Some((Command::Release, lock))
            }
        }
    }

    /// Takes the answer to a request for the lock. The lease counts from its sending.
    pub fn on_answer(&self, answer: Answer, sent: Nanos, agenda: &mut Agenda) {
        let case = agenda.case;
        let now = agenda.now;
        match case.shape {
            _ if !matches!(answer, Answer::Yes(_)) || now > sent + case.share(50) => ask_again(agenda),
            Shape::Once if case.has(Mistake::ReadsBeforeLock) => after(agenda, TURN, Input::Apply(self.seen)),
            Shape::Once => after(agenda, TURN, Input::Apply(agenda.applied)),
            _ => {
                let key = None;
                let text = "GET api.test".into();
                let begin = TurnBegin {
                    during: Some((now - Nanos::millis(1), now)),
                    ..TurnBegin::of_line(key, text)
                };
                agenda.report(UnsolicitedEvent::TurnBegan(Box::new(begin)));
                after(agenda, TURN, Input::Write(now));
            }
        }
    }
}

impl Oracle<'_> {
    /// Returns the turns within which another replica has written, with at least `margin` at each end.
    pub fn broken_turns(&self, margin: Nanos) -> impl Iterator<Item = &Done> {
        let work = &self.truth.work[..if self.case.shape == Shape::Turns {
            self.truth.work.len()
        } else {
            0
        }];
        let breaks = move |own: &Done, other: &Done| {
            other.host != own.host && Nanos(own.token) + margin <= other.time && other.time + margin <= own.time
        };
        work.iter()
            .filter(move |own| work.iter().any(|other| breaks(own, other)))
    }

    fn has_stalled(&self) -> bool {
        let last = self.truth.work.last().map_or(Nanos::ZERO, |done| done.time);
        self.case.shape == Shape::Turns && last + STALL < self.truth.end
    }

    /// Returns `true` if one replica has kept the lock through the last part of the run, and keeps it for good.
    fn has_starved(&self) -> bool {
        let Oracle { case, truth } = *self;
        let grants = (0..case.replicas).flat_map(|host| truth.spans(move |state| state.holding[0] == 1 << host));
        let mut lasting = grants.filter(|grant| grant.to == truth.horizon && grant.from + STARVATION < truth.end);
        case.shape == Shape::Turns && lasting.next().is_some()
    }

    pub fn harms_without_leader(&self) -> [(Harm, bool); 5] {
        let fault_free = self.truth.faults.first().copied().unwrap_or(self.truth.end);
        let broken: Vec<_> = self
            .broken_turns(Nanos::millis(5))
            .filter(|done| self.is_reported(done))
            .collect();
        [
            (Harm::DoubleWork, !broken.is_empty()),
            (
                Harm::UnexcusedDoubleWork,
                broken.iter().any(|turn| turn.time + LAG < fault_free),
            ),
            (Harm::NoWork, self.has_stalled()),
            (Harm::Starvation, self.has_witness() && self.has_starved()),
            (Harm::RepeatedJob, self.repeated_jobs(|done| self.is_reported(done)) > 0),
        ]
    }

    pub fn has_happened_without_leader(&self, violation: &Anomaly) -> bool {
        match violation.guarantee.family() {
            Guarantee::ExclusiveWork => self.broken_turns(Nanos::ZERO).next().is_some(),
            Guarantee::ExactlyOnce => self.repeated_jobs(|_| true) > 0,
            Guarantee::Recovery | Guarantee::Progress => self.has_stalled() || self.has_starved(),
            _ => false,
        }
    }
}
