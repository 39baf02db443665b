//! Ordered output for the answers and events that a process sends to the runner.
//!
//! The output lines must have the same order as the state changes that they report. A task must therefore not `await`
//! between changing the shared state and writing the line.
//!
//! [`ProtocolWriter`] adds each line to a queue, and a thread or a task copies it to standard output. The queue has no
//! limit, so that a full pipe neither blocks a task nor loses a line.
use splitbrain_core::wire::CandidateLine;
use splitbrain_core::{Outcome, UnsolicitedEvent};
use std::io::Write;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Most lines in one write.
const MAX_BATCH: usize = 256;

/// Ordered output of a process. All clones of a writer use the same queue.
#[derive(Clone, Debug)]
pub struct ProtocolWriter {
    queue: UnboundedSender<CandidateLine>,
    /// Number of lines that have not reached the output yet.
    unwritten: watch::Sender<usize>,
}

impl ProtocolWriter {
    /// Creates a writer and the receiver of its queue.
    pub fn new() -> (ProtocolWriter, UnboundedReceiver<CandidateLine>) {
        let (queue, receiver) = unbounded_channel();
        let unwritten = watch::Sender::new(0);
        (ProtocolWriter { queue, unwritten }, receiver)
    }

    /// Creates a writer whose thread writes each line to `output` with one system call.
    pub(crate) fn spawn(mut output: impl Write + Send + 'static) -> ProtocolWriter {
        let (writer, mut queue) = ProtocolWriter::new();
        let unwritten = writer.unwritten.clone();
        crate::spawn_or_exit(move || {
            while let Some(line) = queue.blocking_recv()
                && output.write_all((line.to_json() + "\n").as_bytes()).is_ok()
                && output.flush().is_ok()
            {
                unwritten.send_modify(|count| *count -= 1);
            }
        });
        writer
    }

    /// Creates a writer whose task writes all waiting lines to `output` with one system call.
    pub(crate) fn spawn_task(mut output: pipe::Sender) -> ProtocolWriter {
        let (writer, mut queue) = ProtocolWriter::new();
        let unwritten = writer.unwritten.clone();
        tokio::spawn(async move {
            let mut lines = Vec::new();
            while let count @ 1.. = queue.recv_many(&mut lines, MAX_BATCH).await {
                let text: String = lines.drain(..).map(|line| line.to_json() + "\n").collect();
                if output.write_all(text.as_bytes()).await.is_err() {
                    return;
                }
                unwritten.send_modify(|left| *left -= count);
            }
        });
        writer
    }

    /// Writes an event that belongs to no request.
    pub fn write_event(&self, event: UnsolicitedEvent) {
        self.write(CandidateLine::Event(event));
    }

    /// Writes the answer to the request `id`.
    pub fn write_answer(&self, id: u64, outcome: Outcome) {
        self.write(CandidateLine::Answer { id, outcome });
    }

    /// Writes a line. If the output is closed, the line is dropped, and [`ProtocolWriter::closed`] returns.
    pub fn write(&self, line: CandidateLine) {
        self.unwritten.send_modify(|count| *count += 1);
        let _ = self.queue.send(line);
    }

    /// Waits until all lines have reached the output. Never returns if the output is closed before.
    pub(crate) async fn flushed(&self) {
        let _ = self.unwritten.subscribe().wait_for(|count| *count == 0).await;
    }

    /// Waits until all lines have reached the output, but at most one second. Call this before the process exits.
    pub async fn drain(&self) {
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, self.flushed()).await;
    }

    /// Waits until a write has failed, which means that the runner has disconnected.
    pub async fn closed(&self) {
        self.queue.closed().await;
    }
}
