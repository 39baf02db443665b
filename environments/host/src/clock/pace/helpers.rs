//! Lists the threads that are not traced. They are the harness itself, with its switch, proxies and disks.
use crate::linux::activity::ThreadProbe;
use crate::linux::ptrace::{ids_in, threads_of};
use std::fs::File;
use std::os::unix::fs::FileExt;

#[derive(Default)]
pub(super) struct Helpers {
    pub processes: Vec<i32>,
    pub threads: Vec<ThreadProbe>,
    /// `/proc/loadavg`, which ends with the newest id of the pid namespace.
    load: Option<File>,
    newest: Vec<u8>,
}

impl Helpers {
    /// Lists the threads again if one has started.
    pub fn update(&mut self, is_traced: impl Fn(i32) -> bool) {
        self.load = self.load.take().or_else(|| File::open("/proc/loadavg").ok());
        let mut text = [0; 96];
        let length = self.load.as_ref().and_then(|file| file.read_at(&mut text, 0).ok());
        let newest = text[..length.unwrap_or(0)].rsplit(|byte| *byte == b' ').next();
        if length.is_some() && newest == Some(&self.newest) {
            return;
        }
        self.newest = newest.unwrap_or_default().to_vec();
        let own = std::process::id().cast_signed();
        self.processes = ids_in("/proc").filter(|pid| *pid != own && !is_traced(*pid)).collect();
        let probes_of = |&pid| threads_of(pid).map(move |tid| ThreadProbe::open(pid, tid));
        self.threads = self.processes.iter().flat_map(probes_of).flatten().collect();
    }
}
