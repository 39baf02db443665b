//! Tests each workload with the installed version of etcd.
use crate::common::{Bench, answered, elections, faults, verdict};
use splitbrain_core::History;
use splitbrain_core::event::Body;

/// Runs `workload` on `system` for 15 s and returns the history. Asserts that each checker in `judged` returns the
/// verdict `valid`.
fn etcd(system: &str, workload: &str, judged: &[&str]) -> History {
    let bench = Bench::new();
    // With these targets, no server of a recipe is paused. Such a pause can trigger etcd issue 15247.
    let targets = if system == "etcd" {
        ""
    } else {
        "--targets leader --ttl 2s"
    };
    let line = format!(
        "run --system {system} --workload {workload} {targets} --time-limit 15s --every 3s --lasting 2s --seed 7"
    );
    bench.run(&line).exits(0);
    let history = bench.history(system);
    assert!(faults(&history) >= 2 && elections(&history) >= 1);
    let outcome = bench.verdicts(system);
    for checker in judged {
        assert_eq!(verdict(&outcome, checker)["validity"], "valid");
    }
    history
}

#[test]
fn election_recipe_has_unique_ids() {
    let history = etcd("etcd-election", "sequence", &["unique-ids", "rising-ids"]);
    assert!(answered(&history, |body| matches!(body, Body::Next { id: Some(_), .. })) > 20);
}

#[test]
fn election_recipe_runs_jobs_once() {
    let history = etcd("etcd-election", "jobs", &["exactly-once"]);
    assert!(answered(&history, |body| matches!(body, Body::Run { .. })) > 20);
}

#[test]
fn election_recipe_supports_the_lock_workload() {
    let history = etcd("etcd-election", "lock", &["lock", "no-damage"]);
    assert!(elections(&history) >= 3, "it changes hands without faults");
    assert!(answered(&history, |body| matches!(body, Body::Release { .. })) >= 2);
}

#[test]
fn etcd_register_is_linearizable() {
    let history = etcd("etcd", "register", &["linearizable"]);
    assert!(answered(&history, |body| matches!(body, Body::Get { .. })) > 100);
}
