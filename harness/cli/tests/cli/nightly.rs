//! Tests of the flags and the output for CI and terminals.
use crate::common::{Bench, Ran};
use serde_json::Value;
use std::fs;

const MUTANT: &str = "--env sim --mutant fail-restart --seed 1";

#[test]
fn only_new_anomalies_fail_with_a_baseline() {
    let bench = Bench::new();
    let baseline = bench.dir.path().join("baseline.toml");
    bench.run(&format!("run {MUTANT} --baseline baseline.toml")).exits(2);
    fs::write(&baseline, "# comment").unwrap();
    bench.run(&format!("run {MUTANT} --baseline baseline.toml")).exits(1);
    bench.run("baseline add store/raft/latest").exits(0);
    assert!(
        bench
            .run("baseline add store/raft/latest")
            .exits(0)
            .out
            .contains(" 0 added")
    );
    for command in [&format!("run {MUTANT}"), "check store/raft/latest"] {
        let ran = bench.run(&format!("{command} --baseline baseline.toml")).exits(0);
        assert!(ran.out.contains("invalid") && ran.err.contains("known from the baseline: restart violation"));
    }
    let matrix = "matrix --systems raft --env sim --seed 1 --baseline baseline.toml -- --mutant";
    bench.run(&format!("{matrix} fail-restart")).exits(0);
    let cell = glob::glob(&format!("{}/logs/*.out", bench.latest("matrix").display()))
        .unwrap()
        .next()
        .unwrap();
    let cell = cell.unwrap();
    let result = fs::read_to_string(&cell).unwrap();
    fs::write(cell, result.replacen('{', r#"{"failed": "a host was lost","#, 1)).unwrap();
    bench
        .run("matrix --continue store/matrix/latest --baseline baseline.toml")
        .exits(4);
    let text = fs::read_to_string(&baseline).unwrap();
    assert!(text.starts_with("# comment\n"));
    for (old, new) in [
        ("\"raft\"", "\"bully\""),
        ("fail-restart", "other"),
        ("\"restart\"", "\"other\""),
        ("\"violation\"", "\"hazard\""),
    ] {
        fs::write(&baseline, text.replace(old, new)).unwrap();
        bench.run("check store/raft/latest --baseline baseline.toml").exits(1);
    }
    bench.run(&format!("{matrix} fail-restart")).exits(1);
    bench
        .run(&format!("run {MUTANT} --repeat 2 --baseline baseline.toml"))
        .exits(2);
}

#[test]
fn summaries_are_appended() {
    let bench = Bench::new();
    bench
        .run(&format!("run {MUTANT} --summary missing/summary.md"))
        .exits(2);
    bench.run(&format!("run {MUTANT} --summary summary.md")).exits(1);
    bench
        .run("matrix --systems raft --env sim --seed 1 --summary summary.md -- --mutant fail-restart")
        .exits(1);
    let text = fs::read_to_string(bench.dir.path().join("summary.md")).unwrap();
    assert!(text.starts_with("## ✗ invalid: raft, seed 1\n"), "{text}");
    for part in [
        "| violation | ",
        "\n    splitbrain run --system raft",
        "\n## Matrix ",
        "| ✗ invalid | raft | ",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn a_dry_run_prints_the_faults_of_the_run() {
    let bench = Bench::new();
    let flags = "--env sim --faults partition,packet --targets one --seed 5";
    let planned: Value =
        serde_json::from_str(&bench.run(&format!("run {flags} --dry-run --json")).exits(0).out).unwrap();
    assert!(!bench.store().exists());
    let progress = bench.run(&format!("run {flags} --verbose")).exits(0).err;
    let schedule: Value =
        toml::from_str(&fs::read_to_string(bench.latest("raft").join("schedule.toml")).unwrap()).unwrap();
    let faults = |plan: &Value| {
        let keys = |fault: &Value| ["at", "lasting", "fault", "shape", "packets"].map(|key| fault[key].clone());
        plan["script"].as_array().unwrap().iter().map(keys).collect::<Vec<_>>()
    };
    assert_eq!(faults(&planned), faults(&schedule));
    assert!(faults(&planned).len() > 4 && progress.matches(" is healed\n").count() == faults(&planned).len());
    assert!(progress.lines().next().unwrap().contains(" s  leader n"), "{progress}");
}

#[test]
fn errors_suggest_names_and_are_json_on_request() {
    let bench = Bench::new();
    for (flags, name) in [
        ("--system zookeper", "zookeeper"),
        ("--faults partiton", "partition"),
        ("--env dokcer", "docker"),
        ("--targets laeder", "leader"),
        ("--env sim --mutant forget-voet", "forget-vote"),
        ("--env sim -o heartbaet=1s", "heartbeat"),
    ] {
        let ran = bench.run(&format!("run {flags} --json")).exits(2);
        assert!(
            ran.err.contains(&format!("did you mean '{name}'?")),
            "{flags}: {}",
            ran.err
        );
        let error: Value = serde_json::from_str(&ran.out).unwrap();
        assert!(
            error["exit"] == 2 && error["error"].as_str().unwrap().contains("unknown"),
            "{error}"
        );
    }
    let ran = bench.run("run --system cockroachdb").exits(2);
    assert!(ran.out.is_empty() && !ran.err.contains("did you mean"));
}

#[test]
fn tables_fit_the_width() {
    let bench = Bench::new();
    let matrix = "matrix --systems raft,ring-chang-roberts --env sim --time-limit 10s --seed 1";
    let diff = "diff store/raft/latest store/bully/latest";
    for line in [
        &format!("run {MUTANT} -v"),
        "run --env sim --system bully --seed 1 -v",
        matrix,
        diff,
        "list",
        "list systems",
        "list checkers",
        "list runs",
    ] {
        for width in [60, 80, 100, 200] {
            let out = Ran::of(bench.command(line).env("COLUMNS", width.to_string()).output().unwrap()).out;
            let widths = out
                .lines()
                .filter(|line| line.starts_with('│'))
                .map(|line| line.chars().count());
            assert!(widths.max().unwrap() <= width, "{line} at {width}:\n{out}");
        }
    }
}

#[test]
fn the_flag_color_overrides_the_terminal() {
    let bench = Bench::new();
    for (flag, has_colors) in [("", false), ("--color always", true), ("--color never", false)] {
        assert_eq!(
            bench.run(&format!("run {MUTANT} {flag}")).out.contains('\x1b'),
            has_colors,
            "{flag}"
        );
    }
}

#[test]
fn the_examples_of_the_references_are_valid_and_all_stored_keys_are_documented() {
    let bench = Bench::new();
    let page = include_str!("../../reference/plan.md");
    let example = page.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    fs::write(bench.dir.path().join("plan.toml"), example).unwrap();
    bench.run("run plan.toml --dry-run").exits(0);
    bench.run("run --env sim --faults partition,kill,pause,packet,clock,disk --time-limit 60s --seed 1");
    let schedule = fs::read_to_string(bench.latest("raft").join("schedule.toml")).unwrap();
    for (key, _) in schedule.lines().filter_map(|line| line.split_once(" = ")) {
        assert!(page.contains(&format!("`{key}`")), "plan.md lacks the key {key}");
    }
}

#[test]
fn first_does_not_stop_at_an_anomaly_of_the_baseline() {
    let bench = Bench::new();
    let search = format!("search {MUTANT} --runs 20 --no-shrink --no-corpus --json");
    bench.run(&format!("run {MUTANT}")).exits(1);
    bench.run("baseline add store/raft/latest").exits(0);
    let runs = |flags: &str, code| {
        let outcome: Value = serde_json::from_str(&bench.run(&format!("{search} {flags}")).exits(code).out).unwrap();
        outcome["runs"].as_u64().unwrap()
    };
    assert!(runs("--first", 1) < 20);
    assert_eq!(runs("--first --baseline baseline.toml", 0), 20);
}
