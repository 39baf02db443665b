//! The observer of a replica, with the rules and the times of docs/reference/evidence.md.
use crate::agenda::{Activity, Agenda, name};
use crate::case::{MAX_KEYS, Shape, Signal, Work};
use crate::program::Program;
use splitbrain_core::deploy::SignalKey;
use splitbrain_core::{Answer, Epoch, Nanos, Outcome, Reign, Role, Status, UnsolicitedEvent, WorldEvent};

/// Time for which an answer waits for a late line `deposed`.
pub const HOLD: Nanos = Nanos::millis(100);
pub const SAMPLE_INTERVAL: Nanos = Nanos::millis(100);
pub const MAX_WORK_WAIT: Nanos = Nanos::millis(1200);
pub const IDLE: Nanos = Nanos::secs(2);
const BETWEEN_JOBS: Nanos = Nanos::millis(200);
const END_DELAY: Nanos = Nanos::millis(500);
const BLIND_TIME: Nanos = Nanos::millis(1500);

#[derive(Clone, Copy)]
pub enum Line {
    Elected(usize),
    Deposed(usize),
    Worked(usize),
    Began(u64),
    Finished(u64),
}

#[derive(Clone, Copy)]
pub enum Input {
    Line(Line),
    /// The runner asks whether the replica leads.
    Ask(u64),
    /// The request has waited for late lines.
    Held(u64),
    GiveUp(u64),
    Sample,
    /// Ends the reign of a key, unless this number of its lines has changed.
    Idle(usize, u64),
    Exited,
    Silence,
}

#[derive(Clone, Default)]
pub struct Observer {
    leads: bool,
    reigns: u64,
    key_reigns: [Option<Reign>; MAX_KEYS],
    all_key_reigns: u64,
    lines: [u64; MAX_KEYS],
    matched: Vec<SignalKey>,
    /// Requests that wait for a sample or a line of work.
    waiting: Vec<u64>,
    has_ended: bool,
}

fn after(agenda: &mut Agenda, delay: Nanos, input: Input) {
    agenda.after(delay, Activity::Observer(input));
}

fn fail(id: u64, why: &str, agenda: &mut Agenda) {
    let outcome = Outcome::Fail(why.into());
    agenda.events.push_back(WorldEvent::Completed { id, outcome });
}

fn is_work_the_signal(agenda: &Agenda) -> bool {
    let case = agenda.case;
    case.shape != Shape::Jobs && case.evidence.signal.is_none() && case.evidence.work == Some(Work::Lines)
}

impl Observer {
    pub fn boot(agenda: &mut Agenda) -> Observer {
        if agenda.case.evidence.signal == Some(Signal::Status) {
            after(agenda, Nanos::ZERO, Input::Sample);
        }
        Observer::default()
    }

    /// `program` is `None` after its exit.
    pub fn handle(&mut self, input: Input, program: Option<&Program>, agenda: &mut Agenda) {
        let is_sampled = agenda.case.evidence.signal == Some(Signal::Status);
        match input {
            Input::Line(line) => self.read(line, agenda),
            Input::Ask(id) if is_sampled => self.waiting.push(id),
            Input::Ask(id) if self.leads => after(agenda, HOLD, Input::Held(id)),
            Input::Held(id) if self.leads && is_work_the_signal(agenda) => {
                self.waiting.push(id);
                after(agenda, MAX_WORK_WAIT, Input::GiveUp(id));
            }
            Input::Ask(id) | Input::Held(id) => self.answer(id, agenda),
            Input::GiveUp(id) => {
                if self.waiting.extract_if(.., |own| *own == id).count() > 0 {
                    fail(id, "no work line since the request", agenda);
                }
            }
            Input::Sample => {
                if let Some(program) = program {
                    for key in 0..agenda.case.keys() {
                        let leads = program.seats[key].leads;
                        let pattern = if leads { SignalKey::Leader } else { SignalKey::Deposed };
                        self.note_match(pattern, "/leader", agenda);
                        self.set(key, leads, "the status shows no leader", agenda);
                    }
                }
                self.answer_all(agenda);
                after(agenda, SAMPLE_INTERVAL, Input::Sample);
            }
            Input::Idle(key, lines) if self.lines[key] == lines => {
                self.set(key, false, "the work has stopped", agenda);
                if !self.leads {
                    self.answer_all(agenda);
                }
            }
            Input::Idle(..) => {}
            Input::Exited => {
                self.has_ended = true;
                after(agenda, if is_sampled { BLIND_TIME } else { END_DELAY }, Input::Silence);
            }
            Input::Silence => (0..MAX_KEYS).for_each(|key| self.set(key, false, "the program has ended", agenda)),
        }
    }

    fn read(&mut self, line: Line, agenda: &mut Agenda) {
        let evidence = agenda.case.evidence;
        let is_keyed = agenda.case.shape == Shape::Keys;
        let text = |word: &str, key: usize| if is_keyed { format!("{word} {key}") } else { word.into() };
        match line {
            Line::Elected(key) if evidence.signal == Some(Signal::Lines) => {
                self.note_match(SignalKey::Elected, &text("acquired", key), agenda);
                self.set(key, true, "", agenda);
            }
            Line::Deposed(key) if evidence.signal == Some(Signal::Lines) => {
                self.note_match(SignalKey::Deposed, &text("lost", key), agenda);
                self.set(key, false, &text("lost", key), agenda);
            }
            _ if evidence.work != Some(Work::Lines) => {}
            Line::Worked(key) => {
                let line = text("billed", key);
                self.note_match(SignalKey::Work, &line, agenda);
                if is_work_the_signal(agenda) {
                    self.lines[key] += 1;
                    self.set(key, true, "", agenda);
                    after(agenda, IDLE, Input::Idle(key, self.lines[key]));
                }
                match is_keyed.then(|| key.to_string()) {
                    Some(key) => agenda.report(UnsolicitedEvent::KeyWorked { key, line }),
                    None => agenda.report(UnsolicitedEvent::Worked { line }),
                }
                if is_work_the_signal(agenda) {
                    self.answer_all(agenda);
                }
            }
            Line::Began(tick) => {
                let line = format!("began {tick}");
                agenda.report(UnsolicitedEvent::Job {
                    key: tick.to_string(),
                    line: line.clone(),
                });
                self.note_match(SignalKey::Work, &line, agenda);
                self.lines[0] += 1;
                self.set(0, true, "", agenda);
                if let Some(when) = agenda.trigger.clone() {
                    let host = name(agenda.process.host);
                    agenda.events.push_back(WorldEvent::Logged { host, when, line });
                }
            }
            Line::Finished(tick) => {
                agenda.report(UnsolicitedEvent::JobFinished { key: tick.to_string() });
                after(agenda, BETWEEN_JOBS, Input::Idle(0, self.lines[0]));
            }
            Line::Elected(_) | Line::Deposed(_) => {}
        }
    }

    fn note_match(&mut self, key: SignalKey, line: &str, agenda: &mut Agenda) {
        if !self.matched.contains(&key) {
            self.matched.push(key);
            agenda.report(UnsolicitedEvent::Pattern {
                key,
                line: line.into(),
                similarity: None,
            });
        }
    }

    /// Begins or ends the reign of a key. The reign of the replica lasts while it leads any key.
    fn set(&mut self, key: usize, leads: bool, why: &str, agenda: &mut Agenda) {
        if self.key_reigns[key].is_some() == leads {
            return;
        }
        let epoch = Epoch::NONE;
        let token = None;
        let is_keyed = agenda.case.shape == Shape::Keys;
        if leads && !self.leads {
            self.reigns += 1;
            let reign = Reign(self.reigns);
            agenda.report(UnsolicitedEvent::Elected { epoch, token, reign });
        }
        self.all_key_reigns += u64::from(leads);
        let reign = Reign(self.all_key_reigns);
        let ended = std::mem::replace(&mut self.key_reigns[key], leads.then_some(reign));
        if is_keyed {
            let key = key.to_string();
            let why = why.into();
            agenda.report(match ended {
                Some(reign) => UnsolicitedEvent::KeyDeposed { key, reign, why },
                None => UnsolicitedEvent::KeyElected {
                    key,
                    epoch,
                    token,
                    reign,
                },
            });
        }
        self.leads = self.key_reigns.iter().any(Option::is_some);
        if !self.leads {
            agenda.report(UnsolicitedEvent::Deposed {
                reign: Reign(self.reigns),
                why: why.into(),
            });
        }
    }

    fn answer_all(&mut self, agenda: &mut Agenda) {
        while !self.waiting.is_empty() {
            let id = self.waiting.remove(0);
            self.answer(id, agenda);
        }
    }

    fn answer(&self, id: u64, agenda: &mut Agenda) {
        if self.has_ended {
            return fail(id, "the program does not run", agenda);
        }
        let outcome = Outcome::Ok(Answer::Status(Status {
            role: if self.leads { Role::Leader } else { Role::Follower },
            reign: self.leads.then_some(Reign(self.reigns)),
            epoch: None,
            token: None,
            leader: None,
        }));
        agenda.events.push_back(WorldEvent::Completed { id, outcome });
    }
}
