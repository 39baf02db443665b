//! Tests of runs with a schedule.
use super::jobs::pool;
use super::keys::{answers, check, run};
use super::*;
use serde_json::json;
use splitbrain_core::UnsolicitedEvent;

const SCHEDULE: &str = r#""schedule":"@daily","#;
const FAULT: &str = "901..902 fault 1 pause n1; 1503..1504 heal 1 resume n1";

/// Parses `tick NAME STEP` and `skips SECONDS`.
pub(super) fn parse(host: Name, word: &str, w: &mut Words) -> Body {
    let event = match word {
        "tick" => json!({"event": "tick", "tick": w.next().to_string(), "step": w.next().to_string()}),
        _ => json!({"event": "skipped", "duration": Nanos::secs(w.number())}),
    };
    serde_json::from_value::<UnsolicitedEvent>(event)
        .unwrap()
        .into_body(host)
}

/// Returns a run with the tick a before the faults, b among them, and c and d after them.
fn days(with_job: &str, events: &str) -> String {
    let ticks = [(20, 'a'), (1000, 'b'), (4200, 'c'), (4600, 'd')].map(|(at, name)| {
        let job = with_job.contains(name).then(|| format!("{} n2 starts {name};", at + 2));
        format!(
            "{at} n1 tick {name} opens; {} n1 tick {name} due; {}",
            at + 1,
            job.unwrap_or_default()
        )
    });
    run(
        &format!(
            "{} 5000 n1 tick d closes; {events}; {}",
            ticks.concat(),
            answers(&[], 0, 5200)
        ),
        5100,
    )
}

#[test]
fn a_missed_tick_is_a_hazard_and_the_end_of_all_jobs_a_violation() {
    for (with_job, expected) in [
        ("abcd", vec![]),
        ("acd", vec![Severity::Hazard]),
        ("abd", vec![Severity::Hazard]),
        ("ab", vec![Severity::Violation]),
    ] {
        let found = verdict(&pool(SCHEDULE), "recovery", &days(with_job, FAULT));
        assert_eq!(
            found
                .anomalies
                .iter()
                .map(|anomaly| anomaly.severity)
                .collect::<Vec<_>>(),
            expected,
            "{found:#?}"
        );
    }
}

#[test]
fn a_job_without_an_end_is_a_hazard_once_a_later_one_has_ended() {
    for (ends, hazards) in [
        ("4300 n2 finishes c", 1),
        ("1100 n2 finishes b", 0),
        ("4300 n2 finishes c; 4400 n2 finishes b", 0),
        ("3000 n3 starts b; 3100 n3 finishes b; 4300 n2 finishes c", 0),
    ] {
        let events = days("abcd", &format!("{FAULT}; 30 n2 finishes a; {ends}"));
        let found = verdict(&pool(SCHEDULE), "recovery", &events).anomalies;
        assert_eq!(
            found.iter().map(|anomaly| anomaly.severity).collect::<Vec<_>>(),
            vec![Severity::Hazard; hazards],
            "{ends}"
        );
    }
}

#[test]
fn a_job_can_be_caught_up() {
    for late in ["3000 n3 starts b", "4300 n2 starts b"] {
        check(
            &pool(SCHEDULE),
            "recovery",
            &days("acd", late),
            Validity::Valid,
            "0 of 4 ticks",
        );
    }
}

#[test]
fn a_skip_during_a_job_proves_no_repetition() {
    let header = pool(SCHEDULE);
    let again = "1200 n1 skips 600; 1300 n3 starts b";
    check(
        &header,
        "exactly-once",
        &days("abcd", again),
        Validity::Unknown,
        "add finished",
    );
    let after_end = days("abcd", &format!("1100 n2 finishes b; {again}"));
    check(
        &header,
        "exactly-once",
        &after_end,
        Validity::Invalid,
        "job b ran on n2 and n3",
    );
}
