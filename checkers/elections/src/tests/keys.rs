//! Tests of runs with keys, with several holders, and with locks that are taken and released.
use super::observed::{with_signal, working};
use super::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use splitbrain_core::UnsolicitedEvent;
use splitbrain_core::sources::MAX_KEYS;

/// Parses `takes KEY EPOCH/REIGN`, `drops KEY REIGN`, `serves KEY`, `starts KEY`, `finishes KEY` and
/// `lists-for KEY WRITER...`.
pub(super) fn parse(host: Name, word: &str, w: &mut Words) -> Body {
    let key = w.next().to_string();
    let line = format!("{word} {key}");
    let event = match word {
        "takes" => {
            let (epoch, reign, token) = w.claim();
            UnsolicitedEvent::KeyElected {
                key,
                epoch,
                token,
                reign,
            }
        }
        "drops" => UnsolicitedEvent::KeyDeposed {
            key,
            reign: Reign(w.number()),
            why: "test".into(),
        },
        "serves" => UnsolicitedEvent::KeyWorked {
            key,
            line: "synced".into(),
        },
        "starts" => UnsolicitedEvent::Job { key, line },
        "finishes" => UnsolicitedEvent::JobFinished { key },
        _ => match observed::parse(host, "lists", w) {
            Body::Effects { runs, .. } => UnsolicitedEvent::KeyEffects { key, runs },
            _ => unreachable!(),
        },
    };
    event.into_body(host)
}

/// Returns the header of an observed program. `keys` are further keys of `[deploy]`, as JSON.
pub(super) fn deployed(observe: &str, keys: &str) -> Header {
    let mut header = with_signal("{}");
    header.plan.deploy = serde_json::from_str(&format!(r#"{{{keys}"candidate":{{"observe":{observe}}}}}"#)).unwrap();
    header.hosts.pop();
    header
}

pub(super) fn keyed(keys: &str) -> Header {
    deployed(
        r#"{"elected":"won (?P<key>.)","deposed":"lost (?P<key>.)","work":"(?P<key>.)"}"#,
        keys,
    )
}

pub(super) fn unkeyed(keys: &str) -> Header {
    deployed(r#"{"elected":"won","deposed":"lost","work":"synced"}"#, keys)
}

/// Returns answers of all hosts every 100 ms in this time. Those in `leaders` lead in their first reign.
pub(super) fn answers(leaders: &[&str], from: u64, to: u64) -> String {
    let hosts = ["n1", "n2", "n3"].into_iter().zip([10, 13, 16]);
    let answer = move |at: u64, (host, offset): (&str, u64)| {
        let role = if leaders.contains(&host) {
            "leads 0/1"
        } else {
            "follows"
        };
        format!("{}..{} {host} {role};", at + offset, at + offset + 20)
    };
    (from..to)
        .step_by(100)
        .flat_map(|at| hosts.clone().map(move |host| answer(at, host)))
        .collect()
}

/// Returns a run whose faults phase ends at 4 s, and whose final phase begins at `end`.
pub(super) fn run(events: &str, end: u64) -> String {
    let signals = "1 n1 matches elected; 1 n1 matches deposed; 1 n1 matches work";
    let phases = format!(
        "60 phase faults; 4000 phase recovery; {end} phase final; {} phase end",
        end + 200
    );
    format!("{signals}; {phases}; {events}")
}

/// Adds a fault, without which no run fails to recover.
fn with_fault(run: &str) -> String {
    format!("{run}; 3901..3902 fault 9 pause n3; 3903..3904 heal 9 resume n3")
}

fn keyed_run(events: &str, end: u64) -> String {
    run(&format!("{events}; {}", answers(&[], 0, end + 100)), end)
}

#[track_caller]
pub(super) fn check(header: &Header, checker: &str, text: &str, validity: Validity, words: &str) {
    let found = verdict(header, checker, text);
    assert_eq!(found.validity, validity, "{found:#?}");
    assert!(format!("{found:?}").contains(words), "{found:#?}");
}

/// The header of the tests promises everything, so checkers of other systems lack their evidence.
#[track_caller]
pub(super) fn assert_passes(verdicts: &[Verdict], checkers: &[&str]) {
    for verdict in verdicts {
        let must_decide = ["signals", "coverage", "exclusive-work", "recovery"]
            .iter()
            .chain(checkers);
        let may_be_unknown = !must_decide.into_iter().any(|name| *name == verdict.checker);
        assert!(
            verdict.validity == Validity::Valid || may_be_unknown && verdict.validity == Validity::Unknown,
            "{verdict:#?}"
        );
    }
}

fn serving(host: &str, key: &str, from: u64, to: u64) -> String {
    (from..to)
        .step_by(100)
        .map(|at| format!("{at} {host} serves {key};"))
        .collect()
}

#[test]
fn different_keys_have_different_leaders_and_one_key_has_one() {
    let a = serving("n1", "a", 100, 4000);
    let b = serving("n2", "b", 150, 4000);
    let shards = format!("40 n1 takes a 1/1; 41 n2 takes b 1/1; 42 n1 takes c 1/2; {a} {b}");
    let verdicts = judge(&keyed(""), &history(&keyed_run(&shards, 4500)));
    assert_passes(&verdicts, &["exclusion", "step-down", "progress", "final-agreement"]);
    let rival = serving("n3", "a", 1050, 4000);
    let split = keyed_run(
        &format!("{shards} 1000 n3 takes a 1/1; 1001 n3 takes c 2/2; {rival}"),
        5100,
    );
    let invalid = |checker, words| check(&keyed(""), checker, &split, Validity::Invalid, words);
    invalid("exclusive-work", "key a: n1 and n3 both did the work");
    invalid("leader-per-epoch", "key a: n1 and n3 both led in epoch 1");
    invalid("step-down", "key c: n1 did not step down");
    invalid("exclusion", "The same happened to 1 more key: c.");
}

#[test]
fn a_key_without_a_leader_is_found_unless_it_may_be_deleted() {
    let shards = "40 n1 takes a 0/1; 41 n2 takes b 0/1; 42 n2 takes c 0/2";
    let orphan = keyed_run(
        &format!("{shards}; 3000..3010 fault 1 partition n1; 3500 n1 drops a 1; 3900..3910 heal 1"),
        5100,
    );
    check(
        &keyed(""),
        "recovery",
        &orphan,
        Validity::Invalid,
        "key a: no leader was elected",
    );
    let deleted = keyed_run(&format!("{shards}; 3500 n1 drops a 1"), 5100);
    check(
        &keyed(""),
        "recovery",
        &with_fault(&deleted),
        Validity::Unknown,
        "key a: its last leader gave it up",
    );
    check(
        &keyed(r#""keys":["b","c"],"#),
        "recovery",
        &deleted,
        Validity::Valid,
        "2 of 2 keys",
    );
    let never = keyed_run(shards, 5100);
    check(
        &keyed(r#""keys":["a","d"],"#),
        "recovery",
        &with_fault(&never),
        Validity::Invalid,
        "key d: no leader",
    );
}

#[test]
fn keys_that_are_used_once_need_no_leader_but_must_go_on() {
    let locks = |to: u64| -> String {
        let lock = |at: u64| format!("{at} n1 takes k{at} 0/{at}; {} n1 drops k{at} {at};", at + 50);
        let host = |at: u64| format!("{} n1 elected 0/{at}; {} n1 deposed {at};", at - 1, at + 51);
        (140..to).step_by(300).map(|at| lock(at) + &host(at)).collect()
    };
    let going_on = keyed_run(&locks(5000), 5100);
    check(&keyed(""), "recovery", &going_on, Validity::Valid, "the lock was taken");
    check(
        &keyed(""),
        "final-agreement",
        &going_on,
        Validity::Valid,
        "need no lasting leader",
    );
    check(
        &keyed(""),
        "recovery",
        &with_fault(&keyed_run(&locks(3900), 5100)),
        Validity::Invalid,
        "no leader was elected",
    );
}

#[test]
fn a_lock_that_is_released_all_the_time_needs_no_final_holder() {
    let lock = |at: u64| format!("{at} n1 elected 0/{at}; {} n1 deposed {at};", at + 50);
    let locks = |to: u64| keyed_run(&(140..to).step_by(300).map(lock).collect::<String>(), 5100);
    for checker in ["final-agreement", "stability", "recovery"] {
        check(&unkeyed(""), checker, &locks(5000), Validity::Valid, "the lock");
    }
    check(
        &unkeyed(""),
        "recovery",
        &with_fault(&locks(3900)),
        Validity::Invalid,
        "no leader was elected",
    );
    let once = with_fault(&keyed_run(&lock(4140), 5100));
    check(
        &unkeyed(""),
        "final-agreement",
        &once,
        Validity::Invalid,
        "no host leads",
    );
}

#[test]
fn a_semaphore_allows_its_holders_and_no_more() {
    let header = unkeyed(r#""holders":2,"#);
    let work = |host, from| working(host, from, 5100).replace("follows", "leads 0/1");
    let two = format!(
        "40 n1 elected 0/1; 41 n2 elected 0/1; {} {}",
        work("n1", 100),
        work("n2", 130)
    );
    let allowed = run(&format!("{two} {}", answers(&["n1", "n2"], 100, 5200)), 5100);
    let verdicts = judge(&header, &history(&allowed));
    assert_passes(&verdicts, &["exclusion", "step-down", "progress", "final-agreement"]);
    let all = answers(&["n1", "n2", "n3"], 1100, 5200);
    let three = run(&format!("{two} 1000 n3 elected 0/1; {} {all}", work("n3", 1060)), 5100);
    let invalid = |checker, words| check(&header, checker, &three, Validity::Invalid, words);
    invalid("exclusive-work", "n1, n2 and n3 all did the work");
    invalid("exclusion", "3 leaders at once");
    invalid("step-down", "more than 2 hosts led");
    invalid("final-agreement", "n1, n2 and n3 all lead");
}

#[test]
fn a_paused_holder_does_not_blame_the_other_holders() {
    let mut header = unkeyed(r#""holders":2,"#);
    header
        .promises
        .iter_mut()
        .for_each(|promise| promise.holds = Holds::Unless(vec![FaultKind::Pause]));
    let others = answers(&["n2", "n3"], 1100, 5200).replace("n1 follows", "n1 silent");
    let pause = "500..510 fault 1 pause n1; 3900..3910 heal 1 resume n1; 3920..3930 n1 leads 0/1; 3950 n1 deposed 1";
    let text = run(
        &format!("40 n1 elected 0/1; 41 n2 elected 0/1; 1000 n3 elected 0/1; {pause}; {others}"),
        5100,
    );
    check(&header, "step-down", &text, Validity::Valid, "");
    check(
        &header,
        "exclusion",
        &text,
        Validity::ValidWithHazards,
        "excused by fault 1",
    );
}

#[test]
fn the_effects_of_each_key_have_their_own_order() {
    let header = keyed(r#""effects":{"command":"x","columns":["key","writer"]},"#);
    let shards = "40 n1 takes a 0/1; 41 n2 takes b 0/1; 42 n2 takes c 0/2; 900 n2 drops b 1; 1000 n3 takes b 0/1";
    let listed = |b: &str| {
        let rows = format!("5150 n1 lists-for a n1 n1 n1; 5151 n1 lists-for b {b}; 5152 n1 lists-for c n2");
        keyed_run(&format!("{shards}; 5140..5160 n1 scans; {rows}"), 5100)
    };
    check(
        &header,
        "ordered-effects",
        &listed("n2 n2 n3"),
        Validity::Valid,
        "2 of 3 keys",
    );
    check(
        &header,
        "ordered-effects",
        &listed("n2 n3 n2 n3"),
        Validity::Invalid,
        "key b: the writes",
    );
}

#[test]
fn too_many_keys_make_the_verdict_unknown() {
    let mut judge = crate::Judge::new(keyed(""));
    let mut event = history("10 n1 serves a").remove(0);
    for number in 0..=MAX_KEYS {
        event.body = UnsolicitedEvent::KeyWorked {
            key: number.to_string(),
            line: String::new(),
        }
        .into_body(name("n1"));
        judge.process_event(&event);
    }
    let verdicts = judge.finish();
    let work = verdicts
        .iter()
        .find(|verdict| verdict.checker == "exclusive-work")
        .unwrap();
    assert!(
        work.validity == Validity::Unknown && work.summary.contains("at most 100000 keys"),
        "{work:?}"
    );
}

/// A reign: its key, its host, its start and its length in units of 100 ms, and its epoch.
type Term = (u64, u64, u64, u64, u64);

/// Returns the history of all keys, or that of one key as a run without keys would have it, with all answers.
fn generated(terms: &[Term], fault: &str, only: Option<u64>) -> String {
    let mut text = fault.to_string();
    let mut spans = Vec::new();
    for (reign, &(key, host, start, length, epoch)) in (1..).zip(terms) {
        let from = start * 100 + 50 + reign;
        let to = (start + length) * 100 + 70 + reign;
        let overlaps =
            |&(k, h, a, b, ..): &(u64, u64, u64, u64, u64, u64)| (k, h) == (key, host) && a <= to && from <= b;
        if spans.iter().any(overlaps) {
            continue;
        }
        spans.push((key, host, from, to, epoch, reign));
        let words = match only {
            None => ["takes", "serves", "drops"].map(|word| format!("{word} {key}")),
            Some(only) if only == key => ["elected", "works", "deposed"].map(String::from),
            Some(_) => continue,
        };
        text += &format!("{from} n{host} {} {epoch}/{reign};", words[0]);
        text.extend(
            (from + 1..to.min(5100))
                .step_by(200)
                .map(|at| format!("{at} n{host} {};", words[1])),
        );
        text.extend((to < 5000).then(|| format!("{to} n{host} {} {reign};", words[2])));
    }
    for (at, host) in (0..5200)
        .step_by(100)
        .flat_map(|at| (1..=3).map(move |host| (at + 3 * host, host)))
    {
        let role = spans
            .iter()
            .find(|&&(key, h, from, to, ..)| (Some(key), h) == (only, host) && from < at && (at < to || to >= 5000))
            .map(|(.., epoch, reign)| format!("leads {epoch}/{reign}"));
        text += &format!("{at}..{} n{host} {};", at + 20, role.as_deref().unwrap_or("follows"));
    }
    run(&text, 5100)
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), cases: 200, ..Config::default() })]

    #[test]
    fn checking_many_keys_equals_checking_each_key_alone(
        terms in prop::collection::vec((0..3u64, 1..4u64, 0..50u64, 1..60u64, 1..4u64), 3..12),
        fault in prop::option::of((prop::sample::select(vec!["partition", "clock"]), 1..4u64, 1..30u64)),
        holders in 1..3u64,
    ) {
        let fault = fault.map_or(String::new(), |(kind, host, at)| {
            let offset = if kind == "clock" { "-1s" } else { "" };
            format!("{at}40..{at}45 fault 1 {kind} n{host} {offset}; 3940..3945 heal 1;")
        });
        let excusing = |mut header: Header| {
            header.promises.retain(|promise| promise.guarantee != Guarantee::HighestLeads);
            header.promises.iter_mut().for_each(|promise| promise.holds = Holds::Unless(vec![FaultKind::Clock]));
            header
        };
        let describe = |key: &str, found: &splitbrain_core::Anomaly| {
            let mut title = found.title.replace("(?P<key>.)", "synced");
            // Without keys, the time without a fault is only as exact as the distance of two events.
            if found.guarantee == Guarantee::Stability {
                title.truncate(title.rfind(" in ").unwrap());
            }
            format!("{:?} {:?} {:?} {key}{title}", found.guarantee, found.severity, found.hosts)
        };
        let header = excusing(keyed(&format!(r#""keys":3,"holders":{holders},"#)));
        let merged = judge(&header, &history(&generated(&terms, &fault, None)));
        let mut found: Vec<_> = merged.iter().flat_map(|verdict| &verdict.anomalies).map(|a| describe("", a)).collect();
        let mut expected = Vec::new();
        for key in 0..3 {
            let header = excusing(unkeyed(&format!(r#""holders":{holders},"#)));
            for verdict in judge(&header, &history(&generated(&terms, &fault, Some(key)))) {
                expected.extend(verdict.anomalies.iter().map(|a| describe(&format!("key {key}: "), a)));
            }
        }
        found.sort();
        expected.sort();
        prop_assert_eq!(found, expected);
    }
}
