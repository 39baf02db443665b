//! Tests of `splitbrain mutants`: the comparison with random faults, and the size of the minimal schedules.
use crate::common::{Bench, faults, verdict};
use serde_json::Value;

const SEARCH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../search");

fn rows(bench: &Bench, flags: &str) -> Vec<Value> {
    serde_json::from_str(&bench.run(&format!("mutants {flags} --json")).exits(0).out).unwrap()
}

#[test]
fn a_missed_mutant_fails_the_command() {
    let bench = Bench::new();
    let out = bench
        .run("mutants raft/commit-old-term raft/fail-restart --runs 1")
        .exits(1)
        .out;
    assert!(out.contains("missed") && out.contains("caught 1 of 2"), "{out}");
    bench.run("mutants raft/none").exits(2);
}

/// If this test fails, random faults have changed. Measure the baseline again, as the page of the search describes.
#[test]
fn the_stored_baseline_is_reproducible() {
    let bench = Bench::new();
    let mutants = "raft/double-vote bully/no-takeover --repeats 20 --runs 500";
    bench
        .run(&format!("mutants {mutants} --write-baseline new.jsonl"))
        .exits(0);
    let stored = rows(
        &bench,
        &format!("{mutants} --baseline {SEARCH}/baseline.jsonl --html plot.html"),
    );
    for (new, stored) in rows(&bench, &format!("{mutants} --baseline new.jsonl"))
        .iter()
        .zip(stored)
    {
        assert_eq!(new["random"]["runs"], stored["random"]["runs"]);
        assert!(stored["p"].is_number());
    }
    let page = std::fs::read_to_string(bench.dir.path().join("plot.html")).unwrap();
    assert_eq!(page.matches("<circle").count(), 2 * 2 * 20);
    let error = bench.run("mutants raft/old-votes --baseline new.jsonl").exits(2).err;
    assert!(error.contains("no result for raft/old-votes"), "{error}");
}

#[test]
fn minimal_schedules_are_as_small_as_those_made_by_hand() {
    let files: Vec<_> = glob::glob(&format!("{SEARCH}/minima/*.toml"))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(files.len(), 10);
    for file in files {
        let bench = Bench::new();
        let ran = bench
            .run(&format!("run {} --name test --json", file.display()))
            .exits(1);
        let history = bench.history("test");
        let plan = &history.header.plan;
        let mutant = format!("{}/{}", plan.system, plan.mutant.as_ref().unwrap());
        let row = &rows(&bench, &format!("{mutant} --no-random --shrink"))[0];
        let outcome = serde_json::from_str(&ran.out).unwrap();
        assert_eq!(
            verdict(&outcome, row["checker"].as_str().unwrap())["validity"],
            "invalid"
        );
        let shrunk = row["minimal"]["faults"].as_array().unwrap().len();
        assert!(shrunk <= 3 && 2 * shrunk <= 3 * faults(&history), "{row:#}");
    }
}
