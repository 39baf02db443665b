//! Tests of signals that outlive their program, and of the checker `address`.
use super::observed::with_signal;
use super::*;
use splitbrain_core::UnsolicitedEvent;
use splitbrain_core::action::ProcessSignal;

pub(super) fn parse(host: Name, w: &mut Words) -> Body {
    let by = Some(w.next()).filter(|by| *by != "nobody").map(name);
    UnsolicitedEvent::Reached { by }.into_body(host)
}

pub(super) fn address_header() -> Header {
    with_signal(r#"{"address":"10.0.0.9"}"#)
}

#[test]
fn a_pause_of_the_program_hides_no_overlap_of_machines() {
    let answers = (3..40).map(|n| format!("{n}00..{n}10 n1 leads 0/1; {n}20..{n}30 n2 leads 0/1;"));
    let mut events = history(&format!(
        "1 n2 matches deposed; 10 n1 elected 0/1; 100..110 fault 1 pause n1; 200 n2 elected 0/1; {}
         3950 n2 deposed 1; 3960..3970 n1 leads 0/1",
        answers.collect::<String>()
    ));
    for event in &mut events {
        if let Body::Fault(step) = &mut event.body {
            let hosts = vec![name("n1")];
            let process = name("program");
            step.action = Action::Signal {
                hosts,
                process,
                signal: ProcessSignal::Stop,
            };
        }
    }
    let judged = |header: &Header| {
        let verdicts = judge(header, &events);
        let of = |checker| verdicts.iter().find(|verdict| verdict.checker == checker).unwrap();
        let running = of("exclusion").anomalies[0].overlap.unwrap().running;
        (running, of("step-down").validity)
    };
    assert_eq!(judged(&address_header()), (Nanos::millis(3720), Validity::Invalid));
    let of_program = with_signal(r#"{"command":"cat role","leader":{"matches":"a"}}"#);
    assert_eq!(judged(&of_program), (Nanos::ZERO, Validity::Valid));
}

#[test]
fn only_a_healthy_client_that_has_reached_another_host_measures_the_silence() {
    let summary = |text: &str| verdict(&address_header(), "address", text).summary;
    let start = "10 n1 reaches n1; 20 n2 reaches n1; 30 n3 reaches nobody; 100 phase faults";
    let failover = "1000..1010 fault 1 partition n1; 1500 n2 reaches nobody; 1600 n3 reaches nobody; \
                    4000 n2 reaches n2; 9000 phase end";
    assert_eq!(
        summary(&format!("{start}; {failover}")),
        format!(
            "clients reached n1, then n2; nobody answered for up to {}",
            Nanos::secs(3)
        )
    );
    let cut_off = "1000..1010 fault 1 partition n2; 1500 n2 reaches nobody; 4000 n2 reaches n2";
    assert!(summary(&format!("{start}; {cut_off}")).starts_with("clients reached n1; no client waited"));
    let healed = "1000..1010 fault 1 pause n2; 1500 n2 reaches nobody; 2990..3000 heal 1 resume n2; 5000 n2 reaches n1";
    assert!(summary(&format!("{start}; {healed}")).ends_with(&format!("up to {}", Nanos::secs(2))));
    assert!(summary("10 n1 reaches n1; 20 n2 reaches nobody").contains("open UDP port"));
}
