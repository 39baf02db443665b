//! Compares the outcomes of tapped writes with what the server has stored, under partitions, kills and rollbacks.
//!
//! The hosts `c1`, `c2` and `c3` run clients in Python, Perl and PHP. In each round, a client writes in several ways.
//! The value of a write is `job-HOST-ROUND-WAY`, where the round is its time. A client exits at an unexpected error.
use crate::common::Bench;
use splitbrain_core::Body;
use splitbrain_core::writes::WriteOutcome;
use std::collections::{BTreeMap, BTreeSet};

const CLIENTS: [(&str, &str, &str); 3] = [
    ("c1", "client.py", include_str!("write_protocols/client.py")),
    ("c2", "client.pl", include_str!("write_protocols/client.pl")),
    ("c3", "client.php", include_str!("write_protocols/client.php")),
];
const PLAN: &str = r#"
nodes = 1
time-limit = '40s'
script = [
    { at = '5s', lasting = '2s', fault = 'partition', cut = ['s1>c1', 's1>c2', 's1>c3'] },
    { at = '10s', lasting = '2s', fault = 'partition', target = 'host:s1' },
    { at = '15s', lasting = '1s', fault = 'kill', target = 'host:c1' },
    { at = '17s', lasting = '1s', fault = 'kill', target = 'host:c2' },
    { at = '19s', lasting = '1s', fault = 'kill', target = 'host:c3' },
    { at = '23s', lasting = '1s', fault = 'kill', target = 'host:s1' },
]
[deploy.candidate]
command = '''case {name} in c1) set python3 client.py;; c2) set perl client.pl;; c3) set php client.php;; esac
while sleep 0.5; do /usr/bin/$1 $2 $PROTOCOL >>rounds; done'''
ready = '[ $(grep -cx round rounds) -gt 10 ]'
files = ['client.py', 'client.pl', 'client.php']
observe.writes = '(?P<job>job-c\d-\d+-[a-z]+)'
"#;

/// The round and the way of a job of `host`.
fn parts<'a>(job: &'a str, host: &str) -> Option<(u64, &'a str)> {
    let (round, way) = job.strip_prefix(&format!("job-{host}-"))?.split_once('-')?;
    Some((round.parse().ok()?, way))
}

/// `keys` and `server` are parts of the plan. `dump` prints the stored jobs.
fn compare(protocol: &str, keys: &str, server: &str, dump: &str) {
    let bench = Bench::new();
    let plan = format!(
        "{keys}{PLAN}env.PROTOCOL = '{protocol}'\n[deploy.server]\n{server}\n\
         [deploy.effects]\non = 's1'\ncolumns = ['job', 'writer']\n\
         command = '''until {dump} >stored; do sleep 1; done; sed 's/.*/& &/' stored'''"
    );
    for (_, name, text) in CLIENTS.into_iter().chain([("", "plan.toml", plan.as_str())]) {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    bench.run("run plan.toml --seed 1").exits(0);
    let mut writes = Vec::new();
    let mut stored = Vec::new();
    let history = bench.history("candidate");
    for event in &history.events {
        match &event.body {
            Body::Wrote(_, write) => writes.push((write.job.clone().unwrap(), write.outcome)),
            Body::KeyEffects { key, .. } => stored.push(key),
            Body::Unread(_, traffic) => panic!("{traffic:?}"),
            _ => {}
        }
    }
    for (host, client, _) in CLIENTS {
        let mut seen = BTreeMap::<_, BTreeSet<_>>::new();
        for (job, outcome) in writes
            .iter()
            .filter_map(|(job, outcome)| Some((parts(job, host)?, *outcome)))
        {
            assert!(
                seen.entry(job).or_default().insert(outcome) || outcome != WriteOutcome::Ok,
                "{client}: {job:?}"
            );
        }
        check(
            &format!("{protocol}, {client}"),
            &seen,
            &stored.iter().filter_map(|job| parts(job, host)).collect(),
        );
    }
}

fn check(client: &str, seen: &BTreeMap<(u64, &str), BTreeSet<WriteOutcome>>, stored: &BTreeSet<(u64, &str)>) {
    // The clients go on writing while the dump runs, and while the run ends.
    let (last_round, _) = *stored.last().min(seen.keys().next_back()).expect(client);
    let jobs: BTreeSet<_> = seen
        .keys()
        .chain(stored)
        .filter(|(round, _)| *round < last_round)
        .collect();
    let mut ways = BTreeMap::<_, [usize; 3]>::new();
    for job in jobs {
        let outcomes = seen
            .get(job)
            .unwrap_or_else(|| panic!("{client}: the tap has missed {job:?}"));
        let [accepted, refused, unknown] = ways.entry(job.1).or_default();
        if outcomes.contains(&WriteOutcome::Ok) {
            assert!(stored.contains(job), "{client}: {job:?} is accepted, but not stored");
            *accepted += 1;
        } else if outcomes.contains(&WriteOutcome::Info) {
            *unknown += 1;
        } else {
            assert!(!stored.contains(job), "{client}: {job:?} is refused, but stored");
            *refused += 1;
        }
    }
    let counts = format!("{client}: accepted, refused and unknown writes: {ways:?}");
    println!("{counts}");
    for (way, [accepted, refused, unknown]) in &ways {
        assert_eq!(accepted + refused < *unknown, *way == "unknown", "{counts}");
    }
    assert!(ways["last"][0] > 0 && ways["refused"][1] > 0, "{counts}");
}

#[test]
#[ignore = "nightly: needs clients in three languages"]
fn accepted_writes_are_those_that_postgres_stores() {
    let server = r#"command = '''for bin in /usr/lib/postgresql/*/bin; do PATH=$bin:$PATH; done
[ -e data ] || { initdb -U app -E UTF8 -N data && echo 'host all all all trust' >data/pg_hba.conf; }
rm -f data/postmaster.pid; exec postgres -D data -k "" -h 0.0.0.0'''
setup = '''psql -h s1 postgres app -c "CREATE TABLE jobs (job text, n int CHECK (n > 0),
UNIQUE (job) INITIALLY DEFERRED)"'''"#;
    compare(
        "postgres",
        "",
        server,
        "psql -h s1 postgres app -Atc 'SELECT job FROM jobs'",
    );
}

#[test]
#[ignore = "nightly: needs clients in three languages"]
fn accepted_writes_are_those_that_mariadb_stores() {
    let server = r#"command = '''PATH=$PATH:/usr/sbin
[ -e data ] || mariadb-install-db --no-defaults --datadir=$PWD/data --force
echo "GRANT ALL ON test.* TO app IDENTIFIED BY 'word';" >init.sql
exec mariadbd --no-defaults --datadir=$PWD/data --socket=socket --init-file=$PWD/init.sql --skip-name-resolve'''
setup = 'mariadb -h s1 -u app -pword test -e "CREATE TABLE jobs (job text, n int CHECK (n > 0))"'"#;
    compare(
        "mysql",
        "",
        server,
        "mariadb -h s1 -u app -pword test -Ne 'SELECT job FROM jobs'",
    );
}

#[test]
#[ignore = "nightly: needs clients in three languages"]
fn accepted_writes_are_those_that_redis_stores() {
    let server = "command = 'redis-server --protected-mode no --appendonly yes --appendfsync always'\nports = [6379]";
    compare("redis", "", server, "redis-cli -e KEYS 'job-*'");
}

#[test]
#[ignore = "nightly: needs clients in three languages"]
fn accepted_writes_are_those_that_mongodb_stores() {
    let program = Bench::new().run("fetch mongodb").exits(0).out;
    let folder = program.trim().trim_end_matches("/bin/mongod");
    let server = format!(
        "command = '''mkdir -p db
exec {folder}/bin/mongod --replSet rs --dbpath db --bind_ip_all --nounixsocket --wiredTigerCacheSizeGB 0.25'''
files = ['client.py']\nsetup = '/usr/bin/python3 client.py set_up_mongodb'"
    );
    compare(
        "mongodb",
        &format!("hosts.mounts = ['{folder}']"),
        &server,
        "/usr/bin/python3 client.py dump_mongodb",
    );
}

#[test]
#[ignore = "nightly: needs clients in three languages"]
fn accepted_writes_are_those_that_a_web_service_stores() {
    let server = "command = '/usr/bin/python3 client.py serve_http'\nfiles = ['client.py']\nports = [8080]";
    compare("http", "", server, "cat jobs");
}
