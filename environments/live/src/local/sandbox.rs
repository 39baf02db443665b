//! Runs the two processes of the sandbox: the *init* process and its parent.
//!
//! The harness starts the sandbox as a child process. This process calls [`main`], creates the namespaces and forks.
//! The forked child becomes init, the first process of the new pid namespace. A process with several threads cannot
//! create a user namespace, so [`main`] must be called before other threads start.
//!
//! If the control process dies, the kernel kills the parent of init (`PR_SET_PDEATHSIG`), then init, and then all other
//! processes of the sandbox. The kernel sends no signal if the control process died before the call of `prctl`. The
//! sandbox therefore checks after `prctl` that the control process is still alive.
//!
//! Caveat: the kernel kills the parent of init when the *thread* that started it ends. The control process therefore
//! starts the sandbox from a thread that runs as long as the sandbox.
use super::channel::{self, Answer};
use super::{init, namespaces};
use nix::fcntl::{OFlag, open};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::{ForkResult, dup2_stdin, dup2_stdout, fork, getppid, pipe2, setsid};
use splitbrain_host::linux::child::reap;
use splitbrain_host::processes::tree::{own_pid_namespace, process_start_time};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::process;

/// Identifies the control process that owns a sandbox. This value is passed as the sandbox's last command line
/// argument, so that other processes can read it from `/proc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SandboxOwnerId {
    /// Pid of the control process.
    pub control_pid: i32,
    /// Start time of the control process in clock ticks since boot. It distinguishes the control process from a later
    /// process with the same pid.
    pub start_time: u64,
    /// Inode of the control process's pid namespace. The pid is only valid in this namespace.
    pub pid_namespace: u64,
}

const MARK: &str = "splitbrain-sandbox";

impl SandboxOwnerId {
    /// Returns a value that identifies the calling process as the owner of a sandbox.
    pub fn for_current_process() -> io::Result<SandboxOwnerId> {
        let control = i32::try_from(process::id()).expect("a pid fits");
        Ok(SandboxOwnerId {
            control_pid: control,
            start_time: process_start_time(control)?,
            pid_namespace: own_pid_namespace()?,
        })
    }

    /// Formats this value as a command line argument.
    pub fn to_arg(&self) -> String {
        format!("{MARK}:{}:{}:{}", self.control_pid, self.start_time, self.pid_namespace)
    }

    /// Parses an argument. Returns `None` unless `text` has the format that `to_arg` produces.
    pub fn parse(text: &str) -> Option<SandboxOwnerId> {
        let mut parts = text.strip_prefix(MARK)?.strip_prefix(':')?.split(':');
        let mark = SandboxOwnerId {
            control_pid: parts.next()?.parse().ok()?,
            start_time: parts.next()?.parse().ok()?,
            pid_namespace: parts.next()?.parse().ok()?,
        };
        parts.next().is_none().then_some(mark)
    }
}

/// Runs the sandbox. `args` contains the command line arguments after [`super::LocalConfig::program`]. Standard input
/// is the socket to the control process. This function must be called before the process starts other threads. Returns
/// the exit code.
pub fn main(args: &[String]) -> i32 {
    let (socket, reports) = match take_streams() {
        Ok(streams) => streams,
        Err(error) => {
            eprintln!("this internal command needs a socket of splitbrain as its standard input ({error})");
            return 2;
        }
    };
    match start(args, &socket) {
        Ok(Stage::Parent { init }) => {
            drop((socket, reports));
            reap(init, None).unwrap_or(1)
        }
        Ok(Stage::Init { parent }) => init::run(socket, parent, reports.into()),
        Err(why) => {
            // Sending fails only if the control process has ended.
            let _ = channel::send(&socket, &Answer::Err(why), &[]);
            1
        }
    }
}

enum Stage {
    Parent { init: nix::unistd::Pid },
    Init { parent: OwnedFd },
}

fn start(args: &[String], socket: &OwnedFd) -> Result<Stage, String> {
    let mark = args
        .last()
        .and_then(|arg| SandboxOwnerId::parse(arg))
        .ok_or("the argument that identifies the control process is missing")?;
    // With its own session, the sandbox does not receive an interrupt from the terminal. After an interrupt, the
    // control process needs the sandbox to heal the hosts.
    setsid().map_err(|e| format!("setsid: {e}"))?;
    namespaces::enter()?;
    die_with_parent()?;
    if getppid().as_raw() != mark.control_pid {
        return Err("the control process has already exited".into());
    }
    let (read, write) = pipe2(OFlag::O_CLOEXEC).map_err(|e| format!("pipe: {e}"))?;
    // SAFETY: this process has one thread (see `main`), so the child can continue normally.
    match unsafe { fork() }.map_err(|e| namespaces::explain("fork", e))? {
        ForkResult::Parent { child } => {
            // The pipe must stay open until this process ends, because init exits when the pipe closes.
            std::mem::forget(write);
            Ok(Stage::Parent { init: child })
        }
        ForkResult::Child => {
            drop(write);
            die_with_parent()?;
            namespaces::mount_proc();
            channel::send(socket, &Answer::Ok(Default::default()), &[]).map_err(|e| format!("socket: {e}"))?;
            Ok(Stage::Init { parent: read })
        }
    }
}

fn die_with_parent() -> Result<(), String> {
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(|e| format!("prctl(PR_SET_PDEATHSIG): {e}"))
}

/// Moves standard input, which is the socket, and standard output to descriptors that other processes do not inherit.
fn take_streams() -> io::Result<(OwnedFd, OwnedFd)> {
    // Before Linux 5.11, this call fails, and the processes of the hosts may inherit descriptors of the control
    // process. SAFETY: the system call has no pointer arguments and only sets a flag.
    unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    let reports = io::stdout().as_fd().try_clone_to_owned()?;
    nix::sys::socket::getsockopt(&socket, nix::sys::socket::sockopt::SockType)?;
    let null = open("/dev/null", OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?;
    dup2_stdin(&null)?;
    dup2_stdout(&null)?;
    Ok((socket, reports))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_read_back_and_nothing_else_is() {
        let mark = SandboxOwnerId::for_current_process().unwrap();
        assert_eq!(SandboxOwnerId::parse(&mark.to_arg()), Some(mark.clone()));
        for other in [
            "",
            "splitbrain-sandbox",
            "splitbrain-sandbox:1:2",
            "splitbrain-sandbox:1:2:3:4",
            "x:1:2:3",
        ] {
            assert_eq!(SandboxOwnerId::parse(other), None, "{other}");
        }
        assert_eq!(mark.control_pid, i32::try_from(process::id()).unwrap());
    }
}
