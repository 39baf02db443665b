//! Reads the process table in `/proc`.
//!
//! The kernel can reuse a pid after the process was reaped. Therefore, a process is identified by its pid and its start
//! time ([`Process`]).
//!
//! Reading `/proc` is not atomic. If the parent of a listed process is missing from the result, `/proc` is read again.
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

/// A process, identified by pid and start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Process {
    /// Process id.
    pub pid: i32,
    /// Start time, in clock ticks since boot.
    #[serde(rename = "began")]
    pub start_time: u64,
}

/// Fields of `/proc/PID/stat` (`proc(5)`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcStat {
    /// Process id.
    pub pid: i32,
    /// Process id of the parent.
    pub parent: i32,
    /// Process state as a letter, for example `R` (running), `S` (sleeping), `T` (stopped) or `Z` (zombie).
    pub state: char,
    /// Start time, in clock ticks since boot.
    pub start_time: u64,
}

/// Maximum number of attempts to read a complete process table.
const LOOKS: usize = 20;

impl ProcStat {
    /// Reads `/proc/PID/stat` for one process.
    pub fn from_pid(pid: i32) -> io::Result<ProcStat> {
        let text = read_proc(format!("/proc/{pid}/stat"))?;
        ProcStat::parse(&text).ok_or_else(|| io::Error::other(format!("/proc/{pid}/stat is invalid")))
    }

    fn parse(text: &str) -> Option<ProcStat> {
        let pid = text.split_whitespace().next()?.parse().ok()?;
        // The process name may contain spaces and parentheses, so the fields are counted from the last parenthesis.
        let mut fields = text.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?.chars().next()?;
        let parent = fields.next()?.parse().ok()?;
        let threads: u32 = fields.nth(15)?.parse().ok()?;
        let began = fields.nth(1)?.parse().ok()?;
        // If only the main thread has ended, the kernel reports a zombie, but the process still runs.
        let state = if state == 'Z' && threads > 1 { 'S' } else { state };
        Some(ProcStat {
            pid,
            parent,
            state,
            start_time: began,
        })
    }

    /// Whether the process has ended (state `Z` or `X`).
    pub fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }

    /// Returns pid and start time, which together identify the process.
    pub fn process_identity(&self) -> Process {
        Process {
            pid: self.pid,
            start_time: self.start_time,
        }
    }
}

/// Reads a file in `/proc`. The name of a process can contain any bytes, so invalid UTF-8 is replaced.
pub fn read_proc(path: impl AsRef<std::path::Path>) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

/// Returns the start time of the process `pid`, in clock ticks since boot.
pub fn process_start_time(pid: i32) -> io::Result<u64> {
    ProcStat::from_pid(pid).map(|stat| stat.start_time)
}

/// Reads `/proc/PID/stat` for all visible processes.
pub fn all_processes() -> io::Result<Vec<ProcStat>> {
    let mut all = Vec::new();
    for _ in 0..LOOKS {
        all = look()?;
        let known: BTreeSet<i32> = all.iter().map(|stat| stat.pid).collect();
        // The parent's pid is 0 if the parent is outside of this pid namespace.
        if all.iter().all(|stat| stat.parent == 0 || known.contains(&stat.parent)) {
            break;
        }
    }
    Ok(all)
}

fn look() -> io::Result<Vec<ProcStat>> {
    let pids = fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    // A process that ends between the listing and the read is ignored.
    Ok(pids.filter_map(|pid| ProcStat::from_pid(pid).ok()).collect())
}

/// Searches a process table (`all`) for the live descendants of `roots`. `except` lists pids that are skipped together
/// with their descendants.
pub fn descendants(all: &[ProcStat], roots: &BTreeSet<i32>, except: &BTreeSet<i32>) -> Vec<ProcStat> {
    let mut children: BTreeMap<i32, Vec<&ProcStat>> = BTreeMap::new();
    for stat in all {
        children.entry(stat.parent).or_default().push(stat);
    }
    let mut found = BTreeMap::new();
    let mut todo: Vec<i32> = roots.iter().copied().collect();
    while let Some(parent) = todo.pop() {
        for child in children.get(&parent).into_iter().flatten() {
            if !except.contains(&child.pid) && !roots.contains(&child.pid) && found.insert(child.pid, **child).is_none()
            {
                todo.push(child.pid);
            }
        }
    }
    found.into_values().filter(|stat| !stat.is_dead()).collect()
}

/// Returns the pids of the calling process and of all its ancestors.
pub fn own_and_ancestor_pids(all: &[ProcStat]) -> BTreeSet<i32> {
    let parents: BTreeMap<i32, i32> = all.iter().map(|stat| (stat.pid, stat.parent)).collect();
    let mut line = BTreeSet::new();
    let mut next = Some(getpid().as_raw());
    while let Some(pid) = next {
        // The search ends when a pid occurs twice, because an inconsistent table can contain a cycle.
        next = if line.insert(pid) {
            parents.get(&pid).copied()
        } else {
            None
        };
    }
    line
}

impl Process {
    /// Opens a pidfd, or returns `None` if the process has ended.
    pub fn open_pidfd(self) -> io::Result<Option<OwnedFd>> {
        let fd = match pidfd_open(self.pid.cast_unsigned()) {
            Ok(fd) => fd,
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => return Ok(None),
            Err(error) => return Err(error),
        };
        // The start time shows whether the pid was reused before the pidfd was opened.
        Ok((process_start_time(self.pid).ok() == Some(self.start_time)).then_some(fd))
    }

    /// Sends a signal. Does nothing if the process has ended.
    pub fn signal(self, signal: Signal) -> io::Result<()> {
        let fd = match self.open_pidfd() {
            Ok(Some(fd)) => fd,
            Ok(None) => return Ok(()),
            // Linux before 5.3 does not support pidfds, so the start time is checked before the signal is sent.
            Err(error) if error.raw_os_error() == Some(libc::ENOSYS) => {
                return match process_start_time(self.pid) {
                    Ok(began) if began == self.start_time => gone_is_fine(kill(Pid::from_raw(self.pid), signal)),
                    _ => Ok(()),
                };
            }
            Err(error) => return Err(error),
        };
        send_signal(&fd, signal)
    }
}

/// Opens a pidfd (`pidfd_open(2)`). The descriptor refers to the same process even after the kernel has reused the pid.
pub fn pidfd_open(pid: u32) -> io::Result<OwnedFd> {
    // SAFETY: the system call has no pointer arguments.
    let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, libc::c_long::from(pid), 0) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the descriptor is new and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(RawFd::try_from(fd).expect("a descriptor fits into 32 bits")) })
}

/// Copies a descriptor of another process (`pidfd_getfd(2)`). Returns `None` if the process has closed it.
pub fn copy_descriptor(pid: i32, descriptor: RawFd) -> io::Result<Option<OwnedFd>> {
    let process = pidfd_open(pid.cast_unsigned())?;
    // SAFETY: the system call has no pointer arguments.
    match Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor, 0) }) {
        // SAFETY: the descriptor is new and has no other owner.
        Ok(copy) => Ok(Some(unsafe { OwnedFd::from_raw_fd(copy as RawFd) })),
        Err(Errno::EBADF | Errno::ESRCH) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns a copy of the descriptor with which a process holds the socket with this inode.
pub fn find_socket(pid: i32, inode: u64) -> Option<OwnedFd> {
    let name = format!("socket:[{inode}]");
    let mut files = std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let file = files.find(|file| {
        file.path()
            .read_link()
            .is_ok_and(|target| target.as_os_str() == name.as_str())
    })?;
    copy_descriptor(pid, file.file_name().to_str()?.parse().ok()?).ok()?
}

/// Sends a signal through a pidfd. If the process has already ended, the function does nothing and returns no error.
pub fn send_signal(pidfd: &OwnedFd, signal: Signal) -> io::Result<()> {
    let number = signal as libc::c_int;
    // SAFETY: the only pointer argument is null, which the system call accepts.
    let sent = unsafe { libc::syscall(libc::SYS_pidfd_send_signal, pidfd.as_raw_fd(), number, 0, 0) };
    gone_is_fine(Errno::result(sent).map(drop))
}

/// Returns the inode of the calling process's pid namespace.
pub fn own_pid_namespace() -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    Ok(fs::metadata("/proc/self/ns/pid")?.ino())
}

fn gone_is_fine(result: nix::Result<()>) -> io::Result<()> {
    match result {
        Err(Errno::ESRCH) => Ok(()),
        other => other.map_err(io::Error::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(pid: i32, parent: i32, state: char) -> ProcStat {
        ProcStat {
            pid,
            parent,
            state,
            start_time: 0,
        }
    }

    #[test]
    fn a_name_may_look_like_the_fields_after_it() {
        let rest = "S 7 12 12 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 5551 1 1";
        let want = ProcStat {
            pid: 12,
            parent: 7,
            state: 'S',
            start_time: 5551,
        };
        for name in ["sh", "a b", "x) Z 1 (y", ")"] {
            assert_eq!(ProcStat::parse(&format!("12 ({name}) {rest}")), Some(want), "{name}");
        }
        assert_eq!(ProcStat::parse("12 (sh) S 7"), None);
    }

    #[test]
    fn descendants_are_found_through_the_dead_and_not_through_the_excepted() {
        let all = [
            stat(1, 0, 'S'),
            stat(10, 1, 'S'),
            stat(11, 10, 'S'),
            stat(12, 11, 'Z'),
            stat(13, 12, 'R'),
            stat(20, 10, 'S'),
            stat(21, 20, 'S'),
            stat(30, 1, 'S'),
        ];
        let pids = |except: &[i32]| {
            let found = descendants(&all, &BTreeSet::from([10]), &except.iter().copied().collect());
            found.iter().map(|stat| stat.pid).collect::<Vec<_>>()
        };
        assert_eq!(pids(&[]), [11, 13, 20, 21]);
        assert_eq!(pids(&[20]), [11, 13]);
    }

    #[test]
    fn another_process_with_the_same_pid_gets_no_signal() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        let own = ProcStat::from_pid(pid).unwrap().process_identity();
        let former = Process {
            start_time: own.start_time - 1,
            ..own
        };
        former.signal(Signal::SIGKILL).unwrap();
        own.signal(Signal::SIGTERM).unwrap();
        use std::os::unix::process::ExitStatusExt;
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGTERM));
        own.signal(Signal::SIGTERM).unwrap();
    }
}
