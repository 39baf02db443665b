//! Tests of the checker `votes`.
use super::members::members;
use super::{promise, verdict};
use splitbrain_core::{Guarantee, Header, Validity};

pub(super) fn voters() -> Header {
    let mut header = members();
    header.promises.push(promise(Guarantee::Votes));
    header
}

/// Returns the titles of the violations.
#[track_caller]
fn judged(events: &str) -> String {
    let found = verdict(&voters(), "votes", events);
    let expected = if found.anomalies.is_empty() {
        Validity::Valid
    } else {
        Validity::Invalid
    };
    assert_eq!(found.validity, expected);
    found.anomalies.iter().map(|anomaly| anomaly.title.as_str()).collect()
}

#[test]
fn a_process_votes_once_in_an_epoch_and_never_in_an_earlier_one() {
    assert_eq!(judged("10 n1 votes 4 n2; 20 n1 votes 4 n2; 30 n1 votes 5 n3"), "");
    assert_eq!(
        judged("10 n1 votes 4 n2; 20 n1 votes 4 n3"),
        "n1 voted twice in epoch 4"
    );
    assert_eq!(
        judged("10 n1 votes 4 id-a; 20 n1 votes 4 id-b"),
        "n1 voted twice in epoch 4"
    );
    assert_eq!(
        judged("10 n1 votes 4 n2; 20 n1 votes 3 n2"),
        "n1 voted in epoch 3 after epoch 4"
    );
    // The id may be its own.
    assert_eq!(judged("10 n1 votes 4 n1; 20 n1 votes 4 id-a"), "");
}

#[test]
fn a_vote_binds_the_next_process_only_if_it_has_left_its_member() {
    let again = |first: &str, kill: u32| {
        judged(&format!(
            "10 n1 votes 4 n2; {first} {kill}..{} fault 1 kill n1; 5000..5001 heal 1; 5001 n1 started 2; \
             5100 n1 votes 4 n3",
            kill + 1
        ))
    };
    assert_eq!(again("", 11), "");
    assert_eq!(again("", 4000), "n1 voted twice in epoch 4");
    assert_eq!(again("15 n2 elected 4/1;", 20), "n1 voted twice in epoch 4");
    let with_other_vote = again("11 n3 votes 4 n2; 15 n2 elected 4/1;", 20);
    assert_eq!(with_other_vote, "");
}

#[test]
fn only_votes_for_others_refute_a_majority() {
    let leader = "100 n1 elected 4/1";
    assert_eq!(judged(&format!("10 n2 votes 3 n1; {leader}")), "");
    assert_eq!(judged(&format!("10 n2 votes 4 n3; {leader}")), "");
    assert_eq!(judged(&format!("10 n2 votes 4 id-a; 20 n3 votes 4 id-a; {leader}")), "");
    for rival in ["20 n3 votes 4 n3", "20 n3 elected 4/1"] {
        let found = judged(&format!("10 n2 votes 4 n3; {rival}; {leader}"));
        assert_eq!(found, "n1 led in epoch 4 without the votes of a majority");
    }
}

#[test]
fn a_pattern_that_never_matches_gives_no_verdict() {
    let mut header = members();
    header.promises.push(promise(Guarantee::Votes));
    assert_eq!(
        verdict(&header, "votes", "100 n1 elected 4/1").validity,
        Validity::Unknown
    );
}
