//! Short runs with Redis, which must be installed from its Debian package.
use crate::common::{Bench, elections, faults, verdict};

const SHORT: &str = "--time-limit 15s --faults partition,kill,pause --every 3s --lasting 2s \
                --targets leader --seed 7";

#[test]
fn redis_lock_has_one_holder_at_a_time() {
    let bench = Bench::new();
    bench.run(&format!("run --system redis-lock --ttl 1s {SHORT}")).exits(0);
    let history = bench.history("redis-lock");
    assert!(elections(&history) >= 2 && faults(&history) >= 2);
    let verdicts = bench.verdicts("redis-lock");
    assert_eq!(verdict(&verdicts, "final-agreement")["validity"], "valid");
}

#[test]
fn redlock_has_one_holder_with_partitions() {
    let bench = Bench::new();
    let line = "run --system redlock --ttl 1s --time-limit 15s --faults partition --every 3s --lasting 2s \
                --targets leader --seed 7";
    bench.run(line).exits(0);
    let history = bench.history("redlock");
    assert!(elections(&history) >= 2 && faults(&history) >= 2);
    let verdicts = bench.verdicts("redlock");
    assert_eq!(verdict(&verdicts, "exclusion")["validity"], "valid");
}

#[test]
fn sentinel_failovers_have_unique_epochs() {
    let bench = Bench::new();
    bench.run(&format!("run --system redis-sentinel {SHORT}")).exits(0);
    let history = bench.history("redis-sentinel");
    assert!(elections(&history) >= 2 && faults(&history) >= 2);
    let verdicts = bench.verdicts("redis-sentinel");
    assert_eq!(verdict(&verdicts, "leader-per-epoch")["validity"], "valid");
}

#[test]
fn lock_that_ends_early_is_a_violation() {
    let bench = Bench::new();
    let redis = bench.sabotaged("redis-server", "redis-cli -h $ip del splitbrain/lock");
    bench
        .run(&format!(
            "run --system redis-lock --faults none --time-limit 3s -o redis-bin={redis}"
        ))
        .exits(1);
    assert_eq!(
        verdict(&bench.verdicts("redis-lock"), "lease-duration")["validity"],
        "invalid"
    );
}
