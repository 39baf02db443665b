//! Tests of the checkers for epochs, tokens and reigns.
use super::{hazard, header, history, holds, invalid, unknown, valid, verdict};
use splitbrain_core::belief::{Beliefs, ReignEndReason};
use splitbrain_core::event::Position;
use splitbrain_core::fault::FaultKind;
use splitbrain_core::{Guarantee, Holds, Nanos, Validity, Verdict};

#[test]
fn one_leader_per_epoch() {
    let check = |text: &str| valid("leader-per-epoch", text);
    check("10 n1 elected 1/1; 20..25 n1 leads 1/1; 30 n2 elected 2/1");
    // n1 reports its election in term 1 after n2 was elected in term 2.
    check("10 n2 elected 2/1; 20 n1 elected 1/1; 30..31 n1 leads 1/1; 30..31 n2 leads 2/1");
    // The checker ignores the answers of followers, even if they name a wrong leader.
    check("10 n1 elected 1/1; 20..25 n2 follows 1 n3; 20..25 n3 follows 1 n2");
    // n2 restarted while a request was pending, so it is unknown which incarnation sent the answer.
    check("10 n1 elected 3/1; 15..40 n2 leads 3/1; 25 n2 started 2; 50..60 n2 leads 4/1");
    // n1 leads three times in epoch 1: in its first reign, in a second reign, and after a restart.
    check("10 n1 elected 1/1; 15 n1 elected 1/2; 20 n1 started 2; 30 n1 elected 1/1");
}

#[test]
fn two_leaders_in_one_epoch() {
    let check = |text: &str| invalid("leader-per-epoch", text, "n1 and n2 both led in epoch 4");
    check("10 n1 elected 4/1; 20 n2 elected 4/1");
    check("10 n1 elected 4/1; 20..30 n2 leads 4/1; 40..50 n2 leads 4/1; 60..70 n1 leads 4/1");
    check("10..11 n1 leads 4/1; 12 n1 deposed 1; 13 n1 started 2; 900..910 n2 leads 4/3");
    unknown("leader-per-epoch", "10..20 n1 follows 4 n2", "no host claimed to lead");
}

#[test]
fn what_was_not_promised_is_a_hazard() {
    let text = "10 n1 elected 4/1; 20 n2 elected 4/1";
    let title = "both led in epoch 4";
    hazard(
        &holds(Guarantee::LeaderPerEpoch, Holds::Never),
        "leader-per-epoch",
        text,
        title,
    );
    let unless = holds(Guarantee::LeaderPerEpoch, Holds::Unless(vec![FaultKind::Pause]));
    assert_eq!(verdict(&unless, "leader-per-epoch", text).validity, Validity::Invalid);
    // Faults that failed or have no recorded outcome may still have had an effect.
    for end in ["", "fail", "lost"] {
        let paused = format!("{text}; 15..40 fault 1 pause n1 {end}");
        hazard(&unless, "leader-per-epoch", &paused, title);
    }
    let later = format!("{text}; 30..40 fault 1 pause n1");
    assert_eq!(verdict(&unless, "leader-per-epoch", &later).validity, Validity::Invalid);
}

#[test]
fn epochs_of_one_observer() {
    let check = |text: &str| valid("epochs-per-observer", text);
    check("10..20 n1 follows 4; 30..40 n1 follows 4; 50..60 n1 follows 5; 30..40 n2 follows 1");
    // Concurrent requests may complete in any order.
    check("10..30 n1 follows 4; 25..60 n1 follows 3");
    // After a restart, a process may report a lower epoch than before the restart.
    check("10..20 n1 follows 4; 25 n1 started 2; 30..40 n1 follows 3");
    // The request was sent before the restart, so the checker ignores its answer.
    check("10..20 n1 follows 4; 22..40 n1 follows 3; 25 n1 started 2");
    // An `elected` event may arrive late, after an answer with a higher epoch.
    check("10..20 n1 follows 5; 30 n1 elected 4/1; 40..50 n1 follows 5");
    unknown(
        "epochs-per-observer",
        "10..20 n1 follows; 30 n1 elected 4/1",
        "no answer contained an epoch",
    );
}

#[test]
fn an_observer_goes_back() {
    let check = |text: &str| invalid("epochs-per-observer", text, "the epoch of n1 decreased from 4 to 3");
    check("10..20 n1 follows 4; 30..40 n1 follows 3");
    check("10..20 n1 follows 4; 30..40 n1 follows 3; 50..60 n1 follows 3; 70..80 n1 follows 5");
    check("10 n1 elected 4/1; 30..40 n1 follows 3");
    check("9 n1 started 2; 10..20 n1 follows 4; 30..40 n1 leads 3/1");
}

#[test]
fn epochs_in_real_time() {
    let check = |text: &str| valid("epochs-in-real-time", text);
    check("10 n1 elected 1/1; 20..30 n2 follows 1; 40..50 n2 leads 2/1");
    // The reign of n2 in epoch 2 may have started before n1 claimed to lead in epoch 3.
    check(
        "10 n3 elected 1/1; 11..12 n2 follows 1; 20 n1 elected 3/1; 30..40 n2 leads 2/1; 50..60 n1 follows 3; \
            70..80 n1 leads 4/2",
    );
    // The two requests of n2 overlap, so the order of their answers is unknown.
    check("10 n1 elected 2/1; 30..50 n2 follows 1; 40..60 n2 leads 1/1; 70..75 n3 follows; 80..90 n3 leads 3/1");
    // n1 leads twice in epoch 2.
    check("10 n1 elected 2/1; 20..30 n1 follows 2; 40..50 n1 leads 2/2");
    unknown(
        "epochs-in-real-time",
        "10 n1 elected 2/1; 20 n2 elected 1/1",
        "no reign is known to have begun",
    );
}

#[test]
fn an_epoch_that_is_too_low_in_real_time() {
    let check = |text: &str| invalid("epochs-in-real-time", text, "began to lead with epoch 2");
    check("10 n1 elected 3/1; 20..30 n2 follows 3; 40..50 n2 leads 2/1; 60..70 n2 leads 2/1");
    check("10 n1 elected 2/1; 20..30 n2 follows 1; 40..50 n2 leads 2/1");
    check("5..6 n2 leads 1/1; 10 n1 elected 3/1; 20..30 n2 leads 1/1; 40 n2 elected 2/2");
    // The event and the answer belong to one reign, and cause one anomaly.
    check("5..6 n2 leads 1/1; 10 n1 elected 3/1; 20..30 n2 leads 1/1; 40 n2 elected 2/2; 50..60 n2 leads 2/2");
    // After a restart, n2 counts its reigns from 1 again.
    check("5..6 n2 leads 1/1; 10 n1 elected 3/1; 15 n2 started 2; 20..30 n2 follows 1; 40..50 n2 leads 2/1");
}

#[test]
fn tokens_in_real_time() {
    let check = |text: &str| valid("tokens-in-real-time", text);
    check("10 n1 elected 1/1 t9; 20..30 n2 follows 1; 40..50 n2 leads 2/1 t10");
    check("10 n1 elected 1/1 t9; 20..30 n2 follows 1; 25 stored 1 t11 v1 base0 n1; 40..50 n2 leads 2/1 t10");
    let low = |text: &str| {
        invalid(
            "tokens-in-real-time",
            text,
            "began to lead with token 8 after the token",
        )
    };
    low("10 n1 elected 1/1 t9; 20..30 n2 follows 1; 40..50 n2 leads 2/1 t8");
    low("10 stored 1 t9 v1 base0 n1; 20..30 n2 follows 1; 40..50 n2 leads 2/1 t8");
    low("5..10 n1 writes 1 ok 9@1; 20..30 n2 follows 1; 40..50 n2 leads 2/1 t8");
}

#[test]
fn a_token_belongs_to_one_process() {
    let check = |text: &str| valid("token-per-reign", text);
    check("10 n1 elected 1/1 t5; 20..30 n1 leads 1/1 t5; 25 stored 1 t5 v1 base0 n1; 40 n2 elected 2/1 t6");
    check("10 stored 1 t5 v1 base0 n1; 20 n1 elected 1/1 t5; 30..40 n1 leads 1/1 t5");
    invalid(
        "token-per-reign",
        "10 n1 elected 1/1 t5; 40 n2 elected 2/1 t5",
        "n1 and n2 both had token 5",
    );
    check("10 n1 elected 1/1 t5; 40 n1 elected 1/2 t5");
    let restarted = "10 n1 elected 1/1 t5; 20 n1 started 2; 40 n1 elected 1/1 t5; 50..60 n1 leads 1/1 t5";
    invalid(
        "token-per-reign",
        restarted,
        "n1 had token 5 before and after a restart",
    );
    let stolen = "10 n1 elected 1/1 t5; 40 stored 1 t5 v1 base0 n2; 50 refused t5 h6 v2 n2; 60 n2 elected 2/1 t5";
    invalid("token-per-reign", stolen, "n1 and n2 both had token 5");
    unknown("token-per-reign", "10..20 n1 follows 5", "no token was recorded");
    // `t0` means that a write has no token, so these writes do not share a token.
    let without = "10 stored 1 t0 v1 base0 n1; 20 stored 2 t0 v2 base1 n2; 30 stored 3 t7 v3 base2 n3";
    check(without);
    unknown(
        "token-per-reign",
        "10 stored 1 t0 v1 base0 n1; 20 stored 2 t0 v2 base1 n2",
        "no token was recorded",
    );
}

#[test]
fn reigns_that_follow_each_other() {
    let check = |text: &str| valid("exclusion", text);
    check("10 n1 elected 1/1; 20..30 n1 leads 1/1; 40 n2 elected 2/1; 50..60 n2 leads 2/1");
    // The old leader answered after the new election, but the request was sent before the new election.
    check("10 n1 elected 1/1; 20..50 n1 leads 1/1; 40 n2 elected 2/1; 60..70 n2 leads 2/1");
    // A single answer proves only that the host led at one unknown instant.
    check("10 n1 elected 1/1; 20..30 n1 leads 1/1; 15..90 n2 leads 2/1");
    // The reign of n1 ends at the moment when the reign of n2 starts, so these reigns do not overlap.
    check("10 n1 elected 1/1; 40..50 n1 leads 1/1; 40 n2 elected 2/1; 60..70 n2 leads 2/1");
    // n1 leads before and after n2, and both reigns of n1 have the number 1.
    check(
        "10 n1 elected 1/1; 11..12 n1 leads 1/1; 20 n2 elected 2/1; 30..40 n2 leads 2/1; 50 n1 started 2; \
            60 n1 elected 3/1; 70..75 n1 leads 3/1",
    );
    check("10 n1 elected 1/1; 40 n2 elected 2/1; 40..50 n1 leads 1/1; 60..70 n2 leads 2/1");
    // Two overlapping reigns of one host are not a split brain.
    check("10 n1 elected 1/1; 20 n1 elected 2/2; 30..40 n1 leads 1/1; 50..60 n1 leads 2/2");
    let v = verdict(
        &header(),
        "exclusion",
        "10 n1 elected 1/1; 20..30 n1 leads 1/1; 40 n2 elected 2/1; 50..60 n2 leads 2/1",
    );
    assert_eq!(v.summary, "no proven overlap between reigns (2 reigns in total)");
    unknown("exclusion", "10 n1 elected 1/1", "no host is proven to have led");
    unknown(
        "exclusion",
        "5..20 n1 leads 1/1; 4..15 n2 leads 1/1",
        "no host is proven to have led",
    );
}

#[test]
fn two_reigns_definitely_overlap() {
    let text = "10 n1 elected 1/1; 40 n2 elected 2/1; 50..60 n1 leads 1/1; 70..80 n2 leads 2/1";
    invalid(
        "exclusion",
        text,
        "n1 (epoch 1) and n2 (epoch 2) both led for at least 10ms",
    );
    let v = verdict(&header(), "exclusion", text);
    let a = &v.anomalies[0];
    assert_eq!((a.from, a.to), (Nanos::millis(40), Nanos::millis(50)));
    assert_eq!(a.evidence, [0, 1, 2, 3, 4, 5]);
    // If a host answers twice as the leader in the same reign, it led during the whole time between these answers. An
    // `elected` event is not necessary for this proof.
    let answers = "10..20 n1 leads 1/1; 30..40 n2 leads 2/1; 90..95 n1 leads 1/1; 70..75 n2 leads 2/1";
    invalid("exclusion", answers, "at least 30ms");
    // n1 answered a request that was sent at 60 ms, so n1 led at least until then.
    let overtaken =
        "10 n1 elected 1/1; 20..90 n1 leads 1/1; 60..70 n1 leads 1/1; 40 n2 elected 2/1; 80..85 n2 leads 2/1";
    invalid("exclusion", overtaken, "at least 20ms");
    let overtaking =
        "10 n1 elected 1/1; 60..70 n1 leads 1/1; 20..90 n1 leads 1/1; 40 n2 elected 2/1; 80..85 n2 leads 2/1";
    invalid("exclusion", overtaking, "at least 20ms");
    // The system promises a single leader only if no process is paused. In this run, a process is paused, so the two
    // leaders are a hazard and not a violation.
    let lease = holds(Guarantee::Exclusion, Holds::Unless(vec![FaultKind::Pause]));
    let paused = format!("{text}; 20..21 fault 1 pause n1; 45..46 heal 1");
    hazard(&lease, "exclusion", &paused, "both led");
}

#[test]
fn a_write_proves_belief_as_an_answer_does() {
    let with = |write: &str| format!("10 n1 elected 1/1 t5; 40 n2 elected 2/1 t6; {write}; 70..80 n2 leads 2/1 t6");
    let write = with("50..60 n1 writes 1 ok 5@1");
    invalid("exclusion", &write, "both led for at least 10ms");
    let v = verdict(&header(), "exclusion", &write);
    assert_eq!(v.anomalies[0].evidence, [0, 1, 2, 3, 4, 5]);
    assert!(
        v.anomalies[0].explanation[0].contains("last write with its token: invoked #2"),
        "{v:#?}"
    );
    // n1 completed a write that was invoked at 50 ms, so n1 led at least until then.
    invalid(
        "exclusion",
        &with("50..60 n1 writes 1 ok 5@1; 45..62 n1 writes 2 ok 5@2"),
        "at least 10ms",
    );
    let check = |write: &str| valid("exclusion", &with(write));
    // These writes do not prove that the old leader still led after the new election.
    check("30..60 n1 writes 1 ok 5@1");
    check("50..60 n1 writes 1 info");
    check("50..60 n1 writes 1 fail");
    check("50..60 n1 writes 1 ok 4@1");
    check("50..60 n1 writes 1 ok 5@1; 55 n1 started 2");
    check("45 n1 started 2; 50..60 n1 writes 1 ok 5@1");
    // Two reigns have token 5, so the write may belong to either reign.
    check("50..60 n1 writes 1 ok 5@1; 65 n1 elected 3/2 t5");
    // If two reigns may have the same token, the token of a write does not identify the reign.
    for holds_when in [Holds::Never, Holds::Unless(vec![FaultKind::Pause])] {
        let header = holds(Guarantee::TokenPerReign, holds_when);
        assert_eq!(verdict(&header, "exclusion", &write).total_anomalies, 0);
    }
}

#[test]
fn what_is_too_much_to_keep_is_counted() {
    let claims: Vec<String> = (1..=100)
        .map(|e| format!("{e} n1 elected {e}/{e}; {e} n2 elected {e}/{e}"))
        .collect();
    let v = verdict(&header(), "leader-per-epoch", &claims.join("; "));
    assert_eq!((v.total_anomalies, v.anomalies.len()), (100, Verdict::MAX_ANOMALIES));
    assert!(v.anomalies[0].title.ends_with("epoch 1"), "{}", v.anomalies[0].title);
    assert!(v.anomalies[19].title.ends_with("epoch 20"), "{}", v.anomalies[19].title);
}

#[test]
fn a_reign_ends_where_it_is_known_to_be_over() {
    let check = |text: &str, ends: &[Option<u64>]| {
        let mut beliefs = Beliefs::default();
        for event in history(text) {
            beliefs.apply_event(&event);
        }
        let reigns = beliefs.reigns().iter();
        let end = |end: &Option<(Position, ReignEndReason)>| end.as_ref().map(|(at, _)| at.time.0 / 1_000_000);
        let got: Vec<Option<u64>> = reigns.map(|reign| end(&reign.end)).collect();
        assert_eq!(got, ends, "{text}");
    };
    check("10 n1 elected 1/1; 20..30 n1 leads 1/1", &[None]);
    check("10 n1 elected 1/1; 25 n1 deposed 1", &[Some(25)]);
    check("10 n1 elected 1/1; 25 n1 deposed 7", &[None]);
    check("10 n1 elected 1/1; 20..30 fault 1 kill n1", &[Some(30)]);
    check("10 n1 elected 1/1; 20..30 fault 1 kill n1 fail", &[None]);
    check("10 n1 elected 1/1; 20..30 fault 1 pause n1", &[None]);
    check("10 n1 elected 1/1; 25 n1 started 2", &[Some(25)]);
    check("10 n1 elected 1/1; 20..30 n1 follows 1", &[Some(30)]);
    // The request was sent before the reign began, so its answer does not end the reign.
    check("5..30 n1 follows 1; 10 n1 elected 1/1", &[None]);
    check("10 n1 elected 1/1; 20 n1 elected 2/2", &[Some(20), None]);
}
