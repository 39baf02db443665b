//! Tests of the time from the fault that disabled a leader to the next election.
use super::*;
use splitbrain_core::Link;

/// Returns the action that separates `host` from the other members.
pub(super) fn isolate(host: Name) -> Action {
    let others = ["n1", "n2", "n3"].map(name).into_iter().filter(|other| *other != host);
    let links = others.flat_map(|other| [Link { src: host, dst: other }, Link { src: other, dst: host }]);
    Action::Block { links: links.collect() }
}

/// Asserts the kind of fault and the duration in milliseconds of the only failover, which ends at 1000 ms. The failure
/// timeout is 100 ms.
#[track_caller]
fn check(events: &str, fault: &str, millis: u64) {
    let text = format!("0 n1 elected 1/1; 1 phase faults; {events}; 1000 n2 elected 2/1; 2000 phase heal");
    let verdicts = judge(&header(), &history(&text));
    let figure = |name: &str| {
        let mut all = verdicts.iter().flat_map(|verdict| &verdict.measurements);
        all.find(|figure| figure.name == name).map(|figure| figure.value)
    };
    assert_eq!(figure(&format!("failovers ({fault})")), Some(1.0), "{verdicts:#?}");
    let by_fault = format!("failover ({fault}) p50");
    for name in [&by_fault[..], "failover max", "longest time without a leader"] {
        assert_eq!(figure(name), Some(Nanos::millis(millis).as_secs_f64()), "{name}");
    }
}

#[test]
fn a_failover_counts_from_the_fault_and_not_from_the_step_down() {
    check("90..100 fault 1 partition n1; 950 n1 deposed 1", "partition", 900);
    check("90..100 fault 1 partition n1; 1500 n1 deposed 1", "partition", 900);
    check("90..100 fault 1 kill n1", "kill", 900);
    check("90..100 fault 1 pause n1", "pause", 900);
    check(
        "90..100 fault 1 partition n1; 500..510 fault 2 kill n1",
        "partition",
        900,
    );
    // The second kill takes the majority away.
    check(
        "90..100 fault 1 pause n3; 190..200 fault 2 kill n2; 700 n1 deposed 1; 900 n2 started 2",
        "kill",
        800,
    );
    check(
        "90..100 fault 1 pause n1; 890..900 heal 1 resume n1; 910 n1 deposed 1",
        "pause",
        900,
    );
    check("800..990 fault 1 partition n1; 950 n1 deposed 1", "partition", 200);
    check("690..700 fault 1 disk n1; 950 n1 deposed 1", "disk", 300);
}

#[test]
fn a_fault_that_the_leader_survived_is_not_responsible() {
    let survived = "90..100 fault 1 partition n1; 190..200 heal 1";
    check(&format!("{survived}; 950 n1 deposed 1"), "other", 50);
    check(&format!("{survived}; 240..250 fault 2 kill n1"), "kill", 750);
    check("790..800 fault 1 kill n3; 950 n1 deposed 1", "other", 50);
    check("90..100 fault 1 disk n1; 950 n1 deposed 1", "other", 50);
    check("90..100 fault 1 kill n1 fail; 950 n1 deposed 1", "other", 50);
}

#[test]
fn a_change_of_leader_in_the_setup_is_no_failover() {
    let text = "0 n1 elected 1/1; 10 n1 deposed 1; 900 n2 elected 2/1; 1000 phase faults; 1100 fault 1 kill n2; \
                1200 n3 elected 3/1; 2000 phase heal";
    let figures = verdict(&header(), "recovery", text).measurements;
    let figure = |name: &str| {
        figures
            .iter()
            .find(|figure| figure.name == name)
            .map(|figure| figure.value)
    };
    assert_eq!((figure("failovers"), figure("failover max")), (Some(1.0), Some(0.1)));
}

#[test]
fn a_brief_return_of_the_old_leader_does_not_begin_the_next_failover() {
    let text = "0 n1 elected 0/1; 1 phase faults; 100 n1 deposed 1; 200 n2 elected 0/1; 300 n1 elected 0/2; \
                310 n1 deposed 2; 1100 fault 1 kill n2; 1200 n3 elected 0/1; 2000 phase heal";
    let figures = verdict(&header(), "recovery", text).measurements;
    let figure = |name: &str| {
        figures
            .iter()
            .find(|figure| figure.name == name)
            .map(|figure| figure.value)
    };
    assert_eq!((figure("failovers"), figure("failover max")), (Some(2.0), Some(0.1)));
}

#[test]
fn a_standby_that_claims_the_leadership_for_a_moment_does_not_begin_a_failover() {
    let claim = "100 n3 elected 0/1; 160 n3 deposed 1; 200..210 n1 leads 0/1";
    let figures = |fault: &str| {
        let text = format!("0 n1 elected 0/1; 1 phase faults; {claim}; {fault}; 1000 n2 elected 0/1; 2000 phase heal");
        let figures = verdict(&header(), "recovery", &text).measurements;
        ["failovers", "failover max"].map(|name| figures.iter().find(|figure| figure.name == name).unwrap().value)
    };
    assert_eq!(figures("690..700 fault 1 pause n1"), [1.0, 0.3]);
    // The successor of an isolated leader counts, however short its reign is.
    assert_eq!(figures("40..50 fault 1 partition n1"), [2.0, 0.84]);
}

#[test]
fn failovers_are_grouped_by_the_kind_of_fault() {
    let text = "0 n1 elected 1/1; 10 fault 1 kill n1; 50 n2 elected 2/1; 60 heal 1; 100 fault 2 kill n2; \
                110 n3 elected 3/1; 120 heal 2; 200 fault 3 pause n3; 500 n1 elected 4/2; 600 phase end";
    let figures = verdict(&header(), "recovery", text).measurements;
    let figures: Vec<_> = figures
        .iter()
        .map(|figure| format!("{} {}", figure.name, figure.value))
        .collect();
    assert_eq!(
        figures.join(", "),
        "failovers 3, failovers unmeasured 0, failover p50 0.04, failover p90 0.3, failover max 0.3, \
         failovers (kill) 2, failover (kill) p50 0.01, failover (kill) max 0.04, \
         failovers (pause) 1, failover (pause) p50 0.3, failover (pause) max 0.3"
    );
}

#[test]
fn the_time_without_a_majority_is_separated() {
    let figures = |faults: &str| {
        let text = format!(
            "0 n1 elected 1/1; 1 phase faults; 90..100 fault 1 kill n1; {faults}; 1000 n2 elected 2/1; 1100 phase heal"
        );
        let found = verdict(&header(), "recovery", &text).measurements;
        ["max", "max without a majority", "max with a majority"].map(|name| {
            let figure = found
                .iter()
                .find(|figure| figure.name == format!("failover (kill) {name}"));
            figure.map(|figure| (figure.value * 1000.0).round() as u64)
        })
    };
    for fault in ["pause", "partition"] {
        let outage = format!("200..210 fault 2 {fault} n3; 790..800 heal 2");
        assert_eq!(figures(&outage), [900, 600, 300].map(Some), "{fault}");
    }
    assert_eq!(figures("200..210 fault 2 partition n1"), [Some(900), None, None]);
}
