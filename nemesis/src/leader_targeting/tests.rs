//! Tests of the results *hit* and *moved*.
use super::*;
use splitbrain_core::event::{FaultStep, Process};
use splitbrain_core::{Disk, Event, FaultKind, Nanos, Plan, Token};

fn name(s: &str) -> Name {
    s.parse().unwrap()
}

fn event(kind: Kind, body: Body) -> Event {
    Event {
        index: 0,
        time: Nanos::ZERO,
        process: Process::Control,
        kind,
        body,
        error: None,
    }
}

fn answer(host: &str, leads: Option<(u64, u64)>) -> Event {
    let status = Status {
        role: if leads.is_some() { Role::Leader } else { Role::Follower },
        epoch: leads.map(|l| Epoch(l.0)),
        token: leads.map(|l| Token(l.0)),
        reign: leads.map(|l| Reign(l.1)),
        leader: None,
    };
    let host = name(host);
    let answer = Some(status);
    event(Kind::Ok, Body::Observe { host, answer })
}

fn elected(host: &str, epoch: u64, reign: u64) -> Event {
    let body = Body::Elected {
        host: name(host),
        epoch: Epoch(epoch),
        token: None,
        reign: Reign(reign),
    };
    event(Kind::Info, body)
}

fn deposed(host: &str, reign: u64) -> Event {
    let body = Body::Deposed {
        host: name(host),
        reign: Reign(reign),
        why: "lease lost".to_string(),
    };
    event(Kind::Info, body)
}

fn started(host: &str) -> Event {
    let body = Body::Started {
        host: name(host),
        incarnation: 2,
    };
    event(Kind::Info, body)
}

/// Tests a fault whose target is the leader n1 (epoch 5, reign 2). The `events` occur between the selection of the
/// target and the injection. `want` is the expected result: hit or moved.
fn check(events: &[Event], want: TargetMatch, words: &str) {
    let mut leaders = LeaderTargeting::default();
    leaders.notify(&answer("n1", Some((5, 2))));
    leaders.notify(&answer("n2", None));
    let all = [name("n1"), name("n2"), name("n3")];
    let (leader, claim) = leaders.leader(&all, None).unwrap();
    assert_eq!(leader, name("n1"));
    leaders.watch(1, Target::Leader, leader, Some(claim));
    for event in events {
        assert_eq!(leaders.notify(event), None);
    }
    let step = FaultStep {
        fault: 1,
        kind: FaultKind::Pause,
        description: String::new(),
        targets: vec![leader],
        action: Action::Pause { hosts: vec![leader] },
        proofs: vec![],
    };
    let Some(Body::Aim { hit, why, .. }) = leaders.notify(&event(Kind::Ok, Body::Fault(step))) else {
        panic!("the confirmation returns the result");
    };
    let words = format!("{words}; earlier answers: n1 leads epoch 5, n2 follows");
    assert_eq!((hit, why), (want, words));
}

#[test]
fn a_key_selects_its_own_leader_and_a_run_without_keys_refuses_it() {
    let mut plan = splitbrain_core::Plan::new("candidate", splitbrain_core::Environment::Local);
    plan.faults.targets = vec![Target::LeaderOf("b".into())];
    assert!(LeaderTargeting::new(&plan).err().unwrap().contains("have no keys"));
    plan.deploy.keys = Some(splitbrain_core::deploy::KeyList::Count(std::num::NonZeroU32::MIN));
    let mut leaders = LeaderTargeting::new(&plan).unwrap();
    for (host, key, epoch) in [("n1", "0", 9), ("n2", "b", 2), ("n3", "b", 1)] {
        let elected = splitbrain_core::UnsolicitedEvent::KeyElected {
            key: key.to_string(),
            epoch: Epoch(epoch),
            token: None,
            reign: Reign(1),
        };
        leaders.notify(&Event {
            index: 0,
            time: splitbrain_core::Nanos::ZERO,
            process: splitbrain_core::Process::Host(name(host)),
            kind: Kind::Info,
            body: elected.into_body(name(host)),
            error: None,
        });
    }
    let all = ["n1", "n2", "n3"].map(name);
    let leader = |key| leaders.leader(&all, key).map(|(host, _)| host.to_string());
    assert_eq!(
        [Some("b"), Some("c"), None].map(leader),
        [Some("n2".into()), None, Some("n1".into())]
    );
}

#[test]
fn an_unchanged_leadership_is_a_hit() {
    let led = "n1 led epoch 5 when the fault took effect";
    check(&[], TargetMatch::Hit, led);
    // None of the events below ends the leadership of n1.
    check(&[deposed("n1", 1)], TargetMatch::Hit, led);
    check(&[elected("n3", 4, 1), deposed("n3", 1)], TargetMatch::Hit, led);
    check(
        &[answer("n1", Some((5, 2))), answer("n2", None), started("n2")],
        TargetMatch::Hit,
        led,
    );
}

#[test]
fn a_reign_that_a_power_cut_ends_is_a_hit() {
    let step = FaultStep {
        fault: 1,
        kind: FaultKind::Disk,
        description: String::new(),
        targets: vec![name("n1")],
        action: Action::Kill {
            hosts: vec![name("n1")],
            unsynced: splitbrain_core::UnsyncedWrites::Lost,
        },
        proofs: vec![],
    };
    let events = [event(Kind::Invoke, Body::Fault(step)), deposed("n1", 2)];
    check(&events, TargetMatch::Hit, "n1 led epoch 5 when the fault took effect");
}

#[test]
fn finds_a_leader_without_an_epoch() {
    let mut leaders = LeaderTargeting::default();
    let mut leads = answer("n2", Some((0, 3)));
    if let Body::Observe {
        answer: Some(status), ..
    } = &mut leads.body
    {
        status.epoch = None;
    }
    leaders.notify(&leads);
    let all = [name("n1"), name("n2")];
    let (leader, claim) = leaders.leader(&all, None).unwrap();
    assert_eq!((leader, claim.epoch, claim.reign), (name("n2"), Epoch::NONE, Reign(3)));
    assert_eq!(leaders.describe_answers(), "n2 leads");
    leaders.notify(&elected("n1", 0, 1));
    assert_eq!(leaders.describe_answers(), "n1 elected, n2 leads");
}

#[test]
fn a_leadership_that_ended_or_was_replaced_has_moved() {
    let before = "before the fault took effect";
    check(
        &[deposed("n1", 2)],
        TargetMatch::Moved,
        &format!("n1 was deposed {before}"),
    );
    check(
        &[started("n1")],
        TargetMatch::Moved,
        &format!("n1 was restarted {before}"),
    );
    check(
        &[answer("n1", None)],
        TargetMatch::Moved,
        &format!("n1 said that it does not lead {before}"),
    );
    check(
        &[elected("n2", 6, 1)],
        TargetMatch::Moved,
        &format!("n2 leads the newer epoch 6 {before}"),
    );
    check(
        &[answer("n2", Some((6, 1)))],
        TargetMatch::Moved,
        &format!("n2 leads the newer epoch 6 {before}"),
    );
    check(
        &[elected("n1", 7, 3)],
        TargetMatch::Moved,
        &format!("n1 was elected again in epoch 7 {before}"),
    );
}

#[test]
fn a_process_exit_caused_by_the_fault_is_a_hit() {
    let exited = || {
        let host = name("n1");
        event(
            Kind::Info,
            Body::Exited {
                host,
                how: "member: exit status 1".to_string(),
                crash: true,
                success: false,
                error: None,
            },
        )
    };
    let injection = |full| {
        let disk = Disk {
            disk_full: full,
            ..Disk::default()
        };
        let step = FaultStep {
            fault: 1,
            kind: FaultKind::Disk,
            description: String::new(),
            targets: vec![name("n1")],
            action: Action::Disk {
                hosts: vec![name("n1")],
                disk,
            },
            proofs: vec![],
        };
        event(Kind::Invoke, Body::Fault(step))
    };
    check(
        &[injection(true), exited()],
        TargetMatch::Hit,
        "n1 led epoch 5 when the fault took effect",
    );
    check(
        &[injection(false), exited()],
        TargetMatch::Moved,
        "n1 failed unexpectedly before the fault took effect",
    );
}

#[test]
fn the_claim_with_the_highest_epoch_wins() {
    let mut leaders = LeaderTargeting::default();
    let all = [name("n1"), name("n2"), name("n3")];
    for event in [
        answer("n1", Some((5, 1))),
        answer("n2", Some((7, 1))),
        answer("n3", Some((6, 4))),
    ] {
        leaders.notify(&event);
    }
    assert_eq!(leaders.leader(&all, None).unwrap().0, name("n2"));
    assert_eq!(leaders.leader(&[name("n1"), name("n3")], None).unwrap().0, name("n3"));
    leaders.notify(&deposed("n2", 1));
    assert_eq!(leaders.leader(&all, None).unwrap().0, name("n3"));
    leaders.reset();
    assert_eq!(leaders.leader(&all, None), None);
}

#[test]
fn a_leader_that_has_not_answered_yet_is_no_standby() {
    let mut leaders = LeaderTargeting::default();
    let all = [name("n1"), name("n2"), name("n3")];
    leaders.notify(&answer("n1", Some((1, 1))));
    for _ in 0..2 {
        leaders.reset();
        leaders.notify(&answer("n2", None));
        assert_eq!(leaders.standbys(&all), all[1..]);
    }
    leaders.notify(&answer("n1", None));
    assert_eq!(leaders.standbys(&all), all);
}

fn of_program(elected: Option<&str>, job: Option<&str>) -> LeaderTargeting {
    let mut plan = Plan::new("candidate", splitbrain_core::Environment::Local);
    plan.deploy.candidate.observe.get_or_insert_default().elected = elected.map(String::from);
    plan.deploy.candidate.observe.get_or_insert_default().job = job.map(String::from);
    LeaderTargeting::new(&plan).unwrap()
}

#[test]
fn the_leader_of_a_pool_has_run_the_last_job_and_all_others_stand_by() {
    let mut leaders = of_program(None, Some("(?P<key>.)"));
    let hosts = ["n1", "n2", "n3"].map(name);
    for (index, host) in (1..).zip(["n3", "n1", "n2"]) {
        let job = splitbrain_core::UnsolicitedEvent::Job {
            key: index.to_string(),
            line: String::new(),
        }
        .into_body(name(host));
        leaders.notify(&Event {
            index,
            ..event(Kind::Info, job)
        });
        leaders.notify(&elected(host, 0, 1));
    }
    assert_eq!(leaders.leader(&hosts, None).unwrap().0, name("n2"));
    assert_eq!(leaders.standbys(&hosts), ["n1", "n3"].map(name));
}

#[test]
fn work_replaces_an_answer_if_it_is_the_only_signal() {
    let hosts = ["n1", "n2"].map(name);
    for (elected_line, target) in [(None, Some(name("n2"))), (Some("won"), None)] {
        let mut plan = Plan::new("candidate", splitbrain_core::Environment::Local);
        let observe = plan.deploy.candidate.observe.get_or_insert_default();
        observe.elected = elected_line.map(String::from);
        observe.work = Some("sent".into());
        let mut leaders = LeaderTargeting::new(&plan).unwrap();
        leaders.notify(&elected("n2", 0, 1));
        leaders.reset();
        assert_eq!(leaders.leader(&hosts, None), None);
        for host in hosts {
            let line = "sent".into();
            leaders.notify(&event(Kind::Info, Body::Worked { host, line }));
        }
        assert_eq!(leaders.leader(&hosts, None).map(|(host, _)| host), target);
    }
}

#[test]
fn only_with_keys_can_a_leader_be_a_standby() {
    for (elected_line, standbys) in [("(?P<key>.)", vec![name("n2")]), ("won", Vec::new())] {
        let mut leaders = of_program(Some(elected_line), None);
        ["n1", "n2"]
            .into_iter()
            .for_each(|host| _ = leaders.notify(&elected(host, 0, 1)));
        assert_eq!(leaders.standbys(&["n1", "n2"].map(name)), standbys);
    }
}
