//! Tests of the commands for a store: `serve`, `list runs`, `diff` and `prune`.
use crate::common::Bench;
use crate::common::server::Server;
use serde_json::Value;
use splitbrain_runner::run_store::RunDir;
use std::fs;
use std::os::unix::fs::symlink;

const VALID: &str = "--env sim --time-limit 5s --faults none --seed 1";
const INVALID: &str = "--env sim --mutant resume-term --seed 1";

/// Executes a run, and moves it to a day in January 2020. Returns the id of the run.
fn stored(bench: &Bench, flags: &str, day: u32) -> String {
    bench.run(&format!("run {flags}"));
    let id = format!("raft/202001{day:02}T030000.000Z");
    fs::rename(bench.latest("raft"), bench.store().join(&id)).unwrap();
    id
}

fn listed(bench: &Bench, filters: &str) -> Vec<String> {
    let json: Value = serde_json::from_str(&bench.run(&format!("list runs --json {filters}")).exits(0).out).unwrap();
    json["runs"]
        .as_array()
        .unwrap()
        .iter()
        .map(|run| run["run"].as_str().unwrap().to_string())
        .collect()
}

#[test]
fn runs_are_filtered_and_compared() {
    let bench = Bench::new();
    let valid = stored(&bench, VALID, 1);
    let invalid = stored(&bench, INVALID, 2);
    assert_eq!(listed(&bench, "--system raft"), [&*valid, &*invalid]);
    for filter in [
        "--outcome invalid",
        "--fault kill",
        "--since 2020-01-02",
        "--checker reign-per-epoch",
        "--system raft/resume-term",
    ] {
        assert_eq!(listed(&bench, filter), [&*invalid], "{filter}");
    }
    assert_eq!(listed(&bench, "--program-version 9"), [""; 0]);
    let rows = bench
        .run(&format!("diff store/{valid} store/{invalid} --json"))
        .exits(0)
        .out;
    let rows: Vec<Value> = serde_json::from_str(&rows).unwrap();
    assert_eq!(
        rows[0],
        serde_json::json!({"property": "verdict", "a": "valid", "b": "invalid"})
    );
    let has = |name: &str| rows.iter().any(|row| row["property"] == name);
    assert!(has("plan.mutant") && has("checker reign-per-epoch") && !has("plan.system"));
    bench.run(&format!("diff store/{valid} store")).exits(2);
}

#[test]
fn the_pages_follow_the_store() {
    let bench = Bench::new();
    let first = stored(&bench, INVALID, 1);
    let server = Server::start(&bench);
    let last = stored(&bench, INVALID, 3);
    bench
        .run("matrix --systems bully --env sim --time-limit 5s --faults none --seed 1")
        .exits(0);
    assert!(server.get("/", 200).contains("3 of 3 runs"));
    assert!(
        server
            .get("/?outcome=invalid&since=2020-01-02", 200)
            .contains("1 of 3 runs")
    );
    let groups = server.get("/anomalies", 200);
    assert!(groups.contains(">2 of 2<") && groups.find(&first).unwrap() < groups.find(&last).unwrap());
    let trends = server.get("/trends?system=raft", 200);
    assert_eq!(trends.matches("class=\"median\"").count(), 2, "{trends}");
    let matrices = server.get("/matrices", 200);
    let link = matrices
        .split('"')
        .find(|part| part.starts_with("/files/matrix/"))
        .unwrap();
    assert!(server.get(link, 200).contains("sandbox allow-scripts"));
    fs::remove_dir_all(bench.store().join(first)).unwrap();
    assert!(server.get("/", 200).contains("2 of 2 runs"));
}

#[test]
fn searches_are_listed_with_their_first_finds() {
    let bench = Bench::new();
    bench
        .run("search --mutant resume-term --first --no-shrink --seed 1")
        .exits(1);
    bench.run("search --system bully --runs 1 --no-shrink --time-limit 5s --seed 1");
    let server = Server::start(&bench);
    let page = server.get("/searches?checker=reign-per-epoch", 200);
    assert_eq!(page.matches("<tr>").count(), 2, "{page}");
    server.get(page.split('"').find(|part| part.starts_with("/files/")).unwrap(), 200);
    assert!(server.get("/trends?system=raft", 200).contains(">1 of 1<"));
    assert!(server.get("/trends?system=bully", 200).contains(">0 of 1<"));
}

/// Returns the address of the first link with this class.
fn link(page: &str, class: &str) -> String {
    let (_, rest) = page.split_once(&format!("class=\"{class}\" href=\"")).expect(class);
    rest.split('"').next().unwrap().replace("&amp;", "&")
}

#[test]
fn a_search_has_a_page_that_links_to_its_minimal_run() {
    let bench = Bench::new();
    bench
        .run("search --mutant resume-term --first --seed 1 --name nightly")
        .exits(1);
    let server = Server::start(&bench);
    let page = server.get(&link(&server.get("/searches?system=nightly", 200), "search"), 200);
    assert!(page.contains("Search of nightly: raft/resume-term") && page.contains("token-per-reign"));
    assert_eq!(page.matches("card anomaly violation").count(), 1, "{page}");
    assert_ne!(link(&page, "minimal"), link(&page, "report"));
    server.get(&link(&page, "minimal"), 200);
    assert!(
        server
            .get(&link(&page, "plan-file"), 200)
            .contains("# Minimal schedule")
    );
    server.get("/search?id=../nightly/latest/verdicts.json", 404);
}

#[test]
fn runs_are_grouped_by_name_with_invalid_runs_first_and_matrices_folded() {
    let bench = Bench::new();
    for name in ["billing", "mailer"] {
        bench.run(&format!("run {INVALID} --name {name}")).exits(1);
    }
    bench.run(&format!("run {VALID} --name newer")).exits(0);
    bench.run(&format!("matrix --systems bully --seeds 3 {VALID}")).exits(0);
    let server = Server::start(&bench);
    let rows = |page: &str| page.split("<tr>").skip(2).map(str::to_string).collect::<Vec<_>>();
    let home = server.get("/", 200);
    let expected = ["mailer: ", "billing: ", "matrix of bully", "newer: "];
    assert!(
        rows(&home).len() == 4 && rows(&home).iter().zip(expected).all(|(row, name)| row.contains(name)),
        "{home}"
    );
    assert_eq!(rows(&server.get(&link(&home, "cells"), 200)).len(), 3);
    let groups = rows(&server.get("/anomalies", 200));
    let violations: Vec<_> = groups.iter().filter(|row| row.contains("badge violation")).collect();
    assert!(
        violations.len() == 2 && violations.iter().all(|row| row.contains(">1 of 1<")),
        "{groups:?}"
    );
    assert_eq!(listed(&bench, "--system billing").len(), 1);
}

#[test]
fn the_server_sends_only_the_files_of_runs() {
    let bench = Bench::new();
    let id = stored(&bench, VALID, 1);
    let run = bench.store().join(&id);
    let secret = bench.dir.path().join("secret");
    for folder in [run.join("hosts"), bench.store().join("a/b")] {
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("secret"), "TOPSECRET").unwrap();
    }
    fs::write(&secret, "TOPSECRET").unwrap();
    symlink(&secret, run.join("logs/link.log")).unwrap();
    symlink(bench.dir.path(), run.join("folder")).unwrap();
    let server = Server::start(&bench);
    server.get(&format!("/files/{id}/plan.toml"), 200);
    let outside = [
        "../secret",
        "%2e%2e/secret",
        "..%2fsecret",
        "a/b/secret",
        &secret.display().to_string(),
    ]
    .map(str::to_string);
    let inside = [
        "../../../secret",
        "hosts/secret",
        "logs/../hosts/secret",
        "logs/link.log",
        "folder/secret",
        "%00",
    ];
    for path in outside.into_iter().chain(inside.map(|path| format!("{id}/{path}"))) {
        server.get(&format!("/files/{path}"), 404);
    }
    for path in [
        "..",
        "a/b",
        "raft",
        "/",
        &format!("{id}/logs"),
        &format!("{id}/folder/store/{id}"),
    ] {
        for route in ["run", "zip", "live"] {
            server.get(&format!("/{route}?id={path}"), 404);
        }
    }
    fs::create_dir(bench.store().join("raft/linked")).unwrap();
    symlink(&secret, bench.store().join("raft/linked/history.jsonl")).unwrap();
    server.get("/live?id=raft/linked", 404);
    let zip = server.get(&format!("/zip?id={id}"), 200);
    assert!(zip.contains("/verdicts.json") && !zip.contains("TOPSECRET"));
    assert!(server.send("GET /", "attacker.example").0.contains(" 403 "));
    assert!(
        server
            .send(&format!("DELETE /files/{id}/plan.toml"), "localhost")
            .0
            .contains(" 405 ")
    );
}

#[test]
fn prune_deletes_only_what_no_flag_keeps() {
    let bench = Bench::new();
    let ids =
        [(VALID, 1), (INVALID, 2), (VALID, 3), (VALID, 4), (VALID, 5)].map(|(flags, day)| stored(&bench, flags, day));
    let path = |n: usize, file: &str| bench.store().join(&ids[n]).join(file);
    // The third run is still active.
    let _active = RunDir { path: path(2, "") }.mark_as_active();
    let foreign = bench.store().join("raft/20190101T000000.000Z");
    for folder in [path(1, "hosts/n1"), path(2, "hosts/n1"), foreign.clone()] {
        fs::create_dir_all(folder).unwrap();
    }
    bench.run(&format!("run {VALID}")).exits(0);
    let check = |flags: &str, kept: [bool; 5]| {
        bench.run(&format!("prune {flags}")).exits(0);
        assert_eq!([0, 1, 2, 3, 4].map(|n| path(n, "").exists()), kept, "{flags}");
    };
    bench.run("prune").exits(2);
    check("--keep 0 --all --dry-run", [true; 5]);
    check("--older-than 36500d --all", [true; 5]);
    check("--hosts-only", [true; 5]);
    assert_eq!([1, 2].map(|n| path(n, "hosts").exists()), [false, true]);
    check("--keep 2 --older-than 1d", [false, true, true, false, true]);
    check("--keep 0 --all", [false, false, true, false, false]);
    assert!(bench.latest("raft").exists() && foreign.exists());
}

#[test]
fn prune_deletes_a_matrix_as_a_whole() {
    let bench = Bench::new();
    let matrices = [
        "--faults none --time-limit 2s",
        "-- --mutant fail-restart",
        "--faults none --time-limit 2s",
    ]
    .map(|flags| {
        bench.run(&format!("matrix --systems raft --env sim --seeds 2 --seed 1 {flags}"));
        bench.latest("matrix")
    });
    let linked = Bench::new();
    let cell = fs::read_dir(matrices[0].join("cells"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap();
    fs::create_dir(linked.store()).unwrap();
    symlink(bench.store().join("matrix"), linked.store().join("matrix")).unwrap();
    linked.run("prune --keep 0 --all").exits(0);
    // Without one of its runs, the first matrix is not complete.
    fs::rename(cell.path(), linked.dir.path().join("cell")).unwrap();
    bench.run("prune --keep 0").exits(0);
    fs::rename(linked.dir.path().join("cell"), cell.path()).unwrap();
    bench.run("prune --keep 0").exits(0);
    assert_eq!(matrices.map(|matrix| matrix.exists()), [false, true, true]);
    assert_eq!(listed(&bench, "").len(), 4);
}
