//! The requests of `ptrace(2)` that clock faults, skipped time and the pauses of pods share.
use super::tree::read_proc;
use nix::errno::Errno;

const GET_SIGNAL_MASK: libc::c_uint = 0x420a;
const SET_SIGNAL_MASK: libc::c_uint = 0x420b;

/// Makes a request that has no pointer arguments.
pub(crate) fn request(request: libc::c_uint, tid: i32, data: i32) -> Result<(), Errno> {
    // SAFETY: such a request does not access the memory of this process.
    Errno::result(unsafe { libc::ptrace(request, tid, 0_usize, libc::c_long::from(data)) }).map(drop)
}

/// Asks a traced thread to stop. The request fails only if the thread has ended.
pub(crate) fn interrupt(tid: i32) {
    let _ = request(libc::PTRACE_INTERRUPT, tid, 0);
}

/// Traces a thread. Returns `false` if it has ended. The error has advice for the user.
pub(crate) fn seize(tid: i32, options: i32) -> Result<bool, String> {
    let Err(error) = request(libc::PTRACE_SEIZE, tid, options) else {
        return Ok(true);
    };
    let scope = read_proc("/proc/sys/kernel/yama/ptrace_scope").unwrap_or_default();
    let why = match (status_field(tid, "TracerPid:"), scope.trim()) {
        _ if thread_state(tid).is_none() => return Ok(false),
        (Some(tracer), _) if tracer != "0" => format!("pid {tracer} already traces this process, for example strace"),
        (_, "3") => "kernel.yama.ptrace_scope is 3, which forbids tracing until the next boot".into(),
        (_, "1" | "2") => "kernel.yama.ptrace_scope forbids tracing: set this parameter to 0, or run as root".into(),
        _ => "tracing needs CAP_SYS_PTRACE or the same user as the process".into(),
    };
    Err(format!("failed to stop pid {tid} (ptrace): {error}: {why}"))
}

/// Lets a stopped thread block the signals in `mask`. Returns those that it blocked before.
pub(crate) fn replace_mask(tid: i32, mask: u64) -> Result<u64, Errno> {
    let mut old = 0_u64;
    // SAFETY: each request uses the eight bytes that its third argument names.
    unsafe {
        Errno::result(libc::ptrace(GET_SIGNAL_MASK, tid, 8_usize, &raw mut old))?;
        Errno::result(libc::ptrace(SET_SIGNAL_MASK, tid, 8_usize, &raw const mask))?;
    }
    Ok(old)
}

/// Returns the first word of a field of proc_pid_status(5).
pub(crate) fn status_field(tid: i32, name: &str) -> Option<String> {
    let status = read_proc(format!("/proc/{tid}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name));
    Some(value?.split_whitespace().next()?.to_string())
}

/// Returns the letter of the state of a thread, or `None` if it has ended.
pub(crate) fn thread_state(tid: i32) -> Option<char> {
    let state = status_field(tid, "State:")?.chars().next();
    state.filter(|state| !matches!(state, 'Z' | 'X'))
}

/// Returns the ids of the threads of a process, or none if it has ended.
pub(crate) fn threads_of(pid: i32) -> impl Iterator<Item = i32> + use<> {
    ids_in(&format!("/proc/{pid}/task"))
}

/// Returns the numbers among the names in a folder of `/proc`.
pub(crate) fn ids_in(folder: &str) -> impl Iterator<Item = i32> + use<> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}
