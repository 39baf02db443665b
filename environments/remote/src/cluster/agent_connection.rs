//! Manages the runner's connection to the agent of one host.
//!
//! Each connection has two threads. The reader thread receives the agent's messages. It never waits for other threads,
//! and never writes to the connection. The watcher thread sends heartbeats, and grants flow-control credit for the
//! agent's output. The watcher thread also marks the host as lost after [`SILENCE_TIMEOUT`] without a message.
//!
//! **Lost hosts.** If the connection to an agent fails, its host counts as *lost* for the rest of the run. Commands to
//! a lost host fail, and all of its processes are reported as exited ([`ProcessExit`]). The runner also disconnects,
//! which makes the agent undo all faults on its host.
//!
//! **Log output.** Before reporting a process exit, the runner waits up to [`LOG_TIMEOUT`] for remaining log output.
use super::clock_bounds::{ClockBounds, raw_now};
use super::process_exits::ProcessExits;
use super::stream_state::{Received, Streams};
use splitbrain_core::{Name, Nanos};
use splitbrain_host::backend::ProcessExit;
use splitbrain_host::executor::Service;
use splitbrain_host::linux::threads::spawn_named;
use splitbrain_host::logs::Log;
use splitbrain_host::network::tap;
use splitbrain_host::network::tap::{Finding, FindingSink};
use splitbrain_host::proto::{self, AgentCommand, Frame, FromHost, MachineNotice, Reply, ToHost};
use splitbrain_probes::NanosRange;
use std::collections::BTreeMap;
use std::io::{self, BufReader};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, TryLockError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Delay before the next attempt to send a heartbeat, if another thread is writing to the connection.
const HEARTBEAT_RETRY: Duration = Duration::from_millis(20);
/// A host counts as lost if it sends no message for this time, or if a write to the host blocks for this time.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time to wait for the rest of a process's log before the exit of the process is reported.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) enum WatcherEvent {
    /// Allow the agent to send more output on a stream. `bytes` is the additional amount.
    SendCredit { stream: u32, bytes: u32 },
    /// Send a heartbeat now.
    Heartbeat,
    /// Check whether the host is lost.
    CheckConnection,
}

pub(super) struct AgentConnection {
    pub host: Name,
    /// Description of the host in error messages, for example `host n3 (container x)`.
    pub label: String,
    log: Log,
    socket: UnixStream,
    writer: Mutex<UnixStream>,
    watcher: Sender<WatcherEvent>,
    state: Mutex<State>,
    /// Signalled when the host is lost, and after each message of the agent.
    pub state_changed: Condvar,
    exits: Arc<ProcessExits>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

pub(super) struct State {
    /// Reason why the connection has failed or was closed, for example `the agent sent no message for 5s`.
    pub loss_reason: Option<String>,
    /// Whether the runner closed the connection.
    closed: bool,
    pub streams: Streams,
    /// The last notice of the agent.
    pub machine: Option<MachineNotice>,
    tap: Option<TapReceiver>,
    clock: ClockBounds,
    last_message: Instant,
    next_id: u64,
    /// Unanswered heartbeats. Maps the id of each heartbeat to its send time (`CLOCK_MONOTONIC_RAW`).
    heartbeats: BTreeMap<u64, Nanos>,
    /// Channels that receive the agent's answers to commands, by command id.
    commands: BTreeMap<u64, Sender<Result<Reply, String>>>,
    next_stream: u32,
    /// Processes that are running on the host, by name.
    running: BTreeMap<String, Running>,
    /// Process exits that are not reported yet, because the log of the process is incomplete.
    delayed_exits: Vec<DelayedExit>,
}

/// Where the findings of the host's tap go.
pub(super) struct TapReceiver {
    pub sink: FindingSink,
    /// Whether the host has another kernel than the runner.
    pub has_own_clock: bool,
}

impl TapReceiver {
    /// Returns `None` if the clock of the host is not known.
    fn receive(&self, mut finding: Finding, clock: &ClockBounds) -> Option<()> {
        if self.has_own_clock {
            let (earliest, latest) = finding.bounds();
            for time in earliest {
                *time = Nanos(clock.to_runner_time(*time)?.min.max(0).cast_unsigned());
            }
            for time in latest {
                *time = Nanos(clock.to_runner_time(*time)?.max.max(0).cast_unsigned());
            }
        }
        (self.sink)(finding);
        Some(())
    }
}

#[derive(Clone, Copy)]
struct Running {
    incarnation: u32,
    /// Stream id of the process's standard input.
    first_stream: u32,
}

struct DelayedExit {
    log_stream: u32,
    since: Instant,
    ending: ProcessExit,
}

/// A command that the agent has not answered yet.
pub(super) struct PendingReply {
    label: String,
    reply: Receiver<Result<Reply, String>>,
}

impl PendingReply {
    /// Waits up to `timeout` for the agent's answer to the command. Error messages contain the name of the host.
    pub fn wait_for_reply(self, timeout: Duration) -> Result<Reply, String> {
        match self.reply.recv_timeout(timeout) {
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => {
                Err(format!("{host} did not answer within {timeout:?}", host = self.label))
            }
            Err(RecvTimeoutError::Disconnected) => {
                Err(format!("the connection to {host} has ended", host = self.label))
            }
        }
    }
}

impl AgentConnection {
    /// Starts the reader and watcher threads, which run until the connection ends. The handshake must be complete.
    pub fn start(
        (host, label): (Name, String),
        stream: UnixStream,
        log: Log,
        exits: Arc<ProcessExits>,
    ) -> io::Result<Arc<AgentConnection>> {
        stream.set_write_timeout(Some(SILENCE_TIMEOUT))?;
        stream.set_read_timeout(None)?;
        let input = stream.try_clone()?;
        let (watcher, events) = channel();
        let connection = Arc::new(AgentConnection {
            host,
            label,
            log,
            socket: stream.try_clone()?,
            writer: Mutex::new(stream),
            watcher,
            state: Mutex::new(State {
                loss_reason: None,
                closed: false,
                streams: Streams::default(),
                machine: None,
                tap: None,
                clock: ClockBounds::default(),
                last_message: Instant::now(),
                next_id: 1,
                heartbeats: BTreeMap::new(),
                commands: BTreeMap::new(),
                next_stream: 1,
                running: BTreeMap::new(),
                delayed_exits: Vec::new(),
            }),
            state_changed: Condvar::new(),
            exits,
            threads: Mutex::default(),
        });
        let reader = connection.clone();
        let watcher = connection.clone();
        let threads = [
            spawn_named(&format!("read {host}"), move || reader.read(input)),
            spawn_named(&format!("watch {host}"), move || watcher.watch(&events)),
        ];
        for thread in threads {
            connection
                .threads
                .lock()
                .expect("the mutex is not poisoned")
                .push(thread?);
        }
        Ok(connection)
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the mutex is not poisoned")
    }

    /// Converts `raw`, a time on the host's clock, to an interval on the runner's clock. The conversion needs one
    /// answered heartbeat, so this method waits for the first answer. Fails if the host does not answer.
    pub fn to_runner_time(&self, raw: Nanos) -> Result<NanosRange, String> {
        self.await_clock()?;
        Ok(self.state().clock.to_runner_time(raw).expect("the clock was measured"))
    }

    /// Waits for the first answer to a heartbeat.
    pub fn await_clock(&self) -> Result<(), String> {
        let is_pending = |state: &mut State| state.loss_reason.is_none() && !state.clock.is_measured();
        let (state, _) = self
            .state_changed
            .wait_timeout_while(self.state(), SILENCE_TIMEOUT, is_pending)
            .expect("the mutex is not poisoned");
        let measured = state.clock.is_measured().then_some(());
        measured.ok_or_else(|| format!("{host} did not answer a heartbeat", host = self.label))
    }

    pub fn notify_watcher_thread(&self, event: WatcherEvent) {
        let _ = self.watcher.send(event);
    }

    /// Sends a message to the agent. If the agent does not accept the message in time, the host is marked as lost.
    pub fn send(&self, message: &ToHost) -> io::Result<()> {
        let sent = proto::send(&mut *self.writer(), message);
        sent.inspect_err(|error| self.write_failed(error))
    }

    pub fn send_data(&self, stream: u32, bytes: &[u8]) -> io::Result<()> {
        let sent = proto::send_data(&mut *self.writer(), stream, bytes);
        sent.inspect_err(|error| self.write_failed(error))
    }

    fn writer(&self) -> MutexGuard<'_, UnixStream> {
        self.writer.lock().expect("the mutex is not poisoned")
    }

    /// Handles a write error. After a timeout, the agent may have received an incomplete message, so the host is marked
    /// as lost. After any other error, the reader thread marks the host as lost.
    fn write_failed(&self, error: &io::Error) {
        if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) {
            self.mark_lost(&format!(
                "the agent accepted no data for {timeout}s",
                timeout = SILENCE_TIMEOUT.as_secs()
            ));
        }
    }

    /// Lets the agent start its tap.
    pub fn start_tap(&self, settings: tap::Settings, receiver: TapReceiver) -> PendingReply {
        self.state().tap = Some(receiver);
        self.send_command(AgentCommand::Serve(Service::Tap(settings)))
    }

    /// Sends a command to the agent.
    pub fn send_command(&self, command: impl Into<AgentCommand>) -> PendingReply {
        let command = command.into();
        let (sender, reply) = channel();
        let id = {
            let mut state = self.state();
            if let Some(reason) = &state.loss_reason {
                let _ = sender.send(Err(self.lost_message(reason)));
                None
            } else {
                let id = state.next_id;
                state.next_id += 1;
                state.commands.insert(id, sender);
                Some(id)
            }
        };
        if let Some(id) = id
            && let Err(error) = self.send(&ToHost::Execute { id, command })
            && let Some(sender) = self.state().commands.remove(&id)
        {
            let _ = sender.send(Err(format!(
                "failed to send a command to {host}: {error}",
                host = self.label
            )));
        }
        PendingReply {
            label: self.label.clone(),
            reply,
        }
    }

    /// Registers a process that is about to start, and returns the stream id of its standard input. Standard output and
    /// standard error have the next two ids.
    pub fn register_process(&self, process: &str, incarnation: u32, protocol: bool, log: std::fs::File) -> u32 {
        let mut state = self.state();
        let first_stream = state.next_stream;
        state.next_stream += 3;
        state.streams.open(first_stream, protocol, log);
        let running = Running {
            incarnation,
            first_stream,
        };
        state.running.insert(process.to_string(), running);
        first_stream
    }

    /// Removes a registered process that has failed to start.
    pub fn unregister_process(&self, process: &str, first_stream: u32) {
        let mut state = self.state();
        state.streams.remove(first_stream);
        let is_same = |running: &Running| running.first_stream == first_stream;
        if state.running.get(process).is_some_and(is_same) {
            state.running.remove(process);
        }
    }

    /// Marks all processes of the host as killed by a fault, so that their exits are not reported.
    pub fn mark_processes_killed(&self) {
        let mut state = self.state();
        for running in std::mem::take(&mut state.running).into_values() {
            state.streams.close_stream(running.first_stream);
        }
        drop(state);
        self.state_changed.notify_all();
    }

    /// Prepares for a deliberate power-off of the host. When the connection then fails, no process exits are reported.
    pub fn expect_power_off(&self) {
        self.state().running.clear();
    }

    /// Closes the connection and waits for its threads. The exits of the host's processes are not reported.
    pub fn close(&self) {
        {
            let mut state = self.state();
            state.running.clear();
            state.closed = state.loss_reason.is_none();
        }
        self.mark_lost("the run has ended");
        let threads = std::mem::take(&mut *self.threads.lock().expect("the mutex is not poisoned"));
        for thread in threads {
            let _ = thread.join();
        }
    }

    fn mark_lost(&self, reason: &str) {
        let (commands, running, delayed_exits) = {
            let mut state = self.state();
            if state.loss_reason.is_some() {
                return;
            }
            state.loss_reason = Some(reason.to_string());
            state.streams.logs.clear();
            (
                std::mem::take(&mut state.commands),
                std::mem::take(&mut state.running),
                std::mem::take(&mut state.delayed_exits),
            )
        };
        let _ = self.socket.shutdown(Shutdown::Both);
        self.state_changed.notify_all();
        self.notify_watcher_thread(WatcherEvent::CheckConnection);
        for command in commands.into_values() {
            let _ = command.send(Err(self.lost_message(reason)));
        }
        for exit in delayed_exits {
            self.exits.report_exit(exit.ending);
        }
        for (process, running) in running {
            self.exits.report_exit(ProcessExit {
                host: self.host,
                process,
                incarnation: running.incarnation,
                exit_reason: format!("lost the connection to the host: {reason}"),
                is_success: false,
                is_host_lost: true,
            });
        }
        self.exits.mark_host_lost();
    }

    /// Describes why the host is lost. Returns `None` if the host is connected or if the runner closed the connection.
    pub fn loss_reason(&self) -> Option<String> {
        let state = self.state();
        if state.closed {
            return None;
        }
        state.loss_reason.as_ref().map(|reason| self.lost_message(reason))
    }

    fn lost_message(&self, reason: &str) -> String {
        format!("lost the connection to {host}: {reason}", host = self.label)
    }

    fn read(&self, stream: UnixStream) {
        let mut stream = BufReader::with_capacity(128 * 1024, stream);
        let reason = loop {
            match proto::receive::<FromHost>(&mut stream) {
                Ok(Some(frame)) => {
                    if let Err(reason) = self.handle(frame) {
                        break reason;
                    }
                }
                Ok(None) => {
                    break match self.log.tail(0) {
                        Some(last_lines) => format!("the agent exited: {last_lines}"),
                        None => "the agent exited without a message".into(),
                    };
                }
                Err(error) => break format!("invalid message from the agent: {error}"),
            }
        };
        self.mark_lost(&reason);
    }

    fn handle(&self, frame: Frame<FromHost>) -> Result<(), String> {
        let now = raw_now();
        let mut state = self.state();
        state.last_message = Instant::now();
        match frame {
            Frame::Message(FromHost::Notice(notice)) => state.machine = Some(notice),
            Frame::Message(FromHost::Found(_, finding)) => {
                let received = state.tap.as_ref().and_then(|tap| tap.receive(*finding, &state.clock));
                received.ok_or("the agent sent an invalid finding of its tap")?;
            }
            Frame::Data(stream, data) => match state.streams.receive(stream, &data) {
                Received::SendCredit(bytes) => self.notify_watcher_thread(WatcherEvent::SendCredit { stream, bytes }),
                Received::Accepted => {}
                Received::LimitExceeded => {
                    return Err(format!("the agent sent more data on stream {stream} than allowed"));
                }
            },
            Frame::Message(FromHost::Heartbeat { n, raw }) => {
                if let Some(sent) = state.heartbeats.remove(&n) {
                    state.clock.add_measurement(raw, sent, now);
                }
            }
            Frame::Message(FromHost::Done { id, result }) => {
                if let Some(command) = state.commands.remove(&id) {
                    let _ = command.send(result.map_err(|error| format!("{}: {error}", self.label)));
                }
            }
            Frame::Message(FromHost::StreamCredit { stream, bytes }) => state.streams.add_credit(stream, bytes),
            Frame::Message(FromHost::Closed { stream }) => {
                state.streams.close_stream(stream);
                self.report_exits(&mut state, |exit| exit.log_stream == stream);
            }
            Frame::Message(FromHost::Exited(mut exit)) => {
                exit.host = self.host;
                self.process_exited(&mut state, exit.into());
            }
            Frame::Message(FromHost::Hello(_) | FromHost::Refused(_)) => {
                return Err("the agent sent a second handshake message".into());
            }
        }
        drop(state);
        self.state_changed.notify_all();
        Ok(())
    }

    /// Reports the exit of a process. The report is delayed if more log output from the process may still arrive.
    fn process_exited(&self, state: &mut State, ending: ProcessExit) {
        let running = state.running.get(&ending.process).copied();
        let Some(running) = running.filter(|running| running.incarnation == ending.incarnation) else {
            return self.exits.report_exit(ending);
        };
        state.running.remove(&ending.process);
        state.streams.close_stream(running.first_stream);
        let log_stream = running.first_stream + 2;
        if state.streams.logs.contains_key(&log_stream) {
            state.delayed_exits.push(DelayedExit {
                log_stream,
                since: Instant::now(),
                ending,
            });
        } else {
            self.exits.report_exit(ending);
        }
    }

    /// Reports the delayed process exits for which `is_due` returns true.
    fn report_exits(&self, state: &mut State, is_due: impl Fn(&DelayedExit) -> bool) {
        for exit in state.delayed_exits.extract_if(.., |exit| is_due(exit)) {
            self.exits.report_exit(exit.ending);
        }
    }

    fn watch(&self, events: &Receiver<WatcherEvent>) {
        let mut due = Instant::now();
        while self.state().loss_reason.is_none() {
            let mut heartbeat = false;
            match events.recv_timeout(due.saturating_duration_since(Instant::now())) {
                Ok(WatcherEvent::SendCredit { stream, bytes }) => {
                    drop(self.send(&ToHost::StreamCredit { stream, bytes }))
                }
                Ok(WatcherEvent::Heartbeat) => heartbeat = true,
                Ok(WatcherEvent::CheckConnection) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let now = Instant::now();
            let mut state = self.state();
            self.report_exits(&mut state, |exit| now > exit.since + LOG_TIMEOUT);
            // This thread wakes up late only if the runner itself was suspended. A suspended runner receives no
            // messages, so the timeout starts again.
            if now > due + SILENCE_TIMEOUT / 2 {
                state.last_message = now;
            }
            let silent = now > state.last_message + SILENCE_TIMEOUT;
            drop(state);
            if silent {
                return self.mark_lost(&format!(
                    "the agent sent no message for {timeout}s",
                    timeout = SILENCE_TIMEOUT.as_secs()
                ));
            }
            if heartbeat || now >= due {
                let sent = self.send_heartbeat();
                due = now + if sent { HEARTBEAT_INTERVAL } else { HEARTBEAT_RETRY };
            }
        }
    }

    /// Sends a heartbeat. Returns `false` if another thread is writing to the connection.
    fn send_heartbeat(&self) -> bool {
        let mut writer = match self.writer.try_lock() {
            Ok(writer) => writer,
            Err(TryLockError::WouldBlock) => return false,
            Err(TryLockError::Poisoned(_)) => unreachable!("the mutex is not poisoned"),
        };
        let n = {
            let mut state = self.state();
            let n = state.next_id;
            state.next_id += 1;
            state.heartbeats.insert(n, raw_now());
            n
        };
        let sent = proto::send(&mut *writer, &ToHost::Heartbeat { n });
        drop(writer);
        if let Err(error) = &sent {
            self.write_failed(error);
        }
        true
    }
}

#[cfg(test)]
#[path = "agent_connection_tests.rs"]
mod tests;
