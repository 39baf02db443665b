//! Tests the error messages for invalid plans. A plan is also invalid if its faults are not possible on the hosts.
use crate::hosts::{clients, members, name, scripted};
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Disk, Environment, HostRole, HostSpec, Nanos, Plan, Skew, TrafficShape, UnsyncedWrites};
use splitbrain_nemesis::Nemesis;

fn error(plan: &Plan, hosts: &[HostSpec]) -> String {
    Nemesis::new(plan, 1, hosts).err().expect("the plan is invalid")
}

fn check_script(
    hosts: &[HostSpec],
    fault: FaultKind,
    shape: Option<PartitionShape>,
    target: Option<Target>,
    want: &str,
) {
    let mut plan = Plan::new("raft", Environment::Sim);
    plan.script = vec![scripted(5, fault, shape, target)];
    assert_eq!(error(&plan, hosts), format!("script fault 1: {want}"));
}

#[test]
fn impossible_scripted_faults_are_refused() {
    use FaultKind::{Clock, Disk, Kill, Partition, Pause};
    let bare: Vec<HostSpec> = members(3).into_iter().filter(|h| h.role == HostRole::Member).collect();
    let storage = Some(Target::Host(name("storage")));
    check_script(
        &bare,
        Partition,
        Some(PartitionShape::LeaderFromStorage),
        None,
        "leader-from-storage needs a storage host and a member or candidate that writes to it",
    );
    check_script(
        &members(3),
        Partition,
        Some(PartitionShape::CandidatesFromServers),
        None,
        "candidates-from-servers needs servers and candidates on separate hosts; use isolate-one",
    );
    check_script(
        &members(2),
        Kill,
        None,
        Some(Target::Host(name("n7"))),
        "unknown host 'n7' in target host:n7: expected one of n1 n2 storage",
    );
    check_script(
        &members(3),
        Kill,
        None,
        storage.clone(),
        "kill of storage: the storage keeps its state only in memory; use a pause or a partition",
    );
    check_script(
        &members(3),
        Partition,
        Some(PartitionShape::Halves),
        storage.clone(),
        "halves of storage: not possible on a host with the role storage",
    );
    check_script(
        &members(3),
        Pause,
        None,
        Some(Target::Role(HostRole::Server)),
        "target role:server: no host has the role server",
    );
    check_script(
        &members(3),
        Partition,
        None,
        Some(Target::All),
        "isolate-one of target all leaves no host on the other side",
    );
    check_script(
        &members(3),
        Partition,
        Some(PartitionShape::MajoritiesRing),
        None,
        "majorities-ring needs 4 hosts besides the storage, found 3",
    );
    check_script(
        &clients(3, 2),
        Partition,
        Some(PartitionShape::LeaderFromServers),
        Some(Target::Host(name("s1"))),
        "leader-from-servers of s1: not possible on a host with the role server",
    );
    check_script(
        &members(2),
        Kill,
        None,
        Some(Target::Minority),
        "kill of target minority needs 3 hosts, found 2",
    );
    check_script(
        &members(3),
        Clock,
        None,
        storage.clone(),
        "clock of storage: the storage uses no clock; use a host that writes to it",
    );
    check_script(
        &members(3),
        Disk,
        None,
        storage,
        "disk of storage: the storage keeps its state only in memory",
    );
    check_script(
        &clients(3, 2),
        Disk,
        None,
        Some(Target::Role(HostRole::Candidate)),
        "disk of c1: a candidate keeps no state on its disk; use a server",
    );
    check_script(
        &members(3),
        Kill,
        Some(PartitionShape::Halves),
        None,
        "shape is not a key of a kill, only of a partition",
    );
}

#[test]
fn scripted_faults_after_the_end_or_with_foreign_keys_are_refused() {
    let mut plan = Plan::new("raft", Environment::Sim);
    plan.script = vec![scripted(30, FaultKind::Pause, None, None)];
    assert_eq!(
        error(&plan, &members(3)),
        "script fault 1: at = 30s is not before the time limit 30s"
    );
    plan.script[0].at = Nanos::secs(1);
    plan.script[0].packets = Some(TrafficShape::default());
    assert_eq!(
        error(&plan, &members(3)),
        "script fault 1: packets is not a key of a pause, only of a packet fault"
    );
}

#[test]
fn impossible_random_faults_are_refused() {
    let mut plan = Plan::new("raft", Environment::Sim);
    plan.faults.kinds = vec![FaultKind::Partition, FaultKind::Kill];
    plan.faults.shapes = vec![PartitionShape::IsolateOne, PartitionShape::LeaderFromServers];
    assert!(error(&plan, &members(3)).starts_with("leader-from-servers needs servers and candidates"));
    plan.faults.shapes.clear();
    plan.faults.targets = vec![Target::Leader, Target::Host(name("n9"))];
    let why = error(&plan, &members(3));
    assert!(
        why.starts_with("target host:n9 is not possible for any of the faults: "),
        "{why}"
    );
    assert!(why.contains("expected one of n1 n2 n3 storage"), "{why}");
    plan.faults.targets = vec![Target::Leader];
    let mute: Vec<HostSpec> = members(3)
        .into_iter()
        .map(|h| HostSpec {
            accepts_operations: false,
            ..h
        })
        .collect();
    assert!(error(&plan, &mute).contains("no host can report whether it leads"));
    plan.faults.every = Nanos::ZERO;
    assert!(error(&plan, &members(3)).starts_with("faults.every must be positive"));
}

#[test]
fn impossible_faults_are_not_drawn() {
    for hosts in [members(1), members(2), members(5), clients(3, 3), clients(1, 1)] {
        let mut plan = Plan::new("raft", Environment::Sim);
        plan.faults.kinds = vec![FaultKind::Kill, FaultKind::Pause, FaultKind::Packet];
        assert!(Nemesis::new(&plan, 1, &hosts).is_ok());
        plan.faults.kinds.push(FaultKind::Partition);
        // Even a single member can be separated from the storage.
        assert!(Nemesis::new(&plan, 1, &hosts).is_ok());
    }
}

#[test]
fn duplicate_kinds_and_shapes_without_partitions_are_refused() {
    let mut plan = Plan::new("raft", Environment::Sim);
    plan.faults.kinds = vec![FaultKind::Kill, FaultKind::Pause, FaultKind::Kill];
    assert_eq!(error(&plan, &members(3)), "faults.kinds contains kill twice");
    plan.faults.kinds = vec![FaultKind::Kill];
    plan.faults.shapes = vec![PartitionShape::Halves];
    let want = "faults.shapes needs partition in faults.kinds";
    assert_eq!(error(&plan, &members(3)), want);
    plan.faults.kinds.push(FaultKind::Partition);
    assert!(Nemesis::new(&plan, 1, &members(3)).is_ok());
}

#[test]
fn invalid_packet_faults_are_refused() {
    let clean = TrafficShape::default();
    let plan = |packets| {
        let mut plan = Plan::new("raft", Environment::Sim);
        plan.script = vec![ScheduledFault {
            packets: Some(packets),
            ..scripted(5, FaultKind::Packet, None, None)
        }];
        plan
    };
    let check = |packets: TrafficShape, want: &str| {
        let why = error(&plan(packets), &members(3));
        assert!(
            why.starts_with("script fault 1: ") && why.contains(want),
            "{want}: {why}"
        );
    };
    let delay = Nanos::secs(50);
    let over = 1_000_001;
    check(clean, "packets has no effect");
    check(
        TrafficShape {
            loss_ppm: over,
            ..clean
        },
        "packets.loss-ppm is 1000001",
    );
    check(
        TrafficShape {
            duplicate_ppm: over,
            ..clean
        },
        "packets.duplicate-ppm is",
    );
    check(
        TrafficShape {
            corrupt_ppm: over,
            ..clean
        },
        "packets.corrupt-ppm is",
    );
    check(
        TrafficShape {
            delay,
            reorder_ppm: over,
            ..clean
        },
        "packets.reorder-ppm is",
    );
    check(
        TrafficShape {
            reorder_ppm: 9,
            ..clean
        },
        "needs a packets.delay",
    );
    check(
        TrafficShape {
            max_bytes_per_second: 999,
            ..clean
        },
        "too low for heartbeats",
    );
    check(
        TrafficShape {
            jitter: Nanos::secs(1),
            ..clean
        },
        "is greater than packets.delay",
    );
    check(
        TrafficShape {
            delay,
            jitter: Nanos::secs(11),
            ..clean
        },
        "exceeds 60",
    );
    check(
        TrafficShape {
            delay: Nanos::MAX,
            ..clean
        },
        "exceeds 60",
    );
    for packets in [
        TrafficShape {
            loss_ppm: 1_000_000,
            ..clean
        },
        TrafficShape {
            max_bytes_per_second: 1_000,
            ..clean
        },
        TrafficShape {
            delay,
            jitter: Nanos::secs(10),
            ..clean
        },
    ] {
        assert!(Nemesis::new(&plan(packets), 1, &members(3)).is_ok());
    }
}

#[test]
fn invalid_clock_and_disk_faults_are_refused() {
    let check = |kind: FaultKind, change: fn(&mut ScheduledFault), want: &str| {
        let mut plan = Plan::new("raft", Environment::Sim);
        plan.script = vec![scripted(5, kind, None, None)];
        assert!(
            Nemesis::new(&plan, 1, &members(3)).is_ok(),
            "random parameters are valid"
        );
        change(&mut plan.script[0]);
        assert_eq!(error(&plan, &members(3)), format!("script fault 1: {want}"));
    };
    let clock = FaultKind::Clock;
    let disk = FaultKind::Disk;
    check(
        clock,
        |f| f.clock = Some(Skew::default()),
        "clock has no effect: set offset or rate-ppm",
    );
    check(
        clock,
        |f| {
            f.clock = Some(Skew {
                rate_ppm: 1,
                ..Skew::default()
            });
        },
        "invalid rate-ppm 1: expected 100000 to 10000000 (1000000 is the true rate)",
    );
    check(
        clock,
        |f| f.disk = Some(Disk::default()),
        "disk is not a key of a clock fault, only of a disk fault",
    );
    check(
        FaultKind::Kill,
        |f| f.unsynced = Some(UnsyncedWrites::Lost),
        "unsynced is not a key of a kill, only of a disk fault",
    );
    check(
        disk,
        |f| f.clock = Some(Skew::default()),
        "clock is not a key of a disk fault, only of a clock fault",
    );
    check(
        disk,
        |f| f.disk = Some(Disk::default()),
        "disk has no effect: set full, sync-delay or sync-fail-ppm",
    );
    check(
        disk,
        |f| {
            f.disk = Some(Disk {
                sync_fail_ppm: 1_000_001,
                ..Disk::default()
            });
        },
        "invalid sync-fail-ppm 1000001: the maximum is 1000000, every sync",
    );
    check(
        disk,
        |f| f.unsynced = Some(UnsyncedWrites::Kept),
        "unsynced = \"kept\" is a kill fault: use \"lost\" or \"torn\"",
    );
    check(
        disk,
        |f| {
            f.unsynced = Some(UnsyncedWrites::Torn);
            f.disk = Some(Disk {
                disk_full: true,
                ..Disk::default()
            });
        },
        "disk and unsynced exclude each other: use two faults",
    );
}

#[test]
fn named_hosts_that_a_shape_cannot_honour_are_refused() {
    let refusal = |entry: ScheduledFault| {
        let mut plan = Plan::new("raft", Environment::Sim);
        plan.script = vec![entry];
        error(&plan, &members(5))
    };
    for shape in [
        PartitionShape::SingleLink,
        PartitionShape::Halves,
        PartitionShape::MinorityMajority,
        PartitionShape::Bridge,
    ] {
        let mut entry = scripted(5, FaultKind::Partition, Some(shape), None);
        entry.hosts = ["n1", "n2", "n3"].map(name).to_vec();
        assert!(refusal(entry).contains("can take 2 of these hosts"), "{shape:?}");
    }
    let link = splitbrain_core::Link {
        src: name("n1"),
        dst: name("n9"),
    };
    let cut = scripted(5, FaultKind::Partition, None, None).with_cut([link]);
    assert!(refusal(cut).contains("unknown host 'n9' in cut"));
}
