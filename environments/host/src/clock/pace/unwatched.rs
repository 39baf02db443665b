//! Follows the waits whose exit has no stop.
//!
//! Most waits end because data arrives, and the pacer has nothing to correct then. If it has not changed the call, it
//! only notes the deadline at the entry. Whether the thread still waits shows at its next stop, or in `/proc` when the
//! wait is due. This saves half of the stops.
use super::blocked::current_call;
use super::tracer::{Purpose, Thread, Tracer, Wait};
use crate::clock::regs::{Call, Regs};

/// The results of a call that a stop or a signal has interrupted: `EINTR`, and those that make the kernel repeat it.
const INTERRUPTED: [i32; 4] = [libc::EINTR, 512, 514, 516];

/// Returns `true` if the exit of `call` needs no correction unless it is interrupted. On aarch64, an interruption
/// destroys the registers that identify the call.
pub(super) fn needs_no_exit(call: &Call) -> bool {
    cfg!(target_arch = "x86_64") && call.remainder().is_none_or(|(_, needs_signal)| needs_signal)
}

/// The kernel continues some calls under another number (restart_syscall(2)).
fn continues(own: Call, current: Call) -> bool {
    current.arguments == own.arguments && [own.number, libc::SYS_restart_syscall].contains(&current.number)
}

impl Thread {
    /// Returns the call and the wait that the thread has entered last, if it may have left them unseen.
    pub fn unwatched_wait(&self) -> Option<(Call, Wait)> {
        match &self.inside {
            Some((regs, Purpose::Wait(wait))) if !wait.is_watched => Some((regs.system_call(), *wait)),
            _ => None,
        }
    }

    /// Forgets a wait that has ended by itself.
    fn forget(&mut self, wait: Wait, now: i64) {
        self.inside = None;
        self.credit.settle(now.min(wait.deadline) - wait.begin, 0);
    }

    /// Forgets an unwatched wait that the thread has left. Returns `false` if this is unknown, because the thread runs.
    pub fn confirm_wait(&mut self, tid: i32, now: i64) -> bool {
        let Some((own, wait)) = self.unwatched_wait() else {
            return true;
        };
        match current_call(self.pid, tid) {
            Some(current) if continues(own, current) => {}
            Some(_) => self.forget(wait, now),
            None => return false,
        }
        true
    }
}

impl Tracer {
    /// Ends the unwatched wait of a thread that has stopped. `is_entry` says that the filter has stopped its next call.
    pub(super) fn end_unwatched_wait(&mut self, tid: i32, is_entry: bool) -> Option<()> {
        let thread = self.threads.get_mut(&tid)?;
        let (own, wait) = thread.unwatched_wait()?;
        let is_interrupted = |regs: Regs| {
            continues(own, regs.system_call()) && INTERRUPTED.iter().any(|error| regs.has_failed_with(*error))
        };
        if !is_entry && Regs::from_thread(tid).is_ok_and(is_interrupted) {
            return self.leave(tid);
        }
        thread.forget(wait, self.line.now());
        Some(())
    }
}
