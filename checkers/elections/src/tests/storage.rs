//! Tests of the checkers for the storage's order, damaged data, rejected leaders, and applied entries.
use super::{hazard, header, history, holds, invalid, judge, unknown, valid, verdict};
use splitbrain_core::plan::{FencingDevice, Storage};
use splitbrain_core::{Guarantee, Holds, Validity};

#[test]
fn writes_are_what_their_answers_say() {
    let check = |text: &str| valid("storage-order", text);
    check("10..30 n1 writes 41 ok 5@1; 20 stored 1 t5 v41 base0 n1");
    // The writer may report a write before or after the storage reports it.
    check("10..15 n1 writes 41 ok 5@1; 20 stored 1 t5 v41 base0 n1");
    // A write that ended with `info` may be stored late, twice, or never.
    check("10..15 n1 writes 41 info; 90 stored 1 t5 v41 base0 n1; 91 stored 2 t5 v41 base0 n1");
    check("10..15 n1 writes 41 info; 20 stored 1 t5 v42 base0 n1");
    check("10..15 n1 writes 41 fail; 12 refused t5 h6 v41 n1; 20 stored 1 t6 v42 base0 n2");
    // In the final phase, the acknowledgement of a write may arrive before the storage's event.
    check("10 stored 1 t5 v1 base0 n1; 20 phase final; 21..25 n1 writes 41 ok 5@2; 30 phase end");
}

#[test]
fn lies_about_writes() {
    let check = |text: &str, title: &str| invalid("storage-order", text, title);
    let failed = "n1 answered that its write of value 41 failed, but the write is in the storage";
    check("10..30 n1 writes 41 fail; 20 stored 1 t5 v41 base0 n1", failed);
    check("10..30 n1 writes 41 fail; 90 stored 1 t5 v41 base0 n1", failed);
    let other = "n1 acknowledged a write that is not in the storage";
    check("10..30 n1 writes 41 ok 5@1; 20 stored 1 t5 v40 base0 n1", other);
    check("10..15 n1 writes 41 ok 5@1; 20 stored 1 t6 v41 base0 n1", other);
    let twice = "10..30 n1 writes 41 ok 5@1; 20 stored 1 t5 v41 base0 n1; 40..50 n1 writes 42 ok 5@1";
    check(twice, "n1 acknowledged a write that is not in the storage");
    // A false answer of a host is a violation even if the system promises nothing.
    let unpromised = holds(Guarantee::StorageOrder, Holds::Never);
    let v = verdict(
        &unpromised,
        "storage-order",
        "10..30 n1 writes 41 fail; 20 stored 1 t5 v41 base0 n1",
    );
    assert_eq!(v.validity, Validity::Invalid);
}

#[test]
fn tokens_fall_in_the_fenced_storage() {
    let text = "10 stored 1 t6 v1 base0 n2; 20 stored 2 t5 v2 base1 n1; 30 stored 3 t5 v3 base2 n1";
    invalid(
        "storage-order",
        text,
        "n1 stored write 2 with the token 5 after the token 6 of n2",
    );
    let mut unfenced = header();
    unfenced.plan.storage = Storage::Unfenced;
    assert_eq!(verdict(&unfenced, "storage-order", text).total_anomalies, 0);
    invalid(
        "storage-order",
        "10 refused t6 h6 v1 n1",
        "rejected token 6, although no higher token was used before",
    );
    let again = "10 stored 1 t6 v1 base0 n2; 20 stored 1 t6 v2 base1 n2";
    invalid("storage-order", again, "sequence number 1 after 1");
}

#[test]
fn a_guarded_storage_is_fenced_and_tells_late() {
    let mut guarded = header();
    guarded.plan.storage = Storage::Guarded;
    let fell = "10 stored 1 t6 v1 base0 n2; 20 stored 2 t5 v2 base1 n1";
    assert_eq!(verdict(&guarded, "storage-order", fell).validity, Validity::Invalid);
    assert_eq!(verdict(&guarded, "no-damage", fell).validity, Validity::Invalid);
    // The acknowledgements of both leaders arrive before the first event of the storage.
    let late = "10..15 n1 writes 41 ok 5@1; 20..25 n2 writes 42 ok 6@2; 30..35 n2 writes 43 ok 6@3; \
                300 stored 1 t5 v41 base0 n1; 301 stored 2 t6 v42 base1 n2; 302 stored 3 t6 v43 base2 n2; \
                310 phase final; 320 phase end";
    for checker in ["storage-order", "no-damage", "token-per-reign"] {
        let found = verdict(&guarded, checker, late);
        assert_eq!(
            (found.validity, found.total_anomalies),
            (Validity::Valid, 0),
            "{found:#?}"
        );
    }
    // A guarded storage reports a rejected write only to the host that sent the write.
    let mut events = history("10 stored 1 t6 v1 base0 n2; 20..25 n1 writes 41 fail; 30..35 n1 writes 42 fail");
    events.last_mut().unwrap().error = Some("stale-token".to_string());
    for checker in ["storage-order", "no-damage"] {
        let verdicts = judge(&guarded, &events);
        let found = verdicts.iter().find(|v| v.checker == checker).unwrap();
        let refused = found.measurements.iter().find(|f| f.name == "stale writes refused");
        assert_eq!(refused.unwrap().value, 1.0, "{found:#?}");
    }
}

#[test]
fn a_storage_that_cannot_be_believed() {
    let check = |text: &str, why: &str| unknown("storage-order", text, why);
    check("10 n1 elected 1/1", "the storage accepted no write");
    check(
        "10 stored 1 t6 v1 base0 n2; 20 stored 3 t6 v2 base1 n2",
        "1 storage event missing",
    );
    let unheard = "10..15 n1 writes 41 ok 5@1; 20 phase final; 30 phase end";
    check(unheard, "1 acknowledged write not confirmed");
    let forgot = "5 storage started 1; 10 stored 1 t6 v1 base0 n2; 20 storage started 2; 30 stored 1 t5 v2 base0 n1";
    check(forgot, "the storage ended or restarted");
    unknown("no-damage", forgot, "the storage ended or restarted");
    check(
        "10 stored 1 t6 v1 base0 n2; 20..30 fault 1 kill storage",
        "the storage ended or restarted",
    );
}

#[test]
fn an_old_leader_writes_after_a_new_one() {
    let check = |text: &str, title: &str| invalid("no-damage", text, title);
    let text = "10 stored 1 t5 v1 base0 n1; 20 stored 2 t6 v2 base1 n2; 30 stored 3 t5 v3 base2 n1; \
        40 stored 4 t5 v4 base3 n1; \
                25..45 n1 writes 3 ok 5@3";
    check(text, "n1 stored write 3 with the token 5 after the token 6 of n2");
    let v = verdict(&header(), "no-damage", text);
    assert_eq!(v.anomalies[0].evidence, [1, 3, 5]);
    assert!(
        v.anomalies[0]
            .explanation
            .iter()
            .any(|s| s.contains("acknowledged its write"))
    );
    hazard(
        &holds(Guarantee::NoDamage, Holds::Never),
        "no-damage",
        text,
        "after the token 6 of n2",
    );
}

#[test]
fn the_story_of_a_stale_write_tells_how_it_came_about() {
    let story = |text: &str| {
        let v = verdict(&header(), "no-damage", text);
        (v.anomalies[0].explanation.clone(), v.anomalies[0].evidence.clone())
    };
    let newer = "40 stored 1 t6 v2 base0 n2";
    let paused = format!(
        "10 n1 elected 5/1; 15..70 n1 writes 1 ok 5@2; 20..21 fault 1 pause n1; 50..51 heal 1 resume n1; \
         55 n1 deposed 1; {newer}; 60 stored 2 t5 v1 base0 n1; 65 n1 deposed 1"
    );
    let (told, evidence) = story(&paused);
    let expected = [
        "n1 was asked to write (#1).",
        "n1 was paused (#3).",
        "n2 stored write 1 with the token 6 (#4).",
        "n1 was resumed (#6).",
        "n1 stepped down while the write was pending (#7).",
        "n1 stored write 2 with the token 5 (#8).",
        "n1 acknowledged its write (#10).",
    ];
    assert_eq!(told, expected);
    assert_eq!(evidence, [1, 3, 4, 6, 7, 8, 10]);
    // n1 stepped down before the write was invoked, so the explanation mentions no pending write.
    let after =
        format!("10 n1 elected 5/1; {newer}; 45 n1 deposed 1; 50..70 n1 writes 1 info; 60 stored 2 t5 v1 base0 n1");
    assert!(story(&after).0.contains(&"n1 stepped down (#2).".to_string()));
    // The explanation of a stale write does not mention unrelated events.
    for other in [
        "5..6 fault 1 pause n1; 7..8 heal 1 resume n1",
        "61..62 fault 1 pause n1; 63 n1 deposed 1",
        "11..12 fault 1 pause n2",
        "11 n1 deposed 7",
        "5 n1 deposed 1",
        "11..12 fault 1 pause n1 fail",
    ] {
        let text = format!("10 n1 elected 5/1; {newer}; {other}; 60 stored 2 t5 v1 base0 n1");
        assert_eq!(story(&text).0.len(), 2, "{other}");
    }
}

#[test]
fn leaders_that_take_turns_do_no_damage() {
    let check = |text: &str| valid("no-damage", text);
    check("10 stored 1 t5 v1 base0 n1; 20 stored 2 t5 v2 base0 n1; 30 stored 3 t6 v3 base2 n2; 40 refused t5 h6 v4 n1");
    // The storage stores write 1 first, but write 2 is answered first.
    check(
        "10 stored 1 t5 v1 base0 n1; 20 stored 2 t6 v2 base1 n2; 15..30 n2 writes 2 ok 6@2; 5..40 n1 writes 1 ok 5@1",
    );
    unknown("no-damage", "10 n1 elected 1/1", "the storage accepted no write");
    let v = verdict(
        &header(),
        "no-damage",
        "10 stored 1 t5 v1 base0 n1; 40 refused t4 h5 v4 n2",
    );
    assert!(
        v.summary.ends_with("the storage rejected 1 stale write"),
        "{}",
        v.summary
    );
}

#[test]
fn a_lost_update() {
    // The new leader read the storage before the old leader's last write.
    let late = "10 stored 1 t5 v1 base0 n1; 20 stored 2 t5 v2 base1 n1; 30 stored 3 t6 v3 base1 n2; \
        31 stored 4 t6 v4 base1 n2";
    invalid(
        "no-damage",
        late,
        "n2 (token 6) overwrote write 2 of n1 (token 5) without reading it first",
    );
    let shared = "10 stored 1 t5 v1 base0 n1; 30 stored 2 t5 v2 base0 n2";
    invalid(
        "no-damage",
        shared,
        "n2 (token 5) overwrote write 1 of n1 (token 5) without reading it first",
    );
}

const AGREED: &str = "10 n2 elected 6/1; 50 phase recovery; 60 phase final; \
    70..71 n1 leads 7/1 t4; 70..71 n2 follows 7 n1; 70..71 n3 follows 7 n1; 80 phase end";

#[test]
fn the_agreed_leader_is_locked_out() {
    let check = |text: &str| valid("lock-out", &format!("{AGREED}; {text}"));
    check("20 refused t5 h6 v1 n1");
    check("20 refused t4 h6 v1 n2");
    // The storage wrongly rejected a valid token. The checker `lock-out` does not report errors of the storage.
    check("20 refused t4 h4 v1 n1");
    let refused = "20 stored 1 t6 v1 base0 n2; 30 refused t4 h6 v2 n1; 40 refused t4 h6 v3 n1";
    invalid(
        "lock-out",
        &format!("{AGREED}; {refused}"),
        "the storage rejects writes of leader n1, because it has received the higher token 6",
    );
    // The storage never rejects a host that writes without a token.
    valid("lock-out", &AGREED.replace("t4", "t0"));
    // If the hosts do not agree on one leader, the rejected host may be an old leader.
    unknown("lock-out", refused, "the hosts did not agree on one leader");
}

#[test]
fn members_apply_the_same() {
    let check = |text: &str| valid("applied-agreement", text);
    check("10 n1 applied 1 1 11; 20 n2 applied 1 1 11; 30 n1 applied 2 1 22; 40 n3 applied 9 4 99");
    check("10 n1 applied 1 1 11; 20 n1 started 2; 30 n1 applied 1 1 11");
    let digest = "10 n1 applied 1 1 11; 20 n2 applied 1 1 12; 30 n1 applied 2 1 22; 40 n2 applied 2 1 23";
    invalid(
        "applied-agreement",
        digest,
        "n1 and n2 had different states at log position 1",
    );
    invalid(
        "applied-agreement",
        "10 n1 applied 1 1 11; 20 n2 applied 1 2 11",
        "different states at log position 1",
    );
    let v = verdict(&header(), "applied-agreement", digest);
    assert!(v.anomalies[0].explanation[0].contains("digest 11 (#0)"), "{v:#?}");
    let lives = "10 n1 applied 1 1 11; 20 n1 started 2; 30 n1 applied 1 1 12";
    invalid("applied-agreement", lives, "n1 had different states at log position 1");
    unknown(
        "applied-agreement",
        "10 n1 elected 1/1",
        "no member reported an applied entry",
    );
}

#[test]
fn a_stopped_leader_must_not_write_after_its_successor() {
    let mut header = header();
    header.plan.stonith = Some(FencingDevice::Reliable);
    let check = |text: &str, expected| {
        let text = format!("10 n1 stopped; 20 n2 released; 30 stored 1 t5 v1 base0 n2; {text}");
        assert_eq!(verdict(&header, "stonith", &text).validity, expected, "{text}");
    };
    check("40 stored 2 t4 v2 base0 n1", Validity::Invalid);
    check("40 stored 2 t6 v2 base1 n1", Validity::Valid);
    check("25 stored 0 t4 v2 base0 n1", Validity::Valid);
}
