//! Positive controls on real hosts, for the checkers that no other test, snapshot or entry of the corpus makes report.
use crate::common::{Bench, verdict};
use std::os::unix::fs::PermissionsExt;

const CARELESS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/services/controls/careless");
const FAULT_FREE: &str = "time-limit = '10s'\nfaults.kinds = []";
const ISOLATION: &str = "time-limit = '9s'
script = [{ at = '1s', lasting = '6s', fault = 'partition', shape = 'isolate-one', target = 'leader' }]";

#[track_caller]
fn assert_reports(bench: &Bench, plan: &str, flags: &str, checkers: &[&str]) {
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let ran = bench.run(&format!("run plan.toml --seed 1 --json {flags}"));
    let result = serde_json::from_str(&ran.out).unwrap();
    for checker in checkers {
        let verdict = verdict(&result, checker);
        let count = verdict["anomalies"].as_array().map_or(0, Vec::len);
        assert!(count > 0, "{verdict}\n{}", ran.err);
    }
}

#[test]
#[ignore = "nightly: slow"]
fn a_careless_candidate_is_reported() {
    let plan = format!(
        "candidates = 2\n{FAULT_FREE}\noptions.recovery = '5s'\ndeploy.promises.epochs-in-real-time = 'always'
        deploy.candidate = {{ command = 'python3 main.py', files = ['{CARELESS}/main.py'] }}"
    );
    let check = |flags, checkers| assert_reports(&Bench::new(), &plan, flags, checkers);
    let of_epochs = ["epochs-per-observer", "epochs-in-real-time", "token-per-reign"];
    check("--workload leadership", &["storage-order", "lock-out"][..]);
    check("--workload lock", &["lock"]);
    let checkers = [&of_epochs[..], &["unique-ids", "rising-ids"]].concat();
    check("--workload sequence", &checkers);
}

#[test]
#[ignore = "nightly: slow"]
fn a_register_that_accepts_each_cas_is_reported() {
    let flags = format!("--client-dir {CARELESS} --system careless -o candidate-bin={CARELESS}/main.py");
    let plan = format!("workload = 'register'\n{FAULT_FREE}");
    assert_reports(&Bench::new(), &plan, &flags, &["linearizable-writes"]);
}

#[test]
#[ignore = "nightly: slow"]
fn planted_bugs_are_reported() {
    for (plan, flags, checker) in [
        (FAULT_FREE, "--system bully --mutant lowest-wins", "highest-leads"),
        (ISOLATION, "--system bully --stonith lying", "stonith"),
        (ISOLATION, "--system raft --mutant minority-commit", "applied-agreement"),
    ] {
        assert_reports(&Bench::new(), plan, &format!("--nodes 3 {flags}"), &[checker]);
    }
}

#[test]
#[ignore = "nightly: slow"]
fn a_master_that_ignores_its_isolation_is_reported() {
    let bench = Bench::new();
    let program = bench.dir.path().join("redis-server");
    let script = "#!/bin/sh\n[ \"$1\" = --version ] || set -- \"$@\" --cluster-node-timeout 60000
        exec redis-server \"$@\"\n";
    std::fs::write(&program, script).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let flags = format!("--system redis-cluster -o redis-bin={}", program.display());
    assert_reports(&bench, ISOLATION, &flags, &["isolated-writes"]);
}

#[test]
#[ignore = "nightly: slow"]
fn a_long_outage_is_reported() {
    let plan = "nodes = 1\ntime-limit = '6s'
        script = [{ at = '1s', lasting = '4s', fault = 'kill', target = 'host:s1' }]
        deploy.server.command = 'redis-server --protected-mode no --appendonly yes'
        deploy.client = { url = 'redis://{name}', hosts = 1, max-outage = '1s' }";
    assert_reports(&Bench::new(), plan, "", &["outage"]);
}

#[test]
#[ignore = "nightly: slow"]
fn a_rejected_write_that_takes_effect_is_reported() {
    let plan = format!(
        "nodes = 1\nworkload = 'register'\n{FAULT_FREE}\ndeploy.server.command = 'sleep 600'\n[deploy.workload]
        set = 'echo {{value}} >new; mv new value; [ $(({{value}} % 3)) != 0 ] || echo no'
        rejected = 'no'\nget = 'cat value'"
    );
    assert_reports(&Bench::new(), &plan, "", &["written-values"]);
}
