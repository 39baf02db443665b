//! Tests of runs and scorecards whose time is faster.
use crate::common::{Bench, elections, faults};
use serde_json::Value;
use splitbrain_core::Body;
use std::collections::BTreeSet;
use std::fs;

const SERVICE: &str = include_str!("../../../../workloads/definitions/benches/mistakes/service.py");

#[test]
fn each_fault_acts_in_the_time_of_the_system() {
    let bench = Bench::new();
    let plan = "candidates = 2\ntime-limit = '7m'\nscript = [
            { at = '5s', lasting = '70s', fault = 'partition', target = 'leader' },
            { at = '100s', lasting = '70s', fault = 'pause', target = 'leader' },
            { at = '200s', lasting = '70s', fault = 'kill', target = 'leader' },
            { at = '300s', lasting = '20s', fault = 'packet', target = 'all', packets = { delay = '1s' } },
            { at = '340s', lasting = '10s', fault = 'clock', target = 'host:s1', clock = { offset = '+1h' } },
            { at = '380s', lasting = '30s', fault = 'terminate', target = 'leader', grace = '20s' },
        ]
        [deploy]\nservers = 'redis'\nfailure-timeout = '40s'
        [deploy.candidate]\ncommand = '/usr/bin/python3 -S service.py'\nfiles = ['service.py']
        env = { MISTAKE = 'none', SCALE = '20' }
        observe = { elected = 'became the leader', deposed = 'stepped down|standing by', work = 'did the work' }";
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("service.py"), SERVICE).unwrap();
    let ran = bench.run("run plan.toml --seed 1 --speed 10").exits(0);
    assert!(ran.err.contains("times faster"), "{}", ran.err);
    let history = bench.history("candidate");
    // With timers at real speed, the lease would outlast each fault.
    assert!(faults(&history) == 6 && elections(&history) >= 5);
    let proven = history.events.iter().filter_map(|event| match &event.body {
        Body::Speed(host, report) => report.proof.as_ref().map(|_| host),
        _ => None,
    });
    assert_eq!(proven.collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn a_fault_waits_for_a_job_at_real_speed() {
    let bench = Bench::new();
    let plan = "candidates = 1\ntime-limit = '90s'
        script = [{ at = '60s', when = 'log:job', lasting = '1s', fault = 'pause', target = 'event-host' }]
        [deploy]\nfailure-timeout = '40s'
        [deploy.candidate]\ncommand = 'sh jobs.sh'\nfiles = ['jobs.sh']\nobserve.job = 'job (?P<key>.+)'";
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    let jobs = "for n in $(seq 1000); do echo job $n; sleep 1; done";
    fs::write(bench.dir.path().join("jobs.sh"), jobs).unwrap();
    bench.run("run plan.toml --seed 1 --speed 10").exits(0);
    let events = bench.history("candidate").events;
    let fault = events
        .iter()
        .position(|event| matches!(event.body, Body::Fault(_)))
        .unwrap();
    let speeds: Vec<_> = events[..fault]
        .iter()
        .filter_map(|event| match &event.body {
            Body::Speed(_, report) => Some(report.factor),
            _ => None,
        })
        .collect();
    assert!(speeds.contains(&10) && speeds.last() == Some(&1), "{speeds:?}");
}

/// Compares the start time of a late child with the clock, as Patroni does for PostgreSQL.
const PARENT: &str = r#"import subprocess, time
print("won", flush=True)
time.sleep(40)
child, now = subprocess.Popen(["sleep", "1000"]), time.clock_gettime(time.CLOCK_BOOTTIME)
read = lambda: int(open(f"/proc/{child.pid}/stat").read().split()[21]) / 100
start = read()
time.sleep(5)
print("agrees" if start == read() and abs(start - now) < 10 else f"{start} is not {now}", flush=True)
child.wait()"#;

#[test]
fn the_start_of_a_process_is_in_the_time_of_the_system() {
    let bench = Bench::new();
    let plan = "candidates = 1\ntime-limit = '70s'\n[deploy]\nfailure-timeout = '40s'
        [deploy.candidate]\ncommand = '/usr/bin/python3 -S parent.py'\nfiles = ['parent.py']\nobserve.elected = 'won'";
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("parent.py"), PARENT).unwrap();
    bench.run("run plan.toml --seed 1 --speed 10").exits(0);
    let log = fs::read_to_string(bench.latest("candidate").join("logs/c1-candidate.log")).unwrap();
    assert!(log.contains("agrees"), "{log}");
}

/// c1 always leads. c2 joins it if its clock is ahead of the real time of `/proc` by `$LEAD` seconds.
const RIVALS: &str = r#"[ "$HOSTNAME" = c1 ] && echo won || echo lost
sleep 4
boot=$(sed -n 's/^btime //p' /proc/stat)
until [ $(($(date +%s) - boot - $(cut -d. -f1 /proc/uptime))) -ge "$LEAD" ]; do sleep 1; done
[ "$HOSTNAME" = c1 ] || echo won
exec sleep 100000"#;

fn scorecard_of_rivals(bench: &Bench, lead: i32, code: i32) -> Value {
    let plan = format!(
        "candidates = 2\ncheck-standbys = false\n[deploy]\nfailure-timeout = '3s'\npromises.exclusion = 'always'
         [deploy.candidate]\ncommand = 'sh rivals.sh'\nfiles = ['rivals.sh']\nenv.LEAD = '{lead}'
         observe = {{ elected = 'won', deposed = 'lost' }}"
    );
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("rivals.sh"), RIVALS).unwrap();
    let ran = bench
        .run("search plan.toml --only-scorecard --scenario no-fault --speed 4 --json")
        .exits(code);
    serde_json::from_str(&ran.out).unwrap()
}

#[test]
fn a_violation_at_speed_counts_after_its_repetition() {
    let search = scorecard_of_rivals(&Bench::new(), -1, 1);
    let row = &search["scorecard"]["rows"][0];
    assert!(
        row["result"] == "violation" && row["speed"].is_u64() && search["doubts"].is_null(),
        "{search}"
    );
}

#[test]
fn a_violation_that_needs_the_speed_fails_nothing() {
    let bench = Bench::new();
    let search = scorecard_of_rivals(&bench, 3, 0);
    assert_eq!(search["scorecard"]["rows"][0]["result"], "survived");
    assert_eq!(search["doubts"][0]["severity"], "violation");
    let run = bench.dir.path().join(search["doubts"][0]["run"].as_str().unwrap());
    bench.run(&format!("check {}", run.display())).exits(1);
}
