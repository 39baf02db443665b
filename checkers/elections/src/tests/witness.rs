//! Tests of the checkers that read the grants of a lock server.
use super::observed::{observed_header, working};
use super::*;
use splitbrain_core::UnsolicitedEvent;
use splitbrain_core::witness::{LockEvent, LockServer, WitnessReport};

/// Parses `lock CHANGE HOLDER [by SENDER] [ttl MILLISECONDS] [forever] [key KEY]`, and
/// `witness alone|shared|etcd|lost`.
pub(super) fn parse(host: Name, word: &str, w: &mut Words) -> Body {
    let first = w.next();
    if word == "witness" {
        let report = WitnessReport {
            default_reads: None,
            server: if first == "etcd" {
                LockServer::Etcd
            } else {
                LockServer::Redis
            },
            contact: first != "lost",
            replicated: first == "shared" || first == "etcd",
            note: "refused".into(),
        };
        return UnsolicitedEvent::Witness(Box::new(report)).into_body(host);
    }
    let mut event = LockEvent::new(
        "leader",
        serde_json::from_value(first.into()).unwrap(),
        w.next().parse().ok(),
    );
    while let Some(word) = w.0.next() {
        match word {
            "by" => event.sender = Some(name(w.next())),
            "ttl" => event.ttl = Some(Nanos::millis(w.number())),
            "key" => event.key = w.next().into(),
            _ => event.permanent = true,
        }
    }
    UnsolicitedEvent::Lock(Box::new(event)).into_body(host)
}

fn reports(server: &str, kind: &str, to: u64) -> String {
    (0..to)
        .step_by(250)
        .map(|at| format!("{at} {server} witness {kind};"))
        .collect()
}

/// n1 holds the lock on s1 until 3 s, and n2 from 3.1 s on.
fn handover(end: &str) -> String {
    let first = "40 s1 lock granted n1 by n1; 50 n1 elected 0/1; 60 n1 matches deposed";
    format!("{first}; 3000 s1 lock {end}; 3100 s1 lock granted n2 by n2; 3110 n2 elected 0/1;")
}

/// Returns the events of one work line, whose time is known to 300 ms.
fn works_once(host: &str, at: u64) -> String {
    let answer = |at: u64| format!("{at}..{} {host} follows;", at + 5);
    format!(
        "{}{} {host} works;{}{at} {host} works;",
        answer(at - 200),
        at - 190,
        answer(at - 50)
    )
}

#[track_caller]
fn check(checker: &str, text: &str, validity: Validity, words: &str) -> Verdict {
    let found = verdict(&observed_header(), checker, text);
    assert_eq!(found.validity, validity, "{found:#?}");
    assert!(format!("{found:?}").contains(words), "{found:#?}");
    found
}

#[test]
fn rare_work_after_the_expiry_is_a_violation_although_the_successor_never_works() {
    let text = handover("expired n1") + &reports("s1", "alone", 6000) + &works_once("n1", 4000);
    check(
        "locked-work",
        &text,
        Validity::Invalid,
        "after n2 got the lock 'leader'",
    );
    assert_eq!(verdict(&observed_header(), "exclusive-work", &text).total_anomalies, 0);
    let paused = text + "500..510 fault 1 pause n1; 3700..3710 heal 1 resume n1";
    check("locked-work", &paused, Validity::ValidWithHazards, "excused by fault 1");
}

#[test]
fn a_release_confirms_a_short_grant_unless_the_worker_gets_the_next_one_at_once() {
    let base = handover("released n1 by n1") + &works_once("n1", 4000) + &reports("s1", "alone", 4400);
    let text = |end: &str, next: u64| {
        format!("{base} 4400 s1 lock {end}; {next} s1 lock granted n1 by n1; 6000 s1 witness alone")
    };
    check(
        "locked-work",
        &text("released n2 by n2", 5500),
        Validity::Invalid,
        "n1 worked until",
    );
    for text in [text("released n2 by n2", 4410), text("ended n2", 5500)] {
        check("locked-work", &text, Validity::Valid, "no replica worked");
    }
}

#[test]
fn a_leader_gets_the_notice_time_for_a_loss_that_it_cannot_foresee() {
    let text = |at| handover("ended n1") + &reports("s1", "alone", 60_000) + &works_once("n1", at);
    check(
        "locked-work",
        &text(4000),
        Validity::ValidWithHazards,
        "before it had to notice",
    );
    check("locked-work", &text(50_000), Validity::Invalid, "n1 worked until");
}

#[test]
fn work_is_innocent_unless_the_witness_proves_another_holder() {
    let base = handover("expired n1") + &works_once("n1", 4000);
    let complete = base.clone() + &reports("s1", "alone", 6000);
    for text in [
        base.clone() + &reports("s1", "alone", 4400),
        base.clone() + &reports("s1", "alone", 3500) + "5000 s1 witness alone; 5001 s1 witness alone",
        complete.clone() + "3900 s1 witness lost",
        complete.clone() + "4300 s1 lock expired n2; 4301 s1 lock granted n1",
        complete.clone() + "40 s2 lock granted n1; 41 s2 witness alone",
        complete.clone() + "1 s2 witness lost; 1 s3 witness lost",
        complete.replace("3110 n2 elected 0/1", ""),
    ] {
        check("locked-work", &text, Validity::Valid, "no replica worked");
    }
    let replicated = base + &reports("s1", "shared", 6000) + "1 s2 witness lost; 1 s3 witness lost";
    check("locked-work", &replicated, Validity::Invalid, "n1 worked until");
}

#[test]
fn an_election_names_the_holder_if_the_server_does_not() {
    let text = handover("expired n1") + &reports("s1", "alone", 6000) + &works_once("n1", 4000);
    let text = text
        .replace("granted n1 by n1", "granted ?")
        .replace("granted n2 by n2", "granted ?");
    check("locked-work", &text, Validity::Invalid, "after n2 got the lock");
    assert!(check("lock-owner", &text, Validity::Valid, "does not tell").does_not_apply);
}

#[test]
fn the_margin_is_the_time_from_the_last_work_to_the_expiry() {
    for (last, margin) in [(2200, 0.8), (3400, -0.4)] {
        let text = handover("expired n1") + "1 s1 witness alone;" + &working("n1", 100, last + 1);
        let figures = check("locked-work", &text, Validity::Valid, "end of").measurements;
        assert!((figures[0].value - margin).abs() < 1e-6, "{figures:?}");
    }
}

#[test]
fn each_mistake_with_the_election_lock_has_its_own_checker() {
    let growth = "3200 s1 lock renewed n2 ttl 3000; 3300 s1 lock renewed n2 ttl 5000; \
                  3400 s1 lock renewed n2 ttl 7000; 3500 s1 lock renewed n2 ttl 9000";
    let mistakes = [
        (
            "lock-owner",
            "3200 s1 lock renewed n2 by n1",
            "n1 renewed the lock 'leader' of n2",
        ),
        (
            "lock-owner",
            "3200 s1 lock released n2 by n1",
            "n1 released the lock 'leader' of n2",
        ),
        (
            "lock-owner",
            "3200 s1 lock released n2 by n1; 3201 s1 lock granted n1 by n1",
            "n1 overwrote the lock 'leader' of n2",
        ),
        (
            "lock-expiry",
            "3200 s1 lock renewed n2 forever",
            "n2 held the lock 'leader' without an expiry",
        ),
        ("bounded-expiry", growth, "grew from 5"),
    ];
    for (checker, events, title) in mistakes {
        let text = format!("1 s1 witness alone; {}{events}", handover("expired n1"));
        check(checker, &text, Validity::ValidWithHazards, title);
        for (other, ..) in mistakes.iter().filter(|(other, ..)| *other != checker) {
            check(other, &text, Validity::Valid, "");
        }
    }
    let job = "3300 s1 lock granted n1 forever key job-lock; 3400 s1 lock released n1 by n2 key job-lock";
    for checker in ["lock-owner", "lock-expiry"] {
        check(
            checker,
            &format!("1 s1 witness alone; {}{job}", handover("expired n1")),
            Validity::Valid,
            "",
        );
    }
}

#[test]
fn a_witness_without_contact_proves_nothing() {
    let mut header = observed_header();
    let text = "1 s1 witness lost; 50 n1 elected 0/1";
    assert!(check("locked-work", text, Validity::Valid, "s1 had no contact: refused").does_not_apply);
    let deploy = r#"{"candidate":{"observe":{"work":"x"}},"promises":{"locked-work":"always"}}"#;
    header.plan.deploy = serde_json::from_str(deploy).unwrap();
    assert_eq!(verdict(&header, "locked-work", text).validity, Validity::Unknown);
}

#[test]
fn a_lasting_key_beside_a_lock_that_expires_is_no_lock() {
    let data = "41 s1 lock granted n1 forever key lock-token; 3101 s1 lock granted n2 forever key lock-token;";
    let text = handover("expired n1") + "1 s1 witness alone;" + data;
    check("lock-expiry", &text, Validity::Valid, "no lock was without an expiry");
}

#[test]
fn the_lock_of_a_migration_is_no_election_lock() {
    let start = "1 s1 witness alone; 40 s1 lock granted n1; 2000 n1 elected 0/1; 20000..20005 n1 leads 0/1;";
    let passed = "5000 s1 lock ended n1; 5001 s1 lock granted n2; 7000 s1 lock ended n2;";
    for (rest, is_election_lock) in [
        (passed, false),
        ("2400 s1 lock released n1 by n1", false),
        ("5000 s1 lock ended n1", true),
        ("2400 s1 lock expired n1", true),
        ("2400 s1 lock ended n1; 4000 s1 lock granted n1", true),
        (&format!("{passed} 5010 n2 elected 0/1"), true),
    ] {
        let found = check("lock-expiry", &format!("{start}{rest}"), Validity::Valid, "");
        assert_eq!(!found.does_not_apply, is_election_lock, "{rest}");
    }
}

const LONG_REIGN: &str = "50 n1 elected 0/1; 2000..2010 fault 1 partition n1; 20000..20005 n1 leads 0/1;";

/// n1 loses the lock on `server` at `at`, and has it again 500 ms later.
fn retaken(server: &str, at: u64) -> String {
    let first = format!("40 {server} lock granted n1; 1000 {server} lock renewed n1; {at} {server} lock ended n1");
    format!("{first}; {} {server} lock granted n1;", at + 500) + &reports(server, "alone", 9000)
}

#[test]
fn a_reign_that_spans_two_grants_is_a_hazard() {
    let one = retaken("s1", 3000) + LONG_REIGN;
    for text in [
        one.replace("granted n1", "granted ?"),
        one.replace("alone", "shared") + "1 s2 witness lost; 1 s3 witness lost",
        one.clone() + &retaken("s2", 3100) + "40 s3 lock granted n1; 41 s3 witness alone",
        one,
    ] {
        let found = check(
            "lock-continuity",
            &text,
            Validity::ValidWithHazards,
            "n1 lost the lock 'leader'",
        );
        assert_eq!(found.total_anomalies, 1);
    }
}

#[test]
fn a_second_grant_is_innocent_unless_the_leader_has_ignored_a_loss() {
    let one = retaken("s1", 3000) + LONG_REIGN;
    for (why, text) in [
        (
            "late lines",
            one.replace("leads 0/1", "leads 0/2") + "3900 n1 deposed 1; 3901 n1 elected 0/2",
        ),
        ("no fault", one.replace("2000..2010 fault 1 partition n1;", "")),
        ("own release", one.replace("ended n1", "released n1 by n1")),
        ("never kept", one.replace("1000 s1 lock renewed n1;", "")),
        (
            "each tick",
            one.clone() + "6000 s1 lock ended n1; 6500 s1 lock granted n1",
        ),
        ("no contact", one.clone() + "3100 s1 witness lost"),
        ("restart", one.replace("lock ended n1", "started 2")),
        ("found", one.replace("3500 s1 lock granted", "3500 s1 lock found")),
        ("minority", one.clone() + "1 s2 witness lost; 1 s3 witness lost"),
        ("in turn", one.clone() + &retaken("s2", 4000) + &retaken("s3", 5000)),
        ("second lock", one.clone() + "41 s1 lock granted n1 key other"),
        (
            "short stranger",
            one.replace("granted n1", "granted ?") + "4000 s1 lock ended ?",
        ),
        (
            "slow rival",
            one.replace("granted n1", "granted ?") + "8000 n2 elected 0/1",
        ),
    ] {
        let found = verdict(&observed_header(), "lock-continuity", &text);
        assert_eq!(found.validity, Validity::Valid, "{why}");
    }
}

#[test]
fn only_a_log_with_step_downs_can_show_a_silent_loss() {
    for signal in [r#"{"elected":"won"}"#, r#"{"work":"x"}"#] {
        let mut header = observed_header();
        let deploy = format!(r#"{{"candidate":{{"observe":{signal}}},"promises":{{"lock-continuity":"always"}}}}"#);
        header.plan.deploy = serde_json::from_str(&deploy).unwrap();
        assert!(
            format!("{:?}", crate::check_promises(&header)).contains("elected and deposed"),
            "{signal}"
        );
    }
}

#[test]
fn a_lock_server_that_only_tls_reaches_leaves_the_run_unknown() {
    let mut header = observed_header();
    header.hosts.extend(["s1", "s2"].map(|host| HostSpec {
        name: name(host),
        role: HostRole::Server,
        accepts_operations: false,
    }));
    let is_hidden = |more: &str| {
        let text = format!("1 s2 witness lost; 50 n1 elected 0/1; {more}");
        verdict(&header, "coverage", &text)
            .summary
            .contains("traffic of n1 to s2:6379")
    };
    let tls = "20 n1 unread encrypted peer=s2:6379 why=it_is_encrypted;";
    assert!(is_hidden(tls));
    assert!(is_hidden(&format!("10 n2 unread other peer=s2:6379; {tls}")));
    assert!(!is_hidden("20 n1 unread other peer=s2:6379"));
    assert!(!is_hidden(&format!("{tls} 30 s2 witness alone")));
    assert!(!is_hidden(&format!(
        "{tls} 30 s1 witness alone; 40 s1 lock granted n1 by n1"
    )));
}
