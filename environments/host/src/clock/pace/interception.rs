//! Changes the calls of the traced threads that depend on the time.
//!
//! A thread stops at the entry of a timed call, gets the timeout in real time, and stops again at the exit, where it
//! gets its own registers back. A call that has kept them needs no second stop (`unwatched`). After a signal, the
//! kernel repeats the call, and the pacer gives it the rest of its time.
//!
//! To make a call of its own in a process, the pacer *borrows* a thread at the entry of any call. It replaces the call,
//! and afterwards sets the thread back to the instruction of its own call. The thread gets no signal until it has
//! entered this call again, because a signal must end a call that blocks.
use super::calls::{Call, Filter, INSPECTIONS, OPENINGS, READINGS};
use super::files;
use super::line::TimeLine;
use super::proc_files::{OpenFile, ProcFile, Use};
use super::timers::{self, Timer};
use super::tracer::{ERESTARTNOHAND, InjectedCall, Purpose, Thread, Tracer, Wait};
use super::window::{TimerRole, Window, keeps_house};
use super::{blocked, redis, unwatched, waits};
use crate::clock::regs::Regs;
use crate::clock::skew_params;
use crate::linux::activity::processor_time;
use crate::linux::ptrace::replace_mask;
use crate::linux::tree::read_proc;
use nix::errno::Errno;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Nanoseconds of a wait that counts as work.
const MOMENT: i64 = 100_000;
/// Nanoseconds of a wait after which a thread has got through its start.
const SLEEP: i64 = 10_000_000;
/// Bytes below the stack pointer that a function may use.
const RED_ZONE: u64 = 128;
/// Results with which the kernel repeats a call: also after a handler with `SA_RESTART`, and with its remaining time.
const ERESTARTSYS: i64 = 512;
const ERESTART_RESTARTBLOCK: i64 = 516;
const UNREAD_UPTIME: &str = "reads /proc/uptime in a way that cannot follow a jump";

/// The call that a thread makes in place of its own, and why.
type Replacement = (Call, Purpose);

/// Returns the address of `bytes` free bytes below the stack.
fn scratch(regs: &Regs, bytes: usize) -> u64 {
    regs.stack_pointer().wrapping_sub(RED_ZONE + bytes as u64) & !15
}

/// Writes a filter below the stack. Returns the call that installs it in all threads.
fn filter_call(filter: Filter, memory: &File, regs: &Regs) -> Option<Call> {
    let steps = filter.bytes();
    let address = scratch(regs, 16 + steps.len());
    let header = [steps.len() as u64 / 8, address + 16].map(u64::to_ne_bytes);
    memory.write_all_at(&[header.concat(), steps].concat(), address).ok()?;
    let mode = u64::from(libc::SECCOMP_SET_MODE_FILTER);
    Some(Call::new(
        libc::SYS_seccomp,
        &[mode, libc::SECCOMP_FILTER_FLAG_TSYNC, address],
    ))
}

impl Thread {
    /// Notes the end of `wait`, which `call` has made. Returns the result for the program.
    fn end_wait(&mut self, call: Call, wait: Wait, result: i64, now: i64, memory: &File) -> i64 {
        let Wait { begin, deadline, .. } = wait;
        self.credit.settle(now - begin, now.saturating_sub(deadline).max(0));
        if now - begin >= SLEEP {
            self.delay.get_or_insert_default();
        }
        let was_interrupted =
            result == -i64::from(libc::EINTR) || matches!(-result, ERESTARTNOHAND | ERESTART_RESTARTBLOCK);
        let timeout = if was_interrupted && wait.is_due {
            waits::time_out(&call, memory)
        } else {
            None
        };
        let goes_on = was_interrupted && timeout.is_none();
        waits::report_remainder(&call, deadline.saturating_sub(now), goes_on, memory);
        self.interrupted = (goes_on || result == -ERESTARTSYS).then_some((call, deadline));
        timeout.unwrap_or(if goes_on { -ERESTARTNOHAND } else { result })
    }
}

impl Tracer {
    /// Handles the entry of a call. `is_timed` says that the filter has stopped it.
    pub(super) fn enter(&mut self, tid: i32, is_timed: bool) -> Option<()> {
        let regs = Regs::from_thread(tid).ok()?;
        let restricts_calls = is_timed && regs.system_call().restricts_calls();
        let process = self.processes.get_mut(&self.threads.get(&tid)?.pid)?;
        // The filter of a program may forbid a further one.
        if restricts_calls && process.clocks.is_some() {
            process.request_file_filter();
            process.heritage.is_restricted = true;
        }
        let (changed, purpose) = match self.borrow_thread(tid, &regs, is_timed) {
            Some(borrowed) => borrowed,
            None if restricts_calls => return None,
            None if is_timed => self.enter_timed(tid, &regs)?,
            None => self.enter_watched(tid, regs.system_call())?,
        };
        if changed != regs.system_call() {
            regs.replace_system_call(tid, changed).ok()?;
        }
        self.threads.get_mut(&tid)?.inside = Some((regs, purpose));
        Some(())
    }

    /// Returns the next call that the pacer needs of the process. Without one, the thread gets its signals back.
    fn borrow_thread(&mut self, tid: i32, regs: &Regs, is_timed: bool) -> Option<Replacement> {
        let thread = self.threads.get_mut(&tid)?;
        let process = self.processes.get_mut(&thread.pid)?;
        let is_probed = process.clocks.is_some() && !process.is_observer && !process.heritage.is_restricted;
        let is_wait = is_timed && is_probed && regs.system_call().timeout().is_some();
        // A thread that must make another call first enters its own one again.
        let is_next = process.injected_calls.is_empty();
        let probe = is_next.then(|| thread.counter_probe.enter(tid, is_wait)).flatten();
        let others = std::iter::from_fn(|| process.injected_calls.pop());
        let borrowed = probe
            .map(InjectedCall::Probe)
            .into_iter()
            .chain(others)
            .find_map(|injected_call| {
                let call = match injected_call {
                    InjectedCall::Install(filter) => filter_call(filter, &process.memory, regs)?,
                    InjectedCall::ForbidNewPrivileges => {
                        Call::new(libc::SYS_prctl, &[libc::PR_SET_NO_NEW_PRIVS as u64, 1])
                    }
                    InjectedCall::Probe(call) => call,
                    InjectedCall::Repeat(key) => {
                        process
                            .timers
                            .get_mut(&key)?
                            .call_on(self.line, &process.memory, scratch(regs, 32))?
                    }
                };
                Some((call, Purpose::Borrowed(injected_call)))
            });
        if borrowed.is_some() {
            process.borrowed += 1;
            thread.own_mask = thread.own_mask.or_else(|| replace_mask(tid, u64::MAX).ok());
        } else if let Some(own) = thread.own_mask.take() {
            replace_mask(tid, own).ok()?;
        }
        borrowed
    }

    /// Handles a call that has stopped only because the pacer watches all calls of the thread.
    fn enter_watched(&mut self, tid: i32, call: Call) -> Option<Replacement> {
        let thread = self.threads.get_mut(&tid)?;
        let pid = thread.pid;
        if let Some(wait) = thread.resumed.take() {
            return blocked::is_on_socket(call.number).then_some((call, Purpose::SocketWait(wait)));
        }
        if thread.first_calls > 0 {
            thread.first_calls = if redis::ends_start(&call) {
                0
            } else {
                thread.first_calls - 1
            };
            if let Some(hidden) = redis::without_cpu_info(call, &self.processes.get(&pid)?.memory) {
                return Some((hidden, Purpose::HidingFile));
            }
        }
        let open = thread.open_file.as_mut()?;
        match open.follow(&call) {
            Use::Reads => return Some((call, Purpose::ReadingFile(open.file))),
            Use::None => {}
            Use::Ended => thread.open_file = None,
            Use::Escaped => {
                thread.open_file = None;
                self.note_obstacle(pid, UNREAD_UPTIME);
            }
        }
        None
    }

    fn enter_timed(&mut self, tid: i32, regs: &Regs) -> Option<Replacement> {
        let call = regs.system_call();
        let process = self.processes.get_mut(&self.threads.get(&tid)?.pid)?;
        if call.timeout().is_some() {
            self.enter_wait(tid, regs)
        } else if OPENINGS.iter().any(|opening| opening.0 == call.number) {
            Some((call, Purpose::Opening(ProcFile::opened_by(&call, &process.memory)?)))
        } else if INSPECTIONS.iter().any(|inspection| inspection.0 == call.number) {
            self.enter_inspection(tid, call)
        } else if call.number == libc::SYS_setsockopt {
            process.heritage.has_socket_timeouts = true;
            None
        } else if READINGS.contains(&call.number) {
            Some((call, Purpose::Reading))
        } else if let Some(key) = timers::read_by(&call) {
            let remainder = process.timers.get_mut(&key)?.remainder(call.arguments[1], self.line);
            Some((call, Purpose::Timer(remainder)))
        } else {
            self.enter_timer(tid, regs)
        }
    }

    fn enter_inspection(&mut self, tid: i32, call: Call) -> Option<Replacement> {
        let thread = self.threads.get_mut(&tid)?;
        let pid = thread.pid;
        let slack = self.conditions.slack.0.cast_signed();
        if thread
            .delay
            .as_mut()
            .is_some_and(|delay| delay.is_too_long(self.line.lead + processor_time(pid), slack))
        {
            self.note_obstacle(pid, "looks at so many files that the tracer slows its work down");
        }
        if self.line != TimeLine::default() {
            return Some((call, Purpose::InspectingFile));
        }
        // No time needs a correction before the first jump, so the call runs unwatched.
        self.seen_stamp = skew_params::read(libc::CLOCK_REALTIME);
        None
    }

    fn enter_wait(&mut self, tid: i32, regs: &Regs) -> Option<Replacement> {
        let call = regs.system_call();
        let line = self.line;
        let now = line.now();
        let thread = self.threads.get_mut(&tid)?;
        let pid = thread.pid;
        let process = self.processes.get(&pid)?;
        let skew = self.skews.get(&thread.host).copied().unwrap_or_default();
        // An absolute time has not changed, but its clock may have.
        let repeated = thread
            .interrupted
            .take()
            .filter(|(before, _)| *before == call && call.is_relative());
        let deadline = match repeated {
            Some((_, deadline)) => deadline,
            None => waits::deadline(&call, &process.memory, now, &skew)?,
        };
        let is_unchanged = repeated.is_none() && call.is_relative();
        if is_unchanged && deadline - now <= MOMENT {
            // The runtime of Go sleeps like this all the time, and the stop at the exit would cost more.
            self.moment_end = deadline - line.lead + MOMENT;
            return None;
        }
        let name = || read_proc(format!("/proc/{pid}/task/{tid}/comm")).unwrap_or_default();
        let servers = &self.conditions.servers;
        let timer_role = match servers.contains(&thread.host) {
            _ if *thread.keeps_house.get_or_insert_with(|| keeps_house(&name())) => TimerRole::Housekeeping,
            // Redis ends a key when it is read. Only its replication and its cluster rest on its timer.
            true if process.is_redis && servers.len() == 1 => TimerRole::Housekeeping,
            true => TimerRole::Server,
            false if process.is_observer => TimerRole::Server,
            false => TimerRole::Tested,
        };
        let slack = self.conditions.slack.0.cast_signed();
        let wait = Wait {
            begin: now,
            deadline,
            window: Window::of(now, deadline, timer_role, slack, thread.credit),
            lead: line.lead,
            // Only an exit shows that a thread has slept for the first time, or that it may now wait on a socket.
            is_watched: !(is_unchanged && unwatched::needs_no_exit(&call))
                || thread.delay.is_none()
                || process.heritage.has_socket_timeouts,
            is_due: false,
        };
        let changed = match is_unchanged {
            true => call,
            false => waits::until(call, deadline - line.lead, &process.memory, scratch(regs, 32))?,
        };
        Some((changed, Purpose::Wait(wait)))
    }

    /// Handles a call that sets a timer.
    fn enter_timer(&mut self, tid: i32, regs: &Regs) -> Option<Replacement> {
        let call = regs.system_call();
        let line = self.line;
        let pid = self.threads.get(&tid)?.pid;
        let process = self.processes.get_mut(&pid)?;
        let skew = self.skews.get(&process.host).copied().unwrap_or_default();
        let mut timer = match Timer::of(call, pid, &process.memory, line, &skew) {
            Ok(timer) => timer?,
            Err(why) => {
                self.note_obstacle(pid, &why);
                return None;
            }
        };
        let address = timer.address_of_old_value();
        let changed = timer.call_on(line, &process.memory, scratch(regs, 32))?;
        let old = process.timers.insert(timer.key(), timer);
        let remainder = old.and_then(|mut old| old.remainder(address, line));
        let purpose = match changed.number == call.number {
            true => Purpose::Timer(remainder),
            false => Purpose::Alarm(remainder.map_or(0, |remainder| remainder.seconds())),
        };
        Some((changed, purpose))
    }

    /// Handles the exit of a call that `enter` has changed.
    pub(super) fn leave(&mut self, tid: i32) -> Option<()> {
        let parameters = self.parameters(self.threads.get(&tid)?.host);
        let thread = self.threads.get_mut(&tid)?;
        let (own, purpose) = thread.inside.take()?;
        let pid = thread.pid;
        let call = own.system_call();
        let memory = &self.processes.get(&pid)?.memory;
        let result = Regs::from_thread(tid).ok()?.return_value().cast_signed();
        let result = match purpose {
            Purpose::Wait(wait) => thread.end_wait(call, wait, result, self.line.now(), memory),
            Purpose::SocketWait(_) if result != -i64::from(libc::EINTR) => result,
            Purpose::SocketWait(wait) if wait.is_due => -i64::from(wait.error),
            Purpose::SocketWait(wait) => {
                thread.resumed = Some(wait);
                -ERESTARTNOHAND
            }
            Purpose::Timer(Some(remainder)) if result == 0 => {
                remainder.report(memory);
                result
            }
            Purpose::Alarm(seconds) => seconds,
            Purpose::Reading => waits::correct_reading(&call, result, memory, &parameters),
            Purpose::Opening(file) if result >= 0 => {
                thread.open_file = Some(OpenFile::new(file, result as i32));
                result
            }
            Purpose::ReadingFile(file) if result > 0 => {
                let corrected = file.correct(&call, result, &self.past, memory);
                if corrected.is_none() && file == ProcFile::Uptime {
                    self.note_obstacle(pid, UNREAD_UPTIME);
                }
                corrected.unwrap_or(result)
            }
            Purpose::InspectingFile if result == 0 => {
                self.seen_stamp = self.seen_stamp.max(files::correct(&call, &self.past, memory)?);
                return Some(());
            }
            Purpose::Borrowed(injected_call) => {
                self.note_result(pid, injected_call, result);
                return own.before_system_call().write_to_thread(tid).ok();
            }
            _ => result,
        };
        own.with_result(result).write_to_thread(tid).ok()
    }

    fn note_result(&mut self, pid: i32, injected_call: InjectedCall, result: i64) {
        let Some(process) = self.processes.get_mut(&pid) else {
            return;
        };
        process.borrowed -= 1;
        match injected_call {
            InjectedCall::Install(_) if result == -i64::from(libc::EACCES) => {
                process
                    .injected_calls
                    .extend([injected_call, InjectedCall::ForbidNewPrivileges]);
            }
            InjectedCall::Install(_) | InjectedCall::ForbidNewPrivileges if result != 0 => {
                process.injected_calls.clear();
                // The run keeps real time, so the filter is not requested again.
                process.heritage.has_file_filter = true;
                // A positive result is a thread with other filters.
                let error = Errno::from_raw(if result < 0 { -result as i32 } else { libc::ESRCH });
                self.obstacle
                    .get_or_insert(format!("the kernel refuses a seccomp filter: {error}"));
            }
            InjectedCall::Install(Filter::Files) => {
                process.heritage.has_file_filter = true;
                self.seen_stamp = skew_params::read(libc::CLOCK_REALTIME);
            }
            _ => {}
        }
    }
}
