use super::*;
use splitbrain_adapter::testing::deployed;
use splitbrain_core::Environment;
use splitbrain_core::plan::Workload;
use splitbrain_core::system::Stdio;

fn plan(deploy: &str) -> Plan {
    let mut plan = Plan::new(SYSTEM_NAME, Environment::Local);
    plan.deploy = serde_json::from_str(deploy).unwrap();
    plan
}

#[test]
fn without_servers_the_command_starts_at_once() {
    let plan = plan(r#"{"candidate":{"command":"./mine --loud","env":{"COLOUR":"red"}}}"#);
    let (names, processes) = deployed(&CustomSystem, &plan);
    assert_eq!(
        names.join(", "),
        "storage storage, c1 candidate, c2 candidate, c3 candidate"
    );
    let candidate = &processes[2];
    assert_eq!(candidate.argv, ["/bin/sh", "-c", "exec ./mine --loud"]);
    assert_eq!(candidate.stdio, Stdio::Protocol);
    let env: Vec<_> = candidate
        .env
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    assert_eq!(
        env,
        [
            "SPLITBRAIN_HOST=c2",
            "SPLITBRAIN_IP=10.0.0.2",
            "SPLITBRAIN_DIR=/data/c2",
            "SPLITBRAIN_STORAGE=10.0.0.4:7100",
            "SPLITBRAIN_SERVERS=",
            "SPLITBRAIN_CANDIDATES=c1=10.0.0.1,c2=10.0.0.2,c3=10.0.0.3",
            "SPLITBRAIN_WORKLOAD=leadership",
            "SPLITBRAIN_WORK_MS=20",
            "COLOUR=red",
            "HOSTNAME=c2"
        ]
    );
}

#[test]
fn candidates_wait_for_the_servers_of_the_plan() {
    let mut plan = plan(
        r#"{"candidate":{"command":"./c","lists":{"ALL":"http://{ip}:99/{name}"},"logs":["log/c.log"]},
            "server":{"command":"./s","ports":[99,98]}}"#,
    );
    plan.nodes = 2;
    plan.candidates = 1;
    plan.workload = Workload::Lock;
    let (names, processes) = deployed(&CustomSystem, &plan);
    assert_eq!(
        names.join(", "),
        "storage storage, s1 server, s2 server, c1 candidate, c1 log-c-log"
    );
    assert_eq!(processes[1].argv, ["/bin/sh", "-c", "exec ./s"]);
    assert_eq!(processes[1].stdio, Stdio::Log);
    let candidate = &processes[3];
    assert_eq!(
        candidate.argv,
        [
            "/bin/sh",
            "-c",
            r#"_=$(: | "$0" "$1" "$2" "$3") || exit; exec ./c"#,
            "/opt/splitbrain",
            "helper",
            "wait-for-servers",
            r#"["10.0.0.1:99","10.0.0.1:98","10.0.0.2:99","10.0.0.2:98"]"#
        ]
    );
    let has = |key: &str, value: &str| candidate.env.contains(&(key.to_string(), value.to_string()));
    assert!(has("ALL", "http://10.0.0.1:99/s1,http://10.0.0.2:99/s2"));
    assert!(has("SPLITBRAIN_SERVERS", "s1=10.0.0.1,s2=10.0.0.2"));
    assert!(has("SPLITBRAIN_WORKLOAD", "lock"));
    assert_eq!(processes[4].argv, ["tail", "-n", "+1", "-F", "--", "log/c.log"]);
}

#[test]
fn candidates_wait_for_built_in_servers() {
    let mut plan = plan(r#"{"candidate":{"command":"./c"},"servers":"etcd"}"#);
    plan.options.insert("etcd-bin".into(), "/bin/sh".into());
    assert_eq!(CustomSystem.check_plan(&plan), Ok(()));
    let (names, processes) = deployed(&CustomSystem, &plan);
    assert_eq!(
        names.join(", "),
        "storage storage, s1 etcd, s2 etcd, s3 etcd, c1 candidate, c2 candidate, c3 candidate"
    );
    assert!(
        processes[4].argv[6].contains("10.0.0.3:2379"),
        "{:?}",
        processes[4].argv
    );
}

fn check(deploy: &str, expect: &str) {
    let error = CustomSystem.check_plan(&plan(deploy)).unwrap_err();
    assert!(error.contains(expect), "{error}");
}

#[test]
fn a_bad_plan_is_refused_with_a_remedy() {
    check("{}", "--candidate 'CMD'");
    check(r#"{"candidate":{"command":" "}}"#, "--candidate 'CMD'");
    check(r#"{"candidate":{"command":"x"},"server":{}}"#, "[deploy.server]");
    check(
        r#"{"candidate":{"command":"x"},"servers":"zab"}"#,
        "expected one of etcd, zookeeper, redis",
    );
    check(
        r#"{"candidate":{"command":"x"},"servers":"etcd","server":{"command":"y"}}"#,
        "remove one of them",
    );
    check(r#"{"candidate":{"command":"x","ports":[1]}}"#, "[deploy.server]");
    check(r#"{"candidate":{"command":"x","env":{"A B":""}}}"#, "'A B'");
    check(
        r#"{"candidate":{"command":"x","env":{"SPLITBRAIN_IP":""}}}"#,
        "SPLITBRAIN_IP",
    );
    check(
        r#"{"candidate":{"command":"x","env":{"A":""},"lists":{"A":""}}}"#,
        "both env and lists",
    );
    check(r#"{"candidate":{"command":"x","logs":["a/l","b/l"]}}"#, "same name");
    let mut nodes = plan(r#"{"candidate":{"command":"x"}}"#);
    nodes.nodes = 3;
    assert!(CustomSystem.check_plan(&nodes).unwrap_err().contains("--servers"));
    let mut soon = plan(r#"{"candidate":{"command":"x"}}"#);
    soon.options.insert("recovery".into(), "soon".into());
    assert!(
        CustomSystem
            .check_plan(&soon)
            .unwrap_err()
            .contains("recovery = 'soon'")
    );
}

#[test]
fn the_plan_can_change_the_promises() {
    let promised = |plan: &Plan, guarantee| {
        let promises = CustomSystem.promises(plan);
        let of: Vec<_> = promises.iter().filter(|p| p.guarantee == guarantee).collect();
        assert_eq!(of.len(), 1, "{guarantee:?}");
        of[0].clone()
    };
    let default = plan("{}");
    assert_eq!(promised(&default, Guarantee::LeaderPerEpoch).holds, Holds::Always);
    assert_eq!(promised(&default, Guarantee::Exclusion).holds, Holds::Never);
    assert_eq!(promised(&default, Guarantee::NoDamage).holds, Holds::Always);
    assert_eq!(
        promised(&default, Guarantee::Recovery).time_bound,
        Some(Nanos::secs(15))
    );
    let mut own =
        plan(r#"{"tokens":false,"promises":{"exclusion":"unless pause","recovery":"never","linearizable":"always"}}"#);
    own.options.insert("recovery".into(), "20s".into());
    let exclusion = promised(&own, Guarantee::Exclusion);
    assert_eq!(
        exclusion.holds,
        Holds::Unless(vec![splitbrain_core::fault::FaultKind::Pause])
    );
    let recovery = promised(&own, Guarantee::Recovery);
    assert_eq!(
        (recovery.holds, recovery.time_bound),
        (Holds::Never, Some(Nanos::secs(20)))
    );
    assert_eq!(promised(&own, Guarantee::Linearizable).holds, Holds::Always);
    assert_eq!(promised(&own, Guarantee::NoDamage).holds, Holds::Never);
    assert_eq!(promised(&own, Guarantee::TokenPerReign).holds, Holds::Never);
}
