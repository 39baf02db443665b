//! Short runs of election recipes with etcd, which must be installed from its Debian package.
use crate::common::{Bench, elections, faults, verdict};
use serde_json::Value;

/// Runs `system` for 15 s, and injects partitions, kills and pauses on the host of the leader. Returns the verdicts.
fn runs(system: &str, storage: &str) -> (Bench, Value) {
    let bench = Bench::new();
    let line = format!(
        "run --system {system} --storage {storage} --faults partition,kill,pause --targets leader --time-limit 15s \
         --every 3s \
         --lasting 2s --ttl 2s --seed 7"
    );
    bench.run(&line).exits(0);
    let history = bench.history(system);
    assert!(elections(&history) >= 2 && faults(&history) >= 2);
    let verdicts = bench.verdicts(system);
    for checker in ["token-per-reign", "storage-order", "no-damage"] {
        assert_eq!(verdict(&verdicts, checker)["validity"], "valid");
    }
    (bench, verdicts)
}

#[test]
fn lock_api_has_one_token_per_reign() {
    runs("etcd-lock", "fenced");
}

#[test]
fn lease_key_has_one_token_per_reign() {
    runs("etcd-lease", "fenced");
}

#[test]
fn etcd_is_a_guarded_storage() {
    let (_, verdicts) = runs("etcd-election", "guarded");
    assert!(figure(&verdicts, "storage-order", "writes accepted") > 0.0);
}

fn figure(verdicts: &Value, checker: &str, name: &str) -> f64 {
    let figures = verdict(verdicts, checker)["figures"].as_array().unwrap();
    let found = figures.iter().find(|f| f["name"] == name);
    found.unwrap_or_else(|| panic!("no {name} in {figures:?}"))["value"]
        .as_f64()
        .unwrap()
}

/// Runs etcd-lease and pauses the leader repeatedly. Each pause is longer than the lease. Each pause starts between the
/// lease check and the next write of the leader.
fn paused(storage: &str) -> Value {
    let bench = Bench::new();
    let line = format!(
        "run --system etcd-lease --storage {storage} --faults pause --targets leader --lasting 5s \
         --every 6s --ttl 2s -o \
         work=300ms --time-limit 15s --rate 50 --seed 7"
    );
    bench.run(&line).exits(0);
    bench.verdicts("etcd-lease")
}

#[test]
fn guarded_storage_prevents_stale_writes() {
    let verdicts = paused("unfenced");
    assert!(figure(&verdicts, "no-damage", "stale writes accepted") > 0.0);
    let verdicts = paused("guarded");
    assert_eq!(figure(&verdicts, "no-damage", "stale writes accepted"), 0.0);
    assert_eq!(figure(&verdicts, "no-damage", "lost updates"), 0.0);
}

/// Runs etcd-election while `sabotage` sends requests to etcd. Returns the result of `checker`.
fn sabotaged(sabotage: &str, checker: &str) -> Value {
    let bench = Bench::new();
    let etcd = bench.sabotaged("etcd", &format!("sleep 3; v3=http://$ip:2379/v3; {sabotage}"));
    bench.run(&format!(
        "run --system etcd-election --nodes 1 --faults none --time-limit 8s -o etcd-bin={etcd}"
    ));
    verdict(&bench.verdicts("etcd-election"), checker)["validity"].clone()
}

#[test]
fn lease_that_ends_early_is_a_violation() {
    let list = r#"curl -s $v3/lease/leases -d {} | grep -o '{"ID":"[0-9]*"}'"#;
    let revoke = format!("for lease in $({list}); do curl -s $v3/lease/revoke -d $lease; done");
    assert_eq!(sabotaged(&revoke, "lease-duration"), "invalid");
}

#[test]
fn election_without_the_own_key_is_a_hazard() {
    let delete_all = r#"curl -s $v3/kv/deleterange -d '{"key":"AA==","range_end":"AA=="}'"#;
    assert_eq!(sabotaged(delete_all, "election-key"), "valid with hazards");
}

/// After the first kill, c2 leads and c1 waits. The lease of c1 expires during the partition. After the second kill,
/// c1 learns that no older key exists.
#[test]
#[ignore = "nightly: slow; tier 2 has a shorter test of this feature"]
fn only_a_detached_campaign_succeeds_after_its_session() {
    let plan = r#"
        system = "etcd-election"
        environment = "local"
        nodes = 1
        candidates = 2
        time-limit = "22s"
        script = [
            { at = "1s", lasting = "1s", fault = "kill", target = "host:c1" },
            { at = "6s", lasting = "7s", fault = "partition", shape = "isolate-one", target = "host:c1" },
            { at = "14s", lasting = "1s", fault = "kill", target = "host:c2" },
        ]"#;
    for (campaign, expected) in [("session", "valid"), ("detached", "valid with hazards")] {
        let bench = Bench::new();
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        bench.run(&format!("run plan.toml -o campaign={campaign}")).exits(0);
        assert_eq!(
            verdict(&bench.verdicts("etcd-election"), "election-key")["validity"],
            expected
        );
    }
}
