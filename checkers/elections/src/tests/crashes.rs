//! Tests of the checker `restart`.
use super::*;

#[test]
fn crashes_of_one_host_are_one_hazard() {
    valid("restart", "10..20 fault 1 kill n1; 30 n1 started 2");
    let twice = "10 n1 crashed oops; 20 n1 started 2; 30 n1 crashed oops; 40 n1 started 3";
    hazard(&header(), "restart", twice, "n1 crashed 2 times");
}

#[test]
fn exit_during_a_disk_fault_is_expected() {
    valid("restart", "10..20 fault 1 disk n1; 30 n1 crashed no space");
}

#[test]
fn host_must_restart_after_all_faults_are_healed() {
    let lost = "10 phase recovery; 20 n1 crashed oops; 30 n1 abandoned";
    invalid("restart", lost, "n1 crashed and failed to restart");
    hazard(
        &holds(Guarantee::Restart, Holds::Never),
        "restart",
        lost,
        "failed to restart",
    );
    hazard(
        &header(),
        "restart",
        "20 n1 crashed oops; 30 n1 abandoned",
        "n1 crashed",
    );
}

#[test]
fn the_title_of_a_crash_has_its_last_error() {
    let text = "10 n1 crashed program: exit status 1: at main | TypeError: x is null";
    hazard(&header(), "restart", text, "n1 crashed 1 time: TypeError: x is null");
}

#[test]
fn only_the_status_of_the_process_itself_shows_a_program_that_is_meant_to_end() {
    let header = keys::unkeyed("");
    hazard(
        &header,
        "restart",
        "10 n1 crashed program: exit status 0",
        "n1 exited with 0",
    );
    let quoted = "10 n1 crashed program: exit status 1: its child had exit status 0 | oops";
    hazard(&header, "restart", quoted, "n1 crashed 1 time: oops");
}

#[test]
fn a_crash_after_the_restart_that_heals_a_clock_is_not_counted() {
    let crashes = |crash: u64| {
        let text = format!("10..20 fault 1 clock n2 +3s; 30..40 heal 1 start n2; {crash} n1 crashed refused");
        let mut events = history(&text);
        for event in &mut events {
            if let Body::Heal(step) = &mut event.body {
                step.kind = FaultKind::Clock;
            }
        }
        let mut verdicts = judge(&header(), &events).into_iter();
        verdicts
            .find(|verdict| verdict.checker == "restart")
            .unwrap()
            .total_anomalies
    };
    assert_eq!([25, 50, 9000].map(crashes), [1, 0, 1]);
}

#[test]
fn a_program_that_exits_without_its_lock_may_exit_again_during_the_fault() {
    let mut header = keys::unkeyed("");
    header.plan.environment = Environment::Local;
    let text = "5 n1 elected 0/1; 10..20 fault 1 partition n1; 100 n1 fatal level=fatal lock is gone; \
                110 n1 crashed exit status 1; 400 n1 started 2; 500 n1 crashed no connection; 900..910 heal 1; \
                1000 n1 started 3";
    for checker in ["restart", "fatal-lines"] {
        assert_eq!(verdict(&header, checker, text).total_anomalies, 0);
    }
    hazard(
        &header,
        "restart",
        &format!("{text}; 1100 n1 crashed oops"),
        "n1 crashed 1 time: oops",
    );
    let panic = text.replace("level=fatal", "panic:");
    assert_eq!(verdict(&header, "fatal-lines", &panic).total_anomalies, 1);
}
