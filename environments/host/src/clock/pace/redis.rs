//! What Redis and Valkey need in order to skip time.
//!
//! **The processor's counter.** Valkey drives its timers from the time stamp counter, which no pacer can move. On
//! x86-64, it does so only if `/proc/cpuinfo` has the flag `constant_tsc`, and otherwise calls `clock_gettime`
//! (`src/monotonic.c`). The pacer therefore hides this file until the server creates its event loop. On aarch64, the
//! server asks nothing before it uses the counter.
use super::calls::{Call, OPENINGS};
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Number of calls at the start of a server among which the pacer looks for the opening.
pub(super) const FIRST_CALLS: u16 = 2000;
const CPU_INFO: &[u8; 14] = b"/proc/cpuinfo\0";
/// Text with which a server reports the counter of aarch64 as its clock.
const ARM_CLOCK: &[u8] = b"ARM CNTVCT";
const EVENT_LOOPS: &[libc::c_long] = &[
    libc::SYS_epoll_create1,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_epoll_create,
];

pub(super) struct Server {
    pub is_sentinel: bool,
    pub keeps_counter: bool,
}

/// Examines a process that has just started its program. Returns `None` for other programs.
pub(super) fn server(pid: i32) -> Option<Server> {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let line = String::from_utf8_lossy(&line);
    let mut words = line.split('\0');
    let is_sentinel = match words.next()?.rsplit('/').next()? {
        "redis-sentinel" | "valkey-sentinel" => true,
        "redis-server" | "valkey-server" => words.any(|word| word == "--sentinel"),
        _ => return None,
    };
    let has_clock = |program: Vec<u8>| program.windows(ARM_CLOCK.len()).any(|text| text == ARM_CLOCK);
    Some(Server {
        is_sentinel,
        keeps_counter: cfg!(target_arch = "aarch64") && std::fs::read(format!("/proc/{pid}/exe")).is_ok_and(has_clock),
    })
}

/// Returns `true` if a server that makes `call` has selected its clock.
pub(super) fn ends_start(call: &Call) -> bool {
    EVENT_LOOPS.contains(&call.number)
}

/// If `call` opens `/proc/cpuinfo`, returns a call with the empty end of this path, which names no file.
pub(super) fn without_cpu_info(mut call: Call, memory: &File) -> Option<Call> {
    let position = OPENINGS.iter().find(|opening| opening.0 == call.number)?.1;
    let mut path = [0; CPU_INFO.len()];
    memory.read_exact_at(&mut path, call.arguments[position]).ok()?;
    call.arguments[position] += CPU_INFO.len() as u64 - 1;
    (path == *CPU_INFO).then_some(call)
}
