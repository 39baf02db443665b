//! Waits for a child process.
use super::threads::spawn_named;
use super::tree::pidfd_open;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::process::{Child, Output};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Time between two looks at a child without a pidfd. Linux before 5.3 has none.
const POLL: Duration = Duration::from_millis(5);

/// Reason why [`wait_for_exit`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitEnd {
    /// The child has exited. Another thread may have reaped it.
    Exited,
    /// The descriptor `cancel` is readable or closed.
    Cancelled,
    /// The child still runs at the deadline.
    TimedOut,
}

/// Waits until the child `pid` exits, `cancel` becomes readable, or the deadline passes.
///
/// The function neither kills nor reaps the child. The caller must not have reaped it, because the kernel can then
/// reuse its pid.
pub fn wait_for_exit(pid: u32, deadline: Instant, cancel: Option<BorrowedFd<'_>>) -> io::Result<WaitEnd> {
    let pidfd = pidfd_open(pid).ok();
    let longest_poll = if pidfd.is_some() { Duration::MAX } else { POLL };
    let descriptors = [cancel, pidfd.as_ref().map(AsFd::as_fd)].into_iter().flatten();
    let mut sources: Vec<PollFd> = descriptors.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    while is_running(pid) {
        if cancel.is_some() && sources[0].any() == Some(true) {
            return Ok(WaitEnd::Cancelled);
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(WaitEnd::TimedOut);
        }
        // The timeout is rounded up, because a timeout of 0 ms would cause a busy loop.
        let timeout = PollTimeout::try_from(left.min(longest_poll).as_millis() + 1).unwrap_or(PollTimeout::MAX);
        match poll(&mut sources, timeout) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(WaitEnd::Exited)
}

/// An error of `waitid` means that the child is reaped, or that `nix` has no name for the signal that has killed it.
fn is_running(pid: u32) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::Pid(Pid::from_raw(pid.cast_signed())), flags) == Ok(WaitStatus::StillAlive)
}

/// Writes `input` to the piped standard input of `child`, and reads its output to the end.
///
/// Returns `None` after `timeout`. The caller must then kill the child, and a thread reaps it.
pub fn output_within(mut child: Child, input: Vec<u8>, timeout: Duration) -> io::Result<Option<Output>> {
    let (sender, output) = channel();
    spawn_named("child output", move || {
        // If the child ends early, its error message is more useful than the error of this write.
        let _ = child.stdin.take().map(|mut stdin| stdin.write_all(&input));
        let _ = sender.send(child.wait_with_output());
    })?;
    output.recv_timeout(timeout).ok().transpose()
}

/// Reaps a forked child, and returns its exit code as a shell does. With `WNOHANG`, `EAGAIN` means that it still runs.
pub fn reap(pid: Pid, flags: Option<WaitPidFlag>) -> Result<i32, Errno> {
    loop {
        match waitpid(pid, flags) {
            Ok(WaitStatus::Exited(_, code)) => return Ok(code),
            Ok(WaitStatus::Signaled(_, signal, _)) => return Ok(128 + signal as i32),
            Ok(WaitStatus::StillAlive) => return Err(Errno::EAGAIN),
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn a_wait_ends_for_three_reasons_and_leaves_the_status() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let pid = child.id();
        let wait = |millis, cancel| wait_for_exit(pid, Instant::now() + Duration::from_millis(millis), cancel).unwrap();
        let (cancel, writer) = io::pipe().unwrap();
        assert_eq!(wait(10, Some(cancel.as_fd())), WaitEnd::TimedOut);
        drop(writer);
        assert_eq!(wait(60_000, Some(cancel.as_fd())), WaitEnd::Cancelled);
        drop(child.stdin.take());
        assert_eq!(wait(60_000, None), WaitEnd::Exited);
        assert_eq!(wait(60_000, Some(cancel.as_fd())), WaitEnd::Exited);
        assert!(child.wait().unwrap().success());
    }
}
