//! Tests of the checkers for recovery, agreement and coverage.
use super::{hazard, header, holds, invalid, unknown, valid, verdict};
use splitbrain_core::fault::FaultKind;
use splitbrain_core::{Guarantee, Header, Holds, Validity};

fn figure(text: &str, checker: &str, name: &str) -> Option<f64> {
    let v = verdict(&header(), checker, text);
    v.measurements.iter().find(|f| f.name == name).map(|f| f.value)
}

const AGREED: &str = "60..70 n1 leads 7/1; 60..70 n2 follows 7 n1; 60..70 n3 follows 7 n1; 80 phase end";

#[test]
fn a_leader_emerges_and_all_agree() {
    let text = format!("5 n1 elected 7/1; 10 phase recovery; 20..30 n1 leads 7/1; 50 phase final; {AGREED}");
    valid("recovery", &text);
    valid("final-agreement", &text);
    assert_eq!(figure(&text, "recovery", "recovery"), Some(0.0));
    assert_eq!(
        verdict(&header(), "recovery", &text).summary,
        "n1 in epoch 7 led before and after the faults were healed"
    );
    // The final reign began after the start of the recovery phase.
    for begun in ["15 n1 elected 7/1", "5 n1 elected 6/1; 15 n1 elected 7/2"] {
        let text =
            format!("{begun}; 10 phase recovery; 20..30 n1 leads 7/1; 50 phase final; {AGREED}").replace("7/1", "7/2");
        assert_eq!(figure(&text, "recovery", "recovery"), Some(0.005), "{text}");
    }
    // If a host answers twice, the checker uses the answer to the later request.
    let answers = "60..61 n1 leads 7/1; 60..61 n2 follows 7 n1; 62..70 n3 follows 6 n2; 65..66 n3 follows 7 n1; \
        64..69 n3 follows 6 n2";
    valid(
        "final-agreement",
        &format!("10 phase recovery; 50 phase final; {answers}; 80 phase end"),
    );
    let overtaken = "60..61 n1 leads 7/1; 60..61 n2 follows 7 n1; 60..61 n3 follows 6 n2; 62..63 n3 follows 7 n1";
    valid(
        "final-agreement",
        &format!("10 phase recovery; 50 phase final; {overtaken}; 80 phase end"),
    );
    // The answer of a follower may contain no leader and no epoch.
    let quiet = "10 phase recovery; 50 phase final; 60..70 n1 leads 7/1; 60..70 n2 follows; 60..70 n3 follows 6";
    valid("final-agreement", quiet);
}

const NOBODY: &str = "10 phase recovery; 1100 phase final; 1110..1120 n1 follows 7; 1110..1120 n2 follows 7";

#[test]
fn no_leader_emerges() {
    let text = format!("{NOBODY}; 1110..1120 n3 follows 7; 1200 phase end");
    invalid(
        "recovery",
        &text,
        "no leader was elected within 1s after all faults were healed",
    );
    invalid("final-agreement", &text, "no host leads");
    // The leader emerged too late. All hosts answered "not leader" after the promised time had passed.
    let late = "10 phase recovery; 1020..1030 n1 follows 7; 1020..1030 n2 follows 7; 1020..1030 n3 follows 7; \
        1500 n1 elected 8/1; \
        1510 phase final; 1520..1530 n1 leads 8/1; 1520..1530 n2 follows 8 n1; 1520..1530 n3 follows 8 n1";
    invalid("recovery", late, "no leader was elected within 1s");
    hazard(
        &holds(Guarantee::Recovery, Holds::Never),
        "recovery",
        &text,
        "no leader was elected",
    );
}

#[test]
fn what_does_not_prove_that_there_was_no_leader() {
    let check = |text: &str, why: &str| unknown("recovery", text, why);
    check(NOBODY, "not every host answered");
    check(&format!("{NOBODY}; 900..1120 n3 follows 7"), "not every host answered");
    let all = format!("{NOBODY}; 1110..1120 n3 follows 7");
    check(
        &format!("{all}; 2..3 fault 1 pause n1"),
        "does not show that fault 1 was healed",
    );
    check(
        &format!("{all}; 2..3 fault 1 pause n1; 5..6 heal 1 fail"),
        "does not show that fault 1 was healed",
    );
    check(&format!("{all}; 1150 aborted broken"), "aborted");
    check(&format!("{all}; 900 n2 elected 7/1"), "the hosts did not agree");
    check("10 n1 elected 7/1", "ended before the recovery phase");
    check(
        "10 n1 elected 7/1; 20 phase recovery",
        "ended during the recovery phase",
    );
    let healed = verdict(
        &header(),
        "recovery",
        &format!("{all}; 2..3 fault 1 pause n1; 5..6 heal 1"),
    );
    assert_eq!(healed.validity, Validity::Invalid);
}

#[test]
fn a_slow_restart_does_not_prove_a_failed_recovery() {
    let text = |first: &str| format!("5 n3 started 2; {first} n3 follows 7; {NOBODY}; 1110..1120 n3 follows 7");
    for (checker, title) in [
        ("recovery", "no leader was elected"),
        ("final-agreement", "no host leads"),
    ] {
        unknown(checker, &text("900..910"), "n3 first answered after 900");
        invalid(checker, &text("400..410"), title);
    }
}

#[test]
fn no_agreement_within_the_bound() {
    let check = |answers: &str, why: &str| {
        let late = format!("10 phase recovery; 1100 phase final; {answers}; 1300 phase end");
        invalid("final-agreement", &late, why);
        // The hosts agreed before the promised time had passed. A new leader may have been elected between the final
        // answers.
        let early = format!("10 phase recovery; 900 phase final; {answers}; 1300 phase end");
        unknown("final-agreement", &early, "a new election may have just begun");
    };
    let at = "1110..1120";
    check(
        &format!("{at} n1 leads 7/1; {at} n2 leads 8/1; {at} n3 follows 8 n2"),
        "n1 and n2 both lead",
    );
    check(
        &format!("{at} n1 leads 7/1; {at} n2 follows 7 n3; {at} n3 follows 7 n1"),
        "n2 follows n3",
    );
    check(
        &format!("{at} n1 leads 7/1; {at} n2 follows 6 n1; {at} n3 follows 7 n1"),
        "n2 follows it in epoch 6",
    );
    check(
        &format!("{at} n1 leads 7/1; {at} n2 follows 8; {at} n3 follows"),
        "n2 knows epoch 8",
    );
    check(
        &format!("{at} n1 leads 7/1; {at} n2 leads 8/1; {at} n3 leads 9/1"),
        "n1, n2 and n3 all lead",
    );
    let late = format!("10 phase recovery; 1100 phase final; {at} n1 leads 7/1; {at} n2 follows 7 n3; {at} n3 follows");
    let v = verdict(&header(), "final-agreement", &late);
    assert_eq!(
        v.anomalies[0].explanation[2],
        "Answers: n1 leads in epoch 7 (#5), n2 follows n3 in epoch 7 (#6), n3 knows no leader (#7)."
    );
    assert_eq!(v.anomalies[0].evidence, [5, 6, 7]);
    // Answers that contradict each other are a violation, even if another host does not answer.
    check(
        &format!("{at} n1 leads 7/1; {at} n2 leads 8/1; {at} n3 silent"),
        "n1 and n2 both lead",
    );
}

#[test]
fn a_last_look_that_shows_too_little() {
    let check = |text: &str, why: &str| unknown("final-agreement", text, why);
    check(
        "10 phase recovery; 1100 phase final; 1110..1120 n1 leads 7/1; 1110..1120 n2 follows 7 n1",
        "n3 did not answer",
    );
    check(
        "10 phase recovery; 1110..1120 n1 leads 7/1",
        "ended before the final phase",
    );
    // The checker ignores requests that were invoked before the final phase.
    let early = "10 phase recovery; 1000..1150 n3 follows 7 n1; 1100 phase final; 1110..1120 n1 leads 7/1; \
        1110..1120 n2 follows 7 n1";
    check(early, "n3 did not answer");
}

#[test]
fn availability_is_measured() {
    let never = figure(
        "0 n1 elected 1/1; 1 phase faults; 100 phase heal",
        "recovery",
        "leaderless",
    );
    assert_eq!(never.unwrap().to_string(), "0");
    let text = "0 phase faults; 10 n1 elected 1/1; 40 n1 deposed 1; 60 n2 elected 2/1; 100 phase heal";
    assert_eq!(figure(text, "recovery", "leaderless"), Some(30.0));
    assert_eq!(figure(text, "recovery", "failovers"), Some(1.0));
    assert_eq!(figure(text, "recovery", "failover p50"), Some(0.02));
    // The failover starts when the old leader is paused, and not when the old leader steps down.
    let paused = "0 phase faults; 0 n1 elected 1/1; 29..30 fault 1 pause n1; 60 n2 elected 2/1; \
        70..71 heal 1 resume n1; \
        72 n1 deposed 1; 100 phase heal";
    assert_eq!(figure(paused, "recovery", "leaderless"), Some(30.0));
    assert_eq!(figure(paused, "recovery", "failover max"), Some(0.03));
    // The history does not show when the first leader stopped, so the failover time is unknown.
    let unseen = "0 phase faults; 0 n1 elected 1/1; 60 n2 elected 2/1; 72 n1 deposed 1; 100 phase heal";
    assert_eq!(figure(unseen, "recovery", "failovers"), Some(1.0));
    assert_eq!(figure(unseen, "recovery", "failovers unmeasured"), Some(1.0));
    assert_eq!(figure(unseen, "recovery", "failover p50"), None);
    assert_eq!(figure("0 phase faults; 100 phase heal", "recovery", "leaderless"), None);
}

fn faulty() -> Header {
    let mut header = header();
    header.plan.faults.kinds = vec![FaultKind::Kill];
    header
}

#[test]
fn enough_was_seen() {
    let text = "10 n1 elected 1/1; 20..30 fault 1 kill n1; 25 aim 1 hit; 26 aim 2 missed; 40..41 heal 1; 50 phase end";
    let v = verdict(&faulty(), "coverage", text);
    assert_eq!(v.validity, Validity::Valid, "{v:?}");
    assert_eq!(v.summary, "1 election, 1 fault (kill)");
    valid("coverage", "10 n1 elected 1/1; 50 phase end");
    // No fault hit a leader, but a fault with another target took effect.
    let other = "10 n1 elected 1/1; 20..30 fault 1 kill n1; 25..26 fault 2 pause n2; 27 aim 2 moved; 50 phase end";
    assert_eq!(verdict(&faulty(), "coverage", other).validity, Validity::Valid);
}

#[test]
fn a_process_may_end_while_its_disk_is_full() {
    let run = |exits: u64| {
        format!(
            "10 n1 elected 1/1; 20..30 fault 1 disk n1; {exits} n1 exited no room; 40..41 heal 1 start n1; \
                42 n1 started 2; \
             60 phase end"
        )
    };
    let mut header = faulty();
    header.plan.faults.kinds = vec![FaultKind::Disk];
    for (exits, valid) in [(19, false), (25, true), (35, true), (50, false)] {
        let v = verdict(&header, "coverage", &run(exits));
        assert_eq!(v.validity == Validity::Valid, valid, "{exits}: {v:?}");
        assert_eq!(
            v.summary.contains("a process ended unexpectedly"),
            !valid,
            "{exits}: {v:?}"
        );
    }
}

#[test]
fn planned_kinds_that_took_no_effect_are_named() {
    let mut header = faulty();
    header.plan.faults.kinds = vec![FaultKind::Pause, FaultKind::Kill, FaultKind::Partition];
    let text = "10 n1 elected 1/1; 20..30 fault 1 pause n1; 40..41 heal 1; 50 phase end";
    let v = verdict(&header, "coverage", text);
    assert_eq!(v.validity, Validity::Unknown);
    assert!(v.summary.starts_with("no partition or kill fault took effect"), "{v:?}");
    let script = r#"{"at":"1s","lasting":"1s","fault":"packet"}"#;
    header.plan.faults.kinds.clear();
    header.plan.script = vec![serde_json::from_str(script).unwrap()];
    let v = verdict(&header, "coverage", text);
    assert!(v.summary.starts_with("no packet fault took effect"), "{v:?}");
}

#[test]
fn too_little_was_seen() {
    let check = |text: &str, why: &str| {
        let v = verdict(&faulty(), "coverage", text);
        assert_eq!(v.validity, Validity::Unknown, "{v:?}");
        // The summary contains the expected reason and no other reason.
        assert!(v.summary.contains(why) && !v.summary.contains(';'), "{}", v.summary);
    };
    let kill = "20..30 fault 1 kill n1";
    check(&format!("{kill}; 50 phase end"), "no leader was elected");
    check("10 n1 elected 1/1; 50 phase end", "no planned fault took effect");
    check(&format!("10 n1 elected 1/1; {kill}"), "the history is incomplete");
    let base = format!("10 n1 elected 1/1; {kill}; 50 phase end");
    let astray = format!(
        "{base}; 21..22 fault 2 pause n2; 23 aim 1 moved; 24 aim 2 moved; 25 aim 3 missed; 26 aim 4 hit non-leader"
    );
    check(&astray, "3 faults targeted the leader but hit other hosts");
    check(&format!("{base}; 31..32 fault 2 pause n1 fail"), "did not take effect");
    check(
        &format!("{base}; 31..32 fault 2 pause n1 lost"),
        "no outcome of fault 2 (pause)",
    );
    check(&format!("{base}; 31..32 heal 1 fail"), "was not healed");
    check(&format!("{base}; 31 aborted interrupted"), "aborted: interrupted");
    check(&format!("{base}; 31 n2 exited status 1"), "n2: status 1");
    check(
        &format!("{base}; 31 n2 garbage x; 32 n3 garbage y"),
        "(2 times), for example: n2: x",
    );
}

#[test]
fn long_fault_on_the_leader_must_cause_an_election() {
    let long = "10 n1 elected 1/1; 20..30 fault 1 pause n1; 2000..2001 heal 1; 3000 phase end";
    unknown("coverage", long, "no election followed");
    valid("coverage", &format!("{long}; 900 n2 elected 2/1"));
    valid("coverage", &format!("{long}; 5 n2 elected 2/1; 900..901 n2 leads 2/1"));
    valid("coverage", &long.replace("2000..2001", "500..501"));
}

#[test]
fn fault_on_a_crashed_host_has_no_effect() {
    let text = "10 n1 elected 1/1; 15 n2 crashed oops; 20..30 fault 1 pause n2; 40..41 heal 1; 50 phase end";
    assert_eq!(
        verdict(&faulty(), "coverage", text).summary,
        "no planned fault took effect"
    );
}

#[test]
fn the_final_leader_must_have_the_highest_id() {
    let answers = "10 phase final; 20..21 n1 follows 5 n2; 20..21 n2 leads 5/1; 20..21 n3 follows 5 n2";
    invalid("highest-leads", answers, "n2 leads, although n3");
    valid(
        "highest-leads",
        &answers.replace("20..21 n3 follows 5 n2", "5 n3 abandoned"),
    );
    unknown(
        "highest-leads",
        &answers.replace("n3 follows 5 n2", "n3 follows 5 n3"),
        "did not agree",
    );
}

#[test]
fn a_takeover_after_the_final_answers_is_no_lock_out() {
    let rejected = "10 phase final; 20..21 n1 follows 5 n2; 20..21 n2 leads 5/1; 20..21 n3 follows 5 n2; \
                    40 refused t5 h6 v41 n2";
    invalid("lock-out", rejected, "rejects writes of leader n2");
    valid("lock-out", &format!("{rejected}; 30 n3 elected 6/1"));
}
