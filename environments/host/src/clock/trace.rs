//! Stops all threads of a process with `ptrace(2)`, inspects them and lets them continue.
//!
//! The module first stops all threads (`PTRACE_SEIZE`), because no thread may execute code that is being replaced.
//! [`StoppedProcess`] releases the threads when it is dropped. The kernel also releases the threads if this program
//! ends. A process that was already stopped by SIGSTOP stays stopped.
//!
//! A thread in a disk operation stops only when the operation ends. The module does not need to wait for this thread,
//! because the kernel stops the thread before it returns to user space.
//!
//! **Threads.** The kernel accepts `ptrace` requests only from the thread that has attached to the process. The next
//! clock fault may be injected by a different thread, so the module does not stay attached between faults.
//!
//! Caveats: while a process is being traced, no other thread of the harness may call `waitpid(-1)`. If a program
//! ignores or blocks SIGTRAP, this module resets the program's SIGTRAP action to the default.
mod signal_frames;

use super::regs::Regs;
use crate::linux::ptrace::{interrupt, replace_mask, request, seize, thread_state, threads_of};
use crate::linux::tree::{ProcStat, read_proc};
use nix::errno::Errno;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

/// Maximum time until a thread stops, if the thread is not in a blocking system call.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Time after which the module checks whether a running thread is in a blocking system call.
const SOON: Duration = Duration::from_millis(1);
/// Maximum time to wait for a thread in a disk operation. After this time, [`release_late_threads`] must release the
/// thread.
const DISK: Duration = Duration::from_secs(1);
/// Maximum number of single steps to move a thread out of the code that will be replaced.
const STEPS: usize = 2_000;

/// Reason why a process could not be stopped.
#[derive(Debug)]
pub(super) enum TraceError {
    /// The process has ended or called `exec`.
    Gone,
    /// The code cannot be patched yet, because a running signal handler will return into it. The caller can retry.
    Busy,
    /// Any other error.
    Other(String),
}

#[derive(Debug)]
struct Thread {
    tid: i32,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    StopRequested,
    /// The thread waits in a system call, for example for a disk.
    InSystemCall,
    Stopped,
}

pub(super) struct StoppedProcess {
    pid: i32,
    threads: Vec<Thread>,
    since: Instant,
    memory: File,
}

enum Event {
    None,
    /// The thread was stopped by a `ptrace` request or by a stop signal.
    Stop,
    /// The thread was stopped before the delivery of this signal.
    Signal(i32),
    Ended,
}

impl StoppedProcess {
    /// Stops all threads of a process. `bytes` lists the address ranges of the code that the caller will overwrite.
    pub fn stop_process(pid: i32, memory: File, bytes: &[Range<u64>]) -> Result<StoppedProcess, TraceError> {
        let is_paused = ProcStat::from_pid(pid).is_ok_and(|stat| stat.state == 'T');
        let mut still = StoppedProcess {
            pid,
            threads: Vec::new(),
            since: Instant::now(),
            memory,
        };
        // A running thread may start other threads, so the loop repeats until it finds no new thread.
        while still.seize()? > 0 {
            still.settle()?;
        }
        if still.threads.is_empty() {
            return Err(TraceError::Gone);
        }
        if !bytes.is_empty() {
            still.leave(bytes, is_paused)?;
        }
        Ok(still)
    }

    /// Returns the file that gives access to the process's memory.
    pub fn memory_file(&self) -> &File {
        &self.memory
    }

    /// Returns the ids of the stopped threads, main thread first.
    pub fn stopped_threads(&self) -> impl Iterator<Item = i32> + '_ {
        let stand = self.threads.iter().filter(|thread| thread.state == State::Stopped);
        stand.map(|thread| thread.tid)
    }

    /// Lets the process continue. Returns the time for which the process was stopped.
    pub fn resume_process(mut self) -> Duration {
        self.release_all()
    }

    /// Attaches to all threads that are not traced yet, and asks them to stop. Returns how many threads were added.
    fn seize(&mut self) -> Result<usize, TraceError> {
        let new: Vec<i32> = threads_of(self.pid)
            .filter(|tid| self.threads.iter().all(|thread| thread.tid != *tid))
            .collect();
        let mut seized = 0;
        for tid in new {
            if !seize(tid, 0).map_err(TraceError::Other)? {
                continue;
            }
            seized += 1;
            interrupt(tid);
            self.threads.push(Thread {
                tid,
                state: State::StopRequested,
            });
        }
        Ok(seized)
    }

    /// Waits until each thread has stopped or is in a blocking system call.
    fn settle(&mut self) -> Result<(), TraceError> {
        let begin = Instant::now();
        loop {
            self.threads.retain_mut(|thread| {
                if thread.state != State::StopRequested {
                    return true;
                }
                match event(self.pid, thread.tid) {
                    Event::None => {}
                    Event::Stop => thread.state = State::Stopped,
                    // After the signal is delivered, the thread stops at the first instruction of the handler.
                    Event::Signal(signal) => drop(request(libc::PTRACE_CONT, thread.tid, signal)),
                    Event::Ended => return false,
                }
                true
            });
            let is_waiting = |thread: &&mut Thread| thread.state == State::StopRequested;
            let Some(first) = self.threads.iter_mut().find(is_waiting) else {
                return Ok(());
            };
            if begin.elapsed() > SOON && inside(self.pid, first.tid).is_some() {
                first.state = State::InSystemCall;
            } else if begin.elapsed() > SOON && thread_state(first.tid).is_none() {
                // The kernel reports the end of the main thread only after all other threads have ended.
                return Err(TraceError::Gone);
            } else if begin.elapsed() > MAX_WAIT {
                let pid = self.pid;
                let tid = first.tid;
                return Err(TraceError::Other(format!(
                    "thread {tid} of pid {pid} did not stop within {MAX_WAIT:?}"
                )));
            }
            sleep_briefly();
        }
    }

    /// Single-steps each thread out of the given address ranges. Fails if a thread will return into these ranges.
    fn leave(&mut self, bytes: &[Range<u64>], is_paused: bool) -> Result<(), TraceError> {
        let stands = |at: u64| bytes.iter().any(|range| range.contains(&at));
        for thread in &self.threads {
            if thread.state == State::InSystemCall {
                let fine = |(stack, at)| !stands(at) && !self.returns_there(stack, stands);
                if !inside(self.pid, thread.tid).is_some_and(fine) {
                    return Err(TraceError::Busy);
                }
                continue;
            }
            let mut regs = match Regs::from_thread(thread.tid) {
                Err(Errno::ESRCH) => continue,
                other => other.map_err(|e| failed("read registers of", self.pid, &e))?,
            };
            if stands(regs.program_counter()) {
                regs = self.step_out(thread.tid, stands)?;
            }
            if self.returns_there(regs.stack_pointer(), stands) {
                if is_paused {
                    self.finish_handler(thread.tid)?;
                }
                return Err(TraceError::Busy);
            }
        }
        Ok(())
    }

    fn step_out(&self, tid: i32, stands: impl Fn(u64) -> bool) -> Result<Regs, TraceError> {
        let explain = |e: Errno| match e {
            Errno::ESRCH => TraceError::Gone,
            e => failed("single-step a thread of", self.pid, &e),
        };
        let quiet = BlockedSignals::begin(self.pid, tid).map_err(explain)?;
        for _ in 0..STEPS {
            quiet.until_trap(libc::PTRACE_SINGLESTEP)?;
            let regs = Regs::from_thread(tid).map_err(explain)?;
            if !stands(regs.program_counter()) {
                return Ok(regs);
            }
        }
        Err(TraceError::Busy)
    }

    /// Makes the thread `tid` call `function(first, buffer)`, where `buffer` points to a temporary 16-byte buffer.
    /// Returns the function's return value and the contents of the buffer.
    pub fn call_fn(&self, tid: i32, trampoline: u64, function: u64, first: u64) -> Result<(u64, [u8; 16]), TraceError> {
        const STACK: u64 = 512;
        let odd = |what: &str, e: &dyn std::fmt::Display| failed(what, self.pid, e);
        let gone = |what: &str, e: Errno| {
            if e == Errno::ESRCH {
                TraceError::Gone
            } else {
                odd(what, &e)
            }
        };
        let own = Regs::from_thread(tid).map_err(|e| gone("read registers of", e))?;
        // The temporary stack does not use the red zone, the 128 bytes below the stack pointer.
        let low = (own.stack_pointer() - 128 - STACK) & !15;
        let mut kept = [0; STACK as usize];
        self.memory
            .read_exact_at(&mut kept, low)
            .map_err(|e| odd("read the stack of", &e))?;
        let result = low + STACK - 32;
        let quiet = BlockedSignals::begin(self.pid, tid).map_err(|e| gone("block the signals of", e))?;
        let run = || -> Result<_, TraceError> {
            let call = own.with_call(trampoline, function, [first, result], low + STACK - 64);
            call.write_to_thread(tid).map_err(|e| gone("set registers of", e))?;
            quiet.until_trap(libc::PTRACE_CONT)?;
            let after = Regs::from_thread(tid).map_err(|e| gone("read registers of", e))?;
            let mut bytes = [0; 16];
            self.memory
                .read_exact_at(&mut bytes, result)
                .map_err(|e| odd("read the stack of", &e))?;
            Ok((after.return_value(), bytes))
        };
        let got = run();
        let restored = own.write_to_thread(tid).map_err(|e| gone("restore registers of", e));
        let written = self
            .memory
            .write_all_at(&kept, low)
            .map_err(|e| odd("restore the stack of", &e));
        let got = got?;
        restored?;
        written?;
        Ok(got)
    }

    /// Detaches from all threads. Returns how long the process was stopped.
    fn release_all(&mut self) -> Duration {
        // Stopped threads are released first, without waiting for the other threads.
        let detach = |tid| request(libc::PTRACE_DETACH, tid, 0).is_ok();
        self.threads
            .retain(|thread| thread.state != State::Stopped || !detach(thread.tid));
        let held = self.since.elapsed();
        let begin = Instant::now();
        loop {
            // The remaining threads wait for a disk or were killed. This program traces the threads, so it must read
            // the exit status of each killed thread. Until then, the kernel does not report the exit to the parent of
            // the traced process.
            self.threads.retain(|thread| !release_if_stopped(self.pid, thread.tid));
            if self.threads.is_empty() {
                return held;
            }
            if begin.elapsed() > DISK {
                let late = self.threads.drain(..).map(|thread| (self.pid, thread.tid));
                LATE.with_borrow_mut(|all| all.extend(late));
                return held;
            }
            sleep_briefly();
        }
    }
}

thread_local! {
    /// Pid and thread id of each thread that is still traced, because it did not stop in time to be detached.
    static LATE: RefCell<Vec<(i32, i32)>> = const { RefCell::new(Vec::new()) };
}

/// Tries again to detach from threads that were blocked in disk I/O when their process was released. Returns `true` if
/// none of these threads remains traced.
pub(super) fn release_late_threads() -> bool {
    LATE.with_borrow_mut(|late| {
        late.retain(|(pid, tid)| !release_if_stopped(*pid, *tid));
        late.is_empty()
    })
}

fn release_if_stopped(pid: i32, tid: i32) -> bool {
    let signal = match event(pid, tid) {
        Event::None => return false,
        Event::Stop => 0,
        Event::Signal(signal) => signal,
        Event::Ended => return true,
    };
    let _ = request(libc::PTRACE_DETACH, tid, signal);
    true
}

impl Drop for StoppedProcess {
    fn drop(&mut self) {
        self.release_all();
    }
}

/// Blocks all signals of a thread except SIGTRAP. Blocked signals stay pending in the kernel.
struct BlockedSignals {
    pid: i32,
    tid: i32,
    mask: u64,
    /// Whether the thread has received SIGSTOP. SIGSTOP cannot be blocked, so it is intercepted and then resent when
    /// this struct is dropped.
    stop: Cell<bool>,
}

impl BlockedSignals {
    fn begin(pid: i32, tid: i32) -> Result<BlockedSignals, Errno> {
        let mask = replace_mask(tid, !(1 << (libc::SIGTRAP - 1)))?;
        let stop = Cell::new(false);
        Ok(BlockedSignals { pid, tid, mask, stop })
    }

    /// Keeps the thread's current signal mask instead of the saved mask. Used after `sigreturn` has restored the mask.
    fn keep_current_mask(mut self) -> Result<(), Errno> {
        replace_mask(self.tid, u64::MAX).map(|current| self.mask = current)
    }

    /// Runs the thread until it receives SIGTRAP. `run` is the `ptrace` request that resumes the thread.
    fn until_trap(&self, run: libc::c_uint) -> Result<(), TraceError> {
        let pid = self.pid;
        let tid = self.tid;
        let begin = Instant::now();
        let go_on = || request(run, tid, 0).map_err(|_| TraceError::Gone);
        go_on()?;
        loop {
            match event(pid, tid) {
                Event::Signal(libc::SIGTRAP) => return Ok(()),
                Event::Signal(libc::SIGSTOP) => {
                    self.stop.set(true);
                    go_on()?;
                }
                Event::Signal(signal) => {
                    return Err(TraceError::Other(format!(
                        "thread {tid} of pid {pid} received signal {signal} in a call by the harness"
                    )));
                }
                // The thread was stopped for another reason, so the thread must continue.
                Event::Stop => go_on()?,
                Event::Ended => return Err(TraceError::Gone),
                // The kernel reports the end of the main thread only after all other threads have ended.
                Event::None if begin.elapsed() > SOON && thread_state(tid).is_none() => return Err(TraceError::Gone),
                Event::None if begin.elapsed() > MAX_WAIT => {
                    return Err(TraceError::Other(format!(
                        "thread {tid} of pid {pid} did not return from a call"
                    )));
                }
                Event::None => sleep_briefly(),
            }
        }
    }
}

impl Drop for BlockedSignals {
    fn drop(&mut self) {
        // An error means that the thread has ended.
        let _ = replace_mask(self.tid, self.mask);
        if self.stop.get() {
            // SIGSTOP is sent again, because `until_trap` has ignored the first SIGSTOP.
            let _ = nix::sys::signal::kill(Pid::from_raw(self.pid), Signal::SIGSTOP);
        }
    }
}

/// Sleeps for 5 us between two polls of a traced thread. The callers must poll, because `waitid` has no timeout.
fn sleep_briefly() {
    std::thread::sleep(Duration::from_micros(5));
}

/// Checks, without blocking, whether a traced thread has stopped or exited. The exit status of a child process stays
/// available for `waitpid`.
fn event(pid: i32, tid: i32) -> Event {
    let look = |flags| {
        let mut info = std::mem::MaybeUninit::<libc::siginfo_t>::zeroed();
        let flags = flags | libc::WNOHANG | libc::__WALL;
        // SAFETY: `info` has the size of a siginfo.
        let done = unsafe { libc::waitid(libc::P_PID, tid.cast_unsigned(), info.as_mut_ptr(), flags) };
        Errno::result(done)?;
        // SAFETY: the memory was zeroed, and a zeroed `siginfo` is a valid value.
        let info = unsafe { info.assume_init() };
        // SAFETY: `waitid` fills these fields or leaves them zero.
        Ok(unsafe { (info.si_pid() != 0).then(|| (info.si_code, info.si_status())) })
    };
    let (code, status) = match look(libc::WEXITED | libc::WSTOPPED | libc::WNOWAIT) {
        Ok(None) | Err(Errno::EINTR) => return Event::None,
        Err(_) => return Event::Ended,
        Ok(Some(seen)) => seen,
    };
    match code {
        libc::CLD_TRAPPED | libc::CLD_STOPPED => {
            let _: Result<_, Errno> = look(libc::WSTOPPED);
            if status >> 8 == libc::PTRACE_EVENT_STOP || code == libc::CLD_STOPPED {
                Event::Stop
            } else {
                Event::Signal(status & 0x7f)
            }
        }
        _ => {
            let ours = ProcStat::from_pid(pid).is_ok_and(|stat| stat.parent == std::process::id().cast_signed());
            if !(ours && tid == pid) {
                // The parent of the process receives the exit status only after this program has read it.
                let _: Result<_, Errno> = look(libc::WEXITED);
            }
            Event::Ended
        }
    }
}

/// If the thread is in a blocking system call, returns its stack pointer and its program counter.
fn inside(pid: i32, tid: i32) -> Option<(u64, u64)> {
    let text = read_proc(format!("/proc/{pid}/task/{tid}/syscall")).ok()?;
    let mut words = text.split_whitespace().rev();
    let mut number = || u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok();
    let at = number()?;
    Some((number()?, at))
}

fn failed(action: &str, pid: i32, error: &dyn std::fmt::Display) -> TraceError {
    TraceError::Other(format!("failed to {action} pid {pid}: {error}"))
}

impl From<io::Error> for TraceError {
    fn from(error: io::Error) -> TraceError {
        TraceError::Other(error.to_string())
    }
}
