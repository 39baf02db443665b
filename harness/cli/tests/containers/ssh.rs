//! Tests of runs over SSH. The hosts are containers with sshd. The tests cover faults, a killed control process, lost
//! hosts, and invalid input.
use crate::common::all_faults::{SCRIPTED_SABOTAGES, assert_all_faults_are_proven, script_of_all_faults};
use crate::common::machines::{SshHosts, eventually, sh};
use crate::common::{Bench, Ran, elections, faults};
use std::process::Child;
use std::time::Duration;

fn start_until_fault(bench: &Bench, line: &str) -> Child {
    let mut child = bench.command(line).spawn().unwrap();
    eventually("a fault", Duration::from_secs(120), || {
        let text = std::fs::read_to_string(bench.store().join("raft/latest/history.jsonl")).unwrap_or_default();
        if let Ok(Some(_)) = child.try_wait() {
            return Ok(());
        }
        let acted = text
            .lines()
            .any(|line| line.contains("\"type\":\"ok\",\"f\":\"fault\""));
        acted.then_some(()).ok_or("no fault yet".to_string())
    });
    child
}

#[test]
fn all_faults_work_over_ssh() {
    let hosts = SshHosts::start(4);
    let bench = Bench::new();
    let script = script_of_all_faults("delay = \"40ms\"");
    let plan = format!("system = \"raft\"\nenvironment = \"ssh\"\nnodes = 3\ntime-limit = \"14s\"\n{script}");
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench
        .run(&format!("run plan.toml {} --seed 5", hosts.flags(4)))
        .exits(0);
    let history = bench.history("raft");
    assert_all_faults_are_proven(&history);
    assert!(elections(&history) >= 1);
    assert!(bench.latest("raft").join("logs/n1-member.log").is_file());
    hosts.are_clean_within(Duration::from_secs(5));
}

#[test]
#[ignore = "nightly: tier 2 has this run in containers"]
fn election_recipe_runs_over_ssh() {
    let hosts = SshHosts::start(5);
    let bench = Bench::new();
    let line = format!(
        "run --system etcd-election --nodes 2 --candidates 2 {} --faults partition,kill,pause --every 3s --lasting 2s \
         --time-limit 12s --seed 7",
        hosts.flags(5)
    );
    bench.run(&line).exits(0);
    let history = bench.history("etcd-election");
    assert!(faults(&history) >= 1 && elections(&history) >= 1);
    hosts.are_clean_within(Duration::from_secs(5));
}

#[test]
#[ignore = "nightly: six runs; tier 2 has them in the local environment"]
fn skipped_fault_fails_the_run() {
    let hosts = SshHosts::start(3);
    for (sabotage, fault) in SCRIPTED_SABOTAGES {
        let bench = Bench::new();
        let plan = format!(
            "system = \"raft\"\nenvironment = \"ssh\"\nnodes = 2\ntime-limit = \"8s\"\n[[script]]\nat = \"1s\"\n\
             lasting = \"1s\"\ntarget = \"one\"\n{fault}\n"
        );
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        let ran = bench
            .run(&format!(
                "run plan.toml {} --seed 1 --sabotage {sabotage}",
                hosts.flags(3)
            ))
            .exits(4);
        assert!(ran.err.contains("failed to inject"), "{sabotage}: {}", ran.err);
        hosts.are_clean_within(Duration::from_secs(5));
    }
}

#[test]
fn hosts_heal_themselves_when_control_is_killed() {
    let hosts = SshHosts::start(4);
    for (n, faults) in ["partition", "pause", "packet,clock"].iter().enumerate() {
        let bench = Bench::new();
        let line = format!(
            "run {} --nodes 3 --faults {faults} --every 1s --lasting 30s --time-limit 60s --dead-man 8s --seed {n}",
            hosts.flags(4)
        );
        let mut child = start_until_fault(&bench, &line);
        child.kill().unwrap();
        let ran = Ran::of(child.wait_with_output().unwrap());
        assert_eq!(
            ran.code, None,
            "it ended before it was killed: {}\n{}",
            ran.out, ran.err
        );
        hosts.are_clean_within(Duration::from_secs(30));
    }
}

#[test]
fn lost_host_fails_the_run_and_others_are_healed() {
    let hosts = SshHosts::start(4);
    let bench = Bench::new();
    let line = format!(
        "run {} --nodes 3 --faults partition --every 1s --time-limit 60s --seed 4",
        hosts.flags(4)
    );
    let child = start_until_fault(&bench, &line);
    sh("docker", &["kill", &hosts.names[1]]);
    let ran = Ran::of(child.wait_with_output().unwrap()).exits(4);
    let error = ran.err.lines().find(|line| line.starts_with("error: ")).unwrap();
    assert!(error.contains("n2") && error.contains("lost"), "{}", ran.err);
    assert!(bench.latest("raft").join("report.html").is_file());
    for name in hosts.names.iter().filter(|name| **name != hosts.names[1]) {
        assert_eq!(hosts.ours_on(name), Vec::<String>::new());
    }
}

#[test]
fn errors_name_the_host_and_a_remedy() {
    let hosts = SshHosts::start(3);
    let bench = Bench::new();
    let base = |list: &str| {
        format!(
            "run --env ssh --nodes 2 --time-limit 5s --faults none --hosts {list} --identity {} --known-hosts {}",
            hosts.identity().display(),
            hosts.known_hosts().display()
        )
    };
    let check = |line: &str, words: &[&str]| {
        let ran = bench.run(line).exits(2);
        for word in words {
            assert!(ran.err.contains(word), "{line}\nlacks {word:?}: {}", ran.err);
        }
    };
    let good = hosts.list("root", 3);
    // One host has the wrong SSH port: no process listens on port 1.
    check(
        &base(&good.replace(&hosts.ports[1].to_string(), "1")),
        &["127.0.0.1:1", "refused the connection"],
    );
    check(&base(&hosts.list("root", 2)), &["3 hosts", "add hosts"]);
    // The hosts do not accept the new key.
    let wrong = bench.dir.path().join("wrong");
    sh(
        "ssh-keygen",
        &["-q", "-t", "ed25519", "-N", "", "-f", wrong.to_str().unwrap()],
    );
    let line = base(&good).replace(hosts.identity().to_str().unwrap(), wrong.to_str().unwrap());
    check(&line, &["root@127.0.0.1", "wrong"]);
    let empty = bench.dir.path().join("empty");
    std::fs::write(&empty, "").unwrap();
    let line = base(&good).replace(hosts.known_hosts().to_str().unwrap(), empty.to_str().unwrap());
    check(&line, &["SHA256:", "--accept-new-host-keys"]);
    bench.run(&format!("{line} --accept-new-host-keys --seed 1")).exits(0);
    // The user alice cannot use sudo.
    check(&base(&hosts.list("alice", 3)), &["alice", "sudo"]);
    // All containers share the clock of this machine, so a fault cannot change the clock of a single host.
    let line = base(&good).replace("--faults none", "--faults clock --clock host --every 1s --seed 1");
    check(&line, &["127.0.0.1", "shares its clock", "process"]);
    hosts.exec(&hosts.names[0], "mv /usr/sbin/iptables /usr/sbin/iptables.away");
    let line = base(&good).replace("--faults none", "--faults partition --every 1s --seed 1");
    check(&line, &["iptables", "apt-get install iptables"]);
    hosts.exec(&hosts.names[0], "mv /usr/sbin/iptables.away /usr/sbin/iptables");
    hosts.are_clean_within(Duration::from_secs(5));
}

#[test]
fn leftovers_on_a_host_stop_the_next_run() {
    let hosts = SshHosts::start(3);
    let bench = Bench::new();
    let line = format!(
        "run {} --nodes 2 --faults none --time-limit 3s --seed 1",
        hosts.flags(3)
    );
    hosts.exec(
        &hosts.names[2],
        "iptables -N SPLITBRAIN-IN && iptables -I INPUT -j SPLITBRAIN-IN && iptables -A INPUT -s 192.0.2.1 -j ACCEPT",
    );
    let ran = bench.run(&line).exits(2);
    assert!(
        ran.err.contains("SPLITBRAIN-IN") && ran.err.contains("splitbrain heal"),
        "{}",
        ran.err
    );
    let flags = hosts.flags(3);
    let cache = |script: &str| hosts.exec(&hosts.names[2], &format!("cd /root/.cache/splitbrain && {script}"));
    assert_eq!(cache("touch bin/other; find . -name splitbrain | wc -l").trim(), "1");
    bench.run(&format!("heal {flags}")).exits(0);
    assert_eq!(cache("find . -mindepth 2").trim(), "./bin/other");
    hosts.are_clean_within(Duration::from_secs(1));
    let rules = hosts.exec(&hosts.names[2], "iptables-save");
    assert!(rules.contains("192.0.2.1"), "what is not ours stays: {rules}");
    bench.run(&line).exits(0);
}

#[test]
fn stonith_kills_processes_and_detects_a_reset_without_effect() {
    let hosts = SshHosts::start(4);
    let bench = Bench::new();
    let plan = "system = 'multi-paxos'\nenvironment = 'ssh'\nnodes = 3\ntime-limit = '8s'\nstonith = 'reliable'\n\
                [[script]]\nat = '1s'\nlasting = '6s'\nfault = 'pause'\ntarget = 'leader'";
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let run = format!("run plan.toml {} --unfenced --seed 5", hosts.flags(4));
    bench.run(&run).exits(0);
    for (command, error) in [("true", "must reset this machine"), ("false", "exit status: 1")] {
        let ran = bench.run(&format!("{run} --reset-command {command}")).exits(4);
        assert!(
            ran.err.contains("STONITH failed") && ran.err.contains(error),
            "{}",
            ran.err
        );
    }
}

/// The first candidate leads as soon as `DB_HOST` resolves, and writes the own name of its machine.
const NAMES: &str = r#"
    candidates = 2
    nodes = 1
    time-limit = "2s"
    deploy.server.command = "sleep 600"
    deploy.effects = { on = "c1", command = "cat rows" }
    deploy.candidate.observe.elected = "won"
    deploy.candidate.command = """
        until getent hosts $DB_HOST; do sleep 1; done; [ $HOSTNAME = c1 ] || exec sleep 600
        echo won; while sleep 0.1; do uname -n >>rows; done"""
"#;

#[test]
#[ignore = "nightly: takes two minutes"]
fn names_resolve_on_machines_and_a_wrong_one_is_reported() {
    let hosts = SshHosts::start(3);
    let bench = Bench::new();
    let files = || {
        hosts
            .names
            .iter()
            .map(|name| hosts.exec(name, "cat /etc/hosts"))
            .collect::<Vec<_>>()
    };
    let before = files();
    let line = format!("run plan.toml {}", hosts.flags(3));
    let run = |name: &str| {
        let plan = format!("{NAMES}\ndeploy.candidate.env.DB_HOST = '{name}'");
        std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        bench.run(&line)
    };
    run("s1").exits(0);
    let effects = crate::common::verdict(&bench.verdicts("candidate"), "ordered-effects").clone();
    assert_eq!(effects["validity"], "valid", "{effects:#}");
    assert_eq!(files(), before);
    let failed = run("s1.invalid").exits(3).out;
    assert!(
        failed.contains("? signals: c1 cannot resolve the name s1.invalid"),
        "{failed}"
    );
    assert!(!failed.contains("correct the table observe"), "{failed}");
}

#[test]
fn aliases_and_jump_hosts_come_from_the_ssh_configuration() {
    let hosts = SshHosts::start(3);
    let bench = Bench::new();
    let key = hosts.identity().display().to_string();
    let port = hosts.ports[0];
    let config = format!(
        "Host gate\nHostName 127.0.0.1\nPort {port}\nHost one\nHostName {}\nProxyJump gate\nHost two\nHostName {}\n\
         ProxyCommand ssh -F ~/.ssh/config gate -W %h:%p\n\
         Host *\nUser root\nIdentityFile {key}\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n",
        hosts.names[1], hosts.names[2]
    );
    std::fs::create_dir(bench.dir.path().join(".ssh")).unwrap();
    std::fs::write(bench.dir.path().join(".ssh/config"), config).unwrap();
    let mut run = bench.command("run --env ssh --hosts one,two --nodes 1 --faults none --time-limit 1s");
    Ran::of(run.env("HOME", bench.dir.path()).output().unwrap()).exits(0);
}
