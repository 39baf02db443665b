//! Runs from before the release, whose seeds draw other faults today. Commit d828dcc3 stored `before-rounds`.
use crate::common::Bench;
use crate::release::json;
use splitbrain_core::event::{Body, Kind};
use splitbrain_core::{Action, History};
use splitbrain_runner::run_store;
use std::path::Path;

const OLD_RUN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compatibility/before-rounds");

/// Returns the time in milliseconds and the action of each injection.
fn injections(history: &History) -> Vec<(u64, Action)> {
    let invoked = history.events.iter().filter(|event| event.kind == Kind::Invoke);
    let injections = invoked.filter_map(|event| match &event.body {
        Body::Fault(step) => Some((event.time.0 / 1_000_000, step.action.clone())),
        _ => None,
    });
    injections.collect()
}

#[test]
fn a_run_without_rounds_stays_valid_and_replays_its_faults() {
    let bench = Bench::new();
    std::os::unix::fs::symlink(OLD_RUN, bench.dir.path().join("old")).unwrap();
    let checked = json(&bench.run("check old --json").exits(0));
    let folder = Path::new(OLD_RUN).canonicalize().unwrap();
    assert!(checked["replay"].as_str().unwrap().contains(folder.to_str().unwrap()));
    let recorded = injections(&run_store::read_history(&folder).unwrap());
    for path in ["old", "old/plan.toml"] {
        bench.run(&format!("run {path}")).exits(0);
        assert_eq!(injections(&bench.history("sim-valid")), recorded);
    }
    assert!(
        !bench
            .run("run old --seed 2 --dry-run")
            .exits(0)
            .err
            .contains("recorded")
    );
}

/// Stores a run, and changes its plan so that the seed draws other faults than the recorded ones.
fn store_old_run(bench: &Bench, flags: &str) -> History {
    bench.run(&format!("run --env sim --every 2s --name old {flags}"));
    let folder = bench.latest("old");
    let mut history = bench.history("old");
    history.header.harness = None;
    history.header.plan.faults.every = splitbrain_core::Nanos::secs(600);
    let lines = history
        .events
        .iter()
        .map(|event| serde_json::to_string(event).unwrap() + "\n");
    let text = serde_json::to_string(&history.header).unwrap() + "\n" + &lines.collect::<String>();
    std::fs::write(folder.join(run_store::HISTORY_FILE), text).unwrap();
    std::fs::write(folder.join("plan.toml"), toml::to_string(&history.header.plan).unwrap()).unwrap();
    for file in ["schedule.toml", run_store::COMPRESSED_HISTORY_FILE] {
        std::fs::remove_file(folder.join(file)).unwrap();
    }
    history
}

#[test]
fn recorded_faults_of_each_kind_get_the_same_actions() {
    let bench = Bench::new();
    for faults in ["partition", "kill,pause,packet,clock,disk"] {
        let old = store_old_run(&bench, &format!("--faults {faults} --seed 1 --rate 1"));
        bench.run("run store/old/latest --name again");
        assert!(injections(&old).len() > 10);
        assert_eq!(injections(&bench.history("again")), injections(&old));
    }
}

#[test]
fn replay_and_shrink_reproduce_the_violation() {
    let bench = Bench::new();
    let flags = "--mutant stale-leader --faults partition --targets leader --shapes isolate-one";
    store_old_run(&bench, &format!("{flags} --nodes 3 --time-limit 10s --seed 1"));
    bench.run("check store/old/latest").exits(1);
    bench.run("run store/old/latest/plan.toml --store new").exits(1);
    let shrunk = json(
        &bench
            .run("shrink store/old/latest --store new --runs 20 --json")
            .exits(0),
    );
    assert_eq!(shrunk["severity"], "violation");
}
