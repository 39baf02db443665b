//! Tests of the writes to etcd and ZooKeeper, with real clients and servers.
use crate::common::Bench;
use splitbrain_core::Body;
use splitbrain_core::writes::WriteOutcome;

const ETCD: &str = r#"
import base64, json, subprocess, urllib.request
def first(key):
    text = f'create("{key}") = "0"\n\nput {key} done\n\n\n'
    subprocess.run(["etcdctl", "--endpoints=s1:2379", "txn"], input=text.encode(), check=True)
def second(key):
    put = {"key": base64.b64encode(key.encode()).decode()}
    body = {"compare": [{**put, "target": "CREATE", "create_revision": 0}], "success": [{"request_put": put}]}
    urllib.request.urlopen("http://s1:2379/v3/kv/txn", json.dumps(body).encode()).read()
"#;
const ZOOKEEPER: &str = r#"
import kazoo.client
server = kazoo.client.KazooClient("s1", timeout=30)
server.start(60)
def first(key):
    server.create_async(key, b"done").wait()
def second(key):
    with server.transaction() as multi:
        multi.check("/", -1)
        multi.create(key)
"#;
const LOOP: &str = r#"
import itertools, time
for n in itertools.count():
    for create in (first, second, second, first)[n % 2 * 2:][:2]:
        create(f"/job{n}")
    if n == 2:
        open("ready", "w").close()
    time.sleep(0.3)
"#;

#[test]
fn only_the_first_of_two_conditional_writes_is_accepted() {
    for (server, clients) in [("etcd", ETCD), ("zookeeper", ZOOKEEPER)] {
        let bench = Bench::new();
        let plan = format!(
            r"candidates = 1
              [deploy]
              servers = '{server}:1'
              [deploy.candidate]
              command = '/usr/bin/python3 app'
              ready = 'test -e ready'
              files = ['app']
              observe.writes = '^(put|create) /job(?P<job>\d+)'"
        );
        std::fs::write(bench.dir.path().join("app"), [clients, LOOP].concat()).unwrap();
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        bench.run("run plan.toml --faults none --time-limit 3s").exits(0);
        let history = bench.history("candidate");
        for job in ["0", "1"] {
            let outcomes = history.events.iter().filter_map(|event| match &event.body {
                Body::Wrote(_, write) if write.job.as_deref() == Some(job) => Some(write.outcome),
                _ => None,
            });
            assert_eq!(
                outcomes.collect::<Vec<_>>(),
                [WriteOutcome::Ok, WriteOutcome::Fail],
                "{server} {job}"
            );
        }
    }
}
