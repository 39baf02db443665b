//! Tests of the detector gap. The recovery bound is 1 s, and each source has a beat every 100 ms.
use super::jobs::pool;
use super::keys::{answers, check, run, unkeyed};
use super::lasting::prolongs;
use super::*;
use splitbrain_core::Header;
use splitbrain_core::sources::Sources;

/// The fault comes when the work has shown its rhythm.
const FAULT: &str = "2001..2010 fault 1 partition n3; 3000..3010 heal 1";

/// Returns a line of work, or the start of a job, of `host` every 100 ms in this time.
fn beats(header: &Header, host: &str, from: u64, to: u64) -> String {
    let beat = |at: u64| match Sources::of(&header.plan).work.is_some() {
        true => format!("{at} {host} works;"),
        false => format!("{at} {host} starts {host}-{at};"),
    };
    (from..to).step_by(100).map(beat).collect()
}

/// Returns a run in which n1 leads if the plan has leaders.
fn led(header: &Header, events: &str, end: u64) -> String {
    let leader = match Sources::of(&header.plan).work.is_some() {
        true => format!("50 n1 elected 0/1; {}", answers(&["n1"], 100, end + 100)),
        false => answers(&[], 0, end + 100),
    };
    run(&format!("{leader} {events}"), end)
}

#[test]
fn work_and_jobs_that_stop_get_the_same_verdict() {
    for header in [unkeyed(""), pool("")] {
        let recovery = |parts: &[(u64, u64)], fault, validity, words| {
            let work: String = parts
                .iter()
                .map(|(from, to)| beats(&header, "n1", *from, *to))
                .collect();
            let text = led(&header, &format!("{work} {fault}"), 6000);
            check(&header, "recovery", &text, validity, words)
        };
        let for_good = "and none until the end of the run";
        recovery(&[(100, 2100), (3500, 6000)], FAULT, Validity::Valid, "");
        recovery(&[(100, 2100)], FAULT, Validity::Invalid, for_good);
        recovery(&[(100, 2100), (4500, 6000)], FAULT, Validity::Invalid, "within 1s");
        // One last beat is no recovery, however long after the fault it comes.
        recovery(&[(100, 2100), (3500, 3600)], FAULT, Validity::Invalid, for_good);
        recovery(&[(100, 4500)], FAULT, Validity::Invalid, for_good);
        // The program may have run out of work.
        recovery(
            &[(100, 900)],
            FAULT,
            Validity::Unknown,
            "stopped at 800.000ms without a fault",
        );
        recovery(
            &[(100, 2100)],
            "",
            Validity::Unknown,
            "stopped at 2.000s without a fault",
        );
        // It pauses by itself.
        recovery(&[(100, 3500), (5000, 6000)], FAULT, Validity::Valid, "");
    }
}

#[test]
fn a_leader_that_works_only_after_an_event_has_no_gap() {
    let header = unkeyed("");
    let work = beats(&header, "n1", 100, 900) + &beats(&header, "n1", 2100, 2500);
    check(
        &header,
        "recovery",
        &led(&header, &(work + FAULT), 6000),
        Validity::Valid,
        "",
    );
}

#[test]
fn a_run_goes_on_while_a_gap_is_open() {
    for header in [unkeyed(""), pool("")] {
        let text = |until: u64| {
            let work = beats(&header, "n1", 100, 2100) + &beats(&header, "n1", 4200, until);
            led(&header, &(work + FAULT), 9000)
        };
        assert_eq!(
            [5100, 5300].map(|now| prolongs(&header, &text(4300), now)),
            [true, false]
        );
        assert!(!prolongs(&header, &text(9000), 5100));
    }
}

#[test]
fn a_majority_that_never_replaces_its_leader_breaks_recovery_although_the_bound_is_an_estimate() {
    let estimated = |mut header: Header| {
        header.promises = header.promises.into_iter().map(Promise::estimated).collect();
        header
    };
    let mut members = unkeyed("");
    members.promises.push(promise(Guarantee::Convergence));
    let text = |fault: &str, successor: u64| {
        let vacancy = answers(&[], 200, successor - 100).replace("n1 follows", "n1 silent");
        let fault = format!("50 n1 elected 0/1; 101..102 fault 1 {fault} n1; 3000..3001 heal 1; 3002 n1 started 2");
        let later = answers(&["n2"], successor, 5200).replace("n1 follows", "n1 silent");
        run(&format!("{fault}; {vacancy} {successor} n2 elected 0/1; {later}"), 5100)
    };
    let is_violated = |header: &Header, fault, successor| {
        verdict(&estimated(header.clone()), "recovery", &text(fault, successor)).validity == Validity::Invalid
    };
    assert!(is_violated(&unkeyed(""), "kill", 3200) && is_violated(&members, "pause", 3200));
    // A late successor only exceeds the estimate, and a paused holder may keep its lock.
    assert!(!is_violated(&unkeyed(""), "kill", 2500) && !is_violated(&unkeyed(""), "pause", 3200));
    // A server that is no member has no vote.
    members.hosts[2].accepts_operations = false;
    let pair = text("pause", 3200).replace("n3 follows", "n3 silent");
    assert_eq!(verdict(&members, "progress", &pair).total_anomalies, 0);
}

/// Returns a run in which the replicas take turns until the fault. After it, only n1 has turns.
fn one_goes_on(grants: &str) -> String {
    let header = pool("");
    let turn = |n: u64| {
        let at = 100 + n * 100;
        let host = 1 + n % 3;
        let lock = |offset, change| format!("{} s1 lock {change} n{host};", at + offset);
        format!(
            "{} {} n{host} starts {at}; {}",
            lock(0, "granted"),
            at + 10,
            lock(20, "released")
        )
    };
    let turns: String = (0..19).map(turn).collect();
    let reports: String = (0..60).map(|n| format!("{} s1 witness alone;", n * 100)).collect();
    let work = beats(&header, "n1", 3100, 6000);
    led(&header, &format!("{reports} {turns} {grants} {work} {FAULT}"), 6000)
}

#[test]
fn a_lock_that_is_kept_between_turns_starves_the_others_and_an_unfair_one_does_not() {
    let wanted =
        |at: u64| format!(r#"{at} s1 event {{"event":"lock-wanted","key":"leader","by":"n2","demand":"blocked"}};"#);
    let kept = "3050 s1 lock granted n1;".to_string();
    let recovery = |grants: &str, validity, words| check(&pool(""), "recovery", &one_goes_on(grants), validity, words);
    recovery(
        &(kept.clone() + &wanted(3060)),
        Validity::Invalid,
        "n1 kept the lock 'leader' between its jobs, and n2 and n3 got no job",
    );
    recovery(&kept, Validity::Unknown, "does not show whether they asked");
    recovery(
        &(kept.clone() + &wanted(3060) + "5500 s1 lock released n1;"),
        Validity::Valid,
        "",
    );
    let unfair = |at: u64| {
        format!(
            "{at} s1 lock granted n1; {} {} s1 lock released n1;",
            wanted(at + 10),
            at + 90
        )
    };
    recovery(
        &(3050..6000).step_by(100).map(unfair).collect::<String>(),
        Validity::Valid,
        "",
    );
    assert!(prolongs(&pool(""), &one_goes_on(&kept), 4500));
}
