//! Tests of the own protocols in the simulator: clean runs, hazards and mutants.
mod common;

use common::{Bench, elections, verdict};
use splitbrain_protocols::registry::ProtocolKind;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Runs a simulation, and returns its verdicts.
fn simulate(bench: &Bench, arguments: &str) -> serde_json::Value {
    let ran = bench.run(&format!("run --env sim --name test --json {arguments}"));
    serde_json::from_str(&ran.out).unwrap_or_else(|_| panic!("{arguments}: {}", ran.err))
}

fn listed_protocols() -> impl Iterator<Item = &'static ProtocolKind> {
    ProtocolKind::ALL.iter().filter(|kind| kind.definition().is_listed)
}

#[test]
fn clean_runs_keep_all_promises() {
    let variants = [
        "bully -o variant=invitation",
        "ring-chang-roberts -o ring=repaired -o order=1",
        "ring-collect -o ring=repaired",
        "multi-paxos --workload register",
        "lease-server -o persist-lease=false -o drift=0s",
    ];
    for system in listed_protocols().map(|kind| kind.name()).chain(variants) {
        let disk = if system.starts_with("ring") { "" } else { ",disk" };
        for seed in 1..=3 {
            let bench = Bench::new();
            let run = format!("run --env sim --name test --system {system} --time-limit 2m --seed {seed}");
            bench
                .run(&format!("{run} --faults partition,kill,pause,packet,clock{disk}"))
                .exits(0);
            assert!(elections(&bench.history("test")) >= 5, "{run}");
        }
    }
}

#[test]
fn one_or_two_members_elect_a_leader() {
    for kind in listed_protocols() {
        let flag = if kind.definition().nodes.len() == 1 {
            "--nodes"
        } else {
            "--candidates"
        };
        for n in [1, 2] {
            Bench::new()
                .run(&format!(
                    "run --env sim --system {} {flag} {n} --faults kill --seed 1",
                    kind.name()
                ))
                .exits(0);
        }
    }
}

#[test]
fn the_named_checker_finds_each_mutant() {
    for kind in ProtocolKind::ALL {
        for mutant in kind.definition().mutants {
            let arguments = mutant.arguments.replace("nemesis/", &format!("{ROOT}/nemesis/"));
            let clean = format!("{arguments} --system {}", kind.name());
            let expected = if arguments.contains("hazard") {
                "valid with hazards"
            } else {
                "invalid"
            };
            let is_found = |arguments: String| {
                verdict(&simulate(&Bench::new(), &arguments), mutant.checker)["validity"] == expected
            };
            let seed = (1..=200).find(|seed| is_found(format!("{clean} --mutant {} --seed {seed}", mutant.name)));
            let seed = seed.unwrap_or_else(|| panic!("{clean}: {mutant:?} was not found"));
            // A plan file contains its mutant, so it has no clean run.
            assert!(
                arguments.contains(".toml") || !is_found(format!("{clean} --seed {seed}")),
                "{clean}"
            );
        }
    }
}

#[test]
fn a_partition_causes_damage_unless_the_leaders_have_epochs() {
    for (system, exclusion, damage) in [
        ("bully", "valid with hazards", "valid with hazards"),
        (
            "ring-chang-roberts -o ring=repaired",
            "valid with hazards",
            "valid with hazards",
        ),
        (
            "ring-collect -o ring=repaired",
            "valid with hazards",
            "valid with hazards",
        ),
        ("bully -o variant=invitation", "valid with hazards", "valid"),
        ("ring-chang-roberts", "valid", "valid"),
    ] {
        let bench = Bench::new();
        let outcome = simulate(
            &bench,
            &format!("--system {system} --faults partition --shapes halves --seed 1"),
        );
        assert_eq!(verdict(&outcome, "exclusion")["validity"], exclusion, "{system}");
        assert_eq!(verdict(&outcome, "no-damage")["validity"], damage, "{system}");
        let report = std::fs::read_to_string(bench.latest("test").join("report.html")).unwrap();
        assert_eq!(
            report.contains("fencing cannot prevent this"),
            damage != "valid",
            "{system}"
        );
    }
}

#[test]
fn unsafe_options_of_the_lease_server_give_two_holders() {
    let jump = format!("{ROOT}/nemesis/plans/lease-clock-jump.toml");
    let restarts = "--system lease-server --faults kill --targets role:server --lasting 100ms";
    for (faults, option) in [(&jump[..], "server-clock=wall"), (restarts, "persist-lease=false")] {
        let exclusion = |option: &str| {
            verdict(
                &simulate(&Bench::new(), &format!("{faults} {option} --seed 1")),
                "exclusion",
            )["validity"]
                .clone()
        };
        assert_eq!(exclusion(""), "valid", "{option}");
        assert_eq!(exclusion(&format!("-o {option}")), "valid with hazards", "{option}");
    }
}

#[test]
fn invalid_options_are_refused_with_a_remedy() {
    for (arguments, remedy) in [
        ("bully -o variant=best", "expected textbook or invitation"),
        ("bully --mutant shared-epochs", "add -o variant=invitation"),
        ("ring-collect -o order=up", "expected ascending"),
        ("multi-paxos -o heartbeat=1s", "at least three times"),
        ("lease-server --nodes 3", "use --candidates"),
        ("lease-server -o drift=1s", "at most half"),
    ] {
        let ran = Bench::new()
            .run(&format!("run --env sim --system {arguments}"))
            .exits(2);
        assert!(ran.err.contains(remedy), "{}", ran.err);
    }
}

#[test]
fn a_large_cluster_has_a_verdict_and_a_report_of_its_leaders() {
    let bench = Bench::new();
    let run = "run --env sim --system bully --nodes 200 --faults partition --shapes halves --time-limit 10s --seed 1";
    bench.run(run).exits(0);
    assert_eq!(
        verdict(&bench.verdicts("bully"), "exclusion")["validity"],
        "valid with hazards"
    );
    let report = std::fs::read_to_string(bench.latest("bully").join("report.html")).unwrap();
    assert!(report.contains("hosts that were never elected") && report.contains("more links"));
    bench.run(&format!("{run} --sabotage block")).exits(4);
    bench.run("run --env sim --nodes 1001").exits(2);
    bench.run("run --nodes 51").exits(2);
}
