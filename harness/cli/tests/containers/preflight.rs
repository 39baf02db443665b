//! Tests with SSH hosts that cannot run a plan. Each run must name the problem, exit with code 2, and store nothing.
use crate::common::Bench;
use crate::common::machines::{SshHosts, eventually};
use crate::common::pty;
use std::time::Duration;

const RAFT: &str = "--nodes 1 --faults none";
const ETCD: &str = "--system etcd --nodes 2 --faults none";

#[track_caller]
fn check(hosts: &str, plan: &str, words: &[&str]) -> String {
    let bench = Bench::new();
    let error = bench.run(&format!("run {hosts} {plan} --time-limit 1s")).exits(2).err;
    println!("{error}");
    assert!(
        words.iter().all(|word| error.contains(word)),
        "expected {words:?} in: {error}"
    );
    assert!(!error.contains("earlier run") && !bench.store().exists(), "{error}");
    error
}

fn check_accepted(hosts: &str, plan: &str) -> Bench {
    let bench = Bench::new();
    bench.run(&format!("run {hosts} {plan} --time-limit 2s")).exits(0);
    bench
}

#[test]
fn missing_programs_and_blocked_ports_are_named() {
    let hosts = SshHosts::start(2);
    let flags = &hosts.flags(2);
    let on_n2 = |command| hosts.exec(&hosts.names[1], command);
    assert!(check_accepted(flags, ETCD).history("etcd").header.versions["etcd"].starts_with("3."));

    on_n2("iptables -A INPUT -p tcp --dport 2380 -j DROP");
    assert!(!check(flags, ETCD, &["n1 cannot reach n2:2380"]).contains("n2 cannot"));
    on_n2("iptables -F INPUT; iptables -A INPUT -p udp -j DROP");
    check(flags, "--nodes 1 --faults partition", &["allow UDP port"]);
    on_n2("iptables -F INPUT; /usr/sbin/sshd -p 2380");
    on_n2("printf '#!/bin/sh\necho etcd Version: 3.3.25' >/usr/bin/etcd");
    check(
        flags,
        ETCD,
        &["n2 has etcd 3.3.25, but needs 3.4 or later", "n2 cannot listen on"],
    );
    on_n2("rm /usr/bin/etcd");
    check(flags, ETCD, &["n2 has no etcd: apt-get install etcd-server"]);
    check(
        flags,
        "--candidate ruby --candidates 1 --faults none",
        &["c1 has no ruby"],
    );

    check(
        flags,
        "--system etcd --nodes 2 --faults disk",
        &["disk faults: host n1", "/dev/fuse"],
    );
    check(
        flags,
        "--nodes 1 --faults clock --clock host",
        &["clock faults: host n1", "shares its clock"],
    );
    for name in &hosts.names {
        hosts.exec(name, "rm /usr/sbin/ip*tables* $(command -v tc)");
    }
    check(
        flags,
        "--nodes 1 --faults partition",
        &["partition faults: host n1", "apt-get install iptables"],
    );
    check(
        flags,
        "--nodes 1 --faults packet",
        &["packet faults", "apt-get install iproute2"],
    );
    hosts.are_clean_within(Duration::from_secs(30));
}

#[test]
fn missing_rights_refuse_only_the_faults_that_need_them() {
    let profile = tempfile::NamedTempFile::new().unwrap();
    let rule = r#"{"names": ["ptrace"], "action": "SCMP_ACT_ERRNO"}"#;
    std::fs::write(
        &profile,
        format!(r#"{{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{rule}]}}"#),
    )
    .unwrap();
    let hosts = SshHosts::start_with(2, &["--security-opt", &format!("seccomp={}", profile.path().display())]);
    let flags = &hosts.flags(2);
    check(flags, "--nodes 1 --faults partition", &["--cap-add NET_ADMIN"]);
    check(flags, "--nodes 1 --faults clock", &["cannot be skewed", "ptrace"]);
    check_accepted(flags, RAFT);
}

#[test]
#[ignore = "nightly: slow; tier 2 has a shorter test of this feature"]
fn wrong_lists_of_hosts_and_sudo_settings_are_named() {
    let hosts = SshHosts::start(2);
    let flags = &hosts.flags(2);
    let on_n1 = |command| hosts.exec(&hosts.names[0], command);
    check(&hosts.flags(1), RAFT, &["needs 2 hosts"]);
    let twice = flags.replace(&hosts.ports[1].to_string(), &hosts.ports[0].to_string());
    check(&twice, RAFT, &["list each host once"]);
    let alias = twice.replacen("127.0.0.1", "localhost", 1) + " --accept-new-host-keys";
    check(&alias, RAFT, &["list each machine once"]);
    check(
        &flags.replace("id_ed25519", "none"),
        RAFT,
        &["failed to read the identity"],
    );

    let alice = &flags.replacen("root@", "alice@", 1);
    check(alice, RAFT, &["NOPASSWD"]);
    on_n1("printf 'alice ALL=(ALL) NOPASSWD: ALL\nDefaults requiretty\n' >/etc/sudoers.d/alice");
    check(alice, RAFT, &["`Defaults:alice !requiretty`"]);
    on_n1("echo 'Defaults:alice !requiretty' >>/etc/sudoers.d/alice");
    check_accepted(alice, RAFT);
    on_n1("rm /usr/bin/sudo");
    check(alice, RAFT, &["sudo is not installed"]);
}

#[test]
fn noexec_homes_and_sshd_settings_are_named() {
    let hosts = SshHosts::start_with(2, &["--tmpfs", "/root:noexec,mode=700"]);
    // sshd passes its configuration to each connection, so it must read the file again.
    let configure = |setting: &str| {
        let n1 = &hosts.names[0];
        hosts.exec(n1, &format!("echo '{setting}' >/etc/ssh/sshd_config.d/test.conf"));
        hosts.exec(n1, "pid=$(cat /run/sshd.pid); rm /run/sshd.pid; kill -HUP $pid");
        eventually("sshd", Duration::from_secs(60), || {
            hosts
                .try_exec(n1, "test -s /run/sshd.pid")
                .map(drop)
                .ok_or("no pid file".into())
        });
    };
    check(&hosts.flags(2), RAFT, &["noexec", "--remote-dir"]);
    check(
        &(hosts.flags(2) + " --remote-dir /tmp"),
        RAFT,
        &["other users can change /tmp"],
    );
    let flags = &(hosts.flags(2) + " --remote-dir /opt/splitbrain");
    configure("MaxSessions 1");
    check_accepted(flags, RAFT);
    configure("MaxSessions 0");
    check(flags, RAFT, &["set MaxSessions"]);
}

#[test]
fn a_handshake_may_take_longer_than_the_dead_man_time() {
    let hosts = SshHosts::start(2);
    let slow_tc = r#"#!/bin/sh
case "$*" in *show*) ;; *) mkdir /tmp/slept 2>/dev/null && sleep 7 ;; esac
exec /usr/sbin/tc "$@""#;
    hosts.exec(
        &hosts.names[0],
        &format!("echo '{slow_tc}' >/usr/local/bin/tc; chmod +x /usr/local/bin/tc"),
    );
    check_accepted(&(hosts.flags(2) + " --dead-man 5s"), RAFT);
    hosts.exec(&hosts.names[0], "test -d /tmp/slept");
}

#[test]
fn text_from_ssh_hosts_is_escaped() {
    let hosts = SshHosts::start(2);
    // A run uses these programs in reverse order, so the newest broken program always fails first.
    for program in ["etcd", "iptables-save", "uname"] {
        let script = format!("#!/bin/sh\necho \"{0}\"; echo \"{0}\" >&2; exit 1", pty::HOSTILE);
        hosts.exec(
            &hosts.names[0],
            &format!("cd /usr/local/bin; echo '{script}' >{program}; chmod +x {program}"),
        );
        pty::check(&Bench::new(), &format!("run {} {ETCD}", hosts.flags(2)), &[]);
    }
}
