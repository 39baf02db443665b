//! Tests the simulator with Raft and with Raft mutants, and checks that runs are deterministic.
use crate::common::all_faults::SABOTAGES;
use crate::common::{Bench, count, elections, faults, history_bytes, verdict};
use splitbrain_core::event::{Body, Kind};
use std::process::Child;

/// Runs the command `line` with each seed, two runs at a time. `judge` receives the result of each run. If `judge`
/// returns `false`, no more runs are started.
fn each_seed(seeds: std::ops::Range<u64>, line: &str, mut judge: impl FnMut(u64, &Bench, i32) -> bool) {
    let start = |seed: u64| -> (u64, Bench, Child) {
        let bench = Bench::new();
        let child = bench
            .command(&format!("{line} --seed {seed} --json"))
            .stdout(std::process::Stdio::null())
            .spawn();
        (seed, bench, child.unwrap())
    };
    let mut running = std::collections::VecDeque::new();
    let mut go_on = true;
    for seed in seeds {
        if !go_on {
            break;
        }
        running.push_back(start(seed));
        if running.len() == 2 {
            let (seed, bench, child) = running.pop_front().unwrap();
            go_on = judge(seed, &bench, child.wait_with_output().unwrap().status.code().unwrap());
        }
    }
    for (seed, bench, child) in running {
        let code = child.wait_with_output().unwrap().status.code().unwrap();
        if go_on {
            go_on = judge(seed, &bench, code);
        }
    }
}

#[test]
fn correct_raft_has_no_violation() {
    let mut runs = 0;
    each_seed(
        0..40,
        "run --env sim --time-limit 60s --faults partition,kill,pause,packet,clock,disk",
        |seed, bench, code| {
            let history = bench.history("raft");
            assert_eq!(code, 0, "seed {seed}: {:#}", bench.verdicts("raft"));
            assert!(
                elections(&history) >= 2 && faults(&history) >= 5,
                "seed {seed} saw too little"
            );
            runs += 1;
            true
        },
    );
    assert_eq!(runs, 40);
}

/// A long run has more than 100 pending writes, which is too many for the linearizability check during the run. The
/// linearizability check after the run must still return a verdict.
#[test]
fn long_register_run_is_judged() {
    let bench = Bench::new();
    bench
        .run("run --env sim --workload register --faults partition,kill,pause --time-limit 20m --seed 3 --json")
        .exits(0);
    assert_eq!(verdict(&bench.verdicts("raft"), "linearizable")["validity"], "valid");
}

/// Runs the command `line` with up to 40 seeds, until `checker` reports a violation. Panics if all 40 runs end without
/// a violation.
fn caught(mutant: &str, line: &str, name: &str, checker: &str) {
    let mut found = None;
    each_seed(0..40, line, |seed, bench, code| {
        let outcome = bench.verdicts(name);
        if verdict(&outcome, checker)["validity"] == "invalid" {
            assert_eq!(code, 1, "a broken promise is exit 1");
            let anomaly = &verdict(&outcome, checker)["anomalies"][0];
            let history = bench.history(name);
            let evidence = anomaly["evidence"].as_array().unwrap();
            assert!(evidence.len() >= 2, "a contradiction needs two events: {anomaly:#}");
            for index in evidence {
                assert!(history.events.len() as u64 > index.as_u64().unwrap());
            }
            found = Some(seed);
        }
        found.is_none()
    });
    let seed = found.unwrap_or_else(|| panic!("{checker} did not catch {mutant} within 40 seeds"));
    println!("{mutant}: caught by {checker} at seed {seed}");
}

#[test]
fn forget_vote_is_caught() {
    let plan = concat!(env!("CARGO_MANIFEST_DIR"), "/../../nemesis/plans/forget-vote.toml");
    caught("forget-vote", &format!("run {plan}"), "forget-vote", "leader-per-epoch");
}

#[test]
fn ignore_log_is_caught() {
    caught(
        "ignore-log",
        "run --env sim --time-limit 60s --mutant ignore-log",
        "raft",
        "applied-agreement",
    );
}

#[test]
fn stale_leader_is_caught() {
    caught(
        "stale-leader",
        "run --env sim --time-limit 60s --mutant stale-leader",
        "raft",
        "final-agreement",
    );
}

#[test]
fn disk_fault_without_a_write_has_no_effect() {
    let bench = Bench::new();
    let plan = "system = 'raft'\nenvironment = 'sim'\n[[script]]\nat = '2s'\nlasting = '1s'\nfault = 'disk'\n\
                disk = { full = true }";
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 1").exits(0);
    // The workload `sequence` does not append to the Raft log.
    bench.run("run plan.toml --seed 1 --workload sequence").exits(3);
}

#[test]
fn seed_determines_the_history() {
    let line = "run --env sim --time-limit 20s --faults partition,kill,pause,packet,clock,disk --seed 7";
    let bytes = |line: &str| {
        let bench = Bench::new();
        bench.run(line).exits(0);
        history_bytes(&bench.latest("raft"))
    };
    let first = bytes(line);
    assert!(
        first == bytes(line),
        "two processes with one seed wrote different histories"
    );
    assert!(
        first != bytes(&line.replace("--seed 7", "--seed 8")),
        "the seed decides nothing"
    );
}

#[test]
fn skipped_fault_fails_the_run() {
    for (sabotage, fault) in SABOTAGES {
        let bench = Bench::new();
        let line = format!("run --env sim --time-limit 20s --faults {fault} --seed 7 --sabotage {sabotage}");
        let ran = bench.run(&line).exits(4);
        assert!(ran.err.contains("failed to inject"), "{}", ran.err);
        let failed = count(&bench.history("raft").events, |e| {
            matches!(e.body, Body::Fault(_)) && e.kind == Kind::Fail
        });
        assert!(failed > 0, "the history must say that the fault did not act");
    }
}

#[test]
fn fenced_storage_rejects_stale_writes() {
    let line = "run --env sim --time-limit 60s --faults partition,pause --targets leader --rate 100 \
                -o check-quorum=false --seed 11";
    let unfenced = Bench::new();
    unfenced.run(&format!("{line} --unfenced"));
    let outcome = unfenced.verdicts("raft");
    let damage = verdict(&outcome, "no-damage");
    assert!(
        damage["total"].as_u64().unwrap() > 0,
        "an old leader's writes must show as damage: {damage:#}"
    );
    let fenced = Bench::new();
    fenced.run(line);
    let history = fenced.history("raft");
    assert!(
        count(&history.events, |e| matches!(e.body, Body::Rejected { .. })) > 0,
        "fencing must refuse some"
    );
    assert_eq!(verdict(&fenced.verdicts("raft"), "no-damage")["total"], 0);
}

#[test]
fn messages_are_drawn_only_for_a_run_that_can_be_repeated() {
    let bench = Bench::new();
    let plan = "system = 'raft'\nenvironment = 'sim'\nnodes = 3\ntime-limit = '9s'\n\
        script = [{ at = '1s', lasting = '3s', fault = 'kill', target = 'leader' }]";
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 1").exits(0);
    let page = |window: &str| {
        bench
            .run(&format!("report store/raft/latest --messages {window}"))
            .exits(0);
        std::fs::read_to_string(bench.latest("raft").join("messages.html")).unwrap()
    };
    let failover = page("1-3");
    let fault_free = page("8-9");
    for part in [
        "term 2 RequestVote",
        "term 2 VoteReply granted",
        "elected: epoch 2",
        "class=\"cross\"",
    ] {
        assert!(failover.contains(part) && !fault_free.contains(part), "{part}");
    }
    bench.run("report store/raft/latest --messages 3-1").exits(2);
    let history = splitbrain_runner::run_store::open_decompressed(&bench.latest("raft").join("history.jsonl.zst"));
    let changed = std::io::read_to_string(history.unwrap())
        .unwrap()
        .replace("\"seed\":1,", "\"seed\":2,");
    std::fs::write(bench.dir.path().join("changed"), changed).unwrap();
    assert!(
        bench
            .run("report changed --messages 1-3 -o page")
            .exits(2)
            .err
            .contains("does not repeat")
    );
}

#[test]
fn a_failover_counts_from_the_fault() {
    crate::common::failovers::check_failovers("raft", "sim", &["partition", "kill", "pause"], 2);
}

#[test]
fn a_run_without_faults_says_so() {
    let says_so = |faults: &str| {
        let line = format!("run --env sim --faults {faults} --time-limit 8s --seed 1");
        Bench::new()
            .run(&line)
            .exits(0)
            .out
            .contains("(seed 1). No fault was injected.")
    };
    assert!(says_so("none") && !says_so("kill"));
}

#[test]
fn the_election_of_a_member_ends_a_fault_that_waits_for_a_server() {
    let bench = Bench::new();
    let fault = "{ at = '1s', fault = 'pause', target = 'leader', lasting = '8s', until = 'server-elected' }";
    let plan = format!("environment = 'sim'\ntime-limit = '12s'\nscript = [{fault}]");
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 1").exits(0);
    let mut events = bench.history("raft").events.into_iter();
    let healed = events.find(|event| matches!(event.body, splitbrain_core::Body::Heal(_)));
    assert!(healed.unwrap().time < splitbrain_core::Nanos::secs(4));
}
