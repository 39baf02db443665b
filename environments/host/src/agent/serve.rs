//! Starts the agent's threads and runs them until the connection to the runner ends.
//!
//! The main thread carries out commands one at a time. The reader thread receives the runner's messages, answers
//! heartbeats, and forwards commands and data to other threads. A third thread heals the host if the agent's watchdog
//! process exits.
//!
//! **Shutdown.** Normally, the host has already been restored when the runner disconnects. The agent then notifies its
//! watchdog and exits. If an error has occurred or a change must still be undone, the agent exits immediately
//! ([`abandon`]). The watchdog then heals the host.
use super::commands::{Request, Worker};
use super::state::{Lock, Owner, RUN, STATE, StateDir};
use super::streams::{MessageSender, Streams, abandon};
use super::watchdog_message::Message;
use super::{FINISH, heal};
use crate::linux::threads::spawn_named;
use crate::network::monotonic_raw_now;
use crate::processes::tree::ProcStat;
use crate::proto::{
    AgentHello, Frame, FromHost, HANDSHAKE_TIMEOUT, RunnerHello, ToHost, UnitSettings, VERSION, receive,
};
use crate::remote::AGENT_SUBCOMMAND;
use crate::stderr_note;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::prctl;
use nix::sys::socket::{MsgFlags, recv};
use nix::sys::stat::Mode;
use nix::unistd::{dup2_stdin, dup2_stdout, geteuid, getppid, setsid};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};

/// Carries out the runner's commands until the connection ends. `lock` is the lock file of the host, or the reason why
/// the file could not be opened. Returns the exit code.
pub(super) fn run(lock: Result<(StateDir, Lock), String>, watchdog: OwnedFd, units: Option<UnitSettings>) -> i32 {
    let (mut input, output) = match take_streams() {
        Ok(streams) => streams,
        Err(error) => {
            stderr_note!("failed to start the agent: {error}");
            return 1;
        }
    };
    let out = MessageSender::new(output);
    let hello = match receive::<ToHost>(&mut input) {
        Ok(Some(Frame::Message(ToHost::Hello(hello)))) => hello,
        Ok(None) => return 0,
        other => {
            stderr_note!("unexpected first message from the control process: {other:?}");
            return 1;
        }
    };
    let admitted = lock.and_then(|(state, lock)| {
        admit(&hello, &state, &lock, &watchdog)?;
        let (worker, greeting) = Worker::start(&hello, units, state, out.clone())?;
        arm(&watchdog, hello.heartbeat_timeout)?;
        Ok((worker, greeting, lock))
    });
    let (worker, greeting, _lock) = match admitted {
        Ok(admitted) => admitted,
        Err(why) => {
            out.send(&FromHost::Refused(why));
            return 1;
        }
    };
    match Agent::start(worker, greeting, input, out, watchdog) {
        Ok(never) => match never {},
        Err(error) => abandon(&format!("failed to start a thread: {error}")),
    }
}

/// Returns new file descriptors for the connection to the runner. Standard output is redirected to standard error, so
/// that printed text does not corrupt the messages to the runner.
fn take_streams() -> io::Result<(File, File)> {
    setsid()?;
    prctl::set_child_subreaper(true)?;
    let copy = |fd: OwnedFd| File::from(fd);
    let input = duplicate(io::stdin())?;
    let output = duplicate(io::stdout())?;
    let null = open("/dev/null", OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?;
    dup2_stdin(&null)?;
    dup2_stdout(io::stderr())?;
    Ok((copy(input), copy(output)))
}

fn duplicate(fd: impl AsFd) -> io::Result<OwnedFd> {
    let copy = fcntl(fd, FcntlArg::F_DUPFD_CLOEXEC(3))?;
    // SAFETY: the descriptor is new and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(copy) })
}

/// Reserves the host for this run. Fails if the host cannot be used, for example because another run has locked it.
fn admit(hello: &RunnerHello, state: &StateDir, lock: &Lock, watchdog: &OwnedFd) -> Result<(), String> {
    if hello.version != VERSION {
        return Err(format!(
            "the agent has protocol version {VERSION}, but the control process has version {control_version}: use the \
             same splitbrain binary on both sides",
            control_version = hello.version
        ));
    }
    if !geteuid().is_root() {
        return Err(
            "the agent has no root rights, but fault injection needs them: log in as root, or allow sudo".into(),
        );
    }
    if !lock
        .try_lock()
        .map_err(|e| format!("failed to lock {dir}: {e}", dir = state.dir().display()))?
    {
        if is_owned_by(lock, &hello.run_id) {
            return Err("this machine is already another host of this run: list each machine once".into());
        }
        return Err(format!(
            "the host is in use by {run}: wait until this run ends, or run `splitbrain heal`",
            run = heal::user(lock)
        ));
    }
    let process = |pid: i32| ProcStat::from_pid(pid).map(|stat| stat.process_identity());
    let own = i32::try_from(std::process::id()).expect("a pid fits in 32 bits");
    let owner = process(own).and_then(|agent| {
        Ok(Owner {
            run_id: hello.run_id.clone(),
            watchdog: process(getppid().as_raw())?,
            agent,
        })
    });
    lock.write_owner(&owner.map_err(|e| format!("failed to read /proc: {e}"))?)?;
    let left = heal::leftovers(state)?;
    if !left.is_empty() && !heal::resume_after_reset(state, hello)? {
        return Err(format!(
            "an earlier run has left changes on this host: {changes}; run `splitbrain heal`",
            changes = left.join(", ")
        ));
    }
    // Splitbrain recognises its processes by `SPLITBRAIN_RUN` and `SPLITBRAIN_STATE`, which child processes inherit.
    unsafe {
        std::env::set_var(RUN, &hello.run_id);
        std::env::set_var(STATE, state.dir());
    }
    // The runner sends no heartbeats before the end of the handshake.
    arm(watchdog, HANDSHAKE_TIMEOUT.into())
}

/// Tells the watchdog process to heal the host as soon as the runner is silent for longer than `timeout`.
fn arm(watchdog: &OwnedFd, timeout: splitbrain_core::Nanos) -> Result<(), String> {
    let armed = Message::HostReserved(timeout.0).send_to(watchdog);
    armed.map_err(|e| format!("failed to send a message to the watchdog: {e}"))
}

/// Returns whether the run `run_id` has locked the host. Waits up to one second for a run id to appear in the lock
/// file, because an agent first takes the lock and then writes its run id.
fn is_owned_by(lock: &Lock, run_id: &str) -> bool {
    for _ in 0..100 {
        match lock.owner() {
            Some(owner) if owner.run_id == run_id => return true,
            Some(owner) if ProcStat::from_pid(owner.agent.pid).is_ok() => return false,
            _ => std::thread::sleep(std::time::Duration::from_millis(10)),
        }
    }
    false
}

/// State of the reader thread.
struct Agent {
    out: MessageSender,
    streams: Arc<Streams>,
    watchdog: Arc<OwnedFd>,
    orders: Sender<Request>,
    wake: Arc<EventFd>,
    busy: Arc<Mutex<()>>,
    /// Flag that is true when all changes to the host are undone.
    clean: Arc<AtomicBool>,
}

/// A type without values. A function that returns `Result<Infallible, E>` can only return an error.
enum Infallible {}

impl Agent {
    fn start(
        mut worker: Worker,
        greeting: AgentHello,
        input: File,
        out: MessageSender,
        watchdog: OwnedFd,
    ) -> io::Result<Infallible> {
        let (orders, asked) = channel();
        let wake = EventFd::from_value_and_flags(0, EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        let agent = Agent {
            out: out.clone(),
            streams: worker.stdio_streams(),
            watchdog: Arc::new(watchdog),
            orders,
            wake: Arc::new(wake),
            busy: Arc::default(),
            clean: worker.host_restored_flag(),
        };
        let wake = Arc::clone(&agent.wake);
        let busy = Arc::clone(&agent.busy);
        let watchdog = Arc::clone(&agent.watchdog);
        spawn_named("watchdog", move || heal_after_watchdog(&watchdog))?;
        out.send(&FromHost::Hello(greeting));
        spawn_named("reader", move || agent.read(input))?;
        let error = worker.execute_requests(&asked, &wake, &busy);
        abandon(&format!("failed to wait for commands: {error}"))
    }

    fn read(self, mut input: File) {
        loop {
            let frame = match receive::<ToHost>(&mut input) {
                Ok(Some(frame)) => frame,
                Ok(None) => self.end(),
                Err(error) => abandon(&format!("failed to read from the control process: {error}")),
            };
            if let Err(error) = Message::Alive.send_to(&self.watchdog) {
                abandon(&format!("failed to send a message to the watchdog: {error}"));
            }
            match frame {
                Frame::Message(message) => self.handle(message),
                Frame::Data(stream, bytes) => {
                    if let Err(why) = self.streams.receive_data(stream, &bytes) {
                        abandon(&format!("invalid data from the control process: {why}"));
                    }
                }
            }
        }
    }

    fn handle(&self, message: ToHost) {
        match message {
            ToHost::Hello(_) => abandon("the control process sent a second handshake message"),
            ToHost::Heartbeat { n } => self.out.send(&FromHost::Heartbeat {
                n,
                raw: monotonic_raw_now(),
            }),
            ToHost::Execute { id, command } => self.pass_on((id, command)),
            ToHost::StreamCredit { stream, bytes } => self.streams.grow_send_window(stream, bytes),
            ToHost::Close { stream } => self.streams.close_stream(stream),
        }
    }

    fn pass_on(&self, request: Request) {
        // `send` cannot fail, because the receiver exists until this process ends.
        let _ = self.orders.send(request);
        let _ = self.wake.write(1);
    }

    fn end(&self) -> ! {
        // While this thread holds the lock `busy`, no command can start.
        let Ok(_idle) = self.busy.try_lock() else {
            abandon("the control process disconnected during a command")
        };
        if !self.clean.load(Ordering::SeqCst) {
            abandon("the control process disconnected before the host was healed");
        }
        let _ = Message::Done.send_to(&self.watchdog);
        // SAFETY: `_exit` skips exit handlers, but this process has no exit handlers.
        unsafe { libc::_exit(0) }
    }
}

/// Waits until the watchdog has ended, and then heals the host. `exec` replaces the agent with a command that heals the
/// host. `exec` keeps the agent's pid, so the command can find the agent's child processes.
fn heal_after_watchdog(watchdog: &OwnedFd) {
    // `recv` returns only when the watchdog ends, because the watchdog never sends a message on this socket.
    while recv(watchdog.as_raw_fd(), &mut [0], MsgFlags::empty()) == Err(Errno::EINTR) {}
    let error = Command::new("/proc/self/exe").args([AGENT_SUBCOMMAND, FINISH]).exec();
    abandon(&format!(
        "the watchdog has ended, and the agent failed to start healing: {error}"
    ))
}
