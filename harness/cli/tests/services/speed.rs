//! Tests of runs and scorecards that skip idle time.
use crate::common::{Bench, elections, faults};
use serde_json::Value;
use splitbrain_core::{Body, Nanos};
use std::fs;

const SERVICE: &str = include_str!("../../../../harness/evaluation/benches/mistakes/service.py");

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
    let ran = bench.run("run plan.toml --seed 1 --speed auto").exits(0);
    assert!(ran.err.contains("the programs saw"), "{}", ran.err);
    let history = bench.history("candidate");
    // With timers at real speed, the lease would outlast each fault.
    assert!(faults(&history) == 6 && elections(&history) >= 5);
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

/// Runs a Python program in skipped time, and returns its log and the notes of the run.
fn run_python(program: &str, time_limit: &str, script: &str) -> (String, String) {
    let bench = Bench::new();
    let plan = format!(
        "candidates = 1\ntime-limit = '{time_limit}'\ncheck-standbys = false\nscript = [{script}]
         [deploy]\nfailure-timeout = '5s'
         [deploy.candidate]\ncommand = '/usr/bin/python3 app.py'\nfiles = ['app.py']\nobserve.elected = '^won$'"
    );
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("app.py"), program).unwrap();
    let faults = if script.is_empty() { "--faults none" } else { "" };
    let ran = bench
        .run(&format!("run plan.toml {faults} --seed 1 --speed auto"))
        .exits(0);
    let log = fs::read_to_string(bench.latest("candidate").join("logs/c1-candidate.log")).unwrap();
    (log, ran.out + &ran.err)
}

#[test]
fn the_kernel_behaves_as_in_real_time() {
    let (log, notes) = run_python(include_str!("speed/kernel.py"), "15m", "");
    assert!(log.contains("9 probes have ended") && !log.contains("wrong"), "{log}");
    assert!(notes.contains("the programs saw"), "{notes}");
}

/// Runs the tests of time, waits and signals that CPython ships. All pass in real time.
const CPYTHON: &str = r#"import subprocess, sys, time
print("won", flush=True)
modules = "test_time test_poll test_select test_epoll test_sched test_threadsignals test_signal test_eintr".split()
print("exit code", subprocess.call([sys.executable, "-m", "test", "-W", *modules]), flush=True)
time.sleep(3600)"#;

#[test]
fn the_tests_of_cpython_pass() {
    let (log, notes) = run_python(CPYTHON, "5m", "");
    assert!(log.contains("exit code 0"), "{log}");
    assert!(!notes.contains("the program python3"), "{notes}");
}

/// Waits for a time of the wall clock that is a minute away, and prints how long this took.
const WALL: &str = r#"import multiprocessing, time
print("won", flush=True)
began = time.monotonic()
multiprocessing.Semaphore(0).acquire(timeout=60)
print("minutes:", round((time.monotonic() - began) / 60), flush=True)
time.sleep(3600)"#;

#[test]
fn a_step_of_the_clock_moves_a_wait_for_a_time() {
    let step = "{ at = '5s', lasting = '4m', fault = 'clock', target = 'leader', \
                clock = { offset = '-2m', clocks = 'realtime' } }";
    let (log, _) = run_python(WALL, "5m", step);
    assert!(log.contains("minutes: 3"), "{log}");
}

/// The bytes are the instructions `rdtsc` and `ret`.
#[cfg(target_arch = "x86_64")]
const READ_COUNTER: &str = r"import ctypes, mmap
code = mmap.mmap(-1, 4096, prot=7)
code.write(b'\x0f\x31\xc3')
counter = ctypes.CFUNCTYPE(ctypes.c_uint32)(ctypes.addressof(ctypes.c_char.from_buffer(code)))
assert len({time.sleep(0.05) or counter() for _ in range(5)}) == 5";

/// Gives itself a seccomp filter that kills it at each further one, and then compares the time of a file with its
/// clock. The numbers are those of x86-64.
#[cfg(target_arch = "x86_64")]
const CONFINED: &str = r#"import ctypes, os, struct, time
steps = [(0x20, 0, 0, 0), (0x15, 1, 0, 157), (0x15, 0, 1, 317), (6, 0, 0, 0x80000000), (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0
print("won", flush=True)
time.sleep(100)
open("file", "w").close()
print("age in minutes:", round((time.time() - os.stat("file").st_mtime) / 60), flush=True)
time.sleep(3600)"#;

#[test]
#[cfg(target_arch = "x86_64")]
fn a_program_with_its_own_filter_skips_time() {
    let (log, notes) = run_python(CONFINED, "2m", "");
    assert!(log.contains("age in minutes: 0"), "{log}");
    assert!(notes.contains("the programs saw"), "{notes}");
}

#[test]
fn what_cannot_follow_a_jump_keeps_the_real_time() {
    for (work, reason) in [
        ("os.read(os.open('/proc/uptime', os.O_RDONLY), 1)", "reads /proc/uptime"),
        #[cfg(target_arch = "x86_64")]
        (READ_COUNTER, "from the counter of the processor"),
        ("for _ in range(30_000): os.stat('/usr')", "looks at so many files"),
    ] {
        // The setup waits for the line, so the work is done however slow the machine is.
        let program = format!("import os, time\ntime.sleep(0.1)\n{work}\nprint('won', flush=True)\ntime.sleep(3600)");
        let (_, notes) = run_python(&program, "2s", "");
        assert!(notes.contains(reason), "{notes}");
    }
}

const SOCKETS: &str = include_str!("speed/sockets.py");

#[test]
fn tcp_keeps_its_times_when_the_clock_jumps() {
    let bench = Bench::new();
    let plan = "candidates = 1\ntime-limit = '260s'\ncheck-standbys = false
        script = [
            { at = '20s', lasting = '100s', fault = 'partition', target = 'leader' },
            { at = '200s', lasting = '30s', fault = 'packet', target = 'all', packets = { delay = '1500ms' } },
        ]
        [deploy]\nfailure-timeout = '10m'
        server = { command = '/usr/bin/python3 -S sockets.py server', files = ['sockets.py'], ports = [7000] }
        [deploy.candidate]\ncommand = '/usr/bin/python3 -S sockets.py client'\nfiles = ['sockets.py']
        observe.elected = 'won'";
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("sockets.py"), SOCKETS).unwrap();
    bench.run("run plan.toml --seed 1 --speed auto").exits(0);
    let log = fs::read_to_string(bench.latest("candidate").join("logs/c1-candidate.log")).unwrap();
    let times = |name: &str| {
        let own = log
            .lines()
            .filter_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        own.collect::<Vec<f64>>()
    };
    // The upper bounds only tell these times from those of a timer in real time, which would never fire.
    for (name, expected) in [("read", 8.0), ("user", 21.0), ("keepalive", 65.0), ("connect", 3.0)] {
        let found = times(name);
        assert!(
            found.len() == 1 && (expected - 1.0..expected + 10.0).contains(&found[0]),
            "{name}: {log}"
        );
    }
    let answers = times("answer");
    let slow: Vec<_> = answers.iter().filter(|time| **time > 2.5).collect();
    assert!(
        (95.0..140.0).contains(slow[0]),
        "the retransmission follows the healing: {log}"
    );
    // Each byte needs a round trip of 3 s.
    assert!(slow.len() > 2 && slow[1..].iter().all(|time| **time < 12.0), "{log}");
}

/// Computes for a second after each long sleep, and prints by how many tens of seconds the clock has jumped meanwhile.
const COMPUTER: &str = r#"import time
real_time = lambda: sum(map(int, open("/proc/self/schedstat").read().split()[:2])) / 1e9
lead = lambda: time.monotonic() - real_time()
print("won", flush=True)
while True:
    time.sleep(600)
    before, began = lead(), time.process_time()
    while time.process_time() < began + 1:
        pass
    print("jumped", round((lead() - before) / 10), flush=True)"#;

fn skipped(bench: &Bench) -> (Nanos, Nanos) {
    let mut events = bench.history("candidate").events.into_iter().rev();
    let last = events.find_map(|event| match event.body {
        Body::Speed(_, report) => Some((report.skipped?, event.time)),
        _ => None,
    });
    last.unwrap()
}

#[test]
fn work_keeps_its_duration() {
    let bench = Bench::new();
    let plan = "candidates = 1\ntime-limit = '25m'\ncheck-standbys = false\n[deploy]\nfailure-timeout = '10m'
        [deploy.candidate]\ncommand = '/usr/bin/python3 -S busy.py'\nfiles = ['busy.py']\nobserve.elected = 'won'";
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("busy.py"), COMPUTER).unwrap();
    bench.run("run plan.toml --faults none --speed auto").exits(0);
    let log = fs::read_to_string(bench.latest("candidate").join("logs/c1-candidate.log")).unwrap();
    let jumps: Vec<_> = log.lines().filter_map(|line| line.strip_prefix("jumped ")).collect();
    assert!(jumps.len() > 1 && jumps.iter().all(|time| *time == "0"), "{log}");
    assert!(skipped(&bench).0 > Nanos::secs(1000));
}

fn run_script(bench: &Bench, command: &str, flags: &str) -> String {
    let plan = format!(
        "candidates = 1\ncheck-standbys = false\n[deploy]\nfailure-timeout = '1m'
         [deploy.candidate]\ncommand = 'echo won; {command}'\nobserve.elected = 'won'"
    );
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    bench.run(&format!("run plan.toml --faults none {flags}")).exits(0).err
}

#[test]
fn a_number_limits_the_mean_speed() {
    let bench = Bench::new();
    run_script(&bench, "sleep 1000", "--speed 4 --time-limit 12s");
    let (skipped, time) = skipped(&bench);
    assert!(skipped > Nanos::ZERO && skipped * 4 <= time * 3, "{skipped} of {time}");
}

#[test]
fn a_program_that_never_sleeps_is_named() {
    let bench = Bench::new();
    let notes = run_script(&bench, "exec sha256sum /dev/zero", "--speed auto --time-limit 6s");
    assert!(notes.contains("sha256sum on c1 kept time from jumping"), "{notes}");
}

#[test]
#[ignore = "nightly: slow"]
fn a_fix_needs_five_clean_runs() {
    let bench = Bench::new();
    let test = |leaders: &str, flag: &str, code| {
        let plan = format!(
            "candidates = 2\ncheck-standbys = false\n[deploy]\nfailure-timeout = '3s'\npromises.exclusion = 'always'
             [deploy.candidate]
             command = 'echo lost; case $HOSTNAME in {leaders}) sleep ${{HOSTNAME#c}}; echo won;; esac; sleep 1000'
             observe = {{ elected = 'won', deposed = 'lost' }}"
        );
        fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
        let ran = bench.run(&format!("test plan.toml {flag} --json")).exits(code);
        serde_json::from_str::<Value>(&ran.out).unwrap()["scorecard"]["rows"][0].clone()
    };
    let broken = test("c*", "--scenario no-fault", 1);
    assert!(broken["hits"] == 1 && broken["speed"].is_u64(), "{broken}");
    assert_eq!(test("c1", "--failed", 0)["runs"], 5);
}

/// Python runs the handler in the main thread, which has no other reason to wake.
const THREADS: &str = r#"import signal, sys, threading
signal.signal(signal.SIGTERM, lambda *_: sys.exit(print("lost")))
for _ in range(30):
    threading.Thread(target=threading.Event().wait, daemon=True).start()
print("won", flush=True)
threading.Event().wait()"#;

#[test]
fn sigterm_reaches_the_main_thread() {
    let bench = Bench::new();
    let fault =
        |at| format!("{{ at = '{at}m', lasting = '40s', fault = 'terminate', target = 'leader', grace = '30s' }}");
    let plan = format!(
        "candidates = 1\ntime-limit = '5m'\ncheck-standbys = false\nscript = [{}]\n[deploy]\nfailure-timeout = '1m'
         [deploy.candidate]\ncommand = '/usr/bin/python3 -S app.py'\nfiles = ['app.py']
         observe = {{ elected = 'won', deposed = 'lost' }}",
        [1, 2, 3, 4].map(fault).join(", ")
    );
    fs::write(bench.dir.path().join("plan.toml"), plan).unwrap();
    fs::write(bench.dir.path().join("app.py"), THREADS).unwrap();
    bench.run("run plan.toml --speed auto").exits(0);
    let log = fs::read_to_string(bench.latest("candidate").join("logs/c1-candidate.log")).unwrap();
    assert_eq!(log.matches("lost").count(), 4, "{log}");
    // The control process needs real time to describe an exit, in which the clock must not jump.
    let events = bench.history("candidate").events;
    let times = |is_wanted: fn(&Body) -> bool| events.iter().filter(move |event| is_wanted(&event.body));
    let exits = times(|body| matches!(body, Body::Exited { .. }));
    for (exit, step_down) in exits.zip(times(|body| matches!(body, Body::Deposed { .. }))) {
        assert!(exit.time < step_down.time + Nanos::secs(15), "{exit:?} {step_down:?}");
    }
}
