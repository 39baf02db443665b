//! Tests of what TLS between a program and its server means for the tap.
use crate::common::{Bench, Ran};
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn run(bench: &Bench, servers: &str, source: &str, flags: &str) -> Ran {
    let plan = format!(
        "time-limit = '2s'\ncandidates = 2\n[deploy]\nfailure-timeout = '1s'\nservers = '{servers}'\n\
         [deploy.candidate]\ncommand = '/usr/bin/python3 a.py'\nfiles = ['a.py']\nready = 'test -e sent'\n\
         observe.writes = 'INSERT\\D*(?P<job>\\d+)'"
    );
    for (name, text) in [("a.py", source), ("plan.toml", &plan)] {
        fs::write(bench.dir.path().join(name), text).unwrap();
    }
    bench.run(&format!("run plan.toml --seed 1 --faults none {flags}"))
}

#[test]
fn an_encrypted_connection_gets_the_switch_of_its_driver() {
    let source = r#"
import socket, ssl, time
while not time.sleep(0.2):
    try:
        ssl.create_default_context().wrap_socket(socket.create_connection(("s1", 6379), 0.2), server_hostname="s1")
    except OSError:
        open("sent", "w").close()
"#;
    let ran = run(&Bench::new(), "redis", source, "").exits(3);
    let text = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("use redis:// instead of rediss://"), "{text}");
}

#[test]
fn mariadb_offers_no_tls_although_its_default_does() {
    // Debian 12 has version 10.11. With these defaults, it offers TLS as 11.4 does.
    let server = r#"#!/bin/sh
[ "$1" = --no-defaults ] || exec /usr/sbin/mariadbd "$@"
shift
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s1 -keyout key.pem -out certificate.pem 2>/dev/null || exit
exec /usr/sbin/mariadbd --no-defaults --ssl --ssl-key="$PWD/key.pem" --ssl-cert="$PWD/certificate.pem" "$@"
"#;
    let source = r#"
import itertools, os, pymysql, time
assert os.environ["MARIADB_TLS_DISABLE_PEER_VERIFICATION"]
server = pymysql.connect(host="s1", user="root", database="app", autocommit=True)
assert not server.server_capabilities & pymysql.constants.CLIENT.SSL
server.query("CREATE TABLE IF NOT EXISTS jobs (id BIGINT)")
for job in itertools.count(int(os.environ["SPLITBRAIN_HOST"][1:]) * 10000):
    server.query(f"INSERT INTO jobs VALUES ({job})")
    open("sent", "w").close()
    time.sleep(0.1)
"#;
    let bench = Bench::new();
    let program = bench.dir.path().join("mariadbd");
    fs::write(&program, server).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let option = format!("-o mariadb-bin={}", program.display());
    run(&bench, "mariadb", source, &option).exits(0);
}
