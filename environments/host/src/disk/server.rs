//! Serves a FUSE mount from threads that have a descriptor table of their own.
//!
//! **Problem.** A thread that waits for the answer to a FUSE request cannot be killed. The kernel ends the wait when
//! the last descriptor of `/dev/fuse` for that mount closes. The process that mounts a disk also uses it: it writes
//! commands, makes test writes, and forks processes that start on the disk. If a waiting thread or child shared the
//! descriptor with the server, a kill would end the server but leave the descriptor open, and the wait would never end.
//!
//! **Mechanism.** The server's threads leave the descriptor table of the process (`unshare(CLONE_FILES)`) before they
//! open `/dev/fuse`, and they never use the mount. No other thread and no forked child has the descriptor. When the
//! process exits, is killed or calls `exec`, the server's threads end, the descriptor closes, and all requests fail.
//!
//! Caveats:
//! - A descriptor is valid only on the side that opened it. No value that owns one may pass through [`Server::call`].
//! - A signal that dumps core ends no thread until all threads have stopped. A crash in the middle of a request of the
//!   same process therefore still blocks, until the connection is aborted in `/sys/fs/fuse/connections`.
use super::files::Files;
use super::volume::Volume;
use crate::linux::threads::spawn_named;
use fuser::{BackgroundSession, MountOption};
use nix::sched::{CloneFlags, unshare};
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::{fs, io};

type Call = Box<dyn FnOnce(&Volume) + Send>;

/// Handle of the threads that serve a mount. Dropping the handle unmounts the disk.
pub(super) struct Server {
    calls: Option<Sender<Call>>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Mounts the files of `backing` at `at`, with the faults of `volume`. The volume must not have been used yet.
    pub fn start(backing: &Path, at: &Path, volume: Volume) -> io::Result<Server> {
        let backing = backing.to_path_buf();
        let at = at.to_path_buf();
        let (calls, received) = channel::<Call>();
        let (report, started) = channel();
        let thread = spawn_named("disk server", move || {
            let volume = Arc::new(volume);
            match leave_descriptor_table().and_then(|()| mount(&backing, &at, volume.clone())) {
                Ok(_session) => {
                    let _ = report.send(Ok(()));
                    received.into_iter().for_each(|call| call(&volume));
                }
                Err(error) => drop(report.send(Err(error))),
            }
        })?;
        let server = Server {
            calls: Some(calls),
            thread: Some(thread),
        };
        started.recv().map_err(io::Error::other)?.map(|()| server)
    }

    /// Runs `work` in a thread of the server, where the files of the volume are open. `work` must not use the mount.
    pub fn call<T: Send + 'static>(&self, work: impl FnOnce(&Volume) -> T + Send + 'static) -> T {
        let (reply, result) = channel();
        if let Some(calls) = &self.calls {
            let _ = calls.send(Box::new(move |volume| drop(reply.send(work(volume)))));
        }
        result.recv().expect("the server runs until its handle is dropped")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.calls.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Gives the calling thread, and all threads that it starts, a descriptor table with only the standard streams.
fn leave_descriptor_table() -> io::Result<()> {
    unshare(CloneFlags::CLONE_FILES).map_err(|errno| needs_privileges(errno.into()))?;
    // The new table is a copy. Its descriptors would keep the pipes and sockets of the process open.
    let copies: Vec<RawFd> = fs::read_dir("/proc/thread-self/fd")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    for copy in copies.into_iter().filter(|fd| *fd > libc::STDERR_FILENO) {
        // SAFETY: no value owns a descriptor of the new table, and no other thread uses this table yet.
        unsafe { libc::close(copy) };
    }
    Ok(())
}

fn mount(backing: &Path, at: &Path, volume: Arc<Volume>) -> io::Result<BackgroundSession> {
    let options = [
        MountOption::FSName("splitbrain".into()),
        MountOption::DefaultPermissions,
        MountOption::NoAtime,
    ];
    fuser::spawn_mount2(Files::new(backing, volume)?, at, &options).map_err(needs_privileges)
}

fn needs_privileges(error: io::Error) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("{error}: mounting needs root or a separate user namespace"),
    )
}
