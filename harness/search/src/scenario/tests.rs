use super::*;
use splitbrain_core::seed::rng_for_label;

fn built_in(name: &str) -> Scenario {
    Scenario::built_in()
        .into_iter()
        .find(|scenario| scenario.name == name)
        .unwrap()
}

/// Returns the name and the faults of each case, without their start.
fn cases(name: &str, stage: &Stage) -> Vec<String> {
    let describe = |case: Case| {
        let script = case.usual_script(stage, &mut rng_for_label(1, "")).unwrap();
        let faults = script
            .iter()
            .map(|fault| fault.to_string().split_once(": ").unwrap().1.to_string());
        format!("{}: {}", case.name, faults.collect::<Vec<_>>().join(", "))
    };
    built_in(name).cases(stage).unwrap().into_iter().map(describe).collect()
}

#[test]
fn a_scenario_has_one_case_for_each_role_pair_or_process() {
    let mut stage = Stage::example();
    stage.roles[1].hosts.truncate(1);
    let expected = [
        "lock-server-restarts/db: kill db1 db2 db3 for 2s 400ms",
        "lock-server-restarts/proxy: kill host:proxy1 for 2s 400ms",
        "lock-server-fails-over/db: kill host:db1 for 8s",
        "servers-lose-each-other/db/db: cut db1<>db2 for 8s",
        "servers-lose-each-other/db/proxy: cut db1<>proxy1 db2<>proxy1 db3<>proxy1 for 8s",
        "leader-process-freezes/agent: pause process:agent@leader for 8s",
        "leader-process-freezes/db: pause process:db@leader for 8s",
        "all-start-at-once: kill role:candidate for 2s 900ms",
    ];
    let mut names: Vec<_> = expected
        .map(|line| line.split(['/', ':']).next().unwrap())
        .into_iter()
        .collect();
    names.dedup();
    assert_eq!(
        names.iter().flat_map(|name| cases(name, &stage)).collect::<Vec<_>>(),
        expected
    );
    stage.roles.remove(0);
    assert_eq!(
        cases("leader-loses-servers", &stage),
        ["leader-loses-servers: cut leader<>proxy1 for 8s"]
    );
}

#[test]
fn a_scenario_says_what_the_cluster_lacks() {
    let mut stage = Stage::example();
    stage.processes.truncate(1);
    stage.roles.truncate(1);
    stage.roles[0].hosts.truncate(1);
    let lack = |name, stage: &Stage| built_in(name).cases(stage).unwrap_err().to_string();
    assert_eq!(lack("lock-server-fails-over", &stage), "needs replicated servers");
    assert_eq!(lack("servers-lose-each-other", &stage), "needs two servers");
    assert!(lack("leader-process-crashes", &stage).contains("several processes"));
    stage.roles.clear();
    for name in ["lock-server-restarts", "lock-server-is-read-only"] {
        assert!(lack(name, &stage).starts_with("needs servers"));
    }
}

#[test]
fn varied_times_cover_their_range_and_keep_their_relations() {
    let stage = Stage::example();
    let mut rng = rng_for_label(1, "");
    let case = built_in("leader-flaps").cases(&stage).unwrap().remove(0);
    let mut outages: Vec<_> = (0..200)
        .map(|_| {
            let script = case.varied_script(&stage, &mut rng).unwrap();
            assert!(script[1].at > script[0].at + script[0].lasting);
            script[2].lasting.as_secs_f64()
        })
        .collect();
    outages.sort_by(f64::total_cmp);
    assert!((0.4..0.5).contains(&outages[0]) && (1.8..=1.9).contains(&outages[199]));
}

#[test]
fn a_wrong_file_is_refused_with_a_remedy() {
    let valid = "incident = 'x'\ntimes.a.usual = '2 * T'\nscript = [{ fault = 'kill', lasting = '1.5a + 1s' }]";
    Scenario::parse("mine", valid).unwrap();
    for (from, to, expected) in [
        ("1.5a", "1.5b", "multiples of N, P, T, a"),
        ("2 * T", "2 * a", "invalid time '2 * a'"),
        ("2 * T", "99999999999T", "invalid time"),
        ("'kill'", "'kil'", "script entry 1: unknown fault"),
        ("lasting", "target = 'boss', lasting", "unknown target 'boss'"),
        ("incident", "title", "unknown field `title`"),
        ("{ fault = 'kill', lasting = '1.5a + 1s' }", "", "script is empty"),
    ] {
        let error = Scenario::parse("mine", &valid.replace(from, to)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert!(Scenario::parse("My Scenario", valid).is_err());
}

#[test]
fn only_a_server_with_leases_on_the_wall_clock_is_spared_the_restart() {
    let mut stage = Stage::example();
    stage.roles[0].name = "Redis-Main".into();
    let cases = built_in("lock-server-forgets").cases(&stage).unwrap().into_iter();
    let clocks = |case: Case| {
        case.usual_script(&stage, &mut rng_for_label(1, "")).unwrap()[0]
            .clock
            .unwrap()
            .clocks
    };
    let expected = [
        splitbrain_core::SkewedClocks::Realtime,
        splitbrain_core::SkewedClocks::Both,
    ];
    assert_eq!(cases.map(clocks).collect::<Vec<_>>(), expected);
}

#[test]
fn the_spare_servers_are_all_but_the_main_one() {
    let mut stage = Stage::example();
    stage.roles.truncate(1);
    for (knows_main_server, expected) in [
        (false, "pause db2 db3 for 6s 100ms, kill host:db1 for 9s"),
        (
            true,
            "pause follower for 6s 100ms, pause follower for 6s 100ms, kill raft-leader for 9s",
        ),
    ] {
        stage.knows_main_server = knows_main_server;
        let name = "spare-servers-expire-together";
        assert_eq!(cases(name, &stage), [format!("{name}: {expected}")]);
    }
}
