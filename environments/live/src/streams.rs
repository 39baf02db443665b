//! Reads the output and writes the input of processes.
//!
//! **Reading.** A line has at most [`MAX_LINE_BYTES`] bytes. A line that is too long is reported as invalid as soon as
//! it reaches the limit. The report contains the first bytes of the line. An incomplete last line (without a newline)
//! is ignored, because the process ended while it wrote the line. If a process writes more than [`FLOOD`] lines per
//! second, its output is no longer read. Otherwise, the recorded history could fill the disk.
//!
//! **Writing.** A paused process does not read its input. When its pipe is full, new requests to this process are
//! dropped and time out.
//!
//! The event loop of the run reads the pipes of this machine, and the runner writes to them. The streams of a remote
//! process can wait, so each has a thread.
use super::clock::Clock;
use super::mailbox::{Item, Mailbox};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use splitbrain_core::secrets::Secrets;
use splitbrain_core::wire::{CandidateLine, MAX_LINE_BYTES};
use splitbrain_core::{Name, Nanos, UnsolicitedEvent, WorldEvent};
use splitbrain_host::backend::Pipes;
use splitbrain_host::linux::pump::Pump;
use splitbrain_host::linux::threads::{Latch, spawn_named};
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, PipeWriter, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{SyncSender, channel, sync_channel};

/// Maximum number of requests in the queue of a remote process.
const WAITING: usize = 256;
/// Maximum number of invalid lines that are reported per host. Further invalid lines are ignored.
const REPORTED: u32 = 10;

/// Maximum number of lines per second from one process. The busiest program under test, a storage server, writes a few
/// thousand lines per second.
const FLOOD: u32 = 20_000;

/// Identifies the process that writes a stream.
pub(super) struct StreamId {
    pub host: Name,
    pub incarnation: u32,
    /// Number of invalid lines that the host has written so far.
    pub invalid_lines: Arc<AtomicU32>,
    /// Secret values that are masked in the text of the stream.
    pub secrets: Secrets,
}

/// Turns the standard output of a process into events. The lines of one read travel together, and share its time.
pub(super) struct OutputReader {
    id: StreamId,
    clock: Clock,
    mailbox: Arc<Mailbox>,
    /// Opens when this value is dropped.
    done: Arc<Latch>,
    lines: Lines<VecDeque<u8>>,
    /// The start of the current second, and the number of lines in it.
    second: (Nanos, u32),
}

impl OutputReader {
    pub fn new(id: StreamId, clock: Clock, mailbox: Arc<Mailbox>, done: Arc<Latch>) -> OutputReader {
        OutputReader {
            lines: Lines {
                secrets: id.secrets.clone(),
                ..Lines::new(VecDeque::new())
            },
            second: (clock.now(), 0),
            id,
            clock,
            mailbox,
            done,
        }
    }

    /// Reads once from `stream`. `brake` is that of the mailbox. Returns `false` if nothing more is to be read.
    fn read<T: Send + 'static>(&mut self, mut stream: impl Read, brake: impl FnOnce() -> T) -> bool {
        let mut bytes = [0; 8192];
        match stream.read(&mut bytes) {
            Ok(length @ 1..) => self.lines.input.get_mut().extend(&bytes[..length]),
            ended => return ended.is_err_and(|error| error.kind() == io::ErrorKind::Interrupted),
        }
        let received_at = self.clock.now();
        if received_at >= self.second.0 + Nanos::secs(1) {
            self.second = (received_at, 0);
        }
        let sender = Some((self.id.host, self.id.incarnation));
        let items = std::iter::from_fn(|| self.next_event(received_at)).map(|event| Item {
            received_at,
            sender,
            event,
        });
        let items = items.collect();
        self.mailbox.post_host_events(self.id.host, items, brake) && self.second.1 <= FLOOD
    }

    fn next_event(&mut self, now: Nanos) -> Option<WorldEvent> {
        let StreamId { host, secrets, .. } = &self.id;
        let host = *host;
        let parse = |line: &[u8]| CandidateLine::parse_masked(line, secrets).map_err(|error| error.to_string());
        while self.second.1 <= FLOOD {
            let line = self.lines.next_line()?;
            self.second.1 += 1;
            match line.and_then(parse) {
                _ if self.second.1 > FLOOD => {
                    let what = format!("the candidate wrote more than {FLOOD} lines within a second");
                    return Some(WorldEvent::InvalidLine { host, what });
                }
                Ok(CandidateLine::Answer { id, outcome }) => return Some(WorldEvent::Completed { id, outcome }),
                Ok(CandidateLine::Event(UnsolicitedEvent::Scripts(report))) => {
                    self.mailbox.scripts().learn(host, report, now);
                }
                Ok(CandidateLine::Event(what)) => return Some(WorldEvent::EventReported { host, what }),
                Err(_) if self.id.invalid_lines.fetch_add(1, Ordering::Relaxed) >= REPORTED => {}
                Err(what) => return Some(WorldEvent::InvalidLine { host, what }),
            }
        }
        None
    }
}

impl Drop for OutputReader {
    fn drop(&mut self) {
        self.done.open();
    }
}

/// Lets `reader` read the output of a process. Returns the writer of its input.
pub(super) fn connect(pipes: Pipes, mut reader: OutputReader, pump: &Pump) -> io::Result<StdinWriter> {
    match pipes {
        Pipes::Direct(stdin, stdout) => {
            fcntl(&stdin, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
            let stdout = Arc::new(stdout);
            let pause = pump.pauser(stdout.clone());
            pump.watch(stdout.clone(), move || reader.read(&*stdout, &pause))?;
            Ok(StdinWriter::Pipe(Arc::new(stdin)))
        }
        Pipes::Relayed(mut stdin, mut stdout) => {
            let host = reader.id.host;
            spawn_named(&format!("stdout {host}"), move || {
                loop {
                    let (brake, released) = channel::<()>();
                    if !reader.read(&mut stdout, || brake) {
                        return;
                    }
                    let _ = released.recv();
                }
            })?;
            let (sender, lines) = sync_channel::<Vec<u8>>(WAITING);
            spawn_named(&format!("stdin {host}"), move || {
                let _ = lines.iter().try_for_each(|line| stdin.write_all(&line));
            })?;
            Ok(StdinWriter::Queue(sender))
        }
    }
}

/// The standard input of a process. It closes when all copies are dropped.
#[derive(Clone)]
pub(super) enum StdinWriter {
    Pipe(Arc<PipeWriter>),
    Queue(SyncSender<Vec<u8>>),
}

impl StdinWriter {
    /// Sends a line, or drops it if there is no room. Never waits.
    pub fn queue_line(&self, line: Vec<u8>) {
        match self {
            // A request is shorter than `PIPE_BUF`, so the pipe takes all of it or nothing (pipe(7)).
            StdinWriter::Pipe(pipe) => drop((&**pipe).write(&line)),
            StdinWriter::Queue(queue) => drop(queue.try_send(line)),
        }
    }
}

/// Reads lines of limited length.
pub(crate) struct Lines<R> {
    input: BufReader<R>,
    line: Vec<u8>,
    /// Whether the rest of the current line is skipped, because the line is too long.
    skipping: bool,
    /// Whether `line` was returned. Otherwise, further input continues it.
    is_returned: bool,
    secrets: Secrets,
}

impl<R: Read> Lines<R> {
    pub fn new(input: R) -> Lines<R> {
        Lines {
            input: BufReader::with_capacity(32 * 1024, input),
            line: Vec::new(),
            skipping: false,
            is_returned: false,
            secrets: Secrets::default(),
        }
    }

    /// Returns the number of bytes after the last newline. Call this method after the end of the input.
    pub fn partial_line_len(&self) -> usize {
        self.line.len()
    }

    /// Returns the next line without its newline, or an error if the line is too long. Returns `None` at the end of the
    /// input.
    pub fn next_line(&mut self) -> Option<Result<&[u8], String>> {
        if std::mem::take(&mut self.is_returned) {
            self.line.clear();
        }
        loop {
            let bytes = match self.input.fill_buf() {
                Ok([]) => return None,
                Ok(bytes) => bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(_) => return None,
            };
            let newline = bytes.iter().position(|byte| *byte == b'\n');
            let part = &bytes[..newline.unwrap_or(bytes.len())];
            let used = newline.map_or(bytes.len(), |at| at + 1);
            if self.skipping {
                self.skipping = newline.is_none();
                self.input.consume(used);
                continue;
            }
            let room = MAX_LINE_BYTES - self.line.len();
            self.line.extend_from_slice(&part[..part.len().min(room)]);
            self.input.consume(used);
            self.is_returned = newline.is_some() || self.line.len() == MAX_LINE_BYTES;
            // This line has reached the limit without a newline, so it is too long.
            if self.line.len() == MAX_LINE_BYTES {
                self.skipping = newline.is_none();
                let start: String = self
                    .secrets
                    .mask(&String::from_utf8_lossy(&self.line))
                    .chars()
                    .take(200)
                    .collect();
                return Some(Err(format!("a line has more than {MAX_LINE_BYTES} bytes: {start:?}")));
            }
            if newline.is_some() {
                return Some(Ok(&self.line));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::PipeReader;
    use std::time::{Duration, Instant};

    fn check(input: &[u8], expected: &[&str]) {
        let mut lines = Lines::new(input);
        let mut got = Vec::new();
        while let Some(line) = lines.next_line() {
            got.push(match line {
                Ok(line) => String::from_utf8_lossy(line).into_owned(),
                Err(why) => why.chars().take(30).collect(),
            });
        }
        assert_eq!(got, expected);
    }

    #[test]
    fn lines_end_with_a_newline() {
        check(b"one\n\ntwo\n", &["one", "", "two"]);
        check(b"one\nsaid by half", &["one"]);
        check(b"", &[]);
    }

    #[test]
    fn a_line_that_is_too_long_costs_only_itself() {
        let fits = "x".repeat(MAX_LINE_BYTES - 1);
        check(format!("{fits}\nafter\n").as_bytes(), &[&fits, "after"]);
        let long = "x".repeat(MAX_LINE_BYTES);
        check(
            format!("{long}\nafter\n").as_bytes(),
            &["a line has more than 65536 byt", "after"],
        );
        let huge = "x".repeat(10 * MAX_LINE_BYTES);
        check(
            format!("{huge}\nafter\n").as_bytes(),
            &["a line has more than 65536 byt", "after"],
        );
    }

    /// Connects a process of `host` in one of the two ways. Returns its ends of the pipes too.
    fn process(
        host: &str,
        is_direct: bool,
        mailbox: &Arc<Mailbox>,
        pump: &Pump,
    ) -> (StdinWriter, PipeReader, PipeWriter) {
        let [(its_input, stdin), (stdout, its_output)] = [(); 2].map(|()| io::pipe().unwrap());
        let pipes = match is_direct {
            true => Pipes::Direct(stdin, stdout),
            false => Pipes::Relayed(Box::new(stdin), Box::new(stdout)),
        };
        let id = StreamId {
            host: host.parse().unwrap(),
            incarnation: 1,
            invalid_lines: Arc::default(),
            secrets: Secrets::default(),
        };
        let reader = OutputReader::new(id, Clock::start(), mailbox.clone(), Arc::default());
        (connect(pipes, reader, pump).unwrap(), its_input, its_output)
    }

    #[test]
    fn a_process_that_reads_nothing_loses_whole_lines_and_blocks_no_caller() {
        for is_direct in [true, false] {
            let (writer, mut input, _output) = process("n1", is_direct, &Arc::default(), &Pump::start("test").unwrap());
            (0..100_000).for_each(|_| {
                writer.queue_line(
                    b"request
"
                    .to_vec(),
                )
            });
            drop(writer);
            let written = io::read_to_string(&mut input).unwrap();
            assert!((WAITING..50_000).contains(&written.lines().count()));
            assert!(written.lines().all(|line| line == "request"));
        }
    }

    #[test]
    fn a_flood_waits_and_nobody_else_does() {
        const LINES: u64 = 10_000;
        let answer = |id| {
            format!(
                "{{\"id\":{id},\"fail\":{{\"reason\":\"no\"}}}}
"
            )
        };
        for is_direct in [true, false] {
            let mailbox = Arc::<Mailbox>::default();
            let pump = Pump::start("test").unwrap();
            let [(_, _, mut loud), (_, _, mut quiet)] =
                ["n1", "n2"].map(|host| process(host, is_direct, &mailbox, &pump));
            let text: String = (0..LINES).map(answer).collect();
            // The pipe takes less than this, so the write ends only if the events are read.
            loud.write_all(&text.as_bytes()[..70_000]).unwrap();
            let flood = std::thread::spawn(move || loud.write_all(&text.as_bytes()[70_000..]).map(|()| loud));
            quiet.write_all(answer(LINES).as_bytes()).unwrap();
            while mailbox.waiting("n2") == 0 {
                std::thread::yield_now();
            }
            assert!(mailbox.waiting("n1") < 1000 && !flood.is_finished());
            let next = |_| match mailbox
                .take_oldest_event(Instant::now() + Duration::from_secs(30))
                .unwrap()
                .event
            {
                WorldEvent::Completed { id, .. } => id,
                other => panic!("{other:?}"),
            };
            assert!((0..=LINES).map(next).filter(|id| *id < LINES).eq(0..LINES));
        }
    }
}
