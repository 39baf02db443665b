//! Tests of triggers, stored schedules, `search`, `shrink`, `mutants` and repeated runs in the simulator.
use crate::common::{self, Bench, faults, verdict};
use serde_json::Value;
use splitbrain_core::event::{RunPhase, TargetMatch};
use splitbrain_core::{Body, Event, FaultKind, Kind, Name, Nanos};
use splitbrain_runner::run_store::read_history;
use std::io::{BufRead, BufReader};
use std::path::Path;

fn json(bench: &Bench, line: &str, code: i32) -> Value {
    serde_json::from_str(&bench.run(&format!("{line} --json")).exits(code).out).unwrap()
}

fn write_plan(bench: &Bench, system: &str, script: &str) {
    let plan = format!("system = '{system}'\nenvironment = 'sim'\ntime-limit = '8s'\nseed = 1\nscript = [{script}]");
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
}

/// Runs a script, and returns the events of the faults phase.
fn run_script(system: &str, script: &str) -> Vec<Event> {
    let bench = Bench::new();
    write_plan(&bench, system, script);
    bench.run("run plan.toml").exits(0);
    let is_start = |event: &Event| {
        event.body
            == Body::Phase {
                phase: RunPhase::Faults,
            }
    };
    bench
        .history(system)
        .events
        .into_iter()
        .skip_while(|event| !is_start(event))
        .collect()
}

/// Returns the time and the targets of the injection of a fault.
fn injection(events: &[Event], fault: u32) -> (Nanos, Vec<Name>) {
    let found = events.iter().find_map(|event| match &event.body {
        Body::Fault(step) if step.fault == fault => Some((event.time, step.targets.clone())),
        _ => None,
    });
    found.expect("the fault was injected")
}

const KILL_LEADER: &str = "{ at = '1s', lasting = '2s', fault = 'kill', target = 'leader' }";
const PAUSE_LEADER: &str = "{ at = '1s', lasting = '2s', fault = 'pause', target = 'leader' }";
const CUT_LEADER: &str = "{ at = '1s', lasting = '2s', fault = 'partition', target = 'leader' }";

#[test]
fn a_fault_starts_after_its_event() {
    type Select = fn(&Event) -> Option<Name>;
    let healed: Select = |event| match &event.body {
        Body::Heal(step) if event.kind == Kind::Ok => Some(step.targets[0]),
        _ => None,
    };
    macro_rules! host_of {
        ($variant:ident, $field:ident) => {
            |event| {
                if let Body::$variant { $field, .. } = event.body {
                    Some($field)
                } else {
                    None
                }
            }
        };
    }
    let cases: [(&str, &str, &str, usize, Select); 10] = [
        (
            "raft",
            KILL_LEADER,
            "when = 'server-elected', target = 'raft-leader'",
            1,
            host_of!(Elected, host),
        ),
        (
            "raft",
            KILL_LEADER,
            "when = 'elected', target = 'leader'",
            1,
            host_of!(Elected, host),
        ),
        (
            "raft",
            CUT_LEADER,
            "when = 'deposed', target = 'old-leader'",
            1,
            host_of!(Deposed, host),
        ),
        (
            "raft",
            KILL_LEADER,
            "when = 'vote', nth = 2, target = 'event-host'",
            2,
            host_of!(Voted, host),
        ),
        (
            "multi-paxos",
            KILL_LEADER,
            "when = 'vote', target = 'event-host'",
            1,
            host_of!(Voted, host),
        ),
        (
            "raft",
            KILL_LEADER,
            "when = 'stored', nth = 40, target = 'event-host'",
            40,
            host_of!(Stored, by),
        ),
        (
            "lease-server",
            KILL_LEADER,
            "when = 'renewed', nth = 9, target = 'event-host'",
            9,
            host_of!(Renewed, host),
        ),
        (
            "raft",
            KILL_LEADER,
            "when = 'restarted', target = 'old-leader'",
            1,
            host_of!(Started, host),
        ),
        (
            "raft",
            PAUSE_LEADER,
            "when = 'resumed', of = 'old-leader', target = 'event-host'",
            1,
            healed,
        ),
        (
            "raft",
            CUT_LEADER,
            "when = 'reconnected', target = 'event-host'",
            1,
            healed,
        ),
    ];
    for (system, first, keys, nth, select) in cases {
        let second = format!("{{ {keys}, delay = '30ms', lasting = '100ms', fault = 'pause' }}");
        let events = run_script(system, &format!("{first}, {second}"));
        let mut matching = events.iter().filter_map(|event| Some((event.time, select(event)?)));
        let (time, host) = matching.nth(nth - 1).unwrap();
        assert_eq!(injection(&events, 2), (time + Nanos::millis(30), vec![host]), "{keys}");
    }
}

#[test]
fn a_trigger_ignores_earlier_events_and_other_hosts() {
    let script = "{ at = '2s', when = 'stored', lasting = '10ms', fault = 'pause', hosts = ['n2', 'n4'] }, \
                  { when = 'stored', of = 'non-leader', lasting = '10ms', fault = 'pause' }";
    let events = run_script("raft", script);
    let is_write = |event: &&Event| matches!(event.body, Body::Stored { .. });
    let write = events
        .iter()
        .filter(is_write)
        .find(|event| event.time >= events[0].time + Nanos::secs(2));
    assert_eq!(
        injection(&events, 1),
        (write.unwrap().time, ["n2", "n4"].map(|n| n.parse().unwrap()).into())
    );
    let is_missed = |event: &Event| {
        matches!(
            event.body,
            Body::Aim {
                fault: 2,
                hit: TargetMatch::Missed,
                ..
            }
        )
    };
    assert!(events.iter().any(is_missed));
}

#[test]
fn impossible_entries_are_refused() {
    for (system, keys, message) in [
        (
            "bully",
            "when = 'vote'",
            "needs the event vote, which bully does not report",
        ),
        ("bully", "target = 'voter'", "needs the event vote"),
        ("raft", "when = 'renewed'", "use one of elected, deposed, vote, stored"),
        ("raft", "when = 'log:x'", "simulated processes write no logs"),
        ("raft", "when = 'often'", "job-repeated, log:REGEX"),
        ("raft", "upgrade = true", "set --upgrade-to"),
        ("raft", "delay = '1s'", "`delay` needs the key `when`"),
        (
            "raft",
            "target = 'event-host'",
            "target event-host needs the key `when`",
        ),
        ("raft", "when = 'vote', nth = 0", "nonzero"),
        ("raft", "when = 'vote', of = 'host:n9'", "selects no host"),
        ("raft", "when = 'vote', of = 'all'", "invalid of = all"),
        (
            "raft",
            "target = 'leader', hosts = ['n1']",
            "`hosts` needs the target one",
        ),
        ("raft", "hosts = ['n1', 'n1']", "hosts contains n1 twice"),
        ("raft", "or-any-host = true", "needs the target leader"),
    ] {
        let bench = Bench::new();
        write_plan(&bench, system, &format!("{{ {keys}, lasting = '1s', fault = 'kill' }}"));
        let error = bench.run("run plan.toml").exits(2).err;
        assert!(error.contains(message), "{keys}: {error}");
    }
}

/// Checks that the schedule of a run gives the same events.
fn check_replay(run: &Path) {
    let bench = Bench::new();
    let outcome = bench.run(&format!("run {}/schedule.toml --name replay", run.display()));
    let original = read_history(run).unwrap_or_else(|e| panic!("{e}"));
    let replay = bench.history("replay");
    assert!(
        faults(&original) > 0 && replay.header.plan.faults.kinds.is_empty(),
        "{}",
        outcome.out
    );
    // A missing parameter would change when shrinking removes an earlier fault.
    for fault in &replay.header.plan.script {
        let is_complete = match fault.fault {
            FaultKind::Packet => fault.packets.is_some(),
            FaultKind::Clock => fault.clock.is_some(),
            FaultKind::Disk => fault.disk.is_some() || fault.unsynced.is_some(),
            _ => true,
        };
        assert!(is_complete, "{fault:?}");
    }
    assert!(original.events == replay.events, "{}", outcome.out);
}

#[test]
fn a_schedule_repeats_its_run() {
    let all = "--faults partition,kill,pause,packet,clock,disk";
    let variants = [
        ",membership --every 300ms",
        " --system lease-server --stonith",
        " --targets voter,old-leader,leader,follower --every 1s",
    ];
    for (flags, seed) in variants.iter().cycle().zip(1..=9) {
        let bench = Bench::new();
        bench.run(&format!("run --env sim --name test {all}{flags} --seed {seed}"));
        check_replay(&bench.latest("test"));
    }
}

#[test]
fn search_finds_and_shrinks_a_bug() {
    let bench = Bench::new();
    let outcome = json(
        &bench,
        "search --mutant ignore-log --first=applied-agreement --seed 1",
        1,
    );
    let findings = outcome["findings"].as_array().unwrap();
    let finding = findings
        .iter()
        .find(|finding| finding["checker"] == "applied-agreement")
        .unwrap();
    assert_eq!(finding["first_run"], outcome["runs"]);
    check_replay(Path::new(finding["run"].as_str().unwrap()));
    let minimal = &finding["minimal"];
    let kept = minimal["faults"].as_array().unwrap().len();
    assert!(
        (1..=3).contains(&kept) && minimal["faults_before"].as_u64() > Some(10),
        "{minimal:#}"
    );
    let fresh = Bench::new();
    let replay = json(&fresh, &format!("run {}", minimal["file"].as_str().unwrap()), 1);
    assert_eq!(
        verdict(&replay, "applied-agreement")["anomalies"][0]["title"],
        minimal["title"]
    );
    assert_eq!(faults(&fresh.history("raft")), kept);
    let report = std::fs::read_to_string(minimal["report"].as_str().unwrap()).unwrap();
    assert!(!report.contains(".run-") && bench.run("list runs").exits(0).out.contains("invalid"));
}

#[test]
fn search_folds_what_follows_and_shrinks_only_the_cause() {
    let bench = Bench::new();
    let line = "search --mutant resume-term --first --no-corpus --seed 1";
    let outcome = json(&bench, line, 1);
    let of = |checker: &str| {
        let mut findings = outcome["findings"].as_array().unwrap().iter();
        findings.find(|finding| finding["checker"] == checker).expect(checker)
    };
    let cause = of("reign-per-epoch");
    let effect = of("token-per-reign");
    assert!(cause["follows"].is_null() && effect["minimal"].is_null());
    assert_eq!(effect["follows"]["checker"], "reign-per-epoch");
    assert!(outcome["total_seconds"].as_f64() > outcome["seconds"].as_f64());
    let suggests_shrinking = |report: &Path| std::fs::read_to_string(report).unwrap().contains("splitbrain shrink");
    assert!(suggests_shrinking(
        &Path::new(cause["run"].as_str().unwrap()).join("report.html")
    ));
    assert!(!suggests_shrinking(
        cause["minimal"]["report"].as_str().unwrap().as_ref()
    ));

    for (flag, has_details) in [("", false), ("-v", true)] {
        let out = bench.run(&format!("{line} {flag}")).exits(1).out;
        assert!(
            out.contains("1 kind of violation") && out.contains(" s with shrinking"),
            "{out}"
        );
        assert_eq!(out.matches("minimal schedule: ").count(), 1, "{out}");
        assert_eq!(
            ["smallest margin", "just elected"].map(|part| out.contains(part)),
            [has_details; 2]
        );
    }
}

#[test]
fn shrink_keeps_only_the_cause() {
    let bench = Bench::new();
    let noise = "{ at = '0s', lasting = '7s', fault = 'packet', target = 'host:n1', packets = { delay = '2ms' } }, \
                 { at = '1s', lasting = '100ms', fault = 'pause' }";
    write_plan(
        &bench,
        "raft",
        &format!("{noise}, {{ at = '5s', lasting = '2s', fault = 'kill', target = 'all' }}"),
    );
    bench.run("run plan.toml").exits(0);
    assert!(
        bench
            .run("shrink store/raft/latest")
            .exits(2)
            .err
            .contains("shows no anomaly")
    );
    bench.run("run plan.toml --mutant fail-restart").exits(1);
    let run = bench.latest("raft").display().to_string();
    assert!(
        bench
            .run(&format!("shrink {run} --checker step-down"))
            .exits(2)
            .err
            .contains("no anomaly of step-down")
    );
    for path in [run.clone(), format!("{run}/schedule.toml")] {
        let minimal = json(&bench, &format!("shrink {path} --checker restart"), 0);
        let [fault] = minimal["faults"].as_array().unwrap().as_slice() else {
            panic!("{minimal:#}")
        };
        assert!(fault["description"].as_str().unwrap().contains("kill"), "{minimal:#}");
        assert_eq!(
            (&minimal["time_limit"], &fault["without"]["hits"]),
            (&"1s".into(), &0.into())
        );
        assert_eq!(minimal["rate"]["hits"], minimal["rate"]["runs"]);
    }
}

#[test]
fn a_seed_gives_the_same_search_and_a_corpus_continues_it() {
    let search = "search --runs 40 --time-limit 5s --no-shrink --seed 2";
    let summary = |bench: &Bench, flags: &str| {
        let outcome = json(bench, &format!("{search} {flags}"), 0);
        ["runs", "events", "coverage", "margins"].map(|key| outcome[key].clone())
    };
    let first = Bench::new();
    let second = Bench::new();
    let result = summary(&first, "--jobs 1");
    assert_eq!(result, summary(&second, "--jobs 3"));
    assert!(
        ["voting", "just-elected", "idle"]
            .iter()
            .all(|phase| result[2]["kill"][phase].as_u64() > Some(0))
    );
    assert_eq!(result, summary(&first, "--no-corpus"));
    assert_ne!(result, summary(&first, ""));
    let corpus = std::fs::read_dir(first.store().join("corpus"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    std::fs::write(corpus, "{").unwrap();
    assert!(first.run(search).exits(2).err.contains("invalid corpus"));
}

#[test]
fn an_interrupted_search_prints_its_result() {
    let bench = Bench::new();
    let mut child = bench.command("search --time 1h --seed 1").spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("hazard")));
    // SAFETY: the child has not been reaped, so the pid belongs to it.
    unsafe { libc::kill(child.id() as i32, libc::SIGINT) };
    let ran = common::Ran::of(child.wait_with_output().unwrap()).exits(130);
    assert!(ran.out.contains("shrink: splitbrain shrink") && bench.store().join("corpus").is_dir());
}

#[test]
fn repeated_runs_bound_the_failure_rate_or_stop() {
    let bench = Bench::new();
    let out = bench
        .run("run --env sim --faults none --time-limit 1s --repeat 43")
        .exits(0)
        .out;
    assert!(
        out.contains("43 clean runs: failure rate below 6.7 %") && !bench.store().exists(),
        "{out}"
    );
    let outcome = json(
        &bench,
        "run --env sim --mutant ignore-log --time-limit 60s --seed 1 --until-fail 500",
        1,
    );
    assert!(outcome["runs"].as_u64() < Some(500) && outcome["failure_rate_below"].is_null());
    assert_eq!(bench.verdicts("raft")["validity"], "invalid");
    // Runs without a verdict prove nothing.
    let out = bench
        .run("run --env sim --time-limit 1s --every 1h --repeat 3")
        .exits(3)
        .out;
    assert!(!out.contains("clean runs"), "{out}");
}

#[test]
fn runs_and_matrices_count_the_faults_in_each_election_phase() {
    let bench = Bench::new();
    let second = "{ when = 'elected', lasting = '100ms', fault = 'pause', target = 'leader' }";
    write_plan(&bench, "raft", &format!("{KILL_LEADER}, {second}"));
    let expected = serde_json::json!({"kill": {"idle": 1}, "pause": {"just-elected": 1}});
    assert_eq!(json(&bench, "run plan.toml", 0)["coverage"], expected);
    assert!(
        bench
            .run("check store/raft/latest --coverage")
            .exits(0)
            .out
            .contains("just elected")
    );

    let matrix = json(
        &bench,
        "matrix --env sim --systems raft --faults kill --seeds 3 --seed 1",
        0,
    );
    let sum = |values: Vec<&Value>| values.into_iter().filter_map(Value::as_u64).sum::<u64>();
    let injected = matrix["cells"].as_array().unwrap().iter().map(|cell| &cell["injected"]);
    let counted = sum(matrix["coverage"]["kill"].as_object().unwrap().values().collect());
    assert_eq!(counted, sum(injected.collect()));
}

#[test]
fn a_search_reports_its_margins() {
    let outcome = json(&Bench::new(), "search --runs 4 --no-shrink --seed 1", 0);
    let margin = |name: &str| outcome["margins"][name].as_i64().unwrap();
    // An election takes at least the timeout of 300 ms, and its bound is 5 s.
    assert!((1..4700).contains(&margin("leaderless")) && margin("epoch-gap") != 0);
    assert!(outcome["simulated_events"].as_u64() > outcome["events"].as_u64());
}

#[test]
fn a_targeted_run_has_triggers_and_can_be_replayed() {
    let bench = Bench::new();
    let outcome = json(&bench, "run --env sim --targeted --seed 1", 0);
    let first = bench.history("raft");
    let is_triggered = |fault: &splitbrain_core::script::ScheduledFault| fault.when.is_some();
    assert!(first.header.plan.script.iter().any(is_triggered) && first.header.plan.faults.kinds.is_empty());
    let replay = outcome["replay"].as_str().unwrap().trim_start_matches("splitbrain ");
    bench.run(replay).exits(0);
    assert!(bench.history("raft").events == first.events);
}

#[test]
fn a_long_search_does_not_depend_on_the_number_of_jobs() {
    let [one, three] = [1, 3].map(|jobs| {
        let line = format!("search --time-limit 2s --runs 1700 --no-shrink --seed 1 --jobs {jobs}");
        json(&Bench::new(), &line, 0)
    });
    assert_eq!(one["runs"], 1700);
    assert_eq!(one["events"].as_u64().unwrap(), three["events"]);
}
