//! Tests of `--shard` and `matrix --merge`.
use crate::common::{Bench, PROGRAM, Ran, history_bytes};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

const MATRIX: &str = "matrix --systems raft --env sim --faults none --time-limit 2s --seeds 5 --seed 1";

fn paths(dir: &Path, pattern: &str) -> Vec<PathBuf> {
    glob::glob(&format!("{}/{pattern}", dir.display()))
        .unwrap()
        .flatten()
        .collect()
}

fn histories(matrix: &Path) -> Vec<Vec<u8>> {
    paths(matrix, "cells/*/raft/2*")
        .iter()
        .map(|run| history_bytes(run))
        .collect()
}

fn shards(bench: &Bench) -> Vec<PathBuf> {
    paths(bench.dir.path(), "shards/matrix/shard-*")
}

fn merge(bench: &Bench, folders: &[PathBuf]) -> Ran {
    Ran::of(bench.command("matrix --merge").args(folders).output().unwrap())
}

fn edit_records(matrix: &Path, edit: impl Fn(&str) -> String) {
    let file = matrix.join("cells.jsonl");
    fs::write(&file, edit(&fs::read_to_string(&file).unwrap())).unwrap();
}

#[test]
fn merged_shards_equal_the_whole_matrix() {
    let bench = Bench::new();
    bench.run(MATRIX).exits(0);
    let whole = histories(&bench.latest("matrix"));
    for task in ["4", "5"] {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../environments/slurm/shard.sbatch");
        let mut command = std::process::Command::new(script);
        command
            .args(MATRIX.split(' '))
            .args(["--store", "shards"])
            .env("SPLITBRAIN", PROGRAM);
        let variables = [("ID", task), ("MIN", "4"), ("COUNT", "2")];
        command.envs(variables.map(|(name, value)| (format!("SLURM_ARRAY_TASK_{name}"), value)));
        Ran::of(command.current_dir(bench.dir.path()).output().unwrap()).exits(0);
    }
    assert_eq!(
        shards(&bench)
            .iter()
            .map(|shard| histories(shard).len())
            .collect::<Vec<_>>(),
        [3, 2]
    );
    assert!(merge(&bench, &shards(&bench)).exits(0).out.contains("5 runs: 5 valid"));
    fs::remove_dir_all(bench.dir.path().join("shards")).unwrap();
    assert!(whole.len() == 5 && histories(&bench.latest("matrix")) == whole);
    assert!(bench.latest("matrix").join("junit.xml").is_file());
}

#[test]
fn missing_and_failed_runs_are_named_and_repeated() {
    let bench = Bench::new();
    let run_shard = |shard| {
        bench
            .run(&format!("{MATRIX} --jobs 1 --store shards --shard {shard}"))
            .exits(0)
            .err
    };
    run_shard("1/2");
    let first = &shards(&bench)[0];
    let out = merge(&bench, &shards(&bench)).exits(3).out;
    assert!(
        out.contains("002-raft-none-s2: not reached") && out.contains("2 not reached, 3 valid"),
        "{out}"
    );
    run_shard("2/2");
    // The first run has failed, and the process was killed during its last record.
    edit_records(first, |text| {
        text[..text.len() - 9].replacen(r#"{"judged":"valid"}"#, r#""failed""#, 1)
    });
    assert!(
        merge(&bench, &shards(&bench))
            .exits(4)
            .out
            .contains("1 failed, 1 not reached, 3 valid")
    );
    fs::remove_dir_all(first.join("logs")).unwrap();
    fs::remove_dir_all(first.join("cells")).unwrap();
    assert!(run_shard("1/2").contains("3 runs (2 not finished yet)"));
    merge(&bench, &shards(&bench)).exits(0);
    assert!(run_shard("1/2").contains("3 runs (0 not finished yet)"));
    bench.run("prune --keep 1 --store shards").exits(0);
    merge(&bench, &shards(&bench)).exits(0);
}

#[test]
fn other_plans_and_contradictions_are_refused() {
    let bench = Bench::new();
    let run_shard = |(store, flags): (&str, &str)| {
        bench
            .run(&format!("{MATRIX} --shard 1/5 --store {store} {flags}"))
            .exits(0);
        bench.dir.path().join(store).join("matrix/latest")
    };
    let [first, second, other] = [("a", ""), ("b", ""), ("c", "-- --nodes 3")].map(run_shard);
    assert!(
        merge(&bench, &[first.clone(), other])
            .exits(2)
            .err
            .contains("different plans")
    );
    let both = [first, second];
    merge(&bench, &both).exits(3);
    edit_records(&both[1], |text| {
        text.replace(r#""judged":"valid""#, r#""judged":"invalid""#)
    });
    assert!(merge(&bench, &both).exits(2).err.contains("is valid in"));
    merge(&bench, &both[1..]).exits(1);
    bench.run(&format!("{MATRIX} --shard 1/6")).exits(2);
    bench.run("matrix --systems raft --env sim --shard 1/1").exits(2);
}

#[test]
fn a_merge_takes_no_files_from_outside_of_a_shard() {
    let bench = Bench::new();
    bench.run(&format!("{MATRIX} --shard 1/5 --store shards")).exits(0);
    let shard = &shards(&bench)[0];
    fs::write(bench.dir.path().join("secret"), "").unwrap();
    std::os::unix::fs::symlink(bench.dir.path(), paths(shard, "cells/*")[0].join("link")).unwrap();
    edit_records(shard, |text| text.replace("/raft/2", "/../../../2"));
    merge(&bench, &shards(&bench)).exits(3);
    let merged = bench.latest("matrix");
    assert!(paths(&merged, "cells/*/link").is_empty() && histories(&merged).len() == 1);
    assert!(!fs::read_to_string(merged.join("index.html")).unwrap().contains("../.."));
    fs::rename(shard.join("cells.jsonl"), bench.dir.path().join("secret")).unwrap();
    std::os::unix::fs::symlink(bench.dir.path().join("secret"), shard.join("cells.jsonl")).unwrap();
    assert!(
        merge(&bench, &shards(&bench))
            .exits(2)
            .err
            .contains("not a regular file")
    );
}

#[test]
fn the_shards_of_a_search_divide_the_runs_and_share_the_corpus() {
    let bench = Bench::new();
    let search = |flags: &str| bench.run(&format!("search --time-limit 5s --no-shrink --seed 2 --runs 9 {flags}"));
    let result = |shard: &str| {
        let out = search(&format!("--corpus common --json --store {shard} --shard {shard}/2"))
            .exits(0)
            .out;
        serde_json::from_str::<Value>(&out).unwrap()
    };
    let [first, second] = ["1", "2"].map(result);
    assert!(first["runs"] == 5 && second["runs"] == 4 && first["seed"] != second["seed"]);
    let schedules = |file: &PathBuf| {
        let corpus: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
        corpus["entries"].as_array().unwrap().clone()
    };
    let files: Vec<_> = paths(bench.dir.path(), "common/*").iter().map(schedules).collect();
    assert!(files[1].len() > files[0].len() && files[0].iter().all(|entry| files[1].contains(entry)));
    let continued = format!("a corpus of {} schedules", files[1].len());
    assert!(search("--corpus common").exits(0).err.contains(&continued));
}
