//! Tests that skewed programs continue to work.
use crate::Case;
use crate::moved::Etcd;
use crate::subject::{HOUR, Subject, set, skew, stop, vdso};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain_core::environment::ClockFaultScope;
use splitbrain_core::{FaultBypass, FaultKind};
use splitbrain_core::{Nanos, Skew, SkewedClocks as Which};
use splitbrain_host::clock::ClockFaults;
use std::time::{Duration, Instant};

pub const ALL: &[Case] = &[
    (
        "a_busy_process_survives_many_patches",
        a_busy_process_survives_many_patches,
    ),
    ("stops_are_short", stops_are_short),
    ("a_stopped_process_stays_stopped", a_stopped_process_stays_stopped),
    (
        "a_stopped_signal_handler_does_not_prevent_a_skew",
        a_stopped_signal_handler,
    ),
    ("a_sleeper_sleeps_on", a_sleeper_sleeps_on),
    (
        "children_and_new_programs_read_the_same_clock",
        children_and_new_programs_read_the_same_clock,
    ),
    (
        "what_ends_meanwhile_is_no_error_and_is_reaped_by_its_parent",
        what_ends_meanwhile_is_no_error,
    ),
    ("another_owner_finds_our_mark", another_owner_finds_our_mark),
    ("a_strobe_comes_and_goes", a_strobe_comes_and_goes),
    (
        "a_skew_that_does_nothing_is_noticed",
        a_skew_that_does_nothing_is_noticed,
    ),
    ("a_debugged_process_is_refused", a_debugged_process_is_refused),
    ("all_that_is_needed_is_here", all_that_is_needed_is_here),
];

fn figures(what: &str, mut stops: Vec<f64>) {
    stops.sort_by(f64::total_cmp);
    let at = |share: f64| stops[((stops.len() - 1) as f64 * share) as usize];
    let [least, half, most_of, most] = [0.0, 0.5, 0.99, 1.0].map(at);
    let count = stops.len();
    println!("  {what}: {count} stops: least {least} ms, median {half} ms, 99% {most_of} ms, most {most} ms");
}

/// The variable that changes the number of patches, which is 1,000 by default.
pub const ROUNDS: &str = "SPLITBRAIN_PATCH_ROUNDS";

fn a_busy_process_survives_many_patches() {
    let rounds = std::env::var(ROUNDS).map_or(1_000, |text| text.parse().expect("a number of rounds"));
    let mut busy = Subject::own(&["busy", "16"]);
    let before = vdso(busy.pid());
    let processes = busy.processes();
    let mut clocks = ClockFaults::new(None);
    let mut stops = Vec::new();
    let mut restores = Vec::new();
    let mut last = busy.line("");
    for round in 0..rounds {
        let offset = if round % 2 == 0 { HOUR } else { -HOUR };
        stops.push(stop(&set(
            &mut clocks,
            skew(Which::Realtime, offset, 1_000_000),
            &processes,
        )));
        let proofs = set(&mut clocks, Skew::default(), &processes);
        restores.push(stop(&proofs));
        // The patch may stay in the process for some time, because a signal handler constantly uses the patched code.
        until("the patch is removed", || {
            clocks.update_skew(&processes).expect("tend");
            !clocks.needs_update()
        });
        if round % 100 == 99 || round + 1 == rounds {
            assert!(vdso(busy.pid()) == before, "its vDSO differs after {round}");
            let now = busy.line("");
            assert!(
                now[0] > last[0] && now[1] > last[1],
                "a counter did not increase: {now:?}"
            );
            last = now;
        }
    }
    println!(
        "  the process read its clocks {} times and received {} signals",
        last[0], last[1]
    );
    figures("patches", stops);
    figures("restores", restores);
}

fn stops_are_short() {
    let dir = tempfile::tempdir().unwrap();
    let etcd = Etcd::start();
    let jvm = Subject::jvm(dir.path());
    let own = Subject::own(&["clocks"]);
    for (name, pid) in [
        ("etcd", etcd.pid()),
        ("jvm", jvm.pid()),
        ("a program of one thread", own.pid()),
    ] {
        let processes = [(name.to_string(), pid)];
        let mut clocks = ClockFaults::new(None);
        let stops = (0..200).map(|round| {
            let skew = if round % 4 == 3 {
                Skew::default()
            } else {
                skew(Which::Both, HOUR + round, 1_000_000)
            };
            stop(&set(&mut clocks, skew, &processes))
        });
        let stops = stops.collect();
        let threads = std::fs::read_dir(format!("/proc/{pid}/task"))
            .expect("its threads")
            .count();
        figures(&format!("{name} ({threads} threads)"), stops);
        set(&mut clocks, Skew::default(), &processes);
    }
}

fn state(pid: Pid) -> char {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it is there");
    stat.rsplit_once(") ")
        .and_then(|(_, rest)| rest.chars().next())
        .expect("a state")
}

fn until(what: &str, mut is: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !is() {
        assert!(begin.elapsed() < Duration::from_secs(20), "never: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn a_stopped_process_stays_stopped() {
    let mut subject = Subject::own(&["clocks"]);
    let mut busy = Subject::own(&["busy", "4"]);
    for pid in [subject.pid(), busy.pid()] {
        kill(pid, Signal::SIGSTOP).expect("stop it");
        until("it stops", || state(pid) == 'T');
    }
    let processes = [("one".to_string(), subject.pid()), ("two".to_string(), busy.pid())];
    let mut clocks = ClockFaults::new(None);
    set(&mut clocks, skew(Which::Both, -HOUR, 1_000_000), &processes);
    set(&mut clocks, skew(Which::Realtime, HOUR, 1_000_000), &processes);
    for (_, pid) in &processes {
        until("all threads stand again", || all_stopped(*pid));
    }
    for pid in [subject.pid(), busy.pid()] {
        kill(pid, Signal::SIGCONT).expect("continue it");
    }
    subject.sample().off_by(0, HOUR);
    busy.line("");
    set(&mut clocks, Skew::default(), &processes);
    subject.sample().off_by(0, 0);
    busy.line("");
}

fn a_stopped_signal_handler() {
    let mut subject = Subject::own(&["interrupted"]);
    until("it stops", || state(subject.pid()) == 'T');
    let mut clocks = ClockFaults::new(None);
    set(
        &mut clocks,
        skew(Which::Realtime, HOUR, 1_000_000),
        &subject.processes(),
    );
    until("it is stopped again", || all_stopped(subject.pid()));
    kill(subject.pid(), Signal::SIGCONT).expect("continue it");
    subject.sample().off_by(0, HOUR);
}

fn all_stopped(pid: Pid) -> bool {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("its threads");
    let stats = tasks.map(|task| std::fs::read_to_string(task.unwrap().path().join("stat")).expect("a thread's state"));
    stats
        .into_iter()
        .all(|stat| stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T')))
}

/// Tests that a skew does not change the duration of a sleep.
fn a_sleeper_sleeps_on() {
    let begin = Instant::now();
    let mut child = std::process::Command::new("sleep").arg("2").spawn().expect("sleep");
    let processes = [("sleep".to_string(), Pid::from_raw(child.id().cast_signed()))];
    let mut clocks = ClockFaults::new(None);
    for round in 0..50 {
        set(&mut clocks, skew(Which::Both, HOUR + round, 1_000_000), &processes);
    }
    set(&mut clocks, Skew::default(), &processes);
    assert!(child.wait().expect("its end").success(), "the sleep was interrupted");
    assert!(
        begin.elapsed() >= Duration::from_secs(2),
        "it slept for {:?}",
        begin.elapsed()
    );
}

fn children_and_new_programs_read_the_same_clock() {
    let mut subject = Subject::own(&["clocks"]);
    let mut clocks = ClockFaults::new(None);
    let parent = subject.processes();
    set(&mut clocks, skew(Which::Both, HOUR, 1_000_000), &parent);
    let child = Pid::from_raw(i32::try_from(subject.line("fork")[2]).expect("a pid"));
    let both = [("parent".to_string(), subject.pid()), ("child".to_string(), child)];
    // The child process has inherited the patch, so its clock is skewed before the first update.
    subject.sample().off_by(0, HOUR);
    clocks.update_skew(&both).expect("tend");
    subject.sample().off_by(0, HOUR);
    set(&mut clocks, skew(Which::Both, -HOUR, 1_000_000), &both);
    subject.sample().off_by(1, -HOUR);
    // A program that was started by `exec` has a new vDSO without the patch.
    subject.line("exec");
    let sample = subject.sample();
    sample.off_by(0, 0);
    clocks.update_skew(&both).expect("tend");
    subject.sample().off_by(0, -HOUR);
    // The list `parent` does not contain the child process, so only the next update restores the child's clocks.
    set(&mut clocks, Skew::default(), &parent);
    assert!(clocks.needs_update());
    subject.sample().off_by(0, -HOUR);
    clocks.update_skew(&both).expect("tend");
    subject.sample().off_by(0, 0);
    clocks.update_skew(&both).expect("tend");
    assert!(!clocks.needs_update(), "all processes are restored");
    let _ = kill(child, Signal::SIGKILL);
}

fn what_ends_meanwhile_is_no_error() {
    let mut clocks = ClockFaults::new(None);
    for round in 0..40 {
        let mut subject = Subject::own(&["busy", "4"]);
        let mut again = Subject::own(&["again"]);
        let pid = subject.pid();
        let processes = subject.processes();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(Duration::from_micros(round * 37));
                kill(pid, Signal::SIGKILL).expect("kill it");
            });
            set(&mut clocks, skew(Which::Both, HOUR, 1_000_000), &processes);
            clocks.update_skew(&processes).expect("tend");
        });
        use std::os::unix::process::ExitStatusExt;
        // The exit status of the child is still available after the clock fault.
        assert_eq!(subject.child.wait().expect("its end").signal(), Some(libc::SIGKILL));
        // A process that calls `exec` repeatedly is either patched or reported as an error.
        let told = clocks.set_skew(
            skew(Which::Both, HOUR, 1_000_000),
            ClockFaultScope::Process,
            &again.processes(),
        );
        if let Err(why) = told {
            assert!(why.contains("calls exec repeatedly"), "{why}");
        }
        again.child.kill().expect("kill it");
        assert_eq!(again.child.wait().expect("its end").signal(), Some(libc::SIGKILL));
        set(&mut clocks, Skew::default(), &[]);
    }
}

fn another_owner_finds_our_mark() {
    let mut subject = Subject::own(&["clocks"]);
    let before = vdso(subject.pid());
    let processes = subject.processes();
    set(
        &mut ClockFaults::new(None),
        skew(Which::Both, HOUR, 2_000_000),
        &processes,
    );
    // A new `ClockFaults` can also change the skew of a patched process, for example after a crash of the harness.
    let mut clocks = ClockFaults::new(None);
    set(&mut clocks, skew(Which::Both, -HOUR, 1_000_000), &processes);
    subject.sample().off_by(0, -HOUR);
    let proofs = set(&mut ClockFaults::new(None), Skew::default(), &processes);
    assert!(proofs[0].observed.contains("its vDSO is restored"), "{proofs:?}");
    assert!(vdso(subject.pid()) == before, "its vDSO differs");
    subject.sample().off_by(0, 0);
}

fn a_strobe_comes_and_goes() {
    let mut subject = Subject::own(&["clocks"]);
    let strobe = Skew {
        strobe: Nanos::millis(100),
        ..skew(Which::Both, HOUR, 1_000_000)
    };
    let mut clocks = ClockFaults::new(None);
    let proofs = set(&mut clocks, strobe, &subject.processes());
    assert!(
        proofs[0]
            .observed
            .contains("reads +1h (alternates with the correct time)"),
        "{proofs:?}"
    );
    let mut here = true;
    let mut turns = 0;
    let begin = Instant::now();
    while turns < 6 {
        assert!(begin.elapsed() < Duration::from_secs(20), "{turns} turns only");
        let sample = subject.sample();
        let is = sample.said[1] - sample.from[1] > HOUR / 2;
        sample.off_by(1, if is { HOUR } else { 0 });
        turns += usize::from(is != here);
        here = is;
    }
    // The offset changes every 100 ms, so six changes take at least 500 ms.
    assert!(begin.elapsed() > Duration::from_millis(400), "{:?}", begin.elapsed());
}

fn a_skew_that_does_nothing_is_noticed() {
    let subject = Subject::own(&["clocks"]);
    for (which, offset, rate) in [
        (Which::Realtime, HOUR, 1_000_000),
        (Which::Monotonic, -HOUR, 1_000_000),
        (Which::Both, 0, 2_000_000),
        (Which::Both, 0, 1_100_000),
    ] {
        let mut clocks = ClockFaults::new(Some(FaultBypass(FaultKind::Clock)));
        let told = clocks.set_skew(
            skew(which, offset, rate),
            ClockFaultScope::Process,
            &subject.processes(),
        );
        let why = told.expect_err("it does nothing");
        assert!(why.contains("subject: ") && why.contains("instead of"), "{why}");
    }
}

fn a_debugged_process_is_refused() {
    let subject = Subject::own(&["clocks"]);
    let pid = subject.pid().as_raw();
    // If another thread traces a process, the clocks of this process cannot be skewed.
    let told = std::thread::spawn(move || {
        // SAFETY: the request has no pointer arguments, and the process is a child of this process.
        unsafe { libc::ptrace(libc::PTRACE_SEIZE, pid, 0, 0) };
        let processes = [("subject".to_string(), Pid::from_raw(pid))];
        std::thread::spawn(move || {
            ClockFaults::new(None).set_skew(skew(Which::Both, HOUR, 1_000_000), ClockFaultScope::Process, &processes)
        })
        .join()
        .expect("no panic")
    });
    let why = told.join().expect("no panic").expect_err("it is traced");
    assert!(why.contains("already traces this process"), "{why}");
}

fn all_that_is_needed_is_here() {
    let missing = ClockFaults::missing_capabilities();
    assert!(!missing.contains_key("vdso"), "{missing:?}");
}
