//! Tests of STONITH in the simulator.
use crate::common::{Bench, count, verdict};
use splitbrain_core::event::StonithStep;
use splitbrain_core::{Body, History};

const PARTITIONS: &str = "run --env sim --system bully --unfenced --faults partition --shapes halves --seed 1";

fn steps(history: &History, wanted: StonithStep) -> usize {
    count(
        &history.events,
        |event| matches!(event.body, Body::Stonith { step, .. } if step == wanted),
    )
}

#[test]
fn stonith_prevents_damage_without_tokens() {
    let bench = Bench::new();
    assert!(bench.run(PARTITIONS).exits(0).out.contains("hazard of no-damage"));
    for (flag, step) in [
        ("--stonith", StonithStep::Stopped),
        ("--stonith late", StonithStep::Stopped),
        ("--stonith failing", StonithStep::Failed),
    ] {
        let ran = bench.run(&format!("{PARTITIONS} {flag}")).exits(0);
        assert!(ran.out.contains(flag), "the replay command contains the flag");
        assert_eq!(
            verdict(&bench.verdicts("bully"), "no-damage")["validity"],
            "valid",
            "{flag}"
        );
        assert!(steps(&bench.history("bully"), step) >= 2, "{flag}");
    }
}

#[test]
fn a_late_device_delays_the_new_leader() {
    let bench = Bench::new();
    let longest_wait = |device| {
        bench.run(&format!("{PARTITIONS} --stonith {device}")).exits(0);
        verdict(&bench.verdicts("bully"), "stonith")["figures"][1]["value"]
            .as_f64()
            .unwrap()
    };
    assert!((0.1..0.5).contains(&longest_wait("reliable")));
    assert!(longest_wait("late") > 2.0);
    assert!(longest_wait("failing") > 2.5);
}

#[test]
fn a_lying_device_causes_stale_writes() {
    let bench = Bench::new();
    bench.run(&format!("{PARTITIONS} --stonith lying")).exits(0);
    let outcome = bench.verdicts("bully");
    assert_eq!(verdict(&outcome, "no-damage")["validity"], "valid with hazards");
    let title = verdict(&outcome, "stonith")["anomalies"][0]["title"].to_string();
    assert!(title.contains("after a false confirmation"), "{title}");
    // A fault that did not act gives no verdict.
    bench.run("run --env sim --faults none --stonith lying").exits(3);
}

#[test]
fn stonith_works_together_with_all_faults() {
    for system in ["raft", "lease-server", "bully -o variant=invitation"] {
        for faults in ["pause --targets leader", "partition,kill,pause,packet,clock,disk"] {
            let bench = Bench::new();
            let run = "run --env sim --name test --unfenced --stonith --time-limit 2m --seed 1";
            bench
                .run(&format!("{run} --system {system} --faults {faults}"))
                .exits(0);
            assert!(steps(&bench.history("test"), StonithStep::Stopped) >= 2, "{system}");
        }
    }
}

#[test]
fn plans_that_stonith_cannot_protect_are_refused() {
    for (arguments, remedy) in [
        ("--system etcd", "protects the storage server"),
        ("--workload register", "needs the workload"),
        ("--reset-command true", "needs --env ssh"),
        (
            "--env ssh --hosts a --reset-command true --faults clock",
            "would end clock faults",
        ),
    ] {
        let ran = Bench::new().run(&format!("run --stonith {arguments}")).exits(2);
        assert!(ran.err.contains(remedy), "{}", ran.err);
    }
}

#[test]
fn the_run_waits_until_the_final_leader_is_released() {
    for seed in 1..=5 {
        Bench::new()
            .run(&format!(
                "run --env sim --faults pause --targets leader --stonith failing --seed {seed}"
            ))
            .exits(0);
    }
}

#[test]
fn a_late_device_does_not_stop_a_restarted_host() {
    let bench = Bench::new();
    bench
        .run("run --env sim --system bully --stonith late --every 1s --lasting 1s --seed 3")
        .exits(0);
    let mut requested = None;
    for event in bench.history("bully").events {
        match event.body {
            Body::Stonith {
                host,
                step: StonithStep::Requested,
                ..
            } => requested = Some(host),
            Body::Stonith {
                host,
                step: StonithStep::Stopped,
                ..
            } => assert_eq!(requested, Some(host)),
            Body::Started { host, .. } => requested = requested.filter(|old| *old != host),
            _ => {}
        }
    }
}
