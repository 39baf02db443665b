//! Tests that a compose project runs as it is written, and that the user's own copy of it stays as it was.
use crate::common::machines::{base_image, eventually, labelled, one_docker_run, sh, try_sh};
use crate::common::{Bench, Ran, count, faults};
use splitbrain_core::Body;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

fn write(bench: &Bench, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = bench.dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text.replace("IMAGE", base_image())).unwrap();
    }
}

fn log(bench: &Bench, project: &str, name: &str) -> String {
    std::fs::read_to_string(bench.latest(project).join(format!("logs/{name}.log"))).unwrap()
}

/// Returns an error with the docker objects that the control process with this pid has created.
fn nothing_is_left(control: u32) -> Result<(), String> {
    let mark = format!(r#""splitbrain.control": "{control}:"#);
    let of_kind = |kind: &'static str| labelled(kind, "splitbrain.run").into_iter().map(move |id| (kind, id));
    let all = ["container", "network", "volume", "image"]
        .into_iter()
        .flat_map(of_kind);
    let is_own = |(kind, id): &(&str, String)| {
        try_sh("docker", &[kind, "inspect", id]).is_some_and(|output| output.contains(&mark))
    };
    let left: Vec<_> = all.filter(is_own).collect();
    if left.is_empty() {
        Ok(())
    } else {
        Err(format!("{left:?}"))
    }
}

/// Runs the project, and checks that the run is valid and leaves nothing.
fn run(bench: &Bench) -> Ran {
    let mut command = bench.command("run compose.yaml --seed 1");
    let control = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let pid = control.id();
    let ran = Ran::of(control.wait_with_output().unwrap()).exits(0);
    assert_eq!(nothing_is_left(pid), Ok(()));
    ran
}

/// Runs a shell command when it is dropped.
struct Finally(String);

impl Drop for Finally {
    fn drop(&mut self) {
        try_sh("sh", &["-c", &self.0]);
    }
}

/// `db` exits at once, then exits when the observer has run a command in it, and leads from its third life on,
/// if `exporter` has restarted with it.
const KINDS: &str = r#"
name: kinds
services:
  db:
    image: IMAGE
    restart: on-failure
    ipc: shareable
    volumes: [/data]
    ulimits: { core: 0 }
    healthcheck: { test: "true", interval: 200ms }
    depends_on: { metrics: { condition: service_started, required: false } }
    command:
      - bash
      - -c
      - 'rm -f /leads; echo >>/lives; lives=$$(wc -l </lives); [ $$lives != 1 ] || exit 1; touch /dev/shm/db /data/db;
        echo "life $$lives has pid $$$$ and core $$(ulimit -Hc)"; until [ -e /seen ]; do sleep 0.1; done;
        [ $$lives != 2 ] || exit 1; until [ $$(wc -l </data/exporter) -ge $$((lives - 1)) ]; do sleep 0.1; done;
        touch /leads; while sleep 0.1; do :; done'
  exporter:
    image: IMAGE
    network_mode: service:db
    volumes_from: [db]
    command: [bash, -c, 'echo exporter on $$HOSTNAME; echo >>/data/exporter; exec sleep 600']
  seed:
    image: IMAGE
    volumes_from: [db]
    depends_on: { db: { condition: service_healthy } }
    command: [bash, -c, 'sleep 1; echo seeded >>/data/seed']
  metrics: { image: IMAGE, profiles: [monitoring], command: "false" }
"#;
const OVERRIDE: &str = r#"
services:
  app:
    image: splitbrain-test-kinds
    build: .
    pull_policy: build
    profiles: [apps]
    cpus: ${CPUS:?}
    env_file: test.env
    links: ["db:primary"]
    volumes_from: [db]
    ipc: service:db
    depends_on: { db: { condition: service_healthy } }
    command:
      - bash
      - -c
      - 'until [ -e /data/seed ]; do sleep 0.1; done; getent hosts primary >/dev/null && [ "$$CPUS" = 0.5 ] &&
        echo $$BUILT $$(cat /data/seed) /dev/shm/*; while sleep 0.1; do :; done'
  debug:
    image: IMAGE
    pid: service:app
    profiles: [apps]
    command: [bash, -c, 'echo debug sees $$(cat /proc/1/comm); exec sleep 600']
"#;
const COMMANDS: &str = r#"{ inject = "cat /proc/1/comm >seen", verify = "grep bash seen", heal = "rm seen" }"#;
const KINDS_PLAN: &str = r#"
time-limit = "5m"
script = [
    { episode = 1, lasting = "2s", fault = "pause", target = "host:db" },
    { episode = 1, lasting = "1s", fault = "cpu", target = "host:app-1", cpu = { percent = 50 } },
    { episode = 2, lasting = "500ms", fault = "kill", target = "all" },
    { episode = 3, lasting = "500ms", fault = "command", target = "host:db", command = COMMANDS },
    { episode = 4, lasting = "500ms", fault = "cpu", target = "host:db", cpu = { percent = 50 } },
]
[compose]
candidates = "db,app"
profiles = ["apps"]
env-files = ["test.env"]
scale = { app = 2 }
[deploy.candidate.observe]
command = "touch /seen; ls /"
leader = { matches = "leads" }
"#;

#[test]
#[ignore = "nightly: slow"]
fn a_project_is_resolved_and_started_as_by_compose_and_needs_no_image_for_sidecars() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let _image = Finally("docker image rm splitbrain-test-kinds".into());
    let files = [
        ("compose.yaml", KINDS),
        ("compose.override.yaml", OVERRIDE),
        ("splitbrain.toml", &KINDS_PLAN.replace("COMMANDS", COMMANDS)),
    ];
    write(&bench, &files);
    write(
        &bench,
        &[("test.env", "CPUS=0.5"), ("Dockerfile", "FROM IMAGE\nENV BUILT=yes")],
    );
    let ran = run(&bench);
    assert!(ran.out.contains("valid: kinds kept"), "{}", ran.out);
    assert_eq!(bench.latest("candidate"), bench.latest("kinds"));
    let history = bench.history("kinds");
    assert!(
        history
            .header
            .hosts
            .iter()
            .map(|host| host.name.as_str())
            .eq(["app-1", "app-2", "db"])
    );
    assert_eq!(faults(&history), 5);
    let exits = |is_crash| {
        count(
            &history.events,
            |event| matches!(event.body, Body::Exited { crash, .. } if crash == is_crash),
        )
    };
    assert_eq!((exits(false), exits(true)), (1, 0));
    let db = log(&bench, "kinds", "db-candidate");
    let app = log(&bench, "kinds", "app-1-candidate");
    assert!(
        (2..=4).all(|life| db.contains(&format!("life {life} has pid 1 and core 0"))),
        "{db}"
    );
    assert!(db.contains("exporter on db"), "{db}");
    assert!(
        app.contains("yes seeded /dev/shm/db") && app.contains("debug sees bash"),
        "{app}"
    );
}

/// Each start of `db` changes a folder, a file, a device of a volume, an external volume and a folder that is missing.
/// The subnet is outside of the ranges that the engine gives to the networks of other tests.
const LIVE: &str = r#"
name: splitbrain-test-live
services:
  db:
    image: IMAGE
    init: true
    networks: { fixed: { ipv4_address: 10.29.213.10 }, outer: {} }
    volumes: ["./data:/data", "./file:/file", "device:/device", "kept:/kept", "./peers:/peers:ro",
      "./${NEW:-data}:/new"]
    command:
      - bash
      - -c
      - 'stat -c "owner %u mode %a" /data/secret; hostname -I | grep -qwFf /peers && echo peers match;
        for f in /data/starts /file /device/starts /kept/starts /new/new; do echo start >>$$f; done;
        echo starts $$(cat /data/starts /file /device/starts /kept/starts | wc -l); echo leader; exec sleep 600'
    healthcheck: { test: "test -e /new/new", interval: 200ms, retries: 300 }
networks:
  fixed: { ipam: { config: [{ subnet: 10.29.213.0/24, gateway: 10.29.213.254, ip_range: 10.29.213.128/25 }] } }
  outer: { external: true, name: splitbrain-test-live }
volumes:
  device: { driver_opts: { type: none, o: bind, device: "${FOLDER}/device" } }
  kept: { external: true, name: splitbrain-test-live }
x-splitbrain:
  time-limit: 2s
  compose: { candidates: db, env: { NEW: missing } }
  deploy: { candidate: { observe: { elected: "^leader$$" } } }
"#;

#[test]
fn a_running_project_keeps_its_files_and_its_names() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let folder = bench.dir.path().display();
    let env = format!("FOLDER={folder}");
    write(
        &bench,
        &[("compose.yaml", LIVE), (".env", &env), ("peers", "10.29.213.10\n")],
    );
    write(&bench, &[("data/secret", ""), ("file", ""), ("device/starts", "")]);
    std::os::unix::fs::chown(bench.dir.path().join("data/secret"), Some(70), None).unwrap();
    std::fs::set_permissions(bench.dir.path().join("data/secret"), PermissionsExt::from_mode(0o640)).unwrap();
    let program = try_sh("docker", &["compose", "version"]).map_or("docker-compose", |_| "docker compose");
    let compose = format!("cd {folder} && {program}");
    let name = "splitbrain-test-live";
    let _live = Finally(format!(
        "{compose} down --volumes --timeout 0; docker network rm {name}; docker volume rm {name}"
    ));
    sh(
        "sh",
        &[
            "-c",
            &format!("docker network create {name} && docker volume create {name} && {compose} up --wait"),
        ],
    );
    let state = || {
        let inside = format!("getent ahostsv4 db db.{name} | sort; cat /kept/*");
        let files = "ls -d m* 2>&1; cksum data/* device/* file peers";
        sh(
            "sh",
            &["-c", &format!("{compose} exec -T db sh -c '{inside}'; {files}")],
        )
    };
    let before = state();

    run(&bench);
    let seen = log(&bench, name, "db-candidate");
    assert!(seen.contains("owner 70 mode 640\npeers match\nstarts 7\n"), "{seen}");
    assert_eq!(state(), before);

    let first = bench.latest(name);
    let mut control = bench
        .command("run compose.yaml --seed 1 --time-limit 10m")
        .stderr(std::process::Stdio::inherit())
        .spawn()
        .unwrap();
    let has_started = || {
        if bench.latest(name) == first {
            Err("no new run".into())
        } else {
            Ok(())
        }
    };
    eventually("the start", Duration::from_secs(120), has_started);
    let during = state();
    let had_objects = nothing_is_left(control.id()).is_err();
    control.kill().unwrap();
    control.wait().unwrap();
    eventually("the cleanup", Duration::from_secs(60), || nothing_is_left(control.id()));
    assert!(had_objects);
    assert_eq!([during, state()], [before.as_str(); 2]);
}

/// `create` is the only service besides the candidates, and ends after the start.
const ONE_SHOT: &str = r#"
name: oneshot
services:
  a: { image: IMAGE, command: [bash, -c, 'echo won; exec sleep 600'] }
  b: { image: IMAGE, command: [sleep, "600"] }
  create: { image: IMAGE, command: "true", depends_on: [a, b] }
x-splitbrain:
  compose: { candidates: "a,b" }
  deploy: { failure-timeout: 1s, candidate: { observe: { elected: won } } }
"#;

#[test]
#[ignore = "nightly: starts a project twice"]
fn a_project_with_a_one_shot_service_has_scenarios() {
    let _one = one_docker_run();
    let bench = Bench::new();
    write(&bench, &[("compose.yaml", ONE_SHOT)]);
    bench
        .run("run compose.yaml --scenario leader-crashes --speed 1")
        .exits(0);
    let header = bench.history("oneshot").header;
    assert_eq!(header.plan.compose.jobs, Some(vec!["create".into()]));
    assert_eq!(header.hosts.len(), 2);
}

/// Without an engine, each start fails.
#[test]
fn a_dry_run_starts_no_container_to_find_the_jobs() {
    let bench = Bench::new();
    write(&bench, &[("compose.yaml", ONE_SHOT)]);
    let absent = format!("unix://{}/absent.sock", bench.dir.path().display());
    for flags in ["--scenario leader-crashes", "--targeted --faults kill"] {
        let mut command = bench.command(&format!("run compose.yaml --seed 1 --dry-run {flags}"));
        let ran = Ran::of(command.env("DOCKER_HOST", &absent).output().unwrap()).exits(0);
        assert!(ran.out.contains("kill "), "{}", ran.out);
        assert!(!bench.store().exists());
    }
}

/// `pre_stop` creates a file, unless the signal ends the container first. The program waits until `post_start` has
/// renamed it. The hooks need their user, folder and variable.
#[test]
#[ignore = "nightly: slow"]
fn a_termination_runs_pre_stop_and_the_next_start_runs_post_start() {
    let _one = one_docker_run();
    let bench = Bench::new();
    let project = r#"
name: hooks
services:
  app:
    image: IMAGE
    user: nobody
    command: [bash, -c, 'trap exit TERM; while [ -e /etc/drained ]; do sleep 0.1; done;
      echo leader $$(find /etc -maxdepth 1 -name returned); while sleep 0.1; do :; done']
    pre_stop:
      - { command: [sh, -c, 'sleep 0.5; touch $$NAME'], user: root, working_dir: /etc, environment: [NAME=drained] }
    post_start: [{ command: [sh, -c, 'mv /etc/drained /etc/returned; true'], user: root }]
x-splitbrain:
  time-limit: 2s
  compose: { candidates: app }
  deploy: { candidate: { observe: { elected: "^leader" } } }
  script: [{ at: 0s, lasting: 1s, grace: 1s, fault: terminate, target: leader }]
"#;
    write(&bench, &[("compose.yaml", project)]);
    run(&bench);
    let of_copy = log(&bench, "hooks", "app-candidate");
    assert!(of_copy.contains("leader /etc/returned"), "{of_copy}");

    let name = format!("hooks{}", std::process::id());
    let file = bench.dir.path().join("compose.yaml");
    let program = try_sh("docker", &["compose", "version"]).map_or("docker-compose", |_| "docker compose");
    let compose = format!("{program} --project-name {name} --file {}", file.display());
    let _down = Finally(format!("{compose} down --timeout 0"));
    sh("sh", &["-c", &format!("{compose} up --detach")]);
    let plan = "time-limit = '2s'\ncompose.candidates = 'app'\ndeploy.candidate.observe.elected = '^leader'
        script = [{ at = '0s', lasting = '1s', grace = '1s', fault = 'terminate', target = 'leader' }]";
    write(&bench, &[("plan.toml", plan)]);
    bench
        .run(&format!("run plan.toml --attach {name} --name attached"))
        .exits(0);
    let of_attached = log(&bench, "attached", "app-candidate");
    assert!(of_attached.contains("leader /etc/returned"), "{of_attached}");
}

const NEVER_HEALTHY: &str = "
services:
  db: { image: IMAGE, command: sleep 600, healthcheck: { test: 'false', retries: 100 } }
  app: { image: IMAGE, command: sleep 600, scale: 2, depends_on: { db: { condition: service_healthy } } }
";

#[test]
fn a_start_that_waits_says_for_what_and_can_be_interrupted() {
    let _turn = one_docker_run();
    let bench = Bench::new();
    let plan = "compose = { file = 'compose.yaml', candidates = 'app' }\ndocker.base-image = 'IMAGE'
                deploy.candidate.observe.elected = 'won'";
    write(&bench, &[("compose.yaml", NEVER_HEALTHY), ("plan.toml", plan)]);
    let notes = bench.dir.path().join("notes");
    let mut command = bench.command("run plan.toml");
    let mut control = command.stderr(std::fs::File::create(&notes).unwrap()).spawn().unwrap();
    eventually("a note", Duration::from_secs(180), || {
        let notes = std::fs::read_to_string(&notes).unwrap();
        let is_named = notes.contains("waiting for the service db to become healthy");
        is_named.then_some(()).ok_or(notes)
    });
    sh("kill", &["-INT", &control.id().to_string()]);
    assert_eq!(control.wait().unwrap().code(), Some(130));
    assert_eq!(nothing_is_left(control.id()), Ok(()));
}
