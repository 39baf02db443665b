//! Moves the start time in `/proc/PID/stat` to the time of the run.
//!
//! Patroni compares it with the time that PostgreSQL writes into its PID file. If they differ by 3 s, it takes the
//! server for a stranger, and never starts it again.
use super::calls::{Call, OPENINGS};
use super::line::Past;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Nanoseconds in one unit of the start time (`USER_HZ`).
const TICK: i64 = 10_000_000;
/// Position of the start time among the fields after the name (proc_pid_stat(5)).
const FIELD: usize = 19;
/// Number of calls after the opening among which the pacer looks for the first `read`.
pub(super) const CALLS_UNTIL_READ: u8 = 16;

/// Returns `true` if `call` opens the file `stat` of a process.
pub(super) fn opens_stat(call: &Call, memory: &File) -> bool {
    let mut path = [0; 24];
    let position = OPENINGS
        .iter()
        .find(|opening| opening.0 == call.number)
        .map(|opening| opening.1);
    let length = position.and_then(|position| memory.read_at(&mut path, call.arguments[position]).ok());
    let path = path[..length.unwrap_or(0)].split(|byte| *byte == 0).next();
    path.and_then(|path| path.strip_prefix(b"/proc/")?.strip_suffix(b"/stat"))
        .is_some_and(|pid| !pid.contains(&b'/'))
}

/// The result never changes for one process, because programs identify a process by its start time.
fn corrected(past: &Past, text: &str) -> Option<String> {
    let (name, fields) = text.rsplit_once(") ")?;
    let mut fields: Vec<_> = fields.split(' ').map(String::from).collect();
    let start = fields.get(FIELD)?.parse::<i64>().ok()?.checked_mul(TICK)?;
    fields[FIELD] = ((start + past.lead_at_boot_time(start)?) / TICK).to_string();
    Some(format!("{name}) {}", fields.join(" ")))
}

/// Corrects the `length` bytes that `read` has returned. Returns their new number.
pub(super) fn correct(read: &Call, length: i64, past: &Past, memory: &File) -> Option<i64> {
    let [_, address, capacity, ..] = read.arguments;
    let mut bytes = vec![0; usize::try_from(length).ok()?];
    memory.read_exact_at(&mut bytes, address).ok()?;
    let text = corrected(past, str::from_utf8(&bytes).ok().filter(|text| text.ends_with('\n'))?)?;
    (text.len() as u64 <= capacity).then(|| memory.write_all_at(text.as_bytes(), address).ok())??;
    Some(text.len() as i64)
}
