//! Tests of `run` with the key `writes`, on the example of the manual.
use crate::common::{Bench, Ran, verdict};

const PROGRAM: &str = include_str!("../../../../workloads/examples/billing.py");
const PLAN: &str = include_str!("../../../../workloads/examples/billing.toml");
const FIXED_PLAN: &str = include_str!("../../../../workloads/examples/billing_fixed.toml");
const UNOBSERVED: &str = "The work was not observed";

fn run(plan: &str, flags: &str) -> (Bench, Ran) {
    let bench = Bench::new();
    std::fs::write(bench.dir.path().join("billing.py"), PROGRAM).unwrap();
    std::fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let ran = bench.run(&format!("run plan.toml --seed 1 {flags}"));
    (bench, ran)
}

/// Freezes the leader of a plan that lacks the `removed` keys.
fn freeze(plan: &str, removed: &[&str]) -> (Bench, Ran) {
    let lines = plan
        .lines()
        .filter(|line| !removed.iter().any(|key| line.starts_with(key)));
    run(
        &lines.into_iter().collect::<Vec<_>>().join("\n"),
        "--scenario leader-freezes",
    )
}

#[test]
fn writes_show_work_that_goes_on_after_a_logged_step_down() {
    let (bench, ran) = freeze(PLAN, &[]);
    let out = ran.exits(1).out;
    assert!(
        out.contains("both ran INSERT INTO invoices") && out.contains("works-after-loss"),
        "{out}"
    );
    let report = std::fs::read_to_string(bench.latest("candidate").join("report.html")).unwrap();
    assert!(report.contains("Writes of each replica") && report.contains("INSERT INTO invoices: "));
}

#[test]
fn writes_need_no_other_signal() {
    let out = freeze(PLAN, &["elected", "deposed"]).1.exits(1).out;
    assert!(out.contains("both ran INSERT INTO invoices"), "{out}");
}

#[test]
fn a_write_shows_that_a_standby_has_taken_over() {
    let plan = FIXED_PLAN.replace("elected =", "# ").replace("deposed =", "# ");
    let (bench, ran) = run(&plan, "--scenario no-fault --check-standbys");
    ran.exits(0);
    assert_eq!(verdict(&bench.verdicts("candidate"), "standbys")["validity"], "valid");
}

#[test]
fn a_plan_that_sees_no_work_says_so() {
    let out = freeze(PLAN, &["writes"]).1.exits(0).out;
    assert!(out.contains(UNOBSERVED), "{out}");
}

#[test]
fn wrong_patterns_are_refused_with_a_remedy() {
    let (head, _) = PLAN.split_once("elected =").unwrap();
    for (keys, expected) in [
        ("writes = []", "empty list"),
        ("writes = 5", "or a list of them"),
        ("writes = 'VALUES ('", "no regular expression"),
        ("writes = '.*'", "matches every request"),
        ("writes = ['SET', 'SET']", "listed twice"),
        ("writes = 'SET (?P<epoch>.)'", "unknown group 'epoch'"),
        ("writes = 'SET (?P<key>.) (?P<job>.)'", "groups job and key"),
        ("writes = 'SET (?P<token>.) (?P<job>.)'", "have no order"),
        ("writes = 'SET'\nelected = 'won (?P<key>.)'", "each pattern of writes"),
    ] {
        let error = run(&format!("{head}{keys}"), "--dry-run").1.exits(2).err;
        assert!(error.contains(expected), "{keys}: {error}");
    }
}
