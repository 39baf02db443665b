//! Tests of the witnesses, of the checkers that read their grants, and of the fault `revoke`.
use crate::common::{Bench, verdict};
use splitbrain_core::witness::{DefaultReads, LockChange, LockEvent};
use splitbrain_core::{Body, Name};

const HOLDER: &str = include_str!("witness/holder.py");
const SIGNAL: &str = "elected = 'acquired'\ndeposed = 'lost'\nwork = 'working'";

/// Runs two replicas of `holder.py`. `fault` hits the leader from 1 s to 6 s.
fn run(servers: &str, arguments: &str, observe: &str, fault: &str, code: i32) -> Bench {
    let bench = Bench::new();
    let plan = format!(
        "candidates = 2\ntime-limit = '7s'
         script = [{{ at = '1s', lasting = '5s', target = 'leader', fault = '{fault}' }}]
         [deploy]\nservers = '{servers}'\nfailure-timeout = '2s'
         [deploy.candidate]\ncommand = '/usr/bin/python3 app {arguments}'\nfiles = ['app']
         [deploy.candidate.observe]\n{observe}"
    );
    std::fs::write(bench.dir.path().join("app"), HOLDER).unwrap();
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 1 -v").exits(code);
    bench
}

fn locks(bench: &Bench) -> Vec<LockEvent> {
    let lock = |event: &splitbrain_core::Event| match &event.body {
        Body::Lock(_, lock) => Some(lock.as_ref().clone()),
        _ => None,
    };
    bench.history("candidate").events.iter().filter_map(lock).collect()
}

/// Asserts that the holders of `key` are the hosts that were elected, and returns how the first grant ended.
#[track_caller]
fn first_end(bench: &Bench, key: &str) -> LockChange {
    let history = bench.history("candidate");
    let locks = locks(bench);
    let elected = history.events.iter().filter_map(|event| match event.body {
        Body::Elected { host, .. } => Some(host),
        _ => None,
    });
    let mut elected: Vec<Name> = elected.collect();
    let mut holders: Vec<_> = locks
        .iter()
        .filter(|lock| lock.key == key)
        .filter_map(|lock| lock.holder)
        .collect();
    holders.dedup();
    elected.dedup();
    assert_eq!(holders, elected, "{locks:?}");
    assert!(!format!("{:?}", history.events).contains("private"));
    locks.iter().find(|lock| lock.change.is_end()).unwrap().change
}

#[test]
fn the_grants_agree_with_the_log_and_a_revocation_ends_one() {
    std::thread::scope(|scope| {
        for (servers, program, key, end) in [
            ("redis", "redis", "leader", LockChange::Released),
            ("postgres", "postgres", "postgres/-42", LockChange::Ended),
            ("postgres", "table", "shedlock/a", LockChange::Ended),
        ] {
            scope.spawn(move || assert_eq!(first_end(&run(servers, program, SIGNAL, "revoke", 0), key), end));
        }
    });
}

#[test]
fn a_correct_leader_has_a_margin_before_its_lease_expires() {
    let bench = run("etcd:1", "etcd", SIGNAL, "partition", 0);
    assert_eq!(first_end(&bench, "leader"), LockChange::Expired);
    let verdicts = bench.verdicts("candidate");
    let margin = &verdict(&verdicts, "locked-work")["figures"][0];
    assert!(
        margin["name"] == "margin" && margin["value"].as_f64() > Some(0.0),
        "{margin}"
    );
    let report = std::fs::read_to_string(bench.latest("candidate").join("report.html")).unwrap();
    assert!(report.contains("lock leader") && report.contains(", expired"));
}

#[test]
fn each_misuse_of_a_lock_is_named() {
    let verdicts = run("redis", "redis sloppy", SIGNAL, "cpu", 0).verdicts("candidate");
    for checker in ["lock-owner", "lock-expiry", "bounded-expiry"] {
        assert_eq!(
            verdict(&verdicts, checker)["validity"],
            "valid with hazards",
            "{checker}"
        );
    }
}

#[test]
fn a_lease_that_an_open_transaction_renews_has_not_expired() {
    let check = |server: &str, left: &str, client: &str| {
        let table = "CREATE TABLE IF NOT EXISTS leases AS SELECT 'a' AS name, \
                     CAST('' AS char(9)) AS owner, localtimestamp(6) AS expires";
        let plan = format!(
            "candidates = 2\ntime-limit = '12s'
             script = [{{ at = '3.5s', lasting = '8s', target = 'leader', fault = 'revoke' }}]
             [deploy]\nservers = '{server}'\nfailure-timeout = '7s'
             witness.query = 'SELECT name, trim(owner), {left} FROM leases'
             witness.revoke = \"UPDATE leases SET owner = '', expires = now() WHERE name = {{key}}\"
             [deploy.candidate]\ncommand = '/usr/bin/python3 app {server}'\nfiles = ['app']
             setup = \"\"\"until {client} \"{table}\"; do sleep 0.3; done\"\"\"
             [deploy.candidate.observe]\n{SIGNAL}"
        );
        let bench = Bench::new();
        std::fs::write(bench.dir.path().join("app"), include_str!("witness/batches.py")).unwrap();
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        bench.run("run plan.toml --seed 1").exits(0);
        assert_eq!(first_end(&bench, "a"), LockChange::Ended, "{server}");
    };
    let left = "extract(epoch FROM expires - localtimestamp)";
    check("postgres", left, "psql -h postgres -U postgres -c");
    let left = "timestampdiff(MICROSECOND, now(6), expires) / 1e6";
    check("mariadb", left, "mariadb -h mariadb -u root app -e");
}

#[test]
fn the_default_isolation_level_is_reported_when_it_changes() {
    let postgres = "psql -h postgres -U postgres -c \"ALTER DATABASE postgres SET default_transaction_isolation = \
                    'repeatable read'\"";
    let mariadb = "mariadb -h mariadb -u root -e 'SET GLOBAL TRANSACTION ISOLATION LEVEL READ COMMITTED'";
    for (server, change, expected) in [
        ("postgres", postgres, DefaultReads::Snapshot),
        ("mariadb", mariadb, DefaultReads::Latest),
    ] {
        let plan = format!(
            "candidates = 1\ntime-limit = '4s'\n[deploy]\nservers = '{server}'\nfailure-timeout = '2s'
             [deploy.candidate]\ncommand = '/usr/bin/python3 app {server}'\nfiles = ['app']
             setup = \"\"\"sleep 2; {change} \"\"\"\n[deploy.candidate.observe]\n{SIGNAL}"
        );
        let bench = Bench::new();
        std::fs::write(bench.dir.path().join("app"), HOLDER).unwrap();
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        bench.run("run plan.toml --faults none").exits(0);
        let reads = |event: &splitbrain_core::Event| match &event.body {
            Body::Witness(_, report) => report.default_reads,
            _ => None,
        };
        let reported: Vec<_> = bench.history("candidate").events.iter().filter_map(reads).collect();
        assert_eq!(reported.last(), Some(&expected), "{server}");
    }
}

#[test]
fn an_invariant_finds_its_database_and_may_repeat_a_column() {
    let table = "CREATE TABLE seats AS SELECT 41 AS id UNION SELECT 42";
    let postgres = format!("psql -h postgres -U postgres -c 'CREATE DATABASE shop' -c '\\\\c shop' -c '{table}'");
    let mariadb = format!("mariadb -h mariadb -u root app -e '{table}'");
    for (server, setup) in [("postgres", postgres), ("mariadb", mariadb)] {
        let plan = format!(
            "candidates = 1\ntime-limit = '1s'\n[deploy]\nservers = '{server}'\nfailure-timeout = '2s'
             invariants.single = 'SELECT a.id, b.id FROM seats a JOIN seats b ON a.id < b.id'
             [deploy.candidate]\ncommand = '/usr/bin/python3 app {server}'\nfiles = ['app']
             setup = \"{setup}\"\n[deploy.candidate.observe]\n{SIGNAL}"
        );
        let bench = Bench::new();
        std::fs::write(bench.dir.path().join("app"), HOLDER).unwrap();
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        bench.run("run plan.toml --faults none");
        let events = format!("{:?}", bench.history("candidate").events);
        assert!(events.contains("41 | 42"), "{}", bench.verdicts("candidate"));
    }
}
