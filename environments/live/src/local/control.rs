//! Starts the sandbox, sends commands to it and ends it.
use super::channel::{self, Report, SandboxCommand};
use super::sandbox::SandboxOwnerId;
use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use nix::sys::socket::{AddressFamily, Shutdown, SockFlag, SockType, shutdown, socketpair};
use splitbrain_core::Proof;
use splitbrain_host::backend::ProcessExit;
use splitbrain_host::linux::threads::spawn_named;
use splitbrain_host::processes::tree::{pidfd_open, send_signal};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Maximum time to wait for the answer to a command. All timeouts in the sandbox's init process are shorter than this
/// timeout, so that init can answer in time.
const ANSWER: Duration = Duration::from_secs(60);
/// Maximum time to wait for a normal end of the sandbox. After this time, the control process kills the sandbox.
const END: Duration = Duration::from_secs(5);

/// A running sandbox. Dropping this value ends all processes of the sandbox and waits for their end.
pub(crate) struct Sandbox {
    socket: OwnedFd,
    replies: Mutex<Replies>,
    endings: Mutex<Option<Receiver<ProcessExit>>>,
    receiver: Option<JoinHandle<()>>,
    parent: Option<JoinHandle<()>>,
    stage1: OwnedFd,
    ended: Mutex<Receiver<()>>,
}

impl Sandbox {
    /// Starts a sandbox. `program` contains the program to run and its first arguments. The sandbox writes its standard
    /// error to `log`. If the kernel forbids user namespaces, the error explains how to allow them.
    pub fn start(program: &[String], log: File) -> Result<Sandbox> {
        let (own, other) = socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)
            .context("failed to create a socket pair")?;
        let Some((path, prefix)) = program.split_first() else {
            bail!("failed to start the sandbox: the command line is empty");
        };
        let mark = SandboxOwnerId::for_current_process()
            .context("failed to read /proc/self")?
            .to_arg();
        let mut command = Command::new(path);
        command.args(prefix).arg(mark);
        command.stdin(other).stdout(Stdio::null()).stderr(log);
        let FirstProcess { parent, stage1, ended } =
            start_first_process(command).with_context(|| format!("failed to start {path}"))?;
        let (to_replies, replies) = channel();
        let (to_endings, endings) = channel();
        let socket = own.try_clone().context("failed to copy a descriptor")?;
        let receiver = spawn_named("reports", move || receive(&socket, &to_replies, &to_endings))?;
        let sandbox = Sandbox {
            socket: own,
            replies: Mutex::new(Replies {
                receiver: replies,
                overdue: 0,
            }),
            endings: Mutex::new(Some(endings)),
            receiver: Some(receiver),
            parent: Some(parent),
            stage1,
            ended: Mutex::new(ended),
        };
        match sandbox.answer() {
            Ok(Report::SandboxReady) => Ok(sandbox),
            Ok(Report::Failed(why)) | Err(why) => bail!("failed to create the sandbox: {why}"),
            Ok(other) => bail!("failed to create the sandbox: unexpected answer {other:?}"),
        }
    }

    /// Sends a command to the sandbox. Returns evidence that the command took effect.
    pub fn run_command(&self, order: &SandboxCommand, fds: &[RawFd]) -> Result<Vec<Proof>, String> {
        match self.send_and_await_reply(order, fds)? {
            Report::Done(proofs) => Ok(proofs),
            Report::Failed(why) => Err(why),
            other => Err(format!("unexpected answer of the sandbox: {other:?}")),
        }
    }

    /// Sends a command to the sandbox, and waits for the sandbox's answer.
    pub fn send_and_await_reply(&self, order: &SandboxCommand, fds: &[RawFd]) -> Result<Report, String> {
        // An answer does not name its command, so only one command may be sent at a time.
        let mut replies = self.replies.lock().expect("no holder panics");
        channel::send(&self.socket, order, fds).map_err(|e| format!("failed to send a command to the sandbox: {e}"))?;
        replies.next(ANSWER)
    }

    fn answer(&self) -> Result<Report, String> {
        self.replies.lock().expect("no holder panics").next(ANSWER)
    }

    /// Returns a channel that reports unexpected process exits. The channel closes when the sandbox ends. This method
    /// may be called only once.
    pub fn take_exit_receiver(&self) -> Receiver<ProcessExit> {
        self.endings
            .lock()
            .expect("no holder panics")
            .take()
            .expect("taken once")
    }

    /// Ends all processes of the sandbox and waits for their end. Other threads that wait for an answer get an error.
    pub fn shut_down(&self) {
        // Init exits when its socket closes.
        let _ = shutdown(self.socket.as_raw_fd(), Shutdown::Both);
        let ended = self.ended.lock().expect("no holder panics");
        if ended.recv_timeout(END) == Err(RecvTimeoutError::Timeout) {
            let _ = send_signal(&self.stage1, Signal::SIGKILL);
            let _ = ended.recv_timeout(END);
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.shut_down();
        for thread in [self.parent.take(), self.receiver.take()].into_iter().flatten() {
            let _ = thread.join();
        }
    }
}

/// Replies from the sandbox, which arrive in the order of the commands.
struct Replies {
    receiver: Receiver<Report>,
    /// Number of commands that have timed out and still have no reply.
    overdue: usize,
}

impl Replies {
    /// Waits for the reply to the latest command. Discards late replies to earlier commands.
    fn next(&mut self, timeout: Duration) -> Result<Report, String> {
        loop {
            match self.receiver.recv_timeout(timeout) {
                Ok(_) if self.overdue > 0 => self.overdue -= 1,
                Ok(report) => return Ok(report),
                Err(RecvTimeoutError::Disconnected) => return Err("the sandbox has ended".into()),
                Err(RecvTimeoutError::Timeout) => {
                    self.overdue += 1;
                    return Err(format!("the sandbox did not answer within {timeout:?}"));
                }
            }
        }
    }
}

struct FirstProcess {
    /// The thread that has started the process, and waits for it.
    parent: JoinHandle<()>,
    /// A pidfd of the process.
    stage1: OwnedFd,
    /// Disconnects when the process has exited.
    ended: Receiver<()>,
}

/// Starts the first process of the sandbox from a new thread. The thread stays alive until the process exits. If the
/// thread ended earlier, the kernel would kill the process (`PR_SET_PDEATHSIG`).
fn start_first_process(mut command: Command) -> io::Result<FirstProcess> {
    let (started, start) = channel();
    let (end, ended) = channel::<()>();
    let parent = spawn_named("parent", move || {
        let spawned = command.spawn();
        // `command` owns copies of the sandbox's descriptors, which must be closed.
        drop(command);
        match spawned {
            Ok(mut child) => {
                let _ = started.send(pidfd_open(child.id()));
                let _ = child.wait();
            }
            Err(error) => {
                let _ = started.send(Err(error));
            }
        }
        drop(end);
    })?;
    let stage1 = start.recv().map_err(io::Error::other)??;
    Ok(FirstProcess { parent, stage1, ended })
}

fn receive(socket: &OwnedFd, replies: &Sender<Report>, endings: &Sender<ProcessExit>) {
    while let Ok(Some((report, _))) = channel::receive::<Report>(socket) {
        // Sending fails only if the sandbox is being shut down.
        match report {
            Report::Exited(exit) => drop(endings.send(ProcessExit {
                is_host_lost: false,
                host: exit.host,
                process: exit.process,
                incarnation: exit.incarnation,
                exit_reason: exit.exit_reason,
                is_success: exit.is_success,
            })),
            answer => drop(replies.send(answer)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_reply_does_not_answer_the_next_command() {
        let (sender, receiver) = channel();
        let mut replies = Replies { receiver, overdue: 0 };
        assert!(replies.next(Duration::ZERO).is_err());
        sender.send(Report::Done(Vec::new())).unwrap();
        sender.send(Report::Failed("second".into())).unwrap();
        assert!(matches!(replies.next(ANSWER), Ok(Report::Failed(_))));
    }
}
