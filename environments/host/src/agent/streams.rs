//! Forwards the standard streams of processes to and from the runner.
//!
//! Each stream has its own thread, so that a blocked stream never delays other streams.
//!
//! [`crate::proto`] defines the flow control. The runner limits how much output the agent reads from a
//! process. The remaining output stays in the pipe, and the process blocks when the pipe is full. The agent buffers at
//! most `STREAM_WINDOW_BYTES` bytes of input per stream. The runner may send more input only after the process has read
//! the earlier input.
//!
//! The agent drops input for an unknown or closed stream. Flow control treats dropped input as if the process had read
//! it.
use crate::linux::threads::spawn_named;
use crate::proto::{FromHost, MAX_DATA_BYTES, STREAM_WINDOW_BYTES, send, send_data};
use crate::stderr_note;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Condvar, Mutex};

/// Exits the agent immediately. The watchdog then heals the host.
pub(super) fn abandon(why: &str) -> ! {
    stderr_note!("the agent exits: {why}");
    // SAFETY: `_exit` skips exit handlers, but this process has no exit handlers.
    unsafe { libc::_exit(1) }
}

/// Sends messages to the runner.
#[derive(Clone)]
pub(super) struct MessageSender(Arc<Mutex<File>>);

impl MessageSender {
    pub fn new(file: File) -> MessageSender {
        MessageSender(Arc::new(Mutex::new(file)))
    }

    /// Sends a message. If the connection to the runner is closed, this process exits, and the watchdog heals the host.
    pub fn send(&self, message: &FromHost) {
        let mut file = self.0.lock().expect("the mutex is not poisoned");
        if let Err(error) = send(&mut *file, message) {
            abandon(&format!("failed to send an answer to the control process: {error}"));
        }
    }

    pub fn data(&self, number: u32, bytes: &[u8]) {
        let mut file = self.0.lock().expect("the mutex is not poisoned");
        if let Err(error) = send_data(&mut *file, number, bytes) {
            abandon(&format!("failed to send output to the control process: {error}"));
        }
    }
}

pub(super) struct Streams {
    out: MessageSender,
    all: Mutex<BTreeMap<u32, Stream>>,
}

#[derive(Clone)]
enum Stream {
    Output(Arc<Grant>),
    Input(Arc<Inbox>),
}

/// Number of bytes that the agent may send on a stream. The runner increases this number.
struct Grant {
    bytes: Mutex<u32>,
    more: Condvar,
}

/// Bytes from the runner that the process has not read yet.
struct Inbox {
    waiting: Mutex<Waiting>,
    change: Condvar,
}

#[derive(Default)]
struct Waiting {
    bytes: VecDeque<u8>,
    closed: bool,
}

impl Streams {
    pub fn new(out: MessageSender) -> Streams {
        Streams {
            out,
            all: Mutex::default(),
        }
    }

    /// Forwards all output from `pipe` to the runner, then reports the end of the stream.
    pub fn forward_output(self: &Arc<Streams>, number: u32, pipe: OwnedFd) -> io::Result<()> {
        let grant = Arc::new(Grant {
            bytes: Mutex::new(STREAM_WINDOW_BYTES),
            more: Condvar::new(),
        });
        self.add(number, Stream::Output(Arc::clone(&grant)))?;
        let streams = Arc::clone(self);
        let mut pipe = File::from(pipe);
        let work = move || {
            let mut buffer = vec![0; MAX_DATA_BYTES];
            loop {
                let most = grant.wait().min(MAX_DATA_BYTES);
                match pipe.read(&mut buffer[..most]) {
                    Ok(0) => break,
                    Ok(got) => {
                        grant.spend(got);
                        streams.out.data(number, &buffer[..got]);
                    }
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(_) => break,
                }
            }
            streams.remove(number);
            streams.out.send(&FromHost::Closed { stream: number });
        };
        spawn_named(&format!("from {number}"), work).map(drop)
    }

    /// Writes all data that the runner sends for this stream into `pipe`.
    pub fn forward_input(self: &Arc<Streams>, number: u32, pipe: OwnedFd) -> io::Result<()> {
        let inbox = Arc::new(Inbox {
            waiting: Mutex::default(),
            change: Condvar::new(),
        });
        self.add(number, Stream::Input(Arc::clone(&inbox)))?;
        let streams = Arc::clone(self);
        let mut pipe = File::from(pipe);
        let work = move || {
            while let Some(bytes) = inbox.next() {
                let written = pipe.write_all(&bytes);
                streams.grant(number, bytes.len());
                if written.is_err() {
                    break;
                }
            }
            streams.remove(number);
            // The process no longer reads its input, so the remaining data is dropped and counts as read.
            let rest = inbox.waiting.lock().expect("the mutex is not poisoned").bytes.len();
            streams.grant(number, rest);
        };
        spawn_named(&format!("to {number}"), work).map(drop)
    }

    /// Handles stream data from the runner. Fails if the runner has sent more bytes than the agent has allowed.
    pub fn receive_data(&self, number: u32, bytes: &[u8]) -> Result<(), String> {
        let all = self.all.lock().expect("the mutex is not poisoned");
        let Some(Stream::Input(inbox)) = all.get(&number) else {
            drop(all);
            self.grant(number, bytes.len());
            return Ok(());
        };
        // While `all` is locked, no other thread can remove this stream.
        let mut waiting = inbox.waiting.lock().expect("the mutex is not poisoned");
        if waiting.bytes.len() + bytes.len() > STREAM_WINDOW_BYTES as usize {
            return Err(format!(
                "stream {number} has more than {STREAM_WINDOW_BYTES} unread bytes"
            ));
        }
        waiting.bytes.extend(bytes);
        inbox.change.notify_one();
        Ok(())
    }

    /// Increases the number of bytes that the agent may send on a stream.
    pub fn grow_send_window(&self, number: u32, bytes: u32) {
        if let Some(Stream::Output(grant)) = self.all.lock().expect("the mutex is not poisoned").get(&number) {
            let mut left = grant.bytes.lock().expect("the mutex is not poisoned");
            *left = left.saturating_add(bytes);
            grant.more.notify_one();
        }
    }

    /// Closes the agent's end of a stream after the runner has closed the other end.
    pub fn close_stream(&self, number: u32) {
        if let Some(Stream::Input(inbox)) = self.all.lock().expect("the mutex is not poisoned").get(&number) {
            inbox.waiting.lock().expect("the mutex is not poisoned").closed = true;
            inbox.change.notify_one();
        }
    }

    fn add(&self, number: u32, stream: Stream) -> io::Result<()> {
        let mut all = self.all.lock().expect("the mutex is not poisoned");
        if all.contains_key(&number) {
            return Err(io::Error::other(format!("stream {number} is in use")));
        }
        all.insert(number, stream);
        Ok(())
    }

    fn remove(&self, number: u32) {
        self.all.lock().expect("the mutex is not poisoned").remove(&number);
    }

    fn grant(&self, stream: u32, bytes: usize) {
        if bytes > 0 {
            let bytes = u32::try_from(bytes).expect("the length fits in 32 bits");
            self.out.send(&FromHost::StreamCredit { stream, bytes });
        }
    }
}

impl Grant {
    /// Waits until the agent may send output, and returns the allowed number of bytes.
    fn wait(&self) -> usize {
        let left = self.bytes.lock().expect("the mutex is not poisoned");
        *self
            .more
            .wait_while(left, |left| *left == 0)
            .expect("the mutex is not poisoned") as usize
    }

    fn spend(&self, bytes: usize) {
        *self.bytes.lock().expect("the mutex is not poisoned") -=
            u32::try_from(bytes).expect("the length fits in 32 bits");
    }
}

impl Inbox {
    /// Waits for data from the runner and returns it. Returns `None` at the end of the stream.
    fn next(&self) -> Option<Vec<u8>> {
        let waiting = self.waiting.lock().expect("the mutex is not poisoned");
        let idle = |waiting: &mut Waiting| waiting.bytes.is_empty() && !waiting.closed;
        let mut waiting = self
            .change
            .wait_while(waiting, idle)
            .expect("the mutex is not poisoned");
        let most = waiting.bytes.len().min(MAX_DATA_BYTES);
        let bytes: Vec<u8> = waiting.bytes.drain(..most).collect();
        (!bytes.is_empty()).then_some(bytes)
    }
}
