//! Tests of takeovers. The failure timeout is 100 ms, and the bound 1 s.
use super::jobs::pool;
use super::keys::{answers, check, deployed, keyed, run, unkeyed};
use super::*;
use splitbrain_core::Header;
use splitbrain_core::plan::Written;

fn awaiting(mut header: Header) -> Header {
    let await_takeover = Some(true);
    header.plan = Written {
        await_takeover,
        ..Written::default()
    }
    .over(header.plan);
    header
}

/// Returns a run in which a fault hits n1 from 1 s to 3 s, while n2 answers that it follows.
fn removed(fault: &str, events: &str) -> String {
    let standby: String = (1100..3000)
        .step_by(100)
        .map(|at| format!("{at}..{} n2 follows;", at + 5))
        .collect();
    run(
        &format!("1001..1002 fault 1 {fault}; 3010..3011 heal 1; {standby} {events}"),
        5100,
    )
}

fn severity(header: &Header, text: &str) -> Option<Severity> {
    let found = verdict(header, "recovery", text).anomalies;
    let missed = found
        .iter()
        .find(|anomaly| anomaly.title.starts_with("nobody took over from n1"));
    missed.map(|anomaly| anomaly.severity)
}

fn is_missed(header: &Header, text: &str) -> bool {
    severity(header, text).is_some()
}

#[test]
fn only_a_leader_that_cannot_hold_a_lock_must_be_replaced() {
    let mut members = unkeyed("");
    members.promises.push(promise(Guarantee::Convergence));
    let mut pair = members.clone();
    pair.hosts.pop();
    for (header, fault, expected) in [
        (unkeyed(""), "kill n1", Severity::Violation),
        (unkeyed(""), "pause n1", Severity::Hazard),
        (members, "pause n1", Severity::Violation),
        (pair, "kill n1", Severity::Hazard),
    ] {
        let text = removed(fault, "50 n1 elected 0/1");
        assert_eq!(severity(&awaiting(header), &text), Some(expected), "{fault}");
    }
}

fn is_held(header: &Header, text: &str, now: u64) -> bool {
    let mut phase_extender = crate::phase_extender(header).unwrap();
    let now = Nanos::millis(now);
    history(text)
        .iter()
        .filter(|event| event.time <= now)
        .for_each(|event| phase_extender.notify(event));
    phase_extender.held_hosts(now) == [name("n1")]
}

#[test]
fn a_plan_that_sees_only_work_says_nothing_about_the_role() {
    let header = awaiting(deployed(r#"{"work":"synced"}"#, ""));
    let found = verdict(&header, "recovery", &removed("pause n1", "50 n1 elected 0/1")).anomalies;
    assert!(
        found
            .iter()
            .any(|anomaly| anomaly.title.starts_with("nobody took over the work from n1")),
        "{found:?}"
    );
}

#[test]
fn each_shape_needs_a_successor() {
    for (header, leads, successor) in [
        (header(), "50 n1 elected 1/1", "1550 n3 elected 2/1"),
        (unkeyed(""), "50 n1 elected 0/1", "1550 n3 elected 0/1"),
        (
            unkeyed(r#""holders":2,"#),
            "50 n1 elected 0/1; 51 n3 elected 0/1; 1450..1451 n3 leads 0/1",
            "1550 n2 elected 0/1",
        ),
        (
            keyed(""),
            "50 n1 takes a 0/1; 51 n1 takes b 0/2; 1250 n3 takes a 0/1",
            "1550 n3 takes b 0/2",
        ),
        (pool(""), "900 n1 starts 1", "1550 n3 starts 2"),
    ] {
        let awaits = awaiting(header.clone());
        for fault in ["pause n1", "kill n1", "partition n1"] {
            let stuck = removed(fault, leads);
            let replaced = removed(fault, &format!("{leads}; {successor}"));
            assert!(is_missed(&awaits, &stuck), "{fault}: {leads}");
            assert!(
                !is_missed(&awaits, &replaced) && !is_missed(&header, &stuck),
                "{fault}: {leads}"
            );
            let held = |text: &str| [1120, 1500, 1600, 1900, 2200].map(|now| is_held(&awaits, text, now));
            assert_eq!(held(&stuck), [false, true, true, true, false], "{fault}: {leads}");
            assert_eq!(held(&replaced), [false, true, true, false, false], "{fault}: {leads}");
        }
    }
}

#[test]
fn a_partition_removes_no_leader_from_a_shared_folder() {
    let header = awaiting(unkeyed(r#""shared":["/data"],"#));
    let is_missed = |fault| is_missed(&header, &removed(fault, "50 n1 elected 0/1"));
    assert_eq!(["partition n1", "pause n1"].map(is_missed), [false, true]);
    let keeps_lock = format!("50 n1 elected 0/1; {}", answers(&["n1"], 1100, 3000));
    let text = run(
        &format!("1001..1002 fault 1 partition n1; 3010..3011 heal 1; {keeps_lock}"),
        5100,
    );
    let findings = [header, unkeyed("")].map(|header| verdict(&header, "progress", &text).anomalies.len());
    assert_eq!(findings, [0, 1]);
}

#[test]
fn nobody_must_take_over_without_a_majority_or_from_a_standby() {
    let three = awaiting(unkeyed(""));
    let leads = "50 n1 elected 0/1";
    let mut pair = three.clone();
    pair.hosts.pop();
    let alone = removed(
        "kill n1",
        &format!("{leads}; 900..901 fault 2 kill n3; 3500..3501 heal 2"),
    );
    for (header, text) in [(&three, alone), (&pair, removed("partition n1", leads))] {
        assert!(!is_missed(header, &text) && !is_held(header, &text, 1500));
        assert!(
            verdict(header, "recovery", &text)
                .summary
                .contains("no standby had a majority")
        );
    }
    assert!(is_missed(&pair, &removed("pause n1", leads)));
    let standby = removed("partition n2", leads);
    assert!(!verdict(&pair, "recovery", &standby).summary.contains("took over"));
    pair.plan = unkeyed("").plan;
    check(&pair, "coverage", &standby, Validity::Valid, "1 election");
}

#[test]
fn a_stall_starts_the_bound_again() {
    let mut phase_extender = crate::phase_extender(&awaiting(header())).unwrap();
    let mut events = history("50 n1 elected 1/1; 60 phase faults; 1001..1002 fault 1 pause n1; 3000 phase heal");
    events.last_mut().unwrap().body = Body::Stalled {
        duration: Nanos::secs(1),
    };
    events.iter().for_each(|event| phase_extender.notify(event));
    assert_eq!(phase_extender.held_hosts(Nanos::secs(3)), [name("n1")]);
}

#[test]
fn the_return_of_the_victim_is_no_failover() {
    let failovers = |next: &str| {
        let text = removed(
            "kill n1",
            &format!("50 n1 elected 1/1; 3020 n1 started 2; 3100 {next} elected 2/1"),
        );
        let figures = verdict(&header(), "recovery", &text).measurements;
        figures.iter().find(|figure| figure.name == "failovers").unwrap().value
    };
    assert_eq!([failovers("n1"), failovers("n2")], [0.0, 1.0]);
}

#[test]
fn a_run_without_a_fault_accuses_nobody_of_a_failed_recovery() {
    let lost = format!("50 n1 elected 0/1; 100 n1 deposed 1; {}", answers(&[], 200, 5200));
    for checker in ["recovery", "final-agreement"] {
        check(
            &unkeyed(""),
            checker,
            &run(&lost, 5100),
            Validity::Unknown,
            "no fault took effect",
        );
        let after_fault = run(
            &format!("70..71 fault 1 pause n1; 90..91 heal 1 resume n1; {lost}"),
            5100,
        );
        check(
            &unkeyed(""),
            checker,
            &after_fault,
            Validity::Invalid,
            "after all faults were healed",
        );
    }
}

#[test]
fn only_a_clean_takeover_ends_a_fault_early() {
    let mut header = unkeyed("");
    header.plan = Written {
        end_early: Some(vec![1]),
        ..Written::default()
    }
    .over(header.plan);
    let clean = "1100 n1 deposed 1; 1200 n2 elected 0/1";
    for (episode, events, is_early) in [
        (1, clean, true),
        (2, clean, false),
        (1, "1100 n1 deposed 1", false),
        (1, "1100 n2 elected 0/1; 1200 n1 deposed 1", false),
        (1, &format!("{clean}; 1210 n1 works"), false),
        (1, &format!("{clean}; 1210 n2 deposed 1"), false),
        (1, &format!("{clean}; 1110 n1 elected 0/2; 1120 n1 deposed 2"), false),
    ] {
        let start = format!("50 n1 elected 0/1; 60 phase faults; 61 episode {episode}; 1001..1002 fault 1 pause n1");
        let mut phase_extender = crate::phase_extender(&header).unwrap();
        history(&format!("{start}; {events}"))
            .iter()
            .for_each(|event| phase_extender.notify(event));
        let ends = [1220, 60_000, 60_001].map(|now| phase_extender.ends_faults(Nanos::millis(now)));
        assert_eq!(ends, [false, is_early, false], "{events}");
    }
}

#[test]
fn a_successor_needs_a_majority_of_each_kind_of_servers() {
    let mut header = awaiting(unkeyed(r#""servers":"etcd,postgres","#));
    header.hosts.iter_mut().for_each(|host| host.role = HostRole::Candidate);
    header.hosts.extend(["s1", "s2", "s3", "s4"].map(|server| HostSpec {
        name: name(server),
        role: HostRole::Server,
        accepts_operations: false,
    }));
    for (server, is_expected) in [("s3", true), ("s4", false)] {
        let events = format!("50 n1 elected 0/1; 901..902 fault 2 pause {server}; 3020..3021 heal 2");
        assert_eq!(
            is_missed(&header, &removed("kill n1", &events)),
            is_expected,
            "{server}"
        );
    }
}
