//! Finds the deadline of a thread that waits on a socket with `SO_RCVTIMEO` or `SO_SNDTIMEO`.
//!
//! No filter stops these calls, because most have no timeout. Once a process has set one, the pacer asks the kernel
//! what its sleeping threads wait for (proc_pid_syscall(5)), and reads the option from a copy of the descriptor.
use super::calls::Call;
use crate::linux::tree::{copy_descriptor, read_proc};
use socket2::Socket;
use std::time::Duration;

const RECEIVING: [libc::c_long; 7] = [
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_recvmmsg,
    libc::SYS_accept,
    libc::SYS_accept4,
];
const SENDING: [libc::c_long; 6] = [
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_sendmmsg,
    libc::SYS_connect,
];

/// Returns `true` if the timeout of a socket can end the call with this number.
pub(super) fn is_on_socket(number: libc::c_long) -> bool {
    RECEIVING.contains(&number) || SENDING.contains(&number)
}

/// Returns the call in which a thread sleeps, or `None` if it runs. Outside a call, the number is -1.
pub(super) fn current_call(pid: i32, tid: i32) -> Option<Call> {
    let text = read_proc(format!("/proc/{pid}/task/{tid}/syscall")).unwrap_or_default();
    let mut words = text.split_whitespace();
    let number = words.next().map_or(Some(-1), |word| word.parse().ok())?;
    let arguments: Vec<_> = words
        .filter_map(|word| u64::from_str_radix(word.get(2..)?, 16).ok())
        .collect();
    Some(Call::new(number, &arguments))
}

/// Returns the timeout of the call in which a thread sleeps, and the error with which it ends. Fails if the thread
/// runs, or if the socket cannot be examined.
pub(super) fn socket_timeout(pid: i32, tid: i32) -> std::io::Result<Option<(Duration, i32)>> {
    let call = current_call(pid, tid).ok_or(std::io::ErrorKind::WouldBlock)?;
    let number = call.number;
    let read_option = match (RECEIVING.contains(&number), SENDING.contains(&number)) {
        (true, _) => Socket::read_timeout,
        (_, true) => Socket::write_timeout,
        _ => return Ok(None),
    };
    let Some(copy) = copy_descriptor(pid, call.int(0))? else {
        return Ok(None);
    };
    let error = match number {
        libc::SYS_connect => libc::EINPROGRESS,
        _ => libc::EAGAIN,
    };
    // The descriptor may be no socket.
    let timeout = read_option(&Socket::from(copy)).ok().flatten();
    Ok(timeout.map(|timeout| (timeout, error)))
}
