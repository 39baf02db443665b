//! Tests of runs against a compose project.
use crate::common::machines::{base_image, eventually, labelled, one_docker_run, sh};
use crate::common::{Bench, elections, faults, lease};
use std::time::Duration;

fn left() -> Vec<String> {
    let kinds = ["container", "network", "volume", "image"];
    kinds.iter().flat_map(|kind| labelled(kind, "splitbrain.run")).collect()
}

fn write(bench: &Bench, name: &str, text: &str) {
    std::fs::write(bench.dir.path().join(name), text.replace("IMAGE", base_image())).unwrap();
}

/// Returns a service that is a member of etcd. It has a restart policy, a fixed name and a published port.
fn member(name: &str) -> String {
    format!(
        "  {name}:
    image: IMAGE
    user: nobody
    cap_drop: [ALL]
    restart: always
    stop_grace_period: 75s
    container_name: fixed-{name}
    ports: ['127.0.0.1:1:2379']
    command: etcd --name {name} --data-dir /tmp/data --initial-advertise-peer-urls http://{name}:2380
      --listen-peer-urls http://0.0.0.0:2380 --listen-client-urls http://0.0.0.0:2379
      --advertise-client-urls http://{name}:2379 --initial-cluster a=http://a:2380,b=http://b:2380,c=http://c:2380
"
    )
}

#[test]
fn each_fault_is_verified_on_members_without_privileges() {
    let _one = one_docker_run();
    let bench = Bench::new();
    write(
        &bench,
        "compose.yaml",
        &format!("services:\n{}", ["a", "b", "c"].map(member).concat()),
    );
    let plan = r#"
        time-limit = "34s"
        script = [
            { at = "1s", lasting = "4s", fault = "partition", target = "leader" },
            { at = "8s", lasting = "4s", fault = "kill", target = "leader" },
            { at = "16s", lasting = "4s", fault = "pause", target = "leader" },
            { at = "23s", lasting = "1s", fault = "packet", target = "all", packets = { delay = "20ms" } },
            { at = "26s", lasting = "1s", fault = "clock", clock = { clocks = "realtime", offset = "+1h" } },
            { at = "28s", lasting = "3s", fault = "terminate", target = "one", grace = "2s" },
        ]
        [deploy.server.observe]
        url = "http://127.0.0.1:2379/v3/maintenance/status"
        post = "{}"
        leader = { pointer = "/leader", same-as = "/header/member_id" }
    "#;
    write(&bench, "splitbrain.toml", plan);
    bench
        .run(&format!("run compose.yaml --seed 1 --base-image {}", base_image()))
        .exits(0);
    let history = bench.history("candidate");
    assert!(faults(&history) == 6 && elections(&history) >= 3);
    assert_eq!(history.header.plan.to_json()["deploy"]["grace"], "1m 15s");
    assert_eq!(left(), [""; 0]);
}

#[test]
#[ignore = "nightly: runs a scorecard in compose"]
fn rows_share_a_project_that_skips_time() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let slow = |name| member(name) + "      --heartbeat-interval 1000 --election-timeout 10000\n";
    write(
        &bench,
        "compose.yaml",
        &format!("services:\n{}", ["a", "b", "c"].map(slow).concat()),
    );
    let plan = r#"
        compose = { file = "compose.yaml", jobs = [] }
        deploy.failure-timeout = "20s"
        [deploy.server.observe]
        url = "http://127.0.0.1:2379/v3/maintenance/status"
        post = "{}"
        leader = { pointer = "/leader", same-as = "/header/member_id" }
    "#;
    write(&bench, "plan.toml", plan);
    let search = "search plan.toml --only-scorecard --scenario leader-crashes,standby-crashes --jobs 1";
    let ran = bench
        .run(&format!("{search} --seed 1 --json --base-image {}", base_image()))
        .exits(0);
    let search: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    let [_, leader, standby] = [0, 1, 2].map(|row| &search["scorecard"]["rows"][row]);
    // A member that starts again can depose the leader, so the second row can have a failover of its own.
    let failovers = [leader, standby].map(|row| row["failovers"][0].as_f64());
    assert!(failovers[0].is_some() && failovers[0] != failovers[1], "{search}");
    assert!(standby["sketch"]["lanes"][2].is_object(), "{search}");
    assert!(leader["speed"].as_u64() > Some(1) && search["runs"] == 2, "{search}");
    assert_eq!(left(), [""; 0]);
}

/// A server that logs what it receives, and two clients of which the first leads.
const PROJECT: &str = r#"
services:
  sink:
    image: IMAGE
    volumes: ["data:/data", "./bound:/bound"]
    environment: { DB_PASSWORD: "${GIVEN}" }
    command:
      - perl
      - -MIO::Socket
      - -e
      - '$$s = IO::Socket::INET->new(LocalPort => 7000, Listen => 9); $$| = 1;
        while ($$c = $$s->accept) { print scalar <$$c> }'
  app:
    image: IMAGE
    deploy: { replicas: 2 }
    depends_on: [sink]
    command:
      - bash
      - -c
      - 'echo >>/lives; [ $$HOSTNAME != app-1 ] || echo leader; echo start $$(wc -l </lives); while sleep 0.1;
        do timeout 0.3 bash -c "echo $$HOSTNAME life $$(wc -l </lives) >/dev/tcp/sink/7000"; done'
volumes:
  data:
x-splitbrain:
  time-limit: 90s
  deploy:
    candidate: { observe: { elected: "^leader$$" } }
    effects:
      on: sink
      command: "test -n \"$$DB_PASSWORD\" && yes app-1 | head -n 3 >>/data/rows && cat /data/rows"
  script:
    - { episode: 1, at: 1s, lasting: 80s, until: "log:start 3", fault: partition, target: "host:app-1" }
    - { episode: 1, at: 2s, lasting: 500ms, fault: kill, target: "host:app-1" }
    - { episode: 1, when: "log:start 2", delay: 1s, lasting: 500ms, fault: kill, target: "host:app-1" }
"#;

fn project() -> (Bench, std::process::Command) {
    let bench = Bench::new();
    write(&bench, "compose.yaml", PROJECT);
    write(&bench, "bound", "kept");
    let mut command = bench.command(&format!("run compose.yaml --seed 1 --base-image {}", base_image()));
    command.env("GIVEN", "hunter2-in-compose");
    (bench, command)
}

#[test]
fn a_partition_holds_across_a_restart_and_no_secret_is_stored() {
    let _one = one_docker_run();
    let (bench, mut command) = project();
    crate::common::Ran::of(command.output().unwrap()).exits(0);
    let run = bench.latest("candidate");
    let log = |name: &str| std::fs::read_to_string(run.join("logs").join(name)).unwrap();
    let received = log("sink-server.log");
    assert_eq!(log("app-1-candidate.log").matches("leader").count(), 3);
    assert!(
        received.contains("app-1 life 1") && !received.contains("app-1 life 2"),
        "{received}"
    );
    let found = crate::common::machines::try_sh("grep", &["-r", "hunter2", &format!("{}/", run.display())]);
    assert_eq!(found, None);
    assert_eq!(left(), [""; 0]);
}

#[test]
fn a_killed_control_process_leaves_only_the_files_of_the_user() {
    let _one = one_docker_run();
    let (bench, mut command) = project();
    let mut control = command.spawn().unwrap();
    let has_started = || match bench.store().join("candidate/latest").exists() {
        true => Ok(()),
        false => Err(sh("docker", &["ps", "--all"])),
    };
    eventually("the start", Duration::from_secs(120), has_started);
    let volumes = labelled("volume", "splitbrain.run");
    assert_eq!(volumes.iter().filter(|name| name.ends_with("_data")).count(), 1);
    control.kill().unwrap();
    control.wait().unwrap();
    let is_clean = || {
        Some(left())
            .filter(|left| !left.is_empty())
            .map_or(Ok(()), |left| Err(left.join(" ")))
    };
    eventually("the cleanup", Duration::from_secs(60), is_clean);
    assert_eq!(std::fs::read_to_string(bench.dir.path().join("bound")).unwrap(), "kept");
}

/// The replicas of `web` show no election, and their coordination service must not take their place.
#[test]
#[ignore = "nightly: takes two minutes"]
fn init_asks_by_protocol_and_prefers_the_application() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let web = "  web: { image: IMAGE, command: sleep 600, restart: always, deploy: { replicas: 2 } }";
    write(
        &bench,
        "compose.yaml",
        &format!("services:\n{}{web}", ["a", "b", "c"].map(member).concat()),
    );
    let out = bench
        .run(&format!("init compose.yaml --base-image {}", base_image()))
        .exits(3)
        .out;
    assert!(
        out.contains("It tests the service web") && out.contains("Its plan is splitbrain-a.toml"),
        "{out}"
    );
    let plan = std::fs::read_to_string(bench.dir.path().join("splitbrain-a.toml")).unwrap();
    assert!(
        plan.contains(r#"candidates = "a,b,c""#) && plan.contains("etcd_server_is_leader"),
        "{plan}"
    );
    bench.run("run splitbrain-a.toml --faults kill --dry-run").exits(0);
    assert_eq!(left(), [""; 0]);
}

#[test]
#[ignore = "nightly: slow"]
fn init_measures_a_failover_beside_a_server_that_sends_no_request() {
    let _one = one_docker_run();
    let bench = Bench::new();
    lease::write_project(&bench, "correct", base_image());
    let line = format!("init compose.yaml --base-image {}", base_image());
    let out = bench.run(&line).exits(0).out;
    let plan = std::fs::read_to_string(bench.dir.path().join("splitbrain.toml")).unwrap();
    assert!(plan.contains(r#"work = "working""#), "{plan}");
    assert!(out.contains("Failover: ") && out.contains("after a kill"), "{out}");
    assert_eq!(left(), [""; 0]);
}
