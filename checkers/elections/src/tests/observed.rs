//! Tests of the checkers for unmodified programs: `signals`, `exclusive-work` and `ordered-effects`.
use super::*;
use splitbrain_core::deploy::WriterRun;

const WORK: &str = "exclusive-work";
const EFFECTS: &str = "ordered-effects";

pub(super) fn parse(host: Name, word: &str, w: &mut Words) -> Body {
    let run = |(first, row): (u64, &str)| {
        let (writer, token) = row
            .split_once(':')
            .map_or((row, None), |(a, b)| (a, b.parse().ok().map(Token)));
        WriterRun {
            writer: writer.into(),
            first,
            rows: 1,
            tokens: token.zip(token),
        }
    };
    match word {
        "works" => Body::Worked {
            host,
            line: "synced".into(),
        },
        "lists" => Body::Effects {
            host,
            runs: (1..).zip(w.0.by_ref()).map(run).collect(),
        },
        _ => Body::Pattern {
            host,
            key: w.next().parse().unwrap(),
            similarity: (word == "resembles").then(|| w.number() as u8),
            line: w.rest(),
        },
    }
}

/// Returns the header of a program whose lines are at most 100 ms late, and whose effects n1 reads.
pub(super) fn observed_header() -> Header {
    with_signal(r#"{"elected":"won","deposed":"lost","work":"synced"}"#)
}

pub(super) fn with_signal(observe: &str) -> Header {
    let mut header = holds(Guarantee::ExclusiveWork, Holds::Unless(vec![FaultKind::Pause]));
    let deploy = format!(r#"{{"candidate":{{"observe":{observe}}},"effects":{{"command":"x"}}}}"#);
    header.plan.deploy = serde_json::from_str(&deploy).unwrap();
    header
}

#[track_caller]
fn check(checker: &str, text: &str, validity: Validity, words: &str) {
    let found = verdict(&observed_header(), checker, text);
    assert_eq!(found.validity, validity, "{found:#?}");
    assert!(format!("{found:?}").contains(words), "{found:#?}");
}

/// Returns the events of a host that works every 100 ms in this time, and whose observer answers between the lines.
pub(super) fn working(host: &str, from: u64, to: u64) -> String {
    let step = |at: u64| format!("{at} {host} works; {}..{} {host} follows;", at + 10, at + 20);
    (from..to).step_by(100).map(step).collect()
}

#[test]
fn work_that_alternates_is_a_violation() {
    let n1 = working("n1", 100, 3000);
    let n2 = working("n2", 1050, 3000);
    let text = format!("50 n1 elected 0/1; 900 n1 deposed 1; 1000 n2 elected 0/1; {n1} {n2}");
    check(WORK, &text, Validity::Invalid, "n1 and n2 both did the work 'synced'");
    assert_eq!(verdict(&observed_header(), WORK, &text).total_anomalies, 1);
    check(WORK, "50 n1 elected 0/1", Validity::Unknown, "no replica logged");
}

#[test]
fn the_duration_of_double_work_begins_when_both_hosts_work() {
    let lines = working("n1", 100, 900) + &working("n2", 1050, 9000) + &working("n1", 6000, 9000);
    let text = format!("1 n1 matches deposed; 50 n1 elected 0/1; 1000 n2 elected 0/1; {lines}");
    check(WORK, &text, Validity::Invalid, "'synced' for 2.");
}

#[test]
fn late_lines_and_early_lines_are_no_overlap() {
    let n1 = working("n1", 100, 1000);
    let n2 = working("n2", 1050, 9000);
    let handover = format!("50 n1 elected 0/1; 1000 n2 elected 0/1; {n1} {n2}");
    // The old leader flushes a buffer, long after its successor began.
    let flush = "4000..4010 n1 follows; 5000 n1 works; 5001 n1 works; 5002 n1 works";
    // The observer of the old leader did not run, and reads the lines one by one.
    let backlog = "3000 n1 works; 4000 n1 works; 5000 n1 works";
    // The last lines are late by less than the delay.
    let late = "1040..1045 n1 follows; 1060 n1 works; 1070..1075 n1 follows; 1140 n1 works";
    for lines in [flush, backlog, late] {
        check(WORK, &format!("{handover} {lines}"), Validity::Valid, "");
    }
    // Each new leader works for a second before it shows its election.
    let reign = |n: u64| {
        let host = ["n1", "n2"][n as usize % 2];
        let from = 2000 * n;
        format!(
            "{} {} {host} elected 0/{};",
            working(host, from, from + 1900),
            from + 1050,
            n / 2 + 1
        )
    };
    check(WORK, &(0..6).map(reign).collect::<String>(), Validity::Valid, "");
}

/// Returns a history that ends with the leader n2 and lists these writers.
pub(super) fn listed(events: &str, rows: &str) -> String {
    format!(
        "{events}; 9000 phase final; 9001..9002 n1 follows; 9001..9002 n3 follows; 9001..9002 n2 leads 0/1;
         9010..9030 n1 scans; 9020 n1 lists {rows}"
    )
}

#[test]
fn more_turns_than_reigns_are_a_violation() {
    let handover = "10 n1 elected 0/1; 2000 n2 elected 0/1; 3000 n1 deposed 1";
    check(
        EFFECTS,
        &listed(handover, "n1 n1 n2"),
        Validity::Valid,
        "changed 1 time in 3 rows",
    );
    check(
        EFFECTS,
        &listed(handover, "n1 n2 n1 n2"),
        Validity::Invalid,
        "row 3 by n1",
    );
    check(
        EFFECTS,
        &listed(handover, "n1 n3 n2"),
        Validity::Invalid,
        "elected 0 times",
    );
    check(
        EFFECTS,
        &listed(handover, "n1:1 n2:2 n2:1"),
        Validity::Invalid,
        "token 2",
    );
    check(
        EFFECTS,
        &listed(handover, "n1 pod-7"),
        Validity::Unknown,
        "'pod-7' of row 2",
    );
    check(EFFECTS, "9010..9030 n1 scans", Validity::Unknown, "printed no row");
    check(
        EFFECTS,
        "9010..9030 n1 may-scan; 9020 n1 lists n1",
        Validity::Unknown,
        "",
    );
}

#[test]
fn two_writers_with_one_token_are_a_violation() {
    let handover = "10 n1 elected 0/1; 1000 n1 deposed 1; 2000 n2 elected 0/1";
    let check = |rows, validity, words| check(EFFECTS, &listed(handover, rows), validity, words);
    check(
        "n1:1 n1:2 n2:2",
        Validity::Invalid,
        "n1 and n2 both wrote with the token 2",
    );
    check("n1:1 n1:1 n2:2 n2:2", Validity::Valid, "");
    check("n1:1 n1:1 pod-7:1", Validity::Unknown, "is no replica");
}

#[test]
fn too_few_lines_or_rows_prove_nothing() {
    let handover = "10 n1 elected 0/1; 1000 n1 deposed 1; 2000 n2 elected 0/1";
    check(EFFECTS, &listed(handover, "n1 n2"), Validity::Unknown, "only 2 rows");
    // Without answers between the lines, all of them may come from one late buffer.
    let unordered: String = (1..20).map(|n| format!("{n}00 n1 works;")).collect();
    check(
        WORK,
        &unordered,
        Validity::Unknown,
        "the order of only 1 work line is certain",
    );
}

#[test]
fn work_that_goes_on_ends_the_doubt_about_a_step_down() {
    let beliefs = "1 n1 matches elected; 2 n1 matches work; 10 n1 elected 0/1; 1000 n2 elected 0/1;
                   5000..5010 n1 leads 0/1; 5000..5010 n2 leads 0/1";
    let lines = |host, from, to| working(host, from, to).replace("follows", "leads 0/1");
    let both = format!("{beliefs}; {} {}", lines("n1", 100, 5000), lines("n2", 1050, 5000));
    check(
        "signals",
        &both,
        Validity::Valid,
        "two replicas acted as leaders at once",
    );
    check("exclusion", &both, Validity::Invalid, "");
    // A pause excuses this short overlap, and n1 ends before it can step down.
    let pause = "300..300 fault 1 pause n1; 3500..3500 heal 1 resume n1";
    let excused = |until| {
        format!(
            "{beliefs}; {pause}; {} {}",
            lines("n1", 3510, 4600),
            lines("n2", 1050, until)
        )
    };
    check(WORK, &excused(5000), Validity::ValidWithHazards, "excused");
    check("signals", &excused(5000), Validity::Valid, "");
    let silent = format!("{}; 9000..9010 n1 leads 0/1", excused(9500));
    check("signals", &silent, Validity::Unknown, "correct the table observe");
    let one = format!("{beliefs}; {} {}", lines("n1", 100, 900), lines("n2", 1050, 5000));
    check("signals", &one, Validity::Unknown, "correct the table observe");
}

#[test]
fn a_wrong_pattern_does_not_turn_handovers_into_double_work() {
    let turns = [("n1", 100), ("n2", 3100), ("n1", 6100), ("n2", 9100)];
    let lines: String = turns
        .map(|(host, from)| working(host, from, from + 2900))
        .into_iter()
        .collect();
    let text = format!("10 n1 elected 0/1; 3000 n2 elected 0/1; {lines}");
    check(WORK, &text, Validity::Valid, "");
    check(WORK, &format!("1 n3 matches deposed; {text}"), Validity::Invalid, "");
}

#[test]
fn a_reign_that_the_history_can_miss_explains_a_turn() {
    let rows = "n1 n3 n1 n2";
    let begin = "10 n1 elected 0/1; 2000 n3 elected 0/1; 8000 n2 elected 0/1";
    check(
        EFFECTS,
        &listed(&format!("{begin}; 3000 n1 deposed 1"), rows),
        Validity::Invalid,
        "",
    );
    for explanation in [
        "3000 n1 deposed 1; 5000 n1 elected 0/2",
        "3000 n1 deposed 1; 5000..5001 fault 1 kill n1",
        "3000 n3 deposed 1; 7000 n1 deposed 1",
        "3000..3001 fault 1 pause n3; 7000 n1 deposed 1",
    ] {
        check(
            EFFECTS,
            &listed(&format!("{begin}; {explanation}"), rows),
            Validity::Valid,
            "",
        );
    }
    let short = listed("10 n1 elected 0/1; 20 n1 deposed 1; 30 n2 elected 0/1", "n1 n2 n1 n2");
    let sampled = with_signal(r#"{"url":"http://x"}"#);
    assert_eq!(verdict(&sampled, EFFECTS, &short).validity, Validity::Unknown);
}

#[test]
fn a_pattern_that_never_matched_is_unknown_with_the_nearest_lines() {
    let lines = "1 n1 resembles elected 10 started 1; 2 n2 resembles elected 10 started 2;
                 3 n1 resembles elected 70 has wun";
    let expected = "no line matched elected = 'won'; the nearest lines are 'has wun', 'started 1': correct";
    check("signals", lines, Validity::Unknown, expected);
    check("signals", "1 n1 matches elected", Validity::Unknown, "work = 'synced'");
    check(
        "signals",
        "1 n1 matches elected; 2 n1 matches work",
        Validity::Valid,
        "",
    );
}

#[test]
fn two_leaders_are_no_violation_while_no_step_down_was_ever_seen() {
    let overlap = "1 n1 matches elected; 2 n1 matches work; 10 n1 elected 0/1; 20 n2 elected 0/1;
                   100..110 n1 leads 0/1; 100..110 n2 leads 0/1";
    check(
        "signals",
        overlap,
        Validity::Unknown,
        "no line matched deposed = 'lost'",
    );
    check("exclusion", overlap, Validity::ValidWithHazards, "");
    let seen = format!("{overlap}; 200 n3 matches deposed");
    check("signals", &seen, Validity::Valid, "");
    check("exclusion", &seen, Validity::Invalid, "");
}

#[test]
fn an_exit_after_the_loss_of_the_leadership_is_no_crash() {
    for (events, validity) in [
        ("10 n1 elected 0/1; 20 n1 deposed 1", Validity::Valid),
        ("10 n1 elected 0/1; 20..21 fault 1 pause n2", Validity::Valid),
        ("10 n1 elected 0/1", Validity::ValidWithHazards),
        ("10 n2 elected 0/1; 20..21 fault 1 pause n2", Validity::ValidWithHazards),
    ] {
        check(
            "restart",
            &format!("{events}; 30 n1 crashed exit status 1"),
            validity,
            "",
        );
    }
}

#[test]
fn a_stall_of_the_machine_explains_only_double_work_of_its_size() {
    for (stall, end, validity) in [
        (40, 2000, Validity::Invalid),
        (200, 2000, Validity::Unknown),
        (200, 9000, Validity::Invalid),
    ] {
        let lines = working("n1", 100, end) + &working("n2", 1050, end);
        let mut events = history(&format!(
            "50 n1 elected 0/1; 900 n1 deposed 1; 1000 n2 elected 0/1; {lines}"
        ));
        let mut last = events[events.len() - 1].clone();
        last.index += 1;
        last.kind = Kind::Info;
        last.body = Body::SchedulingDelay {
            duration: Nanos::millis(stall),
        };
        events.push(last);
        let verdicts = crate::judge(&observed_header(), &events);
        let found = verdicts.iter().find(|verdict| verdict.checker == WORK).unwrap();
        assert_eq!(found.validity, validity, "{found:#?}");
    }
}
