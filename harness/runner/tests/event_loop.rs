//! Tests of the event loop with an environment that follows a script.
use splitbrain_core::event::{Body, Event, FaultStep, Kind, Process, RunPhase};
use splitbrain_core::fault::FaultKind;
use splitbrain_core::world::WorldEvent;
use splitbrain_core::{
    Action, Answer, ClientKind, Command, Environment, Epoch, Generator, HostRole, HostSpec, Name, Nanos, NextCommand,
    Op, Outcome, Plan, Reign, Role, RunView, Status, Token, UnsolicitedEvent, World,
};
use splitbrain_runner::{EventLoopInputs, Limits, RunOutcome, execute_run};
use std::collections::BTreeMap;

fn n1() -> Name {
    "n1".parse().unwrap()
}

const SEC: Nanos = Nanos::secs(1);

/// Test environment with one host, n1. The host is elected immediately and answers each `observe` as the leader. The
/// environment also returns events that the test specifies.
#[derive(Default)]
struct Toy {
    now: Nanos,
    queue: BTreeMap<(Nanos, u64), WorldEvent>,
    count: u64,
    /// Second of the run in which the host answers all operations too late.
    deaf: Option<u64>,
    /// Times at which the host answers as a follower.
    vacancy: std::ops::Range<Nanos>,
    /// Whether the host never answers in time.
    is_silent: bool,
    /// Whether all fault actions fail.
    refuses: bool,
    healing_time: Nanos,
    /// Sequence number that the storage assigns to the only write. `None` if the write is not acknowledged.
    acknowledges: Option<u64>,
}

impl Toy {
    fn new(script: Vec<(Nanos, WorldEvent)>) -> Toy {
        let mut toy = Toy::default();
        let said = |what| WorldEvent::EventReported { host: n1(), what };
        toy.push(
            Nanos(1),
            WorldEvent::Started {
                host: n1(),
                incarnation: 1,
            },
        );
        toy.push(Nanos(2), said(UnsolicitedEvent::Ready));
        toy.push(
            Nanos(3),
            said(UnsolicitedEvent::Elected {
                epoch: Epoch(1),
                token: None,
                reign: Reign(1),
            }),
        );
        script.into_iter().for_each(|(at, what)| toy.push(at, what));
        toy
    }

    fn push(&mut self, at: Nanos, what: WorldEvent) {
        self.count += 1;
        self.queue.insert((at, self.count), what);
    }
}

impl World for Toy {
    fn now(&self) -> Nanos {
        self.now
    }
    fn submit_operation(&mut self, id: u64, _host: Name, op: Op) {
        let leads = !self.vacancy.contains(&self.now);
        let status = Status {
            role: if leads { Role::Leader } else { Role::Follower },
            epoch: Some(Epoch(1)),
            token: None,
            reign: leads.then_some(Reign(1)),
            leader: leads.then_some(n1()),
        };
        let answer = match (op, self.acknowledges) {
            (Op::Observe, _) => Answer::Status(status),
            (Op::Write { .. }, Some(seq)) => Answer::Written { token: Token(1), seq },
            _ => Answer::Done,
        };
        let deaf = self.is_silent || self.deaf == Some(self.now.0 / SEC.0);
        let delay = if deaf { Nanos::millis(2500) } else { Nanos::millis(1) };
        self.push(
            self.now + delay,
            WorldEvent::Completed {
                id,
                outcome: Outcome::Ok(answer),
            },
        );
    }
    fn start_action(&mut self, id: u64, action: &Action) {
        let result = if self.refuses {
            Err("nothing moved".to_string())
        } else {
            Ok(vec![])
        };
        let delay = self.healing_time * u64::from(matches!(action, Action::Resume { .. }));
        self.push(
            self.now + Nanos::millis(5) + delay,
            WorldEvent::ActionCompleted { id, result },
        );
    }
    fn poll(&mut self, until: Nanos) -> Option<(Nanos, WorldEvent)> {
        match self.queue.first_key_value() {
            Some((&(at, _), _)) if at <= until => {
                let ((at, _), what) = self.queue.pop_first().unwrap();
                self.now = self.now.max(at);
                Some((self.now, what))
            }
            _ => {
                self.now = self.now.max(until);
                None
            }
        }
    }
}

/// Generator that invokes `observe` on n1 every 100 ms, and once more in the final phase.
#[derive(Default)]
struct Looks {
    last: Nanos,
    done: bool,
    /// Whether the generator also invokes one write.
    writes: bool,
}

impl Generator for Looks {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let free = view.can_invoke(n1(), ClientKind::Observe);
        let look = NextCommand::Execute(Command::Invoke {
            host: n1(),
            lane: ClientKind::Observe,
            op: Op::Observe,
        });
        match view.phase {
            Some(RunPhase::Faults) if std::mem::take(&mut self.writes) => NextCommand::Execute(Command::Invoke {
                host: n1(),
                lane: ClientKind::Write,
                op: Op::Write { value: 1 },
            }),
            Some(RunPhase::Final) if self.done => NextCommand::Done,
            Some(RunPhase::Final) if now < self.last => NextCommand::Wait(self.last),
            Some(RunPhase::Final) if free => {
                self.done = true;
                look
            }
            _ if free && now >= self.last + Nanos::millis(100) => {
                self.last = now;
                look
            }
            _ if free => NextCommand::Wait(self.last + Nanos::millis(100)),
            _ => NextCommand::Wait(Nanos::MAX),
        }
    }
    fn notify(&mut self, _event: &Event) {}
    fn observe_again(&mut self, at: Nanos) {
        self.done = false;
        self.last = at;
    }
}

/// Nemesis that injects one fault 500 ms after the start of the faults phase. The fault is a pause of the
/// host n1.
#[derive(Default)]
struct OneFault {
    injected: bool,
    healed: bool,
}

impl Generator for OneFault {
    fn next(&mut self, now: Nanos, view: &RunView) -> NextCommand {
        let step = |action| FaultStep {
            fault: 1,
            kind: FaultKind::Pause,
            description: "pause n1".into(),
            targets: vec![n1()],
            action,
            proofs: vec![],
        };
        match view.phase {
            Some(RunPhase::Faults) if !self.injected => {
                let at = view.phase_start + Nanos::millis(500);
                if now < at {
                    return NextCommand::Wait(at);
                }
                self.injected = true;
                let hosts = vec![n1()];
                NextCommand::Execute(Command::Inject(step(Action::Pause { hosts })))
            }
            Some(phase) if phase >= RunPhase::Heal && self.injected && !self.healed => {
                self.healed = true;
                let hosts = vec![n1()];
                NextCommand::Execute(Command::Heal(step(Action::Resume { hosts })))
            }
            Some(phase) if phase >= RunPhase::Heal => NextCommand::Done,
            _ => NextCommand::Wait(Nanos::MAX),
        }
    }
    fn notify(&mut self, _event: &Event) {}
}

/// Runs the event loop with a faults phase of 5 s.
fn run(mut world: Toy, stop_after: Nanos, full_at: usize) -> (RunOutcome, Vec<Event>) {
    let hosts = [HostSpec {
        name: n1(),
        role: HostRole::Member,
        accepts_operations: true,
    }];
    let mut events: Vec<Event> = Vec::new();
    let seen = std::cell::Cell::new(Nanos::ZERO);
    let acknowledges = world.acknowledges.is_some();
    let mut sink = |event: &Event| {
        events.push(event.clone());
        seen.set(event.time);
        if events.len() > full_at {
            Err("failed to write the history: disk full".to_string())
        } else {
            Ok(())
        }
    };
    let inputs = EventLoopInputs {
        fencing_device: None,
        accepts_fence_requests: false,
        world: &mut world,
        hosts: &hosts,
        belief_source: "the toy",
        nemesis: &mut OneFault::default(),
        workload: &mut Looks {
            writes: acknowledges,
            ..Looks::default()
        },
        limits: Limits::new(Nanos::secs(5), Nanos::secs(5)),
        record_event: &mut |event| sink(&event),
        stop_reason: &|| (seen.get() >= stop_after).then(|| "interrupted".to_string()),
    };
    let ended = execute_run(inputs, &Plan::new("raft", Environment::Sim), None, None);
    (ended, events)
}

fn check(world: Toy) -> (RunOutcome, Vec<Event>) {
    let (ended, events) = run(world, Nanos::MAX, usize::MAX);
    for (i, pair) in events.windows(2).enumerate() {
        assert!(
            pair[1].time >= pair[0].time && pair[1].index == i as u64 + 1,
            "{pair:?}"
        );
    }
    assert!(
        matches!(events.last().unwrap().body, Body::Phase { phase: RunPhase::End }),
        "every run reaches its end"
    );
    (ended, events)
}

#[test]
fn phases_are_in_order() {
    let (ended, events) = check(Toy::new(vec![]));
    assert_eq!(ended, RunOutcome::Complete);
    let phases = events.iter().filter_map(|e| {
        if let Body::Phase { phase } = e.body {
            Some(phase)
        } else {
            None
        }
    });
    let all = [
        RunPhase::Setup,
        RunPhase::Faults,
        RunPhase::Heal,
        RunPhase::Recovery,
        RunPhase::Final,
        RunPhase::End,
    ];
    assert_eq!(phases.collect::<Vec<_>>(), all);
    assert!(
        events
            .iter()
            .any(|e| matches!(e.body, Body::Heal(_)) && e.kind == Kind::Ok),
        "what was injected is healed"
    );
}

#[test]
fn the_final_phase_outlasts_an_election_but_not_the_recovery_time() {
    let start_of = |phase, events: &[Event]| events.iter().find(|e| e.body == Body::Phase { phase }).unwrap().time;
    let began = start_of(RunPhase::Final, &check(Toy::new(vec![])).1);
    for (length, last_role) in [(SEC * 4, Role::Leader), (SEC * 60, Role::Follower)] {
        let (_, events) = check(Toy {
            vacancy: began..began + length,
            ..Toy::new(vec![])
        });
        let last = events.iter().rev().find_map(|event| match event.body {
            Body::Observe { answer, .. } => answer,
            _ => None,
        });
        assert_eq!(last.unwrap().role, last_role);
        assert!(start_of(RunPhase::End, &events) < began + SEC * 6);
    }
}

#[test]
fn run_waits_for_reports_of_all_acknowledged_writes() {
    let late = Nanos::secs(7);
    let stored = UnsolicitedEvent::Stored {
        seq: 1,
        token: Token(1),
        value: 1,
        base: 0,
        by: n1(),
    };
    let ends = |acknowledges| {
        let what = stored.clone();
        let mut world = Toy::new(vec![(late, WorldEvent::EventReported { host: n1(), what })]);
        world.acknowledges = acknowledges;
        let (ended, events) = check(world);
        assert_eq!(ended, RunOutcome::Complete);
        events.last().unwrap().time
    };
    assert!(ends(None) < late, "nothing is awaited where nothing was acknowledged");
    assert_eq!(ends(Some(1)), late);
    let never = ends(Some(2));
    assert!(late < never && never < Nanos::secs(12), "{never}: the wait is bounded");
}

#[test]
fn unexpected_exit_or_invalid_line_fails_the_run() {
    let exited = WorldEvent::Exited {
        host: n1(),
        how: "member: exit status 1".into(),
        crash: false,
        success: false,
        error: None,
    };
    let garbage = WorldEvent::InvalidLine {
        host: n1(),
        what: "no JSON: hello".into(),
    };
    let cases = [
        (exited, "unexpected failure of n1: member: exit status 1"),
        (garbage, "n1 does not speak the candidate protocol: no JSON: hello"),
        (
            WorldEvent::EnvironmentFailed("the sandbox died".into()),
            "the sandbox died",
        ),
    ];
    for (what, why) in cases {
        let (ended, events) = check(Toy::new(vec![(SEC + SEC, what)]));
        assert_eq!(ended, RunOutcome::Failed(why.to_string()));
        assert!(
            events
                .iter()
                .any(|e| matches!(&e.body, Body::Aborted { why: w, .. } if w == why))
        );
        assert!(
            events.last().unwrap().time < Nanos::secs(4),
            "it does not go on for the rest of its time"
        );
    }
}

#[test]
fn crash_fails_the_run_only_during_the_setup() {
    let outcome = |at| {
        let exited = WorldEvent::Exited {
            host: n1(),
            how: "oops".into(),
            crash: true,
            success: false,
            error: None,
        };
        check(Toy::new(vec![(at, exited)])).0
    };
    assert_eq!(
        outcome(Nanos(2)),
        RunOutcome::Failed("unexpected failure of n1: oops".into())
    );
    assert_eq!(outcome(SEC), RunOutcome::Complete);
}

#[test]
fn setup_timeout_names_the_silent_source() {
    let mut world = Toy {
        is_silent: true,
        ..Toy::new(vec![])
    };
    // The last event is the election.
    world.queue.pop_last();
    let RunOutcome::Failed(why) = check(world).0 else {
        panic!("the run did not fail")
    };
    assert!(
        why.starts_with("no status was read from n1 (no answer") && why.ends_with("the toy"),
        "{why}"
    );
}

#[test]
fn unverified_fault_fails_the_run() {
    let (ended, events) = check(Toy {
        refuses: true,
        ..Toy::new(vec![])
    });
    assert_eq!(
        ended,
        RunOutcome::Failed("failed to inject 'pause n1': nothing moved".into())
    );
    assert!(
        events
            .iter()
            .any(|e| matches!(e.body, Body::Fault(_)) && e.kind == Kind::Fail)
    );
}

#[test]
fn late_answer_is_info_and_replaces_the_process() {
    let (ended, events) = check(Toy {
        deaf: Some(2),
        ..Toy::new(vec![])
    });
    assert_eq!(ended, RunOutcome::Complete);
    let at = events
        .iter()
        .position(|e| e.kind == Kind::Info && e.body.is_operation())
        .expect("a look timed out");
    let old = events[at].process;
    assert!(matches!(old, Process::Client(_)));
    assert!(
        events[at + 1..].iter().all(|e| e.process != old),
        "{old:?} spoke after its info"
    );
    assert!(
        events[at + 1..]
            .iter()
            .any(|e| e.kind == Kind::Ok && e.body.is_operation()),
        "another took its place"
    );
}

#[test]
fn answer_of_the_wrong_type_is_info() {
    let wrong = WorldEvent::Completed {
        id: 1,
        outcome: Outcome::Ok(Answer::Done),
    };
    let (ended, events) = check(Toy {
        deaf: Some(0),
        ..Toy::new(vec![(Nanos::millis(900), wrong)])
    });
    assert!(matches!(ended, RunOutcome::Failed(why) if why.contains("wrong answer to observe")));
    assert!(
        !events
            .iter()
            .any(|e| e.kind == Kind::Ok && matches!(e.body, Body::Observe { answer: None, .. }))
    );
}

#[test]
fn interrupt_heals_all_faults() {
    let (ended, events) = run(Toy::new(vec![]), SEC, usize::MAX);
    assert_eq!(ended, RunOutcome::Interrupted);
    assert!(
        events
            .iter()
            .any(|e| matches!(e.body, Body::Heal(_)) && e.kind == Kind::Ok)
    );
    assert!(events.last().unwrap().time < Nanos::secs(2));
}

#[test]
fn write_error_of_the_history_ends_the_run() {
    let (ended, events) = run(Toy::new(vec![]), Nanos::MAX, 30);
    assert_eq!(
        ended,
        RunOutcome::Failed("failed to write the history: disk full".into())
    );
    assert!(events.last().unwrap().time < Nanos::secs(3));
}

#[test]
fn a_slow_healing_ends_and_one_that_hangs_fails_the_run() {
    let outcome = |seconds| {
        let healing_time = Nanos::secs(seconds);
        check(Toy {
            healing_time,
            ..Toy::new(vec![])
        })
        .0
    };
    assert_eq!(outcome(40), RunOutcome::Complete);
    assert!(matches!(outcome(1000), RunOutcome::Failed(why) if why.contains("faults still open")));
}
