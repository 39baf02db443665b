//! Notices a thread that takes its time from the counter of the processor, which cannot jump.
//!
//! Many runtimes read the counter for statistics or as a seed. A thread that keeps its time with it reads it when it
//! wakes, before any system call. For some waits, the pacer therefore lets the instruction trap until the next call
//! (`PR_SET_TSC`). A lasting trap would be slow, and would destroy the handler of a thread that blocks SIGSEGV.
//!
//! Caveat: only x86-64 has this trap.
use super::calls::Call;
use crate::linux::ptrace::status_field;
use std::fs::File;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Trap {
    #[default]
    Off,
    /// The thread has yet to enter its wait again.
    BeforeWait,
    On,
}

/// The probes of one thread. They become rarer with the number of its waits.
#[derive(Default)]
pub(super) struct CounterProbe {
    waits: u64,
    trap: Trap,
}

fn can_trap(tid: i32) -> bool {
    let lacks_signal = |name| {
        let signals = status_field(tid, name).and_then(|all| u64::from_str_radix(&all, 16).ok());
        signals.is_some_and(|all| all >> (libc::SIGSEGV - 1) & 1 == 0)
    };
    cfg!(target_arch = "x86_64") && lacks_signal("SigBlk:") && lacks_signal("SigIgn:")
}

impl CounterProbe {
    /// Returns `true` if the pacer must see the next call of the thread.
    pub fn is_active(&self) -> bool {
        self.trap != Trap::Off
    }

    /// Notes the entry of a call. `is_wait` says that the filter has stopped a wait that may be probed. Returns the
    /// call that the thread must make before it.
    pub fn enter(&mut self, tid: i32, is_wait: bool) -> Option<Call> {
        self.waits += u64::from(is_wait && self.trap == Trap::Off);
        let (trap, mode) = match self.trap {
            Trap::Off if is_wait && self.waits.is_power_of_two() && can_trap(tid) => {
                (Trap::BeforeWait, Some(libc::PR_TSC_SIGSEGV))
            }
            Trap::BeforeWait if is_wait => (Trap::On, None),
            Trap::On => (Trap::Off, Some(libc::PR_TSC_ENABLE)),
            same => (same, None),
        };
        self.trap = trap;
        mode.map(|mode| Call::new(libc::SYS_prctl, &[libc::PR_SET_TSC as u64, mode as u64]))
    }
}

/// Carries out the instruction of a thread that has stopped with SIGSEGV, if it reads the counter.
#[cfg(target_arch = "x86_64")]
pub(super) fn read_for(tid: i32, memory: &File) -> Option<()> {
    use crate::clock::regs::Regs;
    use std::os::unix::fs::FileExt;
    let mut regs = Regs::from_thread(tid).ok()?;
    let mut instruction = [0; 3];
    memory.read_at(&mut instruction, regs.program_counter()).ok()?;
    let mut processor = 0;
    // SAFETY: each processor of this architecture has the first instruction, and the thread has tried the second one.
    let count = match instruction {
        [0x0f, 0x31, _] => unsafe { std::arch::x86_64::_rdtsc() },
        [0x0f, 0x01, 0xf9] => unsafe { std::arch::x86_64::__rdtscp(&raw mut processor) },
        _ => return None,
    };
    if instruction[1] == 0x01 {
        regs.0.rcx = processor.into();
        regs.0.rip += 1;
    }
    regs.0.rip += 2;
    regs.0.rax = count & u64::from(u32::MAX);
    regs.0.rdx = count >> 32;
    regs.write_to_thread(tid).ok()
}

#[cfg(not(target_arch = "x86_64"))]
pub(super) fn read_for(_: i32, _: &File) -> Option<()> {
    None
}
