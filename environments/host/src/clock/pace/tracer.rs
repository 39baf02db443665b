//! Follows the traced processes and threads, and handles their stops. The module `interception` changes their calls.
use super::calls::{Call, Filter};
use super::counter::{self, CounterProbe};
use super::files::Delay;
use super::helpers::Helpers;
use super::line::{Past, TimeLine};
use super::proc_files::{OpenFile, ProcFile};
use super::timers::{Key, Remainder, Timer};
use super::window::{Credit, Window};
use super::{Answer, Conditions, Order, PaceOrder, PaceReport, redis};
use crate::clock::process::{ParameterWriter, TargetProcess};
use crate::clock::regs::Regs;
use crate::clock::skew_params::SkewParams;
use crate::clock::trace::TraceError;
use crate::linux::activity::ThreadProbe;
use crate::linux::ptrace::{interrupt, request, seize, status_field};
use crate::linux::tree::read_proc;
use nix::errno::Errno;
use nix::unistd::Pid;
use splitbrain_core::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::MetadataExt;

const OPTIONS: i32 = libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_EXITKILL;
/// The first arguments of the harness as the observer of a program.
const OBSERVER: [&[u8]; 2] = [b"helper", b"program-observer"];
const COUNTER: &str = "takes its time from the counter of the processor, which cannot jump";
const GET_SYSCALL_INFO: libc::c_uint = 0x420e;
/// Result with which the kernel repeats a call, unless a signal handler runs. The program then gets EINTR.
pub(super) const ERESTARTNOHAND: i64 = 514;

pub(super) struct Process {
    pub host: Name,
    pub memory: File,
    /// `None` until the process has started a program.
    pub clocks: Option<(TargetProcess, ParameterWriter)>,
    pub timers: BTreeMap<Key, Timer>,
    /// Calls that a thread of the process must make for the pacer. The last one is next.
    pub injected_calls: Vec<InjectedCall>,
    /// Number of the threads that are making such a call.
    pub borrowed: usize,
    /// The threads that wait for these, with the status of their stops. Otherwise, the pacer could set a timer again
    /// that one of them has just turned off.
    deferred: Vec<(i32, i32)>,
    /// Whether the process is a server of Redis or Valkey.
    pub is_redis: bool,
    pub is_observer: bool,
    pub heritage: Heritage,
    pub processor_time: i64,
    /// Whether the processor time has changed since all threads last slept.
    pub has_run: bool,
}

/// What a process keeps when it starts a program, and passes on to its children.
#[derive(Clone, Copy, Default)]
pub(super) struct Heritage {
    /// Whether the process or an ancestor has given a socket a timeout.
    pub has_socket_timeouts: bool,
    /// Whether the process has [`Filter::Files`].
    pub has_file_filter: bool,
    /// Whether the program or an ancestor has a filter of its own, which may forbid the calls of the pacer.
    pub is_restricted: bool,
}

impl Process {
    /// Lets the next call of the process install [`Filter::Files`]. Returns `false` if it has it, or is getting it.
    pub fn request_file_filter(&mut self) -> bool {
        let call = InjectedCall::Install(Filter::Files);
        let is_missing = !self.heritage.has_file_filter && self.borrowed == 0 && !self.injected_calls.contains(&call);
        self.injected_calls.extend(is_missing.then_some(call));
        is_missing
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InjectedCall {
    Install(Filter),
    /// Without privileges, the filter needs this flag.
    ForbidNewPrivileges,
    Repeat(Key),
    /// A call for the probe of the counter, which this very thread must make.
    Probe(Call),
}

pub(super) struct Thread {
    pub pid: i32,
    pub host: Name,
    pub probe: Option<ThreadProbe>,
    /// The registers at the entry of the current call, if the pacer must see its exit.
    pub inside: Option<(Regs, Purpose)>,
    /// A wait that the kernel will repeat, with its deadline.
    pub interrupted: Option<(Call, i64)>,
    /// A wait on a socket that the kernel will repeat with its whole timeout.
    pub resumed: Option<SocketWait>,
    /// The signals that the thread itself blocks, while the pacer has borrowed it and blocks all.
    pub own_mask: Option<u64>,
    /// A file in `/proc` that the thread has just opened.
    pub open_file: Option<OpenFile>,
    /// `None` until the thread has slept, and so has got through its start.
    pub delay: Option<Delay>,
    /// Number of calls that are still watched, because a server may select its clock in them.
    pub first_calls: u16,
    pub is_stopped: bool,
    /// `None` until the first wait, at which the thread has its name.
    pub keeps_house: Option<bool>,
    pub credit: Credit,
    pub counter_probe: CounterProbe,
    pub socket_wait: Option<SocketWait>,
    /// How often the thread had run when `socket_wait` was read.
    pub runs: Option<u64>,
}

/// A call that waits until a known time.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub begin: i64,
    pub deadline: i64,
    pub window: Window,
    /// The lead of the clocks with which the kernel has got the timeout.
    pub lead: i64,
    /// Whether the thread stops at the exit of the call.
    pub is_watched: bool,
    /// Whether the pacer has interrupted the call because its time is over.
    pub is_due: bool,
}

/// A timeout of a socket on which a thread waits.
#[derive(Clone, Copy)]
pub(super) struct SocketWait {
    pub deadline: i64,
    pub error: i32,
    pub is_due: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Wait(Wait),
    SocketWait(SocketWait),
    /// The call sets or reads a timer, and may report the time that it had left.
    Timer(Option<Remainder>),
    /// The call stands for `alarm`, which has this result.
    Alarm(i64),
    Reading,
    InspectingFile,
    Opening(ProcFile),
    ReadingFile(ProcFile),
    HidingFile,
    Borrowed(InjectedCall),
}

#[derive(Default)]
pub(super) struct Tracer {
    pub line: TimeLine,
    /// Whether the waits that are due must go on, because other hosts may lack the line.
    pub is_holding: bool,
    pub past: Past,
    pub skews: BTreeMap<Name, SkewParams>,
    pub conditions: Conditions,
    pub processes: BTreeMap<i32, Process>,
    pub threads: BTreeMap<i32, Thread>,
    pub helpers: Helpers,
    /// The hosts that have lost a process since all threads last slept.
    pub active: BTreeSet<Name>,
    /// The thread that was last found running.
    pub last_running: i32,
    /// Real time until which a thread may be in a wait that is too short to be followed.
    pub moment_end: i64,
    /// The newest stamp of a file that a program has seen.
    pub seen_stamp: i64,
    pub obstacle: Option<String>,
}

fn id_field(tid: i32, name: &str) -> Option<i32> {
    status_field(tid, name)?.parse().ok()
}

fn is_entry_of_call(tid: i32) -> bool {
    let mut operation = 0_u8;
    // SAFETY: the request writes at most the one byte that its third argument names.
    unsafe { libc::ptrace(GET_SYSCALL_INFO, tid, 1_usize, &raw mut operation) };
    operation == 1
}

impl Tracer {
    pub fn obey(&mut self, order: Order) -> Answer {
        let mut processes = 0;
        match order {
            Order::Adopt(_, pid) if status_field(pid, "TracerPid:") == Some(std::process::id().to_string()) => {}
            Order::Adopt(host, pid) => 'adoption: {
                // A process that has just ended needs no clock.
                if !seize(pid, OPTIONS)? {
                    break 'adoption;
                }
                self.add_thread(pid, host);
                if !self.processes.contains_key(&pid) {
                    // It has started another program meanwhile.
                    self.add_process(pid, host, false);
                }
                let process = match self.processes.get_mut(&pid) {
                    // A process gives up its memory before it counts as dead.
                    None if status_field(pid, "VmSize:").is_none() => break 'adoption,
                    known => known.ok_or("its memory cannot be opened")?,
                };
                if self.line != TimeLine::default() {
                    process.request_file_filter();
                }
                process.injected_calls.push(InjectedCall::Install(Filter::Time));
                interrupt(pid);
                self.await_injected_calls(pid)?;
            }
            Order::Skew(host, skew) => {
                let own = self.skews.entry(host).or_default();
                *own = own.with_skew(&skew, &self.line.readings());
                self.write_clocks();
                self.repeat_absolute_waits(host);
            }
            Order::Verify(host) => processes = self.read_clocks_back(host)?,
            Order::Pace(PaceOrder::Follow(line) | PaceOrder::Look(line)) => {
                self.follow(line);
                self.is_holding = !self.threads.is_empty();
            }
            Order::Pace(PaceOrder::Assume(conditions)) => self.conditions = conditions,
            Order::Pace(PaceOrder::Report) => {}
        }
        Ok(PaceReport {
            processes,
            ..self.report()
        })
    }

    pub fn report(&self) -> PaceReport {
        PaceReport {
            obstacle: self.obstacle.clone(),
            ..PaceReport::default()
        }
    }

    /// Returns `false` if no thread has stopped or ended.
    pub fn handle_next_stop(&mut self) -> bool {
        let mut status = 0;
        // SAFETY: the pointer is valid during the system call.
        let tid = unsafe { libc::waitpid(-1, &raw mut status, libc::__WALL | libc::WNOHANG) };
        if tid > 0 {
            self.handle(tid, status);
        }
        tid > 0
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

    pub fn follow(&mut self, line: TimeLine) {
        if std::mem::replace(&mut self.line, line) != line {
            self.past.add(line);
            self.add_file_filters();
            self.write_clocks();
        }
    }

    /// Returns the line and the skew of a host together.
    pub fn parameters(&self, host: Name) -> SkewParams {
        self.line
            .parameters(&self.skews.get(&host).copied().unwrap_or_default())
    }

    fn write_clocks(&mut self) {
        for process in self.processes.values_mut() {
            let skew = self.skews.get(&process.host).copied().unwrap_or_default();
            if let Some((_, writer)) = &mut process.clocks {
                // The first write has worked, so an error means that the program has ended.
                let _ = writer.write(&process.memory, &self.line.parameters(&skew));
            }
        }
    }

    /// Returns the number of processes of a host. Fails if one of them has other parameters.
    fn read_clocks_back(&self, host: Name) -> Result<usize, String> {
        let own = self.processes.iter().filter(|(_, process)| process.host == host);
        let patched = own.filter_map(|(pid, process)| Some((pid, &process.memory, process.clocks.as_ref()?)));
        let mut count = 0;
        for (pid, memory, (clocks, _)) in patched {
            match clocks.has_parameters(memory, &self.parameters(host)) {
                Ok(false) => return Err(format!("the clocks of pid {pid} have other parameters")),
                result => count += usize::from(result.is_ok()),
            }
        }
        Ok(count)
    }

    pub fn note_obstacle(&mut self, pid: i32, what: &str) {
        let name = read_proc(format!("/proc/{pid}/comm")).unwrap_or_default();
        self.obstacle
            .get_or_insert_with(|| format!("the program {} {what}", name.trim()));
    }

    /// Registers a thread, and its process if that is new. A child has the clocks that its parent had.
    fn add_thread(&mut self, tid: i32, host: Name) {
        let pid = id_field(tid, "Tgid:").unwrap_or(tid);
        let thread = Thread {
            pid,
            host,
            probe: ThreadProbe::open(pid, tid),
            inside: None,
            interrupted: None,
            resumed: None,
            own_mask: None,
            open_file: None,
            delay: None,
            first_calls: 0,
            is_stopped: false,
            keeps_house: None,
            credit: Credit::default(),
            counter_probe: CounterProbe::default(),
            socket_wait: None,
            runs: None,
        };
        self.threads.insert(tid, thread);
        if !self.processes.contains_key(&pid) {
            self.add_process(pid, host, false);
        }
    }

    /// Registers a thread that stops before its creator has reported it. The creator is still held then.
    fn add_early_thread(&mut self, tid: i32) {
        let relatives = ["Tgid:", "PPid:"].into_iter().filter_map(|field| id_field(tid, field));
        let mut known = relatives
            .filter_map(|pid| self.processes.get(&pid))
            .chain(self.processes.values());
        if let Some(host) = known.next().map(|process| process.host) {
            self.add_thread(tid, host);
        }
    }

    /// Registers the thread that `creator` has just started, unless it is known or has ended.
    fn add_child(&mut self, creator: i32, host: Name) {
        let mut child: libc::c_ulong = 0;
        // SAFETY: the request writes one word.
        unsafe { libc::ptrace(libc::PTRACE_GETEVENTMSG, creator, 0_usize, &raw mut child) };
        let child = child as i32;
        if !self.threads.contains_key(&child) && id_field(child, "TracerPid:").is_some_and(|tracer| tracer != 0) {
            self.add_thread(child, host);
        }
        let parent = self
            .threads
            .get(&creator)
            .and_then(|thread| self.processes.get(&thread.pid));
        if let (Some(inherited), Some(child)) = (parent.map(|parent| parent.heritage), self.processes.get_mut(&child)) {
            child.heritage.has_socket_timeouts |= inherited.has_socket_timeouts;
            child.heritage.has_file_filter |= inherited.has_file_filter;
            child.heritage.is_restricted |= inherited.is_restricted;
        }
    }

    fn add_process(&mut self, pid: i32, host: Name, is_new_program: bool) {
        let memory = File::options().read(true).write(true).open(format!("/proc/{pid}/mem"));
        let found = TargetProcess::from_pid(Pid::from_raw(pid)).and_then(|target| {
            let memory = memory?;
            let is_patched = is_new_program || target.is_vdso_patched()?;
            let writer = is_patched.then(|| target.write_parameters(&memory, &self.parameters(host)));
            Ok((writer.transpose()?.map(|writer| (target, writer)), memory))
        });
        match found {
            Ok((clocks, memory)) => {
                let process = Process {
                    host,
                    memory,
                    clocks,
                    timers: BTreeMap::new(),
                    injected_calls: Vec::new(),
                    borrowed: 0,
                    deferred: Vec::new(),
                    is_redis: false,
                    is_observer: false,
                    heritage: Heritage::default(),
                    processor_time: 0,
                    has_run: true,
                };
                self.processes.insert(pid, process);
            }
            Err(TraceError::Other(why)) => self.note_obstacle(pid, &format!("has clocks that cannot jump: {why}")),
            Err(TraceError::Gone | TraceError::Busy) => {}
        }
    }

    /// Notes that a process has started a program. Its other threads have ended.
    fn restart(&mut self, pid: i32, host: Name) {
        self.threads.retain(|_, thread| thread.pid != pid);
        let old = self.processes.remove(&pid);
        self.add_process(pid, host, true);
        self.add_thread(pid, host);
        if let (Some(mut old), Some(new)) = (old, self.processes.get_mut(&pid)) {
            old.timers.retain(|key, _| key.0 != libc::SYS_timer_settime);
            new.timers = old.timers;
            new.injected_calls = old.injected_calls;
            new.heritage = old.heritage;
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            new.is_observer = line.split(|byte| *byte == 0).skip(1).take(2).eq(OBSERVER);
        }
        if let Some(server) = redis::server(pid) {
            self.threads
                .entry(pid)
                .and_modify(|thread| thread.first_calls = redis::FIRST_CALLS);
            self.processes
                .entry(pid)
                .and_modify(|process| process.is_redis = !server.is_sentinel);
            if server.keeps_counter {
                self.note_obstacle(pid, COUNTER);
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
            self.active
                .extend(self.processes.remove(&tid).map(|process| process.host));
            return;
        }
        if !self.threads.contains_key(&tid) {
            self.add_early_thread(tid);
        }
        let signal = libc::WSTOPSIG(status);
        let event = status >> 16;
        self.end_unwatched_wait(tid, event == libc::PTRACE_EVENT_SECCOMP);
        let Some(thread) = self.threads.get_mut(&tid) else {
            let _ = request(libc::PTRACE_CONT, tid, 0);
            return;
        };
        let Thread { host, pid, .. } = *thread;
        if event == libc::PTRACE_EVENT_SECCOMP
            && thread.inside.is_none()
            && let Some(process) = self.processes.get_mut(&pid).filter(|process| process.borrowed > 0)
        {
            return process.deferred.push((tid, status));
        }
        let socket_wait = thread.socket_wait.take();
        thread.is_stopped = event == libc::PTRACE_EVENT_STOP && signal != libc::SIGTRAP;
        let mut delivered = 0;
        // An error means that the thread was killed, which the next event reports.
        match event {
            _ if thread.is_stopped => {
                let _ = request(libc::PTRACE_LISTEN, tid, 0);
                return;
            }
            libc::PTRACE_EVENT_SECCOMP if thread.inside.is_none() => _ = self.enter(tid, true),
            libc::PTRACE_EVENT_EXEC => self.restart(tid, host),
            libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK | libc::PTRACE_EVENT_CLONE => self.add_child(tid, host),
            libc::PTRACE_EVENT_STOP => thread.resumed = end_interruption(tid, socket_wait).or(thread.resumed),
            0 if signal == libc::SIGSEGV
                && thread.counter_probe.is_active()
                && self
                    .processes
                    .get(&pid)
                    .and_then(|own| counter::read_for(tid, &own.memory))
                    .is_some() =>
            {
                self.note_obstacle(pid, COUNTER);
            }
            0 if signal != libc::SIGTRAP | 0x80 => {
                thread.note_signal(tid, signal, socket_wait);
                delivered = signal;
            }
            0 if thread.inside.is_some() => _ = self.leave(tid),
            0 if is_entry_of_call(tid) => _ = self.enter(tid, false),
            _ => {}
        }
        self.resume(tid, delivered);
        if let Some(process) = self.processes.get_mut(&pid).filter(|process| process.borrowed == 0) {
            for (tid, status) in std::mem::take(&mut process.deferred) {
                self.handle(tid, status);
            }
        }
    }

    /// Lets a thread go on with `signal`. If it is watched, it stops at each entry and each exit of a call.
    fn resume(&mut self, tid: i32, signal: i32) {
        let is_watched = self.threads.get_mut(&tid).is_some_and(|thread| {
            let process = self.processes.get(&thread.pid);
            let is_watched = (thread.inside.is_some() && thread.unwatched_wait().is_none())
                || thread.resumed.is_some()
                || thread.own_mask.is_some()
                || thread.open_file.is_some()
                || thread.first_calls > 0
                || thread.counter_probe.is_active()
                || process.is_some_and(|process| !process.injected_calls.is_empty());
            if let Some((_, Purpose::Wait(wait))) = &mut thread.inside {
                wait.is_watched = is_watched;
            }
            is_watched
        });
        let how = if is_watched {
            libc::PTRACE_SYSCALL
        } else {
            libc::PTRACE_CONT
        };
        let _ = request(how, tid, signal);
    }
}

/// Lets the kernel repeat a call that a stop has ended with EINTR, unless it is a `wait` that is due. Returns the wait
/// if it goes on.
fn end_interruption(tid: i32, wait: Option<SocketWait>) -> Option<SocketWait> {
    let regs = Regs::from_thread(tid).ok()?;
    let result = match wait {
        Some(wait) if wait.is_due && regs.return_value().cast_signed() == -i64::from(libc::EINTR) => wait.error.into(),
        _ if regs.has_failed_with(libc::EINTR) => ERESTARTNOHAND,
        _ => return None,
    };
    regs.with_result(-result).write_to_thread(tid).ok()?;
    wait.filter(|wait| !wait.is_due)
}

impl Thread {
    /// Notes that the thread gets `signal`. The kernel drops a signal that nobody handles, but not that of a traced
    /// thread (ptrace(2), BUGS). Such a signal must not end a call.
    fn note_signal(&mut self, tid: i32, signal: i32, wait: Option<SocketWait>) {
        let has_failed = || Regs::from_thread(tid).is_ok_and(|regs| regs.has_failed_with(libc::EINTR));
        if self.interrupted.is_none() && self.resumed.is_none() && !has_failed() {
            return;
        }
        let caught = status_field(tid, "SigCgt:").and_then(|all| u64::from_str_radix(&all, 16).ok());
        if caught.is_none_or(|all| all >> (signal - 1) & 1 == 1) {
            self.interrupted = None;
            self.resumed = None;
        } else {
            self.resumed = end_interruption(tid, wait).or(self.resumed);
        }
    }
}
