//! Tests of the checkers for the jobs of an unmodified program.
use super::keys::{answers, assert_passes, check, deployed, run};
use super::*;

const ONCE: &str = "exactly-once";
const JOB_ROWS: &str = r#""effects":{"command":"x","columns":["job","writer"]},"#;

pub(super) fn pool(keys: &str) -> Header {
    deployed(
        r#"{"job":"starts (?P<key>.+)","finished":"finishes (?P<key>.+)"}"#,
        keys,
    )
}

/// Returns a run in which n1 runs the job T at the time T, every 200 ms until `last`.
fn ticks(last: u64, events: &str) -> String {
    let job = |at: u64| format!("{at} n1 starts {at}; {} n1 finishes {at};", at + 5);
    let jobs: String = (200..=last).step_by(200).map(job).collect();
    run(&format!("{jobs} {events}; {}", answers(&[], 0, 5200)), 5100)
}

fn at_least_once(mut header: Header) -> Header {
    let promise = header
        .promises
        .iter_mut()
        .find(|promise| promise.guarantee == Guarantee::ExactlyOnce);
    promise.unwrap().holds = Holds::Unless(vec![FaultKind::Partition]);
    header
}

#[test]
fn a_pool_of_workers_gets_a_verdict_without_a_leader() {
    let verdicts = judge(&pool(""), &history(&ticks(5000, "")));
    assert_passes(&verdicts, &[ONCE]);
    assert!(verdicts.iter().all(|verdict| verdict.checker != "exclusion"));
    let gap = ticks(5000, "").replace("n1 starts 1000;", "n1 finishes 1000;");
    check(
        &pool(""),
        ONCE,
        &gap,
        Validity::Valid,
        "0 of 24 jobs ran more than once; 1 tick was missed",
    );
    check(
        &pool(""),
        "signals",
        &ticks(0, "5 n1 resembles work 80 start 1"),
        Validity::Unknown,
        "'start 1'",
    );
}

#[test]
fn a_job_that_runs_twice_is_a_violation() {
    let twice = ticks(5000, "450 n2 starts 400; 650 n3 starts 600; 850 n1 starts 800");
    for words in [
        "job 400 ran on n1 and n2",
        "job 800 ran twice on n1",
        "2 more jobs: 600, 800",
    ] {
        check(&pool(""), ONCE, &twice, Validity::Invalid, words);
    }
}

#[test]
fn only_a_fault_between_the_two_runs_excuses_a_repetition() {
    let header = at_least_once(pool(""));
    let cut = "2001..2010 fault 1 partition n1; 2500..2510 heal 1";
    let again = |events: &str| ticks(5000, &format!("{cut}; {events}"));
    check(
        &header,
        ONCE,
        &again("2400 n2 starts 2000"),
        Validity::ValidWithHazards,
        "excused by fault 1",
    );
    check(&header, ONCE, &again("450 n2 starts 400"), Validity::Invalid, "job 400");
    check(
        &pool(""),
        ONCE,
        &again("2400 n2 starts 2000"),
        Validity::Invalid,
        "job 2000",
    );
}

#[test]
fn two_runs_at_once_need_a_certain_overlap() {
    let runs = |end: u64| {
        ticks(
            5000,
            &format!("1001 n2 starts a; 1501 n3 starts a; {end} n2 finishes a"),
        )
    };
    check(
        &pool(""),
        "exclusive-work",
        &runs(2001),
        Validity::Invalid,
        "job a ran on n2 and n3 at the same time",
    );
    // The line can be 100 ms late.
    check(
        &pool(""),
        "exclusive-work",
        &runs(1580),
        Validity::Valid,
        "no job ran on two hosts",
    );
    let paused = format!(
        "{}; 1100..1110 fault 1 pause n2; 1900..1910 heal 1 resume n2",
        runs(2201)
    );
    check(
        &pool(""),
        "exclusive-work",
        &paused,
        Validity::ValidWithHazards,
        "excused",
    );
    let unfinished = ticks(5000, "").replace("finishes ", "finishes x");
    check(
        &pool(""),
        "exclusive-work",
        &unfinished,
        Validity::Unknown,
        "no line matched finished",
    );
}

#[test]
fn a_pattern_that_matches_two_lines_of_each_job_accuses_nobody() {
    let text = ticks(5000, "").replace("finishes", "starts");
    check(&pool(""), ONCE, &text, Validity::Unknown, "make job match one line");
    let on_each_host = ticks(5000, "").replace("n1 finishes", "n2 starts");
    check(&pool(""), ONCE, &on_each_host, Validity::Invalid, "25 of 25 jobs");
    let logged_twice = ticks(5000, "").replace("n1 finishes", "n1 starts");
    let of_n2: String = (200..=5000)
        .step_by(200)
        .map(|at| format!("{} n2 starts {at};", at + 9))
        .collect();
    check(
        &pool(""),
        ONCE,
        &(of_n2 + &logged_twice),
        Validity::Invalid,
        "25 of 25 jobs",
    );
}

#[test]
fn jobs_must_resume_after_a_fault() {
    let cut = "3001..3010 fault 1 partition n1; 3900..3910 heal 1";
    check(
        &pool(""),
        "recovery",
        &ticks(3000, cut),
        Validity::Invalid,
        "no job ran within 1s",
    );
    check(
        &pool(""),
        "recovery",
        &ticks(1000, cut),
        Validity::Unknown,
        "stopped at 1.000s without a fault",
    );
    let resumed = ticks(3000, &format!("{cut}; 4500 n2 starts a"));
    check(
        &pool(""),
        "recovery",
        &resumed,
        Validity::Valid,
        r#"without a job (fault 1)", value: 1.5"#,
    );
    let early = "1001..1010 fault 1 partition n1; 1500..1510 heal 1; 3500 n2 starts a; 4500 n2 starts b";
    check(
        &pool(""),
        "recovery",
        &ticks(1000, early),
        Validity::Invalid,
        "no job ran within",
    );
}

#[test]
fn a_clock_does_not_run_out_of_jobs() {
    let cut = "3001..3010 fault 1 partition n1; 3900..3910 heal 1";
    for faults in [cut, ""] {
        let counted = ticks(1000, faults);
        check(
            &pool(""),
            "recovery",
            &counted,
            Validity::Unknown,
            "give the program jobs",
        );
        let job = |at: u64| format!("{at} n1 starts {};", 1_800_000_000_000 + at);
        let jobs: String = (200..=1000).step_by(200).map(job).collect();
        let timed = run(&format!("{jobs} {faults}; {}", answers(&[], 0, 5200)), 5100);
        check(
            &pool(""),
            "recovery",
            &timed,
            Validity::Invalid,
            "none until the end of the run",
        );
    }
}

#[test]
fn rows_decide_before_lines() {
    let listed = |rows: &str| {
        ticks(
            5000,
            &format!("450 n2 starts 400; 5140..5160 n1 scans; 5150 n1 lists-for 400 {rows}"),
        )
    };
    check(
        &pool(JOB_ROWS),
        ONCE,
        &listed("n1"),
        Validity::ValidWithHazards,
        "0 of 1 job",
    );
    check(
        &pool(JOB_ROWS),
        ONCE,
        &listed("n1 n2"),
        Validity::Invalid,
        "had 2 rows of this job",
    );
    let scanned_twice = format!("{}; 5155 n1 lists-for 400 n1", listed("n1"));
    check(
        &deployed("{}", JOB_ROWS),
        ONCE,
        &scanned_twice,
        Validity::ValidWithHazards,
        "0 of 1 job",
    );
    check(
        &pool(JOB_ROWS),
        ONCE,
        &ticks(5000, ""),
        Validity::Unknown,
        "before the effects were read",
    );
}

#[test]
fn a_fault_after_the_reading_of_a_repeated_row_excuses_nothing() {
    let header = at_least_once(deployed("{}", JOB_ROWS));
    let run = |early: &str, end: &str| {
        let cut = "2001..2010 fault 1 partition n1; 2500..2510 heal 1";
        ticks(
            0,
            &format!("1001..1003 n1 scans; 1002 n1 lists-for 7 {early}; {cut}; {end}"),
        )
    };
    let end = "5150..5160 n1 scans; 5155 n1 lists-for 7 n1 n2";
    check(
        &header,
        ONCE,
        &run("n1", end),
        Validity::ValidWithHazards,
        "excused by fault 1",
    );
    check(
        &header,
        ONCE,
        &run("n1 n2", end),
        Validity::Invalid,
        "job 7 ran on n1 and n2",
    );
    for stale in ["", "3001..3002 n1 may-scan; 5150..5160 n1 scans"] {
        check(
            &header,
            ONCE,
            &run("n1", stale),
            Validity::Unknown,
            "before the effects were read",
        );
    }
}
