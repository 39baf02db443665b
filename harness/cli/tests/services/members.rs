//! Tests of members that elect among themselves. The programs are the examples of the causes.
use crate::common::Bench;
use crate::common::machines::sh;
use std::fs;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../report/examples");

/// Copies an example with its plan. The definitions in `wrong` replace those of the program.
fn example(name: &str, wrong: &str) -> Bench {
    let bench = Bench::new();
    let folder = bench.dir.path();
    let program = fs::read_to_string(format!("{EXAMPLES}/{name}.py")).unwrap();
    let (definitions, start) = program.rsplit_once("\n\n").unwrap();
    fs::write(
        folder.join(format!("{name}.py")),
        format!("{definitions}\n{wrong}\n{start}"),
    )
    .unwrap();
    fs::copy(format!("{EXAMPLES}/{name}.toml"), folder.join("plan.toml")).unwrap();
    bench
}

fn plan_from_init(bench: &Bench, name: &str) -> String {
    bench.run(&format!("init -- /usr/bin/python3 {name}.py")).exits(0);
    fs::read_to_string(bench.dir.path().join("splitbrain.toml")).unwrap()
}

#[test]
#[ignore = "nightly: slow"]
fn each_mistake_of_members_gets_its_cause() {
    let causes = "no-rejoin resumes-leadership minority-elects term-not-stored no-quorum-check no-pre-vote \
                  votes-twice lagging-member-blocks";
    let arguments = [env!("CARGO_BIN_EXE_splitbrain"), "--rows"].into_iter();
    let arguments: Vec<_> = arguments.chain(causes.split(' ')).collect();
    let out = sh(&format!("{EXAMPLES}/check.py"), &arguments);
    assert!(out.contains("8 passed, 0 failed"), "{out}");
}

#[test]
fn init_finds_the_quorum_and_the_term_of_raft() {
    let plan = plan_from_init(&example("raft", ""), "raft");
    assert!(
        plan.contains("\nquorum = true") && plan.contains("(?P<epoch>"),
        "{plan}"
    );
}

#[test]
fn two_leaders_by_broadcast_fail_until_the_user_allows_them() {
    let bench = example(
        "gossip",
        "def may_lead(live):
    return True
",
    );
    let ran = bench.run("init -- /usr/bin/python3 gossip.py").exits(0);
    assert!(ran.out.contains("was cut off led too"), "{}", ran.out);
    let test = "test --scenario leader-is-isolated --seed 1";
    bench.run(test).exits(1);
    let path = bench.dir.path().join("splitbrain.toml");
    let plan = fs::read_to_string(&path).unwrap();
    fs::write(
        path,
        plan.replace(
            "[deploy]
",
            "[deploy]
quorum = false
",
        ),
    )
    .unwrap();
    let out = bench.run(test).exits(0).out;
    assert!(out.contains("limit no-quorum"), "{out}");
}

#[test]
fn two_leaders_that_hear_each_other_are_a_violation_without_a_fault() {
    let bench = example(
        "gossip",
        "def yields_to(peer):\n    return False\n\ndef decide(leads):\n    return True\n",
    );
    let out = bench
        .run("run plan.toml --time-limit 40s --speed auto --seed 1")
        .exits(1)
        .out;
    assert!(out.contains("reach each other, but both worked"), "{out}");
}

#[test]
fn no_takeover_is_due_while_the_link_of_the_only_majority_is_held() {
    let bench = example("raft", "");
    let plan = fs::read_to_string(bench.dir.path().join("plan.toml")).unwrap();
    let script = "[[script]]\nat = '1s'\nlasting = '40s'\nfault = 'request-is-late'\nstep = 'message 1 of link 1'\n\
                  long = true\ntarget = 'standbys'\n\
                  [[script]]\nat = '1s'\nlasting = '60s'\nfault = 'kill'\ntarget = 'leader'";
    fs::write(
        bench.dir.path().join("plan.toml"),
        format!("await-takeover = true\n{plan}\n{script}"),
    )
    .unwrap();
    bench
        .run("run plan.toml --speed auto --time-limit 70s --fail-on hazard --seed 1")
        .exits(0);
}

#[test]
fn each_fate_catches_a_message_between_the_standbys() {
    let bench = example("raft", "");
    let scenario = include_str!("../../../search/scenarios/message-goes-astray.toml");
    let first = scenario.replace("message *", "message 1").replace("rounds = 3", "");
    fs::create_dir(bench.dir.path().join("own")).unwrap();
    fs::write(bench.dir.path().join("own/first.toml"), first).unwrap();
    bench
        .run("run plan.toml --speed auto --seed 1 --scenarios own --scenario first")
        .exits(0);
    let events = serde_json::to_string(&bench.history("candidate").events).unwrap();
    for fate in ["overtaken", "held", "lost"] {
        assert!(
            events.contains("a datagram ") && events.contains(&format!(" was {fate}")),
            "{fate}"
        );
    }
}

/// A member that reads its term at its start, but not its vote. It has no pre-vote, and votes directly after a start.
const FORGETS_VOTE: &str = "
def load() -> None:
    if os.path.exists('state'):
        with open('state') as file:
            state.term, _, _ = json.load(file)

def has_live_leader() -> bool:
    return False

def campaign() -> None:
    ask_for_votes()
";

#[test]
fn a_forgotten_vote_is_found_repeated_and_drawn() {
    let bench = example("raft", FORGETS_VOTE);
    let out = bench
        .run("test plan.toml --scenario voter-restarts --seed 1")
        .exits(1)
        .out;
    for expected in ["term-not-stored", "| votes for s", "| dies"] {
        assert!(out.contains(expected), "{expected}: {out}");
    }
    let card = fs::read_to_string(bench.dir.path().join("store/searches/latest/search.json")).unwrap();
    assert!(card.contains("on a fresh cluster"), "{out}");
}

#[test]
fn a_correct_election_survives_the_adversary() {
    let rows = "voter-restarts,two-campaign-in-one-term,member-falls-behind";
    example("raft", "")
        .run(&format!("test plan.toml --scenario {rows} --seed 1"))
        .exits(0);
}
