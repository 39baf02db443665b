//! Reads from `/proc` which file or port a waiting system call concerns.
//!
//! The process can change its memory and its descriptors meanwhile. The result only selects the time of a fault.
use super::filter::Notification;
use splitbrain_core::point::{Call, normalized_path};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

const MAX_PATH_BYTES: usize = 4096;
const MAX_KNOWN_PORTS: usize = 256;

pub(super) enum Subject {
    File(String),
    Port(u16),
}

/// Finds the subjects of the calls of one process and its descendants.
pub(super) struct Subjects {
    /// Directory of the host.
    dir: String,
    /// Port of each listening socket, by its inode. The kernel needs milliseconds to list the sockets.
    ports: BTreeMap<String, u16>,
}

impl Subjects {
    pub fn new(dir: &Path) -> Subjects {
        Subjects {
            dir: dir.display().to_string(),
            ports: BTreeMap::new(),
        }
    }

    /// Returns the name of a file that is the same on all hosts and in all runs.
    pub fn name(&self, path: &str) -> String {
        normalized_path(path, &self.dir)
    }

    /// Returns `None` if the call concerns neither a file nor an IP socket.
    pub fn of(&mut self, call: &Notification) -> Option<Subject> {
        let descriptor = || fs::read_link(call.descriptor_link()).ok();
        if call.is(Call::Rename) {
            let bytes = read_memory(call, call.new_path(), MAX_PATH_BYTES)?;
            Some(Subject::File(
                String::from_utf8_lossy(bytes.split(|byte| *byte == 0).next()?).into(),
            ))
        } else if call.is(Call::Connect) {
            // Both kinds of IP address begin with the family and the port.
            let [a, b, high, low] = read_memory(call, call.arguments[1], 4)?[..] else {
                return None;
            };
            let is_ip = [libc::AF_INET, libc::AF_INET6].contains(&u16::from_ne_bytes([a, b]).into());
            is_ip.then_some(Subject::Port(u16::from_be_bytes([high, low])))
        } else if call.is(Call::Accept) {
            let socket = descriptor()?;
            let inode = socket.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?;
            let listed = || {
                ["tcp", "tcp6"]
                    .iter()
                    .find_map(|table| local_port(call.thread, table, inode))
            };
            let port = self.ports.get(inode).copied().or_else(listed)?;
            if self.ports.len() < MAX_KNOWN_PORTS {
                self.ports.insert(inode.to_string(), port);
            }
            Some(Subject::Port(port))
        } else {
            let path = descriptor().filter(|path| path.is_absolute())?;
            Some(Subject::File(path.display().to_string()))
        }
    }
}

/// Shows only the end of a path, because its start differs between runs.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::File(path) => {
                let start = path.rmatch_indices('/').nth(1).map_or(0, |(at, _)| at + 1);
                write!(f, "of {}", path[start..].escape_debug())
            }
            Subject::Port(port) => write!(f, "on port {port}"),
        }
    }
}

fn read_memory(call: &Notification, address: u64, limit: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; limit];
    let memory = File::open(format!("/proc/{}/mem", call.thread)).ok()?;
    let length = memory.read_at(&mut bytes, address).ok()?;
    bytes.truncate(length);
    Some(bytes)
}

fn local_port(thread: i32, table: &str, inode: &str) -> Option<u16> {
    let rows = fs::read_to_string(format!("/proc/{thread}/net/{table}")).ok()?;
    let row = rows.lines().find(|row| row.split_whitespace().nth(9) == Some(inode))?;
    u16::from_str_radix(row.split_whitespace().nth(1)?.rsplit_once(':')?.1, 16).ok()
}
