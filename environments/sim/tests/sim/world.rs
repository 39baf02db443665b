//! Tests of the simulator. The hosts run the test protocol of the module `heartbeat`.
use crate::heartbeat::{CORRUPT, MS, RECEIVED, RECOVERED, STORE, TestWorld, hosts, link, name};
use splitbrain_core::{
    Action, HostRole, HostSpec, LinkSet, Nanos, Op, Outcome, TrafficShape, UnsolicitedEvent, World, WorldEvent,
};
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_sim::SimConfig;

fn one(host: &str) -> Vec<splitbrain_core::Name> {
    vec![name(host)]
}

pub fn saw(result: Result<Vec<splitbrain_core::Proof>, String>) -> Vec<String> {
    let show = |proof: splitbrain_core::Proof| format!("{}: {}", proof.host_or_link, proof.observed);
    result.unwrap().into_iter().map(show).collect()
}

#[test]
fn all_hosts_start() {
    let world = TestWorld::ready(1);
    for host in hosts(3) {
        let first = world.log.iter().position(|(_, event)| {
            *event
                == WorldEvent::Started {
                    host: host.name,
                    incarnation: 1,
                }
        });
        let ready = world.log.iter().position(|(_, event)| {
            *event
                == WorldEvent::EventReported {
                    host: host.name,
                    what: UnsolicitedEvent::Ready,
                }
        });
        assert!(first.unwrap() < ready.unwrap(), "{}", host.name);
    }
}

#[test]
fn a_block_applies_to_one_direction_until_it_ends() {
    let mut world = TestWorld::ready(2);
    let links = LinkSet::from(vec![link("n1>n2")]);
    let proofs = saw(world.act(Action::Block { links: links.clone() }));
    assert_eq!(proofs, ["n1>n2: probe dropped"]);
    let from = world.log.len();
    world.run(Nanos::secs(2));
    let received = world.received(from);
    assert_eq!(received["n1>n2"], 0);
    assert!(
        received.iter().all(|(link, &n)| link == "n1>n2" || n > 30),
        "{received:?}"
    );
    let proofs = saw(world.act(Action::Unblock { links }));
    assert!(proofs[0].starts_with("n1>n2: probe carried in "), "{proofs:?}");
    let from = world.log.len();
    world.run(Nanos::secs(2));
    assert!(world.received(from).values().all(|&n| n > 30));
}

#[test]
fn a_paused_process_handles_its_queue_after_the_resume() {
    let mut world = TestWorld::ready(3);
    assert_eq!(
        saw(world.act(Action::Pause { hosts: one("n1") })),
        ["n1: stopped, inputs are held"]
    );
    world.run(Nanos::millis(10));
    let asked = world.submit("n1", Op::Observe);
    let from = world.log.len();
    world.run(Nanos::secs(1));
    assert_eq!(world.completed(asked), None);
    assert!(world.applied(from, "n1", RECEIVED + 2).is_empty());
    assert!(world.received(from)["n1>n2"] == 0 && world.received(from)["n3>n2"] > 15);
    assert_eq!(
        saw(world.act(Action::Resume { hosts: one("n1") })),
        ["n1: its process handles inputs"]
    );
    let resumed = world.sim.now();
    world.run(Nanos::millis(40));
    assert!(world.completed(asked).is_some());
    // After the pause, the process handles all queued messages in order.
    let received = world.applied(from, "n1", RECEIVED + 2);
    assert!(
        received.len() >= 19 && received.is_sorted_by_key(|h| h.1),
        "{received:?}"
    );
    assert!(received.iter().all(|h| h.2 + MS > resumed.0), "{received:?}");
    // Several heartbeats were due during the pause, but the process sends only one heartbeat after the pause.
    assert_eq!(world.received(from)["n1>n2"], 1);
}

#[test]
fn a_deadline_that_changed_during_a_pause_causes_no_tick() {
    let mut world = TestWorld::ready(3);
    world.act(Action::Pause { hosts: one("n1") }).unwrap();
    world.submit("n1", Op::Campaign);
    world.run(Nanos::secs(1));
    let from = world.log.len();
    // The test protocol panics if a timer event arrives before its deadline.
    world.act(Action::Resume { hosts: one("n1") }).unwrap();
    world.run(Nanos::millis(45));
    assert_eq!(world.received(from)["n1>n2"], 0);
    world.run(Nanos::millis(15));
    assert_eq!(world.received(from)["n1>n2"], 1);
}

#[test]
fn a_pause_delays_outputs_that_wait_for_the_disk() {
    let mut held = 0;
    for seed in 0..20 {
        let mut world = TestWorld::ready(seed);
        let set = world.submit("n1", Op::Set { value: 7 });
        world.run(Nanos::micros(100));
        world.act(Action::Pause { hosts: one("n1") }).unwrap();
        let early = world.completed(set).is_some();
        world.run(Nanos::secs(1));
        assert_eq!(world.completed(set).is_some(), early, "seed {seed}");
        world.act(Action::Resume { hosts: one("n1") }).unwrap();
        world.run(Nanos::millis(10));
        assert!(world.completed(set).is_some(), "seed {seed}");
        held += usize::from(!early);
    }
    assert!(held > 5, "{held}");
}

#[test]
fn a_block_drops_packets_in_flight() {
    let mut world = TestWorld::ready(3);
    let links = LinkSet::from(vec![link("n1>n2")]);
    let shape = TrafficShape {
        delay: Nanos::millis(500),
        ..TrafficShape::default()
    };
    world
        .act(Action::Shape {
            links: links.clone(),
            shape,
        })
        .unwrap();
    world.run(Nanos::millis(400));
    let from = world.log.len();
    world.act(Action::Block { links }).unwrap();
    world.run(Nanos::secs(1));
    assert_eq!(world.received(from)["n1>n2"], 0);
}

#[test]
fn a_killed_host_keeps_only_its_disk() {
    let mut world = TestWorld::ready(4);
    let set = world.submit("n1", Op::Set { value: 7 });
    world.run(Nanos::millis(50));
    assert!(world.completed(set).is_some());
    assert_eq!(
        saw(world.act(Action::Kill {
            hosts: one("n1"),
            unsynced: Default::default()
        })),
        ["n1: no process left, inputs are lost"]
    );
    world.run(Nanos::millis(10));
    let from = world.log.len();
    let lost = world.submit("n1", Op::Observe);
    world.run(Nanos::secs(1));
    assert_eq!(world.received(from)["n1>n2"] + world.received(from)["n2>n1"], 0);
    let from = world.log.len();
    assert_eq!(
        saw(world.act(Action::Start { hosts: one("n1") })),
        ["n1: its process handles inputs"]
    );
    world.run(Nanos::millis(200));
    assert_eq!(world.completed(lost), None);
    let found = world.applied(from, "n1", RECOVERED);
    assert_eq!((found[0].1, found[0].2), (2, 2), "two records, second incarnation");
    let of_n1 = |event: &WorldEvent| match event {
        WorldEvent::Started { host, .. } | WorldEvent::EventReported { host, .. } => *host == name("n1"),
        _ => false,
    };
    let first = world.log[from..].iter().find(|(_, event)| of_n1(event)).unwrap();
    let started = WorldEvent::Started {
        host: name("n1"),
        incarnation: 2,
    };
    assert_eq!(first.1, started);
    assert!(world.received(from)["n1>n2"] > 1);
}

#[test]
fn answers_follow_durable_records() {
    let mut seen = [false; 3];
    for kill_after in 0..60 {
        let mut world = TestWorld::ready(kill_after);
        let set = world.submit("n1", Op::Set { value: 7 });
        world.run(Nanos::micros(kill_after * 50));
        world
            .act(Action::Kill {
                hosts: one("n1"),
                unsynced: Default::default(),
            })
            .unwrap();
        world.run(Nanos::millis(1));
        let said = world.completed(set).is_some();
        let from = world.log.len();
        world.act(Action::Start { hosts: one("n1") }).unwrap();
        world.run(Nanos::millis(10));
        let records = world.applied(from, "n1", RECOVERED)[0].1;
        assert!(
            !said || records == 2,
            "killed after {kill_after}: said, and {records} on disk"
        );
        seen[usize::try_from(records).unwrap()] = true;
    }
    assert_eq!(
        seen, [true; 3],
        "none, some and all records survived in some of the kills"
    );
}

#[test]
fn a_compaction_replaces_all_records() {
    let mut world = TestWorld::ready(6);
    world.submit("n1", Op::Set { value: 7 });
    world.submit("n1", Op::Cas { from: None, to: 1 });
    world.run(Nanos::millis(50));
    world
        .act(Action::Kill {
            hosts: one("n1"),
            unsynced: Default::default(),
        })
        .unwrap();
    let from = world.log.len();
    world.act(Action::Start { hosts: one("n1") }).unwrap();
    world.run(Nanos::millis(10));
    assert_eq!(world.applied(from, "n1", RECOVERED)[0].1, 1);
}

#[test]
fn the_storage_reports_writes_and_replies_over_links() {
    let mut world = TestWorld::ready(7);
    world.submit("n1", Op::Write { value: 5 });
    world.run(Nanos::millis(50));
    world.submit("n2", Op::Write { value: 4 });
    world.run(Nanos::millis(50));
    let of_storage = |(_, event): &(Nanos, WorldEvent)| match event {
        WorldEvent::EventReported { host, what } if *host == name("storage") => Some(what.clone()),
        _ => None,
    };
    let said: Vec<UnsolicitedEvent> = world.log.iter().filter_map(of_storage).collect();
    assert!(
        matches!(
            said[..],
            [
                UnsolicitedEvent::Ready,
                UnsolicitedEvent::Stored { seq: 1, .. },
                UnsolicitedEvent::Rejected { value: 4, .. }
            ]
        ),
        "{said:?}"
    );
    assert_eq!(world.applied(0, "n1", STORE)[0].2, 1);
    assert_eq!(world.applied(0, "n2", STORE)[0].2, 0);
    let links = LinkSet::from(vec![link("n1>storage")]);
    world.act(Action::Block { links }).unwrap();
    world.submit("n1", Op::Write { value: 6 });
    world.run(Nanos::millis(50));
    assert_eq!(world.applied(0, "n1", STORE).len(), 1);
}

#[test]
fn a_storage_reply_does_not_reach_the_next_incarnation() {
    let mut world = TestWorld::ready(8);
    let shape = TrafficShape {
        delay: Nanos::secs(1),
        ..TrafficShape::default()
    };
    let links = LinkSet::from(vec![link("storage>n1")]);
    world.act(Action::Shape { links, shape }).unwrap();
    world.submit("n1", Op::Write { value: 5 });
    world.run(Nanos::millis(50));
    world
        .act(Action::Kill {
            hosts: one("n1"),
            unsynced: Default::default(),
        })
        .unwrap();
    world.act(Action::Start { hosts: one("n1") }).unwrap();
    world.run(Nanos::secs(3));
    assert!(world.applied(0, "n1", STORE).is_empty());
    world.submit("n1", Op::Write { value: 6 });
    world.run(Nanos::secs(3));
    assert_eq!(world.applied(0, "n1", STORE).len(), 1);
}

#[test]
fn shaped_links_lose_duplicate_and_corrupt_messages() {
    let mut world = TestWorld::ready(9);
    let shape = |loss_ppm, duplicate_ppm, corrupt_ppm| TrafficShape {
        loss_ppm,
        duplicate_ppm,
        corrupt_ppm,
        ..TrafficShape::default()
    };
    for (to, shape) in [
        ("n1>n2", shape(1_000_000, 0, 0)),
        ("n1>n3", shape(0, 1_000_000, 0)),
        ("n2>n1", shape(0, 0, 1_000_000)),
    ] {
        let links = LinkSet::from(vec![link(to)]);
        world.act(Action::Shape { links, shape }).unwrap();
    }
    let from = world.log.len();
    world.run(Nanos::secs(1));
    let received = world.received(from);
    assert_eq!((received["n1>n2"], received["n2>n1"]), (0, 0));
    assert!(received["n1>n3"] > 30, "{received:?}");
    assert!(world.applied(from, "n1", CORRUPT + 2).len() > 15);
}

#[test]
fn repeated_actions_have_no_effect() {
    let mut world = TestWorld::ready(10);
    let mut check = |action: Action, want: &str| assert_eq!(saw(world.act(action)), [want]);
    check(Action::Resume { hosts: one("n1") }, "n1: already running");
    check(Action::Start { hosts: one("n1") }, "n1: already running");
    check(Action::Pause { hosts: one("n1") }, "n1: stopped, inputs are held");
    check(Action::Pause { hosts: one("n1") }, "n1: stopped, inputs are held");
    check(
        Action::Kill {
            hosts: one("n1"),
            unsynced: Default::default(),
        },
        "n1: no process left, inputs are lost",
    );
    check(
        Action::Kill {
            hosts: one("n1"),
            unsynced: Default::default(),
        },
        "n1: already dead",
    );
    check(Action::Pause { hosts: one("n1") }, "n1: already dead");
    check(Action::Resume { hosts: one("n1") }, "n1: already dead");
    check(Action::Start { hosts: one("n1") }, "n1: its process handles inputs");
    check(
        Action::Block {
            links: vec![link("n1>n2")].into(),
        },
        "n1>n2: probe dropped",
    );
    check(
        Action::Block {
            links: vec![link("n1>n2")].into(),
        },
        "n1>n2: probe dropped",
    );
}

#[test]
fn an_invalid_action_is_an_error_without_effect() {
    let mut world = TestWorld::ready(11);
    for (action, want) in [
        (
            Action::Kill {
                hosts: vec![name("n1"), name("storage")],
                unsynced: Default::default(),
            },
            "kill storage: the storage has no disk and would forget its writes",
        ),
        (
            Action::Pause {
                hosts: vec![name("n1"), name("n7")],
            },
            "pause n7: there is no such host",
        ),
        (
            Action::Block {
                links: vec![link("n1>n2"), link("n7>n1")].into(),
            },
            "block n7>n1: there is no host n7",
        ),
        (
            Action::Unblock {
                links: vec![link("n1>n1")].into(),
            },
            "unblock n1>n1: a host has no link to itself",
        ),
    ] {
        assert_eq!(world.act(action).unwrap_err(), want);
    }
    let from = world.log.len();
    world.run(Nanos::secs(1));
    assert!(world.received(from).values().all(|&n| n > 15));
}

#[test]
fn verification_detects_actions_without_effect() {
    let cases = [
        (
            FaultBypass(FaultKind::Partition),
            Action::Block {
                links: vec![link("n1>n2")].into(),
            },
            "block n1>n2: a probe was not dropped",
        ),
        (
            FaultBypass(FaultKind::Kill),
            Action::Kill {
                hosts: one("n1"),
                unsynced: Default::default(),
            },
            "kill n1: its process is still there",
        ),
        (
            FaultBypass(FaultKind::Pause),
            Action::Pause { hosts: one("n1") },
            "pause n1: its process still handles inputs",
        ),
    ];
    for (bypass, action, want) in cases {
        let mut config = SimConfig::new(12, hosts(3));
        config.bypass = Some(bypass);
        let mut world = TestWorld::new(config);
        world.run(Nanos::millis(100));
        assert_eq!(world.act(action).unwrap_err(), want);
    }
}

#[test]
fn a_failed_start_is_reported_as_an_exit() {
    let mut all = hosts(2);
    all.push(HostSpec {
        name: name("n9"),
        role: HostRole::Member,
        accepts_operations: true,
    });
    let mut world = TestWorld::new(SimConfig::new(13, all));
    world.run(Nanos::millis(100));
    let exited = WorldEvent::Exited {
        host: name("n9"),
        how: "member: unknown host".to_string(),
        crash: true,
        success: false,
        error: None,
    };
    assert!(world.log.iter().any(|(_, event)| *event == exited));
    assert!(world.act(Action::Start { hosts: one("n9") }).is_ok());
}

#[test]
fn a_second_answer_is_reported_as_garbage() {
    let mut world = TestWorld::ready(14);
    let asked = world.submit("n1", Op::Resign);
    let refused = world.submit("storage", Op::Observe);
    world.run(Nanos::millis(10));
    let twice = |(_, event): &&(Nanos, WorldEvent)| matches!(event, WorldEvent::Completed { id, .. } if *id == asked);
    assert_eq!(world.log.iter().filter(twice).count(), 1);
    assert!(matches!(world.log.last().unwrap().1, WorldEvent::InvalidLine { .. }));
    assert!(matches!(world.completed(refused), Some(Outcome::Fail(_))));
}

#[test]
fn a_world_without_events_is_broken() {
    let mut world = TestWorld::new(SimConfig::new(15, vec![]));
    world.run(Nanos::secs(1));
    assert!(matches!(
        world.sim.poll(Nanos::MAX),
        Some((_, WorldEvent::EnvironmentFailed(_)))
    ));
}

fn run_with_faults(seed: u64) -> Vec<(Nanos, WorldEvent)> {
    let mut world = TestWorld::ready(seed);
    world.submit("n1", Op::Set { value: 1 });
    world
        .act(Action::Block {
            links: vec![link("n1>n2")].into(),
        })
        .unwrap();
    world.submit("n2", Op::Write { value: 2 });
    world
        .act(Action::Kill {
            hosts: one("n3"),
            unsynced: Default::default(),
        })
        .unwrap();
    world.act(Action::Pause { hosts: one("n2") }).unwrap();
    world.run(Nanos::millis(500));
    world.act(Action::Start { hosts: one("n3") }).unwrap();
    world.act(Action::Resume { hosts: one("n2") }).unwrap();
    world.run(Nanos::millis(500));
    world.log
}

#[test]
fn runs_with_the_same_seed_are_identical() {
    assert_eq!(run_with_faults(16), run_with_faults(16));
    assert_ne!(run_with_faults(16), run_with_faults(17));
}
