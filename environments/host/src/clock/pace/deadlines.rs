//! Ends the waits that a jump has made due. The kernel counts real time, so it would end them late.
use super::line::real_now;
use super::tracer::{InjectedCall, Purpose, Thread, Tracer};
use super::window::Window;
use crate::linux::ptrace::interrupt;
use splitbrain_core::Name;
use std::collections::BTreeMap;

/// Nanoseconds after which the pacer asks again whether a running thread has left its wait.
const RETRY: i64 = 1_000_000;

impl Thread {
    /// Returns when the wait of the thread should end, unless the pacer has ended it.
    pub fn window(&self) -> Option<Window> {
        match (&self.inside, self.socket_wait) {
            (Some((_, Purpose::Wait(wait))), _) => (!wait.is_due).then_some(wait.window),
            (&Some((_, Purpose::SocketWait(wait))), _) | (None, Some(wait)) => {
                (!wait.is_due).then_some(Window::at(wait.deadline))
            }
            _ => None,
        }
    }
}

/// Lets a thread of the process enter a call, so that the pacer can borrow it.
fn interrupt_lender(threads: &BTreeMap<i32, Thread>, pid: i32) {
    let own = threads
        .iter()
        .filter(|(_, thread)| thread.pid == pid && !thread.is_stopped);
    // The kernel gives a signal to the main thread, unless this one is borrowed.
    if let Some((tid, _)) = own.min_by_key(|(tid, thread)| (**tid == pid, thread.socket_wait.is_some())) {
        interrupt(*tid);
    }
}

impl Tracer {
    /// Begins to give the filter for files to the processes that lack it. Returns `false` if there is none.
    pub(super) fn add_file_filters(&mut self) -> bool {
        let mut has_begun = false;
        for (pid, process) in &mut self.processes {
            if process.request_file_filter() {
                interrupt_lender(&self.threads, *pid);
                has_begun = true;
            }
        }
        has_begun
    }

    /// Returns `false` for a thread that is paused.
    pub(super) fn has_deadlines(&self, thread: &Thread) -> bool {
        !thread.is_stopped && !self.conditions.paused.contains(&thread.host)
    }

    /// Lets the threads of `host` begin their waits for a time of a clock again, because this clock has changed.
    pub(super) fn repeat_absolute_waits(&self, host: Name) {
        for (tid, thread) in &self.threads {
            if let Some((regs, Purpose::Wait(_))) = &thread.inside
                && thread.host == host
                && !regs.system_call().is_relative()
            {
                interrupt(*tid);
            }
        }
    }

    /// Ends the waits and the timers that are due. Returns the time of the hosts at which the next one is.
    pub(super) fn wake_due(&mut self) -> i64 {
        let now = self.line.now();
        let mut next = self.wake_timers(now);
        for (tid, thread) in self.threads.iter_mut().filter(|(_, thread)| !thread.is_stopped) {
            let Some(Window { due, .. }) = thread.window() else {
                continue;
            };
            if due <= now && !thread.confirm_wait(*tid, now) {
                next = next.min(now + RETRY);
                continue;
            }
            let is_due = match (&mut thread.inside, &mut thread.socket_wait) {
                (Some((_, Purpose::Wait(wait))), _) if wait.lead != self.line.lead => &mut wait.is_due,
                (Some((_, Purpose::SocketWait(wait))), _) => &mut wait.is_due,
                // The thread may have begun another call since it was seen.
                (None, Some(wait))
                    if due > now || thread.probe.as_ref().and_then(|probe| probe.run_count()) == thread.runs =>
                {
                    &mut wait.is_due
                }
                (None, stale) => {
                    *stale = None;
                    continue;
                }
                _ => continue,
            };
            *is_due = due <= now;
            match *is_due {
                true => interrupt(*tid),
                false => next = next.min(due),
            }
        }
        next
    }

    /// Lets the timers expire that are due. For one that sends a signal, a thread of its process must set it again.
    fn wake_timers(&mut self, now: i64) -> i64 {
        let mut next = i64::MAX;
        for (pid, process) in self
            .processes
            .iter_mut()
            .filter(|(_, process)| !process.timers.is_empty())
        {
            let real = real_now();
            let calls = &mut process.injected_calls;
            let waiting = calls.len();
            process.timers.retain(|key, timer| {
                let is_set = timer.catch_up(real);
                match timer.overdue_at(self.line) {
                    Some(due) if due > now => next = next.min(due),
                    Some(_) if timer.has_descriptor() => {
                        return timer.expire_descriptor(*pid, self.line).unwrap_or_else(|error| {
                            self.obstacle = Some(format!("a timerfd cannot follow a jump: {error}"));
                            false
                        });
                    }
                    Some(_) if calls.contains(&InjectedCall::Repeat(*key)) => {}
                    Some(_) => calls.push(InjectedCall::Repeat(*key)),
                    None => {}
                }
                is_set
            });
            if calls.len() > waiting {
                interrupt_lender(&self.threads, *pid);
            }
        }
        next
    }
}
