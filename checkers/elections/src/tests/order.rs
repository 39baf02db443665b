//! Tests that the same harm gets the same severity, whether the storage, the tap or the rows of a resource show it.

use super::observed::{listed, with_signal};
use super::{header, verdict};
use splitbrain_core::Validity::{self, Invalid, Valid, ValidWithHazards};
use splitbrain_core::{FaultKind, Guarantee, Header, Holds};

/// n1 is paused from 1 s to 4 s, and n2 takes over. n1 believes that it leads until `step_down`.
fn takeover(has_pause: bool, step_down: u64) -> String {
    let pause = "1000..1001 fault 1 pause n1; 4000..4001 heal 1 resume n1;";
    format!(
        "1 n1 matches elected; 1 n1 matches deposed; 2 phase faults; 50 n1 elected 0/1; 2000 n2 elected 0/1; {}
         {step_down}..{step_down} n1 leads 0/1; {step_down} n1 deposed 1",
        if has_pause { pause } else { "" }
    )
}

/// Returns the times and the writers of the writes. n1 writes again at the times `stale`.
fn writes(stale: &[u64]) -> Vec<(u64, &'static str)> {
    let own = (100..1000).step_by(100).chain(stale.iter().copied());
    let successor = (2100..8900).step_by(100).map(|time| (time, "n2"));
    let mut all: Vec<_> = own.map(|time| (time, "n1")).chain(successor).collect();
    all.sort();
    all
}

fn unless_pause(mut header: Header) -> Header {
    for promise in &mut header.promises {
        if matches!(promise.guarantee, Guarantee::OrderedEffects | Guarantee::NoDamage) {
            promise.holds = Holds::Unless(vec![FaultKind::Pause]);
        }
    }
    header
}

fn token(host: &str) -> &str {
    &host[1..]
}

fn of_storage(events: &str, stale: &[u64]) -> Validity {
    let stored = |(n, (time, host)): (usize, (u64, &str))| {
        format!("{time} stored {} t{} v{n} base{n} {host};", n + 1, token(host))
    };
    let stored: String = writes(stale).into_iter().enumerate().map(stored).collect();
    verdict(&unless_pause(header()), "no-damage", &format!("{events}; {stored}")).validity
}

fn of_tap(events: &str, stale: &[u64], has_tokens: bool) -> Validity {
    let mut header = unless_pause(with_signal(r#"{"elected":"won","deposed":"lost","writes":"SET"}"#));
    header.plan.deploy.effects = None;
    let wrote = |(time, host)| match has_tokens {
        true => format!("{} {host} wrote sent={time} token={};", time + 5, token(host)),
        false => format!("{} {host} wrote sent={time};", time + 5),
    };
    let wrote: String = writes(stale).into_iter().map(wrote).collect();
    verdict(&header, "ordered-effects", &format!("{events}; {wrote}")).validity
}

fn of_rows(events: &str, stale: &[u64], has_tokens: bool) -> Validity {
    let header = unless_pause(with_signal(r#"{"elected":"won","deposed":"lost"}"#));
    let row = |(_, host)| match has_tokens {
        true => format!("{host}:{} ", token(host)),
        false => format!("{host} "),
    };
    let rows: String = writes(stale).into_iter().map(row).collect();
    verdict(&header, "ordered-effects", &listed(events, &rows)).validity
}

#[test]
fn a_lower_token_has_one_severity() {
    let lasting: Vec<u64> = (4050..8800).step_by(100).collect();
    for (has_pause, stale, expected) in [
        (true, &[][..], Valid),
        (false, &[4050], Invalid),
        (true, &[4050], ValidWithHazards),
        (true, &lasting, Invalid),
    ] {
        let events = takeover(has_pause, stale.last().map_or(4010, |last| last + 10));
        let found = [
            of_storage(&events, stale),
            of_tap(&events, stale, true),
            of_rows(&events, stale, true),
        ];
        assert_eq!(
            found,
            [expected; 3],
            "pause: {has_pause}, stale writes: {}",
            stale.len()
        );
    }
}

#[test]
fn one_late_row_without_a_token_is_a_violation_unless_a_pause_explains_it() {
    let judged = |has_pause| of_rows(&takeover(has_pause, 4060), &[4050], false);
    assert_eq!([false, true].map(judged), [Invalid, ValidWithHazards]);
}

#[test]
fn a_counter_that_starts_again_falls_once() {
    let header = super::asked(splitbrain_core::plan::Workload::Sequence);
    let ids = "10..20 n1 gives 8; 30..40 n2 gives 1; 50..60 n2 gives 2; 70..80 n2 gives 3";
    assert_eq!(verdict(&header, "rising-ids", ids).total_anomalies, 1);
    let again = format!("{ids}; 90..95 n1 gives 2");
    assert_eq!(verdict(&header, "rising-ids", &again).total_anomalies, 2);
}
