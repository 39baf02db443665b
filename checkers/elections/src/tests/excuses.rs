//! Tests of which faults excuse an anomaly. The notice time is 1.1 s.
use super::observed::{listed, observed_header, working};
use super::*;
use FaultKind::{Clock, Disk, Kill, Partition, Pause};
use Validity::{Invalid, Unknown, ValidWithHazards};

/// Returns a header with the candidates n1 and n2, the server n3, and a promise with exceptions.
fn unless(guarantee: Guarantee, kinds: &[FaultKind]) -> Header {
    let mut header = observed_header();
    for (host, role) in header
        .hosts
        .iter_mut()
        .zip([HostRole::Candidate, HostRole::Candidate, HostRole::Server])
    {
        host.role = role;
    }
    let promise = header.promises.iter_mut().find(|p| p.guarantee == guarantee);
    promise.unwrap().holds = Holds::Unless(kinds.to_vec());
    header
}

/// Returns the events of the fault with this id, such as `pause n1` or `clock n3 1h`.
fn fault(id: u32, what: &str, from: u64, to: u64) -> String {
    let resume = what
        .strip_prefix("pause")
        .map_or(String::new(), |host| format!("resume{host}"));
    format!("{from}..{from} fault {id} {what}; {to}..{to} heal {id} {resume};")
}

/// Judges a run in which n2 is elected at 10 s, and n1 both works and believes that it leads in the time `late`.
fn overlap(kinds: &[FaultKind], faults: &str, late: (u64, u64)) -> [Verdict; 2] {
    let lines = |host, from, to| working(host, from, to).replace("follows", "leads 0/1");
    let lines = lines("n1", 100, 5000) + &lines("n1", late.0, late.1) + &lines("n2", 10_050, 30_000);
    let text = format!(
        "1 n1 matches deposed; 50 n1 elected 0/1; 10000 n2 elected 0/1; {} n1 deposed 1; {faults} {lines}",
        late.1
    );
    [Guarantee::ExclusiveWork, Guarantee::Exclusion].map(|own| verdict(&unless(own, kinds), own.name(), &text))
}

#[track_caller]
fn check(kinds: &[FaultKind], faults: &str, late: (u64, u64), expected: Validity) {
    let found = overlap(kinds, faults, late);
    assert!(found.iter().all(|v| v.validity == expected), "{faults}: {found:#?}");
}

#[test]
fn a_pause_excuses_the_old_leader_until_it_can_notice_its_loss() {
    let pause = fault(1, "pause n1", 5000, 12_000);
    for found in overlap(&[Pause], &pause, (12_010, 13_100)) {
        assert_eq!(found.validity, ValidWithHazards);
        assert!(
            found.anomalies[0].title.ends_with("; excused by fault 1 (pause)"),
            "{found:?}"
        );
    }
    for found in overlap(&[Pause], &pause, (12_010, 20_000)) {
        let anomaly = &found.anomalies[0];
        let note = "excuses fault 1 (pause), but not what happened from 13.";
        assert_eq!(found.validity, Invalid);
        assert!(anomaly.explanation.last().unwrap().contains(note), "{found:?}");
        assert!(
            anomaly.title.contains(" 7.9"),
            "the pause is no part of the duration: {found:?}"
        );
    }
    check(&[Clock], &pause, (12_010, 13_100), Invalid);
}

#[test]
fn a_pause_explains_no_more_than_its_duration() {
    for host in ["pause n1", "pause n3"] {
        check(&[Pause], &fault(1, host, 9700, 9900), (5000, 12_000), Invalid);
        check(
            &[Pause],
            &fault(1, host, 8000, 9990),
            (10_000, 11_100),
            ValidWithHazards,
        );
    }
}

#[test]
fn a_wrong_clock_explains_no_more_than_its_error() {
    let judged = |error: &str, expected| {
        let skew = fault(1, &format!("clock n1 -{error}"), 9000, 10_500);
        check(&[Clock], &skew, (10_000, 11_900), expected)
    };
    judged("2s", ValidWithHazards);
    judged("300ms", Invalid);
    judged("2ms", Invalid);
}

#[test]
fn a_fault_at_another_time_or_on_the_successor_excuses_nothing() {
    for (what, from, to) in [
        ("pause n1", 5000, 8000),
        ("pause n1", 20_000, 25_000),
        ("pause n2", 5000, 9400),
    ] {
        check(&[Pause], &fault(1, what, from, to), (10_000, 11_400), Invalid);
    }
}

#[test]
fn a_lost_or_shortened_lease_explains_only_the_start_of_an_overlap() {
    let faults = [
        ("kill n3", 9000, 9900),
        ("clock n3 1h", 9900, 25_000),
        ("clock n2 1h", 9900, 25_000),
    ];
    for (what, from, to) in faults {
        // The step-down of n1 shows that n2 is the successor.
        check(
            &[Kill, Clock],
            &fault(1, what, from, to),
            (5000, 11_100),
            ValidWithHazards,
        );
        check(&[Kill, Clock], &fault(1, what, from, to), (5000, 15_000), Invalid);
    }
    let late = (5000, 12_000);
    check(&[Clock], &fault(1, "clock n3 100ms", 9900, 25_000), late, Invalid);
    let isolated = fault(1, "partition n1", 5000, 25_000) + &fault(2, "clock n3 1h", 9900, 25_000);
    check(&[Clock], &isolated, late, Invalid);
}

/// Returns a header with the candidates n1 and n2, and the servers s1 to s3.
fn with_servers(guarantee: Guarantee, kinds: &[FaultKind]) -> Header {
    let mut header = unless(guarantee, kinds);
    header.hosts.truncate(2);
    header.hosts.extend(["s1", "s2", "s3"].map(|server| HostSpec {
        name: name(server),
        role: HostRole::Server,
        accepts_operations: false,
    }));
    header
}

/// Judges a run in which n1 holds the lock on `servers`, and works until `until`. n2 is elected at 10 s.
fn on_servers(kinds: &[FaultKind], witness: &str, servers: &[&str], events: &str, until: u64) -> Validity {
    let reports = ["s1", "s2", "s3"].map(|server| format!("2 {server} witness {witness};"));
    let grants: String = servers
        .iter()
        .map(|server| format!("40 {server} lock granted n1;"))
        .collect();
    let lines = working("n1", 100, until) + &working("n2", 10_050, 30_000);
    let text = format!(
        "1 n1 matches deposed; {} {grants} 50 n1 elected 0/1; 10000 n2 elected 0/1; {until} n1 deposed 1; {events} \
         {lines}",
        reports.concat()
    );
    let text = text.replace("follows", "leads 0/1");
    verdict(&with_servers(Guarantee::ExclusiveWork, kinds), "exclusive-work", &text).validity
}

#[test]
fn a_minority_of_servers_excuses_an_overlap_only_if_the_history_shows_how() {
    let judged = |kinds: &[FaultKind], events: &str| on_servers(kinds, "etcd", &["s2"], events, 11_100);
    for what in ["kill s1", "corrupt s1", "pause s1", "disk s1"] {
        let one = fault(1, what, 8000, 9900);
        let kinds = [Kill, Pause, Disk];
        assert_eq!(
            judged(&kinds, &(one.clone() + "9950 s2 lock expired n1;")),
            Invalid,
            "{what}"
        );
        let early = one.clone() + "9950 s2 lock ended n1;";
        let majority = one.clone() + &fault(2, "corrupt s3", 100, 200);
        assert_eq!(
            [&early, &majority].map(|events| judged(&kinds, events)),
            [ValidWithHazards; 2],
            "{what}"
        );
        assert_eq!(
            judged(&[Kill, Pause, Disk, Partition], &one),
            ValidWithHazards,
            "{what}"
        );
    }
    // The server may lead the others.
    assert_eq!(
        judged(&[Clock], &fault(1, "clock s1 1h", 9900, 25_000)),
        ValidWithHazards
    );
}

#[test]
fn one_server_matters_if_it_has_the_only_or_the_deciding_copy_of_a_lock() {
    let judged =
        |witness, servers: &[&str]| on_servers(&[Kill], witness, servers, &fault(1, "kill s1", 9000, 9900), 11_100);
    assert_eq!(judged("shared", &["s1"]), ValidWithHazards);
    assert_eq!(judged("alone", &["s1", "s2"]), ValidWithHazards);
    assert_eq!(judged("alone", &["s1", "s2", "s3"]), Invalid);
}

#[test]
fn a_fault_of_a_server_explains_only_an_overlap_of_its_time_and_size() {
    let judged = |what, from, to, until| {
        on_servers(
            &[Pause, Disk, Clock],
            "shared",
            &["s1"],
            &fault(1, what, from, to),
            until,
        )
    };
    for what in ["corrupt s1", "disk s1", "clock s1 1h"] {
        assert_eq!(judged(what, 9000, 9900, 11_100), ValidWithHazards, "{what}");
        assert_eq!(judged(what, 9000, 9900, 20_000), Invalid, "{what}");
        assert_eq!(judged(what, 1000, 2000, 11_100), Invalid, "{what}");
    }
    // A paused server confirms no lease.
    assert_eq!(judged("pause s1", 5000, 20_000, 20_000), Invalid);
}

#[test]
fn a_fault_of_a_server_does_not_explain_work_after_the_own_release() {
    let pause = fault(1, "pause n3", 9500, 9990) + "40 n3 lock granted n1 by n1;";
    check(
        &[Pause],
        &(pause.clone() + "9995 n3 lock expired n1;"),
        (10_000, 10_650),
        ValidWithHazards,
    );
    check(
        &[Pause],
        &(pause + "5000 n3 lock released n1 by n1;"),
        (10_000, 10_650),
        Invalid,
    );
}

#[test]
fn only_the_lost_state_of_a_majority_explains_that_no_leader_ever_comes() {
    let judged = |kinds: &[FaultKind], faults: &[&str]| {
        let faults: String = (1..).zip(faults).map(|(id, what)| fault(id, what, 100, 200)).collect();
        let text = format!(
            "1 n1 matches deposed; 5 phase faults; 10 n1 elected 0/1; 150 n1 deposed 1; {faults} 300 phase recovery;
             1400..1401 n1 follows; 1400..1401 n2 follows; 1500 phase final"
        );
        verdict(&with_servers(Guarantee::Recovery, kinds), "recovery", &text).validity
    };
    for what in ["corrupt s1", "disk s1", "kill s1", "pause n1", "clock n1 100ms"] {
        assert_eq!(judged(&[Kill, Disk, Pause, Clock], &[what]), Invalid, "{what}");
    }
    assert_eq!(judged(&[Disk], &["corrupt s1", "corrupt s2"]), ValidWithHazards);
    assert_eq!(judged(&[Clock], &["corrupt s1", "corrupt s2"]), Invalid);
    assert_eq!(judged(&[Clock], &["clock n1 1h"]), ValidWithHazards);
}

#[test]
fn the_clock_of_a_third_host_counts_only_if_this_host_took_the_lease() {
    let judged = |events: &str| {
        let mut header = unless(Guarantee::Exclusion, &[Clock]);
        header.hosts[2].role = HostRole::Candidate;
        let text = format!(
            "1 n1 matches deposed; 10 n1 elected 1/1; {} {events} 900 n2 elected 3/1; 1200..1201 n1 leads 1/1;
             1200..1201 n2 leads 3/1",
            fault(1, "clock n3 1h", 500, 5000)
        );
        verdict(&header, "exclusion", &text).validity
    };
    assert_eq!(
        ["", "600 n3 elected 2/1; 700 n3 deposed 1;"].map(judged),
        [Invalid, ValidWithHazards]
    );
}

#[test]
fn a_wrong_clock_delays_its_host_by_its_error_also_after_the_healing() {
    let late = (5000, 20_000);
    check(&[Clock], &fault(1, "clock n1 -1h", 6000, 7000), late, ValidWithHazards);
    check(&[Clock], &fault(1, "clock n1 -5s", 6000, 7000), late, Invalid);
    let restarted = fault(1, "clock n1 1h", 10, 20) + "30 n1 started 2;";
    check(&[Clock], &restarted, late, Invalid);
}

#[test]
fn a_clock_fault_of_another_host_does_not_excuse_a_late_step_down() {
    let judged = |what| {
        let answers = promises::answers("n1 leads 1/1", 100, 9000);
        let text = format!(
            "1 n1 matches deposed; 10 n1 elected 1/1; 20 n2 elected 2/1; {} {answers}",
            fault(1, what, 15, 50)
        );
        verdict(&unless(Guarantee::StepDown, &[Clock]), "step-down", &text).validity
    };
    let found = ["clock n1 -1h", "clock n1 -2s", "clock n2 1h", "clock n3 1h"].map(judged);
    assert_eq!(found, [ValidWithHazards, Invalid, Invalid, Invalid]);
}

#[test]
fn only_a_kill_of_a_server_around_the_lease_explains_its_early_end() {
    let judged = |faults: String| {
        let text = format!("{faults} 10000 n1 renewed 3000; 11000 n1 expired 1000");
        verdict(&unless(Guarantee::LeaseDuration, &[Kill]), "lease-duration", &text).validity
    };
    assert_eq!(judged(fault(1, "kill n3", 10_200, 10_500)), ValidWithHazards);
    assert_eq!(judged("10200 n3 crashed;".into()), ValidWithHazards);
    assert_eq!(judged(fault(1, "kill n3", 2000, 3000)), Invalid);
    assert_eq!(judged(fault(1, "kill n2", 10_200, 10_500)), Invalid);
    assert_eq!(judged(fault(1, "kill n3", 11_200, 11_500)), Invalid);
}

#[test]
fn a_damaged_disk_excuses_only_the_failed_restart_of_its_host() {
    let judged = |what| {
        let crash = "50000 phase recovery; 50010 n3 crashed; 50020 n3 abandoned";
        let text = format!("{} {crash}", fault(1, what, 100, 200));
        verdict(&unless(Guarantee::Restart, &[Disk]), "restart", &text).validity
    };
    assert_eq!(["point n3", "point n1"].map(judged), [ValidWithHazards, Invalid]);
}

#[test]
fn each_lost_row_needs_its_excuse() {
    let judged = |second: u64| {
        let text = format!(
            "5 n1 elected 7/1; {} 2000..2001 n2 inserts 1; {second}..{second} n2 inserts 2; 50000 phase final;
             50060..50061 n1 leads 7/1; 50060..50061 n2 follows; 50060..50061 n3 follows; 50070..50080 n1 scans",
            fault(1, "pause n2", 2100, 4000)
        );
        verdict(&unless(Guarantee::DurableWrites, &[Pause]), "durable-writes", &text).validity
    };
    assert_eq!([4100, 20_000].map(judged), [ValidWithHazards, Invalid]);
}

#[test]
fn a_pause_excuses_only_as_many_effects_as_fit_into_its_time() {
    let judged = |faults: &str, turns: usize, beliefs: &str| {
        let events = format!("10 n1 elected 0/1; 2000 n2 elected 0/1; {faults} {beliefs} 8900 n1 deposed 1");
        let rows = "n1 ".repeat(30) + &"n2 n1 ".repeat(turns) + "n2";
        let header = unless(Guarantee::OrderedEffects, &[Pause]);
        verdict(&header, "ordered-effects", &listed(&events, &rows)).validity
    };
    let pause = fault(1, "pause n1", 500, 2500);
    let both_lead = "8800..8801 n1 leads 0/1;";
    assert_eq!(judged(&pause, 2, ""), ValidWithHazards);
    assert_eq!(judged(&fault(1, "pause n3", 100, 300), 2, ""), Invalid);
    assert_eq!(judged(&pause, 200, ""), Unknown);
    assert_eq!(judged(&pause, 200, both_lead), Invalid);
}

#[test]
fn a_fatal_line_that_needs_no_fault_is_a_note() {
    let judged = |holds_when, lines: &str| {
        let mut header = holds(Guarantee::FatalLines, holds_when);
        header.plan.environment = Environment::Local;
        verdict(
            &header,
            "fatal-lines",
            &format!("5 phase faults; 100..110 fault 1 kill n2; {lines}"),
        )
    };
    let early = "50 n1 fatal FATAL: starting up; 200 n2 fatal FATAL: starting up";
    let found = judged(Holds::Never, early);
    assert_eq!(found.validity, Validity::Valid);
    assert!(
        found
            .summary
            .contains("note: 1 signature occurred before the first fault"),
        "{found:?}"
    );
    assert_eq!(
        judged(Holds::Never, "200 n2 fatal panic: no log").validity,
        ValidWithHazards
    );
    assert_eq!(judged(Holds::Always, early).validity, Invalid);
}
