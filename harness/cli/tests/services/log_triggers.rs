//! Tests of the triggers and targets that depend on the logs of real servers.
use crate::common::Bench;
use splitbrain_core::{Body, Event, FaultKind, Kind, Name};
use std::collections::BTreeMap;

fn run_script(system: &str, script: &str) -> Vec<Event> {
    let bench = Bench::new();
    let plan = format!("system = '{system}'\nenvironment = 'local'\ntime-limit = '16s'\nscript = [{script}]");
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 7").exits(0);
    bench.history(system).events
}

/// Returns the target of a fault, and the host of the last earlier log line that satisfies the condition `name`.
fn target_and_logger(events: &[Event], kind: FaultKind, name: &str) -> (Name, Name) {
    let mut logger = None;
    for event in events {
        match &event.body {
            Body::Logged { host, when, .. } if when.to_string() == name => logger = Some(*host),
            Body::Fault(step) if step.kind == kind && event.kind == Kind::Invoke => {
                return (step.targets[0], logger.expect("a line was logged"));
            }
            _ => {}
        }
    }
    panic!("no fault of the kind {kind:?} was injected")
}

fn check_election_of_servers(system: &str) {
    let script = "{ at = '1s', lasting = '14s', fault = 'kill', target = 'raft-leader' },\
                  { at = '1s', when = 'server-elected', lasting = '1s', fault = 'packet', target = 'follower' }";
    let events = run_script(system, script);
    let (killed, first_leader) = target_and_logger(&events, FaultKind::Kill, "server-elected");
    let (follower, second_leader) = target_and_logger(&events, FaultKind::Packet, "server-elected");
    assert!(killed == first_leader && second_leader != first_leader && follower != second_leader);
}

#[test]
fn faults_follow_the_election_of_the_servers() {
    check_election_of_servers("etcd-election");
    check_election_of_servers("zk-sequential");
}

#[test]
#[ignore = "nightly: needs Consul"]
fn faults_follow_the_election_of_consul() {
    check_election_of_servers("consul-lock-go");
}

#[test]
fn a_fault_hits_the_server_of_the_leader() {
    let script = "{ at = '2s', lasting = '1s', fault = 'pause', target = 'server-of-leader' }";
    let (target, raft_leader) =
        target_and_logger(&run_script("etcd-election", script), FaultKind::Pause, "session-moved");
    assert_eq!(target, raft_leader);

    let events = run_script("zk-sequential", script);
    let (target, _) = target_and_logger(&events, FaultKind::Pause, "session-moved");
    let mut leader = None;
    let mut lines = BTreeMap::new();
    for event in events.iter().take_while(|event| !matches!(event.body, Body::Fault(_))) {
        match &event.body {
            Body::Elected { host, .. } => leader = Some(*host),
            Body::Logged { host, line, .. } => drop(lines.insert(*host, line)),
            _ => {}
        }
    }
    assert_eq!(*lines[&leader.unwrap()], format!("the session is at server {target}"));
}

#[test]
fn faults_follow_votes_and_other_log_lines() {
    let script = "{ at = '1s', lasting = '14s', fault = 'kill', target = 'leader' },\
                  { at = '1s', when = 'vote', lasting = '100ms', fault = 'pause', target = 'voter' },\
                  { at = '1s', when = 'log:became l.ader', lasting = '1s', fault = 'packet', target = 'event-host' }";
    let events = run_script("etcd", script);
    // The lines of two hosts can arrive in any order, so the numbers of the faults are not fixed.
    for (kind, name) in [(FaultKind::Pause, "vote"), (FaultKind::Packet, "log:became l.ader")] {
        let (target, logger) = target_and_logger(&events, kind, name);
        assert_eq!(target, logger);
    }
}

#[test]
fn unknown_events_and_invalid_expressions_are_refused() {
    for (system, keys, message) in [
        ("etcd", "when = 'log:('", "invalid regular expression"),
        ("zookeeper", "when = 'vote'", "which zookeeper does not report"),
        (
            "redis-lock",
            "target = 'raft-leader'",
            "target raft-leader needs the event server-elected",
        ),
    ] {
        let bench = Bench::new();
        let entry = format!("{{ {keys}, lasting = '1s', fault = 'kill' }}");
        let plan = format!("system = '{system}'\nenvironment = 'local'\nscript = [{entry}]");
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        let error = bench.run("run plan.toml").exits(2).err;
        assert!(error.contains(message), "{keys}: {error}");
    }
}
