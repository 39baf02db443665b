//! Tests of the connection fault with which chosen requests fail, against real servers and their own clients.
use crate::common::Bench;

/// Repeats `ask` on one candidate until it works, and then through the fault. Returns its later outputs.
fn answers(servers: &str, keys: &str, ask: &str) -> Vec<String> {
    let bench = Bench::new();
    let plan = format!(
        "candidates = 1\nnodes = 1\ntime-limit = '9s'
         script = [{{ at = '1s', lasting = '5s', fault = 'connection', target = 'leader', connection = {{ {keys} }} }}]
         [deploy]\n{servers}
         [deploy.candidate]\nobserve.elected = '^ready'
         command = '''ask() {{ {ask}; }}; until ask | grep -q WORKS; do sleep 0.1; done 2>/dev/null
         echo ready; while sleep 0.2; do echo answer $(ask 2>&1); done'''"
    );
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("run plan.toml --seed 1").exits(0);
    let run = bench.latest("candidate");
    let history = serde_json::to_string(&bench.history("candidate").events).unwrap();
    assert!(history.contains(" requests have failed"), "the fault was not verified");
    let log = std::fs::read_to_string(run.join("logs/c1-candidate.log")).unwrap();
    let mut answers: Vec<_> = log
        .lines()
        .filter_map(|line| Some(line.strip_prefix("answer ")?.to_string()))
        .collect();
    answers.dedup();
    answers
}

/// The injection and the healing can each break one request, so other answers may lie between the expected ones.
fn assert_fails_for_a_time(answers: &[String], failure: &str) {
    let mut from_failure = answers.iter().skip_while(|answer| *answer != failure);
    assert!(from_failure.any(|answer| answer.contains("WORKS")), "{answers:?}");
}

#[test]
fn etcd_refuses_one_path_while_another_one_works() {
    let ask = r#"for call in range put; do curl -so /dev/null -w '%{http_code} ' -d '{"key":"YQ=="}' \
        http://s1:2379/v3/kv/$call; done | sed 's/200 200/WORKS/'"#;
    let keys = "answer = '429', method = 'POST', path = '*/put', peer = 's1', port = 2379";
    assert_fails_for_a_time(&answers("servers = 'etcd'", keys, ask), "200 429");
}

#[test]
fn an_https_server_refuses_a_path_for_a_client_that_accepts_any_certificate() {
    let server = "server = { ports = [4433], command = '''openssl req -x509 -newkey ed25519 -nodes -subj /CN=a \
                  -keyout key -out crt; exec openssl s_server -key key -cert crt -www''' }";
    let ask = "for path in a b; do curl -kso /dev/null -w '%{http_code} ' https://s1:4433/$path; done | \
               sed 's/200 200/WORKS/'";
    assert_fails_for_a_time(
        &answers(server, "answer = '503', path = '/b', tls = true", ask),
        "200 503",
    );
}

#[test]
fn redis_refuses_writes_and_serves_reads() {
    let ask = r"printf 'multi\nset k v\nexec\nget k\n' | redis-cli -h s1 | sed s/^QUEUED/WORKS/";
    let failure = "OK READONLY You can't write against a read only replica. \
                   EXECABORT Transaction discarded because of previous errors. v";
    assert_fails_for_a_time(&answers("servers = 'redis'", "answer = 'read-only'", ask), failure);
}

#[test]
fn a_client_that_waits_for_a_reply_sees_the_healing() {
    let ask = "redis-cli -h s1 set k v | grep READONLY && redis-cli -h s1 subscribe news >/dev/null 2>&1; echo WORKS";
    let answers = answers("servers = 'redis'", "answer = 'read-only'", ask);
    assert!(
        answers.iter().any(|answer| answer.starts_with("READONLY")),
        "{answers:?}"
    );
    assert_eq!(answers.last().unwrap(), "WORKS");
}

/// The client sees the healing as a reset, or as the end of its stream if the proxy closes the connection first.
#[test]
fn the_healing_spares_a_connection_with_the_local_port_of_a_client() {
    let bystander = "from socket import *
def connect(address):
    end = socket(); end.setsockopt(SOL_SOCKET, SO_REUSEADDR, 1); end.bind((str(), 20000)); end.connect(address)
    return end
server = create_server((str(), 0))
spared, client = connect(server.getsockname()), connect(('s1', 6379))
try: client.recv(1)
except OSError: pass
__import__('time').sleep(0.3); spared.send(b'x'); print('spared')";
    let ask = format!("redis-cli -h s1 set k v | grep -q READONLY && /usr/bin/python3 -c \"{bystander}\"; echo WORKS");
    let answers = answers("servers = 'redis'", "answer = 'read-only'", &ask);
    assert!(answers.iter().any(|answer| answer == "spared WORKS"), "{answers:?}");
}

#[test]
fn postgresql_refuses_writes_and_serves_reads() {
    let ask = r#"psql -h s1 -U postgres -Atq -c 'select 7' -c 'begin read write' \
        -c "create temp table t (a int); select 'WORKS'" 2>&1 | grep -v ^CONTEXT"#;
    let failure = "7 ERROR: cannot set transaction read-write mode during recovery \
                   ERROR: cannot execute CREATE TABLE in a read-only transaction";
    assert_fails_for_a_time(&answers("servers = 'postgres'", "answer = 'read-only'", ask), failure);
}
