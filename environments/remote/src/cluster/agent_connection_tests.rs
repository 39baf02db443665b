//! Tests a connection without an agent. The test itself sends the agent's messages.
use super::super::process_io::{RemoteStdin, RemoteStdout};
use super::*;
use splitbrain_host::executor::HostCommand;
use splitbrain_host::proto::{MAX_DATA_BYTES, STREAM_WINDOW_BYTES};
use std::io::{ErrorKind, Read, Write};

/// Maximum wait for an expected event.
const LONG: Duration = Duration::from_secs(30);

struct Rig {
    connection: Arc<AgentConnection>,
    agent: UnixStream,
    exits: Receiver<ProcessExit>,
    dir: tempfile::TempDir,
}

impl Rig {
    fn new() -> Rig {
        let (stream, agent) = UnixStream::pair().unwrap();
        agent.set_read_timeout(Some(LONG)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let exits = Arc::new(ProcessExits::new(1));
        let receiver = exits.take_receiver();
        let host = ("n1".parse().unwrap(), "host n1 (a test)".to_string());
        let log = splitbrain_host::logs::Logs::create(dir.path(), Default::default())
            .unwrap()
            .get_or_create("agent")
            .unwrap();
        let connection = AgentConnection::start(host, stream, log, exits).unwrap();
        Rig {
            connection,
            agent,
            exits: receiver,
            dir,
        }
    }

    /// Sends a message of the simulated agent to the runner.
    fn send(&mut self, message: &FromHost) {
        proto::send(&mut self.agent, message).unwrap();
    }

    /// Returns the next message from the runner that is not a heartbeat.
    fn receive(&mut self) -> Frame<ToHost> {
        loop {
            match proto::receive(&mut self.agent)
                .unwrap()
                .expect("the connection is open")
            {
                Frame::Message(ToHost::Heartbeat { .. }) => {}
                other => return other,
            }
        }
    }

    /// Registers a process and returns the stream number of its standard input.
    fn register_process(&self) -> u32 {
        let log = std::fs::File::create(self.dir.path().join("toy.log")).unwrap();
        self.connection.register_process("toy", 1, true, log)
    }

    /// Waits until the connection has handled all messages that this test has sent.
    fn synchronize(&mut self) {
        let reply = self.connection.send_command(HostCommand::Pause);
        let Frame::Message(ToHost::Execute { id, .. }) = self.receive() else {
            panic!("expected a command")
        };
        self.send(&FromHost::Done {
            id,
            result: Ok(Reply::default()),
        });
        reply.wait_for_reply(LONG).unwrap();
    }

    fn stdout(&self, first_stream: u32) -> RemoteStdout {
        RemoteStdout {
            connection: self.connection.clone(),
            stream: first_stream + 1,
            bytes_since_credit: 0,
        }
    }

    fn wait_lost(&self) -> String {
        let mut state = self.connection.state();
        while state.loss_reason.is_none() {
            let (next, timeout) = self.connection.state_changed.wait_timeout(state, LONG).unwrap();
            assert!(!timeout.timed_out(), "the host is not lost");
            state = next;
        }
        state.loss_reason.clone().unwrap()
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.connection.close();
    }
}

#[test]
fn commands_fail_when_the_host_is_lost() {
    let mut rig = Rig::new();
    let first = rig.connection.send_command(HostCommand::Pause);
    let second = rig.connection.send_command(HostCommand::Resume);
    let Frame::Message(ToHost::Execute { id, .. }) = rig.receive() else {
        panic!("expected a command")
    };
    rig.send(&FromHost::Done {
        id,
        result: Err("no such process".into()),
    });
    assert_eq!(
        first.wait_for_reply(LONG).unwrap_err(),
        "host n1 (a test): no such process"
    );
    std::io::Write::write_all(&mut rig.connection.log.writer().unwrap(), b"out of memory\n").unwrap();
    rig.agent.shutdown(Shutdown::Both).unwrap();
    let lost = "lost the connection to host n1 (a test): the agent exited: out of memory";
    assert_eq!(second.wait_for_reply(LONG).unwrap_err(), lost);
    let third = rig.connection.send_command(HostCommand::Pause);
    assert_eq!(third.wait_for_reply(LONG).unwrap_err(), lost);
    assert_eq!(rig.connection.loss_reason().as_deref(), Some(lost));
}

#[test]
fn an_invalid_message_loses_the_host() {
    let mut rig = Rig::new();
    rig.agent.write_all(b"Welcome to Debian\n").unwrap();
    let reason = rig.wait_lost();
    assert!(reason.starts_with("invalid message from the agent: "), "{reason}");
}

#[test]
fn closing_the_connection_is_no_loss() {
    let rig = Rig::new();
    rig.register_process();
    rig.connection.close();
    assert_eq!(rig.connection.loss_reason(), None);
    assert!(rig.exits.recv_timeout(LONG).is_err());
}

#[test]
fn reading_output_grants_new_credit() {
    let mut rig = Rig::new();
    let first_stream = rig.register_process();
    let mut stdout = rig.stdout(first_stream);
    let data = vec![b'x'; MAX_DATA_BYTES];
    for _ in 0..STREAM_WINDOW_BYTES as usize / MAX_DATA_BYTES {
        proto::send_data(&mut rig.agent, first_stream + 1, &data).unwrap();
    }
    let mut output = vec![0; STREAM_WINDOW_BYTES as usize];
    stdout.read_exact(&mut output).unwrap();
    let mut granted = 0;
    while granted < STREAM_WINDOW_BYTES {
        match rig.receive() {
            Frame::Message(ToHost::StreamCredit { stream, bytes }) if stream == first_stream + 1 => granted += bytes,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(granted, STREAM_WINDOW_BYTES);
    rig.send(&FromHost::Closed {
        stream: first_stream + 1,
    });
    assert_eq!(stdout.read(&mut output).unwrap(), 0);
}

#[test]
fn exceeding_the_credit_loses_the_host() {
    let mut rig = Rig::new();
    let first_stream = rig.register_process();
    let mut stdout = rig.stdout(first_stream);
    let data = vec![b'x'; MAX_DATA_BYTES];
    for _ in 0..=STREAM_WINDOW_BYTES as usize / MAX_DATA_BYTES {
        // An error is ignored, because the runner may close the connection before the last frame is sent.
        let _ = proto::send_data(&mut rig.agent, first_stream + 1, &data);
    }
    let want = format!("the agent sent more data on stream {} than allowed", first_stream + 1);
    assert_eq!(rig.wait_lost(), want);
    // Output that arrived before the host was lost can still be read.
    let mut output = Vec::new();
    stdout.read_to_end(&mut output).unwrap();
    assert_eq!(output.len(), STREAM_WINDOW_BYTES as usize);
    let exit = rig.exits.recv_timeout(LONG).unwrap();
    assert!(
        exit.process == "toy" && exit.exit_reason.starts_with("lost the connection to the host: "),
        "{exit:?}"
    );
}

#[test]
fn writes_wait_for_credit_until_the_process_ends() {
    let mut rig = Rig::new();
    let first_stream = rig.register_process();
    let mut stdin = RemoteStdin {
        connection: rig.connection.clone(),
        stream: first_stream,
    };
    let total = STREAM_WINDOW_BYTES as usize + 10;
    let writer = std::thread::spawn(move || {
        stdin.write_all(&vec![b'x'; total]).unwrap();
        // This write is larger than the flow-control window, so it blocks until the process is killed.
        stdin
            .write_all(&vec![b'x'; STREAM_WINDOW_BYTES as usize])
            .unwrap_err()
            .kind()
    });
    let mut received = 0;
    while received < STREAM_WINDOW_BYTES as usize {
        match rig.receive() {
            Frame::Data(stream, bytes) if stream == first_stream => received += bytes.len(),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(received, STREAM_WINDOW_BYTES as usize);
    rig.send(&FromHost::StreamCredit {
        stream: first_stream,
        bytes: 20,
    });
    assert!(matches!(rig.receive(), Frame::Data(_, bytes) if bytes.len() == 10));
    assert!(matches!(rig.receive(), Frame::Data(_, bytes) if bytes.len() == 10));
    rig.connection.mark_processes_killed();
    assert_eq!(writer.join().unwrap(), ErrorKind::BrokenPipe);
    assert_eq!(rig.connection.loss_reason(), None);
}

#[test]
fn an_exit_is_reported_after_the_complete_log() {
    let mut rig = Rig::new();
    let first_stream = rig.register_process();
    rig.send(&FromHost::Exited(splitbrain_host::processes::UnexpectedExit {
        host: "n1".parse().unwrap(),
        process: "toy".into(),
        incarnation: 1,
        exit_reason: "exit status 3".into(),
        is_success: false,
    }));
    proto::send_data(&mut rig.agent, first_stream + 2, b"cannot go on\n").unwrap();
    rig.synchronize();
    assert!(rig.exits.try_recv().is_err());
    rig.send(&FromHost::Closed {
        stream: first_stream + 2,
    });
    let exit = rig.exits.recv_timeout(LONG).unwrap();
    assert_eq!((exit.exit_reason.as_str(), exit.incarnation), ("exit status 3", 1));
    let log = std::fs::read_to_string(rig.dir.path().join("toy.log")).unwrap();
    assert_eq!(log, "cannot go on\n");
}

#[test]
fn clock_conversion_waits_for_the_first_heartbeat() {
    let mut rig = Rig::new();
    let raw = Nanos::secs(77);
    let connection = rig.connection.clone();
    let time = std::thread::spawn(move || connection.to_runner_time(raw));
    // The agent answers only the second heartbeat.
    proto::receive::<ToHost>(&mut rig.agent).unwrap();
    let Some(Frame::Message(ToHost::Heartbeat { n })) = proto::receive(&mut rig.agent).unwrap() else {
        panic!("expected a heartbeat")
    };
    let after = raw_now();
    rig.send(&FromHost::Heartbeat { n, raw });
    let time = time.join().unwrap().unwrap();
    let after = splitbrain_probes::to_i64(after);
    assert!((time.min..=time.max).contains(&after), "{time:?} {after}");
}
