//! Short runs of all client libraries and of Consul. `splitbrain fetch --clients` installs the programs.
use crate::common::{self, Bench, elections, faults, one_large_cluster, verdict};

/// The kill guarantees a second election. The other faults have fixed targets, so they need no leader.
const PLAN: &str = r#"
system = "SYSTEM"
environment = "local"
time-limit = "7s"
script = [
    { at = "1s", lasting = "1s", fault = "kill", target = "leader" },
    { at = "3s", lasting = "1s", fault = "partition", shape = "isolate-one", target = "host:SERVER" },
    { at = "5s", lasting = "1s", fault = "pause", target = "host:SERVER" },
]
"#;

/// Runs `system` with a kill, a partition and a pause. `version` is the version of its library.
#[track_caller]
fn check(system: &str, version: &str, flags: &str) {
    let bench = Bench::new();
    let server = if system == "consul" { "n1" } else { "s1" };
    let plan = PLAN.replace("SYSTEM", system).replace("SERVER", server);
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run(&format!("run plan.toml --seed 7 {flags}")).exits(0);
    let history = bench.history(system);
    assert!(elections(&history) >= 2 && faults(&history) == 3);
    assert_eq!(history.header.versions[system], version);
}

#[test]
#[ignore = "nightly: needs etcd and its libraries"]
fn etcd_libraries() {
    check("etcd-election-go", "3.6.16", "");
    check("etcd-mutex-go", "3.6.16", "--workload sequence --servers etcd@3.6.16");
    check("etcd3-lock-python", "0.12.0", "--workload jobs");
}

#[test]
#[ignore = "nightly: needs all libraries of ZooKeeper"]
fn zookeeper_libraries() {
    check("curator-latch", "5.9.0", "");
    check("curator-selector", "5.9.0", "--workload sequence");
    check("kazoo-election", "2.11.0", "");
}

#[test]
fn redis_libraries() {
    check("redis-lock-python", "8.2.1", "");
    check("redlock-python", "1.0.8", "");
}

#[test]
#[ignore = "nightly: needs Consul"]
fn consul_and_its_library() {
    check("consul", "1.14.11", "");
    check("consul-lock-go", "1.34.5", "-o lock-delay=1s");
}

#[test]
#[ignore = "nightly: needs Hazelcast"]
fn hazelcast_library() {
    let _one = one_large_cluster();
    check("hazelcast-lock", "5.4.0", "");
}

#[test]
#[ignore = "nightly: needs client-go and Kubernetes"]
fn client_go_steps_down_without_its_api_server() {
    let _one = one_large_cluster();
    let bench = Bench::new();
    let system = "k8s-lease-go";
    bench
        .run(&format!("run cut-api-server --system {system} --seed 7"))
        .exits(0);
    assert!(elections(&bench.history(system)) >= 2);
    assert_eq!(verdict(&bench.verdicts(system), "step-down")["validity"], "valid");
}

#[test]
fn a_missing_program_is_refused_with_its_command() {
    let bench = Bench::new();
    for (flags, remedy) in [
        ("--system curator-latch", "fetch curator-latch 5.9.0"),
        ("--system consul --env docker", "fetch consul 1.14.11"),
        ("--candidate true --servers etcd@3.5.21", "fetch etcd 3.5.21"),
    ] {
        let mut command = bench.command(&format!("run {flags}"));
        let ran = common::Ran::of(command.env("SPLITBRAIN_CACHE", bench.dir.path()).output().unwrap()).exits(2);
        assert!(ran.err.contains(remedy) && !bench.store().exists(), "{}", ran.err);
    }
}
