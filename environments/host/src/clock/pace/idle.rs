//! Tells whether all threads of a sandbox or a container sleep.
//!
//! The states of the threads are read one after another, so one thread can wake another that was read before. The
//! processor times of all processes are therefore read before and after: a thread that has woken another has run.
//!
//! The processes that are not traced count too (`helpers`).
use super::blocked::socket_timeout;
use super::files;
use super::line::real_now;
use super::tracer::{Purpose, SocketWait, Tracer};
use super::window::Window;
use crate::linux::activity::{ThreadProbe, processor_time};
use crate::linux::tree::read_proc;
use splitbrain_core::Name;

impl Tracer {
    /// Returns a traced thread that does not sleep. A paused container can have the state `D`.
    fn find_running(&mut self) -> Option<i32> {
        let all = self.threads.range(self.last_running..);
        let mut all = all.chain(self.threads.range(..self.last_running));
        let (tid, _) = all.find(|(_, thread)| match thread.probe.as_ref().and_then(ThreadProbe::state) {
            Some(b'R') => true,
            Some(b't') => !thread.is_stopped,
            Some(b'D') => !self.conditions.paused.contains(&thread.host),
            _ => false,
        })?;
        self.last_running = *tid;
        Some(*tid)
    }

    /// Reads the processor times. Returns the sums of the traced and of the other processes.
    fn measure(&mut self) -> (i64, i64) {
        for (pid, process) in &mut self.processes {
            let time = processor_time(*pid);
            process.has_run |= std::mem::replace(&mut process.processor_time, time) != time;
        }
        let traced = self.processes.values().map(|process| process.processor_time);
        let others = self.helpers.processes.iter().map(|pid| processor_time(*pid));
        (traced.sum(), others.sum())
    }

    /// Finds the timeouts of the sockets on which threads have begun to wait.
    fn find_socket_waits(&mut self) {
        let now = self.line.now();
        for (tid, thread) in &mut self.threads {
            let process = self.processes.get(&thread.pid);
            if !process.is_some_and(|process| process.has_run && process.heritage.has_socket_timeouts)
                || matches!(thread.inside, Some((_, Purpose::Wait(_) | Purpose::SocketWait(_))))
            {
                continue;
            }
            let runs = thread.probe.as_ref().and_then(ThreadProbe::run_count);
            if std::mem::replace(&mut thread.runs, runs) == runs {
                continue;
            }
            let found = socket_timeout(thread.pid, *tid).unwrap_or_else(|error| {
                if matches!(error.raw_os_error(), Some(libc::EPERM | libc::ENOSYS)) {
                    self.obstacle = Some(format!("the timeouts of sockets cannot be read: {error}"));
                }
                // A thread that has woken meanwhile can begin its wait in the same run.
                thread.runs = None;
                None
            });
            thread.socket_wait = found.map(|(timeout, error)| SocketWait {
                deadline: now.saturating_add(timeout.as_nanos().try_into().unwrap_or(i64::MAX)),
                error,
                is_due: false,
            });
        }
    }

    /// Returns the processor time of the traced processes if all threads sleep. The error is a thread that does not,
    /// or 0 for the harness and for a thread that has run meanwhile.
    pub(super) fn scan(&mut self) -> Result<i64, i32> {
        let is_running = |tid| self.threads.get(tid)?.probe.as_ref()?.state();
        if is_running(&self.last_running) == Some(b'R') || real_now() < self.moment_end {
            return Err(self.last_running);
        }
        if files::is_ambiguous(self.seen_stamp) {
            return Err(0);
        }
        self.helpers.update(|pid| self.processes.contains_key(&pid));
        let before = self.measure();
        self.find_running().map_or(Ok(()), Err)?;
        self.find_socket_waits();
        if self.helpers.threads.iter().any(ThreadProbe::is_busy) {
            return Err(0);
        }
        let is_idle = self.measure() == before && !self.add_file_filters();
        is_idle.then_some(before.0).ok_or(0)
    }

    /// Says who has the id that [`Tracer::scan`] has returned.
    pub(super) fn describe(&self, tid: i32) -> String {
        let Some(thread) = self.threads.get(&tid) else {
            return "the harness".into();
        };
        let name = |id| read_proc(format!("/proc/{id}/comm")).unwrap_or_default();
        let [own, program] = [tid, thread.pid].map(name);
        match own == program {
            true => format!("{} on {}", program.trim(), thread.host),
            false => format!("the thread {} of {} on {}", own.trim(), program.trim(), thread.host),
        }
    }

    /// Returns the hosts whose processes have run or ended since the last call.
    pub(super) fn take_active_hosts(&mut self) -> Vec<Name> {
        for process in self.processes.values_mut() {
            self.active
                .extend(std::mem::take(&mut process.has_run).then_some(process.host));
        }
        std::mem::take(&mut self.active).into_iter().collect()
    }

    /// Returns when the next wait must end.
    pub(super) fn next_window(&self) -> Window {
        let awake = self.threads.values().filter(|thread| self.has_deadlines(thread));
        let waits = awake.clone().filter_map(|thread| thread.window());
        let with_timers = self.processes.iter().filter(|(_, process)| !process.timers.is_empty());
        let with_timers = with_timers.filter(|(pid, _)| awake.clone().any(|thread| thread.pid == **pid));
        let timers = with_timers.flat_map(|(_, process)| process.timers.values().filter_map(|timer| timer.next));
        Window::of_next_jump(waits.chain(timers.map(Window::at)))
    }
}
