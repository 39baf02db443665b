//! Handles threads in which a signal handler has interrupted a clock function. The function must not be overwritten
//! until the handler has returned.
//!
//! If the process is running, the signal handler will return soon, and the caller can simply retry later. In a paused
//! process, the handler never returns. This module therefore single-steps the thread until the handler has returned.
//!
//! Caveat: the clock of a paused process cannot be skewed if the signal handler makes a system call. Single-stepping
//! stops before that call, because a paused process must have no visible side effects.
use super::{BlockedSignals, Regs, STEPS, StoppedProcess, TraceError, failed};
use std::os::unix::fs::FileExt;

/// Number of stack bytes that are searched for a signal frame.
const FRAME: usize = 32 * 1024;

impl StoppedProcess {
    /// Returns whether the stack holds an address inside the clock code that is about to be overwritten. When a signal
    /// handler interrupts a thread, the kernel stores the return address on the stack.
    pub(super) fn returns_there(&self, stack: u64, stands: impl Fn(u64) -> bool) -> bool {
        let mut bytes = vec![0; FRAME];
        let got = self.memory.read_at(&mut bytes, stack).unwrap_or(0);
        let mut words = bytes[..got].as_chunks::<8>().0.iter();
        words.any(|word| stands(u64::from_ne_bytes(*word)))
    }

    /// Single-steps a thread until its signal handler has returned, or until its next system call.
    pub(super) fn finish_handler(&self, tid: i32) -> Result<(), TraceError> {
        let explain = |error| failed("single-step a signal handler of", self.pid, &error);
        let quiet = BlockedSignals::begin(self.pid, tid).map_err(explain)?;
        for _ in 0..STEPS {
            let regs = Regs::from_thread(tid).map_err(explain)?;
            let mut instruction = [0; 4];
            self.memory.read_at(&mut instruction, regs.program_counter())?;
            match regs.next_system_call(instruction) {
                None => quiet.until_trap(libc::PTRACE_SINGLESTEP)?,
                Some(libc::SYS_rt_sigreturn) => {
                    quiet.until_trap(libc::PTRACE_SINGLESTEP)?;
                    return quiet.keep_current_mask().map_err(explain);
                }
                Some(_) => break,
            }
        }
        Ok(())
    }
}
