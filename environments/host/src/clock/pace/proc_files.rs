//! Moves the times in `/proc` to the time of the run: the uptime, and the start time of a process.
//!
//! Patroni compares the latter with the time that PostgreSQL writes into its PID file. If they differ by 3 s, it takes
//! the server for a stranger, and never starts it again.
use super::calls::{Call, OPENINGS};
use super::line::Past;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Nanoseconds in one unit of both times (`USER_HZ`).
const TICK: i64 = 10_000_000;
/// Position of the start time among the fields after the name (proc_pid_stat(5)).
const FIELD: usize = 19;
/// Number of calls after the opening that the pacer watches.
const WATCHED_CALLS: u8 = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcFile {
    Stat,
    Uptime,
}

/// A file that a thread has opened, and whose calls are watched.
pub(super) struct OpenFile {
    pub file: ProcFile,
    descriptor: i32,
    calls: u8,
    was_read: bool,
}

/// What a call does with an open file.
pub(super) enum Use {
    None,
    Reads,
    /// The file needs no further correction.
    Ended,
    /// The program may read the uptime in a way that the pacer does not see.
    Escaped,
}

impl OpenFile {
    pub fn new(file: ProcFile, descriptor: i32) -> OpenFile {
        OpenFile {
            file,
            descriptor,
            calls: 0,
            was_read: false,
        }
    }

    pub fn follow(&mut self, call: &Call) -> Use {
        let is_on_file = |number| call.number == number && call.int(0) == self.descriptor;
        let is_closed = is_on_file(libc::SYS_close);
        self.calls += 1;
        if self.was_read && (is_closed || self.file == ProcFile::Stat) {
            Use::Ended
        } else if is_closed || self.calls > WATCHED_CALLS {
            match self.file {
                ProcFile::Stat => Use::Ended,
                ProcFile::Uptime => Use::Escaped,
            }
        } else if is_on_file(libc::SYS_read) {
            self.was_read = true;
            Use::Reads
        } else {
            Use::None
        }
    }
}

impl ProcFile {
    /// Returns the file that `call` opens.
    pub fn opened_by(call: &Call, memory: &File) -> Option<ProcFile> {
        let position = OPENINGS.iter().find(|opening| opening.0 == call.number)?.1;
        let mut path = [0; 24];
        let length = memory.read_at(&mut path, call.arguments[position]).ok()?;
        let name = path[..length]
            .split(|byte| *byte == 0)
            .next()?
            .strip_prefix(b"/proc/")?;
        if name == b"uptime" {
            return Some(ProcFile::Uptime);
        }
        // Only the flags with which Python and Go read a file count. Redis reads its own `stat` all the time.
        let is_watched = call.int(position + 1) & libc::O_CLOEXEC != 0;
        (is_watched && !name.strip_suffix(b"/stat")?.contains(&b'/')).then_some(ProcFile::Stat)
    }

    /// Corrects the `length` bytes that `read` has returned. Returns their new number.
    pub fn correct(self, read: &Call, length: i64, past: &Past, memory: &File) -> Option<i64> {
        let [_, address, capacity, ..] = read.arguments;
        let mut bytes = vec![0; usize::try_from(length).ok()?];
        memory.read_exact_at(&mut bytes, address).ok()?;
        let whole = str::from_utf8(&bytes).ok().filter(|text| text.ends_with('\n'))?;
        let text = match self {
            ProcFile::Stat => corrected_stat(past, whole)?,
            ProcFile::Uptime => corrected_uptime(past, whole)?,
        };
        (text.len() as u64 <= capacity).then(|| memory.write_all_at(text.as_bytes(), address).ok())??;
        Some(text.len() as i64)
    }
}

/// The result never changes for one process, because programs identify a process by its start time.
fn corrected_stat(past: &Past, text: &str) -> Option<String> {
    let (name, fields) = text.rsplit_once(") ")?;
    let mut fields: Vec<_> = fields.split(' ').map(String::from).collect();
    let start = fields.get(FIELD)?.parse::<i64>().ok()?.checked_mul(TICK)?;
    fields[FIELD] = ((start + past.lead_at_boot_time(start)?) / TICK).to_string();
    Some(format!("{name}) {}", fields.join(" ")))
}

fn corrected_uptime(past: &Past, text: &str) -> Option<String> {
    let (uptime, idle) = text.split_once(' ')?;
    let lead = past.lead_at_boot_time(i64::MAX).unwrap_or(0);
    let ticks = uptime.replace('.', "").parse::<i64>().ok()? + lead / TICK;
    Some(format!("{}.{:02} {idle}", ticks / 100, ticks % 100))
}
