//! The registers of a thread that has stopped at the entry or the exit of a system call.
use super::calls::Call;
use crate::clock::regs::Regs;
use nix::errno::Errno;

#[cfg(target_arch = "x86_64")]
impl Regs {
    pub fn system_call(&self) -> Call {
        let regs = &self.0;
        let arguments = [regs.rdi, regs.rsi, regs.rdx, regs.r10, regs.r8, regs.r9];
        Call::new(regs.orig_rax.cast_signed(), &arguments)
    }

    /// Makes a thread that has these registers at the entry of a call make another one.
    pub fn replace_system_call(mut self, tid: i32, call: Call) -> Result<(), Errno> {
        let regs = &mut self.0;
        [regs.rdi, regs.rsi, regs.rdx, regs.r10, regs.r8, regs.r9] = call.arguments;
        regs.orig_rax = call.number.cast_unsigned();
        self.write_to_thread(tid)
    }

    pub fn with_result(mut self, result: i64) -> Regs {
        self.0.rax = result.cast_unsigned();
        self
    }

    /// Returns the registers with which a thread makes the call again that it has just entered.
    pub fn before_system_call(mut self) -> Regs {
        self.0.rip -= 2;
        self.0.rax = self.0.orig_rax;
        self
    }

    /// Returns `true` if the thread is about to leave a system call with this error.
    pub fn has_failed_with(&self, error: i32) -> bool {
        self.0.orig_rax != u64::MAX && self.0.rax.cast_signed() == -i64::from(error)
    }
}

#[cfg(target_arch = "aarch64")]
impl Regs {
    pub fn system_call(&self) -> Call {
        Call::new(self.0.regs[8].cast_signed(), &self.0.regs[..6])
    }

    /// Makes a thread that has these registers at the entry of a call make another one.
    pub fn replace_system_call(mut self, tid: i32, call: Call) -> Result<(), Errno> {
        const NT_ARM_SYSTEM_CALL: usize = 0x404;
        if call.number != self.system_call().number {
            let mut number = call.number as libc::c_int;
            let mut io = libc::iovec {
                iov_base: (&raw mut number).cast(),
                iov_len: size_of::<libc::c_int>(),
            };
            // SAFETY: the iovec describes `number`.
            Errno::result(unsafe { libc::ptrace(libc::PTRACE_SETREGSET, tid, NT_ARM_SYSTEM_CALL, &raw mut io) })?;
        }
        self.0.regs[..6].copy_from_slice(&call.arguments);
        self.write_to_thread(tid)
    }

    pub fn with_result(mut self, result: i64) -> Regs {
        self.0.regs[0] = result.cast_unsigned();
        self
    }

    /// Returns the registers with which a thread makes the call again that it has just entered.
    pub fn before_system_call(mut self) -> Regs {
        self.0.pc -= 4;
        self
    }

    /// At a stop for a signal, the kernel has forgotten whether the thread was in a system call.
    pub fn has_failed_with(&self, _: i32) -> bool {
        false
    }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
impl Regs {
    pub fn system_call(&self) -> Call {
        unreachable!("no stub for this architecture")
    }

    pub fn replace_system_call(self, _: i32, _: Call) -> Result<(), Errno> {
        unreachable!("no stub for this architecture")
    }

    pub fn with_result(self, _: i64) -> Regs {
        unreachable!("no stub for this architecture")
    }

    pub fn before_system_call(self) -> Regs {
        unreachable!("no stub for this architecture")
    }

    pub fn has_failed_with(&self, _: i32) -> bool {
        unreachable!("no stub for this architecture")
    }
}
