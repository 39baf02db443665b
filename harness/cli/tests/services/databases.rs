//! Tests of `run` with `[deploy.client]`, on installed databases.
use crate::common::{Bench, Ran, elections, verdict};
use serde_json::Value;
use splitbrain_core::Body;
use splitbrain_runner::run_store::{COMPRESSED_HISTORY_FILE, open_decompressed};

const ETCD: &str = include_str!("../../../../workloads/drivers/examples/etcd.toml");
const PASSWORD: &str = "hunter2-of-the-test";
const CERTIFICATE: &str = "[ -e key ] || openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
    -subj /CN=test -keyout key -out crt";
/// A verdict needs 30 acknowledged rows. On a busy machine, only the 3 s before the kill are sure to add some.
const KILL: &str = "nodes = 1\nrate = 100\ntime-limit = '6s'
script = [{ at = '3s', lasting = '1s', fault = 'kill', target = 'leader' }]";
const SENTINEL: &str = r#"
time-limit = '14s'
script = [{ at = '5s', lasting = '8s', fault = 'partition', target = 'host:s1' }]
[deploy.server]
command = """[ {name} = s1 ] || master='--replicaof {ip:s1} 6379'
printf 'sentinel monitor shop {ip:s1} 6379 2\nsentinel down-after-milliseconds shop 1500\n' >watch.conf
printf 'sentinel failover-timeout shop 2000\n' >>watch.conf
redis-server watch.conf --sentinel & exec redis-server --protected-mode no --repl-diskless-sync-delay 0 $master"""
ready = "redis-cli -p 26379 sentinel master shop | grep -A1 -E '^num-(slaves|other)' | grep -cx 2 | grep -x 2"
"#;

fn run(plan: &str) -> (Bench, Ran) {
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let ran = bench.run("run plan.toml --seed 1");
    (bench, ran)
}

/// Runs a plan that must end with `code`, and returns its result.
#[track_caller]
fn result(plan: &str, code: i32) -> Value {
    let (bench, ran) = run(plan);
    ran.exits(code);
    bench.verdicts("candidate")
}

#[test]
#[ignore = "nightly: slow; tier 2 has a shorter test of this feature"]
fn an_isolated_master_loses_writes_directly_and_through_sentinel() {
    let check = |url: &str| {
        let (bench, ran) = run(&format!("{SENTINEL}[deploy.client]\nurl = '{url}'"));
        let out = ran.exits(1).out;
        let result = bench.verdicts("candidate");
        assert!(
            out.contains("lost writes") && elections(&bench.history("candidate")) > 1,
            "{out}"
        );
        assert_eq!(verdict(&result, "written-values")["validity"], "valid", "{out}");
        assert!(
            result["clients"]["faults"][1]["lost-writes"].as_u64() > Some(0),
            "{result:#}"
        );
        let lost = verdict(&result, "durable-writes")["anomalies"][0]["title"].to_string();
        assert!(lost.contains("that s1 acknowledged"), "{lost}");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("redis://{name}"));
        check("redis+sentinel://localhost/shop");
    });
}

#[test]
fn only_the_serializable_reads_of_etcd_are_stale() {
    std::thread::scope(|scope| {
        let stale = scope.spawn(|| result(&ETCD.replace(r#""serializable":false"#, r#""serializable":true"#), 1));
        let default = result(ETCD, 0);
        assert_eq!(default["clients"]["stale-reads"], 0);
        assert_eq!(default["clients"]["equal-members"].as_array().unwrap().len(), 3);
        assert!(stale.join().unwrap()["clients"]["stale-reads"].as_u64() > Some(0));
    });
}

fn survives_a_kill(command: &str, url: &str) {
    survives_a_kill_with("", command, url);
}

/// Kills a server that demands TLS and a password. Checks the verdict, the stored files, and the removal of the data.
fn survives_a_kill_with(keys: &str, command: &str, url: &str) {
    let url = url.replace("PASSWORD", PASSWORD);
    let client = format!("url = '{url}'\nhosts = 1\nconnections = 2");
    let server = format!("command = '''{CERTIFICATE}\n{command}'''\nenv.DB_PASSWORD = '{PASSWORD}'");
    let (bench, ran) = run(&format!(
        "{keys}\nworkload = 'register'\n{KILL}\n[deploy.server]\n{server}\n[deploy.client]\n{client}"
    ));
    let out = ran.exits(0).out;
    let result = bench.verdicts("candidate");
    assert!(
        result["clients"]["faults"][1]["write-outage"]["duration"].as_u64() > Some(900_000_000),
        "{out}"
    );
    assert_eq!(verdict(&result, "linearizable")["validity"], "valid", "{out}");
    let is_removal = |body: &Body| matches!(body, Body::Release { .. });
    assert_eq!(crate::common::answered(&bench.history("candidate"), is_removal), 1);
    let file = |name: &str| bench.latest("candidate").join(name);
    let history = std::io::read_to_string(open_decompressed(&file(COMPRESSED_HISTORY_FILE)).unwrap());
    std::fs::write(file("lines"), history.unwrap()).unwrap();
    for (schema, name) in [("plan", "plan.toml"), ("result", "verdicts.json"), ("history", "lines")] {
        crate::schemas::validate(schema, &[file(name)]).exits(0);
        assert!(
            !std::fs::read_to_string(file(name)).unwrap().contains(PASSWORD),
            "{name}"
        );
    }
}

#[test]
fn postgres_survives_a_kill() {
    let command = r#"for bin in /usr/lib/postgresql/*/bin; do PATH=$bin:$PATH; done
echo "$DB_PASSWORD" >secret
[ -e data ] || { initdb -U app --pwfile secret -N data && echo 'hostssl all all all scram-sha-256' >data/pg_hba.conf; }
rm -f data/postmaster.pid; exec postgres -D data -k '' -h {ip} -l --ssl-cert-file=$PWD/crt --ssl-key-file=$PWD/key"#;
    let url = "postgres://app:PASSWORD@{ip:s1}:1,{ip:s1}/postgres?target_session_attrs=read-write";
    survives_a_kill(command, url);
}

#[test]
fn mariadb_survives_a_kill() {
    let command = r#"PATH=$PATH:/usr/sbin; [ -e data ] || mariadb-install-db --no-defaults --datadir=$PWD/data --force
echo "GRANT ALL ON test.* TO app IDENTIFIED BY '$DB_PASSWORD' REQUIRE SSL;" >init.sql
exec mariadbd --no-defaults --datadir=$PWD/data --socket=socket --init-file=$PWD/init.sql --skip-name-resolve \
  --ssl-cert=$PWD/crt --ssl-key=$PWD/key"#;
    survives_a_kill(command, "mysql://app:PASSWORD@{ip:s1}/test");
}

/// Creates the account over a plain connection. The first account needs no login on the loopback address.
const CREATE_ACCOUNT: &str = r#"import os, socket, struct
def bson(fields):
    body = b""
    for key, value in fields.items() if isinstance(fields, dict) else enumerate(fields):
        is_text = isinstance(value, str)
        data = struct.pack("<i", len(value) + 1) + value.encode() + b"\0" if is_text else bson(value)
        body += bytes([2 if is_text else 4]) + f"{key}\0".encode() + data
    return struct.pack("<i", len(body) + 5) + body + b"\0"
account = {"createUser": "app", "pwd": os.environ["DB_PASSWORD"], "roles": ["root"], "mechanisms": ["MECHANISM"]}
body = bson({**account, "$db": "admin"})
server = socket.create_connection(("127.0.0.1", 27017))
server.sendall(struct.pack("<5iB", len(body) + 21, 1, 0, 2013, 0, 0) + body)
server.recv(4096)
"#;

#[test]
#[ignore = "nightly: needs MongoDB"]
fn mongodb_survives_a_kill_with_each_mechanism() {
    let program = Bench::new().run("fetch mongodb").exits(0).out;
    let keys = format!("hosts.mounts = ['{}']", program.trim().trim_end_matches("/bin/mongod"));
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-1"] {
        let command = format!(
            "cat key crt >pem; mkdir -p db; cat >account.py <<'END'\n{}END
until python3 account.py 2>/dev/null; do sleep 0.2; done &
exec {} --dbpath db --bind_ip_all --nounixsocket --auth --tlsMode preferTLS --tlsCertificateKeyFile pem \
  --tlsCAFile crt --tlsAllowConnectionsWithoutCertificates --wiredTigerCacheSizeGB 0.25",
            CREATE_ACCOUNT.replace("MECHANISM", mechanism),
            program.trim()
        );
        let url = "mongodb://app:PASSWORD@{ip:s1}/shop?authSource=admin&tls=true&journal=true";
        survives_a_kill_with(&keys, &command, url);
    }
}

#[test]
fn redis_survives_a_kill() {
    let command = r#"exec redis-server --port 0 --tls-port 6379 --tls-cert-file crt --tls-key-file key \
  --tls-auth-clients no --requirepass "$DB_PASSWORD" --appendonly yes --appendfsync always"#;
    survives_a_kill(command, "rediss://:PASSWORD@{name}/2");
}

#[test]
fn a_client_of_a_redis_cluster_finds_the_master_of_its_slot() {
    let plan = r#"time-limit = '2s'
[deploy.server]
command = 'redis-server --protected-mode no --cluster-enabled yes'
ports = [6379]
setup = 'redis-cli --cluster create {ip:s1}:6379 {ip:s2}:6379 {ip:s3}:6379 --cluster-yes'
[deploy.client]
url = 'redis+cluster://localhost'"#;
    let result = result(plan, 0);
    for host in result["clients"]["hosts"].as_array().unwrap() {
        assert!(host["ok"].as_u64() > Some(0), "{result:#}");
    }
}

#[test]
fn commands_find_the_stale_reads_of_an_isolated_replica() {
    let plan = r#"workload = 'register'
rate = 5
time-limit = '7s'
script = [{ at = '2s', lasting = '4s', fault = 'partition', target = 'host:s2' }]
nodes = 2
[deploy]
promises.linearizable = 'always'
workload = { set = 'redis-cli -e set x {value}', get = 'redis-cli -e get x', rejected = 'READONLY' }
[deploy.server]
command = """[ {name} = s1 ] || master='--replicaof {ip:s1} 6379'
exec redis-server --protected-mode no --repl-diskless-sync-delay 0 $master"""
"#;
    let result = result(plan, 1);
    assert!(
        result["clients"]["stale-read-age"].as_u64() > Some(1_000_000_000),
        "{result:#}"
    );
}

#[test]
fn a_wrong_client_is_refused_with_a_remedy() {
    for (keys, remedy) in [
        ("client.url = 'oracle://a'", "url must start with postgres://"),
        ("client.url = 'http://a'", "write is missing"),
        (
            "client = { url = 'redis://a', write = 'PUT /' }",
            "belongs to a url with http",
        ),
        ("client = { url = 'redis://a', on = 'app' }", "one of s1, s2, s3"),
        ("client = { url = 'redis://a', conections = 2 }", "`connections`"),
        ("client.url = 'redis+sentinel://{name}/shop'", "remove the placeholder"),
        (
            "client.url = 'redis://a'\npromises.stability = 'always'",
            "no checker of this run",
        ),
        ("workload = { set = 'a', get = 'b' }", "workload = \"register\""),
    ] {
        let error = run(&format!("[deploy]\nserver.command = 'true'\n{keys}"))
            .1
            .exits(2)
            .err;
        assert!(error.contains(remedy), "{keys}: {error}");
    }
}

/// The second server starts late and on another port.
#[test]
fn a_url_has_a_variable_and_a_port_for_each_host() {
    let bench = Bench::new();
    let plan = r#"
        nodes = 2
        time-limit = "1s"
        deploy.host-ports = { s1 = 7001, s2 = 7002 }
        deploy.client = { url = "redis://:${DB_PASSWORD}@{name}:{port}", await-servers = true }
        deploy.server.env.DB_PASSWORD = "p@ss/word"
        deploy.server.command = """
            [ {name} = s1 ] || { sleep 3; set -- --replicaof s1 7001; }
            redis-server --port 700${HOSTNAME#s} --requirepass $DB_PASSWORD --masterauth $DB_PASSWORD "$@" \
                --repl-diskless-sync-delay 0"""
    "#;
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml").exits(0);
    let run = bench.store().join("candidate/latest");
    let stored = std::fs::read_to_string(run.join("plan.toml")).unwrap();
    assert!(
        stored.contains(":${DB_PASSWORD}@") && !stored.contains("p@ss"),
        "{stored}"
    );
    assert!(
        std::fs::read_to_string(run.join("logs/s2-server.log"))
            .unwrap()
            .contains("Ready to accept")
    );
    std::fs::write(bench.dir.path().join("plan.toml"), plan.replace(", s2 = 7002", "")).unwrap();
    let refused = bench.run("run plan.toml").exits(2).err;
    assert!(refused.contains("{port} has no value for s2"), "{refused}");
}
