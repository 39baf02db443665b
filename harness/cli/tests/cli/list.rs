//! Tests of `list systems`.
use crate::common::{self, Bench};
use serde_json::Value;
use splitbrain_core::Environment;
use std::os::unix::fs::PermissionsExt;

fn listed(bench: &Bench, line: &str) -> Value {
    serde_json::from_str(&bench.run(line).exits(0).out).unwrap()
}

#[test]
fn table_has_all_systems_and_fits() {
    let bench = Bench::new();
    let table = bench.run("list systems").exits(0).out;
    for system in splitbrain_systems::all_systems() {
        assert!(
            table.contains(system.manifest().name),
            "{} is missing in\n{table}",
            system.manifest().name
        );
    }
    let wide: Vec<_> = table.lines().filter(|line| line.chars().count() > 110).collect();
    assert!(wide.is_empty(), "wider than 110 columns: {wide:#?}");
    let sources = bench.run("list systems --verbose").exits(0).out;
    let promise = splitbrain_systems::find_system("raft").unwrap();
    let promises = promise.promises(&splitbrain_core::Plan::new("raft", Environment::Local));
    let word = promises[0].source.split_whitespace().next().unwrap();
    assert!(sources.contains(word) && sources.contains("option"), "{sources}");
}

#[test]
fn a_bare_list_is_an_index_of_commands_that_work() {
    let bench = Bench::new();
    let index = bench.run("list").exits(0).out;
    let commands: Vec<_> = index
        .split('│')
        .map(str::trim)
        .filter(|cell| cell.starts_with("list "))
        .collect();
    assert!(commands.len() >= 8 && index.lines().count() < 20, "{index}");
    for command in commands {
        bench.run(&command.replace("NAME", "raft")).exits(0);
    }
}

#[test]
fn details_of_one_system() {
    let bench = Bench::new();
    for line in ["list system raft", "list systems raft"] {
        let text = bench.run(line).exits(0).out;
        for part in [
            "raft:",
            "layer: member",
            "token: ",
            "beliefs: ",
            "workloads: ",
            "leader-per-epoch",
            "option",
        ] {
            assert!(text.contains(part), "{line} lacks {part}:\n{text}");
        }
        assert!(!text.contains("etcd-election"), "{text}");
    }
    let error = bench.run("list system zab").exits(2).err;
    assert!(
        error.contains("unknown system 'zab'") && error.contains("raft"),
        "{error}"
    );
    let error = bench.run("list faults --verbose").exits(2).err;
    assert!(error.contains("list systems --verbose"), "{error}");
}

#[test]
fn json_has_all_fields_and_installed_versions() {
    let bench = Bench::new();
    let systems = listed(&bench, "list systems --json")["systems"].clone();
    for system in systems.as_array().unwrap() {
        for field in [
            "layer",
            "token",
            "beliefs",
            "needs",
            "storages",
            "operations",
            "workloads",
            "promises",
        ] {
            assert!(!system[field].is_null(), "{field} is missing in {system:#}");
        }
        for need in system["needs"].as_array().unwrap() {
            assert_eq!(need["installed"], need["path"].is_string(), "{need:#}");
        }
    }
    // Another program with the name `etcd` is first in the PATH, and prints a different version.
    let fake = bench.dir.path().join("etcd");
    std::fs::write(&fake, "#!/bin/sh\necho \"etcd Version: 9.8.7\"\n").unwrap();
    std::fs::set_permissions(&fake, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = |dirs: &str| {
        let mut command = bench.command("list system etcd --json");
        let ran = common::Ran::of(command.env("PATH", dirs).output().unwrap()).exits(0);
        let all: Value = serde_json::from_str(&ran.out).unwrap();
        all["systems"][0]["needs"][0].clone()
    };
    let need = path(&format!("{}:/bin", bench.dir.path().display()));
    assert_eq!(
        (&need["version"], &need["path"]),
        (&"9.8.7".into(), &fake.to_str().into()),
        "{need:#}"
    );
}

#[test]
fn each_exported_scenario_is_built_in_and_a_folder_adds_more() {
    let bench = Bench::new();
    bench.run("export scenarios").exits(0);
    let list = |flags: &str| bench.run(&format!("list scenarios --json {flags}")).exits(0).out;
    assert_eq!(list("--scenarios scenarios"), list(""));
    let folder = bench.dir.path().join("scenarios");
    std::fs::copy(folder.join("dns-fails.toml"), folder.join("ours.toml")).unwrap();
    assert!(list("--scenarios scenarios").contains("\"ours\"") && list("").contains("\"leader-freezes\""));
}
