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
            "the others took",
            "before the delay, and none may be",
        ),
        (TrafficShape { loss_ppm: ppm, ..clean }, "probes lost", "none was lost"),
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
            " sent twice",
            "none was sent twice",
        ),
        (
            TrafficShape {
                delay,
                reorder_ppm: ppm,
                ..clean
            },
            " before the delay",
            "none was delayed",
        ),
        (
            TrafficShape {
                max_bytes_per_second: 29_000,
                ..clean
            },
            "14496 bytes took",
            "and at 29000 B/s they take",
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
        proofs[0].ends_with("too rare to show in 2100 probes: lost"),
        "{proofs:?}"
    );
}
