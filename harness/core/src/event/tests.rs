//! Tests of the JSON form of events.
use super::*;
use crate::op::Role;
use crate::{Epoch, Reign, Status, Token};

fn check(event: Event, json: &str) {
    assert_eq!(serde_json::to_string(&event).unwrap(), json);
    assert_eq!(serde_json::from_str::<Event>(json).unwrap(), event);
}

fn n1() -> Name {
    "n1".parse().unwrap()
}

#[test]
fn an_operation_reads_as_in_jepsen() {
    let status = Status {
        role: Role::Leader,
        epoch: Some(Epoch(5)),
        token: Some(Token(5)),
        reign: Some(Reign(2)),
        leader: None,
    };
    check(
        Event {
            index: 5,
            time: Nanos(12),
            process: Process::Client(2),
            kind: Kind::Ok,
            body: Body::Observe {
                host: n1(),
                answer: Some(status),
            },
            error: None,
        },
        concat!(
            r#"{"index":5,"time":12,"process":2,"type":"ok","f":"observe""#,
            r#","value":{"host":"n1","answer":{"role":"leader","epoch":5,"token":5,"reign":2}}}"#,
        ),
    );
}

#[test]
fn a_fault_carries_its_action() {
    let step = FaultStep {
        fault: 1,
        kind: FaultKind::Kill,
        description: "kill n1".into(),
        targets: vec![n1()],
        action: Action::Kill {
            hosts: vec![n1()],
            unsynced: Default::default(),
        },
        proofs: vec![],
    };
    check(
        Event {
            index: 6,
            time: Nanos(13),
            process: Process::Nemesis,
            kind: Kind::Fail,
            body: Body::Fault(step),
            error: Some("no such process".into()),
        },
        concat!(
            r#"{"index":6,"time":13,"process":"nemesis","type":"fail","f":"fault""#,
            r#","value":{"fault":1,"kind":"kill","what":"kill n1""#,
            r#","targets":["n1"],"action":{"act":"kill","hosts":["n1"]}},"error":"no such process"}"#,
        ),
    );
}

#[test]
fn a_record_shares_its_object_with_the_host() {
    let skip = crate::calendar::Skip {
        duration: Nanos(7),
        counted: true,
    };
    let event = Event {
        index: 0,
        time: Nanos(5),
        process: Process::Host(n1()),
        kind: Kind::Info,
        body: UnsolicitedEvent::Skipped(skip).into_body(n1()),
        error: None,
    };
    assert_eq!(event.body.host(), Some(n1()));
    let value = r#""value":{"host":"n1","duration":7,"counted":true}"#;
    let sorted = r#"{"value":{"counted":true,"duration":7,"host":"n1"},"f":"skipped","index":0,"process":"n1",
        "time":5,"type":"info"}"#;
    assert_eq!(Event::read_line(sorted.as_bytes()).unwrap(), event);
    check(
        event,
        &format!(r#"{{"index":0,"time":5,"process":"n1","type":"info","f":"skipped",{value}}}"#),
    );
}

#[test]
fn a_line_without_a_field_of_its_event_is_an_error() {
    let line = br#"{"index":0,"time":5,"process":"c1","type":"info","f":"job","value":{"host":"c1","line":"x"}}"#;
    assert!(Event::read_line(line).unwrap_err().to_string().contains("`key`"));
}

#[test]
fn an_exit_without_the_key_success_has_its_status_in_the_text() {
    for (keys, expected) in [
        (r#""how":"ended","success":true"#, true),
        (r#""how":"program: exit status 0""#, true),
        (r#""how":"program: exit status 0: done""#, true),
        (r#""how":"program: exit status 1: its child: exit status 0""#, false),
    ] {
        let line = r#"{"index":0,"time":0,"process":"c1","type":"info","f":"exited","value":{"host":"c1",KEYS}}"#;
        let event = Event::read_line(line.replace("KEYS", keys).as_bytes()).unwrap();
        assert!(
            matches!(event.body, Body::Exited { success, .. } if success == expected),
            "{keys}"
        );
    }
}
