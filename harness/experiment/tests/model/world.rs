//! The hosts and the network of a run, as a [`World`] for the real runner. It also keeps the truth.
use crate::agenda::{Activity, Agenda, Process, SERVER, Task, name, number};
use crate::case::{Case, Mistake, Shape, Work};
use crate::leaderless;
use crate::observer::{self, Observer};
use crate::program::{self, Program, Unit};
use crate::server::{self, Answer, Request, Server};
use crate::truth::{Done, State, Truth};
use splitbrain_core::impairment::{ConnectionMode, Impairment};
use splitbrain_core::script::Condition;
use splitbrain_core::writes::WriteEvent;
use splitbrain_core::{Action, LinkSet, Name, Nanos, Op, Outcome, Proof, UnsolicitedEvent, World, WorldEvent};

/// Time for which the truth goes on after the run, to tell lasting harm from harm that would have ended.
pub const EPILOGUE: Nanos = Nanos::secs(30);
const LATENCY: Nanos = Nanos::micros(300);
const FIRST_RETRANSMISSION: Nanos = Nanos::millis(200);

#[derive(Clone, Default)]
struct Host {
    incarnation: u32,
    is_up: bool,
    has_booted: bool,
    /// The steps that a pause has kept waiting.
    paused: Option<Vec<Activity>>,
    has_exited: bool,
    skew: i64,
    program: Program,
    observer: Observer,
    /// The connection to the server that a fault has hit.
    broken: Option<(u64, ConnectionMode)>,
    gets_errors: bool,
}

#[derive(Clone, Copy, Default)]
struct Link {
    is_blocked: bool,
    delay: Nanos,
}

#[derive(Clone)]
pub struct Cluster {
    agenda: Agenda,
    hosts: [Host; SERVER + 1],
    links: [[Link; SERVER + 1]; SERVER + 1],
    server: Server,
    highest_token: u64,
    truth: Truth,
    /// The truth at the end of the run, with its epilogue.
    sealed: Option<Truth>,
    /// Whether the phase of the faults has begun.
    has_left_setup: bool,
    /// Time for which each program stands still, again and again. No fault records this.
    pub stall: Nanos,
}

impl Host {
    fn runs(&self) -> bool {
        self.is_up && self.has_booted && self.paused.is_none() && !self.has_exited
    }
}

impl Cluster {
    pub fn new(case: Case, trigger: Option<Condition>) -> Cluster {
        let mut cluster = Cluster {
            agenda: Agenda::new(case, trigger),
            hosts: Default::default(),
            links: Default::default(),
            server: Server::default(),
            highest_token: 0,
            truth: Truth::default(),
            sealed: None,
            has_left_setup: false,
            stall: Nanos::ZERO,
        };
        [SERVER]
            .into_iter()
            .chain(0..case.replicas)
            .for_each(|host| cluster.start(host));
        cluster
    }

    pub fn into_truth(mut self) -> Truth {
        self.sealed.take().unwrap_or_else(|| self.with_epilogue())
    }

    fn with_epilogue(mut self) -> Truth {
        let end = self.agenda.now;
        self.truth.end = end;
        self.truth.forgotten = self.server.forgotten;
        while let Some(task) = self.agenda.next(end + EPILOGUE) {
            use server::Input::{Heartbeat, Publish, PublishDemand};
            let observes = matches!(
                task,
                Task::Run(
                    _,
                    Activity::Observer(_) | Activity::Server(Heartbeat | Publish(..) | PublishDemand(_))
                )
            );
            if !observes && !matches!(task, Task::Work(..)) {
                self.execute(task);
            }
        }
        self.truth.horizon = end + EPILOGUE;
        self.truth
    }

    fn process(&self, host: usize) -> Process {
        let incarnation = self.hosts[host].incarnation;
        Process { host, incarnation }
    }

    fn tell(&mut self, host: usize, delay: Nanos, step: Activity) {
        self.agenda.add(delay, Task::Run(self.process(host), step));
    }

    fn start(&mut self, host: usize) {
        let own = &mut self.hosts[host];
        if own.is_up && !own.has_exited {
            return;
        }
        own.incarnation += 1;
        own.is_up = true;
        own.has_booted = false;
        own.has_exited = false;
        own.broken = None;
        let incarnation = own.incarnation;
        self.agenda.events.push_back(WorldEvent::Started {
            host: name(host),
            incarnation,
        });
        let delay = if host == SERVER {
            self.agenda.dice.millis(20, 60)
        } else {
            self.agenda.dice.millis(120, 400)
        };
        self.tell(host, delay, Activity::Boot);
    }

    fn close_connection(&mut self, host: usize) {
        self.tell(
            SERVER,
            LATENCY,
            Activity::Server(server::Input::Close(self.process(host))),
        );
    }

    fn execute(&mut self, task: Task) {
        let is_of_observer = matches!(task, Task::Run(_, Activity::Observer(_)) | Task::Emit(_));
        match task {
            Task::Run(process, step) => self.run(process, step),
            Task::Transmit(request, answer, backoff) => self.transmit(request, answer, backoff),
            Task::Work(process, unit) => self.take_effect(process.host, unit),
            Task::Exit(Process { host, .. }) => {
                self.hosts[host].has_exited = true;
                self.close_connection(host);
                self.tell(
                    host,
                    self.agenda.case.line_lag,
                    Activity::Observer(observer::Input::Exited),
                );
                let host = name(host);
                let event = Box::new(WorldEvent::Exited {
                    host,
                    how: "program: exit status 0".into(),
                    crash: true,
                    success: true,
                    error: None,
                });
                self.agenda.add(Nanos::millis(100), Task::Emit(event));
            }
            Task::Act(id, action) => {
                let result = Ok(self.act(&action));
                self.agenda.events.push_back(WorldEvent::ActionCompleted { id, result });
            }
            Task::Emit(event) => self.agenda.events.push_back(*event),
        }
        if !is_of_observer {
            self.truth.note(self.agenda.now, self.state());
        }
    }

    fn run(&mut self, process: Process, step: Activity) {
        let host = &mut self.hosts[process.host];
        let agenda = &mut self.agenda;
        if !host.is_up || host.incarnation != process.incarnation {
            return;
        } else if let Some(waiting) = &mut host.paused {
            return waiting.push(step);
        }
        agenda.process = process;
        agenda.skew = host.skew;
        let cycle = self.stall.0 * (2 + process.host as u64) + agenda.case.lease.0 / 3;
        let stalls_for = self.stall.0.saturating_sub(agenda.now.0 % cycle);
        if self.has_left_setup && stalls_for > 0 && matches!(step, Activity::Program(_)) {
            return agenda.add(Nanos(stalls_for), Task::Run(process, step));
        }
        match step {
            Activity::Boot => {
                host.has_booted = true;
                agenda.report(UnsolicitedEvent::Ready);
                match process.host {
                    SERVER => self.server.boot(agenda),
                    _ => {
                        host.program = Program::boot(&host.program, agenda);
                        host.observer = Observer::boot(agenda);
                    }
                }
            }
            _ if !host.has_booted => agenda.after(Nanos::millis(50), step),
            Activity::Program(_) if host.has_exited => {}
            Activity::Program(input) => host.program.handle(input, agenda),
            Activity::Observer(input) => {
                host.observer
                    .handle(input, (!host.has_exited).then_some(&host.program), agenda)
            }
            Activity::Server(input) => self.server.handle(input, agenda),
        }
    }

    /// Carries a request or an answer as TCP would.
    fn transmit(&mut self, request: Request, answer: Option<Answer>, backoff: Nanos) {
        let client = request.from.host;
        let host = &self.hosts[request.from.host];
        let link = if answer.is_some() {
            self.links[SERVER][client]
        } else {
            self.links[client][SERVER]
        };
        let broken = host.broken.filter(|(connection, _)| *connection == request.connection);
        let reply = |answer| {
            Task::Run(
                request.from,
                Activity::Program(program::Input::Answer(request.id, answer)),
            )
        };
        let is_refused = !self.hosts[SERVER].is_up || host.gets_errors;
        match (answer, broken) {
            (_, Some((_, ConnectionMode::Reset))) => self.agenda.add(LATENCY, reply(Answer::Error)),
            _ if link.is_blocked || broken.is_some() => {
                if self.process(client) == request.from && host.program.awaits(request.id) {
                    let backoff = (backoff * 2).max(FIRST_RETRANSMISSION);
                    self.agenda.add(backoff, Task::Transmit(request, answer, backoff));
                }
            }
            (None, _) if is_refused => self.agenda.add(LATENCY, reply(Answer::Error)),
            (None, _) => self.tell(
                SERVER,
                LATENCY + link.delay,
                Activity::Server(server::Input::Request(request)),
            ),
            (Some(answer), _) => self.agenda.add(LATENCY + link.delay, reply(answer)),
        }
    }

    /// The resource is an outside service, which each replica always reaches. It refuses an old token.
    fn take_effect(&mut self, host: usize, Unit { key, token }: Unit) {
        let case = self.agenda.case;
        let time = self.agenda.now;
        let is_accepted = !case.has_tokens || case.has(Mistake::TokenNotChecked) || token >= self.highest_token;
        self.highest_token = self.highest_token.max(token);
        self.truth
            .work
            .extend(is_accepted.then_some(Done { time, host, key, token }));
        if case.evidence.work != Some(Work::Writes) {
            return;
        }
        // The type gets further fields, which have defaults.
        let write: WriteEvent = serde_json::from_value(serde_json::json!({
            "kind": "POST api.test/invoices",
            "protocol": "http",
            "outcome": if is_accepted { "ok" } else { "fail" },
            "sent": time - LATENCY,
            "ended": time + LATENCY,
            "key": (case.shape == Shape::Keys).then(|| key.to_string()),
            "job": matches!(case.shape, Shape::Jobs | Shape::Once).then(|| key.to_string()),
            "token": case.has_tokens.then_some(token),
        }))
        .unwrap();
        let host = name(host);
        let event = Box::new(WorldEvent::EventReported {
            host,
            what: UnsolicitedEvent::Wrote(Box::new(write)),
        });
        // The tap reports in batches.
        self.agenda.add(
            Nanos::millis(55) - Nanos(time.0 % Nanos::millis(50).0),
            Task::Emit(event),
        );
    }

    fn set_links(&mut self, links: &LinkSet, set: impl Fn(&mut Link)) {
        links
            .to_vec()
            .iter()
            .for_each(|link| set(&mut self.links[number(link.src)][number(link.dst)]));
    }

    fn act(&mut self, action: &Action) -> Vec<Proof> {
        match action {
            Action::Repair { .. } => self.truth.repairs.push(self.agenda.now),
            Action::Block { links } => self.set_links(links, |link| link.is_blocked = true),
            Action::Unblock { links } => self.set_links(links, |link| link.is_blocked = false),
            Action::Shape { links, shape } => self.set_links(links, |link| link.delay = shape.delay),
            _ => {}
        }
        let proofs = action
            .hosts()
            .iter()
            .map(|host| Proof::new(host, self.act_on(number(*host), action)));
        proofs.collect()
    }

    fn act_on(&mut self, host: usize, action: &Action) -> &'static str {
        let own = &mut self.hosts[host];
        match action {
            Action::Verify { injection } if matches!(**injection, Action::Terminate { .. }) && own.has_exited => {
                return Proof::EXITED_AFTER_SIGTERM;
            }
            Action::Verify { .. } => {}
            Action::Kill { .. } => {
                own.is_up = false;
                own.paused = None;
                self.close_connection(host);
                // The clients of a server notice its end.
                if host == SERVER {
                    for client in &mut self.hosts {
                        client.broken = Some((client.program.connection, ConnectionMode::Reset));
                    }
                }
            }
            Action::Start { .. } => self.start(host),
            Action::Terminate { .. } => self.tell(host, Nanos::ZERO, Activity::Program(program::Input::Terminate)),
            Action::Pause { .. } => own.paused = own.paused.take().or(Some(Vec::new())),
            Action::Resume { .. } => {
                let waiting = own.paused.take().unwrap_or_default();
                waiting.into_iter().for_each(|step| self.tell(host, Nanos::ZERO, step));
            }
            Action::Clock { skew, .. } => {
                own.skew = skew.offset.0;
                self.tell(SERVER, Nanos::ZERO, Activity::Server(server::Input::Expire));
            }
            Action::Impair { impairment, .. } | Action::Repair { impairment, .. } => {
                let Impairment::Connection(fault) = &**impairment else {
                    panic!("the model lacks {action:?}");
                };
                match (fault.failing_requests(), matches!(action, Action::Impair { .. })) {
                    (Some(_), begins) => own.gets_errors = begins,
                    (None, true) => own.broken = Some((own.program.connection, fault.mode)),
                    (None, false) => own.broken = own.broken.filter(|(_, mode)| *mode == ConnectionMode::Reset),
                }
                if fault.failing_requests().is_none()
                    && own.broken.is_some_and(|breakage| breakage.1 == ConnectionMode::Reset)
                {
                    self.close_connection(host);
                }
            }
            _ => panic!("the model lacks {action:?}"),
        }
        "done"
    }

    fn state(&self) -> State {
        let case = &self.agenda.case;
        let mut state = State::default();
        for (index, host) in self.hosts[..case.replicas].iter().enumerate() {
            let bit = 1 << index;
            let links = [self.links[index][SERVER], self.links[SERVER][index]];
            let is_alive = host.is_up && host.has_booted && !host.has_exited;
            let is_cut = links[0].is_blocked || links[1].is_blocked || host.gets_errors;
            let is_silent = host.broken == Some((host.program.connection, ConnectionMode::Blackhole));
            let when = |holds: bool| if holds { bit } else { 0 };
            state.running |= when(host.runs());
            state.cut_off |= when(links[0].is_blocked || links[1].is_blocked);
            state.paused |= when(host.paused.is_some());
            state.connected |= when(self.hosts[SERVER].runs() && !is_cut && !is_silent);
            for key in 0..case.keys() {
                state.leading[key] |= when(is_alive && host.program.seats[key].leads);
                state.working[key] |= when(is_alive && host.program.seats[key].works);
            }
        }
        if case.shape != Shape::Jobs {
            for (id, lock) in &self.server.locks {
                state.holding[*id as usize % case.keys()] |= 1 << lock.holder.host;
            }
        }
        state.is_server_down = !self.hosts[SERVER].is_up || self.hosts[SERVER].paused.is_some();
        state.has_wrong_clock = self.hosts.iter().any(|host| host.skew != 0);
        state
    }
}

impl World for Cluster {
    fn now(&self) -> Nanos {
        self.agenda.now
    }

    fn submit_operation(&mut self, id: u64, host: Name, op: Op) {
        let step = match op {
            Op::Observe if number(host) != SERVER => Activity::Observer(observer::Input::Ask(id)),
            Op::Campaign => Activity::Program(program::Input::Leaderless(leaderless::Input::Start)),
            Op::Run { job: grant } => {
                self.truth.faults.push(self.agenda.now);
                Activity::Server(server::Input::Revoke { id, grant })
            }
            _ => {
                let outcome = Outcome::Fail("unsupported".into());
                return self
                    .agenda
                    .add(LATENCY, Task::Emit(Box::new(WorldEvent::Completed { id, outcome })));
            }
        };
        self.tell(number(host), LATENCY, step);
    }

    fn start_action(&mut self, id: u64, action: &Action) {
        self.agenda
            .add(Nanos::millis(8), Task::Act(id, Box::new(action.clone())));
    }

    fn start_action_against(&mut self, id: u64, action: &Action, _: &[Name]) {
        use Action::*;
        let is_injection = !matches!(
            action,
            Verify { .. } | Start { .. } | Resume { .. } | Unblock { .. } | Repair { .. }
        );
        self.truth.faults.extend(is_injection.then_some(self.agenda.now));
        self.start_action(id, action);
    }

    fn poll(&mut self, until: Nanos) -> Option<(Nanos, WorldEvent)> {
        while self.agenda.events.is_empty() {
            let task = self.agenda.next(until)?;
            self.execute(task);
        }
        Some((self.agenda.now, self.agenda.events.pop_front()?))
    }

    /// The runner asks before the faults, and at the end. It then kills the leaders to check the standbys.
    fn take_scheduling_delay(&mut self) -> Option<Nanos> {
        if std::mem::replace(&mut self.has_left_setup, true) {
            self.sealed = Some(self.clone().with_epilogue());
        }
        Some(self.stall.max(Nanos::millis(2)))
    }
}
