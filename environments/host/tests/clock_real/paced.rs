//! Runs programs under a pacer.
//!
//! Each wait asks for ten minutes, so a wait that keeps the real speed cannot end within the time limit of a test.
use crate::Case;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain_core::{ClockOffset, Name, Skew, SkewedClocks};
use splitbrain_host::clock::pace::{PaceOrder, Pacer, TimeLine, gate};
use std::io::{BufRead, BufReader, Read};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitCode, Stdio};
use std::ptr::null_mut;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant, UNIX_EPOCH};

pub const ALL: &[Case] = &[
    (
        "each_kind_of_wait_ends_after_a_jump",
        each_kind_of_wait_ends_after_a_jump,
    ),
    ("a_skew_reaches_later_programs", a_skew_reaches_later_programs),
    (
        "only_valkey_finds_no_processor_flags",
        only_valkey_finds_no_processor_flags,
    ),
    ("files_have_the_time_of_the_run", files_have_the_time_of_the_run),
    ("a_gate_opens_only_for_its_pacer", a_gate_opens_only_for_its_pacer),
    ("an_ended_process_is_no_obstacle", an_ended_process_is_no_obstacle),
    ("no_process_outlives_its_pacer", no_process_outlives_its_pacer),
];

const WAIT: Duration = Duration::from_secs(600);
const MAX_WAIT: Duration = Duration::from_secs(120);
const SPEC: libc::timespec = libc::timespec {
    tv_sec: 600,
    tv_nsec: 0,
};
const VAL: libc::timeval = libc::timeval {
    tv_sec: 600,
    tv_usec: 0,
};
const ONCE: libc::itimerspec = libc::itimerspec {
    it_interval: libc::timespec { tv_sec: 0, tv_nsec: 0 },
    it_value: SPEC,
};

fn signals(list: &[i32]) -> libc::sigset_t {
    // SAFETY: a zeroed set is empty.
    unsafe {
        let mut set = std::mem::zeroed();
        list.iter().for_each(|signal| _ = libc::sigaddset(&mut set, *signal));
        set
    }
}

fn connection() -> (TcpStream, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    (TcpStream::connect(listener.local_addr().unwrap()).unwrap(), listener)
}

/// Each function waits for ten minutes.
const WAITS: [(&str, fn()); 12] = [
    ("sleep", || std::thread::sleep(WAIT)),
    ("absolute futex", || std::thread::park_timeout(WAIT)),
    ("relative futex", || unsafe {
        libc::syscall(libc::SYS_futex, &0_u32, libc::FUTEX_WAIT, 0, &SPEC);
    }),
    ("absolute sleep", || unsafe {
        let mut end = SPEC;
        libc::clock_gettime(libc::CLOCK_REALTIME, &mut end);
        end.tv_sec += SPEC.tv_sec;
        libc::clock_nanosleep(libc::CLOCK_REALTIME, libc::TIMER_ABSTIME, &end, null_mut());
    }),
    ("poll", || assert_eq!(unsafe { libc::poll(null_mut(), 0, 600_000) }, 0)),
    ("select", || {
        let mut left = VAL;
        assert_eq!(
            unsafe { libc::select(0, null_mut(), null_mut(), null_mut(), &mut left) },
            0
        );
        assert_eq!(left.tv_sec, 0);
    }),
    ("epoll", || unsafe {
        assert_eq!(
            libc::epoll_wait(libc::epoll_create1(0), &mut std::mem::zeroed(), 1, 600_000),
            0
        );
    }),
    ("timerfd", || unsafe {
        let timer = libc::timerfd_create(libc::CLOCK_BOOTTIME, 0);
        libc::timerfd_settime(timer, 0, &ONCE, null_mut());
        assert_eq!(libc::read(timer, [0_u8; 8].as_mut_ptr().cast(), 8), 8);
    }),
    ("alarm", || unsafe {
        libc::alarm(600);
        libc::sigwait(&signals(&[libc::SIGALRM]), &mut 0);
    }),
    ("posix timer", || unsafe {
        let mut event: libc::sigevent = std::mem::zeroed();
        let mut timer = null_mut();
        event.sigev_notify = libc::SIGEV_SIGNAL;
        event.sigev_signo = libc::SIGUSR1;
        libc::timer_create(libc::CLOCK_MONOTONIC, &mut event, &mut timer);
        libc::timer_settime(timer, 0, &ONCE, null_mut());
        libc::sigwait(&signals(&[libc::SIGUSR1]), &mut 0);
    }),
    ("socket", || {
        let (mut stream, _listener) = connection();
        stream.set_read_timeout(Some(WAIT)).unwrap();
        assert!(stream.read(&mut [0]).is_err());
    }),
    ("raw clock", || {
        let mut raw = SPEC;
        std::thread::sleep(WAIT);
        let before = UNIX_EPOCH.elapsed().unwrap().as_secs();
        unsafe { libc::syscall(libc::SYS_clock_gettime, libc::CLOCK_REALTIME, &mut raw, 0, 0, 0, 0) };
        assert!(raw.tv_sec.cast_unsigned() >= before);
    }),
];

/// Returns the waits that a pacer can end here. A container without SYS_PTRACE hides the descriptors from it.
fn known_waits() -> impl Iterator<Item = (&'static str, fn())> {
    let sees_sockets = splitbrain_host::linux::tree::copy_descriptor(std::process::id().cast_signed(), 1).is_ok();
    WAITS
        .into_iter()
        .filter(move |(name, _)| sees_sockets || !["socket", "timerfd"].contains(name))
}

/// Starts all waits, and prints a line for each that has taken its time.
pub fn waits() -> ExitCode {
    // SAFETY: the set is valid.
    unsafe { libc::sigprocmask(libc::SIG_BLOCK, &signals(&[libc::SIGALRM, libc::SIGUSR1]), null_mut()) };
    std::thread::scope(|scope| {
        for (name, wait) in known_waits() {
            scope.spawn(move || {
                let start = Instant::now();
                wait();
                println!("{name}: {}", if start.elapsed() >= WAIT { "ok" } else { "early" });
            });
        }
        std::thread::sleep(Duration::from_millis(300));
        println!("waiting");
    });
    ExitCode::SUCCESS
}

fn pacer() -> Pacer {
    let mut command = Command::new("/proc/self/exe");
    command.arg("pace");
    let pacer = Pacer::start(command).unwrap();
    pacer.obey(PaceOrder::Follow(TimeLine::default())).unwrap();
    pacer
}

fn host() -> Name {
    "n1".parse().unwrap()
}

/// Lets the clocks jump in steps of a minute until `child` ends, and returns its further lines.
fn jump_until_end(pacer: &Pacer, child: &mut Child, lines: &Receiver<String>) -> Vec<String> {
    let began = Instant::now();
    let mut line = TimeLine::default();
    while child.try_wait().unwrap().is_none() {
        assert!(began.elapsed() < MAX_WAIT);
        line = line.ahead_by(60_000_000_000);
        assert_eq!(pacer.obey(PaceOrder::Look(line)).unwrap().obstacle, None);
        std::thread::sleep(Duration::from_millis(10));
    }
    lines.iter().collect()
}

fn start(pacer: Option<&Pacer>, command: &mut Command) -> (Child, Receiver<String>) {
    if let Some(admission) = pacer.map(|pacer| pacer.admission(host()).unwrap()) {
        // SAFETY: the function allocates nothing.
        unsafe { command.pre_exec(move || admission.wait()) };
    }
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        output
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line))
    });
    (child, lines)
}

fn pid(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

fn each_kind_of_wait_ends_after_a_jump() {
    let pacer = pacer();
    let (mut child, lines) = start(Some(&pacer), Command::new("/proc/self/exe").arg("waits"));
    assert_eq!(lines.recv_timeout(MAX_WAIT).unwrap(), "waiting");
    // A pause must not end a wait early.
    for signal in [Signal::SIGSTOP, Signal::SIGCONT] {
        kill(pid(&child), signal).unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut ended = jump_until_end(&pacer, &mut child, &lines);
    let mut expected: Vec<_> = known_waits().map(|(name, _)| format!("{name}: ok")).collect();
    ended.sort();
    expected.sort();
    assert_eq!(ended, expected);
    assert!(child.wait().unwrap().success());
}

fn a_skew_reaches_later_programs() {
    let pacer = pacer();
    let year = 365 * 86_400;
    let skew = Skew {
        clocks: SkewedClocks::Realtime,
        offset: ClockOffset(year * 1_000_000_000),
        ..Skew::default()
    };
    pacer.set_skew(host(), skew).unwrap();
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
    let (mut child, lines) = start(Some(&pacer), Command::new("sh").args(["-c", "sleep 600; date +%s"]));
    let shown: i64 = jump_until_end(&pacer, &mut child, &lines)[0].parse().unwrap();
    assert!(
        (year + 600..year + 1_000_000).contains(&(shown - now)),
        "{}",
        shown - now
    );
    assert!(child.wait().unwrap().success());
}

fn files_have_the_time_of_the_run() {
    let pacer = pacer();
    let dir = tempfile::tempdir().unwrap();
    let day = 86_400;
    let run = |days: i64, script| {
        let line = TimeLine::default().ahead_by(days * day * 1_000_000_000);
        pacer.obey(PaceOrder::Follow(line)).unwrap();
        let (mut child, lines) = start(Some(&pacer), Command::new("sh").args(["-ec", script]).current_dir(&dir));
        assert!(child.wait().unwrap().success());
        let now = UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
        lines
            .iter()
            .map(|time| (time.parse::<i64>().unwrap() - now + day / 2) / day)
            .collect::<Vec<_>>()
    };
    run(0, "touch old; sleep 0.1");
    run(2, "mkdir stamped; touch -d @$(date +%s) set; sleep 0.1");
    // The two programs use different system calls.
    let script = "touch new; for file in old stamped set new; do stat -c %Y $file; date -r $file +%s; done";
    assert_eq!(run(5, script), [0, 0, 2, 2, 2, 2, 5, 5]);
}

fn only_valkey_finds_no_processor_flags() {
    let pacer = pacer();
    let script = "true </proc/version && ! true 2>/dev/null </proc/cpuinfo";
    for (name, is_hidden) in [
        ("valkey-cli", false),
        ("/bin/valkey-server", true),
        ("redis-sentinel", true),
    ] {
        let (mut child, _) = start(Some(&pacer), Command::new("bash").arg0(name).args(["-c", script]));
        assert_eq!(child.wait().unwrap().success(), is_hidden, "{name}");
    }
}

fn a_gate_opens_only_for_its_pacer() {
    let pacer = pacer();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("gate");
    std::fs::write(&file, gate::executable().unwrap()).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    for (program, code) in [("sh", 0), ("missing", 127)] {
        let command = [program, "-c", "echo $WORD"].map(String::from);
        let arguments = gate::arguments(&command, "/none:/bin");
        let (mut child, lines) = start(None, Command::new(&file).args(arguments).env("WORD", "open"));
        assert!(lines.recv_timeout(Duration::from_millis(200)).is_err() && child.try_wait().unwrap().is_none());
        pacer.adopt(host(), pid(&child)).unwrap();
        assert_eq!(
            lines.recv_timeout(MAX_WAIT).ok(),
            (code == 0).then(|| "open".to_string())
        );
        assert_eq!(child.wait().unwrap().code(), Some(code));
    }
}

fn an_ended_process_is_no_obstacle() {
    use nix::sys::wait::{Id, WaitPidFlag, waitid};
    let (mut child, _) = start(None, &mut Command::new("true"));
    waitid(Id::Pid(pid(&child)), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
    pacer().adopt(host(), pid(&child)).unwrap();
    child.wait().unwrap();
}

fn no_process_outlives_its_pacer() {
    let pacer = pacer();
    let (mut child, lines) = start(
        Some(&pacer),
        Command::new("sh").args(["-c", "echo up; sleep 600; echo late"]),
    );
    assert_eq!(lines.recv_timeout(MAX_WAIT).unwrap(), "up");
    kill(pid(&child), Signal::SIGSTOP).unwrap();
    drop(pacer);
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
    // The child `sleep` has the pipe too.
    assert_eq!(
        lines.recv_timeout(MAX_WAIT),
        Err(std::sync::mpsc::RecvTimeoutError::Disconnected)
    );
}
