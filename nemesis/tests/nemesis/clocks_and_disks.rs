//! Tests of clock and disk faults: their random parameters, their descriptions, and the actions that heal them.
use crate::hosts::{clients, members, name, scripted};
use crate::rig::{Behaviour, Rig, plan};
use splitbrain_core::event::Kind;
use splitbrain_core::fault::{FaultKind, Target};
use splitbrain_core::script::ScheduledFault;
use splitbrain_core::{Action, Body, Disk, Nanos, Skew, SkewedClocks, UnsyncedWrites};
use std::collections::BTreeSet;

/// Runs the nemesis with one scripted fault at 5 s. The target is the leader n1. Returns the description of the fault
/// and all its actions in order.
fn actions(change: impl FnOnce(&mut ScheduledFault)) -> (String, Vec<Action>) {
    let mut plan = plan(&[]);
    let mut fault = scripted(5, FaultKind::Disk, None, Some(Target::Leader));
    change(&mut fault);
    plan.script = vec![fault];
    let rig = Rig::run(&plan, 1, &members(3), Behaviour::default());
    assert!(rig.is_clean());
    let steps = rig.log.iter().filter_map(|event| match (&event.body, event.kind) {
        (Body::Fault(step) | Body::Heal(step), Kind::Ok) => Some(step.clone()),
        _ => None,
    });
    let steps: Vec<_> = steps.collect();
    let what = steps[0].description.clone();
    (what, steps.into_iter().map(|step| step.action).collect())
}

#[test]
fn clock_faults_are_described_and_healed() {
    let hosts = || vec![name("n1")];
    let clock = |skew| Action::Clock { hosts: hosts(), skew };
    let kill = Action::Kill {
        hosts: hosts(),
        unsynced: UnsyncedWrites::Kept,
    };
    let start = Action::Start { hosts: hosts() };
    let check = |skew: Skew, what: &str, restarted: bool| {
        let (said, did) = actions(|fault| {
            fault.fault = FaultKind::Clock;
            fault.clock = Some(skew);
        });
        assert_eq!(said, format!("clock of n1 (leader): {what}"));
        let mut want = vec![clock(skew), clock(Skew::default())];
        if restarted {
            want.extend([kill.clone(), start.clone()]);
        }
        assert_eq!(did, want, "{what}");
    };
    let skew = |clocks, offset: &str, rate_ppm| Skew {
        clocks,
        offset: offset.parse().unwrap(),
        rate_ppm,
        ..Skew::default()
    };
    check(skew(SkewedClocks::Realtime, "1h", 1_000_000), "realtime +1h", false);
    check(skew(SkewedClocks::Realtime, "0s", 2_000_000), "realtime rate x2", false);
    check(skew(SkewedClocks::Monotonic, "-1h", 1_000_000), "monotonic -1h", false);
    check(skew(SkewedClocks::Both, "0s", 500_000), "rate x0.5", false);
    // The monotonic clock is ahead of the true time. To correct this clock, the nemesis must restart the processes.
    check(skew(SkewedClocks::Both, "1h", 1_000_000), "+1h", true);
    check(
        skew(SkewedClocks::Monotonic, "0s", 2_000_000),
        "monotonic rate x2",
        true,
    );
}

#[test]
fn disk_faults_are_described_and_healed() {
    let hosts = || vec![name("n1")];
    let bad = |disk| Action::Disk { hosts: hosts(), disk };
    let start = Action::Start { hosts: hosts() };
    let check = |disk: Disk, what: &str, started: bool| {
        let (said, did) = actions(|fault| fault.disk = Some(disk));
        assert_eq!(said, format!("disk of n1 (leader): {what}"));
        let mut want = vec![bad(disk), bad(Disk::default())];
        if started {
            want.push(start.clone());
        }
        assert_eq!(did, want, "{what}");
    };
    let sync_delay = Nanos::millis(200);
    let full = true;
    let sync_fail_ppm = 500_000;
    check(
        Disk {
            sync_delay,
            ..Disk::default()
        },
        "syncs take 200ms longer",
        false,
    );
    check(
        Disk {
            disk_full: full,
            ..Disk::default()
        },
        "full",
        true,
    );
    check(
        Disk {
            sync_fail_ppm,
            ..Disk::default()
        },
        "50% of syncs fail",
        true,
    );
    for (unsynced, words) in [
        (UnsyncedWrites::Lost, "unsynced writes lost"),
        (UnsyncedWrites::Torn, "the last write torn"),
    ] {
        let (said, did) = actions(|fault| fault.unsynced = Some(unsynced));
        assert_eq!(said, format!("power cut of n1 (leader): {words}"));
        let hosts = hosts();
        assert_eq!(did, [Action::Kill { hosts, unsynced }, start.clone()]);
    }
}

#[test]
fn a_healing_of_several_actions_continues_at_the_failed_one() {
    let mut plan = plan(&[]);
    let mut fault = scripted(5, FaultKind::Disk, None, None);
    fault.disk = Some(Disk {
        disk_full: true,
        ..Disk::default()
    });
    plan.script = vec![fault];
    let behaviour = Behaviour {
        second_heal_fails: true,
        ..Behaviour::default()
    };
    let rig = Rig::run(&plan, 1, &members(3), behaviour);
    assert!(rig.is_clean());
    let heals = rig.log.iter().filter_map(|event| match (&event.body, event.kind) {
        (Body::Heal(step), Kind::Ok | Kind::Fail) => Some((matches!(step.action, Action::Start { .. }), event.kind)),
        _ => None,
    });
    let want = [(false, Kind::Ok), (true, Kind::Fail), (true, Kind::Ok)];
    assert_eq!(heals.collect::<Vec<_>>(), want);
}

#[test]
fn skewed_hosts_are_queried_and_hosts_that_may_have_exited_are_not() {
    let aimed = |disk: Option<Disk>| {
        let mut plan = plan(&[]);
        let fault = if disk.is_some() {
            FaultKind::Disk
        } else {
            FaultKind::Clock
        };
        let mut first = scripted(5, fault, None, Some(Target::Host(name("n1"))));
        first.disk = disk;
        plan.script = vec![first, scripted(6, FaultKind::Partition, None, Some(Target::Leader))];
        let lines = Rig::run(&plan, 1, &members(3), Behaviour::default()).lines();
        let aim = lines.iter().find(|line| line.contains(" aim 2 ")).unwrap();
        aim.rsplit(' ').next().unwrap().to_string()
    };
    assert_eq!(aimed(None), "hit");
    let slow = Disk {
        sync_delay: Nanos::millis(100),
        ..Disk::default()
    };
    assert_eq!(aimed(Some(slow)), "hit");
    assert_eq!(
        aimed(Some(Disk {
            disk_full: true,
            ..slow
        })),
        "missed"
    );
}

#[test]
fn all_clock_and_disk_faults_are_drawn() {
    let mut seen = BTreeSet::new();
    for seed in 0..40 {
        let rig = Rig::run(
            &plan(&[FaultKind::Clock, FaultKind::Disk]),
            seed,
            &members(5),
            Behaviour::default(),
        );
        for event in &rig.log {
            let Body::Fault(step) = &event.body else { continue };
            seen.insert(match &step.action {
                Action::Clock { skew, .. } => {
                    skew.check_ranges().unwrap();
                    assert!(
                        !skew.is_none() && skew.offset.0.unsigned_abs() <= 3_600_000_000_000,
                        "{skew}"
                    );
                    let what = match skew {
                        Skew { strobe, .. } if *strobe > Nanos::ZERO => "strobe",
                        Skew { offset, .. } if offset.0 > 0 => "ahead",
                        Skew { offset, .. } if offset.0 < 0 => "behind",
                        Skew { rate_ppm, .. } if rate_ppm.abs_diff(Skew::NORMAL_RATE_PPM) > 50_000 => "gross drift",
                        _ => "fine drift",
                    };
                    format!("{what} {:?}", skew.clocks)
                }
                Action::Disk { disk, .. } => {
                    disk.check_ranges().unwrap();
                    let Disk {
                        disk_full: full,
                        sync_delay,
                        ..
                    } = *disk;
                    format!("full {full}, slow {}", sync_delay > Nanos::ZERO)
                }
                Action::Kill { unsynced, .. } => format!("{unsynced:?}"),
                other => panic!("{other:?}"),
            });
        }
    }
    // `SkewedClocks` has three values, and the nemesis generates five types of clock skew for each of these values. In
    // addition, the nemesis generates three types of disk fault and two types of power cut.
    assert_eq!(seen.len(), 5 * 3 + 3 + 2, "{seen:?}");
}

#[test]
fn disk_faults_hit_only_hosts_that_keep_state() {
    let mut struck = BTreeSet::new();
    for seed in 0..20 {
        let rig = Rig::run(&plan(&[FaultKind::Disk]), seed, &clients(3, 3), Behaviour::default());
        for event in &rig.log {
            if let Body::Fault(step) = &event.body {
                struck.extend(step.targets.iter().map(|host| host.to_string()));
            }
        }
    }
    assert!(struck.iter().map(String::as_str).eq(["s1", "s2", "s3"]), "{struck:?}");
}

#[test]
fn a_written_fault_stops_a_host_during_its_clock_fault_and_in_the_replay() {
    let steps = |script: Vec<ScheduledFault>| {
        let mut plan = plan(&[]);
        plan.script = script;
        let behaviour = Behaviour {
            stops_skewed_hosts: true,
            ..Behaviour::default()
        };
        let rig = Rig::run(&plan, 1, &members(3), behaviour);
        assert!(rig.is_clean());
        let steps = rig.log.iter().filter_map(|event| match (&event.body, event.kind) {
            (Body::Fault(step) | Body::Heal(step), Kind::Ok) => Some((step.kind, step.targets.clone())),
            _ => None,
        });
        let mut steps: Vec<_> = steps.collect();
        steps.dedup();
        (steps, rig.nemesis.into_script())
    };
    for kind in [FaultKind::Terminate, FaultKind::Kill, FaultKind::Pause] {
        for target in [Target::Leader, Target::Host(name("n1"))] {
            let mut clock = scripted(5, FaultKind::Clock, None, Some(Target::Leader));
            let mut stop = scripted(6, kind, None, Some(target.clone()));
            clock.lasting = Nanos::secs(2);
            stop.lasting = Nanos::secs(4);
            let (first, recorded) = steps(vec![clock, stop]);
            let expected = [FaultKind::Clock, kind, FaultKind::Clock].map(|kind| (kind, vec![name("n1")]));
            assert_eq!(first, expected, "{target}");
            assert_eq!(steps(recorded).0, expected, "{target}");
        }
    }
}
