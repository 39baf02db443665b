//! Tests each workload in the simulator, with several seeds.
use crate::common::{Bench, answered, verdict};
use splitbrain_core::event::Body;

const HOSTILE: &str = "--time-limit 60s --faults partition,kill,pause,packet";

/// Runs `workload` on a correct Raft implementation with several seeds. Asserts that each checker in `judged` returns
/// the verdict `valid`.
fn sound(workload: &str, judged: &[&str], f: impl Fn(&Body) -> bool) {
    for seed in 0..8 {
        let bench = Bench::new();
        let ran = bench.run(&format!("run --env sim --workload {workload} {HOSTILE} --seed {seed}"));
        assert_eq!(ran.code, Some(0), "seed {seed}: {:#}", bench.verdicts("raft"));
        assert!(answered(&bench.history("raft"), &f) > 300, "seed {seed} saw too little");
        let outcome = bench.verdicts("raft");
        for checker in judged {
            assert_eq!(verdict(&outcome, checker)["validity"], "valid", "seed {seed}");
        }
        assert!(ran.out.contains(&format!("--workload {workload}")), "{}", ran.out);
    }
}

#[test]
fn correct_raft_has_unique_ids() {
    sound("sequence", &["unique-ids", "rising-ids", "no-damage"], |body| {
        matches!(body, Body::Next { id: Some(_), .. })
    });
}

#[test]
fn correct_raft_runs_jobs_once() {
    sound("jobs", &["exactly-once", "no-damage"], |body| {
        matches!(body, Body::Run { .. })
    });
}

#[test]
fn correct_raft_register_is_linearizable() {
    sound("register", &["linearizable"], |body| matches!(body, Body::Get { .. }));
}

#[test]
fn members_have_no_lock() {
    let ran = Bench::new().run("run --env sim --workload lock").exits(2);
    assert!(
        ran.err.contains("raft does not support the workload lock"),
        "{}",
        ran.err
    );
}

/// Runs the command `line` with up to 40 seeds. Returns the first seed for which `checker` reports an anomaly, and the
/// verdict of this checker.
fn found(line: &str, checker: &str) -> (u64, serde_json::Value) {
    let found = (0..40).find_map(|seed| {
        let bench = Bench::new();
        bench.run(&format!("run --env sim --time-limit 60s {line} --seed {seed}"));
        let found = verdict(&bench.verdicts("raft"), checker).clone();
        (found["total"].as_u64() > Some(0)).then_some((seed, found))
    });
    let found = found.unwrap_or_else(|| panic!("{checker} found nothing under {line} within 40 seeds"));
    println!(
        "{line}: {checker} at seed {}: {}",
        found.0, found.1["anomalies"][0]["title"]
    );
    found
}

#[test]
fn mutant_register_is_not_linearizable() {
    for mutant in ["ignore-log", "stale-leader"] {
        let (_, verdict) = found(&format!("--workload register --mutant {mutant}"), "linearizable");
        assert_eq!(verdict["validity"], "invalid");
        assert!(
            verdict["anomalies"][0]["evidence"].as_array().unwrap().len() >= 4,
            "{verdict:#}"
        );
    }
}

/// Without fencing, an old leader can use an id again, or run a job a second time. The checkers report a repeated id
/// or job as a hazard, and not as a violation.
#[test]
fn without_fencing_ids_and_jobs_repeat() {
    let old_leaders = "--unfenced --rate 100 --targets leader --faults partition,pause -o check-quorum=false";
    for (workload, checker) in [("sequence", "unique-ids"), ("jobs", "exactly-once")] {
        let (seed, verdict) = found(&format!("--workload {workload} {old_leaders}"), checker);
        assert_eq!(verdict["validity"], "valid with hazards");
        assert_eq!(verdict["anomalies"][0]["severity"], "hazard");
        let bench = Bench::new();
        let fenced = old_leaders.replace("--unfenced ", "");
        bench
            .run(&format!(
                "run --env sim --time-limit 60s --workload {workload} {fenced} --seed {seed}"
            ))
            .exits(0);
    }
}
