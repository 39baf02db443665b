//! Tests of the revisions and the watches of etcd.
use super::*;
use splitbrain_core::UnsolicitedEvent;
use splitbrain_core::revisions::{KeyChange, MemberRevision, WatchBatch};

/// Parses `revision 7 at 9`, `acknowledges 7:+1` or `watches 6 7:+1 8:-1`. `8:-1` deletes the key 1 at revision 8.
pub(super) fn parse(word: &str, w: &mut Words) -> UnsolicitedEvent {
    let changes = |w: &mut Words| {
        let change = |(revision, key): (&str, &str)| KeyChange {
            revision: revision.parse().unwrap(),
            key: key[1..].parse().unwrap(),
            deleted: key.starts_with('-'),
        };
        w.0.by_ref()
            .map(|word| change(word.split_once(':').unwrap()))
            .collect::<Vec<_>>()
    };
    match word {
        "revision" => UnsolicitedEvent::Revision(MemberRevision {
            revision: w.number(),
            index: w.0.nth(1).map(|word| word.parse().unwrap()),
        }),
        "acknowledges" => UnsolicitedEvent::Changed { changes: changes(w) },
        _ => UnsolicitedEvent::Watched(WatchBatch {
            after: w.number(),
            changes: changes(w),
        }),
    }
}

pub(super) fn etcd() -> Header {
    let mut header = header();
    header.plan.system = "etcd".into();
    header
}

fn assert_violations(checker: &str, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let verdicts = judge(&etcd(), &history(text));
        let verdict = verdicts.iter().find(|verdict| verdict.checker == checker).unwrap();
        let violations = verdict
            .anomalies
            .iter()
            .filter(|anomaly| anomaly.severity == Severity::Violation);
        let titles: Vec<_> = violations.map(|violation| violation.title.as_str()).collect();
        assert_eq!(titles.join("; "), *expected, "{text}");
    }
}

#[test]
fn a_member_that_has_applied_everything_and_differs_is_damaged_but_one_that_lags_is_not() {
    let differs = "n1 and n2 had different states at log position 9";
    assert_violations(
        "replica-agreement",
        &[
            ("10 n1 revision 7 at 9; 20 n2 revision 6 at 9", differs),
            ("10 n1 revision 7 at 9; 20 n2 revision 6 at 8", ""),
            ("10 n1 revision 7 at 9; 20 n2 revision 6", ""),
            ("10 n1 revision 7 at 9; 20 n2 revision 7 at 9", ""),
        ],
    );
}

#[test]
fn an_agreement_between_two_episodes_does_not_replace_the_one_at_the_end() {
    let early = "10 n1 replica 7 1; 10 n2 replica 7 1; 10 n3 replica 7 1; 20 phase final";
    let verdicts = judge(
        &etcd(),
        &history(&format!("{early}; 30 n1 replica 9 2; 30 n2 replica 9 2")),
    );
    let verdict = verdicts
        .iter()
        .find(|verdict| verdict.checker == "replica-agreement")
        .unwrap();
    assert_eq!(verdict.summary, "n3 did not report revision 9");
}

#[test]
fn a_revision_never_decreases_and_belongs_to_one_change() {
    assert_violations(
        "revisions",
        &[
            ("10 n1 revision 7; 20 n2 revision 5; 30 n1 revision 7 at 9", ""),
            (
                "10 n1 revision 7; 15 n1 started 2; 20 n1 revision 6",
                "the revision of n1 decreased from 7 to 6",
            ),
            ("10 n1 acknowledges 7:+1 8:-1; 20 n2 watches 6 7:+1 8:-1", ""),
            (
                "10 n1 acknowledges 7:+1 8:-1; 20 n2 watches 5 6:+1 7:-1",
                "one change has the revision 7 on n1, and 6 on n2",
            ),
            (
                "10 n1 acknowledges 8:-1; 20 n1 acknowledges 8:+2",
                "two changes have the revision 8",
            ),
        ],
    );
}

#[test]
fn a_watch_neither_goes_back_nor_omits_an_event() {
    let omitted = "a watch on n2 omitted the deletion of the key 1 at revision 8";
    assert_violations(
        "watches",
        &[
            ("10 n1 acknowledges 7:+1 8:-1 12:+2; 20 n2 watches 6 7:+1 8:-1", ""),
            ("10 n1 acknowledges 7:+1 8:-1; 20 n2 watches 8 12:+2", ""),
            ("10 n2 watches 6 7:+1 8:-1; 20 n2 watches 7 8:-1", ""),
            ("10 n2 watches 7 12:+2; 20 n1 acknowledges 8:-1", omitted),
            ("10 n1 watches 6 7:+1 8:-1; 20 n2 watches 6 7:+1 12:+2", omitted),
            ("10 n1 acknowledges 7:+1 8:-1; 20 n2 watches 6 9:+1", ""),
            (
                "10 n2 watches 6 7:+1 8:-1; 20 n2 watches 8 7:+1 8:-1",
                "a watch on n2 went back from revision 8 to 7",
            ),
        ],
    );
}
