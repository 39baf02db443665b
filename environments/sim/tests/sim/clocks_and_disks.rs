//! Tests of clock and disk faults in the simulator. The hosts run the test protocol of the module `heartbeat`.
use crate::heartbeat::{RECEIVED, RECOVERED, TestWorld, hosts, name};
use splitbrain_core::{
    Action, Disk, Name, Nanos, Op, Outcome, Proof, Skew, SkewedClocks, UnsyncedWrites, World, WorldEvent,
};
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_sim::SimConfig;

fn one(host: &str) -> Vec<Name> {
    vec![name(host)]
}

fn saw(result: Result<Vec<Proof>, String>) -> String {
    let proofs = result.unwrap();
    assert_eq!(proofs.len(), 1, "{proofs:?}");
    format!("{}: {}", proofs[0].host_or_link, proofs[0].observed)
}

fn skew(clocks: SkewedClocks, offset: &str, rate_ppm: u32) -> Skew {
    Skew {
        clocks,
        offset: offset.parse().unwrap(),
        rate_ppm,
        ..Skew::default()
    }
}

fn clock(skew: Skew) -> Action {
    Action::Clock { hosts: one("n1"), skew }
}

fn disk(disk: Disk) -> Action {
    Action::Disk { hosts: one("n1"), disk }
}

const FULL: Disk = Disk {
    disk_full: true,
    sync_delay: Nanos::ZERO,
    sync_fail_ppm: 0,
};

fn failing(sync_fail_ppm: u32) -> Disk {
    Disk {
        sync_fail_ppm,
        ..Disk::default()
    }
}

fn slow(ms: u64) -> Disk {
    Disk {
        sync_delay: Nanos::millis(ms),
        ..Disk::default()
    }
}

/// Runs the simulator for two seconds. Returns the number of heartbeats from n1 to n2, and the deviation of n1's clock
/// in nanoseconds.
fn two_seconds(world: &mut TestWorld) -> (usize, i64) {
    let from = world.log.len();
    world.run(Nanos::secs(2));
    let (at, _, told) = *world.applied(from, "n1", RECEIVED + 2).last().expect("n1 hears n2");
    (world.received(from)["n1>n2"], told as i64 - at.0 as i64)
}

const HOUR: i64 = 3_600_000_000_000;
/// Tolerance for the comparison of clocks, in nanoseconds.
const SOON: i64 = 1_000_000;

#[test]
fn a_protocol_reads_the_skewed_clock() {
    let mut world = TestWorld::ready(1);
    // The protocol sends one heartbeat every 50 ms.
    let (heartbeats, ahead) = two_seconds(&mut world);
    assert!(
        (38..=41).contains(&heartbeats) && ahead.abs() < SOON,
        "{heartbeats} {ahead}"
    );
    let proof = saw(world.act(clock(skew(SkewedClocks::Monotonic, "1h", 1_000_000))));
    assert_eq!(proof, "n1: realtime true, monotonic reads +1h");
    let (heartbeats, ahead) = two_seconds(&mut world);
    assert!(
        (38..=42).contains(&heartbeats) && (ahead - HOUR).abs() < SOON,
        "{heartbeats} {ahead}"
    );
    // The time for a protocol never decreases. If the clock is set back by one hour, the time for the protocol does not
    // change for one hour.
    assert_eq!(
        saw(world.act(clock(Skew::default()))),
        "n1: realtime true, monotonic true"
    );
    let (heartbeats, ahead) = two_seconds(&mut world);
    assert!(
        heartbeats <= 1 && ahead > HOUR - 3 * 1_000_000_000,
        "{heartbeats} {ahead}"
    );
    // A restarted process reads the correct time.
    let unsynced = UnsyncedWrites::Kept;
    let hosts = one("n1");
    world
        .act(Action::Kill {
            hosts: hosts.clone(),
            unsynced,
        })
        .unwrap();
    world.act(Action::Start { hosts }).unwrap();
    let (heartbeats, ahead) = two_seconds(&mut world);
    assert!(
        (37..=41).contains(&heartbeats) && ahead.abs() < SOON,
        "{heartbeats} {ahead}"
    );
}

#[test]
fn only_the_monotonic_clock_affects_timers() {
    let mut world = TestWorld::ready(2);
    let proof = saw(world.act(clock(skew(SkewedClocks::Both, "0s", 500_000))));
    assert_eq!(proof, "n1: realtime reads rate x0.5, monotonic reads rate x0.5");
    let (heartbeats, _) = two_seconds(&mut world);
    assert!((18..=21).contains(&heartbeats), "{heartbeats}");
    let proof = saw(world.act(clock(skew(SkewedClocks::Realtime, "-1h", 2_000_000))));
    assert_eq!(proof, "n1: realtime reads -1h rate x2, monotonic true");
    let (heartbeats, ahead) = two_seconds(&mut world);
    assert!(
        (38..=41).contains(&heartbeats) && ahead.abs() < SOON,
        "{heartbeats} {ahead}"
    );
}

#[test]
fn a_strobe_alternates_the_offset() {
    let mut world = TestWorld::ready(3);
    let strobe = Nanos::millis(700);
    let skew = Skew {
        strobe,
        ..skew(SkewedClocks::Monotonic, "200ms", 1_000_000)
    };
    assert_eq!(
        saw(world.act(clock(skew))),
        "n1: realtime true, monotonic reads +200ms every 700ms"
    );
    let from = world.log.len();
    world.run(Nanos::secs(3));
    let ahead = |(at, _, told): &(Nanos, u64, u64)| (*told as i64 - at.0 as i64 + 100_000_000) / 200_000_000;
    let turns: Vec<i64> = world.applied(from, "n1", RECEIVED + 2).iter().map(ahead).collect();
    let mut turns = turns;
    turns.dedup();
    assert_eq!(turns, [1, 0, 1, 0, 1], "the offset alternates");
}

#[test]
fn an_invalid_skew_is_an_error() {
    let mut world = TestWorld::ready(4);
    let why = world.act(clock(skew(SkewedClocks::Both, "0s", 1))).unwrap_err();
    assert!(why.contains("invalid rate-ppm 1: expected 100000 to 10000000"), "{why}");
    let hosts = one("n9");
    let skew = Skew::default();
    let why = world.act(Action::Clock { hosts, skew }).unwrap_err();
    assert_eq!(why, "skew the clocks of n9: there is no such host");
}

#[test]
fn a_full_disk_stalls_its_process_until_there_is_room() {
    let mut world = TestWorld::ready(5);
    assert_eq!(saw(world.act(disk(FULL))), "n1: a write failed with ENOSPC");
    // While the disk is full, the process can still send heartbeats, because a heartbeat writes no record.
    let (heartbeats, _) = two_seconds(&mut world);
    assert!(heartbeats > 30, "{heartbeats}");
    let set = world.submit("n1", Op::Set { value: 7 });
    world.run(Nanos::millis(10));
    let from = world.log.len();
    let refused = world.submit("n1", Op::Observe);
    world.run(Nanos::secs(2));
    let why = Outcome::Fail("the disk is full: nothing was done".to_string());
    assert_eq!(world.completed(refused), Some(&why));
    assert_eq!((world.completed(set), world.received(from)["n1>n2"]), (None, 0));
    assert!(world.applied(from, "n1", RECEIVED + 2).is_empty());
    let healed = world.sim.now();
    let proof = saw(world.act(disk(Disk::default())));
    assert_eq!(proof, "n1: a write and a sync succeeded");
    world.run(Nanos::secs(1));
    assert!(matches!(world.completed(set), Some(Outcome::Ok(_))));
    let received = world.applied(from, "n1", RECEIVED + 2);
    assert!(received.len() > 50, "it handles the queued messages");
    // While the disk was full, the process handled no messages.
    assert!(received.iter().all(|(_, _, told)| *told > healed.0), "{received:?}");
}

#[test]
fn a_kill_loses_records_that_wait_for_room() {
    let mut world = TestWorld::ready(5);
    world.act(disk(FULL)).unwrap();
    world.submit("n1", Op::Set { value: 7 });
    world.run(Nanos::millis(10));
    let hosts = one("n1");
    let cut = Action::Kill {
        hosts: hosts.clone(),
        unsynced: UnsyncedWrites::Lost,
    };
    assert_eq!(
        saw(world.act(cut)),
        "n1: 2 of 2 unsynced records were lost, no process left"
    );
    world.act(disk(Disk::default())).unwrap();
    let from = world.log.len();
    world.act(Action::Start { hosts }).unwrap();
    world.run(Nanos::millis(10));
    assert_eq!(world.applied(from, "n1", RECOVERED)[0].1, 0);
}

#[test]
fn a_slow_disk_stalls_its_process() {
    let mut world = TestWorld::ready(6);
    let proof = saw(world.act(disk(slow(200))));
    assert!(proof.starts_with("n1: a sync took 20"), "{proof}");
    let set = world.submit("n1", Op::Set { value: 7 });
    let look = world.submit("n1", Op::Observe);
    world.run(Nanos::millis(199));
    assert_eq!((world.completed(set), world.completed(look)), (None, None));
    world.run(Nanos::millis(10));
    assert!(world.completed(set).is_some() && world.completed(look).is_some());
}

#[test]
fn a_failing_sync_ends_its_process_and_keeps_synced_records() {
    let mut kept = [0; 3];
    for seed in 0..30 {
        let mut world = TestWorld::ready(seed);
        world.submit("n1", Op::Set { value: 1 });
        world.run(Nanos::millis(10));
        let proof = saw(world.act(disk(failing(1_000_000))));
        assert_eq!(proof, "n1: sync 1 failed");
        let set = world.submit("n1", Op::Set { value: 7 });
        world.run(Nanos::millis(10));
        assert_eq!(world.completed(set), None);
        let ended = world.log.iter().any(|(_, event)| {
            *event
                == WorldEvent::Exited {
                    host: name("n1"),
                    how: "member: fdatasync: input/output error".to_string(),
                    crash: true,
                    success: false,
                    error: None,
                }
        });
        assert!(ended, "seed {seed}");
        world.act(disk(Disk::default())).unwrap();
        let from = world.log.len();
        world.act(Action::Start { hosts: one("n1") }).unwrap();
        world.run(Nanos::millis(10));
        // Number of durable records: two records of the first request, and up to two records of the second request.
        kept[world.applied(from, "n1", RECOVERED)[0].1 as usize - 2] += 1;
    }
    assert!(kept.iter().all(|n| *n > 0), "{kept:?}");
}

#[test]
fn a_power_cut_interrupts_the_next_write() {
    let mut kept = [0; 3];
    for seed in 0..40 {
        let unsynced = if seed % 2 == 0 {
            UnsyncedWrites::Lost
        } else {
            UnsyncedWrites::Torn
        };
        let mut world = TestWorld::ready(seed);
        world.submit("n1", Op::Set { value: 1 });
        // One third of the power cuts start during the write, and the others start before the write.
        if seed % 3 == 0 {
            world.run(Nanos::micros(500));
        }
        let hosts = one("n1");
        let cut = Action::Kill {
            hosts: hosts.clone(),
            unsynced,
        };
        let proof = saw(world.act(cut));
        let lost = match unsynced {
            UnsyncedWrites::Torn => ["n1: 1 of 2", "n1: 2 of 2"]
                .iter()
                .any(|start| proof.starts_with(start)),
            _ => proof.starts_with("n1: 2 of 2"),
        };
        let late = proof == "n1: nothing was unsynced, no process left";
        let end = proof.ends_with(" unsynced records were lost, no process left");
        assert!(late || (lost && end), "seed {seed}: {proof}");
        let from = world.log.len();
        world.act(Action::Start { hosts }).unwrap();
        world.run(Nanos::millis(10));
        let found = world.applied(from, "n1", RECOVERED)[0].1;
        assert!(
            found == 0 || unsynced == UnsyncedWrites::Torn || late,
            "seed {seed}: {found}"
        );
        kept[found as usize] += 1;
    }
    assert!(kept[0] > 10 && kept[1] > 3, "{kept:?}");
}

#[test]
fn a_power_cut_affects_an_idle_host() {
    let mut world = TestWorld::ready(8);
    let cut = |host: &str| Action::Kill {
        hosts: one(host),
        unsynced: UnsyncedWrites::Torn,
    };
    let before = world.log.last().unwrap().0;
    let proof = saw(world.act(cut("n1")));
    assert_eq!(proof, "n1: nothing was unsynced, no process left");
    let took = world.log.last().unwrap().0 - before;
    assert!(took > Nanos::millis(290) && took < Nanos::millis(410), "{took}");
    assert_eq!(saw(world.act(cut("n1"))), "n1: already dead");
    let why = world.act(cut("storage")).unwrap_err();
    assert!(why.contains("the storage has no disk"), "{why}");
    let hosts = one("storage");
    let why = world.act(Action::Disk { hosts, disk: FULL }).unwrap_err();
    assert!(why.contains("the storage has no disk"), "{why}");
}

#[test]
fn verification_detects_faults_without_effect() {
    let bypassed = |bypass, action: Action| {
        let mut config = SimConfig::new(9, hosts(3));
        config.bypass = Some(bypass);
        let mut world = TestWorld::new(config);
        world.run(Nanos::millis(100));
        world.act(action).unwrap_err()
    };
    let hour = "1h";
    let strobe = Nanos::millis(100);
    for action in [
        clock(skew(SkewedClocks::Realtime, hour, 1_000_000)),
        clock(skew(SkewedClocks::Monotonic, "0s", 1_100_000)),
        clock(Skew {
            strobe,
            ..skew(SkewedClocks::Both, hour, 1_000_000)
        }),
    ] {
        let why = bypassed(FaultBypass(FaultKind::Clock), action);
        assert!(why.starts_with("skew the clocks of n1: a clock "), "{why}");
    }
    let unsynced = UnsyncedWrites::Lost;
    let hosts = one("n1");
    for (action, want) in [
        (disk(FULL), "break the disk of n1: a write succeeded"),
        (disk(slow(100)), "and not 100.000ms"),
        (disk(failing(500_000)), "break the disk of n1: none of 512 syncs failed"),
        (Action::Kill { hosts, unsynced }, "kill n1: its process is still there"),
    ] {
        let why = bypassed(FaultBypass(FaultKind::Disk), action);
        assert!(why.ends_with(want), "{why}");
    }
}
