//! Starts an agent for a test case. The test sends messages to the agent, as the runner does in a real run.
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use splitbrain_core::FaultBypass;
use splitbrain_core::Nanos;
use splitbrain_host::proto::{
    AgentCommand, AgentHello, Frame, FromHost, Reply, RunnerHello, STREAM_WINDOW_BYTES, SpawnRequest, SpawnStdio,
    ToHost, VERSION, receive, send, send_data,
};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// Maximum wait for an expected event.
pub const LONG: Duration = Duration::from_secs(30);

pub struct Place {
    pub dir: tempfile::TempDir,
}

impl Place {
    pub fn new() -> Place {
        Place {
            dir: tempfile::tempdir().expect("a temporary directory"),
        }
    }

    pub fn state(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    pub fn command(&self, word: &str) -> Command {
        let mut command = Command::new(std::env::current_exe().expect("the path of this program"));
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join("log"));
        command.args(["agent", word]).env("SPLITBRAIN_STATE", self.state());
        command.stderr(log.expect("a log"));
        command
    }

    /// Runs `splitbrain agent heal` or `splitbrain agent check`. Returns whether the command succeeded, and its output.
    pub fn ask(&self, word: &str) -> (bool, serde_json::Value) {
        let output = self.command(word).output().expect("run the agent");
        let value = serde_json::from_slice(&output.stdout);
        (
            output.status.success(),
            value.unwrap_or_else(|e| panic!("invalid output of `{word}`: {output:?}: {e}")),
        )
    }

    pub fn left(&self) -> Vec<String> {
        let (_, said) = self.ask("check");
        serde_json::from_value(said["left"].clone()).expect("a list")
    }
}

pub struct Agent {
    pub watchdog: Child,
    pub pids: Pids,
    stream: Option<UnixStream>,
    frames: Receiver<Frame<FromHost>>,
    /// Received messages that the test case has not read yet. Output of processes is stored in `data`, not in `seen`.
    pub seen: Vec<FromHost>,
    /// Output received so far, by stream number.
    pub data: BTreeMap<u32, Vec<u8>>,
    next: u64,
    streams: u32,
}

#[derive(Clone, Copy, Debug)]
pub struct Pids {
    pub watchdog: i32,
    pub agent: i32,
}

pub fn hello() -> RunnerHello {
    RunnerHello {
        version: VERSION,
        run_id: "test".into(),
        host: "n1".parse().unwrap(),
        heartbeat_timeout: Nanos::secs(60),
        seed: 7,
        fault_bypass: None,
        isolation: Default::default(),
        write_back: Default::default(),
    }
}

impl Agent {
    pub fn new(place: &Place) -> Agent {
        Agent::greeted(place, &hello()).0
    }

    pub fn sabotaged(place: &Place, sabotage: FaultBypass) -> Agent {
        let sabotage = Some(sabotage);
        Agent::greeted(
            place,
            &RunnerHello {
                fault_bypass: sabotage,
                ..hello()
            },
        )
        .0
    }

    pub fn greeted(place: &Place, hello: &RunnerHello) -> (Agent, AgentHello) {
        Agent::bare(place).greeted_as(hello)
    }

    pub fn greeted_as(mut self, hello: &RunnerHello) -> (Agent, AgentHello) {
        match self.greet(hello) {
            FromHost::Hello(greeting) => {
                self.pids.agent = *children(self.pids.watchdog).first().expect("the watchdog has a child");
                (self, greeting)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Starts an agent that must reject the handshake, and returns the error.
    pub fn refused(place: &Place, hello: &RunnerHello) -> String {
        let mut agent = Agent::bare(place);
        match agent.greet(hello) {
            FromHost::Refused(why) => {
                assert!(!agent.watchdog.wait().unwrap().success());
                why
            }
            other => panic!("not refused: {other:?}"),
        }
    }

    pub fn bare(place: &Place) -> Agent {
        Agent::by(place.command("serve"))
    }

    pub fn by(mut command: Command) -> Agent {
        let (own, other) = UnixStream::pair().unwrap();
        let fds = [other.try_clone().unwrap(), other].map(OwnedFd::from);
        let [stdin, stdout] = fds.map(Stdio::from);
        let watchdog = command.stdin(stdin).stdout(stdout).spawn().expect("start the agent");
        drop(command);
        let (to, frames) = channel();
        let mut reader = own.try_clone().unwrap();
        std::thread::spawn(move || {
            while let Ok(Some(frame)) = receive::<FromHost>(&mut reader) {
                if to.send(frame).is_err() {
                    break;
                }
            }
        });
        Agent {
            pids: Pids {
                watchdog: watchdog.id().cast_signed(),
                agent: 0,
            },
            watchdog,
            stream: Some(own),
            frames,
            seen: Vec::new(),
            data: BTreeMap::new(),
            next: 0,
            streams: 0,
        }
    }

    pub fn greet(&mut self, hello: &RunnerHello) -> FromHost {
        self.say(&ToHost::Hello(hello.clone()));
        self.until("a greeting", |message| {
            matches!(message, FromHost::Hello(_) | FromHost::Refused(_)).then(|| message.clone())
        })
    }

    pub fn say(&mut self, message: &ToHost) {
        send(self.stream.as_mut().expect("the connection is open"), message).expect("the agent is running");
    }

    pub fn write(&mut self, stream: u32, bytes: &[u8]) {
        self.try_write(stream, bytes).expect("the agent is running");
    }

    /// Sends data to an agent that may have ended.
    pub fn try_write(&mut self, stream: u32, bytes: &[u8]) -> std::io::Result<()> {
        let mut parts = bytes.chunks(64 * 1024);
        parts.try_for_each(|part| send_data(self.stream.as_mut().expect("the connection is open"), stream, part))
    }

    /// Receives the next message. Returns `None` at the end of the connection. For output of a process, the returned
    /// message is a heartbeat with `n: 0`, and the output is stored in `data`.
    fn next(&mut self, what: &str) -> Option<FromHost> {
        match self.frames.recv_timeout(LONG) {
            Ok(Frame::Data(stream, bytes)) => {
                self.data.entry(stream).or_default().extend(bytes);
                Some(FromHost::Heartbeat { n: 0, raw: Nanos::ZERO })
            }
            Ok(Frame::Message(message)) => Some(message),
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => None,
            Err(_) => panic!("timed out waiting for {what}; other messages: {:?}", self.seen),
        }
    }

    /// Waits until `wanted` returns a value for a received message. All other messages are stored in `seen`.
    pub fn until<T>(&mut self, what: &str, mut wanted: impl FnMut(&FromHost) -> Option<T>) -> T {
        if let Some(at) = self.seen.iter().position(|message| wanted(message).is_some()) {
            return wanted(&self.seen.remove(at)).expect("`wanted` has just accepted this message");
        }
        loop {
            let Some(message) = self.next(what) else {
                panic!("the agent ended before {what}; other messages: {:?}", self.seen)
            };
            match wanted(&message) {
                Some(found) => return found,
                None if matches!(message, FromHost::Heartbeat { n: 0, .. }) => {}
                None => self.seen.push(message),
            }
        }
    }

    /// Waits until at least `bytes` bytes of a stream have arrived, and returns them.
    pub fn until_said(&mut self, stream: u32, bytes: usize) -> Vec<u8> {
        while self.data.get(&stream).map_or(0, Vec::len) < bytes {
            match self.next(&format!("{bytes} bytes of stream {stream}")) {
                Some(FromHost::Heartbeat { n: 0, .. }) => {}
                Some(message) => self.seen.push(message),
                None => panic!("the agent ended before {bytes} bytes of {stream}"),
            }
        }
        self.data[&stream].clone()
    }

    /// Returns the next line of a stream, and removes the line from `data`.
    pub fn line(&mut self, stream: u32) -> String {
        for length in 1.. {
            let said = self.until_said(stream, length);
            if let Some(end) = said.iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8(said[..end].to_vec()).unwrap();
                self.data.insert(stream, said[end + 1..].to_vec());
                return line;
            }
        }
        unreachable!("the range has no end")
    }

    pub fn order(&mut self, command: impl Into<AgentCommand>) -> Result<Reply, String> {
        let command = command.into();
        self.next += 1;
        let wanted = self.next;
        let what = format!("{command:?}");
        self.say(&ToHost::Execute { id: wanted, command });
        self.until(&what, |message| match message {
            FromHost::Done { id, result } => (*id == wanted).then(|| result.clone()),
            _ => None,
        })
    }

    /// Sends a command that must succeed. Returns the agent's proof that the command took effect.
    pub fn done(&mut self, command: impl Into<AgentCommand>) -> String {
        let command = command.into();
        let what = format!("{command:?}");
        let reply = self.order(command).unwrap_or_else(|why| panic!("{what}: {why}"));
        assert!(reply.proofs.iter().all(|proof| proof.host_or_link == "n1"), "{reply:?}");
        reply
            .proofs
            .into_iter()
            .map(|proof| proof.observed)
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub fn spawn_order(&mut self, argv: &[&str], stdio: SpawnStdio, dir: PathBuf) -> SpawnRequest {
        self.streams += 3;
        SpawnRequest {
            process: "toy".into(),
            incarnation: 1,
            argv: argv.iter().map(|arg| (*arg).to_string()).collect(),
            env: Vec::new(),
            dir,
            use_fault_disk: false,
            stdio,
            stream: self.streams,
        }
    }

    /// Starts a process that uses the candidate protocol. Returns the process's pid and the stream number of its
    /// standard input.
    pub fn start(&mut self, place: &Place, argv: &[&str]) -> (i32, u32) {
        let spawn = self.spawn_order(argv, SpawnStdio::Protocol, place.state().join("hosts/n1"));
        let stream = spawn.stream;
        let saw = self.done(AgentCommand::Spawn(spawn));
        let pid = saw
            .strip_prefix("toy (pid ")
            .and_then(|rest| rest.strip_suffix(") started"));
        (
            pid.and_then(|pid| pid.parse().ok()).unwrap_or_else(|| panic!("{saw}")),
            stream,
        )
    }

    /// Starts a shell script that first prints `pids` process ids, one per line. Returns the process ids.
    pub fn script(&mut self, place: &Place, script: &str, pids: usize) -> Vec<i32> {
        let (_, stream) = self.start(place, &["sh", "-c", script]);
        (0..pids)
            .map(|_| self.line(stream + 1).parse().expect("a pid"))
            .collect()
    }

    /// Sends `rounds` heartbeats, and waits for the answer to each heartbeat.
    pub fn rounds(&mut self, rounds: u64) {
        for n in 1..=rounds {
            self.say(&ToHost::Heartbeat { n });
            self.until("a beat", |message| {
                matches!(message, FromHost::Heartbeat { n: came, .. } if *came == n).then_some(())
            });
        }
    }

    pub fn credit(&mut self, stream: u32, bytes: u32) {
        self.say(&ToHost::StreamCredit { stream, bytes });
    }

    /// Closes the connection to the agent, like a runner that exits.
    pub fn hang_up(&mut self) {
        let stream = self.stream.take().expect("the connection is open");
        stream.shutdown(std::net::Shutdown::Both).ok();
    }

    /// Waits until the watchdog and the agent have ended. Returns `true` if the exit code was 0.
    pub fn ended(&mut self) -> bool {
        let agent = pidfd(self.pids.agent);
        let watchdog = pidfd(self.pids.watchdog);
        for fd in [agent, watchdog].into_iter().flatten() {
            wait_end(&fd);
        }
        self.watchdog.wait().unwrap().success()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // After a failed test case, the agent may still run and could affect other test cases.
        if let Some(stream) = self.stream.take() {
            stream.shutdown(std::net::Shutdown::Both).ok();
        }
        for pid in [self.pids.watchdog, self.pids.agent].into_iter().filter(|pid| *pid > 0) {
            if state(pid) == Some('T') {
                let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGCONT);
            }
        }
        let _ = self.watchdog.wait();
    }
}

pub fn pidfd(pid: i32) -> Option<OwnedFd> {
    // SAFETY: the system call has no pointer arguments.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, libc::c_long::from(pid), 0) };
    // SAFETY: the descriptor is new and has no other owner.
    (fd >= 0).then(|| unsafe { OwnedFd::from_raw_fd(i32::try_from(fd).unwrap()) })
}

pub fn wait_end(fd: &OwnedFd) {
    let timeout = PollTimeout::try_from(LONG).unwrap();
    let ready = poll(&mut [PollFd::new(fd.as_fd(), PollFlags::POLLIN)], timeout).unwrap();
    assert!(ready > 0, "a process that should have ended is still running");
}

/// Waits until all processes in `pids` have ended.
pub fn gone(pids: &[i32]) {
    for pid in pids {
        if let Some(fd) = pidfd(*pid) {
            wait_end(&fd);
        }
    }
}

pub fn runs(pid: i32) -> bool {
    state(pid).is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

pub fn state(pid: i32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.trim_start().chars().next()
}

pub fn children(pid: i32) -> Vec<i32> {
    let all = fs::read_dir("/proc").unwrap();
    let pids = all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|child| {
        let stat = fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
        let parent = stat
            .rsplit_once(')')
            .and_then(|(_, rest)| rest.split_whitespace().nth(1));
        parent == Some(&pid.to_string())
    })
    .collect()
}

pub fn signal(pid: i32, signal: nix::sys::signal::Signal) {
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), signal).expect("the process is alive");
}

/// Initial flow-control window of a stream, in bytes.
pub const FULL: usize = STREAM_WINDOW_BYTES as usize;
