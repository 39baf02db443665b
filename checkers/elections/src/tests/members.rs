//! Tests of the checkers for members that elect among themselves.
use super::{hazard, header, promise, verdict};
use splitbrain_core::{Guarantee, Header, Nanos, Promise, Validity};

pub(super) fn members() -> Header {
    let mut header = header();
    header.promises.retain(|known| known.guarantee != Guarantee::Stability);
    header.promises.push(promise(Guarantee::Quorum));
    header.promises.push(Promise {
        time_bound: Some(Nanos::secs(2)),
        ..promise(Guarantee::Convergence)
    });
    header
}

/// n1 is cut off from 1 s to 6 s.
fn run(events: &str) -> String {
    let fault = "1000..1001 fault 1 partition n1; 6000..6001 heal 1";
    format!("60 phase faults; {fault}; 6100 phase recovery; 60000 phase final; 60100 phase end; {events}")
}

#[track_caller]
fn judged(checker: &str, events: &str) -> (Validity, String) {
    let found = verdict(&members(), checker, &run(events));
    let titles = found.anomalies.iter().map(|anomaly| anomaly.title.as_str());
    (found.validity, titles.collect())
}

#[test]
fn two_leaders_may_outlast_a_partition_only_briefly() {
    let split = "10 n1 elected 1/1; 2000 n2 elected 2/1; 59000..59010 n2 leads 2/1";
    let (validity, _) = judged(
        "convergence",
        &format!("{split}; 6900..6910 n1 leads 1/1; 7000 n1 deposed 1"),
    );
    assert_eq!(validity, Validity::Valid);
    let (validity, title) = judged("convergence", &format!("{split}; 59020..59030 n1 leads 1/1"));
    assert_eq!(validity, Validity::Invalid);
    assert!(title.starts_with("the sides"), "{title}");
}

#[test]
fn only_the_side_with_the_majority_may_elect() {
    assert_eq!(judged("quorum", "4000 n2 elected 2/1").0, Validity::Valid);
    // The votes can have arrived before the cut.
    assert_eq!(
        judged("quorum", "1100 n1 elected 2/1; 1500 n1 deposed 1").0,
        Validity::Valid
    );
    let expected = (Validity::Invalid, "n1 became the leader without a majority".into());
    assert_eq!(judged("quorum", "4000 n1 elected 2/1"), expected);
}

#[test]
fn a_member_that_returns_should_not_depose_the_leader() {
    let events = "10 n2 elected 1/1; 6200 n2 deposed 1; 6500 n3 elected 9/1";
    hazard(&members(), "stability", &run(events), "deposed the healthy leader n2");
}

#[test]
fn a_leader_that_changes_without_a_fault_is_not_blamed_on_a_later_one() {
    let reign = |n: u64| format!("{} n2 elected {n}/{n}; {} n2 deposed {n};", n * 150, n * 150 + 100);
    let returned = "900 n3 elected 8/1; 6200 n3 deposed 1; 6500 n2 elected 9/9";
    let events = |count| run(&format!("{} {returned}", (1..=count).map(reign).collect::<String>()));
    hazard(&members(), "stability", &events(4), "changed 4 times without a fault");
    hazard(&members(), "stability", &events(3), "deposed the healthy leader n3");
}

#[test]
fn two_leaders_in_a_partition_name_the_line_that_accepts_them() {
    let mut header = members();
    header.plan.system = splitbrain_core::deploy::SYSTEM_NAME.into();
    let deploy = r#"{"server":{"command":"member","observe":{"elected":"leads","deposed":"follows"}}}"#;
    header.plan.deploy = serde_json::from_str(deploy).unwrap();
    let events = "1 n1 matches deposed; 10 n1 elected 0/1; 2000 n2 elected 0/1; 5000..5001 n1 leads 0/1; \
                  5000..5001 n2 leads 0/1";
    let is_named = |header: &Header| {
        let found = verdict(header, "exclusion", &run(events));
        found.anomalies[0]
            .explanation
            .concat()
            .contains("set quorum = false in [deploy]")
    };
    assert!(is_named(&header));
    header.plan.deploy.quorum = Some(true);
    assert!(!is_named(&header));
}
