//! Kills and pauses the program of a container, from another container in the same pid namespace.
//!
//! **Problem.** The program is usually pid 1, and the kernel ignores SIGKILL and SIGSTOP for it if they come from its
//! own namespace (`pid_namespaces(7)`).
//!
//! **Mechanism.** `ptrace(2)` has no such rule. A thread traces all threads of the program. `PTRACE_INTERRUPT` stops
//! them. When the tracing thread ends, the kernel continues them, or sends them SIGKILL if they have the option
//! `PTRACE_O_EXITKILL`. A pause therefore ends with the tracer, whatever ends the tracer.
//!
//! **Protocol.** Each line of the standard input is an [`Order`] and the id of a container, as a JSON array. It gets
//! one line with an [`Answer`]. Empty lines show that the control process is alive.
//!
//! Caveats: processes that the runtime starts later, such as probes, are not paused. A program that is already traced
//! cannot be reached.
use super::tree::{self, ProcStat};
use crate::linux::ptrace::{self, thread_state, threads_of};
use crate::linux::threads::spawn_named;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Argument of the internal command `agent` that starts the tracer.
pub const WORD: &str = "trace";
const MAX_WAIT: Duration = Duration::from_secs(10);

/// What the tracer does with the processes of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Order {
    /// Checks that the processes can be traced.
    Find,
    /// Stops the processes.
    Pause,
    /// Checks that the processes are stopped.
    Verify,
    /// Continues the processes.
    Resume,
    /// Kills the processes. The tracer can end with them before it answers.
    Kill,
}

/// What the tracer has observed, or why it has failed.
pub type Answer = Result<String, String>;

/// Carries out orders until the standard input ends, or is silent for `seconds`. Returns the exit code.
pub fn serve(seconds: &str) -> i32 {
    let (sender, lines) = channel();
    let read = move || {
        drop(
            io::stdin()
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line)),
        )
    };
    let (Ok(seconds), Ok(_)) = (seconds.parse(), spawn_named("orders", read)) else {
        return 1;
    };
    let mut pause = None;
    while let Ok(line) = lines.recv_timeout(Duration::from_secs(seconds)) {
        if let Ok((order, container)) = serde_json::from_str::<(Order, String)>(&line) {
            let answer = execute(order, &mut pause, move || threads_of_container(&container));
            let _ = writeln!(io::stdout(), "{}", serde_json::json!(answer));
        }
    }
    0
}

/// `find` returns the threads of the program.
fn execute(order: Order, pause: &mut Option<Trace>, find: impl Fn() -> Vec<i32> + Send + 'static) -> Answer {
    let threads = find();
    if threads.is_empty() {
        *pause = None;
        return Err("no process of the container is visible: the runtime must support targetContainerName".into());
    }
    match order {
        Order::Find if pause.is_none() => Trace::start(find, Seize::Watch)?.end(false),
        Order::Find => {}
        Order::Pause if pause.is_none() => *pause = Some(Trace::start(find, Seize::Stop)?),
        Order::Pause | Order::Verify => {
            let held = pause.as_ref().map_or(&threads, |pause| &pause.threads);
            if let Some(thread) = held.iter().find(|thread| is_moving(**thread)) {
                return Err(format!("the thread {thread} of the container is not stopped"));
            }
        }
        Order::Resume => {
            pause.take().into_iter().for_each(|pause| pause.end(false));
            if let Some(thread) = threads.iter().find(|thread| thread_state(**thread) == Some('t')) {
                return Err(format!("the thread {thread} of the container is still stopped"));
            }
        }
        Order::Kill => pause
            .take()
            .map_or_else(|| Trace::start(find, Seize::Kill), Ok)?
            .end(true),
    }
    let state = match order {
        Order::Find | Order::Resume => "run",
        Order::Pause | Order::Verify => "are stopped",
        Order::Kill => "got SIGKILL",
    };
    Ok(format!("the threads of the container {state}"))
}

/// Returns the threads of the processes whose cgroup has the id `container` in its name, except those of probes.
fn threads_of_container(container: &str) -> Vec<i32> {
    let mut own = tree::all_processes().unwrap_or_default();
    let cgroup = |stat: &ProcStat| tree::read_proc(format!("/proc/{}/cgroup", stat.pid)).unwrap_or_default();
    own.retain(|stat| !container.is_empty() && cgroup(stat).contains(container));
    own.sort_by_key(|stat| (stat.start_time, stat.pid));
    // The runtime starts processes from outside the namespace. The oldest one is the program.
    let mut probes: BTreeSet<_> = own
        .iter()
        .filter(|stat| stat.parent == 0)
        .skip(1)
        .map(|stat| stat.pid)
        .collect();
    probes.extend(
        tree::descendants(&own, &probes, &BTreeSet::new())
            .iter()
            .map(|stat| stat.pid),
    );
    let program = own.iter().filter(|stat| !probes.contains(&stat.pid));
    program.flat_map(|stat| living_threads(stat.pid)).collect()
}

fn living_threads(pid: i32) -> Vec<i32> {
    threads_of(pid)
        .filter(|thread| thread_state(*thread).is_some())
        .collect()
}

/// An interrupted thread in the state D stops before it leaves the kernel. This also covers the caller of `vfork(2)`.
fn is_moving(thread: i32) -> bool {
    matches!(thread_state(thread), Some('R' | 'S'))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Seize {
    Watch,
    Stop,
    Kill,
}

/// A thread that traces the threads of a program. It never waits for them, so they keep their pending signals.
struct Trace {
    threads: Vec<i32>,
    /// Tells the tracing thread to end, and whether to kill the program.
    ending: Sender<bool>,
    tracer: JoinHandle<i32>,
}

impl Trace {
    fn start(find: impl Fn() -> Vec<i32> + Send + 'static, how: Seize) -> Result<Trace, String> {
        let (report, seized) = channel();
        let (ending, end) = channel();
        let tracer = std::thread::Builder::new().spawn(move || {
            let threads = seize(find, how);
            let _ = report.send(threads.clone());
            if end.recv() == Ok(true) {
                for thread in threads.unwrap_or_default() {
                    let _ = ptrace::request(libc::PTRACE_SETOPTIONS, thread, libc::PTRACE_O_EXITKILL);
                }
            }
            nix::unistd::gettid().as_raw()
        });
        let tracer = tracer.map_err(|error| format!("failed to start a thread: {error}"))?;
        let threads = seized.recv().map_err(|error| error.to_string())??;
        Ok(Trace {
            threads,
            ending,
            tracer,
        })
    }

    fn end(self, kills: bool) {
        let _ = self.ending.send(kills);
        // The kernel releases the traced threads after the join has returned.
        let tracer = self.tracer.join();
        let deadline = Instant::now() + MAX_WAIT;
        let exists = |tracer| std::path::Path::new(&format!("/proc/self/task/{tracer}")).exists();
        while tracer.as_ref().is_ok_and(exists) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Traces all threads. A pause repeats this until they have stopped, because a thread can start another one.
fn seize(find: impl Fn() -> Vec<i32>, how: Seize) -> Result<Vec<i32>, String> {
    let mut seized = BTreeSet::new();
    let deadline = Instant::now() + MAX_WAIT;
    let options = if how == Seize::Kill { libc::PTRACE_O_EXITKILL } else { 0 };
    loop {
        let had_stopped = !seized.iter().any(|thread| is_moving(*thread));
        let new: Vec<_> = find().into_iter().filter(|thread| !seized.contains(thread)).collect();
        for thread in &new {
            ptrace::seize(*thread, options).map_err(|why| format!("{why}; the node must allow SYS_PTRACE"))?;
            if how == Seize::Stop {
                ptrace::interrupt(*thread);
            }
        }
        seized.extend(&new);
        if how != Seize::Stop || (had_stopped && new.is_empty()) {
            return Ok(seized.into_iter().collect());
        }
        if Instant::now() >= deadline {
            return Err(format!("the threads of the container did not stop within {MAX_WAIT:?}"));
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Child, Command, Stdio};

    fn cat() -> (Child, impl Fn() -> Vec<i32> + Copy + Send + 'static) {
        let mut child = Command::new("cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let pid = child.id().cast_signed();
        // After this exchange, the process sleeps or runs, and loads no more files.
        child.stdin.as_ref().unwrap().write_all(b"x").unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        (child, move || living_threads(pid))
    }

    #[test]
    fn a_paused_process_continues_after_the_pause() {
        let (mut child, find) = cat();
        let mut pause = None;
        assert!(
            execute(Order::Verify, &mut pause, find)
                .unwrap_err()
                .contains("not stopped")
        );
        execute(Order::Pause, &mut pause, find).unwrap();
        assert_eq!(thread_state(find()[0]), Some('t'));
        execute(Order::Verify, &mut pause, find).unwrap();
        execute(Order::Resume, &mut pause, find).unwrap();
        assert!(child.wait().unwrap().success());
    }

    #[test]
    fn a_kill_is_sigkill_also_during_a_pause() {
        for first in [Order::Find, Order::Pause] {
            let (mut child, find) = cat();
            let mut pause = None;
            execute(first, &mut pause, find).unwrap();
            execute(Order::Kill, &mut pause, find).unwrap();
            assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
        }
    }
}
