//! Tests of jobs that run once a night.
use crate::common::Bench;
use std::fs;

/// Sleeps until the next 02:30 in Berlin. With `dated`, the lock has the name of the day, and 03:00 is a second chance.
const NIGHTLY: &str = r#"import datetime, socket, sys, time, zoneinfo
mode, due = sys.argv[1], 0
local = lambda at: datetime.datetime.fromtimestamp(at, zoneinfo.ZoneInfo("Europe/Berlin"))
def ask(command):
    with socket.create_connection(("s1", 6379)) as server:
        server.sendall(command.encode() + b"\r\n")
        return server.recv(99)
while True:
    due = max(due, time.time() // 1800 * 1800) + 1800
    if f"{local(due):%H:%M}" not in ("02:30", "03:00" if mode == "dated" else ""):
        continue
    time.sleep(max(0, due - time.time()))
    lock = f"lock:{local(due).date()} 1 NX EX 172800" if mode == "dated" else "lock 1 NX EX 600"
    if ask(f"SET {lock}").startswith(b"+OK"):
        print("sending the invoices")
        time.sleep(1)
        print("invoices are done")
        if mode == "releases":
            ask("DEL lock")
"#;
const PLAN: &str = "candidates = 2
    [deploy]\nservers = 'redis'\nfailure-timeout = '10m'\nschedule = '30 2 * * *'\ntime-zone = 'Europe/Berlin'
    [deploy.candidate]\ncommand = '/usr/bin/python3 -S nightly.py plain'\nfiles = ['nightly.py']
    observe = { job = 'sending', finished = 'done' }";

fn bench(from: &str, to: &str) -> Bench {
    let bench = Bench::new();
    fs::write(bench.dir.path().join("plan.toml"), PLAN.replace(from, to)).unwrap();
    fs::write(bench.dir.path().join("nightly.py"), NIGHTLY).unwrap();
    bench
}

fn expect(mode: &str, scenario: &str, code: i32, words: &str) {
    let ran = bench("plain", mode).run(&format!(
        "run plan.toml --seed 1 --fail-on hazard --scenario {scenario}"
    ));
    let ran = ran.exits(code);
    assert!(ran.out.contains(words), "{}", ran.out);
}

#[test]
fn a_job_at_half_past_two_runs_twice_when_summer_time_ends() {
    expect("plain", "summer-time-ends", 1, "repeated-hour");
}

#[test]
#[ignore = "nightly: takes three minutes"]
fn each_mistake_has_its_cause_and_the_control_has_none() {
    expect("plain", "summer-time-begins", 1, "skipped-hour");
    expect("plain", "deployment-spans-tick", 1, "no-catch-up");
    expect("plain", "worker-crashes-in-job", 1, "job-not-retried");
    expect("releases", "scheduler-clock-is-late", 1, "job-lock-too-short");
    for scenario in [
        "summer-time-begins",
        "summer-time-ends",
        "leader-crashes,scheduler-clock-is-late",
    ] {
        expect("dated", scenario, 0, "");
    }
}

#[test]
#[ignore = "nightly: waits for three ticks"]
fn init_finds_the_job_and_the_time_of_its_lock() {
    let bench = bench("", "");
    let (without_signal, _) = PLAN.split_once("observe").unwrap();
    let plan = without_signal.replace("failure-timeout = '10m'", "");
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run("init plan.toml").exits(0);
    let plan = fs::read_to_string(bench.dir.path().join("splitbrain.toml")).unwrap();
    for expected in ["sending the invoices", "invoices are done", "\"10m\"", "30 2 * * *"] {
        assert!(plan.contains(expected), "{plan}");
    }
}

#[test]
fn a_program_with_another_reading_of_the_days_ends_the_run_at_the_first_tick() {
    // The job is due on Mondays, as in Quartz.
    let bench = bench("30 2 * * *", "0 30 2 ? * 2");
    let source = NIGHTLY.replace("if f\"{local", "if local(due).weekday() or f\"{local");
    fs::write(bench.dir.path().join("nightly.py"), source).unwrap();
    let ran = bench.run("run plan.toml --seed 1 --faults none").exits(2);
    let (_, error) = ran.err.split_once("no job ran").unwrap();
    assert!(error.contains("Tuesday") && error.contains("quartz:"), "{error}");
}

#[test]
fn a_wrong_calendar_is_refused_with_a_remedy() {
    for (from, to, remedy) in [
        ("30 2 * * *", "02:30", "expected minute, hour"),
        ("30 2 * * *", "@hourly", "needs the group key"),
        ("Europe/Berlin", "Berlin", "expected a name"),
        ("schedule = '30 2 * * *'", "", "need a schedule"),
        ("failure-timeout = '10m'", "", "needs failure-timeout"),
        ("job = 'sending', finished", "elected", "add job"),
    ] {
        let ran = bench(from, to).run("run plan.toml").exits(2);
        assert!(ran.err.contains(remedy), "{}", ran.err);
    }
}
