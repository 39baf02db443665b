//! Tests of a virtual address that keepalived moves between two machines with systemd.
use crate::common::machines::{eventually, sh, try_sh};
use crate::common::{Bench, verdict};
use std::time::Duration;

/// The image is not removed after the test.
const IMAGE: &str = "splitbrain-test-keepalived";
const PACKAGES: &str = "systemd systemd-sysv dbus openssh-server keepalived procps";
const BOOT: &str = "systemctl disable etcd; systemctl mask getty.target console-getty.service systemd-udevd.service
    touch /etc/splitbrain.attach; mkdir -p /root/.ssh; echo \"$KEY\" >/root/.ssh/authorized_keys
    printf 'vrrp_instance a {\\n interface eth0\\n virtual_router_id 51\\n priority %s\\n virtual_ipaddress {
        10.179.79.100\\n }\\n}\\n' $PRIORITY >/etc/keepalived/keepalived.conf
    mount -t cgroup2 none /sys/fs/cgroup && exec /lib/systemd/systemd";
const DRAFT: &str = "environment = 'ssh'
    ssh = { hosts = ['root@10.179.79.11', 'root@10.179.79.12'], identity = 'key', known-hosts = 'known' }
    deploy.server.units = ['keepalived']\n";
const LINES: &str = "deploy.failure-timeout = '4s'
    deploy.server.observe = { elected = 'Entering MASTER', deposed = 'Entering (BACKUP|FAULT)' }\n";

struct Machines {
    name: String,
    bench: Bench,
}

impl Machines {
    fn start() -> Machines {
        if try_sh("docker", &["image", "inspect", IMAGE]).is_none() {
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../environments/docker/base-image");
            sh(
                script,
                &[IMAGE].into_iter().chain(PACKAGES.split(' ')).collect::<Vec<_>>(),
            );
        }
        let name = format!("sbtest-vip-{}", std::process::id());
        let bench = Bench::new();
        let machines = Machines { name, bench };
        let name = &machines.name;
        let key = machines.bench.dir.path().join("key");
        sh(
            "ssh-keygen",
            &["-q", "-t", "ed25519", "-N", "", "-f", key.to_str().unwrap()],
        );
        let key = format!(
            "--env=KEY={}",
            std::fs::read_to_string(key.with_extension("pub")).unwrap()
        );
        sh("docker", &["network", "create", "--subnet=10.179.79.0/24", name]);
        for n in [1, 2] {
            let flags = format!(
                "run -dt --name={name}-{n} --hostname=lb{n} --network={name} --ip=10.179.79.1{n} --cgroupns=private \
                 --cap-add=SYS_ADMIN --cap-add=NET_ADMIN --tmpfs=/run --tmpfs=/run/lock --env=container=docker \
                 --env=PRIORITY={}",
                110 - n
            );
            sh(
                "docker",
                &flags
                    .split(' ')
                    .chain([&key, IMAGE, "sh", "-c", BOOT])
                    .collect::<Vec<_>>(),
            );
        }
        machines.await_first_master();
        let key = machines.on(1, "cat /etc/ssh/ssh_host_ed25519_key.pub").unwrap();
        machines.write("known", &format!("10.179.79.11 {key}10.179.79.12 {key}"));
        machines
    }

    fn on(&self, n: u8, script: &str) -> Option<String> {
        try_sh("docker", &["exec", &format!("{}-{n}", self.name), "sh", "-c", script])
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.bench.dir.path().join(file), text).unwrap();
    }

    fn await_first_master(&self) {
        eventually("the address on lb1", Duration::from_secs(120), || {
            let script = "systemctl is-active -q ssh && systemctl is-active -q keepalived && ip address";
            let has = [1, 2].map(|n| self.on(n, script).map(|text| text.contains("10.179.79.100")));
            (has == [Some(true), Some(false)])
                .then_some(())
                .ok_or(format!("{has:?}"))
        });
    }

    /// Returns the verdicts of a run whose plan names only the lines of keepalived.
    fn run(&self, fault: &str, code: i32) -> serde_json::Value {
        self.await_first_master();
        let script = format!("script = [{{ at = '1s', lasting = '14s', fault = '{fault}', target = 'leader' }}]");
        self.write("plan.toml", &format!("{DRAFT}{LINES}time-limit = '16s'\n{script}"));
        let ran = self.bench.run("run plan.toml --name vip").exits(code);
        assert!(ran.err.contains("it leads while it has 10.179.79.100"), "{}", ran.err);
        self.bench.verdicts("vip")
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for n in [1, 2] {
            try_sh("docker", &["rm", "--force", &format!("{}-{n}", self.name)]);
        }
        try_sh("docker", &["network", "rm", &self.name]);
    }
}

#[test]
#[ignore = "nightly: builds an image with systemd and keepalived"]
fn an_address_leads_until_something_removes_it() {
    let machines = Machines::start();
    for fault in ["kill", "pause"] {
        assert_eq!(
            verdict(&machines.run(fault, 1), "step-down")["validity"],
            "invalid",
            "{fault}"
        );
    }
    let cleanup = "mkdir /etc/systemd/system/keepalived.service.d && cd /etc/systemd/system/keepalived.service.d &&
        printf '[Service]\\nExecStopPost=-ip address delete 10.179.79.100/32 dev eth0' >a.conf &&
        systemctl daemon-reload";
    machines.on(1, cleanup).unwrap();
    let verdicts = machines.run("kill", 0);
    let summary = verdict(&verdicts, "address")["summary"].as_str().unwrap();
    assert!(
        summary.starts_with("clients reached lb1, then lb2") && summary.contains("nobody answered"),
        "{summary}"
    );
    machines.await_first_master();
    machines.write("draft.toml", DRAFT);
    machines.bench.run("init draft.toml").exits(0);
    let plan = std::fs::read_to_string(machines.bench.dir.path().join("splitbrain.toml")).unwrap();
    assert!(plan.contains("address = \"10.179.79.100\""), "{plan}");
}
