//! Tests of the intervals in which leaders were available, and of the failover times.
use super::history;
use splitbrain_core::availability::{AvailableInterval, Pauses, available_intervals, failovers, leaderless_intervals};
use splitbrain_core::belief::Beliefs;
use splitbrain_core::event::Position;
use splitbrain_core::{Epoch, Nanos};

/// Asserts the intervals in which each leader was available, and the failover times. All times are in milliseconds.
fn check(text: &str, expected: &[&[(u64, u64)]], times: &[u64], unmeasured: u64) {
    let events = history(text);
    let mut beliefs = Beliefs::default();
    let mut pauses = Pauses::default();
    for event in &events {
        beliefs.apply_event(event);
        pauses.apply_event(event);
    }
    let found = available_intervals(beliefs.reigns(), &pauses, events.last().unwrap().position(), |_, _| {
        false
    });
    let ms = |at: Position| at.time.0 / 1_000_000;
    let got: Vec<Vec<(u64, u64)>> = found
        .iter()
        .map(|reign| reign.iter().map(|i| (ms(i.from), ms(i.to))).collect())
        .collect();
    assert_eq!(got, expected, "{text}");
    let (measured, others) = failovers(&found);
    let got: Vec<u64> = measured
        .iter()
        .map(|f| ms(f.new_leader_from) - ms(f.old_leader_until))
        .collect();
    assert_eq!((&got[..], others), (times, unmeasured), "{text}");
}

#[test]
fn a_leader_is_available_until_it_stops() {
    check("10 n1 elected 1/1; 90 phase end", &[&[(10, 90)]], &[], 0);
    let next = "60 n2 elected 2/1; 90 phase end";
    let by = |stop: &str, times: &[u64]| {
        let text = format!("10 n1 elected 1/1; {stop}; {next}");
        check(&text, &[&[(10, 40)], &[(60, 90)]], times, 0);
    };
    by("40 n1 deposed 1", &[20]);
    by("40 n1 exited 1", &[20]);
    by("30..40 fault 1 kill n1", &[20]);
    by("30..40 fault 1 pause n1", &[20]);
    // A pause ends the availability of the leader, even if the leader resumes or steps down later.
    by(
        "30..40 fault 1 pause n1; 70..75 heal 1 resume n1; 80 n1 deposed 1",
        &[20],
    );
    by("30..40 fault 1 pause n1; 50 n1 deposed 1", &[20]);
    by(
        "30..40 fault 1 pause n1; 42..45 fault 2 kill n1; 47 n1 started 2",
        &[20],
    );
}

#[test]
fn an_unbroken_reign_is_available_again_after_a_pause() {
    let paused = "10 n1 elected 1/1; 20..30 fault 1 pause n1; 40..50 heal 1 resume n1";
    check(&format!("{paused}; 90 phase end"), &[&[(10, 30), (50, 90)]], &[], 0);
    let text = format!("{paused}; 60 n1 deposed 1; 65 n2 elected 2/1; 90 phase end");
    check(&text, &[&[(10, 30), (50, 60)], &[(65, 90)]], &[5], 0);
    // A pause that failed, or a pause of another host, does not end the leader's availability.
    let failed = "10 n1 elected 1/1; 20..30 fault 1 pause n1 fail; 31..32 fault 2 pause n2; 90 phase end";
    check(failed, &[&[(10, 90)]], &[], 0);
    let unhealed = "10 n1 elected 1/1; 20..30 fault 1 pause n1; 40..50 heal 1 resume n1 fail; 90 phase end";
    check(unhealed, &[&[(10, 30)]], &[], 0);
    let twice = "1..2 fault 1 pause n1; 3..4 heal 1 resume n1; 10 n1 elected 1/1; 20..30 fault 2 pause n1; \
        40..50 heal 2 resume n1; \
        60..70 fault 3 pause n1; 80..85 heal 3 resume n1; 90 phase end";
    check(twice, &[&[(10, 30), (50, 70), (85, 90)]], &[], 0);
}

#[test]
fn a_failover_without_a_recorded_stop_is_not_measured() {
    let cut = "10 n1 elected 1/1; 40 n2 elected 2/1; 60 n1 deposed 1; 90 phase end";
    check(cut, &[&[(10, 40)], &[(40, 90)]], &[], 1);
    let again = "10 n1 elected 1/1; 40 n1 elected 2/2; 90 phase end";
    check(again, &[&[(10, 40)], &[(40, 90)]], &[], 1);
}

#[test]
fn a_late_elected_event_of_an_older_epoch_is_ignored() {
    let late = "10 n2 elected 2/1; 20 n1 elected 1/1; 30 n1 deposed 1; 90 phase end";
    check(late, &[&[(10, 90)], &[]], &[], 0);
    // If epochs may decrease, the next leader may have a lower epoch than the leader that exited.
    let lower = "10 n2 elected 2/1; 15 n2 exited 1; 20 n1 elected 1/1; 30 n3 elected 1/1; 90 phase end";
    check(lower, &[&[(10, 15)], &[(20, 30)], &[(30, 90)]], &[5], 1);
}

#[test]
fn time_without_a_leader_is_clipped_and_ignores_overlaps() {
    let at = |ms| Position {
        index: ms,
        time: Nanos::millis(ms),
    };
    let interval = |(from, to): (u64, u64)| AvailableInterval {
        from: at(from),
        to: at(to),
        epoch: Epoch(1),
        leader_stopped: true,
    };
    let available = [(0, 20), (10, 30), (50, 60), (55, 58), (90, 200)].map(|i| vec![interval(i)]);
    let found = leaderless_intervals(&available, Nanos::millis(5), Nanos::millis(100));
    let expected = [(30, 50), (60, 90)].map(|(from, to)| (Nanos::millis(from), Nanos::millis(to)));
    assert_eq!(found, expected);
}
