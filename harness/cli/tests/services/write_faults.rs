//! Tests of the scenarios `write-arrives-late` and `answer-is-lost`.
use crate::common::{Bench, ledger, verdict};

const PROGRAM: &str = include_str!("../../../../workloads/examples/billing.py");
const PLAN: &str = include_str!("../../../../workloads/examples/billing_fixed.toml");
const LATE: &str = "run plan.toml --scenario write-arrives-late";

/// A text of the plan or the program, and its replacement.
type Edit<'a> = (&'a str, &'a str);
const UNFENCED: Edit = ("MODE = \"fenced\"", "MODE = \"unfenced\"");
const NO_TOKEN: Edit = (r"\D*(?P<token>\d+)", "");
const NO_LINES: Edit = ("elected = \"acquired lease\"\ndeposed = \"lost lease\"", "");
const TRANSACTIONS: Edit = (
    "cursor.execute(statement, values)",
    "with own.database if 'INTO invoices' in statement else memoryview(b''): cursor.execute(statement, values)",
);

fn billing(edits: &[Edit]) -> Bench {
    assert!(edits.iter().all(|(old, _)| PLAN.contains(old) || PROGRAM.contains(old)));
    let bench = Bench::new();
    for (name, text) in [("billing.py", PROGRAM), ("plan.toml", PLAN)] {
        let text = edits
            .iter()
            .fold(text.to_string(), |text, (old, new)| text.replace(old, new));
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    bench
}

#[track_caller]
fn check(bench: &Bench, flags: &str, code: i32, words: &str) -> String {
    let out = bench.run(&format!("{LATE} {flags}")).exits(code).out;
    let summary = verdict(&bench.verdicts("candidate"), "late-write")["summary"].to_string();
    assert!(summary.contains(words), "{summary}");
    out
}

#[test]
fn a_late_write_without_a_token_is_a_hazard_with_the_remedy_for_its_server() {
    let bench = billing(&[UNFENCED, NO_TOKEN]);
    let out = check(&bench, "--seed 1", 0, "accepted a late INSERT INTO invoices");
    assert!(
        out.contains("unfenced-write") && out.contains("PostgreSQL:") && !out.contains("MySQL:"),
        "{out}"
    );
    bench.run("check store/candidate/latest --fail-on hazard").exits(1);
}

#[test]
fn an_insert_of_no_row_refuses_a_late_write() {
    let out = check(
        &billing(&[NO_LINES]),
        "--seed 1 --fail-on hazard",
        0,
        "refused the late",
    );
    assert!(out.contains("refused"), "{out}");
}

#[test]
fn a_retry_after_a_lost_answer_is_a_hazard() {
    ledger::RETRY_ACCEPTED.check(&Bench::new(), ledger::PROGRAMS, "--nodes 1");
}

#[test]
#[ignore = "nightly"]
fn a_client_that_gives_up_does_not_hide_the_answer_of_the_resource() {
    for case in ledger::CASES {
        case.check(&Bench::new(), ledger::PROGRAMS, "--nodes 1");
    }
}

#[test]
#[ignore = "nightly"]
fn a_late_commit_passes_a_check_of_the_token_that_takes_no_lock() {
    check(
        &billing(&[TRANSACTIONS, (" FOR SHARE", "")]),
        "--seed 1",
        1,
        "after the token",
    );
}

#[test]
#[ignore = "nightly"]
fn a_transaction_that_blocks_the_successor_is_not_tested() {
    check(&billing(&[TRANSACTIONS, NO_LINES]), "--seed 1", 3, "not tested");
}

#[test]
#[ignore = "nightly"]
fn a_long_pipeline_gets_its_answer_after_its_client_has_closed() {
    let program = "import contextlib, redis, socket, time
server, me = redis.Redis('s1', socket_timeout=0.7), socket.gethostname().encode()
while not time.sleep(0.2):
    with contextlib.suppress(redis.RedisError):
        if server.set('lock', me, nx=True, ex=2) or server.get('lock') == me and server.expire('lock', 2):
            server.pipeline().rpush('work', 'x' * 30000).execute()";
    let plan = "[deploy]\nservers = 'redis'\nfailure-timeout = '2s'
        candidate = { command = '/usr/bin/python3 app.py', files = ['app.py'], observe.writes = 'RPUSH work' }";
    let bench = Bench::new();
    for (name, text) in [("app.py", program), ("plan.toml", plan)] {
        std::fs::write(bench.dir.path().join(name), text).unwrap();
    }
    check(&bench, "--seed 1", 0, "accepted a late RPUSH");
}

#[test]
#[ignore = "nightly"]
fn twenty_seeds_tell_the_fenced_resource_from_the_unfenced_one() {
    for seed in 1..=20 {
        let flags = format!("--seed {seed} --fail-on hazard");
        check(&billing(&[]), &flags, 0, "refused the late");
        check(&billing(&[UNFENCED]), &flags, 1, "after the token");
    }
}

#[test]
fn a_plan_that_cannot_catch_a_write_is_refused_with_a_remedy() {
    let script = |keys: &str| format!("script = [{{ lasting = '1s', {keys} }}]\n[deploy]");
    let no_writes = ("writes =", "# writes =");
    let late = script("fault = 'late-write'");
    let at_server = script("fault = 'late-write', target = 'host:s1'");
    let cases: [(&[Edit], &str, &str); 5] = [
        (&[no_writes], "--scenario write-arrives-late", "key writes"),
        (&[no_writes, ("[deploy]", &late)], "", "key writes"),
        (&[], "--scenario answer-is-lost", "(?P<job>...)"),
        (&[], "--faults late-write", "cannot be random"),
        (&[("[deploy]", &at_server)], "", "s1"),
    ];
    for (edits, flags, expected) in cases {
        let error = billing(edits)
            .run(&format!("run plan.toml --dry-run {flags}"))
            .exits(2)
            .err;
        assert!(error.contains(expected), "{error}");
    }
}
