//! Remembers the timers and the timeouts of sockets that a process has set, to set them again at another speed.
use super::calls::{Call, Unit, is_paced};
use super::line::{TimeLine, offset_of, real_now};
use super::waits::{MILLI, SECOND};
use crate::linux::tree::read_proc;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// Identifies a setting within its process: the number of the call, the descriptor or the timer, and the option.
pub(super) type Key = (libc::c_long, i32, i32, i32);

#[derive(Clone, Debug)]
pub(super) struct Setting {
    call: Call,
    value: Value,
    /// What the descriptor of the call referred to. The program may close it, and use its number again.
    file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug)]
enum Value {
    /// The timer is off, or the socket has no timeout.
    Off,
    Timer {
        /// First expiry, on the monotonic clock of the process.
        first: i64,
        interval: i64,
        /// Real time at which the kernel lets the timer expire next.
        real_expiry: i64,
    },
    /// A time in nanoseconds.
    Timeout(i64),
}

/// Returns the position and the unit of the argument with the interval and the first expiry of a timer.
fn timer_argument(call: &Call) -> (usize, Unit) {
    match call.number {
        libc::SYS_setitimer => (1, Unit::Timeval),
        _ => (2, Unit::Timespec),
    }
}

/// Returns the nanoseconds in one unit of an option, or `None` for a `timeval`.
fn option_unit(call: &Call) -> Option<i64> {
    match call.int(2) {
        _ if call.int(1) == libc::SOL_SOCKET => None,
        libc::TCP_USER_TIMEOUT => Some(MILLI),
        _ => Some(SECOND),
    }
}

fn file_of(pid: i32, call: &Call) -> Option<PathBuf> {
    let has_descriptor = matches!(call.number, libc::SYS_setsockopt | libc::SYS_timerfd_settime);
    has_descriptor.then(|| std::fs::read_link(format!("/proc/{pid}/fd/{}", call.int(0))).ok())?
}

/// Returns the clock of a timer. Fails if the kernel does not tell it.
fn clock_of(pid: i32, call: &Call) -> Result<Option<libc::clockid_t>, String> {
    let field = |text: &str, name| {
        text.lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    };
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

impl Setting {
    /// Reads what `call` sets. Returns `None` if the kernel refuses the call, or if the speed does not affect it.
    pub fn of(mut call: Call, pid: i32, memory: &File, line: &TimeLine) -> Result<Option<Setting>, String> {
        let now = line.time_at(real_now());
        let timer = |first, interval| Value::Timer {
            first,
            interval,
            real_expiry: i64::MAX,
        };
        let value = match call.number {
            libc::SYS_setsockopt => read_option(&call, memory),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_alarm => {
                let seconds = i64::from(call.arguments[0] as u32);
                // An alarm is the same timer, but has only whole seconds.
                call = Call::new(libc::SYS_setitimer, &[]);
                Some(if seconds == 0 {
                    Value::Off
                } else {
                    timer(now + seconds * SECOND, 0)
                })
            }
            _ => clock_of(pid, &call)?
                .filter(|clock| is_paced(*clock))
                .and_then(|clock| {
                    let (position, unit) = timer_argument(&call);
                    let interval = unit.read(memory, call.arguments[position])?;
                    let first = unit.read(memory, call.arguments[position].checked_add(16)?)?;
                    let is_absolute = position == 2 && std::mem::take(&mut call.arguments[1]) & 1 != 0;
                    Some(match first {
                        0 => Value::Off,
                        _ if is_absolute => timer(first - offset_of(clock), interval),
                        _ => timer(now.saturating_add(first), interval),
                    })
                }),
        };
        let file = file_of(pid, &call);
        Ok(value.map(|value| Setting { call, value, file }))
    }

    pub fn key(&self) -> Key {
        let option = |position| (self.call.number == libc::SYS_setsockopt).then(|| self.call.int(position));
        let level = option(1).unwrap_or(0);
        let name = option(2).unwrap_or(0);
        (self.call.number, self.call.int(0), level, name)
    }

    pub fn is_off(&self) -> bool {
        matches!(self.value, Value::Off)
    }

    /// Returns the whole seconds until the timer expires, as `alarm` does.
    pub fn seconds_left(&self, line: &TimeLine) -> i64 {
        match self.value {
            Value::Timer { first, .. } => (first - line.time_at(real_now()) + SECOND - 1).max(0) / SECOND,
            _ => 0,
        }
    }

    /// Returns `false` if the timer has expired for the last time, or if the descriptor is another one now.
    pub fn is_in_effect(&self, pid: i32) -> bool {
        let has_expired =
            matches!(self.value, Value::Timer { interval: 0, real_expiry, .. } if real_expiry <= real_now());
        !has_expired && file_of(pid, &self.call) == self.file
    }

    /// Returns the call that makes this setting on `line`. `scratch` is the address of 32 free bytes.
    pub fn call_on(&mut self, line: &TimeLine, memory: &File, scratch: u64) -> Option<Call> {
        let mut call = self.call;
        let now = real_now();
        let speed = i64::from(line.speed());
        let (position, unit) = timer_argument(&call);
        let (position, bytes) = match &mut self.value {
            Value::Off if call.number == libc::SYS_setsockopt => return Some(call),
            Value::Off => (position, vec![0; 32]),
            Value::Timer {
                first,
                interval,
                real_expiry,
            } => {
                if *real_expiry <= now && *interval > 0 {
                    *first += ((line.time_at(now) - *first).max(0) / *interval + 1) * *interval;
                }
                // Zero would turn the timer off.
                let wait = line.real_wait(now, *first).max(1);
                *real_expiry = now + wait;
                (
                    position,
                    [unit.encode((*interval + speed - 1) / speed), unit.encode(wait)].concat(),
                )
            }
            Value::Timeout(time) => match option_unit(&call) {
                None => (3, Unit::Timeval.encode((*time / speed).max(1)).to_vec()),
                Some(unit) => (
                    3,
                    (((*time / speed + unit / 2) / unit).max(1) as i32)
                        .to_ne_bytes()
                        .to_vec(),
                ),
            },
        };
        memory.write_all_at(&bytes, scratch).ok()?;
        call.arguments[position] = scratch;
        if call.number != libc::SYS_setsockopt {
            // A repetition must not write the old value to memory that the program has used again.
            self.call.arguments[position + 1] = 0;
        }
        Some(call)
    }
}

fn read_option(call: &Call, memory: &File) -> Option<Value> {
    let time = match option_unit(call) {
        None => Unit::Timeval.read(memory, call.arguments[3])?,
        Some(unit) => {
            let mut bytes = [0; 4];
            memory.read_exact_at(&mut bytes, call.arguments[3]).ok()?;
            i64::from(u32::try_from(i32::from_ne_bytes(bytes)).ok()?) * unit
        }
    };
    Some(if time == 0 { Value::Off } else { Value::Timeout(time) })
}
