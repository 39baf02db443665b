//! Tests of recovery between faults. The bound is 1 s.
use super::*;
use splitbrain_core::plan::FencingDevice;

/// The leader steps down during a short fault. No host leads at 1.5 s, and the run ends with a leader.
const STUCK: &str = "0 n1 elected 1/1; 1 phase faults; 10..20 fault 1 pause n2; 30 n1 deposed 1; 90..100 heal 1; \
    1500..1501 n1 follows; 1500..1501 n2 follows; 1500..1501 n3 follows; 3000 n1 elected 2/2; 4000 phase recovery; \
    4010 phase final; 4020..4021 n1 leads 2/2; 4020..4021 n2 follows; 4020..4021 n3 follows; 4030 phase end";

#[test]
fn a_leader_must_emerge_in_every_quiet_period() {
    let found = verdict(&header(), "recovery", &format!("{STUCK}; 2000..2001 n1 follows"));
    assert_eq!((found.validity, found.total_anomalies), (Validity::Invalid, 1));
    let anomaly = &found.anomalies[0];
    assert_eq!(
        anomaly.title,
        "no leader was elected within 1s, although no fault was active"
    );
    assert_eq!((anomaly.from, anomaly.to), (Nanos::millis(100), Nanos::millis(2001)));
    // A leader that outlasts the fault does not excuse the time after its step-down.
    let later = STUCK.replace("30 n1 deposed", "400 n1 deposed");
    assert_eq!(verdict(&header(), "recovery", &later).validity, Validity::Invalid);
}

#[test]
fn a_run_of_an_earlier_release_gets_only_a_hazard() {
    let earlier = Header {
        harness: None,
        ..header()
    };
    hazard(&earlier, "recovery", STUCK, "although no fault was active");
}

#[test]
fn a_period_that_is_not_quiet_proves_nothing() {
    let and = |more: &str| history(&format!("{STUCK}; {more}"));
    let mut stalled = and("600 aborted");
    let event = stalled.iter_mut().find(|event| event.time == Nanos::millis(600));
    event.unwrap().body = Body::Stalled {
        duration: Nanos::millis(400),
    };
    let mut joining = history(STUCK);
    for event in &mut joining {
        if let Body::Fault(step) | Body::Heal(step) = &mut event.body {
            step.kind = FaultKind::Membership;
        }
    }
    let excused = [
        history(&STUCK.replace("90..100 heal 1", "90..600 heal 1")),
        history(&STUCK.replace("90..100 heal 1", "90..100 heal 1 fail")),
        history(&STUCK.replace("30 n1 deposed", "600 n1 deposed")),
        history(&STUCK.replace("30 n1 deposed 1", "600..601 n1 follows")),
        history(&STUCK.replace("1500..1501 n3 follows", "1500..1501 n3 silent")),
        history(&STUCK.replace("1500..1501 n3", "1000..1501 n3")),
        and("600..601 fault 2 pause n3; 602..603 heal 2"),
        and("200 n3 crashed oops"),
        and("200 n3 crashed oops; 300 n3 started 2"),
        and("200 storage exited lost"),
        and("600 n3 elected 2/1; 610 n3 deposed 1"),
        stalled,
        joining,
    ];
    let anomalies = |header: &Header, events: &[Event]| {
        let mut verdicts = judge(header, events).into_iter();
        verdicts.find(|v| v.checker == "recovery").unwrap().total_anomalies
    };
    for (n, events) in excused.iter().enumerate() {
        assert_eq!(anomalies(&header(), events), 0, "history {n}");
    }
    let mut unfenced = header();
    unfenced.plan.stonith = Some(FencingDevice::Failing);
    for header in [asked(Workload::Lock), unfenced] {
        assert_eq!(anomalies(&header, &history(STUCK)), 0);
    }
}
