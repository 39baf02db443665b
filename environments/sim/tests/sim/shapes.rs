//! Tests that the simulator verifies the effects of packet faults.
use crate::heartbeat::{TestWorld, hosts, link};
use crate::world::saw;
use splitbrain_core::{Action, Nanos, TrafficShape};
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_sim::SimConfig;

/// If a packet fault has no effect, the simulator must report that the injection failed.
#[test]
fn shapes_are_verified_by_their_effects() {
    let ppm = 100_000;
    let delay = Nanos::millis(50);
    let clean = TrafficShape::default();
    for (shape, shown, want) in [
        (
            TrafficShape { delay, ..clean },
            "probe arrived after 50.000ms",
            "the delay must be at least",
        ),
        (TrafficShape { loss_ppm: ppm, ..clean }, "packets lost", "none was lost"),
        (
            TrafficShape {
                corrupt_ppm: ppm,
                ..clean
            },
            " corrupted",
            "none was corrupted",
        ),
        (
            TrafficShape {
                duplicate_ppm: ppm,
                ..clean
            },
            " duplicated",
            "none was sent twice",
        ),
        (
            TrafficShape {
                delay,
                reorder_ppm: ppm,
                ..clean
            },
            " reordered",
            "none was delayed",
        ),
        (
            TrafficShape {
                max_bytes_per_second: 29_000,
                ..clean
            },
            "1740 bytes took",
            "at 29000 B/s",
        ),
    ] {
        let action = Action::Shape {
            links: vec![link("n1>n2")].into(),
            shape,
        };
        let mut config = SimConfig::new(12, hosts(3));
        let proofs = saw(TestWorld::new(config.clone()).act(action.clone()));
        assert!(proofs[0].contains(shown), "{shown}: {proofs:?}");
        config.bypass = Some(FaultBypass(FaultKind::Packet));
        let error = TestWorld::new(config).act(action).unwrap_err();
        assert!(
            error.starts_with("shape n1>n2: ") && error.contains(want),
            "{want}: {error}"
        );
    }
    let rare = TrafficShape { loss_ppm: 100, ..clean };
    let links = vec![link("n1>n2")];
    let proofs = saw(TestWorld::new(SimConfig::new(12, hosts(3))).act(Action::Shape {
        links: links.into(),
        shape: rare,
    }));
    assert!(
        proofs[0].ends_with("loss not checked: too rare to be detected with 2100 probes"),
        "{proofs:?}"
    );
}

#[test]
fn each_combination_of_effects_is_proven() {
    let links = vec![link("n1>n2")];
    for case in 0..3_u32.pow(7) {
        let level = |position| (case / 3_u32.pow(position) % 3) as usize;
        let ppm = |position| [0, 20_000, 900_000][level(position)];
        let delay = [Nanos::ZERO, Nanos::millis(1), Nanos::secs(30)][level(0)];
        let shape = TrafficShape {
            delay,
            jitter: Nanos(delay.0 / 2 * level(1) as u64),
            loss_ppm: ppm(2),
            duplicate_ppm: ppm(3),
            corrupt_ppm: ppm(4),
            reorder_ppm: ppm(5),
            max_bytes_per_second: [0, 125, 100_000_000][level(6)],
        };
        let links = links.clone().into();
        let result = TestWorld::new(SimConfig::new(case.into(), hosts(2))).act(Action::Shape { links, shape });
        assert!(result.is_ok(), "{shape:?}: {result:?}");
    }
}
