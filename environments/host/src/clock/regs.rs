//! Registers of a stopped thread.
use libc::c_long;
use nix::errno::Errno;
use std::mem::size_of;

const NT_PRSTATUS: usize = 1;

/// A system call with its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub number: c_long,
    pub arguments: [u64; 6],
}

impl Call {
    pub fn new(number: c_long, first: &[u64]) -> Call {
        let arguments = std::array::from_fn(|n| first.get(n).copied().unwrap_or(0));
        Call { number, arguments }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Regs(pub libc::user_regs_struct);

fn request(request: libc::c_uint, tid: i32, regs: *mut libc::user_regs_struct) -> Result<(), Errno> {
    let mut io = libc::iovec {
        iov_base: regs.cast(),
        iov_len: size_of::<libc::user_regs_struct>(),
    };
    // SAFETY: the iovec describes the memory at `regs`, which the caller owns.
    let done = unsafe { libc::ptrace(request, tid, NT_PRSTATUS, &raw mut io) };
    Errno::result(done)?;
    if io.iov_len == size_of::<libc::user_regs_struct>() {
        Ok(())
    } else {
        // The thread runs 32-bit code, which is not supported.
        Err(Errno::ENOEXEC)
    }
}

impl Regs {
    pub fn from_thread(tid: i32) -> Result<Regs, Errno> {
        // SAFETY: zeroed registers are a valid value.
        let mut regs: libc::user_regs_struct = unsafe { std::mem::zeroed() };
        request(libc::PTRACE_GETREGSET, tid, &raw mut regs)?;
        Ok(Regs(regs))
    }

    pub fn write_to_thread(mut self, tid: i32) -> Result<(), Errno> {
        request(libc::PTRACE_SETREGSET, tid, &raw mut self.0)
    }
}

#[cfg(target_arch = "x86_64")]
impl Regs {
    /// Returns the address of the next instruction.
    pub fn program_counter(&self) -> u64 {
        self.0.rip
    }

    pub fn stack_pointer(&self) -> u64 {
        self.0.rsp
    }

    /// Returns the result of the last function call.
    pub fn return_value(&self) -> u64 {
        self.0.rax
    }

    /// If the next instruction is a system call, returns its syscall number, for example `SYS_read`.
    pub fn next_system_call(&self, instruction: [u8; 4]) -> Option<c_long> {
        // The kernel restarts an interrupted system call if rax contains one of its private error codes.
        if self.0.orig_rax != u64::MAX && (-516..=-512).contains(&self.0.rax.cast_signed()) {
            return Some(self.0.orig_rax.cast_signed());
        }
        instruction
            .starts_with(&[0x0f, 0x05])
            .then_some(self.0.rax.cast_signed())
    }

    /// Returns a copy of the registers, changed so that the thread calls `function`.
    pub fn with_call(&self, trampoline: u64, function: u64, arguments: [u64; 2], stack: u64) -> Regs {
        let mut regs = self.0;
        regs.rip = trampoline;
        regs.rax = function;
        [regs.rdi, regs.rsi] = arguments;
        regs.rsp = stack;
        // With the value -1, the kernel does not restart an interrupted system call.
        regs.orig_rax = u64::MAX;
        // The calling convention requires a cleared direction flag.
        regs.eflags &= !0x400;
        Regs(regs)
    }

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
    /// Returns the address of the next instruction.
    pub fn program_counter(&self) -> u64 {
        self.0.pc
    }

    pub fn stack_pointer(&self) -> u64 {
        self.0.sp
    }

    /// Returns the result of the last function call.
    pub fn return_value(&self) -> u64 {
        self.0.regs[0]
    }

    /// If the next instruction is a system call, returns its syscall number, for example `SYS_read`.
    pub fn next_system_call(&self, instruction: [u8; 4]) -> Option<c_long> {
        (u32::from_le_bytes(instruction) == 0xd400_0001).then_some(self.0.regs[8].cast_signed())
    }

    /// Returns a copy of the registers, changed so that the thread calls `function`.
    pub fn with_call(&self, trampoline: u64, function: u64, arguments: [u64; 2], stack: u64) -> Regs {
        let mut regs = self.0;
        regs.pc = trampoline;
        regs.regs[9] = function;
        [regs.regs[0], regs.regs[1]] = arguments;
        regs.sp = stack;
        // With the old branch type, the processor could require the instruction `bti` at the new address.
        regs.pstate &= !0xc00;
        Regs(regs)
    }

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
    pub fn program_counter(&self) -> u64 {
        unreachable!("no stub for this architecture")
    }

    pub fn stack_pointer(&self) -> u64 {
        unreachable!("no stub for this architecture")
    }

    pub fn return_value(&self) -> u64 {
        unreachable!("no stub for this architecture")
    }

    pub fn next_system_call(&self, _: [u8; 4]) -> Option<c_long> {
        unreachable!("no stub for this architecture")
    }

    pub fn with_call(&self, _: u64, _: u64, _: [u64; 2], _: u64) -> Regs {
        unreachable!("no stub for this architecture")
    }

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
