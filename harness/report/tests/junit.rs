//! Tests of the JUnit report.
#[path = "synthetic/mod.rs"]
mod synthetic;

use splitbrain_core::{Nanos, Severity};
use splitbrain_report::{Run, render_junit_xml};

fn xml(edit: impl Fn(&mut synthetic::Synthetic)) -> String {
    let mut made = synthetic::run(Nanos::millis(200));
    edit(&mut made);
    render_junit_xml(&made.to_run(), Severity::Violation)
}

#[test]
fn violation_is_a_failure_and_unknown_is_an_error() {
    let xml = xml(|_| {});
    for part in [
        r#"<testsuite name="raft-unfenced" tests="8" skipped="0" failures="1" errors="1""#,
        r#"<property name="seed" value="20261120">"#,
        r#"<property name="system" value="raft">"#,
        r#"<property name="environment" value="local">"#,
        r#"<failure message="22 of 918 accepted"#,
        r#"<error message="no member told what it applied" type="unknown">"#,
        "violation of no-damage: n2 wrote under token 1",
        "hazard of exclusion: n2 (epoch 1) and n4 (epoch 2)",
        "failover p50: 1.10 s",
    ] {
        assert!(xml.contains(part), "lacks {part}:\n{xml}");
    }
}

#[test]
fn hostile_text_is_escaped() {
    let xml = xml(|made| {
        for v in &mut made.verdicts {
            v.summary = "]]></failure><x a=\"\u{1b}[31m\u{202e}\0&".into();
        }
    });
    assert!(!xml.contains(['\u{1b}', '\0', '\u{202e}']));
    assert_eq!(xml.matches("</failure>").count(), 1);
    assert!(!xml.contains("<x"));
}
