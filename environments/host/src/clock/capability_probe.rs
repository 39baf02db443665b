//! Checks whether the clocks of processes can be skewed on this machine.
//!
//! Many things, such as a seccomp filter, can prevent Splitbrain from skewing a clock. Instead of looking for each
//! obstacle, this module tries to skew the clock of a test process.
use super::process::TargetProcess;
use super::skew_params::{SkewParams, UnskewedTimes};
use super::stub;
use super::trace::TraceError;
use nix::unistd::Pid;
use splitbrain_core::{ClockOffset, Skew};

/// Returns the reason why the clocks of processes cannot be skewed, or `None` if they can be skewed.
pub(super) fn missing() -> Option<String> {
    attempt()
        .err()
        .map(|why| format!("the clocks of processes cannot be skewed here: {why}"))
}

fn attempt() -> Result<(), String> {
    stub::fresh()?;
    let copy = IdleChild::start()?;
    let skew = Skew {
        offset: ClockOffset(3_600_000_000_000),
        ..Skew::default()
    };
    let words = SkewParams::default().with_skew(&skew, &UnskewedTimes::now());
    let tried = TargetProcess::from_pid(copy.0).and_then(|target| {
        target.apply_skew(&words, false)?;
        target.restore_clocks()
    });
    match tried {
        Ok(_) => Ok(()),
        Err(TraceError::Other(why)) => Err(why),
        Err(TraceError::Gone | TraceError::Busy) => Err("the test process ended early".to_string()),
    }
}

/// A child process that does nothing.
pub(super) struct IdleChild(Pid);

impl IdleChild {
    pub fn start() -> Result<IdleChild, String> {
        // The flags do not contain SIGCHLD, so a `waitpid` of another thread does not reap the test process.
        let pid = unsafe { libc::syscall(libc::SYS_clone, 0, 0, 0, 0, 0) };
        if pid == 0 {
            // SAFETY: none of the calls touches memory.
            unsafe {
                libc::syscall(libc::SYS_prctl, libc::PR_SET_PDEATHSIG, libc::SIGKILL, 0, 0, 0);
                loop {
                    libc::syscall(libc::SYS_ppoll, 0, 0, 0, 0, 0);
                }
            }
        }
        if pid < 0 {
            return Err(format!(
                "failed to start a test process: {error}",
                error = std::io::Error::last_os_error()
            ));
        }
        Ok(IdleChild(Pid::from_raw(
            i32::try_from(pid).expect("a pid fits into 32 bits"),
        )))
    }
}

impl Drop for IdleChild {
    fn drop(&mut self) {
        let pid = self.0.as_raw();
        // SAFETY: the pid belongs to a child that was not reaped yet, and `waitpid` accepts a null status pointer.
        unsafe {
            libc::kill(pid, libc::SIGKILL);
            libc::waitpid(pid, std::ptr::null_mut(), libc::__WALL);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_can_be_done_here_and_leaves_no_child() {
        assert_eq!(super::missing(), None);
        let children = std::fs::read_to_string(format!("/proc/self/task/{}/children", nix::unistd::gettid()));
        assert_eq!(children.unwrap_or_default(), "");
    }
}
