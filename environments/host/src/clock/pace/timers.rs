//! Remembers the timers that a process has set, so that the pacer can let them expire after a jump.
use super::calls::{Call, Unit, is_paced};
use super::line::{TimeLine, real_now};
use super::waits::{MILLI, SECOND, moment_of};
use crate::clock::skew_params::SkewParams;
use crate::linux::tree::{copy_descriptor, read_proc};
use nix::errno::Errno;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

/// Identifies a timer within its process: the number of the call, and the descriptor or the id.
pub(super) type Key = (libc::c_long, i32);

#[derive(Clone, Debug)]
pub(super) struct Timer {
    call: Call,
    /// Next expiry, on the monotonic clock of the process. `None` if the timer is off.
    pub next: Option<i64>,
    interval: i64,
    /// Real time at which the kernel lets the timer expire next.
    real_expiry: i64,
}

/// The request `TFD_IOC_SET_TICKS`, which sets the number of expiries that a timerfd reports.
const SET_TICKS: libc::Ioctl = 0x4008_5400;

/// The time that a timer has left, for a call that reports it.
#[derive(Clone, Copy)]
pub(super) struct Remainder {
    /// Address of the interval and the remaining time, or 0.
    address: u64,
    unit: Unit,
    left: i64,
}

impl Remainder {
    /// Returns the result of `alarm`.
    pub fn seconds(self) -> i64 {
        ((self.left + SECOND / 2) / SECOND).max(1)
    }

    /// Replaces the real time that the kernel has reported, unless the timer is off.
    pub fn report(self, memory: &File) {
        if self.address != 0 && self.unit.read(memory, self.address + 16) > Some(0) {
            // The kernel has just written to this address.
            let _ = memory.write_all_at(&self.unit.encode(self.left), self.address + 16);
        }
    }
}

/// Returns the timer that `call` reads.
pub(super) fn read_by(call: &Call) -> Option<Key> {
    let setter = match call.number {
        libc::SYS_getitimer => libc::SYS_setitimer,
        libc::SYS_timer_gettime => libc::SYS_timer_settime,
        libc::SYS_timerfd_gettime => libc::SYS_timerfd_settime,
        _ => return None,
    };
    Some((setter, call.int(0)))
}

fn field<T: std::str::FromStr>(text: &str, name: &str) -> Option<T> {
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// Returns the position and the unit of the argument with the interval and the first expiry of a timer.
fn timer_argument(call: &Call) -> (usize, Unit) {
    match call.number {
        libc::SYS_setitimer => (1, Unit::Timeval),
        _ => (2, Unit::Timespec),
    }
}

/// Returns the clock of a timer. Fails if the kernel does not tell it.
fn clock_of(pid: i32, call: &Call) -> Result<Option<libc::clockid_t>, String> {
    Ok(match call.number {
        libc::SYS_setitimer => (call.int(0) == libc::ITIMER_REAL).then_some(libc::CLOCK_MONOTONIC),
        libc::SYS_timerfd_settime => {
            let text = read_proc(format!("/proc/{pid}/fdinfo/{}", call.int(0))).unwrap_or_default();
            field(&text, "clockid:")
        }
        _ => {
            let all = read_proc(format!("/proc/{pid}/timers"));
            let all = format!(
                "\n{}",
                all.map_err(|_| "uses POSIX timers, which this kernel does not list")?
            );
            all.split_once(&format!("\nID: {}\n", call.int(0)))
                .and_then(|(_, rest)| field(rest, "ClockID:"))
        }
    })
}

/// Returns the first expiry and the interval that `call` sets, and makes the call a relative one.
fn read_times(
    call: &mut Call,
    clock: libc::clockid_t,
    memory: &File,
    now: i64,
    skew: &SkewParams,
) -> Option<(Option<i64>, i64)> {
    let (position, unit) = timer_argument(call);
    let interval = unit.read(memory, call.arguments[position])?;
    let first = unit.read(memory, call.arguments[position].checked_add(16)?)?;
    let is_absolute = position == 2 && std::mem::take(&mut call.arguments[1]) & 1 != 0;
    let next = match is_absolute {
        true => moment_of(first, clock, now, skew),
        false => now.saturating_add(first),
    };
    Some(((first != 0).then_some(next), interval))
}

impl Timer {
    /// Reads what `call` sets. Returns `None` if the kernel refuses the call, or if a jump does not affect it.
    pub fn of(
        mut call: Call,
        pid: i32,
        memory: &File,
        line: TimeLine,
        skew: &SkewParams,
    ) -> Result<Option<Timer>, String> {
        let now = line.now();
        let times = match call.number {
            #[cfg(target_arch = "x86_64")]
            libc::SYS_alarm => {
                let seconds = i64::from(call.arguments[0] as u32);
                // An alarm is the same timer, but has only whole seconds.
                call = Call::new(libc::SYS_setitimer, &[]);
                Some(((seconds != 0).then_some(now + seconds * SECOND), 0))
            }
            _ => clock_of(pid, &call)?
                .filter(|clock| is_paced(*clock))
                .and_then(|clock| read_times(&mut call, clock, memory, now, skew)),
        };
        Ok(times.map(|(next, interval)| Timer {
            call,
            next,
            interval,
            real_expiry: i64::MAX,
        }))
    }

    pub fn key(&self) -> Key {
        (self.call.number, self.call.int(0))
    }

    pub fn has_descriptor(&self) -> bool {
        self.call.number == libc::SYS_timerfd_settime
    }

    /// Returns where the call that sets this timer reports the previous setting.
    pub fn address_of_old_value(&self) -> u64 {
        self.call.arguments[timer_argument(&self.call).0 + 1]
    }

    /// Returns what a call must report at `address`, if the timer is set.
    pub fn remainder(&mut self, address: u64, line: TimeLine) -> Option<Remainder> {
        self.catch_up(real_now());
        Some(Remainder {
            address,
            unit: timer_argument(&self.call).1,
            left: (self.next? - line.now()).max(1),
        })
    }

    /// Notes the expiries that the kernel has carried out until the real time `now`. Returns `false` after the last.
    pub fn catch_up(&mut self, now: i64) -> bool {
        if self.real_expiry <= now {
            let passed = (now - self.real_expiry).checked_div(self.interval);
            let step = passed.map(|periods| (periods + 1) * self.interval);
            self.next = self.next.zip(step).map(|(next, step)| next + step);
            self.real_expiry += step.unwrap_or(0);
        }
        self.next.is_some()
    }

    /// Returns the time at which the pacer must set the timer again, because the kernel would be late.
    pub fn overdue_at(&self, line: TimeLine) -> Option<i64> {
        self.next
            .filter(|next| self.real_expiry > (next - line.lead).saturating_add(MILLI))
    }

    /// Adds the expiries that are due to a timerfd, and sets it on `line`. Returns `false` if no more follow.
    pub fn expire_descriptor(&mut self, pid: i32, line: TimeLine) -> io::Result<bool> {
        let (Some(copy), Some(next)) = (copy_descriptor(pid, self.call.int(0))?, self.next) else {
            return Ok(false);
        };
        let file = copy.as_raw_fd();
        let mut setting = [[0_u8; 16]; 2];
        // SAFETY: the array has the size of a `struct itimerspec`.
        unsafe { libc::syscall(libc::SYS_timerfd_gettime, file, setting.as_mut_ptr()) };
        // The program has closed the timer, and has used its number for a new one or for another file.
        if setting[1] == [0; 16] {
            return Ok(false);
        }
        let unread: u64 = field(&read_proc(format!("/proc/self/fdinfo/{file}"))?, "ticks:").unwrap_or(0);
        let now = line.now();
        let expiries = (now - next).checked_div(self.interval).unwrap_or(0) + 1;
        self.next = (self.interval > 0).then_some(next + expiries * self.interval);
        self.real_expiry = self.next.map_or(i64::MAX, |next| next - line.lead);
        setting[1] = Unit::Timespec.encode(self.next.map_or(0, |next| next - now));
        let ticks = unread + expiries.cast_unsigned();
        // SAFETY: both calls only read the value that their pointer refers to.
        unsafe {
            Errno::result(libc::syscall(libc::SYS_timerfd_settime, file, 0, setting.as_ptr(), 0))?;
            Errno::result(libc::ioctl(file, SET_TICKS, &raw const ticks))?;
        }
        Ok(self.next.is_some())
    }

    /// Returns the call that sets the timer on `line`. `scratch` is the address of 32 free bytes.
    pub fn call_on(&mut self, line: TimeLine, memory: &File, scratch: u64) -> Option<Call> {
        let now = real_now();
        let (position, unit) = timer_argument(&self.call);
        // Zero would turn the timer off.
        let wait = self.next.map_or(0, |next| (next - now - line.lead).max(1));
        self.real_expiry = now + wait;
        if self.interval > 0
            && let Some(next) = self.next.as_mut()
        {
            // Like the kernel, a timer lets the periods that it has missed expire as one.
            *next += (now + line.lead - *next).max(0) / self.interval * self.interval;
        }
        let bytes = [unit.encode(self.interval), unit.encode(wait)].concat();
        memory.write_all_at(&bytes, scratch).ok()?;
        let mut call = self.call;
        call.arguments[position] = scratch;
        // A repetition must not write the old value to memory that the program has used again.
        self.call.arguments[position + 1] = 0;
        Some(call)
    }
}
