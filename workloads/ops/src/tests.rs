//! Tests the operations of each workload on three hosts. If a test does not specify the leader, n2 is the leader.
use super::*;
use jobs::Jobs;
use splitbrain_core::{Body, Environment, Epoch, HostRole, Kind, Name, Plan, Process, Reign};
use std::collections::BTreeSet;

const KNOWN: [&str; 10] = [
    "observe", "write", "read", "get", "set", "cas", "next", "run", "acquire", "release",
];

fn hosts() -> Vec<HostSpec> {
    (1..=3)
        .map(|i| HostSpec {
            name: Name::from_prefix_and_number("n", i),
            role: HostRole::Member,
            accepts_operations: true,
        })
        .collect()
}

fn elected(host: Name) -> Event {
    let body = Body::Elected {
        host,
        epoch: Epoch::NONE,
        token: None,
        reign: Reign(1),
    };
    event(Nanos::ZERO, Kind::Info, body, None)
}

fn view(phase: RunPhase, leaders: &[u32]) -> RunView {
    let mut view = RunView {
        phase: Some(phase),
        hosts: hosts(),
        ..RunView::default()
    };
    view.ready_hosts = hosts().iter().map(|h| h.name).collect();
    for n in leaders {
        view.beliefs
            .apply_event(&elected(Name::from_prefix_and_number("n", *n as usize)));
    }
    view
}

fn workload(kind: plan::Workload) -> Workload {
    let mut plan = Plan::new("raft", Environment::Sim);
    plan.workload = kind;
    Workload::new(&plan, 7, &hosts(), &KNOWN)
}

type Invoked = (Nanos, Name, ClientKind, Op);

/// Returns all operations that `workload` invokes before the time `until`. The function `answer` completes each
/// operation.
fn ask(
    workload: &mut Workload,
    view: &mut RunView,
    until: Nanos,
    mut answer: impl FnMut(&mut Workload, &mut RunView, Invoked),
) -> Vec<Invoked> {
    let mut now = Nanos::ZERO;
    let mut invoked = Vec::new();
    while now < until {
        match workload.next(now, view) {
            NextCommand::Execute(Command::Invoke { host, lane, op }) => {
                invoked.push((now, host, lane, op));
                answer(workload, view, (now, host, lane, op));
            }
            NextCommand::Execute(other) => panic!("{other:?} is not an operation"),
            NextCommand::Wait(at) => {
                assert!(at > now, "a wait must end later");
                now = at;
            }
            NextCommand::Done => break,
        }
    }
    invoked
}

/// Returns all operations that a workload invokes before the time `until`. No operation completes.
fn ask_without_outcomes(kind: plan::Workload, phase: RunPhase, until: Nanos) -> Vec<Invoked> {
    ask(&mut workload(kind), &mut view(phase, &[2]), until, |_, _, _| ())
}

fn event(time: Nanos, kind: Kind, body: Body, error: Option<&str>) -> Event {
    Event {
        index: 0,
        time,
        process: Process::Client(0),
        kind,
        body,
        error: error.map(str::to_string),
    }
}

fn count(invoked: &[Invoked], name: &str) -> usize {
    invoked.iter().filter(|(.., op)| op.name() == name).count()
}

fn is_n2(host: Name) -> bool {
    host.as_str() == "n2"
}

#[test]
fn only_leaders_write_and_values_are_unique() {
    let invoked = ask_without_outcomes(plan::Workload::Leadership, RunPhase::Faults, Nanos::secs(20));
    let mut values = BTreeSet::new();
    for (_, host, lane, op) in &invoked {
        assert!(*lane == ClientKind::Observe || is_n2(*host));
        if let Op::Write { value } | Op::Set { value } | Op::Cas { to: value, .. } = op {
            assert!(values.insert(*value), "{value} twice");
        }
    }
    let count = |name| count(&invoked, name);
    assert!((300..900).contains(&count("observe")), "{}", count("observe"));
    assert!((250..600).contains(&count("write")), "{}", count("write"));
    assert!(count("get") > 10 && count("cas") > 10 && count("set") > 10 && count("read") > 3);
}

#[test]
fn setup_has_only_observations_and_the_final_phase_one_per_host() {
    for kind in plan::Workload::ALL {
        let observations = |phase, until| {
            let invoked = ask_without_outcomes(kind, phase, until);
            assert!(
                invoked.iter().all(|(_, _, lane, _)| *lane == ClientKind::Observe),
                "{kind:?}"
            );
            invoked.len()
        };
        assert!(observations(RunPhase::Setup, Nanos::secs(1)) > 10);
        assert_eq!(observations(RunPhase::Final, Nanos::secs(1)), 3);
    }
}

#[test]
fn the_same_seed_gives_the_same_operations() {
    for kind in plan::Workload::ALL {
        let invoked = || ask_without_outcomes(kind, RunPhase::Faults, Nanos::secs(5));
        assert_eq!(invoked(), invoked());
    }
}

#[test]
fn every_claimed_leader_is_asked_for_ids() {
    let mut workload = workload(plan::Workload::Sequence);
    let invoked = ask(
        &mut workload,
        &mut view(RunPhase::Faults, &[1, 2]),
        Nanos::secs(10),
        |_, _, _| (),
    );
    for n in 1..=2 {
        let host = Name::from_prefix_and_number("n", n);
        let ids = invoked.iter().filter(|(_, h, _, op)| *h == host && *op == Op::Next);
        assert!((100..400).contains(&ids.count()), "{host}");
    }
    assert!(
        invoked
            .iter()
            .all(|(_, h, _, op)| op.name() != "next" || h.as_str() != "n3")
    );
}

/// Completes each job with the outcome `kind` and the error `error`. Returns the numbers of all submitted jobs.
fn jobs(kind: Kind, error: Option<&str>) -> Vec<u64> {
    let settle = |workload: &mut Workload, _: &mut RunView, (now, host, _, op): Invoked| {
        if let Op::Run { job } = op {
            let body = Body::Run {
                host,
                job,
                token: None,
                seq: None,
            };
            workload.notify(&event(now, Kind::Invoke, body.clone(), None));
            workload.notify(&event(now, kind, body, error));
        }
    };
    let mut workload = workload(plan::Workload::Jobs);
    let invoked = ask(
        &mut workload,
        &mut view(RunPhase::Faults, &[1, 2]),
        Nanos::secs(3),
        settle,
    );
    let job = |(.., op): &Invoked| match op {
        Op::Run { job } => Some(*job),
        _ => None,
    };
    invoked.iter().filter_map(job).collect()
}

#[test]
fn a_job_is_offered_until_it_may_have_run() {
    let refused = jobs(Kind::Fail, Some("not-leader"));
    assert!(refused.len() > 20 && refused.iter().all(|job| *job == 1), "{refused:?}");
    for (kind, error) in [
        (Kind::Ok, None),
        (Kind::Info, Some("no answer")),
        (Kind::Fail, Some("already-ran")),
    ] {
        let offered = jobs(kind, error);
        let expected: Vec<u64> = (1..=offered.len() as u64).collect();
        assert!(offered.len() > 20 && offered == expected, "{kind:?}: {offered:?}");
    }
}

#[test]
fn the_next_job_waits_for_all_offers_of_the_previous_one() {
    let mut jobs = Jobs::new(&Plan::new("raft", Environment::Sim));
    let run = |job| Body::Run {
        host: Name::from_prefix_and_number("n", 1),
        job,
        token: None,
        seq: None,
    };
    let at = Nanos::ZERO;
    jobs.notify(&event(at, Kind::Invoke, run(1), None));
    jobs.notify(&event(at, Kind::Invoke, run(1), None));
    jobs.notify(&event(at, Kind::Ok, run(1), None));
    let view = view(RunPhase::Faults, &[2]);
    let slot = Slot {
        now: at,
        phase: RunPhase::Faults,
        view: &view,
        host: Name::from_prefix_and_number("n", 2),
        lane: ClientKind::Write,
    };
    assert_eq!(jobs.mean_interval(&slot), None);
    jobs.notify(&event(at, Kind::Fail, run(1), Some("not-leader")));
    assert_eq!(jobs.mean_interval(&slot), Some(Nanos::millis(50)));
    let op = jobs.choose_op(&slot, &mut splitbrain_core::seed::rng_for_label(1, ""));
    assert_eq!(op, Op::Run { job: 2 });
}

/// Answers a request to acquire or release the lock.
fn grant(workload: &mut Workload, view: &mut RunView, (now, host, _, op): Invoked) {
    match op {
        Op::Acquire if !view.has_leader() => {
            view.beliefs.apply_event(&elected(host));
        }
        Op::Release => {
            assert!(view.is_active_leader(host), "{host} does not hold the lock");
            let deposed = event(
                now,
                Kind::Info,
                Body::Deposed {
                    host,
                    reign: Reign(1),
                    why: String::new(),
                },
                None,
            );
            view.beliefs.apply_event(&deposed);
            workload.notify(&deposed);
        }
        _ => {}
    }
}

#[test]
fn all_hosts_hold_the_lock_and_write_under_it() {
    let mut workload = workload(plan::Workload::Lock);
    let invoked = ask(&mut workload, &mut view(RunPhase::Faults, &[]), Nanos::secs(30), grant);
    let releases = count(&invoked, "release");
    assert!((15..150).contains(&releases), "{releases}");
    assert!(count(&invoked, "write") > 200 && count(&invoked, "acquire") > 100);
    let holders: BTreeSet<Name> = invoked.iter().filter(|a| a.3 == Op::Release).map(|a| a.1).collect();
    assert_eq!(holders.len(), 3, "all hosts hold the lock");
}

#[test]
fn setup_and_recovery_acquire_a_free_lock_and_keep_it() {
    let until = Nanos::secs(10);
    for phase in [RunPhase::Setup, RunPhase::Recovery] {
        let mut workload = workload(plan::Workload::Lock);
        let invoked = ask(&mut workload, &mut view(phase, &[]), until, grant);
        assert_eq!(
            (count(&invoked, "acquire"), count(&invoked, "release")),
            (1, 0),
            "{phase:?}"
        );
    }
}

#[test]
fn all_hosts_use_the_register() {
    let complete = |workload: &mut Workload, _: &mut RunView, (now, host, _, op): Invoked| {
        if let Op::Set { value } = op {
            workload.notify(&event(now, Kind::Ok, Body::Set { host, value }, None));
        }
    };
    let mut workload = workload(plan::Workload::Register);
    let invoked = ask(
        &mut workload,
        &mut view(RunPhase::Faults, &[2]),
        Nanos::secs(10),
        complete,
    );
    for host in hosts() {
        let own: Vec<Invoked> = invoked.iter().filter(|a| a.1 == host.name).copied().collect();
        assert!(count(&own, "get") > 100 && count(&own, "set") > 40 && count(&own, "cas") > 40);
    }
    let mut set = None;
    for (.., op) in invoked {
        match op {
            Op::Set { value } => set = Some(value),
            Op::Cas { from, .. } => assert_eq!(from, set, "expects the last known value"),
            _ => {}
        }
    }
}

#[test]
fn after_an_election_no_write_replaces_a_value_without_comparing_it() {
    let mut plan = Plan::new("raft", Environment::Local);
    plan.workload = plan::Workload::Register;
    let mut workload = Workload::new(&plan, 7, &hosts(), &KNOWN);
    let leader = hosts()[1].name;
    let run = |workload: &mut Workload, phase, seconds, outcome| {
        let complete = |workload: &mut Workload, _: &mut RunView, (now, host, _, op): Invoked| {
            if let Op::Cas { from, to } = op {
                workload.notify(&event(now, outcome, Body::Cas { host, from, to }, None));
            }
        };
        ask(workload, &mut view(phase, &[2]), Nanos::secs(seconds), complete)
    };
    workload.notify(&elected(leader));
    let refused = run(&mut workload, RunPhase::Faults, 2, Kind::Fail);
    assert!(count(&refused, "set") == 0 && count(&refused, "cas") > 0);
    assert!(count(&run(&mut workload, RunPhase::Faults, 4, Kind::Ok), "set") > 0);
    workload.notify(&elected(leader));
    let closing = run(&mut workload, RunPhase::Final, 1, Kind::Ok);
    let names = closing
        .iter()
        .map(|(.., op)| op.name())
        .filter(|name| *name != "observe");
    assert_eq!(names.collect::<Vec<_>>(), ["get", "cas"]);
}

/// Returns the number of requests to each host from 10 s to 20 s, after `bodies` at the start.
fn requests_after(bodies: Vec<Body>, paused: Option<Name>) -> Vec<usize> {
    let mut plan = Plan::new("candidate", Environment::Local);
    plan.deploy.failure_timeout = Some(Nanos::secs(100));
    plan.deploy.candidate.command = "app".into();
    plan.deploy.candidate.observe.get_or_insert_default().elected = Some("won".into());
    let mut workload = Workload::new(&plan, 7, &hosts(), &KNOWN);
    let mut view = view(RunPhase::Faults, &[]);
    for body in bodies {
        let event = event(Nanos::ZERO, Kind::Info, body, None);
        view.beliefs.apply_event(&event);
        workload.notify(&event);
    }
    let mut requests = ask(
        &mut workload,
        &mut view,
        Nanos::secs(20),
        |workload, _, (now, host, ..)| {
            let kind = if paused == Some(host) { Kind::Info } else { Kind::Ok };
            workload.notify(&event(now, kind, Body::Observe { host, answer: None }, None));
        },
    );
    requests.retain(|request| request.0 >= Nanos::secs(10));
    hosts()
        .iter()
        .map(|host| requests.iter().filter(|request| request.1 == host.name).count())
        .collect()
}

#[test]
fn observers_are_asked_often_only_while_two_of_them_answer_as_leaders() {
    let leaders = |count| {
        hosts()
            .iter()
            .take(count)
            .map(|host| elected(host.name).body)
            .collect::<Vec<_>>()
    };
    assert_eq!(requests_after(leaders(1), None), [1, 1, 1]);
    assert_eq!(requests_after(leaders(2), None), [100, 100, 1]);
    assert_eq!(requests_after(leaders(2), Some(hosts()[0].name)), [100, 1, 1]);
}

#[test]
fn an_old_leader_is_asked_often_also_after_the_end_of_its_successor() {
    let token = None;
    let reign = Reign(1);
    let why = String::new();
    let elections = hosts().into_iter().map(|host| host.name).zip([Epoch(1), Epoch(2)]);
    let mut bodies: Vec<_> = elections
        .map(|(host, epoch)| Body::Elected {
            host,
            epoch,
            token,
            reign,
        })
        .collect();
    let host = hosts()[1].name;
    bodies.push(Body::Deposed { host, reign, why });
    assert_eq!(requests_after(bodies, None), [100, 1, 1]);
}
