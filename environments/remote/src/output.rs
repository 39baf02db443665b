//! Receives the output of one start of a container, and passes it to the process that stands for the container.
use crate::RemoteCluster;
use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use splitbrain_core::compose::COPY_OUTPUT;
use splitbrain_core::system::Stdio;
use splitbrain_host::backend::{HostBackend, LaunchRequest};
use splitbrain_host::linux::threads::spawn_named;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Maximum number of frames that wait for a reader. Then the container blocks, as on a full pipe.
const WAITING_FRAMES: usize = 1 << 16;
/// Number of bytes after which the line of another stream may interrupt a line.
const LONGEST_LINE: usize = 64 << 10;

/// Tells whether a line reports that a replica has won or lost the election.
pub type IsSignal = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Returns `true` if `launch` starts the process that stands for the container of its host.
pub(crate) fn stands_for_container(launch: &LaunchRequest) -> bool {
    launch.argv.last().is_some_and(|script| script.ends_with(COPY_OUTPUT))
}

/// Joins the frames of two streams so that none interrupts a line of the other. The flag marks standard error.
pub(crate) fn whole_lines(frames: impl Iterator<Item = (bool, Bytes)>) -> impl Iterator<Item = Bytes> {
    let mut frames = frames.fuse();
    let mut streams = [BytesMut::new(), BytesMut::new()];
    std::iter::from_fn(move || {
        for (is_error, frame) in &mut frames {
            let pending = &mut streams[usize::from(is_error)];
            pending.extend_from_slice(&frame);
            let end = pending.iter().rposition(|byte| *byte == b'\n').map(|at| at + 1);
            if let Some(end) = end.or((pending.len() > LONGEST_LINE).then_some(pending.len())) {
                return Some(pending.split_to(end).freeze());
            }
        }
        let rest = streams.iter_mut().find(|stream| !stream.is_empty())?;
        rest.extend_from_slice(b"\n");
        Some(rest.split().freeze())
    })
}

pub(crate) struct Output {
    first_line: Option<String>,
    frames: Receiver<Bytes>,
}

impl Output {
    /// The output ends when the sender is dropped.
    pub fn channel() -> (SyncSender<Bytes>, Output) {
        let (sender, frames) = sync_channel(WAITING_FRAMES);
        (
            sender,
            Output {
                first_line: None,
                frames,
            },
        )
    }

    /// Adds the lines of `others`. The result ends with this output.
    pub fn merged_with(self, others: Vec<Output>) -> Result<Output> {
        if others.is_empty() {
            return Ok(self);
        }
        let (sender, merged) = Output::channel();
        let sender = Arc::new(sender);
        for other in others {
            let sender = Arc::downgrade(&sender);
            let send = move |lines| sender.upgrade().is_some_and(|sender| sender.send(lines).is_ok());
            spawn_named("merged output", move || other.send_whole_lines(send))?;
        }
        spawn_named("merged output", move || {
            self.send_whole_lines(|lines| sender.send(lines).is_ok())
        })?;
        Ok(merged)
    }

    fn send_whole_lines(self, send: impl Fn(Bytes) -> bool) {
        let _ = whole_lines(self.frames.into_iter().map(|frame| (false, frame))).all(send);
    }

    pub fn after_line(self, first_line: Option<String>) -> Output {
        Output { first_line, ..self }
    }

    /// Starts the process `launch`, and writes the output to its input. Calls `at_end` before it closes the input.
    pub fn copy_to_new_process(
        self,
        cluster: &RemoteCluster,
        launch: &LaunchRequest,
        at_end: impl FnOnce() + Send + 'static,
    ) -> Result<()> {
        let with_input = LaunchRequest {
            stdio: Stdio::Protocol,
            ..launch.clone()
        };
        let copier = cluster.launch(&with_input).map_err(anyhow::Error::msg)?;
        let (mut input, _) = copier
            .pipes
            .context("the process has no standard input")?
            .into_streams();
        let first = self.first_line.map(|line| Bytes::from(line + "\n"));
        spawn_named("container copy", move || {
            let mut frames = first.into_iter().chain(self.frames);
            if frames.all(|bytes| input.write_all(&bytes).is_ok()) {
                at_end();
            }
        })?;
        Ok(())
    }

    /// Waits for the next frame. Returns `None` if the output ends or `max_wait` passes.
    pub fn next_frame(&self, max_wait: std::time::Duration) -> Option<String> {
        Some(String::from_utf8_lossy(&self.frames.recv_timeout(max_wait).ok()?).into_owned())
    }

    /// Consumes the output so far, and returns its last line.
    pub fn last_line(&self) -> Option<String> {
        let bytes: Vec<_> = self.frames.try_iter().flatten().collect();
        let text = String::from_utf8_lossy(&bytes);
        text.lines()
            .rfind(|line| !line.trim().is_empty())
            .map(|line| format!("{line:.300}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stream_does_not_interrupt_a_line_of_the_other() {
        let frames = [
            (true, "warn"),
            (false, "lea"),
            (false, "der\nla"),
            (true, "ing\nbye"),
            (false, "st"),
        ];
        let lines = whole_lines(frames.into_iter().map(|(is_error, text)| (is_error, text.into())));
        assert_eq!(lines.collect::<Vec<_>>(), ["leader\n", "warning\n", "last\n", "bye\n"]);
    }

    #[test]
    fn merged_outputs_keep_their_lines_and_end_with_the_first() {
        let (main, first) = Output::channel();
        let (other, second) = Output::channel();
        let merged = first.merged_with(vec![second]).unwrap();
        main.send("lea".into()).unwrap();
        other.send("other\n".into()).unwrap();
        assert_eq!(merged.frames.recv().unwrap(), "other\n");
        main.send("der\n".into()).unwrap();
        drop(main);
        assert_eq!(merged.frames.iter().flatten().collect::<Vec<_>>(), b"leader\n");
    }
}
