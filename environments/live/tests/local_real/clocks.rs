//! Tests clock faults of local hosts with the clock readings of test candidates.
use crate::Case;
use crate::rig::{Rig, config, host, toys};
use splitbrain_core::environment::ClockFaultScope;
use splitbrain_core::{Action, Answer, ClockOffset, Op, Skew, SkewedClocks};
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_live::LiveWorld;
use splitbrain_live::local::{LocalCluster, LocalConfig};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

pub const ALL: &[Case] = &[
    (
        "a_skew_moves_one_host_and_is_undone",
        a_skew_moves_one_host_and_is_undone,
    ),
    (
        "what_starts_later_reads_the_same_clock",
        what_starts_later_reads_the_same_clock,
    ),
    (
        "a_skew_that_does_nothing_is_noticed",
        a_skew_that_does_nothing_is_noticed,
    ),
    ("this_machines_clock_is_not_touched", this_machines_clock_is_not_touched),
];

const HOUR: i64 = 3_600_000;

fn skewed(n: usize, clocks: SkewedClocks, ms: i64) -> Action {
    let skew = Skew {
        clocks,
        offset: ClockOffset(ms * 1_000_000),
        ..Skew::default()
    };
    Action::Clock {
        hosts: vec![host(n)],
        skew,
    }
}

fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    i64::try_from(now.as_millis()).expect("not so late")
}

/// Asserts that a candidate's time of day differs from the true time by `ms` milliseconds.
fn off_by(rig: &mut Rig, n: usize, ms: i64) {
    let before = now();
    let answer = rig.ask(n, Op::Get);
    let after = now();
    let Answer::Value(Some(read)) = answer else {
        panic!("not a time: {answer:?}");
    };
    let read = read as i64 - ms;
    assert!(
        (before..=after).contains(&read),
        "{} reads {}",
        host(n),
        read - before + ms
    );
}

fn a_skew_moves_one_host_and_is_undone() {
    let mut rig = Rig::new(None);
    for ms in [HOUR, -HOUR] {
        let proofs = rig.done(skewed(1, SkewedClocks::Realtime, ms));
        assert_eq!(proofs.len(), 1, "{proofs:?}");
        let sign = if ms < 0 { '-' } else { '+' };
        let saw = &proofs[0].observed;
        assert!(
            saw.contains(&format!("realtime reads {sign}1h, monotonic correct, stopped ")),
            "{saw}"
        );
        assert!(
            saw.starts_with("toy (pid ") && proofs[0].host_or_link == "n1",
            "{proofs:?}"
        );
        off_by(&mut rig, 1, ms);
        off_by(&mut rig, 2, 0);
    }
    let proofs = rig.done(skewed(1, SkewedClocks::Monotonic, HOUR));
    assert!(
        proofs[0].observed.contains("realtime correct, monotonic reads +1h"),
        "{proofs:?}"
    );
    off_by(&mut rig, 1, 0);
    let hosts = vec![host(1), host(2)];
    let proofs = rig.done(Action::Clock {
        hosts,
        skew: Skew::default(),
    });
    let saw: Vec<_> = proofs
        .iter()
        .map(|proof| {
            (
                proof.host_or_link.as_str(),
                proof.observed.contains("its vDSO is restored"),
            )
        })
        .collect();
    assert_eq!(saw, [("n1", true), ("n2", false)], "{proofs:?}");
    off_by(&mut rig, 1, 0);
}

fn what_starts_later_reads_the_same_clock() {
    let mut rig = Rig::new(None);
    rig.done(skewed(2, SkewedClocks::Realtime, HOUR));
    rig.done(Action::Kill {
        hosts: vec![host(2)],
        unsynced: Default::default(),
    });
    rig.done(Action::Start { hosts: vec![host(2)] });
    rig.started(2, 2);
    rig.ready(2);
    off_by(&mut rig, 2, HOUR);
    // No process runs when the clocks are restored. Processes that start later read the true time.
    rig.done(Action::Kill {
        hosts: vec![host(2)],
        unsynced: Default::default(),
    });
    let hosts = vec![host(2)];
    rig.done(Action::Clock {
        hosts: hosts.clone(),
        skew: Skew::default(),
    });
    rig.done(Action::Start { hosts });
    rig.started(2, 3);
    rig.ready(2);
    off_by(&mut rig, 2, 0);
    // The skew is set while no process runs. Processes that start later read the skewed clock.
    rig.done(Action::Kill {
        hosts: vec![host(3)],
        unsynced: Default::default(),
    });
    let proofs = rig.done(skewed(3, SkewedClocks::Both, -HOUR));
    assert!(proofs[0].observed.contains("no process is running"), "{proofs:?}");
    rig.done(Action::Start { hosts: vec![host(3)] });
    rig.started(3, 2);
    rig.ready(3);
    off_by(&mut rig, 3, -HOUR);
    // A skew can be set on a paused host, and the host stays paused.
    rig.done(Action::Pause { hosts: vec![host(1)] });
    rig.done(skewed(1, SkewedClocks::Realtime, HOUR));
    let proofs = rig.done(Action::Pause { hosts: vec![host(1)] });
    assert!(proofs[0].observed.contains("was stopped already"), "{proofs:?}");
    rig.done(Action::Resume { hosts: vec![host(1)] });
    off_by(&mut rig, 1, HOUR);
}

fn a_skew_that_does_nothing_is_noticed() {
    let mut rig = Rig::new(Some(FaultBypass(FaultKind::Clock)));
    let why = rig.act(skewed(1, SkewedClocks::Both, HOUR)).unwrap_err();
    assert!(
        why.contains("n1: toy: realtime of pid ") && why.contains("reads true instead of +1h"),
        "{why}"
    );
    let why = rig
        .act(Action::Clock {
            hosts: vec![host(2)],
            skew: Skew {
                clocks: SkewedClocks::Monotonic,
                rate_ppm: 2_000_000,
                ..Skew::default()
            },
        })
        .unwrap_err();
    assert!(why.contains("n2: toy: monotonic of pid "), "{why}");
    off_by(&mut rig, 1, 0);
}

fn this_machines_clock_is_not_touched() {
    let dir = tempfile::tempdir().unwrap();
    let config = LocalConfig {
        clock: ClockFaultScope::Host,
        ..config(dir.path(), 3)
    };
    let site = LocalCluster::create(config).expect("make the hosts");
    let processes = toys(&site);
    let mut rig = Rig::of(
        LiveWorld::start(Arc::new(site), processes).expect("start the toys"),
        dir,
    );
    let why = rig.act(skewed(1, SkewedClocks::Realtime, HOUR)).unwrap_err();
    assert!(
        why.contains("share this machine's clock") && why.contains("use clock = \"process\""),
        "{why}"
    );
    off_by(&mut rig, 1, 0);
}
