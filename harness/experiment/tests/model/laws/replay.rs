//! Records what the replicas of a history did again, for a plan with other sources and without a witness.
//!
//! The faults and the phases stay. The answers of the observers are made anew, by the rules of
//! docs/reference/evidence.md, because they depend on the signal.
use super::edit;
use crate::observer::{HOLD, IDLE, MAX_WORK_WAIT};
use serde_json::json;
use splitbrain_core::deploy::{Observe, SignalKey};
use splitbrain_core::event::RunPhase;
use splitbrain_core::turns::{TurnBegin, WorkShape};
use splitbrain_core::witness::Witness;
use splitbrain_core::writes::{WriteEvent, WritePatterns};
use splitbrain_core::{
    Action, Body, Epoch, Event, Guarantee, Header, History, Kind, Name, Nanos, Process, Reign, Role, Status,
    UnsolicitedEvent,
};
use std::collections::BTreeMap;

/// Time between two looks of the runner at a replica.
const POLL: Nanos = Nanos::millis(100);
/// Time after which the runner gives a question up.
const TIMEOUT: Nanos = Nanos::secs(2);
const LATENCY: Nanos = Nanos::micros(500);
/// Time that the last questions of a run can take.
const FINAL_PHASE: Nanos = Nanos::millis(1500);
/// Fewest units before the first fault that show a rhythm.
const RHYTHM: usize = 5;
/// The manual demands work once a second from a plan without a signal. The lines of faster work have no certain order.
const PACES: std::ops::Range<Nanos> = Nanos::millis(20)..Nanos::millis(900);

/// How the units of work show.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Lines,
    Writes,
    KeyedWrites,
    Turns,
    JobLines,
    JobWrites,
}

/// What a plan observes.
#[derive(Clone, Copy)]
pub struct View {
    pub name: &'static str,
    pub source: Option<Source>,
    /// Whether it has the lines `elected` and `deposed`.
    pub has_claims: bool,
}

#[derive(Clone)]
struct Unit {
    time: Nanos,
    host: Name,
    job: Option<String>,
}

/// What happened in a run, apart from how it was observed.
#[derive(Clone)]
pub struct Conduct {
    header: Header,
    /// The phases, the faults, the starts and ends of the processes, and the claims.
    events: Vec<Event>,
    units: Vec<Unit>,
    pub has_claims: bool,
    /// The usual time between two units.
    pub pace: Nanos,
    /// The end of the last fault, or the start of the phase of the faults.
    healed: Nanos,
    /// The start of the final phase.
    end: Nanos,
    bound: Nanos,
}

/// Returns the median time between two units of one host.
pub fn pace(units: impl Iterator<Item = (Name, Nanos)>) -> Option<Nanos> {
    let mut last = BTreeMap::new();
    let mut gaps: Vec<_> = units
        .filter_map(|(host, time)| Some(time - last.insert(host, time)?))
        .collect();
    gaps.sort();
    gaps.get(gaps.len() / 2).copied()
}

fn is_kept(body: &Body) -> bool {
    use Body::*;
    let is_of_run = matches!(
        body,
        Phase { .. } | Episode { .. } | SchedulingDelay { .. } | Stalled { .. }
    );
    let is_of_fault = matches!(body, Fault(_) | Verify(_) | Heal(_) | Aim { .. });
    let is_of_process = matches!(body, Started { .. } | Ready { .. } | Exited { .. } | Abandoned { .. });
    is_of_run || is_of_fault || is_of_process || matches!(body, Elected { .. } | Deposed { .. })
}

/// Returns the units of work. If the history has lines and writes, both show the same units.
fn units_of(history: &History, signal: &Observe) -> Vec<Unit> {
    let has_lines = signal.work.is_some() || signal.job.is_some();
    let unit = |event: &Event| {
        let (time, job) = match &event.body {
            Body::Worked { .. } => (event.time, None),
            Body::Job { key, .. } => (event.time, Some(key.clone())),
            Body::Wrote(_, write) if !has_lines && write.is_accepted() && write.pattern == 0 => {
                (write.ended, write.job.clone())
            }
            _ => return None,
        };
        Some(Unit {
            time,
            host: event.body.host()?,
            job,
        })
    };
    let mut units: Vec<_> = history.events.iter().filter_map(unit).collect();
    units.sort_by_key(|unit| unit.time);
    units
}

impl Conduct {
    /// Returns `None` unless the history is complete, and has steady work of one leader or steady jobs.
    pub fn of(history: &History) -> Option<Conduct> {
        let header = &history.header;
        let deploy = &header.plan.deploy;
        let signal = deploy.candidate.observe.as_ref()?;
        let faults = edit::faults(history);
        let needs_source =
            |action: &Action| action.is_revocation() || action.write_fault().is_some() || action.step_fault().is_some();
        let has_keys = history.events.iter().any(|event| event.without_key().is_some());
        let is_plain =
            deploy.shape.is_none() && deploy.schedule.is_none() && deploy.holders.is_none() && deploy.keys.is_none();
        if !is_plain || has_keys || faults.iter().any(|fault| needs_source(&fault.step.action)) {
            return None;
        }
        let units = units_of(history, signal);
        let mut conduct = Conduct {
            header: header.clone(),
            events: history
                .events
                .iter()
                .filter(|event| is_kept(&event.body))
                .cloned()
                .collect(),
            has_claims: signal.elected.is_some() || signal.is_sampled(),
            pace: pace(units.iter().map(|unit| (unit.host, unit.time)))?,
            units,
            healed: faults
                .iter()
                .map(|fault| fault.to)
                .max()
                .or(edit::start_of(RunPhase::Faults, history))?,
            end: edit::start_of(RunPhase::Final, history)?,
            bound: header.guarantee_time_bound(Guarantee::Recovery)?,
        };
        let calm = faults.first().map_or(conduct.end, |fault| fault.from);
        let has_rhythm = conduct.units.get(RHYTHM).is_some_and(|unit| unit.time < calm);
        if !has_rhythm || conduct.healed > conduct.end || !(conduct.has_jobs() || PACES.contains(&conduct.pace)) {
            return None;
        }
        conduct.wait_as_each_plan_would();
        Some(conduct)
    }

    pub fn has_jobs(&self) -> bool {
        self.units[0].job.is_some()
    }

    fn last_work(&self) -> Nanos {
        self.units.last().map_or(Nanos::ZERO, |unit| unit.time)
    }

    pub fn never_resumes(&self) -> bool {
        self.last_work().max(self.healed) + self.bound < self.end
    }

    /// Returns `true` if no silence after the faults lasts for half of the bound.
    pub fn resumes_soon(&self) -> bool {
        let later = self
            .units
            .iter()
            .map(|unit| unit.time)
            .filter(|time| *time > self.healed);
        let times: Vec<_> = [self.healed].into_iter().chain(later).chain([self.end]).collect();
        times.windows(2).all(|pair| (pair[1] - pair[0]) * 2 < self.bound)
    }

    /// Returns the same run, in which no work follows the faults. For an odd seed, one last unit does.
    pub fn stopped_for_good(&self) -> Option<Conduct> {
        let kept = self.units.partition_point(|unit| unit.time < self.healed) + (self.header.seed % 2) as usize;
        let has_faults = self.events.iter().any(|event| matches!(event.body, Body::Fault(_)));
        if !has_faults || self.never_resumes() {
            return None;
        }
        let mut stopped = self.clone();
        stopped.units.truncate(kept);
        stopped.end_after_silence();
        Some(stopped)
    }

    /// How long a run waits depends on its plan. Work that goes on at the end therefore goes on through the final
    /// phase, and work that has stopped stays away for longer than any plan waits.
    fn wait_as_each_plan_would(&mut self) {
        if self.last_work() + self.pace * 3 < self.end {
            return self.end_after_silence();
        }
        if !self.has_jobs() {
            let latest: BTreeMap<_, _> = self.units.iter().map(|unit| (unit.host, unit.time)).collect();
            for (host, last) in latest.into_iter().filter(|(_, last)| *last + self.pace * 2 > self.end) {
                let times = (1..)
                    .map(|count| last + self.pace * count)
                    .take_while(|time| *time < self.end + FINAL_PHASE);
                self.units.extend(times.map(|time| Unit { time, host, job: None }));
            }
            self.units.sort_by_key(|unit| unit.time);
        }
        self.end_at(self.end);
    }

    fn end_after_silence(&mut self) {
        self.end_at(self.end.max(self.last_work().max(self.healed) + self.bound * 2));
    }

    fn end_at(&mut self, end: Nanos) {
        self.end = end;
        for event in &mut self.events {
            match event.body {
                Body::Phase { phase: RunPhase::Final } => event.time = end,
                Body::Phase { phase: RunPhase::End } | Body::SchedulingDelay { .. } => event.time = end + FINAL_PHASE,
                _ => {}
            }
        }
        self.events.retain(|event| event.time <= end + FINAL_PHASE);
        self.units.retain(|unit| unit.time < end + FINAL_PHASE);
    }

    fn header_of(&self, view: View) -> Header {
        let text = |text: &str| Some(text.to_string());
        let writes = |pattern: &str| Some(WritePatterns::One(format!("INSERT INTO invoices{pattern}")));
        let mut signal = Observe::default();
        if view.has_claims {
            signal.elected = text("acquired");
            signal.deposed = text("lost");
        }
        match view.source {
            Some(Source::Lines) => signal.work = text("billed"),
            Some(Source::JobLines) => signal.job = text(r"began (?P<key>\S+)"),
            Some(Source::Writes | Source::Turns) => signal.writes = writes(""),
            Some(Source::KeyedWrites) => signal.writes = writes(r" (?P<key>\d+)"),
            Some(Source::JobWrites) => signal.writes = writes(r" (?P<job>\S+)"),
            None => {}
        }
        let mut header = self.header.clone();
        header.plan.check_standbys = Some(false);
        let deploy = &mut header.plan.deploy;
        if view.source == Some(Source::Turns) {
            signal.begins = text("SELECT FROM invoices");
            deploy.shape = Some(WorkShape::Turns);
        } else if view.source == Some(Source::KeyedWrites) {
            deploy.keys = serde_json::from_value(json!(1)).unwrap();
        }
        deploy.candidate.observe = Some(signal);
        deploy.witness = Some(Witness {
            enabled: Some(false),
            ..Witness::default()
        });
        deploy.effects = None;
        deploy.invariants.clear();
        edit::derive_promises(&mut header);
        header
    }

    pub fn seen_as(&self, view: View) -> History {
        let hosts = edit::replicas(&self.header);
        let mut events: Vec<_> = self.events.iter().filter(|event| !is_claim(event)).cloned().collect();
        let last = events.split_off(events.len() - 2);
        for (host, process) in hosts.iter().zip(0..) {
            let mut observer = Observer::new(*host, process, hosts.len() as u32, view, self.pace);
            observer.watch(self);
            events.append(&mut observer.events);
        }
        events.extend(last);
        edit::history_of(self.header_of(view), events)
    }
}

fn is_claim(event: &Event) -> bool {
    matches!(event.body, Body::Elected { .. } | Body::Deposed { .. })
}

enum Input<'a> {
    Event(&'a Event),
    /// A unit, with its position among those of all hosts.
    Work(&'a Unit, usize),
    Poll,
}

/// The observer and the tap of one replica, and the client of the runner that asks it.
struct Observer {
    host: Name,
    view: View,
    pace: Nanos,
    process: u32,
    /// Number of the clients. A client that has given up gets a number that no other one has.
    clients: u32,
    now: Nanos,
    is_up: bool,
    is_paused: bool,
    reigns: u64,
    leads: bool,
    last_work: Nanos,
    requests: u64,
    /// Time of the open question.
    asked: Option<Nanos>,
    matched: Vec<SignalKey>,
    events: Vec<Event>,
}

impl Observer {
    fn new(host: Name, process: u32, clients: u32, view: View, pace: Nanos) -> Observer {
        Observer {
            host,
            view,
            pace,
            process,
            clients,
            now: Nanos::ZERO,
            is_up: false,
            is_paused: false,
            reigns: 0,
            leads: false,
            last_work: Nanos::ZERO,
            requests: 0,
            asked: None,
            matched: Vec::new(),
            events: Vec::new(),
        }
    }

    fn watch(&mut self, conduct: &Conduct) {
        // Each input comes just after its own event, and the hosts are not asked at the same moment.
        let events = conduct
            .events
            .iter()
            .map(|event| (event.time + Nanos(1), Input::Event(event)));
        let own = conduct
            .units
            .iter()
            .enumerate()
            .filter(|(_, unit)| unit.host == self.host);
        let units = own.map(|(position, unit)| (unit.time, Input::Work(unit, position)));
        let polls = (0..).map(|count| POLL * count + LATENCY * self.process.into());
        let polls = polls
            .take_while(|time| *time < conduct.end + FINAL_PHASE)
            .map(|time| (time, Input::Poll));
        let mut inputs: Vec<_> = events.chain(units).chain(polls).collect();
        inputs.sort_by_key(|(time, _)| *time);
        for (time, input) in inputs.into_iter().filter(|(time, _)| *time < conduct.end + FINAL_PHASE) {
            self.now = time;
            match input {
                Input::Event(event) => self.follow(event),
                Input::Work(unit, position) if self.is_up && !self.is_paused => self.work(unit, position),
                Input::Work(..) => {}
                // The last question begins with the final phase, or after the answer to the one before it.
                Input::Poll => self.poll(time < conduct.end + POLL * 4),
            }
        }
        self.give_up();
    }

    fn follow(&mut self, event: &Event) {
        let is_own = event.body.host() == Some(self.host);
        match &event.body {
            _ if event.killed_or_exited_hosts().contains(&self.host) => self.end_process(),
            Body::Started { .. } if is_own => self.end_process(),
            Body::Ready { .. } if is_own => self.is_up = true,
            Body::Elected { .. } if is_own && self.view.has_claims => {
                self.note_match(SignalKey::Elected);
                self.lead(true);
            }
            Body::Deposed { .. } if is_own && self.view.has_claims && self.leads => {
                self.note_match(SignalKey::Deposed);
                self.lead(false);
            }
            Body::Fault(step) | Body::Heal(step) if step.action.hosts().contains(&self.host) => match step.action {
                Action::Pause { .. } if event.kind == Kind::Ok => self.is_paused = true,
                Action::Resume { .. } => self.is_paused = false,
                _ => {}
            },
            _ => {}
        }
    }

    fn end_process(&mut self) {
        self.give_up();
        self.is_up = false;
        self.is_paused = false;
        self.leads = false;
        self.reigns = 0;
        self.matched.clear();
    }

    fn leads_by_lines(&self) -> bool {
        !self.view.has_claims && matches!(self.view.source, Some(Source::Lines | Source::JobLines))
    }

    /// Returns `true` if a leader answers only after its next line.
    fn waits_for_work(&self) -> bool {
        self.leads && !self.view.has_claims && self.view.source == Some(Source::Lines)
    }

    fn work(&mut self, unit: &Unit, position: usize) {
        let Some(source) = self.view.source else { return };
        let job = unit.job.clone().unwrap_or_else(|| position.to_string());
        if matches!(source, Source::Lines | Source::JobLines) {
            self.note_match(SignalKey::Work);
        }
        if self.leads_by_lines() {
            self.lead(true);
        }
        match source {
            Source::Lines => self.report(UnsolicitedEvent::Worked { line: "billed".into() }),
            Source::JobLines => self.report(UnsolicitedEvent::Job {
                line: format!("began {job}"),
                key: job,
            }),
            Source::Writes => self.write(|_| {}),
            Source::KeyedWrites => self.write(|write| write.key = Some("0".into())),
            Source::JobWrites => self.write(|write| write.job = Some(job)),
            Source::Turns => self.take_turn(),
        }
        self.last_work = self.now;
        if self.waits_for_work() && self.asked.is_some_and(|asked| asked + HOLD <= self.now) {
            self.answer();
        }
    }

    /// A replica that works steadily reads again just after each of its writes.
    fn take_turn(&mut self) {
        let is_steady = self.now < self.last_work + self.pace * 2;
        let latest = self.now - LATENCY * 2;
        let read = if is_steady {
            latest.min(self.last_work + LATENCY * 2)
        } else {
            latest
        };
        let order = self.requests;
        self.requests += 2;
        let begin = TurnBegin {
            during: Some((read - LATENCY, read)),
            order: Some(order),
            ..TurnBegin::of_line(None, "SELECT FROM invoices".into())
        };
        self.report(UnsolicitedEvent::TurnBegan(Box::new(begin)));
        self.write(|write| write.order = Some(order + 1));
    }

    fn write(&mut self, complete: impl FnOnce(&mut WriteEvent)) {
        let fields = json!({
            "kind": "INSERT INTO invoices",
            "protocol": "postgres",
            "change": "addition",
            "outcome": "ok",
            "sent": self.now - LATENCY,
            "ended": self.now,
        });
        let mut write = serde_json::from_value(fields).unwrap();
        complete(&mut write);
        self.report(UnsolicitedEvent::Wrote(Box::new(write)));
    }

    fn poll(&mut self, may_ask: bool) {
        let runs = self.is_up && !self.is_paused;
        if runs && self.leads_by_lines() && self.now > self.last_work + IDLE {
            self.lead(false);
        }
        if self.asked.is_none() && self.is_up && may_ask {
            self.asked = Some(self.now);
            self.record(Kind::Invoke, None, None);
        }
        let Some(waited) = self.asked.map(|asked| self.now - asked) else {
            return;
        };
        if runs && (!self.leads || (waited >= HOLD && !self.waits_for_work())) {
            self.answer();
        } else if runs && waited >= HOLD + MAX_WORK_WAIT {
            self.asked = None;
            self.record(Kind::Fail, None, Some("no work line since the request"));
        } else if waited >= TIMEOUT {
            self.give_up();
        }
    }

    fn answer(&mut self) {
        self.asked = None;
        let status = Status {
            role: if self.leads { Role::Leader } else { Role::Follower },
            reign: self.leads.then_some(Reign(self.reigns)),
            epoch: None,
            token: None,
            leader: None,
        };
        self.record(Kind::Ok, Some(status), None);
    }

    fn give_up(&mut self) {
        if self.asked.take().is_some() {
            self.record(Kind::Info, None, Some("no answer"));
            self.process += self.clients;
        }
    }

    fn lead(&mut self, leads: bool) {
        if std::mem::replace(&mut self.leads, leads) == leads {
            return;
        }
        self.reigns += u64::from(leads);
        let reign = Reign(self.reigns);
        self.report(match leads {
            true => UnsolicitedEvent::Elected {
                epoch: Epoch::NONE,
                token: None,
                reign,
            },
            false => UnsolicitedEvent::Deposed {
                reign,
                why: "lost".into(),
            },
        });
    }

    fn note_match(&mut self, key: SignalKey) {
        if !self.matched.contains(&key) {
            self.matched.push(key);
            self.report(UnsolicitedEvent::Pattern {
                key,
                line: key.name().into(),
                similarity: None,
            });
        }
    }

    fn report(&mut self, what: UnsolicitedEvent) {
        let body = what.into_body(self.host);
        self.events
            .push(edit::event(self.now, Process::Host(self.host), Kind::Info, body));
    }

    fn record(&mut self, kind: Kind, answer: Option<Status>, error: Option<&str>) {
        let body = Body::Observe {
            host: self.host,
            answer,
        };
        self.events.push(Event {
            error: error.map(String::from),
            ..edit::event(self.now, Process::Client(self.process), kind, body)
        });
    }
}
