//! Tests of scripts with episodes, in the simulator.
use crate::common::Bench;
use splitbrain_core::event::{RunPhase, TargetMatch};
use splitbrain_core::{Body, Event, Kind, Nanos};

const KILL_ALL: &str = "at = '100ms', lasting = '1s', fault = 'kill', target = 'all'";
const PAUSE_LEADER: &str = "at = '100ms', lasting = '2s', fault = 'pause', target = 'leader'";

fn write_plan(bench: &Bench, settings: &str, script: &[(u32, &str)]) {
    let entries: Vec<_> = script
        .iter()
        .map(|(n, keys)| format!("{{ episode = {n}, {keys} }}"))
        .collect();
    let head = "system = 'raft'\nenvironment = 'sim'\ntime-limit = '5m'\nseed = 1";
    let plan = format!("{head}\n{settings}\nscript = [{}]", entries.join(", "));
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
}

/// Returns the events that structure a run, each as a word.
fn outline(events: &[Event]) -> Vec<(String, Nanos)> {
    let word = |event: &Event| match &event.body {
        Body::Episode { number } => Some(format!("episode {number}")),
        Body::Fault(step) if event.kind == Kind::Ok => Some(step.kind.name().to_string()),
        Body::Heal(_) if event.kind == Kind::Ok => Some("healed".to_string()),
        Body::Elected { .. } => Some("elected".to_string()),
        Body::Aim { hit, .. } if *hit == TargetMatch::Missed => Some("missed".to_string()),
        Body::Phase { phase } if *phase == RunPhase::Heal => Some("end".to_string()),
        _ => None,
    };
    events
        .iter()
        .filter_map(|event| Some((word(event)?, event.time)))
        .collect()
}

fn words(outline: &[(String, Nanos)]) -> String {
    outline
        .iter()
        .map(|(word, _)| word.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn an_episode_waits_for_the_recovery_and_the_last_one_ends_the_faults() {
    let bench = Bench::new();
    write_plan(&bench, "", &[(2, PAUSE_LEADER), (1, KILL_ALL)]);
    bench.run("run plan.toml").exits(0);
    let outline = outline(&bench.history("raft").events);
    assert_eq!(
        words(&outline),
        "elected, episode 1, kill, healed, elected, episode 2, pause, elected, healed, end"
    );
    let begun = outline[5].1;
    let paused = outline[6].1;
    assert!((Nanos::millis(100)..Nanos::millis(200)).contains(&(paused - begun)));
    assert!(outline[9].1 < Nanos::secs(10), "{outline:?}");

    let first = bench.history("raft");
    let schedule = bench.latest("raft").join("schedule.toml");
    bench.run(&format!("run {}", schedule.display())).exits(0);
    assert!(first.events == bench.history("raft").events, "the replay differs");
}

#[test]
fn an_event_starts_only_a_fault_of_the_current_episode() {
    let bench = Bench::new();
    let after_restart = "when = 'restarted', lasting = '1s', fault = 'partition'";
    write_plan(&bench, "", &[(1, after_restart), (2, KILL_ALL)]);
    bench.run("run plan.toml").exits(3);
    assert_eq!(
        words(&outline(&bench.history("raft").events)),
        "elected, episode 1, missed, episode 2, kill, healed, elected, end"
    );
}

#[test]
fn no_episode_begins_on_a_system_that_has_not_recovered() {
    let bench = Bench::new();
    write_plan(&bench, "mutant = 'fail-restart'", &[(1, KILL_ALL), (2, PAUSE_LEADER)]);
    let ran = bench.run("run plan.toml").exits(1);
    let outline = outline(&bench.history("raft").events);
    assert_eq!(words(&outline), "elected, episode 1, kill, healed, end", "{}", ran.out);
    assert!(outline[4].1 < Nanos::secs(60), "{outline:?}");
}

#[test]
fn episodes_do_not_mix_with_other_faults() {
    let bench = Bench::new();
    write_plan(&bench, "", &[(1, KILL_ALL)]);
    let ran = bench.run("run plan.toml --faults pause").exits(2);
    assert!(
        ran.err.contains("give each script entry the key `episode`"),
        "{}",
        ran.err
    );
    let ran = bench.run("search plan.toml").exits(2);
    assert!(ran.err.contains("or use `run --repeat`"), "{}", ran.err);
}
