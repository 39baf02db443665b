//! Lists the system calls that depend on the time, and builds the seccomp filters that stop them.
use super::gate;
pub(super) use crate::clock::regs::Call;
use libc::c_long;

#[cfg(target_arch = "x86_64")]
const AUDIT_ARCH: u32 = 0xc000_003e;
#[cfg(not(target_arch = "x86_64"))]
const AUDIT_ARCH: u32 = 0xc000_00b7;
/// Sixth argument with which the block in the vDSO reads the real time. The assembly files have this number too.
const REAL_TIME_MARK: u32 = 0x5342;
const SYS_IO_PGETEVENTS: c_long = if cfg!(target_arch = "x86_64") { 333 } else { 292 };
const SYS_FUTEX_WAIT: c_long = 455;
const FUTEX_LOCK_PI2: i32 = 13;

/// How an argument states a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// The argument is a number of milliseconds.
    Millis,
    /// The argument is the address of a `timespec`.
    Timespec,
    /// The argument is the address of a `timeval`.
    Timeval,
}

/// The timeout of a call that waits.
pub(super) struct Timeout {
    /// Index of its argument.
    pub position: usize,
    pub unit: Unit,
    pub origin: Origin,
}

/// The calls that wait, each with the position and the unit of its timeout.
const WAITS: &[(c_long, usize, Unit)] = &[
    (libc::SYS_futex, 3, Unit::Timespec),
    (libc::SYS_epoll_pwait, 3, Unit::Millis),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_epoll_wait, 3, Unit::Millis),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_poll, 2, Unit::Millis),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_select, 4, Unit::Timeval),
    (libc::SYS_nanosleep, 0, Unit::Timespec),
    (libc::SYS_clock_nanosleep, 2, Unit::Timespec),
    (libc::SYS_epoll_pwait2, 3, Unit::Timespec),
    (libc::SYS_ppoll, 2, Unit::Timespec),
    (libc::SYS_pselect6, 4, Unit::Timespec),
    (libc::SYS_rt_sigtimedwait, 2, Unit::Timespec),
    (libc::SYS_semtimedop, 3, Unit::Timespec),
    (libc::SYS_mq_timedsend, 4, Unit::Timespec),
    (libc::SYS_mq_timedreceive, 4, Unit::Timespec),
    (libc::SYS_io_getevents, 4, Unit::Timespec),
    (SYS_IO_PGETEVENTS, 4, Unit::Timespec),
    (libc::SYS_futex_waitv, 3, Unit::Timespec),
    (SYS_FUTEX_WAIT, 4, Unit::Timespec),
];

/// The operations of `futex` that have a timeout.
const TIMED_FUTEXES: [i32; 5] = [
    libc::FUTEX_WAIT,
    libc::FUTEX_WAIT_BITSET,
    libc::FUTEX_LOCK_PI,
    libc::FUTEX_WAIT_REQUEUE_PI,
    FUTEX_LOCK_PI2,
];

/// The calls that set or read a timer.
const TIMERS: &[c_long] = &[
    libc::SYS_timerfd_gettime,
    libc::SYS_timer_gettime,
    libc::SYS_getitimer,
    libc::SYS_timerfd_settime,
    libc::SYS_timer_settime,
    libc::SYS_setitimer,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_alarm,
];

/// The calls with which a program reads a clock without the vDSO.
pub(super) const READINGS: &[c_long] = &[
    libc::SYS_clock_gettime,
    libc::SYS_gettimeofday,
    libc::SYS_times,
    libc::SYS_sysinfo,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_time,
];

/// The calls that open a file, each with the position of the path. The flags follow it.
pub(super) const OPENINGS: &[(c_long, usize)] = &[
    (libc::SYS_openat, 1),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, 0),
];

/// The calls that return the times of a file, each with the position of its result.
pub(super) const INSPECTIONS: &[(c_long, usize)] = &[
    (libc::SYS_newfstatat, 2),
    (libc::SYS_fstat, 1),
    (libc::SYS_statx, 4),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_stat, 1),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_lstat, 1),
];

/// What a timeout counts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Now,
    /// The timeout is a reading of this clock.
    Clock(libc::clockid_t),
}

/// Returns `false` for the clocks that count processor time.
pub(super) fn is_paced(clock: libc::clockid_t) -> bool {
    matches!(clock, 0 | 1 | 4..=7 | 11)
}

impl Call {
    /// Returns an argument of the type `int`.
    pub(super) fn int(&self, position: usize) -> i32 {
        self.arguments[position] as i32
    }

    /// Returns the timeout, if this call waits.
    pub(super) fn timeout(&self) -> Option<Timeout> {
        let &(_, position, unit) = WAITS.iter().find(|wait| wait.0 == self.number)?;
        let origin = match self.number {
            libc::SYS_clock_nanosleep if !is_paced(self.int(0)) => return None,
            libc::SYS_clock_nanosleep if self.int(1) & libc::TIMER_ABSTIME != 0 => Origin::Clock(self.int(0)),
            libc::SYS_futex => match self.int(1) & 127 {
                libc::FUTEX_WAIT => Origin::Now,
                libc::FUTEX_LOCK_PI => Origin::Clock(libc::CLOCK_REALTIME),
                _ if self.int(1) & libc::FUTEX_CLOCK_REALTIME != 0 => Origin::Clock(libc::CLOCK_REALTIME),
                _ => Origin::Clock(libc::CLOCK_MONOTONIC),
            },
            libc::SYS_mq_timedsend | libc::SYS_mq_timedreceive => Origin::Clock(libc::CLOCK_REALTIME),
            libc::SYS_futex_waitv => Origin::Clock(self.int(4)),
            SYS_FUTEX_WAIT => Origin::Clock(self.int(5)),
            _ => Origin::Now,
        };
        Some(Timeout { position, unit, origin })
    }

    /// Returns `true` if a call that the filter has stopped may give the program a filter of its own.
    pub(super) fn restricts_calls(&self) -> bool {
        matches!(self.number, libc::SYS_seccomp | libc::SYS_prctl)
    }

    /// Returns `true` if the call waits, and counts its timeout from its start.
    pub(super) fn is_relative(&self) -> bool {
        self.timeout().is_some_and(|timeout| timeout.origin == Origin::Now)
    }

    /// Returns the address at which the call reports its remaining time, and whether it does so only after a signal.
    pub(super) fn remainder(&self) -> Option<(u64, bool)> {
        let Timeout { position, origin, .. } = self.timeout()?;
        let found = match self.number {
            _ if origin != Origin::Now => return None,
            libc::SYS_nanosleep | libc::SYS_clock_nanosleep => (self.arguments[position + 1], true),
            libc::SYS_ppoll | libc::SYS_pselect6 => (self.arguments[position], false),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_select => (self.arguments[position], false),
            _ => return None,
        };
        Some(found).filter(|(address, _)| *address != 0)
    }
}

/// One instruction of a classic BPF program, as `sock_filter` has it.
#[derive(Clone, Copy)]
struct Instruction {
    code: u32,
    skip_if_true: u8,
    skip_if_false: u8,
    value: u32,
}

impl Instruction {
    fn statement(code: u32, value: u32) -> Instruction {
        Instruction {
            code,
            skip_if_true: 0,
            skip_if_false: 0,
            value,
        }
    }

    fn bytes(self) -> Vec<u8> {
        let skips = [self.skip_if_true, self.skip_if_false];
        [&(self.code as u16).to_ne_bytes()[..], &skips, &self.value.to_ne_bytes()].concat()
    }
}

fn load(offset: usize) -> Instruction {
    Instruction::statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32)
}

/// Loads the lower half of an argument from `seccomp_data`.
fn load_argument(position: usize) -> Instruction {
    load(16 + 8 * position)
}

fn equals(value: u32, skip_if_so: usize, skip_if_not: usize) -> Instruction {
    let code = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
    Instruction {
        code,
        skip_if_true: skip_if_so as u8,
        skip_if_false: skip_if_not as u8,
        value,
    }
}

fn keep_bits(mask: i32) -> Instruction {
    Instruction::statement(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, mask.cast_unsigned())
}

fn answer(action: u32) -> Instruction {
    Instruction::statement(libc::BPF_RET | libc::BPF_K, action)
}

/// Returns the instructions that stop a call, unless it waits forever or not at all.
fn if_timed(position: usize, unit: Unit) -> Vec<Instruction> {
    let trace = answer(libc::SECCOMP_RET_TRACE);
    let allow = answer(libc::SECCOMP_RET_ALLOW);
    let low = load_argument(position);
    let high = load(20 + 8 * position);
    match unit {
        Unit::Millis => vec![low, equals(0, 2, 0), equals(u32::MAX, 1, 0), trace, allow],
        _ => vec![low, equals(0, 0, 2), high, equals(0, 1, 0), trace, allow],
    }
}

/// A seccomp filter of the pacer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Filter {
    /// Stops the calls that wait, or that read a clock. Each process has it from its start.
    Time,
    /// Stops the [`INSPECTIONS`]. Their results are right until the first jump, so a process gets it only then, and
    /// the start of a program runs at its own speed.
    Files,
}

impl Filter {
    /// Returns the filter as an array of `sock_filter`.
    pub fn bytes(self) -> Vec<u8> {
        let allow = answer(libc::SECCOMP_RET_ALLOW);
        let mut program = vec![load(4), equals(AUDIT_ARCH, 1, 0), allow, load(0)];
        let mut on = |number: c_long, body: &[Instruction]| {
            program.push(equals(number as u32, 0, body.len()));
            program.extend(body);
        };
        match self {
            Filter::Time => add_time_rules(on),
            Filter::Files => {
                for (number, _) in INSPECTIONS {
                    on(*number, &[answer(libc::SECCOMP_RET_TRACE)]);
                }
            }
        }
        program.push(allow);
        program.into_iter().flat_map(Instruction::bytes).collect()
    }
}

/// `on` takes the number of a call, and the instructions that decide about it.
fn add_time_rules(mut on: impl FnMut(c_long, &[Instruction])) {
    let trace = answer(libc::SECCOMP_RET_TRACE);
    let allow = answer(libc::SECCOMP_RET_ALLOW);
    let fail = |error: i32| answer(libc::SECCOMP_RET_ERRNO | error.cast_unsigned());
    for number in READINGS {
        on(*number, &[load_argument(5), equals(REAL_TIME_MARK, 1, 0), trace, allow]);
    }
    for &(number, position, unit) in WAITS {
        let mut body = Vec::new();
        if number == libc::SYS_futex {
            body.extend([load_argument(1), keep_bits(127)]);
            let timed = TIMED_FUTEXES.iter().zip((1..=TIMED_FUTEXES.len()).rev());
            body.extend(timed.map(|(operation, rest)| equals(operation.cast_unsigned(), rest, 0)));
            body.push(allow);
        }
        on(number, &[body, if_timed(position, unit)].concat());
    }
    TIMERS.iter().for_each(|number| on(*number, &[trace]));
    on(libc::SYS_seccomp, &[trace]);
    let sets_filter = equals(libc::PR_SET_SECCOMP.cast_unsigned(), 0, 1);
    on(libc::SYS_prctl, &[load_argument(0), sets_filter, trace, allow]);
    for &(number, path) in OPENINGS {
        let flags = keep_bits(libc::O_ACCMODE | libc::O_DIRECTORY);
        let reads = equals(libc::O_RDONLY.cast_unsigned(), 0, 1);
        on(number, &[load_argument(path + 1), flags, reads, trace, allow]);
    }
    let [socket, receiving, sending] = [libc::SOL_SOCKET, libc::SO_RCVTIMEO, libc::SO_SNDTIMEO].map(i32::cast_unsigned);
    let is_timeout = [equals(receiving, 1, 0), equals(sending, 0, 1), trace, allow];
    let is_of_socket = [load_argument(1), equals(socket, 0, 4), load_argument(2)];
    on(libc::SYS_setsockopt, &[&is_of_socket[..], &is_timeout].concat());
    // The timeouts of a ring are in shared memory. Programs fall back to other calls, as on an older kernel.
    on(libc::SYS_io_uring_setup, &[fail(libc::ENOSYS)]);
    let opens_gate = [
        load_argument(0),
        equals(gate::PASSWORD.cast_unsigned(), 0, 1),
        fail(0),
        allow,
    ];
    on(libc::SYS_close, &opens_gate);
}
