//! Tests that a run which asks rarely still proves short anomalies.
use crate::common::{Bench, verdict};
use splitbrain_core::witness::LockChange;
use splitbrain_core::{Body, Kind};
use std::fs;

/// c1 always leads. After a fault-free time, c2 works for a tenth of the timeout. With `$CLAIMS`, it also says that it
/// leads.
const RIVALS: &str = r#"import os, socket, time
def show(role):
    with open("next", "w") as page:
        page.write(role)
    os.rename("next", "role")
    print(role)
def work(seconds):
    for _ in range(seconds * 4):
        print("working")
        time.sleep(0.25)
if socket.gethostname() == "c1":
    show("won")
    work(10000)
show("lost")
time.sleep(33)
show("won" if os.environ["CLAIMS"] == "true" else "lost")
work(6)
show("lost")
time.sleep(10000)"#;
const LINES: &str = "elected = 'won', deposed = 'lost'";

fn run(program: &str, plan: &str, code: i32) -> Bench {
    let bench = Bench::new();
    fs::write(bench.dir.path().join("app"), program).unwrap();
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 1").exits(code);
    bench
}

fn assert_proven(signal: &str, claims: bool, checkers: &[&str]) {
    let plan = format!(
        "candidates = 2\ntime-limit = '45s'\nspeed = 4
         [deploy]\nfailure-timeout = '60s'\npromises.exclusion = 'always'
         [deploy.candidate]\ncommand = '/usr/bin/python3 -S app'\nfiles = ['app']\nenv.CLAIMS = '{claims}'
         observe = {{ {signal}, work = 'working' }}"
    );
    let bench = run(RIVALS, &plan, 1);
    let verdicts = bench.verdicts("candidate");
    for checker in checkers {
        assert_eq!(verdict(&verdicts, checker)["validity"], "invalid", "{checker}: {plan}");
    }
    let fault_free = bench
        .history("candidate")
        .events
        .into_iter()
        .filter(|event| (20.0..32.0).contains(&event.time.as_secs_f64()));
    let requests = fault_free.filter(|event| event.kind == Kind::Invoke && matches!(event.body, Body::Observe { .. }));
    assert!(requests.count() < 30, "{plan}");
}

#[test]
fn an_overlap_of_a_tenth_of_the_timeout_is_proven() {
    let page = "command = 'cat role', leader.matches = 'won'";
    let both = ["exclusion", "exclusive-work"];
    std::thread::scope(|scope| {
        scope.spawn(|| assert_proven(LINES, true, &both));
        scope.spawn(|| assert_proven(LINES, false, &both[1..]));
        scope.spawn(|| assert_proven(page, true, &both[..1]));
    });
}

/// After a fault-free time, takes each of three locks for less than half the heartbeat of the witness.
const SHORT_LOCKS: &str = r#"import base64, json, sys, time, urllib.request
def etcd(verb, key):
    body = json.dumps({"key": base64.b64encode(key.encode()).decode()}).encode()
    urllib.request.urlopen(f"http://s1:2379/v3/kv/{verb}", body).read()
take, free = lambda key: etcd("put", key), lambda key: etcd("deleterange", key)
if sys.argv[1] == "zookeeper":
    from kazoo.client import KazooClient
    client = KazooClient("s1")
    client.start(60)
    take, free = lambda key: client.create(key, ephemeral=True), client.delete
for n in range(3):
    time.sleep(6.3)
    take(f"/lock{n}")
    time.sleep(0.6)
    free(f"/lock{n}")
print("won")
time.sleep(10000)"#;

#[test]
#[ignore = "nightly: waits for the heartbeat at real speed"]
fn a_watch_shows_the_locks_between_two_heartbeats() {
    for server in ["etcd", "zookeeper"] {
        let plan = format!(
            "candidates = 1\ntime-limit = '1s'\n[deploy]\nservers = '{server}:1'\nfailure-timeout = '60s'
             [deploy.candidate]\ncommand = '/usr/bin/python3 app {server}'\nfiles = ['app']\nobserve.elected = 'won'"
        );
        let events = run(SHORT_LOCKS, &plan, 0).history("candidate").events;
        let grants: Vec<_> = events
            .iter()
            .filter_map(|event| match &event.body {
                Body::Lock(_, lock) if lock.change == LockChange::Granted => Some(lock.key.clone()),
                _ => None,
            })
            .collect();
        assert_eq!(grants, ["/lock0", "/lock1", "/lock2"], "{server}");
    }
}
