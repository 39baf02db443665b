//! Tests of anomalies that need time to show: the phase extender, idle locks, work that stops, and the bound of the
//! lease.
use super::jobs::pool;
use super::keys::{answers, check, deployed, keyed, run, unkeyed};
use super::observed::working;
use super::*;
use splitbrain_core::Header;

/// Returns whether the phase extender prolongs the phase at the time `now`, after the events of `text` up to then.
pub(super) fn prolongs(header: &Header, text: &str, now: u64) -> bool {
    let mut phase_extender = crate::phase_extender(header).unwrap();
    let now = Nanos::millis(now);
    let events = history(text).into_iter();
    events
        .filter(|event| event.time <= now)
        .for_each(|event| phase_extender.notify(&event));
    phase_extender.prolongs_phase(now)
}

fn with_bound(mut header: Header, guarantee: Guarantee, seconds: u64) -> Header {
    let promise = header
        .promises
        .iter_mut()
        .find(|promise| promise.guarantee == guarantee);
    promise.unwrap().time_bound = Some(Nanos::secs(seconds));
    header
}

/// n1 is paused until 3 s, so its excuse ends at 4.6 s.
const PAUSED: &str = "60 phase faults; 1001..1002 fault 1 pause n1; 3000..3001 heal 1 resume n1; 3100 phase recovery";

#[test]
fn a_run_goes_on_until_rare_work_has_enough_lines() {
    let header = with_bound(unkeyed(""), Guarantee::Recovery, 100);
    let work: String = (0..10)
        .map(|round| format!("{} n1 works;", 100 + round * 5000))
        .collect();
    let text = format!("50 n1 elected 0/1; {work} 11000 phase faults; 12000 phase recovery");
    assert_eq!([31_000, 36_000].map(|now| prolongs(&header, &text, now)), [true, false]);
}

#[test]
fn a_run_goes_on_until_double_work_has_ended_or_is_proven() {
    let lines = |host, verb, from, to| {
        (from..to)
            .step_by(100)
            .map(|at| format!("{at} {host} {verb};"))
            .collect::<String>()
    };
    for (header, changes, verb) in [
        (
            unkeyed(""),
            "50 n1 elected 0/1; 2000 n2 elected 0/1; 3005 n1 deposed 1",
            "works",
        ),
        (
            keyed(""),
            "50 n1 takes a 0/1; 2000 n2 takes a 0/1; 3005 n1 drops a 1",
            "serves a",
        ),
    ] {
        let header = with_bound(header, Guarantee::Recovery, 15);
        let text = |until: u64| {
            let work = lines("n1", verb, 100, 1000) + &lines("n2", verb, 2050, 9000) + &lines("n1", verb, 3010, until);
            format!("{PAUSED}; {changes}; {work}")
        };
        assert!(!prolongs(&header, &text(0), 4000));
        assert_eq!(
            [4000, 5000].map(|now| prolongs(&header, &text(3900), now)),
            [true, false]
        );
        assert_eq!(
            [5000, 6500].map(|now| prolongs(&header, &text(9000), now)),
            [true, false]
        );
    }
}

#[test]
fn the_faults_wait_for_the_third_job_unless_it_is_too_rare() {
    let header = with_bound(pool(""), Guarantee::Recovery, 10);
    let text = "100 n1 starts a; 1100 n2 starts b; 9000 n1 starts c";
    assert_eq!(
        [200, 6000, 6200].map(|now| prolongs(&header, text, now)),
        [true, true, false]
    );
    assert!(!prolongs(&header, &text.replace("9000", "2100"), 2200));
}

#[test]
fn nothing_delays_the_faults_of_a_discovery_run() {
    let has_phase_extender = |header: Header| crate::phase_extender(&header).is_some();
    assert!(has_phase_extender(unkeyed("")));
    assert!(!has_phase_extender(deployed(r#"{"survey":true}"#, "")));
}

#[test]
fn a_run_waits_for_the_end_of_a_job_that_runs_twice() {
    let text = format!("{PAUSED}; 900 n1 starts a; 2000 n2 starts a; 2100 n2 finishes a; 4000 n1 finishes a");
    assert_eq!([3500, 4100].map(|now| prolongs(&pool(""), &text, now)), [true, false]);
}

#[test]
fn double_work_that_lasts_to_the_end_says_so_and_a_wrong_clock_does_not_excuse_it() {
    let mut header = unkeyed("");
    let promise = header
        .promises
        .iter_mut()
        .find(|promise| promise.guarantee == Guarantee::ExclusiveWork);
    promise.unwrap().holds = Holds::Unless(vec![FaultKind::Clock]);
    let text = |step_down: &str, until| {
        let work = working("n1", 100, until) + &working("n2", 1050, 5200);
        let start = "50 n1 elected 0/1; 500..510 fault 1 clock n1 -1h; 3000..3010 heal 1; 1000 n2 elected 0/1";
        run(&format!("{start}; {step_down}; {work}"), 5100)
    };
    let work = |text: &str, validity, words| check(&header, "exclusive-work", text, validity, words);
    work(
        &text("", 5200),
        Validity::ValidWithHazards,
        "'synced' until the end of the run",
    );
    let longer = |until| {
        let work = working("n1", 100, until) + &working("n2", 1050, 9200);
        let start = "50 n1 elected 0/1; 500..510 fault 1 clock n1 -1h; 3000..3010 heal 1; 1000 n2 elected 0/1";
        run(&format!("1 n1 matches deposed; {start}; {work}"), 9100)
    };
    work(&longer(8000), Validity::ValidWithHazards, "excused by fault 1");
    work(&longer(9200), Validity::Invalid, "'synced' until the end of the run");
    work(
        &text("900 n1 deposed 1", 5200),
        Validity::Invalid,
        "'synced' until the end of the run",
    );
    work(&text("900 n1 deposed 1", 4000), Validity::Invalid, "'synced' for 2.");
}

#[test]
fn a_lock_that_stays_idle_is_a_hazard_and_one_that_is_passed_on_is_not() {
    let turns = |held: u64| {
        let turn = |n: u64| {
            let at = 100 + n * 1200;
            let host = 1 + n % 2;
            let reign = 1 + n / 2;
            format!("{at} n{host} elected 0/{reign}; {} n{host} deposed {reign};", at + held)
        };
        run(&(0..4).map(turn).collect::<String>(), 5000)
    };
    let of = |keys: &str| {
        let mut header = unkeyed(r#""failure-timeout":"1500ms","#);
        header.plan.deploy = serde_json::from_str(
            &serde_json::to_string(&header.plan.deploy)
                .unwrap()
                .replace(r#""work""#, keys),
        )
        .unwrap();
        header
            .promises
            .retain(|promise| promise.guarantee != Guarantee::Stability);
        header.promises.push(Promise::for_stability());
        header
            .promises
            .iter_mut()
            .for_each(|promise| promise.failure_timeout = Some(Nanos::millis(1500)));
        header
    };
    let stability = |keys, held, validity, words| check(&of(keys), "stability", &turns(held), validity, words);
    stability(
        r#""work""#,
        300,
        Validity::ValidWithHazards,
        "gave up 3 times without a fault, and nobody led for 2.7s",
    );
    stability(r#""work""#, 1100, Validity::Valid, "taken and released all the time");
    stability(r#""job""#, 300, Validity::Valid, "taken and released all the time");
}

#[test]
fn a_failover_is_bounded_by_the_lease_unless_a_server_has_restarted() {
    let mut header = with_bound(
        unkeyed(r#""failure-timeout":"2s","servers":"redis-sentinel","#),
        Guarantee::Progress,
        68,
    );
    header
        .promises
        .iter_mut()
        .for_each(|promise| promise.is_estimate = promise.guarantee == Guarantee::Progress);
    let text = |events: &str| {
        let answers = answers(&[], 1000, 1200) + &answers(&[], 20_000, 20_200);
        format!("10 n1 elected 0/1; 60 phase faults; 500 n1 deposed 1; {events}; {answers}")
    };
    check(
        &header,
        "progress",
        &text(""),
        Validity::ValidWithHazards,
        "-o failover=14s",
    );
    check(&header, "progress", &text("600 n2 started 2"), Validity::Valid, "");
    header.plan.deploy.server_system = Some("consul".into());
    check(&header, "progress", &text(""), Validity::Valid, "");
}

#[test]
fn a_leader_that_hangs_beside_a_healthy_majority_breaks_progress() {
    let header = with_bound(unkeyed(""), Guarantee::Progress, 2);
    let lines = |from, to| {
        (from..to)
            .step_by(100)
            .map(|at: u64| format!("{at} n1 works;"))
            .collect::<String>()
    };
    let progress = |events: String, validity, words| {
        let faults = "1001..1010 fault 1 pause n3; 4500..4510 heal 1 resume n3";
        let text = format!("50 n1 elected 0/1; {faults}; {events} {}", answers(&["n1"], 0, 5300));
        check(&header, "progress", &run(&text, 5100), validity, words)
    };
    let hung = lines(100, 1100) + &lines(4600, 5000);
    progress(
        hung.clone(),
        Validity::Invalid,
        "n1 led, but no replica worked for 3.6s",
    );
    progress(lines(100, 1100) + &lines(2900, 5000), Validity::Valid, "");
    // The work has ended without a fault, or it waits for a server that starts.
    progress(lines(100, 400) + &lines(4600, 5000), Validity::Valid, "");
    progress(hung + "2900 n2 started 2;", Validity::Valid, "");
}

#[test]
fn a_long_time_without_a_job_shows_in_the_ticks_and_is_charged_to_one_fault() {
    let text = |keys: [u64; 2], last: u64| {
        let job = |(key, at): (u64, u64)| format!("{at} n1 starts {key};");
        let early = (1..=5).map(|n| (n, n * 200));
        let late = (keys[0]..keys[1]).zip((last..).step_by(200));
        let faults = "1001..1010 fault 1 pause n1; 1500..1510 fault 2 pause n2; 3000..3010 heal 1 resume n1; \
                      3020..3030 heal 2 resume n2";
        run(
            &format!(
                "{} {faults}; {}",
                early.chain(late).map(job).collect::<String>(),
                answers(&[], 0, 5200)
            ),
            5100,
        )
    };
    let stopped = text([0, 0], 0);
    let counted = text([6, 15], 3400);
    check(
        &pool(""),
        "exactly-once",
        &stopped,
        Validity::Valid,
        "19 ticks were missed",
    );
    check(
        &pool(""),
        "recovery",
        &stopped,
        Validity::Invalid,
        "none until the end of the run",
    );
    check(
        &pool(""),
        "exactly-once",
        &counted,
        Validity::Valid,
        "no job ran for up to 2.4s",
    );
    check(
        &pool(""),
        "progress",
        &counted.replace("fault 2 pause n2", "fault 2 pause n1"),
        Validity::Invalid,
        "no job ran for 2.4s",
    );
    let figures = verdict(&pool(""), "recovery", &counted).measurements;
    let gap = |id| {
        figures
            .iter()
            .find(|figure| figure.name.ends_with(&format!("(fault {id})")))
            .unwrap()
            .value
    };
    assert_eq!([gap(1), gap(2)], [2.4, 0.2]);
}
