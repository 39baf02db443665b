//! Implements the candidate protocol: a process reads the runner's requests from standard input, and writes answers and
//! events to standard output.
//!
//! A process that may wait for its disk has a thread for each stream. Any other one has tasks, which cost less.
//!
//! If standard input or standard output is closed, the runner has disconnected, so the process exits. No other module
//! may write to standard output.
use crate::log::note;
use crate::protocol_writer::ProtocolWriter;
use anyhow::{Result, ensure};
use serde::Deserialize;
use splitbrain_core::Outcome;
use splitbrain_core::wire::{MAX_LINE_BYTES, Request};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use tokio::io::AsyncBufReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

/// Maximum number of requests that wait for the event loop.
const MAX_REQUESTS: usize = 1024;

/// Connection to the runner over standard input and standard output.
#[derive(Debug)]
pub struct Stdio {
    /// Requests from the runner. The channel closes when standard input ends.
    pub requests: mpsc::Receiver<Request>,
    /// Output to the runner.
    pub writer: ProtocolWriter,
}

impl Stdio {
    /// Creates a connection over the standard streams of this process. A process must call this function at most
    /// once.
    pub fn for_current_process() -> Stdio {
        Stdio::from_streams(std::io::stdin(), std::io::stdout())
    }

    /// Like [`Stdio::for_current_process`], with tasks of the current runtime. Fails unless both streams are pipes.
    pub fn on_pipes() -> std::io::Result<Stdio> {
        let input = pipe::Receiver::from_owned_fd(std::io::stdin().as_fd().try_clone_to_owned()?)?;
        let output = pipe::Sender::from_owned_fd(std::io::stdout().as_fd().try_clone_to_owned()?)?;
        let writer = ProtocolWriter::spawn_task(output);
        let (sender, requests) = mpsc::channel(MAX_REQUESTS);
        let refusals = writer.clone();
        tokio::spawn(async move {
            let mut lines = tokio::io::BufReader::new(input).split(b'\n');
            while let Ok(Some(line)) = lines.next_segment().await {
                if let Some(request) = parse_request(&line, &refusals) {
                    let _ = sender.send(request).await;
                }
            }
        });
        Ok(Stdio { requests, writer })
    }

    /// Creates a connection that reads requests from `input` and writes lines to `output`. Starts one thread for the
    /// input and one thread for the output. Exits the process if a thread cannot start.
    pub fn from_streams(input: impl Read + Send + 'static, output: impl Write + Send + 'static) -> Stdio {
        let writer = ProtocolWriter::spawn(output);
        let (sender, requests) = mpsc::channel(MAX_REQUESTS);
        let refusals = writer.clone();
        crate::spawn_or_exit(move || {
            if let Err(error) = read_requests(BufReader::new(input), &sender, &refusals) {
                note(format_args!("failed to read standard input: {error}"));
            }
        });
        Stdio { requests, writer }
    }
}

/// Returns the request in a line. An invalid request with an id is answered with `fail`.
fn parse_request(line: &[u8], refusals: &ProtocolWriter) -> Option<Request> {
    #[derive(Deserialize)]
    struct Id {
        id: u64,
    }
    let refuse = |error| match serde_json::from_slice(line) {
        Ok(Id { id }) => refusals.write_answer(id, Outcome::Fail(format!("unknown request: {error}"))),
        Err(_) => note(format_args!("standard input: invalid request: {error}")),
    };
    serde_json::from_slice(line).map_err(refuse).ok()
}

/// Passes on the requests until the input ends.
fn read_requests(mut input: impl BufRead, requests: &mpsc::Sender<Request>, refusals: &ProtocolWriter) -> Result<()> {
    loop {
        let mut line = Vec::new();
        input
            .by_ref()
            .take(MAX_LINE_BYTES as u64)
            .read_until(b'\n', &mut line)?;
        if !line.ends_with(b"\n") {
            ensure!(line.len() < MAX_LINE_BYTES, "a line is too long");
            return Ok(());
        }
        if let Some(request) = parse_request(&line, refusals) {
            requests.blocking_send(request)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_core::wire::CandidateLine;
    use splitbrain_core::{Op, UnsolicitedEvent};

    fn block_on<F: Future>(future: F) -> F::Output {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(future)
    }

    #[test]
    fn requests_arrive_until_the_end_of_input() {
        let input: &[u8] =
            b"{\"id\":1,\"op\":\"observe\"}\nrubbish\n{\"id\":2,\"op\":\"write\",\"value\":4}\n{\"id\":3,";
        let Stdio { mut requests, .. } = Stdio::from_streams(input, std::io::sink());
        block_on(async {
            assert_eq!(requests.recv().await.unwrap().op, Op::Observe);
            assert_eq!(requests.recv().await.unwrap().id, 2);
            assert_eq!(requests.recv().await, None);
        });
    }

    #[test]
    fn an_unknown_operation_fails_definitely() {
        let input: &[u8] = b"{\"id\":5,\"op\":\"dance\"}\n";
        let (read, write) = std::io::pipe().unwrap();
        let _stdio = Stdio::from_streams(input, write);
        let mut line = String::new();
        BufReader::new(read).read_line(&mut line).unwrap();
        assert!(
            line.starts_with(r#"{"id":5,"fail":{"reason":"unknown request"#),
            "{line}"
        );
    }

    #[test]
    fn lines_are_ordered_and_drain_waits_for_them() {
        let (read, write) = std::io::pipe().unwrap();
        let Stdio { writer, .. } = Stdio::from_streams(std::io::empty(), write);
        for id in 0..500 {
            writer.write_answer(id, Outcome::Fail(String::new()));
        }
        block_on(writer.drain());
        drop(writer);
        let found: Vec<u64> = BufReader::new(read)
            .lines()
            .map(|line| match CandidateLine::parse(line.unwrap().as_bytes()).unwrap() {
                CandidateLine::Answer { id, .. } => id,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(found, (0..500).collect::<Vec<_>>());
    }

    #[test]
    fn a_closed_output_is_noticed() {
        let (read, write) = std::io::pipe().unwrap();
        drop(read);
        let Stdio { writer, .. } = Stdio::from_streams(std::io::empty(), write);
        writer.write_event(UnsolicitedEvent::Ready);
        let limit = std::time::Duration::from_secs(60);
        block_on(async { tokio::time::timeout(limit, writer.closed()).await }).unwrap();
    }
}
