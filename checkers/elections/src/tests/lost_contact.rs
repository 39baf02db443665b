//! Tests of the step-down bound that counts from the loss of contact. The bound is 1 s.
use super::promises::answers;
use super::*;

fn titles(from_lost_contact: bool, faults: &str) -> Vec<String> {
    let mut header = header();
    let promise = header.promises.iter_mut().find(|p| p.guarantee == Guarantee::StepDown);
    promise.unwrap().from_lost_contact = from_lost_contact;
    let text = format!("10 n1 elected 1/1; {faults}; {}", answers("n1 leads 1/1", 100, 2500));
    let found = verdict(&header, "step-down", &text).anomalies;
    found.into_iter().map(|anomaly| anomaly.title).collect()
}

#[test]
fn a_leader_without_contact_steps_down_although_it_has_no_successor() {
    let late = ["n1 did not step down within 1s after it lost contact with the servers"];
    assert_eq!(titles(true, "20..30 fault 1 partition n1"), late);
    assert_eq!(titles(true, "20..30 fault 1 kill n2; 40..50 fault 2 pause n3"), late);
    assert!(titles(false, "20..30 fault 1 partition n1").is_empty());
    let successor = titles(true, "20 n2 elected 2/1; 1200..1210 fault 1 partition n1");
    assert_eq!(successor, ["n1 did not step down within 1s"]);
}

#[test]
fn only_a_certain_and_unbroken_loss_of_contact_counts() {
    for faults in [
        "20..30 fault 1 partition n2",
        "20..30 fault 1 partition n1 fail",
        "20..1200 fault 1 partition n1",
        "20..30 fault 1 partition n1; 1200..2400 heal 1",
        "20..30 fault 1 partition n1; 1210..1220 heal 1; 1230..1240 fault 2 partition n1",
        "20..30 fault 1 kill n2; 40..50 fault 2 pause n3; 1200 n2 started 2",
        "20..30 fault 1 partition n1; 700..710 fault 2 pause n1; 1220..1230 heal 2 resume n1",
    ] {
        assert!(titles(true, faults).is_empty(), "{faults}");
    }
}
