//! Tests each kind of action and its effect on the test candidates.
use crate::Case;
use crate::rig::{Rig, config, host, link, toys};
use splitbrain_core::{Action, LinkSet, Nanos, Op, TrafficShape, UnsolicitedEvent, World, WorldEvent};
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_live::LiveWorld;
use splitbrain_live::local::LocalCluster;
use std::sync::Arc;
use std::time::Instant;

pub const ALL: &[Case] = &[
    ("hosts_answer_and_hear_each_other", hosts_answer_and_hear_each_other),
    ("six_hosts_are_up_soon", six_hosts_are_up_soon),
    ("a_block_is_one_way_and_heals", a_block_is_one_way_and_heals),
    ("twenty_links_are_proven_fast", twenty_links_are_proven_fast),
    ("a_shape_delays_and_loses", a_shape_delays_and_loses),
    (
        "kill_is_proven_and_start_begins_a_new_life",
        kill_is_proven_and_start_begins_a_new_life,
    ),
    ("kill_finds_what_hides", kill_finds_what_hides),
    ("pause_stops_and_resume_continues", pause_stops_and_resume_continues),
    ("a_full_pipe_holds_nobody_up", a_full_pipe_holds_nobody_up),
    ("garbage_is_reported_and_bounded", garbage_is_reported_and_bounded),
    ("a_flood_is_not_everybodys", a_flood_is_not_everybodys),
    ("an_end_of_its_own_is_told", an_end_of_its_own_is_told),
    ("sabotage_is_noticed", sabotage_is_noticed),
    (
        "a_shape_that_does_nothing_is_noticed",
        a_shape_that_does_nothing_is_noticed,
    ),
];

fn hosts_answer_and_hear_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let site = Arc::new(LocalCluster::create(config(dir.path(), 3)).expect("make the hosts"));
    let processes = toys(&*site);
    let mut rig = Rig::of(LiveWorld::start(site.clone(), processes).expect("start the toys"), dir);
    rig.all_answer_and_hear_each_other();
    // The sandbox checks the switch several times per second, and logs a message only if a check finds a problem.
    let until = rig.world.now() + Nanos::millis(600);
    while rig.world.poll(until).is_some() {}
    let log = rig.world.dir().join("logs/sandbox.log");
    assert_eq!(std::fs::read_to_string(log).expect("a log"), "");
}

fn six_hosts_are_up_soon() {
    let dir = tempfile::tempdir().unwrap();
    let start = Instant::now();
    let site = LocalCluster::create(config(dir.path(), 6)).expect("make the hosts");
    let made = start.elapsed();
    let processes = toys(&site);
    let world = LiveWorld::start(Arc::new(site), processes).expect("start the toys");
    let rig = Rig::of(world, dir);
    println!("  hosts made in {made:?}, all ready in {:?}", start.elapsed());
    let end = Instant::now();
    drop(rig);
    println!("  ended in {:?}", end.elapsed());
}

fn a_block_is_one_way_and_heals() {
    let mut rig = Rig::new(None);
    let proofs = rig.done(Action::Block {
        links: vec![link(1, 2)].into(),
    });
    assert_eq!(proofs.len(), 1);
    assert_eq!(
        (proofs[0].host_or_link.as_str(), proofs[0].observed.as_str()),
        ("n1>n2", "probe dropped by the switch")
    );
    rig.deaf(2, 1, 3);
    rig.hears(1, 2);
    // A link may be blocked twice without an error. One unblock action opens the link again.
    rig.done(Action::Block {
        links: vec![link(1, 2)].into(),
    });
    let proofs = rig.done(Action::Unblock {
        links: vec![link(1, 2)].into(),
    });
    assert_eq!(proofs[0].observed, "probe arrived");
    rig.hears(2, 1);
}

fn twenty_links_are_proven_fast() {
    let dir = tempfile::tempdir().unwrap();
    let site = LocalCluster::create(config(dir.path(), 5)).expect("make the hosts");
    let processes = toys(&site);
    let mut rig = Rig::of(
        LiveWorld::start(Arc::new(site), processes).expect("start the toys"),
        dir,
    );
    let pairs = (1..=5).flat_map(|src| (1..=5).filter(move |dst| *dst != src).map(move |dst| link(src, dst)));
    let links: LinkSet = pairs.collect();
    for _ in 0..3 {
        let start = Instant::now();
        assert_eq!(rig.done(Action::Block { links: links.clone() }).len(), 20);
        let blocked = start.elapsed();
        assert_eq!(rig.done(Action::Unblock { links: links.clone() }).len(), 20);
        println!("  20 links blocked in {blocked:?}, both in {:?}", start.elapsed());
        let start = Instant::now();
        let shape = TrafficShape {
            loss_ppm: 10_000,
            duplicate_ppm: 10_000,
            corrupt_ppm: 20_000,
            ..TrafficShape::default()
        };
        let links = links.clone();
        rig.done(Action::Shape {
            links: links.clone(),
            shape,
        });
        let shaped = start.elapsed();
        let shape = TrafficShape::default();
        rig.done(Action::Shape { links, shape });
        println!(
            "  20 links shaped in {shaped:?}, healed in {:?}",
            start.elapsed() - shaped
        );
    }
}

fn a_shape_delays_and_loses() {
    let mut rig = Rig::new(None);
    let links = LinkSet::from(vec![link(1, 2), link(2, 1)]);
    let delay = TrafficShape {
        delay: Nanos::millis(30),
        jitter: Nanos::millis(5),
        ..TrafficShape::default()
    };
    let proofs = rig.done(Action::Shape {
        links: links.clone(),
        shape: delay,
    });
    assert!(
        proofs
            .iter()
            .all(|proof| proof.observed.starts_with("probe arrived after ")),
        "{proofs:?}"
    );
    // A blocked link gets a delay and stays blocked. After the unblock action, the delay applies.
    rig.done(Action::Block {
        links: vec![link(1, 2)].into(),
    });
    let proofs = rig.done(Action::Shape {
        links: links.clone(),
        shape: delay,
    });
    assert!(proofs[0].observed.starts_with("probe dropped"), "{proofs:?}");
    let proofs = rig.done(Action::Unblock {
        links: vec![link(1, 2)].into(),
    });
    assert!(proofs[0].observed.starts_with("probe arrived after "), "{proofs:?}");
    let loss = TrafficShape {
        loss_ppm: 1_000_000,
        ..TrafficShape::default()
    };
    let proofs = rig.done(Action::Shape {
        links: links.clone(),
        shape: loss,
    });
    assert!(
        proofs.iter().all(|proof| {
            let words: Vec<&str> = proof.observed.split(", ").nth(1).unwrap().split(' ').collect();
            words[0] == words[2] && proof.observed.ends_with("packets lost, shape read back")
        }),
        "{proofs:?}"
    );
    rig.deaf(2, 1, 3);
    let half = TrafficShape {
        loss_ppm: 500_000,
        duplicate_ppm: 500_000,
        reorder_ppm: 100_000,
        corrupt_ppm: 100_000,
        ..delay
    };
    let proofs = rig.done(Action::Shape {
        links: links.clone(),
        shape: half,
    });
    for effect in ["lost", "duplicated", "corrupted", "reordered"] {
        let shown = |proof: &splitbrain_core::Proof| proof.observed.contains(&format!("packets {effect}"));
        assert!(proofs.iter().all(shown), "{effect}: {proofs:?}");
    }
    let slow = TrafficShape {
        max_bytes_per_second: 20_000,
        ..TrafficShape::default()
    };
    let proofs = rig.done(Action::Shape {
        links: links.clone(),
        shape: slow,
    });
    assert!(
        proofs.iter().all(|proof| proof.observed.contains("bytes took")),
        "{proofs:?}"
    );
    let proofs = rig.done(Action::Shape {
        links,
        shape: TrafficShape::default(),
    });
    let clean = "probe arrived, shape read back clean";
    assert!(proofs.iter().all(|proof| proof.observed == clean), "{proofs:?}");
    rig.hears(2, 1);
}

fn kill_is_proven_and_start_begins_a_new_life() {
    let mut rig = Rig::new(None);
    let both = vec![host(2), host(3)];
    let proofs = rig.done(Action::Kill {
        hosts: both.clone(),
        unsynced: Default::default(),
    });
    assert_eq!(proofs.len(), 2);
    for (proof, at) in proofs.iter().zip(["n2", "n3"]) {
        assert_eq!(proof.host_or_link, at);
        assert!(proof.observed.contains("ended by signal 9"), "{proof:?}");
    }
    let proofs = rig.done(Action::Kill {
        hosts: vec![host(2)],
        unsynced: Default::default(),
    });
    assert_eq!(proofs[0].observed, "already dead");
    assert_eq!(
        rig.done(Action::Resume { hosts: vec![host(2)] })[0].observed,
        "already dead"
    );
    rig.submit(2, Op::Observe);
    let proofs = rig.done(Action::Start { hosts: both });
    assert!(
        proofs.iter().all(|proof| proof.observed.contains("started")),
        "{proofs:?}"
    );
    for n in [2, 3] {
        rig.started(n, 2);
        rig.ready(n);
    }
    rig.hears(1, 2);
    rig.hears(2, 1);
    assert_eq!(
        rig.done(Action::Start { hosts: vec![host(2)] })[0].observed,
        "already running"
    );
    let exits = rig
        .seen
        .iter()
        .filter(|happening| matches!(happening, WorldEvent::Exited { .. }));
    assert_eq!(exits.count(), 0, "what was killed did not exit: {:?}", rig.seen);
}

fn kill_finds_what_hides() {
    let mut rig = Rig::new(None);
    rig.ask(1, Op::Read);
    rig.ask(1, Op::Read);
    let paused = rig.done(Action::Pause { hosts: vec![host(1)] });
    assert!(
        paused[0].observed.contains("2 child processes stopped too"),
        "{paused:?}"
    );
    let injection = Box::new(Action::Pause { hosts: vec![host(1)] });
    rig.done(Action::Verify { injection });
    let proofs = rig.done(Action::Kill {
        hosts: vec![host(1)],
        unsynced: Default::default(),
    });
    assert!(proofs[0].observed.contains("2 child processes ended too"), "{proofs:?}");
    rig.done(Action::Start { hosts: vec![host(1)] });
    rig.started(1, 2);
}

fn pause_stops_and_resume_continues() {
    let mut rig = Rig::new(None);
    let hosts = vec![host(1), host(2)];
    let proofs = rig.done(Action::Pause { hosts: hosts.clone() });
    assert!(
        proofs
            .iter()
            .all(|proof| proof.observed.contains("stopped by signal 19")),
        "{proofs:?}"
    );
    rig.done(Action::Pause { hosts: hosts.clone() });
    rig.done(Action::Resume { hosts: vec![host(2)] });
    let asked = rig.submit(1, Op::Observe);
    rig.deaf(3, 1, 2);
    let answered = |happening: &WorldEvent| matches!(happening, WorldEvent::Completed { id, .. } if *id == asked);
    assert!(!rig.seen.iter().any(answered));
    let proofs = rig.done(Action::Resume { hosts: hosts.clone() });
    assert!(proofs[0].observed.contains("continued by signal 18"), "{proofs:?}");
    assert!(proofs[1].observed.contains("was running already"), "{proofs:?}");
    rig.until("the answer after the pause", |happening| {
        answered(happening).then_some(())
    });
    rig.hears(3, 1);
    rig.done(Action::Resume { hosts: hosts.clone() });
    rig.done(Action::Pause { hosts: hosts.clone() });
    let proofs = rig.done(Action::Kill {
        hosts: hosts.clone(),
        unsynced: Default::default(),
    });
    assert!(
        proofs.iter().all(|proof| proof.observed.contains("signal 9")),
        "{proofs:?}"
    );
    rig.done(Action::Start { hosts });
    rig.started(1, 2);
    rig.ready(1);
    rig.hears(3, 1);
}

fn a_full_pipe_holds_nobody_up() {
    let mut rig = Rig::new(None);
    rig.done(Action::Pause { hosts: vec![host(1)] });
    // The kernel's pipe of 64 KiB can store about 2,000 requests, so 20,000 requests fill the pipe.
    for _ in 0..20_000 {
        rig.submit(1, Op::Observe);
    }
    rig.ask(2, Op::Observe);
    rig.done(Action::Kill {
        hosts: vec![host(1)],
        unsynced: Default::default(),
    });
    rig.done(Action::Start { hosts: vec![host(1)] });
    rig.started(1, 2);
    rig.ready(1);
    rig.ask(1, Op::Observe);
}

fn garbage_is_reported_and_bounded() {
    let mut rig = Rig::new(None);
    rig.submit(1, Op::Campaign);
    let what = rig.until("garbage", |happening| match happening {
        WorldEvent::InvalidLine { host: at, what } => (*at == host(1)).then(|| what.clone()),
        _ => None,
    });
    assert!(what.contains("all hail"), "{what}");
    rig.ask(
        1,
        Op::Cas {
            from: None,
            to: 10 << 20,
        },
    );
    let what = rig.until("a long line", |happening| match happening {
        WorldEvent::InvalidLine { what, .. } => Some(what.clone()),
        _ => None,
    });
    assert!(
        what.starts_with("a line has more than 65536 bytes") && what.len() < 400,
        "{what}"
    );
    for _ in 0..50 {
        rig.submit(1, Op::Campaign);
    }
    rig.ask(1, Op::Observe);
    let garbage = rig
        .seen
        .iter()
        .filter(|happening| matches!(happening, WorldEvent::InvalidLine { .. }));
    assert_eq!(garbage.count(), 8);
}

fn a_flood_is_not_everybodys() {
    let mut rig = Rig::new(None);
    // 15,000 lines are more than the event queue and the pipe can store, but fewer than the limit per second.
    rig.submit(1, Op::Set { value: 15_000 });
    rig.done(Action::Block {
        links: vec![link(2, 3)].into(),
    });
    rig.ask(2, Op::Observe);
    // The test does not read events yet, so the output of the host fills the runner's event queue and then the pipe.
    // The whole output must still arrive before the processes are restarted.
    let hosts = vec![host(1)];
    rig.world.start_action(
        1_000_001,
        &Action::Kill {
            hosts: hosts.clone(),
            unsynced: Default::default(),
        },
    );
    rig.world.start_action(1_000_002, &Action::Start { hosts });
    rig.started(1, 2);
    rig.seen.clear();
    rig.ready(1);
    rig.ask(1, Op::Observe);
    let old = |happening: &&WorldEvent| match happening {
        WorldEvent::EventReported { what, .. } => matches!(what, UnsolicitedEvent::Applied { .. }),
        _ => false,
    };
    assert_eq!(rig.seen.iter().filter(old).count(), 0, "output of an old incarnation");
}

fn an_end_of_its_own_is_told() {
    let mut rig = Rig::new(None);
    rig.submit(1, Op::Resign);
    let how = rig.exited(1);
    assert_eq!(how, "toy: exit status 3: toy is ready | cannot go on");
    rig.ask(2, Op::Observe);
    assert_eq!(
        rig.done(Action::Kill {
            hosts: vec![host(1)],
            unsynced: Default::default()
        })[0]
            .observed,
        "already dead"
    );
    rig.done(Action::Start { hosts: vec![host(1)] });
    rig.started(1, 2);
    rig.ready(1);
    // The exit report contains only log lines that were written after the last restart.
    rig.submit(1, Op::Resign);
    assert_eq!(rig.exited(1), "toy: exit status 3: toy is ready | cannot go on");
}

fn sabotage_is_noticed() {
    let mut rig = Rig::new(Some(FaultBypass(FaultKind::Partition)));
    let error = rig
        .act(Action::Block {
            links: vec![link(1, 2)].into(),
        })
        .unwrap_err();
    assert!(
        error.contains("n1>n2: a probe arrived although the link is blocked"),
        "{error}"
    );
    let mut rig = Rig::new(Some(FaultBypass(FaultKind::Kill)));
    let error = rig
        .act(Action::Kill {
            hosts: vec![host(1)],
            unsynced: Default::default(),
        })
        .unwrap_err();
    assert!(error.contains("still running after SIGKILL: toy on n1"), "{error}");
    let mut rig = Rig::new(Some(FaultBypass(FaultKind::Pause)));
    let error = rig.act(Action::Pause { hosts: vec![host(1)] }).unwrap_err();
    assert!(error.contains("not stopped after SIGSTOP: toy on n1"), "{error}");
}

/// Tests that the verification fails if a link fault has no effect. In this test, the switch stores the link fault but
/// does not apply the fault to frames.
fn a_shape_that_does_nothing_is_noticed() {
    let mut rig = Rig::new(Some(FaultBypass(FaultKind::Packet)));
    let clean = TrafficShape::default();
    let ppm = 100_000;
    let delay = Nanos::millis(50);
    for (shape, want) in [
        (TrafficShape { delay, ..clean }, "the delay must be at least"),
        (TrafficShape { loss_ppm: ppm, ..clean }, "none was lost"),
        (
            TrafficShape {
                corrupt_ppm: ppm,
                ..clean
            },
            "none was corrupted",
        ),
        (
            TrafficShape {
                duplicate_ppm: ppm,
                ..clean
            },
            "none was sent twice",
        ),
        (
            TrafficShape {
                max_bytes_per_second: 8_000,
                ..clean
            },
            "at 8000 B/s",
        ),
        (
            TrafficShape {
                delay,
                reorder_ppm: ppm,
                ..clean
            },
            "none was delayed, none was sent without the delay",
        ),
    ] {
        let links = LinkSet::from(vec![link(1, 2), link(2, 3)]);
        let error = rig.act(Action::Shape { links, shape }).unwrap_err();
        assert!(error.contains("n1>n2: ") && error.contains(want), "{want}: {error}");
    }
    rig.done(Action::Shape {
        links: vec![link(1, 2)].into(),
        shape: clean,
    });
}
