//! Tests of the overlaps of turns and of their excuse. The lease is 3 s, `s1` has the locks, and `s2` the data.
use super::*;
use Validity::{Invalid, Unknown, Valid, ValidWithHazards};
use serde_json::{Value, json};
use splitbrain_core::UnsolicitedEvent;

/// Parses `event JSON`. In the text, numbers are milliseconds.
pub(super) fn parse(host: Name, w: &mut Words) -> Body {
    fn scale(value: &mut Value) {
        match value {
            Value::Number(millis) => *value = json!(Nanos::millis(millis.as_u64().unwrap())),
            Value::Array(all) => all.iter_mut().for_each(scale),
            Value::Object(all) => all.values_mut().for_each(scale),
            _ => {}
        }
    }
    let mut event = serde_json::from_str(&w.rest()).unwrap();
    scale(&mut event);
    serde_json::from_value::<UnsolicitedEvent>(event)
        .unwrap()
        .into_body(host)
}

fn event(at: u64, host: &str, mut fields: Value, more: Value) -> String {
    fields
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    format!("{} {host} event {fields};", fields["ended"].as_u64().unwrap_or(at))
}

fn read(host: &str, at: u64, more: Value) -> String {
    let begin = json!({"event": "turn-began", "text": "SELECT", "during": [at, at + 1]});
    event(at + 1, host, begin, more)
}

fn write(host: &str, at: u64, more: Value) -> String {
    let write = json!({"event": "wrote", "kind": "INSERT", "protocol": "postgres", "to": "s2", "outcome": "ok",
        "change": "addition", "sent": at, "ended": at + 1});
    event(at + 1, host, write, more)
}

fn turn(host: &str, from: u64, to: u64) -> String {
    read(host, from, json!({})) + &write(host, to, json!({}))
}

fn header_with(mut deploy: Value) -> Header {
    let mut header = holds(Guarantee::ExclusiveWork, Holds::Unless(vec![FaultKind::Pause]));
    header.hosts = ["n1", "n2", "s1", "s2"]
        .map(|host| HostSpec {
            name: name(host),
            role: if host < "s" {
                HostRole::Candidate
            } else {
                HostRole::Server
            },
            accepts_operations: host < "s",
        })
        .into();
    for promise in &mut header.promises {
        promise.failure_timeout = promise.failure_timeout.and(Some(Nanos::secs(3)));
    }
    deploy["shape"] = json!("turns");
    deploy["failure-timeout"] = json!("3s");
    header.plan.deploy = serde_json::from_value(deploy).unwrap();
    header
}

#[track_caller]
fn check_with(promises: Value, text: &str, validity: Validity, words: &str) {
    let deploy = json!({"promises": promises, "candidate": {"observe": {"begins": "SELECT", "writes": "INSERT"}}});
    let found = verdict(&header_with(deploy), "exclusive-work", text);
    assert_eq!(found.validity, validity, "{found:#?}");
    assert!(format!("{found:?}").contains(words), "{found:#?}");
}

#[track_caller]
fn check(text: &str, validity: Validity, words: &str) {
    check_with(json!({}), text, validity, words);
}

#[test]
fn a_write_shows_with_its_commit() {
    let first =
        |commit: u64| read("n1", 100, json!({})) + &write("n1", 110, json!({"committed": commit, "ended": commit + 1}));
    check(&(first(120) + &turn("n2", 130, 140)), Valid, "0 of 2 turns");
    check(&(first(200) + &turn("n2", 130, 140)), Invalid, "n2 ran INSERT");
    let after_fault = "10..20 fault 1 kill s2; 50..60 heal 1 start s2;".to_string();
    check(&(after_fault + &first(200) + &turn("n2", 130, 140)), Invalid, "");
}

#[test]
fn a_write_that_changes_nothing_leaves_its_turn_open() {
    let slow = |host, at| turn(host, at, at + 100) + &write(host, at + 5, json!({"outcome": "fail"}));
    check(&(slow("n1", 100) + &slow("n2", 110)), Invalid, "");
    let refused = read("n2", 110, json!({})) + &write("n2", 210, json!({"outcome": "fail"}));
    check(&(slow("n1", 100) + &refused), Valid, "");
}

#[test]
fn the_order_of_requests_pairs_turns_that_follow_closely() {
    let own = |order| read("n1", 100, json!({"order": 1})) + &write("n1", 200, json!({"order": order}));
    let next = read("n1", 200, json!({"order": 3})) + &turn("n2", 150, 160);
    check(&(own(2) + &next), Invalid, "");
    check(&(own(4) + &next), Valid, "");
}

#[test]
fn the_turns_of_two_databases_are_apart() {
    let of = |host, at, database| read(host, at, json!({})) + &write(host, at + 50, json!({"database": database}));
    check(&(of("n1", 100, "a") + &of("n2", 110, "b")), Valid, "");
    check(&(of("n1", 100, "a") + &of("n2", 110, "a")), Invalid, "");
}

#[test]
fn a_read_sees_the_snapshot_of_its_transaction() {
    let text = |during: [u64; 2], is_stated: bool, reads: Value, change: &str| {
        let witness = json!({"event": "witness", "server": "postgres", "contact": true});
        let snapshot = json!({"during": during, "is_stated": is_stated, "server": "s2"});
        [
            event(1, "s2", witness, json!({"default_reads": reads})),
            turn("n1", 100, 200),
            read("n2", 210, json!({"snapshot": snapshot})),
            write("n2", 300, json!({"change": change})),
        ]
        .concat()
    };
    let waited = [105, 205];
    check(&text(waited, true, json!(null), "addition"), Invalid, "snapshot");
    check(&text(waited, false, json!("snapshot"), "addition"), Invalid, "");
    check(&text(waited, false, json!("latest"), "addition"), Valid, "");
    check(&text(waited, false, json!(null), "addition"), Unknown, "isolation");
    check(&text(waited, true, json!(null), "overwrite"), Valid, "");
    check(&text([195, 205], true, json!(null), "addition"), Unknown, "may have");
    check(&text([202, 205], true, json!(null), "addition"), Valid, "");
}

#[test]
fn a_write_without_an_answer_makes_an_overlap_unknown() {
    let text = |change: &str| {
        let unanswered = write("n1", 200, json!({"outcome": "info", "change": change}));
        read("n1", 100, json!({})) + &unanswered + &turn("n2", 130, 140)
    };
    check(&text("addition"), Unknown, "no answer");
    check(&text("conditional"), Valid, "");
}

const GRANT: &str = "1 s1 witness alone; 90 s1 lock granted n1 by n1 ttl 3000;";
const PAUSE: &str = "110..120 fault 1 pause n1; 4000..4010 heal 1 resume n1;";

#[test]
fn only_a_lock_that_a_fault_has_ended_excuses_an_overlap() {
    let text = |lock: &str, fault: &str| [lock, fault, &turn("n1", 100, 4020), &turn("n2", 3200, 3300)].concat();
    let expired = format!("{GRANT} 3090 s1 lock expired n1; 3190 s1 lock granted n2 by n2;");
    check(&text(&expired, PAUSE), ValidWithHazards, "excused by fault 1");
    let always = json!({"exclusive-work": "always"});
    check_with(always, &text(&expired, PAUSE), Invalid, "");
    // The turn is longer than its lease anyway, or the fault has hit the rival.
    let short = "110..120 fault 1 pause n1; 150..160 heal 1 resume n1;";
    for fault in ["", short, &PAUSE.replace("n1", "n2")] {
        check(&text(&expired, fault), Invalid, "");
    }
    // The program has released the lock itself, or has kept it.
    for end in ["105 s1 lock released n1 by n1;", "105 s1 lock ended n1;", ""] {
        check(&text(&format!("{GRANT}{end}"), PAUSE), Invalid, "");
    }
    check(&text("", PAUSE), Unknown, "no witness shows");
}

#[test]
fn a_lost_lock_excuses_no_later_turn() {
    let first = format!("{GRANT} 110..120 fault 1 kill s1;") + &turn("n1", 100, 160);
    check(&(first.clone() + &turn("n2", 130, 140)), ValidWithHazards, "");
    let without_lock = turn("n1", 2100, 2160) + &turn("n2", 2110, 2170);
    check(&(first + &without_lock), Invalid, "");
}

#[test]
fn the_requests_show_a_lock_that_no_witness_knows() {
    let step = json!({"event": "step", "step": "UPDATE leases", "protocol": "postgres", "to": "s2", "outcome": "ok",
        "sent": 90, "ended": 91});
    let turns = turn("n1", 100, 4020) + &turn("n2", 3200, 3300);
    let text = event(91, "n1", step, json!({})) + PAUSE + &turns;
    check(&text, ValidWithHazards, "The lock 'UPDATE leases' of n1 ended");
}

#[test]
fn a_write_that_is_under_way_when_its_lock_ends_may_be_late() {
    let text = |end: &str| {
        let late = read("n1", 100, json!({})) + &write("n1", 130, json!({"ended": 4100}));
        let fault = "110..120 fault 1 pause s2; 4000..4010 heal 1 resume s2;";
        [GRANT, end, fault, &late, &turn("n2", 4090, 4200)].concat()
    };
    for end in ["3090 s1 lock expired n1;", "2000 s1 lock released n1 by n1;"] {
        check(&text(end), ValidWithHazards, "may have overlapped");
    }
    check(&text("4110 s1 lock released n1 by n1;"), Valid, "");
}

#[test]
fn an_invariant_does_not_judge_the_turns() {
    let deploy = json!({"invariants": {"alive": {"command": "true"}}, "candidate": {"observe": {"writes": "INSERT"}}});
    let text = write("n1", 100, json!({})) + &write("n2", 200, json!({}));
    let found = verdict(&header_with(deploy), "exclusive-work", &text);
    assert_eq!(found.validity, Unknown, "{found:?}");
    assert!(found.summary.contains("add begins"), "{found:?}");
}

#[test]
fn a_fault_explains_an_early_turn_only_by_its_own_size() {
    let header = header_with(json!({"period": "20s", "candidate": {"observe": {"writes": "INSERT"}}}));
    let judged = |until: u64| {
        let turns = [("n1", 100), ("n1", 20_100), ("n1", 40_100), ("n2", 43_000)];
        let writes = turns.map(|(host, at)| write(host, at, json!({}))).concat();
        let pause = format!("33000..33000 fault 1 pause n2; {until}..{until} heal 1 resume n2;");
        verdict(&header, "period", &(writes + &pause)).validity
    };
    assert_eq!([42_900, 34_000].map(judged), [ValidWithHazards, Invalid]);
}
