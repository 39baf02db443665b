//! Reads cheaply whether threads run.
use std::fs::File;
use std::os::unix::fs::FileExt;

/// The open files of a thread in `/proc`.
pub struct ThreadProbe {
    stat: File,
    schedstat: File,
}

impl ThreadProbe {
    /// Returns `None` if the thread has ended.
    pub fn open(pid: i32, tid: i32) -> Option<ThreadProbe> {
        ThreadProbe::in_folder(&format!("/proc/{pid}/task/{tid}"))
    }

    /// Returns the probe of the calling thread.
    pub fn own() -> Option<ThreadProbe> {
        ThreadProbe::in_folder("/proc/thread-self")
    }

    fn in_folder(folder: &str) -> Option<ThreadProbe> {
        Some(ThreadProbe {
            stat: File::open(format!("{folder}/stat")).ok()?,
            schedstat: File::open(format!("{folder}/schedstat")).ok()?,
        })
    }

    /// Returns the letter of the state (proc_pid_stat(5)), or `None` if the thread has ended.
    pub fn state(&self) -> Option<u8> {
        // The id and the name precede the state, and only numbers follow it.
        let mut text = [0; 48];
        self.stat.read_at(&mut text, 0).ok()?;
        text.get(text.iter().rposition(|byte| *byte == b')')? + 2).copied()
    }

    /// Returns `true` if the thread runs, or waits for a processor or a disk.
    pub fn is_busy(&self) -> bool {
        matches!(self.state(), Some(b'R' | b'D'))
    }

    /// Returns how often the thread has got a processor (sched-stats in the kernel's manual).
    pub fn run_count(&self) -> Option<u64> {
        let mut text = [0; 72];
        let length = self.schedstat.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length])
            .ok()?
            .split_whitespace()
            .nth(2)?
            .parse()
            .ok()
    }
}

/// Returns the nanoseconds for which the threads of a process have run, or 0 if it has ended.
pub fn processor_time(pid: i32) -> i64 {
    // The id of the clock of a process, as clock_getcpuclockid(3) computes it.
    let clock = nix::time::ClockId::from_raw(!pid << 3 | 2);
    clock
        .now()
        .map_or(0, |time| time.tv_sec() * 1_000_000_000 + time.tv_nsec())
}
