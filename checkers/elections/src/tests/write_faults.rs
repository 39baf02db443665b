//! Tests of the checkers `late-write` and `lost-answer`.
use super::*;
use serde_json::{from_value, json};
use splitbrain_core::UnsolicitedEvent;
use splitbrain_core::impairment::Impairment;
use splitbrain_core::writes::WriteFault;

pub(super) fn planned() -> Header {
    let mut header = observed::with_signal(r#"{"elected":"won","deposed":"lost","writes":"INSERT"}"#);
    let entry = |fault: WriteFault| from_value(json!({"lasting": "1s", "fault": fault})).unwrap();
    header.plan.script = WriteFault::ALL.map(entry).into();
    header
}

/// Parses `fault`, `heal`, `unread`, or a write such as `n1 held` and `n1 ok fault=1 token=5`.
fn event(kind: WriteFault, index: u64, line: &str) -> Event {
    let time = Nanos::secs(index + 1);
    let words: Vec<_> = line.split(' ').collect();
    let step = FaultStep {
        fault: 1,
        kind: FaultKind::Connection,
        description: String::new(),
        targets: vec![name("n1")],
        action: Action::Impair {
            hosts: vec![name("n1")],
            fault: 1,
            impairment: Box::new(Impairment::Write(kind)),
        },
        proofs: Vec::new(),
    };
    let added = |host, json| {
        let body = from_value::<UnsolicitedEvent>(json).unwrap().into_body(name(host));
        (Process::Host(name(host)), Kind::Info, body)
    };
    let (process, kind, body) = match words[0] {
        "fault" => (Process::Nemesis, Kind::Invoke, Body::Fault(step)),
        "heal" => (Process::Nemesis, Kind::Invoke, Body::Heal(step)),
        "unread" => added("n1", json!({"event": "unread", "why": "", "lost": true})),
        host => {
            let mut write = json!({
                "event": "wrote", "kind": "INSERT", "protocol": "postgres", "outcome": words[1],
                "sent": time, "ended": time,
            });
            if words[1] == "held" {
                write["event"] = json!("write-held");
                write["outcome"] = json!("info");
                write["fault"] = json!(1);
            }
            for (key, value) in words.iter().filter_map(|word| word.split_once('=')) {
                write[key] = value.parse().unwrap_or(json!(value));
            }
            added(host, write)
        }
    };
    Event {
        index,
        time,
        process,
        kind,
        error: None,
        body,
    }
}

#[track_caller]
fn check(kind: WriteFault, text: &str, validity: Validity, words: &str) {
    let events: Vec<_> = (0..)
        .zip(text.split("; "))
        .map(|(index, line)| event(kind, index, line))
        .collect();
    let found = judge(&planned(), &events)
        .into_iter()
        .find(|verdict| verdict.checker == kind.name())
        .unwrap();
    well_formed(&found, &events);
    assert!(
        found.validity == validity && found.summary.contains(words),
        "{text}: {found:?}"
    );
}

#[test]
fn a_late_write_is_judged_only_after_a_write_of_a_successor() {
    use Validity::*;
    for (during, after, validity, words) in [
        ("n2 ok", "n1 fail", Valid, "refused the late INSERT of n1"),
        ("n2 ok", "n1 ok", ValidWithHazards, "after a write of n2"),
        ("n2 ok token=2", "n1 ok token=1", Invalid, "token 1 after the token 2"),
        ("n2 ok token=1; n3 ok token=3", "n1 ok token=2", Invalid, "3 of n3"),
        ("n2 ok token=2", "n1 ok token=2", ValidWithHazards, "accepted"),
        ("n2 ok token=2 to=n3", "n1 ok token=1", ValidWithHazards, "accepted"),
        ("n2 ok", "n1 fail fault=1; n1 ok", ValidWithHazards, "accepted"),
        ("n2 ok", "n1 info", Unknown, "no answer"),
        ("n2 ok", "n1 fail ended=5", Unknown, "no answer"),
        ("n2 fail", "n2 ok; n1 ok", Unknown, "no successor"),
        ("n2 ok key=other", "n1 ok", Unknown, "no successor"),
        ("n2 ok sent=5", "n1 ok", Unknown, "no successor"),
        ("n1 ok", "n1 fail", Unknown, "no successor"),
    ] {
        let text = format!("fault; n1 held; {during}; heal; {after} fault=1");
        check(WriteFault::Late, &text, validity, words);
    }
    check(WriteFault::Late, "fault; n2 ok; heal", Unknown, "sent no write");
}

#[test]
fn a_refusal_proves_nothing_if_it_is_usual() {
    for (repeats, validity) in [(0, Validity::Unknown), (4, Validity::Valid)] {
        let text = format!("n1 fail; n1 ok repeats={repeats}; fault; n1 held; n2 ok; heal; n1 fail fault=1");
        check(WriteFault::Late, &text, validity, "late");
    }
}

#[test]
fn a_fellow_worker_is_no_successor() {
    for (job, validity, words) in [
        ("b", Validity::Unknown, "no successor"),
        ("a", Validity::Valid, "refused"),
    ] {
        let text = format!("fault; n1 held job=a; n2 ok job={job}; heal; n1 fail job=a fault=1");
        check(WriteFault::Late, &text, validity, words);
    }
}

#[test]
fn only_an_accepted_retry_of_the_same_job_is_a_finding() {
    use Validity::*;
    for (first, then, validity, words) in [
        ("ok", "n1 ok job=a", Invalid, "twice for the job 'a'"),
        ("ok", "n1 ok job=a change=overwrite", ValidWithHazards, "twice"),
        ("ok", "n1 ok job=a protocol=http", ValidWithHazards, "twice"),
        ("ok", "n1 fail job=a; heal; n2 ok job=a", Invalid, "twice"),
        ("ok", "n1 fail job=a", Valid, "refused the retry"),
        ("ok", "n1 ok job=b; n1 ok job=a pattern=1", Valid, "nobody repeated"),
        ("ok", "n1 info job=a; n1 fail job=a", Unknown, "no answer"),
        ("ok", "unread", Unknown, "lost traffic"),
        ("fail", "n1 ok job=a", Unknown, "sent no write"),
    ] {
        let text = format!("fault; n1 {first} job=a fault=1; {then}");
        check(WriteFault::LostAnswer, &text, validity, words);
    }
}
