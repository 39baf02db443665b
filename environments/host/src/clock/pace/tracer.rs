//! The pacer: one thread that traces all processes of a host, and carries out orders between their stops.
//!
//! A thread stops at the entry of a timed call, gets other arguments, and stops again at the exit, where it gets its
//! own registers back. A change of the speed interrupts each wait. The kernel then repeats the call, and the pacer
//! gives it the rest of its time.
//!
//! To make a call of its own in a process, the pacer *borrows* a thread at the entry of any call. It replaces the call,
//! and afterwards sets the thread back to the instruction of its own call.
use super::calls::{self, Call, INSPECTIONS, OPENINGS, READINGS};
use super::line::{Past, TimeLine, real_now};
use super::settings::{Key, Setting};
use super::{Answer, Order, PaceOrder, PaceReport, files, redis, starts, waits};
use crate::clock::capability_probe::IdleChild;
use crate::clock::process::TargetProcess;
use crate::clock::regs::Regs;
use crate::clock::skew_params::SkewParams;
use crate::clock::trace::{TraceError, refused, request};
use crate::linux::threads::spawn_named;
use crate::linux::tree::read_proc;
use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;
use splitbrain_core::Nanos;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::mpsc::channel;

const OPTIONS: i32 = libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_EXITKILL;
const GET_SYSCALL_INFO: libc::c_uint = 0x420e;
/// Result with which the kernel repeats a call, unless a signal handler runs. The program then gets EINTR.
const ERESTARTNOHAND: i64 = 514;
/// Bytes below the stack pointer that a function may use.
const RED_ZONE: u64 = 128;
/// Number of settings of a process above which the pacer drops those of closed sockets.
const MANY_SETTINGS: usize = 1024;

struct Process {
    memory: File,
    /// `None` until the process has started a program.
    clocks: Option<TargetProcess>,
    settings: BTreeMap<Key, Setting>,
    /// Calls that a thread of the process must make for the pacer. The last one is next.
    injected_calls: Vec<InjectedCall>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum InjectedCall {
    InstallFilter,
    /// Without privileges, the filter needs this flag.
    ForbidNewPrivileges,
    Repeat(Key),
}

#[derive(Default)]
struct Thread {
    pid: i32,
    /// The registers at the entry of the current call, if the pacer must see its exit.
    inside: Option<(Regs, Purpose)>,
    /// A wait that the kernel will repeat, with its deadline.
    interrupted: Option<(Call, i64)>,
    /// Descriptor of a file `stat` that the thread has just opened, and the number of calls that are still watched.
    stat_file: Option<(i32, u8)>,
    /// Number of calls that are still watched, because a server may select its clock in them.
    first_calls: u16,
    is_stopped: bool,
    /// Nanoseconds for which the thread had run or waited for a processor at the last report.
    busy: u64,
}

#[derive(Clone, Copy)]
enum Purpose {
    /// The call waits until this time.
    Wait(i64),
    /// The call sets a timer or an option. After `alarm`, the value is its result.
    Setting(Option<i64>),
    Reading,
    InspectingFile,
    OpeningStat,
    ReadingStat,
    HidingFile,
    Borrowed(InjectedCall),
}

#[derive(Default)]
struct Tracer {
    line: TimeLine,
    past: Past,
    skew: SkewParams,
    /// The line and the skew together.
    parameters: SkewParams,
    processes: BTreeMap<i32, Process>,
    threads: BTreeMap<i32, Thread>,
    obstacle: Option<String>,
    tolerance: Option<Nanos>,
    own_busy: u64,
}

/// Answers each line of the standard input until it ends. Returns the exit code.
pub(super) fn serve() -> i32 {
    let (sender, orders) = channel();
    // Only a traced process can end the wait for the next stop, so each order sends a signal to an idle one.
    let _ = SigSet::from(Signal::SIGWINCH).thread_unblock();
    let started = IdleChild::start().and_then(|bell| {
        crate::clock::stub::fresh()?;
        request(libc::PTRACE_SEIZE, bell.pid().as_raw(), 0, OPTIONS).map_err(|e| refused(bell.pid().as_raw(), e))?;
        let pid = bell.pid();
        let read = move || {
            for line in io::stdin().lines().map_while(Result::ok) {
                let _ = (sender.send(line), kill(pid, Signal::SIGWINCH));
            }
            std::process::exit(0);
        };
        spawn_named("orders", read).map(|_| bell).map_err(|e| e.to_string())
    });
    let answer = |answer: Answer| drop(writeln!(io::stdout(), "{}", serde_json::json!(answer)));
    let bell = match started {
        Ok(bell) => bell,
        Err(why) => {
            answer(Err(why));
            return 1;
        }
    };
    let mut tracer = Tracer::default();
    loop {
        let mut status = 0;
        // SAFETY: the pointer is valid during the system call.
        match Errno::result(unsafe { libc::waitpid(-1, &raw mut status, libc::__WALL) }) {
            Ok(tid) if tid != bell.pid().as_raw() => tracer.handle(tid, status),
            Ok(tid) if libc::WIFSTOPPED(status) => _ = request(libc::PTRACE_CONT, tid, 0, 0),
            Err(Errno::EINTR) => {}
            _ => return 1,
        }
        // The kernel reports the oldest process last, so a busy host would keep an order waiting for the bell.
        for line in orders.try_iter() {
            answer(
                serde_json::from_str(&line)
                    .map_err(|e| e.to_string())
                    .and_then(|order| tracer.obey(order)),
            );
        }
    }
}

fn status_field(tid: i32, name: &str) -> Option<String> {
    let status = read_proc(format!("/proc/{tid}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name));
    Some(value?.split_whitespace().next()?.to_string())
}

/// Returns the nanoseconds for which a thread has run or waited for a processor (sched-stats in the kernel's manual).
fn busy_time(tid: i32) -> u64 {
    let text = read_proc(format!("/proc/{tid}/schedstat")).unwrap_or_default();
    text.split(' ').take(2).flat_map(str::parse::<u64>).sum()
}

/// Returns `true` if a thread runs, or waits for a processor or the pacer (proc_pid_stat(5)). The state `D` does not
/// count, because a paused container can have it.
fn is_running(tid: i32) -> bool {
    let text = read_proc(format!("/proc/{tid}/task/{tid}/stat")).unwrap_or_default();
    text.rsplit_once(") ")
        .is_some_and(|(_, state)| state.starts_with(['R', 't']))
}

/// Returns the address of `bytes` free bytes below the stack.
fn scratch(regs: &Regs, bytes: usize) -> u64 {
    regs.stack_pointer().wrapping_sub(RED_ZONE + bytes as u64) & !15
}

fn is_entry_of_call(tid: i32) -> bool {
    let mut operation = 0_u8;
    // SAFETY: the request writes at most the one byte that its third argument names.
    unsafe { libc::ptrace(GET_SYSCALL_INFO, tid, 1_usize, &raw mut operation) };
    operation == 1
}

impl Tracer {
    fn obey(&mut self, order: Order) -> Answer {
        let mut processes = 0;
        match order {
            Order::Adopt(pid) if status_field(pid, "TracerPid:") == Some(std::process::id().to_string()) => {}
            Order::Adopt(pid) => {
                request(libc::PTRACE_SEIZE, pid, 0, OPTIONS).map_err(|e| refused(pid, e))?;
                self.add_thread(pid);
                let process = self.processes.get_mut(&pid).ok_or("its memory cannot be opened")?;
                process.injected_calls.push(InjectedCall::InstallFilter);
                request(libc::PTRACE_INTERRUPT, pid, 0, 0).map_err(|e| refused(pid, e))?;
                self.await_injected_calls(pid)?;
            }
            Order::Skew(skew) => {
                self.skew = self.skew.with_skew(&skew, &self.line.readings());
                self.write_clocks();
            }
            Order::Pace(PaceOrder::Follow(line)) => self.follow(line),
            Order::Pace(PaceOrder::Change(speed)) => self.follow(self.line.with_speed(speed, real_now())),
            Order::Pace(PaceOrder::Prove) => processes = self.read_clocks_back()?,
            Order::Pace(PaceOrder::Report | PaceOrder::FindRunning) => {}
        }
        Ok(PaceReport {
            line: self.line,
            busy: matches!(order, Order::Pace(PaceOrder::Report))
                .then(|| self.take_busy_time())
                .unwrap_or(0),
            is_running: matches!(order, Order::Pace(PaceOrder::FindRunning))
                && self
                    .threads
                    .iter()
                    .any(|(tid, thread)| !thread.is_stopped && is_running(*tid)),
            processes,
            is_skewed: self.skew != SkewParams::default(),
            obstacle: self.obstacle.clone(),
            tolerance: self.tolerance,
            proof: None,
        })
    }

    /// Handles the stops of a new process until it has its filter.
    fn await_injected_calls(&mut self, pid: i32) -> Result<(), String> {
        let is_borrowed = |thread: &Thread| matches!(thread.inside, Some((_, Purpose::Borrowed(_))));
        while self
            .processes
            .get(&pid)
            .is_some_and(|process| !process.injected_calls.is_empty())
            || self.threads.get(&pid).is_some_and(is_borrowed)
        {
            let mut status = 0;
            // SAFETY: the pointer is valid during the system call.
            match Errno::result(unsafe { libc::waitpid(pid, &raw mut status, libc::__WALL) }) {
                Ok(_) => self.handle(pid, status),
                Err(Errno::EINTR) => {}
                Err(error) => return Err(format!("failed to wait for pid {pid}: {error}")),
            }
        }
        Ok(())
    }

    fn take_busy_time(&mut self) -> u64 {
        let own = (std::process::id().cast_signed(), &mut self.own_busy);
        let all = self
            .threads
            .iter_mut()
            .map(|(tid, thread)| (*tid, &mut thread.busy))
            .chain([own]);
        let since = |(tid, before): (i32, &mut u64)| {
            let now = busy_time(tid).max(*before);
            now - std::mem::replace(before, now)
        };
        all.map(since).max().unwrap_or(0)
    }

    fn follow(&mut self, line: TimeLine) {
        let old = std::mem::replace(&mut self.line, line);
        if old == line {
            return;
        }
        self.past.add(line);
        self.write_clocks();
        for (pid, process) in &mut self.processes {
            process.settings.retain(|_, setting| setting.is_in_effect(*pid));
            process
                .injected_calls
                .retain(|injected_call| !matches!(injected_call, InjectedCall::Repeat(_)));
            process
                .injected_calls
                .extend(process.settings.keys().map(|key| InjectedCall::Repeat(*key)));
            let running = || {
                self.threads
                    .iter()
                    .filter(|(_, thread)| thread.pid == *pid && !thread.is_stopped)
            };
            let mut wanted: Vec<_> = running()
                .filter(|(_, thread)| matches!(thread.inside, Some((_, Purpose::Wait(_)))))
                .collect();
            if wanted.is_empty() && !process.injected_calls.is_empty() {
                wanted.extend(running().next());
            }
            for (tid, _) in wanted {
                // An error means that the thread has ended.
                let _ = request(libc::PTRACE_INTERRUPT, *tid, 0, 0);
            }
        }
    }

    fn write_clocks(&mut self) {
        self.parameters = self.line.parameters(&self.skew);
        for pid in self.processes.keys().copied().collect::<Vec<_>>() {
            self.write_clocks_of(pid);
        }
    }

    fn write_clocks_of(&mut self, pid: i32) {
        if let Some(Process {
            memory,
            clocks: Some(clocks),
            ..
        }) = self.processes.get(&pid)
            && let Err(TraceError::Other(why)) = clocks.write_parameters(memory, &self.parameters)
        {
            self.note_obstacle(pid, &format!("has clocks that cannot be changed: {why}"));
        }
    }

    /// Returns the number of processes. Fails if one of them has other parameters.
    fn read_clocks_back(&self) -> Result<usize, String> {
        let patched = self
            .processes
            .iter()
            .filter_map(|(pid, process)| Some((pid, &process.memory, process.clocks.as_ref()?)));
        let mut count = 0;
        for (pid, memory, clocks) in patched {
            match clocks.has_parameters(memory, &self.parameters) {
                Ok(false) => return Err(format!("the clocks of pid {pid} have other parameters")),
                result => count += usize::from(result.is_ok()),
            }
        }
        Ok(count)
    }

    fn note_obstacle(&mut self, pid: i32, what: &str) {
        let name = read_proc(format!("/proc/{pid}/comm")).unwrap_or_default();
        self.obstacle
            .get_or_insert_with(|| format!("the program {} {what}", name.trim()));
    }

    /// Registers a thread, and its process if that is new. A child has the clocks that its parent had.
    fn add_thread(&mut self, tid: i32) {
        let pid = status_field(tid, "Tgid:")
            .and_then(|field| field.parse().ok())
            .unwrap_or(tid);
        let busy = busy_time(tid);
        self.threads.insert(
            tid,
            Thread {
                pid,
                busy,
                ..Thread::default()
            },
        );
        if !self.processes.contains_key(&pid) {
            self.add_process(pid, false);
        }
    }

    fn add_process(&mut self, pid: i32, is_new_program: bool) {
        let memory = File::options().read(true).write(true).open(format!("/proc/{pid}/mem"));
        let found = TargetProcess::from_pid(Pid::from_raw(pid)).and_then(|clocks| {
            let is_patched = is_new_program || clocks.is_vdso_patched()?;
            Ok((memory?, is_patched.then_some(clocks)))
        });
        match found {
            Ok((memory, clocks)) => {
                let (settings, injected_calls) = Default::default();
                self.processes.insert(
                    pid,
                    Process {
                        memory,
                        clocks,
                        settings,
                        injected_calls,
                    },
                );
                self.write_clocks_of(pid);
            }
            Err(TraceError::Other(why)) => self.note_obstacle(pid, &format!("cannot run faster: {why}")),
            Err(TraceError::Gone | TraceError::Busy) => {}
        }
    }

    /// Notes that a process has started a program. Its other threads have ended.
    fn restart(&mut self, pid: i32) {
        self.threads.retain(|tid, thread| thread.pid != pid || *tid == pid);
        self.threads.entry(pid).and_modify(|thread| {
            thread.inside = None;
            thread.interrupted = None;
        });
        let old = self.processes.remove(&pid);
        self.add_process(pid, true);
        if let (Some(mut old), Some(new)) = (old, self.processes.get_mut(&pid)) {
            old.settings.retain(|key, _| key.0 != libc::SYS_timer_settime);
            new.settings = old.settings;
            new.injected_calls = old.injected_calls;
        }
        if let Some(server) = redis::server(pid) {
            self.threads
                .entry(pid)
                .and_modify(|thread| thread.first_calls = redis::FIRST_CALLS);
            self.tolerance = self.tolerance.or(server.tolerance);
            if server.keeps_counter {
                self.note_obstacle(
                    pid,
                    "takes its time from the counter of the processor, which cannot run faster",
                );
            }
        }
        let program = std::fs::metadata(format!("/proc/{pid}/exe"));
        let is_other_user = |owner: u32| status_field(pid, "Uid:") != Some(owner.to_string());
        if program.is_ok_and(|metadata| metadata.mode() & libc::S_ISUID != 0 && is_other_user(metadata.uid())) {
            self.note_obstacle(pid, "changes its user, which a traced program cannot do");
        }
    }

    fn handle(&mut self, tid: i32, status: i32) {
        if !libc::WIFSTOPPED(status) {
            self.threads.remove(&tid);
            self.processes.remove(&tid);
            return;
        }
        if !self.threads.contains_key(&tid) {
            self.add_thread(tid);
        }
        let signal = libc::WSTOPSIG(status);
        let event = status >> 16;
        let thread = self.threads.get_mut(&tid).expect("the thread was added");
        thread.is_stopped = event == libc::PTRACE_EVENT_STOP && signal != libc::SIGTRAP;
        let mut delivered = 0;
        // An error means that the thread was killed, which the next event reports.
        match event {
            _ if thread.is_stopped => {
                let _ = request(libc::PTRACE_LISTEN, tid, 0, 0);
                return;
            }
            libc::PTRACE_EVENT_SECCOMP if thread.inside.is_none() => _ = self.enter(tid, true),
            libc::PTRACE_EVENT_EXEC => self.restart(tid),
            libc::PTRACE_EVENT_STOP => _ = hide_interruption(tid),
            0 if signal != libc::SIGTRAP | 0x80 => {
                let caught = || u64::from_str_radix(&status_field(tid, "SigCgt:")?, 16).ok();
                thread
                    .interrupted
                    .take_if(|_| caught().is_none_or(|all| all >> (signal - 1) & 1 == 1));
                delivered = signal;
            }
            0 if thread.inside.is_some() => _ = self.leave(tid),
            0 if is_entry_of_call(tid) => _ = self.enter(tid, false),
            _ => {}
        }
        let has_injected_calls = |thread: &Thread| {
            self.processes
                .get(&thread.pid)
                .is_some_and(|process| !process.injected_calls.is_empty())
        };
        let is_watched = self.threads.get(&tid).is_some_and(|thread| {
            thread.inside.is_some()
                || thread.stat_file.is_some()
                || thread.first_calls > 0
                || has_injected_calls(thread)
        });
        let _ = request(
            if is_watched {
                libc::PTRACE_SYSCALL
            } else {
                libc::PTRACE_CONT
            },
            tid,
            0,
            delivered,
        );
    }

    /// Handles the entry of a call. `is_timed` says that the filter has stopped it.
    fn enter(&mut self, tid: i32, is_timed: bool) -> Option<()> {
        let thread = self.threads.get_mut(&tid)?;
        let pid = thread.pid;
        let regs = Regs::from_thread(tid).ok()?;
        let line = &self.line;
        let Process {
            memory,
            settings,
            injected_calls,
            ..
        } = self.processes.get_mut(&pid)?;
        let call = regs.system_call();
        let free = scratch(&regs, 32);
        let mut next_injected_call = || {
            std::iter::from_fn(|| injected_calls.pop()).find_map(|injected_call| {
                let call = match injected_call {
                    InjectedCall::InstallFilter => filter_call(memory, &regs)?,
                    InjectedCall::ForbidNewPrivileges => {
                        Call::new(libc::SYS_prctl, &[libc::PR_SET_NO_NEW_PRIVS as u64, 1])
                    }
                    InjectedCall::Repeat(key) => settings.get_mut(&key)?.call_on(line, memory, free)?,
                };
                Some((call, Purpose::Borrowed(injected_call)))
            })
        };
        let (changed, purpose) = if let Some(borrowed) = next_injected_call() {
            borrowed
        } else if !is_timed && thread.first_calls > 0 {
            thread.first_calls = if redis::ends_start(&call) {
                0
            } else {
                thread.first_calls - 1
            };
            (redis::without_cpu_info(call, memory)?, Purpose::HidingFile)
        } else if !is_timed {
            let (file, calls) = thread.stat_file.take()?;
            let is_on_file = |number| call.number == number && call.int(0) == file;
            if !is_on_file(libc::SYS_read) {
                thread.stat_file = (calls > 0 && !is_on_file(libc::SYS_close)).then(|| (file, calls - 1));
                return None;
            }
            (call, Purpose::ReadingStat)
        } else if OPENINGS.iter().any(|opening| opening.0 == call.number) {
            starts::opens_stat(&call, memory).then_some((call, Purpose::OpeningStat))?
        } else if INSPECTIONS.iter().any(|inspection| inspection.0 == call.number) {
            (*line != TimeLine::default()).then_some((call, Purpose::InspectingFile))?
        } else if READINGS.contains(&call.number) {
            (call, Purpose::Reading)
        } else if call.timeout().is_some() {
            let repeated = thread.interrupted.take().filter(|(before, _)| *before == call);
            let deadline = repeated
                .map(|interrupted| interrupted.1)
                .or_else(|| waits::deadline(&call, memory, line))?;
            (
                waits::shortened(call, deadline, memory, free, line)?,
                Purpose::Wait(deadline),
            )
        } else {
            let mut setting = match Setting::of(call, pid, memory, line) {
                Ok(setting) => setting?,
                Err(why) => {
                    self.note_obstacle(pid, &why);
                    return None;
                }
            };
            let changed = setting.call_on(line, memory, free)?;
            let key = setting.key();
            if settings.len() >= MANY_SETTINGS && settings.len().is_power_of_two() {
                settings.retain(|_, setting| setting.is_in_effect(pid));
            }
            let old = if setting.is_off() {
                settings.remove(&key)
            } else {
                settings.insert(key, setting)
            };
            let result = (changed.number != call.number).then(|| old.map_or(0, |old| old.seconds_left(line)));
            (changed, Purpose::Setting(result))
        };
        regs.replace_system_call(tid, changed).ok()?;
        thread.inside = Some((regs, purpose));
        Some(())
    }

    /// Handles the exit of a call that `enter` has changed.
    fn leave(&mut self, tid: i32) -> Option<()> {
        let thread = self.threads.get_mut(&tid)?;
        let (own, purpose) = thread.inside.take()?;
        let pid = thread.pid;
        let call = own.system_call();
        let process = self.processes.get_mut(&pid)?;
        let result = Regs::from_thread(tid).ok()?.return_value().cast_signed();
        let result = match purpose {
            Purpose::Wait(deadline) => {
                let was_interrupted = result == -i64::from(libc::EINTR) || matches!(-result, ERESTARTNOHAND | 516);
                let left = deadline.saturating_sub(self.line.time_at(real_now()));
                waits::report_remainder(&call, left, was_interrupted, &process.memory);
                thread.interrupted = (was_interrupted || result == -512).then_some((call, deadline));
                if was_interrupted { -ERESTARTNOHAND } else { result }
            }
            Purpose::Setting(replaced) => replaced.unwrap_or(result),
            Purpose::Reading => waits::correct_reading(&call, result, &process.memory, &self.parameters),
            Purpose::OpeningStat => {
                thread.stat_file = (result >= 0).then_some((result as i32, starts::CALLS_UNTIL_READ));
                result
            }
            Purpose::ReadingStat => starts::correct(&call, result, &self.past, &process.memory).unwrap_or(result),
            Purpose::InspectingFile if result == 0 => return files::correct(&call, &self.past, &process.memory),
            Purpose::InspectingFile | Purpose::HidingFile => result,
            Purpose::Borrowed(injected_call) => {
                match injected_call {
                    InjectedCall::InstallFilter if result == -i64::from(libc::EACCES) => {
                        process
                            .injected_calls
                            .extend([InjectedCall::InstallFilter, InjectedCall::ForbidNewPrivileges]);
                    }
                    InjectedCall::InstallFilter | InjectedCall::ForbidNewPrivileges if result < 0 => {
                        process.injected_calls.clear();
                        let error = Errno::from_raw(-result as i32);
                        self.obstacle
                            .get_or_insert(format!("the kernel refuses a seccomp filter: {error}"));
                    }
                    _ => {}
                }
                return own.before_system_call().write_to_thread(tid).ok();
            }
        };
        own.with_result(result).write_to_thread(tid).ok()
    }
}

/// Writes the filter below the stack. Returns the call that installs it.
fn filter_call(memory: &File, regs: &Regs) -> Option<Call> {
    let steps = calls::filter();
    let address = scratch(regs, 16 + steps.len());
    let header = [steps.len() as u64 / 8, address + 16].map(u64::to_ne_bytes);
    memory.write_all_at(&[header.concat(), steps].concat(), address).ok()?;
    let mode = u64::from(libc::SECCOMP_SET_MODE_FILTER);
    Some(Call::new(libc::SYS_seccomp, &[mode, 0, address]))
}

/// Lets the kernel repeat a call that a stop has ended with EINTR, such as a read from a socket with a timeout.
fn hide_interruption(tid: i32) -> Result<(), Errno> {
    let regs = Regs::from_thread(tid)?;
    match regs.has_failed_with(libc::EINTR) {
        true => regs.with_result(-ERESTARTNOHAND).write_to_thread(tid),
        false => Ok(()),
    }
}
