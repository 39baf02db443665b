//! Starts the sandbox, sends commands to it and ends it.
use super::channel::{self, Answer, SandboxCommand};
use super::sandbox::SandboxOwnerId;
use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use splitbrain_core::{Name, Proof};
use splitbrain_host::backend::ProcessExit;
use splitbrain_host::linux::pump::Pump;
use splitbrain_host::linux::threads::{SpawnedThreads, spawn_named};
use splitbrain_host::network::tap::FindingSink;
use splitbrain_host::processes::tree::{pidfd_open, send_signal};
use splitbrain_host::proto::{self, Frame, FromHost};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, PipeReader};
use std::net::Shutdown;
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

/// Maximum time to wait for the answer to a command. All timeouts in the sandbox's init process are shorter than this
/// timeout, so that init can answer in time.
const ANSWER: Duration = Duration::from_secs(60);
/// Maximum time to wait for a normal end of the sandbox. After this time, the control process kills the sandbox.
const END: Duration = Duration::from_secs(5);

/// Where the findings of each tap go.
type Sinks = Arc<Mutex<BTreeMap<Name, FindingSink>>>;

/// A running sandbox. Dropping this value ends all processes of the sandbox and waits for their end.
pub(crate) struct Sandbox {
    socket: UnixStream,
    /// Number of commands that have timed out and still have no answer. The lock admits one command at a time.
    overdue: Mutex<usize>,
    sinks: Sinks,
    endings: Mutex<Option<Receiver<ProcessExit>>>,
    parent: Option<JoinHandle<()>>,
    stage1: OwnedFd,
    ended: Mutex<Receiver<()>>,
}

impl Sandbox {
    /// Starts a sandbox. `program` contains the program to run and its first arguments. The sandbox writes its standard
    /// error to `log`. If the kernel forbids user namespaces, the error explains how to allow them.
    pub fn start(program: &[String], log: File, pump: &Pump) -> Result<Sandbox> {
        let (socket, other) = UnixStream::pair().context("failed to create a socket pair")?;
        socket.set_read_timeout(Some(ANSWER))?;
        let (reports, output) = io::pipe().context("failed to create a pipe")?;
        let Some((path, prefix)) = program.split_first() else {
            bail!("failed to start the sandbox: the command line is empty");
        };
        let mark = SandboxOwnerId::for_current_process()
            .context("failed to read /proc/self")?
            .to_arg();
        let mut command = Command::new(path);
        command.args(prefix).arg(mark);
        command.stdin(OwnedFd::from(other)).stdout(output).stderr(log);
        let FirstProcess { parent, stage1, ended } =
            start_first_process(command).with_context(|| format!("failed to start {path}"))?;
        let (to_endings, endings) = channel();
        let sinks = Sinks::default();
        let own = sinks.clone();
        let watched = Arc::new(reports.try_clone()?);
        let mut reports = BufReader::new(reports);
        pump.watch(watched, move || receive(&mut reports, &own, &to_endings))?;
        let sandbox = Sandbox {
            socket,
            overdue: Mutex::new(0),
            sinks,
            endings: Mutex::new(Some(endings)),
            parent: Some(parent),
            stage1,
            ended: Mutex::new(ended),
        };
        match await_answer(&sandbox.socket, &mut 0) {
            Ok(_) => Ok(sandbox),
            Err(why) => bail!("failed to create the sandbox: {why}"),
        }
    }

    /// Sends a command to the sandbox. Returns evidence that the command took effect.
    pub fn run_command(&self, order: &SandboxCommand, fds: &[RawFd]) -> Result<Vec<Proof>, String> {
        Ok(self.ask(order, fds)?.proofs)
    }

    /// Sends a command to the sandbox, and waits for its answer.
    pub fn ask(&self, order: &SandboxCommand, fds: &[RawFd]) -> Answer {
        let mut overdue = self.overdue.lock().expect("no holder panics");
        channel::send(&self.socket, order, fds).map_err(|e| format!("failed to send a command to the sandbox: {e}"))?;
        await_answer(&self.socket, &mut overdue)
    }

    /// Passes the findings of the tap of `host` to `sink`.
    pub fn set_sink(&self, host: Name, sink: FindingSink) {
        self.sinks.lock().expect("no holder panics").insert(host, sink);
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
        let _ = self.socket.shutdown(Shutdown::Both);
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
        let _ = self.parent.take().map(JoinHandle::join);
    }
}

/// Waits for the answer to the latest command. Discards the `overdue` answers to earlier ones.
fn await_answer(socket: &UnixStream, overdue: &mut usize) -> Answer {
    loop {
        match channel::receive::<Answer>(socket) {
            Ok(Some(_)) if *overdue > 0 => *overdue -= 1,
            Ok(Some((answer, _))) => return answer,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                *overdue += 1;
                return Err(format!("the sandbox did not answer within {ANSWER:?}"));
            }
            Ok(None) | Err(_) => return Err("the sandbox has ended".into()),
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
        SpawnedThreads::leave();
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

/// Passes on the reports that have arrived. Init writes each one whole. Returns `false` at the end of the stream.
fn receive(reports: &mut BufReader<PipeReader>, sinks: &Sinks, endings: &Sender<ProcessExit>) -> bool {
    while let Ok(Some(Frame::Message(report))) = proto::receive(reports) {
        match report {
            // Sending fails only if the sandbox is being shut down.
            FromHost::Exited(exit) => drop(endings.send(exit.into())),
            FromHost::Found(host, finding) => {
                if let Some(sink) = sinks.lock().expect("no holder panics").get(&host) {
                    sink(*finding);
                }
            }
            _ => {}
        }
        if reports.buffer().is_empty() {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_reply_does_not_answer_the_next_command() {
        let (own, sandbox) = UnixStream::pair().unwrap();
        own.set_nonblocking(true).unwrap();
        let mut overdue = 0;
        assert!(await_answer(&own, &mut overdue).is_err());
        for answer in [Answer::Ok(Vec::new().into()), Err("second".into())] {
            channel::send(&sandbox, &answer, &[]).unwrap();
        }
        assert_eq!(await_answer(&own, &mut overdue), Err("second".into()));
    }
}
