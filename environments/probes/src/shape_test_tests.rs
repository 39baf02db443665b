//! Tests [`ShapeTest`] with test packets (probes) on simulated links.
use super::*;
use crate::observations::ProbeRecord;
use rand::RngExt;

const CLEAN: TrafficShape = TrafficShape {
    delay: Nanos::ZERO,
    jitter: Nanos::ZERO,
    loss_ppm: 0,
    duplicate_ppm: 0,
    reorder_ppm: 0,
    corrupt_ppm: 0,
    max_bytes_per_second: 0,
};
const US: u64 = 1_000;

/// Simulates the test packets of `test` on a link with the delay, loss and other faults in `actual`. `clock_error` is
/// the maximum clock error in ns.
fn simulate(test: &ShapeTest, actual: TrafficShape, clock_error: i64) -> LinkProbes {
    let mut rng = splitbrain_core::seed::rng_for_label(7, "evidence");
    let mut chance = |ppm: u32| rng.random_range(0..1_000_000) < ppm;
    let mut jitters = splitbrain_core::seed::rng_for_label(8, "evidence");
    let mut seen = LinkProbes {
        loss_timeout_passed: true,
        ..LinkProbes::default()
    };
    let mut link_free_at = 0;
    for n in 0..u64::from(test.probes) {
        let sent_at = 1_000_000_000 + n * 10 * US;
        let mut arrivals = Vec::new();
        let copies = 1 + u64::from(chance(actual.duplicate_ppm));
        let lost = chance(actual.loss_ppm);
        let corrupted = chance(actual.corrupt_ppm);
        let reordered = chance(actual.reorder_ppm);
        if let Some(packet_time) = ((test.payload as u64 + 42) * 1_000_000_000).checked_div(actual.max_bytes_per_second)
        {
            link_free_at = link_free_at.max(sent_at) + packet_time;
        }
        let jitter = jitters.random_range(0..=2 * actual.jitter.0);
        let delay = if reordered {
            0
        } else {
            actual.delay.0 + jitter - actual.jitter.0
        };
        let arrival = sent_at.max(link_free_at) + delay + 60 * US;
        seen.corrupted += u64::from(corrupted && !lost);
        if !lost && !corrupted {
            for _ in 0..copies {
                let time = i64::try_from(arrival - sent_at).unwrap();
                let range = NanosRange {
                    min: time - clock_error,
                    max: time + clock_error,
                };
                arrivals.push((Nanos(arrival), range));
            }
        }
        let probe = ProbeRecord {
            sent_at: Nanos(sent_at),
            arrivals,
        };
        seen.probes.insert(n + 1, probe);
    }
    seen.burst_start = 1;
    seen
}

/// Checks that a link with the faults in `shape` passes the test for `shape`. Also checks that a link without faults
/// fails the test with the error `want`.
fn check(shape: TrafficShape, want: &str) {
    for clock_error in [0, 300_000] {
        let test = ShapeTest::new(shape, CLEAN, false);
        let shaped = simulate(&test, shape, clock_error);
        assert_eq!(test.unexpected_effect(&shaped), None, "{shape:?}");
        assert_eq!(test.unmet_criteria(&shaped), [""; 0], "{shape:?}");
        assert!(test.passed(&shaped));
        let clean = simulate(&test, CLEAN, clock_error);
        let contradiction = test.unexpected_effect(&clean);
        assert!(!test.passed(&clean) || contradiction.is_some());
        let reason = contradiction.unwrap_or_else(|| test.unmet_criteria(&clean).join(", "));
        assert!(reason.contains(want), "{shape:?}: {reason}");
    }
}

#[test]
fn proves_each_effect_and_detects_its_absence() {
    let ppm = 50_000;
    let delay = Nanos::millis(30);
    check(TrafficShape { delay, ..CLEAN }, "must be at least 30.000ms");
    let jitter = Nanos::millis(10);
    check(TrafficShape { delay, jitter, ..CLEAN }, "must be at least 20.000ms");
    // The jitter equals the delay, so some packets may arrive without delay. At least one packet must arrive late.
    let all_jitter = TrafficShape {
        delay,
        jitter: delay,
        ..CLEAN
    };
    check(all_jitter, ProbeEffect::Delay.not_observed_text());
    check(
        TrafficShape { loss_ppm: ppm, ..CLEAN },
        ProbeEffect::Loss.not_observed_text(),
    );
    let duplicate_ppm = ppm;
    check(
        TrafficShape { duplicate_ppm, ..CLEAN },
        ProbeEffect::Duplicate.not_observed_text(),
    );
    let corrupt_ppm = ppm;
    check(
        TrafficShape { corrupt_ppm, ..CLEAN },
        ProbeEffect::Corrupt.not_observed_text(),
    );
    let reorder = TrafficShape {
        delay,
        reorder_ppm: ppm,
        ..CLEAN
    };
    check(reorder, ProbeEffect::Delay.not_observed_text());
    check(
        TrafficShape {
            max_bytes_per_second: 100_000,
            ..CLEAN
        },
        "at 100000 B/s",
    );
    check(
        TrafficShape {
            max_bytes_per_second: 5_000,
            ..CLEAN
        },
        "at 5000 B/s",
    );
    let combined = TrafficShape {
        delay,
        jitter,
        loss_ppm: ppm,
        duplicate_ppm: ppm,
        corrupt_ppm: ppm,
        max_bytes_per_second: 10_000_000,
        ..CLEAN
    };
    check(combined, "must be at least 20.000ms");
    let loss_ppm = 1_000_000;
    check(
        TrafficShape { loss_ppm, ..CLEAN },
        "a probe arrived, but the link must lose all packets",
    );
}

#[test]
fn a_clean_link_needs_one_probe() {
    let test = ShapeTest::new(CLEAN, CLEAN, false);
    assert_eq!(test.probes, 1);
    assert!(test.passed(&simulate(&test, CLEAN, 0)));
    assert_eq!(test.describe(&simulate(&test, CLEAN, 0)), "probe arrived");
    assert_eq!(
        test.unmet_criteria(&LinkProbes::default()),
        [ProbeEffect::Arrival.not_observed_text()]
    );
}

#[test]
fn proves_the_end_of_an_old_shape() {
    let ppm = 50_000;
    let delay = Nanos::millis(30);
    let reorder = TrafficShape {
        delay,
        reorder_ppm: ppm,
        ..CLEAN
    };
    let duplicate_ppm = ppm;
    let corrupt_ppm = ppm;
    for (old, effect) in [
        (TrafficShape { delay, ..CLEAN }, ProbeEffect::Delay),
        (TrafficShape { loss_ppm: ppm, ..CLEAN }, ProbeEffect::Loss),
        (TrafficShape { duplicate_ppm, ..CLEAN }, ProbeEffect::Duplicate),
        (TrafficShape { corrupt_ppm, ..CLEAN }, ProbeEffect::Corrupt),
        (reorder, ProbeEffect::Reorder),
        (
            TrafficShape {
                max_bytes_per_second: 100_000,
                ..CLEAN
            },
            ProbeEffect::Rate,
        ),
    ] {
        for clock_error in [0, 300_000] {
            let test = ShapeTest::new(CLEAN, old, false);
            let clean = simulate(&test, CLEAN, clock_error);
            assert!(test.passed(&clean), "{old:?}: {:?}", test.unmet_criteria(&clean));
            assert!(test.describe(&clean).contains("no more "), "{}", test.describe(&clean));
            let unchanged = test.unmet_criteria(&simulate(&test, old, clock_error));
            let want = format!("the link still has the old fault {}", effect.name());
            assert!(unchanged.contains(&want), "{old:?}: {unchanged:?}");
            // If the last test packet has not arrived yet, the test must not pass.
            let mut incomplete = clean.clone();
            incomplete.loss_timeout_passed = false;
            incomplete.probes.last_entry().unwrap().get_mut().arrivals.clear();
            assert!(!test.passed(&incomplete));
        }
    }
    // If the clock error is large, the test does not check whether the old delay has ended.
    let test = ShapeTest::new(CLEAN, TrafficShape { delay, ..CLEAN }, false);
    assert!(test.passed(&simulate(&test, TrafficShape { delay, ..CLEAN }, 40_000_000)));
}

#[test]
fn rare_effects_are_reported_and_not_required() {
    let rare = TrafficShape {
        loss_ppm: 1_000,
        ..CLEAN
    };
    let test = ShapeTest::new(rare, CLEAN, false);
    let clean = simulate(&test, CLEAN, 0);
    assert!(test.passed(&clean));
    assert_eq!(
        test.describe(&clean),
        "probe arrived, loss not checked: too rare to be detected with 2100 probes"
    );
}

#[test]
fn a_clock_error_above_the_delay_neither_proves_nor_disproves_it() {
    let delay = Nanos::millis(5);
    let test = ShapeTest::new(TrafficShape { delay, ..CLEAN }, CLEAN, false);
    let clean = simulate(&test, CLEAN, 6_000_000);
    assert_eq!(test.unexpected_effect(&clean), None);
    assert_eq!(test.unmet_criteria(&clean), [ProbeEffect::Delay.not_observed_text()]);
    let delayed = simulate(&test, TrafficShape { delay, ..CLEAN }, 6_000_000);
    assert_eq!(test.unmet_criteria(&delayed), [ProbeEffect::Delay.not_observed_text()]);
}

#[test]
fn a_later_arrival_proves_a_loss_if_the_order_is_kept() {
    let shape = TrafficShape {
        loss_ppm: 300_000,
        ..CLEAN
    };
    let test = ShapeTest::new(shape, CLEAN, false);
    let mut seen = simulate(&test, shape, 0);
    seen.loss_timeout_passed = false;
    assert!(test.passed(&seen), "{:?}", test.unmet_criteria(&seen));
    let jitter = TrafficShape {
        delay: Nanos::millis(2),
        jitter: Nanos::millis(2),
        ..shape
    };
    let test = ShapeTest::new(jitter, CLEAN, false);
    let mut seen = simulate(&test, jitter, 0);
    seen.loss_timeout_passed = false;
    assert_eq!(test.unmet_criteria(&seen), [ProbeEffect::Loss.not_observed_text()]);
    seen.loss_timeout_passed = true;
    assert!(test.passed(&seen));
}

#[test]
fn separates_loss_from_corruption() {
    let shape = |loss_ppm, corrupt_ppm| TrafficShape {
        loss_ppm,
        corrupt_ppm,
        ..CLEAN
    };
    let both = shape(300_000, 300_000);
    let test = ShapeTest::new(both, CLEAN, false);
    assert!(test.passed(&simulate(&test, both, 0)));
    // The receiver's counter of corrupted packets includes packets of other links.
    let mut corrupted = simulate(&test, shape(0, 300_000), 0);
    corrupted.corrupted += 1_000;
    assert_eq!(test.unmet_criteria(&corrupted), [ProbeEffect::Loss.not_observed_text()]);
    let mut both_seen = simulate(&test, both, 0);
    both_seen.corrupted += 1_000;
    assert!(test.passed(&both_seen));
    let low = shape(50_000, 50_000);
    let test = ShapeTest::new(low, CLEAN, false);
    let corrupted = simulate(&test, shape(0, 50_000), 0);
    assert!(test.passed(&corrupted));
    let description = test.describe(&corrupted);
    assert!(
        description.ends_with("loss not checked: too rare to be detected with 2100 probes"),
        "{description}"
    );
}
