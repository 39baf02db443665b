//! Reads the journal with `journalctl`.
use super::systemd::Unit;
use crate::linux::threads::spawn_named;
use serde::Deserialize;
use std::io::{self, BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};

/// Number of entries that wait for the follower. The journal keeps the later ones.
const WAITING_ENTRIES: usize = 1 << 16;

#[derive(Deserialize)]
pub(super) struct Entry {
    #[serde(rename = "__CURSOR")]
    cursor: String,
    #[serde(rename = "__MONOTONIC_TIMESTAMP")]
    time: String,
    /// A message of systemd about a unit has the unit `init.scope`.
    #[serde(rename = "_SYSTEMD_UNIT", default)]
    pub unit: String,
    #[serde(rename = "_SYSTEMD_INVOCATION_ID", default)]
    pub invocation: String,
    #[serde(rename = "MESSAGE")]
    message: Message,
}

/// A message with control characters is a list of bytes.
#[derive(Deserialize)]
#[serde(untagged)]
enum Message {
    Text(String),
    Bytes(Vec<u8>),
}

impl Entry {
    pub fn text(&self) -> String {
        match &self.message {
            Message::Text(text) => text.clone(),
            Message::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        }
    }

    /// Returns `true` for the notice of journald that `unit` has exceeded its rate limit.
    pub fn tells_of_dropped_lines(&self, unit: &Unit) -> bool {
        let text = self.text();
        self.unit.starts_with("systemd-journald") && text.starts_with("Suppressed ") && text.ends_with(&unit.id)
    }

    fn microseconds(&self) -> u64 {
        self.time.parse().unwrap_or(0)
    }
}

/// The entries that one `journalctl` prints. Dropping this value ends it.
struct Entries {
    child: Child,
    lines: io::Split<BufReader<std::process::ChildStdout>>,
}

impl Entries {
    fn read(arguments: &[String]) -> io::Result<Entries> {
        let mut child = Command::new("journalctl")
            .args(["--boot", "--quiet", "--all", "--no-pager", "--output=json"])
            .arg("--output-fields=MESSAGE,_SYSTEMD_UNIT,_SYSTEMD_INVOCATION_ID")
            .args(has_namespaces().then_some("--namespace=*"))
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().expect("the stream is piped")).split(b'\n');
        Ok(Entries { child, lines })
    }
}

/// Returns `true` if a unit with `LogNamespace=` has a journal of its own. Before systemd 245, `journalctl` lacks the
/// option for them.
fn has_namespaces() -> bool {
    let mut entries = std::fs::read_dir("/run/systemd").into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with("journal."))
}

impl Iterator for Entries {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        self.lines
            .by_ref()
            .map_while(Result::ok)
            .find_map(|line| serde_json::from_slice(&line).ok())
    }
}

impl Drop for Entries {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A place in the journal of this boot.
pub(super) struct Cursor(Option<Entry>);

impl Cursor {
    pub fn at_end() -> io::Result<Cursor> {
        Ok(Cursor(Entries::read(&["--lines=1".into()])?.next()))
    }

    fn microseconds(&self) -> u64 {
        self.0.as_ref().map_or(0, Entry::microseconds)
    }

    /// Returns the last line before this place that the current start of `unit` has written, and that `is_wanted`.
    pub fn last_line(&self, unit: &Unit, is_wanted: impl Fn(&str) -> bool) -> io::Result<Option<String>> {
        let entries = Entries::read(&[
            "--reverse".into(),
            format!("_SYSTEMD_INVOCATION_ID={}", unit.invocation),
        ])?;
        let earlier = entries.filter(|entry| entry.microseconds() <= self.microseconds());
        Ok(earlier.map(|entry| entry.text()).find(|line| is_wanted(line)))
    }

    /// Returns the later entries of `units`, as they are written.
    pub fn follow(&self, units: &[Unit]) -> io::Result<Receiver<Entry>> {
        let mut arguments = vec!["--follow".to_string(), "--lines=all".to_string()];
        // If the cursor is no entry of these units, `--after-cursor` of older versions skips one of their entries.
        arguments.extend(self.0.as_ref().map(|entry| format!("--cursor={}", entry.cursor)));
        arguments.extend(units.iter().map(|unit| format!("--unit={}", unit.id)));
        let entries = Entries::read(&arguments)?;
        let start = self.microseconds();
        let (sender, receiver) = sync_channel(WAITING_ENTRIES);
        spawn_named("journal", move || {
            let mut later = entries.filter(|entry| entry.microseconds() > start);
            let _ = later.try_for_each(|entry| sender.send(entry).ok());
        })?;
        Ok(receiver)
    }
}
