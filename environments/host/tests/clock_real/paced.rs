//! Runs programs under a pacer.
//!
//! Each wait asks for ten minutes, so a wait that keeps the real speed cannot end within the patience of a test.
use crate::Case;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain_core::{ClockOffset, Skew, SkewedClocks};
use splitbrain_host::clock::pace::{PaceOrder, Pacer, TimeLine, gate};
use std::io::{BufRead, BufReader, Read};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitCode, Stdio};
use std::ptr::null_mut;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant, UNIX_EPOCH};

pub const ALL: &[Case] = &[
    (
        "each_kind_of_wait_follows_a_new_speed",
        each_kind_of_wait_follows_a_new_speed,
    ),
    ("a_skew_reaches_later_programs", a_skew_reaches_later_programs),
    (
        "only_valkey_finds_no_processor_flags",
        only_valkey_finds_no_processor_flags,
    ),
    ("files_have_the_time_of_the_run", files_have_the_time_of_the_run),
    ("a_gate_opens_only_for_its_pacer", a_gate_opens_only_for_its_pacer),
    ("no_process_outlives_its_pacer", no_process_outlives_its_pacer),
];

const WAIT: Duration = Duration::from_secs(600);
const SPEED: u32 = 1000;
const PATIENCE: Duration = Duration::from_secs(120);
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
        let idle = 5000;
        let mut found = 0;
        let mut size = 4;
        let socket = stream.as_raw_fd();
        let level = libc::IPPROTO_TCP;
        let name = libc::TCP_KEEPIDLE;
        unsafe { libc::setsockopt(socket, level, name, (&raw const idle).cast(), 4) };
        // A read that has begun keeps its timeout.
        std::thread::sleep(WAIT / 2);
        unsafe { libc::getsockopt(socket, level, name, (&raw mut found).cast(), &mut size) };
        assert!(
            stream.read(&mut [0]).is_err() && found == idle / SPEED.cast_signed(),
            "{found}"
        );
    }),
    ("raw clock", || {
        let mut raw = SPEC;
        std::thread::sleep(WAIT);
        let before = UNIX_EPOCH.elapsed().unwrap().as_secs();
        unsafe { libc::syscall(libc::SYS_clock_gettime, libc::CLOCK_REALTIME, &mut raw, 0, 0, 0, 0) };
        assert!(raw.tv_sec.cast_unsigned() >= before);
    }),
];

/// Starts all waits, and prints a line for each that has taken its time.
pub fn waits() -> ExitCode {
    // SAFETY: the set is valid.
    unsafe { libc::sigprocmask(libc::SIG_BLOCK, &signals(&[libc::SIGALRM, libc::SIGUSR1]), null_mut()) };
    std::thread::scope(|scope| {
        for (name, wait) in WAITS {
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

fn start(pacer: Option<&Pacer>, command: &mut Command) -> (Child, Receiver<String>) {
    if let Some(admission) = pacer.map(|pacer| pacer.admission().unwrap()) {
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

fn each_kind_of_wait_follows_a_new_speed() {
    let pacer = pacer();
    let (mut child, lines) = start(Some(&pacer), Command::new("/proc/self/exe").arg("waits"));
    assert_eq!(lines.recv_timeout(PATIENCE).unwrap(), "waiting");
    // Neither a change of the speed nor a pause may end a wait early, or let it begin again.
    for speed in [7, 1, 2] {
        pacer.obey(PaceOrder::Change(speed)).unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    for signal in [Signal::SIGSTOP, Signal::SIGCONT] {
        kill(pid(&child), signal).unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(pacer.obey(PaceOrder::Change(SPEED)).unwrap().obstacle, None);
    let mut ended: Vec<_> = std::iter::from_fn(|| lines.recv_timeout(PATIENCE).ok()).collect();
    let mut expected = WAITS.map(|(name, _)| format!("{name}: ok"));
    ended.sort();
    expected.sort();
    assert_eq!(ended, expected);
    assert!(child.wait().unwrap().success());
}

fn a_skew_reaches_later_programs() {
    let pacer = pacer();
    let year = 365 * 86_400;
    pacer.obey(PaceOrder::Change(SPEED)).unwrap();
    let skew = Skew {
        clocks: SkewedClocks::Realtime,
        offset: ClockOffset(year * 1_000_000_000),
        ..Skew::default()
    };
    assert!(!pacer.obey(PaceOrder::Prove).unwrap().is_skewed);
    pacer.set_skew(skew).unwrap();
    assert!(pacer.obey(PaceOrder::Prove).unwrap().is_skewed);
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
    let (mut child, lines) = start(Some(&pacer), Command::new("sh").args(["-c", "sleep 600; date +%s"]));
    let shown: i64 = lines.recv_timeout(PATIENCE).unwrap().parse().unwrap();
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
    for (name, is_hidden, is_sentinel) in [
        ("valkey-cli", false, false),
        ("/bin/valkey-server", true, false),
        ("redis-sentinel", true, true),
    ] {
        let (mut child, _) = start(Some(&pacer), Command::new("bash").arg0(name).args(["-c", script]));
        assert_eq!(child.wait().unwrap().success(), is_hidden, "{name}");
        assert_eq!(pacer.obey(PaceOrder::Report).unwrap().tolerance.is_some(), is_sentinel);
    }
}

fn a_gate_opens_only_for_its_pacer() {
    let pacer = pacer();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("gate");
    std::fs::write(&file, gate::executable().unwrap()).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    pacer.obey(PaceOrder::Change(SPEED)).unwrap();
    for (program, code) in [("sh", 0), ("missing", 127)] {
        let command = [program, "-c", "echo $WORD; sleep 600"].map(String::from);
        let arguments = gate::arguments(&command, "/none:/bin");
        let (mut child, lines) = start(None, Command::new(&file).args(arguments).env("WORD", "open"));
        assert!(lines.recv_timeout(Duration::from_millis(200)).is_err() && child.try_wait().unwrap().is_none());
        pacer.adopt(pid(&child)).unwrap();
        assert_eq!(
            lines.recv_timeout(PATIENCE).ok(),
            (code == 0).then(|| "open".to_string())
        );
        assert_eq!(child.wait().unwrap().code(), Some(code));
    }
}

fn no_process_outlives_its_pacer() {
    let pacer = pacer();
    let (mut child, lines) = start(
        Some(&pacer),
        Command::new("sh").args(["-c", "echo up; sleep 600; echo late"]),
    );
    assert_eq!(lines.recv_timeout(PATIENCE).unwrap(), "up");
    kill(pid(&child), Signal::SIGSTOP).unwrap();
    drop(pacer);
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
    // The child `sleep` has the pipe too.
    assert_eq!(
        lines.recv_timeout(PATIENCE),
        Err(std::sync::mpsc::RecvTimeoutError::Disconnected)
    );
}
