//! Tests of `check --follow` and `run --stop-on`, which detect violations while a run is still active.
use crate::common::{Bench, Ran};
use splitbrain_core::event::{Body, Kind, RunPhase};
use splitbrain_core::history::Reader;
use splitbrain_elections::Judge;
use splitbrain_runner::run_store::{self, COMPRESSED_HISTORY_FILE, HISTORY_FILE};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};

/// Arguments that run a Raft implementation with a planted bug. The Raft members grant votes without comparing logs,
/// so committed entries can be lost.
const MUTANT: &str = "run --env sim --mutant ignore-log --time-limit 60s --seed 9";

/// Returns the lines of the latest history, and the number of lines up to the first violation.
fn recorded(bench: &Bench) -> (Vec<String>, usize) {
    let mut text = String::new();
    let file = bench.latest("raft").join(COMPRESSED_HISTORY_FILE);
    run_store::open_decompressed(&file)
        .unwrap()
        .read_to_string(&mut text)
        .unwrap();
    let mut reader = Reader::new(text.as_bytes()).unwrap();
    let mut judge = Judge::new(reader.header.clone());
    let proof = std::iter::from_fn(|| reader.next_event().unwrap()).position(|event| {
        judge.process_event(&event);
        !judge.take_new_violations().is_empty()
    });
    let lines = text.split_inclusive('\n').map(str::to_string).collect();
    (lines, proof.expect("the mutant is caught") + 2)
}

#[test]
fn a_violation_is_reported_before_the_next_event_is_recorded() {
    let bench = Bench::new();
    bench.run(MUTANT).exits(1);
    let (lines, proven) = recorded(&bench);
    let run = tempfile::tempdir().unwrap();
    let mut history = std::fs::File::create(run.path().join(HISTORY_FILE)).unwrap();
    history.lock().unwrap();
    history.write_all(lines[..proven].concat().as_bytes()).unwrap();

    let line = format!("check --follow -v {}", run.path().display());
    let mut child = bench.command(&line).spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let deferred = output.next().unwrap();
    assert!(
        deferred.contains("coverage, ") && !deferred.contains("applied-agreement"),
        "{deferred}"
    );
    let violation = output.next().unwrap();
    assert!(
        violation.starts_with("violation of applied-agreement at "),
        "{violation}"
    );

    history.write_all(lines[proven..].concat().as_bytes()).unwrap();
    drop(history);
    let rest: Vec<String> = output.collect();
    assert!(rest.iter().any(|line| line.contains("final-agreement")), "{rest:#?}");
    assert_eq!(child.wait().unwrap().code(), Some(1));
}

#[test]
fn a_run_can_stop_at_the_first_violation() {
    let bench = Bench::new();
    let ran: Ran = bench.run(&format!("{MUTANT} --stop-on violation")).exits(1);
    assert!(ran.out.contains("applied-agreement"), "{}", ran.out);
    let history = bench.history("raft");
    assert!(history.is_complete());
    let mut open = BTreeSet::new();
    let mut phases = Vec::new();
    let mut aborted = Vec::new();
    for event in &history.events {
        match &event.body {
            Body::Fault(step) if event.kind == Kind::Ok => drop(open.insert(step.fault)),
            Body::Heal(step) if event.kind == Kind::Ok => drop(open.remove(&step.fault)),
            Body::Phase { phase } => phases.push(*phase),
            Body::Aborted { why, .. } => aborted.push(why.clone()),
            _ => {}
        }
    }
    assert!(open.is_empty(), "not healed: {open:?}");
    assert_eq!(
        phases,
        [RunPhase::Setup, RunPhase::Faults, RunPhase::Heal, RunPhase::End]
    );
    assert!(aborted[0].starts_with("violation of applied-agreement"), "{aborted:?}");
}
