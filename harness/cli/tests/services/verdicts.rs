//! Tests of the verdicts on small elections whose behaviour is known.
use crate::common::failovers::check_failovers;
use crate::common::{Bench, verdict};

/// Creates a plan for a Python candidate without tokens. `script` contains the faults.
fn bench(program: &str, script: &str) -> Bench {
    let bench = Bench::new();
    let library = include_str!("../../../../workloads/clients/protocol/python/candidate.py");
    let plan = format!(
        "system = 'candidate'\nenvironment = 'local'\nscript = [{script}]\n[deploy]\ntokens = false\n\
         candidate = {{ command = '/usr/bin/python3 main.py', files = ['main.py', 'candidate.py'] }}"
    );
    for (name, text) in [("main.py", program), ("candidate.py", library), ("plan.toml", &plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    bench
}

#[test]
fn an_election_without_epochs_passes() {
    let program = "import candidate\ncandidate.run(lambda: candidate.HOST == 'c1' and candidate.lead(0).wait())";
    let bench = bench(program, "");
    let ran = bench.run("run plan.toml --time-limit 1s").exits(0);
    assert!(ran.out.contains("No fault was injected"), "{}", ran.out);
    let outcome = bench.verdicts("candidate");
    assert_eq!(verdict(&outcome, "leader-per-epoch")["does-not-apply"], true);
}

/// Holds a lease of 1 s. The renewal has no timeout, so a disconnected holder continues to lead.
const BLOCKED_RENEWAL: &str = r#"
import socket, candidate

def campaign():
    with socket.create_connection((candidate.servers(6379)[0].split(':')[0], 6379)) as redis:
        def ask(command):
            redis.sendall(command.encode() + b'\r\n')
            return redis.recv(99)
        renew = f"return redis.call('get','k')=='{candidate.HOST}' and redis.call('pexpire','k',1000) or 0"
        if ask(f'SET k {candidate.HOST} NX PX 1000').startswith(b'+OK'):
            ended = candidate.lead(0)
            while not ended.wait(0.2) and ask(f'EVAL "{renew}" 0').startswith(b':1'):
                pass

candidate.run(campaign)
"#;

#[test]
fn the_failure_timeout_decides_a_long_overlap() {
    let script = "{ at = '1s', lasting = '10s', fault = 'partition', shape = 'leader-from-servers' }";
    let bench = bench(BLOCKED_RENEWAL, script);
    let line = "run plan.toml --servers redis --time-limit 12s --seed 1";
    let ran = bench.run(&format!("{line} --failure-timeout 1s")).exits(1);
    assert!(ran.out.contains("did not step down within 2s"), "{}", ran.out);
    assert!(!ran.out.contains("was not checked"), "{}", ran.out);
}

#[test]
fn a_failover_of_etcd_counts_from_the_fault() {
    // A member that returns can start elections, which would delay the next fault of the same run.
    for fault in ["partition", "kill", "pause"] {
        check_failovers("etcd", "local", &[fault], 9);
    }
}
