//! Tests of which of two leaders without epochs counts as the old one. n1 claims first, and n2 at 5 s.
use super::*;

fn titles(checker: &str, events: &str, until: [u64; 2]) -> Vec<String> {
    let answers = |host, from, to| {
        (from..to)
            .step_by(100)
            .map(|at| format!("{at}..{at} {host} leads 0/1;"))
            .collect::<String>()
    };
    let answers = answers("n1", 100, until[0]) + &answers("n2", 5100, until[1]);
    let text = format!("10 n1 elected 0/1; 5000 n2 elected 0/1; {answers} {events}");
    let found = verdict(&header(), checker, &text).anomalies;
    found.into_iter().map(|anomaly| anomaly.title).collect()
}

#[track_caller]
fn check(events: &str, until: [u64; 2], blamed: &str) {
    let expected = match blamed {
        "both" => "neither n1 nor n2 stepped down within 1s".to_string(),
        host => format!("{host} did not step down within 1s"),
    };
    assert_eq!(titles("step-down", events, until), [expected], "{events}");
}

/// Returns the events of a run in which `leader` leads at the end, and lacks a row that `writer` acknowledged at 6 s.
fn lost_row(writer: &str, leader: &str) -> String {
    format!(
        "6000..6001 {writer} inserts 1; 9500 {writer} crashed; 20000 phase final; 20010..20011 {leader} leads 0/1;
         20010..20011 {writer} follows; 20010..20011 n3 follows; 20020..20030 {leader} scans"
    )
}

#[test]
fn each_fact_alone_selects_the_old_leader() {
    check("4000..4001 fault 1 partition n1", [9000, 9000], "n1");
    check("4000..4001 fault 1 partition n2", [9000, 9000], "n2");
    check("4950 n2 started 2", [9000, 9000], "n2");
    check("8000 n1 deposed 1", [8000, 9000], "n1");
    check("8000 n2 deposed 1", [9000, 8000], "n2");
    check(&lost_row("n1", "n2"), [9000, 9000], "n1");
    check(&lost_row("n2", "n1"), [9000, 9000], "n2");
}

#[test]
fn both_hosts_are_named_if_no_fact_decides_or_the_facts_disagree() {
    check("", [9000, 9000], "both");
    check(
        "4000..4001 fault 1 partition n1; 8000 n2 deposed 1",
        [9000, 8000],
        "both",
    );
    // A leader that steps down after its own fault has not given way.
    check(
        "7000..7001 fault 1 partition n2; 8000 n2 deposed 1",
        [9000, 8000],
        "both",
    );
}

#[test]
fn only_the_writes_of_the_old_leader_are_stale() {
    let writes = "6000..6001 n1 inserts 1; 6100..6101 n1 inserts 2; 6200..6201 n2 inserts 3";
    let found = titles("exclusion", &format!("4950 n2 started 2; {writes}"), [9000, 9000]);
    assert_eq!(
        found,
        ["n2 and n1 both led for at least 3.9s; 1 write of n2 took effect"]
    );
}
