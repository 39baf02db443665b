//! Checks that a partition cuts the links that its script entry names.
use crate::common::Bench;
use splitbrain_core::Body;

/// Runs `plan`, and returns the links of its only partition.
fn cut_links(bench: &Bench, plan: &str, seed: u64) -> Vec<String> {
    bench.run(&format!("run {plan} --seed {seed}")).exits(0);
    let mut events = bench.history("raft").events.into_iter();
    let links = events.find_map(|event| match event.body {
        Body::Fault(step) => Some(step.action.cut_links()?.to_vec()),
        _ => None,
    });
    links.unwrap().iter().map(ToString::to_string).collect()
}

fn with_plan(keys: &str) -> Bench {
    let bench = Bench::new();
    let fault = format!("{{ at = '1s', lasting = '1s', fault = 'partition', {keys} }}");
    let plan = format!("environment = 'sim'\nnodes = 5\ntime-limit = '3s'\nscript = [{fault}]");
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench
}

#[test]
fn a_cut_blocks_exactly_its_links_and_the_stored_files_repeat_it() {
    let bench = with_plan("cut = ['N2 <> n4', 'n1>storage']");
    let planned = bench.run("run plan.toml --dry-run").exits(0).out;
    assert!(planned.contains("at 1s: cut n1>storage n2<>n4 for 1s"), "{planned}");
    for plan in [
        "plan.toml",
        "store/raft/latest/schedule.toml",
        "store/raft/latest/plan.toml",
    ] {
        assert_eq!(cut_links(&bench, plan, 1), ["n1>storage", "n2>n4", "n4>n2"], "{plan}");
    }
    let stored = std::fs::read_to_string(bench.latest("raft").join("schedule.toml")).unwrap();
    assert!(stored.contains("n2<>n4") && !stored.contains("single-link"), "{stored}");
}

#[test]
fn the_hosts_of_a_shape_are_honoured_with_each_seed() {
    for seed in 1..=4 {
        let bench = with_plan("shape = 'single-link', hosts = ['n4', 'n2']");
        assert_eq!(cut_links(&bench, "plan.toml", seed), ["n4>n2"]);
        for shape in ["bridge", "minority-majority"] {
            let bench = with_plan(&format!("shape = '{shape}', hosts = ['n4', 'n2']"));
            let links = cut_links(&bench, "plan.toml", seed);
            let cut_from = |host| links.iter().filter(|link| link.starts_with(host)).count();
            assert!(!links.contains(&"n4>n2".into()), "{shape}: {links:?}");
            assert!(
                cut_from("n2") == cut_from("n4") && cut_from("n2") >= 2,
                "{shape}: {links:?}"
            );
        }
    }
}

#[test]
fn a_wrong_link_is_shown_in_its_line() {
    let refused = with_plan("cut = ['n1-n2']").run("run plan.toml").exits(2).err;
    assert!(
        refused.contains("line 4") && refused.contains("expected A>B"),
        "{refused}"
    );
}

#[test]
fn the_words_leader_and_standby_select_hosts_when_the_fault_starts() {
    let bench = Bench::new();
    let plan = "system = 'lease-server'\nenvironment = 'sim'\ncandidates = 3\ntime-limit = '9s'\nscript = [
        { at = '1s', lasting = '10ms', fault = 'pause', target = 'leader' },
        { at = '2s', lasting = '10ms', fault = 'pause', target = 'standbys' },
        { at = '3s', lasting = '10ms', fault = 'pause', target = 'standby' },
        { at = '4s', lasting = '10ms', fault = 'partition', cut = ['leader>standby'] },
        { at = '5s', lasting = '10ms', fault = 'partition', cut = ['standby>s1'] }]";
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    for seed in 1..=8 {
        bench.run(&format!("run plan.toml --seed {seed}")).exits(0);
        let events = bench.history("lease-server").events;
        let actions: Vec<_> = events
            .iter()
            .filter_map(|event| match &event.body {
                splitbrain_core::Body::Fault(step) if event.kind == splitbrain_core::Kind::Ok => Some(&step.action),
                _ => None,
            })
            .collect();
        let leader = actions[0].hosts()[0];
        let standbys = actions[1].hosts();
        assert!(
            standbys.len() == 2
                && standbys
                    .iter()
                    .all(|standby| *standby != leader && standby.as_str().starts_with('c'))
        );
        let [first, second] = [3, 4].map(|index| actions[index].cut_links().unwrap().to_vec()[0]);
        assert_eq!((first.src, second.dst.as_str()), (leader, "s1"));
        assert!(
            [actions[2].hosts()[0], first.dst, second.src]
                .iter()
                .all(|host| standbys.contains(host))
        );
    }
}
