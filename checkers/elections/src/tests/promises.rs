//! Tests of the checkers for restarts, time bounds, leases and replicas.
use super::*;

#[test]
fn restarted_leader_needs_a_new_epoch() {
    valid(
        "reign-per-epoch",
        "10 n1 elected 5/1; 20 n1 elected 5/2; 30 n1 started 2; 40 n1 elected 6/1",
    );
    invalid(
        "reign-per-epoch",
        "10 n1 elected 5/1; 30 n1 started 2; 40 n1 elected 5/1; 50..60 n1 leads 5/1",
        "before and after",
    );
}

#[test]
fn epochs_survive_a_restart() {
    let lower = "10..20 n1 follows 5; 30 n1 started 2; 40..50 n1 follows 4; 60..70 n1 follows 4";
    invalid("durable-epochs", lower, "from 5 to 4");
    valid("durable-epochs", &lower.replace("follows 4", "follows 5"));
    let mut observed = header();
    observed.hosts[0].role = HostRole::Server;
    let anomalies = |text: &str| verdict(&observed, "durable-epochs", text).total_anomalies;
    assert_eq!(
        (anomalies(lower), anomalies(&lower.replace("follows 5", "leads 5/1"))),
        (0, 1)
    );
}

/// Returns a history with one `answer` every `step` milliseconds until the time `end`.
pub(super) fn answers(answer: &str, step: usize, end: u64) -> String {
    (100..end)
        .step_by(step)
        .map(|at| format!("{at}..{} {answer}", at + 1))
        .collect::<Vec<_>>()
        .join(";")
}

#[test]
fn old_leader_steps_down_in_time() {
    let stale = |step, end| {
        format!(
            "10 n1 elected 1/1; 20 n2 elected 2/1; {}",
            answers("n1 leads 1/1", step, end)
        )
    };
    invalid("step-down", &stale(100, 31_000), "n1 did not step down");
    valid("step-down", &stale(100, 1000));
    // The process may not have run between slow answers, so only a part of this time counts.
    unknown("step-down", &stale(900, 3000), "answered so slowly");
    invalid("step-down", &stale(900, 15_000), "n1 did not step down");
    let short_pause = "1000..1001 fault 1 pause n1; 1200..1201 heal 1 resume n1";
    invalid(
        "step-down",
        &format!("{short_pause}; {}", stale(100, 2000)),
        "n1 did not",
    );
    valid("step-down", &format!("1..2 fault 1 disk n1; {}", stale(100, 3000)));
}

#[test]
fn a_step_down_without_a_time_has_the_bound_of_the_recovery() {
    let mut header = header();
    for promise in &mut header.promises {
        promise.failure_timeout = None;
        promise.time_bound = (promise.guarantee == Guarantee::Recovery).then_some(Nanos::secs(15));
    }
    let judged = |end| {
        let stale = answers("n1 leads 1/1", 100, end);
        verdict(
            &header,
            "step-down",
            &format!("10 n1 elected 1/1; 20 n2 elected 2/1; {stale}"),
        )
        .validity
    };
    assert_eq!([14_000, 17_000].map(judged), [Validity::Valid, Validity::Invalid]);
}

#[test]
fn a_check_that_could_not_fail_does_not_apply() {
    for checker in ["step-down", "reign-per-epoch", "durable-epochs", "isolated-writes"] {
        let found = verdict(&header(), checker, "10 n1 elected 1/1; 20..30 n1 leads 1/1");
        assert!(found.does_not_apply, "{found:?}");
    }
}

#[test]
fn successor_without_an_epoch_must_still_lead() {
    let first = format!(
        "10 n1 elected 0/1; 20 n2 elected 0/1; {}",
        answers("n1 leads 0/1", 100, 3000)
    );
    valid("step-down", &first);
    invalid(
        "step-down",
        &format!("{first}; {}", answers("n2 leads 0/1", 100, 3000)),
        "neither n1 nor n2 stepped down",
    );
}

#[test]
fn connected_majority_elects_a_leader() {
    let killed = "1 n1 elected 1/1; 2 phase faults; 10..20 fault 1 kill n1; 1100..1101 n2 follows 1";
    let stuck = format!("{killed}; 1100..1101 n3 follows 1");
    invalid("progress", &stuck, "had no leader");
    hazard(&header(), "progress", &stuck.replace("kill", "disk"), "had no leader");
    valid("progress", killed);
    valid("progress", &format!("{killed}; 30..40 fault 2 pause n3"));
    let elected = verdict(&header(), "progress", &format!("{stuck}; 320 n3 elected 2/1"));
    assert!(
        elected.anomalies.is_empty() && elected.summary.contains("3.0 times the timeout"),
        "{elected:?}"
    );
}

#[test]
fn the_start_of_a_server_does_not_count_as_time_for_an_election() {
    let restarted = "1 n1 elected 1/1; 2 phase faults; 10..20 fault 1 kill n1; 30 n3 started 2; \
                     1100..1101 n2 follows 1; 1200..1201 n3 follows 1";
    valid("progress", restarted);
    valid("progress", &format!("{restarted}; 2300..2301 n3 follows 1"));
    let stuck = format!("{restarted}; 2300..2301 n3 follows 1; 2300..2301 n2 follows 1");
    invalid("progress", &stuck, "had no leader");
    invalid(
        "progress",
        &format!("{restarted}; 40..41 n3 follows 1"),
        "had no leader",
    );
}

#[test]
fn frequent_elections_need_a_fault() {
    let churn = "1 phase faults; 100 n1 elected 1/1; 200 n2 elected 2/1; 300 n3 elected 3/1";
    invalid("stability", churn, "3 elections");
    valid("stability", &format!("{churn}; 10..20 fault 1 pause n1"));
    valid("stability", &format!("{churn}; 10..20 fault 1 pause n1; 30..40 heal 1"));
    valid("stability", &format!("{churn}; 600000 phase heal"));
}

#[test]
fn lease_lasts_for_its_time_to_live() {
    valid("lease-duration", "10 n1 renewed 3000; 20 n1 expired 2990");
    invalid(
        "lease-duration",
        "10 n1 renewed 3000; 20 n1 expired 1000",
        "the lease of n1 ended",
    );
    unknown("lease-duration", "20 n1 expired 1000", "no renewal");
    invalid(
        "election-key",
        "10 n1 elected 5/1; 20 n1 key-missing 5",
        "without its key",
    );
}

#[test]
fn replicas_are_compared_at_the_same_revision() {
    let two = "10 n1 replica 7 99; 20 n2 replica 7 99; 30 n3 replica 6 11";
    unknown("replica-agreement", two, "n3 did not report revision 7");
    valid("replica-agreement", &format!("{two}; 40 n3 replica 7 99"));
    valid("replica-agreement", &format!("{two}; 40 n3 abandoned"));
    invalid("replica-agreement", &format!("{two}; 40 n3 replica 7 98"), "n1 and n3");
}

#[test]
fn one_cause_is_one_anomaly() {
    let diverged = "1 n1 applied 1 1 10; 2 n1 applied 2 3 20; 3 n2 applied 1 2 11; 4 n2 applied 2 3 21";
    invalid("applied-agreement", diverged, "at log position 1");
    let leaders = [1, 2, 3].map(|n| format!("10 n{n} elected {n}/1; 3110..3120 n{n} leads {n}/1"));
    invalid("exclusion", &leaders.join(";"), "3 leaders at once for 3.1");
}

#[test]
fn the_final_leader_has_all_acknowledged_rows() {
    let run = |inserts: &str, scans: &str| {
        let agreed = "60..61 n1 leads 7/1; 60..61 n2 follows 7 n1; 60..61 n3 follows 7 n1";
        format!("5 n1 elected 7/1; 10..11 n1 inserts 1; {inserts}; 50 phase final; {agreed}; {scans}")
    };
    let checker = "durable-writes";
    let scan = "70..80 n1 scans; 75 n1 rows 1";
    valid(checker, &run("20..21 n2 inserts 2", &format!("{scan}; 76 n1 rows 2")));
    valid(checker, &run("20..21 n2 may-insert 2", scan));
    // The scan may have read the table before this insert.
    valid(checker, &run("20..72 n1 inserts 2", scan));
    let lost = run(
        "20..21 n2 inserts 2; 22..23 n2 inserts 3",
        &format!("{scan}; 70..80 n2 scans; 75 n2 rows 3"),
    );
    invalid(checker, &lost, "2 writes that n2 acknowledged");
    let found = verdict(&header(), checker, &lost);
    assert_eq!(found.summary, "2 of 3 acknowledged writes were lost");
    let diverged = found.measurements.iter().find(|figure| figure.name == "diverged rows");
    assert_eq!(diverged.unwrap().value, 1.0);
    unknown(
        checker,
        &run("20..21 n2 inserts 2", "70..80 n1 may-scan; 75 n1 rows 1"),
        "did not report its rows",
    );
}

/// Returns the verdict about rows of a run in which n1 and n2 lead at the end.
fn with_two_leaders(header: &Header, first: &str, second: &str) -> Verdict {
    let text = format!(
        "5 n1 elected 0/1; 6 n2 elected 0/1; 10..11 n1 inserts 1; 20..21 n2 inserts 2; 22..23 n2 inserts 3;
         50 phase final; 60..61 n1 leads 0/1; 60..61 n2 leads 0/1; 60..61 n3 follows;
         70..80 n1 scans; 75 n1 rows {first}; 70..80 n2 scans; 75 n2 rows {second}"
    );
    verdict(header, "durable-writes", &text)
}

#[test]
fn each_of_two_final_leaders_must_have_all_rows() {
    let found = with_two_leaders(&header(), "1", "2 3");
    let summary = "3 of 3 acknowledged writes were lost";
    assert_eq!((found.validity, found.summary.as_str()), (Validity::Invalid, summary));
    let titles: Vec<_> = found.anomalies.iter().map(|anomaly| anomaly.title.as_str()).collect();
    let expected = [
        "1 write that n1 acknowledged got lost on the final leader n2",
        "2 writes that n2 acknowledged within 2ms got lost on the final leader n1",
    ];
    assert_eq!(titles, expected);
    assert_eq!(with_two_leaders(&header(), "1 2 3", "1 2 3").validity, Validity::Valid);
    // No step-down was ever seen, so one of the two may be a replica that lags behind.
    let doubted = |first, second| with_two_leaders(&observed::observed_header(), first, second).validity;
    assert_eq!(
        (doubted("1", "1 2 3"), doubted("1", "2 3")),
        (Validity::Unknown, Validity::Invalid)
    );
}

#[test]
fn few_rows_prove_nothing_about_a_fault() {
    let run = |rows: u64, fault: u64| {
        let inserts: String = (1..=rows)
            .map(|n| format!("{n}0..{n}1 n1 inserts {n}; 9075 n1 rows {n};"))
            .collect();
        format!(
            "5 n1 elected 7/1; {inserts} {fault}..{fault} fault 1 pause n2; 9000 phase final; 9060..9061 n1 leads 7/1;
             9060..9061 n2 follows 7 n1; 9060..9061 n3 follows 7 n1; 9070..9080 n1 scans"
        )
    };
    unknown("durable-writes", &run(16, 100), "only 16 rows were acknowledged");
    unknown("durable-writes", &run(40, 5000), "near a fault");
    valid("durable-writes", &run(40, 100));
}
