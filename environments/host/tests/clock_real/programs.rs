//! Test programs whose clocks are skewed.
use std::io::{BufRead, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};

/// Reads a clock through the vDSO, in nanoseconds.
pub fn read(id: libc::clockid_t) -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer refers to a valid timespec.
    assert_eq!(unsafe { libc::clock_gettime(id, &raw mut time) }, 0);
    assert!((0..1_000_000_000).contains(&time.tv_nsec));
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

/// For each input line, prints the time of day and the monotonic clock. The input line `fork` also creates a child
/// process that continues the program. The input line `exec` restarts the program.
pub fn clocks() -> ExitCode {
    for line in std::io::stdin().lock().lines() {
        match line.expect("a line").as_str() {
            // SAFETY: the process has only one thread, so the child can continue normally.
            "fork" if unsafe { libc::fork() } > 0 => {
                // The child process continues the program, and the parent process waits until it is killed.
                loop {
                    std::thread::park();
                }
            }
            "exec" => {
                println!("0 0");
                let error = Command::new(std::env::current_exe().expect("our own path"))
                    .arg("clocks")
                    .exec();
                panic!("exec: {error}");
            }
            _ => {}
        }
        println!(
            "{} {} {}",
            read(libc::CLOCK_REALTIME),
            read(libc::CLOCK_MONOTONIC),
            std::process::id()
        );
        std::io::stdout().flush().expect("a reader");
    }
    ExitCode::SUCCESS
}

/// Restarts this program with `exec` in an endless loop.
pub fn again() -> ExitCode {
    let error = Command::new(std::env::current_exe().expect("our own path"))
        .arg("again")
        .exec();
    panic!("exec: {error}");
}

static SIGNALS: AtomicU64 = AtomicU64::new(0);

extern "C" fn on_signal(_: libc::c_int) {
    read(libc::CLOCK_MONOTONIC);
    SIGNALS.fetch_add(1, Ordering::Relaxed);
}

/// Reads clocks in many threads as fast as possible. Signals interrupt the threads, and the signal handler also reads a
/// clock. The program aborts if a clock returns a wrong value. For each input line, the program prints the number of
/// readings and the number of signals.
pub fn busy(threads: usize) -> ExitCode {
    static READ: AtomicU64 = AtomicU64::new(0);
    // SAFETY: the handler only reads a clock and increments a counter, which is allowed in a signal handler.
    unsafe {
        libc::signal(libc::SIGALRM, on_signal as *const () as libc::sighandler_t);
        let every = libc::timeval {
            tv_sec: 0,
            tv_usec: 500,
        };
        let timer = libc::itimerval {
            it_interval: every,
            it_value: every,
        };
        libc::setitimer(libc::ITIMER_REAL, &raw const timer, std::ptr::null_mut());
    }
    for _ in 0..threads {
        std::thread::spawn(|| {
            let mut last = 0;
            loop {
                for _ in 0..100 {
                    let now = read(libc::CLOCK_MONOTONIC);
                    if now < last {
                        eprintln!("the monotonic clock went back from {last} to {now}");
                        std::process::abort();
                    }
                    last = now;
                    let mut time = libc::timeval { tv_sec: 0, tv_usec: 0 };
                    // SAFETY: the pointers are null or refer to a valid timeval.
                    unsafe {
                        libc::gettimeofday(&raw mut time, std::ptr::null_mut());
                        libc::time(std::ptr::null_mut());
                    }
                    if !(0..1_000_000).contains(&time.tv_usec) {
                        eprintln!("{} microseconds", time.tv_usec);
                        std::process::abort();
                    }
                }
                READ.fetch_add(300, Ordering::Relaxed);
            }
        });
    }
    for line in std::io::stdin().lock().lines() {
        line.expect("a line");
        println!("{} {}", READ.load(Ordering::Relaxed), SIGNALS.load(Ordering::Relaxed));
    }
    ExitCode::SUCCESS
}

/// Stops itself in a signal handler that has interrupted the first eight bytes of a clock function. After SIGCONT, the
/// program behaves like [`clocks`]. The program aborts if its signal mask has changed.
pub fn interrupted() -> ExitCode {
    static ENTRY: AtomicU64 = AtomicU64::new(0);
    extern "C" fn on_alarm(_: libc::c_int, _: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
        // SAFETY: the kernel passes a valid context.
        let registers = unsafe { &(*context).uc_mcontext };
        #[cfg(target_arch = "x86_64")]
        let at = registers.gregs[libc::REG_RIP as usize].cast_unsigned();
        #[cfg(target_arch = "aarch64")]
        let at = registers.pc;
        if (1..8).contains(&at.wrapping_sub(ENTRY.load(Ordering::Relaxed))) {
            ENTRY.store(0, Ordering::Relaxed);
            // SAFETY: both functions are allowed in a signal handler.
            unsafe { libc::kill(libc::getpid(), libc::SIGSTOP) };
        }
    }
    // SAFETY: all pointers are null or refer to valid values. Zeroed values of these C types are valid.
    unsafe {
        let vdso = libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD);
        let names = [c"__vdso_gettimeofday", c"__vdso_time", c"__kernel_gettimeofday"];
        // A function that consists of one jump cannot be interrupted in its first bytes.
        let mut entries = names
            .into_iter()
            .map(|name| libc::dlsym(vdso, name.as_ptr()).cast::<u8>());
        let entry = entries
            .find(|entry| !entry.is_null() && **entry != 0xe9)
            .expect("a clock function");
        let function: extern "C" fn(usize, usize) = std::mem::transmute(entry);
        ENTRY.store(entry as u64, Ordering::Relaxed);
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_alarm as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO;
        libc::sigaction(libc::SIGALRM, &raw const action, std::ptr::null_mut());
        let mut timer: libc::itimerval = std::mem::zeroed();
        timer.it_value.tv_usec = 200;
        timer.it_interval.tv_usec = 200;
        libc::setitimer(libc::ITIMER_REAL, &raw const timer, std::ptr::null_mut());
        while ENTRY.load(Ordering::Relaxed) != 0 {
            function(0, 0);
        }
        libc::alarm(0);
        let mut mask = std::mem::zeroed();
        libc::sigprocmask(libc::SIG_BLOCK, std::ptr::null(), &raw mut mask);
        assert_eq!(libc::sigismember(&raw const mask, libc::SIGALRM), 0);
    }
    clocks()
}
