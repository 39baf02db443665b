//! Tests of `run` with leaders of keys, with several holders, and with jobs.
use crate::common::{Bench, Ran, one_large_cluster, verdict};
use splitbrain_core::Body;

const SHARDS: &str = include_str!("observed/shards.py");
const CRON: &str = include_str!("../../../../workloads/examples/cron.py");
const CRON_PLAN: &str = include_str!("../../../../workloads/examples/cron.toml");
const LINES: &str = r"observe = { elected = 'acquired shard (?P<key>\d+)', deposed = 'released shard (?P<key>\d+)' }";

fn run(files: &[(&str, &str)]) -> (Bench, Ran) {
    let bench = Bench::new();
    for (name, text) in files {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    let ran = bench.run("run plan.toml --seed 1");
    (bench, ran)
}

/// Cuts off the leader of the shard 0. `arguments` are those of the program.
fn shards(arguments: &str, deploy: &str, candidate: &str) -> (Bench, Ran) {
    let plan = format!(
        "time-limit = '12s'\noptions.recovery = '8s'
         script = [{{ at = '1s', lasting = '10s', fault = 'partition', target = 'leader:0' }}]
         [deploy]\nservers = 'redis'\nfailure-timeout = '3s'\n{deploy}
         [deploy.candidate]\ncommand = 'python3 app {arguments}'\nfiles = ['app']\n{candidate}"
    );
    run(&[("app", SHARDS), ("plan.toml", &plan)])
}

#[test]
fn each_source_shows_the_leaders_of_keys() {
    let json = "observe = { url = 'http://{ip}:8080/json', key = { each = '/shards', pointer = '/id' }, \
                leader.pointer = '/mine' }";
    let gauge = "observe = { url = 'http://{ip}:8080/metrics', key.label = 'shard', leader.metric = 'owner' }";
    let rows = "effects = { on = 's1', command = 'redis-cli -h s1 lrange rows 0 -1', columns = ['key', 'writer'] }";
    let work = r"observe.work = 'processed shard (?P<key>\d+)'";
    let check = |mode: &str, deploy: &str, candidate: &str| {
        let (bench, ran) = shards(&format!("{mode}correct 2 1"), deploy, candidate);
        ran.exits(0);
        let verdicts = bench.verdicts("candidate");
        assert!(
            verdict(&verdicts, "recovery")["summary"]
                .as_str()
                .unwrap()
                .contains("2 of 2 keys")
        );
        let report = std::fs::read_to_string(bench.dir.path().join("store/candidate/latest/report.html")).unwrap();
        assert!(report.contains("Leaders of each key"));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("", rows, LINES));
        scope.spawn(|| check("", "", json));
        scope.spawn(|| check("", "", gauge));
        scope.spawn(|| check("", "", work));
        scope.spawn(|| check("protocol-", "keys = 2\ntokens = false", ""));
        let out = shards("keeps 2 1", rows, LINES).1.exits(1).out;
        assert!(out.contains("violation of ordered-effects: key "), "{out}");
    });
}

#[test]
fn a_late_clock_runs_a_job_twice_in_the_table() {
    let table =
        "[deploy.effects]\ncommand = 'redis-cli -h s1 lrange sent 0 -1'\ncolumns = ['job', 'writer']\n[[script]]";
    let without_signal = |line: &&str| !line.contains("observe]") && !line.starts_with("job =");
    let of_rows = CRON_PLAN.lines().filter(without_signal).collect::<Vec<_>>().join("\n");
    let (_bench, ran) = run(&[("cron.py", CRON), ("plan.toml", &of_rows.replace("[[script]]", table))]);
    let out = ran.exits(1).out;
    assert!(
        out.contains("violation of exactly-once: job ") && out.contains(" ran on c"),
        "{out}"
    );
}

#[test]
#[ignore = "nightly: slow; tier 2 has a shorter test of this feature"]
fn the_lock_of_a_tick_must_outlast_a_very_late_clock() {
    let plan = CRON_PLAN.split("[[script]]").next().unwrap();
    let plan = plan.replace("REDIS_HOST =", "FIXED = '1', REDIS_HOST =");
    for (expiry, code) in [("EX 2", 1), ("EX 3600", 0)] {
        let bench = Bench::new();
        std::fs::write(bench.dir.path().join("plan.toml"), &plan).unwrap();
        std::fs::write(bench.dir.path().join("cron.py"), CRON.replace("EX 3600", expiry)).unwrap();
        let ran = bench
            .run("run plan.toml --seed 1 --scenario scheduler-clock-is-very-late")
            .exits(code);
        assert_eq!(ran.out.contains("job-lock-too-short"), code == 1, "{}", ran.out);
    }
}

/// A queue whose jobs take 4 s, with a lease of 6 s. A worker that has lost its lease frees that of its successor.
const QUEUE: &str = r#"import os, redis, time
server = redis.Redis("s1")
while not time.sleep(0.3):
    job = int(server.get("done") or 0)
    began = time.monotonic()
    if server.set(f"lock:{job}", os.environ["HOSTNAME"], nx=True, ex=6):
        print("starts", job, flush=True)
        time.sleep(4)
        if time.monotonic() < began + 6:
            print("ends", job, flush=True)
            server.set("done", job + 1)
        else:
            server.delete(f"lock:{job}")
            time.sleep(2)"#;

#[test]
fn a_frozen_worker_returns_while_its_successor_is_in_the_job() {
    let bench = Bench::new();
    let plan = "[deploy]\nservers = 'redis'\nfailure-timeout = '6s'\npromises.exactly-once = 'unless pause'
        [deploy.candidate]\ncommand = '/usr/bin/python3 queue_worker.py'\nfiles = ['queue_worker.py']
        observe = { job = 'starts (?P<key>.+)', finished = 'ends (?P<key>.+)' }";
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    std::fs::write(bench.dir.path().join("queue_worker.py"), QUEUE).unwrap();
    let run = |scenario| bench.run(&format!("run plan.toml --scenario {scenario} --speed auto --seed 1"));
    run("worker-freezes-in-job").exits(0);
    let out = run("worker-returns-in-job").exits(1).out;
    assert!(out.contains("foreign-release"), "{out}");
}

#[test]
fn keys_that_do_not_fit_are_refused_with_a_remedy() {
    for (deploy, candidate, error) in [
        ("", "observe.elected = 'won'", "have no keys"),
        ("", "observe.job = 'ran'", "needs the group key"),
        (
            "",
            "observe = { elected = '(?P<key>a)', work = 'b' }",
            "work needs the group",
        ),
        (
            "",
            "observe = { command = 'a', key = {}, leader.status = 0 }",
            "key needs one of",
        ),
        ("holders = 3", LINES, "increase the plan's candidates"),
        ("keys = 100001", LINES, "at most 100000 keys"),
        ("effects.command = 'a'", LINES, "set columns"),
    ] {
        let ran = shards("correct 1 1", deploy, candidate).1.exits(2);
        assert!(ran.err.contains(error), "{}", ran.err);
    }
}

#[test]
#[ignore = "nightly: needs Kafka"]
fn kafka_loses_acknowledged_records_in_an_unclean_election() {
    let _alone = one_large_cluster();
    let plan = "system = 'kafka-partitions'\nnodes = 1\nrate = 4\ntime-limit = '38s'
        options = { unclean-election = 'true', min-insync-replicas = '1' }
        script = [
            { at = '4s', lasting = '20s', fault = 'partition', cut = ['c1<>c2', 'c1<>c3'] },
            { at = '23s', lasting = '14s', fault = 'kill', target = 'host:c1' },
        ]";
    let (bench, ran) = run(&[("plan.toml", plan)]);
    ran.exits(0);
    let verdicts = bench.verdicts("kafka-partitions");
    let summary = |checker| verdict(&verdicts, checker)["summary"].as_str().unwrap().to_string();
    assert!(summary("durable-writes").contains("were lost"), "{verdicts:#}");
    assert!(summary("recovery").contains("12 of 12 keys"), "{verdicts:#}");
    let events = bench.history("kafka-partitions").events;
    assert!(
        events
            .iter()
            .any(|event| { matches!(event.without_key(), Some((_, Body::Elected { epoch, .. })) if !epoch.is_none()) })
    );
}
