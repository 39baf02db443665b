//! Tests of `bisect` and of `--system NAME@VERSION`, with a script whose versions are in a cache of the test.
use crate::common::server::Server;
use crate::common::{Bench, Ran};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;

const DEFINITION: &str = r#"name = 'toy'
description = 'in some versions, all hosts lead in one term'
programs = [{ name = 'toy', fetch = 'toy@1.0', version-arguments = [] }]
deploy.candidate = { command = '"$TOY_BIN"', observe.elected = 'won term (?P<epoch>\d+)' }"#;
const RUN: &str = "--candidates 2 --faults none --time-limit 1s";

/// The versions 1.1 and 1.2 are bad, and 1.3 does not exist.
pub fn bench_with_versions() -> Bench {
    let bench = Bench::new();
    fs::write(bench.dir.path().join("toy.toml"), DEFINITION).unwrap();
    for (version, winners) in [("1.0", "c1"), ("1.1", "c*"), ("1.2", "c*"), ("1.4", "c1")] {
        let file = bench.dir.path().join(format!("cache/toy/{version}/bin/toy"));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        let script = format!("#!/bin/sh\ncase $HOSTNAME in {winners}) echo won term 1; esac\nexec sleep 600\n");
        fs::write(&file, script).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }
    bench
}

pub fn run(bench: &Bench, line: &str) -> Ran {
    let mut command = bench.command(line);
    command.env("SPLITBRAIN_CACHE", bench.dir.path().join("cache"));
    Ran::of(command.output().unwrap())
}

#[test]
fn bisect_finds_both_changes_and_skips_a_missing_version() {
    let bench = bench_with_versions();
    let line = format!("bisect --system toy.toml {RUN} --versions 1.0..1.4 --min-rate 95 --jobs 2 --json");
    let result: Value = serde_json::from_str(&run(&bench, &line).exits(0).out).unwrap();
    let change = |bad, good, undecided: &[&str]| json!({ "bad": bad, "good": good, "undecided": undecided });
    assert_eq!(result["introduced"], change("1.1", "1.0", &[]), "{result:#}");
    assert_eq!(result["fixed"], change("1.2", "1.4", &["1.3"]), "{result:#}");
    assert_eq!(result["anomaly"]["checker"], "leader-per-epoch");
    assert!(result["error_rate"].as_f64().unwrap() < 0.05);
    let [good, bad] = [0, 1].map(|index| &result["versions"][index]);
    assert_eq!((&good["hits"], &good["runs"]), (&json!(0), &json!(2)));
    run(&bench, &format!("check {}", bad["run"].as_str().unwrap())).exits(1);
    let server = Server::start(&bench);
    let page = server.get("/searches?checker=leader-per-epoch", 200);
    let fixed = "First good version: <b>1.4, or one without a result: 1.3</b>";
    assert!(
        page.contains("First bad version: <b>1.1</b>") && page.contains(fixed),
        "{page}"
    );
    server.get(page.split('"').find(|part| part.starts_with("/files/")).unwrap(), 200);
    assert!(!server.get("/searches?system=raft", 200).contains("Bisection"));
}

#[test]
#[ignore = "nightly: slow; tier 2 has a shorter test of this feature"]
fn bisect_without_a_good_version_has_no_result() {
    let line = format!("bisect --system toy.toml@1.0 {RUN} --versions 1.1,1.2 --jobs 1");
    let out = run(&bench_with_versions(), &line).exits(3).out;
    assert!(out.contains("1 of 1") && out.contains("list older or newer"), "{out}");
}

#[test]
fn bisect_names_the_hazards_that_it_has_not_counted() {
    let line = format!("bisect --system toy.toml {RUN} --versions 1.0,1.1 --min-rate 99 --checker exclusion");
    let out = run(&bench_with_versions(), &line).exits(3).out;
    assert!(out.contains("(exclusion), which count only with --fail-on"), "{out}");
}

#[test]
fn invalid_versions_are_refused_before_any_run() {
    let bench = bench_with_versions();
    for (line, expected) in [
        ("run --system toy.toml@1.3", "run splitbrain fetch toy 1.3"),
        ("run --system ZooKeeper@3.8.0", "run splitbrain fetch zookeeper 3.8.0"),
        ("run --system etcd@3.5.12 -o etcd-bin=/bin/sh", "both select a program"),
        ("run --system etcd@latest", "invalid version 'latest'"),
        ("run --system etc@3.5.12", "did you mean 'etcd'"),
        ("run --system etcd@3.4.1 --fetch", "the oldest version"),
        ("bisect --versions 1,2", "raft has no versions"),
        ("bisect --system etcd --versions 3.5.0,x", "x follows 3.5.0"),
        ("bisect --system curator-latch --of servers --versions 1,2", "--servers"),
    ] {
        let error = run(&bench, line).exits(2).err;
        assert!(error.contains(expected), "{line}: {error}");
    }
}
