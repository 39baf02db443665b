//! Tests of takeovers, grace periods and slow effects, with a pair of servers that lock a shared file.
use crate::common::Bench;
use serde_json::Value;
use splitbrain_core::{Action, Body, Kind, Nanos};
use std::fs;
use std::os::unix::fs::PermissionsExt;

/// A leader keeps its lock for `DRAIN` seconds after SIGTERM.
const SERVER: &str = r#"import fcntl, os, signal, time
lock = open("/shared/lock", "a")
fcntl.flock(lock, fcntl.LOCK_EX)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("won", flush=True)
signal.sigwait([signal.SIGTERM])
time.sleep(int(os.environ["DRAIN"]))
print("drained", flush=True)
"#;

/// `keys` are further keys of `[deploy]`. The shell of the command ends at SIGTERM, before the server does.
fn pair(drain: u32, keys: &str) -> Bench {
    let bench = Bench::new();
    let shared = bench.dir.path().join("shared");
    fs::create_dir(&shared).unwrap();
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o777)).unwrap();
    let plan = format!(
        "name = 'pair'\nnodes = 2\noptions.recovery = '6s'\nhosts.mounts = ['{}:/shared:rw']
         [deploy]\nfailure-timeout = '500ms'\n{keys}
         [deploy.server]\ncommand = '/usr/bin/python3 -S server.py; exit'\nfiles = ['server.py']
         env.DRAIN = '{drain}'\nobserve = {{ elected = 'won', deposed = 'drained' }}",
        shared.display()
    );
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("server.py"), SERVER).unwrap();
    bench
}

#[test]
fn rows_say_when_nobody_took_over_and_when_they_had_to_kill() {
    let bench = pair(600, "grace = '1s'");
    let names = "leader-freezes,leader-is-redeployed,standby-is-cut-off";
    let ran = bench.run(&format!(
        "search plan.toml --only-scorecard --jobs 4 --json --scenario {names}"
    ));
    let search: Value = serde_json::from_str(&ran.exits(0).out).unwrap();
    assert_eq!(search["jobs"], 1, "concurrent rows would share the lock");
    for (row, result, words) in [
        (1, "hazard", "nobody took over"),
        (2, "survived", "had to be killed 1s after SIGTERM"),
        (3, "survived", ""),
    ] {
        let row = &search["scorecard"]["rows"][row];
        assert!(
            row["result"] == result && row["summary"].as_str().unwrap().contains(words),
            "{row}"
        );
    }
}

#[test]
fn a_deployment_waits_for_each_exit_and_no_longer() {
    let bench = pair(4, "grace = '10m'");
    bench.run("run plan.toml --scenario rolling-deployment").exits(0);
    let events = bench.history("pair").events;
    let steps: Vec<_> = events
        .iter()
        .filter_map(|event| match (&event.body, event.kind) {
            (Body::Fault(_), Kind::Invoke) => Some("signal"),
            (Body::Exited { .. }, _) => Some("exit"),
            (Body::Heal(step), Kind::Ok) if matches!(step.action, Action::Start { .. }) => Some("start"),
            _ => None,
        })
        .collect();
    assert_eq!(steps, ["signal", "exit", "start"].repeat(2));
    assert!(
        events
            .iter()
            .any(|event| matches!(&event.body, Body::Deposed { why, .. } if why.contains("drained")))
    );
    assert!(events.last().unwrap().time < Nanos::secs(600));
}

#[test]
fn the_effects_may_take_longer_than_the_final_phase() {
    let bench = pair(0, "effects = { command = 'sleep 22; echo 1', columns = ['job'] }");
    bench.run("run plan.toml --scenario no-fault").exits(0);
}

#[test]
fn a_job_that_ran_twice_before_a_fault_is_not_excused_by_it() {
    let keys =
        "effects = { command = 'echo 1; echo 1', columns = ['job'] }\npromises.exactly-once = 'unless partition'";
    let bench = pair(0, keys);
    let path = bench.dir.path().join("plan.toml");
    let script = "time-limit = '7s'\nscript = [{ at = '6s', lasting = '500ms', fault = 'partition' }]\n";
    fs::write(&path, script.to_string() + &fs::read_to_string(&path).unwrap()).unwrap();
    assert!(bench.run("run plan.toml").exits(1).out.contains("job 1 ran twice"));
}
