//! Tests of the checkers with the writes that the tap has read.
//!
//! ```text
//! 20 n1 wrote sent=10 outcome=fail token=5 key=a job=b pattern=1     20 n1 requested KIND     20 n1 unread lost
//! ```
use super::*;
use Validity::{Invalid, Unknown, Valid, ValidWithHazards};
use serde_json::{Value, json};
use splitbrain_core::UnsolicitedEvent;

const WORK: &str = "exclusive-work";
const ORDER: &str = "ordered-effects";
const HANDOVER: &str = "1 n1 matches elected; 1 n1 matches deposed; 50 n1 elected 0/1; 1000 n2 elected 0/1;";

/// Without `ended`, a write takes 5 ms. In a value, `_` stands for a space.
pub(super) fn parse(host: Name, word: &str, w: &mut Words) -> Body {
    let mut event = json!({"event": word, "kind": "SET", "protocol": "redis", "outcome": "ok", "why": "a test"});
    match word {
        "requested" => event["kind"] = w.rest().into(),
        "unread" => event["lost"] = (w.next() == "lost").into(),
        _ => {}
    }
    for (name, value) in w.0.by_ref().map(|field| field.split_once('=').unwrap()) {
        event[name] = match (name, value.parse::<u64>()) {
            ("sent" | "ended", Ok(millis)) => {
                event["ended"] = json!(Nanos::millis(millis + 5));
                json!(Nanos::millis(millis))
            }
            ("undecided", _) => json!(true),
            (_, Ok(number)) => json!(number),
            _ => json!(value.replace('_', " ")),
        };
    }
    serde_json::from_value::<UnsolicitedEvent>(event)
        .unwrap()
        .into_body(host)
}

fn with_log() -> Value {
    json!({"elected": "won", "deposed": "lost", "writes": "SET"})
}

fn write(host: &str, at: u64, fields: &str) -> String {
    format!("{} {host} wrote sent={at} {fields};", at + 5)
}

fn writing(host: &str, from: u64, to: u64, fields: &str) -> String {
    (from..to).step_by(100).map(|at| write(host, at, fields)).collect()
}

#[track_caller]
fn check(observe: &Value, checker: &str, text: &str, validity: Validity, words: &str) {
    let mut header = holds(Guarantee::ExclusiveWork, Holds::Unless(vec![FaultKind::Pause]));
    header.plan.deploy = serde_json::from_value(json!({"candidate": {"observe": observe}})).unwrap();
    let found = verdict(&header, checker, text);
    assert_eq!(found.validity, validity, "{found:#?}");
    assert!(format!("{found:?}").contains(words), "{found:#?}");
}

/// n1 writes in the first second, and n2 in the next three. `more` are further events.
fn handover(old: &str, new: &str, more: &str) -> String {
    [
        HANDOVER,
        &writing("n1", 100, 900, old),
        &writing("n2", 1050, 4000, new),
        more,
    ]
    .concat()
}

#[test]
fn only_accepted_writes_prove_double_work() {
    let text = |fields| handover("", "", &writing("n1", 2000, 4000, fields));
    check(&with_log(), WORK, &text(""), Invalid, "n1 and n2 both ran SET for 1.");
    for fields in ["outcome=fail", "outcome=info", "job=a"] {
        check(&with_log(), WORK, &text(fields), Valid, "");
        check(&with_log(), ORDER, &text(fields), Valid, "");
    }
    check(&with_log(), WORK, &write("n1", 10, ""), Unknown, "1 accepted write");
}

#[test]
fn one_late_write_is_a_hazard_unless_its_host_was_elected_again() {
    let late = handover("", "", &write("n1", 2000, ""));
    check(&with_log(), WORK, &late, Valid, "");
    check(&with_log(), ORDER, &late, ValidWithHazards, "n1 ran SET after n2");
    let elected = late + "2010 n1 elected 0/2; 2060 n2 elected 0/2";
    check(&with_log(), ORDER, &elected, Valid, "39 writes were accepted");
}

#[test]
fn writes_that_the_network_has_delayed_have_no_order() {
    for (old, new) in [("", ""), ("token=1", "token=2")] {
        let delayed = |n: u64| format!("{0} n1 wrote sent={1} ended={0} {old};", 2000 + n * 300, 900 + n);
        let text = handover(old, new, &(0..5).map(delayed).collect::<String>());
        check(&with_log(), WORK, &text, Valid, "");
        check(&with_log(), ORDER, &text, Valid, "");
    }
}

#[test]
fn tokens_must_rise_from_writer_to_writer_in_each_resource() {
    let text = |fields| handover("token=1", "token=2", &write("n1", 2000, fields));
    check(
        &with_log(),
        ORDER,
        &text("token=1"),
        Invalid,
        "token 1 after the token 2 of n2",
    );
    check(
        &with_log(),
        ORDER,
        &text("token=2"),
        Invalid,
        "both ran SET with the token 2",
    );
    for fields in [
        "token=1 outcome=fail",
        "token=1 pattern=1",
        "token=1 key=a",
        "token=1 to=n3",
    ] {
        check(&with_log(), ORDER, &text(fields), Valid, "");
    }
}

#[test]
fn each_key_has_its_own_writer() {
    let observe = json!({"writes": "SET (?P<key>.)"});
    let text = |key: &str| {
        let writes = writing("n1", 100, 3000, "key=a") + &writing("n2", 150, 3000, &format!("key={key}"));
        format!("10 n1 takes a 0/1; 20 n2 takes {key} 0/1; {writes}")
    };
    check(&observe, WORK, &text("b"), Valid, "2 of 2 keys");
    check(&observe, "signals", &text("b"), Valid, "");
    check(&observe, WORK, &text("a"), Invalid, "key a: n1 and n2 both ran SET");
}

#[test]
fn a_log_with_dropped_lines_proves_nothing() {
    let why = splitbrain_core::machines::LINES_DROPPED_LINE.replace(' ', "_");
    let text = format!("{HANDOVER} 2000 n1 unread lost why={why}");
    let observe = json!({"elected": "won", "deposed": "lost"});
    check(&observe, "signals", HANDOVER, Valid, "");
    check(&observe, "signals", &text, Unknown, "journald has dropped lines of n1");
}

#[test]
fn an_addition_without_an_answer_may_be_repeated_by_its_retry() {
    let observe = json!({"writes": "SET (?P<job>.)"});
    let text = |fault: &str, change: &str| {
        let fields = format!("job=a to=n3 change={change}");
        write("n1", 100, &format!("{fields} outcome=info")) + &write("n1", 200, &fields) + fault
    };
    let before = "10..20 fault 1 kill n3";
    let during = "101..102 fault 1 kill n3";
    check(
        &observe,
        "exactly-once",
        &text(during, "addition"),
        Unknown,
        "may have run twice",
    );
    check(&observe, "exactly-once", &text(before, "addition"), Valid, "");
    check(
        &observe,
        "exactly-once",
        &text(during, "conditional-addition"),
        Valid,
        "",
    );
}

#[test]
fn a_job_may_have_one_accepted_write_of_each_pattern() {
    let once = "exactly-once";
    let mut observe = json!({"writes": ["SET (?P<job>.)", "DEL (?P<job>.)"]});
    let text = |fields| write("n1", 100, "job=a") + &write("n2", 200, fields);
    check(&observe, once, &text("job=a"), Invalid, "job a ran on n1 and n2");
    for fields in ["job=b", "job=a outcome=fail", "job=a pattern=1", "job=a database=north"] {
        check(&observe, once, &text(fields), Valid, "0 of ");
    }
    let retried = |fields| text(fields) + "150..160 fault 1 kill n1";
    check(&observe, once, &retried("job=a"), ValidWithHazards, "idempotent");
    check(&observe, once, &retried("job=a kind=RPUSH"), Invalid, "");
    for fields in [
        "job=a kind=INSERT_INTO_t_(upsert)",
        "job=a kind=POST_api_(idempotency_key)",
    ] {
        check(&observe, once, &retried(fields), ValidWithHazards, "idempotent");
        check(&observe, once, &text(fields), Invalid, "");
    }
    check(&observe, once, &retried("job=a kind=INSERT_INTO_upsert"), Invalid, "");
    observe["job"] = json!("starts (?P<key>.)");
    let logged = |fields| text(fields) + "90 n1 starts a; 190 n2 starts a";
    check(
        &observe,
        once,
        &logged("job=a outcome=fail"),
        ValidWithHazards,
        "logged",
    );
    check(&observe, once, &logged("job=a"), Invalid, "1 of 1 job");
}

#[test]
fn the_change_of_a_write_decides_whether_its_retry_is_harm() {
    let observe = json!({"writes": "SET (?P<job>.)"});
    for (fields, validity) in [
        ("kind=UPDATE_t change=addition", Invalid),
        ("kind=INSERT_INTO_t change=conditional-addition", Invalid),
        ("kind=INSERT_INTO_t change=overwrite", ValidWithHazards),
    ] {
        let text = write("n1", 100, "job=a") + &write("n2", 200, &format!("job=a {fields}"));
        check(
            &observe,
            "exactly-once",
            &(text + "150..160 fault 1 kill n1"),
            validity,
            "",
        );
    }
}

#[test]
fn a_write_without_a_known_outcome_proves_nothing_about_its_job() {
    let observe = json!({"writes": "SET (?P<job>.)"});
    let once = |fields: &str, more: &str, validity, words| {
        let text = write("n1", 100, "job=a") + &write("n2", 200, &format!("outcome=info {fields}")) + more;
        check(&observe, "exactly-once", &text, validity, words);
    };
    let fault = "150..160 fault 1 kill n1";
    let note = "1 job may have run twice; 1 write has no known outcome";
    once("job=a", "", Unknown, "job a may have run twice");
    once("job=a undecided=yes", "", Unknown, "the SET of n2");
    once(
        "job=a undecided=yes change=addition",
        fault,
        Unknown,
        "[deploy.effects]",
    );
    once("job=a undecided=yes change=overwrite", fault, Valid, note);
    once("job=a change=addition", fault, Unknown, "may have run twice");
    let refused = write("n3", 120, "job=a outcome=fail") + fault;
    once("job=a change=addition", &refused, Valid, note);
    once("job=b undecided=yes", "", Valid, "; 1 write has no known outcome");
    once("job=b", "300 n2 unread encrypted", Valid, "traffic of n2 was not read");
    once("job=a undecided=yes", &write("n3", 300, "job=a"), Invalid, "");
    let all_undecided = write("n1", 100, "job=a outcome=info undecided=yes");
    check(
        &observe,
        "signals",
        &all_undecided,
        Unknown,
        "shows whether it took effect",
    );
}

#[test]
fn an_unread_connection_to_the_resource_may_have_writes() {
    let observe = json!({"writes": "SET (?P<job>.)"});
    let text = write("n1", 100, "job=a to=n3") + "200 n2 unread encrypted peer=n3:443;";
    check(&observe, "signals", &text, Unknown, "writes may be missing");
    let of_all = text + "300 n1 unread encrypted peer=n3:443";
    check(&observe, "signals", &of_all, Unknown, "to n3:443 was not read");
    let to_other = write("n1", 100, "job=a to=n3") + "200 n1 unread encrypted peer=n2:443";
    check(&observe, "signals", &to_other, Valid, "was not read");
}

#[test]
fn a_process_that_repeats_its_jobs_only_after_a_fault_has_a_right_pattern() {
    let observe = json!({"writes": "RPUSH (?P<job>.)"});
    let text = |jobs: &str| {
        let of_job = |(n, job): (u64, char)| write("n1", n * 100, &format!("job={job} kind=RPUSH"));
        (1..).zip(jobs.chars()).map(of_job).collect::<String>() + "250..251 fault 1 pause n1; 260..261 heal 1 resume n1"
    };
    check(&observe, "exactly-once", &text("abccddee"), Invalid, "3 of 5 jobs");
    check(&observe, "exactly-once", &text("aabbccdd"), Unknown, "one request");
}

#[test]
fn missing_writes_make_the_run_unknown() {
    let observe = json!({"writes": "INSERT INTO invoice (?P<token>.)"});
    let signals = |text: &str, validity, words| check(&observe, "signals", text, validity, words);
    let kinds = "1 n1 requested BEGIN; 2 n1 requested INSERT INTO bills; 3 n1 requested INSERT INTO invoices";
    signals(kinds, Unknown, "are 'INSERT INTO invoices', 'INSERT INTO bills'");
    signals("1 n1 unread encrypted", Unknown, "traffic of n1 was not read");
    signals(&write("n1", 10, ""), Unknown, "captured no whole number");
    signals(&write("n1", 10, "token=1 outcome=fail"), Unknown, "was accepted");
    let after_write = |more: &str| write("n1", 10, "token=1") + more;
    signals(&after_write("20 n1 unread lost"), Unknown, "writes may be missing");
    signals(&after_write("20 n1 unread encrypted"), Valid, "was not read");
    let rare = after_write(&write("n1", 5000, "token=1"));
    signals(&rare, Unknown, "increase idle");
    signals(
        &(rare + "20..30 fault 1 pause n1; 4900..4910 heal 1 resume n1"),
        Valid,
        "",
    );
}
