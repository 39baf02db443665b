//! Tests of the stand-in for outside services on local hosts, which have no route out.
use crate::common::{Bench, Ran, shop};
use splitbrain_core::writes::WriteOutcome;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

/// Each replica charges the same orders, and retries. Its argument is the expression of the idempotency key.
const CHARGER: &str = r#"
import itertools, os, smtplib, ssl, sys, time, urllib.request as web, uuid
host, trust = os.environ["SPLITBRAIN_HOST"], ssl.create_default_context()
trust.verify_flags |= ssl.VERIFY_X509_STRICT
upgraded = smtplib.SMTP("mail.shop.test", 587)
upgraded.starttls(context=trust)
for number, server in enumerate([upgraded, smtplib.SMTP_SSL("mail.shop.test", context=trust)]):
    server.login("shop", "password")
    server.sendmail("a@shop.test", "b@shop.test", f"Subject: order={host}-{number}\r\n\r\nPay.")
for order in itertools.count():
    request = web.Request("https://pay.test/charges", b"order=%d" % order, {"Idempotency-Key": eval(sys.argv[1])})
    try:
        answer = web.urlopen(request, context=trust)
    except OSError:
        answer = web.urlopen(request, context=trust)
    assert (answer.status, answer.read()) == (201, b"paid")
    open("paid", "w").close()
    time.sleep(0.1)
"#;
const KEYS: &str = "outside = ['pay.test', '*.shop.test']\nanswers.'/charges' = { status = 201, body = 'paid' }";

fn run(bench: &Bench, program: (&str, &str), command: &str, top: &str, keys: &str) -> Ran {
    run_with(bench, program, command, top, keys, "")
}

fn run_with(bench: &Bench, (file, source): (&str, &str), command: &str, top: &str, keys: &str, own: &str) -> Ran {
    let ready = if file.ends_with(".py") { "test -e paid" } else { "true" };
    let plan = format!(
        "time-limit = '3s'\ncandidates = 2\n{top}\n[deploy]\nfailure-timeout = '1s'\n{keys}\n[deploy.candidate]\n\
         command = {command:?}\nready = '{ready}'\nfiles = ['{file}']\nobserve.writes = 'order=(?P<job>\\S+)'{own}"
    );
    for (name, text) in [(file, source), ("plan.toml", &plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    let flags = if top.is_empty() { "--faults none" } else { "" };
    bench.run(&format!("run plan.toml --seed 1 {flags}"))
}

fn charge(bench: &Bench, key: &str, top: &str, keys: &str) -> Ran {
    run(
        bench,
        ("charger.py", CHARGER),
        &format!("/usr/bin/python3 charger.py '{key}'"),
        top,
        keys,
    )
}

#[test]
fn a_key_counts_once_among_all_replicas_and_a_new_key_counts_again() {
    let bench = Bench::new();
    charge(&bench, "str(order)", "", KEYS).exits(0);
    let writes = shop::writes(&bench);
    let first = writes.iter().filter(|write| write.job.as_deref() == Some("0"));
    assert!(first.map(|write| write.outcome).collect::<BTreeSet<_>>() == [WriteOutcome::Ok, WriteOutcome::Fail].into());
    assert_eq!(
        writes
            .iter()
            .filter(|write| write.kind == "MAIL mail.shop.test")
            .count(),
        4
    );
    charge(&bench, "str(uuid.uuid4())", "", KEYS).exits(1);
}

#[test]
fn the_retry_after_a_lost_answer_changes_nothing() {
    let bench = Bench::new();
    let source = CHARGER.replace("count()", "count(int(host[1:]) * 10000)");
    let script = "script = [{ at = '1s', lasting = '1s', fault = 'lost-answer' }]";
    run(
        &bench,
        ("a.py", &source),
        "/usr/bin/python3 a.py 'str(order)'",
        script,
        KEYS,
    )
    .exits(0);
    let writes = shop::writes(&bench);
    let lost = writes.iter().find(|write| write.unacknowledged).unwrap();
    assert!(
        writes
            .iter()
            .any(|write| write.job == lost.job && write.outcome == WriteOutcome::Fail)
    );
}

#[test]
fn an_sdk_with_its_own_bundle_trusts_the_stand_in() {
    let source = r#"
import os, sys, time, urllib.request
assert sys.customized and not any("splitbrain-python" in entry for entry in sys.path)
import ssl
assert open("bundle.pem").read() == open("/etc/ssl/certs/ca-certificates.crt").read()
trust = ssl.create_default_context(cafile="bundle.pem")
while not time.sleep(0.1):
    urllib.request.urlopen("https://pay.test/", b"order=" + os.urandom(8).hex().encode(), context=trust)
    open("paid", "w").close()
"#;
    let command = "mkdir -p lib && echo 'import sys; sys.customized = True' >lib/sitecustomize.py && \
        cp /etc/ssl/certs/ca-certificates.crt bundle.pem && exec /usr/bin/python3 a.py";
    let bench = Bench::new();
    let own = "\nenv.PYTHONPATH = 'lib'";
    run_with(&bench, ("a.py", source), command, "", KEYS, own).exits(0);
    assert!(shop::writes(&bench).iter().any(|write| write.is_accepted()));
}

#[test]
fn invalid_names_and_answers_are_refused_with_a_remedy() {
    for (keys, remedy) in [
        ("outside = ['https://pay.test']", "without scheme"),
        ("outside = ['127.0.0.1']", "write a host name"),
        ("outside = ['c1']", "is a host of the run"),
        ("answers.'/a' = {}", "add the name"),
        ("outside = ['*']\nanswers.charges = {}", "NAME/PATH"),
        ("outside = ['*']\nanswers.'/a'.status = 99", "200 to 599"),
        ("outside = ['*']\n[hosts]\nisolation = 'off'", "--isolation on"),
    ] {
        let ran = charge(&Bench::new(), "", "", keys).exits(2);
        assert!(ran.err.contains(remedy), "{keys}: {}", ran.err);
    }
}

#[test]
#[ignore = "nightly: compiles Java on each host"]
fn node_and_java_trust_the_stand_in() {
    let node = "setInterval(() => fetch('https://pay.test/', {method: 'POST', body: 'order=' + Math.random()}), 200)";
    let java = r#"import java.net.http.*; class A { public static void main(String[] words) throws Exception {
        for (var client = HttpClient.newHttpClient();; Thread.sleep(200)) client.send(
            HttpRequest.newBuilder(java.net.URI.create("https://pay.test/"))
                .POST(HttpRequest.BodyPublishers.ofString("order=" + Math.random())).build(),
            HttpResponse.BodyHandlers.discarding()); } }"#;
    for (file, command) in [(("a.js", node), "node a.js"), (("A.java", java), "java A.java")] {
        let bench = Bench::new();
        run(&bench, file, command, "", KEYS).exits(0);
        assert!(
            shop::writes(&bench).iter().any(|write| write.is_accepted()),
            "{command}"
        );
    }
}

#[test]
#[ignore = "nightly: a whole discovery"]
fn init_writes_the_names_and_the_call_into_the_plan() {
    let source = r#"
import redis, socket, time, urllib.request
HOLD = "if (redis.call('get', 'l') or ARGV[1]) == ARGV[1] then return redis.call('set', 'l', ARGV[1], 'px', 2000) end"
server = redis.Redis("s1", socket_timeout=0.5)
while not time.sleep(0.2):
    try:
        if server.eval(HOLD, 0, socket.gethostname()):
            urllib.request.urlopen("https://pay.test/charges", b"amount=5")
    except redis.RedisError:
        pass
"#;
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("a.py"), source).unwrap();
    let mut init = bench.command("init --servers redis");
    Ran::of(init.args(["--", "/usr/bin/python3", "a.py"]).output().unwrap()).exits(0);
    let plan = std::fs::read_to_string(bench.dir.path().join("splitbrain.toml")).unwrap();
    assert!(plan.contains("\noutside = [\"pay.test\"]"), "{plan}");
    assert!(
        plan.lines()
            .any(|line| line.starts_with("writes") && line.contains("charges")),
        "{plan}"
    );
}

#[test]
fn init_stores_requests_privately_and_without_secrets() {
    let source = r#"
import base64, json, os, redis, socket, time, urllib.parse, urllib.request
HOLD = "if (redis.call('get', 'l') or ARGV[1]) == ARGV[1] then return redis.call('set', 'l', ARGV[1], 'px', 1000) end"
server, key = redis.Redis("s1", socket_timeout=0.3), os.environ["API_KEY"]
query, body = urllib.parse.urlencode({"key": key}), base64.b64encode(b"me:" + key.encode())
while not time.sleep(0.2):
    try:
        if server.eval(HOLD, 0, socket.gethostname()):
            urllib.request.urlopen("http://pay.test/charges?" + query, body)
            print("sent", query, flush=True)
    except redis.RedisError:
        pass
"#;
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("a.py"), source).unwrap();
    let mut init = bench.command("init --servers redis -e API_KEY=madeup+made/up==");
    let ran = Ran::of(init.args(["--", "/usr/bin/python3", "a.py"]).output().unwrap());
    let mut texts = vec![ran.out, ran.err];
    for name in ["init-evidence.jsonl", "init-choices.json"] {
        let file = bench.store().join(name);
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        texts.push(std::fs::read_to_string(file).unwrap());
    }
    assert!(texts[2].contains("charges?key=<secret> bWU6<secret>"), "{}", texts[2]);
    for text in texts {
        assert!(!text.contains("madeup%2B") && !text.contains("bWFkZXVw"), "{text}");
    }
}
