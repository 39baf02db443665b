//! Tests of the nemesis in complete runs with a simulated environment.
use crate::hosts::{clients, host, members, name, scripted};
use crate::rig::{Behaviour, Rig, plan};
use proptest::prelude::*;
use splitbrain_core::event::Kind;
use splitbrain_core::fault::{FaultKind, PartitionShape, Target};
use splitbrain_core::{Action, Body, HostRole, HostSpec, Link, Nanos};
use std::collections::{BTreeMap, BTreeSet};

/// Runs the nemesis with one scripted fault at 5 s. Returns the description of the fault and the action that injects
/// it.
fn inject(
    hosts: &[HostSpec],
    fault: FaultKind,
    shape: Option<PartitionShape>,
    target: Option<Target>,
) -> (String, Action) {
    let mut plan = plan(&[]);
    plan.script = vec![scripted(5, fault, shape, target)];
    let rig = Rig::run(&plan, 1, hosts, Behaviour::default());
    assert!(rig.is_clean());
    let injected = rig.log.iter().find_map(|event| match &event.body {
        Body::Fault(step) => Some((step.description.clone(), step.action.clone())),
        _ => None,
    });
    injected.unwrap()
}

fn links(words: &str) -> BTreeSet<Link> {
    let link = |word: &str| {
        let (src, dst) = word.split_once('>').unwrap();
        Link {
            src: name(src),
            dst: name(dst),
        }
    };
    words.split(' ').map(link).collect()
}

fn check_cut(hosts: &[HostSpec], shape: PartitionShape, target: Option<Target>, what: &str, cut: &str) {
    let (said, action) = inject(hosts, FaultKind::Partition, Some(shape), target);
    let Action::Block { links: blocked } = action else {
        panic!("{action:?}");
    };
    assert_eq!(said, what);
    assert_eq!(blocked.to_vec().into_iter().collect::<BTreeSet<_>>(), links(cut));
}

#[test]
fn an_isolated_leader_still_reaches_the_storage() {
    // In these tests, n1 is the leader.
    check_cut(
        &members(3),
        PartitionShape::IsolateOne,
        Some(Target::Leader),
        "isolate-one: n1 | n2 n3",
        "n1>n2 n1>n3 n2>n1 n3>n1",
    );
}

#[test]
fn shapes_with_roles_block_the_named_links() {
    let c = clients(2, 2);
    check_cut(
        &members(3),
        PartitionShape::LeaderFromStorage,
        None,
        "leader-from-storage: n1 | storage",
        "n1>storage storage>n1",
    );
    check_cut(
        &c,
        PartitionShape::LeaderFromServers,
        None,
        "leader-from-servers: c1 | s1 s2",
        "c1>s1 c1>s2 s1>c1 s2>c1",
    );
    check_cut(
        &c,
        PartitionShape::CandidatesFromServers,
        None,
        "candidates-from-servers: c1 c2 | s1 s2",
        "c1>s1 c1>s2 c2>s1 c2>s2 s1>c1 s1>c2 s2>c1 s2>c2",
    );
    let c2 = Some(Target::Host(name("c2")));
    check_cut(
        &c,
        PartitionShape::IsolateOne,
        c2,
        "isolate-one: c2 | c1 s1 s2",
        "c2>c1 c2>s1 c2>s2 c1>c2 s1>c2 s2>c2",
    );
    let storage = Some(Target::Role(HostRole::Storage));
    check_cut(
        &members(2),
        PartitionShape::IsolateOne,
        storage,
        "isolate-one: storage | n1 n2",
        "storage>n1 storage>n2 n1>storage n2>storage",
    );
}

#[test]
fn process_faults_name_their_targets() {
    let five = members(5);
    let kill = |target| inject(&five, FaultKind::Kill, None, Some(target)).0;
    assert_eq!(kill(Target::Leader), "kill n1 (leader)");
    assert_eq!(kill(Target::All), "kill n1 n2 n3 n4 n5");
    assert_eq!(kill(Target::Host(name("n4"))), "kill n4");
    assert_ne!(kill(Target::NonLeader), "kill n1");
    let hosts = |what: String| what.split(' ').count() - 1;
    assert!((1..=2).contains(&hosts(kill(Target::Minority))));
    assert!((3..=4).contains(&hosts(kill(Target::Majority))));
    let pause = inject(&five, FaultKind::Pause, None, Some(Target::Role(HostRole::Storage)));
    assert_eq!(pause.0, "pause storage");
    let (what, action) = inject(&five, FaultKind::Packet, None, Some(Target::Leader));
    assert!(what.starts_with("packet links of n1 (leader): "), "{what}");
    assert!(matches!(action, Action::Shape { links, .. } if links.to_vec().len() == 10));
}

#[test]
fn scripted_faults_keep_their_times() {
    let mut plan = plan(&[]);
    plan.script = vec![
        scripted(9, FaultKind::Pause, None, Some(Target::Host(name("n2")))),
        scripted(5, FaultKind::Partition, None, Some(Target::Leader)),
    ];
    let behaviour = Behaviour {
        act: Nanos(1),
        ..Behaviour::default()
    };
    let lines = Rig::run(&plan, 3, &members(3), behaviour).lines();
    // The duration of a query is random, so the last digit of some times can vary.
    let times_cut = |line: &String| line.replace("6.001", "6.00x").replace("8.001", "8.00x");
    assert_eq!(
        lines.iter().map(times_cut).collect::<Vec<_>>(),
        [
            "6.00xs fault 1 isolate-one: n1 | n2 n3",
            "6.00xs aim 1 leader hit",
            "8.00xs heal 1 isolate-one: n1 | n2 n3",
            "10.000s fault 2 pause n2",
            "12.000s heal 2 pause n2",
        ]
    );
}

#[test]
fn a_link_that_two_partitions_block_opens_with_the_second_healing() {
    let mut plan = plan(&[]);
    let isolate = |at, host| scripted(at, FaultKind::Partition, None, Some(Target::Host(name(host))));
    plan.script = vec![isolate(5, "n1"), isolate(6, "n2")];
    let rig = Rig::run(&plan, 1, &members(3), Behaviour::default());
    let heals = rig.log.iter().filter_map(|event| match (&event.body, event.kind) {
        (Body::Heal(step), Kind::Ok) => match &step.action {
            Action::Unblock { links } => Some(links.to_vec().into_iter().collect::<BTreeSet<_>>()),
            _ => None,
        },
        _ => None,
    });
    let heals: Vec<_> = heals.collect();
    assert_eq!(heals, [links("n1>n3 n3>n1"), links("n1>n2 n2>n1 n2>n3 n3>n2")]);
}

#[test]
fn a_fault_without_a_target_is_recorded_as_missed() {
    let mut plan = plan(&[]);
    plan.script = vec![
        scripted(5, FaultKind::Kill, None, Some(Target::Leader)),
        scripted(6, FaultKind::Kill, None, Some(Target::One)),
    ];
    let mut rig = Rig::new(&plan, 1, &members(3), Behaviour::default());
    rig.leader = None;
    let lines = rig.finish(&plan).lines();
    assert!(lines[0].ends_with("aim 1 leader missed"), "{lines:?}");
    assert!(lines[1].contains("fault 2 kill n"), "{lines:?}");
}

#[test]
fn a_failed_injection_is_healed_in_the_heal_phase() {
    let mut plan = plan(&[]);
    plan.script = vec![scripted(5, FaultKind::Partition, None, None)];
    let behaviour = Behaviour {
        first_fails: true,
        ..Behaviour::default()
    };
    let rig = Rig::run(&plan, 1, &members(3), behaviour);
    assert!(rig.is_clean());
    let lines = rig.lines();
    assert!(lines[1].starts_with("61.000s heal 1 "), "{lines:?}");
}

#[test]
fn an_unconfirmed_injection_is_healed_in_the_heal_phase() {
    let mut plan = plan(&[]);
    plan.script = vec![
        scripted(5, FaultKind::Partition, None, None),
        scripted(6, FaultKind::Pause, None, None),
        scripted(7, FaultKind::Partition, None, None),
    ];
    let behaviour = Behaviour {
        first_hangs: true,
        ..Behaviour::default()
    };
    let lines = Rig::run(&plan, 1, &members(3), behaviour).lines();
    // The second partition never starts, because the injection of the first partition is never confirmed.
    assert!(lines[1].contains(" fault 2 pause"), "{lines:?}");
    assert!(lines[3].starts_with("64.000s heal 1 ") && lines.len() == 4, "{lines:?}");
}

#[test]
fn a_timeout_of_another_client_is_no_answer() {
    let mut plan = plan(&[]);
    plan.script = vec![scripted(5, FaultKind::Kill, None, Some(Target::Leader))];
    let behaviour = Behaviour {
        noise: true,
        ..Behaviour::default()
    };
    let lines = Rig::run(&plan, 1, &members(3), behaviour).lines();
    assert!(lines[0].ends_with("fault 1 kill n1 (leader)"), "{lines:?}");
}

#[test]
fn hosts_that_cannot_answer_are_not_queried_and_old_answers_do_not_count() {
    let mut plan = plan(&[]);
    plan.script = vec![
        scripted(4, FaultKind::Packet, None, Some(Target::Leader)),
        scripted(5, FaultKind::Kill, None, Some(Target::Host(name("n1")))),
        scripted(5, FaultKind::Pause, None, Some(Target::Host(name("n2")))),
        scripted(6, FaultKind::Partition, None, Some(Target::Leader)),
    ];
    let lines = Rig::run(&plan, 1, &members(3), Behaviour::default()).lines();
    // Only n3 is queried, because n1 was killed and n2 is paused. The fault waits 10 s for a leader and is then
    // recorded as missed.
    let aim = lines.iter().find(|line| line.contains(" aim 4 ")).unwrap();
    assert!(
        aim.starts_with("17.00") && aim.ends_with("aim 4 leader missed"),
        "{lines:?}"
    );
}

#[test]
fn partitions_are_healed_one_after_the_other() {
    let mut plan = plan(&[]);
    let isolate = |at, host| scripted(at, FaultKind::Partition, None, Some(Target::Host(name(host))));
    plan.script = vec![isolate(57, "n1"), isolate(58, "n2"), isolate(59, "n3")];
    plan.script.iter_mut().for_each(|fault| fault.lasting = Nanos::secs(9));
    let rig = Rig::run(&plan, 1, &members(5), Behaviour::default());
    let heal = |event: &splitbrain_core::Event| match &event.body {
        Body::Heal(step) => Some((step.fault, event.kind)),
        _ => None,
    };
    let order: Vec<_> = rig.log.iter().filter_map(heal).collect();
    let one_by_one = (1..=3).flat_map(|fault| [(fault, Kind::Invoke), (fault, Kind::Ok)]);
    assert_eq!(order, one_by_one.collect::<Vec<_>>());
}

#[test]
fn the_same_seed_gives_the_same_schedule() {
    let plan = plan(&FaultKind::injected_by_environment().collect::<Vec<_>>());
    let behaviour = Behaviour {
        reign: Nanos::secs(2),
        ..Behaviour::default()
    };
    let lines = |seed| Rig::run(&plan, seed, &members(5), behaviour).lines();
    assert_eq!(lines(1), lines(1));
    assert_ne!(lines(1), lines(2));
}

#[test]
fn answers_change_the_targets_and_not_the_times() {
    let mut plan = plan(&[FaultKind::Kill, FaultKind::Pause]);
    // Short faults do not overlap, so no fault waits for a leader.
    plan.faults.lasting = Nanos::millis(500);
    let times = |leader: &str| {
        let behaviour = Behaviour {
            act: Nanos(1),
            ..Behaviour::default()
        };
        let mut rig = Rig::new(&plan, 9, &members(5), behaviour);
        rig.leader = Some(name(leader));
        let lines = rig.finish(&plan).lines();
        let whole = |line: &String| {
            line.contains(" fault ")
                .then(|| line.split('.').next().unwrap().to_string())
        };
        (lines.iter().filter_map(whole).collect::<Vec<_>>(), lines)
    };
    let a = times("n1");
    let b = times("n2");
    assert_eq!(a.0, b.0);
    assert_ne!(a.1, b.1);
}

#[test]
fn half_of_the_faults_target_the_leader_and_most_hit() {
    let mut struck = 0;
    let mut aimed = BTreeMap::new();
    for seed in 0..20 {
        let behaviour = Behaviour {
            reign: Nanos::secs(2),
            act: Nanos::millis(300),
            ..Behaviour::default()
        };
        let lines = Rig::run(
            &plan(&FaultKind::injected_by_environment().collect::<Vec<_>>()),
            seed,
            &members(5),
            behaviour,
        )
        .lines();
        struck += lines.iter().filter(|line| line.contains(" fault ")).count();
        for line in lines.iter().filter(|line| line.contains(" leader ")) {
            *aimed.entry(line.rsplit(' ').next().unwrap().to_string()).or_insert(0) += 1;
        }
    }
    // The leader changes often, so some faults do not hit the leader.
    let [hit, missed, moved] = ["hit", "missed", "moved"].map(|hit| aimed.get(hit).copied().unwrap_or(0));
    let all = struck + missed;
    assert!((190..300).contains(&all), "{all}");
    let leader = hit + missed + moved;
    assert!((all * 4 / 10..all * 7 / 10).contains(&leader), "{leader} of {all}");
    assert!(hit > 80 && missed * 10 < hit && moved > 5, "{aimed:?}");
}

fn topologies() -> impl Strategy<Value = Vec<HostSpec>> {
    prop_oneof![
        (2usize..=7).prop_map(members),
        (1usize..=5, 1usize..=4).prop_map(|(s, c)| clients(s, c)),
        // Some systems have only servers, which accept operations.
        (3usize..=5).prop_map(|n| {
            let server = |i| HostSpec {
                accepts_operations: true,
                ..host(&format!("s{i}"), HostRole::Server)
            };
            (1..=n).map(server).collect()
        }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_fault_is_healed(hosts in topologies(), seed in any::<u64>(), every in 200u64..5000, lasting in 0u64..8000,
                             act in 1u64..400, reign in 0u64..3000) {
        let mut plan = plan(&FaultKind::injected_by_environment().collect::<Vec<_>>());
        plan.time_limit = Nanos::secs(20);
        plan.faults.every = Nanos::millis(every);
        plan.faults.lasting = Nanos::millis(lasting);
        let behaviour = Behaviour { act: Nanos::millis(act), reign: Nanos::millis(reign), ..Behaviour::default() };
        let rig = Rig::run(&plan, seed, &hosts, behaviour);
        prop_assert!(rig.is_clean());
        let mut numbers = Vec::new();
        for event in &rig.log {
            match (&event.body, event.kind) {
                (Body::Fault(step), Kind::Invoke) => {
                    numbers.push(step.fault);
                    // The setup phase takes 1 s. An injection can be up to 1 s late, because it waits for another
                    // partition or for an answer.
                    prop_assert!(event.time < Nanos::secs(1) + Nanos::secs(18) + Nanos::secs(1));
                    prop_assert!(!step.targets.is_empty());
                }
                (Body::Aim { fault, hit: splitbrain_core::event::TargetMatch::Missed, .. },
                    _) => numbers.push(*fault),
                _ => {}
            }
        }
        prop_assert!(numbers.iter().copied().eq(1..=numbers.len() as u32), "{:?}", numbers);
        prop_assert!(!numbers.is_empty());
    }
}

#[test]
fn the_schedule_of_seed_7() {
    let mut plan = plan(&[FaultKind::Partition, FaultKind::Kill, FaultKind::Pause]);
    plan.time_limit = Nanos::secs(30);
    let behaviour = Behaviour {
        act: Nanos(1),
        ..Behaviour::default()
    };
    let lines = Rig::run(&plan, 7, &members(5), behaviour).lines();
    assert_eq!(
        lines,
        [
            "5.393s fault 1 kill n1 (leader)",
            "5.393s aim 1 leader hit",
            "7.955s heal 1 kill n1 (leader)",
            "9.869s fault 2 minority-majority: n1 n3 | n2 n4 n5",
            "9.869s aim 2 leader hit",
            "12.080s heal 2 minority-majority: n1 n3 | n2 n4 n5",
            "14.098s fault 3 pause n1 (leader)",
            "14.098s aim 3 leader hit",
            "17.435s heal 3 pause n1 (leader)",
            "18.366s fault 4 pause n2 n3 n4 n5",
            "20.922s heal 4 pause n2 n3 n4 n5",
            "21.561s fault 5 kill n1 (leader)",
            "21.561s aim 5 leader hit",
            "22.866s heal 5 kill n1 (leader)",
            "24.028s fault 6 leader-from-storage: n1 | storage",
            "24.028s aim 6 leader hit",
            "25.086s heal 6 leader-from-storage: n1 | storage",
            "26.380s fault 7 single-link: n4>n2",
            "31.000s heal 7 single-link: n4>n2"
        ]
    );
}

#[test]
fn each_kind_is_injected_and_the_first_fault_targets_the_leader() {
    let mut plan = plan(&FaultKind::injected_by_environment().collect::<Vec<_>>());
    plan.time_limit = Nanos::secs(30);
    for seed in 0..200 {
        let rig = Rig::run(&plan, seed, &members(5), Behaviour::default());
        let mut effects = splitbrain_core::effects::FaultEffects::default();
        rig.log.iter().for_each(|event| effects.apply_event(event));
        assert_eq!(
            effects.effective_kinds(),
            FaultKind::injected_by_environment().collect(),
            "seed {seed}"
        );
        assert!(
            rig.lines().iter().any(|line| line.ends_with("aim 1 leader hit")),
            "seed {seed}"
        );
    }
}

#[test]
fn a_run_on_hosts_that_is_shorter_than_the_time_between_its_faults_has_one() {
    let mut plan = plan(&[FaultKind::Kill]);
    plan.time_limit = Nanos::secs(60);
    plan.faults.every = Nanos::secs(156);
    let times = |plan: &_| {
        let nemesis = Rig::new(plan, 1, &members(5), Behaviour::default()).nemesis;
        nemesis.into_planned_faults().map(|fault| fault.at).collect::<Vec<_>>()
    };
    assert_eq!(times(&plan), []);
    plan.environment = splitbrain_core::Environment::Local;
    assert_eq!(times(&plan), [Nanos::millis(13_500)]);
}
