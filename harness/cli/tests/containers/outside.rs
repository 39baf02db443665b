//! Tests of the stand-in in containers. The only address outside of a run is a port that the test has opened.
use crate::common::machines::{base_image, one_docker_run};
use crate::common::{Bench, Ran, shop};
use serde_json::json;
use std::net::TcpListener;
use std::process::Command;

/// Perl. It connects to its second argument once, needs its first one to resolve, and then places orders.
const CLIENT: &str = r#"use IO::Socket; $id = int rand 1e12;
    IO::Socket::INET->new(PeerAddr => $ARGV[1], Timeout => 3) if $ARGV[1];
    gethostbyname $ARGV[0] and -s $ENV{SSL_CERT_FILE} or die;
    while (1) { select undef, undef, undef, 0.1; $n++; $c = IO::Socket::INET->new("pay.test:80") or die;
        print $c "POST /orders/$id-$n HTTP/1.0\r\nHost: shop\r\n\r\n"; <$c> }"#;

fn run(file: (&str, &str), keys: &str, flags: &str) -> Ran {
    let plan = format!(
        "time-limit = '2s'\n[deploy]\nfailure-timeout = '1s'\n{}\n{keys}",
        shop::OBSERVE
    );
    let bench = Bench::new();
    let image = base_image();
    for (name, text) in [file, ("plan.toml", &plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    let ran = bench
        .run(&format!(
            "run plan.toml --seed 1 --faults none --base-image {image} {flags}"
        ))
        .exits(0);
    assert!(
        shop::writes(&bench)
            .iter()
            .any(|write| write.accepted_job().is_some_and(|job| job.ends_with("-1")))
    );
    ran
}

fn network(arguments: &[&str]) -> String {
    let output = Command::new("docker").arg("network").args(arguments).output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_string()
}

/// A network that gives this machine an address.
struct Network(String);

impl Drop for Network {
    fn drop(&mut self) {
        network(&["rm", &self.0]);
    }
}

#[test]
#[ignore = "nightly: repeats a local test in containers"]
fn an_isolated_container_reaches_the_stand_in() {
    let _one = one_docker_run();
    let keys = "outside = ['*']\ncandidate.command = 'perl a.pl c1'\ncandidate.files = ['a.pl']";
    run(("a.pl", CLIENT), keys, "--env docker");
}

#[test]
#[ignore = "nightly: starts a project twice"]
fn only_a_star_closes_the_route_out_of_a_project() {
    let _one = one_docker_run();
    let own = Network(network(&["create", &format!("outside-test-{}", std::process::id())]));
    let address = network(&["inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", &own.0]);
    for (name, is_open) in [("pay.test", true), ("*", false)] {
        let listener = TcpListener::bind((address.as_str(), 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let script = CLIENT.replace('$', "$$");
        let target = listener.local_addr().unwrap().to_string();
        let app = json!({"image": base_image(), "command": ["perl", "-e", script, "app", target], "scale": 2});
        let keys = format!("outside = ['{name}']\n[compose]\nfile = 'compose.yaml'\ncandidates = 'app'\njobs = []");
        let ran = run(
            ("compose.yaml", &json!({"services": {"app": app}}).to_string()),
            &keys,
            "",
        );
        assert_eq!(ran.err.contains("can reach real services"), is_open, "{}", ran.err);
        assert_eq!(listener.accept().is_ok(), is_open, "{name}");
    }
}
